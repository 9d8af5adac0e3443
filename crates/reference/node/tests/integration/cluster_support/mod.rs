//! A minimal host for driving a cluster by hand, with simulated disks, FIFO links and a tick-based
//! clock.
//!
//! Unless an RNG is set, node `i` has a fixed election timeout of `election_ticks + i` ticks, so
//! that scripts are predictable.

#![allow(dead_code, reason = "each test uses only part of this module")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::rc::Rc;

use raft::eraftpb::Message;
use squall_environment::{Delay, Disk, DiskOptions, KeyedRng, RngStream, SharedDisk, StreamKey};
use squall_node::{Config, RaftNode};
use squall_system::{
    BootContext, DiskError, DiskFailure, Effect, Effects, FileEffect, Input, Nanos, NodeId,
    RaftEvent, RaftStatus, Random, Reply, Request, RequestId, StartMode, System, Timer,
};

/// A node together with its disk and effect queue.
struct Host {
    disk: SharedDisk,
    effects: Effects<Box<Message>>,
    node: Option<RaftNode>,
    start: StartMode,
    incarnation: u64,
    /// The queued batches of asynchronous file effects, each with its completion token.
    submitted: VecDeque<(u64, Vec<FileEffect>)>,
}

/// A fake RNG that gives node `id` an election timeout of `election_ticks + id` ticks.
struct Fixed {
    id: NodeId,
    election_ticks: u64,
    first: Option<u64>,
}

impl Random for Fixed {
    fn next_u64(&mut self) -> u64 {
        // The first value becomes the incarnation's nonce.
        self.first.take().unwrap_or(((self.id << 32) / self.election_ticks + 1) << 32)
    }
}

/// A seeded RNG, for randomized tests.
struct Seeded(RngStream);

impl Random for Seeded {
    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }
}

struct Packet {
    message: Box<Message>,
    report: Option<u64>,
}

/// A cluster, its network, and a transcript of its effects.
pub(crate) struct TestCluster {
    pub(crate) config: Config,
    /// If set, nodes get seeded random numbers instead of fixed election timeouts.
    pub(crate) rng: Option<KeyedRng>,
    /// The partitioned links, as `(from, to)` pairs.
    pub(crate) partitioned: BTreeSet<(NodeId, NodeId)>,
    /// If true, asynchronous disk writes stay queued until the test calls `save`.
    pub(crate) disks_paused: bool,
    /// Whether the transcript includes every effect instead of only the notable ones.
    pub(crate) verbose: bool,
    /// The log of effects since a test last cleared it.
    pub(crate) transcript: String,
    /// The reply to each request.
    pub(crate) replies: BTreeMap<RequestId, Reply>,
    hosts: BTreeMap<NodeId, Host>,
    links: BTreeMap<(NodeId, NodeId), VecDeque<Packet>>,
    last_request: RequestId,
    now: Nanos,
}

impl TestCluster {
    pub(crate) fn new(config: Config) -> Self {
        TestCluster {
            config,
            rng: None,
            partitioned: BTreeSet::new(),
            disks_paused: false,
            verbose: false,
            transcript: String::new(),
            replies: BTreeMap::new(),
            hosts: BTreeMap::new(),
            links: BTreeMap::new(),
            last_request: 0,
            now: 0,
        }
    }

    /// Adds a node with an empty disk and starts it.
    pub(crate) fn add(&mut self, id: NodeId, start: StartMode) {
        let options = DiskOptions::fault_free(Delay::Fixed(0), Delay::Fixed(0), 512, 0, 0);
        let disk = SharedDisk::new(Disk::new(options, id, &KeyedRng::new(0)));
        let effects = Effects::new(Rc::new(disk.clone()));
        let submitted = VecDeque::new();
        let host = Host { disk, effects, node: None, start, incarnation: 0, submitted };
        self.hosts.insert(id, host);
        self.boot(id);
    }

