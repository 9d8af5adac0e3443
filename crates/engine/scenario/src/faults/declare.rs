//! How faults are declared: one entry gives a kind of fault its struct, its place in
//! [`crate::Fault`], [`crate::FaultRange`] and [`crate::FAULTS`], and all that is read, written,
//! described and drawn of it.

use squall_system::Nanos;

/// What the duration of a fault, `for`, means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// How long the fault is on.
    Lasting,
    /// How long the node is down.
    Downtime,
    /// Nothing: it happens at once.
    Instant,
    /// How long an operator has for a change.
    Deadline,
}

impl Timing {
    /// What `for` means, for people.
    pub(super) fn about(self) -> &'static str {
        match self {
            Timing::Lasting => "How long it lasts.",
            Timing::Downtime => "How long the node is down.",
            Timing::Instant => "Has no effect: this fault has no duration.",
            Timing::Deadline => "How long the change may take. Default of a [[fault]]: 3s.",
        }
    }

    /// The duration if the file has none; `None` if it must have one.
    pub(super) fn default_duration(self, is_drawn: bool) -> Option<Nanos> {
        match self {
            Timing::Lasting | Timing::Downtime => None,
            Timing::Instant => Some(0),
            Timing::Deadline => (!is_drawn).then_some(3 * squall_system::options::SECOND),
        }
    }
}

/// Declares every kind of fault. An entry has a sentence, a name, the key in files, what its duration
/// means, the tests that show it, and its fields: `field: what it is drawn from => what it is`, and
/// `= how it is read` if its type does not say that. What is drawn from
/// [`std::convert::Infallible`] is never drawn.
macro_rules! faults {
    ($d:tt $(
        #[doc = $about:literal]
        $name:ident = $key:literal, $timing:expr, {
            $($(#[doc = $doc:literal])+ $field:ident: $range:ty => $one:ty $(= $part:ty)?,)+
        }
    )+) => {
        $(
            #[doc = $about]
            #[derive(Clone, Debug, PartialEq, Eq)]
            pub struct $name { $($(#[doc = $doc])+ pub $field: $one,)+ }
        )+

        /// A fault, its targets perhaps still open.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Fault {
            $(#[doc = $about] $name($name),)+
        }

        /// What random faults are drawn from.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum FaultRange {
            $(#[doc = $about] $name { $($(#[doc = $doc])+ $field: $range,)+ },)+
        }

        /// Does the same with a fault of every kind: `for_fault!(fault, one => one.begin())`.
        #[macro_export]
        macro_rules! for_fault {
            ($d fault:expr, $d one:ident => $d act:expr) => {
                match $d fault { $($crate::Fault::$name($d one) => $d act,)+ }
            };
        }

        /// Every kind.
        pub const FAULTS: &[FaultKind] = &[$(FaultKind {
            name: $key,
            about: $about.trim_ascii(),
            is_drawn: true $(&& <part!($one $(, $part)?)>::IS_DRAWN)+,
            variants: || [$(<part!($one $(, $part)?)>::variants()),+].concat(),
            timing: $timing,
            needs: [
                &[$(<part!($one $(, $part)?)>::NEEDS[0]),+],
                &[$(<part!($one $(, $part)?)>::NEEDS[1]),+],
            ],
            keys: |is_drawn| [$(<part!($one $(, $part)?)>::keys(is_drawn)),+].concat(),
            read_range: |reader, table| {
                $(let $field = <part!($one $(, $part)?)>::read_range(reader, table);)+
                Some(FaultRange::$name { $($field: $field?),+ })
            },
            read: |reader, table| {
                $(let $field = <part!($one $(, $part)?)>::read(reader, table);)+
                Some(Fault::$name($name { $($field: $field?),+ }))
            },
        }),+];

        impl Fault {
            /// Its key in scenarios.
            #[must_use]
            pub fn kind(&self) -> &'static str {
                match self { $(Fault::$name(_) => $key,)+ }
            }

            /// Which of the variants of its kind it is: see [`FaultKind::variants`].
            #[must_use]
            pub fn variants(&self) -> Vec<&'static str> {
                match self {
                    $(Fault::$name($name { $($field),+ }) => {
                        [$(<part!($one $(, $part)?)>::variants_of($field)),+].concat()
                    })+
                }
            }

            /// Its table in scenarios, without its times.
            fn write(&self) -> Json {
                let mut table = json!({});
                match self {
                    $(Fault::$name($name { $($field),+ }) => {
                        $(<part!($one $(, $part)?)>::write($field, &mut table);)+
                    })+
                }
                table
            }

            /// Aims at this node what is aimed at a kind of node, such as the leader.
            pub fn aim(&mut self, node: NodeId) {
                match self {
                    $(Fault::$name($name { $($field),+ }) => {
                        $(<part!($one $(, $part)?)>::aim($field, node);)+
                    })+
                }
            }
        }

        impl FaultRange {
            /// Its key in scenarios.
            #[must_use]
            pub fn kind(&self) -> &'static str {
                match self { $(FaultRange::$name { .. } => $key,)+ }
            }

            /// Its table in scenarios, without its times.
            fn write(&self) -> Json {
                let mut table = json!({});
                match self {
                    $(FaultRange::$name { $($field),+ } => {
                        $(<part!($one $(, $part)?)>::write_range($field, &mut table);)+
                    })+
                }
                table
            }

            /// The strengths of which each seed draws its own, and from which range.
            fn strengths(&self) -> Vec<(&'static str, (u64, u64))> {
                match self {
                    $(FaultRange::$name { $($field),+ } => {
                        [$(<part!($one $(, $part)?)>::strengths($field)),+].concat()
                    })+
                }
            }

            /// Draws the strengths of a seed.
            pub fn settle(&mut self, knobs: &mut Stream, strengths: &mut Strengths) {
                match self {
                    $(FaultRange::$name { $($field),+ } => {
                        $(<part!($one $(, $part)?)>::settle($field, knobs, strengths);)+
                    })+
                }
            }

            /// Draws one occurrence.
            #[must_use]
            pub fn draw(&self, stream: &mut Stream) -> Fault {
                match self {
                    $(FaultRange::$name { $($field),+ } => {
                        Fault::$name($name {
                            $($field: <part!($one $(, $part)?)>::draw($field, stream)),+
                        })
                    })+
                }
            }
        }
    };
}
pub(super) use faults;
