//! The nemesis, which starts and ends the faults of a plan.
//!
//! Every kind of fault implements [`Inject`], so declaring a fault in `squall-scenario` without
//! implementing it here is a compile error.
//!
//! Targets such as "the leader" are resolved when the fault starts, from a random stream that
//! belongs to that fault alone. The victims are then filtered by the scenario's `[allow]` table, which
//! bounds how many nodes can be unavailable at once. A fault that is left without a victim is
//! recorded as missed.

mod admin;
mod clock;
mod disk;
pub(crate) mod members;
pub(crate) mod network;
mod process;
mod replacement;
mod task;
mod thread;

use squall_environment::partition::DirectedLink;
use squall_environment::{RngStream, StreamKey};
use squall_scenario::{CrashPoint, Fault, FaultTarget, for_fault};
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::{Event, FaultDetail, FaultKind};

use crate::client::Client;
use crate::cluster::{Cluster, NodeLifecycle, SimNode};
use crate::plan::{self, FaultNumber};
use crate::recorder::conditions::Action;
use crate::recorder::missed::MissReason;
use crate::world::phase::Phase;
use crate::world::{ScheduledEvent, World};
use admin::AdminRequests;
use disk::Backups;
use network::Cuts;

pub use admin::{UNRECOGNIZED_ERROR, describe_admin_request};
pub(crate) use disk::backup_times;

/// The state that the nemesis keeps between events.
#[derive(Default)]
pub(crate) struct Nemesis {
    cuts: Cuts,
    backups: Backups,
    admin: AdminRequests,
    /// The active faults that have an `until` condition.
    open_ended: Vec<FaultNumber>,
    /// The nodes that a crash or restart fault keeps down until its `until` condition is met.
    downtimes: Vec<process::Downtime>,
}

/// The context for injecting faults: the nemesis, with mutable access to the parts of the
/// simulation that faults affect.
pub(crate) struct Injector<'r, 'a> {
    nemesis: &'r mut Nemesis,
    world: &'r mut World<'a>,
    cluster: &'r mut Cluster,
    clients: &'r mut [Client],
}

impl Nemesis {
    /// Creates an [`Injector`] that borrows the nemesis and the rest of the simulation.
    pub(crate) fn on<'r, 'a>(
        &'r mut self,
        world: &'r mut World<'a>,
        cluster: &'r mut Cluster,
        clients: &'r mut [Client],
    ) -> Injector<'r, 'a> {
        Injector { nemesis: self, world, cluster, clients }
    }
}

/// The behavior of one kind of fault.
pub(crate) trait Inject {
    /// Starts the fault, or returns the reason why it has no effect.
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult;

    /// Ends the fault. Only called if [`Fault::has_duration`] is true or the fault has an `until`
    /// condition.
    fn end(&self, _injector: &mut Injector<'_, '_>, _number: FaultNumber) {}
}

/// Returns the reason to report if `fault` starts but never affects anything, or `None` if it takes
/// effect by starting.
fn initial_miss_reason(fault: &Fault) -> Option<MissReason> {
    match fault {
        Fault::Partition(_)
        | Fault::Links(_)
        | Fault::Clog(_)
        | Fault::Hold(_)
        | Fault::Flap(_) => Some(MissReason::NoMessage),
        Fault::Reconfigure(_) | Fault::Transfer(_) | Fault::Membership(_) => {
            Some(MissReason::Incomplete)
        }
        Fault::Disk(_) => Some(MissReason::NoOperation),
        Fault::Pause(_) => Some(MissReason::NoInput),
        Fault::TickStall(_) => Some(MissReason::NoTimer),
        Fault::Load(_) => Some(MissReason::NoClientOperation),
        Fault::ThreadStall(stall) if stall.late.is_some() => Some(MissReason::NoHandover),
        Fault::ThreadStall(stall) if stall.function.is_some() => Some(MissReason::NoFunctionEntry),
        Fault::ThreadStall(_) => Some(MissReason::NoFileCall),
        Fault::Crash(crash) if crash.point != CrashPoint::Now => Some(MissReason::NoEffect),
        Fault::Crash(_) | Fault::CrashLoop(_) | Fault::Restart(_) | Fault::Destroy(_) => None,
        Fault::Task(_) => Some(MissReason::TaskFailed),
        Fault::Drift(_) | Fault::Jump(_) => None,
    }
}

