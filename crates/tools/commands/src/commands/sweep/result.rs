//! Prints the result of a sweep and determines its exit code.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;
use squall_report::why::ExplainTarget;
use squall_sweep::workers::WorkerUsage;
use squall_sweep::{
    ChunkRecord, EarlyEnd, MergeScope, RecordSet, Shard, SweepManifest, SweepSummary,
};
use squall_trace::{Status, TestVerdict};

use super::args::SweepArgs;
use super::reports::{self, SweepReportArgs};
use super::stop::{self, Stop};
use super::{manifest, traces};
use crate::args::DetailArgs;
use crate::context::Context;
use crate::execution::{shrinking, status};
use crate::printing::format;
use crate::printing::output::{self, Color, CommandError, Format};
use crate::storage::{html, sweep_store, sweep_traces};

/// Returns the first line of JSON output, which describes the sweep.
pub(crate) fn start_json_line(manifest: &SweepManifest, shard: Shard, jobs: usize) -> String {
    let scenarios: Vec<&str> = manifest.scenarios.iter().map(|planned| &*planned.name).collect();
    let line = json!({
        "type": "sweep_start",
        "v": squall_sweep::RESULT_FORMAT_VERSION,
        "squall": manifest.squall,
        "manifest": manifest.id,
        "system": { "name": manifest.system, "version": manifest.system_version },
        "scenarios": scenarios,
        "seeds": manifest.seeds,
        "shard": shard.to_string(),
        "jobs": jobs,
    });
    format!("{line}\n")
}

/// Prints a JSON line for each finished seed in `results` that didn't pass. Does nothing unless
/// `--format json` is set.
pub(super) fn print_runs_as_json(
    args: &SweepArgs,
    results: &ChunkRecord,
) -> Result<(), CommandError> {
    if args.result.format == Format::Human {
        return Ok(());
    }

    let mut finished = results.runs.iter().filter(|run| !run.is_unfinished());
    finished.try_for_each(|run| output::print_result(&run.to_line()))
}

/// Prints throughput and worker resource usage to stderr.
pub(crate) fn print_speed(runs: u64, wall: Duration, used: &[WorkerUsage]) {
    if runs == 0 {
        return;
    }

    let seconds = wall.as_secs_f64().max(0.001);
    let rate = format::format_rate(runs as f64 / seconds);
    let runs = format::format_count(runs, "run", "runs");
    let wall = format::format_wall_time(wall);
    let mut text = format!("   speed  {runs} in {wall} ({rate} per second)");

    let largest = |of: fn(&WorkerUsage) -> u64| used.iter().map(of).max();
    if let (Some(first), Some(last)) = (largest(|u| u.first_kib), largest(|u| u.last_kib)) {
        let cpu: Duration = used.iter().map(|used| used.cpu).sum();
        let share = 100.0 * cpu.as_secs_f64() / (seconds * used.len() as f64);
        let workers = format::format_count(used.len() as u64, "worker", "workers");
        text.push_str(&format!(
            "; {workers} at {share:.0}% CPU, using up to {:.1} MiB of memory after the \
                 first results and {:.1} MiB after the last",
            first as f64 / 1024.0,
            last as f64 / 1024.0,
        ));
    }

    output::eprint_line(&format::wrap_text(&text, 0, 10));
}

/// Merges the records in `scope`, and adds the traces that the results `directories` contain.
pub(super) fn summarize(
    set: &RecordSet<'_>,
    scope: &MergeScope<'_>,
    directories: &[PathBuf],
    reports: &SweepReportArgs,
) -> SweepSummary {
    let has_trace = |run: &_| traces::find(directories, run).is_some();
    let mut summary = squall_sweep::merge_records(set, scope, &has_trace);
    traces::attach(directories, &mut summary);
    let differing =
        directories.iter().flat_map(|directory| sweep_traces::differing_runs(directory));
    traces::report_differences(differing, set, scope.chunks, &mut summary);
    if reports.no_require_coverage {
        summary.clear_required_coverage();
    }
    summary
}

/// Writes the reports of a sweep, prints its summary, and then does any optional work. Returns the
/// exit code. `directory` is the results directory, if there is one.
pub(super) fn finish_sweep(
    args: &SweepArgs,
    context: &Context,
    directory: Option<&Path>,
    mut summary: SweepSummary,
    stop: &Stop,
) -> Result<u8, CommandError> {
    if let Some(directory) = directory.filter(|_| !args.worker) {
        traces::mark_latest(&summary);
        write_reports(directory, &summary, args.detail);
    }
    let code = publish(args, &summary, stop, context.color)?;

    if let Some(directory) = directory.filter(|_| args.shrink) {
        stop::bounded(
            || shrink_failures(args, context, directory, &mut summary, stop),
            || {
                stop.is_overdue().then(|| {
                    output::eprint_line(" stopped  while shrinking; the reports are complete");
                    output::eprint_line("          any unfinished case is next to its trace");
                    code
                })
            },
        );
    }
    Ok(code)
}

