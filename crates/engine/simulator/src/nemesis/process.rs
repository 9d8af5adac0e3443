//! Injection of process faults (crashes, restarts, pauses and permanent losses) and of client load
//! changes.

use squall_environment::RngStream;
use squall_scenario::{
    Crash, CrashLoop, CrashMode, CrashPoint, Destroy, EffectClass, FaultTarget, Load, Pacing,
    PacingOverride, Pause, Restart,
};

use squall_system::{ConfigOverrides, NodeId, NodeSet};
use squall_trace::{Event, FaultDetail};

use super::{Inject, Injection, Injector, StartResult};
use crate::client::LoadOverride;
use crate::cluster::{ArmedCrash, CrashLoopState, NodeLifecycle, SimNode};
use crate::plan::FaultNumber;
use crate::recorder::missed::MissReason;

/// A node, identified with its incarnation, that a fault keeps down until the fault's `until`
/// condition is met.
pub(super) struct Downtime {
    fault: FaultNumber,
    node: NodeId,
    incarnation: u64,
}

impl Inject for Crash {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let how = self.how;
        let fault = injection.number;
        let downtime = injection.duration;
        let victims = injector.victims(self.target, Some(how), &mut injection.stream)?;

        let mut detail = FaultDetail::for_nodes(crash_label(how), victims);
        if let CrashPoint::Effect { n, class, stage } = self.point {
            let effect = if class == EffectClass::Any { "effect" } else { class.name() };
            detail = detail.with_number(effect, n).with_text("crash", stage.name());
        }
        let cause = injector.fault_started(fault, detail);

        injector.track_downtime(injection, victims);
        for id in victims.iter() {
            match self.point {
                CrashPoint::Now => {
                    injector.cluster[id].take_down(injector.world, how, fault, downtime, cause)
                }
                CrashPoint::Effect { n, class, stage } => {
                    let remaining = n.max(1);
                    let armed = ArmedCrash { remaining, class, stage, how, fault, downtime };
                    injector.cluster[id].crashes.arm(armed);
                }
            }
        }
        Ok(())
    }
}

impl Inject for Destroy {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let stopped = injector.cluster.ids(SimNode::is_offline);
        let victims = match self.target {
            FaultTarget::Node(id) if stopped.contains(id) => [id].into_iter().collect(),
            target => injector.victims(target, None, &mut injection.stream)?,
        };

        injector.fault_started(injection.number, FaultDetail::for_nodes("", victims));
        for id in victims.iter() {
            injector.cluster[id].destroy(injector.world, injection.number);
        }
        Ok(())
    }
}

impl Inject for Restart {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        // A node that has exited after its removal can still be forced to become a member again,
        // and an operator can replace the program of a server that is down.
        let is_forced = self.setup.get(ConfigOverrides::MEMBERS_KEY).is_some();
        let changes_program =
            self.setup.target_release().is_some() && injector.world.checker().has_operator();
        let is_reachable_offline = |id: NodeId| match injector.cluster[id].lifecycle {
            NodeLifecycle::Removed => is_forced,
            NodeLifecycle::Down => changes_program,
            NodeLifecycle::New | NodeLifecycle::Up | NodeLifecycle::Halted => false,
        };
        let victims = match self.target {
            FaultTarget::Node(id) if is_reachable_offline(id) => [id].into_iter().collect(),
            target => injector.victims(target, Some(self.how), &mut injection.stream)?,
        };

        let detail =
            FaultDetail::for_nodes(crash_label(self.how), victims).with_overrides(&self.setup);
        let fault = injection.number;
        let downtime = injection.duration;
        let cause = injector.fault_started(fault, detail);

        // These requests were meant for the old cluster, whose other servers will be wiped.
        if is_forced && injector.world.checker().has_operator() {
            injector.cancel_requests();
        }
        match self.setup.target_release() {
            Some(1) => injector.world.counters_mut().rollbacks += 1,
            Some(_) => injector.world.counters_mut().upgrades += 1,
            None => {}
        }

        injector.track_downtime(injection, victims);
        for id in victims.iter() {
            let node = &mut injector.cluster[id];
            node.setup = self.setup.clone();
            if node.is_up() {
                node.take_down(injector.world, self.how, fault, downtime, cause);
            } else if node.lifecycle == NodeLifecycle::Removed {
                node.lifecycle = NodeLifecycle::Down;
                node.restart_after(injector.world, downtime);
            }
        }
        Ok(())
    }
}