/// Whether a fault took effect, and if not, the reason.
type StartResult = Result<(), MissReason>;

/// The parameters of a fault that is being started.
pub(crate) struct Injection {
    /// The fault's 1-based position in the plan.
    number: FaultNumber,
    duration: Nanos,
    /// Whether an `until` condition may end the fault before `duration` has elapsed.
    may_end_early: bool,
    /// The random stream for this fault's choices.
    stream: RngStream,
}

impl Injector<'_, '_> {
    /// Starts a planned fault and schedules its end, or records why it had no effect. Returns
    /// `true` if the fault started.
    pub(crate) fn start_fault(&mut self, number: FaultNumber) -> bool {
        if self.world.effective_plan.skip_reason(number).is_some()
            || !self.world.phases.is_fault_phase()
        {
            return false;
        }

        // Spare the cluster until it has formed, unless the scenario allows such faults.
        if !self.world.checker().formation().is_formed() && !self.world.scenario().allow.first_start
        {
            self.world.misses_mut().record(number, MissReason::FirstStart);
            return false;
        }

        // Resolve the targets that depend on the trigger, the membership or a tier.
        let planned = plan::fault(self.world.plan, number);
        let name = StreamKey::Target(planned.rng_stream_id(number).into());
        let mut stream = self.world.rng.stream(name);
        let mut fault = planned.fault.clone();
        let duration = planned.duration;
        self.name_targets(&mut fault, number, &mut stream);

        // Inject the fault, or record why it has no effect.
        let fault = &fault;
        let mut injection =
            Injection { number, duration, may_end_early: planned.until.is_some(), stream };
        self.world.misses_mut().start(number, initial_miss_reason(fault));
        if let Err(reason) = for_fault!(fault, one => one.begin(self, &mut injection)) {
            self.world.misses_mut().record(number, reason);
            return false;
        }

        // A fault that is aimed inside a storage call may only strike during that call.
        if planned.is_inside_call()
            && let Some(call) = self.world.triggering_event(Action::StartFault(number))
            && let Some(node) = call.subject
        {
            self.cluster[node].confine_to_call(call.seq, number);
        }

        // Arrange for the fault to end: after its duration, on its condition, or when its victims
        // have restarted.
        if fault.has_duration() || planned.until.is_some() {
            self.world.schedule(self.world.now() + duration, ScheduledEvent::FaultEnd(number));
        } else {
            self.await_restarts(number);
        }
        if let Some(until) = &planned.until {
            self.nemesis.open_ended.push(number);
            self.world.wait_for(Action::EndFault(number), until, self.world.now());
        }

        true
    }

    /// Replaces the targets `subject`, `peer`, `non-voter` and `tier:NAME` with the nodes that they
    /// stand for. A tier that is repeated stands for another of its nodes each time.
    fn name_targets(&self, fault: &mut Fault, number: FaultNumber, stream: &mut RngStream) {
        let mut involved = None;
        let mut named = NodeSet::EMPTY;
        for target in fault.targets_mut() {
            let node = match *target {
                FaultTarget::Subject | FaultTarget::Peer => {
                    let (subject, peer) =
                        *involved.get_or_insert_with(|| self.involved_nodes(number, stream));
                    if *target == FaultTarget::Subject { subject } else { peer }
                }
                FaultTarget::NonVoter => {
                    let up = self.cluster.ids(SimNode::is_up);
                    pick_one(up.difference(self.members().voters), stream)
                }
                FaultTarget::Tier(tier) => {
                    // Prefer a node that has not been named yet and, among those, a running one.
                    let nodes = self.world.scenario().cluster.nodes_of(tier);
                    let free = nodes.difference(named);
                    let up = free.intersection(self.cluster.ids(SimNode::is_up));
                    [up, free, nodes].into_iter().find_map(|choice| pick_one(choice, stream))
                }
                _ => continue,
            };

            named = named.union(node.into_iter().collect());
            *target = node.map_or(*target, FaultTarget::Node);
        }
    }

