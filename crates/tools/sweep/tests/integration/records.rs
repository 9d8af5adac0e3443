//! Tests that merging is independent of chunking and record order, and that invalid records are
//! rejected.
#![allow(clippy::disallowed_methods, reason = "the number of cases comes from the environment")]

use proptest::prelude::*;
use squall_scenario::{Expectation, Judge, KnownFailure, Scenario};
use squall_sweep::record::{RunTotals, SUCCESSFUL_WRITES_COUNTER, WRITES_COUNTER};
use squall_sweep::record_set::RecordError;
use squall_sweep::summary::KnownFailureCount;
use squall_sweep::text::render_summary;
use squall_sweep::{
    BinaryInfo, ChunkRecord, ChunkSpec, EarlyEnd, ManifestScenario, MergeScope, RecordSet, RunId,
    RunRecord, Seeds, Shard, SweepManifest, SweepSummary, VerifyPolicy,
};
use squall_trace::account::{Note, NoteKind, Observation, ObservationTotals, ScenarioTotals};
use squall_trace::{
    BuildInfo, Histogram, InconclusiveCause, Status, TestVerdict, Verdict, Violation,
};

fn planned(name: &str, expect: Expectation) -> ManifestScenario {
    let name = name.to_owned();
    let scenario = Scenario {
        name: name.clone(),
        description: "A test.".to_owned(),
        expect,
        ..Scenario::default()
    };
    ManifestScenario::new(&name, &scenario)
}

fn manifest(scenarios: &[&str], seeds: Seeds, chunk: u64) -> SweepManifest {
    let program = BinaryInfo {
        command: "squall".to_owned(),
        version: BuildInfo { squall: "1.2.3".to_owned(), ..BuildInfo::default() },
        build: "0123456789abcdef".to_owned(),
    };
    let scenarios = scenarios.iter().map(|name| planned(name, Expectation::default())).collect();
    SweepManifest::new(&program, scenarios, &[], seeds, Some(chunk), VerifyPolicy::Sample)
        .expect("the manifest is valid")
}

/// Returns the record of a run that has new violations with these signatures and times.
fn failure(violations: &[(&str, u64)]) -> RunRecord {
    let violations = violations.iter().map(|&(signature, at)| Violation {
        at,
        ..Violation::new(signature.parse::<squall_trace::Signature>().unwrap(), "failed")
    });
    RunRecord { hash: Some("0".repeat(16)), ..RunRecord::new(&Verdict::Fail(violations.collect())) }
}

/// Returns a note about an outage of this length.
fn outage(seconds: u64) -> Observation {
    Observation {
        topic: "outage".to_owned(),
        text: format!("an outage of {seconds} s"),
        duration: Some(seconds),
        ..Observation::default()
    }
}

