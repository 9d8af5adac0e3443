//! The cost of a server's run.

use squall_server::{CallCount, Cost, ProgramCost};

use super::format::{self, format_count, format_thousands};
use super::output::detail;

/// Maximum number of programs, and of system calls, in the cost of a server's run.
const MAX_COST_ITEMS: usize = 5;

/// Returns the lines that show where the CPU time of a server's run has gone.
pub(crate) fn describe(cost: &Cost) -> String {
    let share = |name: &str, time| format!("{name} {}%", cost.share_of_time(time));

    let total = format::format_wall_time(cost.cpu_time());
    let phases = cost.phases.iter().map(|(phase, time)| share(&phase.replace('-', " "), *time));
    let phases = phases.collect::<Vec<_>>().join(", ");

    let program = |ProgramCost { name, cpu_time, starts, .. }: &ProgramCost| {
        format!("{} ({})", share(name, *cpu_time), format_count(*starts, "start", "starts"))
    };
    let mut programs: Vec<_> = cost.programs.iter().take(MAX_COST_ITEMS).map(program).collect();
    programs.push(share("Squall", cost.tracer_time));

    let call = |call: &CallCount| {
        let failed = if call.has_failed { "failed " } else { "" };
        format!("{failed}{} {}%", call.name, cost.share_of_calls(call))
    };
    let calls: Vec<_> = cost.calls.iter().take(MAX_COST_ITEMS).map(call).collect();

    let lines = [
        ("cpu", format!("{total}: {phases}")),
        ("programs", programs.join(", ")),
        ("syscalls", format!("{}: {}", format_thousands(cost.call_count()), calls.join(", "))),
    ];
    lines.iter().map(|(about, text)| detail(about, &format::wrap_detail(text))).collect()
}
