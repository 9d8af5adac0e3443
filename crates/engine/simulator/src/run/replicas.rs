//! The final reads at every replica, for a system that doesn't report what its nodes have applied.
//!
//! An ordinary read asks whichever node answers, so it never notices a member that is stuck or has
//! never joined. Each running voter must therefore serve the final reads itself, and the
//! linearizability check compares the results.
//!
//! Many systems serve reads only at the leader, and from the outside, a follower of such a system
//! looks like a stuck replica. The reads are sent in *rounds* to tell the two apart. In a round,
//! each member is sent the reads that it has yet to serve, until one fails. A member that has served
//! all of them is sent one more, as a control.
//!
//! * If several members serve reads in a round, the system doesn't need the leader for that, and the
//!   others must follow. The run fails if they still haven't under ideal conditions.
//! * If one member serves reads and another redirects them to the leader, the others must do one or
//!   the other, in the same way.
//! * After [`MAX_LONE_ROUNDS`] consecutive rounds that show neither, the replicas can't be compared,
//!   and the result says so.
//!
//! A change of leader can make one round look like the first case, but not every round.
//!
//! If a role serves the clients, its nodes take the place of the voters. Two nodes are too few to
//! show a stuck one in this way, so all must serve if they are known to do so without faults.

use std::collections::{BTreeMap, BTreeSet};

use squall_checker::liveness::Liveness;
use squall_history::OpId;
use squall_system::{Key, Nanos, NodeId, NodeSet, Op};
use squall_trace::{Excuse, Exemption, Violation};

use super::Simulator;
use crate::client::{Client, ReplicaRead, ReplicaResult};
use crate::phase::Phase;

/// The number of rounds in which followers get the chance to serve a read.
const MAX_LONE_ROUNDS: u32 = 3;

/// A server's requests are expensive, so the pause between rounds grows to this fraction of the time
/// without progress.
const PAUSES_PER_WAIT: u64 = 8;

/// The state of one phase's reads at every replica.
pub(super) struct ReplicaReads {
    phase: Phase,
    reads: Vec<Op>,
    /// The keys that each member has served.
    served: BTreeMap<NodeId, BTreeSet<Key>>,
    /// The latest read that each member failed to serve.
    failed: BTreeMap<NodeId, OpId>,
    /// The number of consecutive rounds in which no member stood out.
    lone_rounds: u32,
    round: Round,
    /// The latest round in which a member stood out.
    outliers: Option<Outliers>,
    step: Step,
}

/// The members that have responded in a round.
#[derive(Clone, Copy, Default)]
struct Round {
    serving: NodeSet,
    redirecting: NodeSet,
    stale: NodeSet,
}

/// The members that didn't do what their peers did.
#[derive(Clone, Copy)]
struct Outliers {
    nodes: NodeSet,
    peers: NodeSet,
    /// The verb for what the peers did with their reads.
    verb: &'static str,
}

impl Round {
    /// Returns those of the `lagging` members that the system's design can't account for.
    fn outliers(self, lagging: NodeSet, all_must_serve: bool) -> Option<Outliers> {
        if !self.stale.intersection(lagging).is_empty() {
            let nodes = self.stale.intersection(lagging);
            return Some(Outliers { nodes, peers: NodeSet::EMPTY, verb: "catch up with" });
        }

        let answering = self.serving.union(self.redirecting);
        let outliers = match self.serving.len() {
            0 if !all_must_serve => return None,
            1 if !all_must_serve && answering == self.serving => return None,
            1 if !all_must_serve => {
                Outliers { nodes: lagging.difference(answering), peers: answering, verb: "answer" }
            }
            _ => {
                Outliers { nodes: lagging, peers: self.serving.difference(lagging), verb: "serve" }
            }
        };
        (!outliers.nodes.is_empty()).then_some(outliers)
    }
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

    /// Adds a read's result to the current round. Returns `true` if the replica has served that key
    /// for the first time.
    fn add_result(&mut self, result: &ReplicaResult) -> bool {
        let node = result.read.node;
        if result.is_redirected {
            self.round.redirecting.insert(node);
        }
        if result.is_stale {
            self.round.stale.insert(node);
        }

        if !result.is_served {
            self.failed.insert(node, result.id);
            return false;
        }

        self.round.serving.insert(node);
        self.served.entry(node).or_default().insert(result.read.op.key().clone())
    }

