//! End-to-end tests of the parsers and the checker against the definition of linearizability.
//!
//! The expected verdicts come from a reference implementation that shares no code with the crate.
//! [`object`] specifies registers, stores and locks,
//! [`order`] implements the definition, [`record`] generates histories, and [`dialects`] writes
//! them in each file format. The crate then parses and checks each file, and must reach the same
//! verdict.

mod dialects;
mod object;
mod order;
mod record;

use crate::scale;
use std::collections::BTreeMap;

use dialects::{Dialect, Keys};
use object::{Call, State};
use order::{Event, is_linearizable, is_linearizable_by_all_orders};
use record::{Params, Record, Rng, draw};
use squall_history::formats::{self, FormatHints, HistoryModel};
use squall_history::linearizability::{
    BriefVerdict, DetailedVerdict, SearchLimits, check_linearizable, linearizable,
};

/// The sampling interval for counterexamples: one is constructed for one in every `EXPLAINED`
/// histories.
const EXPLAINED: usize = 16;
const MAX_CONFIGURATIONS: u64 = 10_000_000;

/// The model, dialect and initial state of one test case.
struct TestCase {
    model: HistoryModel,
    dialect: Dialect,
    initial: State,
    /// The initial value to pass as a hint, for formats that can't express it.
    known: Option<String>,
    keys: usize,
}

/// Counts of the histories that were linearizable, that were not, and that had many identical
/// pending calls.
#[derive(Debug, Default)]
struct Tally {
    right: usize,
    wrong: usize,
    with_burst: usize,
}

fn value(rng: &mut Rng, model: HistoryModel) -> String {
    let values: &[&str] =
        if model == HistoryModel::Kv { &["x", "y", "xy"] } else { &["0", "1", "2", "3"] };
    rng.pick(values).to_owned()
}

fn call(rng: &mut Rng, model: HistoryModel, dialect: Dialect) -> Call {
    let (first, second) = (value(rng, model), value(rng, model));
    let absent = !matches!(dialect, Dialect::Log) && rng.once_in(4);
    let cas = Call::Cas((!absent).then_some(first.clone()), second);
    let from: &[Call] = match model {
        HistoryModel::Register => &[Call::Read, Call::Read, Call::Write(first)],
        HistoryModel::CasRegister => &[Call::Read, Call::Write(first), cas.clone(), cas],
        HistoryModel::Mutex => &[Call::Acquire, Call::Release],
        HistoryModel::Kv if dialect == Dialect::KvLines => {
            &[Call::Read, Call::Write(first.clone()), Call::Append(first)]
        }
        HistoryModel::Kv => {
            let append = Call::Append(first.clone());
            &[Call::Read, Call::Read, Call::Write(first), append, cas, Call::Delete]
        }
        HistoryModel::Object(_) => unreachable!("objects have their own tests"),
    };
    rng.pick(from)
}

/// Generates and serializes one history, and compares the checker's verdict with the reference.
fn compare(test_case: TestCase, seed: u64, tallies: &mut BTreeMap<&str, Tally>) {
    let mut rng = Rng::new(seed);
    let TestCase { model, dialect, keys, .. } = test_case;
    let wanted = Params {
        keys,
        initial: test_case.initial.clone(),
        calls: &|rng| call(rng, model, dialect),
        size: 5 + rng.below(12),
        reports_mismatch: dialect.reports_mismatch(),
    };
    let records = draw(&wanted, Rng::new(seed ^ 0xffff));
    let text = test_case.dialect.text(&records, &test_case.initial, &mut rng);
    let expected = by_definition(&test_case, &records);
    let known = FormatHints { initial: test_case.known.clone(), ..FormatHints::default() };
    let found = match formats::parse_history(text.as_bytes(), &known) {
        Ok(found) => found,
        Err(error) => panic!("{dialect:?}, seed {seed}: {error}\n{text}"),
    };
    let limits = SearchLimits::new(MAX_CONFIGURATIONS);
    let answer = match check_linearizable(&found.history, limits) {
        BriefVerdict::Yes => true,
        BriefVerdict::No(_) => false,
        BriefVerdict::Inconclusive(reason) => panic!("{dialect:?}, seed {seed}: {reason}\n{text}"),
    };
    let describe = |is_right| if is_right { "linearizable" } else { "not linearizable" };
    assert!(
        answer == expected,
        "{model:?}, {dialect:?}, seed {seed}: the checker says {}, the reference says \
             {}\n{text}",
        describe(answer),
        describe(expected)
    );
    if rng.once_in(EXPLAINED) {
        let explained = linearizable(&found.history, MAX_CONFIGURATIONS);
        assert_eq!(
            explained == DetailedVerdict::Yes,
            expected,
            "seed {seed}: {explained:?}\n{text}"
        );
    }
    let tally = tallies.entry(test_case.dialect.name()).or_default();
    *if expected { &mut tally.right } else { &mut tally.wrong } += 1;
    tally.with_burst += usize::from(has_burst(&records));
}

