//! The codec for structs whose fields are written inline.

/// Encodes a struct by writing each of its fields directly into the enclosing line.
pub(crate) struct Flatten;

/// Expands to the JSON key of a field: the explicit key if one is given, or else the field name.
macro_rules! key {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident $key:literal) => {
        $key
    };
}

/// Declares a struct and implements the [`Flatten`] codec for it. Fields use the same syntax as in
/// event declarations.
macro_rules! fields {
    ($(#[$about:meta])* $Type:ident {
        $($(#[doc = $part:literal])* $field:ident: $Value:ty = $Form:ident $(($key:literal))?,)*
    }) => {
        $(#[$about])*
        pub struct $Type { $($(#[doc = $part])* pub $field: $Value,)* }

        impl $crate::form::Form<Box<$Type>> for $crate::form::Flatten {
            const TYPE: &'static str = "";

            fn write(value: &Box<$Type>, _: &str, line: &mut impl squall_history::json::Sink) {
                $(<$Form as $crate::form::Form<$Value>>::write(
                    &value.$field, $crate::form::key!($field $($key)?), line,
                );)*
            }

            fn parse(
                _: &str,
                line: squall_history::json::Fields<'_>,
            ) -> Result<Box<$Type>, $crate::form::ParseError> {
                $(let $field = <$Form as $crate::form::Form<$Value>>::parse(
                    $crate::form::key!($field $($key)?), line,
                )?;)*
                Ok(Box::new($Type { $($field),* }))
            }

            fn add_about(value: &Box<$Type>, about: &mut $crate::about::About) {
                $(<$Form as $crate::form::Form<$Value>>::add_about(&value.$field, about);)*
            }

            fn add_schema(
                kind: &str,
                _: &'static str,
                _: &'static str,
                out: &mut Vec<$crate::form::FieldSchema>,
            ) {
                $(<$Form as $crate::form::Form<$Value>>::add_schema(
                    kind, $crate::form::key!($field $($key)?), concat!($($part),*), out,
                );)*
            }
        }

        #[cfg(test)]
        impl $crate::line::arbitrary::Any for Box<$Type> {
            fn any() -> proptest::strategy::BoxedStrategy<Self> {
                use proptest::strategy::Strategy;
                $(let $field = <$Value as $crate::line::arbitrary::Any>::any();)*
                let fields = $crate::line::arbitrary::all!($($field),*);
                fields.prop_map(|$crate::line::arbitrary::all!($($field),*)| {
                    Box::new($Type { $($field),* })
                }).boxed()
            }
        }
    };
}

pub(crate) use {fields, key};
