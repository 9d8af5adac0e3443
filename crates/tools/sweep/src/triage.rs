//! Triage of failed runs: whether a failure is new, which runs share it, and how serious it is.

use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::{Evidence, Expectations};
use squall_trace::{CheckCategory, Circumstance};

use crate::format::COLUMNS;
use crate::plan::{PlannedScenario, SweepPlan};
use crate::record::{ChunkRecord, FindingVerdict, SeedFinding};
use crate::summary::{FailureGroup, SweepSummary};

/// The widest line of an entry to paste, which leaves room for its indentation in a terminal.
const ENTRY_COLUMNS: usize = COLUMNS - 4;

/// The most characters in the suggested name of an entry.
const MAX_NAME_CHARS: usize = 44;

/// The failures that don't fail a sweep: those that its scenarios expect, and the known ones.
#[derive(Clone, Debug)]
pub struct ExpectedFailures {
    /// The expectations of each scenario, by name.
    scenarios: BTreeMap<String, Expectations>,
}

impl ExpectedFailures {
    /// Returns the expected failures of a sweep.
    ///
    /// # Panics
    ///
    /// Panics if one of the plan's scenarios is invalid.
    #[must_use]
    pub fn of(plan: &SweepPlan) -> Self {
        let read = |planned: &PlannedScenario| (planned.name.clone(), planned.expectations());
        ExpectedFailures { scenarios: plan.scenarios.iter().map(read).collect() }
    }

    /// Returns `true` if the run failed, and each of its violations is allowed by its scenario or is
    /// a known failure.
    #[must_use]
    pub fn is_expected(&self, finding: &SeedFinding) -> bool {
        finding.verdict == FindingVerdict::Fail && self.new_signatures(finding).is_empty()
    }

    /// Returns the signatures of a run's violations that are neither allowed nor known.
    pub(crate) fn new_signatures(&self, finding: &SeedFinding) -> Vec<String> {
        let mut evidence = Evidence::default();
        for signature in finding.signatures().filter(|own| !finding.known.contains_key(*own)) {
            evidence.add_violation(signature);
        }

        let none = Expectations::default();
        let expectations = self.scenarios.get(&finding.scenario).unwrap_or(&none);
        expectations.judge(&evidence).unexpected
    }

    /// Names a failure after its first unexpected violation, so that a known violation earlier in
    /// the run doesn't hide it.
    #[must_use]
    pub fn lead_with_unexpected(&self, mut finding: SeedFinding) -> SeedFinding {
        let Some(new) = self.new_signatures(&finding).into_iter().next() else { return finding };
        if new == finding.sig {
            return finding;
        }

        // The message and the explanation describe the known violation.
        finding.message = format!(
            "this violation follows a known one, {}; to explain it, pass `--why {new}` to `inspect`",
            finding.sig
        );
        finding.explanation.clear();

        finding.also.retain(|other| *other != new);
        finding.also.push(std::mem::replace(&mut finding.sig, new));
        finding
    }

    /// Returns the failures in `record` that are not expected.
    pub fn unexpected_findings(&self, record: &ChunkRecord) -> impl Iterator<Item = SeedFinding> {
        let failed = record.findings.iter().filter(|found| found.verdict == FindingVerdict::Fail);
        let unexpected = failed.filter(|found| !self.is_expected(found));
        unexpected.map(|found| self.lead_with_unexpected(found.clone()))
    }
}

/// Returns the signature patterns of the failure that `signature` belongs to. Runs with the same
/// patterns count as one failure.
///
/// Usually, the only pattern is the signature itself. But a lost write shows as any anomaly of
/// linearizability or durability, depending on the operation that follows it. Only their
/// circumstances tell such anomalies apart.
#[must_use]
pub fn failure_patterns(signature: &str) -> Vec<String> {
    if CheckCategory::of_signature(signature) != Some(CheckCategory::DataSafety) {
        return vec![signature.to_owned()];
    }

    let circumstances = Circumstance::of_signature(signature).into_iter().map(Circumstance::name);
    let suffix = circumstances.collect::<Vec<_>>().join("+");
    vec![format!("linearizable/*{suffix}"), format!("durability/*{suffix}")]
}

impl FailureGroup {
    /// Returns a key that sorts the most serious failures first: wrong or lost data, then crashes and
    /// stalls, and last the failures after an interrupted first start or file damage.
    pub(crate) fn severity(&self) -> impl Ord + use<> {
        let of_signature = |signature: &String| {
            let circumstances = Circumstance::of_signature(signature);
            let is_minor = circumstances.contains(&Circumstance::FirstStart)
                || circumstances.contains(&Circumstance::Damage);
            (is_minor, CheckCategory::of_signature(signature))
        };
        self.signatures.keys().chain(&self.also).map(of_signature).min()
    }

    /// Returns the lines of an entry for the list of known failures that matches this group's runs.
    pub(crate) fn entry(&self, summary: &SweepSummary) -> Vec<String> {
        // A further violation that other runs have by itself is probably another bug.
        let others: BTreeSet<String> =
            summary.failures().flat_map(|group| failure_patterns(&group.sig)).collect();
        let further = self.also.iter().flat_map(|signature| failure_patterns(signature));
        let further: BTreeSet<String> = further.filter(|own| !others.contains(own)).collect();

        let mut patterns = failure_patterns(&self.sig);
        patterns.extend(further);
        let covers_wrong_data = patterns.iter().any(|pattern| pattern.starts_with("durability/*"));

        let quoted: Vec<String> = patterns.iter().map(|pattern| quote(pattern)).collect();
        let mut signatures = vec![format!("signatures = [{}]", quoted.join(", "))];
        if signatures[0].len() > ENTRY_COLUMNS {
            signatures = vec!["signatures = [".to_owned()];
            signatures.extend(quoted.iter().map(|pattern| format!("  {pattern},")));
            signatures.push("]".to_owned());
        }

        let reason = format!("Found by seed {} of {}.", self.earliest.seed, self.earliest.scenario);
        let mut lines = vec![
            "[[failure]]".to_owned(),
            format!("name = {}", quote(&self.unused_name(summary))),
            format!("reason = {}", quote(&reason)),
        ];
        lines.extend(signatures);
        if covers_wrong_data {
            lines
                .push("# Add `events`, or this entry also hides other bugs that lose data.".into());
        }
        lines
    }

    /// Returns a name that differs from those of the known failures and of the earlier new ones.
    fn unused_name(&self, summary: &SweepSummary) -> String {
        let name = self.suggested_name();
        let mut earlier = summary.failures().take_while(|group| *group != self);
        let is_taken = summary.known.iter().any(|entry| entry.name == name)
            || earlier.any(|group| group.suggested_name() == name);
        if is_taken { format!("{name}-{}", self.earliest.seed) } else { name }
    }

    /// Returns the words of the signature after its check, joined by hyphens.
    fn suggested_name(&self) -> String {
        let (_, kind) = self.sig.split_once('/').unwrap_or(("", &self.sig));
        let words =
            kind.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let name = words.collect::<Vec<_>>().join("-");
        if name.len() <= MAX_NAME_CHARS {
            return name;
        }

        // Signatures that start alike often differ only at the end, as source locations do.
        let half = MAX_NAME_CHARS / 2;
        format!("{}..{}", &name[..half], &name[name.len() - half..])
    }
}

/// Formats `text` as a TOML string. JSON's escapes are valid there too.
fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
