//! The nemesis, which injects a plan's faults into real processes and their links.
//!
//! As in the simulator, the scenario and seed determine the kind, start time, duration and shape of
//! each fault. Its targets are chosen when it starts, using a random stream keyed by the fault's
//! id. Faults that would exceed the scenario's availability budget are reduced or skipped.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::Scope;
use std::time::{Duration, Instant};

use squall_scenario::{
    Clog, Crash, CrashLoop, CrashMode, Disk, Fault, Flap, LinkFault, LinkShape,
    Links as LinksFault, MemberChange, Membership, Partition, Pause, Plan, Reconfigure, Restart,
    Target, Transfer,
};
use squall_sim::partition::DirectedLink;
use squall_sim::{KeyedRng, RngStream, StreamKey};
use squall_system::{AdminRequest, ConfigOverrides, Nanos, NodeId, NodeSet};
use squall_trace::{Event, EventKind, FaultDetail, FaultId};

use crate::admin::Administrator;
use crate::cluster::Cluster;
use crate::limitations;
use crate::links::LinkTable;
use crate::process::ProcessState;
use crate::recorder::Recorder;

/// How often to check for processes that have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often to replace wiped members and restart processes that exited but are still members.
const MAINTENANCE_INTERVAL: Nanos = 1_000_000_000;

/// How long a process may take to exit after SIGTERM. The simulator uses the same limit.
const STOP_TIMEOUT: Nanos = 5_000_000_000;

/// How often to check whether a stopping process has exited.
const STOP_POLL_INTERVAL: Nanos = 10_000_000;

/// Executes the faults of a plan at their scheduled times.
pub(crate) struct Nemesis<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) cluster: &'a Mutex<Cluster>,
    pub(crate) links: &'a LinkTable,
    pub(crate) recorder: &'a Arc<Recorder>,
    pub(crate) administrator: &'a Administrator<'a>,
    pub(crate) rng: KeyedRng,
    /// Set when the fault phase ends.
    pub(crate) phase_ended: &'a AtomicBool,
    schedule: BTreeMap<(Nanos, u64), NemesisAction>,
    next_seq: u64,
    /// The active flapping partitions, each with its links and whether they are currently cut.
    flapping: Vec<(FaultId, Vec<DirectedLink>, bool)>,
    /// The active crash loops, each with its node, end time and random stream.
    looping: Vec<(FaultId, NodeId, Nanos, RngStream)>,
}

/// An action that the nemesis has scheduled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NemesisAction {
    Start(FaultId),
    End(FaultId),
    Flap(FaultId),
    /// Check whether a process has exited after SIGTERM.
    PollStop(Stopping),
    /// Restart a process, unless it has been restarted since the given incarnation.
    Restart(NodeId, u64),
    /// Crash a process that is in a crash loop again.
    CrashAgain(NodeId, FaultId),
    Maintenance,
}

