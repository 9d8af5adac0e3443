//! Tests for the `options!` macro.

#![allow(unreachable_pub, reason = "the macro declares public types")]

use crate::options::{Nanos, OptionKind, OptionValue, Options};

options! {
    /// A thing
    /// with options.
    pub struct Thing {
        /// How long it takes.
        pub takes_long: Nanos = 5, OptionKind::Duration(1);
        /// The number of things.
        pub count: u32 = 7, OptionKind::Int(0, 10), if changed;
    } and {
        /// A field that cannot be set from a file.
        pub hidden: char = 'x';
    }
}

#[test]
fn options_macro_generates_struct_and_field_table() {
    assert_eq!(Thing::DESCRIPTION, "A thing with options.");
    let [takes, count] = Thing::FIELDS else { panic!("expected two configurable fields") };
    assert_eq!((takes.key, takes.description), ("takes-long", "How long it takes."));
    assert_eq!((takes.omit_if_default, count.omit_if_default), (false, true));
    let mut thing = Thing::default();
    assert_eq!((count.get)(&thing), OptionValue::Int(7));
    (count.set)(&mut thing, OptionValue::Int(9));
    assert_eq!(thing, Thing { takes_long: 5, count: 9, hidden: 'x' });
}
