//! Renders a sweep summary as a standalone HTML page.
//!
//! The page leads with the new and the known failures, followed by charts. The charts are plain
//! elements, and the only script adds the Copy buttons.

use std::collections::BTreeMap;

use squall_trace::account::NoteKind;
use squall_trace::{Status, TestVerdict};

use crate::account::list_course;
use crate::format::{format_count, format_thousands};
use crate::messages::{count_messages, count_runs, similar_messages};
use crate::problems::problems;
use crate::record::CounterDistribution;
use crate::summary::{FailureGroup, MessageGroup, SweepSummary};
use crate::tables::{self, CoverageRow, format_percent, ratio_as_ppm};
use crate::text::{ENTRY_HINT, SYMPTOM_HINT};

/// The start of the page. Its content security policy forbids external resources, and any script but
/// that of [`PAGE_FOOTER`], whose SHA-256 it has.
const PAGE_HEADER: &str = include_str!("html/before.html");
const PAGE_FOOTER: &str = include_str!("html/after.html");

/// The most seeds that are listed under one message. The results have all of them.
const MAX_LISTED_SEEDS: usize = 200;

/// Renders the summary as an HTML page.
#[must_use]
pub fn render_html(summary: &SweepSummary) -> String {
    let class = match summary.verdict {
        TestVerdict::Pass => "pass",
        TestVerdict::Fail | TestVerdict::Nondeterministic => "fail",
        _ => "open",
    };
    let word = summary.verdict.word();
    let names: Vec<&str> = summary.scenarios.iter().map(|one| &*one.name).collect();
    let title = escape(&format!("{word} squall sweep {}", names.join(" ")));
    let mut page = PAGE_HEADER.replace("{class}", class).replace("{title}", &title);
    page += &header(summary, word);

    page += "<main>\n";
    page += &other_problems(summary);
    page += &failures(summary, "New failures", |status| *status == Status::New);
    page += &failures(summary, "Known failures", |status| status.known_as().is_some());
    page += &failures(summary, "Expected failures", |status| *status == Status::Expected);
    page += &notes(summary);
    page += &format!("<div class=\"columns\">{}{}</div>\n", verdicts(summary), recoveries(summary));
    page += &coverage(summary);
    page += &statistics(summary);
    page + "</main>\n" + PAGE_FOOTER
}

/// Renders the course of the sweep and its whole account. The less important notes are folded.
fn notes(summary: &SweepSummary) -> String {
    let account = &summary.account;
    let important = account.notes.partition_point(|note| note.kind < NoteKind::Minor);
    let (leading, minor) = account.notes.split_at(important);

    let mut items = Vec::from_iter(list_course(summary));
    items.extend(leading.iter().map(ToString::to_string));
    if !account.held.is_empty() {
        items.push(format!("held: {}", account.held.join(", ")));
    }

    let mut html = list(&items);
    if !minor.is_empty() {
        let title = format_count(minor.len() as u64, "minor note", "minor notes");
        html += &format!("<details><summary>{title}</summary>{}</details>", list(minor));
    }
    section("What was checked", "", &html)
}

fn list(items: &[impl ToString]) -> String {
    let items = items.iter().map(|item| format!("<li>{}\n", format_prose(&item.to_string())));
    format!("<ul>{}</ul>", String::from_iter(items))
}

/// Renders the problems other than failed runs, which have a section of their own.
fn other_problems(summary: &SweepSummary) -> String {
    let others = problems(summary).into_iter().filter(|problem| !problem.is_failure);
    let paragraphs = others.map(|problem| {
        let title = escape(&problem.title);
        let message = format_prose(&problem.message);
        let lines = problem.lines.iter().map(|line| format!("<pre>{}</pre>\n", escape(line)));
        format!("<p><strong>{title}:</strong> {message}</p>\n{}", lines.collect::<String>())
    });
    paragraphs.collect()
}

