//! The `squall corpus add` command, which saves a run as a case and measures its guard.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, ValueEnum};
use squall::Sut;
use squall::internal::guard::Sample;
use squall::internal::planned_run::PlannedRun;
use squall::internal::verification::{CaseResult, has_bug};
use squall::internal::{lookup, recording};
use squall_report::why::find_violation;
use squall_scenario::{Case, Expectation};
use squall_simulator::{RunReport, shrink};
use squall_trace::{CheckId, SignaturePattern, TestVerdict, Verdict};

use super::verify::describe;
use crate::args::{GuardArgs, ViolationArgs};
use crate::context::Context;
use crate::execution::case;
use crate::exit;
use crate::input::description_path::anchor_description;
use crate::input::find;
use crate::input::traces::{self, RecordedRun};
use crate::printing::format;
use crate::printing::output::{self, CommandError, Style};
use crate::storage::{destination, saved_runs};

/// The name of the JSON Schema file for cases. If the corpus directory contains this file, new
/// cases link to it for editor validation.
const SCHEMA: &str = "case.schema.json";

/// The subdirectory for cases that must pass.
const REGRESSIONS: &str = "regressions";

/// The subdirectory for cases that must fail.
const KNOWN_BUGS: &str = "known-bugs";

/// The expected verdict of a new case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExpectedVerdict {
    /// The case must pass. Use this for a regression test.
    Pass,
    /// The case must fail with the recorded signature. Use this for a known bug.
    Fail,
}

/// Arguments of `squall corpus add`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusAddArgs {
    /// A trace or case file, a run directory, a run ID, or `latest`.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    /// The expected verdict. Defaults to the recorded one.
    #[arg(long, value_name = "VERDICT")]
    pub(crate) expect: Option<ExpectedVerdict>,
    /// A one-sentence description of the case. Defaults to the violation message.
    #[arg(long, value_name = "TEXT")]
    pub(crate) title: Option<String>,
    #[command(flatten)]
    selection: ViolationArgs,
    #[command(flatten)]
    guard: GuardArgs,
}

/// Runs `squall corpus add` and prints the path of the new case.
pub(crate) fn add(
    args: &CorpusAddArgs,
    directory: &Path,
    context: &Context,
) -> Result<u8, CommandError> {
    let source = saved_runs::resolve(&args.target)?;
    let name = source.display().to_string();
    let (mut case, sut) = match find::is_case(&source)? {
        true => case_from_case(args, &source, context)?,
        false => case_from_trace(args, &source, context)?,
    };

    let (run, result, sample) = try_out(&mut case, &source, args.guard, context)?;
    let verdict = result.verdict();
    let awaits_fix = verdict == TestVerdict::Fail && !case.scenario.expect.must_fail;
    let is_too_rare = result.outcome.has_weak_guard() && !case.scenario.expect.must_fail;
    if verdict != TestVerdict::Pass && !awaits_fix && !is_too_rare {
        let reason = describe(&case, &result) + &result.other_seeds_note();
        let is_gone = result.origin.is_some() && case.scenario.expect.must_fail;
        let hint = if is_gone { "; if the bug is fixed, use --expect pass" } else { "" };
        let message = format!("cannot add {name} to the corpus: {reason}{hint}");
        return Err(CommandError::new(verdict.exit_code(), message));
    }

    record_run(&mut case, &sut, verdict, &result.report);
    let mut path = case_path(directory, &case, &result.report);

    // A case of the corpus that has been measured again stays in its file.
    let sibling = path.with_file_name(source.file_name().unwrap_or_default());
    let is_update = sample.is_some() && destination::is_same_file(&sibling, &source);
    if is_update && find::is_case(&source)? {
        path = sibling;
    } else if path.exists() {
        return Err(CommandError::bad_input(format!("{} already exists", path.display())));
    }
    anchor_description(&mut case.scenario, &path);
    write_case(&case, &path, directory)?;
    saved_runs::protect(&source);

    let mut text = format!(
        "{}  {}  {}\n",
        output::label("added", Style::Success, context.color.on_stdout()),
        path.display(),
        case.scenario.expect
    );
    if replaces_source(&source, directory, &case) {
        fs::remove_file(&source)
            .map_err(|error| CommandError::environment(format!("cannot remove {name}: {error}")))?;
        text.push_str(&format!("          replaces {name}\n"));
    }
    let warning = match is_too_rare {
        true => Some(format!("UNTESTED: {}", case::describe_untested(&case, &result))),
        false => case::warn_if_too_rare(&case, &run, &path),
    };
    text.push_str(&format::wrap_lines(&describe_addition(&case, &result, warning)));
    text.extend(case::next_command(&result, &path).map(|command| format!("          {command}\n")));

    output::print_result(&text)?;
    Ok(exit::PASS)
}