    /// Returns the violation to report if the lagging replicas never serve their reads.
    fn violation(&self, replicas: NodeSet) -> Violation {
        let lagging =
            Outliers { nodes: self.lagging(replicas), peers: NodeSet::EMPTY, verb: "serve" };
        let Outliers { nodes, peers, verb } = self.outliers.unwrap_or(lagging);
        let node = nodes.iter().next().unwrap_or_default();

        let mut message = format!("n{node} is running but does not {verb} the final reads");
        if !peers.is_empty() {
            message += &format!(", unlike {peers}");
        }

        Violation {
            nodes: nodes.iter().collect(),
            ops: self.failed.get(&node).copied().into_iter().collect(),
            ..Violation::new(Liveness::NotConverged, message)
        }
    }
}

impl Simulator<'_> {
    /// Returns the nodes that are certain to be voters or have the serving role, are running, and
    /// have all their data. Even if followers serve reads, learners may not.
    fn replicas(&self) -> NodeSet {
        let membership = self.world.checker().membership();
        let members = match self.serving_role() {
            Some(_) => self.world.serving,
            None => membership.voters.difference(membership.uncertain),
        };
        let running = self.cluster.ids(|node| node.is_up() && node.is_intact());
        members.intersection(running).intersection(self.world.phases.healed)
    }

    /// Records that nothing compares the voters, if another role serves the reads in their place.
    pub(super) fn excuse_unread_voters(&mut self) {
        let voters = self.world.checker().membership().voters;
        if self.serving_role().is_some() && voters.len() > 1 && !self.has_digests() {
            let detail = format!("{voters} did not serve the final reads, and have no digests");
            self.world.excuse(Excuse::new(Exemption::UncomparedReplicas, voters.iter(), detail));
        }
    }

    /// Returns whether the operator compares the voters' digests.
    fn has_digests(&self) -> bool {
        self.cluster.operator.as_ref().is_some_and(|operator| operator.can_compare())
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
            round: Round::default(),
            outliers: None,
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
        // A server with damaged files need not respond, but must not return wrong data.
        let damaged = self.cluster.ids(|node| node.is_up() && node.may_have_lost_data());
        let damaged = if self.world.contract().is_opaque { damaged } else { NodeSet::EMPTY };
        let damaged = damaged.intersection(self.members()).intersection(self.world.serving);
        let replicas = self.replicas().union(damaged);

        let Some(state) = &mut self.replica_reads else { return };
        state.step = Step::Reading;
        state.round = Round::default();

        let mut shares = vec![Vec::new(); self.clients.len()];
        for (turn, node) in replicas.iter().enumerate() {
            let mut reads: Vec<&Op> = state.unserved(node).collect();
            if reads.is_empty() {
                // A member that has served every read is sent one more, as a control.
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
        let pause = self.pause_between_rounds();
        let role = self.serving_role();
        let Some(state) = &mut self.replica_reads else { return };

        for result in self.clients.iter_mut().flat_map(Client::take_replica_results) {
            // A damaged server is only read for the sake of the linearizability check.
            if self.cluster[result.read.node].may_have_lost_data() {
                continue;
            }
            if state.add_result(&result) {
                self.world.phases.progress_at = self.world.phases.progress_at.max(now);
            }
        }
        if self.clients.iter().any(Client::is_reading_replicas) {
            return;
        }

        let lagging = state.lagging(replicas);
        match state.round.outliers(lagging, role.is_some_and(|role| role.serves_everywhere)) {
            Some(outliers) => {
                state.outliers = Some(outliers);
                state.lone_rounds = 0;
            }
            None => state.lone_rounds += 1,
        }

        let meter = self.world.availability_mut();
        if lagging.is_empty() {
            state.step = Step::Compared;
            meter.set_probing(now, false);
        } else if state.lone_rounds >= MAX_LONE_ROUNDS {
            state.step = Step::Incomparable;
            meter.set_probing(now, false);
            if !self.has_digests() || role.is_some() {
                let detail = format!("{lagging} did not serve the final reads");
                self.world.excuse(Excuse::new(
                    Exemption::UncomparedReplicas,
                    lagging.iter(),
                    detail,
                ));
            }
        } else {
            state.step = Step::Waiting(now + pause);
        }
    }

    fn pause_between_rounds(&self) -> Nanos {
        let waited = self.world.now().saturating_sub(self.world.phases.progress_at);
        let growing = if self.world.contract().is_expensive { waited / PAUSES_PER_WAIT } else { 0 };
        self.longest_election_timeout().max(growing)
    }
}
