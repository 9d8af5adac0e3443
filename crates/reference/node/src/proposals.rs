//! Client requests that are waiting for their log entry to be applied.
//!
//! If this node appended a proposal itself, it knows the entry's index. When a different entry
//! commits at that index, the proposal has definitely failed. A forwarded proposal has no known
//! index, so it can only succeed or time out with an unknown outcome.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{NodeId, RequestId};

use squall_kit::command::ProposalId;

/// The maximum number of pending proposals per node.
const MAX_PENDING: usize = 4_096;

/// A node's pending proposals, keyed by the sequence number (`counter`) in each proposal ID.
#[derive(Default)]
pub(crate) struct PendingProposals {
    origin: NodeId,
    nonce: u64,
    counter: u64,
    waiting: BTreeMap<u64, Waiting>,
    /// The proposals that this node appended as leader and has not applied yet, as pairs of log
    /// index and proposal sequence number.
    ///
    /// The same index can appear more than once, from different terms. A proposal may remain here
    /// after its client has received a reply.
    appended: BTreeSet<(u64, u64)>,
}

struct Waiting {
    request: RequestId,
    /// The tick at which the request times out.
    deadline: u64,
}

impl PendingProposals {
    pub(crate) fn new(origin: NodeId, nonce: u64) -> Self {
        PendingProposals { origin, nonce, ..PendingProposals::default() }
    }

    /// Allocates a new proposal ID.
    pub(crate) fn next_id(&mut self) -> ProposalId {
        self.counter += 1;
        ProposalId { origin: self.origin, nonce: self.nonce, counter: self.counter }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.len() >= MAX_PENDING
    }

    /// Registers a request that times out at tick `deadline`. `index` is the index of its entry, or
    /// 0 if the proposal was forwarded.
    pub(crate) fn register(
        &mut self,
        id: ProposalId,
        request: RequestId,
        index: u64,
        deadline: u64,
    ) {
        let incarnation = (self.origin, self.nonce);
        assert!(
            (id.origin, id.nonce) == incarnation,
            "{id:?} does not belong to this incarnation, {incarnation:?}"
        );

        // Deadlines must be in order, because `take_expired` only checks the first.
        if let Some((&last, waiting)) = self.waiting.last_key_value() {
            let counter = id.counter;
            let until = waiting.deadline;
            assert!(counter > last, "proposal {counter} is registered after proposal {last}");
            assert!(
                deadline >= until,
                "deadline {deadline} is earlier than the previous deadline {until}"
            );
        }

        self.waiting.insert(id.counter, Waiting { request, deadline });
        if index > 0 {
            self.appended.insert((index, id.counter));
        }
    }

    /// Removes and returns the request for a proposal, if it is pending on this node.
    pub(crate) fn take(&mut self, id: ProposalId) -> Option<RequestId> {
        if id.origin != self.origin || id.nonce != self.nonce {
            return None;
        }
        self.waiting.remove(&id.counter).map(|waiting| waiting.request)
    }

    /// Removes the pending requests whose entries were appended at or before `index`, and passes
    /// them to the callback.
    ///
    /// First apply the entry at `index` and remove the request that proposed it. Any requests that
    /// remain at or before `index` have then had their entries overwritten.
    pub(crate) fn take_overwritten(&mut self, index: u64, mut on_removed: impl FnMut(RequestId)) {
        while self.first_appended().is_some_and(|first| first <= index) {
            let (_, counter) = self.appended.pop_first().expect("the set is not empty");
            if let Some(waiting) = self.waiting.remove(&counter) {
                on_removed(waiting.request);
            }
        }
    }

    /// Returns the lowest index at which one of this node's proposals may still be applied.
    pub(crate) fn first_appended(&self) -> Option<u64> {
        self.appended.first().map(|&(index, _)| index)
    }

    /// Removes the requests whose deadline has passed and passes them to the callback.
    pub(crate) fn take_expired(&mut self, tick: u64, mut on_removed: impl FnMut(RequestId)) {
        while let Some(first) = self.waiting.first_entry() {
            if first.get().deadline > tick {
                break;
            }
            on_removed(first.remove().request);
        }
    }

    /// Removes all requests and passes them to the callback.
    pub(crate) fn take_all(&mut self, on_removed: impl FnMut(RequestId)) {
        self.appended.clear();
        std::mem::take(&mut self.waiting)
            .into_values()
            .map(|waiting| waiting.request)
            .for_each(on_removed);
    }
}
