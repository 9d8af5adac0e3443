//! The `faults!` macro, which generates [`crate::Fault`], [`crate::FaultDistribution`],
//! [`crate::FAULTS`] and one struct per kind from a single list of declarations.

use squall_system::Nanos;

/// How a kind of fault interprets the duration given in its `for` key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurationSemantics {
    /// The `for` key specifies how long the fault stays active.
    Lasting,
    /// The `for` key specifies how long the node stays down before it restarts.
    Downtime,
    /// The fault is instantaneous, so `for` can only delay the next generated fault.
    Instant,
    /// The `for` key is the time allowed for a membership change or leadership transfer to
    /// complete.
    Deadline,
}

impl DurationSemantics {
    /// Returns the description of `for` that appears in the schema.
    pub(super) fn description(self) -> &'static str {
        match self {
            DurationSemantics::Lasting => "How long the fault stays active.",
            DurationSemantics::Downtime => "How long the node stays down before it restarts.",
            DurationSemantics::Instant => {
                "Must be 0s in a [[fault]], because the fault is permanent."
            }
            DurationSemantics::Deadline => {
                "The timeout for completing the change. In a [[fault]] entry, the default \
                     is 3s."
            }
        }
    }

    /// Returns the default value of `for`, or `None` if the key is required.
    pub(super) fn default_duration(self, is_swarm: bool) -> Option<Nanos> {
        match self {
            DurationSemantics::Lasting | DurationSemantics::Downtime => None,
            DurationSemantics::Instant => Some(0),
            DurationSemantics::Deadline if is_swarm => None,
            DurationSemantics::Deadline => Some(3 * squall_system::options::SECOND),
        }
    }
}