/// Renders the statistics of the sweep, and the minimum, mean and maximum of each per-run counter.
fn statistics(summary: &SweepSummary) -> String {
    let lines = tables::statistics(summary).into_iter();
    let lines = lines.map(|(name, value)| format!("<tr><th>{name}<td>{}\n", escape(&value)));

    let mut sums: BTreeMap<&str, CounterDistribution> = BTreeMap::new();
    for (name, spread) in summary.scenarios.iter().flat_map(|scenario| &scenario.counters) {
        sums.entry(name).and_modify(|sum| sum.add(spread)).or_insert_with(|| spread.clone());
    }
    let counters = sums.into_iter().map(|(name, spread)| {
        let figures = [spread.least, spread.sum / summary.run.max(1), spread.most];
        format!("<tr><th>{}<td>{}\n", escape(name), figures.map(format_thousands).join("<td>"))
    });

    let body = format!(
        "<table>{}</table><details><summary>Statistics per run</summary>\
         <table><tr><td><th>min<th>mean<th>max\n{}</table></details>",
        lines.collect::<String>(),
        counters.collect::<String>(),
    );
    section("Statistics", "", &body)
}

fn header(summary: &SweepSummary, word: &str) -> String {
    let headline = match summary.failures().count() as u64 {
        0 => "No new signature".to_owned(),
        new => format_count(new, "new signature", "new signatures"),
    };

    let totals = tables::totals(summary).into_iter().map(|(runs, result, class)| {
        let runs = format_thousands(runs);
        format!("<li><b>{runs}</b><span><i class=\"{class}\"></i>{result}</span>")
    });

    format!(
        "<header><div><h1><strong>{word}</strong> {headline} in {}</h1><p>{}</p></div>\
         <ul>{}</ul></header>\n",
        format_count(summary.run, "run", "runs"),
        escape(&summary.describe_subject()),
        totals.collect::<String>(),
    )
}

/// Renders a section with the signatures whose status `is_listed`.
fn failures(summary: &SweepSummary, heading: &str, is_listed: fn(&Status) -> bool) -> String {
    let groups = summary.signatures.iter().filter(|group| is_listed(&group.status));
    let cards = groups.map(|group| {
        let class = match (&group.status, &group.after) {
            (Status::New, None) => "new",
            (Status::New, Some(_)) => "new nested",
            _ => "known",
        };
        // An open card fills the screen, and would push the other signatures out of view.
        let open = if class == "new" && summary.failures().count() == 1 { " open" } else { "" };
        let link = group.report.as_ref().map_or(String::new(), |page| {
            format!(" <a href=\"{}\">Open the report</a>", escape(page))
        });
        let scenarios: Vec<&str> = group.scenarios.keys().map(String::as_str).collect();
        let commands = group.commands(&summary.program);
        let commands = commands.into_iter().map(|command| {
            format!("<pre><code class=\"language-sh\">{}</code></pre>", escape(&command))
        });
        let explanation = match group.explanation.is_empty() {
            true => String::new(),
            false => format!("<pre class=\"why\">{}</pre>", escape(&group.explanation.join("\n"))),
        };

        format!(
            "<details class=\"failure {class}\"{open}><summary><code>{}</code><span class=\"where\">{}\
             </span><span>{} ({})</span></summary>\n<div class=\"card\"><p class=\"message\">{}\
             </p>{explanation}<p class=\"note\">This example is seed {} of {}.{link}</p>\
             {}{}{}</div></details>\n",
            escape(&group.label()),
            escape(group.status.known_as().unwrap_or(&scenarios.join(", "))),
            format_count(group.seeds, "run", "runs"),
            format_percent((group.seeds, summary.run)),
            format_prose(&group.message),
            group.earliest.seed,
            escape(&group.earliest.scenario),
            commands.collect::<String>(),
            all_runs(group),
            triage(summary, group),
        )
    });
    section(heading, overlap_note(summary), &cards.collect::<String>())
}

/// Returns the reason why the runs of the signatures add up to more than the totals, if they do.
fn overlap_note(summary: &SweepSummary) -> &'static str {
    let listed: u64 = summary.signatures.iter().map(|group| group.seeds).sum();
    if listed > summary.fail + summary.known + summary.expected {
        "A run can have several signatures and counts under each, so these numbers add up to more \
         than the totals above."
    } else {
        ""
    }
}

/// Renders every run of a group under its message, so that the reader can tell whether they have one
/// cause. Messages that differ only in their numbers are folded under the first of them.
fn all_runs(group: &FailureGroup) -> String {
    if group.seeds == 1 {
        return String::new();
    }

    let runs = format_count(group.seeds, "run", "runs");
    let mut html = format!("<p class=\"note\">The {runs} have {}:</p>\n", count_messages(&[group]));
    for similar in similar_messages(&group.messages) {
        html += &format!(
            "<details class=\"runs\"><summary><b>{}</b> {}</summary><dl>{}</dl></details>\n",
            format_count(count_runs(&similar), "run", "runs"),
            format_prose(&similar[0].message),
            similar.iter().copied().map(seeds_with_message).collect::<String>(),
        );
    }
    html
}

