use squall_system::System;
use squall_trace::{Event, RunHash, Verdict};

use super::play;
use crate::record::Prefix;
use crate::scope::Scope;
use crate::world::{Report, World};

/// Repeats a run without pruning. Events that the observer has already seen are only hashed, to
/// verify that both runs match.
pub(super) fn play_again<S: System>(
    scope: &Scope<'_>,
    config: &S::Config,
    (first, shown): (Verdict, Prefix),
    observer: &mut dyn FnMut(&Event),
) -> Report {
    let mut hash = RunHash::new();
    let mut rest = |event: &Event| match event.seq < shown.events {
        true => hash.event(event),
        false => observer(event),
    };
    let mut world = World::new(scope, &mut rest);
    world.keep_everything();
    let (mut report, _) = play::<S>(world, config);
    // If the second run diverged, its passing says nothing about the first.
    if hash.value() != shown.hash && !matches!(report.verdict, Verdict::Fail(_)) {
        report.verdict = match first {
            Verdict::Unknown(why) => Verdict::Unknown(format!(
                "{why}, and repeating the run produced different events: the system is not \
                     deterministic"
            )),
            first => first,
        };
        assert_ne!(report.verdict, Verdict::Pass, "a passing run should not have been repeated");
    }
    report
}
