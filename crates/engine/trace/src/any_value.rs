//! The trait through which property tests generate values. The declaration macros implement it for
//! events, and `line::arbitrary` for the types of their fields.

use std::fmt::Debug;

use proptest::prelude::*;
use proptest::test_runner::TestRng;
use squall_system::NodeSet;

/// A source of arbitrary values.
pub(crate) struct Source(pub(crate) TestRng);

impl Source {
    pub(crate) fn any<T: AnyValue>(&mut self) -> T {
        T::generate(self)
    }

    pub(crate) fn choose<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len() as u64) as usize]
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    pub(crate) fn list<T>(&mut self, max: u64, item: fn(&mut Source) -> T) -> Vec<T> {
        (0..self.below(max + 1)).map(|_| item(self)).collect()
    }

    pub(crate) fn node(&mut self) -> u64 {
        1 + self.below(NodeSet::MAX)
    }
}

/// A type whose values can be generated.
pub(crate) trait AnyValue: Sized {
    fn generate(source: &mut Source) -> Self;

    /// Returns a strategy that generates arbitrary values of this type.
    fn any() -> impl Strategy<Value = Self>
    where
        Self: Debug,
    {
        Just(()).prop_perturb(|(), rng| Source(rng).any())
    }
}

/// Implements [`AnyValue`] for a struct with the given fields.
macro_rules! any_fields {
    ($Type:ident { $($field:ident),* }) => {
        impl $crate::any_value::AnyValue for $Type {
            fn generate(source: &mut $crate::any_value::Source) -> Self {
                $Type { $($field: source.any()),* }
            }
        }
    };
}

pub(crate) use any_fields;
