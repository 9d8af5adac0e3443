//! Formats the problems that a sweep found as GitHub Actions annotations, with one annotation per
//! problem.
//!
//! GitHub shows at most ten errors per step and silently drops the rest, so the tenth annotation
//! lists all the remaining problems.

use crate::problems::{Problem, problems};
use crate::summary::SweepSummary;

/// The maximum number of problems to annotate. GitHub shows only ten annotations, and the tenth is
/// reserved for the list of the others.
const MAX_ANNOTATIONS: usize = 9;

/// Returns one GitHub Actions `::error` command for each problem that the sweep found. `file_of`
/// maps a scenario's command-line argument to the scenario's path in the repository, if it has one.
#[must_use]
pub fn render_annotations(
    summary: &SweepSummary,
    file_of: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let found = problems(summary);
    let mut lines: Vec<String> =
        found.iter().take(MAX_ANNOTATIONS).map(|one| annotation(summary, one, file_of)).collect();

    let mut rest = Vec::new();
    for problem in found.iter().skip(MAX_ANNOTATIONS) {
        rest.push(problem.title.as_str());
        rest.extend(problem.lines.first().map(String::as_str));
    }
    if !rest.is_empty() {
        lines.push(format!("::error title=more problems::{}", escape_data(&rest.join("\n"))));
    }
    lines
}

/// Formats the `::error` command for one problem.
fn annotation(
    summary: &SweepSummary,
    problem: &Problem,
    file_of: &dyn Fn(&str) -> Option<String>,
) -> String {
    let mut properties = format!("title={}", escape_property(&problem.title));
    if let Some(scenario) = summary.scenarios.iter().find(|one| one.name == problem.scenario)
        && let Some(file) = file_of(&scenario.argument)
    {
        properties += &format!(",file={},line=1", escape_property(&file));
    }

    let message = Vec::from_iter(problem.messages().chain(&problem.lines).cloned()).join("\n");
    format!("::error {properties}::{}", escape_data(&message))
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
