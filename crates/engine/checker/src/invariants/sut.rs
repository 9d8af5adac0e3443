//! The system under test doesn't panic, fail its own assertions, or halt without a good reason.

use std::collections::BTreeMap;

use squall_system::{HaltReason, NodeId, NodeSet};
use squall_trace::{
    AppliedExemption, EventKind, Exemption, FaultDetail, FaultKind, PanicInfo, Violation,
};

use crate::exit::{ExitContext, ExitFacts, Judgment, judge};
use crate::liveness::Liveness;
use crate::violation_log::ViolationLog;

invariant! {
    /// no node panics, fails an assertion, hangs, has invalid output, halts unexpectedly or refuses to start
    Sut needs Start {
        /// a node or a server's thread panicked; the signature ends in `#` and the source location, or a server's message
        Panic = "panic" from [],
        /// a node halted or refused to start; the signature ends in `#` and the reason
        Halt = "halt" from [],
        /// an `always!` condition was false, or a server logged a forbidden line; the signature ends in `#` and its name
        Assertion = "assertion" from [],
        /// a node's output was invalid or exceeded a limit
        ProtocolError = "protocol-error" from [],
        /// a call into a node exceeded --hang-limit, or a server was in an endless loop
        Hung = "hung" from [],
    }
}

/// Returns the violation for a server whose spin in `function` has outlasted the final checks.
#[must_use]
pub fn endless_spin(node: NodeId, function: &str) -> Violation {
    let message = format!("a thread of n{node} keeps spinning in `{function}`");
    Violation {
        nodes: vec![node],
        ..Violation::new(Kind::Hung, message).with_location("endless-loop")
    }
}

/// Returns the violation for the death of a server's thread.
pub(crate) fn thread_panic(seq: u64, node: NodeId, summary: &str, detail: &str) -> Violation {
    let found = Violation::new(Kind::Panic, format!("a thread of n{node} died: {detail}"));
    found.with_location(summary).with_events(&[(node, seq)])
}

/// Returns the violation for a failed `always!` in application code.
pub(crate) fn failed_assertion(seq: u64, node: NodeId, name: &str, message: &str) -> Violation {
    let (actor, node) = match node {
        0 => ("a program of the operator".to_owned(), 0),
        squall_trace::WORKLOAD => ("the workload".to_owned(), 0),
        _ => (format!("n{node}"), node),
    };
    let message = format!("{actor} failed the assertion `{name}`: {message}");
    Violation::new(Kind::Assertion, message).with_location(name).with_events(&[(node, seq)])
}

/// Tracks the requests that let a node halt, and reports the halts that are not acceptable.
#[derive(Debug, Default)]
pub(crate) struct HaltCheck {
    /// The nodes whose next halt an exemption allows.
    exempt: NodeSet,
    /// The nodes with a declared exit. It may be that of a child, so it exempts no other kind of halt.
    declared: NodeSet,
    /// The nodes that have been allowed to try joining again.
    rejoining: NodeSet,
    /// The nodes that a fault may have asked to stop.
    asked_to_stop: NodeSet,
    /// The latest exit of each server since its node started.
    exits: BTreeMap<NodeId, Exit>,
}

/// The exit of a server's process.
#[derive(Debug)]
struct Exit {
    summary: String,
    /// The exit status and the reason, without anything that differs between two such exits.
    detail: String,
    remarks: Vec<String>,
}

