//! The damage that each node has met with, and the evidence that it works.
//!
//! A node that is joining or damaged has excuses, which end as soon as there is evidence that it works.
//! Only the simulator's own requests and faults give it new ones, so a node can't earn an excuse by
//! misbehaving.
//!
//! # Evidence
//!
//! A node evidently works if it has acknowledged a write by itself, or has replicated
//! [several](REPLICATED_WRITES) in turn. For example, a server reads a flipped bit at its start,
//! rebuilds that file, and follows its leader. A few writes later its excuse has ended, and an exit
//! fails the run like any other. A joining node has less to prove, because only a member can serve a
//! client, win an election or receive new entries.
//!
//! Without `apply` events, replication only shows in a node's syncs. But a server that has found damage
//! may fence itself off, and merely keep storing the log. That evidence is therefore withdrawn if the
//! node rejects a final read, and has not answered any client properly since its damage.
//!
//! # Damage
//!
//! A flipped bit stays on the disk, so a node is damaged again whenever it reads that bit, and for as long
//! as it has the file mapped. The simulator only sees the reads of a server, and only for bit rot. It assumes that any other damage is read when
//! it occurs, and at each later start.

use std::collections::BTreeSet;

use squall_history::OpId;
use squall_system::{DiskFault, EffectKind, FilePath, NodeId, NodeSet, RaftEvent, Refusal};
use squall_trace::{Event, EventKind, Exemption, Phase, ReplyKind};

use crate::per_node::{PerNode, element};
use crate::requests::Requests;

/// The number of writes that a follower must replicate, one after the other, to show that it works. The
/// first few may only bring it the news that makes it use its damaged data.
pub const REPLICATED_WRITES: u32 = 5;

/// The number of writes that a follower must replicate to show that it has joined. The first may be the
/// entry that adds it.
const JOINING_WRITES: u32 = 2;

/// The facts from other parts of the checker on which the evidence depends.
pub(crate) struct EvidenceContext<'a> {
    pub(crate) requests: &'a Requests,
    /// The nodes that have become ready since their latest start.
    pub(crate) ready: NodeSet,
    /// Whether the nodes report the entries that they apply. Otherwise, only their syncs show that
    /// they replicate writes.
    pub(crate) reports_apply: bool,
    /// Whether healthy followers answer reads with an error, so that an error shows nothing.
    pub(crate) followers_reject: bool,
}

/// The evidence that a node has been replicating writes.
#[derive(Clone, Copy, Debug, Default)]
struct Replication {
    /// The sequence number of the event since which evidence counts.
    since: u64,
    writes: u32,
    /// The sequence number of the event at which the last of the writes was counted, or `since`.
    counted_at: u64,
    /// The highest index that any node had applied at that event.
    counted_index: u64,
    /// The peers that the node has heard from.
    senders: NodeSet,
}

/// A write that a node has acknowledged.
#[derive(Clone, Copy, Debug, Default)]
struct Write {
    node: NodeId,
    /// The sequence number of the event in which the node received it.
    received_at: u64,
}

/// Follows which nodes are joining or damaged.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    joining: NodeSet,
    damaged: NodeSet,
    /// The damaged nodes whose exemption has yet to be recorded.
    unreported_damage: NodeSet,
    /// The former members that have been added again, and have yet to catch up.
    returning: NodeSet,
    /// The nodes whose disk has damage that they may read unnoticed.
    unseen_damage: NodeSet,
    /// The nodes that have neither served nor redirected a client since their latest damage.
    unanswering: NodeSet,
    /// The `unanswering` nodes that have rejected a final read.
    fenced: NodeSet,
    are_faults_over: bool,
    /// The damaged files that each node has mapped, and can therefore read at any time.
    mapped_damage: PerNode<BTreeSet<FilePath>>,
    /// The nodes whose own configuration doesn't have them yet.
    unlisted: NodeSet,
    /// Whether an [`EventKind::DamageRead`] shows each read of a flipped bit.
    sees_bit_rot: bool,
    replication: PerNode<Replication>,
    /// The node that has most recently become leader.
    leader: Option<NodeId>,
    highest_applied_index: u64,
    /// Whether each client's latest operation is a write, by client ID.
    is_writing: Vec<bool>,
    last_write: Write,
}

impl Evidence {
    /// Creates the evidence for a library's nodes, of which the `members` belong to the cluster at once.
    pub(super) fn new(members: NodeSet) -> Self {
        let joining = NodeSet::ALL.difference(members);
        Evidence { joining, ..Evidence::default() }
    }

