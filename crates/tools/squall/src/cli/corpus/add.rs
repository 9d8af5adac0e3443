//! The `squall corpus add` command, which saves a trace or case in the corpus.
//!
//! The new case is serialized, parsed again and run before it is saved, and it is rejected if it
//! doesn't reproduce the failure that it expects. A case that expects to pass is saved even if it
//! still fails, so that a regression test can be added before the fix.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, ValueEnum};
use squall_scenario::{Case, CaseExpect, CaseOrigin, Scenario};
use squall_testbed::RunReport;

use super::{CASE_SUFFIX, KNOWN_BUGS, REGRESSIONS};
use crate::cli::case::{self, CaseOutcome};
use crate::cli::output::{self, Color, CommandError, Style};
use crate::cli::{exit, find, format, program, record, replay, runs};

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
    /// A trace or case file, a run directory, a run ID prefix, or `latest`.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    /// The expected verdict. Defaults to the recorded one.
    #[arg(long, value_name = "VERDICT")]
    pub(crate) expect: Option<ExpectedVerdict>,
    /// A one-sentence description of the case. Defaults to the violation message.
    #[arg(long, value_name = "TEXT")]
    pub(crate) title: Option<String>,
}

/// The schema file that new cases refer to, if the corpus has one.
const SCHEMA: &str = "case.schema.json";

/// Maximum length in characters of a title taken from a violation message.
const TITLE_MAX: usize = 160;

/// Runs `squall corpus add` and prints the path of the new case.
pub(crate) fn add(
    args: &CorpusAddArgs,
    directory: &Path,
    color: Color,
) -> Result<u8, CommandError> {
    let source = runs::resolve(&args.target)?;
    let name = source.display().to_string();
    let mut case = match squall_scenario::is_case(&name, &find::head(&source)?) {
        true => case_from_case(args, &source, color)?,
        false => case_from_trace(args, &source)?,
    };
    let (outcome, report) = round_trip(&case, color)?;
    if let (CaseExpect::Fail { signature }, CaseOutcome::NotReproduced) = (&case.expect, outcome) {
        let now = case::verdict_label(&report);
        let message = format!(
            "error: {name} does not reproduce: expected {signature}, but the verdict is now \
                 {now}; if the bug has been fixed, use --expect pass"
        );
        return Err(CommandError { code: exit::NOT_REPRODUCED, message });
    }
    if outcome == CaseOutcome::Unknown || outcome == CaseOutcome::Nondeterministic {
        let message =
            format!("error: cannot add {name}: the outcome of running it is `{}`", outcome.name());
        return Err(CommandError { code: outcome.exit_code(), message });
    }
    case.recorded = Some(recorded(&case.scenario, &report));
    let path = directory.join(case_path(&case, &report));
    if path.exists() {
        return Err(CommandError::bad_input(format!("{} already exists", path.display())));
    }
    // Editors use the `#:schema` directive for validation and completion.
    let schema = directory.join(SCHEMA).is_file();
    let head = if schema { format!("#:schema ../{SCHEMA}\n") } else { String::new() };
    let text = format!("{head}{}", case.to_toml());
    runs::write_atomically(&path, |out| out.write_all(text.as_bytes()))?;
    runs::protect(&source);
    let mut text = format!(
        "{}  {}  {}\n",
        output::label("added", Style::Success, color.on_stdout()),
        path.display(),
        case::format_expectation(&case.expect)
    );
    if replaces_source(&source, directory, &case) {
        fs::remove_file(&source)
            .map_err(|error| CommandError::environment(format!("cannot remove {name}: {error}")))?;
        text.push_str(&format!("          replaces {name}\n"));
    }
    if outcome == CaseOutcome::Failed {
        let now = case::verdict_label(&report);
        text.push_str(&format!("          this case does not pass yet: it fails with {now}\n"));
    }
    output::print_result(&text)?;
    Ok(exit::PASS)
}

