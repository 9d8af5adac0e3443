//! The nemesis, which injects a plan's faults into real processes and their links.
//!
//! As in the simulator, the scenario and seed determine the kind, start time, duration and shape of
//! each fault. Its targets are chosen when it starts, using a random stream keyed by the fault's
//! id. Faults that would exceed the scenario's availability budget are reduced or skipped.

mod network;
mod process;
mod stop;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::Scope;
use std::time::{Duration, Instant};

use squall_scenario::{
    Clog, Crash, CrashLoop, Disk, Fault, Flap, Links as LinksFault, MemberChange, Membership,
    Partition, Pause, Plan, Reconfigure, Restart, Target, Transfer,
};
use squall_sim::partition::Pair;
use squall_sim::{Chance, Stream, StreamName};
use squall_system::{Admin, Nanos, NodeId, NodeSet};
use squall_trace::{Event, FaultDetail, FaultId, Kind};
use stop::Stopping;

use crate::admin::Administrator;
use crate::cluster::Cluster;
use crate::differences;
use crate::links::Links;
use crate::process::Life;
use crate::recorder::Recorder;

/// How often to check for processes that have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often to replace wiped members and restart processes that exited but are still members.
const RECALL: Nanos = 1_000_000_000;

/// Executes the faults of a plan at their scheduled times.
pub(crate) struct Nemesis<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) cluster: &'a Mutex<Cluster>,
    pub(crate) links: &'a Links,
    pub(crate) recorder: &'a Arc<Recorder>,
    pub(crate) administrator: &'a Administrator<'a>,
    pub(crate) chance: Chance,
    /// Set when the fault phase ends.
    pub(crate) over: &'a AtomicBool,
    due: BTreeMap<(Nanos, u64), Due>,
    pushed: u64,
    /// The active flapping partitions, each with its links and whether they are currently cut.
    flapping: Vec<(FaultId, Vec<Pair>, bool)>,
    /// The active crash loops, each with its node, end time and random stream.
    looping: Vec<(FaultId, NodeId, Nanos, Stream)>,
}

/// An action that the nemesis has scheduled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Start(FaultId),
    End(FaultId),
    Flap(FaultId),
    /// Check whether a process has exited after SIGTERM.
    Stop(Stopping),
    /// Restart a process, unless it has been restarted since the given incarnation.
    Restart(NodeId, u64),
    /// Crash a process that is in a crash loop again.
    CrashAgain(NodeId, FaultId),
    Recall,
}

