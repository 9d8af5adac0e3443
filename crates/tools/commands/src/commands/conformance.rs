//! The `squall conformance` command, which checks that a program follows the subprocess protocol.
//!
//! It runs a few short simulations, which together send every kind of input that the program
//! declares support for. Only problems in the adapter itself are reported. Other violations, such
//! as a stale read, may be real bugs in the system; use `squall run` to find those.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use clap::Args as ClapArgs;
use squall::internal::planned_run::PlannedRun;
use squall_simulator::RunReport;
use squall_subprocess::{PROTOCOL_LOG_TARGET, PROTOCOL_VERSION};
use squall_system::diagnostics::DiagnosticsContext;
use squall_system::{NodeId, RaftEventKinds, RestartContract};
use squall_trace::{CheckId, TestVerdict, Verdict, Violation};

use crate::context::Context;
use crate::execution::record;
use crate::exit;
use crate::input::trust::EXEC_PREFIX;
use crate::input::{find, trust};
use crate::printing::output::{self, Color, CommandError, Style};
use crate::printing::{format, invocation};

/// The number of characters of a protocol line to show.
const MAX_LINE_CHARS: usize = 600;

/// Arguments of `squall conformance`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ConformanceArgs {
    /// The program and its arguments, as for --sut 'exec:PATH ARGUMENTS'.
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    command: Vec<String>,
}

/// Runs `squall conformance` and returns its exit code.
pub(crate) fn conformance(args: &ConformanceArgs, context: &Context) -> Result<u8, CommandError> {
    let command = args.command.join(" ");
    let command = command.strip_prefix(EXEC_PREFIX).unwrap_or(&command);
    let print = |is_ok, step: &str, text: &str| print_step(is_ok, step, text, context.color);

    trust::choose(&format!("{EXEC_PREFIX}{command}"));
    let sut = match context.systems.subprocess(command)? {
        Ok(sut) => sut,
        Err(error) if error.has_started() => {
            print(false, "describe", &error.to_string())?;
            return Ok(TestVerdict::Fail.exit_code());
        }
        Err(error) => return Err(CommandError::bad_input(error.to_string())),
    };
    let about = format!("{} {}, protocol {PROTOCOL_VERSION}", sut.name(), sut.version());
    print(true, "describe", &about)?;

    let contract = sut.contract(&squall_scenario::Scenario::default());
    let mut undeclared = RaftEventKinds::NONE;
    for (name, duration, is_applicable) in [
        ("steady", "1s", true),
        ("crashes", "3s", contract.restart == RestartContract::Durable),
        ("membership", "10s", contract.capabilities.membership),
        ("chaos", "3s", true),
    ] {
        if !is_applicable {
            continue;
        }

        let overrides = [
            ("sut", &*format!("{EXEC_PREFIX}{command}")),
            ("limits.duration", duration),
            ("workload.pace", "{ closed = { think = '50ms' } }"),
        ];
        let overrides = overrides.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let run = find::built_in(name, &overrides, context)?.plan(1, &overrides);

        let report = match check(&run) {
            Ok(report) => report,
            Err(problem) => {
                print(false, name, &problem)?;
                let reproduce = invocation::reproduce_command(name, run.plan.seed, &overrides);
                output::print_result(&output::detail("reproduce", &reproduce))?;
                return Ok(TestVerdict::Fail.exit_code());
            }
        };

        undeclared = undeclared.union(report.raft_events.difference(contract.raft_events));
        let operations = format::format_count(report.counters.ok, "operation", "operations");
        print(true, name, &format!("{operations} succeeded, and a second run was identical"))?;
    }

    if !undeclared.is_empty() {
        let kinds: Vec<&str> = undeclared.iter().map(|kind| kind.name()).collect();
        output::eprint_line(&format!(
            "warning: the program reports Raft events that it doesn't declare in \
                 `raft_events`: {}",
            kinds.join(", ")
        ));
    }
    Ok(exit::PASS)
}

/// Prints the result of one step of the conformance test.
fn print_step(is_ok: bool, step: &str, text: &str, color: Color) -> Result<(), CommandError> {
    let (word, style) = if is_ok { ("ok", Style::Success) } else { ("FAIL", Style::Failure) };
    let label = output::label(word, style, color.on_stdout());

    // Only the first line is prose. The others quote the protocol and must stay intact.
    let (summary, details) = text.split_at(text.find('\n').unwrap_or(text.len()));
    let summary = format::wrap_after_label(&format!("{step}: {summary}"));
    output::print_result(&format!("{label}  {summary}{details}\n"))
}

/// Runs a plan twice. Returns an explanation if the program breaks the protocol, crashes, is
/// nondeterministic or serves no requests.
fn check(run: &PlannedRun) -> Result<RunReport, String> {
    // The latest request to each node, and its response if there was one.
    let exchanges = Arc::new(Mutex::new(BTreeMap::<NodeId, Vec<String>>::new()));
    let sink = Arc::clone(&exchanges);
    let filter = PROTOCOL_LOG_TARGET.parse().expect("a target is a valid filter");
    let session = DiagnosticsContext::current().with_log_sink(filter, move |record| {
        let mut exchanges = sink.lock().unwrap_or_else(PoisonError::into_inner);
        let lines = exchanges.entry(record.turn.node).or_default();
        if record.message.starts_with('>') {
            lines.clear();
        }
        lines.push(format::truncate(&record.message, MAX_LINE_CHARS));
    });

    let mut events = Vec::new();
    let result = session.scope(|| run.simulate_once(&mut |event| events.push(event.clone())));
    // Only the adapter is tested here, so it doesn't matter whether its Raft was stuck.
    let report = result.into_unchecked();

    if let Verdict::Fail(violations) = &report.verdict
        && let Some(violation) = violations.iter().find(|found| is_adapter_bug(found))
    {
        let message = format::wrap_text(&violation.message, 2, 2);
        let mut text = format!("{}\n\n  {message}\n", violation.signature);
        let exchanges = exchanges.lock().unwrap_or_else(PoisonError::into_inner);
        // A node keeps running after misordered events, so its last exchange is not relevant.
        let stopped = violation.nodes.first().filter(|_| violation.is_from(CheckId::Sut));
        if let Some((node, lines)) = stopped.and_then(|node| exchanges.get_key_value(node)) {
            text += &format!("\n  The last exchange with n{node}:\n  {}\n", lines.join("\n  "));
        }
        return Err(text);
    }

    let (_, divergence) = squall_simulator::first_divergence(&mut events.into_iter(), |observer| {
        run.simulate_once(observer)
    });
    if let Some(divergence) = divergence {
        return Err(format!(
            "the program is nondeterministic; it must use `now` as its only clock and \
                 `seed` as its only source of randomness\n{}",
            record::format_divergence(&record::divergence(divergence), false)
        ));
    }

    if report.counters.ok == 0 {
        return Err(
            "no request succeeded; the program must answer each `request` input with a `reply` \
             that has the same `id`"
                .to_owned(),
        );
    }

    Ok(report)
}

fn is_adapter_bug(violation: &Violation) -> bool {
    matches!(violation.check_id(), Some(CheckId::Sut | CheckId::Adapter))
}
