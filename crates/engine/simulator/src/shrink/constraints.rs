//! The parts of a scenario that the shrinker must not change.
//!
//! Squall's safety checks hold in every scenario, so any simpler run that violates one still shows
//! a bug. A slow recovery only shows one if the environment is no worse than the original.
//!
//! An assertion only holds in the scenario that it was written for. "No election after 1.5 s"
//! also fails in a correct system once the shrinker has removed the leader's quorum, and "a snapshot
//! is eventually sent" fails in an empty run. Such a case would keep failing after the bug is fixed.
//!
//! The shrinker therefore treats the scenario as the premise of a failed assertion:
//!
//! * If there were too many matching events, it may change the generated faults. The seed, the
//!   cluster, its settings, the workload and the scripted faults stay as they are.
//! * If there were too few, removing anything could be the reason, so it changes nothing.

use squall_history::client::workload_number;
use squall_scenario::{Plan, Scenario, ScriptedFault};
use squall_system::options::Delay;
use squall_trace::{CheckCategory, CheckId, Signature};

use super::ShrinkCandidate;
use crate::recorder::assertions::{AssertionFailure, violation};

/// The loss rate, in parts per million, at or above which a network is considered unusable.
const UNUSABLE_LOSS: u32 = 250_000;

/// The constraints on the candidates for one failure.
pub(super) struct ShrinkConstraints {
    /// The original run, and the way in which an assertion failed in it. `None` for other failures.
    assertion: Option<(ShrinkCandidate, AssertionFailure)>,
    /// The faults that the scenario's author wrote, as opposed to generated ones.
    scripted_faults: Vec<ScriptedFault>,
    signature: Signature,
}

impl ShrinkConstraints {
    pub(super) fn new(plan: &Plan, signature: &Signature) -> Self {
        let failed = |kind: &AssertionFailure| {
            let mut assertions = plan.scenario.assertions.iter();
            assertions.any(|assertion| violation(*kind, assertion, "").signature == *signature)
        };
        let kind = [AssertionFailure::TooMany, AssertionFailure::TooFew].into_iter().find(failed);
        let assertion = kind.map(|kind| (ShrinkCandidate::from_plan(plan), kind));

        let scripted = Scenario { swarm: Vec::new(), draws: Vec::new(), ..plan.scenario.clone() };
        let scripted_faults = crate::build_plan(&scripted, plan.seed).faults;

        ShrinkConstraints { assertion, scripted_faults, signature: signature.to_owned() }
    }

    /// Removes the assertions and bounds that are unrelated to the failure, because a smaller run
    /// may violate them for no good reason.
    pub(super) fn remove_unrelated_assertions(&self, scenario: &mut Scenario) {
        let Some((_, kind)) = self.assertion else { return scenario.assertions.clear() };
        scenario.assertions.retain_mut(|assertion| {
            if kind == AssertionFailure::TooMany {
                assertion.at_least = 0;
            }
            let has_bound = assertion.at_least > 0 || assertion.at_most.is_some();
            has_bound && violation(kind, assertion, "").signature == self.signature
        });
    }

    /// Returns `true` if a failure of `candidate` would show the same bug as the original run.
    pub(super) fn allow(&self, candidate: &ShrinkCandidate) -> bool {
        let new = &candidate.scenario;
        let shapes = new.links.iter().flat_map(|link| link.shape.clients());
        let mut clients =
            new.faults.iter().flat_map(|fault| fault.fault.referenced_clients()).chain(shapes);
        if clients.any(|client| client > new.cluster.clients && workload_number(client).is_none()) {
            return false;
        }

        let Some((original, kind)) = &self.assertion else { return true };
        let old = &original.scenario;
        let has_same_environment = (new.node, new.net, new.disk, new.allow)
            == (old.node, old.net, old.disk, old.allow)
            && (&new.system_options, &new.links) == (&old.system_options, &old.links)
            && (&new.cluster, &new.workload) == (&old.cluster, &old.workload)
            && new.limits.duration == old.limits.duration;

        has_same_environment
            && match kind {
                AssertionFailure::TooMany => {
                    self.scripted_faults.iter().all(|fault| new.faults.contains(fault))
                }
                AssertionFailure::TooFew => {
                    candidate.seed == original.seed && new.faults == old.faults
                }
            }
    }

