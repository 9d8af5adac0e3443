//! Leadership transfer.

use squall_system::{NodeId, RequestId};

/// A leadership transfer that this node started as leader (*thesis §3.10*).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) request: RequestId,
    /// The intended new leader.
    pub(crate) to: NodeId,
    /// The term in which the transfer started.
    pub(crate) term: u64,
    /// The tick at which the transfer times out.
    pub(crate) deadline: u64,
}

impl Transfer {
    /// Returns whether the transfer succeeded, or `None` if it is still in progress. `leader` is
    /// the known leader of `term`, or 0.
    pub(crate) fn outcome(&self, term: u64, leader: NodeId, tick: u64) -> Option<bool> {
        assert!(term >= self.term, "a transfer of term {} is looked at in {term}", self.term);
        if term > self.term && leader != 0 {
            Some(leader == self.to)
        } else {
            (tick >= self.deadline).then_some(false)
        }
    }
}
