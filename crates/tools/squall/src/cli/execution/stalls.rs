//! Tells the user whether a server that has stalled is slow or stuck.

use squall_sweep::format::{TEXT_COLUMN, wrap_text};
use squall_trace::{CheckId, Signature, Status};

use crate::cli::printing::output;
use crate::planned_run::PlannedRun;

/// Returns whether a finding is new, and may only mean that the cluster needed more time.
pub(crate) fn is_new_stall(signature: &Signature, status: &Status) -> bool {
    *status == Status::New
        && matches!(signature.check(), Some(CheckId::Liveness | CheckId::Convergence))
}

/// Continues a server's stalled run beyond its deadline, and prints the result. That takes longer
/// than the run itself, so a command does it only once, after it has printed its verdict.
pub(crate) fn examine(run: &PlannedRun) {
    let Some(server) = &run.sut.server else { return };

    let seed = run.plan.seed;
    output::eprint_line(&format!("   stall  repeating seed {seed} to see if it is slow or stuck"));
    let result = server.examine_stall(&run.plan);
    let text = result.as_deref().unwrap_or("The run doesn't end at the `settle` deadline.");
    output::eprint_line(&format!("  result  {}", wrap_text(text, TEXT_COLUMN, TEXT_COLUMN)));
}
