//! The exits of a node's processes, and the evidence with which they go before the [`judge`].

use std::collections::BTreeSet;

use squall_linux::{EndedChild, Exit};
use squall_simulator::exit::{
    ExitContext, ExitFacts, Judgment, MAX_SHUTDOWN_TIME, ProcessFacts, Stage, judge,
};
use squall_simulator::operator::ThreadPanic;
use squall_system::{Halt, HaltReason, Nanos};
use squall_trace::runtimes::{UNWRAP_BANNER, is_runtime_error};
use squall_trace::violation::LAST_LINE_REMARK;
use squall_trace::{AppliedExemption, EventKind, Exemption, Signature};

use super::machine::{NodeMachine, Phase};
use crate::runner::deployment::lifecycle::Lifecycle;
use crate::runner::deployment::readiness::Milestone;
use crate::runner::output::exit::{LastWords, is_success, shell_status};
use crate::runner::output::log_lines::words_of;
use crate::runner::output::message::{Reason, Source};

const NO_REASON_REMARK: &str = "The server has logged no reason. If a warning or an earlier line gives \
    one, set `log.fatal` to a pattern for it.";

/// Returns the halt for a server's end, and gives the simulator the evidence to judge it.
pub(super) fn halt_for(machine: &mut NodeMachine, exit: Exit) -> Halt {
    // Don't blame the server if Squall can't run it.
    if let Exit::Unsupported(_) = exit {
        return runner_error(exit);
    }

    // Parking a goroutine relies on details of Go's runtime, so Squall may have broken that.
    let words = last_words(machine, &exit, 0);
    if machine.kernel.has_parked_goroutine() && words.is_go_runtime_failure() {
        let detail = machine.kernel.explain(exit);
        let problem = format!("a stall at a function may have broken Go's runtime: {detail}");
        return runner_error(Exit::Unsupported(problem));
    }

    // Collect the evidence.
    let has_failed_to_join =
        matches!(machine.lifecycle(), Lifecycle::Joining(_)) && !is_success(shell_status(&exit));
    let stage = match machine.phase {
        Phase::Stopping if has_failed_to_join => Stage::Joining,
        Phase::Stopping => Stage::Stopping,
        _ => Stage::Running,
    };
    let facts = exit_facts(machine, &exit, machine.kernel.fatal_fault(), stage, 0);

    // Leave the judgment to the simulator, which knows the faults that may justify the exit.
    let detail = machine.kernel.explain(exit.clone()) + &describe_place(machine, &exit, &words);
    machine.deployment.reporter.explain_halt(machine.id, facts, exit_event(machine, &exit));
    Halt { reason: facts.reason, detail }
}

/// Adds the server's exit to the `halt` for an invalid Raft event, if it has exited in the same turn.
///
/// The invalid line came first, so it decides the verdict, as it would in a turn of its own. But the
/// exit may be its cause, or a bug that the user would otherwise not hear of.
pub(super) fn mention_exit(machine: &mut NodeMachine, mut halt: Halt) -> Halt {
    if let Some(exit) = machine.kernel.exit().cloned() {
        halt.detail += &format!("; then {}", machine.kernel.explain(exit));
    }
    halt
}

/// Returns the halt for a process that Squall cannot run.
pub(super) fn runner_error(exit: Exit) -> Halt {
    let detail = match exit.is_imposed() {
        true => exit.to_string(),
        false => "the server exited before its first instruction".to_owned(),
    };
    Halt { reason: HaltReason::Unsupported, detail }
}

/// Treats a child's failure that is not exempt as the server's own. Otherwise, a script or a master
/// process that restarts its child would hide it.
pub(super) fn stop_if_child_has_crashed(machine: &mut NodeMachine) {
    // A child only needs a judgment of its own if the server has survived it.
    for child in machine.kernel.take_ended_children() {
        if machine.kernel.exit().is_none() {
            judge_child(machine, child);
        }
    }
}

