//! A node's calls to the application's storage, and the faults that are confined to them.
//!
//! When a call triggers a fault, the node waits until the fault has started, which takes no simulated
//! time. The fault therefore precedes the call's first disk operation. When the call returns, its disk
//! errors stop, and a crash that is still waiting for a later operation happens at once.

use std::ops::ControlFlow;

use squall_system::{CallStage, Effect};
use squall_trace::EventKind;

use super::SimNode;
use crate::plan::{FaultNumber, UNPLANNED};
use crate::protocol::{MAX_OPEN_CALLS, ProtocolError};
use crate::world::{ScheduledNodeEvent, World};

/// A storage call that has not returned yet.
pub(super) struct OpenCall {
    method: &'static str,
    /// The sequence number of the `storage.call` event.
    seq: u64,
    /// The faults that must not outlast the call.
    faults: Vec<FaultNumber>,
}

impl SimNode {
    /// Records a stage of a storage call. Returns `Break` if the node must wait or has gone down.
    pub(super) fn record_call(
        &mut self,
        world: &mut World<'_>,
        method: &'static str,
        stage: CallStage,
    ) -> ControlFlow<()> {
        let seq = match stage {
            CallStage::Begins => self.begin_call(world, method)?,
            CallStage::Succeeds => self.end_call(world, method, true)?,
            CallStage::Fails => self.end_call(world, method, false)?,
        };
        if !world.has_triggered(seq) {
            return ControlFlow::Continue(());
        }

        // The triggered action is already in the event queue, so it runs first.
        self.foreground.block();
        self.schedule(world, 0, ScheduledNodeEvent::EffectDone);
        ControlFlow::Break(())
    }

    fn begin_call(&mut self, world: &mut World<'_>, method: &'static str) -> ControlFlow<(), u64> {
        if !world.contract().storage_methods.contains(&method) {
            self.enforce(world, Err(ProtocolError::UndeclaredMethod(method)))?;
        }
        if self.open_calls.len() >= MAX_OPEN_CALLS {
            self.enforce(world, Err(ProtocolError::TooManyCalls))?;
        }

        ControlFlow::Continue(self.open_call(world, method))
    }

    /// Records the start of a call, and returns the sequence number of that event.
    fn open_call(&mut self, world: &mut World<'_>, method: &'static str) -> u64 {
        let event = EventKind::StorageCall { node: self.id, method: method.into() };
        let seq = world.record(self.cause, event);
        self.open_calls.push(OpenCall { method, seq, faults: Vec::new() });
        seq
    }

    /// Removes the oldest open call of `method`, and clears its disk faults.
    fn close_call(&mut self, method: &str) -> Option<OpenCall> {
        let position = self.open_calls.iter().position(|call| call.method == method)?;
        let call = self.open_calls.remove(position);
        self.end_disk_faults(&call);
        Some(call)
    }

    fn end_call(
        &mut self,
        world: &mut World<'_>,
        method: &'static str,
        succeeded: bool,
    ) -> ControlFlow<(), u64> {
        let Some(call) = self.close_call(method) else {
            self.halt(world, ProtocolError::UnexpectedReturn(method).into());
            return ControlFlow::Break(());
        };

        // A read is not an effect, so its failure has not been recorded yet.
        self.record_disk_faults(world, UNPLANNED);

        // This is the last moment for a crash that is confined to the call.
        if let Some(armed) = self.crashes.armed()
            && call.faults.contains(&armed.fault)
        {
            self.crash(world, armed.how, Some(armed.fault), armed.downtime);
            return ControlFlow::Break(());
        }

        let event = EventKind::StorageReturn { node: self.id, method: method.into(), succeeded };
        ControlFlow::Continue(world.record(call.seq, event))
    }

    /// Records the storage calls among the queued effects, and discards the rest. A turn that ends in a
    /// panic or in a refusal to start has no effects, but its calls show where it failed.
    pub(in crate::cluster) fn record_last_calls(&mut self, world: &mut World<'_>) {
        let node = self.id;
        while let Some(effect) = self.effects.pop() {
            let Effect::StorageCall { method, stage } = effect else { continue };
            if stage == CallStage::Begins {
                self.open_call(world, method);
            } else if let Some(call) = self.close_call(method) {
                let succeeded = stage == CallStage::Succeeds;
                let event = EventKind::StorageReturn { node, method: method.into(), succeeded };
                world.record(call.seq, event);
            }
        }
    }

    /// Confines `fault` to the call that began in the event `seq`, if this node is still inside it.
    pub(crate) fn confine_to_call(&mut self, seq: u64, fault: FaultNumber) {
        if let Some(call) = self.open_calls.iter_mut().find(|call| call.seq == seq) {
            call.faults.push(fault);
        }
    }

    /// Discards the open calls of a terminated process.
    pub(super) fn abandon_calls(&mut self) {
        while let Some(call) = self.open_calls.pop() {
            self.end_disk_faults(&call);
        }
    }

    fn end_disk_faults(&mut self, call: &OpenCall) {
        for &fault in &call.faults {
            self.disk_mut().clear_fault(fault);
        }
    }
}
