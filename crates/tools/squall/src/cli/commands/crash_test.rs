//! The `squall crash-test` command, which reruns a short workload with a crash at every possible
//! point.
//!
//! The simulator enumerates the crash points. This module prints the result and saves a trace of the
//! first run of each failure signature, for use with `replay`, `shrink` and `report`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args as ClapArgs;
use serde_json::{Value, json};
use squall_scenario::{Crash, CrashMode, CrashPoint, Fault, FaultTarget, Plan};
use squall_simulator::crash_test::{CrashTestOptions, CrashTestPlanError, CrashTestReport};
use squall_sweep::Shard;
use squall_trace::{Event, Signature};

use crate::cli::args::{OutputArgs, OverrideArgs, SeedArgs, parse_duration};
use crate::cli::context::Context;
use crate::cli::execution::signals::Signals;
use crate::cli::exit;
use crate::cli::input::find::{self, LoadedScenario};
use crate::cli::printing::output::{self, CommandError, Format, Style, label};
use crate::cli::printing::{format, invocation, progress};
use crate::cli::storage::{destination, failures, saved_runs};
use crate::planned_run::PlannedRun;
use crate::{Sut, lookup};

/// Arguments of `squall crash-test`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CrashTestArgs {
    /// A scenario name or file. Any faults that the scenario defines are injected in addition to
    /// the crash.
    #[arg(value_name = "SCENARIO")]
    scenario: String,
    #[command(flatten)]
    seed: SeedArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
    /// Limit the workload to the scenario's first N client operations.
    #[arg(long, value_name = "N", default_value_t = 12, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    operations: u64,
    /// Maximum number of disk states to test for each power failure. A power failure can leave each
    /// unsynced write in one of 2 or 4 states. If that gives more than N combinations, N evenly
    /// spaced ones are tested.
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    disk_states: u64,
    /// Number of additional runs in which two nodes crash at random points.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pairs: u64,
    /// How long a crashed node stays down, in simulated time.
    #[arg(long, value_name = "TIME", default_value = "50ms", value_parser = parse_duration)]
    down: Duration,
    /// Test only shard M of N of the crash points, counting from 1. Use this to spread the work
    /// across machines.
    #[arg(long, value_name = "M/N", default_value = "1/1", value_parser = Shard::parse)]
    shard: Shard,
    /// Also write the result as JSON to this file, or to stdout for `-`.
    #[arg(short, long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

/// A failure signature, with the saved trace of the first run that produced it.
struct SavedFailure {
    signature: Signature,
    count: u64,
    crash: String,
    trace: PathBuf,
}

/// Runs `squall crash-test` and returns its exit code.
pub(crate) fn crash_test(args: &CrashTestArgs, context: &Context) -> Result<u8, CommandError> {
    let signals = Signals::listen().map_err(CommandError::environment)?;
    destination::prepare_output_path(
        &[args.out.as_deref()],
        &[lookup::path_of(&args.scenario).as_deref()],
    )?;
    let overrides = args.overrides.to_pairs();

    let loaded = find::load_scenario(&args.scenario, &overrides, context)?;
    let seed = loaded.choose_seed(args.seed.seed);
    let LoadedScenario { sut, scenario, .. } = loaded;
    let plan = squall_simulator::build_plan(&scenario, seed.value);
    crate::error::check_setup(&sut.run(&plan, &mut |_| {}))?;

    let mut run = |plan: &Plan, observer: &mut dyn FnMut(&Event)| sut.run(plan, observer);
    let plan = squall_simulator::crash_test::limit_plan_operations(
        &plan,
        args.operations as usize,
        &mut run,
    )
    .map_err(|error| unsuitable_scenario(error, &args.scenario, seed.value, &overrides))?;
    if !args.output.quiet {
        let label = label("testing", Style::Plain, context.color.on_stderr());
        output::eprint_line(&format!("{label}  {}", format::header(&banner(&plan), &sut)));
    }

    let extent = CrashTestOptions {
        max_outcomes: args.disk_states,
        pairs: args.pairs,
        downtime: u64::try_from(args.down.as_nanos()).unwrap_or(u64::MAX),
        shard: (args.shard.index() + 1, args.shard.count()),
    };
    let started = Instant::now();
    let mut keep_going = |runs: u64| {
        if !args.output.quiet {
            progress::show(format!("{} crash points", format::format_thousands(runs)));
        }
        !signals.received()
    };
    let found = squall_simulator::crash_test::crash_test(&plan, extent, &mut run, &mut keep_going);
    progress::end();

    let kept = found
        .failures
        .iter()
        .map(|(signature, (count, failing))| save_failure(signature, *count, &sut, &plan, failing));
    let kept = kept.collect::<Result<Vec<SavedFailure>, CommandError>>()?;

    let document = to_json(&plan, args, &found, &kept);
    if let Some(path) = &args.out {
        saved_runs::write_atomically(path, |out| writeln!(out, "{document:#}"))?;
    }

    output::print_result(&match args.output.result.format {
        Format::Human => render_text(&found, &kept, started.elapsed(), context.color.on_stdout()),
        Format::Json => format!("{document}\n"),
    })?;
    Ok(signals.exit_code().unwrap_or_else(|| exit_code(&found)))
}

