//! Formats operations, values and times for violation messages.

use squall_system::{Nanos, Output, ValueChange};

use super::effects::seen_by;
use crate::formats::lock;
use crate::{Operation, Outcome, UNTIMED_FLAG};

/// Selects the wording that messages use for the operations on a key: key-value or lock
/// terminology.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationTerminology {
    /// Key-value terms: read, put, cas, append and delete.
    Store,
    /// Lock terms: acquire and release.
    Lock,
}

impl OperationTerminology {
    /// Chooses lock or key-value terminology for a key. The key is treated as a lock if it is
    /// initially free and all of its operations are acquires or releases.
    #[must_use]
    pub fn for_key(initial: Option<&[u8]>, operations: &[&Operation]) -> OperationTerminology {
        let is_lock = |o: &&Operation| lock::is_acquire(&o.op) || lock::is_release(&o.op);
        if initial == Some(lock::UNLOCKED_VALUE) && operations.iter().all(is_lock) {
            OperationTerminology::Lock
        } else {
            OperationTerminology::Store
        }
    }

    /// Describes an operation's request, for example `put x="7"` or `acquire`.
    #[must_use]
    pub fn describe_request(self, operation: &Operation) -> String {
        let op = &operation.op;
        let name = op.name();
        let key = text(op.key());

        if self == OperationTerminology::Lock {
            let verb = if lock::is_acquire(op) { "acquire" } else { "release" };
            return match op.key().as_ref() {
                lock::PLACEHOLDER_KEY => verb.to_owned(),
                _ => format!("{verb} {key}"),
            };
        }

        if let Some(call) = op.as_model_call() {
            let request = format!("{} {}", call.kind.name, call.argument);
            return match op.key().as_ref() {
                lock::PLACEHOLDER_KEY => request.trim_end().to_owned(),
                _ => format!("{} on {key}", request.trim_end()),
            };
        }

        let expect =
            op.expected_value().map(|expect| expect.map_or("absent".to_owned(), |e| quoted(e)));
        match (op.value_change(), expect) {
            (ValueChange::Keep, _) => format!("read {key}"),
            (ValueChange::Set(None), _) => format!("{name} {key}"),
            (ValueChange::Set(Some(value)), None) => format!("{name} {key}={}", quoted(value)),
            (ValueChange::Append(value), None) => format!("{name} {} to {key}", quoted(value)),
            (ValueChange::Set(Some(value)) | ValueChange::Append(value), Some(expect)) => {
                format!("{name} {key} {expect}->{}", quoted(value))
            }
        }
    }

    /// Names an operation together with its request, for example `op c2.5 (put x="7")`.
    pub(super) fn identify(self, operation: &Operation) -> String {
        format!("op {} ({})", operation.id, self.describe_request(operation))
    }

    /// Describes an operation's result and return time, for example
    /// `op c2.5 read x and got "3" at 1.500s`.
    pub(super) fn describe(self, operation: &Operation) -> String {
        format!("{} at {}", self.describe_result(operation), time(operation.returned_at))
    }

    /// Describes an operation's result, for example `op c2.5 read x and got "3"`.
    fn describe_result(self, operation: &Operation) -> String {
        let who = format!("op {}", operation.id);
        let key = text(operation.op.key());
        let op = &operation.op;

        match &operation.outcome {
            Outcome::Ok { output: Output::Swapped(true), .. }
                if self == OperationTerminology::Lock =>
            {
                let verb = if lock::is_acquire(op) { "acquired" } else { "released" };
                match op.key().as_ref() {
                    lock::PLACEHOLDER_KEY => format!("{who} {verb} the lock"),
                    _ => format!("{who} {verb} lock {key}"),
                }
            }
            Outcome::Ok { output: Output::Value(answer), .. } if op.as_model_call().is_some() => {
                let answer = match answer.as_deref() {
                    None => "nothing".to_owned(),
                    Some(answer) if answer.contains(&b'"') => element(answer),
                    Some(answer) => quoted(answer),
                };
                format!("{} returned {answer}", self.identify(operation))
            }
            _ if op.is_read() => match seen_by(operation).flatten() {
                Some(seen) => format!("{who} read {key} and got {}", quoted(seen)),
                None => format!("{who} read {key} and found it absent"),
            },
            Outcome::Ok { output: Output::Swapped(swapped), .. } => {
                let found = if *swapped { "swapped" } else { "found a different value" };
                format!("{} {found}", self.identify(operation))
            }
            _ => format!("{} completed", self.identify(operation)),
        }
    }
}

/// Formats a value in quotes.
pub(super) fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", crate::display::display_bytes(bytes))
}

/// Formats an element of an object, such as a queue or set. No quotes are added, because string
/// elements already include them.
fn element(bytes: &[u8]) -> String {
    crate::display::display_bytes(bytes).replace("\\\"", "\"").replace("\\\\", "\\")
}

/// Formats a key, showing an empty one as `""`.
pub(super) fn text(bytes: &[u8]) -> String {
    if bytes.is_empty() {
        return "\"\"".to_owned();
    }
    crate::display::display_bytes(bytes)
}

/// Formats a time as `1.500s`, or as `event 5` if the history has no timestamps.
pub(super) fn time(at: Nanos) -> String {
    if at & UNTIMED_FLAG != 0 {
        return format!("event {}", at & !UNTIMED_FLAG);
    }
    format!("{}.{:03}s", at / 1_000_000_000, at / 1_000_000 % 1000)
}
