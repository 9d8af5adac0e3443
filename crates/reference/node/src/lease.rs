//! Leader leases, which let a leader serve reads without a heartbeat round (*thesis §6.4.1*).
//!
//! A node that has just started or heard from a leader refuses to vote for `election_ticks`, except
//! during a leadership transfer. If a quorum acknowledges a heartbeat round, each of its members
//! heard from the leader after the round began. No other leader can therefore be elected until
//! `election_ticks` after the *start* of that round.
//!
//! The lease is shorter than `election_ticks`. One tick is subtracted because a follower's ticks
//! are not aligned with the heartbeat, and a fifth of the remainder is subtracted for clock drift.
//! With 11 ticks of 10 ms, the lease lasts 80 ms. It is safe as long as no clock runs 25% faster
//! than another.
//!
//! Two events invalidate the lease:
//!
//! * A leadership transfer disables it for the rest of the term, because the `TimeoutNow` message
//!   may be delayed arbitrarily.
//! * A membership change invalidates the rounds that began before it, because after two changes
//!   their quorum may not intersect a current one.

use squall_system::Nanos;

use crate::config::Config;
use crate::reads::ReadAttempt;

/// A leader's read lease.
#[derive(Default)]
pub(crate) struct Lease {
    duration: Nanos,
    term: u64,
    start: Nanos,
    is_held: bool,
    /// The term for which lease reads have been disabled, or 0 if there is none.
    disabled_term: u64,
    /// The number of the last read index request that began before the latest membership change.
    /// Requests up to and including this one cannot renew the lease.
    revoked_through: u64,
    /// Whether only a new term revokes the lease, which is an injected bug.
    outlives_changes: bool,
}

impl Lease {
    pub(crate) fn new(config: &Config) -> Self {
        let is_enabled = config.leases && config.check_quorum;
        let vote_hold_off = config.tick * u64::from(config.election_ticks.saturating_sub(1));
        let duration = if is_enabled { vote_hold_off / 5 * 4 } else { 0 };
        let outlives_changes = config.semantics.lease_outlives_changes;
        Lease { duration, outlives_changes, ..Lease::default() }
    }

    /// Extends the lease after a quorum has acknowledged the read index request `attempt`. Does
    /// nothing if this node was not the leader when it made the request.
    pub(crate) fn renew(&mut self, attempt: ReadAttempt) {
        if !attempt.as_leader || attempt.number <= self.revoked_through {
            return;
        }

        if !self.is_held || attempt.term > self.term {
            self.is_held = true;
            self.term = attempt.term;
            self.start = attempt.at;
        } else if attempt.term == self.term {
            self.start = self.start.max(attempt.at);
        }
    }

    /// Disables the lease for the rest of `term`, because a leadership transfer started.
    pub(crate) fn disable_for_term(&mut self, term: u64) {
        if !self.outlives_changes {
            let before = self.disabled_term;
            assert!(
                term >= before,
                "leadership transfer in term {term} after one in term {before}"
            );
            self.disabled_term = term;
        }
    }

    /// Revokes the lease after a membership change. `number` identifies the last read index request
    /// that began before the change.
    pub(crate) fn revoke(&mut self, number: u64) {
        if !self.outlives_changes {
            let revoked = self.revoked_through;
            assert!(number >= revoked, "attempt number went back to {number} from {revoked}");
            self.is_held = false;
            self.revoked_through = number;
        }
    }

    /// Returns whether the leader of `term` holds the lease at time `now`.
    pub(crate) fn is_valid(&self, now: Nanos, term: u64) -> bool {
        self.is_held
            && self.term == term
            && self.disabled_term != term
            && now < self.start + self.duration
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(number: u64, at: Nanos, term: u64) -> ReadAttempt {
        ReadAttempt { number, at, term, as_leader: true }
    }

    #[test]
    fn lease_starts_with_the_round_and_expires_before_the_election_timeout() {
        let config = Config { tick: 10, election_ticks: 11, ..Config::default() };
        let mut lease = Lease::new(&config);
        assert!(!lease.is_valid(0, 1));
        lease.renew(attempt(1, 1_000, 1));
        assert!(lease.is_valid(1_079, 1));
        assert!(!lease.is_valid(1_080, 1));
        assert!(!lease.is_valid(1_001, 2));
        lease.disable_for_term(1);
        assert!(!lease.is_valid(1_001, 1));
    }

    #[test]
    fn membership_change_invalidates_earlier_rounds() {
        let mut lease = Lease::new(&Config::default());
        lease.renew(attempt(1, 0, 1));
        lease.revoke(2);
        lease.renew(attempt(2, 0, 1));
        assert!(!lease.is_valid(1, 1));
        lease.renew(attempt(3, 0, 1));
        assert!(lease.is_valid(1, 1));
    }
}
