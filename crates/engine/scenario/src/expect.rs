//! The `[expect]` section: the expected verdict and the bound on recovery time.

use std::fmt;

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_system::options::MILLISECOND;
use squall_trace::{CheckId, Signature, SignaturePattern, Violation, Wording};

use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{
    self, described, one_of, one_or_more, properties, reference, table as table_of, text,
};
use crate::syntax::source::Node;

/// The result that a scenario or a case expects. By default, every run must pass.
///
/// An expectation only names failures that *must* occur. A failure that *may* occur is a
/// [`KnownFailure`](crate::KnownFailure).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expectation {
    /// Whether each of the `signatures` must occur in some run.
    pub must_fail: bool,
    /// The failures that the test is about. If the test must pass, these are the failures that it had
    /// before its bug was fixed.
    pub signatures: Vec<SignaturePattern>,
    /// The wording that a failure must also have, if its message quotes the system under test.
    pub wording: Option<Wording>,
}

impl Expectation {
    /// Creates the expectation that the failure of `violation` occurs.
    #[must_use]
    pub fn failure(violation: &Violation) -> Self {
        let signatures = vec![violation.signature.clone().into()];
        Expectation { must_fail: true, signatures, wording: violation.wording() }
    }

    /// Returns `true` if a violation with this `signature` and `message` has the identity of a failure
    /// that the test is about, whether that must occur or has been fixed.
    #[must_use]
    pub fn is_about(&self, signature: &Signature, message: &str) -> bool {
        self.signatures.iter().any(|pattern| pattern.matches(signature))
            && self.has_wording_of(signature, message)
    }

    /// Returns `true` if a violation is no surprise in a test that must fail, because it
    /// may be a symptom of one of its failures.
    pub(crate) fn allows(&self, Violation { signature, message, .. }: &Violation) -> bool {
        self.signatures.iter().any(|pattern| may_show_as(pattern, signature))
            && self.has_wording_of(signature, message)
    }

    /// Returns `true` unless the test requires another wording than that of a violation.
    #[must_use]
    pub fn has_wording_of(&self, signature: &Signature, message: &str) -> bool {
        let Some(required) = &self.wording else { return true };
        signature.wording(message).is_none_or(|wording| wording == *required)
    }

    /// Returns `true` if `pattern` could match one of the failures that the test is about.
    #[must_use]
    pub fn overlaps(&self, pattern: &SignaturePattern) -> bool {
        self.signatures.iter().any(|bug| pattern.covers(bug) || bug.covers(pattern))
    }

    /// Returns the check that the first signature belongs to.
    #[must_use]
    pub fn check(&self) -> Option<CheckId> {
        self.signatures.first()?.checks().next()
    }

    /// Returns the verdict as it is written in a file: `pass` or `fail`.
    #[must_use]
    pub fn verdict(&self) -> &'static str {
        if self.must_fail { "fail" } else { "pass" }
    }
}

/// Returns `true` if a `failure` can have this `signature`.
///
/// A write that a key has lost shows as a stale read or as a lost update, depending only on the next
/// operation. A scenario that provokes one therefore needn't list them all. A table's rows have no such
/// operations, so a signature with a location only stands for itself.
#[doc(hidden)]
#[must_use]
pub fn may_show_as(failure: &SignaturePattern, signature: &Signature) -> bool {
    let is_about_keys =
        failure.location().is_none() && signature.kind() == signature.detailed_kind();
    failure.matches(signature) || is_about_keys && failure.same_failure().matches(signature)
}

/// Formats the expectation as `pass`, or as in `fail linearizable/stale-read`.
impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.verdict())?;
        if self.must_fail {
            for signature in &self.signatures {
                write!(f, " {signature}")?;
            }
        }
        Ok(())
    }
}

/// The upper bound on recovery times, in nanoseconds of virtual time.
///
/// A recovery starts when a quorum becomes available again, or when a healthy quorum stops
/// responding, as it does in a failover. It ends with the next client response that requires a
/// quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryBounds {
    /// The bound on every recovery time. A run that exceeds it fails.
    pub max: Option<Nanos>,
}

