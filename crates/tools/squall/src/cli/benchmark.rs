//! The detection benchmark: injects each known bug and measures how long it takes to detect.
//!
//! The bugs are those that the selected system declares. Searches are independent and run on several
//! threads; a search's result depends only on the bug, the scenario and the base seed.

mod args;
mod hunt;
mod scenarios;

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use crate::{InjectedBug, Sut};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use squall_sweep::benchmark::{self, BenchmarkResults, BugTrials, ChangeKind, Trial};

pub(crate) use args::BenchmarkArgs;
use scenarios::BenchmarkScenarios;

use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::sweep::Signals;
use crate::cli::{exit, find, format, program, runs};

/// Runs the benchmark, prints the results, and returns the exit code.
pub(crate) fn bench_detection(args: &BenchmarkArgs, color: Color) -> Result<u8, CommandError> {
    let sut = program::of(&find::stock(scenarios::DEFAULT_SCENARIO, &args.keys.set, color)?);
    let bugs = selected_bugs(sut, &args.flaws)?;
    let before = args.against.as_deref().map(read_results).transpose()?;
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let scenarios = BenchmarkScenarios::read(args, &bugs, color)?;
    let bugs = scenarios.detectable_bugs(args, bugs)?;
    if !args.output.quiet {
        let what = format!(
            "   bench  {}, {} each, starting with {}, strategy {}",
            format::count(bugs.len() as u64, "flaw", "flaws"),
            format::count(args.bases, "hunt", "hunts"),
            args.scenario.first().map_or(scenarios::DEFAULT_SCENARIO, String::as_str),
            args.strategy.name()
        );
        output::eprint_line(&what);
    }
    let started = Instant::now();
    let table = BenchmarkResults {
        squall: crate::VERSION.to_owned(),
        strategy: args.strategy.name().to_owned(),
        seeds_max: args.seeds,
        rows: run_benchmark(args, &bugs, &scenarios, &signals)?,
    };
    if let Some(code) = signals.exit_code() {
        // Print partial results, but don't write them to a file, where they could be mistaken for
        // complete ones.
        output::print_result(&benchmark::render_text(&table))?;
        output::eprint_line(" stopped  early; the results are incomplete, so no file was written");
        return Ok(code);
    }
    write(args, sut, &table)?;
    print(args, &table, before.as_ref(), started, color)
}

/// Looks up the bugs named on the command line, or returns all bugs if none were named.
fn selected_bugs(
    sut: &'static Sut,
    ids: &[String],
) -> Result<Vec<&'static InjectedBug>, CommandError> {
    if sut.injected_bugs().next().is_none() {
        return Err(CommandError::bad_input(format!("{} declares no injected bugs", sut.name())));
    }
    if ids.is_empty() {
        return Ok(sut.injected_bugs().collect());
    }
    ids.iter().map(|id| Ok(sut.injected_bug(id)?)).collect()
}

/// Runs the trials for every bug. If the default scenario misses a bug in any trial, the bug's
/// dedicated scenario is tried as well.
fn run_benchmark(
    args: &BenchmarkArgs,
    bugs: &[&InjectedBug],
    scenarios: &BenchmarkScenarios,
    signals: &Signals,
) -> Result<Vec<BugTrials>, CommandError> {
    let pairs = |bug| scenarios.first(args, bug).into_iter().map(move |name| (bug, name));
    let pairs: Vec<(&InjectedBug, &str)> = bugs.iter().copied().flat_map(pairs).collect();
    let mut rows = run_trials(args, &pairs, scenarios, signals)?;
    if args.scenario.is_empty() && !signals.received() {
        let missed = |bug: &InjectedBug| {
            let row = rows.iter().find(|row| row.flaw == bug.id);
            args.both || row.is_some_and(|row| row.detections() < row.hunts.len())
        };
        let second: Vec<(&InjectedBug, &str)> = bugs
            .iter()
            .filter(|bug| scenarios.first(args, bug) != [bug.scenario] && missed(bug))
            .map(|bug| (*bug, bug.scenario))
            .collect();
        rows.extend(run_trials(args, &second, scenarios, signals)?);
        rows.sort_by_key(|row| bugs.iter().position(|bug| bug.id == row.flaw));
    }
    Ok(rows)
}

