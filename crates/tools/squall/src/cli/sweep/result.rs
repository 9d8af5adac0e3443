//! Prints the result of a sweep and determines its exit code.

use std::path::Path;
use std::time::Duration;

use serde_json::json;
use squall_sweep::summary::Conclusion;
use squall_sweep::workers::Usage;
use squall_sweep::{ChunkRecord, RecordSet, Shard, StopCondition, Summary, SweepPlan, Work};

use super::args::{NoSeeds, SweepArgs};
use super::{Sink, reports, store, traces};
use crate::cli::output::{self, Color, CommandError, Format};
use crate::cli::{exit, page, words};

/// Returns the first line of JSON output, which describes the sweep.
pub(crate) fn start(plan: &SweepPlan, shard: Shard, jobs: usize) -> String {
    let scenarios: Vec<&str> = plan.scenarios.iter().map(|planned| &*planned.name).collect();
    let line = json!({
        "type": "sweep_start",
        "v": squall_sweep::plan::VERSION,
        "squall": plan.squall,
        "plan": plan.plan,
        "system": { "name": plan.system, "version": plan.system_version },
        "scenarios": scenarios,
        "seeds": plan.seeds,
        "shard": shard.to_string(),
        "jobs": jobs,
    });
    format!("{line}\n")
}

/// In JSON mode, prints the findings of a chunk that has just completed.
pub(crate) fn findings(
    args: &SweepArgs,
    plan: &SweepPlan,
    record: &ChunkRecord,
) -> Result<(), CommandError> {
    let canary = plan.work(record.footer.chunk) == Some(Work::Canary);
    if args.result.format == Format::Human || canary {
        return Ok(());
    }
    for finding in &record.findings {
        let line = serde_json::to_string(finding).expect("a finding is serializable");
        output::result(&format!("{line}\n"))?;
    }
    Ok(())
}

/// Prints throughput and worker resource usage to stderr.
pub(crate) fn pace(runs: u64, wall: Duration, used: &[Usage]) {
    if runs == 0 {
        return;
    }
    let seconds = wall.as_secs_f64().max(0.001);
    let rate = runs as f64 / seconds;
    let (runs, wall) = (words::count(runs, "run", "runs"), words::wall(wall));
    let mut text = format!("   speed  {runs} in {wall} ({rate:.0} per second)");
    let largest = |of: fn(&Usage) -> u64| used.iter().map(of).max();
    if let (Some(first), Some(last)) = (largest(|u| u.first_kib), largest(|u| u.last_kib)) {
        let cpu: Duration = used.iter().map(|used| used.cpu).sum();
        let share = 100.0 * cpu.as_secs_f64() / (seconds * used.len() as f64);
        let workers = words::count(used.len() as u64, "worker", "workers");
        text.push_str(&format!(
            "; {workers} at {share:.0} % CPU, using up to {:.1} MiB after the first chunk \
                 and {:.1} MiB after the last",
            first as f64 / 1024.0,
            last as f64 / 1024.0,
        ));
    }
    output::note(&words::folded(&text, 0, 10));
}

/// Merges the records, saves traces and reports, prints the summary, and returns the exit code.
pub(crate) fn end(
    args: &SweepArgs,
    color: Color,
    sink: &Sink,
    set: &RecordSet<'_>,
    stop: &StopCondition,
) -> Result<u8, CommandError> {
    let budget = args.budget.map(words::wall).unwrap_or_default();
    let (counted, stopped) = stop.counted(set, &budget);
    let finish = match sink {
        Sink::Store(store) => {
            finish(set.plan(), &store.directory().join(store::PLAN), store.directory())
        }
        Sink::Stdout => "run the same command again".to_owned(),
    };
    let mut summary = squall_sweep::merge(set, &counted, &finish);
    summary.stopped = stopped;
    args.reports.require(&mut summary)?;
    if stop.signalled() && !summary.chunks.missing.is_empty() {
        output::note(" stopped  by a signal; completed chunks have been saved");
    }
    let text = text(&summary, args.result.format);
    match sink {
        Sink::Stdout => output::note(text.trim_end()),
        Sink::Store(store) => {
            let shrink = args.shrink.then_some(color);
            if !args.worker {
                let kept = traces::keep(store, set, &summary, shrink)?;
                if kept.differed > 0 {
                    summary.conclusion = Conclusion::Nondeterminism;
                }
                let page = store.directory().join(page::PAGE);
                reports::put(&page, &squall_sweep::html(&summary, &kept.pages));
                if summary.conclusion != Conclusion::Pass {
                    output::note(&format!(
                        "  report  {}",
                        words::quoted(&page.display().to_string())
                    ));
                }
            }
            output::result(&text)?;
        }
    }
    // In a distributed sweep, only the merge step reports to GitHub.
    args.reports.write(&summary, !args.worker);
    Ok(code(&summary, args.worker, args.no_seeds))
}

/// Returns the command line that runs the missing chunks.
pub(crate) fn finish(plan: &SweepPlan, file: &Path, out: &Path) -> String {
    let quoted = |path: &Path| words::quoted(&path.display().to_string());
    format!("{} sweep --plan {} --out {}", plan.program, quoted(file), quoted(out))
}

/// Formats the summary as text or JSON.
pub(crate) fn text(summary: &Summary, format: Format) -> String {
    match format {
        Format::Human => squall_sweep::text::human(summary),
        Format::Json => format!("{}\n", serde_json::to_string(summary).expect("plain data")),
    }
}

/// Returns the exit code for a summary. With `--worker`, test failures exit with 0 so that the
/// scheduler doesn't retry the job; nondeterminism and missing chunks still produce an error code.
pub(crate) fn code(summary: &Summary, worker: bool, no_seeds: NoSeeds) -> u8 {
    let result = |code| if worker { exit::PASS } else { code };
    match summary.conclusion {
        Conclusion::Nondeterminism => exit::NONDETERMINISM,
        Conclusion::Incomplete => exit::INCOMPLETE,
        Conclusion::Failure if worker && !summary.chunks.missing.is_empty() => exit::INCOMPLETE,
        Conclusion::Failure => result(exit::FAIL),
        Conclusion::Unknown => result(exit::UNKNOWN),
        Conclusion::Blind => result(exit::BLIND),
        Conclusion::Nothing if worker || no_seeds == NoSeeds::Pass => exit::PASS,
        Conclusion::Nothing if no_seeds == NoSeeds::Warn => {
            output::note("warning: there were no seeds to run");
            exit::PASS
        }
        Conclusion::Nothing => {
            output::note("error: there were no seeds to run; pass --no-seeds pass to allow this");
            exit::NOTHING
        }
        Conclusion::Pass => exit::PASS,
    }
}