impl<'a> Nemesis<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        cluster: &'a Mutex<Cluster>,
        links: &'a Links,
        recorder: &'a Arc<Recorder>,
        administrator: &'a Administrator<'a>,
        over: &'a AtomicBool,
    ) -> Self {
        let (due, flapping, looping) = (BTreeMap::new(), Vec::new(), Vec::new());
        Nemesis {
            plan,
            cluster,
            links,
            recorder,
            administrator,
            chance: Chance::new(plan.seed),
            over,
            due,
            pushed: 0,
            flapping,
            looping,
        }
    }

    /// Injects faults until the fault phase ends. Fault times are relative to `begun`.
    pub(crate) fn storm<'scope>(&mut self, scope: &'scope Scope<'scope, 'a>, begun: Nanos)
    where
        'a: 'scope,
    {
        for (number, fault) in (1..).zip(&self.plan.faults) {
            self.push(begun + fault.at, Due::Start(number));
        }
        self.push(begun + RECALL, Due::Recall);
        while !self.over.load(Ordering::Relaxed) {
            let now = self.recorder.now();
            while let Some(entry) = self.due.first_entry() {
                if entry.key().0 > now || self.over.load(Ordering::Relaxed) {
                    break;
                }
                let due = entry.remove();
                self.act(scope, due);
            }
            self.cluster().reap();
            let next = self.due.first_key_value().map(|((at, _), _)| self.recorder.instant(*at));
            let left =
                next.map_or(POLL_INTERVAL, |next| next.saturating_duration_since(Instant::now()));
            std::thread::sleep(left.min(POLL_INTERVAL));
        }
    }

    fn act<'scope>(&mut self, scope: &'scope Scope<'scope, 'a>, due: Due)
    where
        'a: 'scope,
    {
        match due {
            Due::Start(number) => self.start_fault(scope, number),
            Due::End(number) => self.end_fault(number),
            Due::Flap(number) => self.flap(number),
            Due::Stop(stopping) => self.look_at_stop(stopping),
            Due::Restart(node, incarnation) => self.restart(node, incarnation),
            Due::CrashAgain(node, fault) => self.crash_again(node, fault),
            Due::Recall => {
                self.cluster().replace_wiped();
                self.recall();
                self.push(self.recorder.now() + RECALL, Due::Recall);
            }
        }
    }

    fn start_fault<'scope>(&mut self, scope: &'scope Scope<'scope, 'a>, number: FaultId)
    where
        'a: 'scope,
    {
        let scripted = &self.plan.faults[number as usize - 1];
        let lasts = scripted.lasts;
        let mut stream = self.chance.stream(StreamName::Target(scripted.stream_number(number)));
        match &scripted.fault {
            Fault::Partition(Partition { shape }) => {
                self.partition(number, shape, lasts, &mut stream)
            }
            Fault::Clog(Clog { shape }) => self.clog(number, shape, lasts, &mut stream),
            Fault::Flap(Flap { shape, period }) => {
                self.begin_flapping(number, shape, *period, lasts, &mut stream);
            }
            Fault::Links(LinksFault { quality: change, .. }) => {
                self.change_links(number, change, lasts)
            }
            Fault::Crash(Crash { target, how, .. }) => {
                self.strike(number, *target, *how, None, lasts, &mut stream);
            }
            Fault::Restart(Restart { target, how, setup }) => {
                self.strike(number, *target, *how, Some(setup), lasts, &mut stream);
            }
            Fault::CrashLoop(CrashLoop { target, how, up }) => {
                self.begin_loop(number, *target, *how, *up, lasts, &mut stream);
            }
            Fault::Pause(Pause { target }) => self.pause(number, *target, lasts, &mut stream),
            Fault::Reconfigure(Reconfigure { changes, transition }) => {
                let (changes, transition) = (changes.clone(), *transition);
                let admin = Admin::Reconfigure { changes, transition };
                self.ask(scope, number, vec![admin], None, lasts)
            }
            Fault::Transfer(Transfer { to }) => {
                self.ask(scope, number, vec![Admin::Transfer { to: *to }], None, lasts)
            }
            Fault::Membership(Membership { change }) => {
                self.change_members(scope, number, change, lasts)
            }
            fault @ Fault::Disk(Disk { target, .. }) if differences::exists(fault) => {
                self.wipe(number, *target, lasts, &mut stream);
            }
            // Unsupported faults were reported before the run.
            other => assert!(
                !differences::exists(other),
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
            if process.paused == number {
                process.resume();
            }
        }
        drop(cluster);
        let name = self.plan.faults[number as usize - 1].fault.kind();
        self.recorder.record(Event::NO_CAUSE, Kind::FaultEnd { fault: number, name: name.into() });
    }

    fn change_members<'scope>(
        &mut self,
        scope: &'scope Scope<'scope, 'a>,
        number: FaultId,
        change: &MemberChange,
        lasts: Nanos,
    ) where
        'a: 'scope,
    {
        let roster = self.cluster().roster();
        let Some(roster) = roster.filter(|roster| !roster.voters.is_empty()) else { return };
        let steps = squall_testbed::membership_steps(change, roster);
        // Don't change the membership while a wiped member is being replaced: shrinking the cluster
        // then could cost it the quorum.
        if !steps.is_empty() && self.cluster().open_wipe().is_none() {
            self.ask(scope, number, steps, Some(change.kind.name()), lasts);
        }
    }

    /// Performs administrative requests on a new thread.
    fn ask<'scope>(
        &mut self,
        scope: &'scope Scope<'scope, 'a>,
        number: FaultId,
        steps: Vec<Admin>,
        kind: Option<&'static str>,
        lasts: Nanos,
    ) where
        'a: 'scope,
    {
        let detail = FaultDetail::of_changes(kind.unwrap_or_default(), &steps);
        let cause = self.fault_started(number, "admin", detail);
        let administrator = self.administrator;
        scope.spawn(move || administrator.ask(number, &steps, lasts, cause));
    }

    /// Restarts processes that exited as removed but are members again, because they were re-added
    /// before they learned of their removal.
    fn recall(&mut self) {
        let mut cluster = self.cluster();
        let left = |cluster: &Cluster| {
            let left = cluster.processes.iter().filter(|process| process.life == Life::Left);
            left.map(|process| process.id).collect::<NodeSet>()
        };
        if left(&cluster).is_empty() {
            return;
        }
        let Some(roster) = cluster.roster() else { return };
        let missed = left(&cluster).intersection(roster.voters.union(roster.learners));
        for id in missed.iter() {
            start(&mut cluster, id);
        }
    }

    /// Returns the nodes that currently match `target`.
    fn targets(&self, target: Target, stream: &mut Stream) -> NodeSet {
        let cluster = self.cluster();
        let leader = || cluster.roster().map(|roster| roster.leader).filter(|id| *id > 0);
        squall_testbed::resolve_target(target, cluster.up(), leader, stream)
    }

    fn fault_started(&self, fault: FaultId, name: &'static str, detail: FaultDetail) -> u64 {
        let detail = Box::new(detail);
        self.recorder.record(Event::NO_CAUSE, Kind::FaultStart { fault, name: name.into(), detail })
    }

    fn push(&mut self, at: Nanos, due: Due) {
        self.pushed += 1;
        self.due.insert((at, self.pushed), due);
    }

    fn end_later(&mut self, number: FaultId, lasts: Nanos) {
        self.push(self.recorder.now() + lasts, Due::End(number));
    }

    fn cluster(&self) -> MutexGuard<'a, Cluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts a process. A failure to spawn is the machine's fault rather than the server's, so the
/// process is only marked as down, and is retried during healing.
fn start(cluster: &mut Cluster, id: NodeId) {
    if let Err(error) = cluster.start(id) {
        cluster.process(id).life = Life::Down;
        eprintln!("warning: cannot start n{id}: {error}");
    }
}
