//! Formats the result of `squall check` as text or JSON.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use squall_history::foreign::Foreign;
use squall_history::linearizability::{Explained, Proof, Vocabulary};
use squall_history::{OpId, Operation, Outcome, UNTIMED, Violation};
use squall_trace::text;

use crate::cli::output::{self, Style, detail};
use crate::cli::{exit, program, words};

/// Maximum number of operations printed for a counterexample.
const LISTED_MAX: usize = 12;

/// The result of checking one history.
pub(crate) struct CheckResult<'a> {
    pub(crate) path: &'a Path,
    pub(crate) found: &'a Foreign,
    pub(crate) explained: Explained,
    /// Violations found by checks other than linearizability.
    pub(crate) others: Vec<Violation>,
    pub(crate) wall: Duration,
}

/// Returns the line printed before the check starts, with the detected format, model and size.
pub(super) fn banner(path: &Path, found: &Foreign, color: bool) -> String {
    let label = output::label("check", Style::Plain, color);
    let (format, model) = (found.format.name(), found.model.name());
    let keyed = match (found.format.may_lack_keys(), found.keyed) {
        (true, true) => "keyed, ",
        (true, false) => "plain, ",
        (false, _) => "",
    };
    let about = format!("{}  {format}, {model}, {keyed}{}", path.display(), size(found));
    format!("{label}  {}", words::folded(&about, 10, 10))
}

fn unknown(found: &Foreign) -> u64 {
    let is_open = |o: &&Operation| matches!(o.outcome, Outcome::Unknown(_));
    found.history.operations.iter().filter(is_open).count() as u64
}

fn keys(found: &Foreign) -> u64 {
    found.history.operations.iter().map(|o| o.op.key()).collect::<BTreeSet<_>>().len() as u64
}

fn size(found: &Foreign) -> String {
    let operations = found.history.operations.len() as u64;
    format!(
        "{} on {}, {} with unknown outcome",
        words::count(operations, "operation", "operations"),
        words::count(keys(found), "key", "keys"),
        words::grouped(unknown(found)),
    )
}

