//! A replicated lease with a fencing token.
//!
//! One client at a time holds the lease. Each grant has a higher token than all earlier ones, so
//! another service can reject the requests of a former holder.
//!
//! Clocks differ between nodes, so the replicated state has no times. Every node runs a `Timer` of
//! its own instead, from the moment at which it learns of a grant or a renewal. When the leader's timer
//! runs out, it proposes the expiry. A node that has just restarted or received a snapshot waits the
//! full time again, so the lease may last longer than promised, but never shorter.

use std::time::Duration;

use raft::{RawNode, StateRole};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{BoxError, Command, Data, Log};

/// The least time for which a client holds the lease, from when it requests a grant or a renewal.
pub const TTL: Duration = Duration::from_millis(500);

/// The margin for drift: the lease is only safe while no node's clock runs faster than the true time by
/// more than this. Squall's built-in scenarios reach this rate. Real clocks drift much less.
pub const MAX_DRIFT_PERCENT: u32 = 60;

/// The time after which the leader proposes an expiry again.
const RETRY: Duration = Duration::from_millis(200);

/// A replicated command that changes the lease.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Takes the lease if it is free.
    Acquire,
    /// Extends the lease if this token still holds it.
    Renew(u64),
    /// Frees the lease, unless it has changed since it was in this state.
    Expire(State),
}

impl Request {
    /// Applies the request. Returns the token if the client now holds the lease.
    pub(crate) fn execute(self, state: &mut State) -> Option<String> {
        let old = *state;
        let new = match self {
            Request::Acquire if !old.is_held => {
                State { token: old.token + 1, renewals: 0, is_held: true }
            }
            Request::Renew(token) if old.is_held && token == old.token => {
                State { renewals: old.renewals + 1, ..old }
            }
            // A renewal may have reached the log just before the expiry.
            Request::Expire(timed) if timed == old => State { is_held: false, ..old },
            _ => return None,
        };

        *state = new;
        new.is_held.then(|| new.token.to_string())
    }
}

/// The replicated state of the lease. It never returns to an earlier value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash, Serialize, Deserialize)]
pub struct State {
    /// The token of the latest grant.
    token: u64,
    renewals: u64,
    is_held: bool,
}

/// A node's own countdown to the expiry of the lease.
#[derive(Default)]
pub(crate) struct Timer {
    /// The state that is being timed.
    state: State,
    /// The time at which the lease expires, if it is held.
    deadline: Option<Instant>,
}

impl Timer {
    /// Restarts the timer if the lease in `data` has changed, and proposes the expiry once it is due.
    pub(crate) fn poll(&mut self, data: &Data, node: &mut RawNode<Log>) -> Result<(), BoxError> {
        let now = Instant::now();
        let state = data.lease;
        if state != self.state {
            self.state = state;
            self.deadline = state.is_held.then(|| now + TTL * (100 + MAX_DRIFT_PERCENT) / 100);
        }

        let is_due = self.deadline.is_some_and(|deadline| deadline <= now);
        if is_due && node.raft.state == StateRole::Leader {
            // The proposal may be dropped, now or later, so it is repeated until the state changes.
            let expiry = Command::Lease(Request::Expire(state));
            let _ = node.propose(Vec::new(), postcard::to_vec(&expiry)?);
            self.deadline = Some(now + RETRY);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_to_the_store_do_not_free_the_lease() {
        let mut data = Data::default();
        let acquire = Command::Lease(Request::Acquire);
        assert_eq!(acquire.clone().execute(&mut data).as_deref(), Some("1"));

        Command::Put { key: "lease".into(), value: "free".into() }.execute(&mut data);
        Command::Delete { key: "lease".into() }.execute(&mut data);
        assert_eq!(acquire.execute(&mut data), None);
    }
}