    /// Starts a node on its existing disk.
    pub(crate) fn boot(&mut self, id: NodeId) {
        let host = self.hosts.get_mut(&id).expect("the node exists");
        let incarnation = host.incarnation;
        let random: Box<dyn Random> = match &self.rng {
            Some(rng) => Box::new(Seeded(rng.stream(StreamKey::Node { id, incarnation }))),
            None => Box::new(Fixed {
                id,
                election_ticks: u64::from(self.config.election_ticks),
                first: Some(id << 8 | incarnation),
            }),
        };
        host.incarnation += 1;
        let now = self.now;
        let start = host.start;
        let boot =
            BootContext { id, incarnation, now, start, has_prior_state: incarnation > 0, random };
        match RaftNode::boot(&self.config, boot, &host.effects) {
            Ok(node) => host.node = Some(node),
            Err(halt) => {
                let _ = writeln!(self.transcript, "n{id} cannot start: {}", halt.detail);
            }
        }
        self.perform(id);
    }

    /// Restarts a node with an empty disk, as if it were starting for the first time.
    pub(crate) fn wipe(&mut self, id: NodeId) {
        self.crash(id, false);
        let start = self.hosts[&id].start;
        self.add(id, start);
    }

    /// Crashes a node. If `power` is set, its disk also loses unsynced data.
    pub(crate) fn crash(&mut self, id: NodeId, power: bool) {
        let host = self.hosts.get_mut(&id).expect("the node exists");
        host.node = None;
        host.effects.clear();
        host.submitted.clear();
        if power {
            host.disk.borrow_mut().simulate_power_loss();
        }
        self.links.retain(|&(from, to), _| from != id && to != id);
    }

    /// Asks a node to stop, and fails a sync that precedes its halt. As in the simulator, the failure
    /// discards all queued effects.
    pub(crate) fn stop_and_fail_sync(&mut self, id: NodeId) {
        let host = self.hosts.get_mut(&id).expect("the node exists");
        let node = host.node.as_mut().expect("the node is running");
        node.handle(self.now, Input::Stop, &host.effects);
        let dropped = host.effects.len();
        host.effects.clear();

        let failure =
            DiskFailure { effect: "sync", path: "wal".into(), error: DiskError::Io, dropped };
        self.input(id, Input::DiskFailed(failure));
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.hosts.keys().copied().collect()
    }

    pub(crate) fn view(&self, id: NodeId) -> Option<RaftStatus> {
        self.hosts[&id].node.as_ref().map(RaftNode::raft_status)
    }

    pub(crate) fn node(&self, id: NodeId) -> Option<&RaftNode> {
        self.hosts[&id].node.as_ref()
    }

    pub(crate) fn input(&mut self, id: NodeId, input: Input<Box<Message>>) {
        let host = self.hosts.get_mut(&id).expect("the node exists");
        if let Some(node) = &mut host.node {
            node.handle(self.now, input, &host.effects);
            node.flush(self.now, &host.effects);
            self.perform(id);
        }
    }

    pub(crate) fn request(&mut self, id: NodeId, request: Request) -> RequestId {
        self.last_request += 1;
        let request_id = self.last_request;
        self.input(id, Input::Request { id: request_id, request });
        request_id
    }

    /// Executes a node's oldest pending batch of asynchronous disk writes. Returns false if there
    /// is none.
    pub(crate) fn save(&mut self, id: NodeId) -> bool {
        let host = self.hosts.get_mut(&id).expect("the node exists");
        let Some((token, effects)) = host.submitted.pop_front() else { return false };
        for effect in effects {
            host.disk.borrow_mut().perform(&effect).expect("the disk has no faults");
        }
        self.input(id, Input::Completed { token, failure: None });
        true
    }

    /// Ticks every running node once.
    pub(crate) fn tick(&mut self) {
        self.now += self.config.tick;
        for id in self.ids() {
            self.input(id, Input::Timer(Timer("tick")));
        }
    }

    /// Delivers messages until none are in flight or `max` have been delivered.
    pub(crate) fn deliver(&mut self, max: u64) {
        for delivered in 0..max {
            let Some(link) = self.links.keys().next().copied() else { return };
            self.deliver_one(link);
            assert!(delivered < 10_000, "the nodes never stop sending messages");
        }
    }

