//! Formats the result of `squall check` as text or JSON.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use squall_history::formats::ImportedHistory;
use squall_history::linearizability::{Counterexample, ExplainedVerdict, Vocabulary};
use squall_history::{OpId, Operation, Outcome, UNTIMED, Violation};
use squall_trace::text;

use crate::cli::output::{self, Style, detail};
use crate::cli::{exit, format, program};

/// Maximum number of operations printed for a counterexample.
const MAX_LISTED: usize = 12;

/// The result of checking one history.
pub(crate) struct CheckResult<'a> {
    pub(crate) path: &'a Path,
    pub(crate) input: &'a ImportedHistory,
    pub(crate) explained: ExplainedVerdict,
    /// Violations found by checks other than linearizability.
    pub(crate) other_violations: Vec<Violation>,
    pub(crate) wall: Duration,
}

/// Returns the line printed before the check starts, with the detected format, model and size.
pub(super) fn banner(path: &Path, found: &ImportedHistory, color: bool) -> String {
    let label = output::label("check", Style::Plain, color);
    let (format, model) = (found.format.name(), found.model.name());
    let keyed = match (found.format.may_lack_keys(), found.keyed) {
        (true, true) => "keyed, ",
        (true, false) => "plain, ",
        (false, _) => "",
    };
    let about = format!("{}  {format}, {model}, {keyed}{}", path.display(), size(found));
    format!("{label}  {}", format::wrap(&about, 10, 10))
}

fn unknown(found: &ImportedHistory) -> u64 {
    let is_open = |o: &&Operation| matches!(o.outcome, Outcome::Unknown(_));
    found.history.operations.iter().filter(is_open).count() as u64
}

fn keys(found: &ImportedHistory) -> u64 {
    found.history.operations.iter().map(|o| o.op.key()).collect::<BTreeSet<_>>().len() as u64
}

fn size(found: &ImportedHistory) -> String {
    let operations = found.history.operations.len() as u64;
    format!(
        "{} on {}, {} with unknown outcome",
        format::count(operations, "operation", "operations"),
        format::count(keys(found), "key", "keys"),
        format::thousands(unknown(found)),
    )
}

impl CheckResult<'_> {
    pub(crate) fn exit_code(&self) -> u8 {
        match &self.explained {
            ExplainedVerdict::No(_) => exit::FAIL,
            _ if !self.other_violations.is_empty() => exit::FAIL,
            ExplainedVerdict::Yes => exit::PASS,
            ExplainedVerdict::Unknown(_) => exit::UNKNOWN,
        }
    }

    /// Formats the result as human-readable text.
    pub(crate) fn to_text(&self, color: bool) -> String {
        let wall = format::wall_time(self.wall);
        let mut out = match &self.explained {
            ExplainedVerdict::Yes => {
                let label = output::label("PASS", Style::Success, color);
                format!("{label}  linearizable: {}   wall {wall}\n", size(self.input))
            }
            ExplainedVerdict::Unknown(reason) => {
                let label = output::label("UNKNOWN", Style::Warning, color);
                let hint = match reason.contains("not decided") {
                    true => detail("hint", "raise --check-limit or --check-memory"),
                    false => String::new(),
                };
                let reason = format::wrap(&format!("{reason}   wall {wall}"), 10, 10);
                format!("{label}  {reason}\n{hint}")
            }
            ExplainedVerdict::No(proof) => self.format_failure(proof, color),
        };
        for violation in &self.other_violations {
            let label = output::label("FAIL", Style::Failure, color);
            let message = format::wrap(&violation.message, 2, 2);
            out += &format!("{label}  {}\n\n  {message}\n\n", violation.signature());
        }
        out
    }

    fn format_failure(&self, proof: &Counterexample, color: bool) -> String {
        let violation = &proof.violation;
        let mut out = format!(
            "{}  {}   wall {}\n\n  {}\n\n",
            output::label("FAIL", Style::Failure, color),
            violation.signature(),
            format::wall_time(self.wall),
            format::wrap(&format!("{}.", violation.message), 2, 2)
        );
        let listed = operations_to_list(proof);
        for operation in listed.iter().filter_map(|id| self.operation(*id)) {
            out += &format!("    {}\n", format::wrap(&line(operation, proof.vocabulary), 4, 11));
        }
        let more = proof.operations.iter().filter(|id| !listed.contains(id)).count() as u64;
        if more > 0 {
            out += &format!("    and {} more\n", format::thousands(more));
        }
        let placed = proof
            .order
            .iter()
            .map(|placed| format!("{} ({})", placed.id, format::optional(placed.value.as_deref())));
        let order = placed.collect::<Vec<_>>().join(", ");
        if !order.is_empty() {
            let order = format!("{order}; {} cannot come next", proof.failing_op);
            out += &format!("\n{}", detail("order", &format::wrap(&order, 13, 13)));
        }
        let prefix = format!(
            "the first {} of {} on key {} are linearizable; adding the response to {} makes \
                 the history invalid",
            format::thousands(proof.explained as u64),
            format::count(proof.responses as u64, "answer", "answers"),
            format::bytes(&proof.key),
            proof.failing_op,
        );
        out += &detail("prefix", &format::wrap(&prefix, 13, 13));
        if self.input.history.initial.is_none() && violation.kind == "value-never-written" {
            out += &detail("hint", "if keys have an initial value, pass it with --initial VALUE");
        }
        let meaning = format!("{} explain {}", program::command(), violation.signature());
        out + &detail("meaning", &meaning)
    }

    fn operation(&self, id: OpId) -> Option<&Operation> {
        self.input.history.operations.iter().find(|operation| operation.id == id)
    }

    /// Formats the result as one line of JSON.
    pub(crate) fn to_json(&self) -> String {
        let (verdict, reason) = match &self.explained {
            ExplainedVerdict::No(_) => ("fail", None),
            _ if !self.other_violations.is_empty() => ("fail", None),
            ExplainedVerdict::Yes => ("pass", None),
            ExplainedVerdict::Unknown(why) => ("unknown", Some(why)),
        };
        let mut violations = Vec::new();
        if let ExplainedVerdict::No(proof) = &self.explained {
            violations.push(&proof.violation);
        }
        violations.extend(&self.other_violations);
        let violations: Vec<_> = violations
            .iter()
            .map(|violation| {
                json!({
                    "sig": violation.signature(),
                    "check": violation.check,
                    "message": violation.message,
                    "ops": violation.ops.iter().map(|id| id.to_string()).collect::<Vec<_>>(),
                    "core": violation.core,
                })
            })
            .collect();
        let proof = match &self.explained {
            ExplainedVerdict::No(proof) => {
                let order = proof.order.iter().map(|placed| {
                    let held = placed.value.as_deref().map(text::bytes);
                    json!({ "op": placed.id.to_string(), "held": held })
                });
                json!({
                    "key": text::bytes(&proof.key),
                    "explained": proof.explained,
                    "answers": proof.responses,
                    "next": proof.failing_op.to_string(),
                    "witnesses": witnesses(proof).map(|id| id.to_string()).collect::<Vec<_>>(),
                    "part": proof.operations.iter().map(|id| id.to_string()).collect::<Vec<_>>(),
                    "order": order.collect::<Vec<_>>(),
                })
            }
            _ => serde_json::Value::Null,
        };
        let line = json!({
            "type": "check",
            "v": "1.0",
            "squall": crate::VERSION,
            "file": self.path.display().to_string(),
            "format": self.input.format.name(),
            "model": self.input.model.name(),
            "operations": self.input.history.operations.len(),
            "keyed": self.input.keyed,
            "keys": keys(self.input),
            "unknown": unknown(self.input),
            "verdict": verdict,
            "reason": reason,
            "exit": self.exit_code(),
            "violations": violations,
            "proof": proof,
        });
        format!("{line}\n")
    }
}