/// Declares all kinds of fault.
///
/// Each entry consists of a one-line doc comment, a variant of [`squall_trace::FaultKind`], the
/// [`DurationSemantics`] and the fields. A field is written as `name: RangeType => ValueType`,
/// followed by `= Parser` if the value type doesn't implement the field trait itself. A range type
/// of [`std::convert::Infallible`] marks a fault that can only be scripted.
macro_rules! faults {
    ($d:tt $(
        #[doc = $about:literal]
        $name:ident, $timing:expr, {
            $($(#[doc = $doc:literal])+ $field:ident: $range:ty => $one:ty $(= $part:ty)?,)+
        }
    )+) => {
        $(
            #[doc = $about]
            #[derive(Clone, Debug, PartialEq, Eq)]
            pub struct $name { $($(#[doc = $doc])+ pub $field: $one,)+ }
        )+

        /// One occurrence of a fault. Targets such as "the leader" are resolved when it starts.
        ///
        /// Any release may add kinds of fault, and fields to them, so match with `_` and `..`. The
        /// enum is only exhaustive so that Squall's own crates must handle every kind.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Fault {
            $(#[doc = $about] $name($name),)+
        }

        /// The distribution from which the occurrences of a `[[swarm]]` entry are sampled.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum FaultDistribution {
            $(#[doc = $about] $name { $($(#[doc = $doc])+ $field: $range,)+ },)+
        }

        /// Evaluates an expression on the struct inside a [`Fault`], whatever its kind:
        /// `for_fault!(fault, inner => inner.begin())`.
        #[macro_export]
        macro_rules! for_fault {
            ($d fault:expr, $d one:ident => $d body:expr) => {
                match $d fault { $($crate::Fault::$name($d one) => $d body,)+ }
            };
        }

        /// Metadata for every kind of fault, in declaration order.
        #[expect(unreachable_code, reason = "a fault that can only be scripted has no range")]
        pub const FAULTS: &[FaultSpec] = &[$(FaultSpec {
            kind: FaultKind::$name,
            description: $about.trim_ascii(),
            supports_swarm: true $(&& <part!($one $(, $part)?)>::SUPPORTS_SWARM)+,
            variants: || [$(<part!($one $(, $part)?)>::variants()),+].concat(),
            timing: $timing,
            required_keys: [
                &[$(<part!($one $(, $part)?)>::REQUIRED_KEYS[0]),+],
                &[$(<part!($one $(, $part)?)>::REQUIRED_KEYS[1]),+],
            ],
            keys: |supports_swarm| [$(<part!($one $(, $part)?)>::keys(supports_swarm)),+].concat(),
            read_range: |reader, table| {
                $(let $field = <part!($one $(, $part)?)>::read_range(reader, table);)+
                Some(FaultDistribution::$name { $($field: $field?),+ })
            },
            read: |reader, table| {
                $(let $field = <part!($one $(, $part)?)>::read(reader, table);)+
                Some(Fault::$name($name { $($field: $field?),+ }))
            },
        }),+];

        impl Fault {
            /// Returns the kind of fault.
            #[must_use]
            pub fn kind(&self) -> FaultKind {
                match self { $(Fault::$name(_) => FaultKind::$name,)+ }
            }

            fn timing(&self) -> DurationSemantics {
                match self { $(Fault::$name(_) => $timing,)+ }
            }

            /// Returns the subtypes that this fault belongs to, such as its partition shape. They
            /// are a subset of [`FaultSpec::variants`].
            #[must_use]
            pub fn variants(&self) -> Vec<&'static str> {
                match self {
                    $(Fault::$name($name { $($field),+ }) => {
                        [$(<part!($one $(, $part)?)>::variants_of($field)),+].concat()
                    })+
                }
            }

            /// Serializes the fault's parameters, except for the scheduling keys `at`, `when` and
            /// `for`.
            fn write(&self) -> Json {
                let mut table = json!({});
                match self {
                    $(Fault::$name($name { $($field),+ }) => {
                        $(<part!($one $(, $part)?)>::write($field, &mut table);)+
                    })+
                }
                table
            }

            /// Returns every target that the fault refers to, including the ends of its links.
            pub fn targets_mut(&mut self) -> Vec<&mut FaultTarget> {
                let mut targets = Vec::new();
                match self {
                    $(Fault::$name($name { $($field),+ }) => {
                        $(targets.extend(<part!($one $(, $part)?)>::targets_mut($field));)+
                    })+
                }
                targets
            }
        }

        impl FaultDistribution {
            /// Returns the kind of fault.
            #[must_use]
            pub fn kind(&self) -> FaultKind {
                match self { $(FaultDistribution::$name { .. } => FaultKind::$name,)+ }
            }

            /// Serializes the parameter ranges, except for the scheduling keys such as `every` and
            /// `for`.
            fn write(&self) -> Json {
                let mut table = json!({});
                match self {
                    $(FaultDistribution::$name { $($field),+ } => {
                        $(<part!($one $(, $part)?)>::write_range($field, &mut table);)+
                    })+
                }
                table
            }

            /// Samples the parameters that are chosen once per seed (the knobs), such as a loss
            /// rate. Narrows this fault's ranges to match, and appends the sampled values to
            /// `values`.
            pub fn sample_knobs(&mut self, knobs: &mut RngStream, values: &mut KnobValues) {
                match self {
                    $(FaultDistribution::$name { $($field),+ } => {
                        $(<part!($one $(, $part)?)>::sample_knobs($field, knobs, values);)+
                    })+
                }
            }

            /// Returns `true` if a generated fault can target `subject` or `peer`.
            fn may_need_trigger(&self) -> bool {
                match self {
                    $(FaultDistribution::$name { $($field),+ } => {
                        false $(|| <part!($one $(, $part)?)>::may_need_trigger($field))+
                    })+
                }
            }

            /// Samples one occurrence of the fault.
            #[must_use]
            pub fn draw(&self, stream: &mut RngStream) -> Fault {
                match self {
                    $(FaultDistribution::$name { $($field),+ } => {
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
