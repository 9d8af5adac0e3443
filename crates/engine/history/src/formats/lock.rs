//! Models a lock as a register that compare-and-swap operations switch between [`FREE_VALUE`] and
//! [`HELD_VALUE`].

use squall_system::{Key, Op, Value};

use super::HistoryFileError;
use super::value::invalid_initial;

/// The value of a free lock, which is also its initial value.
pub const FREE_VALUE: &[u8] = b"free";
/// The value of a held lock.
pub const HELD_VALUE: &[u8] = b"held";
/// The placeholder key that is assigned to every operation in a history that has no keys.
pub const PLACEHOLDER_KEY: &[u8] = b"x";

/// Returns the operation that acquires the lock `key`.
#[must_use]
pub fn acquire_op(key: Key) -> Op {
    Op::Cas { key, expect: Some(FREE_VALUE.into()), value: HELD_VALUE.into() }
}

/// Returns the operation that releases the lock `key`.
#[must_use]
pub fn release(key: Key) -> Op {
    Op::Cas { key, expect: Some(HELD_VALUE.into()), value: FREE_VALUE.into() }
}

/// Returns whether `op` acquires a lock.
#[must_use]
pub fn is_acquire(op: &Op) -> bool {
    is_change(op, FREE_VALUE, HELD_VALUE)
}

/// Returns whether `op` releases a lock.
#[must_use]
pub fn is_release(op: &Op) -> bool {
    is_change(op, HELD_VALUE, FREE_VALUE)
}

/// Returns the initial state of a lock, which is free unless the user specified otherwise.
pub(super) fn initial(text: Option<&str>) -> Result<Value, HistoryFileError> {
    match text.map_or(FREE_VALUE, str::as_bytes) {
        state @ (FREE_VALUE | HELD_VALUE) => Ok(Value::copy_from_slice(state)),
        _ => Err(invalid_initial("a mutex is either `free` or `held`")),
    }
}

fn is_change(op: &Op, from: &[u8], to: &[u8]) -> bool {
    let Op::Cas { expect, value, .. } = op else { return false };
    expect.as_deref() == Some(from) && value == to
}
