//! Macros that declare an enum together with its representation in traces.
//!
//! [`named!`](crate::named) gives each variant a name. [`kinds!`](crate::kinds) declares an event
//! enum, with a name for each variant and a format for each field.

/// A fieldless enum whose variants have stable names in traces. Implemented by
/// [`named!`](crate::named).
pub trait Named: Copy + Eq + Sized + 'static {
    /// All variants, in declaration order.
    const VALUES: &'static [Self];

    /// Returns the variant's name.
    fn value_name(self) -> &'static str;

    /// Returns a hash of the variant's name, which represents it in the run hash.
    fn name_hash(self) -> u64;
}

/// Returns the FNV-1a hash of a name. Callers evaluate it at compile time, so that hashing a name
/// during a run costs as little as hashing a number.
#[doc(hidden)]
#[must_use]
pub const fn hash_name(name: &str) -> u64 {
    const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;

    let bytes = name.as_bytes();
    let mut hash = FNV_OFFSET_BASIS;
    let mut at = 0;
    while at < bytes.len() {
        hash = (hash ^ bytes[at] as u64).wrapping_mul(FNV_PRIME);
        at += 1;
    }
    hash
}

/// Declares a fieldless enum with a name for each variant, and implements [`Named`] for it.
///
/// Names are written to traces, so they must not change.
#[macro_export]
macro_rules! named {
    ($(#[$about:meta])* pub enum $Type:ident {
        $($(#[$doc:meta])* $Value:ident = $name:literal,)*
    }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $Type { $($(#[$doc])* $Value,)* }

        impl $Type {
            /// All variants, in declaration order.
            pub const ALL: [$Type; [$($name),*].len()] = [$($Type::$Value),*];

            /// Returns the variant's name, as used in traces.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($Type::$Value => $name,)* }
            }

            /// Looks up a variant by name.
            #[must_use]
            pub fn named(text: &str) -> Option<$Type> {
                $Type::ALL.into_iter().find(|value| value.name() == text)
            }
        }

        impl $crate::Named for $Type {
            const VALUES: &'static [Self] = &$Type::ALL;

            fn value_name(self) -> &'static str {
                self.name()
            }

            #[inline]
            fn name_hash(self) -> u64 {
                match self { $($Type::$Value => const { $crate::hash_name($name) },)* }
            }
        }
    };
}

/// Declares an event enum from a table of variants and fields.
///
/// The table also describes how events appear in traces, which this macro ignores. Each variant is
/// followed by its name in traces, or by a parenthesized field whose value supplies the name. Each
/// field is followed by its trace format and an optional key to use instead of the field's name.
#[macro_export]
macro_rules! kinds {
    ($(#[$about:meta])* $Type:ident { $(
        $(#[$doc:meta])* $Kind:ident $name:tt {
            $($(#[$part:meta])* $field:ident: $Value:ty = $Form:ident $(($key:literal))?,)*
        },
    )* }) => {
        $(#[$about])*
        pub enum $Type { $($(#[$doc])* $Kind { $($(#[$part])* $field: $Value,)* },)* }
    };
}
