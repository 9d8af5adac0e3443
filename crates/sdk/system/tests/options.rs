//! Tests for the `options!` macro.

use squall_system::options;
use squall_system::options::{Kind, Nanos, Options, Value};

options! {
    /// A thing
    /// with options.
    pub struct Thing {
        /// How long it takes.
        pub takes_long: Nanos = 5, Kind::Duration(1);
        /// The number of things.
        pub count: u32 = 7, Kind::Int(0, 10), if changed;
    } and {
        /// A field that cannot be set from a file.
        pub hidden: char = 'x';
    }
}

#[test]
fn a_declaration_is_a_struct_and_a_table() {
    assert_eq!(Thing::ABOUT, "A thing with options.");
    let [takes, count] = Thing::FIELDS else { panic!("expected two configurable fields") };
    assert_eq!((takes.key, takes.about), ("takes-long", "How long it takes."));
    assert_eq!((takes.if_changed, count.if_changed), (false, true));
    let mut thing = Thing::default();
    assert_eq!((count.get)(&thing), Value::Int(7));
    (count.set)(&mut thing, Value::Int(9));
    assert_eq!(thing, Thing { takes_long: 5, count: 9, hidden: 'x' });
}
