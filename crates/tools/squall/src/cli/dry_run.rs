//! The `--dry-run` flag, which prints the plan for a seed without running it.

use squall_scenario::Plan;
use squall_testbed::{PlannedOp, Scope};
use squall_trace::Header;

use crate::cli::output::{self, CommandError, Format};
use crate::cli::{exit, program, words};

/// Number of operations shown per client. The full sequence is unbounded, because clients keep
/// sending requests until the fault phase ends.
const SHOWN: u64 = 3;

/// Prints the planned faults and each client's first operations. In JSON format, prints the trace
/// header instead.
pub(crate) fn print(format: Format, plan: &Plan, header: &Header) -> Result<u8, CommandError> {
    let mut text = String::new();
    match format {
        Format::Json => header.write(&mut text),
        Format::Human => text.push_str(&human(plan)),
    }
    text.push('\n');
    output::result(&text)?;
    Ok(exit::PASS)
}

fn human(plan: &Plan) -> String {
    let scope = Scope::new(plan, program::contract(&plan.scenario));
    let plan = &*scope.plan;
    let faults = words::count(plan.faults.len() as u64, "fault", "faults");
    let (name, seed) = (&plan.scenario.name, plan.seed);
    let mut text = format!("    plan  {name}  seed {seed}  {faults} (dry run)");
    for line in words::drawn(plan) {
        text.push_str(&format!("\n  {line}"));
    }
    for line in words::left_out(&scope.left_out) {
        text.push_str(&format!("\n  {line}"));
    }
    for (fault, number) in plan.faults.iter().zip(1..) {
        let from = squall_trace::text::time(fault.at);
        let to = squall_trace::text::time(fault.at + fault.lasts);
        let what = words::entry(&squall_scenario::fault_document(fault));
        let left_out = scope.rules_out(number).map_or("", |_| "  (unsupported)");
        text.push_str(&format!("\n  {from}-{to}  {what}{left_out}"));
    }
    for client in 1..=plan.scenario.cluster.clients {
        for operation in squall_testbed::operations(
            &program::of(&plan.scenario).bind_models(plan),
            client,
            SHOWN,
        ) {
            text.push_str(&format!("\n  {}", line(&operation)));
        }
    }
    text
}

fn line(planned: &PlannedOp) -> String {
    let name = planned.id.to_string();
    let when = squall_trace::text::time(planned.at);
    let when = if planned.scripted { format!("at {when}") } else { format!("after {when}") };
    let op = match &planned.op {
        squall_system::Op::Cas { key, value, .. } if !planned.scripted => {
            let (key, value) = (squall_trace::text::bytes(key), squall_trace::text::bytes(value));
            format!("cas {key} (last value seen) -> {value}")
        }
        op => squall_trace::text::operation(op),
    };
    format!("{name:<8} {when}  {op}")
}
