//! The exhaustive crash test: crashes each node at every effect of a short run.
//!
//! Many recovery bugs appear only if a node crashes between two particular writes and loses a
//! particular subset of its unsynced data. Random faults rarely hit such a window, so this module
//! enumerates the windows instead, in the manner of ALICE (Pillai et al., *All File Systems Are Not
//! Created Equal*, OSDI 2014).
//!
//! [`script`] turns a plan into a short run with a fixed list of operations. [`crash_test`] reruns
//! it once for every *crash point*, which consists of a node, one of its effects, a stage of that
//! effect, and a power failure *outcome* that selects which unsynced data survives. Each rerun is
//! identical to the original up to the crash, and goes through all the usual checks.
//!
//! | Effect | Crash points |
//! |---|---|
//! | disk operation | a power failure before, during and after it, with each outcome; a kill during it |
//! | message | a power failure before and after it |
//! | reply or timer | a power failure before it |
//!
//! # Equivalent crash points
//!
//! Crash points that leave the same files at the same virtual time share one run. Consider a node
//! that performs `append A; append B; sync`, where each unsynced append either survives or is lost:
//!
//! * Crashing after `append A` is the same as crashing before `append B`.
//! * Of the four outcomes after `append B`, the two that lose B were covered before `append B`.
//! * A crash during the sync leaves some subset of A and B, all of which were covered before the
//!   sync.
//!
//! The number of runs is at most the number of effects times a small multiple of
//! [`CrashTestOptions::max_outcomes`]. Pairs of crash points on two nodes are too numerous to
//! enumerate, so they are sampled.
//!
//! # Limitations
//!
//! The test doesn't cover a second crash of a node during its recovery, or the effects of a node
//! after the scenario itself has crashed it. Outcomes beyond the limit are counted in
//! [`CrashTestReport::skipped_outcomes`].

mod search;

use std::collections::BTreeMap;

use squall_scenario::Plan;
use squall_system::options::MILLI;
use squall_system::{Nanos, NodeId};
use squall_trace::{EventKind, Phase};

use crate::shrink::operations::fault_phase_operations;
use crate::shrink::{Candidate, RunFn};
pub use search::crash_test;

/// How long the fault phase continues after the last operation completes.
const MARGIN: Nanos = 60 * MILLI;

/// Caps the clients' attempt timeout, so that a request lost in a crash doesn't prolong the run.
const MAX_ATTEMPT_TIMEOUT: Nanos = 100 * MILLI;

/// Settings that control the scope of an exhaustive crash test.
#[derive(Clone, Copy, Debug)]
pub struct CrashTestOptions {
    /// The maximum number of outcomes to test per power failure. If there are more, an evenly
    /// spaced sample is tested.
    pub max_outcomes: u64,
    /// The number of additional runs in which two different nodes crash at random points.
    pub pairs: u64,
    /// How long a crashed node stays down, in nanoseconds.
    pub downtime: Nanos,
    /// The shard to run, as `(index, count)` with a 1-based index. A shard covers every `count`-th
    /// effect.
    pub shard: (u64, u64),
}

/// The coverage and the failures of an exhaustive crash test.
#[derive(Clone, Debug, Default)]
pub struct CrashTestReport {
    /// The number of the last effect that was covered on each node.
    pub effects: BTreeMap<NodeId, u64>,
    /// The number of crash points covered, by type of effect.
    pub points: BTreeMap<&'static str, u64>,
    /// The number of pairs of crash points covered.
    pub pairs: u64,
    /// The number of power failure outcomes that were skipped because of the limit.
    pub skipped_outcomes: u64,
    /// The number of inconclusive runs, and the reason given for the first one.
    pub inconclusive: (u64, String),
    /// For each failure signature, the number of runs that produced it and the plan of the first.
    pub failures: BTreeMap<String, (u64, Plan)>,
    /// Whether the progress callback cancelled the test.
    pub is_cancelled: bool,
}

impl CrashTestReport {
    /// Returns the number of crash points and pairs covered. Equivalent crash points are counted
    /// separately, although they share one simulation.
    #[must_use]
    pub fn runs(&self) -> u64 {
        self.points.values().sum::<u64>() + self.pairs
    }
}

/// The reason why a plan is unsuitable for an exhaustive crash test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScriptError {
    /// The run already fails without an added crash, with this signature.
    AlreadyFails(String),
    /// The clients issue no operations.
    NoOperations,
}

/// Creates a short plan for [`crash_test`] that replays the first `operations` client operations of
/// `plan`.
///
/// The fault phase ends shortly after the last of these operations, and later faults are dropped.
///
/// # Errors
///
/// Returns an error if the original or the shortened run fails, or if there are no operations.
pub fn script(plan: &Plan, operations: usize, run: &mut RunFn<'_>) -> Result<Plan, ScriptError> {
    let mut short = Candidate::from_plan(plan);
    let mut signature = None;
    let mut script =
        fault_phase_operations(|observer| signature = run(plan, observer).verdict.signature());
    script.truncate(operations);
    if let Some(signature) = signature {
        return Err(ScriptError::AlreadyFails(signature));
    }
    let Some(last) = script.last() else { return Err(ScriptError::NoOperations) };
    let mut ends = last.at;
    let workload = &mut short.scenario.workload;
    workload.script = script;
    workload.attempt_timeout = workload.attempt_timeout.min(MAX_ATTEMPT_TIMEOUT);
    // Run the script once to find out when its last operation completes.
    let mut in_fault_phase = true;
    let report = run(&crate::plan(&short.scenario, short.seed), &mut |event| match event.kind {
        EventKind::Phase { name } => in_fault_phase = name == Phase::Faults,
        EventKind::Return { .. } if in_fault_phase => ends = event.at,
        _ => {}
    });
    if let Some(signature) = report.verdict.signature() {
        return Err(ScriptError::AlreadyFails(signature));
    }
    short.scenario.limits.storm = ends + MARGIN;
    short.scenario.faults.retain(|fault| fault.at < ends + MARGIN);
    Ok(crate::plan(&short.scenario, short.seed))
}
