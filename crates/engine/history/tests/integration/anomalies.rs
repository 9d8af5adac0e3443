//! Small examples of each anomaly, with the exact message that the checker must report.

use squall_history::{DetailedVerdict, History, OpId, Operation, Outcome, linearizable};
use squall_system::{Op, Output, ReadPath};

/// Builds a history from `(client, operation, invoked, returned)` rows. Times are in milliseconds,
/// and also serve as sequence numbers.
fn history(lines: &[(u64, &str, u64, u64)]) -> History {
    let mut operations: Vec<Operation> = Vec::new();
    for &(client, what, invoked, returned) in lines {
        let number = operations.iter().filter(|o| o.id.client == client).count() as u64 + 1;
        let (op, outcome) = parse(what);
        let unknown = matches!(outcome, Outcome::Unknown(_));
        operations.push(Operation {
            id: OpId { client, number },
            op,
            invoked_seq: invoked,
            invoked_at: invoked * 1_000_000,
            returned_seq: if unknown { u64::MAX } else { returned },
            returned_at: returned * 1_000_000,
            outcome,
        });
    }
    operations.sort_by_key(|operation| operation.invoked_seq);
    History { initial: None, operations }
}

/// Parses `put 7`, `get 7`, `append a` or `cas 1 2`. A trailing `?` marks an unknown outcome, `!` a
/// failure, and `-` a compare-and-swap that returned false.
fn parse(what: &str) -> (Op, Outcome) {
    let key = bytes::Bytes::from_static(b"x");
    let words: Vec<&str> = what.split(' ').collect();
    let value = |pos: usize| bytes::Bytes::copy_from_slice(words[pos].as_bytes());
    let (op, output) = match words[0] {
        "get" if words[1] == "nothing" => (Op::Get { key }, Output::Value(None)),
        "get" => (Op::Get { key }, Output::Value(Some(value(1)))),
        "put" => (Op::Put { key, value: value(1) }, Output::Done),
        "append" => (Op::Append { key, value: value(1) }, Output::Done),
        "cas" => {
            let op = Op::Cas { key, expect: Some(value(1)), value: value(2) };
            (op, Output::Swapped(true))
        }
        other => panic!("unknown operation {other}"),
    };
    let outcome = match *words.last().expect("the operation is not empty") {
        "?" => Outcome::Unknown("timeout".into()),
        "!" => Outcome::Failed("refused".into()),
        "-" => Outcome::Ok { output: Output::Swapped(false), path: ReadPath::Log, index: 0 },
        _ => Outcome::Ok { output, path: ReadPath::Log, index: 0 },
    };
    (op, outcome)
}

#[track_caller]
fn assert_violation(lines: &[(u64, &str, u64, u64)], kind: &str, operations: usize, message: &str) {
    match linearizable(&history(lines), 100_000) {
        DetailedVerdict::No(proof) => {
            assert_eq!(proof.claim.kind().name(), kind);
            assert_eq!(proof.message, message);
            assert_eq!(proof.cited.len(), operations);
            assert!(proof.events().is_sorted() && !proof.events().contains(&u64::MAX));
        }
        other => panic!("expected {kind}, got {other:?}"),
    }
}

#[track_caller]
fn assert_linearizable(lines: &[(u64, &str, u64, u64)]) {
    assert_eq!(linearizable(&history(lines), 100_000), DetailedVerdict::Yes);
}

#[test]
fn stale_read() {
    assert_violation(
        &[
            (1, "put 3", 100, 200),
            (2, "get 3", 300, 400),
            (3, "put 7", 1400, 1433),
            (2, "get 3", 1450, 1500),
            (1, "get 7", 1600, 1700),
            (1, "put 8", 1800, 1900),
        ],
        "stale-read",
        3,
        "op c2.2 read x and got \"3\" at 1.500s, but op c3.1 (put x=\"7\") had completed \
         at 1.433s",
    );
    assert_linearizable(&[
        (1, "put 3", 1, 2),
        (3, "put 7", 10, 30),
        (2, "get 3", 15, 25),
        (1, "get 7", 26, 40),
    ]);
}

