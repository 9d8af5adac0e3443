//! Static analysis of which coverage points a scenario can reach.
//!
//! Coverage reports use it to distinguish points that a sweep missed from points that the scenario
//! rules out, such as a lease read in a scenario without leases.

use squall_system::{ConfChange, ConfTransition, ReadMode};
use squall_trace::{CoveragePoint, FaultKind, Precondition};

use crate::faults::{
    Crash, CrashLoop, CrashMode, Fault, FaultDistribution, Links, Reconfigure, Restart,
};
use crate::scenario::Scenario;

impl Scenario {
    /// Returns the first precondition of `point` that this scenario cannot satisfy. If there is
    /// one, the coverage point is unreachable.
    ///
    /// The analysis is conservative: `None` doesn't guarantee that the point is reachable.
    #[must_use]
    pub fn unmet_precondition(&self, point: CoveragePoint) -> Option<Precondition> {
        point.preconditions().iter().copied().find(|precondition| !self.may_satisfy(*precondition))
    }

    /// Returns `true` if some run of this scenario may satisfy `precondition`, either with the
    /// options as written or with one of the random `[[draw]]` choices applied.
    #[must_use]
    pub fn may_satisfy(&self, precondition: Precondition) -> bool {
        satisfies(self, precondition)
            || self.sampled_variants().any(|variant| satisfies(&variant, precondition))
    }
}

fn satisfies(scenario: &Scenario, precondition: Precondition) -> bool {
    let net = &scenario.net;
    let node = &scenario.node;
    let workload = &scenario.workload;
    match precondition {
        Precondition::Voters(min) => scenario.cluster.nodes >= min || changes_membership(scenario),
        Precondition::AnyFault => net.loss > 0 || has_faults(scenario),
        // A graceful stop doesn't count as a crash.
        Precondition::Crash => has_crash(scenario, |how| how != CrashMode::Stop),
        Precondition::Power => has_crash(scenario, |how| how == CrashMode::Power),
        Precondition::Partition => has_fault_kind(scenario, &FaultKind::CUTS),
        Precondition::Net => {
            net.loss > 0
                || net.duplicate > 0
                || net.reorder > 0
                || has_fault_kind(scenario, &[FaultKind::Links, FaultKind::Clog, FaultKind::Hold])
        }
        Precondition::Disk => has_fault_kind(scenario, &[FaultKind::Disk]),
        Precondition::Pause => has_fault_kind(scenario, &[FaultKind::Pause]),
        Precondition::Clock => has_fault_kind(scenario, &FaultKind::CLOCK),
        Precondition::Corruption => {
            net.checksum && (net.corrupt > 0 || corrupts_messages(scenario))
        }
        Precondition::PreVote => node.pre_vote,
        Precondition::CheckQuorum => node.check_quorum,
        Precondition::Snapshots => node.snapshot_every > 0,
        Precondition::Membership => changes_membership(scenario),
        Precondition::Joint => {
            has_fault_kind(scenario, &[FaultKind::Membership])
                || has_reconfiguration(scenario, |Reconfigure { changes, transition }| {
                    *transition == ConfTransition::Joint || changes.len() > 1
                })
        }
        Precondition::Learners => {
            has_fault_kind(scenario, &[FaultKind::Membership])
                || has_reconfiguration(scenario, |Reconfigure { changes, .. }| {
                    scenario.cluster.learners > 0
                        || changes.iter().any(|change| matches!(change, ConfChange::AddLearner(_)))
                })
        }
        Precondition::Transfer => {
            has_fault_kind(scenario, &[FaultKind::Membership, FaultKind::Transfer])
        }
        Precondition::Reads => workload.mix.get > 0 || !workload.script.is_empty(),
        Precondition::IndexReads => {
            let confirmed = matches!(workload.read, ReadMode::ReadIndex | ReadMode::Lease);
            confirmed && satisfies(scenario, Precondition::Reads)
        }
        Precondition::LeaseReads => {
            workload.read == ReadMode::Lease && satisfies(scenario, Precondition::Reads)
        }
        Precondition::Sessions => workload.sessions,
    }
}

fn has_faults(scenario: &Scenario) -> bool {
    !scenario.faults.is_empty() || random_faults(scenario).next().is_some()
}

/// Returns `true` if the scenario can inject a fault of one of these kinds.
fn has_fault_kind(scenario: &Scenario, kinds: &[FaultKind]) -> bool {
    scenario.faults.iter().any(|fault| kinds.contains(&fault.fault.kind()))
        || random_faults(scenario).any(|fault| kinds.contains(&fault.kind()))
}

/// Returns the random fault generators that have a nonzero probability of being enabled.
fn random_faults(scenario: &Scenario) -> impl Iterator<Item = &FaultDistribution> {
    scenario.swarm.iter().filter(|swarm| swarm.probability > 0).map(|swarm| &swarm.fault)
}

fn has_crash(scenario: &Scenario, matches_mode: fn(CrashMode) -> bool) -> bool {
    let scripted = scenario.faults.iter().any(|fault| match &fault.fault {
        Fault::Crash(Crash { how, .. })
        | Fault::CrashLoop(CrashLoop { how, .. })
        | Fault::Restart(Restart { how, .. }) => matches_mode(*how),
        _ => false,
    });
    let random = random_faults(scenario).any(|fault| match fault {
        FaultDistribution::Crash { how, .. }
        | FaultDistribution::CrashLoop { how, .. }
        | FaultDistribution::Restart { how, .. } => how.iter().any(|how| matches_mode(*how)),
        _ => false,
    });
    scripted || random
}

/// Returns `true` if a `links` fault can corrupt messages.
fn corrupts_messages(scenario: &Scenario) -> bool {
    let scripted = scenario.faults.iter().any(|fault| match &fault.fault {
        Fault::Links(Links { quality, .. }) => quality.corrupt.is_some_and(|chance| chance > 0),
        _ => false,
    });
    let random = random_faults(scenario).any(|fault| match fault {
        FaultDistribution::Links { quality, .. } => quality.corrupt.is_some(),
        _ => false,
    });
    scripted || random
}

fn changes_membership(scenario: &Scenario) -> bool {
    has_fault_kind(scenario, &[FaultKind::Membership]) || has_reconfiguration(scenario, |_| true)
}

/// Returns `true` if one of the scenario's `reconfigure` faults passes `test`.
fn has_reconfiguration(scenario: &Scenario, test: impl Fn(&Reconfigure) -> bool) -> bool {
    let mut faults = scenario.faults.iter().map(|scripted| &scripted.fault);
    faults.any(|fault| matches!(fault, Fault::Reconfigure(request) if test(request)))
}
