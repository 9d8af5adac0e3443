//! The values of options, whatever their Rust types are.

use crate::options::{Delay, Kind};

/// A value of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value {
    /// Of [`Kind::Flag`].
    Flag(bool),
    /// Of [`Kind::Int`], [`Kind::Chance`] and [`Kind::Duration`].
    Int(u64),
    /// Of [`Kind::Bound`].
    Bound(Option<u64>),
    /// Of [`Kind::Delay`].
    Delay(Delay),
    /// The value of a system-specific [`Kind::Duration`] option, in nanoseconds. Such an option is
    /// parsed before its kind is known, so its value must carry the unit.
    Duration(u64),
}

/// The Rust types that an option can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// `bool`
    Flag,
    /// `u32`
    Short,
    /// `u64`
    Long,
    /// `Option<u64>`
    Bound,
    /// [`Delay`]
    Delay,
    /// [`Value`], which no option has: a table has it.
    Value,
}

/// A type that an option can have.
pub trait Setting: Copy {
    /// Which one.
    const TYPE: Type;
    /// This value.
    fn value(self) -> Value;
    /// The value of this type.
    ///
    /// # Panics
    ///
    /// If the value is that of another kind.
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

    /// This kind, for an option of type `T`.
    ///
    /// # Panics
    ///
    /// If the type cannot hold all values of the kind; in a declaration, this is an error of the
    /// compiler.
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
        assert!(fits, "the type of an option cannot hold what its kind allows");
        self
    }
}

/// Implements [`Setting`] for a type that one variant holds.
macro_rules! setting {
    ($type:ty, $of:ident, $variant:ident, $value:ident => $into:expr, $back:expr) => {
        impl Setting for $type {
            const TYPE: Type = Type::$of;

            fn value(self) -> Value {
                let $value = self;
                Value::$variant($into)
            }

            fn of(value: Value) -> Self {
                let Value::$variant($value) = value else { panic!("{value:?} is of another kind") };
                $back
            }
        }
    };
}

setting!(bool, Flag, Flag, value => value, value);
setting!(u32, Short, Int, value => value.into(), value.try_into().expect("the kind was checked"));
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
