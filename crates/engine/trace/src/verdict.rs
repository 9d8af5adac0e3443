//! The result of checking a run.

use std::fmt;

use crate::signature::Signature;
use crate::violation::{Status, Violation};

/// The overall result of checking a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No check found a violation.
    Pass,
    /// At least one check failed. The violations are in order of
    /// [precedence](Violation::precedence), so the first is new if any is. It names the failure.
    Fail(Vec<Violation>),
    /// The run is inconclusive, for example because a limit was reached or there was nothing to
    /// check.
    Inconclusive(Inconclusive),
}

/// The explanation of a [`Verdict::Inconclusive`]. It is displayed as its `reason`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inconclusive {
    /// The category of the problem.
    pub cause: InconclusiveCause,
    /// A description of the problem for the user.
    pub reason: String,
}

impl Inconclusive {
    /// Creates an explanation.
    #[must_use]
    pub fn new(cause: InconclusiveCause, reason: impl Into<String>) -> Self {
        Inconclusive { cause, reason: reason.into() }
    }
}

impl fmt::Display for Inconclusive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

squall_system::named! {
    /// The category of problem that makes a run inconclusive.
    #[non_exhaustive]
    pub enum InconclusiveCause {
        /// A setup error has ended the run, for example because the system opened a real socket.
        Unsupported = "unsupported",
        /// The run exceeded a limit on its events or steps.
        RunLimit = "run-limit",
        /// The scenario doesn't suit the system, for example because its values fit in no message.
        UnsuitableScenario = "unsuitable-scenario",
        /// A script or another program in a server's description has not succeeded.
        UnfinishedProgram = "unfinished-program",
        /// A required fault, operation or link setting had no effect.
        MissedStep = "missed-step",
        /// The linearizability search reached its limit of states, time or memory.
        SearchLimit = "search-limit",
        /// An assertion of the scenario could not be checked.
        UndecidedAssertion = "undecided-assertion",
        /// The run produced nothing for the checks to verify.
        NothingTested = "nothing-tested",
        /// Most writes had an unknown outcome, although no fault accounts for that.
        UnknownOutcomes = "unknown-outcomes",
        /// The run had to be repeated, which produced different events.
        Nondeterminism = "nondeterminism",
        /// The model that the history is checked against failed.
        ModelError = "model-error",
        /// A stored trace has lines that this build doesn't know, so evidence is missing.
        UnknownLines = "unknown-lines",
    }
}

impl Verdict {
    /// Creates an inconclusive verdict.
    #[must_use]
    pub fn inconclusive(cause: InconclusiveCause, reason: impl Into<String>) -> Self {
        Verdict::Inconclusive(Inconclusive::new(cause, reason))
    }

    /// Returns the category of an inconclusive verdict, or `None` if the run passed or failed.
    #[must_use]
    pub fn inconclusive_cause(&self) -> Option<InconclusiveCause> {
        if let Verdict::Inconclusive(why) = self { Some(why.cause) } else { None }
    }

    /// Returns whether the run is inconclusive because of a setup error.
    #[must_use]
    pub fn is_setup_error(&self) -> bool {
        self.inconclusive_cause() == Some(InconclusiveCause::Unsupported)
    }

    /// Returns `"pass"`, `"fail"` or `"inconclusive"`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Verdict::Pass => "pass",
            Verdict::Fail(_) => "fail",
            Verdict::Inconclusive(_) => "inconclusive",
        }
    }

    /// Returns the violations, of which there are none unless the run failed.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        if let Verdict::Fail(violations) = self { violations } else { &[] }
    }

    /// Returns the violations that are neither known nor expected.
    pub fn new_violations(&self) -> impl Iterator<Item = &Violation> {
        self.violations().iter().filter(|violation| violation.status == Status::New)
    }

    /// Returns `true` if any violation is neither known nor expected.
    #[must_use]
    pub fn has_new_violation(&self) -> bool {
        self.new_violations().next().is_some()
    }

    /// Returns the signature of the first violation, or `None` if the run didn't fail.
    #[must_use]
    pub fn signature(&self) -> Option<Signature> {
        Some(self.violations().first()?.signature.clone())
    }
}