#[test]
fn lost_update() {
    assert_violation(
        &[(1, "put 1", 10, 20), (2, "put 2", 30, 40), (3, "get 1", 50, 60), (3, "get 1", 70, 80)],
        "lost-update",
        3,
        "op c3.1 read x and got \"1\" at 0.060s, but op c2.1 (put x=\"2\") had completed \
         at 0.040s",
    );
}

#[test]
fn two_swaps_of_one_value() {
    assert_violation(
        &[(1, "put 1", 10, 20), (2, "cas 1 2", 30, 50), (3, "cas 1 3", 35, 55)],
        "lost-update",
        3,
        "op c3.1 (cas x \"1\"->\"3\") swapped at 0.055s, but so did op c2.1 (cas x \
         \"1\"->\"2\")",
    );
    assert_linearizable(&[
        (1, "put 1", 10, 20),
        (2, "cas 1 2", 30, 50),
        (1, "put 1 ?", 31, 40),
        (3, "cas 1 3", 35, 55),
    ]);
}

#[test]
fn value_never_written() {
    assert_violation(
        &[(1, "put 1", 10, 20), (2, "get 9", 30, 40)],
        "value-never-written",
        1,
        "op c2.1 read x and got \"9\" at 0.040s, which no client wrote to x",
    );
}

/// The message must say that the compare-and-swap's expected value was never written, rather than
/// its new value.
#[test]
fn swap_of_value_never_written() {
    assert_violation(
        &[(1, "put 1", 10, 20), (2, "cas 7 2", 30, 40)],
        "value-never-written",
        1,
        "op c2.1 (cas x \"7\"->\"2\") swapped at 0.040s, but no client wrote \"7\" to x",
    );
    let mut history = history(&[(1, "put 1", 10, 20), (2, "cas 7 2", 30, 40)]);
    history.initial = Some("7".into());
    let DetailedVerdict::No(proof) = linearizable(&history, 100_000) else {
        panic!("expected a violation")
    };
    // With 7 as the initial value, the anomaly is that it had been overwritten.
    assert_eq!(proof.claim.kind().name(), "stale-read");
}

#[test]
fn read_that_missed_an_append_is_blamed() {
    // The second reader may be the same client, and earlier history must not hide the writes.
    for (reader, earlier) in [(3, 0), (4, 0), (4, 8)] {
        let mut lines: Vec<_> = (0..earlier).map(|n| (9, "append z", 2 * n, 2 * n + 1)).collect();
        lines.extend([
            (1, "append b", 20, 70),
            (2, "put a", 30, 40),
            (2, "get a", 50, 60),
            (3, "get a", 80, 90),
            (reader, "get ab", 100, 110),
        ]);
        let witness = if reader == 3 { "c3.2" } else { "c4.1" };
        let message = format!(
            "op c3.1 read x and got \"a\" at 0.090s, missing op c1.1 (append \"b\" to x), which had \
             completed at 0.070s; the append was not overwritten, since op {witness} read x and got \
             \"ab\" at 0.110s"
        );
        assert_violation(&lines, "stale-read", 4, &message);
    }
}

#[test]
fn concurrent_write_that_precedes_the_response_in_the_log_is_displayed() {
    let lines = [
        (1, "put a", 10, 20),
        (2, "put b", 30, 60),
        (3, "get nothing", 40, 70),
        (4, "put c", 45, 50),
    ];
    let mut history = history(&lines);
    for (operation, at) in history.operations.iter_mut().zip([1, 2, 2, 3]) {
        if let Outcome::Ok { index, .. } = &mut operation.outcome {
            *index = at;
        }
    }
    let DetailedVerdict::No(proof) = linearizable(&history, 100_000) else {
        panic!("expected a violation")
    };
    assert!(proof.cited.starts_with(&history.operations[..3]), "{proof:?}");
}

