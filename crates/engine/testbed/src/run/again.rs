use squall_system::System;
use squall_trace::{Event, RunHash, Verdict};

use super::simulate;
use crate::contract::EffectivePlan;
use crate::record::Prefix;
use crate::world::{RunReport, World};

/// Repeats a run without pruning. Events that the observer has already seen are only hashed, to
/// verify that both runs match.
pub(super) fn rerun_without_pruning<S: System>(
    scope: &EffectivePlan<'_>,
    config: &S::Config,
    (first, shown): (Verdict, Prefix),
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    let mut hash = RunHash::new();
    let mut rest = |event: &Event| match event.seq < shown.events {
        true => hash.update(event),
        false => observer(event),
    };
    let mut world = World::new(scope, &mut rest);
    world.disable_pruning();
    let (mut report, _) = simulate::<S>(world, config);
    // If the second run diverged, its passing says nothing about the first.
    if hash.value() != shown.hash && !matches!(report.verdict, Verdict::Fail(_)) {
        report.verdict = match first {
            Verdict::Unknown(reason) => Verdict::Unknown(format!(
                "{reason}, and repeating the run produced different events: the system is not \
                     deterministic"
            )),
            first => first,
        };
        assert_ne!(report.verdict, Verdict::Pass, "a passing run should not have been repeated");
    }
    report
}
