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
use squall_sweep::gauntlet::{self, Change, FlawHunts, Hunt, Table};

pub(crate) use args::GauntletArgs;
use scenarios::HuntScenarios;

use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::sweep::Signals;
use crate::cli::{exit, find, program, runs, words};

/// Runs the benchmark, prints the results, and returns the exit code.
pub(crate) fn gauntlet(args: &GauntletArgs, color: Color) -> Result<u8, CommandError> {
    let sut = program::of(&find::stock(scenarios::FIRST, &args.keys.set, color)?);
    let flaws = flaws(sut, &args.flaws)?;
    let before = args.against.as_deref().map(table_of).transpose()?;
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let scenarios = HuntScenarios::read(args, &flaws, color)?;
    let flaws = scenarios.huntable(args, flaws)?;
    if !args.output.quiet {
        let what = format!(
            "   bench  {}, {} each, starting with {}, strategy {}",
            words::count(flaws.len() as u64, "flaw", "flaws"),
            words::count(args.bases, "hunt", "hunts"),
            args.scenario.first().map_or(scenarios::FIRST, String::as_str),
            args.strategy.name()
        );
        output::note(&what);
    }
    let started = Instant::now();
    let table = Table {
        squall: crate::VERSION.to_owned(),
        strategy: args.strategy.name().to_owned(),
        seeds_max: args.seeds,
        rows: rows(args, &flaws, &scenarios, &signals)?,
    };
    if let Some(code) = signals.exit() {
        // Print partial results, but don't write them to a file, where they could be mistaken for
        // complete ones.
        output::result(&gauntlet::human(&table))?;
        output::note(" stopped  early; the results are incomplete, so no file was written");
        return Ok(code);
    }
    write(args, sut, &table)?;
    print(args, &table, before.as_ref(), started, color)
}

