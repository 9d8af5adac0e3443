//! The server processes of a run: starting and killing them, querying their status, and replacing a
//! member that lost its disk.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use squall_environment::KeyedRng;
use squall_environment::partition::DirectedLink;
use squall_scenario::Scenario;
use squall_simulator::ClusterMembers;
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, DiskFault, HaltReason, NodeId, NodeSet, Op, Output,
    RaftEventKinds, ReadMode, Value,
};
use squall_trace::{CrashKind, Event, EventKind, FaultId, Violation};

use crate::api::{ApiClient, ApiOutcome};
use crate::binary::ServerBinary;
use crate::links::LinkTable;
use crate::process::{ProcessState, ServerProcess};
use crate::proxy::{ProxyRoute, ProxySet};
use crate::recorder::EventRecorder;

/// Timeout for a status request or probe.
const STATUS_TIMEOUT: Duration = Duration::from_millis(250);

/// The key for test writes that check whether replication works. No workload client uses it.
const PROBE_KEY: &str = "squall-probe";

/// The timeout for each membership change that is made to replace a member that lost its disk.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

const FIRST_PORT: u16 = 10_000;

const END_PORT: u16 = 30_000;

/// All server processes of a run, including spares that have not been started.
#[derive(Debug)]
pub(crate) struct ServerCluster {
    pub(crate) processes: Vec<ServerProcess>,
    /// The proxy address for each directed link.
    proxy_addresses: BTreeMap<DirectedLink, SocketAddr>,
    program: ServerBinary,
    initial_members: u64,
    /// The current voters, inferred from the membership changes that were accepted. Used for
    /// servers that do not report their membership.
    assumed_voters: NodeSet,
    /// The member that lost its data directory and is waiting to be replaced, if any.
    wipe: Option<Wipe>,
    api: ApiClient,
    recorder: Arc<EventRecorder>,
    /// Violations for processes that exited unexpectedly.
    pub(crate) findings: Vec<Violation>,
}

impl ServerCluster {
    /// Allocates ports and starts the proxies, but does not start any process.
    ///
    /// # Errors
    ///
    /// Fails if no ports are available or the proxies cannot be started.
    pub(crate) fn new(
        scenario: &Scenario,
        program: ServerBinary,
        dir: &Path,
        links: &Arc<LinkTable>,
        recorder: &Arc<EventRecorder>,
        rng: KeyedRng,
    ) -> io::Result<(Self, ProxySet)> {
        let mut ports = Ports::new();
        let initial_members = scenario.cluster.nodes;
        let count = initial_members + scenario.cluster.learners + scenario.cluster.spares;
        let mut processes = Vec::new();
        for id in 1..=count {
            let local = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let (http, peer) = (local(ports.free()?), local(ports.free()?));
            let mut process = ServerProcess::new(id, http, peer, dir.join(format!("n{id}")));
            process.has_tls = program.credentials.is_some();
            processes.push(process);
        }
        let mut routes = Vec::new();
        let mut proxy_addresses = BTreeMap::new();
        for from in 1..=count {
            for to in (1..=count).filter(|to| *to != from) {
                let listener = ports.listener()?;
                proxy_addresses.insert((from, to), listener.local_addr()?);
                let target = processes[to as usize - 1].peer;
                routes.push(ProxyRoute { link: (from, to), listener, target });
            }
        }
        let proxies = ProxySet::start(routes, Arc::clone(links), rng)?;
        let cluster = ServerCluster {
            processes,
            proxy_addresses,
            wipe: None,
            api: program.api(),
            program,
            initial_members,
            assumed_voters: NodeSet::first_n(initial_members),
            recorder: Arc::clone(recorder),
            findings: Vec::new(),
        };
        Ok((cluster, proxies))
    }

