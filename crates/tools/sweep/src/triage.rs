//! Triage of failed runs: which runs share a failure, and how serious it is.

use std::collections::BTreeSet;

use squall_trace::{CheckCategory, Signature, SignaturePattern, Status};

use crate::format::COLUMNS;
use crate::record::SeedFinding;
use crate::summary::{FailureGroup, SweepSummary};

/// The widest line of an entry to paste, which leaves room for its indentation in a terminal.
const ENTRY_COLUMNS: usize = COLUMNS - 4;

/// The most characters in the suggested name of an entry.
const MAX_NAME_CHARS: usize = 44;

/// The property that the runs of one failure share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureId {
    /// The signatures of a new failure.
    New(SignaturePattern),
    /// The name of a known failure.
    Known(String),
    /// A signature that the scenario expects.
    Expected(Signature),
}

impl SeedFinding {
    /// Returns the failure of the run's first violation, or `None` if the run didn't fail.
    #[must_use]
    pub fn failure(&self) -> Option<FailureId> {
        let signature = self.sig.as_ref()?;
        Some(match &self.status {
            Status::New => FailureId::New(signature.same_failure()),
            Status::Known(name) => FailureId::Known(name.clone()),
            Status::Expected => FailureId::Expected(signature.clone()),
        })
    }

    /// Returns the run's failure, if that is new.
    #[must_use]
    pub fn new_failure(&self) -> Option<FailureId> {
        self.failure().filter(|_| self.status == Status::New)
    }
}

fn is_wrong_data(signature: &Signature) -> bool {
    signature.category().is_some_and(CheckCategory::is_wrong_data)
}

/// Returns a key that sorts the most serious failures first: wrong or lost data, then crashes and
/// stalls.
fn severity(signature: &Signature) -> impl Ord + use<> {
    (!is_wrong_data(signature), signature.category())
}

impl FailureGroup {
    /// Returns the [`severity`] of the group's most serious signature.
    pub(crate) fn severity(&self) -> impl Ord + use<> {
        self.signatures.keys().chain(&self.also).map(severity).min()
    }

    /// Returns the lines of an entry for the list of known failures that matches this group's runs.
    pub(crate) fn entry(&self, summary: &SweepSummary) -> Vec<String> {
        // A further violation that other runs have by itself is probably another bug.
        let further = self.also.iter().filter(|signature| {
            summary.failures().all(|group| !group.signatures.contains_key(signature))
        });
        let patterns: BTreeSet<&Signature> = self.signatures.keys().chain(further).collect();
        let covers_wrong_data = patterns.iter().copied().any(is_wrong_data);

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
        let kind = self.sig.detailed_kind();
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