/// Looks up the bugs named on the command line, or returns all bugs if none were named.
fn flaws(sut: &'static Sut, ids: &[String]) -> Result<Vec<&'static InjectedBug>, CommandError> {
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
fn rows(
    args: &GauntletArgs,
    flaws: &[&InjectedBug],
    scenarios: &HuntScenarios,
    signals: &Signals,
) -> Result<Vec<FlawHunts>, CommandError> {
    let pairs = |flaw| scenarios.first(args, flaw).into_iter().map(move |name| (flaw, name));
    let pairs: Vec<(&InjectedBug, &str)> = flaws.iter().copied().flat_map(pairs).collect();
    let mut rows = hunts(args, &pairs, scenarios, signals)?;
    if args.scenario.is_empty() && !signals.came() {
        let missed = |flaw: &InjectedBug| {
            let row = rows.iter().find(|row| row.flaw == flaw.id);
            args.both || row.is_some_and(|row| row.found() < row.hunts.len())
        };
        let second: Vec<(&InjectedBug, &str)> = flaws
            .iter()
            .filter(|flaw| scenarios.first(args, flaw) != [flaw.scenario] && missed(flaw))
            .map(|flaw| (*flaw, flaw.scenario))
            .collect();
        rows.extend(hunts(args, &second, scenarios, signals)?);
        rows.sort_by_key(|row| flaws.iter().position(|flaw| flaw.id == row.flaw));
    }
    Ok(rows)
}

/// Runs all trials for each (bug, scenario) pair in parallel. After a signal, returns only the
/// trials that completed.
fn hunts(
    args: &GauntletArgs,
    pairs: &[(&InjectedBug, &str)],
    scenarios: &HuntScenarios,
    signals: &Signals,
) -> Result<Vec<FlawHunts>, CommandError> {
    let bases = args.bases as usize;
    let total = pairs.len() * bases;
    let bar = bar(args, total as u64);
    let next = AtomicUsize::new(0);
    let done: Mutex<Vec<(usize, Hunt)>> = Mutex::default();
    let failed: Mutex<Option<CommandError>> = Mutex::default();
    std::thread::scope(|scope| {
        for _ in 0..jobs(args).min(total) {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= total {
                        break;
                    }
                    let (flaw, name) = pairs[number / bases];
                    let (base, seeds_max) = (number % bases, args.seeds.unwrap_or(flaw.max_seeds));
                    match hunt::hunt(
                        flaw,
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
    for (place, (flaw, name)) in pairs.iter().enumerate() {
        let own = std::iter::from_fn(|| done.next_if(|(number, _)| number / bases == place));
        rows.push(row(flaw, name, own.map(|(_, hunt)| hunt)));
    }
    rows.retain(|row| !row.hunts.is_empty());
    Ok(rows)
}

fn row(flaw: &InjectedBug, scenario: &str, hunts: impl Iterator<Item = Hunt>) -> FlawHunts {
    FlawHunts {
        flaw: flaw.id.to_owned(),
        scenario: scenario.to_owned(),
        expected: flaw.expected.iter().map(ToString::to_string).collect(),
        hunts: hunts.collect(),
    }
}

fn jobs(args: &GauntletArgs) -> usize {
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    args.jobs.map_or_else(processors, |jobs| jobs as usize)
}

fn bar(args: &GauntletArgs, hunts: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{pos:>8} of {len} trials  {wide_bar}  {elapsed}");
    let bar = ProgressBar::new(hunts).with_style(style.expect("the template is valid"));
    if args.output.quiet {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}

fn table_of(path: &Path) -> Result<Table, CommandError> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| CommandError::bad_input(format!("{}: {error}", path.display())))?;
    Table::read(&text).map_err(|error| {
        CommandError::bad_input(format!("{}: invalid benchmark results: {error}", path.display()))
    })
}

/// Writes the `--json` and `--summary-md` files.
fn write(args: &GauntletArgs, sut: &Sut, table: &Table) -> Result<(), CommandError> {
    let to =
        |path: &Path, text: String| runs::write_whole(path, |out| out.write_all(text.as_bytes()));
    if let Some(path) = &args.json {
        to(path, table.write())?;
    }
    if let Some(path) = &args.summary_md {
        to(path, gauntlet::markdown(table, |id| about(sut, id)))?;
    }
    Ok(())
}

fn about(sut: &Sut, id: &str) -> (String, String) {
    let flaw = sut.injected_bug(id);
    flaw.map_or_else(|_| Default::default(), |flaw| (flaw.about.to_owned(), flaw.origin.to_owned()))
}

/// Prints the results. The returned exit code is nonzero if a bug was never detected or has become
/// harder to detect.
fn print(
    args: &GauntletArgs,
    table: &Table,
    before: Option<&Table>,
    started: Instant,
    color: Color,
) -> Result<u8, CommandError> {
    let changes = before.map(|before| gauntlet::compare(before, table)).unwrap_or_default();
    let worse = changes.iter().any(|changed| changed.change != Change::Easier);
    let missed = table.never_found();
    let code = match (missed.is_empty(), worse) {
        (false, _) => exit::BLIND,
        (true, true) => exit::GONE,
        (true, false) => exit::PASS,
    };
    if args.output.result.format == Format::Json {
        output::result(&table.write())?;
        return Ok(code);
    }
    let mut text = gauntlet::human(table);
    let best = table.best();
    let mean = Table::geometric_mean_us(best.iter().copied());
    let style = if code == exit::PASS { Style::Good } else { Style::Bad };
    let flaws = best.len() + missed.len();
    text.push_str(&format!(
        "\n{}  {} of {flaws} bugs, geometric mean CPU time {}   wall {}\n",
        output::label("found", style, color.on_stdout()),
        flaws - missed.len(),
        gauntlet::table::seconds(mean),
        words::wall(started.elapsed())
    ));
    let odd = table.never_as_expected();
    for (word, flaws) in [("missed", missed), ("misnamed", odd)] {
        if !flaws.is_empty() {
            let label = output::label(word, Style::Bad, color.on_stdout());
            text.push_str(&format!("{label}  {}\n", flaws.join(", ")));
        }
    }
    if !changes.is_empty() {
        let label = output::label("changed", Style::Open, color.on_stdout());
        text.push_str(&format!("{label}\n{}", gauntlet::table::changes(&changes)));
    }
    output::result(&text)?;
    Ok(code)
}