/// Returns a fake run result. Like a real result, it depends only on the scenario and seed.
fn run(manifest: &SweepManifest, scenario: &str, seed: u64) -> RunTotals {
    let found = |signature| failure(&[(signature, 1 + seed % 7)]);
    let record = match seed % 11 {
        3 => Some(found("linearizable/stale-read")),
        7 if scenario == "b" => Some(found("sut/halted")),
        9 => Some(RunRecord::new(&Verdict::inconclusive(
            InconclusiveCause::NothingTested,
            "nothing to check",
        ))),
        _ => None,
    };
    let mut recoveries = Histogram::default();
    (0..seed % 3).for_each(|outage| recoveries.add((seed + outage) * 1_000_000));
    RunTotals {
        functions: [seed % 5].into(),
        totals: totals(seed),
        unreported: Vec::new(),
        seed,
        hash: Some(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
        repeated: manifest.verify.should_verify(seed),
        counters: vec![("elections", seed % 5), ("events", seed)],
        coverage: if seed.is_multiple_of(3) {
            vec![("two-leaders".to_owned(), seed + 1)]
        } else {
            Vec::new()
        },
        recoveries,
        longest_read_outage: Some(seed % 50),
        longest_write_outage: None,
        record,
    }
}

/// Returns the totals of a seed that has nothing but an `observation`.
fn observed(seed: u64, observation: Option<Observation>) -> ScenarioTotals {
    let entry = observation
        .map(|example| (example.topic.clone(), ObservationTotals { runs: 1, example, seed }));
    ScenarioTotals { observations: entry.into_iter().collect(), ..ScenarioTotals::default() }
}

/// Returns the facts about a seed that the account of its sweep rests on.
fn totals(seed: u64) -> ScenarioTotals {
    let mut totals = observed(seed, seed.is_multiple_of(4).then(|| outage(seed % 12)));

    let tested = &mut totals.tested;
    tested.checks = [("linearizable".into(), 1), ("lease".into(), u64::from(seed == 2))].into();
    tested.limits.extend(Note::list(
        NoteKind::Relaxed,
        "relaxed by",
        ["always", ["even", "odd"][seed as usize % 2]],
    ));
    if seed != 2 {
        tested.untested_checks.insert("lease".into(), [("nothing to check".into(), 1)].into());
    }
    if seed % 4 == 1 {
        tested.not_tested.insert("not supported".into(), [("transfer".into(), 1)].into());
    }
    totals
}

/// Builds a chunk's record by joining two partial records, the first of which has `cut` seeds. If
/// `cut` is 0, builds the record in one piece.
fn record_split(manifest: &SweepManifest, chunk: u64, cut: u64) -> ChunkRecord {
    let work = manifest.chunk_spec(chunk).expect("the chunk is in the manifest");
    let name = manifest.scenarios[work.scenario].name.clone();
    let ChunkSpec { from, to, .. } = work;
    let part = |from: u64, to: u64| {
        let mut record = ChunkRecord::new(&manifest.id, chunk, &name, manifest.seed_at(work, from));
        for index in from..to {
            record.push_run(run(manifest, &name, manifest.seed_at(work, index)));
        }
        record
    };
    if cut == 0 {
        return part(from, to);
    }
    let mut whole = part(from, to.min(from + cut));
    whole.append(part(to.min(from + cut), to));
    whole
}

fn record(manifest: &SweepManifest, chunk: u64) -> ChunkRecord {
    record_split(manifest, chunk, 0)
}

/// Parses serialized records and merges them into a summary.
fn summarize(manifest: &SweepManifest, texts: &[String]) -> SweepSummary {
    let mut set = RecordSet::new(manifest);
    for (number, text) in texts.iter().enumerate() {
        set.read_records(&format!("file {number}"), text.as_bytes())
            .expect("reading from memory cannot fail");
    }
    assert_eq!(set.rejected_records(), []);
    merge(&set, None, &|_| true)
}

/// Merges all records of `set`. With a `reason`, the sweep may have ended early.
fn merge(
    set: &RecordSet<'_>,
    reason: Option<&str>,
    has_trace: &dyn Fn(&RunId) -> bool,
) -> SweepSummary {
    let chunks = set.manifest().execution_order();
    let early_end =
        reason.map(|reason| EarlyEnd { reason: reason.to_owned(), counted_chunks: chunks.len() });
    let scope = MergeScope { chunks: &chunks, early_end, resume: "RESUME".to_owned() };
    squall_sweep::merge_records(set, &scope, has_trace)
}

#[test]
fn runs_that_miss_an_application_coverage_point_do_not_count_toward_it() {
    let mut record = ChunkRecord::new("manifest", 1, "a", 0);
    for (seed, hits) in [(0, 0), (1, 2), (2, 0), (3, 1)] {
        let coverage = vec![("app/common".to_owned(), hits), ("app/rare".to_owned(), 0)];
        record.push_run(RunTotals { coverage, seed, ..RunTotals::default() });
    }
    let totals = record.footer.coverage.values().map(|sum| (sum.seeds, sum.hits, sum.first));
    assert_eq!(totals.collect::<Vec<_>>(), [(2, 3, 1), (0, 0, 0)]);
}

/// Returns the multiplier for randomized tests, from `SQUALL_TEST_SCALE` (default 1).
fn scale() -> u32 {
    let text = std::env::var("SQUALL_TEST_SCALE");
    text.map_or(1, |text| text.parse().expect("SQUALL_TEST_SCALE must be a positive integer"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48 * scale()))]

    #[test]
    fn shards_partition_the_chunks(
        first in 0..1000_u64, count in 1..400_u64, chunk in 1..50_u64, shards in 1..20_u64,
        scenarios in 1..4_usize,
    ) {
        let seeds = Seeds::Range { first, end: first + count };
        let manifest = manifest(&["a", "b", "c"][..scenarios], seeds, chunk);
        let mut owned: Vec<u64> = Vec::new();
        for index in 0..shards {
            owned.extend(Shard::new(index, shards).expect("the shard is valid").chunks(&manifest));
        }
        owned.sort_unstable();
        prop_assert_eq!(&owned, &(0..manifest.chunk_count()).collect::<Vec<_>>());
        // The chunks cover each seed of each scenario exactly once.
        let mut runs: Vec<(usize, u64)> = Vec::new();
        for chunk in owned {
            let work = manifest.chunk_spec(chunk).expect("the chunk is in the manifest");
            runs.extend((work.from..work.to).map(|place| (work.scenario, manifest.seeds.seed_at(place))));
        }
        runs.sort_unstable();
        let name = manifest.scenarios[scenarios - 1].name.clone();
        let last = manifest.chunk_containing(&name, first + count - 1);
        prop_assert_eq!(last, manifest.chunk_count().checked_sub(1));
        let all = (0..scenarios).flat_map(|s| (first..first + count).map(move |seed| (s, seed)));
        prop_assert_eq!(runs, all.collect::<Vec<_>>());
    }

    #[test]
    fn sharded_summary_equals_unsharded_summary(
        count in 1..200_u64, chunk in 1..40_u64, shards in 1..7_u64, cut in 0..40_u64,
        twice in 0..50_u64, order in any::<u64>(),
    ) {
        let manifest = manifest(&["a", "b"], Seeds::Range { first: 5, end: 5 + count }, chunk);
        let one: String = manifest.execution_order().iter().map(|c| record(&manifest, *c).to_json_lines()).collect();
        let mut texts: Vec<String> = Vec::new();
        for index in 0..shards {
            let shard = Shard::new(index, shards).expect("the shard is valid");
            for chunk in shard.chunks(&manifest) {
                texts.push(record_split(&manifest, chunk, cut).to_json_lines());
                // Duplicate some chunks, as if a job that was still alive had been retried.
                if chunk % 50 == twice {
                    texts.push(record(&manifest, chunk).to_json_lines());
                }
            }
        }
        texts.sort_by_key(|text| squall_system::Digest::new().add_u64(order).add_bytes(text.as_bytes()).finish());
        prop_assert_eq!(summarize(&manifest, &[one]), summarize(&manifest, &texts));
    }

    /// Changing any single byte of a record causes it to be rejected.
    #[test]
    fn corrupt_record_is_rejected(at in any::<prop::sample::Index>(), to in any::<u8>()) {
        let manifest = manifest(&["b"], Seeds::Range { first: 0, end: 20 }, 20);
        let whole = record(&manifest, 0);
        let mut bytes = whole.to_json_lines().into_bytes();
        let at = at.index(bytes.len());
        prop_assume!(bytes[at] != to);
        bytes[at] = to;
        let mut set = RecordSet::new(&manifest);
        set.read_records("altered", bytes.as_slice()).expect("reading from memory cannot fail");
        prop_assert_eq!(set.get(0), None);
        prop_assert!(!set.rejected_records().is_empty());
    }

    /// Truncating a record at any point causes it to be rejected.
    #[test]
    fn truncated_record_is_rejected(at in any::<prop::sample::Index>()) {
        let manifest = manifest(&["b"], Seeds::Range { first: 0, end: 20 }, 20);
        let text = record(&manifest, 0).to_json_lines();
        let torn = &text[..at.index(text.len())];
        let mut set = RecordSet::new(&manifest);
        set.read_records("torn", torn.as_bytes()).expect("reading from memory cannot fail");
        prop_assert_eq!(set.get(0), None);
        prop_assert_eq!(set.rejected_records().len(), 1);
    }
}