    /// Returns the links that have messages in flight.
    pub(crate) fn busy_links(&self) -> Vec<(NodeId, NodeId)> {
        self.links.keys().copied().collect()
    }

    /// Delivers the oldest message on a link, or drops it if the link is partitioned or the
    /// recipient is down.
    pub(crate) fn deliver_one(&mut self, link: (NodeId, NodeId)) {
        let (from, to) = link;
        let arrives = !self.partitioned.contains(&link) && self.hosts[&to].node.is_some();
        let Some(packet) = self.take(link) else { return };
        if arrives {
            let contradicted =
                self.node(to).and_then(|node| node.contradicted_index(&packet.message));
            assert_eq!(contradicted, None, "{:?}", packet.message);
            self.input(to, Input::Message { from, message: packet.message });
        }
        self.report(from, to, packet.report, arrives);
    }

    /// Drops the oldest message on a link.
    pub(crate) fn drop_one(&mut self, link: (NodeId, NodeId)) {
        if let Some(packet) = self.take(link) {
            self.report(link.0, link.1, packet.report, false);
        }
    }

    /// Duplicates the oldest message on a link, queuing the copy last.
    pub(crate) fn duplicate_one(&mut self, link: (NodeId, NodeId)) {
        if let Some(queue) = self.links.get_mut(&link) {
            let message = queue.front().expect("the link has a message").message.clone();
            queue.push_back(Packet { message, report: None });
        }
    }

    fn take(&mut self, link: (NodeId, NodeId)) -> Option<Packet> {
        let queue = self.links.get_mut(&link)?;
        let packet = queue.pop_front();
        if queue.is_empty() {
            self.links.remove(&link);
        }
        packet
    }

    fn report(&mut self, from: NodeId, to: NodeId, token: Option<u64>, delivered: bool) {
        if let Some(token) = token {
            self.input(from, Input::Delivery { to, token, delivered });
        }
    }

    fn perform(&mut self, id: NodeId) {
        loop {
            let host = self.hosts.get_mut(&id).expect("the node exists");
            let Some(effect) = host.effects.pop() else { break };
            describe(&mut self.transcript, id, &effect, self.verbose);
            if effect.is_disk_effect() {
                // Earlier submissions must execute first, except for background ones. The node is
                // told of their completion later.
                let mut before = host.submitted.iter_mut();
                let before = before
                    .by_ref()
                    .filter(|(token, _)| token & squall_node::BACKGROUND_TOKEN_BIT == 0);
                let before: Vec<_> = before.flat_map(|(_, all)| all.drain(..)).collect();
                let waits = self.disks_paused && self.rng.is_none() && !before.is_empty();
                assert!(!waits, "the script makes the node block on a paused disk");
                for submitted in before {
                    host.disk.borrow_mut().perform(&submitted).expect("the disk has no faults");
                }
                host.disk.borrow_mut().perform(&effect).expect("the disk has no faults");
                continue;
            }
            match effect {
                Effect::Send { to, mut message, report } if self.hosts.contains_key(&to) => {
                    self.node(id).inspect(|node| node.attach_preceding_entry(&mut message));
                    let queue = self.links.entry((id, to)).or_default();
                    queue.push_back(Packet { message, report });
                }
                Effect::Submit { token, effects } => {
                    let host = self.hosts.get_mut(&id).expect("the node exists");
                    host.submitted.push_back((token, effects));
                }
                Effect::Reply { request, reply } => {
                    let before = self.replies.insert(request, reply);
                    assert!(before.is_none(), "request {request} got two replies");
                }
                Effect::Halt(_) => {
                    let host = self.hosts.get_mut(&id).expect("the node exists");
                    host.node = None;
                    host.effects.clear();
                }
                _ => {}
            }
        }
        while !self.disks_paused && self.save(id) {}
    }
}

