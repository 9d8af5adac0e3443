//! Formats the problems that a sweep found as GitHub Actions annotations, with one annotation per
//! failure signature.
//!
//! GitHub shows at most ten errors per step and silently drops the rest, so the tenth annotation
//! reports how many were omitted.

use crate::format::format_count;
use crate::summary::{SweepSummary, SweepVerdict};

/// The maximum number of problems to annotate. GitHub shows only ten annotations, and the tenth is
/// reserved for the count of omitted problems.
const MAX_ANNOTATIONS: usize = 9;

/// Returns one GitHub Actions `::error` command for each problem that the sweep found. `file_of`
/// maps a scenario's command-line argument to the scenario's path in the repository, if it has one.
#[must_use]
pub fn render_annotations(
    summary: &SweepSummary,
    file_of: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let mut found: Vec<(String, String, String)> = Vec::new();
    for one in &summary.nondeterminism {
        let message = format!("{}\n{}", one.message, one.reproduce);
        found.push(("nondeterminism".to_owned(), one.run.scenario.clone(), message));
    }
    for signature in summary.failures() {
        let seeds = format_count(signature.seeds, "seed", "seeds");
        let message = format!("{}\n{seeds}; {}", signature.message, signature.reproduce);
        found.push((signature.sig.clone(), signature.earliest.scenario.clone(), message));
    }
    for (scenario, sentence) in summary.missed_expected_failures() {
        let title = "expected failure not found".to_owned();
        found.push((title, scenario.name.clone(), sentence.to_owned()));
    }
    for scenario in &summary.scenarios {
        let rerun = scenario.rerun.as_deref().unwrap_or_default();
        for sentence in &scenario.unchecked {
            let title = "recovery bound not checked".to_owned();
            found.push((title, scenario.name.clone(), sentence.clone()));
        }
        for sentence in &scenario.slow {
            let title = "recovery too slow".to_owned();
            found.push((title, scenario.name.clone(), format!("{sentence}\n{rerun}")));
        }
    }
    if summary.conclusion == SweepVerdict::Vacuous {
        for (scenario, name) in summary.missed_coverage() {
            let message =
                format!("{name} was not reached in {}", format_count(scenario.run, "run", "runs"));
            found.push(("coverage point not reached".to_owned(), scenario.name.clone(), message));
        }
        for scenario in summary.scenarios.iter().filter(|scenario| scenario.skipped_every_fault()) {
            let message = scenario.ineffective_faults_message().unwrap_or_default();
            found.push(("all faults skipped".to_owned(), scenario.name.clone(), message));
        }
        if let Some(canary) = summary.canary.as_ref().filter(|canary| !canary.caught) {
            let message = format!("scenario {} has a known bug, but did not fail", canary.scenario);
            found.push(("canary not caught".to_owned(), canary.scenario.clone(), message));
        }
    }
    let more = found.len().saturating_sub(MAX_ANNOTATIONS);
    let shown = found.into_iter().take(MAX_ANNOTATIONS);
    let mut lines: Vec<String> = shown
        .map(|(title, scenario, message)| {
            let planned = summary.scenarios.iter().find(|planned| planned.name == scenario);
            let file = planned.and_then(|planned| file_of(&planned.argument));
            let file = file
                .map_or(String::new(), |file| format!(",file={},line=1", escape_property(&file)));
            let title = escape_property(&format!("{scenario}: {title}"));
            format!("::error title={title}{file}::{}", escape_data(&message))
        })
        .collect();
    if more > 0 {
        let noun = if more == 1 { "finding" } else { "findings" };
        lines.push(format!("::error::... and {more} more {noun}; see the job summary"));
    }
    lines
}

/// Escapes the message of a workflow command.
fn escape_data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

/// Escapes a property value of a workflow command.
fn escape_property(text: &str) -> String {
    escape_data(text).replace(':', "%3A").replace(',', "%2C")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workflow_command_syntax_is_escaped() {
        assert_eq!(escape_data("50 %\nof: a, b"), "50 %25%0Aof: a, b");
        assert_eq!(escape_property("a:b,c\r"), "a%3Ab%2Cc%0D");
    }
}
