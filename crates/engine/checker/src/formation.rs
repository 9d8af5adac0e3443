//! The formation of a cluster of servers, and the circumstances that qualify its failures.
//!
//! A library's nodes are members from their first instruction. Servers must first find each other,
//! join or be initialized, and a fault at that stage can leave a correct cluster without a quorum.
//!
//! Many servers also fail whenever their first start is interrupted, their files are damaged or their
//! disk returns an error. Such a failure would hide the rarer ones with the same signature, so the
//! violation names the circumstance, as in `liveness/no-leader (first-start)`. A circumstance
//! lasts only for an episode of one node, and qualifies only the violations that it can explain.

use std::collections::BTreeSet;

use squall_system::{DiskError, DiskFault, HaltReason, Nanos, NodeId, NodeSet, ReadPath};
use squall_trace::{CheckId, Circumstance, Event, EventKind, Subject, Violation};

/// The readiness of a cluster's nodes.
///
/// By default, the cluster has formed and every node is ready, as in a run without an operator.
#[derive(Clone, Debug)]
pub struct Formation {
    is_formed: bool,
    has_served: bool,
    /// Whether a leader has been elected since a client last sent a request.
    has_untried_leader: bool,
    ready: NodeSet,
    ever_ready: NodeSet,
    /// The nodes that have started on their current disk, and those that have done so again.
    started: NodeSet,
    restarted: NodeSet,
    episodes: Vec<Episode>,
}

/// A period in which a node is in a circumstance.
///
/// An interrupted first start lasts until the node serves a client, and a disk error until its next
/// start. Damage lasts until its disk is wiped, which ends every episode.
#[derive(Clone, Copy, Debug)]
struct Episode {
    circumstance: Circumstance,
    node: NodeId,
    since: Nanos,
    until: Option<Nanos>,
}

impl Episode {
    fn qualifies(&self, violation: &Violation) -> bool {
        if violation.at < self.since {
            return false;
        }

        let is_current = self.until.is_none_or(|until| violation.at < until);
        match (violation.check_id(), violation.subject()) {
            (Some(CheckId::Sut), Subject::Node(crashed)) => is_current && crashed == self.node,
            // A node can pass damaged data on, so the effects may outlast its disk.
            _ if self.circumstance == Circumstance::Damage => true,
            // A stall of one node may come from the absence of another.
            (Some(CheckId::Liveness), _) => is_current,
            _ => false,
        }
    }
}

impl Default for Formation {
    fn default() -> Self {
        let all = NodeSet::ALL;
        Formation { is_formed: true, ready: all, ever_ready: all, ..Formation::pending() }
    }
}

