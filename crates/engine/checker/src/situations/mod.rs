//! Detects and counts the [coverage points](squall_trace::CoveragePoint) that a run reaches.
//!
//! Each hit also records which kinds of fault were active at the time. Coverage doesn't affect the
//! verdict of a run.
//!
//! The tracker sees every event of every seed, so it keeps only a few integers per node. It tells
//! log files from snapshot files by the name prefixes that the system declares.

mod crashes;
mod disks;
mod elections;
mod faults;
mod log;
mod membership;
mod reads;
mod snapshots;

use faults::Faults;
use squall_history::{Outcome, Word};
use squall_system::{DiskError, FileNames, MessageKind, NodeId, NodeSet, Note, ReadPath, Role};
use squall_trace::{DropReason, Event, Kind, Phase, Situation};

use crate::configuration::Founding;
use crate::per_node::PerNode;

/// The hit count of one coverage point in one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reached {
    /// The coverage point that was reached.
    pub situation: Situation,
    /// The number of times that it was reached. Always at least 1.
    pub hits: u32,
    /// The kinds of fault that were active during at least one hit, sorted by name. Includes
    /// [`NO_FAULT`] if some hit occurred while no fault was active. A crash counts as active until
    /// the node has recovered.
    pub faults: Vec<Word>,
}

/// The entry in [`CoverageHits::faults`] that stands for a hit while no fault was active.
pub const NO_FAULT: &str = "none";

/// Counts the coverage points that one run reaches.
///
/// Call [`observe`](Self::observe) for every event in order, and then [`reached`](Self::reached).
#[derive(Debug)]
pub struct Situations {
    nodes: PerNode<Node>,
    cluster: Cluster,
    tally: Tally,
    /// The latest operation of each client, indexed by client ID. Client 0 is the nemesis.
    asked: Vec<LastOperation>,
    files: FileNames,
}

/// The per-node state that is needed to detect coverage points.
#[derive(Clone, Copy, Debug, Default)]
struct Node {
    role: Role,
    term: u64,
    /// The node has started but has not reported a role yet.
    is_recovering: bool,
    /// The node has restarted and has not discovered a leader since.
    is_rejoining: bool,
    /// The index of the last log entry.
    last: u64,
    commit: u64,
    /// The last index that was recovered from disk and is still in the log.
    recovered: u64,
    /// The index of the leader's first entry in its term, or [`NodeProgress::NOT_YET`] until it
    /// appends one.
    first_of_term: u64,
    /// The index of the last entry that the node appended as leader, or 0.
    own: u64,
    /// The index of the last configuration entry in the log, or 0.
    change: u64,
    /// The node has cast a vote that it has not persisted yet.
    votes: bool,
    /// The write-ahead log has unsynced writes.
    is_unsynced: bool,
    file: SnapshotFile,
    /// The number of snapshots installed in this incarnation.
    installs: u32,
    /// The nodes to which a snapshot from this node is in flight.
    sent: NodeSet,
}

impl Node {
    const NOT_YET: u64 = u64::MAX;
}

/// A node's progress in saving a snapshot file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum SnapshotFile {
    /// No snapshot is being saved.
    #[default]
    None,
    /// The file is being written.
    Written,
    /// The file has been renamed, but the directory has not been synced.
    Renamed,
    /// The file is durable, but the write-ahead log doesn't refer to it yet.
    Unmarked,
}

/// The cluster-wide state that is needed to detect coverage points.
#[derive(Debug, Default)]
struct Cluster {
    live: NodeSet,
    leaders: NodeSet,
    candidates: NodeSet,
    /// The highest term that has had a leader.
    leader_term: u64,
    /// The highest term that has had a candidate.
    candidate_term: u64,
    /// The most recent leader if it has crashed, and otherwise 0.
    crashed_leader: NodeId,
    /// The index of the latest configuration. The next three fields are its members.
    conf_index: u64,
    voters: NodeSet,
    outgoing: NodeSet,
    learners: NodeSet,
    /// A leader has crashed or stepped down during the current joint configuration.
    is_orphaned: bool,
}

