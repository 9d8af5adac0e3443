//! Tests for tracking exercised checks.

use squall_history::{OpId, Operation};
use squall_system::{Op, Output};

use super::*;

#[test]
fn every_kind_of_note_has_its_checks() {
    let fed: Vec<_> = fed_by_notes().collect();
    let kinds: Vec<_> = Kind::all().map(|(name, _)| name).collect();
    let notes = kinds.iter().filter(|name| name.starts_with("raft."));
    assert!(notes.eq(fed.iter().map(|(name, _)| name)), "{fed:?}");
    let of = |name| &fed.iter().find(|(known, _)| *known == name).expect("a note").1;
    assert_eq!(of("raft.vote"), &["term-monotonic", "vote-kept"]);
    assert!(of("raft.persisted").contains(&"commit-quorum"));
    assert!(of("raft.tail-cut").is_empty());
}

#[test]
fn a_check_says_what_it_needs() {
    let of_log_kept = "an entry that a node appends and a node that reports what is durable and a \
                       node that starts again";
    assert_eq!(needs("log-kept").as_deref(), Some(of_log_kept));
    assert_eq!(needs("taste"), None);
    let nothing = Exercised::default();
    assert!(nothing.is_vacuous());
    assert!(nothing.each().all(|(_, fed)| !fed));
}

fn event(kind: Kind) -> Event {
    Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind }
}

#[test]
fn a_check_is_fed_by_all_that_it_needs() {
    let mut seen = Exercised::default();
    let start = || event(Kind::Start { node: 3, incarnation: 0 });
    seen.observe(&start());
    let fed = |seen: Exercised| -> Vec<_> {
        seen.each().filter_map(|(check, fed)| fed.then_some(check)).collect()
    };
    assert_eq!(fed(seen), ["sut"]);
    assert!(seen.is_vacuous());
    seen.observe(&start());
    assert!(!seen.has_fed("log-kept"), "nothing was in the log");
    let note = |note| event(Kind::Note { node: 3, note });
    seen.observe(&note(Note::Role { role: Role::Leader, term: 1, leader: 3 }));
    assert!(seen.has_fed("election-safety") && seen.has_fed("term-monotonic"));
    assert!(!seen.has_fed("leader-completeness"), "nothing was committed");
    assert!(seen.is_vacuous(), "a leader alone promises nothing");
    seen.observe(&note(Note::Commit { index: 1 }));
    assert!(seen.has_fed("commit-monotonic") && !seen.has_fed("commit-quorum"));
    assert!(!seen.is_vacuous());
}

#[test]
fn what_did_not_happen_feeds_no_check() {
    let id = OpId { client: 1, number: 1 };
    let write = |outcome| Operation {
        id,
        op: Op::Delete { key: "k".into() },
        invoked_seq: 1,
        invoked_at: 1,
        returned_seq: 2,
        returned_at: 2,
        outcome,
    };
    let is_fed = |outcome| {
        let mut seen = Exercised::default();
        seen.close(&History { initial: None, operations: vec![write(outcome)] });
        seen.has_fed("linearizable")
    };
    assert!(
        !is_fed(Outcome::Failed("not-leader".into()))
            && !is_fed(Outcome::Unknown("timeout".into()))
    );
    assert!(is_fed(Outcome::Ok { output: Output::Done, path: ReadPath::Log, index: 1 }));
    let mut seen = Exercised::default();
    seen.saw(Write);
    seen.observe(&event(Kind::Attempt { id, to: 1, attempt: 1 }));
    assert!(!seen.has_fed("exactly-once"), "nothing was tried again");
    seen.observe(&event(Kind::Attempt { id, to: 1, attempt: 2 }));
    assert!(seen.has_fed("exactly-once"));
    seen.observe(&event(Kind::AdminFailed { id, error: "gave up".into() }));
    assert!(!seen.has_fed("admin-answers"));
    seen.observe(&event(Kind::AdminDone { id }));
    assert!(seen.has_fed("admin-answers"));
}
