//! The local output format of the Antithesis SDKs: one line of JSON for each result of an assertion.
//!
//! See <https://antithesis.com/docs/using_antithesis/sdk/fallback/assert/>.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde::Deserialize;
use squall_system::NodeId;
use squall_system::diagnostics::format_truncated;
use squall_trace::{AppliedExemption, EventKind, Exemption, Wording};

use super::log_lines::non_ascii_words;
use crate::runner::deployment::Deployment;

/// The number of different results that a run records.
const MAX_RESULTS: usize = 1 << 14;

const MAX_NAME_BYTES: usize = 80;
const MAX_DETAILS_BYTES: usize = 600;

#[derive(Deserialize)]
struct Line {
    antithesis_assert: Assertion,
}

#[derive(Deserialize)]
struct Assertion {
    assert_type: AssertionType,
    /// Whether the assertion was evaluated. Otherwise, the line only declares it.
    hit: bool,
    must_hit: bool,
    condition: bool,
    message: String,
    #[serde(default)]
    details: serde_json::Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum AssertionType {
    Always,
    Sometimes,
    /// `reachable` if the assertion must be hit, and `unreachable` otherwise.
    Reachability,
}

/// Reports the first occurrence of each violation and of each state of a coverage point. Lines of
/// other kinds are ignored.
///
/// Programs mark their handling of disk errors as unreachable if they are normally tested without
/// any. Reaching such code is exempt if the program `reports_disk_error` at that moment.
pub(crate) fn report(deployment: &Deployment, node: NodeId, line: &[u8], reports_disk_error: bool) {
    let Ok(Line { antithesis_assert: assertion }) = serde_json::from_slice(line) else { return };
    let Assertion { assert_type, hit, must_hit, condition, message, details } = assertion;
    let name = name_of(&message);

    let (is_coverage, is_notable) = match assert_type {
        AssertionType::Always => (false, hit && !condition),
        AssertionType::Sometimes => (true, hit && condition),
        AssertionType::Reachability if hit && !must_hit && reports_disk_error => {
            let detail = format!("n{node} reached `{name}` after a disk error");
            return deployment.exempt_once(AppliedExemption::new(
                Exemption::DiskErrorAssertion,
                [node],
                detail,
            ));
        }
        AssertionType::Reachability => (must_hit, hit),
    };
    if is_coverage {
        if is_first(&deployment.coverage_points, (name.clone(), is_notable)) {
            deployment.report(EventKind::Sometimes {
                node,
                name: name.into(),
                reached: is_notable,
            });
        }
    } else if is_notable {
        let text = if details.is_null() { &message } else { &format!("{message} {details}") };
        report_failure(deployment, node, &message, text);
    }
}

/// Reports that the assertion with this `title` has failed on `node`, unless it has failed before.
pub(crate) fn report_failure(deployment: &Deployment, node: NodeId, title: &str, text: &str) {
    let name = name_of(title);
    if is_first(&deployment.failed_assertions, (name.clone(), Wording::of(title))) {
        let message = format_truncated(text, MAX_DETAILS_BYTES).into();
        deployment.report(EventKind::AssertionFailed { node, name: name.into(), message });
    }
}

/// Adds a result to the `known` ones of its kind, and returns whether it is new. Failures have a set of their
/// own, so that no flood of coverage points can crowd them out.
fn is_first<T: Ord>(known: &RefCell<BTreeSet<T>>, result: T) -> bool {
    let mut known = known.borrow_mut();
    known.len() < MAX_RESULTS && known.insert(result)
}

/// Converts a message to lowercase words with hyphens between them.
fn name_of(message: &str) -> String {
    let words = message.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    name.truncate(MAX_NAME_BYTES);
    if !name.is_empty() {
        return name;
    }
    non_ascii_words(message).unwrap_or_else(|| "unnamed".to_owned())
}