impl<'a> Nemesis<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        cluster: &'a Mutex<Cluster>,
        links: &'a LinkTable,
        recorder: &'a Arc<Recorder>,
        administrator: &'a Administrator<'a>,
        phase_ended: &'a AtomicBool,
    ) -> Self {
        Nemesis {
            plan,
            cluster,
            links,
            recorder,
            administrator,
            rng: KeyedRng::new(plan.seed),
            phase_ended,
            schedule: BTreeMap::new(),
            next_seq: 0,
            flapping: Vec::new(),
            looping: Vec::new(),
        }
    }

    /// Injects faults until the fault phase ends. Fault times are relative to `begun`.
    pub(crate) fn run<'scope>(&mut self, scope: &'scope Scope<'scope, 'a>, started_at: Nanos)
    where
        'a: 'scope,
    {
        for (number, fault) in (1..).zip(&self.plan.faults) {
            self.schedule_at(started_at + fault.at, NemesisAction::Start(number));
        }
        self.schedule_at(started_at + MAINTENANCE_INTERVAL, NemesisAction::Maintenance);
        while !self.phase_ended.load(Ordering::Relaxed) {
            let now = self.recorder.now();
            while let Some(entry) = self.schedule.first_entry() {
                if entry.key().0 > now || self.phase_ended.load(Ordering::Relaxed) {
                    break;
                }
                let action = entry.remove();
                self.execute(scope, action);
            }
            self.cluster().reap();
            let next =
                self.schedule.first_key_value().map(|((at, _), _)| self.recorder.instant(*at));
            let wait =
                next.map_or(POLL_INTERVAL, |next| next.saturating_duration_since(Instant::now()));
            std::thread::sleep(wait.min(POLL_INTERVAL));
        }
    }

    fn execute<'scope>(&mut self, scope: &'scope Scope<'scope, 'a>, action: NemesisAction)
    where
        'a: 'scope,
    {
        match action {
            NemesisAction::Start(number) => self.start_fault(scope, number),
            NemesisAction::End(number) => self.end_fault(number),
            NemesisAction::Flap(number) => self.flap(number),
            NemesisAction::PollStop(stopping) => self.poll_stop(stopping),
            NemesisAction::Restart(node, incarnation) => self.restart(node, incarnation),
            NemesisAction::CrashAgain(node, fault) => self.crash_again(node, fault),
            NemesisAction::Maintenance => {
                self.cluster().replace_wiped();
                self.restart_readded();
                self.schedule_at(
                    self.recorder.now() + MAINTENANCE_INTERVAL,
                    NemesisAction::Maintenance,
                );
            }
        }
    }

    fn start_fault<'scope>(&mut self, scope: &'scope Scope<'scope, 'a>, number: FaultId)
    where
        'a: 'scope,
    {
        let scripted = &self.plan.faults[number as usize - 1];
        let duration = scripted.duration;
        let mut stream = self.rng.stream(StreamKey::Target(scripted.stream_number(number)));
        match &scripted.fault {
            Fault::Partition(Partition { shape }) => {
                self.partition(number, shape, duration, &mut stream)
            }
            Fault::Clog(Clog { shape }) => self.clog(number, shape, duration, &mut stream),
            Fault::Flap(Flap { shape, period }) => {
                self.start_flapping(number, shape, *period, duration, &mut stream);
            }
            Fault::Links(LinksFault { quality: change, .. }) => {
                self.change_links(number, change, duration)
            }
            Fault::Crash(Crash { target, how, .. }) => {
                self.crash(number, *target, *how, None, duration, &mut stream);
            }
            Fault::Restart(Restart { target, how, setup }) => {
                self.crash(number, *target, *how, Some(setup), duration, &mut stream);
            }
            Fault::CrashLoop(CrashLoop { target, how, up }) => {
                self.start_crash_loop(number, *target, *how, *up, duration, &mut stream);
            }
            Fault::Pause(Pause { target }) => self.pause(number, *target, duration, &mut stream),
            Fault::Reconfigure(Reconfigure { changes, transition }) => {
                let (changes, transition) = (changes.clone(), *transition);
                let admin = AdminRequest::Reconfigure { changes, transition };
                self.spawn_admin(scope, number, vec![admin], None, duration)
            }
            Fault::Transfer(Transfer { to }) => self.spawn_admin(
                scope,
                number,
                vec![AdminRequest::Transfer { to: *to }],
                None,
                duration,
            ),
            Fault::Membership(Membership { change }) => {
                self.change_members(scope, number, change, duration)
            }
            fault @ Fault::Disk(Disk { target, .. }) if limitations::is_supported(fault) => {
                self.wipe(number, *target, duration, &mut stream);
            }
            // Unsupported faults were reported before the run.
            other => assert!(
                !limitations::is_supported(other),
                "supported fault `{}` is not implemented",
                other.kind()
            ),
        }
    }

    fn end_fault(&mut self, number: FaultId) {
        self.links.end(number);
        self.flapping.retain(|(fault, ..)| *fault != number);
        self.looping.retain(|(fault, ..)| *fault != number);
        let mut cluster = self.cluster();
        for process in &mut cluster.processes {
            if process.paused_by == number {
                process.resume();
            }
        }
        drop(cluster);
        let name = self.plan.faults[number as usize - 1].fault.kind();
        self.recorder
            .record(Event::NO_CAUSE, EventKind::FaultEnd { fault: number, name: name.into() });
    }

    fn change_members<'scope>(
        &mut self,
        scope: &'scope Scope<'scope, 'a>,
        number: FaultId,
        change: &MemberChange,
        duration: Nanos,
    ) where
        'a: 'scope,
    {
        let roster = self.cluster().roster();
        let Some(roster) = roster.filter(|roster| !roster.voters.is_empty()) else { return };
        let steps = squall_testbed::membership_steps(change, roster);
        // Don't change the membership while a wiped member is being replaced: shrinking the cluster
        // then could cost it the quorum.
        if !steps.is_empty() && self.cluster().pending_wipe().is_none() {
            self.spawn_admin(scope, number, steps, Some(change.kind.name()), duration);
        }
    }

    /// Performs administrative requests on a new thread.
    fn spawn_admin<'scope>(
        &mut self,
        scope: &'scope Scope<'scope, 'a>,
        number: FaultId,
        steps: Vec<AdminRequest>,
        kind: Option<&'static str>,
        duration: Nanos,
    ) where
        'a: 'scope,
    {
        let detail = FaultDetail::for_admin_ops(kind.unwrap_or_default(), &steps);
        let cause = self.fault_started(number, "admin", detail);
        let administrator = self.administrator;
        scope.spawn(move || administrator.run_steps(number, &steps, duration, cause));
    }

    /// Restarts processes that exited as removed but are members again, because they were re-added
    /// before they learned of their removal.
    fn restart_readded(&mut self) {
        let mut cluster = self.cluster();
        let removed = |cluster: &Cluster| {
            let removed =
                cluster.processes.iter().filter(|process| process.state == ProcessState::Removed);
            removed.map(|process| process.id).collect::<NodeSet>()
        };
        if removed(&cluster).is_empty() {
            return;
        }
        let Some(roster) = cluster.roster() else { return };
        let missed = removed(&cluster).intersection(roster.voters.union(roster.learners));
        for id in missed.iter() {
            start(&mut cluster, id);
        }
    }

    /// Returns the nodes that currently match `target`.
    fn targets(&self, target: Target, stream: &mut RngStream) -> NodeSet {
        let cluster = self.cluster();
        let leader = || cluster.roster().map(|roster| roster.leader).filter(|id| *id > 0);
        squall_testbed::resolve_target(target, cluster.up(), leader, stream)
    }

    fn fault_started(&self, fault: FaultId, name: &'static str, detail: FaultDetail) -> u64 {
        let detail = Box::new(detail);
        self.recorder
            .record(Event::NO_CAUSE, EventKind::FaultStart { fault, name: name.into(), detail })
    }

    fn schedule_at(&mut self, at: Nanos, action: NemesisAction) {
        self.next_seq += 1;
        self.schedule.insert((at, self.next_seq), action);
    }

    fn schedule_end(&mut self, number: FaultId, duration: Nanos) {
        self.schedule_at(self.recorder.now() + duration, NemesisAction::End(number));
    }

    fn cluster(&self) -> MutexGuard<'a, Cluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts a process. A failure to spawn is the machine's fault rather than the server's, so the