#[test]
fn totals_are_independent_of_chunk_size() {
    let seeds = Seeds::Range { first: 0, end: 100 };
    let [small, large] = [7, 100].map(|chunk| {
        let manifest = manifest(&["a", "b"], seeds.clone(), chunk);
        let texts: Vec<String> = manifest
            .execution_order()
            .iter()
            .map(|c| record(&manifest, *c).to_json_lines())
            .collect();
        summarize(&manifest, &texts)
    });
    assert_eq!(small.digest, large.digest);
    assert_eq!(small.signatures, large.signatures);
    assert_eq!(small.scenarios, large.scenarios);
    assert_ne!(small.manifest, large.manifest);
}

#[test]
fn failures_are_grouped_by_signature() {
    let manifest = manifest(&["a", "b"], Seeds::Range { first: 0, end: 110 }, 10);
    let texts: Vec<String> =
        manifest.execution_order().iter().map(|c| record(&manifest, *c).to_json_lines()).collect();
    let summary = summarize(&manifest, &texts);
    assert_eq!(summary.verdict, TestVerdict::Fail);
    let counts = (summary.run, summary.pass, summary.fail, summary.inconclusive);
    assert_eq!(counts, (220, 220 - 30 - 20, 30, 20));
    let [stale, halted] = &summary.signatures[..] else { panic!("{:?}", summary.signatures) };
    assert_eq!((&*stale.sig, stale.seeds), ("linearizable/stale-read", 20));
    // Seed 14 is the lowest that both fails (14 % 11 == 3) and does so earliest (14 % 7 == 0).
    assert_eq!(stale.earliest.seed, 14);
    assert_eq!(stale.reproduce, "squall run a --seed 14");
    let examples: Vec<u64> = stale.examples.iter().map(|index| index.seed).collect();
    assert_eq!(examples, [3, 3, 14, 14]);
    assert_eq!((halted.seeds, halted.scenarios.len()), (10, 1));
    assert_eq!((summary.inconclusive_groups.len(), summary.inconclusive_groups[0].seeds), (1, 20));
    // Each seed has `seed % 3` recoveries, which adds up to 109, with durations of up to 109 ms.
    let recovery = summary.scenarios[0].recovery.as_ref().expect("the runs had recoveries");
    assert_eq!(recovery.count, 109);
    let availability = &summary.scenarios[0].availability;
    let longest = availability.longest_read_outage.map(|run| (run.t, run.seed));
    assert_eq!((longest, availability.longest_write_outage), (Some((49, 49)), None));
    let within = |reported: u64, millis: u64| {
        (millis..=millis + millis / 8).contains(&(reported / 1_000_000))
    };
    assert!(within(recovery.p50, 55) && within(recovery.p99, 108), "{recovery:?}");
    assert!(within(recovery.max, 109), "{recovery:?}");
    let seen = summary.scenarios[0].coverage["two-leaders"];
    assert_eq!((seen.seeds, seen.first), (37, 0));
    let text = render_summary(&summary, "", false);
    assert!(text.contains("\n    squall run b --seed 7\n"), "{text}");
}

