//! Signal sets and signal information, which both the kernel and the ptrace driver use.

use libc::{SIGKILL, SIGSTOP};

use super::{Wire, structs};

/// A set of signals. Bit 0 stands for signal 1.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SignalSet(pub(crate) u64);

impl SignalSet {
    pub(crate) const ALL: SignalSet = SignalSet(u64::MAX);

    pub(crate) fn of(signal: i32) -> Self {
        SignalSet(1 << (signal - 1))
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn contains(self, signal: i32) -> bool {
        self.0 & SignalSet::of(signal).0 != 0
    }

    pub(crate) fn with(self, other: SignalSet) -> Self {
        SignalSet(self.0 | other.0)
    }

    pub(crate) fn without(self, other: SignalSet) -> Self {
        SignalSet(self.0 & !other.0)
    }

    pub(crate) fn within(self, other: SignalSet) -> Self {
        SignalSet(self.0 & other.0)
    }

    /// Removes the signals that cannot be blocked or waited for.
    pub(crate) fn catchable(self) -> Self {
        self.without(SignalSet::of(SIGKILL)).without(SignalSet::of(SIGSTOP))
    }
}

impl Wire for SignalSet {
    const BYTES: usize = u64::BYTES;

    fn take(bytes: &mut &[u8]) -> Self {
        SignalSet(u64::take(bytes))
    }

    fn put(&self, bytes: &mut Vec<u8>) {
        self.0.put(bytes);
    }
}

structs! {
    /// `siginfo_t`.
    struct SignalInfo {
        signal: i32,
        errno: i32,
        code: i32,
        padding: i32,
        /// The sending process, the child, or the timer.
        sender: i32,
        /// The sender's user, or the timer's overrun count.
        user: u32,
        /// The value that the sender or timer has attached, or the child's status.
        value: u64,
        reserved: [u64; 12],
    }
}
