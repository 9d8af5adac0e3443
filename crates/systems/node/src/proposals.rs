//! Requests that wait for an entry of the log to be applied.
//!
//! A proposal that this node itself appended to the log has one index and one term. If another
//! entry is committed at that index, the proposal never will be, so it is known not to have
//! happened. The fate of a proposal that was forwarded to a leader cannot be known like this.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{NodeId, RequestId};

use squall_kit::command::ProposalId;

/// How many proposals may wait on one node.
const WAITING_MAX: usize = 4_096;

/// The waiting requests of one node.
pub(crate) struct Proposals {
    origin: NodeId,
    nonce: u64,
    counter: u64,
    waiting: BTreeMap<u64, Waiting>,
    /// Index and counter of the proposals that this node appended itself, above the last applied
    /// index. Several terms may have appended at one index. Some may be answered already.
    appended: BTreeSet<(u64, u64)>,
}

struct Waiting {
    request: RequestId,
    /// The tick at which the wait ends.
    deadline: u64,
}

impl Proposals {
    pub(crate) fn new(origin: NodeId, nonce: u64) -> Self {
        let (waiting, appended) = (BTreeMap::new(), BTreeSet::new());
        Proposals { origin, nonce, counter: 0, waiting, appended }
    }

    /// A name for one more proposal.
    pub(crate) fn next_id(&mut self) -> ProposalId {
        self.counter += 1;
        ProposalId { origin: self.origin, nonce: self.nonce, counter: self.counter }
    }

    /// How many requests wait.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.len() >= WAITING_MAX
    }

    /// Lets a request wait until the tick `deadline`. `index` is that of the entry if this node
    /// appended it itself, and 0 if the proposal was forwarded.
    pub(crate) fn wait(&mut self, id: ProposalId, request: RequestId, index: u64, deadline: u64) {
        let own = (self.origin, self.nonce);
        assert!(
            (id.origin, id.nonce) == own,
            "{id:?} waits in {own:?}, where it will not be found"
        );
        // `take_expired` looks at the first one alone.
        if let Some((&last, waiting)) = self.waiting.last_key_value() {
            let (counter, until) = (id.counter, waiting.deadline);
            assert!(counter > last, "proposal {counter} waits after {last}");
            assert!(deadline >= until, "a wait until tick {deadline} begins after one to {until}");
        }
        self.waiting.insert(id.counter, Waiting { request, deadline });
        if index > 0 {
            self.appended.insert((index, id.counter));
        }
    }

    /// The request that waits for the proposal, if it waits here.
    pub(crate) fn take(&mut self, id: ProposalId) -> Option<RequestId> {
        if id.origin != self.origin || id.nonce != self.nonce {
            return None;
        }
        self.waiting.remove(&id.counter).map(|waiting| waiting.request)
    }

    /// Takes the requests whose entry would be at or before `index`. To be called when the entries
    /// up to there are applied and those that waited for them are answered.
    pub(crate) fn take_overwritten(&mut self, index: u64, mut taken: impl FnMut(RequestId)) {
        while self.first_appended().is_some_and(|first| first <= index) {
            let (_, counter) = self.appended.pop_first().expect("it was just found");
            if let Some(waiting) = self.waiting.remove(&counter) {
                taken(waiting.request);
            }
        }
    }

    /// The lowest index at which an entry of this node may still be applied.
    pub(crate) fn first_appended(&self) -> Option<u64> {
        self.appended.first().map(|&(index, _)| index)
    }

    /// Takes the requests that have waited long enough. Deadlines rise with the counter.
    pub(crate) fn take_expired(&mut self, tick: u64, mut taken: impl FnMut(RequestId)) {
        while let Some(first) = self.waiting.first_entry() {
            if first.get().deadline > tick {
                break;
            }
            taken(first.remove().request);
        }
    }

    /// Takes all.
    pub(crate) fn take_all(&mut self, taken: impl FnMut(RequestId)) {
        self.appended.clear();
        std::mem::take(&mut self.waiting)
            .into_values()
            .map(|waiting| waiting.request)
            .for_each(taken);
    }
}
