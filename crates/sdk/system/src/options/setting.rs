//! Dynamically typed option values.

use crate::options::{Delay, Kind};

/// The dynamically typed value of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value {
    /// The value of an [`OptionKind::Flag`].
    Flag(bool),
    /// The value of an [`OptionKind::Int`], [`OptionKind::Probability`] or
    /// [`OptionKind::Duration`].
    Int(u64),
    /// The value of an [`OptionKind::Limit`]. `None` means unlimited.
    Bound(Option<u64>),
    /// The value of an [`OptionKind::Delay`].
    Delay(Delay),
    /// The value of a system-specific [`Kind::Duration`] option, in nanoseconds. Such an option is
    /// parsed before its kind is known, so its value must carry the unit.
    Duration(u64),
}

/// Identifies the Rust type of an option, for the compile-time check against its [`OptionKind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// The type `bool`.
    Flag,
    /// The type `u32`.
    Short,
    /// The type `u64`.
    Long,
    /// The type `Option<u64>`.
    Bound,
    /// The type [`Delay`].
    Delay,
    /// The type [`OptionValue`]. Used by field tables, but not valid as the type of an option.
    Value,
}

/// A Rust type that can be converted to and from an [`OptionValue`].
pub trait Setting: Copy {
    /// The tag that identifies this type.
    const TYPE: Type;
    /// Converts this value to an [`OptionValue`].
    fn value(self) -> Value;
    /// Converts an [`OptionValue`] to this type.
    ///
    /// # Panics
    ///
    /// Panics if `value` is the wrong variant or is out of range for this type.
    fn of(value: Value) -> Self;
}

impl Kind {
    /// Returns true if `value` is a flag, integer or duration of this kind and within its range.
    #[must_use]
    pub const fn admits(self, value: Value) -> bool {
        match (self, value) {
            (Kind::Flag, Value::Flag(_)) => true,
            (Kind::Int(min, max), Value::Int(number)) => min <= number && number <= max,
            (Kind::Duration(min), Value::Duration(nanos)) => min <= nanos,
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
    pub const fn of<T: Setting>(self) -> Kind {
        let fits = match (self, T::TYPE) {
            (Kind::Flag, Type::Flag)
            | (Kind::Int(..) | Kind::Duration(_), Type::Long)
            | (Kind::Bound(..), Type::Bound)
            | (Kind::Chance, Type::Short)
            | (Kind::Delay, Type::Delay) => true,
            (Kind::Int(_, most), Type::Short) => most <= u32::MAX as u64,
            _ => false,
        };
        assert!(fits, "the option's Rust type cannot represent every value of its kind");
        self
    }
}

/// Implements [`OptionType`] for a type that maps to one variant of [`OptionValue`].
macro_rules! setting {
    ($type:ty, $of:ident, $variant:ident, $value:ident => $into:expr, $back:expr) => {
        impl Setting for $type {
            const TYPE: Type = Type::$of;

            fn value(self) -> Value {
                let $value = self;
                Value::$variant($into)
            }

            fn of(value: Value) -> Self {
                let Value::$variant($value) = value else {
                    panic!("{value:?} has the wrong type for this option")
                };
                $back
            }
        }
    };
}

setting!(bool, Flag, Flag, value => value, value);
setting!(u32, Short, Int, value => value.into(), value.try_into().expect("value is within the option's range"));
setting!(u64, Long, Int, value => value, value);
setting!(Option<u64>, Bound, Bound, value => value, value);
setting!(Delay, Delay, Delay, value => value, value);

impl Setting for Value {
    const TYPE: Type = Type::Value;

    fn value(self) -> Value {
        self
    }

    fn of(value: Value) -> Self {
        value
    }
}
