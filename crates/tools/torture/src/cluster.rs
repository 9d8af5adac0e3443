//! The server processes of a run: starting and killing them, querying their status, and replacing a
//! member that lost its disk.

mod view;
mod wipe;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use squall_history::Violation;
use squall_scenario::Scenario;
use squall_sim::Chance;
use squall_sim::partition::Pair;
use squall_system::{Admin, ConfChange, HaltReason, NodeId, NodeSet, Op, Output, ReadMode, Value};
use squall_testbed::Roster;
use squall_trace::{CrashKind, Event, FaultId, Kind};

use crate::api::{Answer, Api};
use crate::links::Links;
use crate::ports::Ports;
use crate::process::{Life, Process};
use crate::program::Program;
use crate::proxy::{Proxies, Route};
use crate::recorder::Recorder;
pub(crate) use view::View;
use wipe::Wipe;

/// Timeout for a status request or probe.
const ASK: Duration = Duration::from_millis(250);

/// The key used for probes, which no workload client uses.
const PROBE: &str = "squall-probe";

/// All server processes of a run, including spares that have not been started.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) processes: Vec<Process>,
    /// The proxy address for each directed link.
    dialed: BTreeMap<Pair, SocketAddr>,
    program: Program,
    founders: u64,
    /// The voters according to the accepted membership changes, for servers that do not report
    /// their membership.
    assumed: NodeSet,
    /// The member that lost its disk, until it has been replaced.
    wipe: Option<Wipe>,
    api: Api,
    recorder: Arc<Recorder>,
    /// Violations for processes that exited unexpectedly.
    pub(crate) findings: Vec<Violation>,
}

impl Cluster {
    /// Allocates ports and starts the proxies, but does not start any process.
    ///
    /// # Errors
    ///
    /// Fails if no ports are available or the proxies cannot be started.
    pub(crate) fn new(
        scenario: &Scenario,
        program: Program,
        place: &Path,
        links: &Arc<Links>,
        recorder: &Arc<Recorder>,
        chance: Chance,
    ) -> io::Result<(Self, Proxies)> {
        let mut ports = Ports::new();
        let founders = scenario.cluster.nodes;
        let count = founders + scenario.cluster.learners + scenario.cluster.spares;
        let mut processes = Vec::new();
        for id in 1..=count {
            let local = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let (http, peer) = (local(ports.free()?), local(ports.free()?));
            let mut process = Process::new(id, http, peer, place.join(format!("n{id}")));
            process.has_tls = program.credentials.is_some();
            processes.push(process);
        }
        let mut routes = Vec::new();
        let mut dialed = BTreeMap::new();
        for from in 1..=count {
            for to in (1..=count).filter(|to| *to != from) {
                let listener = ports.listener()?;
                dialed.insert((from, to), listener.local_addr()?);
                let target = processes[to as usize - 1].peer;
                routes.push(Route { link: (from, to), listener, target });
            }
        }
        let proxies = Proxies::start(routes, Arc::clone(links), chance)?;
        let cluster = Cluster {
            processes,
            dialed,
            wipe: None,
            api: program.api(),
            program,
            founders,
            assumed: NodeSet::first(founders),
            recorder: Arc::clone(recorder),
            findings: Vec::new(),
        };
        Ok((cluster, proxies))
    }

