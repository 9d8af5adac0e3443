use super::super::model::Model;

/// The sentinel node of the circular list.
const HEAD: u32 = 0;

/// The completed operations that have not been linearized yet, as a doubly linked list of their
/// endpoints in time order. Node `n + 1` represents endpoint `n`.
///
/// An operation can be linearized next if its invocation precedes the first return in the list. A
/// removed node keeps its links, so backtracking can reinsert it in constant time, provided that
/// nodes are reinserted in reverse order of removal (Knuth's "dancing links").
#[derive(Debug)]
pub(super) struct Pending {
    next: Vec<u32>,
    previous: Vec<u32>,
    /// The number of operations in the list.
    left: u32,
}

impl Pending {
    /// Creates a list of all completed operations of `model`.
    pub(super) fn new(model: &Model) -> Pending {
        let nodes = model.endpoints.len() + 1;
        let (mut next, mut previous) = (vec![HEAD; nodes], vec![HEAD; nodes]);
        let (mut last, mut left) = (HEAD, 0);
        for (place, endpoint) in model.endpoints.iter().enumerate() {
            if model.steps[endpoint.step as usize].deadline == u32::MAX {
                continue;
            }
            let node = place as u32 + 1;
            next[last as usize] = node;
            previous[node as usize] = last;
            last = node;
            left += u32::from(endpoint.returns);
        }
        next[last as usize] = HEAD;
        previous[HEAD as usize] = last;
        Pending { next, previous, left }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.left == 0
    }

    /// Returns the endpoint that follows `endpoint`, or the first one if `endpoint` is `None`.
    pub(super) fn after(&self, endpoint: Option<u32>) -> Option<u32> {
        self.next[endpoint.map_or(HEAD, |place| place + 1) as usize].checked_sub(1)
    }

    /// Unlinks the operation with the given invocation and return endpoints.
    pub(super) fn take(&mut self, call: u32, deadline: u32) {
        for node in [call + 1, deadline + 1] {
            let (before, after) = (self.previous[node as usize], self.next[node as usize]);
            self.next[before as usize] = after;
            self.previous[after as usize] = before;
        }
        self.left -= 1;
    }

    /// Reinserts the most recently removed operation.
    pub(super) fn put_back(&mut self, call: u32, deadline: u32) {
        for node in [deadline + 1, call + 1] {
            let (before, after) = (self.previous[node as usize], self.next[node as usize]);
            self.next[before as usize] = node;
            self.previous[after as usize] = node;
        }
        self.left += 1;
    }
}
