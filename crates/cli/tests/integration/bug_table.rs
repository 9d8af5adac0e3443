//! The table of bugs and contexts, which shows that no excuse for one failure hides another.
//!
//! Squall has many good reasons to let a node off: it is still joining, its disk was damaged, or the
//! description declares its exit. Each such rule can go too far. For example, a node that had a flipped
//! bit long ago might never be checked again. The table therefore plants each bug of `bugs.toml` in
//! each context of `contexts.toml`, and runs `squall` as a user would. A *cell* is one such run:
//!
//! * The correct server must pass.
//! * A bug must fire, and must fail the run with one of its signatures. The only exceptions are the
//!   cells in `excused.toml`, which must print the line that it quotes.
//!
//! A cell has a name such as `joined+no-events/mute`. To run some, and to see their output:
//!
//! ```sh
//! SQUALL_CELLS='bit-rot joined+no-events/mute */usurp' cargo test -p squall-cli -- --ignored --nocapture every_cell
//! ```

mod seats;
mod table;

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fmt, thread};

use squall_server::RelaxingKey;
use squall_trace::Exemption;

use crate::known_failures::pasted_entries;
use crate::sweep::run;
use crate::test_dir::{CompletedProcess, TestDir, example};
use table::{CORRECT, Column, Table, read_fixture};

/// The environment variable with the names of the cells to run instead of all.
const SELECTION: &str = "SQUALL_CELLS";

/// The line that the fixture logs when its bug takes effect.
const FIRED: &str = "the planted bug fires";

/// The exemptions that no server can get, and so no context.
///
/// Only a library reveals that a removed node still considers itself a voter.
const ONLY_FOR_LIBRARIES: [Exemption; 1] = [Exemption::IsolatedFormerMember];

/// The cells that every change must pass. They include each bug, and the contexts that excuse most.
const SAMPLE: &str = "
    plain/none,thread,child,unreachable,garbage,stale-read,drop-write,claim-removal
    joined/exit-1
    removal-refused/none,claim-removal
    removal-refused-to-the-end+no-events/none,stop-applying,mute
    removal-timed-out-to-the-end/none,mute
    first/wont-start
    refilled/none,usurp,forget-term,lose-log
    bit-rot/none,mute,forbidden,lose-log
    bit-rot+no-events/diverge,usurp
    late-bit-rot+no-events/diverge
    disk-error+forwards/none-restarted,blame-disk,stop-storing
    peer-lost/mute
    peer-stuck/stop-applying
    peer-removed-and-peer-lost/stop-applying
    restart-after-disk-error+no-events/diverge,mute
    catches-panics/none,panic
    wrapper/exit-0
    known-json/none,exit-1
    directed
    directed-proxy";

/// The ways in which a cell can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mistake {
    /// The correct server doesn't pass.
    FalseAlarm,
    /// The correct server doesn't get an exemption or a relaxed test that its context is meant to cause.
    ContextHasNoEffect,
    BugDidNotFire,
    /// A bug passes, and `excused.toml` doesn't list the cell.
    Missed,
    /// A bug passes in a listed cell, but without the listed line.
    ExcusedWithoutLine,
    /// A run with a bug fails, but with none of the bug's signatures.
    WrongViolation,
}

/// The result of one cell.
struct Cell {
    name: String,
    mistake: Option<Mistake>,
    /// The position in `excused.toml` of the entry that has let the bug pass.
    excuse: Option<usize>,
    output: String,
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = self.mistake.map_or("right".to_owned(), |mistake| format!("{mistake:?}"));
        write!(f, "{}: {result}\n{}", self.name, self.output)
    }
}

/// A directory in which the cells of one column run, and share one trial.
struct Bench<'a> {
    table: &'a Table,
    column: &'a Column,
    tmp: TestDir,
}

