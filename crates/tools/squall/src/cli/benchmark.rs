//! The detection benchmark, which injects each known bug and measures how long it takes to detect.
//!
//! It uses the bugs that the selected system declares. Each trial runs seeds until the bug is
//! detected. Trials run independently on several threads, and the result of each depends only on
//! the bug, the scenario and the trial number.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clap::Args as ClapArgs;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use squall_scenario::{RecoveryBounds, Scenario};
use squall_simulator::RunReport;
use squall_sweep::benchmark::{
    BenchmarkResults, BugTrials, Detection, DetectionChangeKind, TRIAL_SEED_STRIDE, Trial,
};
use squall_sweep::{benchmark, recovery};
use squall_trace::{Histogram, Verdict};

use super::{destination, exit, find, format, output, registry, saved_runs};
use crate::cli::args::{OutputArgs, SetArgs};
use crate::cli::output::{Color, CommandError, Format, Style};
use crate::cli::sweep::Signals;
use crate::{InjectedBug, Sut};

/// The scenario in which the benchmark first looks for each bug, unless `--scenario` is given.
const DEFAULT_SCENARIO: &str = "swarm";

/// Runs the benchmark, prints the results, and returns the exit code.
pub(crate) fn bench_detection(args: &BenchmarkArgs, color: Color) -> Result<u8, CommandError> {
    let sut = registry::sut_for(&find::built_in(DEFAULT_SCENARIO, &args.keys.set, color)?);
    let bugs = selected_bugs(sut, &args.bugs)?;
    // The results may replace those given by `--against`, which is how a baseline is updated.
    let scenarios: Vec<_> = args.scenario.iter().map(|name| crate::lookup::path_of(name)).collect();
    let inputs: Vec<_> = scenarios.iter().map(Option::as_deref).collect();
    destination::prepare_output_path(&[args.json.as_deref(), args.summary_md.as_deref()], &inputs)?;
    let before = args.against.as_deref().map(read_results).transpose()?;
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let scenarios = BenchmarkScenarios::read(args, &bugs, color)?;
    let bugs = scenarios.detectable_bugs(args, bugs)?;
    if !args.output.quiet {
        let what = format!(
            "   bench  {}, {} each, starting with {}",
            format::format_count(bugs.len() as u64, "bug", "bugs"),
            format::format_count(args.trials, "trial", "trials"),
            args.scenario.first().map_or(DEFAULT_SCENARIO, String::as_str),
        );
        output::eprint_line(&what);
    }
    let started = Instant::now();
    let table = BenchmarkResults {
        squall: crate::VERSION.to_owned(),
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
    let pairs =
        |bug| scenarios.initial_scenarios(args, bug).into_iter().map(move |name| (bug, name));
    let pairs: Vec<(&InjectedBug, &str)> = bugs.iter().copied().flat_map(pairs).collect();
    let mut rows = run_trials(args, &pairs, scenarios, signals)?;
    if args.scenario.is_empty() && !signals.received() {
        let missed = |bug: &InjectedBug| {
            let row = rows.iter().find(|row| row.bug == bug.id);
            args.both || row.is_some_and(|row| row.detection_count() < row.trials.len())
        };
        let second: Vec<(&InjectedBug, &str)> = bugs
            .iter()
            .filter(|bug| scenarios.initial_scenarios(args, bug) != [bug.scenario] && missed(bug))
            .map(|bug| (*bug, bug.scenario))
            .collect();
        rows.extend(run_trials(args, &second, scenarios, signals)?);
        rows.sort_by_key(|row| bugs.iter().position(|bug| bug.id == row.bug));
    }
    Ok(rows)
}

/// Runs all trials for each (bug, scenario) pair in parallel. If interrupted by SIGINT or SIGTERM,
/// returns only the trials that completed.
fn run_trials(
    args: &BenchmarkArgs,
    pairs: &[(&InjectedBug, &str)],
    scenarios: &BenchmarkScenarios,
    signals: &Signals,
) -> Result<Vec<BugTrials>, CommandError> {
    let trials = args.trials as usize;
    let total = pairs.len() * trials;
    let bar = trial_progress_bar(args, total as u64);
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
                    let (bug, name) = pairs[number / trials];
                    let (trial, seeds_max) = (number % trials, args.seeds.unwrap_or(bug.max_seeds));
                    match run_trial(bug, scenarios.scenario(name), trial as u64, seeds_max, signals)
                    {
                        Ok(None) => break,
                        Ok(Some(trial)) => {
                            done.lock().expect("lock poisoned").push((number, trial))
                        }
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
        let own = std::iter::from_fn(|| done.next_if(|(number, _)| number / trials == place));
        rows.push(row(bug, name, own.map(|(_, trial)| trial)));
    }
    rows.retain(|row| !row.trials.is_empty());
    Ok(rows)
}

fn row(bug: &InjectedBug, scenario: &str, trials: impl Iterator<Item = Trial>) -> BugTrials {
    BugTrials {
        bug: bug.id.to_owned(),
        scenario: scenario.to_owned(),
        expected: bug.expected.iter().map(ToString::to_string).collect(),
        trials: trials.collect(),
    }
}

fn jobs(args: &BenchmarkArgs) -> usize {
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    args.jobs.map_or_else(processors, |jobs| jobs as usize)
}

fn trial_progress_bar(args: &BenchmarkArgs, trials: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{pos:>8} of {len} trials  {wide_bar}  {elapsed}");
    let bar = ProgressBar::new(trials).with_style(style.expect("the template is valid"));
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
        saved_runs::write_atomically(path, |out| out.write_all(text.as_bytes()))
    };
    if let Some(path) = &args.json {
        to(path, table.to_json())?;
    }
    if let Some(path) = &args.summary_md {
        to(path, benchmark::render_markdown(table, |id| bug_description_and_origin(sut, id)))?;
    }
    Ok(())
}

