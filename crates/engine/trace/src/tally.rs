//! The verdict of a command or a test, and the one function that decides it.
//!
//! Each command counts what became of its runs in a [`Tally`], and asks one of two
//! [questions](Question) about it.
//!
//! ```
//! use squall_trace::{Question, Tally, TestVerdict};
//!
//! // The case of an open bug has the failure that it declares.
//! let tally = Tally { runs: 1, tolerated: 1, ..Tally::default() };
//! assert_eq!(tally.verdict(Question::AnyViolation), TestVerdict::Fail);
//! assert_eq!(tally.verdict(Question::AsDeclared), TestVerdict::Pass);
//! ```

use std::ops::AddAssign;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::verdict::Verdict;

/// The question that a command asks about its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Was there any violation? Even a known or an expected one fails the command. `run`, `replay`
    /// and `check` ask this.
    AnyViolation,
    /// Did everything go as the scenario or the case declares? Only a new violation fails the
    /// command. `sweep`, `corpus verify` and the tests ask this.
    AsDeclared,
}

/// The results of a command's runs, as far as its verdict depends on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of runs that have a verdict.
    pub runs: u64,
    /// The number of runs with a violation that is neither known nor expected.
    pub failed: u64,
    /// The number of runs whose violations are all known or expected.
    pub tolerated: u64,
    /// The number of inconclusive runs.
    pub inconclusive: u64,
    /// The number of runs that differed when they were repeated.
    pub nondeterministic: u64,
    /// The number of expected failures and recorded traces that the runs did not reproduce.
    pub not_reproduced: u64,
    /// The number of other requirements that the runs did not meet, such as coverage points.
    pub unmet: u64,
    /// The number of required parts of the work that were not done, such as scenarios without a run.
    pub unfinished: u64,
    /// The number of runs that a setup error has ended.
    pub invalid: u64,
}

impl Tally {
    /// Creates the tally of a single run.
    #[must_use]
    pub fn of(verdict: &Verdict) -> Self {
        let mut tally = Tally { runs: 1, ..Tally::default() };
        match verdict {
            Verdict::Pass => {}
            Verdict::Fail(_) if verdict.has_new_violation() => tally.failed = 1,
            Verdict::Fail(_) => tally.tolerated = 1,
            Verdict::Inconclusive(_) if verdict.is_setup_error() => tally.invalid = 1,
            Verdict::Inconclusive(_) => tally.inconclusive = 1,
        }
        tally
    }

    /// Answers `question`. If several verdicts apply, the one that most needs attention wins.
    #[must_use]
    pub fn verdict(&self, question: Question) -> TestVerdict {
        if self.nondeterministic > 0 {
            return TestVerdict::Nondeterministic;
        }

        // A new violation is a fact, whatever else is missing.
        if self.failed > 0 {
            return TestVerdict::Fail;
        }

        // A setup error would remain even if the missing work were done, so it comes first.
        if self.invalid > 0 {
            return TestVerdict::Invalid;
        }

        // A run that is missing or inconclusive might have had the expected failure, so that failure
        // only counts as gone once every run has a verdict.
        if self.unfinished > 0 {
            return TestVerdict::Incomplete;
        }
        if self.inconclusive > 0 {
            return TestVerdict::Inconclusive;
        }
        if self.not_reproduced > 0 {
            return TestVerdict::NoRepro;
        }

        if self.tolerated > 0 && question == Question::AnyViolation {
            return TestVerdict::Fail;
        }

        // No run has failed, but a pass also needs every requirement to be met.
        if self.unmet > 0 {
            return TestVerdict::Untested;
        }
        if self.runs == 0 {
            return TestVerdict::Nothing;
        }
        TestVerdict::Pass
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.runs += other.runs;
        self.failed += other.failed;
        self.tolerated += other.tolerated;
        self.inconclusive += other.inconclusive;
        self.nondeterministic += other.nondeterministic;
        self.not_reproduced += other.not_reproduced;
        self.unmet += other.unmet;
        self.unfinished += other.unfinished;
        self.invalid += other.invalid;
    }
}

/// The result of a test: a run, a case, a history or a whole sweep. It determines the word that a
/// command prints, and its exit code.
///
/// A [`Verdict`] only covers the checks of one run, whereas this also accounts for comparisons,
/// such as with a rerun or a saved case. [`Tally::verdict`] decides it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TestVerdict {
    /// The test passed.
    Pass,
    /// There were no seeds or cases to run.
    Nothing,
    /// Nothing failed, but the test missed something that it requires, such as a coverage point.
    Untested,
    /// The test is inconclusive, because a limit was reached or there was nothing to check.
    Inconclusive,
    /// An expected failure did not occur, or a recorded trace no longer reproduces.
    NoRepro,
    /// Some of the work remains, and can be resumed.
    Incomplete,
    /// A check found a violation.
    Fail,
    /// The same seed produced two different runs.
    Nondeterministic,
    /// A setup error has ended a run: a mistake in a description, or a limit of Squall.
    Invalid,
}

impl TestVerdict {
    /// Returns the word that announces the verdict, such as `PASS`. JSON has it in lowercase.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            TestVerdict::Pass => "PASS",
            TestVerdict::Nothing => "NOTHING",
            TestVerdict::Untested => "UNTESTED",
            TestVerdict::Inconclusive => "INCONCLUSIVE",
            TestVerdict::NoRepro => "NO-REPRO",
            TestVerdict::Incomplete => "INCOMPLETE",
            TestVerdict::Fail => "FAIL",
            TestVerdict::Nondeterministic => "NONDETERMINISTIC",
            TestVerdict::Invalid => "INVALID",
        }
    }

    /// Returns the exit code of a command that has this verdict.
    #[must_use]
    pub const fn exit_code(self) -> u8 {
        match self {
            TestVerdict::Pass => 0,
            TestVerdict::Nothing => 4,
            TestVerdict::Untested => 6,
            TestVerdict::Inconclusive => 5,
            TestVerdict::NoRepro => 7,
            // Job schedulers know this code as `EX_TEMPFAIL`.
            TestVerdict::Incomplete => 75,
            TestVerdict::Fail => 100,
            TestVerdict::Nondeterministic => 8,
            TestVerdict::Invalid => 2,
        }
    }
}
