//! Formats the result of a run as text or JSON.
//!
//! The text for a failure is designed to fit in 25 lines and ends with the command that reproduces
//! it.

use std::path::PathBuf;
use std::time::Duration;

use squall_history::Violation;
use squall_scenario::Plan;
use squall_system::Nanos;
use squall_testbed::{MissedFault, Report};
use squall_trace::Verdict;

use crate::cli::output::{self, detail};
use crate::cli::record::Difference;
use crate::cli::words::{count, folded, grouped, quoted};
use crate::cli::{exit, program, words};

/// Maximum number of characters shown of a violation message.
const SENTENCE_MAX: usize = 400;

/// Maximum number of events, nodes or log indexes listed as evidence.
const PROOF_MAX: usize = 4;

/// The column where text starts after a status label.
const TEXT: usize = 10;

/// The column where text starts in a detail line.
const DETAIL: usize = 13;

/// Maximum length of the line that lists coverage points.
const LINE_MAX: usize = 67;

/// The result of rerunning a failure to check that it is deterministic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verified {
    /// The run was not repeated.
    No,
    /// It did.
    Same,
    /// The second run produced different events.
    Differs(Difference),
}

/// The result of a run, with everything needed to print it.
pub(crate) struct RunResult<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) overrides: &'a [(String, String)],
    pub(crate) report: &'a Report,
    /// The cause of the first violation, split into lines. Empty unless the run failed.
    pub(crate) explanation: Vec<String>,
    pub(crate) verified: Verified,
    /// The path of the trace, if one was saved.
    pub(crate) trace: Option<PathBuf>,
    /// The path of the HTML report, if one was written.
    pub(crate) page: Option<PathBuf>,
    /// The command line that reproduces the run.
    pub(crate) reproduce: String,
    pub(crate) wall: Duration,
}