#[test]
fn conflicting_reads_name_the_write_that_preceded_them() {
    assert_violation(
        &[(1, "put a", 10, 30), (2, "put b", 20, 40), (3, "get a", 50, 60), (4, "get b", 70, 80)],
        "stale-read",
        4,
        "op c4.1 read x and got \"b\" at 0.080s, but op c3.1 read x and got \"a\" at 0.060s, after op \
         c2.1 (put x=\"b\") had completed at 0.040s",
    );
}

#[test]
fn read_precedes_its_write() {
    assert_violation(
        &[(1, "put 1", 10, 20), (2, "get 12", 30, 40), (3, "append 2", 50, 60)],
        "value-never-written",
        2,
        "op c2.1 read x and got \"12\" at 0.040s, before op c3.1 (append \"2\" to x) was \
         invoked at 0.050s",
    );
}

/// `put 2` is repeated after the first `put 4`, so only the later read of 4 proves that the read of
/// 2 is stale.
#[test]
fn stale_read_cites_latest_witness() {
    assert_violation(
        &[
            (1, "put 2", 10, 20),
            (1, "put 4", 30, 40),
            (2, "put 4 ?", 45, 99),
            (1, "put 2", 50, 55),
            (3, "get 4", 60, 65),
            (4, "get 2", 70, 75),
        ],
        "stale-read",
        4,
        "op c4.1 read x and got \"2\" at 0.075s, but op c3.1 read x and got \"4\" at \
         0.065s, after op c1.3 (put x=\"2\") had completed at 0.055s",
    );
}

/// Both writes completed before either read started, so the reads must agree.
#[test]
fn concurrent_reads_after_all_writes_must_agree() {
    assert_violation(
        &[
            (1, "put 1", 10, 40),
            (2, "put 2", 20, 50),
            (3, "get 1", 60, 80),
            (4, "get 2", 70, 90),
            (5, "put 3", 100, 110),
            (5, "get 3", 120, 130),
        ],
        "stale-read",
        4,
        "op c4.1 read x and got \"2\" at 0.090s, but op c3.1 read x and got \"1\" at \
         0.080s, after op c1.1 (put x=\"1\") had completed at 0.040s and op c2.1 (put x=\"2\") had \
         completed at 0.050s",
    );
}

#[test]
fn spurious_cas_failure() {
    let lines = [(1, "put 1", 10, 20), (2, "cas 1 2 -", 30, 40)];
    let message = "op c2.1 (cas x \"1\"->\"2\") found a different value at 0.040s, but op c1.1 \
         (put x=\"1\") had completed at 0.020s";
    assert_violation(&lines, "stale-read", 2, message);
    let mut history = history(&lines[1..]);
    history.initial = Some("1".into());
    let DetailedVerdict::No(found) = linearizable(&history, 100_000) else {
        panic!("expected a violation")
    };
    let message = "op c2.1 (cas x \"1\"->\"2\") found a different value at 0.040s, but no client \
         had changed the key";
    assert_eq!(
        (found.claim.kind().name(), found.message.as_str()),
        ("value-never-written", message)
    );
}

