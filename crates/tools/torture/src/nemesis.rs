//! The nemesis: the faults of a plan, at their times, on real processes.
//!
//! Which faults, when, for how long and of which shape follows from scenario and seed, as in the
//! simulator. Their victims are found when they begin, from a stream that has the fault's
//! number. What happens then takes the time that it takes: a run is not repeated by its seed.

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

/// How often processes are looked after.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often the nemesis checks whether a process that left is still a member.
const RECALL: Nanos = 1_000_000_000;

/// What the nemesis needs.
pub(crate) struct Nemesis<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) cluster: &'a Mutex<Cluster>,
    pub(crate) links: &'a Links,
    pub(crate) recorder: &'a Arc<Recorder>,
    pub(crate) administrator: &'a Administrator<'a>,
    pub(crate) chance: Chance,
    /// When it stops.
    pub(crate) over: &'a AtomicBool,
    due: BTreeMap<(Nanos, u64), Due>,
    pushed: u64,
    /// Partitions that come and go, and whether they are on.
    flapping: Vec<(FaultId, Vec<Pair>, bool)>,
    /// Crash loops: the node, until when, and a stream of their own.
    looping: Vec<(FaultId, NodeId, Nanos, Stream)>,
}

/// Something that is due at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Start(FaultId),
    End(FaultId),
    Flap(FaultId),
    /// Checks whether a process that was asked to end has ended.
    Stop(Stopping),
    /// A process that was killed, or ended, starts again, if it has not been started since.
    Restart(NodeId, u64),
    /// A process in a crash loop has been up for long enough.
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

    /// Injects faults until `over` becomes true. `begun` is the time of the storm's beginning.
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
            // Reported before the run.
            other => assert!(!differences::exists(other), "{} is left out", other.kind()),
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
        // One operator at a time: a cluster that shrinks around a lost disk could lose its quorum.
        if !steps.is_empty() && self.cluster().open_wipe().is_none() {
            self.ask(scope, number, steps, Some(change.kind.name()), lasts);
        }
    }

    /// Asks for changes of the cluster, on a thread of their own.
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

    /// Starts processes that left although the others count them as members: they were added again
    /// before they knew of their removal.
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

    /// The nodes that fit a target at this moment.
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

/// A process that cannot be started is a matter of the machine: it stays down, and is missed when
/// all is healed.
fn start(cluster: &mut Cluster, id: NodeId) {
    if let Err(error) = cluster.start(id) {
        cluster.process(id).life = Life::Down;
        eprintln!("warning: n{id} cannot be started: {error}");
    }
}