impl HaltCheck {
    /// Records the reasons to halt that an event gives to nodes.
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &EventKind) {
        match event {
            EventKind::FaultStart { kind, detail, .. } => self.on_fault_start(*kind, detail),
            EventKind::Exempt { applied } => self.on_exemption(applied),
            // A thread's exemption doesn't cover a later exit of its process.
            EventKind::ThreadPanic { node, .. } => self.exempt.remove(*node),
            EventKind::Start { node, .. } => {
                self.exits.remove(node);
                self.exempt.remove(*node);
                self.declared.remove(*node);
                self.rejoining.remove(*node);
            }
            EventKind::ProgramExit { node: node @ 1.., summary, detail, remarks, .. } => {
                let exit = Exit {
                    summary: summary.to_string(),
                    detail: detail.to_string(),
                    remarks: remarks.clone(),
                };
                self.exits.insert(*node, exit);
            }
            _ => {}
        }
    }

    fn on_exemption(&mut self, applied: &AppliedExemption) {
        use Exemption::{DamagedExit, DeclaredExit, DiskErrorExit};
        if applied.exemption == DeclaredExit {
            self.declared = self.declared.union(applied.nodes);
        } else if matches!(applied.exemption, DiskErrorExit | DamagedExit) {
            self.exempt = self.exempt.union(applied.nodes);
        } else if applied.exemption == Exemption::JoinRetry {
            self.rejoining = self.rejoining.union(applied.nodes);
        }
    }

    fn on_fault_start(&mut self, kind: FaultKind, detail: &FaultDetail) {
        // The detail of a task holds its name, which may be anything.
        if kind == FaultKind::CrashLoop || kind != FaultKind::Task && detail.is_graceful_stop() {
            self.asked_to_stop = self.asked_to_stop.union(detail.nodes);
        }
    }

    /// Returns the violation for a server that never becomes ready.
    pub(crate) fn not_ready(&self, node: NodeId) -> Violation {
        let Some(Exit { summary, detail, remarks }) = self.exits.get(&node) else {
            return Violation::new(Liveness::NotReady, format!("n{node} has not become ready"));
        };
        let message = format!("n{node} exits whenever it tries to join ({detail})");
        let found = Violation::new(Liveness::NotReady, message).with_location(summary);
        Violation { remarks: remarks.clone(), ..found }
    }

    /// Returns whether a fault may have asked `node` to stop.
    pub(crate) fn is_asked_to_stop(&self, node: NodeId) -> bool {
        self.asked_to_stop.contains(node)
    }

    /// Returns the violation for a panic, which has no exemption once it is recorded.
    pub(crate) fn panic(&self, seq: u64, node: NodeId, panic: &PanicInfo) -> Violation {
        let message = format!("n{node} panicked{}: {}", panic.location_suffix(), panic.message);
        let mut found = Violation::new(Kind::Panic, message).with_location(&panic.place);
        found.remarks.extend(self.exits.get(&node).iter().flat_map(|exit| exit.remarks.clone()));
        found.with_events(&[(node, seq)])
    }

    /// Reports a halt as a violation, unless it has been exempted or the `context` justifies it.
    pub(crate) fn check_halt(
        &self,
        seq: u64,
        node: NodeId,
        reason: HaltReason,
        detail: &str,
        context: ExitContext,
        violations: &mut ViolationLog,
    ) {
        let exit = ExitFacts { reason, names_disk_error: false, process: None };
        let is_acceptable = match judge(exit, context) {
            // The simulator knows more facts, so only an exemption that it has recorded counts.
            Judgment::Exempt(_) => self.rejoining.contains(node),
            Judgment::Failed => false,
            Judgment::Finished | Judgment::Removed | Judgment::Unsupported => true,
        };
        let is_declared = reason == HaltReason::Declared && self.declared.contains(node);
        if is_acceptable
            || is_declared
            || self.exempt.contains(node) && !reason.is_loss_of_control()
        {
            return;
        }

        let events = [(node, seq)];
        let exit = self.exits.get(&node);
        let summary = exit.map(|exit| exit.summary.as_str());

        let objection = match reason {
            HaltReason::ProtocolError => {
                let message = format!("n{node} violated the protocol: {detail}");
                return violations.report(Kind::ProtocolError, &events, message);
            }
            HaltReason::Hung => {
                let found = Violation::new(Kind::Hung, format!("n{node} hung: {detail}"));
                let found = found.with_location(summary.unwrap_or_default());
                return violations.add(found.with_events(&events));
            }
            HaltReason::Stopped => ", although it was not asked to",
            HaltReason::Removed => ", although its removal was never requested, or was refused",
            HaltReason::DiskFailed => ", although its disk had not failed",
            _ => "",
        };

        let detail = exit.map_or(detail, |exit| &exit.detail);
        let message = format!("n{node} stopped ({}){objection}: {detail}", reason.name());
        let mut found = Violation::new(Kind::Halt, message);
        found.remarks.extend(exit.iter().flat_map(|exit| exit.remarks.clone()));
        violations.add(found.with_location(summary.unwrap_or(reason.name())).with_events(&events));
    }
}
