//! Tests that explanations terminate without panicking on corrupt and truncated traces.

use proptest::prelude::*;
use squall_history::OpId;
use squall_report::why::{ExplainTarget, explain_failure};
use squall_system::{
    DiskFault, EffectKind, HaltReason, MessageKind, Op, RaftEvent, ReadPath, Role,
};
use squall_trace::{CrashKind, Event, EventKind, NO_FAULT};

use crate::why::builder::{TraceBuilder, request};

/// Returns a trace that contains every kind of event used in explanations, followed by many
/// violations.
fn everything() -> Vec<Event> {
    let mut trace = TraceBuilder::cluster(3);
    let op = OpId { client: 1, number: 1 };
    trace.raft_event(1, RaftEvent::Vote { term: 1, candidate: 1 });
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 1);
    trace.append(1, 1);
    trace.deliver((1, 2), MessageKind::Append, 1, 0);
    trace.deliver((2, 1), MessageKind::AppendResponse, 1, 1);
    trace.raft_event(1, RaftEvent::Commit { index: 1 });
    trace.invoke(op, Op::Get { key: "x".into() }, 2);
    trace.raft_event(2, RaftEvent::Proposed { request: request(op, 1), forwarded: true });
    trace.deliver((1, 2), MessageKind::ReadIndexResponse, 1, 1);
    let path = ReadPath::FollowerReadIndex;
    trace.raft_event(2, RaftEvent::Read { request: request(op, 1), path, index: 0 });
    trace.respond(op, 2, path, 0);
    for act in [EffectKind::Append, EffectKind::Rename, EffectKind::Remove] {
        trace.disk(1, act, "snap/1.snap");
    }
    trace.failed(1, EffectKind::Sync, "wal/1.wal");
    trace.persisted(1, 1, 1);
    trace.raft_event(1, RaftEvent::SnapshotTaken { index: 1, term: Some(1), digest: Some(7) });
    trace.raft_event(2, RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: Some(8) });
    trace.disk_fault(1, DiskFault::BitRot);
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    let detail = "commit 9 is beyond the last index 1".into();
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail });
    let lost = trace.send((2, 3), MessageKind::Snapshot, 1, 1);
    trace.lose(lost, MessageKind::Snapshot);
    let all: Vec<u64> = (0..trace.events.len() as u64).collect();
    for check in CHECKS {
        let (check, kind) = check.split_once('/').expect("signatures contain a slash");
        trace.violation(check, kind, &all, &[op]);
        trace.violation(check, kind, &[], &[]);
    }
    trace.events
}

const CHECKS: [&str; 24] = [
    "vote-persistence/forgotten",
    "log-persistence/forgotten",
    "commit-quorum/not-durable",
    "election-safety/two-leaders-one-term",
    "leader-completeness/missing-committed",
    "config-safety/two-at-once",
    "config-safety/diverged",
    "admin-responses/not-applied",
    "log-matching/diverged",
    "sut/panic#x",
    "sut/halt#x",
    "durability/unreadable",
    "read-freshness/stale",
    "spec/read-unconfirmed",
    "lease/deposed",
    "linearizable/stale-read",
    "exactly-once/appended-twice",
    "liveness/no-leader",
    "liveness/no-commit",
    "liveness/no-answer",
    "liveness/no-exit",
    "liveness/backlog",
    "liveness/not-converged",
    "apply-order/gap",
];

/// Returns everything in `events` that can be explained, such as events, nodes, messages,
/// operations and violations.
fn targets(events: &[Event]) -> Vec<ExplainTarget> {
    let mut targets = vec![
        ExplainTarget::Violation(None),
        ExplainTarget::Entry(1, 1),
        ExplainTarget::Fault(NO_FAULT),
    ];
    for event in events {
        targets.push(ExplainTarget::Event(event.seq));
        let about = event.kind.subject();
        targets.extend(about.node.map(ExplainTarget::Node));
        targets.extend(about.message.map(ExplainTarget::Message));
        targets.extend(about.op.map(ExplainTarget::Operation));
        if let EventKind::Violation { found } = &event.kind {
            targets.push(ExplainTarget::Violation(Some(found.signature.clone().into())));
        }
    }
    targets.sort_by_cached_key(ToString::to_string);
    targets.dedup();
    targets
}

/// Explains and formats every target in `events`.
fn explain_all(events: &[Event]) {
    for target in targets(events) {
        if let Ok(why) = explain_failure(events, &target) {
            assert!(why.render(Some(3)).lines().count() < 120, "{target}");
            assert!(
                why.summary(80, 40).lines().count() < 70 && why.to_json().is_object(),
                "{target}"
            );
        }
    }
}

#[test]
fn every_target_can_be_explained() {
    let events = everything();
    for target in targets(&events) {
        let found = explain_failure(&events, &target);
        assert!(found.is_ok() || target == ExplainTarget::Fault(NO_FAULT), "{target}: {found:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    #[ignore = "slow"]
    fn nightly_explaining_corrupt_trace_terminates(
        damage in prop::collection::vec((any::<prop::sample::Index>(), 0..5_u8, any::<u64>()), 1..12),
    ) {
        let mut events = everything();
        for (place, what, number) in damage {
            if events.is_empty() {
                break;
            }
            let place = place.index(events.len());
            let other = usize::try_from(number % events.len() as u64).expect("small");
            match what {
                0 => events[place].cause = number,
                1 => events[place].cause = number % 60,
                2 => events[place].seq = number,
                3 => events[place].at = number,
                _ => events.swap(place, other),
            }
        }
        explain_all(&events);
    }

    #[test]
    fn explaining_truncated_trace_terminates(from in 0..60_usize, to in 0..120_usize) {
        let events = everything();
        let to = to.min(events.len());
        explain_all(&events[from.min(to)..to]);
    }
}
