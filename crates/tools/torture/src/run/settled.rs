//! Waits for the cluster to converge.

use std::time::{Duration, Instant};

use squall_history::Violation;
use squall_system::NodeSet;

use super::{POLL_INTERVAL, Run, TIMEOUT, TortureError};
use crate::cluster::ServerStatus;
use crate::process::ProcessState;

impl Run<'_> {
    /// Waits until there is a leader and all members have the same state. Returns a violation on
    /// timeout.
    pub(super) fn await_convergence(&self, when: &str) -> Result<Vec<Violation>, TortureError> {
        let timeout = TIMEOUT.max(Duration::from_nanos(self.plan.scenario.limits.settle));
        let begun = Instant::now();
        loop {
            self.start_missing();
            let disagreement = self.disagreement();
            if disagreement.is_none() {
                let took = begun.elapsed().as_millis();
                (self.log)(&format!("converged {when} in {took} ms"));
                return Ok(Vec::new());
            }
            if let Some(words) = disagreement.filter(|_| begun.elapsed() > timeout) {
                let message = format!(
                    "{when}, the members did not converge within {}s: {words}",
                    timeout.as_secs()
                );
                return Ok(vec![self.finding(crate::NOT_SETTLED, message, Vec::new())]);
            }
            self.sleep(POLL_INTERVAL)?;
        }
    }

    /// Starts the processes that are down, and those that exited as removed but are members again.
    fn start_missing(&self) {
        let mut cluster = self.cluster();
        cluster.reap();
        cluster.replace_wiped();
        let removed =
            cluster.processes.iter().filter(|p| p.state == ProcessState::Removed).map(|p| p.id);
        let removed: NodeSet = removed.collect();
        let members = if removed.is_empty() { None } else { cluster.roster() };
        let members = members.map_or(NodeSet::EMPTY, |r| r.voters.union(r.learners));
        let down = cluster.processes.iter().filter(|p| p.state == ProcessState::Down).map(|p| p.id);
        let down: NodeSet = down.collect();
        for id in down.union(removed.intersection(members)).iter() {
            if let Err(error) = cluster.start(id) {
                (self.log)(&format!("cannot start n{id}: {error}"));
            }
        }
    }

    /// Describes why the cluster has not converged, or returns `None` if it has.
    fn disagreement(&self) -> Option<String> {
        let cluster = self.cluster();
        if !cluster.reports_status() {
            return cluster.probe_replication();
        }
        let views: Vec<ServerStatus> =
            cluster.up().iter().filter_map(|id| cluster.status(id)).collect();
        let message = || views.iter().map(describe_status).collect::<Vec<_>>().join("; ");
        cluster.pending_wipe().or_else(|| (!has_converged(&views)).then(message))
    }
}

/// Returns whether there is exactly one leader, and every member has its term, voters and state
/// digest and has applied up to its commit index.
fn has_converged(views: &[ServerStatus]) -> bool {
    let leaders: Vec<&ServerStatus> = views.iter().filter(|view| view.is_leader).collect();
    let [leader] = leaders[..] else { return false };
    let members = leader.voters.union(leader.learners);
    let agrees = |view: &ServerStatus| {
        (view.voters, view.digest) == (leader.voters, leader.digest)
            && (view.term, view.applied) == (leader.term, leader.commit)
    };
    members.iter().all(|id| views.iter().any(|view| view.id == id && agrees(view)))
}

/// Formats a server's status for a violation message.
fn describe_status(view: &ServerStatus) -> String {
    let leads = if view.is_leader { " (leader)" } else { "" };
    let ServerStatus { id, term, commit, applied, digest, voters, .. } = view;
    format!(
        "n{id}{leads} in term {term}, commit {commit}, applied {applied}, digest \
             {digest:04x}, voters {voters}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(id: u64, leads: bool, applied: u64) -> ServerStatus {
        let voters = NodeSet::first_n(3);
        let learners = NodeSet::EMPTY;
        ServerStatus {
            id,
            is_leader: leads,
            term: 2,
            commit: 9,
            applied,
            digest: 5,
            voters,
            learners,
            knows_disks: true,
        }
    }

    #[test]
    fn convergence_requires_all_members_to_match_the_leader() {
        let settled = [view(1, false, 9), view(2, true, 9), view(3, false, 9)];
        assert!(has_converged(&settled));
        assert!(!has_converged(&settled[..2]), "n3 is missing");
        assert!(!has_converged(&[view(1, false, 8), view(2, true, 9), view(3, false, 9)]));
        assert!(!has_converged(&[view(1, false, 9), view(2, false, 9), view(3, false, 9)]));
        assert!(!has_converged(&[view(1, true, 9), view(2, true, 9), view(3, false, 9)]));
        let other = ServerStatus { digest: 6, ..view(3, false, 9) };
        assert!(
            !has_converged(&[view(1, false, 9), view(2, true, 9), other]),
            "n3 has a different digest"
        );
        assert!(!has_converged(&[]));
    }
}