/// Builds a case from the trace at `path`.
fn case_from_trace(args: &CorpusAddArgs, path: &Path) -> Result<Case, CommandError> {
    let (plan, footer) = replay::read_plan_and_footer(path)?;
    let (name, seed) = (&plan.scenario.name, plan.seed);
    let expect = expectation(args, footer.signature.clone())?;
    let reason = format::truncate(&format::one_line(&footer.reason), TITLE_MAX);
    let title = match &args.title {
        Some(title) => title.clone(),
        None if reason.is_empty() => format!("{name} with seed {seed}"),
        None => reason,
    };
    let run = (seed, plan.faults.as_slice());
    let report = program::run(&plan, &mut |_| {});
    let recorded = recorded(&plan.scenario, &report);
    let case = Case::from_run(title, expect, &plan.scenario, run, recorded);
    Ok(case)
}

/// Loads the case at `path` and applies the `--expect` and `--title` flags to it.
fn case_from_case(args: &CorpusAddArgs, path: &Path, color: Color) -> Result<Case, CommandError> {
    let mut case = case::load(path, &[], color)?;
    if args.expect.is_some() {
        case.expect = expectation(args, case.expect.signature().map(str::to_owned))?;
    }
    if let Some(title) = &args.title {
        case.title.clone_from(title);
    }
    let report = program::run(&squall_testbed::plan(&case.scenario, case.seed), &mut |_| {});
    case.recorded = Some(recorded(&case.scenario, &report));
    Ok(case)
}

fn expectation(
    args: &CorpusAddArgs,
    signature: Option<String>,
) -> Result<CaseExpect, CommandError> {
    match (args.expect, signature) {
        (Some(ExpectedVerdict::Pass), was) | (None, was @ None) => {
            Ok(CaseExpect::Pass { former_signature: was })
        }
        (_, Some(signature)) => Ok(CaseExpect::Fail { signature }),
        (Some(ExpectedVerdict::Fail), None) => Err(CommandError::bad_input(
            "cannot use --expect fail: the run did not fail, so it has no signature",
        )),
    }
}

/// Serializes the case, parses it again and runs it. Fails if the trace hash differs from that of
/// the original run.
fn round_trip(case: &Case, color: Color) -> Result<(CaseOutcome, RunReport), CommandError> {
    let read = case::parse("the new case", case.to_toml().as_bytes(), &[], color)?;
    let (outcome, report) = case::run(&read)?;
    let hash = squall_trace::format_hash(report.hash);
    if case.recorded.as_ref().is_some_and(|recorded| recorded.hash != hash) {
        return Err(CommandError::bad_input(
            "cannot save this run as a case: the case produces a different trace",
        ));
    }
    Ok((outcome, report))
}

fn recorded(scenario: &Scenario, report: &RunReport) -> CaseOrigin {
    let build = record::build(scenario);
    CaseOrigin {
        squall: build.squall,
        system: format!("{} {}", build.system, build.system_version),
        hash: squall_trace::format_hash(report.hash),
        events: report.events,
    }
}

/// Returns the case's path within the corpus, such as
/// `known-bugs/raftexample-stale-read-d90420.case.toml`.
fn case_path(case: &Case, report: &RunReport) -> PathBuf {
    let folder = match case.expect {
        CaseExpect::Pass { .. } => REGRESSIONS,
        CaseExpect::Fail { .. } => KNOWN_BUGS,
    };
    let kind = case.expect.signature().and_then(|signature| signature.split_once('/'));
    let kind = match kind {
        Some((check, "*")) => check,
        Some((_, kind)) => kind.split('#').next().unwrap_or_default(),
        None => "pass",
    };
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '-' };
    let name: String = case.scenario.name.chars().map(plain).collect();
    let hash = squall_trace::format_hash(report.hash);
    Path::new(folder).join(format!("{name}-{kind}-{}{CASE_SUFFIX}", &hash[..6]))
}

/// Returns whether `source` is a case in this corpus with the opposite expectation, which the new
/// case replaces.
fn replaces_source(source: &Path, directory: &Path, case: &Case) -> bool {
    let old = match case.expect {
        CaseExpect::Pass { .. } => KNOWN_BUGS,
        CaseExpect::Fail { .. } => REGRESSIONS,
    };
    let real = |path: &Path| path.canonicalize().ok();
    let parent = source.parent().and_then(real);
    parent.is_some() && parent == real(&directory.join(old))
}