    /// Returns the client URL of each process, starting with `n1`.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.processes.iter().map(ServerProcess::url).collect()
    }

    /// Returns the URL on which a node listens for peers.
    pub(crate) fn address(&self, id: NodeId) -> String {
        format!("http://{}", self.processes[id as usize - 1].peer)
    }

    /// Starts a process unless it is already running.
    ///
    /// # Errors
    ///
    /// Fails if the process cannot be spawned.
    pub(crate) fn start(&mut self, id: NodeId) -> io::Result<()> {
        if self.process(id).is_up() {
            return Ok(());
        }
        let command = self.command(id);
        let process = self.process(id);
        let incarnation = process.incarnation;
        process.start(command)?;
        self.recorder.record(
            Event::NO_CAUSE,
            EventKind::Start { node: id, incarnation, reports: RaftEventKinds::NONE },
        );
        Ok(())
    }

    fn command(&self, id: NodeId) -> Command {
        // A joining node lists itself last in `--cluster`, as in etcd's raftexample.
        let joins = id > self.initial_members;
        let cluster: Vec<String> =
            (1..=self.initial_members.max(id)).map(|id| self.address(id)).collect();
        let links = self.proxy_addresses.iter().filter(|((from, _), _)| *from == id);
        let peers: Vec<String> =
            links.map(|((_, to), address)| format!("{to}=http://{address}")).collect();
        self.program.command(&self.processes[id as usize - 1], &cluster, &peers, joins)
    }

    /// Kills a process, if it is running, and records the crash.
    pub(crate) fn kill(&mut self, id: NodeId, fault: FaultId) {
        let process = self.process(id);
        if !process.is_up() {
            return;
        }
        process.kill();
        let how = CrashKind::Kill;
        let kind =
            EventKind::Crash { node: id, how, fault, during: None, lost_bytes: 0, torn_writes: 0 };
        self.recorder.record(Event::NO_CAUSE, kind);
    }

    /// Checks for processes that have exited, and records a violation for each unexpected exit.
    ///
    /// A node may exit successfully after being removed or asked to stop. A node that lost its disk
    /// must exit with code 1. Any other exit is unexpected.
    pub(crate) fn reap(&mut self) {
        for process in &mut self.processes {
            let Some(status) = process.exited() else { continue };
            let node = process.id;
            // A wiped node exits with 1 when it is rejected, and with 2 if it is restarted after that.
            let is_wiped = self.wipe.is_some_and(|wipe| wipe.node == node);
            if is_wiped && matches!(status.code(), Some(1 | 2)) {
                process.state = ProcessState::Rejected;
            }
            let (reason, detail) = match process.state {
                ProcessState::Removed => (HaltReason::Removed, "left the cluster".to_owned()),
                ProcessState::Down => (HaltReason::Stopped, "stopped on request".to_owned()),
                _ => (HaltReason::Inconsistent, format!("{status}: {}", process.log_tail())),
            };
            let kind = EventKind::Halt { node, reason, detail: detail.into_boxed_str() };
            let event = self.recorder.record(Event::NO_CAUSE, kind);
            if process.state == ProcessState::Failed {
                self.findings.push(exit_violation(node, event, status, &process.log_tail()));
            }
        }
    }

    /// Returns the processes that are running, not paused and not shutting down.
    pub(crate) fn running_nodes(&self) -> NodeSet {
        self.select(|process| process.is_up() && process.paused_by == 0 && !process.is_stopping)
    }

    /// Returns the IDs of the processes that satisfy `filter`.
    pub(crate) fn select(&self, filter: impl Fn(&ServerProcess) -> bool) -> NodeSet {
        self.processes.iter().filter(|process| filter(process)).map(|process| process.id).collect()
    }

    /// Returns the nodes that exited after being removed from the cluster but have since been added
    /// back.
    pub(crate) fn readded(&self) -> NodeSet {
        let removed = self.select(|process| process.state == ProcessState::Removed);
        let roster = if removed.is_empty() { None } else { self.roster() };
        roster.map_or(NodeSet::EMPTY, |r| removed.intersection(r.voters.union(r.learners)))
    }

    /// Returns the current leader, if one is known; see [`Cluster::roster`].
    pub(crate) fn leader(&self) -> Option<NodeId> {
        Some(self.roster()?.leader).filter(|&id| id != 0)
    }

    /// Returns the cluster's membership, as reported by the leader with the highest term. If there
    /// is no leader, uses the most up-to-date node. If the servers do not report their status, the
    /// leader is a guess.
    pub(crate) fn roster(&self) -> Option<ClusterMembers> {
        if !self.program.reports_status() {
            let up: Vec<NodeId> =
                self.assumed_voters.intersection(self.running_nodes()).iter().collect();
            let turn = (self.recorder.now() / 100_000_000) as usize;
            return Some(ClusterMembers {
                voters: self.assumed_voters,
                learners: NodeSet::EMPTY,
                non_members: self.usable().difference(self.assumed_voters),
                leader: up.get(turn % up.len().max(1)).copied().unwrap_or(0),
            });
        }
        let statuses =
            self.running_nodes().iter().filter_map(|id| self.status(id)).collect::<Vec<_>>();
        let best = statuses
            .into_iter()
            .max_by_key(|status| (status.is_leader, status.term, status.applied))?;
        Some(ClusterMembers {
            voters: best.voters,
            learners: best.learners,
            non_members: self.usable().difference(best.voters.union(best.learners)),
            leader: if best.is_leader { best.id } else { 0 },
        })
    }

    /// Returns the nodes that can still be used, meaning that they have not exited with an error or
    /// been rejected after losing their disk.
    fn usable(&self) -> NodeSet {
        self.select(|process| {
            !matches!(process.state, ProcessState::Failed | ProcessState::Rejected)
        })
    }

    /// Returns `true` if the cluster has a leader. For servers that do not report their role,
    /// checks instead that a test write is replicated.
    pub(crate) fn has_leader(&self) -> bool {
        match self.program.reports_status() {
            true => self.leader().is_some(),
            false => self.probe_replication().is_none(),
        }
    }

    /// Returns whether the servers report their role, membership and applied index.
    pub(crate) fn reports_status(&self) -> bool {
        self.program.reports_status()
    }

    /// Checks replication by writing a new value through one member and reading it back from every
    /// member. Returns `None` if a majority returns the value, or a description of the problem
    /// otherwise.
    pub(crate) fn probe_replication(&self) -> Option<String> {
        let members = self.assumed_voters.intersection(self.running_nodes());
        let Some(writer) = members.iter().next() else {
            return Some("no member is running".into());
        };
        let url = |id: NodeId| self.processes[id as usize - 1].url();
        let value = Value::from(self.recorder.now().to_string());
        let put = Op::Put { key: PROBE_KEY.into(), value: value.clone() };
        self.api.execute(&url(writer), &put, ReadMode::Local, None, STATUS_TIMEOUT);
        let get = Op::Get { key: PROBE_KEY.into() };
        let reads = |id: &NodeId| match self.api.execute(
            &url(*id),
            &get,
            ReadMode::Local,
            None,
            STATUS_TIMEOUT,
        ) {
            ApiOutcome::Succeeded(done) => done.output == Output::Value(Some(value.clone())),
            _ => false,
        };
        std::thread::sleep(STATUS_TIMEOUT);
        let readers: NodeSet = members.iter().filter(reads).collect();
        let others = self.assumed_voters.difference(readers);
        let message =
            || format!("the voters {others} did not return the value written through n{writer}");
        (!self.assumed_voters.has_majority_in(readers)).then(message)
    }

    /// Applies an accepted membership change to the locally tracked set of voters.
    pub(crate) fn record_change(&mut self, admin: &AdminRequest) {
        let AdminRequest::Reconfigure { changes, .. } = admin else { return };
        for change in changes {
            match change {
                ConfChange::AddVoter(id) => self.assumed_voters.insert(*id),
                ConfChange::AddLearner(id) | ConfChange::Remove(id) => {
                    self.assumed_voters.remove(*id)
                }
            }
        }
    }

    /// Fetches a process's status, or returns `None` if it does not respond.
    pub(crate) fn status(&self, id: NodeId) -> Option<ServerStatus> {
        let url = self.processes[id as usize - 1].url();
        ServerStatus::parse(id, &self.api.get_json(&url, "/v1/status", STATUS_TIMEOUT)?)
    }

    /// Returns the last lines of each process's log, for error messages.
    pub(crate) fn log_tail(&self) -> String {
        let message = self.processes.iter().map(|process| (process.id, process.log_tail()));
        let message = message.filter(|(_, message)| !message.is_empty());
        message.map(|(id, message)| format!("\n  n{id}: {message}")).collect()
    }

    pub(crate) fn process(&mut self, id: NodeId) -> &mut ServerProcess {
        &mut self.processes[id as usize - 1]
    }

    /// Plans to delete the data directory of `node`, or returns `None` if the cluster could not
    /// tolerate that. All of the following must hold:
    ///
    /// * `node` is a voter.
    /// * No other wiped node is awaiting replacement.
    /// * Two other voters know the ID of its data directory.
    /// * A spare node is available.
    pub(crate) fn plan_wipe(&self, node: NodeId) -> Option<Wipe> {
        if self.wipe.is_some() || !self.reports_status() {
            return None;
        }
        let voters = self.roster()?.voters;
        let knows =
            |id: &NodeId| *id != node && self.status(*id).is_some_and(|status| status.knows_disks);
        let witnesses = voters.intersection(self.running_nodes()).iter().filter(knows).count();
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

    /// Describes the remaining step in replacing a member that lost its disk, or returns `None` if
    /// no replacement is pending.
    pub(crate) fn pending_wipe(&self) -> Option<String> {
        let Wipe { node, successor } = self.wipe?;
        Some(match self.processes[node as usize - 1].state {
            ProcessState::Rejected => {
                format!("n{successor} has not yet replaced n{node}, which lost its disk")
            }
            _ => format!("n{node} lost its disk but was not rejected by its peers"),
        })
    }

    /// Performs the next step in replacing a member that lost its disk. A failed step is retried on
    /// the next call.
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
            if self.status(successor).is_some_and(|status| status.voters.contains(successor)) {
                self.wipe = None;
            }
            return;
        };
        let admin =
            AdminRequest::Reconfigure { changes: vec![change], transition: ConfTransition::Auto };
        let leader = self.process(roster.leader).url();
        self.api.change(&leader, &admin, |id| self.address(id), CHANGE_TIMEOUT);
    }
}

