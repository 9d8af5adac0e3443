//! The `[expect]` section: the expected verdict and the bounds on recovery time.

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_system::options::{MAX_INT_OPTION, MILLISECOND};
use squall_trace::SignaturePattern;

use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{
    self, described, int, one_of, one_or_more, properties, reference, table as table_of,
};
use crate::syntax::source::{Node, Value};

/// The default of `expect.within`, in seeds.
const DEFAULT_WITHIN: u64 = 50;

/// The result that a scenario expects when it is run with many seeds: either all of them pass, or
/// specific failures are found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SweepExpectation {
    /// Every seed must pass.
    #[default]
    Pass,
    /// The scenario must fail: each listed failure signature must occur in at least one of the
    /// first `within` seeds, and every violation must be listed.
    Fail {
        /// The expected signatures, each in the form `check/kind` or `check/*`.
        signatures: Vec<SignaturePattern>,
        /// Further signatures that may occur, but don't have to.
        also: Vec<SignaturePattern>,
        /// The number of seeds, starting from seed 0, within which all expected failures must
        /// occur.
        within: u64,
    },
}

impl SweepExpectation {
    /// Returns the patterns of all signatures that may occur.
    pub fn patterns(&self) -> impl Iterator<Item = &SignaturePattern> {
        let lists = match self {
            SweepExpectation::Pass => [&[][..], &[]],
            SweepExpectation::Fail { signatures, also, .. } => [&signatures[..], also],
        };
        lists.into_iter().flatten()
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
pub(crate) fn expect(reader: &mut Reader, top: Table<'_>) -> (SweepExpectation, RecoveryBounds) {
    let Some(node) = top.get("expect") else {
        return (SweepExpectation::Pass, RecoveryBounds::default());
    };
    let table =
        reader.table(node, "[expect]", &["verdict", "signatures", "also", "within", "recovery"]);
    let bounds = reader.optional(table, "recovery", recovery);

    // A section that only bounds the recovery time may omit the verdict.
    let verdict =
        |r: &mut Reader, n: &_| r.keyword(n, "verdict", &[("pass", false), ("fail", true)]);
    let fails = match bounds {
        None => reader.required(table, "verdict", verdict),
        Some(_) => reader.optional(table, "verdict", verdict).or(Some(false)),
    };
    let bounds = bounds.unwrap_or_default();

    if fails != Some(true) {
        for key in ["signatures", "also", "within"] {
            if let Some(span) = table.key_span(key)
                && fails == Some(false)
            {
                let message = format!("`{key}` requires `verdict = \"fail\"`");
                reader.error("S014", message, span, "the verdict is \"pass\"");
            }
        }
        return (SweepExpectation::Pass, bounds);
    }

    let list = |r: &mut Reader, n: &_| r.nonempty_list(n, signature);
    let also = reader.optional(table, "also", list).unwrap_or_default();
    let signatures = if also.is_empty() {
        reader.required(table, "signatures", list)
    } else {
        reader.optional(table, "signatures", list)
    };
    let signatures = signatures.unwrap_or_default();

    let within = reader.optional(table, "within", |r, n| r.int(n, 1..=MAX_INT_OPTION));
    let within = within.unwrap_or(DEFAULT_WITHIN);
    (SweepExpectation::Fail { signatures, also, within }, bounds)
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
pub(crate) fn expect_document(expect: &SweepExpectation, recovery: RecoveryBounds) -> Json {
    let mut document = match expect {
        SweepExpectation::Pass => json!({ "verdict": "pass" }),
        SweepExpectation::Fail { signatures, also, within } => {
            let mut document = json!({ "verdict": "fail", "within": within });
            for (key, list) in [("signatures", signatures), ("also", also)] {
                if !list.is_empty() {
                    document[key] = json!(list);
                }
            }
            document
        }
    };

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
        /// `pass` if every seed must pass, or `fail` if a sweep must find a failure.
        "verdict": one_of(&["pass", "fail"]),
        /// Limits on the recovery time: how long a healthy quorum leaves clients waiting after a
        /// failover or after a lost quorum is restored.
        "recovery": table_of(&[], recovery),
        /// The failure signatures that the sweep must find, each as check/kind or check/*.
        "signatures": one_or_more(schema::signature()),
        /// Further signatures that may occur. Any other violation fails the sweep.
        "also": one_or_more(schema::signature()),
        /// How many seeds the sweep may run, starting from seed 0, to find all of the expected
        /// failures. Default: 50.
        "within": int(1, MAX_INT_OPTION),
    };
    described(table_of(&[], fields), "The expected result. By default, every seed must pass.")
}
