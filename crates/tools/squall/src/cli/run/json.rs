//! Formats the result of a run as JSON.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use squall_history::Violation;
use squall_testbed::{MissedFault, Unsupported};
use squall_trace::Verdict;

use super::result::{RunResult, Verification};
use crate::cli::program;

impl RunResult<'_> {
    /// Formats the result as one line of JSON.
    pub(crate) fn to_json(&self) -> Value {
        let (report, scenario) = (self.report, &self.plan.scenario);
        let (violations, reason) = match &report.verdict {
            Verdict::Pass => (&[][..], None),
            Verdict::Fail(violations) => (&violations[..], None),
            Verdict::Unknown(why) => (&[][..], Some(why)),
        };
        let (verified, diverged) = match &self.verified {
            Verification::Skipped => (None, None),
            Verification::FreshProcess => (Some(true), None),
            Verification::Diverged(difference) => (Some(false), Some(difference)),
        };
        let check = |(check, exercised): &(&'static str, bool)| match scenario.excuse.get(*check) {
            _ if *exercised => (*check, "exercised".to_owned()),
            Some(reason) => (*check, format!("excused: {reason}")),
            None => (*check, "not exercised".to_owned()),
        };
        let situations = report.coverage.iter().map(|reached| {
            let seen = json!({ "hits": reached.hits, "faults": reached.faults });
            (reached.point.name(), seen)
        });
        let set = self.overrides.iter().map(|(key, value)| format!("{key}={value}"));
        json!({
            "type": "run",
            "v": "1.0",
            "squall": crate::VERSION,
            "scenario": scenario.name,
            "seed": self.plan.seed,
            "set": set.collect::<Vec<_>>(),
            "flaw": program::flaw(scenario).map(|bug| bug.id),
            "verdict": report.verdict.name(),
            "exit": self.exit_code(),
            "reason": reason,
            "sig": report.verdict.signature(),
            "expected": self.is_expected(),
            "violations": violations.iter().map(violation_json).collect::<Vec<_>>(),
            "missed": report.missed.iter().map(missed_fault_json).collect::<Vec<_>>(),
            "left_out": report.unsupported.iter().map(skipped_json).collect::<Vec<_>>(),
            "checks": report.exercised.iter().map(check).collect::<BTreeMap<_, _>>(),
            "t": report.end_time,
            "events": report.events,
            "hash": format!("{:016x}", report.hash),
            "counters": report.counters.entries().into_iter().collect::<BTreeMap<_, _>>(),
            "situations": situations.collect::<BTreeMap<_, _>>(),
            "verified": verified,
            "diverged": diverged,
            "trace": self.trace.as_ref().map(|path| path.display().to_string()),
            "report": self.html_report.as_ref().map(|path| path.display().to_string()),
            "reproduce": self.reproduce,
            "wall_ms": u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX),
        })
    }
}

/// Converts a fault that had no effect to JSON.
fn missed_fault_json(fault: &MissedFault) -> Value {
    json!({
        "id": fault.id,
        "kind": fault.kind,
        "t": fault.at,
        "optional": fault.optional,
        "outside": fault.unsupported,
        "why": fault.reason,
    })
}

/// Converts a skipped fault or operation, with its count, to JSON.
fn skipped_json((left, times): (&Unsupported, &u64)) -> Value {
    json!({ "what": left.item, "why": left.reason, "times": times })
}

fn violation_json(violation: &Violation) -> Value {
    json!({
        "sig": violation.signature(),
        "check": violation.check,
        "kind": violation.kind,
        "msg": violation.message,
        "ops": violation.ops.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "nodes": violation.nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>(),
        "t": violation.at,
        "indexes": violation.indexes,
        "core": violation.core,
    })
}