    /// Returns a note for the user if the failure limits what can be removed.
    pub(super) fn restriction_message(&self) -> Option<&'static str> {
        self.assertion.as_ref().map(|(_, kind)| match kind {
            AssertionFailure::TooMany => {
                "the assertion depends on the workload, scripted faults and settings, so they were kept"
            }
            AssertionFailure::TooFew => {
                "nothing was removed, because that could itself prevent the expected events"
            }
        })
    }
}

/// Returns `true` if the signature means that the system was too slow, as opposed to wrong.
pub(super) fn is_stall(signature: &Signature) -> bool {
    signature.category() == Some(CheckCategory::Liveness)
}

/// Returns `true` if the changes from `original` to `scenario` could make even a correct system fail
/// with `signature`, or keep it from passing.
///
/// A bound on the recovery time presupposes the original network, disks and timers.
pub(super) fn could_stall_correct_system(
    scenario: &Scenario,
    original: &Scenario,
    signature: &Signature,
) -> bool {
    let damage = scenario.net.loss + scenario.net.corrupt;
    if damage >= UNUSABLE_LOSS && damage > original.net.loss + original.net.corrupt {
        return true;
    }

    signature.check() == Some(CheckId::Recovery) && is_harsher(scenario, original)
}

/// Returns `true` if the network, disks or timers of `scenario` are worse than those of `original`.
/// The default latencies and election timeout never count as worse.
fn is_harsher(scenario: &Scenario, original: &Scenario) -> bool {
    let Scenario { net, node, .. } = scenario;
    let defaults = Scenario::default();

    let is_lossier = net.loss > original.net.loss
        || net.corrupt > original.net.corrupt
        || net.reorder > original.net.reorder;

    let is_slower = |delay: fn(&Scenario) -> Delay| {
        let tolerated = delay(original).longest().max(delay(&defaults).longest());
        delay(scenario).longest() > tolerated
    };

    let shortest_timeout = original.node.election_timeout().min(defaults.node.election_timeout());
    let has_worse_timers = node.election_timeout() < shortest_timeout
        || node.tick > original.node.tick
        || node.heartbeat_interval() > original.node.heartbeat_interval();

    is_lossier
        || is_slower(|scenario| scenario.net.delay)
        || is_slower(|scenario| scenario.disk.sync)
        || has_worse_timers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_network_discredits_every_failure() {
        let mut scenario = Scenario::default();
        scenario.net.loss = 200_000;
        scenario.net.corrupt = 100_000;
        assert!(could_stall_correct_system(
            &scenario,
            &Scenario::default(),
            &Signature::new("sut", "panic")
        ));
        assert!(!could_stall_correct_system(&scenario, &scenario, &Signature::new("sut", "panic")));
    }

    #[test]
    fn harsher_environment_discredits_only_slow_recoveries() {
        for (change, liveness, recovery) in [
            ("node.snapshot-every = 1", false, false),
            ("node.heartbeat-ticks = 10", false, true),
            ("node.tick = '1ms'", false, true),
            ("net.loss = 0.2", false, true),
            ("net.reorder = 0.2", false, true),
            ("disk.sync = { dist = 'fixed', value = '50ms' }", false, true),
        ] {
            let text = format!("about = 'x'\n{change}");
            let scenario = squall_scenario::parse_scenario("s.toml", &text, &[]).expect(change);
            let found = ["liveness/no-leader", "recovery/slow", "sut/panic"].map(|signature| {
                could_stall_correct_system(
                    &scenario,
                    &Scenario::default(),
                    &signature.parse().unwrap(),
                )
            });
            assert_eq!(found, [liveness, recovery, false], "{change}");
        }
    }
}