/// Builds the error for a scenario that can't be crash-tested.
fn unsuitable_scenario(
    error: CrashTestPlanError,
    scenario: &str,
    seed: u64,
    overrides: &[(String, String)],
) -> CommandError {
    match error {
        CrashTestPlanError::AlreadyFails(signature) => {
            let command = invocation::reproduce_command(scenario, seed, overrides);
            let message = format!(
                "the scenario fails even without an added crash: {signature}\n  \
                     {command}"
            );
            CommandError::new(exit::FAIL, message)
        }
        CrashTestPlanError::NoOperations => CommandError::bad_input(format!(
            "cannot crash-test `{scenario}`: its clients send no requests"
        )),
    }
}

fn exit_code(found: &CrashTestReport) -> u8 {
    if !found.failures.is_empty() {
        exit::FAIL
    } else if found.inconclusive.0 > 0 {
        exit::UNKNOWN
    } else if found.points_covered() == 0 {
        exit::NOTHING_TO_RUN
    } else {
        exit::PASS
    }
}

fn banner(plan: &Plan) -> String {
    let scenario = &plan.scenario;
    let cluster = &scenario.cluster;
    let operations = scenario.workload.script.len() as u64;
    format!(
        "{}  seed {}  {}, {}",
        scenario.name,
        plan.seed,
        format::format_count(cluster.nodes + cluster.learners, "node", "nodes"),
        format::format_count(operations, "operation", "operations"),
    )
}

/// Saves the trace of a failing `plan`, whose added crashes precede the faults of the `original`.
fn save_failure(
    signature: &Signature,
    count: u64,
    sut: &Sut,
    original: &Plan,
    plan: &Plan,
) -> Result<SavedFailure, CommandError> {
    let run = PlannedRun { sut: sut.clone(), plan: plan.clone(), overrides: Vec::new() };
    let saved = failures::save(&run, (run.report().hash, signature), None, None).trace;
    let trace =
        saved.ok_or_else(|| CommandError::environment(format!("cannot save {signature}")))?;

    let crashes = plan.faults.iter().take(plan.faults.len() - original.faults.len());
    let crashes: Vec<String> = crashes.map(|crash| describe_crash(&crash.fault)).collect();
    Ok(SavedFailure { signature: signature.to_owned(), count, crash: crashes.join("; "), trace })
}

/// Describes a crash, such as `n1 loses power inside effect 15, disk state 1`.
fn describe_crash(fault: &Fault) -> String {
    let Fault::Crash(Crash { target: FaultTarget::Node(node), how, point }) = fault else {
        return fault.kind().to_string();
    };
    let CrashPoint::Effect { n, stage, outcome, .. } = point else {
        return format!("n{node} crashes");
    };

    let ends = if *how == CrashMode::Power { "loses power" } else { "is killed" };
    let outcome = outcome.map_or(String::new(), |outcome| format!(", disk state {outcome}"));
    format!("n{node} {ends} {} effect {n}{outcome}", stage.name())
}