/// Runs all trials for each (bug, scenario) pair in parallel. After a signal, returns only the
/// trials that completed.
fn run_trials(
    args: &BenchmarkArgs,
    pairs: &[(&InjectedBug, &str)],
    scenarios: &BenchmarkScenarios,
    signals: &Signals,
) -> Result<Vec<BugTrials>, CommandError> {
    let bases = args.bases as usize;
    let total = pairs.len() * bases;
    let bar = bar(args, total as u64);
    let next = AtomicUsize::new(0);
    let done: Mutex<Vec<(usize, Trial)>> = Mutex::default();
    let failed: Mutex<Option<CommandError>> = Mutex::default();
    std::thread::scope(|scope| {
        for _ in 0..jobs(args).min(total) {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= total {
                        break;
                    }
                    let (bug, name) = pairs[number / bases];
                    let (base, seeds_max) = (number % bases, args.seeds.unwrap_or(bug.max_seeds));
                    match hunt::run_trial(
                        bug,
                        scenarios.scenario(name),
                        base as u64,
                        seeds_max,
                        signals,
                    ) {
                        Ok(None) => break,
                        Ok(Some(hunt)) => done.lock().expect("lock poisoned").push((number, hunt)),
                        Err(stop) => {
                            failed.lock().expect("lock poisoned").get_or_insert(stop);
                            next.store(total, Ordering::Relaxed);
                        }
                    }
                    bar.inc(1);
                }
            });
        }
    });
    bar.finish_and_clear();
    if let Some(stop) = failed.into_inner().expect("lock poisoned") {
        return Err(stop);
    }
    let mut done = done.into_inner().expect("lock poisoned");
    done.sort_by_key(|(number, _)| *number);
    let mut done = done.into_iter().peekable();
    let mut rows = Vec::new();
    for (place, (bug, name)) in pairs.iter().enumerate() {
        let own = std::iter::from_fn(|| done.next_if(|(number, _)| number / bases == place));
        rows.push(row(bug, name, own.map(|(_, hunt)| hunt)));
    }
    rows.retain(|row| !row.hunts.is_empty());
    Ok(rows)
}

fn row(bug: &InjectedBug, scenario: &str, hunts: impl Iterator<Item = Trial>) -> BugTrials {
    BugTrials {
        flaw: bug.id.to_owned(),
        scenario: scenario.to_owned(),
        expected: bug.expected.iter().map(ToString::to_string).collect(),
        hunts: hunts.collect(),
    }
}

fn jobs(args: &BenchmarkArgs) -> usize {
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    args.jobs.map_or_else(processors, |jobs| jobs as usize)
}

fn bar(args: &BenchmarkArgs, hunts: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{pos:>8} of {len} trials  {wide_bar}  {elapsed}");
    let bar = ProgressBar::new(hunts).with_style(style.expect("the template is valid"));
    if args.output.quiet {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}

fn read_results(path: &Path) -> Result<BenchmarkResults, CommandError> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| CommandError::bad_input(format!("{}: {error}", path.display())))?;
    BenchmarkResults::from_json(&text).map_err(|error| {
        CommandError::bad_input(format!("{}: invalid benchmark results: {error}", path.display()))
    })
}

/// Writes the `--json` and `--summary-md` files.
fn write(args: &BenchmarkArgs, sut: &Sut, table: &BenchmarkResults) -> Result<(), CommandError> {
    let to = |path: &Path, text: String| {
        runs::write_atomically(path, |out| out.write_all(text.as_bytes()))
    };
    if let Some(path) = &args.json {
        to(path, table.to_json())?;
    }
    if let Some(path) = &args.summary_md {
        to(path, benchmark::render_markdown(table, |id| about(sut, id)))?;
    }
    Ok(())
}

fn about(sut: &Sut, id: &str) -> (String, String) {
    let bug = sut.injected_bug(id);
    bug.map_or_else(|_| Default::default(), |bug| (bug.about.to_owned(), bug.origin.to_owned()))
}

/// Prints the results. The returned exit code is nonzero if a bug was never detected or has become
/// harder to detect.
fn print(
    args: &BenchmarkArgs,
    table: &BenchmarkResults,
    before: Option<&BenchmarkResults>,
    started: Instant,
    color: Color,
) -> Result<u8, CommandError> {
    let changes = before.map(|before| benchmark::compare(before, table)).unwrap_or_default();
    let worse = changes.iter().any(|changed| changed.change != ChangeKind::Easier);
    let missed = table.undetected_bugs();
    let code = match (missed.is_empty(), worse) {
        (false, _) => exit::VACUOUS,
        (true, true) => exit::NOT_REPRODUCED,
        (true, false) => exit::PASS,
    };
    if args.output.result.format == Format::Json {
        output::print_result(&table.to_json())?;
        return Ok(code);
    }
    let mut text = benchmark::render_text(table);
    let best = table.fastest_rows();
    let mean = BenchmarkResults::geometric_mean_us(best.iter().copied());
    let style = if code == exit::PASS { Style::Success } else { Style::Failure };
    let bugs = best.len() + missed.len();
    text.push_str(&format!(
        "\n{}  {} of {bugs} bugs, geometric mean CPU time {}   wall {}\n",
        output::label("found", style, color.on_stdout()),
        bugs - missed.len(),
        benchmark::table::format_seconds(mean),
        format::wall_time(started.elapsed())
    ));
    let odd = table.misidentified_bugs();
    for (word, bugs) in [("missed", missed), ("misnamed", odd)] {
        if !bugs.is_empty() {
            let label = output::label(word, Style::Failure, color.on_stdout());
            text.push_str(&format!("{label}  {}\n", bugs.join(", ")));
        }
    }
    if !changes.is_empty() {
        let label = output::label("changed", Style::Warning, color.on_stdout());
        text.push_str(&format!("{label}\n{}", benchmark::table::render_changes(&changes)));
    }
    output::print_result(&text)?;
    Ok(code)
}
