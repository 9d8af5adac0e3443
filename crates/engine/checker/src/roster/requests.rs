//! The members of a cluster according to the operator's requests alone.
//!
//! A request leaves its nodes in doubt from its start. A success ends the doubt, and so does the refusal of
//! every attempt, because the request has then changed nothing.
//!
//! An attempt that got no reply may take effect at any time, even after a later request has succeeded.
//! Suppose that the first attempt to remove n4 is held up in the network, a second one succeeds, and n4 is
//! then added again. The first may still arrive, so a correct cluster can end up with or without n4. The
//! same goes for two requests that overlap, because their replies don't show which took effect last.

use std::collections::BTreeSet;

use squall_history::OpId;
use squall_system::{AdminRequest, ConfChange, NodeId, NodeSet, Refusal};
use squall_trace::{Event, EventKind, Phase, ReplyKind, SystemContract};

use super::Seat;
use crate::configuration::{Configuration, InitialMembers};
use crate::per_node::PerNode;

/// The part that a node has in a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Voter,
    Learner,
    Absent,
}

impl Part {
    pub(crate) fn of(node: NodeId, configuration: &Configuration) -> Part {
        if configuration.voters.contains(node) {
            Part::Voter
        } else if configuration.learners.contains(node) {
            Part::Learner
        } else {
            Part::Absent
        }
    }

    fn after(change: ConfChange) -> Part {
        match change {
            ConfChange::AddVoter(_) => Part::Voter,
            ConfChange::AddLearner(_) => Part::Learner,
            ConfChange::Remove(_) => Part::Absent,
        }
    }

    pub(super) fn seat(self) -> Seat {
        match self {
            Part::Voter => Seat::Voter,
            Part::Learner => Seat::Learner,
            Part::Absent => Seat::Outside,
        }
    }
}

/// A request to change the members.
#[derive(Debug)]
struct Request {
    id: OpId,
    changes: Vec<ConfChange>,
    /// The sequence numbers of the events with which the request began and ended.
    invoked_at: u64,
    ended_at: Option<u64>,
    has_succeeded: bool,
    /// Whether the request has ended with a refusal that makes a repetition pointless.
    is_rejected: bool,
    /// Whether the change may have been made, whatever the replies to the open attempts will be.
    may_have_succeeded: bool,
    /// The number of attempts that have been sent, have reached a node, and have had a definite reply.
    /// The network may lose or duplicate one.
    sent: u32,
    received: u32,
    answered: u32,
    /// The sequence number of the latest reply to an attempt, which may come after the end.
    answered_at: u64,
}

impl Request {
    fn change_of(&self, node: NodeId) -> Option<ConfChange> {
        self.changes.iter().rev().copied().find(|change| change.node() == node)
    }

    fn has_open_attempt(&self) -> bool {
        self.answered < self.sent.max(self.received)
    }

    /// Returns whether the request has ended without any effect.
    fn is_void(&self) -> bool {
        self.ended_at.is_some() && !self.may_have_succeeded && !self.has_open_attempt()
    }

    /// Returns the parts of the request's progress on which the [`Doubts`] depend.
    fn standing(&self) -> Standing {
        let removes = self.changes.iter().any(|change| matches!(change, ConfChange::Remove(_)));
        Standing {
            is_open: self.has_open_attempt() && (removes || self.ended_at.is_some()),
            may_have_succeeded: self.may_have_succeeded,
            ended_at: self.ended_at,
            last_heard_at: self.ended_at.map(|ended_at| ended_at.max(self.answered_at)),
        }
    }

    /// Returns whether the request can have had no effect since the event `seq`.
    fn was_over_at(&self, seq: u64) -> bool {
        !self.has_open_attempt() && self.was_last_heard_of_before(seq)
    }

    fn was_last_heard_of_before(&self, seq: u64) -> bool {
        self.ended_at.is_some_and(|ended_at| ended_at.max(self.answered_at) < seq)
    }
}

/// The [relevant parts](Request::standing) of a request's progress.
#[derive(PartialEq, Eq)]
struct Standing {
    is_open: bool,
    may_have_succeeded: bool,
    ended_at: Option<u64>,
    last_heard_at: Option<u64>,
}

