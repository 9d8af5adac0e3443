//! Checks that both suites pass correct storage implementations and detect each injected bug.

mod engines;
mod store;

use openraft::{EntryPayload, LogId};
use raft::eraftpb::Entry;
use raft::storage::MemStorage;
use raft::{Storage, StorageError};
use squall_kit::Recovered;
use squall_storage::{Counts, Effects, Error, Options, Violation};

use engines::Engine;
use store::{Store, Types};

/// A bug injected into the test storage.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    None,
    /// Writes that don't change the log are not synced.
    VoteNotSynced,
    /// Writes that change the log are not synced.
    LogNotSynced,
    /// Failed writes are reported as successful.
    ErrorIgnored,
    /// A purge removes the entries and updates the first index in two separate writes.
    PurgeInTwoSteps,
    /// The term of the last purged entry is not saved.
    BaseTermLost,
    /// Range reads ignore the upper bound.
    ReadsToTheEnd,
}

type Open = fn(&Effects<()>) -> Result<(Engine, Recovered), Error>;
type Suite = fn(Open, Flaw, Options, u64) -> Result<Counts, Violation>;

const SUITES: [Suite; 2] = [
    |open, flaw, options, seed| {
        squall_storage::raft::check(|disk| Ok(Store::new(open(disk)?, flaw)), options, seed)
    },
    |open, flaw, options, seed| {
        squall_storage::openraft::check(
            |disk| Ok(Store::new(open(disk)?, flaw)),
            entry,
            options,
            seed,
        )
    },
];

fn entry(log_id: LogId<u64>) -> openraft::Entry<Types> {
    let data = log_id.to_string().repeat(log_id.index as usize % 5 * 20);
    openraft::Entry { log_id, payload: EntryPayload::Normal(data.into()) }
}

/// Multiplies the number of seeds by `SQUALL_TEST_SCALE`, which defaults to 1.
#[expect(clippy::disallowed_methods, reason = "only selects how many seeds to run")]
fn scaled(seeds: u64) -> u64 {
    let scale = std::env::var("SQUALL_TEST_SCALE")
        .map_or(1, |scale| scale.parse().expect("SQUALL_TEST_SCALE is a positive integer"));
    seeds * scale
}

fn passes(open: Open, options: Options, seeds: u64) {
    for suite in SUITES {
        let run =
            |seed| suite(open, Flaw::None, options, seed).unwrap_or_else(|why| panic!("{why}"));
        let counts: Vec<Counts> = (0..seeds).map(run).collect();
        assert!(counts.iter().all(|counts| counts.power_cuts > 0));
        assert_eq!(counts.iter().any(|counts| counts.disk_errors > 0), options.disk.io_error > 0);
        assert_eq!(run(0), counts[0]);
    }
}

#[test]
fn the_journal_keeps_what_it_called_durable() {
    passes(Engine::journal, Options::power_cuts(), scaled(15));
    passes(Engine::journal, Options::failing_disk(), scaled(15));
}

#[test]
fn redb_keeps_what_it_called_durable() {
    passes(Engine::redb, Options::power_cuts(), scaled(1));
}

#[test]
fn each_suite_finds_each_flaw() {
    let (journal, redb): (Open, Open) = (Engine::journal, Engine::redb);
    for (flaw, open, options, words) in [
        (Flaw::VoteNotSynced, journal, Options::power_cuts(), ["the vote is"; 2]),
        (Flaw::LogNotSynced, journal, Options::power_cuts(), ["the log is"; 2]),
        (Flaw::LogNotSynced, redb, Options::power_cuts(), ["the log is"; 2]),
        (Flaw::ErrorIgnored, redb, Options::failing_disk(), ["the log is"; 2]),
        (Flaw::PurgeInTwoSteps, journal, Options::power_cuts(), ["is outside", "is missing"]),
        (Flaw::BaseTermLost, journal, Options::calm(), ["base_term: 0"; 2]),
        (
            Flaw::ReadsToTheEnd,
            journal,
            Options::calm(),
            ["did not return the saved", "the log reader returned"],
        ),
    ] {
        for (suite, words) in SUITES.into_iter().zip(words) {
            let mut found = (0..10).filter_map(|seed| suite(open, flaw, options, seed).err());
            assert!(found.any(|found| found.message.contains(words)), "{flaw:?}: {words}");
        }
    }
}

#[test]
fn the_suite_finds_the_defect_of_mem_storage() {
    for seed in 0..20 {
        let found = squall_storage::raft::check(|_| Ok(MemStorage::new()), Options::calm(), seed);
        let message = found.unwrap_err().message;
        assert!(message.starts_with("term(") && message.ends_with("log compacted"), "{message}");
    }
}

/// Reproduces the `MemStorage` bug without Squall. The trait documents that "the term of the entry
/// before `first_index` is retained for matching purpose". If this test fails, the bug was fixed
/// upstream.
#[test]
fn mem_storage_forgets_the_term_before_its_log() {
    let storage = MemStorage::new();
    let entries = [1, 2].map(|index| Entry { index, term: 1, ..Entry::default() });
    storage.wl().append(&entries).unwrap();
    storage.wl().compact(2).unwrap();
    assert_eq!(storage.first_index(), Ok(2));
    assert_eq!(storage.term(1), Err(StorageError::Compacted.into()));
}

#[test]
#[ignore = "takes a minute; prints the figures quoted in the book"]
fn redb_in_many_seeds() {
    let mut errors = Options::failing_disk();
    errors.disk.sync_drops = 0;
    let all = [
        ("power cuts", Options::power_cuts(), true),
        ("errors", errors, true),
        ("dropped data", Options::failing_disk(), false),
    ];
    for (name, options, must_pass) in all {
        for suite in SUITES {
            let runs = (0..50).map(|seed| suite(Engine::redb, Flaw::None, options, seed));
            let found: Vec<Violation> = runs.filter_map(Result::err).collect();
            println!("{name}: {} of 50 seeds fail", found.len());
            // `redb` assumes that a failed fsync leaves its data dirty.
            assert_eq!(found.is_empty(), must_pass, "{name}: {found:?}");
            for Violation { seed, message, steps } in found {
                println!("  {seed}: {message} after {:?}", &steps[steps.len().saturating_sub(4)..]);
            }
        }
    }
}
