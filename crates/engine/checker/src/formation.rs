//! The formation of a cluster of servers, and the circumstances that qualify its failures.
//!
//! A library's nodes are members from their first instruction. Servers must first find each other,
//! join or be initialized, and a fault at that stage can leave a correct cluster without a quorum.
//!
//! Many servers also fail whenever their first start is interrupted, their files are damaged or their
//! disk returns an error. Such a failure would hide the rarer ones with the same signature, so the
//! signature names the circumstance, as in `liveness/no-leader#first-start`.

use squall_system::{DiskError, DiskFault, HaltReason, Nanos, NodeId, NodeSet, ReadPath};
use squall_trace::{CheckId, Circumstance, Event, EventKind, Violation};

/// The readiness of the nodes of a run that has an operator.
#[derive(Clone, Debug, Default)]
pub struct Formation {
    is_formed: bool,
    has_served: bool,
    ready: NodeSet,
    ever_ready: NodeSet,
    /// The nodes that have started on their current disk, and those that have done so again.
    started: NodeSet,
    restarted: NodeSet,
    /// The time at which a node's first start was first interrupted.
    interrupted_at: Option<Nanos>,
    /// The time at which a file was first damaged.
    damaged_at: Option<Nanos>,
    has_read_damage: bool,
    troubled_processes: Vec<TroubledProcess>,
}

/// A process that has received a disk error.
#[derive(Clone, Copy, Debug)]
struct TroubledProcess {
    node: NodeId,
    /// The time of its first error.
    since: Nanos,
    /// The time at which its node started again, if it has.
    until: Option<Nanos>,
}

impl Formation {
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
                if let Some(process) = self.troubled_process(*node) {
                    process.until = Some(event.at);
                }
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
            EventKind::Return { outcome, .. } => {
                self.has_served |= matches!(
                    **outcome,
                    squall_history::Outcome::Ok { path, .. } if path != ReadPath::Stale
                );
            }
            EventKind::DiskFault { what: DiskFault::BitRot, .. } => {
                self.damaged_at.get_or_insert(event.at);
            }
            // The node's next start is a first start again.
            EventKind::DiskFault { node, what: DiskFault::Wipe, .. } => {
                self.ever_ready.remove(*node);
                self.started.remove(*node);
                self.restarted.remove(*node);
            }
            EventKind::DamageRead { .. } => self.has_read_damage = true,
            // A failed read has no event other than its fault.
            EventKind::Disk { node, error: Some(DiskError::Io | DiskError::Full), .. }
            | EventKind::DiskFault { node, what: DiskFault::IoError, .. } => {
                self.on_disk_error(*node, event.at);
            }
            _ => {}
        }
    }

    fn on_disk_error(&mut self, node: NodeId, at: Nanos) {
        if self.troubled_process(node).is_none() {
            self.troubled_processes.push(TroubledProcess { node, since: at, until: None });
        }
    }

    /// Returns the latest process of `node`, if it has received a disk error.
    fn troubled_process(&mut self, node: NodeId) -> Option<&mut TroubledProcess> {
        self.troubled_processes.iter_mut().find(|own| own.node == node && own.until.is_none())
    }

    /// Returns the time of the disk error that a crashed process had received, or that any running
    /// one had if `violation` is a stall.
    fn disk_error_before(&self, violation: &Violation) -> Option<Nanos> {
        let is_involved = |process: &&TroubledProcess| match violation.check_id() {
            Some(CheckId::Sut) => violation.nodes.contains(&process.node),
            Some(CheckId::Liveness) => true,
            _ => false,
        };

        let involved = self.troubled_processes.iter().filter(is_involved);
        let current = involved.filter(|own| own.until.is_none_or(|until| violation.at < until));
        current.map(|process| process.since).min()
    }

    fn interrupt(&mut self, node: NodeId, at: Nanos) {
        self.ready.remove(node);
        let is_established = self.is_formed && self.ever_ready.contains(node);
        if !is_established && !self.restarted.contains(node) {
            self.interrupted_at.get_or_insert(at);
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

    /// Adds an earlier interrupted first start, damage that a process has read, and a disk error to
    /// the signature of a violation.
    pub fn qualify(&self, violation: &mut Violation) {
        let circumstances = [
            (Circumstance::FirstStart, self.interrupted_at),
            (Circumstance::Damage, self.damaged_at.filter(|_| self.has_read_damage)),
            (Circumstance::DiskError, self.disk_error_before(violation)),
        ];

        for (circumstance, since) in circumstances {
            if since.is_some_and(|since| since <= violation.at) {
                let separator = if violation.kind.contains('#') { '+' } else { '#' };
                violation.kind = format!("{}{separator}{}", violation.kind, circumstance.name());
            }
        }
    }
}