fn render_text(
    found: &CrashTestReport,
    kept: &[SavedFailure],
    wall: Duration,
    color: bool,
) -> String {
    let points = format!("{} crash points", format::format_thousands(found.points_covered()));
    let verdict = if kept.is_empty() {
        format_verdict_without_failures(found, &points, color)
    } else {
        kept.iter().map(|failure| format_failure(failure, &points, color)).collect()
    };

    verdict + &format_details(found) + &output::detail("wall", &format::format_wall_time(wall))
}

/// Formats the verdict of a test that found no failure. `points` describes the tested crash points.
fn format_verdict_without_failures(found: &CrashTestReport, points: &str, color: bool) -> String {
    let (inconclusive, reason) = &found.inconclusive;
    if found.is_cancelled {
        format!("{}  {points} passed so far\n", label("stopped", Style::Warning, color))
    } else if *inconclusive > 0 {
        format!(
            "{}  {} of {points} were inconclusive: {reason}\n",
            label("UNKNOWN", Style::Warning, color),
            format::format_thousands(*inconclusive)
        )
    } else if found.points_covered() == 0 {
        format!(
            "{}  no crash point was tested: the selected shard is empty, or the \
             system\n          doesn't support restarts or performs no I/O\n",
            label("NOTHING", Style::Warning, color)
        )
    } else {
        format!("{}  all {points} passed\n", label("PASS", Style::Success, color))
    }
}

/// Formats a failure and the commands that examine it. `points` describes the tested crash points.
fn format_failure(failure: &SavedFailure, points: &str, color: bool) -> String {
    let SavedFailure { signature, count, crash, trace } = failure;
    let id = trace.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy();
    let program = invocation::command_name();
    let label = label("FAIL", Style::Failure, color);
    format!(
        "{label}  {signature}  at {} of {points}\n          first: {crash}\n          \
         {program} report {id}\n          {program} shrink {id}\n",
        format::format_thousands(*count),
    )
}

/// Formats the numbers of effects and crash points, and lists the parts that were not tested.
fn format_details(found: &CrashTestReport) -> String {
    let effects: Vec<String> =
        found.effects.iter().map(|(node, effects)| format!("n{node}: {effects}")).collect();
    let mut text = output::detail("effects", &effects.join(", "));

    let kinds = found
        .points
        .iter()
        .map(|(kind, points)| format!("{kind}: {}", format::format_thousands(*points)));
    let kinds = kinds.collect::<Vec<_>>().join(", ");
    text.push_str(&output::detail("points", &format::wrap_detail(&kinds)));
    if found.pairs > 0 {
        text.push_str(&output::detail("pairs", &format::format_thousands(found.pairs)));
    }

    if found.skipped_outcomes > 0 {
        let count = format::format_thousands(found.skipped_outcomes);
        let message = format!("{count} disk states; increase --disk-states to test them");
        text.push_str(&output::detail("skipped", &message));
    }
    for node in found.idle_spares.iter() {
        let message =
            format!("spare node n{node}, because no scripted fault adds it to the cluster");
        text.push_str(&output::detail("skipped", &message));
    }

    text
}

fn to_json(
    plan: &Plan,
    args: &CrashTestArgs,
    found: &CrashTestReport,
    kept: &[SavedFailure],
) -> Value {
    let failures = kept.iter().map(|kept| {
        json!({ "sig": kept.signature, "points": kept.count, "first": kept.crash, "trace": kept.trace })
    });
    let effects = found.effects.iter().map(|(node, effects)| (format!("n{node}"), *effects));

    json!({
        "type": "crash_test",
        "v": "2.0",
        "squall": crate::VERSION,
        "scenario": plan.scenario.name,
        "seed": plan.seed,
        "overrides": args.overrides.to_pairs().into_iter().collect::<BTreeMap<_, _>>(),
        "operations": plan.scenario.workload.script.len(),
        "shard": args.shard.to_string(),
        "complete": !found.is_cancelled,
        "effects": effects.collect::<BTreeMap<_, _>>(),
        "points": found.points,
        "pairs": found.pairs,
        "runs": found.points_covered(),
        "skipped": found.skipped_outcomes,
        "idle_spares": found.idle_spares.iter().map(|node| format!("n{node}")).collect::<Vec<_>>(),
        "undecided": found.inconclusive.0,
        "failures": failures.collect::<Vec<_>>(),
    })
}
