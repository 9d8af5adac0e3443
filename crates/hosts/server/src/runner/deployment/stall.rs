//! The delivery of a `thread-stall` fault from the operator to a node's kernel.

use squall_linux::{Kernel, StallPoint};
use squall_scenario::ThreadStall;
use squall_simulator::operator::PlannedThreadStall;
use squall_trace::FaultId;

/// The thread stall of one boot of a node. A request only takes effect at the node's next input,
/// because the operator has no access to its kernel.
#[derive(Default)]
pub(crate) struct StallControl {
    requested: Option<PlannedThreadStall>,
    applied: Option<PlannedThreadStall>,
}

impl StallControl {
    /// Requests a stall or, with `None`, the end of the current one.
    pub(crate) fn request(&mut self, stall: Option<PlannedThreadStall>) {
        self.requested = stall;
    }

    /// Updates `kernel` if the request has changed since the last call.
    pub(crate) fn apply(&mut self, kernel: &mut Kernel) {
        if self.applied == self.requested {
            return;
        }
        self.applied.clone_from(&self.requested);

        let Some(stall) = &self.applied else { return kernel.set_stall(None) };
        let point = match stall.function.as_deref() {
            None => StallPoint::FileOperation,
            Some(ThreadStall::ANY_FUNCTION) => StallPoint::SampledFunction(stall.seed),
            Some(name) => StallPoint::Function(name.to_owned()),
        };
        kernel.set_stall(Some((point, stall.call)));
    }

    /// Returns the fault whose stall the kernel has been given.
    pub(crate) fn fault(&self) -> Option<FaultId> {
        self.applied.as_ref().map(|stall| stall.fault)
    }
}
