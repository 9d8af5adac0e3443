//! The members of a cluster according to the operator's requests alone.
//!
//! A request that has not been confirmed may take effect at any time. So may an attempt that got no
//! reply, even after a later request has succeeded. Suppose that the first attempt to remove n4 is held
//! up in the network, a second one succeeds, and n4 is then added again. The first may still arrive, so a
//! correct cluster can end up with or without n4.

use squall_history::OpId;
use squall_system::{AdminRequest, ConfChange, NodeId, NodeSet};
use squall_trace::{Event, EventKind, ReplyKind};

use crate::configuration::{Configuration, InitialMembers};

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
    /// The number of attempts whose outcome is unknown.
    open_attempts: u32,
    /// The sequence number of the latest reply to an attempt, which may come after the end.
    answered_at: u64,
}

impl Request {
    fn change_of(&self, node: NodeId) -> Option<ConfChange> {
        self.changes.iter().rev().copied().find(|change| change.node() == node)
    }

    /// Returns whether the request can have had no effect since the event `seq`.
    fn was_over_at(&self, seq: u64) -> bool {
        self.open_attempts == 0
            && self.ended_at.is_some_and(|ended_at| ended_at.max(self.answered_at) < seq)
    }
}

/// Derives the members from the requests and their responses.
#[derive(Debug, Default)]
pub(crate) struct RequestedMembers {
    /// The initial or forced configuration, to which the requests apply.
    base: Configuration,
    /// The sequence number of the event that forced `base`, if one did.
    forced_at: Option<u64>,
    requests: Vec<Request>,
    /// The configuration that the confirmed requests have led to, without the `uncertain` nodes.
    pub(crate) configuration: Configuration,
    /// The nodes that may or may not be voters, because their latest change is unconfirmed.
    pub(crate) uncertain: NodeSet,
    /// The nodes whose removal has been requested.
    pub(crate) removals: NodeSet,
}

impl RequestedMembers {
    pub(crate) fn new(members: InitialMembers) -> Self {
        let base = members.into();
        RequestedMembers { base, configuration: base, ..Self::default() }
    }

    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event) {
        match event.kind {
            EventKind::AdminInvoke { id, ref admin } => self.begin(event.seq, id, admin),
            EventKind::Attempt { id: id @ OpId { client: 0, .. }, .. } => {
                if let Some(request) = self.find(id) {
                    request.open_attempts += 1;
                }
            }
            EventKind::Reply { request, result: ReplyKind::Ok | ReplyKind::Refused, .. } => {
                if let Some(request) = self.find(OpId::from_request_id(request)) {
                    request.open_attempts = request.open_attempts.saturating_sub(1);
                    request.answered_at = event.seq;
                }
            }
            EventKind::AdminDone { id } => self.confirm(event.seq, id),
            EventKind::AdminFailed { id, .. } => {
                if let Some(request) = self.find(id) {
                    request.ended_at = Some(event.seq);
                }
            }
            _ => {}
        }
    }

    #[inline]
    fn find(&mut self, id: OpId) -> Option<&mut Request> {
        if id.client != 0 {
            return None;
        }
        self.requests.iter_mut().rfind(|request| request.id == id)
    }

    fn begin(&mut self, seq: u64, id: OpId, request: &AdminRequest) {
        let AdminRequest::Reconfigure { changes, .. } = request else { return };
        for change in changes {
            let node = change.node();
            if matches!(change, ConfChange::Remove(_)) {
                self.removals.insert(node);
            }

            let voters = &mut self.configuration.voters;
            if voters.contains(node) != matches!(change, ConfChange::AddVoter(_)) {
                voters.remove(node);
                self.uncertain.insert(node);
            }
        }

        self.requests.push(Request {
            id,
            changes: changes.clone(),
            invoked_at: seq,
            ended_at: None,
            has_succeeded: false,
            open_attempts: 0,
            answered_at: 0,
        });
    }

    fn confirm(&mut self, seq: u64, id: OpId) {
        let Some(request) = self.find(id) else { return };
        request.ended_at = Some(seq);
        request.has_succeeded = true;
        let changes = request.changes.clone();

        let Configuration { index, voters, learners, .. } = &mut self.configuration;
        // The true index is unknown. It only matters that this is not the initial configuration.
        *index = Some(1).max(*index);
        for change in changes {
            self.uncertain.remove(change.node());
            voters.remove(change.node());
            learners.remove(change.node());
            match change {
                ConfChange::AddVoter(node) => voters.insert(node),
                ConfChange::AddLearner(node) => learners.insert(node),
                ConfChange::Remove(_) => {}
            }
        }
    }

    /// Records that the event `seq` has forced a configuration, which overrides the requests that have
    /// ended.
    pub(crate) fn force(&mut self, seq: u64, configuration: Configuration) {
        self.base = configuration;
        self.forced_at = Some(seq);
        self.requests.retain(|request| request.ended_at.is_none());
        self.configuration = configuration;
        self.uncertain = NodeSet::EMPTY;
        self.removals = NodeSet::EMPTY;
    }

    fn requests_for(&self, node: NodeId) -> impl Iterator<Item = (&Request, Part)> {
        let requests = self.requests.iter();
        requests.filter_map(move |request| Some((request, Part::after(request.change_of(node)?))))
    }

    /// Returns the parts that `node` may have in a correct cluster.
    pub(crate) fn possible_parts(&self, node: NodeId) -> Vec<Part> {
        // The latest success overrides the start, and each request that was over before it began.
        let latest = self.requests_for(node).filter(|(request, _)| request.has_succeeded).last();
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
    pub(crate) fn confirmed_part(&self, node: NodeId) -> Option<Part> {
        let (request, part) = self.requests_for(node).last()?;
        request.has_succeeded.then_some(part)
    }

    /// Returns the latest step that has settled the part of `node`, and the sequence number of its event.
    pub(crate) fn explain(&self, node: NodeId) -> (String, Option<u64>) {
        let latest = self.requests_for(node).filter(|(request, _)| request.has_succeeded).last();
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

        match self.forced_at {
            Some(seq) => (format!("the members were forced to be {}", self.base.voters), Some(seq)),
            None => ("nobody has asked for that".to_owned(), None),
        }
    }
}
