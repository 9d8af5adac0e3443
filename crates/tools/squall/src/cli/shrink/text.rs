//! Formats the progress and result of `squall shrink`.

use serde_json::{Value, json};
use squall_scenario::{Plan, fault_document};
use squall_testbed::shrink::{RunSize, ShrinkProgress};

use super::ShrinkOutput;
use crate::cli::format;
use crate::cli::output::{self, StatusLine, Style};

/// Maximum number of faults, and of operations, to list.
const MAX_LISTED: usize = 8;

/// Shows shrinking progress on stderr: a status line on a terminal, or one line per pass otherwise.
pub(super) struct ShrinkDisplay {
    is_quiet: bool,
    color: bool,
    step: &'static str,
    line: StatusLine,
}

impl ShrinkDisplay {
    pub(super) fn new(is_quiet: bool, color: bool) -> Self {
        ShrinkDisplay { is_quiet, color, step: "", line: StatusLine::new(is_quiet) }
    }

    /// Prints the scenario, seed and signature that are being shrunk.
    pub(super) fn begin(&self, signature: &str, plan: &Plan) {
        if !self.is_quiet {
            let label = output::label("shrink", Style::Plain, self.color);
            output::eprint_line(&format!(
                "{label}  {}  seed {}  {signature}",
                plan.scenario.name, plan.seed
            ));
        }
    }

    /// Updates the progress display.
    pub(super) fn show(&mut self, progress: &ShrinkProgress<'_>) {
        if self.is_quiet {
            return;
        }
        let ShrinkProgress { pass: step, runs, failing, size, .. } = progress;
        if self.line.is_shown() {
            self.line.draw(|| format!("[{step}] {}, {runs} runs, {failing} failing", sizes(size)));
        } else if self.step != *step {
            self.step = step;
            output::eprint_line(&format!("          {step}: {} after {runs} runs", sizes(size)));
        }
    }

    /// Erases the status line.
    pub(super) fn end(&self) {
        self.line.clear();
    }
}

fn sizes(size: &RunSize) -> String {
    format!(
        "{}, {}, {}, {}",
        format::count(size.faults, "fault", "faults"),
        format::count(size.operations, "operation", "operations"),
        format::count(size.nodes, "node", "nodes"),
        format::count(size.events, "event", "events"),
    )
}

/// Formats the result as human-readable text.
pub(super) fn render_text(result: &ShrinkOutput, color: bool) -> String {
    let label = |word| output::label(word, Style::Plain, color);
    let [before, after] = &result.shrunk.size;
    let end = match result.shrunk.is_minimal {
        true => "nothing more can be removed",
        false => "stopped early, so a longer --budget may remove more",
    };
    let runs = format::thousands(result.shrunk.runs);
    let mut text = format!(
        "{}  {}\n          from {}\n          {}\n",
        output::label("done", Style::Success, color),
        sizes(after),
        sizes(before),
        format::wrap(&format!("{runs} runs in {}; {end}", format::wall_time(result.wall)), 10, 10),
    );
    let scenario = &result.case.scenario;
    let faults = scenario.faults.iter().map(fault_document).map(|fault| format::entry(&fault));
    let document = scenario.to_document();
    let ops = document["op"].as_array().into_iter().flatten().map(format::entry);
    for list in [faults.collect::<Vec<_>>(), ops.collect()] {
        text.extend(list.iter().take(MAX_LISTED).map(|line| format!("          {line}\n")));
        if let Some(more) = list.len().checked_sub(MAX_LISTED).filter(|more| *more > 0) {
            text.push_str(&format!("          and {more} more\n"));
        }
    }
    text.push_str(&format!("\n  {}\n\n", result.case.title));
    text.push_str(&format!("{}  {}\n", label("fails"), result.shrunk.signature));
    for (position, range) in result.shrunk.ranges.iter().enumerate() {
        let word = if position == 0 { "may vary" } else { "" };
        text.push_str(&format!("{}  {range}\n", label(word)));
    }
    for (signature, path) in &result.other_failures {
        text.push_str(&format!("{}  {signature}  {}\n", label("slipped"), path.display()));
    }
    let path = result.path.display().to_string();
    let quoted = format::shell_quote(&path);
    let program = crate::cli::program::command();
    text.push_str(&format!("{}  {path}\n", label("case")));
    if let Some(page) = &result.html_report {
        text.push_str(&format!("{}  {}\n", label("report"), page.display()));
    }
    text.push_str(&format!("{}  {program} inspect {quoted} --why\n", label("inspect")));
    text.push_str(&format!("{}  {program} corpus add {quoted}\n", label("keep")));
    text.push_str(&format!("{}  {program} replay {quoted}\n", label("reproduce")));
    text
}

/// Returns the result as one JSON object.
pub(super) fn to_json(result: &ShrinkOutput) -> Value {
    let size = |size: &RunSize| {
        json!({
            "faults": size.faults,
            "operations": size.operations,
            "nodes": size.nodes,
            "events": size.events,
        })
    };
    let slipped = result
        .other_failures
        .iter()
        .map(|(signature, path)| json!({ "sig": signature, "case": path.display().to_string() }));
    json!({
        "type": "shrink",
        "v": "1.0",
        "squall": crate::VERSION,
        "scenario": result.failure.plan.scenario.name,
        "sig": result.failure.signature,
        "message": result.case.title,
        "before": size(&result.shrunk.size[0]),
        "after": size(&result.shrunk.size[1]),
        "minimal": result.shrunk.is_minimal,
        "ranges": result.shrunk.ranges,
        "runs": result.shrunk.runs,
        "wall_ms": u64::try_from(result.wall.as_millis()).unwrap_or(u64::MAX),
        "slipped": slipped.collect::<Vec<_>>(),
        "case": result.path.display().to_string(),
        "report": result.html_report.as_ref().map(|page| page.display().to_string()),
    })
}