/// Measures the guards of a new case that comes from the file `source`, and then verifies it. If the
/// bug has moved to another seed, the case takes that seed. Returns the case's run and result, and the
/// sample of its guard if that is new.
fn try_out(
    case: &mut Case,
    source: &Path,
    args: GuardArgs,
    context: &Context,
) -> Result<(PlannedRun, CaseResult, Option<Sample>), CommandError> {
    let (run, result) = round_trip(case, context)?;
    let budget = case::budget(&run, args.max_events);

    // A rate from before the fix must survive, so only a sample with the bug replaces it. A trace has
    // none to lose.
    let rate = case.failure_rate.as_ref().filter(|rate| rate.events.is_some());
    let is_reliable = rate.is_some_and(|rate| rate.failed >= budget.enough_failures());
    let takes_any_sample = has_bug(case, &result.report) || !find::is_case(source)?;
    let mut sample = None;
    if !case.scenario.expect.signatures.is_empty()
        && !is_reliable
        && (takes_any_sample || args.max_events.is_some())
    {
        let mut measured = case.clone();
        sample = case::measure(&mut measured, &run, source, budget, &|| true, context);
        sample = sample.filter(|sample| takes_any_sample || sample.failed > 0);
        if sample.is_some() {
            *case = measured;
        }
    }

    let mut result = case::verify(case, &run, result, args, context);
    if let Some(seed) = result.moved_seed() {
        case.seed = seed;
        case.recorded = None;
        (_, result) = round_trip(case, context)?;
    }
    Ok((run, result, sample))
}

/// Returns the lines that say what a newly added case shows.
fn describe_addition(case: &Case, result: &CaseResult, warning: Option<String>) -> String {
    let mut lines = result.notes.clone();
    if lines.is_empty()
        && let Some(rate) = &case.failure_rate
    {
        lines.push(format!("also fails with {rate}"));
    }
    for entry in &case.scenario.known_failures {
        lines.push(format!("the case tolerates the known failure `{}`", entry.name));
    }

    if result.verdict() == TestVerdict::Fail {
        let now = case::verdict_label(result.decisive_report());
        lines.push(format!("this case does not pass yet: it fails with {now}"));
    }
    lines.extend(warning);

    lines.iter().map(|line| format!("          {line}\n")).collect()
}

/// Writes a case to `path` in the corpus `directory`.
fn write_case(case: &Case, path: &Path, directory: &Path) -> Result<(), CommandError> {
    // Editors use the `#:schema` directive for validation and completion.
    let has_schema = directory.join(SCHEMA).is_file();
    let head = if has_schema { format!("#:schema ../{SCHEMA}\n") } else { String::new() };
    let text = format!("{head}{}", case.to_toml());
    saved_runs::write_atomically(path, |out| out.write_all(text.as_bytes()))
}

/// Stores a run's trace hash in its case. If the run passed, also stores the coverage points and
/// checks that it reached.
///
/// Nothing is stored for a case that should pass but still fails, because fixing the bug will
/// change its run. A case that should pass always names its system, so that no other can pass it.
fn record_run(case: &mut Case, sut: &Sut, verdict: TestVerdict, report: &RunReport) {
    let recording = recording::case_recording(sut, report.hash, report.events);
    case.recorded = (verdict == TestVerdict::Pass).then_some(recording);
    if !case.scenario.expect.must_fail && case.scenario.sut.is_none() {
        case.scenario.sut = Some(sut.name().to_owned());
    }
    if verdict == TestVerdict::Pass && report.verdict == Verdict::Pass {
        case::add_requirements(case, report);
    }
}

/// Builds a case from the trace at `path`, and returns it with its system.
fn case_from_trace(
    args: &CorpusAddArgs,
    path: &Path,
    context: &Context,
) -> Result<(Case, Sut), CommandError> {
    let recorded = traces::read(path, context)?.focus_on_first_violation();
    let mut failure = recorded.first_violation().map(Expectation::failure);
    let RecordedRun { mut run, footer, landmarks, .. } = recorded;
    let mut reason = Case::title_from(&footer.reason);
    if let Some(target) = &args.selection.violation {
        let (_, selected) = find_violation(&landmarks, target).map_err(CommandError::bad_input)?;
        failure = Some(Expectation::failure(selected));
        reason = Case::title_from(&selected.message);
        let known_failures = &mut run.plan.scenario.known_failures;
        known_failures.retain(|entry| selected.status.known_as() != Some(&entry.name));
    }

    let plan = &run.plan;
    let expect = expectation(args, failure.unwrap_or_default())?;
    let title = match &args.title {
        Some(title) => title.clone(),
        None if reason.is_empty() => format!("{} with seed {}", plan.scenario.name, plan.seed),
        None => reason,
    };

    let report = run.clone().run_to_verdict();
    let recorded = recording::case_recording(&run.sut, report.hash, report.events);
    let mut case =
        Case::from_run(title, expect, &plan.scenario, (plan.seed, &plan.faults), recorded);
    case.origin = Some(case::origin(&run));
    case.origin_copy = case::copy_if_name_is_taken(&run, context);
    let report = case::list_other_failures(&mut case, &run.sut, report);
    case::drop_unused_known_failures(&mut case, &report);
    Ok((case, run.sut))
}