/// Some of the requests to remove each node.
#[derive(Debug, Default)]
struct Removals {
    requests: PerNode<BTreeSet<OpId>>,
    /// The nodes that have any.
    nodes: NodeSet,
}

impl Removals {
    /// Adds `request` for each node that it removes if it `belongs` here, and otherwise takes it out.
    fn update(&mut self, request: &Request, belongs: bool) {
        for change in &request.changes {
            let ConfChange::Remove(node) = *change else { continue };
            if belongs {
                self.requests[node].insert(request.id);
                self.nodes.insert(node);
            } else if self.requests[node].remove(&request.id) && self.requests[node].is_empty() {
                self.nodes.remove(node);
            }
        }
    }
}

/// The conclusions from all requests, which are derived again whenever one's [`Standing`] changes.
#[derive(Debug, Default, PartialEq)]
struct Doubts {
    /// The nodes whose part a request may have changed since it was last settled.
    nodes: NodeSet,
    /// Those of the `nodes` that may or may not be voters.
    uncertain: NodeSet,
    /// The nodes that an unconfirmed attempt may have removed, or still may.
    removable: NodeSet,
    /// The settled configuration, without the `uncertain` voters.
    configuration: Configuration,
}

/// Derives the members from the requests and their responses.
#[derive(Debug, Default)]
pub(super) struct RequestedMembers {
    /// The initial or forced configuration, to which the requests apply.
    base: Configuration,
    /// The sequence number of the event that forced `base`, if one did.
    forced_at: Option<u64>,
    /// The requests, in the order of their start, and thus of their IDs.
    requests: Vec<Request>,
    /// The positions of the requests that no later success has made irrelevant. A long run has thousands
    /// of others, which only count through `removals` and `open_removals`.
    recent: BTreeSet<usize>,
    /// The removals that have not been refused.
    removals: Removals,
    /// The removals with an attempt that may still take effect.
    open_removals: Removals,
    /// The configuration that the settled requests have led to.
    settled: Configuration,
    /// For each node, the sequence number of the event that has last settled its part.
    settled_at: PerNode<u64>,
    /// For each node, the sequence number of the event with which that request began.
    settling_began_at: PerNode<u64>,
    /// The nodes that were last settled by their removal.
    removed: NodeSet,
    doubts: Doubts,
    is_black_box: bool,
    auto_join: bool,
    are_faults_over: bool,
}

/// The updates.
impl RequestedMembers {
    pub(super) fn new(members: InitialMembers) -> Self {
        let base = members.into();
        let mut requests = RequestedMembers { base, settled: base, ..Self::default() };
        requests.update_doubts();
        requests
    }

    pub(super) fn adopt(&mut self, contract: &SystemContract) {
        self.is_black_box = contract.is_black_box;
        self.auto_join = contract.auto_join;
    }

    #[inline(always)]
    pub(super) fn observe(&mut self, event: &Event) {
        // Client 0 requests the membership changes.
        let id = match event.kind {
            EventKind::AdminInvoke { id, ref admin } => return self.begin(event.seq, id, admin),
            EventKind::Phase { name } => {
                self.are_faults_over |= name == Phase::FinalReads;
                return;
            }
            EventKind::Attempt { id, .. }
            | EventKind::Request { id, .. }
            | EventKind::AdminDone { id }
            | EventKind::AdminFailed { id, .. } => id,
            EventKind::Reply { request, .. } => OpId::from_request_id(request),
            _ => return,
        };
        if id.client == 0 {
            self.advance(id, event);
        }
    }

    fn begin(&mut self, seq: u64, id: OpId, request: &AdminRequest) {
        let AdminRequest::Reconfigure { changes, .. } = request else { return };

        // A node is started before it is added, and may then join without the request.
        let adds_node = changes.iter().any(|change| Part::after(*change) != Part::Absent);
        self.requests.push(Request {
            id,
            changes: changes.clone(),
            invoked_at: seq,
            ended_at: None,
            has_succeeded: false,
            is_rejected: false,
            may_have_succeeded: adds_node && self.auto_join,
            sent: 0,
            received: 0,
            answered: 0,
            answered_at: 0,
        });
        self.reconsider(self.requests.len() - 1);
        self.update_doubts();
    }

