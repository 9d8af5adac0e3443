//! Tests for coverage tracking. Each coverage point is tested with one run that reaches it and a
//! similar run that doesn't.

mod crashes;
mod elections;
mod faults;
mod log;
mod membership;
mod reads;
mod script;
mod snapshots;

use script::Script;
use squall_trace::{CoveragePoint, EventKind, FaultKind, Phase};

/// A coverage point, a script that reaches it exactly once, and a similar script that doesn't reach
/// it.
pub(crate) type Case = (CoveragePoint, fn(Script) -> Script, fn(Script) -> Script);

#[test]
fn every_coverage_point_is_distinguished_from_near_miss() {
    let tables = [
        elections::CASES,
        log::CASES,
        crashes::CASES,
        snapshots::CASES,
        reads::CASES,
        membership::CASES,
        faults::CASES,
    ];
    let mut shown = Vec::new();
    for (point, reaching, near_miss) in tables.concat() {
        let hits = |play: fn(Script) -> Script| {
            let reached = play(Script::new()).reached();
            reached.iter().find(|seen| seen.point == point).map_or(0, |seen| seen.hits)
        };
        assert_eq!(hits(reaching), 1, "{} should be reached once", point.name());
        assert_eq!(hits(near_miss), 0, "{} should not be reached by the near miss", point.name());
        shown.push(point);
    }
    shown.sort();
    assert_eq!(shown, CoveragePoint::ALL, "every coverage point needs exactly one test case");
}

#[test]
fn hits_record_active_faults() {
    let faults = |script: Script| script.reached()[0].faults.clone();
    let send = |script: Script| script.send_snapshot(1, 2);
    assert_eq!(faults(send(Script::new())), ["none"]);
    let cut = Script::new()
        .begin(FaultKind::Links)
        .begin(FaultKind::Partition)
        .begin(FaultKind::Partition);
    assert_eq!(faults(send(cut.end(FaultKind::Partition).end(FaultKind::Links))), ["partition"]);
    let twice = send(Script::new().begin(FaultKind::Links)).end(FaultKind::Links);
    assert_eq!(faults(send(twice)), ["links", "none"]);
    let healed =
        Script::new().begin(FaultKind::Disk).event(EventKind::Phase { name: Phase::Settle });
    assert_eq!(faults(send(healed)), ["none"]);
}

#[test]
fn crash_is_active_until_node_recovers() {
    let send = |script: Script| {
        let reached = script.send_snapshot(1, 2).reached();
        let sent = reached.iter().find(|seen| seen.point == CoveragePoint::SnapshotSent);
        sent.unwrap().faults.clone()
    };
    let down = Script::new().begin(FaultKind::Crash).crash(3);
    assert_eq!(send(down), ["crash"]);
    let armed = Script::new().begin(FaultKind::Crash);
    assert_eq!(send(armed), ["none"]);
    let up = Script::new().begin(FaultKind::Crash).crash(3).restart(3, 0, 0, 0);
    assert_eq!(send(up), ["none"]);
}
