//! The `squall corpus` command, which manages a directory of saved runs under version control.
//!
//! | Subdirectory | Contents | Purpose |
//! |---|---|---|
//! | `regressions` | cases that must pass | fixed bugs stay fixed |
//! | `known-bugs` | cases that must fail with a given signature | Squall still detects the bug |
//! | `golden` | traces that must replay event for event | runs and the trace format are stable |
//!
//! The layout is only a convention, since each file states its own expectation. A subdirectory that
//! contains a `.corpus` file is a separate corpus, for example for another binary, and is skipped
//! unless `--dir` names it.
//!
//! A case is [verified](squall::internal::verification) with several seeds. A changed trace hash is only
//! reported, and `update` records the new one.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::{Args as ClapArgs, Subcommand, ValueEnum};
use serde_json::json;
use squall::Sut;
use squall::internal::guard::{Budget, Sample};
use squall::internal::planned_run::PlannedRun;
use squall::internal::verification::{CaseResult, Outcome, has_bug};
use squall::internal::{lookup, recording};
use squall_report::why::find_violation;
use squall_scenario::{Case, Expectation};
use squall_simulator::{RunReport, shrink};
use squall_sweep::RunRecord;
use squall_trace::{CheckId, Question, SignaturePattern, Tally, TestVerdict, Verdict};
use toml::de::DeTable;

use crate::args::{GuardArgs, OutputArgs, ViolationArgs};
use crate::context::Context;
use crate::execution::case;
use crate::exit;
use crate::input::description_path::anchor_description;
use crate::input::find;
use crate::input::known_failures::KnownFailureArgs;
use crate::input::traces::{self, RecordedRun};
use crate::printing::output::{self, CommandError, Format, Style};
use crate::printing::{format, invocation, progress};
use crate::storage::{destination, saved_runs};

/// The name of the JSON Schema file for cases. If the corpus directory contains this file, new
/// cases link to it for editor validation.
const SCHEMA: &str = "case.schema.json";

const DEFAULT_DIRECTORY: &str = "traces";

/// Arguments of `squall corpus`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusArgs {
    /// The corpus operation to perform.
    #[command(subcommand)]
    pub(crate) command: CorpusCommand,
    /// The corpus directory. Subdirectories that contain a `.corpus` file are skipped.
    #[arg(long, global = true, value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CorpusCommand {
    /// Save a run as a case, or change the expected verdict of a case
    Add(CorpusAddArgs),
    /// Run all cases and replay all reference (golden) traces
    Verify(CorpusVerifyArgs),
    /// Re-record the cases and reference traces whose events have changed but whose verdict has not
    Update(CorpusVerifyArgs),
}

/// Arguments of `squall corpus verify` and `squall corpus update`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusVerifyArgs {
    #[command(flatten)]
    known_failures: KnownFailureArgs,
    #[command(flatten)]
    guard: GuardArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The subdirectory for cases that must pass.
const REGRESSIONS: &str = "regressions";

/// The subdirectory for cases that must fail.
const KNOWN_BUGS: &str = "known-bugs";

/// The marker file that excludes a subdirectory from the enclosing corpus.
const CORPUS_MARKER: &str = ".corpus";

/// Runs `squall corpus` and returns its exit code.
pub(crate) fn corpus(args: &CorpusArgs, context: &Context) -> Result<u8, CommandError> {
    match &args.command {
        CorpusCommand::Add(what) => add(what, &args.dir, context),
        CorpusCommand::Verify(what) => verify(what, OnDrift::Report, &args.dir, context),
        CorpusCommand::Update(what) => verify(what, OnDrift::Record, &args.dir, context),
    }
}