fn bug_description_and_origin(sut: &Sut, id: &str) -> (String, String) {
    let bug = sut.injected_bug(id);
    bug.map_or_else(
        |_| Default::default(),
        |bug| (bug.description.to_owned(), bug.origin.to_owned()),
    )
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
    let changes =
        before.map(|before| benchmark::compare_results(before, table)).unwrap_or_default();
    let worse = changes.iter().any(|changed| changed.change != DetectionChangeKind::Easier);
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
    let best = table.fastest_scenario_per_bug();
    let mean = BenchmarkResults::geometric_mean_us(best.iter().copied());
    let style = if code == exit::PASS { Style::Success } else { Style::Failure };
    let bugs = best.len() + missed.len();
    text.push_str(&format!(
        "\n{}  {} of {bugs} bugs, geometric mean CPU time {}   wall {}\n",
        output::label("found", style, color.on_stdout()),
        bugs - missed.len(),
        benchmark::format_seconds(mean),
        format::format_wall_time(started.elapsed())
    ));
    let odd = table.misidentified_bugs();
    for (word, bugs) in [("missed", missed), ("mismatch", odd)] {
        if !bugs.is_empty() {
            let label = output::label(word, Style::Failure, color.on_stdout());
            text.push_str(&format!("{label}  {}\n", bugs.join(", ")));
        }
    }
    if !changes.is_empty() {
        let label = output::label("changed", Style::Warning, color.on_stdout());
        text.push_str(&format!("{label}\n{}", benchmark::render_changes(&changes)));
    }
    output::print_result(&text)?;
    Ok(code)
}

/// Arguments of `squall bench-detection`.
#[derive(Debug, ClapArgs)]
pub(crate) struct BenchmarkArgs {
    /// The bugs to inject (see `squall list bugs`). Defaults to all of them.
    #[arg(value_name = "BUG")]
    pub(crate) bugs: Vec<String>,
    /// Number of independent trials per bug. Each trial uses different seeds.
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) trials: u64,
    /// Give up on a trial after this many seeds. Defaults to each bug's own limit.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) seeds: Option<u64>,
    /// The scenarios to run. Defaults to `swarm`, followed by the bug's dedicated scenario if
    /// `swarm` misses it.
    #[arg(long, value_name = "SCENARIO")]
    pub(crate) scenario: Vec<String>,
    /// Run the bug's dedicated scenario even if `swarm` detects it.
    #[arg(long, conflicts_with = "scenario")]
    pub(crate) both: bool,
    #[command(flatten)]
    pub(crate) keys: SetArgs,
    /// Number of trials to run in parallel. Defaults to the number of CPUs.
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub(crate) jobs: Option<u64>,
    /// Write the results to this file as JSON.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Write the results to this file as a Markdown table.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_md: Option<PathBuf>,
    /// Compare with earlier --json results, and list the bugs that have become harder to detect.
    #[arg(long, value_name = "FILE")]
    pub(crate) against: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// Runs one benchmark trial: tries up to `seeds_max` seeds, and stops as soon as the injected bug