    /// Returns the subject and the peer of the event that triggered a fault.
    fn involved_nodes(
        &self,
        number: FaultNumber,
        stream: &mut RngStream,
    ) -> (Option<NodeId>, Option<NodeId>) {
        let event = self.world.triggering_event(Action::StartFault(number));
        let up = self.cluster.ids(SimNode::is_up);
        let leader = self.cluster.presumed_leader(self.world);
        let nodes = 1..=self.cluster.len();

        // If the event is not about a node, a random running one is the subject.
        let named = event.and_then(|event| match event.request {
            Some(id) => self.nemesis.admin.request(id).nodes().iter().next(),
            None => event.subject,
        });
        let subject = match named {
            Some(id) if nodes.contains(&id) => Some(id),
            _ => pick_one(up, stream),
        };

        // The peer is another node: the event's peer, the leader, or else a random running one.
        for peer in [event.and_then(|event| event.peer), leader] {
            if let Some(id) = peer
                && nodes.contains(&id)
                && peer != subject
            {
                return (subject, peer);
            }
        }
        let others = up.difference(subject.into_iter().collect());
        (subject, pick_one(others, stream))
    }

    /// Records the start of a planned fault, and returns the event's sequence number.
    fn fault_started(&mut self, number: FaultNumber, detail: FaultDetail) -> u64 {
        let kind = match plan::fault(self.world.plan, number).fault.kind() {
            FaultKind::Reconfigure | FaultKind::Transfer | FaultKind::Membership => {
                FaultKind::Admin
            }
            other => other,
        };
        let cause = self.world.cause_of(Action::StartFault(number));
        self.world.record_fault_start(cause, number, kind, detail)
    }

    /// Ends a fault that has no duration, or arranges for it to end when its victims restart.
    fn await_restarts(&mut self, number: FaultNumber) {
        let going_down = self.cluster.ids(|node| {
            node.lifecycle == NodeLifecycle::Down
                || node.is_stopping()
                || node.crashes.armed().is_some_and(|armed| armed.fault == number)
        });

        let mut faults = self.world.active_faults.iter_mut();
        if let Some(fault) =
            faults.find(|fault| fault.id == number && fault.kind != FaultKind::Admin)
        {
            fault.awaited = fault.nodes.intersection(going_down);
            if fault.awaited.is_empty() {
                let start = fault.start;
                self.world.record_fault_end(start, number);
            }
        }
    }

    /// Records the end of the faults that healing has undone. A probe leaves network faults in place
    /// unless it heals all nodes.
    pub(crate) fn record_healed_faults(&mut self) {
        let healed = self.world.phases.healed;
        let down = self.cluster.ids(|node| node.lifecycle == NodeLifecycle::Down);
        let is_partial =
            self.world.phases.phase() == Phase::Probe && healed.len() < self.cluster.iter().len();

        for active in self.world.active_faults.clone().into_iter().filter(|active| active.id > 0) {
            let is_over = match &plan::fault(self.world.plan, active.id).fault {
                // Healing doesn't end an admin request, or a fault that still awaits a restart.
                _ if active.kind == FaultKind::Admin
                    || !active.awaited.intersection(down).is_empty() =>
                {
                    false
                }
                Fault::Hold(_) | Fault::Load(_) | Fault::ThreadStall(_) => true,
                fault if matches!(fault, Fault::Links(_)) || fault.link_selector().is_some() => {
                    !is_partial
                }
                _ => !is_partial || active.nodes.difference(healed).is_empty(),
            };
            if is_over {
                self.world.record_fault_end(Event::NO_CAUSE, active.id);
            }
        }
    }

    /// Ends a fault. Does nothing after the fault phase, because only healing ends faults
    /// then.
    pub(crate) fn end_fault(&mut self, number: FaultNumber) {
        if !self.world.phases.is_fault_phase() {
            return;
        }

        let planned = plan::fault(self.world.plan, number);
        if planned.until.is_some() {
            // Both the condition and the time limit schedule the end. The earlier one applies.
            if !self.nemesis.open_ended.contains(&number) {
                return;
            }
            self.nemesis.open_ended.retain(|other| *other != number);
        }

        // Undo the fault, and record its end.
        self.nemesis.cuts.end(number);
        let fault = &planned.fault;
        for_fault!(fault, one => one.end(self, number));
        let cause = self.world.expire_fault(number);

        // Resume only now, so that the nodes' events follow the end of the fault in the trace.
        match fault {
            Fault::Pause(pause) => {
                let nodes = self.cluster.iter_mut();
                nodes.for_each(|node| node.resume(self.world, number, pause.gradual));
            }
            Fault::Crash(_) | Fault::Restart(_) => self.end_downtime(number, cause),
            _ => {}
        }
    }