/// Gives the case of a stall the default deadline, which a correct system meets, unless the stall
/// then goes unnoticed.
fn relax_deadline(case: &mut Case, run: &PlannedRun) {
    let signature = case.scenario.expect.signatures.first();
    if case.scenario.expect.check() != Some(CheckId::Liveness) {
        return;
    }

    let stalls = |run: &PlannedRun| {
        run.clone().run_to_verdict().verdict.signature().map(SignaturePattern::from).as_ref()
            == signature
    };
    let mut patient = run.clone();
    if shrink::reset_short_deadline(&mut patient.plan.scenario)
        && (stalls(&patient) || !stalls(run))
    {
        case.scenario.limits.recovery_deadline = patient.plan.scenario.limits.recovery_deadline;
    }
}

/// Loads the case at `path` and applies the `--expect` and `--title` flags to it.
fn case_from_case(
    args: &CorpusAddArgs,
    path: &Path,
    context: &Context,
) -> Result<(Case, Sut), CommandError> {
    if args.selection.violation.is_some() {
        return Err(CommandError::bad_input("--violation needs a trace; a case names its own bug"));
    }
    let (mut case, run) = find::load_case(path, context)?;
    relax_deadline(&mut case, &run);

    if args.expect.is_some() {
        case.scenario.expect = expectation(args, case.scenario.expect.clone())?;
    }
    if case.scenario.expect.must_fail {
        // The signature is all that a failing case has to reach.
        case.required_checks.clear();
        case.scenario.required_coverage.clear();
    } else {
        // The failures that came with the bug must be gone too.
        case.scenario.known_failures.retain(|entry| !entry.is_seen_with_bug());
    }
    if let Some(title) = &args.title {
        case.title.clone_from(title);
    }

    let report = PlannedRun::new(&run.sut, &case.scenario, case.seed, &[]).run_to_verdict();
    case::list_other_failures(&mut case, &run.sut, report);
    Ok((case, run.sut))
}

/// Returns the expectation about `failure` that `--expect` asks for.
fn expectation(args: &CorpusAddArgs, failure: Expectation) -> Result<Expectation, CommandError> {
    let must_fail = match args.expect {
        None => !failure.signatures.is_empty(),
        Some(ExpectedVerdict::Pass) => false,
        Some(ExpectedVerdict::Fail) => true,
    };
    if must_fail && failure.signatures.is_empty() {
        return Err(CommandError::bad_input(
            "cannot use --expect fail: the run did not fail, so it has no signature",
        ));
    }
    Ok(Expectation { must_fail, ..failure })
}

/// Checks that a case survives serialization, by writing it as TOML, parsing the TOML and running
/// the result. Fails if the trace hash differs from that of the original run.
fn round_trip(case: &Case, context: &Context) -> Result<(PlannedRun, CaseResult), CommandError> {
    let (read, run) = find::parse_case("the new case", case.to_toml().as_bytes(), &[], context)?;
    let result = case::run(&read, &run, context)?;

    if case::has_drifted(case, &result.report) {
        return Err(CommandError::bad_input(
            "cannot save this run as a case: rerunning it from the case file produces a \
                 different trace",
        ));
    }

    Ok((run, result))
}

/// Returns the case's path in the corpus `directory`, such as
/// `known-bugs/raftexample-stale-read-d90420.case.toml`. If a case for another failure of the same run
/// has that name, it gets a number.
fn case_path(directory: &Path, case: &Case, report: &RunReport) -> PathBuf {
    let folder = if case.scenario.expect.must_fail { KNOWN_BUGS } else { REGRESSIONS };

    let kind = match case.scenario.expect.signatures.first().map(SignaturePattern::kind) {
        Some("*") => case.scenario.expect.check().map_or("fail", CheckId::name),
        Some(kind) => kind,
        None => "pass",
    };

    let name = format::slugify(&case.scenario.name);
    let kind = format::slugify(kind);
    let id = recording::run_id(report.hash);
    let is_about_other_failure = |path: &Path| {
        let bytes = lookup::read(path).unwrap_or_default();
        let stored = squall_scenario::parse_case_bytes("the stored case", &bytes, &[]);
        stored.is_ok_and(|stored| stored.scenario.expect != case.scenario.expect)
    };

    let directory = directory.join(folder);
    let mut paths = lookup::case_paths(&directory, format!("{name}-{kind}-{id}"));
    paths.find(|path| !is_about_other_failure(path)).expect("there are enough numbers")
}

/// Returns whether the new case supersedes the file at `source`. This happens when the expected
/// verdict changes, so that the case moves between `known-bugs` and `regressions`.
fn replaces_source(source: &Path, directory: &Path, case: &Case) -> bool {
    let old = if case.scenario.expect.must_fail { REGRESSIONS } else { KNOWN_BUGS };

    let real = |path: &Path| path.canonicalize().ok();
    let parent = source.parent().and_then(real);
    parent.is_some() && parent == real(&directory.join(old))
}