/// Returns the operations that contradict the first response that can't be linearized.
fn witnesses(proof: &Counterexample) -> impl Iterator<Item = OpId> {
    proof.claim.witnesses().into_iter().map(|operation| operation.id)
}

/// Selects the operations of a counterexample to print, in invocation order. If there are too many,
/// returns the offending operation and its witnesses, followed by the most recent of the rest.
fn operations_to_list(proof: &Counterexample) -> Vec<OpId> {
    let ops = &proof.violation.ops;
    if ops.len() <= MAX_LISTED {
        return ops.clone();
    }
    let is_named =
        |id: &OpId| *id == proof.failing_op || witnesses(proof).any(|named| named == *id);
    let (mut listed, others): (Vec<OpId>, Vec<OpId>) = ops.iter().copied().partition(is_named);
    let left_out = others.len().saturating_sub(MAX_LISTED.saturating_sub(listed.len()));
    listed.extend(&others[left_out..]);
    listed
}

/// Formats an operation, such as `c3.4  put x=7   invoked 1.395s  ok 1.433s`.
fn line(operation: &Operation, vocabulary: Vocabulary) -> String {
    let asked = vocabulary.describe_request(operation);
    let at = |at: u64| match at {
        at if at & UNTIMED != 0 => format!("#{}", at & !UNTIMED),
        at => text::time(at),
    };
    let invoked = at(operation.invoked_at);
    let end = match &operation.outcome {
        Outcome::Ok { output, .. } => {
            let answer = match output {
                squall_system::Output::Value(value) => {
                    format!(" -> {}", format::optional(value.as_deref()))
                }
                squall_system::Output::Swapped(true) if vocabulary == Vocabulary::Lock => {
                    String::new()
                }
                squall_system::Output::Swapped(swapped) => format!(" -> {swapped}"),
                squall_system::Output::Done => String::new(),
            };
            format!("ok {}{answer}", at(operation.returned_at))
        }
        Outcome::Failed(_) => "failed".to_owned(),
        Outcome::Unknown(_) => "unknown".to_owned(),
    };
    format!("{:<6} {asked:<20} invoked {invoked}  {end}", operation.id.to_string())
}