impl Formation {
    /// Returns the state of a cluster that an operator has yet to form.
    pub(crate) fn pending() -> Self {
        Formation {
            is_formed: false,
            has_served: false,
            has_untried_leader: false,
            ready: NodeSet::EMPTY,
            ever_ready: NodeSet::EMPTY,
            started: NodeSet::EMPTY,
            restarted: NodeSet::EMPTY,
            episodes: Vec::new(),
        }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Formed {} => self.is_formed = true,
            EventKind::Ready { node } => {
                self.ready.insert(*node);
                self.ever_ready.insert(*node);
            }
            EventKind::Start { node, .. } => {
                if self.started.contains(*node) {
                    self.restarted.insert(*node);
                }
                self.started.insert(*node);
                self.end(Circumstance::DiskError, *node, event.at);
            }
            EventKind::Crash { node, .. }
            | EventKind::Halt {
                node,
                reason: HaltReason::Stopped | HaltReason::DiskFailed | HaltReason::Declared,
                ..
            } => {
                self.interrupt(*node, event.at);
            }
            EventKind::Halt { node, .. } => self.ready.remove(*node),
            kind if kind.new_leader().is_some() => self.has_untried_leader = true,
            EventKind::Request { .. } => self.has_untried_leader = false,
            EventKind::Return { outcome, node, .. } => {
                if let squall_history::Outcome::Ok { path, .. } = **outcome
                    && path != ReadPath::Stale
                {
                    self.has_served = true;
                    self.end(Circumstance::FirstStart, *node, event.at);
                }
            }
            // The node's next start is a first start again.
            EventKind::DiskFault { node, what: DiskFault::Wipe, .. } => {
                self.ever_ready.remove(*node);
                self.started.remove(*node);
                self.restarted.remove(*node);
                for circumstance in Circumstance::ALL {
                    self.end(circumstance, *node, event.at);
                }
            }
            EventKind::DamageRead { node, .. } => self.begin(Circumstance::Damage, *node, event.at),
            // A failed read has no event other than its fault.
            EventKind::Disk { node, error: Some(DiskError::Io | DiskError::Full), .. }
            | EventKind::DiskFault { node, what: DiskFault::IoError, .. } => {
                self.begin(Circumstance::DiskError, *node, event.at);
            }
            _ => {}
        }
    }

    fn begin(&mut self, circumstance: Circumstance, node: NodeId, at: Nanos) {
        if self.open_episode(circumstance, node).is_none() {
            self.episodes.push(Episode { circumstance, node, since: at, until: None });
        }
    }

    fn end(&mut self, circumstance: Circumstance, node: NodeId, at: Nanos) {
        if let Some(episode) = self.open_episode(circumstance, node) {
            episode.until = Some(at);
        }
    }

    fn open_episode(&mut self, circumstance: Circumstance, node: NodeId) -> Option<&mut Episode> {
        self.episodes.iter_mut().find(|episode| {
            episode.circumstance == circumstance && episode.node == node && episode.until.is_none()
        })
    }

    fn interrupt(&mut self, node: NodeId, at: Nanos) {
        self.ready.remove(node);

        // A cluster proves that it has formed by serving a client, which it can't do while the
        // clients are idle. It is then enough that every node is up, and that one of them leads.
        let is_idle =
            self.has_untried_leader && self.started.difference(self.ever_ready).is_empty();
        let is_established = (self.is_formed || is_idle) && self.ever_ready.contains(node);
        if !is_established && !self.restarted.contains(node) {
            self.begin(Circumstance::FirstStart, node, at);
        }
    }

    /// Returns whether the cluster has formed.
    #[must_use]
    pub fn is_formed(&self) -> bool {
        self.is_formed
    }

    /// Returns whether a client operation that needs a quorum has succeeded.
    #[must_use]
    pub fn has_served(&self) -> bool {
        self.has_served
    }

    /// Returns the nodes that have become ready since their latest start.
    #[must_use]
    pub fn ready(&self) -> NodeSet {
        self.ready
    }

    /// Returns the nodes that have been ready at some time.
    #[must_use]
    pub fn ever_ready(&self) -> NodeSet {
        self.ever_ready
    }

    /// Fills in the circumstances of a violation.
    pub fn qualify(&self, violation: &mut Violation) {
        let episodes = self.episodes.iter().filter(|episode| episode.qualifies(violation));
        let circumstances: BTreeSet<_> = episodes.map(|episode| episode.circumstance).collect();
        violation.circumstances = circumstances.into_iter().collect();
    }
}

#[cfg(test)]
mod tests {
    use squall_trace::Signature;

    use super::*;

    #[test]
    fn first_start_ends_without_a_client_unless_a_request_goes_unserved() {
        let ready = EventKind::Ready { node: 1 };
        let elected = EventKind::Role { node: 1, role: squall_system::Role::Leader, term: None };
        let asked =
            EventKind::Request { node: 1, id: squall_history::OpId { client: 1, number: 1 } };
        for (kinds, is_first_start) in [
            (vec![&ready], true),
            (vec![&ready, &asked, &elected], false),
            (vec![&ready, &elected, &asked], true),
        ] {
            let mut formation = Formation::pending();
            for &kind in &kinds {
                formation.observe(&Event {
                    seq: 0,
                    at: 0,
                    cause: Event::NO_CAUSE,
                    kind: kind.clone(),
                });
            }
            formation.interrupt(1, 10);
            assert_eq!(!formation.episodes.is_empty(), is_first_start, "{kinds:?}");
        }
    }

    #[test]
    fn circumstance_qualifies_only_the_violations_that_it_can_explain() {
        let mut formation = Formation::pending();
        formation.interrupt(1, 10);
        formation.end(Circumstance::FirstStart, 1, 20);
        formation.begin(Circumstance::Damage, 2, 30);

        for (at, node, expected) in [
            (15, 1, "sut/halt (first-start)"),
            (15, 2, "sut/halt"),
            (25, 1, "sut/halt"),
            (15, 2, "liveness/not-ready (first-start)"),
            (25, 2, "liveness/not-ready"),
            (15, 1, "durability/acked-write-lost"),
            (35, 1, "durability/acked-write-lost (damage)"),
            (35, 1, "sut/halt"),
            (35, 2, "sut/halt (damage)"),
        ] {
            let plain = expected.split(' ').next().unwrap().parse::<Signature>().unwrap();
            let mut violation = Violation { at, nodes: vec![node], ..Violation::new(plain, "") };
            formation.qualify(&mut violation);
            assert_eq!(violation.label(), expected, "n{node} at {at}");
        }
    }
}