/// is detected. Returns `None` if interrupted by a signal.
///
/// # Errors
///
/// Fails if the same seeds also fail without the bug, because the failure then has another cause.
fn run_trial(
    bug: &InjectedBug,
    scenario: &Scenario,
    trial: u64,
    seeds_max: u64,
    signals: &Signals,
) -> Result<Option<Trial>, CommandError> {
    let with_bug = Scenario { injected_bug: Some(bug.id.to_owned()), ..scenario.clone() };
    let first = trial * TRIAL_SEED_STRIDE;
    let mut detector = Detector::new(bug, scenario);
    let before = thread_cpu_time();
    for seed in first..first + seeds_max {
        if signals.received() {
            return Ok(None);
        }
        if let Some(sig) = detector.observe(&run(&with_bug, seed)) {
            let cpu_us = micros(thread_cpu_time().saturating_sub(before));
            check_passes_without_bug(bug, scenario, first..=seed)?;
            let found = Some(Detection { seed, sig });
            return Ok(Some(Trial { number: trial, seeds: seed - first + 1, cpu_us, found }));
        }
    }
    let cpu_us = micros(thread_cpu_time().saturating_sub(before));
    Ok(Some(Trial { number: trial, seeds: seeds_max, cpu_us, found: None }))
}

fn run(scenario: &Scenario, seed: u64) -> RunReport {
    registry::sut_for(scenario).run(&squall_simulator::build_plan(scenario, seed), &mut |_| {})
}

/// The criterion that decides whether an injected bug has been detected.
enum Detector {
    /// The bug is detected as soon as any run fails.
    Verdict,
    /// The bug is detected when the recovery times across all runs so far exceed the scenario's
    /// bounds, or when a single run exceeds the maximum.
    Recovery(RecoveryBounds, Histogram),
}

impl Detector {
    fn new(bug: &InjectedBug, scenario: &Scenario) -> Self {
        match bug.only_slows_recovery() {
            true => Detector::Recovery(scenario.recovery, Histogram::default()),
            false => Detector::Verdict,
        }
    }

    /// Adds the result of one run, and returns a signature if the bug is now detected.
    fn observe(&mut self, report: &RunReport) -> Option<String> {
        match self {
            Detector::Verdict => match &report.verdict {
                Verdict::Fail(violations) => Some(violations[0].signature()),
                _ => None,
            },
            Detector::Recovery(bounds, all) => {
                all.merge(&report.availability.recoveries);
                let (broken, _) = recovery::check_recovery_bounds(*bounds, all);
                let signature = RecoveryBounds::FAILURE_SIGNATURE.to_owned();
                let is_slow = report.verdict.signature().as_ref() == Some(&signature);
                (is_slow || !broken.is_empty()).then_some(signature)
            }
        }
    }
}

