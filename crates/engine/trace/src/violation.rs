//! The macro and types for declaring checks, and the [`Violation`] that a failed check reports.

use squall_history::linearizability::{AnomalyKind, Counterexample};
use squall_history::{CowStr, OpId, Operation, Outcome};
use squall_system::{Nanos, NodeId};

use crate::check_id::{CheckCategory, CheckId};

/// The description of a check, as declared with [`check!`](crate::check!).
#[derive(Clone, Copy, Debug)]
pub struct Check {
    /// The check's ID, which gives its name and category.
    pub id: CheckId,
    /// The property that the check verifies and its source, as a sentence without a final period.
    pub about: &'static str,
    /// The name and description of each kind of violation.
    pub kinds: &'static [(&'static str, &'static str)],
}

impl Check {
    /// Returns the check's name, such as `election-safety`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.id.name()
    }
}

/// An enum that lists the ways in which a check can fail. Implemented by [`check!`](crate::check!).
pub trait ViolationKind: Copy {
    /// The check that these kinds belong to.
    const CHECK: Check;

    /// Returns the kind's name, which is the second half of a violation's signature.
    fn name(self) -> &'static str;
}

/// Declares a check as an enum with one variant per kind of violation. The enum's name is followed
/// by the check's [`CheckId`].
///
/// The doc comments, which must be single lines, are shown to users as the descriptions of the
/// check and its kinds. Because a [`Violation`] is created from a variant, the dead-code lint flags
/// any kind of a private enum that is never reported.
///
/// ```
/// squall_trace::check! {
///     /// at most one leader is elected per term (Raft §5.2)
///     enum Election: ElectionSafety {
///         /// two nodes became leader in the same term
///         TwoLeaders = "two-leaders",
///     }
/// }
///
/// let violation = squall_trace::Violation::new(Election::TwoLeaders, "n1 and n2 lead term 3");
/// assert_eq!(violation.signature(), "election-safety/two-leaders");
/// ```
#[macro_export]
macro_rules! check {
    (
        #[doc = $about:literal]
        $vis:vis enum $Kind:ident: $Id:ident {
            $(#[doc = $meaning:literal] $Value:ident = $kind:literal,)+
        }
    ) => {
        #[doc = concat!("Violations of the check that", $about, ".")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        $vis enum $Kind { $(#[doc = $meaning] $Value,)+ }

        impl $crate::violation::ViolationKind for $Kind {
            const CHECK: $crate::violation::Check = $crate::violation::Check {
                id: $crate::CheckId::$Id,
                about: $about.trim_ascii(),
                kinds: &[$(($kind, $meaning.trim_ascii()),)+],
            };

            fn name(self) -> &'static str {
                match self { $($Kind::$Value => $kind,)+ }
            }
        }
    };
}

impl ViolationKind for AnomalyKind {
    const CHECK: Check = Check {
        id: CheckId::Linearizable,
        about: "each operation appears to take effect atomically while in flight (Herlihy and Wing 1990)",
        kinds: AnomalyKind::DESCRIPTIONS,
    };

    fn name(self) -> &'static str {
        AnomalyKind::name(self)
    }
}

/// A failed check, with references to the events that prove the failure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Violation {
    /// The name of the check, such as `election-safety`. A trace may name a check that this version
    /// doesn't have, so this is text. [`check_id`](Self::check_id) returns the typed form.
    pub check: CowStr,
    /// The kind of violation, such as `two-leaders-one-term`. It may be followed by `#` and a
    /// source location, as in `panic#log.rs:12`.
    pub kind: String,
    /// A one-sentence description of what happened.
    pub message: String,
    /// The virtual time of the last event that proves the violation, in nanoseconds.
    pub at: Nanos,
    /// The client operations involved. In a linearizability violation, the last one is at fault.
    pub ops: Vec<OpId>,
    /// The nodes involved.
    pub nodes: Vec<NodeId>,
    /// The log indexes involved.
    pub indexes: Vec<u64>,
    /// The sequence numbers of the events that prove the violation, in ascending order.
    pub core: Vec<u64>,
}

impl Violation {
    /// Creates a violation that has no evidence attached yet.
    pub fn new<K: ViolationKind>(kind: K, message: impl Into<String>) -> Violation {
        Violation {
            check: K::CHECK.name().into(),
            kind: kind.name().to_owned(),
            message: message.into(),
            ..Violation::default()
        }
    }