    /// Updates the request `id` with one of its events.
    #[cold]
    fn advance(&mut self, id: OpId, event: &Event) {
        let Ok(position) = self.requests.binary_search_by_key(&id, |request| request.id) else {
            return;
        };
        let request = &mut self.requests[position];
        let standing = request.standing();

        let invalid = Refusal::InvalidChange.name();
        let mut settled = Vec::new();
        match &event.kind {
            EventKind::Attempt { .. } => request.sent += 1,
            EventKind::Request { .. } => request.received += 1,
            EventKind::Reply {
                result: result @ (ReplyKind::Ok | ReplyKind::Refused),
                error,
                ..
            } => {
                request.answered += 1;
                request.answered_at = event.seq;

                // For a server, this refusal means that its list lacks the node. That list may be stale.
                let is_unlisted = self.is_black_box && error.as_deref() == Some(invalid);
                request.may_have_succeeded |= *result == ReplyKind::Ok || is_unlisted;
            }
            EventKind::AdminDone { .. } => {
                request.ended_at = Some(event.seq);
                request.has_succeeded = true;
                request.may_have_succeeded = true;
                settled.clone_from(&request.changes);
            }
            EventKind::AdminFailed { error, .. } => {
                request.ended_at = Some(event.seq);
                request.is_rejected = *error == invalid || *error == Refusal::Unsupported.name();

                // A healed cluster that can't repeat a removal in doubt has already made it.
                if let [removal @ ConfChange::Remove(node)] = request.changes[..]
                    && self.are_faults_over
                    && *error == invalid
                    && self.doubts.removable.contains(node)
                {
                    settled.push(removal);
                }
            }
            _ => return,
        }

        // A long run has thousands of requests, and most events are repeated attempts that change nothing.
        if request.standing() == standing {
            return;
        }

        let began_at = request.invoked_at;
        self.reconsider(position);
        for change in settled {
            // A request that a later one has overtaken also overlaps with those in between.
            if began_at < self.settling_began_at[change.node()] {
                self.recent.extend(0..self.requests.len());
            }
            self.settling_began_at[change.node()] = began_at;
            self.settle(event.seq, change);
        }
        self.update_doubts();
    }

    /// Takes note of a change in the [`Standing`] of the request at `position`.
    fn reconsider(&mut self, position: usize) {
        let request = &self.requests[position];
        self.recent.insert(position);
        self.removals.update(request, !request.is_void());
        self.open_removals.update(request, request.has_open_attempt());
    }

    /// Records that the event `seq` has shown that a `change` was made.
    fn settle(&mut self, seq: u64, change: ConfChange) {
        let node = change.node();
        self.settled_at[node] = seq;

        let Configuration { index, voters, learners, .. } = &mut self.settled;
        // The true index is unknown. It only matters that this is not the initial configuration.
        *index = Some(1).max(*index);
        voters.remove(node);
        learners.remove(node);
        self.removed.remove(node);

        match change {
            ConfChange::AddVoter(_) => voters.insert(node),
            ConfChange::AddLearner(_) => learners.insert(node),
            ConfChange::Remove(_) => self.removed.insert(node),
        }
    }

    /// Records that the event `seq` has forced a configuration, which overrides the requests that have
    /// ended.
    pub(super) fn force(&mut self, seq: u64, configuration: Configuration) {
        self.base = configuration;
        self.forced_at = Some(seq);
        self.requests.retain(|request| request.ended_at.is_none());

        self.recent.clear();
        self.removals = Removals::default();
        self.open_removals = Removals::default();
        for position in 0..self.requests.len() {
            self.reconsider(position);
        }

        self.settled = configuration;
        for node in NodeSet::ALL.iter() {
            self.settled_at[node] = seq;
            self.settling_began_at[node] = seq;
        }
        self.removed = NodeSet::ALL.difference(configuration.voters);
        self.update_doubts();
    }

