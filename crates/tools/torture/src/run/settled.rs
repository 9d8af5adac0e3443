//! Waits for the cluster to converge.

use std::time::{Duration, Instant};

use squall_history::Violation;
use squall_system::NodeSet;

use super::{Error, POLL_INTERVAL, Run, TIMEOUT};
use crate::cluster::View;
use crate::process::Life;

impl Run<'_> {
    /// Waits until there is a leader and all members have the same state. Returns a violation on
    /// timeout.
    pub(super) fn settle(&self, when: &str) -> Result<Vec<Violation>, Error> {
        let patience = TIMEOUT.max(Duration::from_nanos(self.plan.scenario.limits.settle));
        let begun = Instant::now();
        loop {
            self.start_missing();
            let disagreement = self.disagreement();
            if disagreement.is_none() {
                let took = begun.elapsed().as_millis();
                (self.log)(&format!("converged {when} in {took} ms"));
                return Ok(Vec::new());
            }
            if let Some(words) = disagreement.filter(|_| begun.elapsed() > patience) {
                let message = format!(
                    "{when}, the members did not converge within {}s: {words}",
                    patience.as_secs()
                );
                return Ok(vec![self.finding(crate::NOT_SETTLED, message, Vec::new())]);
            }
            self.rest(POLL_INTERVAL)?;
        }
    }

    /// Starts the processes that are down, and those that exited as removed but are members again.
    fn start_missing(&self) {
        let mut cluster = self.cluster();
        cluster.reap();
        cluster.replace_wiped();
        let left = cluster.processes.iter().filter(|p| p.life == Life::Left).map(|p| p.id);
        let left: NodeSet = left.collect();
        let members = if left.is_empty() { None } else { cluster.roster() };
        let members = members.map_or(NodeSet::EMPTY, |r| r.voters.union(r.learners));
        let down = cluster.processes.iter().filter(|p| p.life == Life::Down).map(|p| p.id);
        let down: NodeSet = down.collect();
        for id in down.union(left.intersection(members)).iter() {
            if let Err(error) = cluster.start(id) {
                (self.log)(&format!("cannot start n{id}: {error}"));
            }
        }
    }

    /// Describes why the cluster has not converged, or returns `None` if it has.
    fn disagreement(&self) -> Option<String> {
        let cluster = self.cluster();
        if !cluster.reports_itself() {
            return cluster.echo();
        }
        let views: Vec<View> = cluster.up().iter().filter_map(|id| cluster.view(id)).collect();
        let words = || views.iter().map(in_words).collect::<Vec<_>>().join("; ");
        cluster.open_wipe().or_else(|| (!is_settled(&views)).then(words))
    }
}

/// Returns whether there is exactly one leader, and every member has its term, voters and state
/// digest and has applied up to its commit index.
fn is_settled(views: &[View]) -> bool {
    let leaders: Vec<&View> = views.iter().filter(|view| view.leads).collect();
    let [leader] = leaders[..] else { return false };
    let members = leader.voters.union(leader.learners);
    let agrees = |view: &View| {
        (view.voters, view.digest) == (leader.voters, leader.digest)
            && (view.term, view.applied) == (leader.term, leader.commit)
    };
    members.iter().all(|id| views.iter().any(|view| view.id == id && agrees(view)))
}

/// Formats a server's status for a violation message.
fn in_words(view: &View) -> String {
    let leads = if view.leads { " (leader)" } else { "" };
    let View { id, term, commit, applied, digest, voters, .. } = view;
    format!(
        "n{id}{leads} in term {term}, commit {commit}, applied {applied}, digest \
             {digest:04x}, voters {voters}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(id: u64, leads: bool, applied: u64) -> View {
        let voters = NodeSet::first(3);
        let learners = NodeSet::EMPTY;
        View {
            id,
            leads,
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
    fn all_members_must_have_applied_what_is_committed() {
        let settled = [view(1, false, 9), view(2, true, 9), view(3, false, 9)];
        assert!(is_settled(&settled));
        assert!(!is_settled(&settled[..2]), "n3 is missing");
        assert!(!is_settled(&[view(1, false, 8), view(2, true, 9), view(3, false, 9)]));
        assert!(!is_settled(&[view(1, false, 9), view(2, false, 9), view(3, false, 9)]));
        assert!(!is_settled(&[view(1, true, 9), view(2, true, 9), view(3, false, 9)]));
        let other = View { digest: 6, ..view(3, false, 9) };
        assert!(
            !is_settled(&[view(1, false, 9), view(2, true, 9), other]),
            "n3 has a different digest"
        );
        assert!(!is_settled(&[]));
    }
}
