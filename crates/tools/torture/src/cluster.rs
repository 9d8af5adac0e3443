//! All processes, the links between them, and what they report of the leader.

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

/// How long a process may take to report its status.
const ASK: Duration = Duration::from_millis(250);

/// A key that no client uses.
const PROBE: &str = "squall-probe";

/// The processes of a run.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) processes: Vec<Process>,
    /// Where one process dials another one.
    dialed: BTreeMap<Pair, SocketAddr>,
    program: Program,
    founders: u64,
    /// The members, as far as changes were accepted; for programs that do not report them.
    assumed: NodeSet,
    /// The member that has lost its disk, until it is replaced.
    wipe: Option<Wipe>,
    api: Api,
    recorder: Arc<Recorder>,
    /// Processes that ended without being asked to.
    pub(crate) findings: Vec<Violation>,
}

impl Cluster {
    /// Processes that are not started yet, and the proxies in front of them.
    ///
    /// # Errors
    ///
    /// If there are no ports, or the proxies cannot be started.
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

    /// Where clients find each process; `n1` first.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.processes.iter().map(Process::url).collect()
    }

    /// The address of a member.
    pub(crate) fn address(&self, id: NodeId) -> String {
        format!("http://{}", self.processes[id as usize - 1].peer)
    }

    /// Starts a process, if it is not up.
    ///
    /// # Errors
    ///
    /// If it cannot be started.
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
        // A node that joins names itself last, as in etcd's raftexample.
        let joins = id > self.founders;
        let cluster: Vec<String> = (1..=self.founders.max(id)).map(|id| self.address(id)).collect();
        let links = self.dialed.iter().filter(|((from, _), _)| *from == id);
        let peers: Vec<String> =
            links.map(|((_, to), address)| format!("{to}=http://{address}")).collect();
        self.program.command(&self.processes[id as usize - 1], &cluster, &peers, joins)
    }

    /// Kills a process.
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

    /// Notices which processes have ended. A node may leave in good order when it is no member any more or was
    /// asked to, and must end if it has lost its disk; any other end is a finding.
    pub(crate) fn reap(&mut self) {
        for process in &mut self.processes {
            let Some(status) = process.exited() else { continue };
            let node = process.id;
            if self.wipe.is_some_and(|wipe| wipe.node == node) && status.code() == Some(1) {
                process.life = Life::Refused;
            }
            let (reason, detail) = match process.life {
                Life::Left => (HaltReason::Removed, "it left".to_owned()),
                Life::Down => (HaltReason::Stopped, "asked to stop".to_owned()),
                _ => (HaltReason::Inconsistent, format!("{status}: {}", process.last_words())),
            };
            let kind = Kind::Halt { node, reason, detail: detail.into_boxed_str() };
            let event = self.recorder.record(Event::NO_CAUSE, kind);
            if process.life == Life::Failed {
                self.findings.push(ended(node, event, status, &process.last_words()));
            }
        }
    }

    /// The processes that run, are not paused, and were not asked to end.
    pub(crate) fn up(&self) -> NodeSet {
        let is_awake =
            |process: &&Process| process.is_up() && process.paused == 0 && !process.is_asked;
        let awake = self.processes.iter().filter(is_awake);
        awake.map(|process| process.id).collect()
    }

    /// What a member knows of the cluster: the leader of the highest term, or else the member that
    /// knows most. If the members report nothing, any of them is taken for the leader.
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

    /// The processes that have not failed.
    fn able(&self) -> NodeSet {
        let able = self
            .processes
            .iter()
            .filter(|process| !matches!(process.life, Life::Failed | Life::Refused));
        able.map(|process| process.id).collect()
    }

    /// Whether the cluster can decide.
    pub(crate) fn has_leader(&self) -> bool {
        match self.program.reports_itself() {
            true => self.roster().is_some_and(|roster| roster.leader != 0),
            false => self.echo().is_none(),
        }
    }

    /// Whether the members report what they have applied.
    pub(crate) fn reports_itself(&self) -> bool {
        self.program.reports_itself()
    }

    /// Writes something new through one member. Returns who does not read it soon, unless a majority does.
    pub(crate) fn echo(&self) -> Option<String> {
        let members = self.assumed.intersection(self.up());
        let Some(writer) = members.iter().next() else { return Some("no member is up".into()) };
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
        let words = || format!("{others} do not read what was written through n{writer}");
        (!self.assumed.has_majority_in(readers)).then(words)
    }

    /// A change was accepted.
    pub(crate) fn note_change(&mut self, admin: &Admin) {
        let Admin::Reconfigure { changes, .. } = admin else { return };
        for change in changes {
            match change {
                ConfChange::AddVoter(id) => self.assumed.insert(*id),
                ConfChange::AddLearner(id) | ConfChange::Remove(id) => self.assumed.remove(*id),
            }
        }
    }

    /// What a process reports of itself; `None` if it does not answer.
    pub(crate) fn view(&self, id: NodeId) -> Option<View> {
        let url = self.processes[id as usize - 1].url();
        View::of(id, &self.api.document(&url, "/v1/status", ASK)?)
    }

    /// The end of each log, for people who want to know why nothing works.
    pub(crate) fn last_words(&self) -> String {
        let words = self.processes.iter().map(|process| (process.id, process.last_words()));
        let words = words.filter(|(_, words)| !words.is_empty());
        words.map(|(id, words)| format!("\n  n{id}: {words}")).collect()
    }

    pub(crate) fn process(&mut self, id: NodeId) -> &mut Process {
        &mut self.processes[id as usize - 1]
    }
}

/// A process that ended in this event, without being asked to.
fn ended(node: NodeId, event: u64, status: std::process::ExitStatus, words: &str) -> Violation {
    let signature = if status.code() == Some(101) { "sut/panic" } else { crate::EXIT };
    let message = format!("n{node} ended itself ({status}): {words}");
    crate::violation(signature, message).with_events(&[(node, event)])
}