impl RecoveryBounds {
    /// The failure signature that is reported when a run exceeds the bound.
    pub const FAILURE_SIGNATURE: &'static str = "recovery/slow";
}

/// Parses the `[expect]` section.
pub(crate) fn expect(reader: &mut Reader, top: Table<'_>) -> (Expectation, RecoveryBounds) {
    let Some(node) = top.get("expect") else {
        return (Expectation::default(), RecoveryBounds::default());
    };
    let table = reader.table(node, "[expect]", &["verdict", "signatures", "wording", "recovery"]);
    let bounds = reader.optional(table, "recovery", recovery);

    // A section that only bounds the recovery time may omit the verdict.
    let verdict =
        |r: &mut Reader, n: &_| r.keyword(n, "verdict", &[("pass", false), ("fail", true)]);
    let fails = match bounds {
        None => reader.required(table, "verdict", verdict),
        Some(_) => reader.optional(table, "verdict", verdict).or(Some(false)),
    };
    let must_fail = fails == Some(true);

    let list = |r: &mut Reader, n: &_| r.nonempty_list(n, signature);
    let signatures = match must_fail {
        true => reader.required(table, "signatures", list),
        false => reader.optional(table, "signatures", list),
    };
    let signatures = signatures.unwrap_or_default();

    let wording = reader.optional(table, "wording", Reader::text);
    let wording = wording.as_deref().map(Wording::from_text);
    if let Some(span) = table.key_span("wording")
        && table.get("signatures").is_none()
    {
        reader.error("S014", "`wording` requires `signatures`", span, "it only narrows those");
    }
    (Expectation { must_fail, signatures, wording }, bounds.unwrap_or_default())
}

/// Parses `expect.recovery`.
fn recovery(reader: &mut Reader, node: &Node) -> Option<RecoveryBounds> {
    let table = reader.table(node, "`recovery`", &["max"]);
    let max = reader.required(table, "max", |r, n| r.duration_at_least(n, MILLISECOND));
    Some(RecoveryBounds { max })
}

/// Parses a signature pattern, such as `check/kind` or `check/*`.
pub(crate) fn signature(reader: &mut Reader, node: &Node) -> Option<SignaturePattern> {
    match SignaturePattern::try_from(reader.text(node)?) {
        Ok(pattern) => Some(pattern),
        Err(error) => {
            let label = "expected \"check/kind\" or \"check/*\"";
            reader.reject("S028", error.to_string(), node.span, label)
        }
    }
}

/// Serializes the `[expect]` section.
pub(crate) fn expect_document(expect: &Expectation, recovery: RecoveryBounds) -> Json {
    let mut document = json!({ "verdict": expect.verdict() });
    if !expect.signatures.is_empty() {
        document["signatures"] = json!(expect.signatures);
    }
    if let Some(wording) = &expect.wording {
        document["wording"] = wording.as_str().into();
    }

    if let Some(max) = recovery.max {
        document["recovery"]["max"] = format_duration(max).into();
    }
    document
}

/// Returns the JSON schema of the `[expect]` section.
pub(crate) fn expect_schema() -> Json {
    let recovery = properties! {
        /// Upper bound on every recovery time. A run that exceeds it fails.
        "max": reference("duration"),
    };
    let fields = properties! {
        /// `pass` if every seed must pass, or `fail` if the `signatures` must occur.
        "verdict": one_of(&["pass", "fail"]),
        /// A limit on the recovery time: how long a healthy quorum leaves clients waiting after a
        /// failover or after a lost quorum is restored.
        "recovery": table_of(&["max"], recovery),
        /// The failures that must occur, each as check/kind or check/*. With the verdict `pass`, the
        /// failures that occurred before the bug was fixed.
        "signatures": one_or_more(schema::signature()),
        /// The wording that a failure's message must also have, if it quotes the system. It has
        /// the form of the filter `wording:`.
        "wording": text(),
    };
    described(table_of(&[], fields), "The expected result. By default, every seed must pass.")
}