    /// Creates the evidence for servers, which must all find each other first.
    pub(super) fn of_servers() -> Self {
        Evidence { sees_bit_rot: true, ..Evidence::new(NodeSet::EMPTY) }
    }

    #[inline]
    pub(super) fn damaged(&self) -> NodeSet {
        self.damaged
    }

    #[inline]
    pub(super) fn joining(&self) -> NodeSet {
        self.joining
    }

    /// Returns the nodes whose disk has damage that they may read at any time, unnoticed.
    pub(super) fn with_unseen_damage(&self) -> NodeSet {
        self.unseen_damage
    }

    /// Returns the former members that have been added again, and have yet to catch up.
    #[inline]
    pub(super) fn returning(&self) -> NodeSet {
        self.returning
    }

    /// Returns whether the damage of `node` is new, which it no longer is afterward.
    pub(super) fn take_unreported_damage(&mut self, node: NodeId) -> bool {
        let is_new = self.unreported_damage.contains(node);
        self.unreported_damage.remove(node);
        is_new
    }

    /// Updates the evidence with the next event. Returns the node that meets with damage in this event,
    /// if there is one.
    #[inline(always)]
    pub(super) fn observe(
        &mut self,
        event: &Event,
        context: EvidenceContext<'_>,
    ) -> Option<NodeId> {
        let seq = event.seq;
        if let Some(leader) = event.kind.new_leader() {
            self.leader = Some(leader);
            self.joining.remove(leader);
        }

        match event.kind {
            // Faults give a node an excuse.
            EventKind::Replace { node } => self.replace(seq, node),
            EventKind::DiskFault { node, what, .. } if self.is_unseen_damage(what) => {
                self.unseen_damage.insert(node);
                return self.damage(seq, node);
            }
            EventKind::DamageRead { node, ref path, mapped } => {
                if mapped {
                    self.mapped_damage[node].insert(path.clone());
                }
                return self.damage(seq, node);
            }
            EventKind::Unmap { node, ref path } => {
                let was_damaged = self.mapped_damage[node].remove(path);
                if was_damaged {
                    self.restart_evidence(seq, node);
                }
            }
            EventKind::Exempt { ref applied } if applied.exemption == Exemption::DamagedExit => {
                return self.damage(seq, applied.nodes.iter().next()?);
            }

            // A new process has to show for itself that it works.
            EventKind::Start { node, .. } => {
                self.mapped_damage[node].clear();
                self.restart_evidence(seq, node);
                if self.unseen_damage.union(self.damaged).contains(node) {
                    return self.damage(seq, node);
                }
            }
            EventKind::Launch { node, .. } => self.restart_evidence(seq, node),

            // Evidence ends the excuse.
            EventKind::Invoke { id, ref op } if !id.is_from_workload() => {
                *element(&mut self.is_writing, id.client) = !op.is_read();
            }
            EventKind::Reply { node, request, result: ReplyKind::Ok, .. } => {
                self.observe_answer(node);
                self.observe_success(node, OpId::from_request_id(request), context.requests);
            }
            EventKind::Reply { node, error: Some(ref error), .. }
                if self.unanswering.contains(node) && !context.reports_apply =>
            {
                return self.observe_refusal(seq, node, error, context.followers_reject);
            }
            EventKind::Phase { name } => self.are_faults_over |= name == Phase::FinalReads,
            EventKind::Receive { message, .. } if self.is_unproven(message.to) => {
                self.replication[message.to].senders.insert(message.from);
            }
            EventKind::Disk { node, act: EffectKind::Sync, error: None, .. }
                if self.is_unproven(node) && !context.reports_apply =>
            {
                self.observe_sync(seq, node, context.ready);
            }
            EventKind::Raft { node, raft_event: RaftEvent::Apply { index, .. } } => {
                self.highest_applied_index = self.highest_applied_index.max(index);
                if self.is_unproven(node) && index > self.replication[node].counted_index {
                    self.count_write(seq, node, context.ready);
                }
            }
            EventKind::Raft {
                node,
                raft_event: RaftEvent::Conf { voters, outgoing, learners, .. },
            } => {
                if voters.union(outgoing).union(learners).contains(node) {
                    self.unlisted.remove(node);
                } else {
                    self.unlisted.insert(node);
                }
            }
            _ => {}
        }
        None
    }

