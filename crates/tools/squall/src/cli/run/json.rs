//! Formats the result of a run as JSON.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use squall_history::Violation;
use squall_testbed::{LeftOut, MissedFault};
use squall_trace::Verdict;

use super::result::{RunResult, Verified};
use crate::cli::program;

impl RunResult<'_> {
    /// Formats the result as one line of JSON.
    pub(crate) fn json(&self) -> Value {
        let (report, scenario) = (self.report, &self.plan.scenario);
        let (violations, reason) = match &report.verdict {
            Verdict::Pass => (&[][..], None),
            Verdict::Fail(violations) => (&violations[..], None),
            Verdict::Unknown(why) => (&[][..], Some(why)),
        };
        let (verified, diverged) = match &self.verified {
            Verified::No => (None, None),
            Verified::Same => (Some(true), None),
            Verified::Differs(difference) => (Some(false), Some(difference)),
        };
        let check = |(check, fed): &(&'static str, bool)| match scenario.excuse.get(*check) {
            _ if *fed => (*check, "exercised".to_owned()),
            Some(reason) => (*check, format!("excused: {reason}")),
            None => (*check, "not exercised".to_owned()),
        };
        let situations = report.situations.iter().map(|reached| {
            let seen = json!({ "hits": reached.hits, "faults": reached.faults });
            (reached.situation.name(), seen)
        });
        let set = self.overrides.iter().map(|(key, value)| format!("{key}={value}"));
        json!({
            "type": "run",
            "v": "1.0",
            "squall": crate::VERSION,
            "scenario": scenario.name,
            "seed": self.plan.seed,
            "set": set.collect::<Vec<_>>(),
            "flaw": program::flaw(scenario).map(|flaw| flaw.id),
            "verdict": report.verdict.name(),
            "exit": self.exit(),
            "reason": reason,
            "sig": report.verdict.signature(),
            "expected": self.is_expected(),
            "violations": violations.iter().map(violation).collect::<Vec<_>>(),
            "missed": report.missed.iter().map(missed).collect::<Vec<_>>(),
            "left_out": report.left_out.iter().map(left_out).collect::<Vec<_>>(),
            "checks": report.exercised.iter().map(check).collect::<BTreeMap<_, _>>(),
            "t": report.at,
            "events": report.events,
            "hash": format!("{:016x}", report.hash),
            "counters": report.counters.each().into_iter().collect::<BTreeMap<_, _>>(),
            "situations": situations.collect::<BTreeMap<_, _>>(),
            "verified": verified,
            "diverged": diverged,
            "trace": self.trace.as_ref().map(|path| path.display().to_string()),
            "report": self.page.as_ref().map(|path| path.display().to_string()),
            "reproduce": self.reproduce,
            "wall_ms": u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX),
        })
    }
}

/// Converts a fault that had no effect to JSON.
fn missed(fault: &MissedFault) -> Value {
    json!({
        "id": fault.id,
        "kind": fault.kind,
        "t": fault.at,
        "optional": fault.optional,
        "outside": fault.outside,
        "why": fault.why,
    })
}

/// Converts a skipped fault or operation, with its count, to JSON.
fn left_out((left, times): (&LeftOut, &u64)) -> Value {
    json!({ "what": left.what, "why": left.why, "times": times })
}

fn violation(violation: &Violation) -> Value {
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