/// Returns the events on `key`, as the dialect interprets them.
fn events(test_case: &TestCase, records: &[Record], key: usize) -> Vec<Event> {
    let of_key = records.iter().filter(|record| record.key == key);
    of_key.filter_map(|record| test_case.dialect.event(record)).collect()
}

/// Checks each key separately, which suffices by Herlihy and Wing's Theorem 1.
fn by_definition(test_case: &TestCase, records: &[Record]) -> bool {
    (0..test_case.keys)
        .all(|key| is_linearizable(&test_case.initial, &events(test_case, records, key)))
}

/// Returns whether at least five identical updates have an unknown outcome.
fn has_burst(records: &[Record]) -> bool {
    let equal = |one: &Record| {
        let same = |other: &&Record| (&other.call, other.key) == (&one.call, one.key);
        let open = |other: &&Record| matches!(other.end, record::End::GaveUp | record::End::Open);
        records.iter().filter(same).filter(open).count()
    };
    records.iter().any(|record| record.call != Call::Read && equal(record) >= 5)
}

/// Checks `histories` random histories of `model` against the reference implementation. Asserts
/// that they cover `dialects` different file formats.
fn compare_all(
    model: HistoryModel,
    histories: usize,
    dialects: usize,
    draw_one: &dyn Fn(&mut Rng) -> TestCase,
) {
    let histories = histories * scale() as usize;
    let mut tallies: BTreeMap<&str, Tally> = BTreeMap::new();
    for number in 0..histories as u64 {
        let pos = HistoryModel::all()
            .position(|known| known == model)
            .expect("the model is built in") as u64;
        let seed = (pos + 1) << 32 | number;
        let test_case = draw_one(&mut Rng::new(seed ^ 0xaaaa));
        compare(test_case, seed, &mut tallies);
    }
    println!("{model:?}: {tallies:#?}");
    assert_eq!(tallies.len(), dialects);
    for tally in tallies.values() {
        // The comparison is only meaningful if both verdicts are common.
        let all = tally.right + tally.wrong;
        assert!(all > histories / dialects / 4, "{tallies:?}");
        assert!(tally.right > all / 4 && tally.wrong > all / 16, "{tallies:?}");
        assert!(tally.with_burst > all / 4, "{tallies:?}");
    }
}

fn lines(rng: &mut Rng) -> (Dialect, State) {
    let initial = if rng.once_in(2) { State::Nothing } else { State::Value("1".to_owned()) };
    let has_header = initial != State::Nothing || rng.once_in(2);
    (Dialect::Lines { has_header, is_timed: rng.once_in(2) }, initial)
}

fn edn(rng: &mut Rng, keys: Keys) -> Dialect {
    Dialect::Edn {
        keys,
        is_vector: rng.once_in(2),
        nil_is_absence: rng.once_in(2),
        is_timed: rng.once_in(2),
    }
}

