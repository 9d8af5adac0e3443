//! What does a check report when a promise was broken, and how is a check declared?

use squall_system::{Nanos, NodeId};

use crate::operation::{OpId, Operation, Outcome, Word};

/// A check: a promise, and the ways to break it. [`check!`](crate::check!) declares one.
#[derive(Clone, Copy, Debug)]
pub struct Check {
    /// Its name (`election-safety`).
    pub name: &'static str,
    /// The promise with its source, a sentence without its end.
    pub about: &'static str,
    /// The kinds of violation, each with its meaning.
    pub kinds: &'static [(&'static str, &'static str)],
}

/// The kinds of violation of a check.
pub trait ViolationKind: Copy {
    /// The check.
    const CHECK: Check;

    /// The name of the kind: the second half of the signature.
    fn name(self) -> &'static str;
}

/// Declares a check: its promise, its name, and an enum with the meaning and the name of each kind
/// of violation. A check can report nothing else, and the compiler warns of a kind that is never
/// reported.
#[macro_export]
macro_rules! check {
    (
        #[doc = $about:literal]
        $vis:vis enum $Kind:ident: $name:literal {
            $(#[doc = $meaning:literal] $Value:ident = $kind:literal,)+
        }
    ) => {
        #[doc = concat!("The kinds of violation of `", $name, "`:", $about, ".")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        $vis enum $Kind { $(#[doc = $meaning] $Value,)+ }

        impl $crate::violation::ViolationKind for $Kind {
            const CHECK: $crate::violation::Check = $crate::violation::Check {
                name: $name,
                about: $about.trim_ascii(),
                kinds: &[$(($kind, $meaning.trim_ascii()),)+],
            };

            fn name(self) -> &'static str {
                match self { $($Kind::$Value => $kind,)+ }
            }
        }
    };
}

/// A broken promise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Violation {
    /// The check that found it (`election-safety`).
    pub check: Word,
    /// The kind of violation (`two-leaders-one-term`): with the check, the signature. A place may
    /// follow it after `#`, as in `panic#log.rs:12`.
    pub kind: String,
    /// What happened, in one sentence with numbers.
    pub message: String,
    /// When the proof was complete, in virtual nanoseconds: at the last of its events.
    pub at: Nanos,
    /// The operations concerned.
    pub ops: Vec<OpId>,
    /// The nodes concerned.
    pub nodes: Vec<NodeId>,
    /// The indexes of the log concerned.
    pub indexes: Vec<u64>,
    /// The `seq` of the events that contradict each other, in order.
    pub core: Vec<u64>,
}

impl Violation {
    /// A violation without a proof yet.
    pub fn new<K: ViolationKind>(kind: K, message: impl Into<String>) -> Violation {
        Violation {
            check: K::CHECK.name.into(),
            kind: kind.name().to_owned(),
            message: message.into(),
            ..Violation::default()
        }
    }

    /// Adds the place of the violation to its kind, unless it is empty.
    #[must_use]
    pub fn with_place(mut self, place: &str) -> Violation {
        if !place.is_empty() {
            self.kind = format!("{}#{place}", self.kind);
        }
        self
    }

    /// Adds nodes, and the events that show what they did. Node 0 is none.
    #[must_use]
    pub fn with_events(mut self, events: &[(NodeId, u64)]) -> Violation {
        self.nodes.extend(events.iter().map(|event| event.0).filter(|node| *node != 0));
        self.core.extend(events.iter().map(|event| event.1));
        self.sorted()
    }

    /// Adds operations, with their invocations and returns, and the indexes at which they took effect.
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

    /// `check/kind`: what failures are grouped by.
    #[must_use]
    pub fn signature(&self) -> String {
        format!("{}/{}", self.check, self.kind)
    }
}

/// A signature without the place that may follow its kind.
#[must_use]
pub fn without_place(signature: &str) -> &str {
    signature.split('#').next().unwrap_or(signature)
}

/// Bytes of a key or value that a message shows whole.
const SHOWN_MAX: usize = 64;

/// A key or value in a message: a long one without its middle, since keys may differ at either end.
#[must_use]
pub fn shown(bytes: &[u8]) -> String {
    if bytes.len() <= SHOWN_MAX {
        return bytes.escape_ascii().to_string();
    }
    let (first, last) = (&bytes[..SHOWN_MAX / 4], &bytes[bytes.len() - SHOWN_MAX / 4..]);
    format!("{}..{}", first.escape_ascii(), last.escape_ascii())
}