/// A client's latest operation, and the node that most recently received a request for it.
#[derive(Clone, Copy, Debug, Default)]
struct LastOperation {
    number: u64,
    is_read: bool,
    node: NodeId,
    /// The term of that node when it received the request.
    term: u64,
}

/// The hit count of each coverage point, and a mask of the fault kinds that were active during its
/// hits.
#[derive(Debug)]
struct Tally {
    total: u64,
    hits: [u32; Situation::COUNT],
    under: [u32; Situation::COUNT],
    faults: Faults,
}

impl Tally {
    fn hit(&mut self, situation: Situation) {
        self.hits[situation as usize] += 1;
        self.total += 1;
        self.under[situation as usize] |= self.faults.mask();
    }

    fn hit_if(&mut self, is_so: bool, situation: Situation) {
        if is_so {
            self.hit(situation);
        }
    }
}

impl Situations {
    /// Creates a tracker for a cluster with the given initial members.
    #[must_use]
    pub fn new(founding: Founding) -> Situations {
        let tally = Tally {
            total: 0,
            hits: [0; Situation::COUNT],
            under: [0; Situation::COUNT],
            faults: Faults::new(),
        };
        let Founding { voters, learners } = founding;
        let cluster = Cluster { voters, learners, ..Cluster::default() };
        Situations {
            nodes: PerNode::default(),
            cluster,
            tally,
            asked: Vec::new(),
            files: FileNames::USUAL,
        }
    }

    /// Sets the file name prefixes that identify the system's log and snapshot files.
    #[must_use]
    pub fn with_files(self, files: FileNames) -> Situations {
        Situations { files, ..self }
    }

    /// Processes the next event of the run, in amortized constant time.
    ///
    /// # Panics
    ///
    /// Panics if the event has a node ID greater than 63.
    #[inline(always)]
    pub fn observe(&mut self, event: &Event) {
        match &event.kind {
            Kind::Note { node, note } => self.note(*node, note),
            Kind::Disk { node, act, path, error, .. } => {
                self.tally.hit_if(*error == Some(DiskError::Full), Situation::DiskFull);
                disks::done(&mut self.nodes[*node], *act, path, self.files, &mut self.tally);
            }
            Kind::Send { .. } | Kind::Timer { .. } | Kind::Attempt { .. } => {}
            Kind::Receive { message, kind } => {
                if *kind == MessageKind::Snapshot {
                    self.nodes[message.from].sent.remove(message.to);
                }
            }
            other => self.seldom(other),
        }
    }

    /// Returns the number of times that the run has reached `point`.
    #[must_use]
    pub fn hits(&self, situation: Situation) -> u32 {
        self.tally.hits[situation as usize]
    }

    /// Returns the total number of hits across all coverage points.
    #[inline]
    #[must_use]
    pub fn total(&self) -> u64 {
        self.tally.total
    }

    /// Returns the coverage points that the run has reached, in declaration order.
    #[must_use]
    pub fn reached(&self) -> Vec<Reached> {
        let tally = &self.tally;
        let reached = Situation::ALL.iter().filter(|which| tally.hits[**which as usize] > 0);
        reached
            .map(|&situation| Reached {
                situation,
                hits: tally.hits[situation as usize],
                faults: tally.faults.names(tally.under[situation as usize]),
            })
            .collect()
    }