/// Appends a line that describes `effect` to the transcript. Routine effects are skipped unless
/// `all` is set.
fn describe(transcript: &mut String, id: NodeId, effect: &Effect<Box<Message>>, all: bool) {
    let line = match effect {
        Effect::Reply { request, reply } => format!("r{request} {}", reply_text(reply)),
        Effect::Halt(halt) => format!("halts: {}, {}", halt.reason.name(), halt.detail),
        Effect::RaftEvent(event) => match event_text(event, all) {
            Some(text) => text,
            None => return,
        },
        Effect::Send { to, message, .. } if all => {
            let summary = RaftNode::summary(message);
            format!("send n{to} {} t{}", summary.kind.name(), message.term)
        }
        Effect::Submit { effects, .. } if all => {
            format!("submits {}", effects.iter().map(Effect::name).collect::<Vec<_>>().join(", "))
        }
        effect if all && effect.is_disk_effect() => effect.name().to_owned(),
        _ => return,
    };
    let _ = writeln!(transcript, "n{id} {line}");
}

fn event_text(event: &RaftEvent, all: bool) -> Option<String> {
    Some(match *event {
        RaftEvent::Role { role, term, leader: 0 } => format!("{} t{term}", role.name()),
        RaftEvent::Role { role, term, leader } => format!("{} t{term} of n{leader}", role.name()),
        RaftEvent::Recovered { term, vote, commit, first_index, snapshot_index, .. } => format!(
            "recovered t{} vote={vote} commit={commit} first={first_index} \
             snapshot={snapshot_index}",
            term?
        ),
        RaftEvent::TornTail { bytes } => format!("cut {bytes} bytes"),
        RaftEvent::Truncate { from } => format!("truncates from {from}"),
        RaftEvent::Conf { index, voters, outgoing, learners } => {
            let index = index.expect("the built-in node knows the index");
            let mut text = format!("conf@{index} {voters}");
            if !outgoing.is_empty() {
                let _ = write!(text, " leaving {outgoing}");
            }
            if !learners.is_empty() {
                let _ = write!(text, " learners {learners}");
            }
            text
        }
        RaftEvent::SnapshotTaken { index, .. } => format!("snapshot {index}"),
        RaftEvent::SnapshotSent { to, index } => format!("sends snapshot {index} to n{to}"),
        RaftEvent::SnapshotInstalled { index, .. } => format!("installs snapshot {index}"),
        RaftEvent::Compact { first_index } => format!("log begins at {first_index}"),
        RaftEvent::Transfer { to } => format!("transfers to n{to}"),
        RaftEvent::Proposed { request, forwarded: true } => format!("forwards r{request}"),
        _ if !all => return None,
        RaftEvent::Append { index, term, kind, .. } => {
            format!("entry {index} t{term} {}", kind.name())
        }
        RaftEvent::Vote { term, candidate } => format!("vote t{term} n{candidate}"),
        RaftEvent::Persisted { last_index, commit, .. } => {
            format!("persisted last={last_index} commit={commit}")
        }
        RaftEvent::Commit { index } => format!("commit {index}"),
        RaftEvent::Apply { index, .. } => format!("apply {index}"),
        RaftEvent::Read { request, index, .. } => format!("read r{request} @{index}"),
        RaftEvent::Proposed { request, .. } => format!("proposes r{request}"),
        RaftEvent::TransferEnded { to, moved } => format!("transfer to n{to} moved={moved}"),
        RaftEvent::LeaseRefused { request } => format!("no lease for r{request}"),
    })
}

fn reply_text(reply: &Reply) -> String {
    use squall_system::{Output, Refusal, Response};
    match reply {
        Reply::Ok { response, index, path } => {
            let content = match response {
                Response::Output(Output::Done) => "done".to_owned(),
                Response::Output(Output::Swapped(swapped)) => format!("swapped={swapped}"),
                Response::Output(Output::Value(None)) => "absent".to_owned(),
                Response::Output(Output::Value(Some(value))) => {
                    String::from_utf8_lossy(value).into_owned()
                }
                Response::Session(session) => format!("session={session}"),
                Response::Changed => "changed".to_owned(),
            };
            format!("ok {content} @{index} by {}", path.name())
        }
        Reply::Failed(Refusal::NotLeader { hint }) => format!("failed not-leader hint=n{hint}"),
        Reply::Failed(refusal) => format!("failed {}", refusal.name()),
        Reply::Unknown(why) => format!("unknown: {why}"),
    }
}
