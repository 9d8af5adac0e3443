//! Synchronous file calls, which return their result before the simulation performs them.
//!
//! Code that uses a blocking file API needs each result immediately. In virtual time, however, the
//! operation happens later, after its latency has passed, and the node may crash before then.
//!
//! The disk therefore keeps a *lookahead* copy of itself, created on the first call. A call is
//! applied to the copy at once, which yields its result and serves the node's reads. The
//! operation's random words, outcome and capacity limit are recorded. When the simulator later
//! performs the operation on the real disk, it reuses that record, and so gets the same result.
//!
//! Once all pending calls have been performed, the disk and the copy hold the same files. After a
//! crash, the copy and the pending calls are discarded.

use std::collections::VecDeque;

use squall_system::{DiskError, DiskOutcome, Effect, FileEffect, ResolvedEffect};

use super::outcome::{OpOutcome, OpRandomness};
use super::{Disk, InjectedDiskFault};

/// The bookkeeping for blocking file calls, which return their results before the simulation
/// performs them.
#[derive(Clone, Debug, Default)]
pub(super) struct Calls {
    /// A copy of the disk on which all pending calls have already taken effect.
    lookahead: Option<Box<Disk>>,
    /// The calls that have returned but haven't been performed, oldest first.
    pending: VecDeque<PendingCall>,
    /// The number of blocking calls made so far, used to assign each call an ID.
    count: u64,
}

impl Calls {
    /// Returns whether every call has been performed.
    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }
}

/// The recorded outcome of a call that hasn't been performed yet.
#[derive(Clone, Debug)]
struct PendingCall {
    number: u64,
    randomness: OpRandomness,
    outcome: OpOutcome,
    /// The disk's capacity at the time of the call.
    limit: u64,
    /// The faults that fired during the call.
    injected: Vec<InjectedDiskFault>,
}

impl Disk {
    /// Returns the result of a file operation immediately, based on the faults that are active now.
    ///
    /// Reads see the operation's effect at once, but a crash discards the operation unless it has
    /// been performed. The caller must pass the same operations to [`Disk::perform`] in the same
    /// order, or abandon them with [`Disk::discard_pending_calls`].
    ///
    /// # Panics
    ///
    /// Panics in the same cases as [`Disk::perform`].
    pub fn perform_blocking_call(&mut self, effect: &FileEffect) -> DiskOutcome {
        assert!(effect.is_disk_effect(), "{} is not a file operation", effect.name());
        let randomness = OpRandomness::draw(&mut self.outcomes);
        let mut lookahead = match self.calls.lookahead.take() {
            Some(lookahead) => lookahead,
            None => Box::new(Disk { calls: Calls::default(), ..self.clone() }),
        };

        // An existing copy may be older than the faults that are active now.
        lookahead.faults.clone_from(&self.faults);
        lookahead.rates = self.rates;
        lookahead.limit = self.limit;
        lookahead.injected.clear();
        lookahead.written_back.clear();

        let outcome = lookahead.decide_outcome(effect, randomness, false);
        let result = lookahead.execute(effect, randomness, outcome).map(|_| ());
        let injected = lookahead.take_injected_faults();
        self.calls.lookahead = Some(lookahead);

        self.calls.count += 1;
        let number = self.calls.count;
        let limit = self.limit;
        self.calls.pending.push_back(PendingCall { number, randomness, outcome, limit, injected });
        DiskOutcome { ticket: number, result }
    }

    /// Returns `true` if the blocking `call` has returned to the node but has not been performed on
    /// the disk yet.
    #[must_use]
    pub fn is_pending_call(&self, call: &ResolvedEffect) -> bool {
        self.calls.pending.iter().any(|pending| pending.number == call.ticket)
    }

    /// Abandons the calls that have returned but haven't been performed, for example because the
    /// node crashed.
    pub fn discard_pending_calls(&mut self) {
        if !self.calls.pending.is_empty() {
            self.calls.pending.clear();
            self.calls.lookahead = None;
        }
    }

    /// Returns the disk state that the node's reads should see. While blocking calls are pending,
    /// this is the lookahead copy, on which they have already taken effect. Otherwise, it is
    /// `self`.
    #[inline]
    pub(super) fn visible(&self) -> &Disk {
        match &self.calls.lookahead {
            Some(lookahead) if !self.calls.pending.is_empty() => lookahead,
            _ => self,
        }
    }

    /// Applies an earlier blocking call to the disk, using the outcome that was already returned to
    /// the node. If `crashes` is set, the operation is interrupted instead.
    pub(super) fn perform_called(
        &mut self,
        called: &ResolvedEffect,
        crashes: bool,
    ) -> Result<u64, DiskError> {
        // An injected bug may have removed calls from the node's effect queue. Skip their records.
        let pending = loop {
            let next = self.calls.pending.pop_front().expect("every performed call has a record");
            assert!(
                next.number <= called.ticket,
                "call {} was performed out of order",
                called.ticket
            );
            if next.number == called.ticket {
                break next;
            }
            self.calls.lookahead = None;
        };

        let PendingCall { randomness, mut outcome, limit, injected, .. } = pending;
        if crashes {
            outcome = OpOutcome::Interrupted(randomness.interruption);
            self.calls.lookahead = None;
        }

        // The capacity may have changed since the call, but the result must not.
        let current_limit = std::mem::replace(&mut self.limit, limit);
        let injected_before = self.injected.len();
        let result = self.execute(&called.effect, randomness, outcome);
        self.limit = current_limit;

        if !crashes {
            let error = result.err();
            assert!(
                error == called.error,
                "the call returned {:?}, but performing it gave {error:?}",
                called.error
            );

            // The fault may have ended since the call, so report what was recorded then.
            self.injected.truncate(injected_before);
            self.injected.extend(injected);

            // `advance` postpones write-back while calls are pending.
            self.advance(self.now);
        }

        result
    }

    /// Applies an operation that didn't come from a blocking call to the lookahead copy of the
    /// disk, if there is one, to keep that copy up to date.
    #[inline]
    pub(super) fn apply_to_lookahead<M>(
        &mut self,
        effect: &Effect<M>,
        randomness: OpRandomness,
        outcome: OpOutcome,
    ) {
        if let Some(lookahead) = &mut self.calls.lookahead {
            lookahead.limit = self.limit;
            let _ = lookahead.execute(effect, randomness, outcome);
        }
    }

    /// Discards the lookahead copy of the disk. Call this when the files have changed in a way that
    /// the copy doesn't reflect.
    pub(super) fn discard_lookahead(&mut self) {
        self.calls.lookahead = None;
    }
}