/// Generates a register test case in a random file format. Formats that support keys may get two
/// registers.
fn registers(rng: &mut Rng, model: HistoryModel) -> TestCase {
    let test_case = |dialect, initial| TestCase { model, dialect, initial, known: None, keys: 1 };
    match rng.below(5) {
        0 => {
            let (dialect, initial) = lines(rng);
            TestCase { keys: 1 + rng.below(2), ..test_case(dialect, initial) }
        }
        1 => test_case(Dialect::Log, State::Nothing),
        2 => TestCase { keys: 1 + rng.below(2), ..test_case(Dialect::Json, State::Nothing) },
        3 => {
            // Knossos registers start at 0, which the file doesn't record.
            let known = rng.once_in(2).then(|| "0".to_owned());
            let initial = known.clone().map_or(State::Nothing, State::Value);
            TestCase { known, ..test_case(edn(rng, Keys::None), initial) }
        }
        _ => {
            let keys = rng.pick(&[Keys::Field, Keys::Pair]);
            TestCase { keys: 2, ..test_case(edn(rng, keys), State::Nothing) }
        }
    }
}

fn stores(rng: &mut Rng) -> TestCase {
    let keys = 1 + rng.below(2);
    let test_case = |dialect, initial| TestCase {
        model: HistoryModel::Kv,
        dialect,
        initial,
        known: None,
        keys,
    };
    match rng.below(4) {
        0 => {
            let (dialect, initial) = lines(rng);
            test_case(dialect, initial)
        }
        1 => test_case(Dialect::KvLines, State::Value(String::new())),
        2 => test_case(Dialect::Json, State::Nothing),
        _ => {
            let keys = rng.pick(&[Keys::Field, Keys::Pair]);
            test_case(edn(rng, keys), State::Nothing)
        }
    }
}

fn locks(rng: &mut Rng) -> TestCase {
    let model = HistoryModel::Mutex;
    let initial = State::Free;
    let keys = rng.pick(&[Keys::None, Keys::None, Keys::Field]);
    let count = if keys == Keys::None { 1 } else { 2 };
    TestCase { model, dialect: edn(rng, keys), initial, known: None, keys: count }
}

#[test]
fn register_matches_definition() {
    compare_all(HistoryModel::Register, 5_000, 6, &|rng| registers(rng, HistoryModel::Register));
}

#[test]
fn cas_register_matches_definition() {
    compare_all(HistoryModel::CasRegister, 6_000, 6, &|rng| {
        registers(rng, HistoryModel::CasRegister)
    });
}

#[test]
fn store_matches_definition() {
    compare_all(HistoryModel::Kv, 6_000, 5, &stores);
}

#[test]
fn lock_matches_definition() {
    compare_all(HistoryModel::Mutex, 4_000, 2, &locks);
}

/// Checks that the reference's own optimizations (memoization and symmetry breaking) don't change
/// its verdict.
#[test]
fn optimized_reference_matches_plain_reference() {
    let mut right = 0;
    let mut wrong = 0;
    for seed in 0..400 * scale() {
        let mut rng = Rng::new(seed ^ 0xaaaa);
        let test_case = if rng.once_in(2) {
            stores(&mut rng)
        } else {
            registers(&mut rng, HistoryModel::CasRegister)
        };
        let &TestCase { model, dialect, .. } = &test_case;
        let wanted = Params {
            keys: 1,
            initial: test_case.initial.clone(),
            calls: &|rng| call(rng, model, dialect),
            size: 3 + rng.below(4),
            reports_mismatch: dialect.reports_mismatch(),
        };
        let records = draw(&wanted, Rng::new(seed));
        let events = events(&test_case, &records, 0);
        if events.len() > 8 {
            continue;
        }
        let expected = is_linearizable_by_all_orders(&test_case.initial, &events);
        assert_eq!(
            is_linearizable(&test_case.initial, &events),
            expected,
            "seed {seed}: {events:?}"
        );
        *if expected { &mut right } else { &mut wrong } += 1;
    }
    assert!(right > 30 * scale() && wrong > 10 * scale(), "{right} {wrong}");
}