impl<'a> Bench<'a> {
    fn new(table: &'a Table, column: &'a Column) -> Self {
        let tmp = TestDir::empty("bug-table");
        symlink(example("replicated-server"), tmp.path("server")).unwrap();
        tmp.write("server.toml", table.description(column));
        let bench = Bench { table, column, tmp };

        // List the other bug as a user would, by pasting the entry that a sweep suggests.
        if column.context.known {
            bench.tmp.write("cell.toml", table.scenario(column, CORRECT));
            bench.tmp.write("known.toml", pasted_entries(&bench.sweep("-v").stdout));
        }
        bench
    }

    fn sweep(&self, flags: &str) -> CompletedProcess {
        let sweep = "sweep cell.toml --sut server:server.toml --seeds 1..2 --verify none -j 1";
        run(&self.tmp, &format!("{sweep} --progress none {flags}"))
    }

    /// Runs `cell.toml`, and returns the result and whether the bug has fired.
    fn simulate(&self) -> (CompletedProcess, bool) {
        let command = "run cell.toml --sut server:server.toml --seed 1 --no-verify --trace none";
        let is_known = self.column.context.known;
        let shortcut = if is_known { "" } else { "--stop-on-violation" };
        let result = run(&self.tmp, &format!("{command} --log info {shortcut}"));
        let has_fired = result.stderr.contains(FIRED);

        // Only a sweep can pass in spite of a known failure, but it doesn't show the server's log.
        if is_known {
            return (self.sweep("--known-failures known.toml"), has_fired);
        }
        (result, has_fired)
    }

    fn run_cell(&self, bug: &str) -> Cell {
        self.tmp.write("cell.toml", self.table.scenario(self.column, bug));
        let (result, has_fired) = self.simulate();

        let excuse = self.table.find_excuse(self.column, bug).filter(|_| result.code != 100);
        let row = &self.table.bugs[bug];
        let mistake = if row.finds.is_empty() {
            self.judge_correct_server(&result)
        } else if has_fired || row.situation.is_some() {
            self.judge_bug(bug, &result, excuse)
        } else {
            Some(Mistake::BugDidNotFire)
        };

        let name = format!("{}/{bug}", self.column.name());
        let output = if result.stdout.is_empty() { result.stderr } else { result.stdout };
        Cell { name, mistake, excuse, output }
    }

    fn judge_correct_server(&self, result: &CompletedProcess) -> Option<Mistake> {
        if result.code != 0 {
            return Some(Mistake::FalseAlarm);
        }

        // A crossing may remove the cause of an exemption, such as an event.
        if self.column.is_crossed() {
            return None;
        }

        let context = &self.column.context;
        let is_exempt = context.exempts.iter().all(|name| has_line(result, name));
        let is_relaxed = context.relaxes.iter().all(|key| has_line(result, &format!("`{key}")));
        (!is_exempt || !is_relaxed).then_some(Mistake::ContextHasNoEffect)
    }

    fn judge_bug(
        &self,
        bug: &str,
        result: &CompletedProcess,
        excuse: Option<usize>,
    ) -> Option<Mistake> {
        if result.code == 100 {
            let mut signatures = self.table.bugs[bug].finds.iter();
            let is_found = signatures.any(|signature| result.stdout.contains(signature));
            return (!is_found).then_some(Mistake::WrongViolation);
        }

        match excuse {
            Some(position) if has_line(result, &self.table.excused[position].line) => None,
            Some(_) => Some(Mistake::ExcusedWithoutLine),
            None => Some(Mistake::Missed),
        }
    }
}

/// Returns whether the output has `text`, however it is aligned and wrapped.
fn has_line(result: &CompletedProcess, text: &str) -> bool {
    result.stdout.split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
}

