//! Wipes a member's disk and replaces the member.

use std::time::Duration;

use squall_system::{AdminRequest, ConfChange, DiskFault, NodeId, Transition};
use squall_trace::{Event, EventKind, FaultId};

use super::Cluster;
use crate::process::ProcessState;

/// Timeout for one membership change while replacing a wiped member.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

/// A member that lost its disk and is waiting to be replaced.
///
/// The process restarts with its usual command line and an empty directory, and must detect the
/// loss and exit. Only then is it removed and a spare added, so a cluster that wrongly accepts it
/// never converges.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wipe {
    pub(super) node: NodeId,
    /// The spare that will replace it.
    successor: NodeId,
}

impl Cluster {
    /// Plans a wipe of `node` if the cluster can tolerate one: `node` is a voter, no other wipe is
    /// in progress, two other voters know its disk id, and a spare is available.
    pub(crate) fn plan_wipe(&self, node: NodeId) -> Option<Wipe> {
        if self.wipe.is_some() || !self.reports_status() {
            return None;
        }
        let voters = self.roster()?.voters;
        let knows =
            |id: &NodeId| *id != node && self.status(*id).is_some_and(|view| view.knows_disks);
        let witnesses = voters.intersection(self.up()).iter().filter(knows).count();
        let successor =
            self.processes.iter().find(|process| process.state == ProcessState::NotStarted)?.id;
        (voters.contains(node) && witnesses >= 2).then_some(Wipe { node, successor })
    }

    /// Deletes the data directory of a process that is not running.
    pub(crate) fn wipe(&mut self, wipe: Wipe, fault: FaultId) {
        let node = wipe.node;
        assert!(!self.process(node).is_up(), "n{node} must be stopped before its disk is wiped");
        if let Err(error) = std::fs::remove_dir_all(&self.process(node).directory) {
            eprintln!("warning: cannot delete the data directory of n{node}: {error}");
        }
        self.wipe = Some(wipe);
        let kind =
            EventKind::DiskFault { node, what: DiskFault::Wipe, fault, path: "".into(), bytes: 0 };
        self.recorder.record(Event::NO_CAUSE, kind);
    }

    /// Describes the remaining step of a wipe in progress, if there is one.
    pub(crate) fn pending_wipe(&self) -> Option<String> {
        let Wipe { node, successor } = self.wipe?;
        Some(match self.processes[node as usize - 1].state {
            ProcessState::Rejected => {
                format!("n{successor} has not yet replaced n{node}, which lost its disk")
            }
            _ => format!("n{node} lost its disk but was not rejected by its peers"),
        })
    }

    /// Performs the next step in replacing a wiped member. A failed step is retried on the next
    /// call.
    pub(crate) fn replace_wiped(&mut self) {
        let Some(Wipe { node, successor }) = self.wipe else { return };
        if !matches!(self.process(node).state, ProcessState::Rejected | ProcessState::Removed) {
            return;
        }
        self.process(node).state = ProcessState::Rejected;
        let Some(roster) = self.roster().filter(|roster| roster.leader != 0) else { return };
        let change = if roster.voters.union(roster.learners).contains(node) {
            ConfChange::Remove(node)
        } else if !roster.voters.contains(successor) {
            if self.process(successor).state == ProcessState::NotStarted
                && self.start(successor).is_err()
            {
                return;
            }
            ConfChange::AddVoter(successor)
        } else {
            if self.status(successor).is_some_and(|view| view.voters.contains(successor)) {
                self.wipe = None;
            }
            return;
        };
        let admin =
            AdminRequest::Reconfigure { changes: vec![change], transition: Transition::Auto };
        let leader = self.process(roster.leader).url();
        self.api.change(&leader, &admin, |id| self.address(id), CHANGE_TIMEOUT);
    }
}
