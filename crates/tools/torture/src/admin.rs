//! Performs the nemesis's membership changes and leadership transfers, retrying each until it
//! succeeds or times out.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use squall_history::OpId;
use squall_system::{Admin, ConfChange, Nanos};
use squall_trace::{FaultId, Kind};

use crate::api::{Answer, Api};
use crate::cluster::Cluster;
use crate::recorder::Recorder;

const RETRY: Duration = Duration::from_millis(100);

/// Timeout for a single attempt.
const ASK: Duration = Duration::from_secs(2);

/// Sends administrative requests to the cluster and records their outcomes.
#[derive(Debug)]
pub(crate) struct Administrator<'a> {
    pub(crate) cluster: &'a Mutex<Cluster>,
    pub(crate) recorder: &'a Arc<Recorder>,
    pub(crate) api: Api,
    /// Set when the fault phase ends.
    pub(crate) over: &'a AtomicBool,
    /// The number of requests issued so far.
    pub(crate) number: AtomicU64,
}

impl Administrator<'_> {
    /// Performs `steps` in order, stopping at the first failure. `lasts` is the time limit for all
    /// of them together.
    pub(crate) fn ask(&self, fault: FaultId, steps: &[Admin], lasts: Nanos, cause: u64) {
        let deadline = self.recorder.now() + lasts;
        for step in single(steps) {
            if !self.ask_one(&step, deadline, cause) {
                break;
            }
        }
        self.recorder.record(cause, Kind::FaultEnd { fault, name: "admin".into() });
    }

    /// Retries one request until `deadline`. Returns true if it appears to have succeeded.
    pub(crate) fn ask_one(&self, admin: &Admin, deadline: Nanos, cause: u64) -> bool {
        let number = self.number.fetch_add(1, Ordering::Relaxed) + 1;
        let id = OpId { client: 0, number };
        let invoke = Kind::AdminInvoke { id, admin: Box::new(admin.clone()) };
        let cause = self.recorder.record(cause, invoke);
        let mut attempts = 0;
        let error = loop {
            let left = Duration::from_nanos(deadline.saturating_sub(self.recorder.now()));
            if left.is_zero() || self.over.load(Ordering::Relaxed) {
                break Some("gave up");
            }
            attempts += 1;
            match self.attempt(admin, left.min(ASK)) {
                Answer::Done(()) => break None,
                // An earlier attempt may have succeeded, which would make the change invalid now.
                Answer::Refused { why: "invalid-change" | "bad-request", .. } if attempts > 1 => {
                    break None;
                }
                Answer::Refused { why, .. }
                    if matches!(why, "invalid-change" | "unsupported" | "bad-request") =>
                {
                    break Some(why);
                }
                _ => std::thread::sleep(RETRY.min(left)),
            }
        };
        let kind = match error {
            None => Kind::AdminDone { id },
            Some(error) => Kind::AdminFailed { id, error: error.into() },
        };
        self.recorder.record(cause, kind);
        error.is_none()
    }

    /// Sends the request once, to the leader if there is one and otherwise to any running node.
    /// Starts any node that the request adds.
    fn attempt(&self, admin: &Admin, within: Duration) -> Answer<()> {
        let mut cluster = self.cluster();
        let leader = cluster.roster().map_or(0, |roster| roster.leader);
        let Some(asked) = Some(leader).filter(|id| *id > 0).or(cluster.up().iter().next()) else {
            return Answer::Lost("no node is up");
        };
        for id in joiners(admin) {
            use crate::process::Life;
            if matches!(cluster.process(id).life, Life::Unborn | Life::Left) {
                // A node that fails to start is treated like one that crashed.
                let _ = cluster.start(id);
            }
        }
        let server = cluster.process(asked).url();
        let addresses: Vec<String> =
            cluster.processes.iter().map(|process| cluster.address(process.id)).collect();
        drop(cluster);
        let answer =
            self.api.change(&server, admin, |id| addresses[id as usize - 1].clone(), within);
        if answer == Answer::Done(()) {
            self.cluster().note_change(admin);
        }
        answer
    }

    fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Splits joint changes into single-node changes, because the HTTP API supports only those.
/// Additions come before removals.
fn single(steps: &[Admin]) -> Vec<Admin> {
    let mut all = Vec::new();
    for step in steps {
        let Admin::Reconfigure { changes, transition } = step else {
            all.push(step.clone());
            continue;
        };
        let mut changes = changes.clone();
        changes.sort_by_key(|change| match change {
            ConfChange::AddVoter(_) => 0,
            ConfChange::AddLearner(_) => 1,
            ConfChange::Remove(_) => 2,
        });
        let transition = *transition;
        all.extend(
            changes.into_iter().map(|one| Admin::Reconfigure { changes: vec![one], transition }),
        );
    }
    all
}

/// Returns the nodes that `admin` adds as voters or learners.
fn joiners(admin: &Admin) -> impl Iterator<Item = u64> {
    let changes = match admin {
        Admin::Reconfigure { changes, .. } => &changes[..],
        Admin::Transfer { .. } => &[],
    };
    let joins = changes.iter().filter(|change| !matches!(change, ConfChange::Remove(_)));
    joins.map(|change| change.node())
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_system::Transition;

    #[test]
    fn a_joint_change_becomes_single_ones_and_additions_are_first() {
        use ConfChange::{AddLearner, AddVoter, Remove};
        let step = |changes: &[ConfChange]| Admin::Reconfigure {
            changes: changes.to_vec(),
            transition: Transition::Auto,
        };
        let steps = [step(&[Remove(1), AddLearner(2), AddVoter(4)]), Admin::Transfer { to: 3 }];
        let expected = [
            step(&[AddVoter(4)]),
            step(&[AddLearner(2)]),
            step(&[Remove(1)]),
            Admin::Transfer { to: 3 },
        ];
        assert_eq!(single(&steps), expected);
    }
}
