//! How is an enum declared whose values are written to traces? Once: [`named!`](crate::named) takes
//! each value with its name, and [`kinds!`](crate::kinds) takes each kind of event with its name and
//! the forms of its fields.

/// A value with a name in traces.
pub trait Named: Copy + Eq + Sized + 'static {
    /// All values, in the order of their declaration.
    const VALUES: &'static [Self];

    /// The value's name.
    fn value_name(self) -> &'static str;

    /// The value's position among them, from 0.
    fn position(self) -> u64;
}

/// Declares an enum whose values have names. Traces hold the names, so they may not change. The hash
/// of a run holds the positions, so new values come last.
#[macro_export]
macro_rules! named {
    ($(#[$about:meta])* pub enum $Type:ident {
        $($(#[$doc:meta])* $Value:ident = $name:literal,)*
    }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $Type { $($(#[$doc])* $Value,)* }

        impl $Type {
            /// All values, in order.
            pub const ALL: [$Type; [$($name),*].len()] = [$($Type::$Value),*];

            /// The value's name in traces.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($Type::$Value => $name,)* }
            }

            /// The value that has this name.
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
            fn position(self) -> u64 {
                self as u64
            }
        }
    };
}

/// Declares the enum of a table of events. Each kind has its name in traces. Each field has the form
/// in which it is written (`trace::form`), and its key if that is not the field's name. In place of a
/// name, parentheses hold a field: its value has the name.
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