/// Creates the violation for a process that exited unexpectedly. `event` is the sequence number of
/// the exit event.
fn exit_violation(
    node: NodeId,
    event: u64,
    status: std::process::ExitStatus,
    log_tail: &str,
) -> Violation {
    let signature = if status.code() == Some(101) { "sut/panic" } else { crate::EXIT };
    let message = format!("n{node} exited unexpectedly ({status}): {log_tail}");
    crate::violation(signature, message).with_events(&[(node, event)])
}

/// A server's response to `/v1/status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServerStatus {
    pub(crate) id: NodeId,
    pub(crate) is_leader: bool,
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    /// The digest of the state at index `applied`.
    pub(crate) digest: u64,
    pub(crate) voters: NodeSet,
    pub(crate) learners: NodeSet,
    /// Whether the server knows the ID of every member's data directory, and can therefore detect a
    /// wiped disk.
    pub(crate) knows_disks: bool,
}

impl ServerStatus {
    fn parse(id: NodeId, status: &serde_json::Value) -> Option<ServerStatus> {
        let members = status["members"].as_array()?;
        let with_vote = |vote| -> NodeSet {
            let matching = members.iter().filter(|member| member["voter"].as_bool() == Some(vote));
            matching.filter_map(|member| member["id"].as_u64()).collect()
        };
        Some(ServerStatus {
            id,
            is_leader: status["role"].as_str()? == "leader",
            term: status["term"].as_u64()?,
            commit: status["commit"].as_u64()?,
            applied: status["applied"].as_u64()?,
            digest: u64::from_str_radix(status["digest"].as_str()?, 16).ok()?,
            voters: with_vote(true),
            learners: with_vote(false),
            knows_disks: members.iter().all(|member| member["disk"].is_string()),
        })
    }
}

