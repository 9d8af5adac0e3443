//! Renders a sweep summary as Markdown for a CI job summary: the verdict, its reasons and notes,
//! and the commands to run next. Statistics are left to the HTML and JSON reports.

use squall_trace::account::NoteKind;

use crate::account::list_course;
use crate::html::escape;
use crate::problems::{Problem, problems};
use crate::summary::SweepSummary;
use crate::text::format_totals;

/// The number of problems that have all their details. GitHub limits a job summary to 1 MiB.
const MAX_DETAILED: usize = 10;

/// The number of problems whose details are expanded initially.
const MAX_EXPANDED: usize = 3;

/// Renders the summary as GitHub-flavored Markdown.
#[must_use]
pub fn render_markdown(summary: &SweepSummary) -> String {
    let mut text = format!(
        "## squall sweep: {}\n\n{} · {}\n",
        summary.verdict.word(),
        format_totals(summary),
        escape(&summary.describe_subject()),
    );

    for (position, problem) in problems(summary).iter_mut().enumerate() {
        if position >= MAX_DETAILED {
            problem.shorten();
        }
        text += &details(problem, position < MAX_EXPANDED);
    }

    text.push('\n');
    let notes = summary.account.notes.iter().filter(|note| note.kind != NoteKind::Unused);
    for item in list_course(summary).chain(notes.map(ToString::to_string)) {
        text += &format!("* {}\n", escape(&item));
    }
    text
}

fn details(problem: &Problem, is_expanded: bool) -> String {
    let open = if is_expanded { " open" } else { "" };
    let messages = problem.messages().map(|message| crate::format::wrap_text(message, 0, 0));
    let content =
        [&Vec::from_iter(messages)[..], &problem.lines, &problem.entry].concat().join("\n");

    // Untrusted text must not be able to close the code block.
    let title = escape(&problem.title);
    let content = content.replace("```", "'''");
    let indent = if problem.is_nested { "&emsp;&emsp;" } else { "" };
    format!(
        "\n<details{open}><summary>{indent}{title}</summary>\n\n```text\n{content}\n```\n</details>\n"
    )
}