#[test]
fn every_run_of_a_group_is_listed_under_its_message() {
    let messages = ["n1 lost entry 7", "the <disk> is full", "n1 lost entry 7", "n2 lost entry 9"];
    let new_rows = ["<dt>a seeds 0, 2<dd>n1 lost entry 7", "<dt>a seed 3<dd>n2 lost entry 9"];
    let known_rows = ["<dt>a seeds 0, 2, 3<dd>n1 lost entry 7"];
    for (status, count, rows) in [
        (Status::New, "3 different messages, or 2 apart from numbers", &new_rows[..]),
        (Status::Known("old".to_owned()), "2 different messages apart from numbers", &known_rows),
    ] {
        let manifest = manifest(&["a"], Seeds::Range { first: 0, end: 4 }, 4);
        let mut chunk = ChunkRecord::new(&manifest.id, 0, "a", 0);
        for (seed, message) in (0..).zip(messages) {
            let mut record = failure(&[("sut/halt", 1)]);
            record.violations[0].message = message.to_owned();
            record.violations[0].status = status.clone();
            chunk.push_run(RunTotals { seed, record: Some(record), ..RunTotals::default() });
        }

        let mut summary = summarize(&manifest, &[chunk.to_json_lines()]);
        summary.known_failures.extend(status.known_as().map(|name| KnownFailureCount {
            name: name.to_owned(),
            reason: "A test.".to_owned(),
            runs: 4,
            hides_other_bugs: false,
        }));
        let text = render_summary(&summary, "", false);
        assert!(text.contains(count), "{text}");

        let page = squall_sweep::render_html(&summary);
        let common = ["<b>3 runs</b> n1 lost entry 7", "<dt>a seed 1<dd>the &lt;disk&gt; is full"];
        for row in common.iter().chain(rows) {
            assert!(page.contains(row), "{row}: {page}");
        }
    }
}

/// Summarizes a sweep of one scenario that expects the signature `expected`.
fn summarize_expecting(expected: &str) -> SweepSummary {
    let whole = manifest(&["b"], Seeds::Range { first: 0, end: 22 }, 5);
    let signatures = vec![expected.parse().unwrap()];
    let scenario = planned("b", Expectation { must_fail: true, signatures, wording: None });
    let program = BinaryInfo {
        command: "squall".to_owned(),
        version: BuildInfo { squall: "1.2.3".to_owned(), ..BuildInfo::default() },
        build: "0123456789abcdef".to_owned(),
    };
    let manifest = SweepManifest::new(
        &program,
        vec![scenario],
        &[],
        whole.seeds.clone(),
        Some(5),
        VerifyPolicy::Sample,
    );
    let manifest = manifest.expect("the manifest is valid");

    let scenario = manifest.scenarios[0].parse().expect("the scenario is valid");
    let mut texts = Vec::new();
    for chunk in 0..manifest.chunk_count() {
        let mut record = record(&manifest, chunk);
        for violation in record.runs.iter_mut().flat_map(|run| &mut run.violations) {
            let signature = violation.sig.clone();
            violation.status = Judge::new(&scenario).status(&Violation::new(signature, ""));
        }
        texts.push(record.to_json_lines());
    }
    summarize(&manifest, &texts)
}

#[test]
fn expected_failures_are_counted_separately() {
    // Seeds 3 and 14 fail with a stale read, and seeds 7 and 18 with a halt.
    let one = summarize_expecting("linearizable/*");
    assert_eq!((one.fail, one.expected, one.verdict), (2, 2, TestVerdict::Fail));
    assert_eq!(one.failures().map(|s| &*s.sig).collect::<Vec<_>>(), ["sut/halted"]);
    let halts = summarize_expecting("sut/halted");
    assert_eq!((halts.fail, halts.expected), (2, 2));
    assert_eq!(halts.scenarios[0].missed, None);
}

