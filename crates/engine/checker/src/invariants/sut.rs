//! A node's own end is a finding too: it panicked, or gave up over what it should have handled.

use squall_history::Violation;
use squall_system::{HaltReason, NodeId, NodeSet};
use squall_trace::PanicInfo;

use crate::findings::Findings;

invariant! {
    /// no node panics, refuses to start or ends itself
    "sut" needs Start {
        /// the code of a node panicked; the place follows after `#`
        Panic = "panic",
        /// a node ended itself, or refused to start; the reason follows after `#`
        Halt = "halt",
    }
}

/// A node's code panicked.
pub(crate) fn panicked(seq: u64, node: NodeId, panic: &PanicInfo, findings: &mut Findings) {
    let message = format!("n{node} panicked{}: {}", panic.at_place(), panic.message);
    let found = Violation::new(Kind::Panic, message).with_place(&panic.place);
    findings.add(found.with_events(&[(node, seq)]));
}

/// Remembers which disks are damaged.
#[derive(Debug, Default)]
pub(crate) struct Sut {
    damaged: NodeSet,
}

impl Sut {
    /// A fault that takes durable data struck the disk of a node.
    pub(crate) fn damaged(&mut self, node: NodeId) {
        self.damaged.insert(node);
    }

    /// A node ended itself. Being stopped, being removed and a failed disk are good reasons, and
    /// so is finding the damage that was done to its disk.
    pub(crate) fn halted(
        &self,
        seq: u64,
        node: NodeId,
        reason: HaltReason,
        detail: &str,
        findings: &mut Findings,
    ) {
        let is_finding = match reason {
            HaltReason::Corrupt | HaltReason::Inconsistent => !self.damaged.contains(node),
            HaltReason::Library => true,
            HaltReason::Stopped | HaltReason::Removed | HaltReason::DiskFailed => false,
        };
        if is_finding {
            let message = format!("n{node} halted ({}): {detail}", reason.name());
            let found = Violation::new(Kind::Halt, message).with_place(reason.name());
            findings.add(found.with_events(&[(node, seq)]));
        }
    }
}