/// Renders the seeds of each scenario that have a message, followed by that message.
fn seeds_with_message(group: &MessageGroup) -> String {
    let mut seeds: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for run in group.runs.iter().take(MAX_LISTED_SEEDS) {
        seeds.entry(&run.scenario).or_default().push(run.seed.to_string());
    }

    let mut scenarios = Vec::new();
    for (scenario, seeds) in seeds {
        let noun = if seeds.len() == 1 { "seed" } else { "seeds" };
        scenarios.push(format!("{scenario} {noun} {}", seeds.join(", ")));
    }
    if group.runs.len() > MAX_LISTED_SEEDS {
        let more = format_thousands((group.runs.len() - MAX_LISTED_SEEDS) as u64);
        scenarios.push(format!("and {more} more"));
    }
    format!("<dt>{}<dd>{}\n", escape(&scenarios.join("; ")), escape(&group.message))
}

/// Renders the signature that a failure has always followed, if any, and then the reason why it
/// is known, or else the entry that would make it so.
fn triage(summary: &SweepSummary, group: &FailureGroup) -> String {
    let note = |text: &str| format!("<p class=\"note\">{}</p>", escape(text));

    let mut html = String::new();
    if let Some(head) = &group.after {
        html += &note(&format!("This has only occurred after {head}, which may be unrelated."));
    }

    if !group.remarks.is_empty() {
        html +=
            &format!("<pre>{}</pre>", escape(&crate::format_remarks(&group.remarks, 0).join("\n")));
    }
    if !group.longer_deadline.is_empty() {
        html += &format!("<pre>{}</pre>", escape(&group.longer_deadline.join("\n")));
    }

    if let Some(entry) =
        summary.known_failures.iter().find(|entry| group.status.known_as() == Some(&entry.name))
    {
        html += &note(&format!("Reason: {}", entry.reason));
    } else if group.status == Status::New && group.sig.is_symptom() {
        html += &note(SYMPTOM_HINT);
    } else if group.status == Status::New && !group.entries(summary).is_empty() {
        html += &format!(
            "{}<pre><code>{}</code></pre>",
            note(ENTRY_HINT),
            escape(&group.entries(summary).join("\n"))
        );
    }
    html
}

/// Renders a stacked bar with the verdicts of each scenario.
fn verdicts(summary: &SweepSummary) -> String {
    let rows = summary.scenarios.iter().map(|one| {
        let parts = [
            ("fail", "failed", one.fail),
            ("known", "with known failures", one.known),
            ("known", "with expected failures", one.expected),
            ("open", "with a setup error", one.invalid),
            ("open", "inconclusive", one.inconclusive),
            ("pass", "passed", one.pass),
        ];
        let parts = parts.iter().filter(|(_, _, runs)| *runs > 0);

        let labels: Vec<String> = parts
            .clone()
            .map(|(_, label, runs)| format!("{} {label}", format_thousands(*runs)))
            .collect();
        let bars = bar(parts.map(|(class, _, runs)| (*class, *runs)), one.run);
        row(&one.name, &labels.join(", "), &bars, labels.first().map_or("no runs", String::as_str))
    });
    section("Results by scenario", "The share of runs with each verdict.", &chart("", rows))
}

/// Renders the percentiles of each scenario's recovery times on a common scale.
fn recoveries(summary: &SweepSummary) -> String {
    let each = summary.scenarios.iter().filter_map(|one| Some((&one.name, one.recovery.as_ref()?)));
    let longest = each.clone().map(|(_, found)| found.max).max().unwrap_or(0);
    let rows = each.map(|(name, found)| {
        let [p50, p99, max] = [found.p50, found.p99, found.max];
        let parts =
            [("p50", p50), ("p99", p99.saturating_sub(p50)), ("max", max.saturating_sub(p99))];
        let times = [p50, p99, max].map(squall_trace::text::format_time).join(" · ");
        row(
            name,
            &format_count(found.count, "recovery", "recoveries"),
            &bar(parts, longest),
            &times,
        )
    });

    let key = "<i class=\"p50\"></i>median <i class=\"p99\"></i>99th percentile <i class=\"max\"></i>maximum";
    section("Simulated time to recover", key, &chart("", rows))
}