/// Finds all cases and traces under `directory`, recursively, sorted by path.
fn entries(directory: &Path) -> Result<Vec<PathBuf>, CommandError> {
    let mut found = Vec::new();
    let mut open = vec![directory.to_owned()];
    while let Some(directory) = open.pop() {
        let listed = std::fs::read_dir(&directory).map_err(|error| {
            CommandError::bad_input(format!(
                "cannot read corpus directory {}: {error}",
                directory.display()
            ))
        })?;

        for path in listed.flatten().map(|entry| entry.path()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let list = if path.is_dir() && !path.join(CORPUS_MARKER).exists() {
                &mut open
            } else if lookup::is_stored_case(&path)
                || name.ends_with(".jsonl")
                || name.ends_with(".jsonl.zst")
            {
                &mut found
            } else {
                continue;
            };

            // A link could form a cycle or reveal another file, and a pipe would never end.
            recording::refuse_links(&path, 0)
                .map_err(|error| CommandError::bad_input(error.to_string()))?;
            list.push(path);
        }
    }

    found.sort();
    Ok(found)
}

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
    let is_too_rare = matches!(result.outcome, Outcome::TooFewSeeds | Outcome::BlindGuard(_))
        && !case.scenario.expect.must_fail;
    if verdict != TestVerdict::Pass && !awaits_fix && !is_too_rare {
        let reason = describe(&case, &result) + &result.other_seeds_note();
        let is_gone = result.origin.is_some() && case.scenario.expect.must_fail;
        let hint = if is_gone { "; if the bug is fixed, use --expect pass" } else { "" };
        let message = format!("cannot add {name} to the corpus: {reason}{hint}");
        return Err(CommandError::new(verdict.exit_code(), message));
    }

    record_run(&mut case, &sut, verdict, &result.report);
    let path = case_path(directory, &case, &result.report);
    anchor_description(&mut case.scenario, &path);
    if path.exists() && !(sample.is_some() && destination::is_same_file(&path, &source)) {
        return Err(CommandError::bad_input(format!("{} already exists", path.display())));
    }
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
        false => sample.and_then(|sample| case::warn_if_too_rare(sample, &run, &path)),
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
    let budget = Budget::new(&run, args.max_events);

    // A rate from before the fix must survive, so only a sample with the bug replaces it. A trace has
    // none to lose.
    let rate = case.failure_rate.as_ref().filter(|rate| rate.unsupported.is_some());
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