    /// Records that the event `seq` asks to add a node that may have been removed.
    pub(super) fn rejoin(&mut self, seq: u64, node: NodeId) {
        self.returning.insert(node);
        self.joining.insert(node);
        self.restart_evidence(seq, node);
    }

    /// Turns `node` into a new one, which has none of the damage of its predecessor.
    fn replace(&mut self, seq: u64, node: NodeId) {
        self.damaged.remove(node);
        self.unseen_damage.remove(node);
        self.observe_answer(node);
        self.joining.insert(node);
        self.restart_evidence(seq, node);
    }

    fn is_unseen_damage(&self, fault: DiskFault) -> bool {
        fault.destroys_durable_data() && !(fault == DiskFault::BitRot && self.sees_bit_rot)
    }

    fn damage(&mut self, seq: u64, node: NodeId) -> Option<NodeId> {
        if !self.damaged.contains(node) {
            self.unreported_damage.insert(node);
        }
        self.damaged.insert(node);
        self.unanswering.insert(node);
        self.restart_evidence(seq, node);
        Some(node)
    }

    /// Returns whether evidence that `node` works would end an excuse.
    #[inline]
    fn is_unproven(&self, node: NodeId) -> bool {
        self.joining.union(self.damaged).union(self.returning()).contains(node)
    }

    fn restart_evidence(&mut self, seq: u64, node: NodeId) {
        self.replication[node] = Replication {
            since: seq,
            counted_at: seq,
            counted_index: self.highest_applied_index,
            ..Replication::default()
        };
    }

    fn observe_answer(&mut self, node: NodeId) {
        self.unanswering.remove(node);
        self.fenced.remove(node);
    }

    /// Handles a refusal by an `unanswering` node. Returns the node if it turns out to be still damaged.
    fn observe_refusal(
        &mut self,
        seq: u64,
        node: NodeId,
        error: &str,
        followers_reject: bool,
    ) -> Option<NodeId> {
        if error == (Refusal::NotLeader { hint: 0 }).name() {
            self.observe_answer(node);
        } else if error == Refusal::Dropped.name()
            && !followers_reject
            && self.are_faults_over
            && !self.damaged.contains(node)
        {
            self.fenced.insert(node);
            return self.damage(seq, node);
        }
        None
    }

    /// Handles a successful reply of `node` to the request `id`.
    fn observe_success(&mut self, node: NodeId, id: OpId, requests: &Requests) {
        // Client 0 requests membership changes, which a node may pass on before it has joined. A
        // workload's call may need neither the log nor the disk.
        if id.client == 0 || id.is_from_workload() {
            return;
        }
        self.joining.remove(node);

        let is_write = self.is_writing.get(id.client as usize) == Some(&true);
        let Some(request) = requests.find(node, id).filter(|_| is_write) else { return };
        self.last_write = Write { node, received_at: request.seq };

        // A follower may merely have forwarded the write, which needs none of its data.
        let may_lead = self.leader.is_none_or(|leader| leader == node);
        if may_lead && request.seq > self.replication[node].since {
            self.recover(node);
        }
    }

    /// Counts a sync as the replication of the latest write, if that is new, and `node` has heard from a
    /// peer that has it.
    fn observe_sync(&mut self, seq: u64, node: NodeId, ready: NodeSet) {
        let Replication { counted_at, senders, .. } = self.replication[node];
        let has_heard = senders.contains(self.last_write.node)
            || self.leader.is_some_and(|leader| senders.contains(leader));
        if self.last_write.received_at > counted_at && has_heard {
            self.count_write(seq, node, ready);
        }
    }

    /// Counts a write that `node` has replicated. The next one must be newer than this event, so that a
    /// backlog only counts once.
    fn count_write(&mut self, seq: u64, node: NodeId, ready: NodeSet) {
        let replication = &mut self.replication[node];
        replication.writes += 1;
        replication.counted_at = seq;
        replication.counted_index = self.highest_applied_index;

        let writes = replication.writes;
        if !ready.difference(self.unlisted).contains(node) {
            return;
        }
        if writes >= JOINING_WRITES {
            self.joining.remove(node);
        }
        if writes >= REPLICATED_WRITES {
            self.recover(node);

            // Only now is a node that was added again certain to be past the entry that removed it.
            self.returning.remove(node);
        }
    }

    fn recover(&mut self, node: NodeId) {
        if self.mapped_damage[node].is_empty() && !self.fenced.contains(node) {
            self.damaged.remove(node);
        }
    }
}
