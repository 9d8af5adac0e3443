//! Self-describing option structs.
//!
//! The [`options!`](crate::options!) macro declares a struct, its defaults, and a table with the key, description,
//! unit and range of each field. Parsers, schema generators and the shrinker work from that table
//! ([`Options::FIELDS`]) and don't need to know the struct. This module is independent of any file
//! format and performs no I/O.

pub mod delay;

pub use crate::id::Nanos;
pub use delay::Delay;

/// The key of the option that turns off all of a system's workarounds for bugs in its Raft library.
pub const WORKAROUNDS_KEY: &str = "workarounds";

/// A probability in parts per million.
pub type Ppm = u32;

/// One microsecond, in nanoseconds.
pub const MICROSECOND: Nanos = 1_000;

/// One millisecond, in nanoseconds.
pub const MILLISECOND: Nanos = 1_000_000;

/// One second, in nanoseconds.
pub const SECOND: Nanos = 1_000_000_000;

/// The largest value of an integer option. TOML integers are signed 64-bit values.
pub const MAX_INT_OPTION: u64 = i64::MAX.unsigned_abs();

/// The unit and valid range of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionKind {
    /// A boolean.
    Flag,
    /// An integer between an inclusive minimum and maximum.
    Int(u64, u64),
    /// An optional limit: an integer between an inclusive minimum and maximum, or no limit.
    Limit(u64, u64),
    /// A probability, stored as [`Ppm`].
    Probability,
    /// A duration that must be at least the given number of nanoseconds.
    Duration(Nanos),
    /// A probability distribution of durations.
    Delay,
}

/// The metadata and accessors for one field of the options struct `S`. `T` is the type of the
/// value, and `K` describes its valid range.
#[derive(Debug)]
pub struct OptionField<S: 'static, T: 'static = OptionValue, K = OptionKind> {
    /// The field's key in configuration files, such as `reorder-hold`.
    pub key: &'static str,
    /// The field's documentation, taken from its doc comment.
    pub description: &'static str,
    /// The field's unit and valid range.
    pub kind: K,
    /// Whether serialization omits the field when it has its default value. Set this on newly added
    /// options so that existing files stay byte-for-byte identical.
    pub omit_if_default: bool,
    /// Reads the field.
    pub get: fn(&S) -> T,
    /// Writes the field.
    pub set: fn(&mut S, T),
}

/// A struct declared with [`options!`](crate::options!).
pub trait Options: Clone + Default + 'static {
    /// The struct's documentation, taken from its doc comment.
    const DESCRIPTION: &'static str;
    /// The metadata of each field that can be set from a file. Fields declared in the macro's
    /// `and { ... }` block are not configurable and are excluded.
    const FIELDS: &'static [OptionField<Self>];
}

/// Declares an options struct and implements `Default` and [`Options`] for it.
///
/// Each field has a doc comment, a type, a default and an [`OptionKind`]. Adding `if changed` omits
/// the field from files when it has its default value. Fields in the optional `and` block have no
/// kind and cannot be set from a file. A kind that doesn't fit the field's type is a compile error.
///
/// ```
/// use squall_system::options;
/// use squall_system::options::{MILLISECOND, Nanos, OptionKind, Options};
///
/// options! {
///     /// Retry behavior.
///     pub struct Retry {
///         /// The delay before the first retry.
///         pub initial_delay: Nanos = 10 * MILLISECOND, OptionKind::Duration(1);
///     }
/// }
///
/// assert_eq!(Retry::FIELDS[0].key, "initial-delay");
/// ```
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
            const DESCRIPTION: &'static str = concat!($($about),+).trim_ascii();
            const FIELDS: &'static [$crate::options::OptionField<Self>] = &[$($crate::options::OptionField {
                key: $crate::key!($field),
                description: concat!($($doc),+).trim_ascii(),
                kind: $kind.assert_compatible_with::<$type>(),
                omit_if_default: !stringify!($($changed)?).is_empty(),
                get: |options| $crate::options::OptionType::into_value(options.$field),
                set: |options, value| options.$field = $crate::options::OptionType::from_value(value),
            }),+];
        }
    };
}

/// Declares a struct with a default value for each field, and implements `Default` for it.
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

/// Converts a field name to its kebab-case key at compile time: `reorder_hold` becomes
/// `"reorder-hold"`.
#[macro_export]
macro_rules! key {
    ($field:ident) => {{
        const NAME: &str = stringify!($field);
        const KEY: [u8; NAME.len()] = $crate::options::with_hyphens(NAME);
        match std::str::from_utf8(&KEY) {
            Ok(key) => key,
            Err(_) => panic!("field names must be ASCII"),
        }
    }};
}

