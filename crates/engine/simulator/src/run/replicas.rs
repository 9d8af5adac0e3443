//! The final reads at every replica, for a system that doesn't report what its nodes have applied.
//!
//! An ordinary read asks whichever node answers, so it never notices a member that is stuck or has
//! never joined. Each running member must therefore serve the final reads itself, and the
//! linearizability check compares the results.
//!
//! Many systems serve reads only at the leader, and from the outside, a follower of such a system
//! looks like a stuck replica. The reads are sent in *rounds* to tell the two apart. In a round,
//! each member is sent the reads that it has yet to serve, until one fails. A member that has served
//! all of them is sent one more, as a control.
//!
//! * If several members serve reads in a round, the system doesn't need the leader for that, and the
//!   others must follow. The run fails if they still haven't under ideal conditions.
//! * If at most one does so in [`MAX_LONE_ROUNDS`] consecutive rounds, the replicas can't be
//!   compared, and the result says so.
//!
//! A change of leader can make one round look like the first case, but not every round.

use std::collections::{BTreeMap, BTreeSet};

use squall_checker::liveness::{Liveness, LivenessNote};
use squall_history::OpId;
use squall_system::{Key, Nanos, NodeId, NodeSet, Op};
use squall_trace::Violation;

use super::Simulator;
use crate::client::{Client, ReplicaRead};
use crate::phase::Phase;

/// The number of rounds in which followers get the chance to serve a read.
const MAX_LONE_ROUNDS: u32 = 3;

/// The state of one phase's reads at every replica.
pub(super) struct ReplicaReads {
    phase: Phase,
    reads: Vec<Op>,
    /// The keys that each member has served.
    served: BTreeMap<NodeId, BTreeSet<Key>>,
    /// The latest read that each member failed to serve.
    failed: BTreeMap<NodeId, OpId>,
    /// The number of consecutive rounds in which at most one member served a read.
    lone_rounds: u32,
    /// The members that have served a read in the current round.
    responsive: NodeSet,
    /// The members that served a read in the latest round in which several did.
    serving: NodeSet,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The next round starts at this time.
    Waiting(Nanos),
    Reading,
    Compared,
    Incomparable,
}

impl ReplicaReads {
    fn unserved(&self, node: NodeId) -> impl Iterator<Item = &Op> {
        let served = self.served.get(&node);
        self.reads.iter().filter(move |read| served.is_none_or(|keys| !keys.contains(read.key())))
    }

    fn lagging(&self, replicas: NodeSet) -> NodeSet {
        replicas.iter().filter(|node| self.unserved(*node).next().is_some()).collect()
    }

    /// Returns the violation to report if the lagging replicas never serve their reads.
    fn violation(&self, replicas: NodeSet) -> Violation {
        let lagging = self.lagging(replicas);
        let node = lagging.iter().next().unwrap_or_default();
        let mut message = format!("n{node} is running but does not serve the final reads");
        let others = self.serving.difference(lagging);
        if !others.is_empty() {
            message += &format!(", unlike {others}");
        }
        Violation {
            nodes: lagging.iter().collect(),
            ops: self.failed.get(&node).copied().into_iter().collect(),
            ..Violation::new(Liveness::NotConverged, message)
        }
    }
}

impl Simulator<'_> {
    /// Returns the nodes that are certain to be members, are running, and have all their data.
    fn replicas(&self) -> NodeSet {
        let membership = self.world.checker().membership();
        let members = membership.voters.union(membership.learners).difference(membership.uncertain);
        let running = self.cluster.ids(|node| node.is_up() && node.is_intact());
        members.intersection(running).intersection(self.world.phases.healed)
    }

    /// Makes every replica serve `reads`. Returns `false` if the current phase has already done so,
    /// or if that would show nothing new.
    pub(super) fn begin_replica_reads(&mut self, reads: fn(&Self) -> Vec<Op>) -> bool {
        let phase = self.world.phases.phase();
        let replicas = self.replicas();
        let is_known =
            |state: &ReplicaReads| state.phase == phase || state.step == Step::Incomparable;
        if self.replica_reads.as_ref().is_some_and(is_known)
            || replicas.len() < 2
            || replicas.iter().all(|node| self.cluster.status(node).applied.is_some())
            || self.clients.is_empty()
        {
            return false;
        }
        let now = self.world.now();
        // A read that a follower refuses is not an outage.
        self.world.availability_mut().set_probing(now, true);
        self.replica_reads = Some(ReplicaReads {
            phase,
            reads: reads(self),
            served: BTreeMap::new(),
            failed: BTreeMap::new(),
            lone_rounds: 0,
            responsive: NodeSet::EMPTY,
            serving: NodeSet::EMPTY,
            step: Step::Waiting(now),
        });
        self.start_round();
        true
    }

    /// Ends or starts a round if that is due. Returns a violation until the reads have ended.
    pub(super) fn continue_replica_reads(&mut self) -> Option<Violation> {
        let phase = self.world.phases.phase();
        match self.replica_reads.as_ref().filter(|state| state.phase == phase)?.step {
            Step::Waiting(until) if until <= self.world.now() => self.start_round(),
            Step::Reading => self.collect_results(),
            Step::Waiting(_) | Step::Compared | Step::Incomparable => {}
        }
        let state = self.replica_reads.as_ref()?;
        let is_active = matches!(state.step, Step::Waiting(_) | Step::Reading);
        is_active.then(|| state.violation(self.replicas()))
    }

    fn start_round(&mut self) {
        let replicas = self.replicas();
        let Some(state) = &mut self.replica_reads else { return };
        state.step = Step::Reading;
        state.responsive = NodeSet::EMPTY;
        let mut shares = vec![Vec::new(); self.clients.len()];
        for (turn, node) in replicas.iter().enumerate() {
            let mut reads: Vec<&Op> = state.unserved(node).collect();
            if reads.is_empty() {
                reads.extend(state.reads.first());
            }
            let share = &mut shares[turn % self.clients.len()];
            share.extend(reads.into_iter().map(|op| ReplicaRead { node, op: op.clone() }));
        }
        for (client, share) in self.clients.iter_mut().zip(shares) {
            client.read_replicas(&mut self.world, share);
        }
    }

    /// Takes the results that the clients have so far, and ends the round if they have all of them.
    fn collect_results(&mut self) {
        let now = self.world.now();
        let replicas = self.replicas();
        let pause = self.longest_election_timeout();
        let Some(state) = &mut self.replica_reads else { return };
        for result in self.clients.iter_mut().flat_map(Client::take_replica_results) {
            let ReplicaRead { node, op } = result.read;
            if !result.is_served {
                state.failed.insert(node, result.id);
                continue;
            }
            state.responsive.insert(node);
            if state.served.entry(node).or_default().insert(op.key().clone()) {
                self.world.phases.progress_at = self.world.phases.progress_at.max(now);
            }
        }
        if self.clients.iter().any(Client::is_reading_replicas) {
            return;
        }
        if state.responsive.len() > 1 {
            state.lone_rounds = 0;
            state.serving = state.responsive;
        } else {
            state.lone_rounds += 1;
        }
        let lagging = state.lagging(replicas);
        let meter = self.world.availability_mut();
        if lagging.is_empty() {
            state.step = Step::Compared;
            meter.set_probing(now, false);
        } else if state.lone_rounds >= MAX_LONE_ROUNDS {
            state.step = Step::Incomparable;
            meter.set_probing(now, false);
            meter.note(LivenessNote::ReplicasNotCompared(lagging));
            self.world.counters_mut().replicas_not_compared = 1;
        } else {
            state.step = Step::Waiting(now + pause);
        }
    }
}