#[test]
fn double_acquire_and_double_release() {
    let locks = |lines: &[(u64, &str, u64, u64)], message: &str| {
        let mut history = history(lines);
        history.initial = Some("free".into());
        let DetailedVerdict::No(found) = linearizable(&history, 100_000) else {
            panic!("{message}")
        };
        assert_eq!(found.message, message);
        (found.claim.kind().name().to_owned(), found.cited.len())
    };
    let mut lines = vec![
        (1, "cas free held", 10, 20),
        (1, "cas held free", 30, 40),
        (2, "cas free held", 50, 70),
        (3, "cas free held", 60, 90),
    ];
    let two =
        locks(&lines, "op c3.1 acquired the lock at 0.090s, but op c2.1 had held it since 0.070s");
    assert_eq!(two, ("two-holders".to_owned(), 4));
    lines.truncate(2);
    lines.push((2, "cas held free", 50, 60));
    let none = "op c2.1 released the lock at 0.060s, but op c1.2 had released it at 0.040s and \
         no client acquired it in between";
    assert_eq!(locks(&lines, none), ("not-held".to_owned(), 3));
    let first = "op c1.1 released the lock at 0.040s, but no client held it";
    assert_eq!(locks(&lines[1..2], first), ("not-held".to_owned(), 1));
}

#[test]
fn dirty_read() {
    assert_violation(
        &[(1, "put 9 !", 10, 20), (2, "get 9", 30, 40)],
        "dirty-read",
        2,
        "op c2.1 read x and got \"9\" at 0.040s, although op c1.1 (put x=\"9\") had \
         failed",
    );
}

#[test]
fn value_is_traced_to_a_swap_that_returned_false() {
    for read in ["get 8", "get 8a"] {
        let lines =
            [(1, "put 7", 1, 2), (2, "cas 6 8 -", 3, 4), (3, "append a", 5, 9), (1, read, 6, 7)];
        let DetailedVerdict::No(proof) = linearizable(&history(&lines), 100_000) else {
            panic!("expected a violation")
        };
        assert_eq!(proof.claim.kind().name(), "dirty-read");
        assert!(proof.message.contains("although op c2.1 (cas"), "{}", proof.message);
        assert!(proof.cited.iter().any(|operation| operation.id.client == 2));
    }
}

#[test]
fn value_came_back() {
    assert_violation(
        &[
            (1, "put 1", 10, 20),
            (2, "put 2 ?", 25, 90),
            (3, "get 1", 30, 40),
            (3, "get 2", 50, 60),
            (3, "get 1", 70, 80),
        ],
        "value-reappeared",
        4,
        "op c3.3 read x and got \"1\" at 0.080s again, after op c3.2 read x and got \
         \"2\" at 0.060s",
    );
}

#[test]
fn duplicate_application() {
    assert_violation(
        &[(1, "append a", 10, 20), (2, "append b", 30, 40), (3, "get aba", 50, 60)],
        "duplicate-application",
        3,
        "op c3.1 read x and got \"aba\" at 0.060s, in which op c1.1 (append \"a\" to x) \
         appears 2 times",
    );
    assert_linearizable(&[
        (1, "append a", 10, 20),
        (2, "append a ?", 30, 40),
        (3, "get aa", 50, 60),
    ]);
}

#[test]
fn exhausted_quota_is_inconclusive() {
    let lines = [
        (1, "put 1", 10, 20),
        (2, "put 2", 30, 40),
        (1, "put 2", 50, 60),
        (3, "get 2", 70, 80),
        (3, "get 1", 90, 100),
    ];
    assert!(matches!(linearizable(&history(&lines), 2), DetailedVerdict::Inconclusive(_)));
}

#[test]
fn window_isolates_double_acquire() {
    let mut lines = Vec::new();
    for turn in 0..100 {
        let start = turn * 100;
        let client = 1 + turn % 5;
        lines.push((
            client,
            if turn == 0 { "put free" } else { "cas free held" },
            start,
            start + 10,
        ));
        if turn > 0 {
            lines.push((client, "cas held free", start + 20, start + 30));
        }
    }
    lines.push((6, "cas free held", 10_000, 10_010));
    assert_linearizable(&lines);
    lines.push((7, "cas free held", 10_020, 10_030));
    let message = "op c7.1 (cas x \"free\"->\"held\") swapped at 10.030s, but so did op c6.1 (cas \
         x \"free\"->\"held\")";
    assert_violation(&lines, "lost-update", 3, message);
}