/// Returns the command line that runs a `corpus` subcommand on `directory`.
fn corpus_command(subcommand: &str, directory: &Path) -> String {
    let command = format!("{} corpus {subcommand}", invocation::command_name());
    match directory == Path::new(DEFAULT_DIRECTORY) {
        true => command,
        false => format!("{command} --dir {}", format::quote_path(directory)),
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

/// What to do with a file that is still valid, but whose trace has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OnDrift {
    Report,
    Record,
}

/// The result of verifying one corpus file.
struct VerifiedFile {
    tally: Tally,
    record: RunRecord,
    /// A human-readable description of the verdict.
    message: String,
    /// Whether the file was rewritten.
    is_updated: bool,
    /// The suggested follow-up commands.
    next: Vec<String>,
}

/// Runs every case and replays every recorded trace in the corpus, and returns the exit code.
fn verify(
    args: &CorpusVerifyArgs,
    on_drift: OnDrift,
    directory: &Path,
    context: &Context,
) -> Result<u8, CommandError> {
    let started = Instant::now();
    let entries = entries(directory)?;
    if entries.is_empty() {
        let message = format!("no cases or traces found in {}", directory.display());
        return Err(CommandError::new(TestVerdict::Nothing.exit_code(), message));
    }

    let mut tally = Tally::default();
    let mut passed = 0;
    for (done, path) in entries.iter().enumerate() {
        progress::VERIFIED.set(done as u64, entries.len() as u64);
        let verified = match lookup::is_stored_case(path) {
            true => verify_case(path, args, on_drift, directory, context)?,
            false => verify_trace(path, on_drift, context)?,
        };
        tally += verified.tally;
        passed += u64::from(verified.record.verdict == TestVerdict::Pass);

        let is_routine = verified.record.verdict == TestVerdict::Pass && !verified.is_updated;
        let text = match args.output.result.format {
            Format::Human if args.output.quiet && is_routine => continue,
            Format::Human => render_text(path, &verified, context.color.on_stdout()),
            Format::Json => verified.record.to_line(),
        };
        output::print_result(&text)?;
    }

    if args.output.result.format == Format::Human {
        output::print_result(&format!(
            "{}  {passed} of {} verified in {}\n",
            output::label("corpus", Style::Plain, context.color.on_stdout()),
            format::format_count(entries.len() as u64, "file", "files"),
            format::format_wall_time(started.elapsed()),
        ))?;
    }
    Ok(tally.verdict(Question::AsDeclared).exit_code())
}

fn verify_case(
    path: &Path,
    args: &CorpusVerifyArgs,
    on_drift: OnDrift,
    directory: &Path,
    context: &Context,
) -> Result<VerifiedFile, CommandError> {
    let (mut case, mut run) = args.known_failures.load_case(path, context)?;
    let mut result =
        case::verify(&case, &run, case::run(&case, &run, context)?, args.guard, context);

    let is_valid = result.verdict() == TestVerdict::Pass;
    let is_updated = is_valid
        && on_drift == OnDrift::Record
        && update_case(path, &mut case, &mut run, &mut result, context)?;

    let report = &result.report;
    let mut message = describe(&case, &result);
    if is_valid && report.verdict == Verdict::Pass && requires_nothing(&case) {
        message.push_str("  (no required coverage or checks)");
    }
    message += &case::hash_change_note(&case, &run.sut, report);
    message += &result.other_seeds_note();

    let record = case::to_record(&result, &case, &run, path);
    let advice = case::advise_on_other_failure(&result, &record, None);
    Ok(VerifiedFile {
        tally: result.tally(),
        record,
        message,
        is_updated,
        next: advice.unwrap_or_else(|| next_commands(path, directory, &result)),
    })
}

/// Returns `true` if a regression test would pass whatever its run reaches.
fn requires_nothing(case: &Case) -> bool {
    !case.scenario.expect.must_fail && !case::has_requirements(case) && !case.has_guard()
}

/// Suggests the commands to run after verifying the case at `path`, if it needs attention.
fn next_commands(path: &Path, directory: &Path, result: &CaseResult) -> Vec<String> {
    let quoted = format::quote_path(path);
    match (result.verdict(), case::next_command(result, path)) {
        (TestVerdict::Pass, _) => Vec::new(),
        (TestVerdict::NoRepro, Some(sweep)) => {
            vec![sweep, format!("{} {quoted} --expect pass", corpus_command("add", directory))]
        }
        (_, Some(command)) => vec![command],
        (_, None) => vec![format!("{} replay {quoted}", invocation::command_name())],
    }
}

/// Describes the verdict of verifying a case.
fn describe(case: &Case, result: &CaseResult) -> String {
    let expect = case.scenario.expect.to_string();
    let report = result.decisive_report();
    match (result.verdict(), &report.verdict) {
        (TestVerdict::Pass, _) if case.scenario.expect.must_fail => {
            format!("a known bug, which still fails as expected: {}", case::verdict_label(report))
        }
        (TestVerdict::Pass, _) => expect,
        (TestVerdict::Nondeterministic, _) => {
            format!("expected {expect}, but the events differ between runs")
        }
        (TestVerdict::Fail, _) => case::describe_failure(result),
        (TestVerdict::Untested, _) => case::describe_untested(case, result),
        (TestVerdict::Inconclusive, Verdict::Pass) => {
            format!("expected {expect}, but the runs were inconclusive")
        }
        (_, Verdict::Inconclusive(reason)) => {
            format!("expected {expect}, but the run was inconclusive: {reason}")
        }
        _ => format!("expected {expect}, got {}", case::verdict_label(report)),
    }
}

/// Updates the file of a valid case, and returns `true` if it was changed.
///
/// A known bug that has moved gets the seed that now fails, and `result` becomes that of the new
/// seed.
///
/// If the case has no recorded hash, one is only added if `corpus add` created the case before its
/// bug was fixed. Handwritten cases don't get one, because they don't pin a trace.
fn update_case(
    path: &Path,
    case: &mut Case,
    run: &mut PlannedRun,
    result: &mut CaseResult,
    context: &Context,
) -> Result<bool, CommandError> {
    let old = case.clone();
    if let Some(seed) = result.moved_seed() {
        case.seed = seed;
        let known_failures = run.plan.scenario.known_failures.clone();
        *run = PlannedRun::new(&run.sut, &case.scenario, seed, &[]);
        run.plan.scenario.add_known_failures(known_failures);

        *result = case::run(case, run, context)?;
        if result.verdict() != TestVerdict::Pass {
            return Ok(false);
        }
    }

    // A known bug that only another guard still shows has no run worth recording.
    let report = &result.report;
    let awaited_fix = case.recorded.is_none() && case.origin.is_some();
    if result.failed.is_none() && (awaited_fix || case::has_drifted(case, report)) {
        case.recorded = Some(recording::case_recording(&run.sut, report.hash, report.events));
    }
    if *case == old {
        return Ok(false);
    }

    let text = String::from_utf8_lossy(&lookup::read(path)?).into_owned();
    let updated = replace_recording(&text, case).ok_or_else(|| {
        CommandError::bad_input(format!("cannot update the case {}", path.display()))
    })?;
    saved_runs::write_atomically(path, |out| out.write_all(updated.as_bytes()))?;
    Ok(true)
}

/// Returns the text of a case file with the seed and the `recorded` table of `case`. The comments and
/// the layout of a TOML file are preserved.
fn replace_recording(text: &str, case: &Case) -> Option<String> {
    let new: toml::Table = toml::from_str(&case.to_toml()).ok()?;
    if let Ok(mut document) = serde_json::from_str::<serde_json::Value>(text) {
        for key in ["seed", "recorded"].into_iter().filter(|key| new.contains_key(*key)) {
            document[key] = json!(new[key]);
        }
        return Some(format!("{document:#}\n"));
    }

    let old = DeTable::parse(text).ok()?.into_inner();
    let seed = old.get("seed")?.span();
    let line_end = seed.end + text[seed.end..].lines().next().unwrap_or_default().len();
    let mut edits = vec![(seed, new["seed"].to_string())];
    match (new.get("recorded"), old.get("recorded")) {
        (None, _) => {}
        (Some(table), None) => edits.push((line_end..line_end, format!("\nrecorded = {table}"))),
        (Some(table), Some(old_table)) => {
            for (key, value) in old_table.get_ref().as_table()? {
                edits.push((value.span(), table.get(&**key.get_ref())?.to_string()));
            }
        }
    }

    // Replace the last value first, so that the spans of the others stay valid.
    edits.sort_by_key(|(span, _)| span.start);
    let mut text = text.to_owned();
    for (span, value) in edits.into_iter().rev() {
        text.replace_range(span, &value);
    }
    Some(text)
}

fn verify_trace(
    path: &Path,
    on_drift: OnDrift,
    context: &Context,
) -> Result<VerifiedFile, CommandError> {
    let recorded = traces::read(path, context)?;
    let result = traces::judge(&recorded, &recorded.run.sut, traces::replay(&recorded)?, context)?;

    // A reference trace must keep its events, so it isn't enough that it still fails.
    let has_moved =
        result.verdict() == TestVerdict::Fail && recorded.has_panic_moved(&result.report);
    let has_changed = result.difference.is_some() && !has_moved;
    let is_updated =
        has_changed && on_drift == OnDrift::Record && traces::record_again(path, context)?;

    // A trace declares its events, and with them whatever verdict they have.
    let tally = Tally {
        runs: 1,
        nondeterministic: result.tally.nondeterministic,
        not_reproduced: u64::from(has_changed && !is_updated),
        ..Tally::default()
    };
    let verdict = tally.verdict(Question::AsDeclared);
    let message = match verdict {
        TestVerdict::Pass => "the recorded events".to_owned(),
        TestVerdict::Nondeterministic => "the events differ between runs".to_owned(),
        _ => format!(
            "the events have changed; the verdict is {}",
            case::verdict_label(&result.report)
        ),
    };

    let replay = format!("{} replay {}", invocation::command_name(), format::quote_path(path));
    Ok(VerifiedFile {
        tally,
        record: RunRecord { verdict, ..result.to_record(path) },
        message,
        is_updated,
        next: if verdict == TestVerdict::Pass { Vec::new() } else { vec![replay] },
    })
}

fn render_text(path: &Path, verified: &VerifiedFile, color: bool) -> String {
    let VerifiedFile { record, message, is_updated, next, .. } = verified;
    let label = match is_updated {
        true => output::label("updated", Style::Success, color),
        false => output::verdict(record.verdict, color),
    };

    let next: String = next.iter().map(|command| format!("          {command}\n")).collect();
    let message = format::wrap_lines(&format!("          {message}"));
    format!("{label}  {}\n{message}\n{next}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_is_replaced_in_any_layout() {
        let case = "squall-case = '1.2'\ntitle = 'x'\nexpect = { verdict = 'pass' }\nseed = 5\n\
                    recorded = { squall = '2', system = 'a \\ b', hash = '0123456789ab', events = 12 }";
        let case = squall_scenario::parse_case("x.case.toml", case, &[]).unwrap();

        let inline = "# Kept.\nrecorded = { hash = 'old', events = 3 } # Too.\nseed = 1 # And.\n";
        let expected = "# Kept.\nrecorded = { hash = \"0123456789ab\", events = 12 } # Too.\n\
                        seed = 5 # And.\n";
        assert_eq!(replace_recording(inline, &case).as_deref(), Some(expected));

        for text in ["seed = 1\n[recorded]\nsystem = ''\n", "seed = 1 # No table.\n[cluster]\n"] {
            let new: toml::Value =
                toml::from_str(&replace_recording(text, &case).unwrap()).unwrap();
            assert_eq!(new["recorded"]["system"].as_str(), Some("a \\ b"));
        }

        let json = replace_recording(r#"{ "seed": 1, "recorded": {} }"#, &case).unwrap();
        assert!(json.contains("\"seed\": 5") && json.contains("\"events\": 12"), "{json}");
    }
}