/// Runs some bugs in each of some columns, on all processors. Prints the output of each wrong cell, and
/// of all others too if the user has selected them.
fn run_cells(table: &Table, selection: &[(Column, Vec<&str>)]) -> Vec<Cell> {
    let is_verbose = env::var_os(SELECTION).is_some();
    let next = AtomicUsize::new(0);
    let work = || {
        let mut cells = Vec::new();
        while let Some((column, bugs)) = selection.get(next.fetch_add(1, Ordering::Relaxed)) {
            let bench = Bench::new(table, column);
            for bug in bugs {
                let cell = bench.run_cell(bug);
                if is_verbose || cell.mistake.is_some() {
                    eprintln!("{cell}");
                }
                cells.push(cell);
            }
        }
        cells
    };

    let mut cells: Vec<Cell> = thread::scope(|scope| {
        let count = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    cells.sort_by(|a, b| (a.mistake, &a.name).cmp(&(b.mistake, &b.name)));
    cells
}

/// Fails with the names of the wrong cells, if there are any.
fn assert_right(cells: &[Cell]) {
    let mut wrong = Vec::new();
    for cell in cells {
        if let Some(mistake) = cell.mistake {
            wrong.push(format!("{mistake:?} {}", cell.name));
        }
    }
    assert!(wrong.is_empty(), "{} of {} cells:\n{}", wrong.len(), cells.len(), wrong.join("\n"));
}

#[test]
#[ignore = "runs thousands of cells"]
fn nightly_every_cell_is_right() {
    let table = Table::load();
    if let Ok(names) = env::var(SELECTION) {
        return assert_right(&run_cells(&table, &table.select(&names)));
    }

    let cells = run_cells(&table, &table.select_all());
    assert_right(&cells);

    // The list must shrink when a rule improves.
    for (position, excuse) in table.excused.iter().enumerate() {
        for bug in &excuse.bugs {
            let mut excused = cells.iter().filter(|cell| cell.excuse == Some(position));
            let is_needed = excused.any(|cell| cell.name.ends_with(&format!("/{bug}")));
            assert!(is_needed, "`{bug}` no longer needs its excuse in {:?}", excuse.contexts);
        }
    }
}

#[test]
#[ignore = "slow"]
fn sample_of_cells_is_right() {
    let table = Table::load();
    assert_right(&run_cells(&table, &table.select(SAMPLE)));
}

#[test]
fn every_relaxing_key_has_a_context() {
    let table = Table::load();
    let set = table.contexts.values().flat_map(|context| &context.relaxes);
    let covered: BTreeSet<&str> = set.map(String::as_str).collect();
    assert_eq!(covered, BTreeSet::from(RelaxingKey::ALL.map(RelaxingKey::name)));
}

#[test]
fn every_exemption_has_a_context() {
    let table = Table::load();
    let caused = table.contexts.values().flat_map(|context| &context.exempts);
    let mut covered: BTreeSet<&str> = caused.map(String::as_str).collect();
    covered.extend(ONLY_FOR_LIBRARIES.map(Exemption::name));
    assert_eq!(covered, BTreeSet::from(Exemption::ALL.map(Exemption::name)));
}

/// Returns each function that `source` calls with a string literal first, and that string.
fn string_arguments(source: &str) -> Vec<(&str, &str)> {
    let mut calls = Vec::new();
    for (at, opening) in source.match_indices("(\"") {
        let function = source[..at].rsplit(|c: char| !c.is_alphanumeric() && c != '_').next();
        let argument = source[at + opening.len()..].split('"').next();
        calls.extend(function.zip(argument));
    }
    calls
}

#[test]
fn table_lists_exactly_the_bugs_of_the_fixture() {
    let mut planted = BTreeSet::new();
    for file in ["main.rs", "bugs.rs"] {
        // Each call looks like `strikes("mute")`, `strikes_once("usurp")` or `has("no-sync")`.
        for (function, name) in string_arguments(&read_fixture(file)) {
            if function == "has" || function.starts_with("strikes") {
                planted.insert(name.to_owned());
            }
        }
    }

    let bugs = Table::load().bugs.into_keys().filter(|name| !name.starts_with(CORRECT));
    assert_eq!(BTreeSet::from_iter(bugs), planted);
}