    /// Ends the faults that hold messages, change the load or stall threads, and keeps all others
    /// in their current state.
    pub(crate) fn freeze_faults(&mut self) {
        let now = self.world.now();
        self.nemesis.cuts = Cuts::default();
        self.world.transport.holds.clear();
        self.clients.iter_mut().for_each(|client| client.clear_override());
        self.release_threads(|_| true);
        self.cluster.iter_mut().for_each(|node| node.freeze_faults(now));

        // A node whose armed crash was just cancelled will not restart, so no fault may wait for it.
        let going_down =
            self.cluster.ids(|node| node.lifecycle == NodeLifecycle::Down || node.is_stopping());
        for fault in &mut self.world.active_faults {
            fault.awaited = fault.awaited.intersection(going_down);
        }
    }

    /// Resolves a fault target to a non-empty set of running nodes. If no running node matches,
    /// returns the reason.
    fn require_targets(
        &self,
        target: FaultTarget,
        stream: &mut RngStream,
    ) -> Result<NodeSet, MissReason> {
        let targets = self.targets(target, stream);
        if targets.is_empty() { Err(self.miss_reason(target)) } else { Ok(targets) }
    }

    /// Returns why no running node matches `target`.
    fn miss_reason(&self, target: FaultTarget) -> MissReason {
        let FaultTarget::Node(node) = target else { return MissReason::NoRunningTarget };
        match self.cluster[node].lifecycle {
            NodeLifecycle::Up if self.world.protected_nodes().contains(node) => {
                MissReason::FirstStart
            }
            NodeLifecycle::Up | NodeLifecycle::Down => MissReason::Down(node),
            NodeLifecycle::Halted => MissReason::Halted(node),
            NodeLifecycle::New | NodeLifecycle::Removed => MissReason::NotMember(node),
        }
    }

    /// Resolves a fault target to the running nodes that it matches. The set may be empty.
    fn targets(&self, target: FaultTarget, stream: &mut RngStream) -> NodeSet {
        let excluded = match target {
            FaultTarget::Leader | FaultTarget::Follower => self.world.tier_nodes(),
            _ => NodeSet::EMPTY,
        };
        self.targets_except(target, excluded, stream)
    }

    fn targets_except(
        &self,
        target: FaultTarget,
        excluded: NodeSet,
        stream: &mut RngStream,
    ) -> NodeSet {
        let excluded = excluded.union(self.world.protected_nodes());
        let up = self.cluster.ids(SimNode::is_up).difference(excluded);
        resolve_target(target, up, || self.cluster.presumed_leader(self.world), stream)
    }

    /// Returns the nodes in `victims` that can be made unavailable without exceeding
    /// `allow.unavailable`. If not all of them fit, a random subset is chosen.
    fn within_unavailable_limit(&self, victims: NodeSet, stream: &mut RngStream) -> NodeSet {
        let Some(limit) = self.world.scenario().allow.unavailable else { return victims };

        // Victims that are already unavailable are free. New ones must fit within the limit.
        let unavailable_now = self.unavailable(&[]);
        let free = victims.intersection(unavailable_now);
        let room = limit.saturating_sub(unavailable_now.len() as u64);
        let taken = free.union(pick_many(victims.difference(unavailable_now), room, stream));

        // Taking a node down can also cut others off from a majority.
        let unavailable_after = self.unavailable_without(taken, &[]);
        if unavailable_after.len() as u64 > limit.max(unavailable_now.len() as u64) {
            return free;
        }
        taken
    }

    /// Returns `true` if the given links can be cut, in addition to the active faults, without
    /// exceeding `allow.unavailable`.
    fn is_cut_allowed(&self, pairs: &[DirectedLink]) -> bool {
        let Some(limit) = self.world.scenario().allow.unavailable else { return true };
        let unavailable_now = self.unavailable(pairs).len() as u64;
        unavailable_now <= limit || unavailable_now == self.unavailable(&[]).len() as u64
    }

