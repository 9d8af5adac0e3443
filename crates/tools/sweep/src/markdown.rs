//! Renders a sweep summary as Markdown for a CI job summary: failures and how to reproduce them,
//! coverage, and the faults that correlate with failures.

mod tables;

use std::fmt::Write as _;

use crate::seeds::Seeds;
use crate::summary::{BAR_MILLIS, Conclusion, Signature, Summary};
use crate::text::reproduce_lines;
use crate::view::{self, percent};
use crate::words::grouped;
use tables::cell;

/// The size limit of the report. GitHub rejects a job summary larger than 1 MiB.
const BYTES_MAX: usize = 900 << 10;

/// Maximum number of signatures shown in detail.
const DETAILS_MAX: usize = 10;

/// Width of the longest histogram bar, in characters.
const BAR: u64 = 40;

/// Renders the summary as GitHub-flavored Markdown, truncated to fit in a job summary.
#[must_use]
pub fn markdown(summary: &Summary) -> String {
    let mut text = String::new();
    verdict(&mut text, summary);
    signatures(&mut text, summary);
    nondeterminism(&mut text, summary);
    tables::situations(&mut text, summary);
    unexercised(&mut text, summary);
    tables::matrix(&mut text, summary);
    tables::associations(&mut text, summary);
    times(&mut text, summary);
    unknowns(&mut text, summary);
    tables::recoveries(&mut text, summary);
    tables::counters(&mut text, summary);
    again(&mut text, summary);
    environment(&mut text, summary);
    cut(text)
}

/// Appends the checks that no run exercised, and the faults and operations that the system doesn't
/// support.
fn unexercised(text: &mut String, summary: &Summary) {
    let (bare, excused) = view::not_exercised(summary);
    if !bare.is_empty() {
        text.push_str(&format!("\nNot exercised: {}.\n", bare.join(", ")));
    }
    for (check, reason) in excused {
        text.push_str(&format!("\nExcused: {check}: {}\n", cell(reason)));
    }
    for sentence in view::left_out(summary) {
        text.push_str(&format!("\nSkipped: {}\n", cell(&sentence)));
    }
}

/// Appends the exceeded recovery bounds.
fn slow(text: &mut String, summary: &Summary) {
    for scenario in &summary.scenarios {
        let rerun = scenario.rerun.as_deref().unwrap_or_default();
        for sentence in &scenario.slow {
            text.push_str(&format!(
                "\n**{}: slow recovery: {sentence}**. Reproduce the slowest run with \
                     `{rerun}`\n",
                scenario.name
            ));
        }
    }
}

fn verdict(text: &mut String, summary: &Summary) {
    let word = match summary.conclusion {
        Conclusion::Nondeterminism => "NONDETERMINISTIC",
        Conclusion::Failure => "FAIL",
        Conclusion::Incomplete => "INCOMPLETE",
        Conclusion::Unknown => "UNKNOWN",
        Conclusion::Blind => "BLIND",
        Conclusion::Nothing => "NOTHING RUN",
        Conclusion::Pass => "PASS",
    };
    let signatures = match summary.failures().count() {
        0 => String::new(),
        1 => " 1 signature ·".to_owned(),
        n => format!(" {n} signatures ·"),
    };
    let scenarios = match &summary.scenarios[..] {
        [one] => one.name.clone(),
        many => format!("{} scenarios", many.len()),
    };
    let Summary { squall, build, system, system_version, .. } = summary;
    let missing = summary.not_reached().len();
    let missing = match missing {
        0 => String::new(),
        n => format!(" **required coverage points missed: {n}** ·"),
    };
    text.push_str(&format!(
        "## squall sweep: {word}\n\n**{word}** ·{signatures}{missing} {} of {} runs: {} \
             passed, {} failed{}, {} unknown · {scenarios} · squall {squall} ({build}) · \
             {system} {system_version}\n\n",
        grouped(summary.run),
        grouped(summary.planned),
        grouped(summary.pass),
        grouped(summary.fail),
        crate::text::expected(summary),
        grouped(summary.unknown),
    ));
    match &summary.canary {
        Some(canary) if canary.caught => {
            write!(text, "Canary caught: `{}` in {}. ", canary.sig, canary.scenario)
        }
        Some(canary) => write!(
            text,
            "**Canary not caught**: {} has a known bug, but passed all {} seeds. ",
            canary.scenario, canary.seeds
        ),
        None => write!(text, "No canary was run. "),
    }
    .expect("writing to a String cannot fail");
    let twice = match summary.differed {
        0 => "all identical".to_owned(),
        n => format!("**{} differed**", grouped(n)),
    };
    text.push_str(&format!(
        "{} runs were repeated to check determinism, {twice}.\n",
        grouped(summary.twice)
    ));
    slow(text, summary);
    for (_, sentence) in summary.missed() {
        text.push_str(&format!("\n**Missed**: {}.\n", cell(sentence)));
    }
    if let Some(stopped) = &summary.stopped {
        text.push_str(&format!("\nStopped early: {}.\n", cell(stopped)));
    }
    if let Some(finish) = &summary.chunks.finish {
        let missing = summary.chunks.planned - summary.chunks.found;
        let planned = summary.chunks.planned;
        text.push_str(&format!("\n{missing} of {planned} chunks are missing:\n\n"));
        block(text, "sh", finish);
    }
}