fn judge_child(machine: &mut NodeMachine, child: EndedChild) {
    // The process that has opened the server's port is the server, whichever program has started it.
    // After a restart, it may end before it listens, and is then recognized by its command line.
    let EndedChild { exit, started_at, has_failed, follows_fault, command_line, .. } = child;
    let has_server_port =
        |ports: &BTreeSet<u16>| match machine.deployment.config.port_of(machine.id) {
            Some(port) => ports.contains(&port),
            None => !ports.is_empty(),
        };
    let has_listened = has_server_port(&child.ports);
    let has_successor = has_server_port(&child.remaining_ports);
    let has_server_line =
        command_line.is_some_and(|line| machine.record().server_command_lines.contains(&line));
    let is_server = has_listened || has_server_line;

    // A process may pass its port on and exit, as a daemon's parent or a recycled worker does. But if nobody
    // listens any more, the server has gone without being asked to, whatever its status.
    let was_running = has_server_line || has_listened && machine.has(Milestone::Listened);
    let has_left = was_running && !has_successor && machine.phase != Phase::Stopping;
    if !has_failed && !has_left {
        return;
    }

    let fault = if follows_fault { machine.kernel.fatal_fault() } else { None };

    // A test of the environment has the same result in every start. Any other crash after a restart
    // may be a bug in the recovery.
    let is_repeated = machine.record().early_child_crashes.contains(&exit);
    let has_started =
        machine.has(Milestone::Listened) || machine.has(Milestone::BeenReady) && !is_repeated;
    let is_clean_stop = machine.phase == Phase::Stopping && is_success(shell_status(&exit));
    let stage = match (has_started, is_server) {
        (false, _) => Stage::EarlyChild,
        (true, false) => Stage::Child,
        (true, true) if is_clean_stop => Stage::Stopping,
        (true, true) => Stage::Supervised,
    };

    // Stop the machine, unless the child has ended normally or its failure is exempt.
    match judge(exit_facts(machine, &exit, fault, stage, started_at), ExitContext::default()) {
        Judgment::Finished => return,
        Judgment::Exempt(exemption @ Exemption::EarlyChildCrash) => {
            machine.record().early_child_crashes.insert(exit.clone());
            exempt(machine, exemption, &exit, "a child process crashed before the server listened");
        }
        Judgment::Exempt(exemption @ Exemption::DeclaredExit) => {
            let detail =
                format!("a child process failed: {}", machine.kernel.explain(exit.clone()));
            exempt(machine, exemption, &exit, &detail);
        }
        _ => return machine.kernel.abort(exit),
    }

    // The exemption covers the panic with which the child has ended, but no other.
    let words = last_words(machine, &exit, started_at);
    machine.log.borrow_mut().thread_panics.drop_last_words(&words);

    // An exempt fault must not reflect on a later exit, but a later child's has yet to be judged.
    if fault == machine.kernel.fatal_fault() {
        machine.kernel.forget_fatal_fault();
    }
}

/// Reports the panics that the server has survived, if they are due at the time `now`.
pub(super) fn report_thread_panics(machine: &NodeMachine, now: Nanos) {
    if machine.log.borrow().thread_panics.deadline().is_none() {
        return;
    }

    // An unexpected exit is judged by its last words, but a successful stop must not hide a panic.
    let due = match machine.kernel.exit() {
        None => now,
        Some(exit) if is_success(shell_status(exit)) && machine.phase == Phase::Stopping => {
            Nanos::MAX
        }
        Some(exit) => {
            let words = last_words(machine, exit, 0);
            machine.log.borrow_mut().thread_panics.drop_last_words(&words);
            Nanos::MAX
        }
    };

    let panics = machine.log.borrow_mut().thread_panics.take_due(due);
    for output in panics {
        // Treat the thread as a worker process that has failed with these words.
        let exit = Exit::Status(1);
        let (words, detail) = output.last_words();
        let expected = &machine.deployment.config.description.expected_exits;
        let facts = ExitFacts {
            reason: words.halt_reason(&exit, false),
            names_disk_error: is_due_to_disk(machine, &words, &exit),
            process: Some(ProcessFacts {
                stage: Stage::Child,
                is_declared: words.is_among(expected, &exit, None),
                ..ProcessFacts::default()
            }),
        };

        let remarks = Vec::from_iter(advise_declaration(machine, &words, &exit));
        let summary = words.reason.map(|reason| reason.summary).unwrap_or_default();
        let panic = ThreadPanic { facts, summary, detail, remarks };
        machine.deployment.reporter.report_thread_panic(machine.id, panic);
    }
}

/// Stops a server that keeps logging the same unusual line without a pause.
pub(super) fn stop_if_retrying_endlessly(machine: &mut NodeMachine) {
    if let Some(problem) = machine.log.borrow_mut().retry_loop.take()
        && machine.kernel.exit().is_none()
    {
        machine.kernel.abort(Exit::Endless(problem));
    }
}