    /// Returns the members that would be unavailable if the links in `cut` were cut in addition to
    /// the active faults. These members count toward `allow.unavailable`.
    ///
    /// A member is unavailable if it is down, paused, about to stop, on a faulty disk, or unable to
    /// reach a majority.
    fn unavailable(&self, cut: &[DirectedLink]) -> NodeSet {
        self.unavailable_without(NodeSet::EMPTY, cut)
    }

    /// Returns the members that would be unavailable without the nodes in `taken` and the links in
    /// `cut`.
    fn unavailable_without(&self, taken: NodeSet, cut: &[DirectedLink]) -> NodeSet {
        let members = self
            .cluster
            .ids(|node| !matches!(node.lifecycle, NodeLifecycle::New | NodeLifecycle::Removed))
            .difference(self.world.tier_nodes());
        let now = self.world.now();
        let available = self.cluster.ids(|node| node.is_available(now));
        let up = members.intersection(available).difference(taken);

        unavailable_nodes(members, up, |pair| {
            cut.contains(&pair) || self.nemesis.cuts.contains(pair)
        })
    }
}

/// Resolves a fault target, given the running nodes and the current leader. The result is empty if
/// no running node matches. Targets that depend on the membership, on tiers or on a trigger fall
/// back to a random node, as does the leader if there is none.
pub fn resolve_target(
    target: FaultTarget,
    up: NodeSet,
    leader: impl FnOnce() -> Option<NodeId>,
    stream: &mut RngStream,
) -> NodeSet {
    let picked = match target {
        FaultTarget::All => return up,
        FaultTarget::Node(id) => return up.intersection([id].into_iter().collect()),
        FaultTarget::Leader => leader().or_else(|| pick_one(up, stream)),
        FaultTarget::Follower | FaultTarget::NonVoter => {
            pick_one(up.difference(leader().into_iter().collect()), stream)
        }
        FaultTarget::Any | FaultTarget::Tier(_) | FaultTarget::Subject | FaultTarget::Peer => {
            pick_one(up, stream)
        }
    };
    picked.into_iter().collect()
}

/// Picks a random node, or returns `None` if the set is empty.
fn pick_one(set: NodeSet, stream: &mut RngStream) -> Option<NodeId> {
    if set.is_empty() {
        return None;
    }
    set.iter().nth(stream.uniform_below(set.len() as u64) as usize)
}

/// Picks `count` random nodes, or all of them if there are fewer.
fn pick_many(mut from: NodeSet, count: u64, stream: &mut RngStream) -> NodeSet {
    let mut picked = NodeSet::EMPTY;
    for _ in 0..count {
        let Some(id) = pick_one(from, stream) else { break };
        from.remove(id);
        picked.insert(id);
    }
    picked
}

/// Returns the members that are unavailable, either because they are not in `up` or because they
/// lack two-way connections to a majority of the members.
pub fn unavailable_nodes(
    members: NodeSet,
    up: NodeSet,
    is_cut: impl Fn(DirectedLink) -> bool,
) -> NodeSet {
    let mut unavailable = NodeSet::EMPTY;
    for id in members.iter() {
        let reached =
            up.iter().filter(|&other| id == other || !is_cut((id, other)) && !is_cut((other, id)));
        if reached.count() < members.majority() || !up.contains(id) {
            unavailable.insert(id);
        }
    }
    unavailable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_without_majority_is_unavailable() {
        let away = |members, up, cut: &[DirectedLink]| {
            unavailable_nodes(members, up, |pair| cut.contains(&pair))
        };
        let all = NodeSet::first_n(5);
        let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
        assert_eq!(away(all, all, &[]), NodeSet::EMPTY);
        assert_eq!(away(all, set(&[1, 2, 3, 5]), &[]), set(&[4]));
        let isolated = squall_environment::partition::isolate(2, all);
        assert_eq!(away(all, all, &isolated), set(&[2]));
        assert_eq!(away(all, set(&[1, 2, 3, 4]), &isolated), set(&[2, 5]));
        assert_eq!(away(all, set(&[1, 2, 3]), &isolated), all);
        // A link that is cut in one direction counts as broken.
        assert_eq!(away(set(&[1, 2]), set(&[1, 2]), &[(1, 2)]), set(&[1, 2]));
    }
}