    fn update_doubts(&mut self) {
        let removable = self.open_removals.nodes;
        let mut doubts = Doubts { configuration: self.settled, removable, ..Doubts::default() };

        let mut recent = std::mem::take(&mut self.recent);
        recent.retain(|&position| self.is_relevant(&self.requests[position]));
        self.recent = recent;

        for request in self.recent.iter().map(|&position| &self.requests[position]) {
            for &change in &request.changes {
                let node = change.node();
                let before = Part::of(node, &self.settled);
                let after = Part::after(change);
                let is_unsettled = self.is_unsettled(request, node);

                if is_unsettled && after != before {
                    doubts.nodes.insert(node);
                    if before == Part::Voter || after == Part::Voter {
                        doubts.uncertain.insert(node);
                        doubts.configuration.voters.remove(node);
                    }
                }

                let overlaps = before != Part::Absent && self.overlaps_settling(request, node);
                if after == Part::Absent && request.may_have_succeeded && (is_unsettled || overlaps)
                {
                    doubts.removable.insert(node);
                }
            }
        }
        self.doubts = doubts;
    }

    /// Returns whether `request` can cast any doubt, other than by an open attempt.
    fn is_relevant(&self, request: &Request) -> bool {
        let mut nodes = request.changes.iter().map(|change| change.node());
        !request.is_void()
            && nodes.any(|node| {
                self.is_unsettled(request, node) || self.overlaps_settling(request, node)
            })
    }

    /// Returns whether `request` began after the part of `node` was last settled, and has not succeeded.
    fn is_unsettled(&self, request: &Request, node: NodeId) -> bool {
        request.invoked_at >= self.settled_at[node] && !request.has_succeeded
    }

    /// Returns whether `request` has been active since the start of the one that last settled `node`.
    fn overlaps_settling(&self, request: &Request, node: NodeId) -> bool {
        !request.was_last_heard_of_before(self.settling_began_at[node])
    }
}

/// The conclusions.
impl RequestedMembers {
    pub(super) fn seat(&self, node: NodeId) -> Seat {
        match (Part::of(node, &self.settled), self.doubts.nodes.contains(node)) {
            (Part::Absent, true) => Seat::MayBeAdded,
            (Part::Voter | Part::Learner, true) => Seat::InDoubt,
            (Part::Absent, false) if self.removed.contains(node) => Seat::Removed,
            (part, false) => part.seat(),
        }
    }

    /// Returns the configuration that the requests have led to, without the [uncertain](Self::uncertain)
    /// voters.
    #[inline]
    pub(super) fn configuration(&self) -> &Configuration {
        &self.doubts.configuration
    }

    /// Returns the nodes that may or may not be voters.
    #[inline]
    pub(super) fn uncertain(&self) -> NodeSet {
        self.doubts.uncertain
    }

    /// Returns the nodes whose removal has ever been requested, and not refused.
    #[inline]
    pub(super) fn removals(&self) -> NodeSet {
        self.removals.nodes
    }

    /// Returns whether an unconfirmed attempt may have removed `node`, or still may.
    pub(super) fn may_be_removed(&self, node: NodeId) -> bool {
        self.doubts.removable.contains(node)
    }

    /// Returns whether a request to remove `node` is in progress.
    pub(super) fn is_removing(&self, node: NodeId) -> bool {
        let mut requests = self.requests_for(node);
        requests.any(|(request, part)| part == Part::Absent && request.ended_at.is_none())
    }

    /// Returns the part for which the latest request for `node` has asked.
    pub(super) fn latest_part(&self, node: NodeId) -> Option<Part> {
        self.requests_for(node).next_back().map(|(_, part)| part)
    }

    /// Returns the latest change of each node, if the cluster has yet to complete it. That includes a change
    /// that it has only put off, as with the refusal `overloaded`.
    pub(super) fn unfinished_changes(&self) -> Vec<ConfChange> {
        let unfinished = |node| {
            let mut requests = self.requests.iter().rev();
            let (request, change) = requests.find_map(|one| Some((one, one.change_of(node)?)))?;

            let is_settled = request.has_succeeded || request.invoked_at < self.settled_at[node];
            let is_put_off = !is_settled
                && !request.is_rejected
                && Part::after(change) != Part::of(node, &self.settled);

            // Some servers allow only one learner.
            let is_second_learner = matches!(change, ConfChange::AddLearner(_))
                && !self.doubts.uncertain.contains(node)
                && !self.settled.learners.is_empty();
            ((self.doubts.nodes.contains(node) || is_put_off) && !is_second_learner)
                .then_some(change)
        };
        NodeSet::ALL.iter().filter_map(unfinished).collect()
    }