    /// Appends `#` and a source location to the kind. Does nothing if the location is empty.
    #[must_use]
    pub fn with_location(mut self, location: &str) -> Violation {
        if !location.is_empty() {
            self.kind = format!("{}#{location}", self.kind);
        }
        self
    }

    /// Adds `(node, sequence number)` pairs as evidence. Use node 0 for an event that belongs to no
    /// node.
    #[must_use]
    pub fn with_events(mut self, events: &[(NodeId, u64)]) -> Violation {
        self.nodes.extend(events.iter().map(|event| event.0).filter(|node| *node != 0));
        self.core.extend(events.iter().map(|event| event.1));
        self.sorted()
    }

    /// Adds operations as evidence, including their invocations, returns and log indexes. Advances
    /// [`at`](Self::at) to their latest return.
    #[must_use]
    pub fn with_operations(mut self, operations: &[&Operation]) -> Violation {
        self.ops.extend(operations.iter().map(|operation| operation.id));
        for operation in operations {
            self.at = self.at.max(operation.returned_at);
            if let Outcome::Ok { index: index @ 1.., .. } = operation.outcome {
                self.indexes.push(index);
            }
        }
        let events = operations.iter().flat_map(|o| [o.invoked_seq, o.returned_seq]);
        self.core.extend(events.filter(|seq| *seq != u64::MAX));
        self.sorted()
    }

    fn sorted(mut self) -> Violation {
        for list in [&mut self.nodes, &mut self.indexes, &mut self.core] {
            list.sort_unstable();
            list.dedup();
        }
        self
    }

    /// Returns the check that failed, or `None` if it is unknown.
    #[must_use]
    pub fn check_id(&self) -> Option<CheckId> {
        CheckId::named(&self.check)
    }

    /// Returns the category of the check that failed, or `None` if the check is unknown.
    #[must_use]
    pub fn category(&self) -> Option<CheckCategory> {
        self.check_id().map(CheckId::category)
    }

    /// Returns `true` if `check` reported this violation.
    #[must_use]
    pub fn is_from(&self, check: CheckId) -> bool {
        self.check == check.name()
    }

    /// Returns `true` if this is a violation of the given kind, whatever follows its `#`.
    #[must_use]
    pub fn is<K: ViolationKind>(&self, kind: K) -> bool {
        self.is_from(K::CHECK.id) && strip_signature_location(&self.kind) == kind.name()
    }

    /// Returns `check/kind`, the string by which failures are grouped.
    #[must_use]
    pub fn signature(&self) -> String {
        format!("{}/{}", self.check, self.kind)
    }
}

impl From<&Counterexample> for Violation {
    fn from(proof: &Counterexample) -> Violation {
        let mut cited: Vec<&Operation> = proof.cited.iter().collect();
        // Calls on an object that the claim doesn't name are only context.
        let named = proof.claim.supporting_operations();
        cited.retain(|o| {
            o.op.as_model_call().is_none() || o.id == proof.blamed_op || named.contains(o)
        });
        cited.sort_by_key(|operation| operation.id == proof.blamed_op);
        let violation = Violation::new(proof.claim.kind(), &proof.message).with_operations(&cited);
        Violation { core: proof.events(), ..violation }
    }
}

squall_system::named! {
    /// An earlier event that makes many servers fail in one way or another. A signature ends with
    /// the circumstances of its failure, as in `liveness/no-leader#first-start`.
    pub enum Circumstance {
        /// A node's first start was interrupted.
        FirstStart = "first-start",
        /// A process has read a damaged file.
        Damage = "damage",
        /// A process has received a disk error.
        DiskError = "disk-error",
    }
}

impl Circumstance {
    /// Returns the circumstances that a signature names.
    ///
    /// ```
    /// use squall_trace::Circumstance;
    ///
    /// let found = Circumstance::of_signature("sut/halt#invalid-page+first-start");
    /// assert_eq!(found, [Circumstance::FirstStart]);
    /// assert_eq!(Circumstance::of_signature("sut/halt#no-damage-found"), []);
    /// ```
    #[must_use]
    pub fn of_signature(signature: &str) -> Vec<Circumstance> {
        signature.split(['#', '+']).skip(1).filter_map(Circumstance::named).collect()
    }
}

/// Strips the `#` and source location from a signature, if it has them.
#[must_use]
pub fn strip_signature_location(signature: &str) -> &str {
    signature.split('#').next().unwrap_or(signature)
}
