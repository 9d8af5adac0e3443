//! Scenario loading, and the types for building a scenario in Rust.
//!
//! A [`Scenario`] is plain data with public fields. Durations are in nanoseconds (see
//! [`MILLISECOND`] and [`SECOND`]), and probabilities are in parts per million. Faults are written in
//! TOML, which [`ScenarioSource::toml`] accepts inline. Their Rust types are internal.
//!
//! You can also load a scenario with [`ScenarioSource::load`] and adjust it. The fields are
//! independent: [`Scenario::draws`] still overrides an assigned value, and
//! [`Limits::events_max`] doesn't grow with the duration. [`Simulation::set`](crate::Simulation::set)
//! takes care of both.

use std::path::{Path, PathBuf};

pub use squall_scenario::{
    Assertion, ClusterOptions, Delay, Diagnostic, Diagnostics, DiskOptions, Expectation,
    FaultLimits, HealScope, JoinAs, KeyDistribution, KnownFailure, LargeValueOptions, Limits,
    LinkOptions, ModelRef, NetworkOptions, OperationMix, Pacing, PathPrefix, RecoveryBounds,
    Requirement, SampledOptions, ScriptedOp, TierName, Workload,
};
pub use squall_system::options::{MICROSECOND, MILLISECOND, SECOND};

use squall_scenario::Case;

use crate::internal::built_in;
use crate::internal::lookup::ScenarioFile;
use crate::{Error, Scenario, Sut};

/// Returns the names of the built-in scenarios, such as `steady`, `chaos` and `swarm`.
pub fn built_in_names() -> impl Iterator<Item = &'static str> {
    built_in::ALL.iter().map(|(name, _)| *name)
}

/// Specifies where a [`Simulation`](crate::Simulation) loads its scenario from.
///
/// | Created from | Meaning |
/// |---|---|
/// | `&str` | a path, the stem of a file in `./scenarios`, or a built-in scenario, in that order |
/// | [`&Path`](Path), [`PathBuf`] | a scenario or case file |
/// | [`ScenarioSource::toml`] | inline TOML |
/// | [`Scenario`] | a scenario built in Rust, which is validated in the same way as a file |
///
/// Cargo runs tests in the package's root directory, so relative paths start there.
#[derive(Clone, Debug)]
pub struct ScenarioSource(Source);

#[derive(Clone, Debug)]
enum Source {
    Name(String),
    Path(PathBuf),
    Text { name: String, text: String },
}

impl ScenarioSource {
    /// Creates a source from TOML text. `name` identifies the scenario in messages and traces.
    #[must_use]
    pub fn toml(name: &str, text: &str) -> Self {
        ScenarioSource(Source::Text { name: format!("{name}.toml"), text: text.to_owned() })
    }

    /// Reads the scenario and validates it for a system.
    ///
    /// # Examples
    ///
    /// ```
    /// use squall::scenario::ScenarioSource;
    ///
    /// let mut scenario = ScenarioSource::from("chaos").load(&squall::demo::sut())?;
    /// scenario.cluster.clients = 2;
    /// # Ok::<(), squall::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns an error if the scenario cannot be found, read or parsed, or if it refers to
    /// another system, or to an option, model or injected bug that the system does not have.
    pub fn load(&self, sut: &Sut) -> Result<Scenario, Error> {
        Ok(self.load_with_overrides(sut, &[])?.0)
    }

    /// Loads the scenario, and also returns the case if the source is a case file.
    pub(crate) fn load_with_overrides(
        &self,
        sut: &Sut,
        overrides: &[(String, String)],
    ) -> Result<(Scenario, Option<Case>), Error> {
        let ScenarioFile { file, mut bytes, .. } = match &self.0 {
            Source::Name(name) => ScenarioFile::find(name)?,
            Source::Path(path) => ScenarioFile::open(path)?,
            Source::Text { name, text } => {
                ScenarioFile { file: name.clone(), bytes: text.clone().into(), is_built_in: false }
            }
        };

        // The overrides apply to the stretched scenario, so they keep their values.
        let is_built_in = built_in::is_built_in_source(&bytes);
        if is_built_in {
            let scenario = squall_scenario::parse_scenario_bytes(&file, &bytes, overrides);
            let scenario = scenario.map_err(Error::invalid_scenario)?;
            sut.validate(&scenario)?;
            bytes = built_in::stretched(&bytes, &sut.contract(&scenario)).unwrap_or(bytes);
        }

        let parsed = if squall_scenario::is_case_file(&file, &bytes) {
            squall_scenario::parse_case_bytes(&file, &bytes, overrides)
                .map(|case| (case.scenario.clone(), Some(case)))
        } else {
            squall_scenario::parse_scenario_bytes(&file, &bytes, overrides)
                .map(|scenario| (scenario, None))
        };
        let (mut scenario, case) = parsed.map_err(Error::invalid_scenario)?;

        if let Some(expected) = &scenario.sut
            && expected != sut.name()
        {
            let actual = sut.name().to_owned();
            return Err(Error::WrongSystem { expected: expected.clone(), actual });
        }
        sut.validate(&scenario)?;
        for guard in case.iter().flat_map(|case| case.full_run.iter().chain(&case.origin_copy)) {
            sut.validate(guard)?;
        }

        let contract = sut.contract(&scenario);
        let effective = squall_simulator::EffectivePlan::restrict_settings(&scenario, contract);
        squall_scenario::check_settings(
            &file,
            &bytes,
            overrides,
            (&scenario, &effective),
            &contract,
            &built_in::mentions_key,
        )
        .map_err(Error::invalid_scenario)?;

        sut.complete_scenario(&mut scenario, case.is_some());
        if !sut.meets_built_in_expectations() && is_built_in {
            built_in::relax_expectations(&mut scenario);
        }
        Ok((scenario, case))
    }
}

impl From<&str> for ScenarioSource {
    fn from(name: &str) -> Self {
        ScenarioSource(Source::Name(name.to_owned()))
    }
}

impl From<&Path> for ScenarioSource {
    fn from(path: &Path) -> Self {
        path.to_owned().into()
    }
}

impl From<PathBuf> for ScenarioSource {
    fn from(path: PathBuf) -> Self {
        ScenarioSource(Source::Path(path))
    }
}

impl From<Scenario> for ScenarioSource {
    // Serializing and reparsing applies the parser's range checks, and guarantees that the scenario
    // stored in a trace is the one that ran.
    fn from(mut scenario: Scenario) -> Self {
        if scenario.name.is_empty() {
            "custom".clone_into(&mut scenario.name);
        }
        if scenario.description.is_empty() {
            "A scenario built in Rust.".clone_into(&mut scenario.description);
        }
        let text = format!("{:#}", scenario.to_json_document());
        ScenarioSource(Source::Text { name: "<scenario built in Rust>".to_owned(), text })
    }
}
