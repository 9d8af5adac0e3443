//! The system under test doesn't panic, fail its own assertions, or halt without a good reason.

use squall_history::Violation;
use squall_system::{HaltReason, NodeId, NodeSet};
use squall_trace::PanicInfo;

use crate::violation_log::ViolationLog;

invariant! {
    /// no node panics, fails an assertion, halts unexpectedly or refuses to start
    "sut" needs Start {
        /// a node panicked; the signature ends in `#` and the source location
        Panic = "panic" from [],
        /// a node halted or refused to start; the signature ends in `#` and the reason
        Halt = "halt" from [],
        /// an `always!` condition was false; the signature ends in `#` and its name
        Assertion = "assertion" from [],
        /// a node's output was invalid or exceeded a limit, or its process stopped responding
        ProtocolError = "protocol-error" from [],
    }
}

/// Reports a panic, which is always a violation.
pub(crate) fn report_panic(seq: u64, node: NodeId, panic: &PanicInfo, findings: &mut ViolationLog) {
    let message = format!("n{node} panicked{}: {}", panic.location_suffix(), panic.message);
    let found = Violation::new(Kind::Panic, message).with_location(&panic.place);
    findings.add(found.with_events(&[(node, seq)]));
}

/// Reports a failed `always!` in application code.
pub(crate) fn report_assertion(
    seq: u64,
    node: NodeId,
    name: &str,
    message: &str,
    findings: &mut ViolationLog,
) {
    let message = format!("n{node} failed the assertion `{name}`: {message}");
    let found = Violation::new(Kind::Assertion, message).with_location(name);
    findings.add(found.with_events(&[(node, seq)]));
}

/// Checks node halts. Remembers which disks were damaged by faults, because those nodes may
/// legitimately halt on corrupt data.
#[derive(Debug, Default)]
pub(crate) struct HaltCheck {
    damaged: NodeSet,
}

impl HaltCheck {
    /// Records that a fault may have destroyed durable data on the node's disk.
    pub(crate) fn damaged(&mut self, node: NodeId) {
        self.damaged.insert(node);
    }

    /// Reports a halt, unless the node was stopped, was removed from the cluster, hit a disk error,
    /// or detected corruption that a fault caused.
    pub(crate) fn check_halt(
        &self,
        seq: u64,
        node: NodeId,
        reason: HaltReason,
        detail: &str,
        findings: &mut ViolationLog,
    ) {
        let is_finding = match reason {
            HaltReason::Corrupt | HaltReason::Inconsistent => !self.damaged.contains(node),
            HaltReason::Library => true,
            HaltReason::ProtocolError => {
                let message = format!("n{node} violated the protocol: {detail}");
                return findings.report(Kind::ProtocolError, &[(node, seq)], message);
            }
            HaltReason::Stopped | HaltReason::Removed | HaltReason::DiskFailed => false,
        };
        if is_finding {
            let message = format!("n{node} halted ({}): {detail}", reason.name());
            let found = Violation::new(Kind::Halt, message).with_location(reason.name());
            findings.add(found.with_events(&[(node, seq)]));
        }
    }
}
