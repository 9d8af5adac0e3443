//! `cargo xtask shrink`: how small the failures of the planted flaws become.
//!
//! For each flaw the first failing seed of `swarm` is shrunk, or of the scenario that fits the flaw if
//! `swarm` does not find it soon. Then each fault and each operation of the result is removed once more,
//! alone: if the failure stays, it was superfluous, and shrinking stopped too early.

use std::time::Duration;

use squall_bugs::Flaw;
use squall_scenario::Scenario;
use squall_testbed::shrink::{Candidate, Shrunk, Size};
use squall_trace::Verdict;

use crate::{kept_table, process, soak};

/// Seeds of `swarm` that are tried for each flaw, before the scenario that fits it.
const SWARM_SEEDS: u64 = 30;

/// CPU time after which the smallest case so far must do, as in `squall shrink`.
const BUDGET: Duration = Duration::from_secs(54);

/// Which failures are shrunk.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Keep the table beside the flaws.
    #[arg(long)]
    record: bool,
    /// Write each shrunk case into this directory.
    #[arg(long, value_name = "DIR")]
    cases: Option<std::path::PathBuf>,
    /// Only these flaws.
    flaws: Vec<String>,
}

/// A failure of a flaw, and what is left of it.
struct Row {
    flaw: &'static Flaw,
    found: Failure,
    shrunk: Shrunk,
    seconds: f64,
    superfluous: usize,
}

struct Failure {
    scenario: Scenario,
    seed: u64,
    signature: String,
}

/// Shrinks a failure of each flaw and prints the table.
/// Fails if a flaw is not found.
pub(crate) fn shrink(options: &Options) -> Result<String, String> {
    let flaws: Vec<&'static Flaw> = match options.flaws.is_empty() {
        true => squall_bugs::all().filter(|flaw| !flaw.only_slows()).collect(),
        false => options.flaws.iter().map(|id| squall_bugs::named(id)).collect::<Result<_, _>>()?,
    };
    let mut rows = Vec::new();
    for flaw in flaws {
        let row = row(flaw)?;
        println!("{}", line(&row));
        if let Some(directory) = &options.cases {
            let path = directory.join(format!("{}.toml", flaw.id));
            let text = row.shrunk.best.scenario.to_document().to_string();
            std::fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))?;
        }
        rows.push(row);
    }
    let summary = summary(&rows);
    if options.record {
        let lines: String = rows.iter().map(|row| line(row) + "\n").collect();
        kept_table::keep("shrink", &format!("{HEAD}{lines}\n{summary}\n"))?;
    }
    Ok(summary)
}

const HEAD: &str = "| flaw | signature | faults | operations | nodes | events | CPU | superfluous |\n\
                    |---|---|---|---|---|---|---|---|\n";

fn row(flaw: &'static Flaw) -> Result<Row, String> {
    let found = failure(flaw)?;
    let plan = squall_testbed::plan(&found.scenario, found.seed);
    let before = cpu();
    let mut go_on = |_: &squall_testbed::shrink::Progress<'_>| cpu() - before < BUDGET;
    let shrunk =
        squall_testbed::shrink::shrink(&plan, &found.signature, &mut squall_bugs::run, &mut go_on)
            .map_err(|now| format!("{}: {} is gone: {now}", flaw.id, found.signature))?;
    let seconds = (cpu() - before).as_secs_f64();
    let superfluous = superfluous(&shrunk.best, &shrunk.signature);
    Ok(Row { flaw, found, shrunk, seconds, superfluous })
}

/// The first failure that names the flaw.
fn failure(flaw: &Flaw) -> Result<Failure, String> {
    let directory = process::root().join("scenarios");
    for (name, seeds) in [("swarm", SWARM_SEEDS), (flaw.scenario, flaw.ceiling)] {
        let mut scenario = soak::load(&directory.join(format!("{name}.toml")))?;
        scenario.flaw = Some(flaw.id.to_owned());
        for seed in 0..seeds {
            let report = squall_bugs::run(&squall_testbed::plan(&scenario, seed), &mut |_| {});
            let signature = report.verdict.signature().unwrap_or_default();
            if matches!(report.verdict, Verdict::Fail(_)) && flaw.expects(&signature) {
                return Ok(Failure { scenario, seed, signature });
            }
        }
    }
    Err(format!("{} is not found", flaw.id))
}

/// How many faults and operations can be removed, each alone, without losing the failure.
fn superfluous(best: &Candidate, signature: &str) -> usize {
    let fails = |scenario: Scenario| {
        let report = squall_bugs::run(&squall_testbed::plan(&scenario, best.seed), &mut |_| {});
        report.verdict.signature().as_deref() == Some(signature)
    };
    let scenario = &best.scenario;
    let without_fault = (0..scenario.faults.len()).filter(|&place| {
        let mut less = scenario.clone();
        less.faults.remove(place);
        fails(less)
    });
    let without_operation = (0..scenario.workload.script.len()).filter(|&place| {
        let mut less = scenario.clone();
        less.workload.script.remove(place);
        fails(less)
    });
    without_fault.count() + without_operation.count()
}

fn line(row: &Row) -> String {
    let [before, after] = row.shrunk.size;
    let change = |of: fn(Size) -> u64| format!("{} → {}", of(before), of(after));
    format!(
        "| `{}` | `{}` of `{}` {} | {} | {} | {} | {} | {:.1}s | {} |",
        row.flaw.id,
        row.found.signature,
        row.found.scenario.name,
        row.found.seed,
        change(|size| size.faults),
        change(|size| size.operations),
        change(|size| size.nodes),
        change(|size| size.events),
        row.seconds,
        row.superfluous,
    )
}

/// Medians over all flaws, and the worst.
fn summary(rows: &[Row]) -> String {
    let sorted = |of: &dyn Fn(&Row) -> f64| {
        let mut values: Vec<f64> = rows.iter().map(of).collect();
        values.sort_by(f64::total_cmp);
        (values[values.len() / 2], values[values.len() - 1])
    };
    let (faults, faults_most) = sorted(&|row| row.shrunk.size[1].faults as f64);
    let (events, events_most) = sorted(&|row| row.shrunk.size[1].events as f64);
    let (cpu, cpu_most) = sorted(&|row| row.seconds);
    format!(
        "{} failures. Median and most: {faults} and {faults_most} faults, {events} and {events_most} \
         events, {cpu:.1}s and {cpu_most:.1}s of CPU time.",
        rows.len()
    )
}

/// CPU time that this process has used.
fn cpu() -> Duration {
    process::cpu(std::process::id())
}
