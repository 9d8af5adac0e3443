//! The macro and types for declaring checks, and the [`Violation`] that a failed check reports.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_history::linearizability::{AnomalyKind, Counterexample};
use squall_history::{OpId, Operation, Outcome};
use squall_system::{Nanos, NodeId};

use crate::check_id::{CheckCategory, CheckId};
use crate::signature::{Circumstance, Signature, Wording};

/// The remark on a server's exit that is only named after its last line. Unrelated exits may share that
/// line, so no known failure is suggested for it.
pub const LAST_LINE_REMARK: &str = "This is only the server's last line, which every exit may log, so \
    Squall suggests no known failure. Set `log.fatal` to a pattern for the lines that give the reason.";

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

impl<K: ViolationKind> From<K> for Signature {
    fn from(kind: K) -> Signature {
        Signature::new(K::CHECK.name(), kind.name())
    }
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
/// assert_eq!(violation.signature, "election-safety/two-leaders");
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

/// The judge's decision about a violation.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// Nothing accounts for the violation. This is also its status until it is judged.
    #[default]
    New,
    /// The scenario or the case expects the violation.
    Expected,
    /// The violation is a known failure.
    Known(
        /// The name of the entry.
        String,
    ),
}

impl Status {
    /// Returns the name of the known failure, if the violation is one.
    #[must_use]
    pub fn known_as(&self) -> Option<&str> {
        if let Status::Known(name) = self { Some(name) } else { None }
    }
}

/// The part of a system that a violation is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The data under one key.
    Key(String),
    /// A single node.
    Node(NodeId),
    /// Several nodes, or none in particular.
    Cluster,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Key(key) => write!(f, "key {key}"),
            Subject::Node(node) => write!(f, "n{node}"),
            Subject::Cluster => write!(f, "cluster"),
        }
    }
}

/// The place of an event in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// The event's sequence number.
    pub seq: u64,
    /// The event's virtual time, in nanoseconds.
    pub at: Nanos,
}

impl Moment {
    /// Returns the return of an operation, or its invocation if its outcome is unknown.
    fn of(operation: &Operation) -> Moment {
        match operation.returned_seq {
            u64::MAX => Moment { seq: operation.invoked_seq, at: operation.invoked_at },
            seq => Moment { seq, at: operation.returned_at },
        }
    }
}

/// A broken property, as a check reports it: a signature, a [subject](Self::subject), the events
/// that prove it, and a status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The check that failed, and the way in which it did.
    pub signature: Signature,
    /// The circumstances in which a server has failed, in ascending order.
    pub circumstances: Vec<Circumstance>,
    /// Whether the violation is new. Only the judge changes this.
    pub status: Status,
    /// The key whose data is wrong, if any. Bytes other than printable ASCII are escaped.
    pub key: Option<String>,
    /// A one-sentence description of what happened.
    pub message: String,
    /// Squall's own remarks on a message that quotes the system under test. Unlike that message, they are
    /// no part of the failure's identity. Any further line of a remark is text to copy.
    pub remarks: Vec<String>,
    /// The recovery deadline (`limits.recovery-deadline`) in nanoseconds, if the violation is that
    /// the cluster has missed it.
    pub deadline: Option<Nanos>,
    /// The virtual time of the last event that proves the violation, in nanoseconds.
    pub at: Nanos,
    /// The event at which the violation happened, which may precede the last one that proves it. A stall
    /// has none, because it happens when its deadline passes. Neither has a violation in an older trace.
    pub happened: Option<Moment>,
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
    pub fn new(signature: impl Into<Signature>, message: impl Into<String>) -> Violation {
        Violation {
            signature: signature.into(),
            circumstances: Vec::new(),
            status: Status::New,
            key: None,
            message: message.into(),
            remarks: Vec::new(),
            deadline: None,
            at: 0,
            happened: None,
            ops: Vec::new(),
            nodes: Vec::new(),
            indexes: Vec::new(),
            core: Vec::new(),
        }
    }

    /// Appends `#` and a source location to the signature. Does nothing if the location is empty.
    #[must_use]
    pub fn with_location(mut self, location: &str) -> Violation {
        self.signature.push_location(location);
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
    /// [`at`](Self::at) to their latest return, and makes their key the subject. The last operation is
    /// the one at fault.
    #[must_use]
    pub fn with_operations(mut self, operations: &[&Operation]) -> Violation {
        self.ops.extend(operations.iter().map(|operation| operation.id));
        for operation in operations {
            self.key = Some(operation.op.key().escape_ascii().to_string());
            self.at = self.at.max(operation.returned_at);
            self.happened = Some(Moment::of(operation));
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

    /// Returns the signature and the circumstances, such as `sut/halt#bad-page (damage)`.
    #[must_use]
    pub fn label(&self) -> String {
        self.signature.label(&self.circumstances)
    }

    /// Returns the wording of the message, if that quotes the system under test. Together with the
    /// signature, it identifies the failure.
    #[must_use]
    pub fn wording(&self) -> Option<Wording> {
        self.signature.wording(&self.message)
    }

    /// Puts a likely explanation before the message, without changing the failure's identity.
    pub fn add_hint(&mut self, hint: &str) {
        match self.wording() {
            Some(_) => self.remarks.insert(0, hint.to_owned()),
            None => self.message = format!("{hint}. {}", self.message),
        }
    }

    /// Continues the message with a `clause`, such as `; n4 is in the tier "web"`. If that would change the
    /// failure's identity, the clause becomes a remark instead.
    pub fn add_clause(&mut self, clause: &str) {
        if self.signature.wording("").is_none() {
            self.message += clause;
        } else if !clause.is_empty() {
            self.remarks.push(clause.trim_start_matches([',', ';', ' ']).to_owned());
        }
    }

    /// Returns the check that failed, or `None` if it is unknown.
    #[must_use]
    pub fn check_id(&self) -> Option<CheckId> {
        self.signature.check()
    }

    /// Returns the category of the check that failed, or `None` if the check is unknown.
    #[must_use]
    pub fn category(&self) -> Option<CheckCategory> {
        self.signature.category()
    }

    /// Returns `true` if `check` reported this violation.
    #[must_use]
    pub fn is_from(&self, check: CheckId) -> bool {
        self.signature.check_name() == check.name()
    }

    /// Returns `true` if this is a violation of the given kind, whatever follows its `#`.
    #[must_use]
    pub fn is<K: ViolationKind>(&self, kind: K) -> bool {
        self.is_from(K::CHECK.id) && self.signature.kind() == kind.name()
    }

    /// Returns the key, the node or the cluster that the violation is about.
    #[must_use]
    pub fn subject(&self) -> Subject {
        match (&self.key, &self.nodes[..]) {
            (Some(key), _) => Subject::Key(key.clone()),
            (None, [node]) => Subject::Node(*node),
            (None, _) => Subject::Cluster,
        }
    }

    /// Returns the sort key that puts the violations of a trace in the order of its verdict.
    ///
    /// New violations come first, and known ones last. Within a status, diverged replicas, stalls and
    /// the scenario's assertions follow the other violations, which usually caused them.
    #[must_use]
    pub fn precedence(&self) -> impl Ord + use<> {
        let consequence = self.check_id().filter(|check| {
            check.awaited_by().is_some()
                || matches!(check.category(), CheckCategory::Liveness | CheckCategory::Assertion)
        });
        let position = consequence.map(|check| (check.category(), check.name()));
        (self.status != Status::New, self.status.known_as().is_some(), position)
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