impl RunResult<'_> {
    pub(crate) fn exit(&self) -> u8 {
        match &self.verified {
            Verified::Differs(_) => exit::NONDETERMINISM,
            _ => exit::of(&self.report.verdict),
        }
    }

    /// Returns whether the run failed with a signature that the scenario's `[expect]` table allows.
    pub(crate) fn is_expected(&self) -> bool {
        let Verdict::Fail(found) = &self.report.verdict else { return false };
        found.iter().any(|violation| self.plan.scenario.expect.allows(&violation.signature()))
    }

    /// Formats the result as human-readable text.
    pub(crate) fn human(&self, color: bool) -> String {
        if let Verified::Differs(difference) = &self.verified {
            return difference.human(color) + &self.last_lines();
        }
        match &self.report.verdict {
            Verdict::Pass => self.passed(color),
            Verdict::Unknown(why) => format!(
                "{}  {}\n          {}\n{}{}{}",
                output::verdict(&self.report.verdict, color),
                folded(why, TEXT, TEXT),
                self.clocks(),
                self.counts(),
                self.missed(),
                self.last_lines()
            ),
            Verdict::Fail(violations) => self.failed(violations, color),
        }
    }

    /// Formats the simulated time of the failure (or of the end of the run) and the elapsed
    /// wall-clock time.
    fn clocks(&self) -> String {
        let end = self.report.at;
        let at = match &self.report.verdict {
            Verdict::Fail(found) => failure_time(&found[0], end),
            _ => end,
        };
        format!("sim {}   wall {}", squall_trace::text::time(at), words::wall(self.wall))
    }

    fn passed(&self, color: bool) -> String {
        let counters = &self.report.counters;
        format!(
            "{}  {} ({} ok, {} failed, {} unknown), {}\n          hash {}   {}\n{}",
            output::verdict(&self.report.verdict, color),
            count(counters.invoked, "op", "ops"),
            counters.ok,
            counters.failed,
            counters.unknown,
            count(self.report.events, "event", "events"),
            squall_trace::hash_text(self.report.hash),
            self.clocks(),
            self.counts(),
        )
    }

    /// Summarizes the run's activity: elections, faults, crashes, coverage and so on.
    fn counts(&self) -> String {
        let counters = &self.report.counters;
        let dropped = counters.lost + counters.cut + counters.undelivered;
        format!(
            "          {}, {}, {}, {},\n          {} dropped, {} duplicated, {} installed\n{}{}{}",
            count(counters.elections, "election", "elections"),
            count(counters.faults, "fault", "faults"),
            count(counters.power_losses + counters.kills, "crash", "crashes"),
            count(counters.torn_writes, "torn write", "torn writes"),
            count(dropped, "message", "messages"),
            grouped(counters.duplicated),
            count(counters.snapshots_installed, "snapshot", "snapshots"),
            self.situations(),
            self.not_exercised(),
            self.left_out()
        )
    }

    /// Lists as many of the reached coverage points as fit on one line.
    fn situations(&self) -> String {
        let reached = &self.report.situations;
        if reached.is_empty() {
            return String::new();
        }
        let mut text =
            format!("          {}: ", count(reached.len() as u64, "situation", "situations"));
        for (shown, situation) in reached.iter().enumerate() {
            let name = situation.situation.name();
            if text.len() + name.len() > LINE_MAX {
                return text + &format!("and {} more\n", reached.len() - shown);
            }
            text.push_str(name);
            text.push_str(", ");
        }
        text.trim_end_matches(", ").to_owned() + "\n"
    }

    /// Lists the checks that the run gave nothing to check.
    fn not_exercised(&self) -> String {
        let excuse = &self.plan.scenario.excuse;
        let idle = self.report.exercised.iter().filter(|(_, fed)| !fed).map(|(check, _)| *check);
        let (excused, bare): (Vec<&str>, Vec<&str>) =
            idle.partition(|check| excuse.contains_key(*check));
        let mut text = String::new();
        if !bare.is_empty() {
            let names = folded(&bare.join(", "), TEXT + 15, TEXT + 15);
            text = format!("          not exercised: {names}\n");
        }
        for check in excused {
            let sentence = format!("excused: {check}: {}", excuse[check]);
            text.push_str(&format!("          {}\n", folded(&sentence, TEXT, TEXT + 2)));
        }
        text
    }

    /// Lists the faults and operations that were skipped because the system doesn't support them.
    fn left_out(&self) -> String {
        let lines = words::left_out(&self.report.left_out);
        lines.iter().map(|line| format!("          {}\n", folded(line, TEXT, TEXT + 10))).collect()
    }

    /// Lists the required scripted faults that had no effect, with a hint on making them optional.
    fn missed(&self) -> String {
        let missed = self.report.missed.iter().filter(|fault| !fault.optional && !fault.outside);
        let sentences: Vec<String> = missed.map(MissedFault::sentence).collect();
        // Don't repeat a fault that the verdict already names.
        let is_verdict = |sentence: &String| matches!(&self.report.verdict, Verdict::Unknown(why) if why == sentence);
        let others = sentences.iter().filter(|sentence| !is_verdict(sentence));
        let mut text: String =
            others.map(|sentence| detail("missed", &folded(sentence, DETAIL, DETAIL))).collect();
        if !sentences.is_empty() {
            text +=
                &detail("hint", "set `optional = true` in the [[fault]] if it may have no effect");
        }
        text
    }

    /// Formats a failure: the signature, the message, the operations involved, other violations,
    /// recent faults and the next steps.
    fn failed(&self, violations: &[Violation], color: bool) -> String {
        let first = &violations[0];
        let label = output::verdict(&self.report.verdict, color);
        let mut head = format!("{label}  {:<40} {}", first.signature(), self.clocks());
        if self.is_expected() {
            head.push_str("\n          the scenario expects this failure");
        }
        if let Some(flaw) = program::flaw(&self.plan.scenario) {
            let planted = format!("planted: {}: {}", flaw.id, flaw.about);
            head.push_str(&format!("\n          {}", folded(&planted, TEXT, TEXT + 2)));
        }
        let sentence = words::cut(&words::one_line(&first.message), SENTENCE_MAX);
        let explanation: Vec<String> = self
            .explanation
            .iter()
            .enumerate()
            .map(|(index, line)| {
                // The first line is a sentence, and the others are rows that start with a time.
                format!("  {}", folded(line, 2, if index == 0 { 2 } else { 16 }))
            })
            .collect();
        let verified = match self.verified {
            Verified::Same => {
                let hash = squall_trace::hash_text(self.report.hash);
                format!("reproduced in a fresh process, same hash {hash}")
            }
            Verified::No | Verified::Differs(_) => "no (--no-verify)".to_owned(),
        };
        let paragraphs = [
            head,
            format!("  {}", folded(&sentence, 2, 2)),
            explanation.join("\n"),
            others(violations).map_or(String::new(), |more| format!("  {}", folded(&more, 2, 2))),
            detail("verified", &verified) + &self.missed() + &proof(first) + &self.last_lines(),
        ];
        let shown: Vec<String> = paragraphs.into_iter().filter(|text| !text.is_empty()).collect();
        shown.join("\n\n")
    }

    /// Formats the paths of the saved files and the commands for inspecting and reproducing the
    /// run.
    fn last_lines(&self) -> String {
        let mut text = String::new();
        if let Some(path) = &self.trace {
            let (path, program) = (quoted(&path.display().to_string()), program::command());
            text += &detail("trace", &path);
            if let Some(page) = &self.page {
                text += &detail("report", &quoted(&page.display().to_string()));
            }
            if let Verdict::Fail(_) = &self.report.verdict {
                text += &detail("inspect", &format!("{program} inspect {path} --why"));
                text += &detail("shrink", &format!("{program} shrink {path}"));
                text += &detail("keep", &format!("{program} corpus add {path}"));
            }
        }
        text + &detail("reproduce", &self.reproduce)
    }
}

/// Returns the time at which a violation was proven, or `end` if the violation has no time.
pub(crate) fn failure_time(violation: &Violation, end: Nanos) -> Nanos {
    if violation.at == 0 { end } else { violation.at }
}

/// Formats the evidence for a violation: the last few events, nodes and log indexes involved.
fn proof(violation: &Violation) -> String {
    let mut parts = Vec::new();
    for (name, numbers, tag) in [
        ("seq", &violation.core, ""),
        ("on", &violation.nodes, "n"),
        ("index", &violation.indexes, ""),
    ] {
        let hidden = numbers.len().saturating_sub(PROOF_MAX);
        let shown: Vec<String> = numbers[hidden..].iter().map(|n| format!("{tag}{n}")).collect();
        let more = if hidden > 0 { format!(" and {hidden} more") } else { String::new() };
        if !shown.is_empty() {
            parts.push(format!("{name} {}{more}", shown.join(", ")));
        }
    }
    if parts.is_empty() { String::new() } else { detail("proof", &parts.join("   ")) }
}

/// Summarizes the violations after the first one, or returns `None` if there are no others.
fn others(violations: &[Violation]) -> Option<String> {
    let first = violations[0].signature();
    let mut signatures: Vec<String> =
        violations.iter().map(Violation::signature).filter(|other| *other != first).collect();
    signatures.dedup();
    signatures.truncate(3);
    let more = grouped(violations.len() as u64 - 1);
    match (violations.len(), signatures.is_empty()) {
        (1, _) => None,
        (_, true) => Some(format!("The run has {more} more with the same signature.")),
        _ => Some(format!("The run has {more} more, including {}.", signatures.join(", "))),
    }
}