    /// Returns the requests that may have an effect on `node`, each with the part for which it asks.
    fn requests_for(&self, node: NodeId) -> impl DoubleEndedIterator<Item = (&Request, Part)> {
        let requests = self.requests.iter().filter(|request| !request.is_void());
        requests.filter_map(move |request| Some((request, Part::after(request.change_of(node)?))))
    }

    /// Returns the parts that `node` may have in a correct cluster.
    pub(super) fn possible_parts(&self, node: NodeId) -> Vec<Part> {
        // The latest success overrides the start, and each request that was over before it began.
        let latest = self.requests_for(node).rfind(|(request, _)| request.has_succeeded);
        let mut parts = Vec::new();
        if latest.is_none() {
            parts.push(Part::of(node, &self.base));
        }
        for (request, part) in self.requests_for(node) {
            if latest.is_none_or(|(latest, _)| !request.was_over_at(latest.invoked_at)) {
                parts.push(part);
            }
        }

        // Many systems make a node a learner on its way in or out.
        if parts.contains(&Part::Voter) && parts.contains(&Part::Absent) {
            parts.push(Part::Learner);
        }
        parts
    }

    /// Returns the part that the latest request for `node` has given it, if that has succeeded.
    pub(super) fn confirmed_part(&self, node: NodeId) -> Option<Part> {
        let (request, part) = self.requests_for(node).next_back()?;
        request.has_succeeded.then_some(part)
    }

    /// Returns the latest step that has settled the part of `node`, and the sequence number of its event.
    pub(super) fn explain(&self, node: NodeId) -> (String, Option<u64>) {
        let latest = self.requests_for(node).rfind(|(request, _)| request.has_succeeded);
        if let Some((request, part)) = latest {
            let change = match part {
                Part::Voter => "make it a voter",
                Part::Learner => "make it a learner",
                Part::Absent => "remove it",
            };
            return (
                format!("the request {} to {change} has succeeded", request.id),
                request.ended_at,
            );
        }

        let mut refused = self.requests.iter().filter(|request| request.is_void());
        match self.forced_at {
            Some(seq) => (format!("the members were forced to be {}", self.base.voters), Some(seq)),
            None if refused.any(|request| request.change_of(node).is_some()) => {
                ("any request for that has been refused".to_owned(), None)
            }
            None => ("nobody has asked for that".to_owned(), None),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use squall_system::ConfTransition;

    use super::*;

    /// Returns an event of one of the `started` requests, or else the start of another.
    fn step(action: u8, choice: u64, started: &mut u64) -> EventKind {
        let id = OpId { client: 0, number: 1 + choice % (*started).max(1) };
        let reply =
            |result| EventKind::Reply { node: 1, request: id.request_id(1), result, error: None };
        let change = match action {
            0 => ConfChange::Remove(3),
            1 => ConfChange::AddVoter(3),
            2 => return EventKind::Attempt { id, to: 1, attempt: 1 },
            3 => return reply(ReplyKind::Ok),
            4 => return reply(ReplyKind::Refused),
            5 => return EventKind::AdminFailed { id, error: "timeout".into() },
            _ => return EventKind::AdminDone { id },
        };

        *started += 1;
        let id = OpId { client: 0, number: *started };
        let transition = ConfTransition::Auto;
        let admin = AdminRequest::Reconfigure { changes: vec![change], transition };
        EventKind::AdminInvoke { id, admin: Box::new(admin) }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        #[test]
        fn setting_old_requests_aside_changes_no_conclusion(
            steps in prop::collection::vec((0..8_u8, 0..60_u64), 0..30),
        ) {
            let initial = InitialMembers { voters: NodeSet::first_n(3), learners: NodeSet::EMPTY };
            let mut members = RequestedMembers::new(initial);
            let mut thorough = RequestedMembers::new(initial);
            let mut started = 0;
            for (seq, (action, choice)) in (1..).zip(steps) {
                let kind = step(action, choice, &mut started);
                let event = Event { seq, at: seq, cause: Event::NO_CAUSE, kind };
                members.observe(&event);
                thorough.observe(&event);

                (0..thorough.requests.len()).for_each(|position| thorough.reconsider(position));
                thorough.update_doubts();
                prop_assert_eq!(&members.doubts, &thorough.doubts);
                prop_assert_eq!(members.removals(), thorough.removals());
            }
        }
    }
}