/// process is only marked as down, and is retried during healing.
fn start(cluster: &mut Cluster, id: NodeId) {
    if let Err(error) = cluster.start(id) {
        cluster.process(id).state = ProcessState::Down;
        eprintln!("warning: cannot start n{id}: {error}");
    }
}

impl Nemesis<'_> {
    fn partition(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        if let Some(pairs) = self.start_link_fault(number, shape, "partition", None, stream) {
            self.links.cut(number, pairs);
            self.schedule_end(number, duration);
        }
    }

    /// Holds all data on the links selected by `shape` until the fault ends.
    fn clog(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        if let Some(pairs) = self.start_link_fault(number, shape, "clog", None, stream) {
            self.links.clog(number, pairs);
            self.schedule_end(number, duration);
        }
    }

    fn start_flapping(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        period: Nanos,
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        if let Some(pairs) = self.start_link_fault(number, shape, "flap", Some(period), stream) {
            self.flapping.push((number, pairs, false));
            self.flap(number);
            self.schedule_end(number, duration);
        }
    }

    /// Toggles a flapping partition and schedules the next toggle.
    fn flap(&mut self, number: FaultId) {
        let Fault::Flap(Flap { period, .. }) = self.plan.faults[number as usize - 1].fault else {
            return;
        };
        let flapping = self.flapping.iter_mut().find(|(fault, ..)| *fault == number);
        let Some((_, pairs, on)) = flapping else { return };
        *on = !*on;
        if *on {
            self.links.cut(number, pairs.clone());
        } else {
            self.links.end(number);
        }
        self.schedule_at(self.recorder.now() + period, NemesisAction::Flap(number));
    }

    fn change_links(&mut self, number: FaultId, change: &LinkFault, duration: Nanos) {
        let Some(change) = limitations::conditions_override(change) else { return };
        self.fault_started(number, "links", FaultDetail::new("all links"));
        self.links.override_conditions(number, change);
        self.schedule_end(number, duration);
    }

    /// Resolves `shape` to links and records the start of the fault. Returns `None` if the fault
    /// would exceed the availability budget.
    fn start_link_fault(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        name: &'static str,
        every: Option<Nanos>,
        stream: &mut RngStream,
    ) -> Option<Vec<DirectedLink>> {
        let all: NodeSet = self.cluster().processes.iter().map(|process| process.id).collect();
        let victim = |target, stream: &mut RngStream| self.targets(target, stream).iter().next();
        if all.len() < 2 {
            return None;
        }
        let (pairs, detail) = squall_testbed::resolve_shape(shape, all, victim, stream);
        if !self.within_budget(NodeSet::EMPTY, &pairs) {
            return None;
        }
        let detail = every.into_iter().fold(detail, |detail, every| detail.with("every_ns", every));
        self.fault_started(number, name, detail);
        Some(pairs)
    }

    /// Takes the targeted processes down. Each restarts on its own directory after `down`, with the
    /// overrides in `setup` if given.
    fn crash(
        &mut self,
        number: FaultId,
        target: Target,
        how: CrashMode,
        setup: Option<&ConfigOverrides>,
        down: Nanos,
        stream: &mut RngStream,
    ) {
        let victims = self.victims(target, stream);
        if victims.is_empty() {
            return;
        }
        let name = if setup.is_some() { "restart" } else { "crash" };
        let method = if how == CrashMode::Stop { "stop" } else { "kill" };
        self.fault_started(number, name, FaultDetail::for_nodes(method, victims));
        for id in victims.iter() {
            if let Some(setup) = setup {
                self.cluster().process(id).overrides = setup.clone();
            }
            self.take_down(id, how, number, down);
        }
    }

    /// Kills one process and deletes its data directory. The process restarts after `down`.
    fn wipe(&mut self, number: FaultId, target: Target, down: Nanos, stream: &mut RngStream) {
        let is_allowed = self.plan.scenario.budget.data_loss > 0;
        let victim = self.victims(target, stream).iter().next();
        let Some(id) = victim.filter(|_| is_allowed) else { return };
        let Some(wipe) = self.cluster().plan_wipe(id) else { return };
        self.fault_started(
            number,
            "disk",
            FaultDetail::for_nodes("wipe", [id].into_iter().collect()),
        );
        self.kill(id, number, down);
        self.cluster().wipe(wipe, number);
    }

    /// Kills or stops a process, and restarts it after `down`.
    fn take_down(&mut self, id: NodeId, how: CrashMode, fault: FaultId, down: Nanos) {
        match how {
            CrashMode::Power | CrashMode::Kill => self.kill(id, fault, down),
            CrashMode::Stop => self.terminate(id, fault, down),
        }
    }

    fn kill(&mut self, id: NodeId, fault: FaultId, down: Nanos) {
        let mut cluster = self.cluster();
        cluster.kill(id, fault);
        let incarnation = cluster.process(id).incarnation;
        drop(cluster);
        self.schedule_at(self.recorder.now() + down, NemesisAction::Restart(id, incarnation));
    }

    fn restart(&mut self, id: NodeId, incarnation: u64) {
        let mut cluster = self.cluster();
        let process = cluster.process(id);
        if process.state != ProcessState::Down || process.incarnation != incarnation {
            return;
        }
        start(&mut cluster, id);
        drop(cluster);
        let now = self.recorder.now();
        let looping =
            self.looping.iter_mut().find(|(_, node, until, _)| *node == id && now < *until);
        let Some((fault, _, _, stream)) = looping else { return };
        let fault = *fault;
        let up = match self.plan.faults[fault as usize - 1].fault {
            Fault::CrashLoop(CrashLoop { up, .. }) => stream.between(up.0, up.1),
            _ => return,
        };
        self.schedule_at(now + up, NemesisAction::CrashAgain(id, fault));
    }

    /// Crashes and restarts the targeted processes repeatedly until the fault ends.
    fn start_crash_loop(
        &mut self,
        number: FaultId,
        target: Target,
        how: CrashMode,
        up: (Nanos, Nanos),
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        let victims = self.victims(target, stream);
        if victims.is_empty() {
            return;
        }
        self.fault_started(number, "crash-loop", FaultDetail::for_nodes("", victims));
        let until = self.recorder.now() + duration;
        for id in victims.iter() {
            let mut node_stream =
                self.rng.stream(StreamKey::Crash { node: id, number: number.into() });
            let down = node_stream.between(up.0, up.1);
            self.looping.push((number, id, until, node_stream));
            self.take_down(id, how, number, down);
        }
        self.schedule_end(number, duration);
    }

    fn crash_again(&mut self, id: NodeId, fault: FaultId) {
        let Fault::CrashLoop(CrashLoop { how, up, .. }) =
            self.plan.faults[fault as usize - 1].fault
        else {
            return;
        };
        let looping = self.looping.iter_mut().find(|(of, node, ..)| (*of, *node) == (fault, id));
        let Some((.., stream)) = looping else { return };
        let down = stream.between(up.0, up.1);
        if self.cluster().process(id).is_up() {
            self.take_down(id, how, fault, down);
        }
    }

    /// Pauses the targeted processes with SIGSTOP until the fault ends.
    fn pause(&mut self, number: FaultId, target: Target, duration: Nanos, stream: &mut RngStream) {
        let victims = self.victims(target, stream);
        if victims.is_empty() {
            return;
        }
        self.fault_started(number, "pause", FaultDetail::for_nodes("", victims));
        let mut cluster = self.cluster();
        for id in victims.iter() {
            cluster.process(id).pause(number);
        }
        drop(cluster);
        self.schedule_end(number, duration);
    }

    /// Returns as many of the nodes that match `target` as the availability budget allows.
    fn victims(&self, target: Target, stream: &mut RngStream) -> NodeSet {
        let mut victims = NodeSet::EMPTY;
        for id in self.targets(target, stream).iter() {
            let more = victims.union([id].into_iter().collect());
            if self.within_budget(more, &[]) {
                victims = more;
            }
        }
        victims
    }

    /// Returns whether the availability budget allows taking these nodes and links down in addition
    /// to the current faults.
    fn within_budget(&self, taken: NodeSet, cut: &[DirectedLink]) -> bool {
        let Some(max_unavailable) = self.plan.scenario.budget.unavailable else { return true };
        let cluster = self.cluster();
        let is_member = |state| {
            !matches!(
                state,
                ProcessState::NotStarted | ProcessState::Removed | ProcessState::Rejected
            )
        };
        let members = cluster.processes.iter().filter(|process| is_member(process.state));
        let members: NodeSet = members.map(|process| process.id).collect();
        let loops: NodeSet = self.looping.iter().map(|(_, node, ..)| *node).collect();
        let up = cluster.up().intersection(members).difference(taken).difference(loops);
        let mut cuts = self.links.blocked_links();
        cuts.extend_from_slice(cut);
        // A flapping partition counts even while it is momentarily healed.
        cuts.extend(self.flapping.iter().flat_map(|(_, pairs, _)| pairs.clone()));
        squall_testbed::unavailable(members, up, |pair| cuts.contains(&pair)).len() as u64
            <= max_unavailable
    }

    /// Sends SIGTERM to a process, unless it is already stopping or down.
    fn terminate(&mut self, node: NodeId, fault: FaultId, down: Nanos) {
        let mut cluster = self.cluster();
        let process = cluster.process(node);
        if process.is_stopping || !process.is_up() {
            return;
        }
        process.terminate();
        let incarnation = process.incarnation;
        drop(cluster);
        let now = self.recorder.now();
        let until = now + STOP_TIMEOUT;
        self.schedule_at(
            now + STOP_POLL_INTERVAL,
            NemesisAction::PollStop(Stopping { node, incarnation, fault, down, until }),
        );
    }

    /// Schedules the restart of a stopping process once it has exited, and kills it if it misses
    /// its deadline.
    fn poll_stop(&mut self, stopping: Stopping) {
        let Stopping { node, incarnation, fault, down, until } = stopping;
        let mut cluster = self.cluster();
        cluster.reap();
        let process = cluster.process(node);
        let (is_up, is_same) = (process.is_up(), process.incarnation == incarnation);
        drop(cluster);
        let now = self.recorder.now();
        match (is_same, is_up) {
            // Another fault has already killed and restarted the process.
            (false, _) => {}
            (true, false) => {
                self.schedule_at(now + down, NemesisAction::Restart(node, incarnation))
            }
            (true, true) if now >= until => self.kill(node, fault, down),
            (true, true) => {
                self.schedule_at(now + STOP_POLL_INTERVAL, NemesisAction::PollStop(stopping))
            }
        }
    }
}

/// A process that has been sent SIGTERM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stopping {
    node: NodeId,
    incarnation: u64,
    fault: FaultId,
    /// How long the process stays down after it exits.
    down: Nanos,
    /// The deadline after which the process is killed.
    until: Nanos,
}
