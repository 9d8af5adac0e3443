//! Groups findings by signature or by reason.

use std::collections::BTreeMap;

use crate::plan::SweepPlan;
use crate::record::{FindingVerdict, SeedFinding};
use crate::summary::{BUCKET_MILLIS, EXAMPLES_MAX, FailureGroup, InconclusiveGroup, RunId};
use crate::text::reproduce;

const NANOS_PER_BUCKET: u64 = BUCKET_MILLIS * 1_000_000;

/// Groups failures by signature, with unexpected ones first and then by descending frequency. A
/// signature that only some scenarios expect forms two groups.
pub(super) fn group_failures(plan: &SweepPlan, findings: &[&SeedFinding]) -> Vec<FailureGroup> {
    let expectations = plan.expectations();
    let mut groups: BTreeMap<(bool, &str), Vec<&SeedFinding>> = BTreeMap::new();
    for finding in findings.iter().filter(|finding| finding.verdict == FindingVerdict::Fail) {
        let is_expected = expectations.is_expected(finding);
        groups.entry((is_expected, &finding.sig)).or_default().push(finding);
    }
    let mut signatures: Vec<FailureGroup> =
        groups.into_iter().map(|(key, group)| failure_group(plan, key, group)).collect();
    signatures.sort_by(|a, b| {
        let order = a.expected.cmp(&b.expected).then_with(|| b.seeds.cmp(&a.seeds));
        order.then_with(|| a.sig.cmp(&b.sig))
    });
    signatures
}

fn failure_group(
    plan: &SweepPlan,
    (is_expected, sig): (bool, &str),
    mut group: Vec<&SeedFinding>,
) -> FailureGroup {
    group.sort_by_key(|finding| run_id(finding));
    let mut scenarios: BTreeMap<String, u64> = BTreeMap::new();
    let mut times: BTreeMap<u64, u64> = BTreeMap::new();
    for finding in &group {
        *scenarios.entry(finding.scenario.clone()).or_default() += 1;
        if let Some(t) = finding.t {
            *times.entry(t / NANOS_PER_BUCKET * BUCKET_MILLIS).or_default() += 1;
        }
    }
    let timed = group.iter().filter_map(|finding| Some((finding.t?, finding)));
    let best = timed.min_by_key(|(t, finding)| (*t, run_id(finding))).map(|(_, finding)| *finding);
    let best = best.unwrap_or(group[0]);
    FailureGroup {
        sig: sig.to_owned(),
        seeds: group.len() as u64,
        expected: is_expected,
        scenarios,
        first: run_id(group[0]),
        best: run_id(best),
        t: best.t,
        examples: group.iter().take(EXAMPLES_MAX).map(|finding| run_id(finding)).collect(),
        message: best.message.clone(),
        story: best.story.clone(),
        times,
        reproduce: reproduce(plan, &best.scenario, best.seed),
    }
}

/// Groups inconclusive runs by reason, most frequent first.
pub(super) fn group_inconclusive(
    plan: &SweepPlan,
    findings: &[&SeedFinding],
) -> Vec<InconclusiveGroup> {
    let mut groups: BTreeMap<&str, Vec<&SeedFinding>> = BTreeMap::new();
    for finding in findings.iter().filter(|finding| finding.verdict == FindingVerdict::Unknown) {
        groups.entry(&finding.message).or_default().push(finding);
    }
    let mut unknowns: Vec<InconclusiveGroup> = groups
        .into_iter()
        .map(|(reason, mut group)| {
            group.sort_by_key(|finding| run_id(finding));
            InconclusiveGroup {
                reason: reason.to_owned(),
                seeds: group.len() as u64,
                examples: group.iter().take(EXAMPLES_MAX).map(|finding| run_id(finding)).collect(),
                reproduce: reproduce(plan, &group[0].scenario, group[0].seed),
            }
        })
        .collect();
    unknowns.sort_by(|a, b| b.seeds.cmp(&a.seeds).then_with(|| a.reason.cmp(&b.reason)));
    unknowns
}

fn run_id(finding: &SeedFinding) -> RunId {
    RunId { seed: finding.seed, scenario: finding.scenario.clone() }
}