#[test]
fn missing_expected_failure_is_reported() {
    let missed = summarize_expecting("liveness/no-leader");
    let message = missed.scenarios[0].missed.as_ref().expect("the failure is reported as missed");
    assert!(message.contains("is expected to fail with liveness/no-leader, but"), "{message}");
    assert_eq!(missed.verdict, TestVerdict::Fail);
    assert!(
        render_summary(&missed, "", false).contains("not found in b\n    b is expected to fail"),
        "{missed:?}"
    );
    assert!(squall_sweep::render_junit(&missed, &["sut"]).contains("expected/missed"));
}

#[test]
fn missing_chunks_are_listed_with_resume_command() {
    let manifest = manifest(&["a"], Seeds::Range { first: 0, end: 3 }, 1);
    let texts = [record(&manifest, 1).to_json_lines()];
    let summary = summarize(&manifest, &texts);
    assert_eq!(summary.verdict, TestVerdict::Incomplete);
    assert_eq!(summary.chunks.missing, [(0, 0), (2, 2)]);
    assert_eq!(summary.chunks.resume.as_deref(), Some("RESUME"));
    let text = render_summary(&summary, "", false);
    let expected =
        "2 of 3 chunks missing\n    unfinished chunks: 0 2; resume the sweep with:\n    RESUME";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn conflicting_records_are_nondeterminism_in_any_order() {
    let manifest = manifest(&["a"], Seeds::Range { first: 0, end: 2 }, 2);
    let mut other = ChunkRecord::new(&manifest.id, 0, "a", 0);
    for seed in 0..2 {
        let hash = Some(seed + 1);
        other.push_run(RunTotals { hash, ..run(&manifest, "a", seed) });
    }
    let one = record(&manifest, 0).to_json_lines();
    let other = other.to_json_lines();
    let there = summarize(&manifest, &[one.clone(), other.clone()]);
    let back = summarize(&manifest, &[other, one.clone(), one]);
    assert_eq!(there, back);
    assert_eq!(there.verdict, TestVerdict::Nondeterministic);
    assert_eq!(there.nondeterminism.len(), 1);
    assert!(there.nondeterminism[0].message.contains("2 conflicting records for chunk 0"));
}

#[test]
fn mismatched_records_are_rejected() {
    let seeds = || Seeds::Range { first: 0, end: 4 };
    let ours = manifest(&["a"], seeds(), 2);
    let theirs = manifest(&["b"], seeds(), 2);
    let mut set = RecordSet::new(&ours);
    set.read_records("theirs", record(&theirs, 0).to_json_lines().as_bytes())
        .expect("reading from memory cannot fail");
    assert_eq!(set.rejected_records()[0].reason, RecordError::OtherManifest(theirs.id.clone()));
    // This record has the right manifest ID, but more seeds than its chunk.
    let mut long = record(&ours, 0);
    long.push_run(run(&ours, "a", 2));
    set.read_records("long", long.to_json_lines().as_bytes())
        .expect("reading from memory cannot fail");
    assert!(
        matches!(&set.rejected_records()[1].reason, RecordError::Corrupt(how) if how.contains("2 seeds of scenario a"))
    );
    assert!(!set.contains(0));
}

#[test]
fn complete_record_replaces_a_partial_one_in_either_order() {
    let manifest = manifest(&["a"], Seeds::Range { first: 0, end: 4 }, 2);
    let complete = record(&manifest, 0);
    let mut partial = ChunkRecord::new(&manifest.id, 0, "a", 0);
    partial.push_run(run(&manifest, "a", 0));
    for records in [[&partial, &complete], [&complete, &partial]] {
        let mut set = RecordSet::new(&manifest);
        set.insert(records[0].clone());
        assert_eq!(set.is_complete(0), records[0] == &complete);
        set.insert(records[1].clone());
        assert!(set.is_complete(0));
        assert_eq!(set.get(0).map(|record| record.footer.run), Some(2));
        assert_eq!(set.conflicting_chunks().count(), 0);
    }
}

#[test]
fn interleaved_records_are_reassembled() {
    let manifest = manifest(&["b"], Seeds::Range { first: 0, end: 40 }, 20);
    let [one, two] = [0, 1].map(|chunk| record(&manifest, chunk).to_json_lines());
    let (mut left, mut right) = (one.lines(), two.lines());
    let mut mixed = String::from("starting up\n{\"type\":\"else\"}\n");
    loop {
        match (left.next(), right.next()) {
            (None, None) => break,
            (a, b) => a.into_iter().chain(b).for_each(|line| {
                mixed.push_str(line);
                mixed.push_str("\nnoise\n");
            }),
        }
    }
    let mut set = RecordSet::new(&manifest);
    set.read_records("stream", mixed.as_bytes()).expect("reading from memory cannot fail");
    assert_eq!(set.rejected_records(), []);
    assert!(set.contains(0) && set.contains(1));
}

#[test]
fn modified_or_invalid_manifest_is_rejected() {
    let manifest = manifest(&["a"], Seeds::List(vec![4, 9, 2]), 2);
    let text = manifest.to_json();
    assert_eq!(SweepManifest::from_json(&text), Ok(manifest.clone()));
    let changed = text.replace("[4,9,2]", "[4,9,3]");
    assert!(SweepManifest::from_json(&changed).is_err_and(|p| p.0.contains("has been modified")));
    assert!(SweepManifest::from_json("{}").is_err_and(|p| p.0.contains("invalid sweep manifest")));
    let backwards = Seeds::Range { first: 9, end: 3 };
    for (seeds, chunk, problem) in [
        (backwards, 2, "ends before it starts"),
        (Seeds::List(vec![1, 1]), 2, "twice"),
        (Seeds::Range { first: 0, end: 9 }, 0, "at least 1"),
        (Seeds::Range { first: 0, end: u64::MAX }, 1, "chunks"),
    ] {
        let program = BinaryInfo {
            command: "squall".to_owned(),
            version: BuildInfo::default(),
            build: String::new(),
        };
        let a = planned("a", Expectation::default());
        let made =
            SweepManifest::new(&program, vec![a], &[], seeds, Some(chunk), VerifyPolicy::All);
        assert!(made.as_ref().is_err_and(|found| found.0.contains(problem)), "{made:?}");
    }
}

#[test]
fn seeds_of_a_separate_program_are_saved_one_by_one() {
    let chunk_size = |program, end| {
        let model = manifest(&["a"], Seeds::Range { first: 0, end }, 1);
        let mut scenarios = model.scenarios;
        scenarios[0].program = program;
        let binary = BinaryInfo {
            command: model.program,
            version: BuildInfo::default(),
            build: model.build,
        };
        let manifest = SweepManifest::new(&binary, scenarios, &[], model.seeds, None, model.verify);
        manifest.expect("the manifest is valid").chunk
    };
    assert_eq!(chunk_size(None, 4000), 20);
    assert_eq!(chunk_size(Some([].into()), 4000), 1);
    assert_eq!(chunk_size(Some([].into()), 100_000), 10);
}

/// Summarizes a sweep with the given `known` failures and `runs`.
fn summarize_runs(known: &str, runs: Vec<RunRecord>) -> SweepSummary {
    let count = runs.len() as u64;
    let mut manifest = manifest(&["a"], Seeds::Range { first: 0, end: count }, count);
    let mut scenario = manifest.scenarios[0].parse().unwrap();
    scenario.add_known_failures(KnownFailure::parse_list("list", known.as_bytes()).unwrap());
    manifest.scenarios[0] = ManifestScenario::new("a", &scenario);

    let mut record = manifest.empty_record(0, 0);
    for (seed, run) in (0..).zip(runs) {
        record.push_run(RunTotals { seed, record: Some(run), ..RunTotals::default() });
    }
    summarize(&manifest, &[record.to_json_lines()])
}

#[test]
fn signatures_are_ordered_by_severity() {
    let signatures = [
        "sut/halt#torn",
        "liveness/no-leader",
        "liveness/no-leader",
        "sut/halt#bad-page",
        "linearizable/stale-read",
    ];
    let mut runs = signatures.map(|sig| failure(&[(sig, 1)]));
    for run in &mut runs[..2] {
        run.violations[0].circumstances = vec![squall_trace::Circumstance::FirstStart];
    }
    let summary = summarize_runs("", runs.into());

    let order: Vec<_> = summary.failures().map(|group| &*group.sig).collect();
    assert_eq!(order, [4, 3, 2, 0, 1].map(|seed| signatures[seed]));

    // Only the failures after a first start are labeled so, in their line and in any entry.
    let text = render_summary(&summary, "FAIL", true);
    assert!(text.contains("sut/halt#torn (first-start) in 1 run"), "{text}");
    assert_eq!(text.matches("circumstance = \"first-start\"").count(), 1, "{text}");
}

#[test]
fn signature_is_nested_only_if_another_came_earlier_in_all_its_runs() {
    let [stale, diverged] = ["linearizable/stale-read", "convergence/diverged"];
    let [halt, stall] = ["sut/halt", "liveness/no-leader"];
    let runs = vec![
        failure(&[(diverged, 5), (stale, 2), (stale, 9), (halt, 6), (stall, 7)]),
        failure(&[(stale, 2), (diverged, 3)]),
        failure(&[(halt, 8)]),
    ];
    let summary = summarize_runs("", runs);

    let groups = summary.failures().map(|group| (&*group.sig, group.seeds, group.after.as_deref()));
    let expected =
        [(stale, 2, None), (diverged, 2, Some(stale)), (stall, 1, Some(stale)), (halt, 2, None)];
    assert_eq!(groups.collect::<Vec<_>>(), expected);
    assert_eq!(summary.signatures[3].earliest.seed, 2, "the halt is alone in that run");

    let text = render_summary(&summary, "FAIL", false);
    assert!(text.contains("\n      convergence/diverged in 2 runs of a, only after"), "{text}");
    assert!(text.contains("\n  sut/halt in 2 runs of a\n"), "{text}");
}

#[test]
fn signature_is_never_nested_under_a_less_serious_one() {
    let [flag, lost] = ["convergence/diverged#jobs.resume", "durability/lost-write"];
    let summary = summarize_runs("", vec![failure(&[(flag, 2), (lost, 5)])]);

    let groups = summary.failures().map(|group| (&*group.sig, group.after.as_deref()));
    assert_eq!(groups.collect::<Vec<_>>(), [(lost, None), (flag, None)]);
}

#[test]
fn suggested_entries_avoid_the_names_that_are_taken() {
    let list = "[[failure]]\nname = 'lost'\nreason = 'Old.'\nsignatures = ['sut/hung']";
    let summary = summarize_runs(list, vec![failure(&[("sut/lost", 1), ("assertion/lost", 2)])]);

    let text = render_summary(&summary, "FAIL", true);
    assert!(text.contains(r#""lost-0-0""#) && text.contains(r#""lost-0-1""#), "{text}");
}

#[test]
fn function_is_reached_if_any_chunk_has_reached_it() {
    let mut manifest = manifest(&["a"], Seeds::Range { first: 1, end: 3 }, 1);
    let functions = [("wal.Open", 1), ("wal.Sync", 2), ("wal.Repair", 3)];
    manifest.scenarios[0].functions =
        functions.map(|(name, id)| ("wal".to_owned(), name.to_owned(), id)).into();

    let chunks = Shard::UNSHARDED.chunks(&manifest).into_iter();
    let texts: Vec<_> = chunks.map(|chunk| record(&manifest, chunk).to_json_lines()).collect();
    let text = squall_sweep::render_unreached_functions(&summarize(&manifest, &texts));
    assert!(text.ends_with("66% (2 of 3)  wal\n\nNever reached:\nwal.Repair\n"), "{text}");
}

#[test]
fn early_end_is_no_pass_until_every_scenario_has_a_run() {
    let manifest = manifest(&["a", "b"], Seeds::Range { first: 0, end: 2 }, 1);
    let mut set = RecordSet::new(&manifest);

    // Chunks 0 and 1 run `a`, and chunks 2 and 3 run `b`.
    for (chunk, not_run) in [(0, &["b"][..]), (1, &["b"]), (2, &[])] {
        set.insert(record(&manifest, chunk));
        let summary = merge(&set, Some("time is up"), &|_| true);
        assert_eq!(summary.not_run, not_run);

        let expected = if not_run.is_empty() { TestVerdict::Pass } else { TestVerdict::Incomplete };
        assert_eq!(summary.verdict, expected);

        let is_named = render_summary(&summary, "", false).contains("no finished run of b");
        let junit = squall_sweep::render_junit(&summary, &["linearizable"]);
        let has_passed = junit.contains(r#"classname="b"/>"#);
        assert_eq!((is_named, has_passed), (!not_run.is_empty(), not_run.is_empty()), "{junit}");
    }
}

#[test]
fn abandoned_seed_keeps_its_violations_until_it_runs_again() {
    let manifest = manifest(&["a"], Seeds::Range { first: 0, end: 2 }, 2);
    let unfinished = |record: RunRecord| {
        let mut next = manifest.empty_record(0, 1);
        next.push_unfinished(1, record);
        next
    };
    let mut partial = manifest.empty_record(0, 0);
    partial.push_run(run(&manifest, "a", 0));
    partial.continue_with(unfinished(failure(&[("sut/halt", 1)])));

    // A second attempt is abandoned before it has come that far.
    partial.continue_with(unfinished(RunRecord::new(&Verdict::Pass)));
    let mut set = RecordSet::new(&manifest);
    set.read_records("partial", partial.to_json_lines().as_bytes()).unwrap();
    let summary = merge(&set, Some("time is up"), &|_| true);
    assert_eq!((summary.verdict, summary.run, summary.fail), (TestVerdict::Fail, 1, 0));
    let text = render_summary(&summary, "", false);
    assert!(text.contains("sut/halt in 1 run") && text.contains("abandoned a seed 1"), "{text}");

    // The finished run takes its place.
    let mut rest = manifest.empty_record(0, 1);
    rest.push_run(run(&manifest, "a", 1));
    partial.continue_with(rest);
    assert_eq!(partial, record(&manifest, 0));
    set.insert(partial);
    assert!(set.is_complete(0) && set.conflicting_chunks().count() == 0);
}

#[test]
fn run_with_a_trace_is_the_example_unless_the_best_has_one_too() {
    let manifest = manifest(&["a"], Seeds::Range { first: 0, end: 22 }, 22);
    let mut set = RecordSet::new(&manifest);
    set.insert(record(&manifest, 0));

    // Seeds 3 and 14 fail, and the second does so earlier.
    for (traced, example) in [(&[][..], 14), (&[3], 3), (&[3, 14], 14)] {
        let summary = merge(&set, None, &|run| traced.contains(&run.seed));
        assert_eq!(summary.signatures[0].earliest.seed, example, "{traced:?}");
    }
}

/// Summarizes a sweep of passing runs, which have these counters.
fn summarize_counters(runs: &[&[(&'static str, u64)]]) -> SweepSummary {
    let count = runs.len() as u64;
    let manifest = manifest(&["a"], Seeds::Range { first: 0, end: count }, count);
    let mut chunk = manifest.empty_record(0, 0);
    for (seed, counters) in (0..).zip(runs) {
        chunk.push_run(RunTotals { seed, counters: counters.to_vec(), ..RunTotals::default() });
    }
    summarize(&manifest, &[chunk.to_json_lines()])
}

#[test]
fn sweep_needs_a_successful_write_unless_it_has_none() {
    let refused = [(WRITES_COUNTER, 5), (SUCCESSFUL_WRITES_COUNTER, 0)];
    let accepted = [(WRITES_COUNTER, 5), (SUCCESSFUL_WRITES_COUNTER, 1)];
    let read_only = [(WRITES_COUNTER, 0), (SUCCESSFUL_WRITES_COUNTER, 0)];

    assert_eq!(summarize_counters(&[&refused, &accepted]).verdict, TestVerdict::Pass);
    assert_eq!(summarize_counters(&[&read_only]).verdict, TestVerdict::Pass);

    let summary = summarize_counters(&[&refused, &read_only]);
    assert_eq!(summary.verdict, TestVerdict::Untested);
    assert!(render_summary(&summary, "", false).contains("no write succeeded"));
}

#[test]
fn unsuccessful_operations_get_a_note_only_if_most_runs_have_them() {
    let manifest = manifest(&["a"], Seeds::Range { first: 0, end: 3 }, 3);
    let note = Observation {
        topic: "mostly-unsuccessful".to_owned(),
        text: "only 1 of 9 reads succeeded".to_owned(),
        is_routine: true,
        ..Observation::default()
    };

    for (weak_runs, is_noted) in [(1, false), (2, true)] {
        let mut chunk = manifest.empty_record(0, 0);
        for seed in 0..3 {
            let totals = observed(seed, (seed < weak_runs).then(|| note.clone()));
            chunk.push_run(RunTotals { seed, totals, ..RunTotals::default() });
        }
        let text = render_summary(&summarize(&manifest, &[chunk.to_json_lines()]), "", false);
        assert_eq!(text.contains(&note.text), is_noted, "{text}");
    }
}

#[test]
fn summary_names_the_longest_outage_with_its_seed() {
    let manifest = manifest(&["a", "b"], Seeds::Range { first: 0, end: 3 }, 3);
    let mut texts = Vec::new();
    for (chunk, name, outages) in [(0, "a", [4, 0, 9]), (1, "b", [5, 20, 20])] {
        let mut record = ChunkRecord::new(&manifest.id, chunk, name, 0);
        for (seed, seconds) in (0..).zip(outages) {
            let totals = observed(seed, (seconds > 0).then(|| outage(seconds)));
            record.push_run(RunTotals { seed, totals, ..RunTotals::default() });
        }
        texts.push(record.to_json_lines());
    }

    let summary = summarize(&manifest, &texts);
    for report in [render_summary(&summary, "", false), squall_sweep::render_markdown(&summary)] {
        assert!(report.contains("20 s (b seed 1, the longest of 5 such runs)"), "{report}");
    }
}

#[test]
fn sweep_with_basic_tests_is_no_pass_unless_some_run_has_had_the_workload() {
    let verdict = |has_basic_test: bool, runs_without_workload: usize| {
        let mut manifest = manifest(&["a", "b"], Seeds::Range { first: 1, end: 2 }, 1);
        manifest.scenarios[0].basic = has_basic_test;

        let mut texts = Vec::new();
        for (chunk, name) in (0..).zip(["a", "b"]) {
            let mut run = RunTotals { seed: 1, ..RunTotals::default() };
            if texts.len() < runs_without_workload {
                let items = [("workload".to_owned(), 1)].into();
                run.totals.tested.not_tested.insert("it is off".to_owned(), items);
            }

            let mut record = ChunkRecord::new(&manifest.id, chunk, name, 1);
            record.push_run(run);
            texts.push(record.to_json_lines());
        }
        summarize(&manifest, &texts).verdict
    };

    assert_eq!(verdict(true, 2), TestVerdict::Untested);
    assert_eq!(verdict(true, 1), TestVerdict::Pass);
    assert_eq!(verdict(false, 2), TestVerdict::Pass);
}
