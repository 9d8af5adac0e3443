//! The nemesis, which injects a plan's faults into real processes and their links.
//!
//! As in the simulator, the scenario and seed determine the kind, start time, duration and shape of
//! each fault. A fault's targets are chosen when it starts, using a random stream keyed by the
//! fault's ID. If a fault would make more nodes unavailable than the scenario allows, it is applied
//! to fewer nodes or skipped.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::thread::Scope;
use std::time::Duration;

use squall_environment::partition::DirectedLink;
use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_scenario::{
    Clog, Crash, CrashLoop, CrashMode, Disk, Fault, FaultTarget, Flap, LinkSelector, Links,
    Membership, Partition, Pause, Plan, Reconfigure, Restart, Transfer,
};
use squall_system::{AdminRequest, Nanos, NodeId, NodeSet};
use squall_trace::{Event, EventKind, FaultDetail, FaultId};

use crate::admin::MembershipAdmin;
use crate::cluster::ServerCluster;
use crate::limitations;
use crate::links::LinkTable;
use crate::process::ProcessState;

/// How often to check for processes that have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often to replace members that lost their disks, and to restart members whose processes have
/// exited.
const MAINTENANCE_INTERVAL: Nanos = 1_000_000_000;

/// How long a process may take to exit after SIGTERM. The simulator uses the same limit.
const STOP_TIMEOUT: Nanos = 5_000_000_000;

/// How often to check whether a stopping process has exited.
const STOP_POLL_INTERVAL: Nanos = 10_000_000;

/// Executes the faults of a plan at their scheduled times.
pub(crate) struct ProcessNemesis<'scope, 'env> {
    plan: &'env Plan,
    links: &'env LinkTable,
    /// Performs membership changes and leadership transfers, and provides access to the cluster and
    /// the event recorder.
    admin: &'env MembershipAdmin<'env>,
    /// Runs the threads that retry administrative requests.
    scope: &'scope Scope<'scope, 'env>,
    rng: KeyedRng,
    schedule: BTreeMap<(Nanos, u64), Action>,
    next_seq: u64,
    /// The partitions that are repeatedly switching on and off. Each entry holds the fault ID, the
    /// affected links, and whether they are currently cut.
    flapping: Vec<(FaultId, Vec<DirectedLink>, bool)>,
    crash_loops: Vec<ActiveCrashLoop>,
}

/// A node that is crashed and restarted repeatedly until its fault ends.
struct ActiveCrashLoop {
    fault: FaultId,
    node: NodeId,
    how: CrashMode,
    /// The minimum and maximum time that the node stays up or down in each cycle.
    interval: (Nanos, Nanos),
    stream: RngStream,
}

impl ActiveCrashLoop {
    fn next_interval(&mut self) -> Nanos {
        self.stream.uniform_between(self.interval.0, self.interval.1)
    }
}

/// An action that the nemesis has scheduled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Start(FaultId),
    End(FaultId),
    /// Switch a flapping partition on or off. Holds the fault ID and the flapping period.
    Flap(FaultId, Nanos),
    /// Check whether a process has exited after SIGTERM.
    PollStop(Stopping),
    /// Restart a process, unless it has already been restarted. Holds the node ID and its
    /// incarnation number when the restart was scheduled.
    Restart(NodeId, u64),
    /// Perform the next crash of a crash loop.
    CrashAgain(NodeId, FaultId),
    Maintenance,
}

impl<'scope, 'env> ProcessNemesis<'scope, 'env> {
    pub(crate) fn new(
        plan: &'env Plan,
        links: &'env LinkTable,
        admin: &'env MembershipAdmin<'env>,
        scope: &'scope Scope<'scope, 'env>,
    ) -> Self {
        ProcessNemesis {
            plan,
            links,
            admin,
            scope,
            rng: KeyedRng::new(plan.seed),
            schedule: BTreeMap::new(),
            next_seq: 0,
            flapping: Vec::new(),
            crash_loops: Vec::new(),
        }
    }