    /// Returns the client URL of each process, starting with `n1`.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.processes.iter().map(Process::url).collect()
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
        self.recorder.record(Event::NO_CAUSE, Kind::Start { node: id, incarnation });
        Ok(())
    }

    fn command(&self, id: NodeId) -> Command {
        // A joining node lists itself last in `--cluster`, as in etcd's raftexample.
        let joins = id > self.founders;
        let cluster: Vec<String> = (1..=self.founders.max(id)).map(|id| self.address(id)).collect();
        let links = self.dialed.iter().filter(|((from, _), _)| *from == id);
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
            Kind::Crash { node: id, how, fault, during: None, lost_bytes: 0, torn_writes: 0 };
        self.recorder.record(Event::NO_CAUSE, kind);
    }

    /// Records the processes that have exited.
    ///
    /// A node may exit successfully when it has been removed or asked to stop, and must exit with
    /// code 1 after losing its disk. Any other exit is a violation.
    pub(crate) fn reap(&mut self) {
        for process in &mut self.processes {
            let Some(status) = process.exited() else { continue };
            let node = process.id;
            if self.wipe.is_some_and(|wipe| wipe.node == node) && status.code() == Some(1) {
                process.life = Life::Refused;
            }
            let (reason, detail) = match process.life {
                Life::Left => (HaltReason::Removed, "left the cluster".to_owned()),
                Life::Down => (HaltReason::Stopped, "stopped on request".to_owned()),
                _ => (HaltReason::Inconsistent, format!("{status}: {}", process.last_words())),
            };
            let kind = Kind::Halt { node, reason, detail: detail.into_boxed_str() };
            let event = self.recorder.record(Event::NO_CAUSE, kind);
            if process.life == Life::Failed {
                self.findings.push(ended(node, event, status, &process.last_words()));
            }
        }
    }

    /// Returns the processes that are running, not paused and not shutting down.
    pub(crate) fn up(&self) -> NodeSet {
        let is_awake =
            |process: &&Process| process.is_up() && process.paused == 0 && !process.is_asked;
        let awake = self.processes.iter().filter(is_awake);
        awake.map(|process| process.id).collect()
    }

    /// Returns the membership according to the leader with the highest term or, without a leader,
    /// the most up-to-date node. For servers that do not report their status, guesses the leader.
    pub(crate) fn roster(&self) -> Option<Roster> {
        if !self.program.reports_itself() {
            let up: Vec<NodeId> = self.assumed.intersection(self.up()).iter().collect();
            let turn = (self.recorder.now() / 100_000_000) as usize;
            return Some(Roster {
                voters: self.assumed,
                learners: NodeSet::EMPTY,
                outsiders: self.able().difference(self.assumed),
                leader: up.get(turn % up.len().max(1)).copied().unwrap_or(0),
            });
        }
        let views = self.up().iter().filter_map(|id| self.view(id)).collect::<Vec<_>>();
        let best = views.into_iter().max_by_key(|view| (view.leads, view.term, view.applied))?;
        Some(Roster {
            voters: best.voters,
            learners: best.learners,
            outsiders: self.able().difference(best.voters.union(best.learners)),
            leader: if best.leads { best.id } else { 0 },
        })
    }

    /// Returns the processes that have not failed or been rejected.
    fn able(&self) -> NodeSet {
        let able = self
            .processes
            .iter()
            .filter(|process| !matches!(process.life, Life::Failed | Life::Refused));
        able.map(|process| process.id).collect()
    }

    /// Returns whether the cluster has a leader or, for servers that do not report one, replicates
    /// a probe write.
    pub(crate) fn has_leader(&self) -> bool {
        match self.program.reports_itself() {
            true => self.roster().is_some_and(|roster| roster.leader != 0),
            false => self.echo().is_none(),
        }
    }

    /// Returns whether the servers report their role, membership and applied index.
    pub(crate) fn reports_itself(&self) -> bool {
        self.program.reports_itself()
    }

    /// Writes a fresh value through one member and reads it back from all of them. Returns a
    /// description of the problem unless a majority returns the value.
    pub(crate) fn echo(&self) -> Option<String> {
        let members = self.assumed.intersection(self.up());
        let Some(writer) = members.iter().next() else {
            return Some("no member is running".into());
        };
        let url = |id: NodeId| self.processes[id as usize - 1].url();
        let value = Value::from(self.recorder.now().to_string());
        let put = Op::Put { key: PROBE.into(), value: value.clone() };
        self.api.operate(&url(writer), &put, ReadMode::Local, None, ASK);
        let get = Op::Get { key: PROBE.into() };
        let reads =
            |id: &NodeId| match self.api.operate(&url(*id), &get, ReadMode::Local, None, ASK) {
                Answer::Done(done) => done.output == Output::Value(Some(value.clone())),
                _ => false,
            };
        std::thread::sleep(ASK);
        let readers: NodeSet = members.iter().filter(reads).collect();
        let others = self.assumed.difference(readers);
        let words = || format!("{others} did not return the value written through n{writer}");
        (!self.assumed.has_majority_in(readers)).then(words)
    }

    /// Updates the assumed membership after a change was accepted.
    pub(crate) fn note_change(&mut self, admin: &Admin) {
        let Admin::Reconfigure { changes, .. } = admin else { return };
        for change in changes {
            match change {
                ConfChange::AddVoter(id) => self.assumed.insert(*id),
                ConfChange::AddLearner(id) | ConfChange::Remove(id) => self.assumed.remove(*id),
            }
        }
    }

    /// Fetches a process's status, or returns `None` if it does not respond.
    pub(crate) fn view(&self, id: NodeId) -> Option<View> {
        let url = self.processes[id as usize - 1].url();
        View::of(id, &self.api.document(&url, "/v1/status", ASK)?)
    }

    /// Returns the last lines of each process's log, for error messages.
    pub(crate) fn last_words(&self) -> String {
        let words = self.processes.iter().map(|process| (process.id, process.last_words()));
        let words = words.filter(|(_, words)| !words.is_empty());
        words.map(|(id, words)| format!("\n  n{id}: {words}")).collect()
    }

    pub(crate) fn process(&mut self, id: NodeId) -> &mut Process {
        &mut self.processes[id as usize - 1]
    }
}

/// Creates the violation for an unexpected exit, which was recorded as `event`.
fn ended(node: NodeId, event: u64, status: std::process::ExitStatus, words: &str) -> Violation {
    let signature = if status.code() == Some(101) { "sut/panic" } else { crate::EXIT };
    let message = format!("n{node} exited unexpectedly ({status}): {words}");
    crate::violation(signature, message).with_events(&[(node, event)])
}
