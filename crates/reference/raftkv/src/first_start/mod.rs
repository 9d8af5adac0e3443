//! The first start, in which a data directory gets its cluster ID.
//!
//! The operator declares a member to be new with `--bootstrap`, but may also run that on the
//! replacement for a lost disk. Only its peers can tell, so the node doesn't start Raft yet. It keeps
//! asking each peer for a [`Report`], and tells clients what it is waiting for.
//!
//! A peer that knows another disk for the node makes it stop. That never disables the directory,
//! because the peer may be left over from an earlier cluster.
//!
//! The decisions are pure functions of the reports: [`founding`] has that of an initial member, and
//! [`joining`] that of an added one. This module does their I/O.

mod founding;
mod joining;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use squall_system::{Halt, NodeId, NodeSet};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::driver::disk_failed;
use crate::peers::{Answer, PeerTls, dial};
use crate::report::{Invitation, Obstacle, Report};
use crate::shared::{ExpulsionReason, SharedState};
use founding::Step;

/// The initial and maximum delay between two questions to a peer.
const BACKOFF_RANGE: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(250)];

/// How long a node waits without a warning. Nodes that start together always wait briefly.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// The latest report of each peer that is reachable.
type Reports = BTreeMap<NodeId, Report>;

/// Waits until the data directory has a cluster ID.
///
/// # Errors
///
/// Returns the reason to halt if the directory can't be written, or if the peers report that this
/// node was removed or has lost its disk.
pub(crate) async fn run(shared: &Arc<SharedState>, tls: Option<&PeerTls>) -> Result<(), Halt> {
    let mut survey = Survey::default();
    let mut book = shared.watch_address_book();
    let start = Instant::now();
    let mut last_logged = None;
    loop {
        let obstacle = if shared.settings.is_joining {
            try_join(shared, &survey.reports)
        } else {
            try_found(shared, &survey.reports)
        };
        let obstacle = obstacle.map_err(disk_failed)?;
        shared.set_obstacle(obstacle);
        let Some(obstacle) = obstacle else { return Ok(()) };

        let is_quiet = start.elapsed() < QUIET_PERIOD;
        if !is_quiet && last_logged != Some(obstacle) {
            slog::warn!(shared.log, "{obstacle}");
            last_logged = Some(obstacle);
        }

        // A joining node learns further addresses from the members that connect to it.
        survey.ask_peers(shared, tls);
        tokio::select! {
            Some(done) = survey.questions.join_next() => {
                let (peer, answer) = done.expect("asking a peer doesn't panic");
                survey.record(&shared.log, peer, answer)?;
            }
            _ = book.changed() => {}
            () = sleep(QUIET_PERIOD), if is_quiet => {}
        }
    }
}

/// Takes a founder as far as `reports` allow. Returns `None` once it may start Raft.
fn try_found(shared: &SharedState, reports: &Reports) -> Result<Option<Obstacle>, String> {
    loop {
        match founding::next_step(shared.settings.id, &shared.report(), reports) {
            Step::Record(founders) => shared.directory().record_founders(founders)?,
            Step::Start(founders) => {
                let cluster_id = founders.cluster_id();
                shared.enter_cluster(cluster_id, Some(founders))?;
                slog::info!(shared.log, "founded cluster {cluster_id}");
                return Ok(None);
            }
            Step::Wait(obstacle) => return Ok(Some(obstacle)),
        }
    }
}

/// Joins the inviting cluster if the answers allow it. Returns `None` once the node may start Raft.
fn try_join(shared: &SharedState, reports: &Reports) -> Result<Option<Obstacle>, String> {
    let Some(Invitation { cluster_id, founders }) = shared.invitation.get().cloned() else {
        return Ok(Some(Obstacle::NotAdded));
    };

    let obstacle = joining::obstacle(shared.settings.id, reports);
    if obstacle.is_none() {
        shared.enter_cluster(cluster_id, founders)?;
        slog::info!(shared.log, "joined cluster {cluster_id}");
    }
    Ok(obstacle)
}

/// The questions that a node has in flight, at most one for each peer, and the answers so far.
#[derive(Default)]
struct Survey {
    questions: JoinSet<(NodeId, Result<Answer, String>)>,
    peers: BTreeMap<NodeId, SurveyedPeer>,
    reports: Reports,
    /// The peers that have reported this node's removal.
    removed_by: NodeSet,
}

#[derive(Default)]
struct SurveyedPeer {
    is_being_asked: bool,
    /// The delay before the next question.
    backoff: Duration,
    /// The reason why the peer was last unreachable, which is only logged once.
    last_failure: String,
}

impl Survey {
    /// Asks every known peer that has no question in flight.
    fn ask_peers(&mut self, shared: &Arc<SharedState>, tls: Option<&PeerTls>) {
        let mut ids = shared.address_book(|book| book.ids());
        ids.remove(shared.settings.id);

        for id in ids.iter() {
            let peer = self.peers.entry(id).or_default();
            if peer.is_being_asked {
                continue;
            }
            peer.is_being_asked = true;
            let delay = peer.backoff;
            peer.backoff = (delay * 2).clamp(BACKOFF_RANGE[0], BACKOFF_RANGE[1]);

            let shared = Arc::clone(shared);
            let tls = tls.cloned();
            self.questions.spawn(async move {
                sleep(delay).await;
                (id, dial::ask(&shared, tls.as_ref(), id).await)
            });
        }
    }

    /// Replaces what is known about a peer with its latest answer. Returns an error if the node
    /// must halt.
    fn record(
        &mut self,
        log: &slog::Logger,
        id: NodeId,
        answer: Result<Answer, String>,
    ) -> Result<(), Halt> {
        let peer = self.peers.get_mut(&id).expect("the peer was asked");
        peer.is_being_asked = false;
        self.reports.remove(&id);
        self.removed_by.remove(id);

        match answer {
            Ok(Answer::Report(report)) => {
                // The peer's next step is imminent if it has just appeared.
                if !std::mem::take(&mut peer.last_failure).is_empty() {
                    peer.backoff = BACKOFF_RANGE[0];
                }
                self.reports.insert(id, report);
            }
            Ok(Answer::NotRegistered) => {}
            Ok(Answer::Expelled(ExpulsionReason::Removed)) => self.removed_by.insert(id),
            Ok(Answer::Expelled(ExpulsionReason::LostDisk)) => {
                return Err(ExpulsionReason::LostDisk.halt(NodeSet::from_iter([id])));
            }
            Err(failure) if failure == peer.last_failure => {}
            Err(failure) => {
                slog::warn!(log, "cannot reach node {id} at {failure}");
                peer.last_failure = failure;
            }
        }

        // A single peer may not know yet that this node was added again.
        let asked: NodeSet = self.peers.keys().copied().collect();
        if asked.has_majority_in(self.removed_by) {
            return Err(ExpulsionReason::Removed.halt(self.removed_by));
        }
        Ok(())
    }
}
