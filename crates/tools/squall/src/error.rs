//! The library's error type.

use std::path::PathBuf;
use std::{fmt, io};

use squall_scenario::Diagnostics;
use squall_simulator::RunReport;
use squall_trace::{Inconclusive, InconclusiveCause, Verdict};

/// An error that prevents a simulation from running.
///
/// A bug found in the system under test is not an error. It is reported as a
/// [`Verdict::Fail`](crate::Verdict::Fail).
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No scenario file or built-in scenario has the requested name.
    #[error("cannot find scenario `{name}`{}", suggest(similar.as_deref()))]
    #[non_exhaustive]
    ScenarioNotFound {
        /// The requested name.
        name: String,
        /// The name of a scenario that is spelled similarly, if there is one.
        similar: Option<String>,
    },
    /// The scenario was given as a path, but no such file exists.
    #[error("scenario file {} does not exist", path.display())]
    #[non_exhaustive]
    ScenarioFileNotFound {
        /// The requested path.
        path: PathBuf,
    },
    /// The scenario path refers to a directory.
    #[error("{name} is a directory; specify a scenario file inside it")]
    #[non_exhaustive]
    ScenarioIsDirectory {
        /// The requested path.
        name: String,
    },
    /// A scenario file could not be read.
    #[error("cannot read {}: {error}", path.display())]
    #[non_exhaustive]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        error: io::Error,
    },
    /// The scenario is malformed, or an override is invalid or unsupported by the system.
    #[error("{diagnostics}")]
    #[non_exhaustive]
    InvalidScenario {
        /// Every problem found, rendered like compiler errors.
        diagnostics: String,
    },
    /// The event filter of an [`Assertion`](crate::scenario::Assertion) is malformed.
    #[error(transparent)]
    InvalidFilter(#[from] squall_trace::QueryError),
    /// The scenario's `sut` key names a different system.
    #[error("the scenario has `sut = \"{expected}\"`, but the system under test is `{actual}`")]
    #[non_exhaustive]
    WrongSystem {
        /// The name in the scenario.
        expected: String,
        /// The name of the system under test.
        actual: String,
    },
    /// The scenario injects a bug that the system does not declare.
    #[error("unknown bug `{id}`; {help}")]
    #[non_exhaustive]
    UnknownBug {
        /// The ID of the requested bug.
        id: String,
        /// A suggestion for fixing the error.
        help: String,
    },
    /// The scenario uses a model that is neither built in nor declared by the system.
    #[error("unknown model `{name}`; expected one of {}", known.join(", "))]
    #[non_exhaustive]
    UnknownModel {
        /// The requested model.
        name: String,
        /// The names of the available models.
        known: Vec<&'static str>,
    },
    /// The system needs something that can't be simulated, such as a child process or another platform.
    #[error("{reason}")]
    #[non_exhaustive]
    Unsupported {
        /// The node that was affected, and what it needs.
        reason: String,
    },
    /// The system's contract disables a rule that the specification doesn't have.
    #[error(
        "unknown rule `{name}` in the contract's `disabled_rules`; expected `spec/*` or a rule \
         that `squall explain spec` lists, such as `spec/vote-not-durable`"
    )]
    #[non_exhaustive]
    UnknownRule {
        /// The entry of `disabled_rules`.
        name: String,
    },
}

// Tests usually `unwrap` this error, and multi-line diagnostics are unreadable when escaped.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error {
    pub(crate) fn invalid_scenario(problems: Diagnostics) -> Self {
        Error::InvalidScenario { diagnostics: problems.render_for_library("Simulation::set") }
    }
}

fn suggest(similar: Option<&str>) -> String {
    similar.map_or(String::new(), |name| format!("; did you mean `{name}`?"))
}

/// Fails if a run ended because the system can't be simulated.
pub fn check_setup(report: &RunReport) -> Result<(), Error> {
    match &report.verdict {
        Verdict::Inconclusive(Inconclusive { cause: InconclusiveCause::Unsupported, reason }) => {
            Err(Error::Unsupported { reason: reason.clone() })
        }
        _ => Ok(()),
    }
}
