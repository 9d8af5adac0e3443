//! Models a lock as a register that compare-and-swap operations switch between [`UNLOCKED_VALUE`]
//! and [`LOCKED_VALUE`].

use squall_system::{Key, Op, Value};

use super::HistoryFileError;
use super::value::invalid_initial;

/// The value of a free lock, which is also its initial value.
pub const UNLOCKED_VALUE: &[u8] = b"free";
/// The value of a held lock.
pub const LOCKED_VALUE: &[u8] = b"held";
/// The placeholder key that is assigned to every operation in a history that has no keys.
pub const PLACEHOLDER_KEY: &[u8] = b"x";

/// Returns the operation that acquires the lock `key`.
#[must_use]
pub fn acquire_op(key: Key) -> Op {
    Op::Cas { key, expect: Some(UNLOCKED_VALUE.into()), value: LOCKED_VALUE.into() }
}

/// Returns the operation that releases the lock `key`.
#[must_use]
pub fn release_op(key: Key) -> Op {
    Op::Cas { key, expect: Some(LOCKED_VALUE.into()), value: UNLOCKED_VALUE.into() }
}

/// Returns whether `op` acquires a lock.
#[must_use]
pub fn is_acquire(op: &Op) -> bool {
    *op == acquire_op(op.key().clone())
}

/// Returns whether `op` releases a lock.
#[must_use]
pub fn is_release(op: &Op) -> bool {
    *op == release_op(op.key().clone())
}

/// Returns the initial state of a lock: the user-specified state in `text`, or free by default.
pub(super) fn initial(text: Option<&str>) -> Result<Value, HistoryFileError> {
    match text.map_or(UNLOCKED_VALUE, str::as_bytes) {
        state @ (UNLOCKED_VALUE | LOCKED_VALUE) => Ok(Value::copy_from_slice(state)),
        _ => Err(invalid_initial("a mutex is either `free` or `held`")),
    }
}