/// Returns the bytes of `name` with underscores replaced by hyphens.
///
/// # Panics
///
/// Panics if `name` is not `LENGTH` bytes long.
#[must_use]
pub const fn with_hyphens<const LENGTH: usize>(name: &str) -> [u8; LENGTH] {
    assert!(name.len() == LENGTH, "LENGTH must equal the length of the name");
    let mut key = [0; LENGTH];
    let mut at = 0;
    while at < LENGTH {
        let byte = name.as_bytes()[at];
        key[at] = if byte == b'_' { b'-' } else { byte };
        at += 1;
    }
    key
}

/// The dynamically typed value of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionValue {
    /// The value of an [`OptionKind::Flag`].
    Flag(bool),
    /// The value of an [`OptionKind::Int`], [`OptionKind::Probability`] or
    /// [`OptionKind::Duration`].
    Int(u64),
    /// The value of an [`OptionKind::Limit`]. `None` means unlimited.
    Limit(Option<u64>),
    /// The value of an [`OptionKind::Delay`].
    Delay(Delay),
    /// The value of a system-specific [`OptionKind::Duration`] option, in nanoseconds.
    ///
    /// These options are parsed before their declarations are available, so durations need their
    /// own variant to be distinguishable from integers.
    Duration(u64),
}

/// Identifies the Rust type of an option, for the compile-time check against its [`OptionKind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RustType {
    /// The type `bool`.
    Bool,
    /// The type `u32`.
    U32,
    /// The type `u64`.
    U64,
    /// The type `Option<u64>`.
    OptionalU64,
    /// The type [`Delay`].
    Delay,
    /// The dynamically typed [`OptionValue`]. Generic code uses it to access any option, but an
    /// option cannot be declared with this type.
    Value,
}

/// A Rust type that can be converted to and from an [`OptionValue`].
pub trait OptionType: Copy {
    /// The tag that identifies this type.
    const TYPE: RustType;
    /// Converts this value to an [`OptionValue`].
    fn into_value(self) -> OptionValue;
    /// Converts an [`OptionValue`] to this type.
    ///
    /// # Panics
    ///
    /// Panics if `value` is the wrong variant or is out of range for this type.
    fn from_value(value: OptionValue) -> Self;
}

impl OptionKind {
    /// Returns `true` if `value` has the right type for this option kind and is in range. Always
    /// returns `false` for kinds other than flags, integers and durations.
    #[must_use]
    pub const fn is_valid_value(self, value: OptionValue) -> bool {
        match (self, value) {
            (OptionKind::Flag, OptionValue::Flag(_)) => true,
            (OptionKind::Int(min, max), OptionValue::Int(number)) => min <= number && number <= max,
            (OptionKind::Duration(min), OptionValue::Duration(nanos)) => min <= nanos,
            _ => false,
        }
    }

    /// Returns `self` after checking that the Rust type `T` can represent every value of this
    /// option kind.
    ///
    /// # Panics
    ///
    /// Panics if `T` is unsuitable. [`options!`](crate::options!) evaluates this in a constant,
    /// which turns the panic into a compile error.
    #[must_use]
    pub const fn assert_compatible_with<T: OptionType>(self) -> OptionKind {
        let fits = match (self, T::TYPE) {
            (OptionKind::Flag, RustType::Bool)
            | (OptionKind::Int(..) | OptionKind::Duration(_), RustType::U64)
            | (OptionKind::Limit(..), RustType::OptionalU64)
            | (OptionKind::Probability, RustType::U32)
            | (OptionKind::Delay, RustType::Delay) => true,
            (OptionKind::Int(_, max), RustType::U32) => max <= u32::MAX as u64,
            _ => false,
        };
        assert!(fits, "the option's Rust type cannot represent every value of its kind");
        self
    }
}

/// Implements [`OptionType`] for a type that maps to one variant of [`OptionValue`].
macro_rules! setting {
    ($type:ty, $of:ident, $variant:ident, $value:ident => $into:expr, $back:expr) => {
        impl OptionType for $type {
            const TYPE: RustType = RustType::$of;

            fn into_value(self) -> OptionValue {
                let $value = self;
                OptionValue::$variant($into)
            }

            fn from_value(value: OptionValue) -> Self {
                let OptionValue::$variant($value) = value else {
                    panic!("{value:?} has the wrong type for this option")
                };
                $back
            }
        }
    };
}

setting!(bool, Bool, Flag, value => value, value);

setting!(u32, U32, Int, value => value.into(), value.try_into().expect("value is within the option's range"));

setting!(u64, U64, Int, value => value, value);

setting!(Option<u64>, OptionalU64, Limit, value => value, value);

setting!(Delay, Delay, Delay, value => value, value);

impl OptionType for OptionValue {
    const TYPE: RustType = RustType::Value;

    fn into_value(self) -> OptionValue {
        self
    }

    fn from_value(value: OptionValue) -> Self {
        value
    }
}

#[cfg(test)]
mod tests;