/// Reports the exit of a joining server as exempt, if it may try again. Returns whether it may.
pub(super) fn exempt_failed_join(machine: &mut NodeMachine, exit: &Exit) -> bool {
    let facts = exit_facts(machine, exit, machine.kernel.fatal_fault(), Stage::Joining, 0);
    if judge(facts, ExitContext::default()) != Judgment::Exempt(Exemption::JoinRetry) {
        return false;
    }

    let detail = machine.kernel.explain(exit.clone());
    machine.deployment.report(exit_event(machine, exit));
    exempt(machine, Exemption::JoinRetry, exit, &detail);
    true
}

fn exempt(machine: &NodeMachine, exemption: Exemption, exit: &Exit, detail: &str) {
    let detail = format!("on n{}, {detail}", machine.id);
    let applied = AppliedExemption::new(exemption, [machine.id], detail);
    let words = last_words(machine, exit, 0);
    let excused = Signature::of_sut("halt", &summarize_exit(machine, exit, &words));
    machine.deployment.report(applied.excusing(&excused).into());
}

/// Returns the output with which a process that has existed since `started_at` has ended.
fn last_words(machine: &NodeMachine, exit: &Exit, started_at: Nanos) -> LastWords {
    let mut words = machine.log.borrow_mut().last_words(exit, started_at, machine.kernel.now());

    // The runtime's first report is taken for the cause of the others. But a thread that rightly dies
    // of a disk error must not excuse a bug in the thread that reacts to that.
    while is_due_to_disk(machine, &words, exit)
        && let Some(next) = words.reason.as_mut().and_then(|reason| reason.next.take())
    {
        words.reason = Some(*next);
    }
    words
}

/// Collects the evidence about the exit of a process that has existed since `started_at`.
fn exit_facts(
    machine: &NodeMachine,
    exit: &Exit,
    fault: Option<i32>,
    stage: Stage,
    started_at: Nanos,
) -> ExitFacts {
    let expected = &machine.deployment.config.description.expected_exits;
    let words = last_words(machine, exit, started_at);
    let status = shell_status(exit);
    let is_ordinary_stop = machine.phase == Phase::Stopping
        && expected.stop_status == Some(status)
        && fault.is_none()
        && words.is_orderly(exit);

    ExitFacts {
        reason: words.halt_reason(exit, fault.is_some()),
        names_disk_error: is_due_to_disk(machine, &words, exit),
        process: Some(ProcessFacts {
            stage,
            status: if is_success(status) { 0 } else { status },
            is_declared: is_ordinary_stop || words.is_among(expected, exit, fault),
            claims_removal: machine.log.borrow().claims_removal(),
            has_exception: words.has_exception(),
        }),
    }
}

/// Returns the text by which `disk-error-exits` can list an exit, if that follows a recent disk error.
fn declaration(machine: &NodeMachine, words: &LastWords, exit: &Exit) -> Option<String> {
    let age = machine.kernel.now() - machine.log.borrow().disk_error_at?;
    if age > MAX_SHUTDOWN_TIME || !words.may_be_listed(exit, machine.kernel.fatal_fault().is_some())
    {
        return None;
    }

    // Without a message of the program's own, only the place tells this exit from a bug.
    Some(match (&words.reason, words.wording()) {
        (Some(reason), _) if reason.message[0].contains(UNWRAP_BANNER) => reason.summary.clone(),
        (_, Some(wording)) => wording.to_string(),
        (_, None) => exit.to_string() + &describe_place(machine, exit, words),
    })
}

/// Returns whether the process has had a disk error, and its reason names it or is listed as a response.
fn is_due_to_disk(machine: &NodeMachine, words: &LastWords, exit: &Exit) -> bool {
    let listed = &machine.deployment.config.description.expected_exits.after_disk_error;

    // A wording ignores numbers, so a status or a place is compared as it is.
    let is_listed = declaration(machine, words, exit).is_some_and(|text| {
        let fits = |entry: &str| words.wording().is_some_and(|wording| wording.fits(entry));
        listed.iter().any(|entry| *entry == text || fits(entry))
    });
    is_listed || machine.log.borrow().disk_error_at.is_some() && words.names_disk_error()
}