fn signatures(text: &mut String, summary: &Summary) {
    if summary.signatures.is_empty() {
        return;
    }
    text.push_str("\n### Failures\n\n");
    text.push_str("| signature | seeds | share | scenarios | earliest failure | its seed |\n");
    text.push_str("|---|---:|---:|---|---:|---:|\n");
    for signature in &summary.signatures {
        let scenarios: Vec<&str> = signature.scenarios.keys().map(String::as_str).collect();
        let expected = if signature.expected { " (expected)" } else { "" };
        text.push_str(&format!(
            "| `{}`{expected} | {} | {} | {} | {} | {} |\n",
            signature.sig,
            grouped(signature.seeds),
            percent((signature.seeds, summary.run)),
            scenarios.join(", "),
            signature.t.map_or("?".to_owned(), |t| format!("sim {}", squall_trace::text::time(t))),
            signature.best.seed,
        ));
    }
    for signature in summary.signatures.iter().take(DETAILS_MAX) {
        details(text, signature);
    }
}

/// Appends a collapsible section that describes the earliest failure with this signature.
fn details(text: &mut String, signature: &Signature) {
    let mut lines = vec![signature.message.clone()];
    if !signature.story.is_empty() {
        lines.push(String::new());
        lines.extend(signature.story.iter().map(|line| format!("  {line}")));
    }
    lines.push(String::new());
    lines.push(signature.reproduce.clone());
    text.push_str(&format!(
        "\n<details open><summary><code>{}</code> · {} · seed {}</summary>\n\n",
        signature.sig, signature.best.scenario, signature.best.seed
    ));
    block(text, "text", &lines.join("\n"));
    text.push_str("\n</details>\n");
}

fn nondeterminism(text: &mut String, summary: &Summary) {
    if summary.nondeterminism.is_empty() {
        return;
    }
    text.push_str("\n### Non-determinism\n\n");
    for one in &summary.nondeterminism {
        let place = &one.place;
        let message = cell(&one.message);
        text.push_str(&format!("- {} seed {}: {message}\n", place.scenario, place.seed));
        if let Some(diverged) = &one.diverged {
            let line = |line: &Option<String>| line.clone().unwrap_or("(end of trace)".into());
            let at = squall_trace::text::time(diverged.t);
            let lines = format!(
                "event {} (sim {at})\nfirst   {}\nsecond  {}",
                diverged.seq,
                line(&diverged.first),
                line(&diverged.second)
            );
            text.push('\n');
            block(text, "text", &lines);
        }
    }
}

/// Appends a histogram of the simulated time to failure for each signature.
fn times(text: &mut String, summary: &Summary) {
    let timed: Vec<&Signature> =
        summary.signatures.iter().filter(|signature| !signature.times.is_empty()).collect();
    if timed.is_empty() {
        return;
    }
    text.push_str("\n### Simulated time to failure\n");
    for signature in timed.into_iter().take(DETAILS_MAX) {
        let most = signature.times.values().copied().max().unwrap_or(0);
        let mut lines = String::new();
        for (millis, seeds) in &signature.times {
            let from = squall_trace::text::time(millis * 1_000_000);
            let to = squall_trace::text::time((millis + BAR_MILLIS) * 1_000_000);
            let bar = view::bar(*seeds, most, BAR);
            lines.push_str(&format!("{from:>8}-{to:<8} {:>7}  {bar}\n", grouped(*seeds)));
        }
        text.push_str(&format!("\n`{}`\n\n", signature.sig));
        block(text, "text", lines.trim_end());
    }
}

fn unknowns(text: &mut String, summary: &Summary) {
    if summary.unknowns.is_empty() {
        return;
    }
    text.push_str("\n### Inconclusive runs\n\n| runs | reason | example |\n|---:|---|---|\n");
    for unknown in &summary.unknowns {
        let (seeds, reason) = (grouped(unknown.seeds), cell(&unknown.reason));
        text.push_str(&format!("| {seeds} | {reason} | `{}` |\n", cell(&unknown.reproduce)));
    }
}

fn again(text: &mut String, summary: &Summary) {
    let commands = reproduce_lines(summary);
    if !commands.is_empty() {
        text.push_str("\n### Reproduce\n\n");
        block(text, "sh", &commands.join("\n"));
    }
}

fn environment(text: &mut String, summary: &Summary) {
    let seeds = match &summary.seeds {
        Seeds::Range { first, end } => format!("{first}..{end}"),
        Seeds::List(list) => format!("{} listed", list.len()),
    };
    let set: Vec<String> = summary
        .set
        .iter()
        .map(|(key, value)| format!(" · `--set {key}={}`", cell(value)))
        .collect();
    text.push_str(&format!(
        "\nSeeds {seeds}{} · plan `{}` · digest `{}`\n",
        set.concat(),
        summary.plan,
        summary.digest
    ));
}

/// Appends a fenced code block. Fences inside `content` are replaced, so that they can't close it.
fn block(text: &mut String, language: &str, content: &str) {
    let content = content.replace("```", "'''");
    text.push_str(&format!("```{language}\n{content}\n```\n"));
}

/// Truncates a report that exceeds the size limit.
fn cut(mut text: String) -> String {
    if text.len() > BYTES_MAX {
        let end = (0..=BYTES_MAX).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        text.truncate(end);
        text.push_str("\n```\n\nThe report exceeds GitHub's size limit and was truncated.\n");
    }
    text
}