/// Writes the reports that the flags ask for, and prints the summary. Returns the exit code.
fn publish(
    args: &SweepArgs,
    summary: &SweepSummary,
    stop: &Stop,
    color: Color,
) -> Result<u8, CommandError> {
    if stop.signals.received() && !summary.chunks.missing.is_empty() {
        output::eprint_line(" stopped  by a signal; the results so far have been saved");
    }

    // In a distributed sweep, only the merge step reports to GitHub.
    args.reports.write(summary, !args.worker);
    let render = |color| format_sweep_summary(summary, args.result.format, args.detail, color);
    if args.out.as_deref() == Some(Path::new("-")) {
        output::eprint_line(render(color.on_stderr()).trim_end());
    } else {
        output::print_result(&render(color.on_stdout()))?;
    }

    // A worker leaves the verdict to `merge`. Its exit code only tells the scheduler whether a retry
    // would help, which is the case if the sweep needs to be resumed.
    let verdict = match summary.verdict {
        verdict if !args.worker => verdict,
        TestVerdict::Nondeterministic => TestVerdict::Nondeterministic,
        _ if summary.chunks.resume.is_none() && summary.system_error.is_none() => TestVerdict::Pass,
        _ => TestVerdict::Incomplete,
    };
    Ok(verdict.exit_code())
}

/// Reports a sweep that has been stopped before it had a manifest, and returns its exit code.
/// Nothing has run, but the report files of an earlier sweep must not remain.
pub(super) fn report_without_manifest(args: &SweepArgs, stop: &Stop, color: Color) -> u8 {
    status::server::report_interruption();

    let manifest = match &args.manifest {
        Some(path) => sweep_store::read_manifest_file(path),
        None => manifest::outline(&args.what),
    };
    let published = manifest.and_then(|manifest| {
        let chunks = manifest.execution_order();
        let reason = match stop.signals.received() {
            true => "by a signal, before the first seed".to_owned(),
            false => format!("{} before the first seed", stop.describe_budget()),
        };
        let early_end = Some(EarlyEnd { reason, counted_chunks: 0 });
        let resume = "the same command, and enough time for the server's trial".to_owned();

        let scope = MergeScope { chunks: &chunks, early_end, resume };
        let summary = summarize(&RecordSet::new(&manifest), &scope, &[], &args.reports);
        publish(args, &summary, stop, color)
    });

    if let Err(error) = published {
        error.warn();
    }
    TestVerdict::Incomplete.exit_code()
}

/// Saves a minimized case next to the trace of each new signature, and adds it to the reports. The
/// signatures share the time that is left. A run that has several is only shrunk for the first, which
/// has usually caused the others.
fn shrink_failures(
    args: &SweepArgs,
    context: &Context,
    directory: &Path,
    summary: &mut SweepSummary,
    stop: &Stop,
) {
    let failures = summary.failures().count();
    let mut shrunk_traces = BTreeSet::new();
    for index in 0..failures {
        let group = &mut summary.signatures[index];
        debug_assert_eq!(group.status, Status::New, "the new groups come first");
        let Some(trace) = group.trace.as_ref().map(Path::new) else { continue };
        if !shrunk_traces.insert(trace.to_owned()) {
            output::eprint_line(&format!(" skipped  {}, whose run is already shrunk", group.sig));
            continue;
        }
        if stop.is_requested() {
            return output::eprint_line(&format!(" stopped  before shrinking {}", group.sig));
        }

        let violation =
            (group.position > 0).then(|| ExplainTarget::NthViolation(group.position as u64 + 1));
        let time_limit = stop.time_left().map(|left| left / (failures - index) as u32);
        match shrinking::shrink_saved_trace(
            trace,
            violation.as_ref(),
            time_limit,
            &stop.signals,
            true,
            context,
        ) {
            Ok(shrunk) => {
                group.case = Some(shrunk.path().display().to_string());
                output::eprint_line(
                    shrinking::render_text(&shrunk, context.color.on_stderr()).trim_end(),
                );
            }
            // An error while shrinking doesn't change the sweep's verdict.
            Err(error) => error.warn(),
        }

        reports::write_report(&directory.join(html::PAGE), &squall_sweep::render_html(summary));
        args.reports.update_files(summary);
    }
}

/// Writes the sweep's HTML report and its unreached functions to `directory`.
pub(crate) fn write_reports(directory: &Path, summary: &SweepSummary, detail: DetailArgs) {
    if !summary.functions.is_empty() {
        let path = directory.join(squall_sweep::UNREACHED_FUNCTIONS_FILE);
        reports::write_report(&path, &squall_sweep::render_unreached_functions(summary));
        output::eprint_line(&format!("coverage  {}", format::quote_path(&path)));
    }

    let page = directory.join(html::PAGE);
    reports::write_report(&page, &squall_sweep::render_html(summary));
    if summary.verdict != TestVerdict::Pass || detail.verbose {
        output::eprint_line(&format!("  report  {}", format::quote_path(&page)));
    }
}

/// Returns the command line that resumes an incomplete sweep.
pub(crate) fn resume_command(manifest: &SweepManifest, file: &Path, out: &Path) -> String {
    format!(
        "{} sweep --manifest {} --out {}{}",
        manifest.program,
        format::quote_path(file),
        format::quote_path(out),
        if manifest.tests_external_program() { " --resume" } else { "" },
    )
}

/// Formats the summary as text or JSON.
pub(crate) fn format_sweep_summary(
    summary: &SweepSummary,
    format: Format,
    detail: DetailArgs,
    color: bool,
) -> String {
    let label = output::verdict(summary.verdict, color);

    match format {
        Format::Human => squall_sweep::text::render_summary(summary, &label, detail.verbose),
        Format::Json => format!("{}\n", serde_json::to_string(summary).expect("plain data")),
    }
}