impl CheckResult<'_> {
    pub(crate) fn exit(&self) -> u8 {
        match &self.explained {
            Explained::No(_) => exit::FAIL,
            _ if !self.others.is_empty() => exit::FAIL,
            Explained::Yes => exit::PASS,
            Explained::Unknown(_) => exit::UNKNOWN,
        }
    }

    /// Formats the result as human-readable text.
    pub(crate) fn human(&self, color: bool) -> String {
        let wall = words::wall(self.wall);
        let mut out = match &self.explained {
            Explained::Yes => {
                let label = output::label("PASS", Style::Good, color);
                format!("{label}  linearizable: {}   wall {wall}\n", size(self.found))
            }
            Explained::Unknown(why) => {
                let label = output::label("UNKNOWN", Style::Open, color);
                let hint = match why.contains("not decided") {
                    true => detail("hint", "raise --check-limit or --check-memory"),
                    false => String::new(),
                };
                let why = words::folded(&format!("{why}   wall {wall}"), 10, 10);
                format!("{label}  {why}\n{hint}")
            }
            Explained::No(proof) => self.failed(proof, color),
        };
        for violation in &self.others {
            let label = output::label("FAIL", Style::Bad, color);
            let message = words::folded(&violation.message, 2, 2);
            out += &format!("{label}  {}\n\n  {message}\n\n", violation.signature());
        }
        out
    }

    fn failed(&self, proof: &Proof, color: bool) -> String {
        let violation = &proof.violation;
        let mut out = format!(
            "{}  {}   wall {}\n\n  {}\n\n",
            output::label("FAIL", Style::Bad, color),
            violation.signature(),
            words::wall(self.wall),
            words::folded(&format!("{}.", violation.message), 2, 2)
        );
        let listed = listed(proof);
        for operation in listed.iter().filter_map(|id| self.operation(*id)) {
            out += &format!("    {}\n", words::folded(&line(operation, proof.words), 4, 11));
        }
        let more = proof.part.iter().filter(|id| !listed.contains(id)).count() as u64;
        if more > 0 {
            out += &format!("    and {} more\n", words::grouped(more));
        }
        let placed = proof
            .order
            .iter()
            .map(|placed| format!("{} ({})", placed.id, words::optional(placed.held.as_deref())));
        let order = placed.collect::<Vec<_>>().join(", ");
        if !order.is_empty() {
            let order = format!("{order}; {} cannot come next", proof.next);
            out += &format!("\n{}", detail("order", &words::folded(&order, 13, 13)));
        }
        let prefix = format!(
            "the first {} of {} on key {} are linearizable; adding the response to {} makes \
                 the history invalid",
            words::grouped(proof.explained as u64),
            words::count(proof.answers as u64, "answer", "answers"),
            words::bytes(&proof.key),
            proof.next,
        );
        out += &detail("prefix", &words::folded(&prefix, 13, 13));
        if self.found.history.initial.is_none() && violation.kind == "value-never-written" {
            out += &detail("hint", "if keys have an initial value, pass it with --initial VALUE");
        }
        let meaning = format!("{} explain {}", program::command(), violation.signature());
        out + &detail("meaning", &meaning)
    }

    fn operation(&self, id: OpId) -> Option<&Operation> {
        self.found.history.operations.iter().find(|operation| operation.id == id)
    }

    /// Formats the result as one line of JSON.
    pub(crate) fn json(&self) -> String {
        let (verdict, reason) = match &self.explained {
            Explained::No(_) => ("fail", None),
            _ if !self.others.is_empty() => ("fail", None),
            Explained::Yes => ("pass", None),
            Explained::Unknown(why) => ("unknown", Some(why)),
        };
        let mut violations = Vec::new();
        if let Explained::No(proof) = &self.explained {
            violations.push(&proof.violation);
        }
        violations.extend(&self.others);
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
            Explained::No(proof) => {
                let order = proof.order.iter().map(|placed| {
                    let held = placed.held.as_deref().map(text::bytes);
                    json!({ "op": placed.id.to_string(), "held": held })
                });
                json!({
                    "key": text::bytes(&proof.key),
                    "explained": proof.explained,
                    "answers": proof.answers,
                    "next": proof.next.to_string(),
                    "witnesses": witnesses(proof).map(|id| id.to_string()).collect::<Vec<_>>(),
                    "part": proof.part.iter().map(|id| id.to_string()).collect::<Vec<_>>(),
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
            "format": self.found.format.name(),
            "model": self.found.model.name(),
            "operations": self.found.history.operations.len(),
            "keyed": self.found.keyed,
            "keys": keys(self.found),
            "unknown": unknown(self.found),
            "verdict": verdict,
            "reason": reason,
            "exit": self.exit(),
            "violations": violations,
            "proof": proof,
        });
        format!("{line}\n")
    }
}

/// Returns the operations that contradict the first response that can't be linearized.
fn witnesses(proof: &Proof) -> impl Iterator<Item = OpId> {
    proof.claim.witnesses().into_iter().map(|operation| operation.id)
}

/// Selects the operations of a counterexample to print, in invocation order. If there are too many,
/// returns the offending operation and its witnesses, followed by the most recent of the rest.
fn listed(proof: &Proof) -> Vec<OpId> {
    let ops = &proof.violation.ops;
    if ops.len() <= LISTED_MAX {
        return ops.clone();
    }
    let is_named = |id: &OpId| *id == proof.next || witnesses(proof).any(|named| named == *id);
    let (mut listed, others): (Vec<OpId>, Vec<OpId>) = ops.iter().copied().partition(is_named);
    let left_out = others.len().saturating_sub(LISTED_MAX.saturating_sub(listed.len()));
    listed.extend(&others[left_out..]);
    listed
}

/// Formats an operation, such as `c3.4  put x=7   invoked 1.395s  ok 1.433s`.
fn line(operation: &Operation, vocabulary: Vocabulary) -> String {
    let asked = vocabulary.asked(operation);
    let at = |at: u64| match at {
        at if at & UNTIMED != 0 => format!("#{}", at & !UNTIMED),
        at => text::time(at),
    };
    let invoked = at(operation.invoked_at);
    let end = match &operation.outcome {
        Outcome::Ok { output, .. } => {
            let answer = match output {
                squall_system::Output::Value(value) => {
                    format!(" -> {}", words::optional(value.as_deref()))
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
