//! Groups findings by signature or by reason.

use std::collections::BTreeMap;

use crate::plan::SweepPlan;
use crate::record::{Finding, FindingVerdict};
use crate::summary::{BAR_MILLIS, EXAMPLES_MAX, RunId, Signature, Unknown};
use crate::text::reproduce;

const NANOS_PER_BAR: u64 = BAR_MILLIS * 1_000_000;

/// Groups failures by signature, with unexpected ones first and then by descending frequency. A
/// signature that only some scenarios expect forms two groups.
pub(super) fn signatures(plan: &SweepPlan, findings: &[&Finding]) -> Vec<Signature> {
    let expectations = plan.expectations();
    let mut groups: BTreeMap<(bool, &str), Vec<&Finding>> = BTreeMap::new();
    for finding in findings.iter().filter(|finding| finding.verdict == FindingVerdict::Fail) {
        let is_expected = expectations.allow(finding);
        groups.entry((is_expected, &finding.sig)).or_default().push(finding);
    }
    let mut signatures: Vec<Signature> =
        groups.into_iter().map(|(key, group)| signature(plan, key, group)).collect();
    signatures.sort_by(|a, b| {
        let order = a.expected.cmp(&b.expected).then_with(|| b.seeds.cmp(&a.seeds));
        order.then_with(|| a.sig.cmp(&b.sig))
    });
    signatures
}

fn signature(
    plan: &SweepPlan,
    (is_expected, sig): (bool, &str),
    mut group: Vec<&Finding>,
) -> Signature {
    group.sort_by_key(|finding| place(finding));
    let mut scenarios: BTreeMap<String, u64> = BTreeMap::new();
    let mut times: BTreeMap<u64, u64> = BTreeMap::new();
    for finding in &group {
        *scenarios.entry(finding.scenario.clone()).or_default() += 1;
        if let Some(t) = finding.t {
            *times.entry(t / NANOS_PER_BAR * BAR_MILLIS).or_default() += 1;
        }
    }
    let timed = group.iter().filter_map(|finding| Some((finding.t?, finding)));
    let best = timed.min_by_key(|(t, finding)| (*t, place(finding))).map(|(_, finding)| *finding);
    let best = best.unwrap_or(group[0]);
    Signature {
        sig: sig.to_owned(),
        seeds: group.len() as u64,
        expected: is_expected,
        scenarios,
        first: place(group[0]),
        best: place(best),
        t: best.t,
        examples: group.iter().take(EXAMPLES_MAX).map(|finding| place(finding)).collect(),
        message: best.message.clone(),
        story: best.story.clone(),
        times,
        reproduce: reproduce(plan, &best.scenario, best.seed),
    }
}

/// Groups inconclusive runs by reason, most frequent first.
pub(super) fn unknowns(plan: &SweepPlan, findings: &[&Finding]) -> Vec<Unknown> {
    let mut groups: BTreeMap<&str, Vec<&Finding>> = BTreeMap::new();
    for finding in findings.iter().filter(|finding| finding.verdict == FindingVerdict::Unknown) {
        groups.entry(&finding.message).or_default().push(finding);
    }
    let mut unknowns: Vec<Unknown> = groups
        .into_iter()
        .map(|(reason, mut group)| {
            group.sort_by_key(|finding| place(finding));
            Unknown {
                reason: reason.to_owned(),
                seeds: group.len() as u64,
                examples: group.iter().take(EXAMPLES_MAX).map(|finding| place(finding)).collect(),
                reproduce: reproduce(plan, &group[0].scenario, group[0].seed),
            }
        })
        .collect();
    unknowns.sort_by(|a, b| b.seeds.cmp(&a.seeds).then_with(|| a.reason.cmp(&b.reason)));
    unknowns
}

fn place(finding: &Finding) -> RunId {
    RunId { seed: finding.seed, scenario: finding.scenario.clone() }
}