    /// Injects faults until the fault phase ends. Fault times are relative to `started_at`.
    pub(crate) fn run(mut self, started_at: Nanos) {
        for (id, fault) in (1..).zip(&self.plan.faults) {
            self.schedule_at(started_at + fault.at, Action::Start(id));
        }
        self.schedule_at(started_at + MAINTENANCE_INTERVAL, Action::Maintenance);
        while !self.admin.phase_ended.load(Ordering::Relaxed) {
            let now = self.admin.recorder.now();
            let next = self.schedule.first_key_value().map_or(Nanos::MAX, |(&(at, _), _)| at);
            if next <= now
                && let Some((_, action)) = self.schedule.pop_first()
            {
                self.execute(action);
            } else {
                self.cluster().reap();
                std::thread::sleep(Duration::from_nanos(next - now).min(POLL_INTERVAL));
            }
        }
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Start(id) => _ = self.start_fault(id),
            Action::End(id) => self.end_fault(id),
            Action::Flap(id, period) => self.flap(id, period),
            Action::PollStop(stopping) => self.poll_stop(stopping),
            Action::Restart(node, incarnation) => self.restart(node, incarnation),
            Action::CrashAgain(node, fault) => self.crash_again(node, fault),
            Action::Maintenance => {
                let mut cluster = self.cluster();
                cluster.replace_wiped();
                cluster.readded().iter().for_each(|node| start(&mut cluster, node));
                self.schedule_after(MAINTENANCE_INTERVAL, Action::Maintenance);
            }
        }
    }

    /// Starts one of the planned faults. Returns `None` if the fault is skipped, for example
    /// because it would make more nodes unavailable than the scenario allows.
    fn start_fault(&mut self, id: FaultId) -> Option<()> {
        let planned = &self.plan.faults[id as usize - 1];
        let (fault, duration) = (&planned.fault, planned.duration);
        if !limitations::is_supported(fault) {
            // Unsupported faults were reported before the run.
            return None;
        }
        let stream = &mut self.rng.stream(StreamKey::Target(planned.rng_stream_id(id)));
        match fault {
            Fault::Partition(Partition { shape }) => {
                self.links
                    .partition(id, self.start_link_fault(id, shape, "partition", None, stream)?);
                self.schedule_after(duration, Action::End(id));
            }
            Fault::Clog(Clog { shape, .. }) => {
                self.links.clog(id, self.start_link_fault(id, shape, "clog", None, stream)?);
                self.schedule_after(duration, Action::End(id));
            }
            Fault::Flap(Flap { shape, period }) => {
                let links = self.start_link_fault(id, shape, "flap", Some(*period), stream)?;
                self.flapping.push((id, links, false));
                self.flap(id, *period);
                self.schedule_after(duration, Action::End(id));
            }
            Fault::Links(Links { quality, .. }) => {
                self.links.override_conditions(id, limitations::conditions_override(quality)?);
                self.fault_started(id, "links", FaultDetail::new("all links"));
                self.schedule_after(duration, Action::End(id));
            }
            Fault::Reconfigure(Reconfigure { changes, transition }) => {
                let (changes, transition) = (changes.clone(), *transition);
                self.spawn_admin(id, vec![AdminRequest::Reconfigure { changes, transition }], "");
            }
            &Fault::Transfer(Transfer { to }) => {
                self.spawn_admin(id, vec![AdminRequest::Transfer { to }], "")
            }
            Fault::Membership(Membership { change }) => {
                let roster = self.cluster().roster().filter(|roster| !roster.voters.is_empty())?;
                let steps = squall_simulator::membership_steps(change, roster);
                // Don't change the membership while a wiped member is being replaced: shrinking the
                // cluster then could cost it the quorum.
                if !steps.is_empty() && self.cluster().pending_wipe().is_none() {
                    self.spawn_admin(id, steps, change.kind.name());
                }
            }
            _ => self.start_node_fault(id, fault, duration, stream)?,
        }
        Some(())
    }

    /// Starts a fault that crashes a node, pauses it or wipes its disk. Returns `None` if no node
    /// can be targeted.
    fn start_node_fault(
        &mut self,
        id: FaultId,
        fault: &Fault,
        duration: Nanos,
        stream: &mut RngStream,
    ) -> Option<()> {
        match fault {
            Fault::Crash(Crash { target, how, .. })
            | Fault::Restart(Restart { target, how, .. }) => {
                let victims = self.victims(*target, stream)?;
                let name = if matches!(fault, Fault::Crash(_)) { "crash" } else { "restart" };
                let method = if *how == CrashMode::Stop { "stop" } else { "kill" };
                self.fault_started(id, name, FaultDetail::for_nodes(method, victims));
                for node in victims.iter() {
                    if let Fault::Restart(Restart { setup, .. }) = fault {
                        self.cluster().process(node).overrides = setup.clone();
                    }
                    self.take_down(node, *how, id, duration);
                }
            }
            &Fault::CrashLoop(CrashLoop { target, how, up }) => {
                let victims = self.victims(target, stream)?;
                self.fault_started(id, "crash-loop", FaultDetail::for_nodes("", victims));
                for node in victims.iter() {
                    let stream = self.rng.stream(StreamKey::Crash { node, number: id.into() });
                    self.crash_loops.push(ActiveCrashLoop {
                        fault: id,
                        node,
                        how,
                        interval: up,
                        stream,
                    });
                    self.crash_again(node, id);
                }
                self.schedule_after(duration, Action::End(id));
            }
            Fault::Pause(Pause { target }) => {
                let victims = self.victims(*target, stream)?;
                self.fault_started(id, "pause", FaultDetail::for_nodes("", victims));
                victims.iter().for_each(|node| self.cluster().process(node).pause(id));
                self.schedule_after(duration, Action::End(id));
            }
            Fault::Disk(Disk { target, .. }) => {
                let is_allowed = self.plan.scenario.budget.data_loss > 0;
                let node = self.victims(*target, stream)?.iter().next().filter(|_| is_allowed)?;
                let wipe = self.cluster().plan_wipe(node)?;
                let detail = FaultDetail::for_nodes("wipe", [node].into_iter().collect());
                self.fault_started(id, "disk", detail);
                self.kill(node, id, duration);
                self.cluster().wipe(wipe, id);
            }
            _ => unreachable!("`{}` is not implemented", fault.kind()),
        }
        Some(())
    }

    fn end_fault(&mut self, id: FaultId) {
        self.links.clear_fault(id);
        self.flapping.retain(|(fault, ..)| *fault != id);
        self.crash_loops.retain(|active| active.fault != id);
        for process in &mut self.cluster().processes {
            if process.paused_by == id {
                process.resume();
            }
        }
        let name = self.plan.faults[id as usize - 1].fault.kind().into();
        self.admin.recorder.record(Event::NO_CAUSE, EventKind::FaultEnd { fault: id, name });
    }

    /// Performs administrative requests on a new thread.
    fn spawn_admin(&self, id: FaultId, steps: Vec<AdminRequest>, kind: &'static str) {
        let cause = self.fault_started(id, "admin", FaultDetail::for_admin_ops(kind, &steps));
        let (admin, duration) = (self.admin, self.plan.faults[id as usize - 1].duration);
        self.scope.spawn(move || admin.run_steps(id, &steps, duration, cause));
    }

    /// Returns the nodes that currently match `target`.
    fn targets(&self, target: FaultTarget, stream: &mut RngStream) -> NodeSet {
        let cluster = self.cluster();
        squall_simulator::resolve_target(
            target,
            cluster.running_nodes(),
            || cluster.leader(),
            stream,
        )
    }

    fn fault_started(&self, fault: FaultId, name: &'static str, detail: FaultDetail) -> u64 {
        let kind = EventKind::FaultStart { fault, name: name.into(), detail: Box::new(detail) };
        self.admin.recorder.record(Event::NO_CAUSE, kind)
    }

    fn schedule_at(&mut self, at: Nanos, action: Action) {
        self.next_seq += 1;
        self.schedule.insert((at, self.next_seq), action);
    }

    fn schedule_after(&mut self, delay: Nanos, action: Action) {
        self.schedule_at(self.admin.recorder.now() + delay, action);
    }

    fn cluster(&self) -> MutexGuard<'env, ServerCluster> {
        self.admin.cluster()
    }

    /// Toggles a flapping partition and schedules the next toggle.
    fn flap(&mut self, id: FaultId, period: Nanos) {
        let flapping = self.flapping.iter_mut().find(|(fault, ..)| *fault == id);
        let Some((_, links, is_cut)) = flapping else { return };
        *is_cut = !*is_cut;
        if *is_cut {
            self.links.partition(id, links.clone());
        } else {
            self.links.clear_fault(id);
        }
        self.schedule_after(period, Action::Flap(id, period));
    }

    /// Determines which links a network fault with the given `shape` affects, and records the start
    /// of the fault. Returns `None` if it would make more nodes unavailable than the scenario
    /// allows.
    fn start_link_fault(
        &self,
        id: FaultId,
        shape: &LinkSelector,
        name: &'static str,
        every: Option<Nanos>,
        stream: &mut RngStream,
    ) -> Option<Vec<DirectedLink>> {
        let all = self.cluster().select(|_| true);
        if all.len() < 2 {
            return None;
        }
        let victim = |target, stream: &mut RngStream| self.targets(target, stream).iter().next();
        let (links, detail) = squall_simulator::resolve_links(shape, all, victim, stream);
        if !self.within_budget(NodeSet::EMPTY, &links) {
            return None;
        }
        let detail =
            every.into_iter().fold(detail, |detail, every| detail.with_number("every_ns", every));
        self.fault_started(id, name, detail);
        Some(links)
    }

    /// Kills or stops a process, and restarts it after `down`.
    fn take_down(&mut self, node: NodeId, how: CrashMode, fault: FaultId, down: Nanos) {
        match how {
            CrashMode::Power | CrashMode::Kill => self.kill(node, fault, down),
            CrashMode::Stop => self.terminate(node, fault, down),
        }
    }

    fn kill(&mut self, node: NodeId, fault: FaultId, down: Nanos) {
        let mut cluster = self.cluster();
        cluster.kill(node, fault);
        self.schedule_after(down, Action::Restart(node, cluster.process(node).incarnation));
    }

    fn restart(&mut self, node: NodeId, incarnation: u64) {
        let mut cluster = self.cluster();
        let process = cluster.process(node);
        if process.state != ProcessState::Down || process.incarnation != incarnation {
            return;
        }
        start(&mut cluster, node);
        if let Some(active) = self.crash_loops.iter_mut().find(|active| active.node == node) {
            let (uptime, fault) = (active.next_interval(), active.fault);
            self.schedule_after(uptime, Action::CrashAgain(node, fault));
        }
    }

    fn crash_again(&mut self, node: NodeId, fault: FaultId) {
        let mut loops = self.crash_loops.iter_mut();
        let Some(active) = loops.find(|active| (active.fault, active.node) == (fault, node)) else {
            return;
        };
        let (down, how) = (active.next_interval(), active.how);
        if self.cluster().process(node).is_up() {
            self.take_down(node, how, fault, down);
        }
    }

    /// Returns the nodes that match `target`, capped by the scenario's limit on unavailable nodes.
    /// Returns `None` if no node can be taken down.
    fn victims(&self, target: FaultTarget, stream: &mut RngStream) -> Option<NodeSet> {
        let mut victims = NodeSet::EMPTY;
        for id in self.targets(target, stream).iter() {
            let more = victims.union([id].into_iter().collect());
            if self.within_budget(more, &[]) {
                victims = more;
            }
        }
        (!victims.is_empty()).then_some(victims)
    }

    /// Returns `true` if the nodes in `taken` and the links in `cut` can be taken down without
    /// exceeding the scenario's limit on unavailable nodes. Faults that are already active count
    /// toward the limit.
    fn within_budget(&self, taken: NodeSet, cut: &[DirectedLink]) -> bool {
        let Some(max_unavailable) = self.plan.scenario.budget.unavailable else { return true };
        let cluster = self.cluster();
        let members = cluster.select(|process| {
            matches!(process.state, ProcessState::Up | ProcessState::Down | ProcessState::Failed)
        });
        let loops: NodeSet = self.crash_loops.iter().map(|active| active.node).collect();
        let up = cluster.running_nodes().intersection(members).difference(taken).difference(loops);
        let mut cuts = self.links.blocked_links();
        cuts.extend_from_slice(cut);
        // A flapping partition counts even while it is momentarily healed.
        cuts.extend(self.flapping.iter().flat_map(|(_, pairs, _)| pairs.clone()));
        squall_simulator::unavailable_nodes(members, up, |pair| cuts.contains(&pair)).len() as u64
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
        let (incarnation, until) = (process.incarnation, self.admin.recorder.now() + STOP_TIMEOUT);
        let stopping = Stopping { node, incarnation, fault, down, until };
        self.schedule_after(STOP_POLL_INTERVAL, Action::PollStop(stopping));
    }

    /// Checks on a process that was sent SIGTERM. Schedules its restart if it has exited, or kills
    /// it if its deadline has passed.
    fn poll_stop(&mut self, stopping: Stopping) {
        let Stopping { node, incarnation, fault, down, until } = stopping;
        let mut cluster = self.cluster();
        cluster.reap();
        let process = cluster.process(node);
        let (is_up, is_same) = (process.is_up(), process.incarnation == incarnation);
        drop(cluster);
        match (is_same, is_up) {
            // Another fault has already killed and restarted the process.
            (false, _) => {}
            (true, false) => self.schedule_after(down, Action::Restart(node, incarnation)),
            (true, true) if self.admin.recorder.now() >= until => self.kill(node, fault, down),
            (true, true) => self.schedule_after(STOP_POLL_INTERVAL, Action::PollStop(stopping)),
        }
    }
}

/// Starts a process. A failure to spawn it is a problem with the machine, not a server bug. In that
/// case the process is marked as down, and is started again after the faults end.
fn start(cluster: &mut ServerCluster, id: NodeId) {
    if let Err(error) = cluster.start(id) {
        cluster.process(id).state = ProcessState::Down;
        eprintln!("warning: cannot start n{id}: {error}");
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
