//! Renders a sweep summary as Markdown for a CI job summary: the verdict, its reasons and caveats,
//! and the commands to run next. Statistics are left to the HTML and JSON reports.

use crate::caveats;
use crate::html::escape;
use crate::problems::{Problem, problems};
use crate::summary::SweepSummary;
use crate::text::format_totals;

/// The maximum number of problems to describe.
const MAX_PROBLEMS: usize = 10;

/// The number of problems whose details are expanded initially.
const MAX_EXPANDED: usize = 3;

/// Renders the summary as GitHub-flavored Markdown.
#[must_use]
pub fn render_markdown(summary: &SweepSummary) -> String {
    let mut text = format!(
        "## squall sweep: {}\n\n{} · {}\n",
        summary.conclusion.word(),
        format_totals(summary),
        escape(&summary.describe_subject()),
    );
    for caveat in caveats::with_excuses(summary, false) {
        text += &format!("* {}\n", escape(&caveat.brief()));
    }

    let problems = problems(summary);
    for (position, problem) in problems.iter().take(MAX_PROBLEMS).enumerate() {
        text += &details(problem, position < MAX_EXPANDED);
    }
    if let more @ 1.. = problems.len().saturating_sub(MAX_PROBLEMS) {
        text += &format!("\nThe HTML and JSON reports list {more} more.\n");
    }
    text
}

fn details(problem: &Problem, is_expanded: bool) -> String {
    let open = if is_expanded { " open" } else { "" };
    let message = crate::format::wrap_text(&problem.message, 0, 0);
    let content = [&[message][..], &problem.lines, &problem.entry].concat().join("\n");

    // Untrusted text must not be able to close the code block.
    let title = escape(&problem.title);
    let content = content.replace("```", "'''");
    format!("\n<details{open}><summary>{title}</summary>\n\n```text\n{content}\n```\n</details>\n")
}
