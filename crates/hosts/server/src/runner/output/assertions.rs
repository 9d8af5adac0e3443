//! The local output format of the Antithesis SDKs: one line of JSON for each result of an assertion.
//!
//! See <https://antithesis.com/docs/using_antithesis/sdk/fallback/assert/>.

use serde::Deserialize;
use squall_system::NodeId;
use squall_system::diagnostics::format_truncated;
use squall_trace::{AppliedExemption, EventKind, Exemption, Signature, abridge};

use super::log_lines::{non_ascii_words, words_of};
use crate::runner::deployment::Deployment;

/// The number of different states of coverage points that a run records.
const MAX_COVERAGE_STATES: usize = 1 << 14;

const MAX_NAME_BYTES: usize = 80;
const MAX_QUOTED_BYTES: usize = 600;
const MAX_MESSAGE_LETTERS: usize = 600;

#[derive(Deserialize)]
struct Line<T> {
    antithesis_assert: Option<T>,
}

#[derive(Deserialize)]
struct Assertion {
    assert_type: AssertionType,
    /// Whether the assertion was evaluated. Otherwise, the line only declares it.
    hit: bool,
    must_hit: bool,
    condition: bool,
    message: String,
}

/// The part of an assertion that holds the program's own data. It is read separately, because a
/// string in it that is not Unicode must not hide the result.
#[derive(Deserialize)]
struct Details {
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

/// Reports each failure, and the first occurrence of each state of a coverage point. Lines of other
/// kinds are ignored.
///
/// Programs mark their handling of disk errors as unreachable if they are normally tested without
/// any. Reaching such code is exempt if the program `reports_disk_error` at that moment.
///
/// # Errors
///
/// Fails if the line is not a JSON object, or has an invalid assertion.
pub(crate) fn report(
    deployment: &Deployment,
    node: NodeId,
    line: &str,
    reports_disk_error: bool,
) -> serde_json::Result<()> {
    if line.trim().is_empty() {
        return Ok(());
    }
    let Line { antithesis_assert } = serde_json::from_str(line)?;
    let Some(Assertion { assert_type, hit, must_hit, condition, message }) = antithesis_assert
    else {
        return Ok(());
    };
    let name = name_of(&message);

    let (is_coverage, is_notable) = match assert_type {
        AssertionType::Always => (false, hit && !condition),
        AssertionType::Sometimes => (true, hit && condition),
        AssertionType::Reachability if hit && !must_hit && reports_disk_error => {
            let detail = format!("n{node} reached `{name}` after a disk error");
            deployment.count_output(&detail);
            let applied = AppliedExemption::new(Exemption::DiskErrorAssertion, [node], detail);
            deployment.report(applied.excusing(&Signature::of_sut("assertion", &name)).into());
            return Ok(());
        }
        AssertionType::Reachability => (must_hit, hit),
    };
    if is_coverage {
        let mut states = deployment.coverage_points.borrow_mut();
        if states.len() < MAX_COVERAGE_STATES && states.insert((name.clone(), is_notable)) {
            deployment.report(EventKind::Sometimes {
                node,
                name: name.into(),
                reached: is_notable,
            });
        }
    } else if is_notable {
        let text = match details_of(line) {
            Some(details) => format!("{message} {details}"),
            None => message.clone(),
        };
        report_failure(deployment, node, &message, &text);
    }
    Ok(())
}

/// Returns the details of the assertion in `line`, if it has any that can be read.
fn details_of(line: &str) -> Option<serde_json::Value> {
    let Line { antithesis_assert } = serde_json::from_str(line).ok()?;
    let Details { details } = antithesis_assert?;
    if details.is_null() { None } else { Some(details) }
}

/// Explains why a run can't go on after a line for which [`report`] has failed.
pub(crate) fn describe_invalid_line(line: &str, error: &serde_json::Error) -> String {
    let line = format_truncated(line.trim_end(), MAX_QUOTED_BYTES);
    format!(
        "the program wrote an invalid line to $ANTITHESIS_SDK_LOCAL_OUTPUT ({error}): `{line}`; \
         write one JSON object per line, or a failed assertion could go unnoticed"
    )
}

/// Reports that the assertion with this `title` has failed on `node`.
pub(crate) fn report_failure(deployment: &Deployment, node: NodeId, title: &str, text: &str) {
    // If the name has lost letters of the title, the message must tell the failure from others.
    let name = name_of(title);
    let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).count();
    let message = match letters(&name) < letters(title) && !text.contains(title) {
        true => abridge(&format!("{title}: {text}"), MAX_MESSAGE_LETTERS),
        false => abridge(text, MAX_MESSAGE_LETTERS),
    };

    deployment.count_output(&message);
    deployment.report(EventKind::AssertionFailed {
        node,
        name: name.into(),
        message: message.into(),
    });
}

/// Converts a message to lowercase words with hyphens between them.
fn name_of(message: &str) -> String {
    let mut name = words_of(message);
    name.truncate(MAX_NAME_BYTES);
    if !name.is_empty() {
        return name;
    }
    non_ascii_words(message).unwrap_or_else(|| "unnamed".to_owned())
}
