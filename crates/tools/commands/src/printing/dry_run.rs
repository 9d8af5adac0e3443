//! The `--dry-run` flag, which prints the faults and client operations that a seed would produce,
//! without running the simulation.

use serde_json::Value;
use squall::internal::planned_run::PlannedRun;
use squall_scenario::ScriptedFault;
use squall_simulator::{EffectivePlan, PlannedOp, UnsupportedFeature};

use crate::exit;
use crate::printing::format;
use crate::printing::output::{self, CommandError, Format};

/// Number of operations shown per client. The full sequence is unbounded, because clients keep
/// sending requests until the fault phase ends.
const OPERATIONS_SHOWN: u64 = 3;

/// Prints the planned faults and each client's first operations. In JSON format, prints the trace
/// header instead.
pub(crate) fn print_dry_run(format: Format, run: &PlannedRun) -> Result<u8, CommandError> {
    let mut text = String::new();
    match format {
        Format::Json => run.header().write_json(&mut text),
        Format::Human => text.push_str(&render_text(run)),
    }
    text.push('\n');
    output::print_listing(&text)?;
    Ok(exit::PASS)
}

fn render_text(run: &PlannedRun) -> String {
    let PlannedRun { sut, plan, .. } = run;
    let scope = EffectivePlan::new(plan, sut.contract(&plan.scenario));
    let plan = &*scope.plan;
    let faults = format::format_count(plan.faults.len() as u64, "fault", "faults");
    let name = &plan.scenario.name;
    let seed = plan.seed;
    let about = format!("{name}  seed {seed}  {faults} (dry run)");
    let mut text = format!("    plan  {}", format::header(&about, sut));

    for line in format::format_sampled_settings(plan) {
        text.push_str(&format!("\n  {line}"));
    }
    if let Some(values) = format::format_setting_values(run) {
        text.push_str(&format!("\n  settings: {values}"));
    }
    for UnsupportedFeature { item, reason } in scope.unsupported.keys() {
        text.push_str(&format!("\n  not tested, because {reason}: {item}"));
    }

    for (fault, number) in plan.faults.iter().zip(1..) {
        let skipped = scope.skip_reason(number).map_or("", |_| "  (unsupported)");
        text.push_str(&format!("\n  {}{skipped}", format_fault(fault)));
    }

    for client in 1..=plan.scenario.cluster.clients {
        for operation in squall_simulator::planned_operations(
            &sut.bind_models(plan),
            sut.contract(&plan.scenario).values,
            client,
            OPERATIONS_SHOWN,
        ) {
            text.push_str(&format!("\n  {}", format_operation(&operation)));
        }
    }

    text
}

/// Formats a fault after its time span, such as `1.000s-1.600s`.
fn format_fault(fault: &ScriptedFault) -> String {
    let from = squall_trace::text::format_time(fault.at);
    let to = squall_trace::text::format_time(fault.at + fault.duration);

    // The time span replaces these two keys.
    let mut entry = squall_scenario::fault_to_json(fault);
    let tables = entry.as_object_mut().into_iter().flat_map(|entry| entry.values_mut());
    for table in tables.filter_map(Value::as_object_mut) {
        table.retain(|key, _| key != "at" && key != "for");
    }

    format!("{from}-{to}  {}", format::fault_or_operation(&entry))
}

fn format_operation(planned: &PlannedOp) -> String {
    let name = planned.id.to_string();
    let when = squall_trace::text::format_time(planned.at);
    let when = if planned.scripted { format!("at {when}") } else { format!("after {when}") };

    let op = match &planned.op {
        squall_system::Op::Cas { key, value, .. } if !planned.scripted => {
            let key = squall_trace::text::format_bytes(key);
            let value = squall_trace::text::format_bytes(value);
            format!("cas {key} (last value seen) -> {value}")
        }
        op => squall_trace::text::format_operation(op),
    };
    format!("{name:<8} {when}  {op}")
}
