//! Dynamically typed option values.

use crate::options::{Delay, OptionKind};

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
    /// The value of a system-specific [`Kind::Duration`] option, in nanoseconds. Such an option is
    /// parsed before its kind is known, so its value must carry the unit.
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
    /// The type [`OptionValue`]. Used by field tables, but not valid as the type of an option.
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
    /// Returns true if `value` is a flag, integer or duration of this kind and within its range.
    #[must_use]
    pub const fn admits(self, value: OptionValue) -> bool {
        match (self, value) {
            (OptionKind::Flag, OptionValue::Flag(_)) => true,
            (OptionKind::Int(min, max), OptionValue::Int(number)) => min <= number && number <= max,
            (OptionKind::Duration(min), OptionValue::Duration(nanos)) => min <= nanos,
            _ => false,
        }
    }

    /// Checks that `T` can represent every value of this kind, and returns the kind.
    ///
    /// # Panics
    ///
    /// Panics if it cannot. [`options!`](crate::options!) evaluates this in a constant, which turns
    /// the panic into a compile error.
    #[must_use]
    pub const fn checked_for<T: OptionType>(self) -> OptionKind {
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
