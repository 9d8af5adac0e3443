//! The replay of a case, which is compared only with its expected verdict. If its own seed doesn't have
//! its bug, it is [verified](squall::internal::verification) with other seeds.

use std::path::Path;

use squall::Sut;
use squall::internal::verification::CaseResult;
use squall_scenario::Case;
use squall_sweep::RunRecord;
use squall_trace::{Question, Status, TestVerdict};

use super::{DIVERGED_TRACE, ReplayArgs};
use crate::context::Context;
use crate::execution::{case, logs, record};
use crate::printing::output::{self, CommandError, detail};
use crate::printing::{format, invocation};

/// Runs a case and prints the result. A failure produces exit code 100 even if it is known or expected.
pub(super) fn replay(
    args: &ReplayArgs,
    path: &Path,
    context: &Context,
) -> Result<u8, CommandError> {
    let (case, mut run) = args.known_failures.load_case(path, context)?;
    let server = context.systems.server(&case.scenario)?;
    args.announce(&run, &case.title, context.color);

    // A case has no events, so the moment refers to a run on this host, as in `inspect`.
    let saved = run.clone();
    let mut events = Vec::new();
    if args.break_at.is_some() && server.is_some() {
        let (report, ()) = run.run_to_verdict_with(|run| {
            events.clear();
            Ok::<_, CommandError>((run.simulate_once(&mut |event| events.push(event.clone())), ()))
        })?;
        squall::internal::check_setup(&report)?;
        if !case::hash_change_note(&case, &run.sut, &report).is_empty() {
            output::eprint_line(
                "warning: the case runs differently than when it was saved; take the moment from `inspect`",
            );
        }
    }
    match (args.stop(&run, server.as_ref(), &events)?, &args.exec) {
        (Some(stop), Some(script)) => {
            let code = stop.exec(script)?;
            return code.ok_or_else(|| {
                CommandError::new(
                    TestVerdict::Nondeterministic.exit_code(),
                    "two runs of the case differ",
                )
            });
        }
        (Some(stop), None) => stop.write_cores()?,
        (None, _) => {}
    }

    // Neither the probes nor the other seeds may overwrite the data of the saved one.
    let mut debugged = run.clone();
    args.keep_data(&mut debugged, server.as_ref())?;
    let (report, ()) = run.run_to_verdict_with(|run| {
        debugged.plan.clone_from(&run.plan);
        args.debug(&debugged, server.as_ref(), context, || {
            Ok((debugged.simulate_once(&mut |_| {}), ()))
        })
    })?;
    let result = case::judge(&case, &run, report, context)?;
    logs::print_backtrace(&result.report);

    let result = case::verify(&case, &saved, result, args.guard, context);
    let verdict = result.tally().verdict(Question::AnyViolation);
    let record = RunRecord { verdict, ..case::to_record(&result, &case, &saved, path) };

    let mut text = render_text(&case, &run.sut, &result, context.color.on_stdout());
    let trace = save_failed_seed(&result);
    if let Some(advice) = case::advise_on_other_failure(Some(&case), &result, &record, trace) {
        text.extend(advice.iter().map(|line| format!("  {line}\n")));
    } else if let Some(trace) = trace {
        let program = invocation::command_name();
        text += &detail("inspect", &format!("{program} inspect {trace} --why"));
    } else if let Some(command) = case::next_command(&result, path) {
        let command = command + &args.known_failures.to_flag();
        text += &detail(if result.failed.is_some() { "reproduce" } else { "sweep" }, &command);
    }

    args.output.print(&text, &record)?;
    Ok(verdict.exit_code())
}

/// Saves the trace of a failed seed that no `run` command can repeat, because its scenario is stored
/// inside the case. Returns the path.
fn save_failed_seed(result: &CaseResult) -> Option<&'static str> {
    let failed = result.failed.as_ref().filter(|failed| failed.is_stored_in_case())?;
    let saved = record::run_traced_to_file(Path::new(DIVERGED_TRACE), &failed.run);
    saved.inspect_err(CommandError::warn).ok().map(|_| DIVERGED_TRACE)
}

fn render_text(case: &Case, sut: &Sut, result: &CaseResult, color: bool) -> String {
    let report = &result.report;
    let expect = case.scenario.expect.to_string();
    let now = case::verdict_label(result.decisive_report());
    let moved = case::hash_change_note(case, sut, report);
    let hash = squall_trace::format_hash(report.hash);
    let same = match (&case.recorded, moved.is_empty()) {
        (Some(_), true) => format!("same hash {hash}"),
        _ => format!("hash {hash}{moved}"),
    };

    let text = match result.verdict() {
        TestVerdict::Pass if case.scenario.expect.must_fail => {
            format!("{now}  as expected, {same}")
        }
        TestVerdict::Pass => match report.verdict.violations().first().map(|found| &found.status) {
            Some(Status::Known(name)) => format!("{now}  known failure: {name}, {same}"),
            _ => format!("as expected, {same}"),
        },
        TestVerdict::NoRepro => format!(
            "does not reproduce: expected {expect}, but the verdict is now {now}\n          {same}"
        ),
        TestVerdict::Fail => case::describe_failure(result),
        TestVerdict::Untested => {
            format!("{}\n          {same}", case::describe_untested(case, result))
        }
        TestVerdict::Nondeterministic => {
            format!("a fresh process produced different events; expected {expect}")
        }
        _ => format!("expected {expect}, {same}"),
    };

    let label = output::verdict(result.tally().verdict(Question::AnyViolation), color);
    let others = result.other_seeds_note();
    format::wrap_lines(&format!("{label}  {text}{others}\n"))
}