/// A member that lost its disk and is waiting to be replaced.
///
/// The process restarts with its usual command line and an empty directory. It must detect the data
/// loss and exit before it is replaced with a spare node. If the cluster wrongly accepts it
/// instead, the replacement never happens and the run fails to converge.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wipe {
    node: NodeId,
    /// The spare node that will replace the member that lost its disk.
    successor: NodeId,
}

/// An allocator of free TCP ports on the loopback address.
#[derive(Debug)]
pub(crate) struct Ports {
    next: u16,
    attempts_left: u16,
}

impl Ports {
    /// Creates an allocator whose first port is derived from the process ID, so that concurrent
    /// runs rarely collide.
    pub(crate) fn new() -> Self {
        let span = u32::from(END_PORT - FIRST_PORT);
        let start = std::process::id().wrapping_mul(2_654_435_761) % span;
        Ports { next: FIRST_PORT + start as u16, attempts_left: END_PORT - FIRST_PORT }
    }

    /// Binds a listener to the next free port.
    ///
    /// # Errors
    ///
    /// Fails if no port is free, or if binding fails for another reason.
    pub(crate) fn listener(&mut self) -> io::Result<TcpListener> {
        loop {
            let port = self.next;
            self.next = if port + 1 == END_PORT { FIRST_PORT } else { port + 1 };
            match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
                Err(error) if error.kind() != io::ErrorKind::AddrInUse => return Err(error),
                Err(error) if self.attempts_left == 0 => return Err(error),
                Err(_) => self.attempts_left -= 1,
                Ok(listener) => return Ok(listener),
            }
        }
    }

    /// Returns a port that is currently free, without keeping it bound.
    ///
    /// # Errors
    ///
    /// Fails if no port is free, or if binding fails for another reason.
    pub(crate) fn free(&mut self) -> io::Result<u16> {
        Ok(self.listener()?.local_addr()?.port())
    }
}