/// Reruns the seeds without the injected bug and checks that they pass, which confirms that the bug
/// caused the failure. If the bug was detected by a single failing run, only that seed is rerun.
fn check_passes_without_bug(
    bug: &InjectedBug,
    scenario: &Scenario,
    seeds: RangeInclusive<u64>,
) -> Result<(), CommandError> {
    let (first, last) = seeds.into_inner();
    let mut detector = Detector::new(bug, scenario);
    let (from, again) = match detector {
        Detector::Verdict => (last, format!("run {} --seed {last}", scenario.name)),
        Detector::Recovery(..) => {
            (first, format!("sweep {} --seeds {first}..{}", scenario.name, last + 1))
        }
    };
    let looks = (from..=last).map(|seed| detector.observe(&run(scenario, seed)));
    match looks.last().flatten() {
        None => Ok(()),
        Some(sig) => Err(CommandError::new(
            exit::FAIL,
            format!(
                "{} seed {last} also fails without the injected bug: {sig}; \
                     reproduce with `squall {again}`",
                scenario.name
            ),
        )),
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Returns this thread's CPU time, or elapsed wall-clock time if `/proc` is unavailable.
fn thread_cpu_time() -> Duration {
    thread_local! {
        static START: Instant = Instant::now();
    }
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanos = stat.as_deref().and_then(|text| text.split(' ').next()?.parse().ok());
    nanos.map_or_else(|| START.with(Instant::elapsed), Duration::from_nanos)
}

/// The scenarios used by the benchmark, by name.
struct BenchmarkScenarios(BTreeMap<String, Scenario>);

impl BenchmarkScenarios {
    /// Loads every scenario that the benchmark may need.
    fn read(
        args: &BenchmarkArgs,
        bugs: &[&InjectedBug],
        color: Color,
    ) -> Result<Self, CommandError> {
        let mut names: Vec<&str> = args.scenario.iter().map(String::as_str).collect();
        if names.is_empty() {
            names.push(DEFAULT_SCENARIO);
            names.extend(bugs.iter().map(|bug| bug.scenario));
        }
        let mut scenarios = BTreeMap::new();
        for name in names {
            if !scenarios.contains_key(name) {
                let scenario = find::load_scenario(name, &args.keys.set, color)?;
                scenarios.insert(name.to_owned(), scenario);
            }
        }
        Ok(BenchmarkScenarios(scenarios))
    }

    fn scenario(&self, name: &str) -> &Scenario {
        &self.0[name]
    }

    /// Returns the scenarios to try first for a bug. The list is empty if none of the requested
    /// scenarios can detect it.
    fn initial_scenarios<'a>(&self, args: &'a BenchmarkArgs, bug: &InjectedBug) -> Vec<&'a str> {
        let shows = |name: &&str| {
            !bug.only_slows_recovery() || self.scenario(name).recovery != RecoveryBounds::default()
        };
        match &args.scenario[..] {
            [] if bug.only_slows_recovery() => vec![bug.scenario],
            [] => vec![DEFAULT_SCENARIO],
            named => named.iter().map(String::as_str).filter(shows).collect(),
        }
    }

    /// Removes the bugs that the requested scenarios can't detect, and prints a notice about them.
    ///
    /// # Errors
    ///
    /// Fails if such a bug was named explicitly on the command line.
    fn detectable_bugs(
        &self,
        args: &BenchmarkArgs,
        bugs: Vec<&'static InjectedBug>,
    ) -> Result<Vec<&'static InjectedBug>, CommandError> {
        let (bugs, hidden): (Vec<&InjectedBug>, Vec<&InjectedBug>) =
            bugs.into_iter().partition(|bug| !self.initial_scenarios(args, bug).is_empty());
        if hidden.is_empty() {
            return Ok(bugs);
        }
        let ids: Vec<&str> = hidden.iter().map(|bug| bug.id).collect();
        let (ids, scenarios) = (ids.join(", "), args.scenario.join(", "));
        if !args.bugs.is_empty() {
            return Err(CommandError::bad_input(format!(
                "cannot detect {ids}: a bug that only slows recovery needs time limits, but \
                     there are no `[expect] recovery` bounds in {scenarios}"
            )));
        }
        if !args.output.quiet {
            output::eprint_line(&format!(
                " skipped  {ids}: no `[expect] recovery` bounds in {scenarios}"
            ));
        }
        Ok(bugs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_cpu_time_excludes_sleep() {
        let before = thread_cpu_time();
        std::thread::sleep(Duration::from_millis(30));
        let slept = thread_cpu_time() - before;
        let mut sum = 0u64;
        while thread_cpu_time() - before < Duration::from_millis(5) + slept {
            sum = (0..10_000).fold(sum, |sum, n| sum.wrapping_mul(31).wrapping_add(n));
        }
        std::hint::black_box(sum);
        if std::path::Path::new("/proc/thread-self/schedstat").exists() {
            assert!(slept < Duration::from_millis(20), "sleeping took {slept:?} of CPU time");
        }
    }
}
