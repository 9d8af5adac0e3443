//! The `[expect]` section: the expected verdict and the bounds on recovery time.

use std::fmt;

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_system::options::MILLISECOND;
use squall_trace::{CheckId, Signature, SignaturePattern};

use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{
    self, described, one_of, one_or_more, properties, reference, table as table_of,
};
use crate::syntax::source::{Node, Value};

/// The result that a scenario or a case expects. By default, every run must pass.
///
/// An expectation only names failures that *must* occur. A failure that *may* occur is a
/// [`KnownFailure`](crate::KnownFailure).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expectation {
    /// Whether each of the `signatures` must occur in some run.
    pub must_fail: bool,
    /// The failures that the test is about. Any signature of the
    /// [same failure](SignaturePattern::same_failure) counts. If the test must pass, these are the
    /// failures that it had before its bug was fixed.
    pub signatures: Vec<SignaturePattern>,
}

impl Expectation {
    /// Creates the expectation that one failure occurs.
    #[must_use]
    pub fn failure(signature: impl Into<SignaturePattern>) -> Self {
        Expectation { must_fail: true, signatures: vec![signature.into()] }
    }

    /// Returns `true` if `signature` is one of the failures that the test is about, whether that
    /// must occur or has been fixed.
    #[must_use]
    pub fn is_about(&self, signature: &Signature) -> bool {
        self.signatures.iter().any(|pattern| pattern.same_failure().matches(signature))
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

/// Upper bounds on the distribution of recovery times, in nanoseconds of virtual time.
///
/// A recovery starts when a quorum becomes available again, or when a healthy quorum stops
/// responding, as it does in a failover. It ends with the next client response that requires a
/// quorum. The maximum applies to each run, and the percentiles apply to a whole sweep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryBounds {
    /// The bound on the median recovery time.
    pub p50: Option<Nanos>,
    /// The bound on the 99th percentile of recovery times.
    pub p99: Option<Nanos>,
    /// The bound on every recovery time. A run that exceeds it fails.
    pub max: Option<Nanos>,
}

impl RecoveryBounds {
    /// The failure signature that is reported when a run or a sweep exceeds a bound.
    pub const FAILURE_SIGNATURE: &'static str = "recovery/slow";

    /// Returns the bounds that apply to a single run.
    #[must_use]
    pub fn for_single_run(self) -> Self {
        RecoveryBounds { max: self.max, ..RecoveryBounds::default() }
    }

    /// Iterates over the bounds that are set. Each item holds the bound's name, its quantile in
    /// thousandths (990 for `p99`) and its limit in nanoseconds.
    pub fn iter(self) -> impl Iterator<Item = (&'static str, u64, Nanos)> {
        let all = [("p50", 500, self.p50), ("p99", 990, self.p99), ("max", 1_000, self.max)];
        all.into_iter().filter_map(|(name, part, bound)| Some((name, part, bound?)))
    }
}

/// Parses the `[expect]` section.
pub(crate) fn expect(reader: &mut Reader, top: Table<'_>) -> (Expectation, RecoveryBounds) {
    let Some(node) = top.get("expect") else {
        return (Expectation::default(), RecoveryBounds::default());
    };
    let table = reader.table(node, "[expect]", &["verdict", "signatures", "recovery"]);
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
    (Expectation { must_fail, signatures }, bounds.unwrap_or_default())
}

/// Parses `expect.recovery`, which must set at least one bound.
fn recovery(reader: &mut Reader, node: &Node) -> Option<RecoveryBounds> {
    let keys = ["p50", "p99", "max"];
    let table = reader.table(node, "`recovery`", &keys);
    if keys.iter().all(|key| table.get(key).is_none()) && matches!(node.value, Value::Table(_)) {
        let message = "`recovery` sets no bounds";
        reader.error(
            "S024",
            message,
            node.span,
            "set at least one of the keys `p50`, `p99` and `max`",
        );
    }

    let mut bound = |key| reader.optional(table, key, |r, n| r.duration_at_least(n, MILLISECOND));
    Some(RecoveryBounds { p50: bound("p50"), p99: bound("p99"), max: bound("max") })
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

    for (name, _, bound) in recovery.iter() {
        document["recovery"][name] = format_duration(bound).into();
    }
    document
}

/// Returns the JSON schema of the `[expect]` section.
pub(crate) fn expect_schema() -> Json {
    let recovery = properties! {
        /// Upper bound on the median recovery time of a sweep.
        "p50": reference("duration"),
        /// Upper bound on the 99th percentile of a sweep's recovery times.
        "p99": reference("duration"),
        /// Upper bound on every recovery time. A run that exceeds it fails.
        "max": reference("duration"),
    };
    let fields = properties! {
        /// `pass` if every seed must pass, or `fail` if the `signatures` must occur.
        "verdict": one_of(&["pass", "fail"]),
        /// Limits on the recovery time: how long a healthy quorum leaves clients waiting after a
        /// failover or after a lost quorum is restored.
        "recovery": table_of(&[], recovery),
        /// The failures that must occur, each as check/kind or check/*. With the verdict `pass`, the
        /// failures that occurred before the bug was fixed.
        "signatures": one_or_more(schema::signature()),
    };
    described(table_of(&[], fields), "The expected result. By default, every seed must pass.")
}