    fn note(&mut self, id: NodeId, note: &Note) {
        let Situations { nodes, cluster, tally, asked, .. } = self;
        let node = &mut nodes[id];
        match *note {
            Note::Apply { .. } | Note::Compact { .. } | Note::SnapshotTaken { .. } => {}
            Note::Append { index, kind, .. } => log::append(node, index, kind),
            Note::Persisted { .. } => node.votes = false,
            Note::Commit { index } => log::commit(node, index, tally),
            Note::Truncate { from } => log::truncate(node, from, tally),
            Note::Proposed { forwarded, .. } => {
                if !forwarded && cluster.leaders.len() > 1 {
                    elections::proposed(node, cluster, tally);
                }
            }
            Note::Read { request, path, .. } => {
                reads::served(id, node, request, path, asked, tally)
            }
            Note::Role { role, term, leader } => {
                if std::mem::take(&mut node.is_recovering) {
                    crashes::recovered(id, node, term, cluster, tally);
                }
                node.is_rejoining &= leader == 0;
                elections::role(id, node, role, term, cluster, tally);
            }
            Note::Vote { .. } => node.votes = true,
            Note::Recovered { commit, first_index, snapshot_index, .. } => {
                (node.commit, node.last) = (commit, first_index.saturating_sub(1));
                tally.hit_if(snapshot_index > 0, Situation::RestartFromSnapshot);
            }
            Note::TailCut { .. } => tally.hit(Situation::TornTailCut),
            Note::Conf { index, voters, outgoing, learners } => {
                let conf = membership::Conf { index, voters, outgoing, learners };
                membership::in_force(id, conf, nodes, cluster, tally);
            }
            Note::SnapshotSent { to, .. } => {
                node.sent.insert(to);
                tally.hit(Situation::SnapshotSent);
            }
            Note::SnapshotInstalled { index, .. } => snapshots::installed(node, index, tally),
            Note::Transfer { .. } => {}
            Note::TransferEnded { moved: true, .. } => tally.hit(Situation::TransferCompleted),
            Note::TransferEnded { moved: false, .. } => tally.hit(Situation::TransferFailed),
            Note::LeaseRefused { .. } => tally.hit(Situation::LeaseRefused),
        }
    }

    /// Handles the less frequent event kinds, which are kept out of the inlined fast path.
    fn seldom(&mut self, kind: &Kind) {
        let Situations { nodes, cluster, tally, asked, .. } = self;
        match kind {
            Kind::Invoke { id, op } => reads::invoked(*id, op.is_read(), asked),
            Kind::Request { node, id } => reads::asked(*node, &nodes[*node], *id, asked, tally),
            Kind::Return { outcome, .. } => {
                let remembered = matches!(**outcome, Outcome::Ok { path: ReadPath::Session, .. });
                tally.hit_if(remembered, Situation::RetryRemembered);
            }
            Kind::Drop { message, kind, why, .. } => {
                tally.hit_if(*why == DropReason::Corrupt, Situation::CorruptMessageRefused);
                tally.hit_if(*why == DropReason::Queue, Situation::MailboxFull);
                if *kind == MessageKind::Snapshot {
                    nodes[message.from].sent.remove(message.to);
                    tally.hit(Situation::SnapshotLost);
                }
            }
            Kind::Duplicate { kind, .. } => {
                tally.hit_if(*kind == MessageKind::Snapshot, Situation::SnapshotDoubled);
                tally.hit_if(*kind == MessageKind::Propose, Situation::ForwardDoubled);
            }
            Kind::Start { node, incarnation } => {
                crashes::started(*node, *incarnation, &mut nodes[*node], cluster);
            }
            Kind::Crash { node, during, lost_bytes, torn_writes, .. } => {
                let loss =
                    crashes::Loss { during: *during, bytes: *lost_bytes, torn: *torn_writes };
                crashes::crashed(*node, loss, nodes, cluster, tally);
            }
            Kind::Halt { node, reason, .. } => {
                disks::halted(*reason, tally);
                crashes::ended(*node, &mut nodes[*node], cluster);
            }
            Kind::Panic { node, .. } => crashes::ended(*node, &mut nodes[*node], cluster),
            Kind::FaultStart { name, .. } => tally.faults.begin(name),
            Kind::FaultEnd { name, .. } => tally.faults.end(name),
            Kind::Phase { name: Phase::Settle } => tally.faults.heal(),
            _ => {}
        }
    }
}
