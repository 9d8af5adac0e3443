//! Deliberate bugs that can be injected into a system to verify that the checks detect them.

use squall_scenario::RecoveryBounds;
use squall_trace::{Signature, SignaturePattern};

/// A deliberate bug that a scenario can turn on in a system under test.
///
/// `I` tells the system how to inject the bug. It can be any type, such as an enum variant or a
/// function that edits the node's configuration. Register bugs with
/// [`Sut::with_injected_bugs`](crate::Sut::with_injected_bugs).
#[derive(Clone, Copy, Debug)]
pub struct InjectedBug<I = ()> {
    /// The name used in scenarios and on the command line, such as `no-fsync`.
    pub id: &'static str,
    /// A one-sentence description of the bug.
    pub description: &'static str,
    /// The real-world system or issue report in which this bug was seen.
    pub origin: &'static str,
    /// The conditions under which the bug causes a failure.
    pub trigger: &'static str,
    /// The checks (`durability`) or full signatures (`liveness/no-progress`) that should detect the
    /// bug. One match is enough.
    pub expected: &'static [&'static str],
    /// The scenario that is most likely to expose the bug.
    pub scenario: &'static str,
    /// The maximum number of seeds that it should take to detect the bug, using either the built-in
    /// `swarm` scenario or [`scenario`](Self::scenario).
    pub max_seeds: u64,
    /// A system-specific value that tells the system how to enable the bug, such as an enum variant
    /// or a faulty configuration.
    pub injection: I,
}

impl<I> InjectedBug<I> {
    /// Creates a bug with default expectations: the linearizability check should detect it within
    /// 100 seeds of the built-in `swarm` scenario. Use struct update syntax to set the other
    /// fields.
    pub const fn new(id: &'static str, description: &'static str, injection: I) -> Self {
        InjectedBug {
            id,
            description,
            origin: "unspecified",
            trigger: "unspecified",
            expected: &["linearizable"],
            scenario: "swarm",
            max_seeds: 100,
            injection,
        }
    }

    /// Returns true if the bug's only effect is to make the cluster recover from faults more
    /// slowly. Such a bug is detected only by a scenario's `expect.recovery.max`.
    #[must_use]
    pub fn only_slows_recovery(&self) -> bool {
        self.expected == [RecoveryBounds::FAILURE_SIGNATURE]
    }

    /// Returns true if a failure signature matches one of the [`expected`](Self::expected) entries.
    #[must_use]
    pub fn is_expected_signature(&self, signature: &Signature) -> bool {
        self.expected.iter().any(|expected| match expected.parse::<SignaturePattern>() {
            Ok(pattern) => {
                pattern.matches(signature) || pattern.matches(&signature.without_details())
            }
            Err(_) => *expected == signature.check_name(),
        })
    }

    /// Splits the bug into its descriptive fields and the system-specific value that enables it.
    pub(crate) fn into_parts(self) -> (InjectedBug, I) {
        let Self { id, description, origin, trigger, expected, scenario, max_seeds, injection } =
            self;
        let metadata = InjectedBug {
            id,
            description,
            origin,
            trigger,
            expected,
            scenario,
            max_seeds,
            injection: (),
        };
        (metadata, injection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_entry_matches_whole_signature_segments() {
        let expected = &["durability", "liveness/no-leader", "sut/halt"];
        let bug = InjectedBug { expected, ..InjectedBug::new("bug", "a bug", ()) };
        for signature in ["durability/acknowledged-lost", "liveness/no-leader", "sut/halt#corrupt"]
        {
            assert!(bug.is_expected_signature(&signature.parse().unwrap()), "{signature}");
        }
        for signature in ["liveness/no-progress", "durability-of-another-kind/x", "sut/halted"] {
            assert!(!bug.is_expected_signature(&signature.parse().unwrap()), "{signature}");
        }
    }
}
