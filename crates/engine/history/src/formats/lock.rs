//! Models a lock as a register that compare-and-swap operations switch between [`FREE`] and
//! [`HELD`].

use squall_system::{Key, Op};

/// The value of a free lock, which is also its initial value.
pub const FREE: &[u8] = b"free";
/// The value of a held lock.
pub const HELD: &[u8] = b"held";
/// The placeholder key that is assigned to every operation in a history that has no keys.
pub const ONLY_KEY: &[u8] = b"x";

/// Returns the operation that acquires the lock `key`.
#[must_use]
pub fn acquire(key: Key) -> Op {
    Op::Cas { key, expect: Some(FREE.into()), value: HELD.into() }
}

/// Returns the operation that releases the lock `key`.
#[must_use]
pub fn release(key: Key) -> Op {
    Op::Cas { key, expect: Some(HELD.into()), value: FREE.into() }
}

/// Returns whether `op` acquires a lock.
#[must_use]
pub fn is_acquire(op: &Op) -> bool {
    is_change(op, FREE, HELD)
}

/// Returns whether `op` releases a lock.
#[must_use]
pub fn is_release(op: &Op) -> bool {
    is_change(op, HELD, FREE)
}

fn is_change(op: &Op, from: &[u8], to: &[u8]) -> bool {
    let Op::Cas { expect, value, .. } = op else { return false };
    expect.as_deref() == Some(from) && value == to
}
