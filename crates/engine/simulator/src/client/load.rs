//! The pace and the contents of a client's random workload, which a `load` fault can override.

use squall_scenario::{Pacing, PacingOverride};
use squall_system::{Nanos, NodeId};

use super::attempts::pick_node;
use super::{Client, NextOp};
use crate::plan::FaultNumber;
use crate::world::World;

/// The pause after an operation that took no time, if the workload has none. Without it, a client
/// on a network without latency would keep virtual time from advancing.
const MIN_PAUSE: Nanos = 1_000_000;

/// A temporary change to a client's behavior, imposed by a `load` fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadOverride {
    pub(crate) fault: FaultNumber,
    pub(crate) pace: PacingOverride,
    /// The node that the client tries first for each operation, or `None` to leave the choice to
    /// the client.
    pub(crate) to: Option<NodeId>,
    /// The time at which the fault ends.
    pub(crate) until: Nanos,
}

impl LoadOverride {
    /// Scales a pause between operations to match this override's request rate. `default` is the
    /// pause that was sampled for the workload's normal `pace`.
    pub(crate) fn scale_pause(&self, default: Nanos, pace: Pacing) -> Nanos {
        let PacingOverride::Custom(other) = self.pace else { return default };
        let (new, old) = (u128::from(other.mean_interval()), u128::from(pace.mean_interval()));
        let pause = (u128::from(default) * new).checked_div(old).unwrap_or(new);
        Nanos::try_from(pause).unwrap_or(Nanos::MAX)
    }

    /// Returns `true` if this override changes the rate or the destination of operations that
    /// would normally be issued at `pace`.
    fn alters(&self, pace: Pacing) -> bool {
        match self.pace {
            PacingOverride::Paused => false,
            PacingOverride::Custom(other) if other.mean_interval() != pace.mean_interval() => true,
            _ => self.to.is_some(),
        }
    }
}

impl Client {
    /// Chooses the start time of the next operation of a random workload.
    pub(super) fn pace_next_op(&mut self, world: &mut World<'_>) -> Nanos {
        // Sample a pause, which a `load` fault may scale.
        let workload = &world.scenario().workload;
        let mut pause = self.generator.pause(workload, self.number + 1);
        if let Some(load) = self.load_override {
            pause = load.scale_pause(pause, workload.pace);
        }

        // A closed loop pauses after each operation. An open loop follows its own schedule, and
        // catches up if it has fallen behind.
        let mut at = match workload.pace {
            Pacing::Closed { .. } => world.now() + pause,
            Pacing::Open { .. } => {
                self.pace_at += pause;
                self.pace_at.max(world.now())
            }
        };
        if self.invoked_at == Some(at) {
            at += MIN_PAUSE;
        }

        // A `load` fault that pauses the client postpones the operation until the fault ends.
        match self.load_override {
            Some(load) if load.pace == PacingOverride::Paused && load.until > at => {
                world.misses_mut().confirm(load.fault);
                load.until
            }
            _ => at,
        }
    }

    /// Generates the next operation of a random workload. A `load` fault may dictate its node.
    pub(super) fn generate_op(&mut self, world: &mut World<'_>) -> NextOp {
        let workload = &world.scenario().workload;
        if let Some(load) = self.load_override
            && load.alters(workload.pace)
        {
            world.misses_mut().confirm(load.fault);
        }

        let generated = self.generator.generate(workload, self.number + 1);
        let forced = self.load_override.and_then(|load| load.to);
        let picked = generated.random_node_pick.map(|word| pick_node(world.serving, word));
        NextOp { op: generated.op, key: Some(generated.key_index), to: forced.or(picked) }
    }

    /// Applies a `load` fault's request rate and target node, starting with the client's next
    /// operation.
    pub(crate) fn apply_override(&mut self, world: &mut World<'_>, load: LoadOverride) {
        self.load_override = Some(load);
        if self.is_idle() {
            self.schedule_next_op(world);
        }
    }

    /// Restores the client's normal workload if `fault` is the `load` fault that changed it.
    pub(crate) fn end_override(&mut self, world: &mut World<'_>, fault: FaultNumber) {
        let Some(load) = self.load_override.take_if(|load| load.fault == fault) else { return };
        // If an `until` condition ended the fault, the client may be asleep until the time limit.
        if world.now() < load.until && self.is_idle() {
            self.schedule_next_op(world);
        }
    }

    /// Restores the client's normal workload.
    pub(crate) fn clear_override(&mut self) {
        self.load_override = None;
    }
}
