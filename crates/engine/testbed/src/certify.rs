//! Does a run keep its promises wherever a node crashes?
//!
//! [`script`] makes a short run of a plan: its first operations, written down. [`certify`] runs it again for
//! every *crash point*: a node, one of its effects, a place before, inside or after that effect, and one
//! outcome for what was not durable. Chance decides nothing of it, so a mistake that one crash reveals is
//! found without luck. Pairs of points are too many: of them some are drawn.
//!
//! | an effect | where a node crashes |
//! |---|---|
//! | of a disk | before, inside and after it; with each outcome of a loss of power, and once by a kill inside |
//! | a message | before and after it |
//! | an answer, a timer | before it |
//!
//! Several points may leave the same files at the same moment. One run covers them all: before an effect is
//! often after the one before it, a write that vanishes was never made, and inside a sync some of what was
//! written is durable, as it may be before.
//!
//! **Not covered:** a second crash while the first node recovers; what a node does after the scenario itself has
//! crashed it; and outcomes beyond [`Extent::outcomes`], which [`Certificate::left_out`] counts.

mod search;

use std::collections::BTreeMap;

use squall_scenario::Plan;
use squall_system::options::MILLI;
use squall_system::{Nanos, NodeId};
use squall_trace::{Kind, Phase};

use crate::shrink::operations::storm_operations;
use crate::shrink::{Candidate, Run};
pub use search::certify;

/// How long the storm goes on after the last operation.
const MARGIN: Nanos = 60 * MILLI;

/// A client asks again after so long, at the latest: a request that a crash took costs no longer run.
const TIMEOUT: Nanos = 100 * MILLI;

/// How much is covered.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    /// Outcomes of one loss of power. If there are more, so many are taken, at equal distances.
    pub outcomes: u64,
    /// Pairs of crash points, on two nodes.
    pub pairs: u64,
    /// How long a node stays down.
    pub down: Nanos,
    /// Which part of the effects, from 1, and of how many parts.
    pub part: (u64, u64),
}

/// What was covered, and what failed.
#[derive(Clone, Debug, Default)]
pub struct Certificate {
    /// Effects of each node.
    pub effects: BTreeMap<NodeId, u64>,
    /// Crash points, by the kind of effect.
    pub points: BTreeMap<&'static str, u64>,
    /// Pairs of crash points.
    pub pairs: u64,
    /// Outcomes of losses of power that were not taken.
    pub left_out: u64,
    /// Runs without a verdict, and why the first one has none.
    pub undecided: (u64, String),
    /// How often each signature was found, with the first run that has it.
    pub failures: BTreeMap<String, (u64, Plan)>,
    /// Whether it was stopped before its end.
    pub is_stopped: bool,
}

impl Certificate {
    /// How many crash points were covered, and pairs of them.
    #[must_use]
    pub fn runs(&self) -> u64 {
        self.points.values().sum::<u64>() + self.pairs
    }
}

/// Why a run cannot be certified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// It fails without any further crash, with this signature.
    Fails(String),
    /// Clients ask for nothing.
    Idle,
}

/// A short run of a plan: its first operations, written down, and the faults that come meanwhile.
///
/// # Errors
///
/// If the run of the plan, or the short one, fails; or if there is nothing to write down.
pub fn script(plan: &Plan, operations: usize, run: &mut Run<'_>) -> Result<Plan, Unfit> {
    let mut short = Candidate::of(plan);
    let mut signature = None;
    let mut script =
        storm_operations(|observer| signature = run(plan, observer).verdict.signature());
    script.truncate(operations);
    if let Some(signature) = signature {
        return Err(Unfit::Fails(signature));
    }
    let Some(last) = script.last() else { return Err(Unfit::Idle) };
    let mut ends = last.at;
    let workload = &mut short.scenario.workload;
    workload.script = script;
    workload.attempt_timeout = workload.attempt_timeout.min(TIMEOUT);
    // The storm is over when the last of them is.
    let mut is_storm = true;
    let report = run(&crate::plan(&short.scenario, short.seed), &mut |event| match event.kind {
        Kind::Phase { name } => is_storm = name == Phase::Storm,
        Kind::Return { .. } if is_storm => ends = event.at,
        _ => {}
    });
    if let Some(signature) = report.verdict.signature() {
        return Err(Unfit::Fails(signature));
    }
    short.scenario.limits.storm = ends + MARGIN;
    short.scenario.faults.retain(|fault| fault.at < ends + MARGIN);
    Ok(crate::plan(&short.scenario, short.seed))
}
