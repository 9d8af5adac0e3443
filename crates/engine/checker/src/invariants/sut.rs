//! The system under test doesn't panic, fail its own assertions, or halt without a good reason.

use std::collections::BTreeMap;

use squall_system::{AdminRequest, ConfChange, HaltReason, NodeId, NodeSet};
use squall_trace::{EventKind, FaultDetail, FaultKind, PanicInfo, Violation};

use crate::liveness::Liveness;
use crate::violation_log::ViolationLog;

invariant! {
    /// no node panics, fails an assertion, halts unexpectedly or refuses to start
    Sut needs Start {
        /// a node panicked; the signature ends in `#` and the source location
        Panic = "panic" from [],
        /// a node halted or refused to start; the signature ends in `#` and the reason, or a server's fatal message
        Halt = "halt" from [],
        /// an `always!` condition was false; the signature ends in `#` and its name
        Assertion = "assertion" from [],
        /// a node's output was invalid or exceeded a limit
        ProtocolError = "protocol-error" from [],
        /// a call into a node exceeded --hang-limit
        Hung = "hung" from [],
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
    let actor = if node == 0 { "a program of the operator".to_owned() } else { format!("n{node}") };
    let message = format!("{actor} failed the assertion `{name}`: {message}");
    let found = Violation::new(Kind::Assertion, message).with_location(name);
    findings.add(found.with_events(&[(node, seq)]));
}

/// Checks node halts.
///
/// The reason that a node gives is only accepted if an earlier event supports it. Otherwise, nodes
/// could exit at will, and the resulting loss of the quorum would waive the liveness checks.
#[derive(Debug, Default)]
pub(crate) struct HaltCheck {
    /// The nodes whose durable data a fault may have destroyed.
    damaged: NodeSet,
    /// The nodes that a fault may have asked to stop.
    asked_to_stop: NodeSet,
    /// The initial members whose removal has never been requested.
    permanent_members: NodeSet,
    /// The nodes that may have received a disk error.
    faulty_disks: NodeSet,
    /// The latest exit of each server since its node started.
    exits: BTreeMap<NodeId, Exit>,
}

/// The exit of a server's process.
#[derive(Debug)]
struct Exit {
    summary: String,
    detail: String,
}

impl HaltCheck {
    pub(crate) fn new(members: NodeSet) -> Self {
        HaltCheck { permanent_members: members, ..HaltCheck::default() }
    }

    /// Records that the disks of `nodes` may return errors.
    pub(crate) fn allow_disk_errors(&mut self, nodes: NodeSet) {
        self.faulty_disks = self.faulty_disks.union(nodes);
    }

    /// Records the reasons to halt that an event gives to nodes.
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &EventKind) {
        match event {
            EventKind::FaultStart { kind, detail, .. } => self.on_fault_start(*kind, detail),
            EventKind::AdminInvoke { admin, .. } => self.on_admin_request(admin),
            EventKind::Disk { node, error: Some(_), .. } => self.faulty_disks.insert(*node),
            EventKind::Start { node, .. } => drop(self.exits.remove(node)),
            EventKind::ProgramExit { node: node @ 1.., summary, detail, .. } => {
                let exit = Exit { summary: summary.to_string(), detail: detail.to_string() };
                self.exits.insert(*node, exit);
            }
            _ => {}
        }
    }

    fn on_fault_start(&mut self, kind: FaultKind, detail: &FaultDetail) {
        if kind == FaultKind::Disk {
            self.allow_disk_errors(detail.nodes);
        } else if kind == FaultKind::CrashLoop || detail.is_graceful_stop() {
            self.asked_to_stop = self.asked_to_stop.union(detail.nodes);
        }

        if let Some(forced) = detail.forced_members() {
            self.permanent_members = self.permanent_members.intersection(forced);
        }
    }

    fn on_admin_request(&mut self, request: &AdminRequest) {
        let AdminRequest::Reconfigure { changes, .. } = request else { return };
        for change in changes {
            if let ConfChange::Remove(node) = change {
                self.permanent_members.remove(*node);
            }
        }
    }

    /// Returns the violation for a server that never becomes ready.
    pub(crate) fn not_ready(&self, node: NodeId) -> Violation {
        let Some(Exit { summary, detail }) = self.exits.get(&node) else {
            return Violation::new(Liveness::NotReady, format!("n{node} has not become ready"));
        };
        let message = format!("n{node} exits whenever it tries to join ({detail})");
        Violation::new(Liveness::NotReady, message).with_location(summary)
    }

    /// Records that a fault may have destroyed durable data on the node's disk.
    pub(crate) fn damaged(&mut self, node: NodeId) {
        self.damaged.insert(node);
    }

    /// Reports a halt as a violation unless it was expected. A halt is expected if the node was
    /// stopped, was removed from the cluster, hit a disk error, or detected corruption caused by an
    /// injected fault.
    pub(crate) fn check_halt(
        &self,
        seq: u64,
        node: NodeId,
        reason: HaltReason,
        detail: &str,
        findings: &mut ViolationLog,
    ) {
        let (is_expected, objection) = match reason {
            HaltReason::ProtocolError => {
                let message = format!("n{node} violated the protocol: {detail}");
                return findings.report(Kind::ProtocolError, &[(node, seq)], message);
            }
            HaltReason::Hung => {
                let message = format!("n{node} hung: {detail}");
                return findings.report(Kind::Hung, &[(node, seq)], message);
            }
            HaltReason::Unsupported => (true, ""),
            HaltReason::Library => (false, ""),
            HaltReason::Corrupt | HaltReason::Inconsistent => (self.damaged.contains(node), ""),
            HaltReason::Stopped => {
                (self.asked_to_stop.contains(node), ", although it was not asked to")
            }
            HaltReason::Removed => (
                !self.permanent_members.contains(node),
                ", although its removal was never requested",
            ),
            HaltReason::DiskFailed => (
                self.faulty_disks.union(self.damaged).contains(node),
                ", although its disk never failed",
            ),
        };
        if is_expected {
            return;
        }

        let message = format!("n{node} halted ({}){objection}: {detail}", reason.name());
        let location = self.exits.get(&node).map_or(reason.name(), |exit| &exit.summary);
        let found = Violation::new(Kind::Halt, message).with_location(location);
        findings.add(found.with_events(&[(node, seq)]));
    }
}
