//! The `squall corpus verify` and `squall corpus update` commands, which run every file of a corpus.

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args as ClapArgs;
use serde_json::json;
use squall::internal::planned_run::PlannedRun;
use squall::internal::verification::CaseResult;
use squall::internal::{lookup, recording};
use squall_scenario::Case;
use squall_sweep::RunRecord;
use squall_trace::{Question, Tally, TestVerdict, Verdict};
use toml::de::DeTable;

use super::corpus_command;
use crate::args::{GuardArgs, OutputArgs};
use crate::context::Context;
use crate::execution::case;
use crate::input::known_failures::KnownFailureArgs;
use crate::input::traces;
use crate::printing::output::{self, CommandError, Format, Style};
use crate::printing::{format, invocation, progress};
use crate::storage::saved_runs;

/// The marker file that excludes a subdirectory from the enclosing corpus.
const CORPUS_MARKER: &str = ".corpus";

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

/// What to do with a file that is still valid, but whose trace has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnDrift {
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
pub(super) fn verify(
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
    let advice = case::advise_on_other_failure(Some(&case), &result, &record, None);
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
pub(super) fn describe(case: &Case, result: &CaseResult) -> String {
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