/// Pauses the targeted nodes. [`Injector::end_fault`] resumes them after it has recorded the end of
/// the fault.
impl Inject for Pause {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let victims = injector.victims(self.target, None, &mut injection.stream)?;
        for id in victims.iter() {
            injector.cluster[id].pause(injection.number, self.gradual);
        }
        injector.fault_started(injection.number, FaultDetail::for_nodes("", victims));
        Ok(())
    }
}

impl Inject for CrashLoop {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let how = self.how;
        let fault = injection.number;
        let up = self.up;
        let victims = injector.victims(self.target, Some(how), &mut injection.stream)?;
        injector.fault_started(fault, FaultDetail::for_nodes("", victims));

        let until = injector.world.now() + injection.duration;
        let state = CrashLoopState { how, fault, up, until, iteration: 0 };
        for id in victims.iter() {
            injector.cluster[id].crashes.begin_loop(state);
            let downtime = injection.stream.uniform_between(up.0, up.1);
            injector.cluster[id].take_down(injector.world, how, fault, downtime, Event::NO_CAUSE);
        }
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.cluster.iter_mut().for_each(|node| node.crashes.end_loop(number));
    }
}

impl Injector<'_, '_> {
    /// If a crash or restart fault has an `until` condition, records the nodes that it took down so
    /// that they can be restarted when the condition is met.
    fn track_downtime(&mut self, injection: &Injection, victims: NodeSet) {
        if !injection.may_end_early {
            return;
        }

        for node in victims.iter() {
            let incarnation = self.cluster[node].incarnation;
            self.nemesis.downtimes.push(Downtime { fault: injection.number, node, incarnation });
        }
    }

    /// Restarts the nodes that a fault took down. `cause` is the event that ended the fault.
    pub(super) fn end_downtime(&mut self, fault: FaultNumber, cause: u64) {
        let ended = self.nemesis.downtimes.extract_if(.., |downtime| downtime.fault == fault);
        for Downtime { node, incarnation, .. } in ended {
            if self.cluster[node].incarnation == incarnation {
                self.cluster[node].end_downtime(fault, cause);
                self.cluster.restart(self.world, node, incarnation);
            }
        }
    }

    /// Resolves a fault's target to the nodes that can be taken down within `allow.unavailable`.
    /// For a graceful stop, nodes that are already stopping are excluded.
    pub(super) fn victims(
        &self,
        target: FaultTarget,
        how: Option<CrashMode>,
        stream: &mut RngStream,
    ) -> Result<NodeSet, MissReason> {
        let mut targets = self.require_targets(target, stream)?;
        if how == Some(CrashMode::Stop) {
            targets = targets.difference(self.cluster.ids(SimNode::is_stopping));
            if targets.is_empty() {
                return Err(MissReason::Stopping);
            }
        }

        let allowed = self.within_unavailable_limit(targets, stream);
        if allowed.is_empty() { Err(MissReason::TooManyUnavailable) } else { Ok(allowed) }
    }
}

/// Returns the name that traces use for this kind of crash.
fn crash_label(how: CrashMode) -> &'static str {
    match how {
        CrashMode::Power => "power failure",
        CrashMode::Kill => "kill",
        CrashMode::Stop => FaultDetail::GRACEFUL_STOP,
    }
}

impl Inject for Load {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let orders = &self.orders;
        let until = (injector.world.now() + injection.duration)
            .min(injector.world.scenario().limits.duration);
        let load =
            LoadOverride { fault: injection.number, pace: orders.pace, to: orders.to, until };
        for (id, client) in (1..).zip(injector.clients.iter_mut()) {
            if orders.clients.is_empty() || orders.clients.contains(&id) {
                client.apply_override(injector.world, load);
            }
        }

        let how = match orders.pace {
            PacingOverride::Unchanged => "",
            PacingOverride::Paused => "paused",
            PacingOverride::Custom(Pacing::Closed { .. }) => "closed",
            PacingOverride::Custom(Pacing::Open { .. }) => "open",
        };
        let mut detail = FaultDetail::for_nodes(how, orders.to.into_iter().collect::<NodeSet>());
        if let PacingOverride::Custom(pace) = orders.pace {
            detail = detail.with_number("every_ns", pace.mean_interval());
        }
        if !orders.clients.is_empty() {
            let names: Vec<String> = orders.clients.iter().map(|id| format!("c{id}")).collect();
            detail = detail.with_text("clients", names.join(" "));
        }

        injector.fault_started(injection.number, detail);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.clients.iter_mut().for_each(|client| client.end_override(injector.world, number));
    }
}