/// Returns the remark with the line that would make an exit exempt, if it may be a response to a disk error.
fn advise_declaration(machine: &NodeMachine, words: &LastWords, exit: &Exit) -> Option<String> {
    let addition = declaration(machine, words, exit)?;
    if is_due_to_disk(machine, words, exit) {
        return None;
    }

    let listed = &machine.deployment.config.description.expected_exits.after_disk_error;
    let texts = listed.iter().map(String::as_str).chain([addition.as_str()]);
    let texts = Vec::from_iter(texts.map(|text| serde_json::Value::from(text).to_string()));
    Some(format!(
        "The process has just had a disk error, but its reason doesn't name that. If its code shows that \
         only a failing disk makes it stop like this, put this line above the description's first table. \
         Otherwise, the line would hide a bug.\ndisk-error-exits = [{}]",
        texts.join(", ")
    ))
}

/// Returns the reason among the last `words` of a process, unless its `exit` has come without a warning.
fn announced<'a>(machine: &NodeMachine, exit: &Exit, words: &'a LastWords) -> Option<&'a Reason> {
    // Nothing announces a hardware fault, a write to a closed connection or an alarm without a handler.
    let is_sudden = machine.kernel.fatal_fault().is_some()
        || matches!(exit, Exit::Signal(libc::SIGPIPE | libc::SIGALRM));
    let reason = words.reason.as_ref().filter(|_| !exit.is_imposed())?;
    (!is_sudden || reason.source != Source::LastLine).then_some(reason)
}

/// Returns the words that tell an unexpected exit from others.
fn summarize_exit(machine: &NodeMachine, exit: &Exit, words: &LastWords) -> String {
    let in_site = |summary: &str| match machine.kernel.crash_site() {
        Some(function) => format!("{summary}-in-{}", words_of(function)),
        None => summary.to_owned(),
    };
    let has_aborted = shell_status(exit) == shell_status(&Exit::Signal(libc::SIGABRT));
    let reason = announced(machine, exit, words).filter(|reason| !reason.summary.is_empty());

    match (exit, machine.kernel.fatal_fault(), reason) {
        (Exit::Endless(_), ..) => "endless-loop".to_owned(),
        (Exit::OutOfMemory(_), ..) => "out-of-memory".to_owned(),
        (_, Some(signal), _) => in_site(&format!("signal-{signal}")),
        // The C library has the same messages for any bug that corrupts the heap or the stack.
        (_, None, Some(reason)) if has_aborted && is_runtime_error(&reason.message[0]) => {
            in_site(&reason.summary)
        }
        (_, None, Some(reason)) => reason.summary.clone(),
        (_, None, None) if has_aborted => in_site(&format!("signal-{}", libc::SIGABRT)),
        (Exit::Signal(signal), None, None) => format!("signal-{signal}"),
        (Exit::Status(_) | Exit::Unsupported(_), None, None) => "exit".to_owned(),
    }
}

/// Returns the end of an exit's description, with the function in which a crash or a panic has occurred.
fn describe_place(machine: &NodeMachine, exit: &Exit, words: &LastWords) -> String {
    let mut text = String::new();
    if *exit == Exit::Signal(libc::SIGPIPE) {
        text += " (SIGPIPE: it wrote to a closed connection or pipe)";
    }

    let halt_reason = words.halt_reason(exit, machine.kernel.fatal_fault().is_some());
    let logged = announced(machine, exit, words).and_then(|reason| reason.top_frame.as_deref());
    if matches!(halt_reason, HaltReason::Crashed | HaltReason::Aborted)
        && let Some(function) = logged.or(machine.kernel.crash_site())
    {
        text += &format!(" (top frame: `{function}`)");
    }
    text
}

/// Returns the event that identifies an unexpected exit, and has Squall's remarks on it.
fn exit_event(machine: &NodeMachine, exit: &Exit) -> EventKind {
    let words = last_words(machine, exit, 0);
    let reason = announced(machine, exit, &words);

    let mut detail = machine.kernel.describe_exit(exit);
    if let Some(reason) = reason {
        detail += &format!(" after it logged: {}", reason.quote());
    }
    detail += &describe_place(machine, exit, &words);

    let is_plain =
        words.halt_reason(exit, machine.kernel.fatal_fault().is_some()) == HaltReason::Exited;
    let mut remarks = Vec::from_iter(machine.kernel.describe_missing_calls());
    match reason {
        Some(reason) if reason.source == Source::LastLine => {
            remarks.push(LAST_LINE_REMARK.to_owned())
        }
        None if is_plain => remarks.push(NO_REASON_REMARK.to_owned()),
        _ => {}
    }
    remarks.extend(advise_declaration(machine, &words, exit));

    EventKind::ProgramExit {
        node: machine.id,
        program: "".into(),
        succeeded: false,
        summary: summarize_exit(machine, exit, &words).into(),
        detail: detail.into(),
        remarks,
    }
}
