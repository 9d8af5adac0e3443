//! Options as data: one declaration gives a struct, its defaults, and a table of its fields, each
//! with its name, its meaning, its unit and its range.
//!
//! [`options!`] declares. A program that reads options from files, writes them or describes them
//! goes through [`Options::FIELDS`]; it need not know the struct.
//!
//! **Invariant:** no file format, no IO.

pub mod delay;
mod setting;

pub use delay::Delay;
pub use setting::{Setting, Type, Value};

/// Parts per million: how probabilities are held.
pub type Ppm = u32;

/// Nanoseconds: how durations are held.
pub type Nanos = u64;

/// A thousand nanoseconds.
pub const MICRO: Nanos = 1_000;
/// A million nanoseconds.
pub const MILLI: Nanos = 1_000_000;
/// A thousand million nanoseconds.
pub const SECOND: Nanos = 1_000_000_000;

/// The largest integer that an option can have: the largest of TOML.
pub const INT_MAX: u64 = i64::MAX.unsigned_abs();

/// The unit of an option, and its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// True or false.
    Flag,
    /// An integer: the least and the most.
    Int(u64, u64),
    /// The same, or nothing, which means no bound.
    Bound(u64, u64),
    /// A probability.
    Chance,
    /// A duration: the shortest.
    Duration(Nanos),
    /// A distribution of durations.
    Delay,
}

/// One field of a struct `S` of options; `T` is the type of its value, and `K` describes the values that
/// it can have.
#[derive(Debug)]
pub struct Field<S: 'static, T: 'static = Value, K = Kind> {
    /// Its key in files: `reorder-hold`.
    pub key: &'static str,
    /// What it means, in a sentence or two.
    pub about: &'static str,
    /// Its unit and range.
    pub kind: K,
    /// Whether it is left out where it has its default. An option that is added later has this, so
    /// that what was written before stays equal, byte for byte.
    pub if_changed: bool,
    /// Its value.
    pub get: fn(&S) -> T,
    /// Changes its value.
    pub set: fn(&mut S, T),
}

/// A struct that [`options!`] has declared.
pub trait Options: Clone + Default + 'static {
    /// What it is, in a sentence or two.
    const ABOUT: &'static str;
    /// Its fields. Those after `and` are not among them: no file sets them.
    const FIELDS: &'static [Field<Self>];
}

/// Declares a struct of options. Each field has a doc comment, a type, a default and a [`Kind`];
/// with `if changed` it is left out of files where it has its default. Fields after `and` have no
/// kind, and no file sets them.
///
/// A kind that does not fit its type does not compile.
#[macro_export]
macro_rules! options {
    (
        $(#[doc = $about:literal])+
        pub struct $name:ident {
            $(
                $(#[doc = $doc:literal])+
                pub $field:ident: $type:ty = $default:expr, $kind:expr $(, if $changed:ident)?;
            )+
        }
        $(and {
            $(
                $(#[doc = $more_doc:literal])+
                pub $more:ident: $more_type:ty = $more_default:expr;
            )+
        })?
    ) => {
        $crate::with_defaults! {
            $(#[doc = $about])+
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            pub struct $name {
                $($(#[doc = $doc])+ pub $field: $type = $default;)+
                $($($(#[doc = $more_doc])+ pub $more: $more_type = $more_default;)+)?
            }
        }

        impl $crate::options::Options for $name {
            const ABOUT: &'static str = concat!($($about),+).trim_ascii();
            const FIELDS: &'static [$crate::options::Field<Self>] = &[$($crate::options::Field {
                key: $crate::key!($field),
                about: concat!($($doc),+).trim_ascii(),
                kind: $kind.of::<$type>(),
                if_changed: !stringify!($($changed)?).is_empty(),
                get: |options| $crate::options::Setting::value(options.$field),
                set: |options, value| options.$field = $crate::options::Setting::of(value),
            }),+];
        }
    };
}

/// Declares a struct whose fields have defaults.
#[macro_export]
macro_rules! with_defaults {
    ($(#[$about:meta])+ pub struct $name:ident {
        $($(#[$doc:meta])+ pub $field:ident: $type:ty = $default:expr;)+
    }) => {
        $(#[$about])+
        pub struct $name { $($(#[$doc])+ pub $field: $type,)+ }

        impl Default for $name {
            fn default() -> Self {
                $name { $($field: $default,)+ }
            }
        }
    };
}

/// The key of a field in files: `reorder-hold` for `reorder_hold`.
#[macro_export]
macro_rules! key {
    ($field:ident) => {{
        const NAME: &str = stringify!($field);
        const KEY: [u8; NAME.len()] = $crate::options::with_hyphens(NAME);
        match std::str::from_utf8(&KEY) {
            Ok(key) => key,
            Err(_) => panic!("names of fields are ASCII"),
        }
    }};
}

/// The bytes of a name, with a hyphen for each underscore.
///
/// # Panics
///
/// If the name has another length.
#[must_use]
pub const fn with_hyphens<const LENGTH: usize>(name: &str) -> [u8; LENGTH] {
    assert!(name.len() == LENGTH, "a name of another length");
    let mut key = [0; LENGTH];
    let mut at = 0;
    while at < LENGTH {
        let byte = name.as_bytes()[at];
        key[at] = if byte == b'_' { b'-' } else { byte };
        at += 1;
    }
    key
}
