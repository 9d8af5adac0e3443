//! The types that make up a history.

use std::borrow::Cow;
use std::fmt;

use squall_system::{Nanos, Op, Output, ReadPath, RequestId, Value};

use crate::client::{ClientName, workload_number};

/// A flag bit that marks a time as an event's position in the history instead of a timestamp. It is
/// set on every time in a history that was read from a file without timestamps.
pub const UNTIMED_FLAG: u64 = 1 << 63;

/// The number of bits of a request ID that hold the attempt.
const ATTEMPT_BITS: u32 = 12;

/// The number of bits of a request ID that hold the operation number.
const NUMBER_BITS: u32 = 28;

/// Identifies a client operation. It is displayed as `c2.5`, meaning the fifth operation of client
/// 2. An operation of the system's own workload is displayed as `w2.5`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId {
    /// The client that issued the operation. In a simulation, client 0 is the nemesis.
    pub client: u64,
    /// The operation's number among those of its client, starting at 1.
    pub number: u64,
}

impl OpId {
    /// Returns whether the system's own workload has issued the operation, and not a built-in client.
    #[inline]
    #[must_use]
    pub fn is_from_workload(self) -> bool {
        workload_number(self.client).is_some()
    }

    /// Extracts the operation ID from a request ID. From high to low bits, a request ID holds the
    /// client (24 bits), the operation number (28 bits) and the attempt (12 bits).
    #[must_use]
    pub fn from_request_id(request: RequestId) -> OpId {
        OpId {
            client: request >> (NUMBER_BITS + ATTEMPT_BITS),
            number: request >> ATTEMPT_BITS & ((1 << NUMBER_BITS) - 1),
        }
    }

    /// Returns the request ID of an attempt at this operation. This is the inverse of
    /// [`from_request_id`](Self::from_request_id).
    #[must_use]
    pub fn request_id(self, attempt: u32) -> u64 {
        let attempt = u64::from(attempt).min((1 << ATTEMPT_BITS) - 1);
        self.client << (NUMBER_BITS + ATTEMPT_BITS) | self.number << ATTEMPT_BITS | attempt
    }

    /// Returns the value that `op` writes if it consists of this ID and a suffix, as in `4.1___`.
    /// Such a value can be recognized among other data.
    #[must_use]
    pub fn identifying_value(self, op: &Op) -> Option<&Value> {
        let id = format!("{}.{}", self.client, self.number);
        let value = op.value()?;
        let suffix = value.strip_prefix(id.as_bytes())?;
        matches!(suffix, [b'_' | b';', ..]).then_some(value)
    }
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", ClientName(self.client), self.number)
    }
}

/// A short string that is either a constant or was read from a file.
pub type CowStr = Cow<'static, str>;

/// The outcome of an operation, as its client saw it. The variants correspond to Jepsen's `:ok`,
/// `:fail` and `:info`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation took effect.
    Ok {
        /// The result that the client received.
        output: Output,
        /// The mechanism that served the operation, such as the log or a lease.
        path: ReadPath,
        /// The log index at which the operation took effect, or 0 if none was reported.
        index: u64,
    },
    /// The operation didn't take effect and never will. The field gives the reason.
    Failed(CowStr),
    /// The operation may have taken effect, or may still do so. The field gives the reason, such as
    /// a timeout.
    Unknown(CowStr),
}

/// A client operation, with its outcome and the interval during which it was in flight.
///
/// The checker orders events by their sequence numbers, not by their times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The operation's ID.
    pub id: OpId,
    /// The request.
    pub op: Op,
    /// The sequence number of the event that invoked the operation.
    pub invoked_seq: u64,
    /// The time of the invocation, in nanoseconds. See also [`UNTIMED_FLAG`].
    pub invoked_at: Nanos,
    /// The sequence number of the return, or `u64::MAX` if the outcome is unknown.
    pub returned_seq: u64,
    /// The time at which the operation returned or its client gave up, or `u64::MAX` if neither
    /// happened.
    pub returned_at: Nanos,
    /// The outcome that the client saw.
    pub outcome: Outcome,
}

impl Operation {
    /// Applies the operation to a key that holds `value`, and returns the key's new value. Returns
    /// `None` if the result conflicts with the recorded response.
    pub(crate) fn apply(&self, value: Option<&Value>) -> Option<Option<Value>> {
        let (after, result) = self.op.apply(value);
        match &self.outcome {
            Outcome::Ok { output, .. } if !self.op.results_match(&result, output) => None,
            _ => Some(after),
        }
    }

    /// Returns the value that a completed read returned, which is `Some(None)` for an absent key.
    /// Returns `None` for other operations.
    #[inline]
    #[must_use]
    pub fn read_value(&self) -> Option<Option<&Value>> {
        match &self.outcome {
            Outcome::Ok { output: Output::Value(value), .. } => Some(value.as_ref()),
            _ => None,
        }
    }

    /// Returns whether the operation definitely left its key unchanged.
    #[must_use]
    pub fn is_without_effect(&self) -> bool {
        self.op.is_read()
            || matches!(
                self.outcome,
                Outcome::Failed(_) | Outcome::Ok { output: Output::Swapped(false), .. }
            )
    }
}

/// The operations that clients performed on a system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The initial value of every key, or `None` if keys are initially absent.
    pub initial: Option<Value>,
    /// The operations, in invocation order.
    pub operations: Vec<Operation>,
}

impl History {
    /// Returns whether any operation has succeeded. If none has, there is nothing to check.
    #[must_use]
    pub fn has_success(&self) -> bool {
        self.operations.iter().any(|operation| matches!(operation.outcome, Outcome::Ok { .. }))
    }
}