/// Renders the share of runs that reached each coverage point.
fn coverage(summary: &SweepSummary) -> String {
    let (mut shown, never): (Vec<CoverageRow>, Vec<CoverageRow>) = tables::coverage_rows(summary)
        .into_iter()
        .partition(|point| point.seeds > 0 || !point.required_by.is_empty());
    shown.sort_by_key(|point| (point.missing_in.is_empty(), std::cmp::Reverse(point.seeds)));

    let rows = shown.iter().map(|point| {
        let mut title = format!(
            "{}: {} in {}",
            point.name,
            format_count(point.hits, "hit", "hits"),
            format_count(point.seeds, "run", "runs")
        );
        if let Some(first) = &point.first {
            title += &format!(", first in seed {} of {}", first.seed, first.scenario);
        }
        let class = if point.required_by.is_empty() { "p99" } else { "p50" };
        let share = format_percent((point.seeds, summary.run));
        row(&point.name, &title, &bar([(class, point.seeds)], summary.run), &share)
    });
    let mut body = chart(" wide", rows);

    if !never.is_empty() {
        let names = never.iter().map(|point| match &point.needs {
            Some(needs) => {
                format!("<li><code>{}</code> (needs {})", escape(&point.name), escape(needs))
            }
            None => format!("<li><code>{}</code>", escape(&point.name)),
        });
        let title = format_count(never.len() as u64, "point", "points");
        let names = names.collect::<String>();
        body += &format!(
            "<details><summary>{title} not reached</summary><ul class=\"wide\">{names}</ul></details>"
        );
    }

    let key = "The share of runs that reached each point: <i class=\"p50\"></i>required <i class=\"p99\"></i>optional";
    section("Coverage", key, &(missed_coverage(summary) + &body))
}

/// Lists the required coverage points that no run reached, by scenario.
fn missed_coverage(summary: &SweepSummary) -> String {
    let missed = summary.scenarios.iter().filter(|scenario| !scenario.unreached.is_empty());
    let scenarios = missed.map(|scenario| {
        let names = scenario.unreached.iter().map(|name| format!("<code>{}</code>", escape(name)));
        let scenario = escape(&scenario.name);
        let names = names.collect::<Vec<_>>().join(", ");
        format!("<p><strong>Required situations not tested in {scenario}:</strong> {names}</p>\n")
    });
    scenarios.collect()
}

/// Wraps `body` in a section with a heading and a note. Returns an empty string if `body` is empty.
fn section(heading: &str, note: &str, body: &str) -> String {
    if body.is_empty() {
        return String::new();
    }
    format!("<section><h3>{heading}</h3><p class=\"note\">{note}</p>\n{body}</section>\n")
}

fn chart(class: &str, rows: impl Iterator<Item = String>) -> String {
    let rows: String = rows.collect();
    if rows.is_empty() { rows } else { format!("<div class=\"chart{class}\">{rows}</div>") }
}

/// Renders one row of a bar chart. `title` is its tooltip, and `bar` is HTML.
fn row(label: &str, title: &str, bar: &str, value: &str) -> String {
    let label = escape(label);
    let title = escape(title);
    let value = escape(value);
    format!("<div title=\"{title}\"><span>{label}</span>{bar}<span>{value}</span></div>\n")
}

/// Renders a stacked bar. Each element of `parts` gives a segment's CSS class and its size out of
/// `whole`.
fn bar(parts: impl IntoIterator<Item = (&'static str, u64)>, whole: u64) -> String {
    let segments = parts.into_iter().filter(|(_, part)| *part > 0).map(|(class, part)| {
        format!("<i class=\"{class}\" style=\"width:{}\"></i>", percent(part, whole))
    });
    format!("<span class=\"bar\">{}</span>", segments.collect::<String>())
}

/// Formats a fraction as a CSS percentage. A nonzero part is at least 1%, so that it is visible.
fn percent(part: u64, whole: u64) -> String {
    let tenths = (ratio_as_ppm((part, whole)) / 1_000).max(if part > 0 { 10 } else { 0 });
    format!("{}.{}%", tenths / 10, tenths % 10)
}

/// Escapes a sentence, and formats its parts in backticks as code.
fn format_prose(text: &str) -> String {
    let mut html = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('`')
        && let Some((code, after)) = after.split_once('`')
    {
        html += &format!("{}<code>{}</code>", escape(before), escape(code));
        rest = after;
    }
    html + &escape(rest)
}

/// Escapes text for use in HTML content or a quoted attribute.
pub(crate) fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}
