//! The systems under test that this binary can run, and the lookup of the one that a scenario
//! selects.
//!
//! The lookup happens once, when a scenario, case or trace is loaded. From then on, the system
//! travels with the plan.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use squall::{InjectedBug, Sut, demo};
use squall_scenario::{KnownFailure, Scenario};
use squall_server::Server;
use squall_sweep::RunRecord;
use squall_system::{Model, OptionSpec};

use crate::execution::{logs, supervisor};
use crate::input::project;
use crate::input::trust::{EXEC_PREFIX, SERVER_PREFIX};
use crate::printing::output::{Color, CommandError};
use crate::printing::progress;

pub(crate) mod server;
pub(crate) mod subprocess;

/// The systems that the binary includes, and the external ones that a command has loaded.
pub(crate) struct Systems {
    /// The binary's own systems, starting with the default.
    included: Vec<Sut>,
    /// The demo system, which every binary includes.
    demo: Sut,
    /// The subprocess adapters, by their command line.
    subprocesses: RefCell<BTreeMap<String, Sut>>,
    /// The servers that have passed their trial, by the path of their description.
    servers: RefCell<BTreeMap<String, Server>>,
    /// The known failures by which this command's trials are judged.
    known_failures: RefCell<Vec<KnownFailure>>,
    /// The records of the failed runs that this command's trials have printed.
    trial_failures: RefCell<Vec<RunRecord>>,
    /// Whether a server has been loaded with the trial in a trace.
    has_recorded_server: Cell<bool>,
    /// The wall-clock time that a subprocess adapter may take to respond.
    hang_limit: Duration,
    /// The use of color for the output of trials and for the errors in descriptions.
    color: Color,
}

impl Systems {
    /// Panics if `included` is empty, or if two of its systems have the same name.
    pub(crate) fn new(included: Vec<Sut>, hang_limit: Duration, color: Color) -> Self {
        assert!(!included.is_empty(), "at least one system must be registered");
        for (index, sut) in included.iter().enumerate() {
            let is_new = included[..index].iter().all(|other| other.name() != sut.name());
            assert!(is_new, "two systems have the name `{}`", sut.name());
        }

        Systems {
            included: included.into_iter().map(supervised).collect(),
            demo: supervised(demo::sut()),
            subprocesses: RefCell::default(),
            servers: RefCell::default(),
            known_failures: RefCell::default(),
            trial_failures: RefCell::default(),
            has_recorded_server: Cell::new(false),
            hang_limit,
            color,
        }
    }

    /// Returns the binary's own systems, starting with the default.
    pub(crate) fn included(&self) -> &[Sut] {
        &self.included
    }

    /// Returns the system that is tested unless `--sut` selects another.
    pub(crate) fn default_sut(&self) -> &Sut {
        &self.included[0]
    }

    /// Returns the implementation-specific node options that the default system accepts.
    pub(crate) fn declared_options(&self) -> &'static [OptionSpec] {
        self.default_sut().contract(&Scenario::default()).settings.options
    }

    /// Returns whether any included system declares a node option with this key.
    pub(crate) fn has_option(&self, key: &str) -> bool {
        let settings = |sut: &Sut| sut.contract(&Scenario::default()).settings;
        self.included.iter().any(|sut| settings(sut).option(key).is_some())
    }

    /// Returns the data models (such as register or queue) of the included systems, without
    /// duplicates.
    pub(crate) fn models(&self) -> Vec<&'static dyn Model> {
        let mut models = Vec::new();
        for model in self.included.iter().chain([&self.demo]).flat_map(Sut::models) {
            if !models.contains(&model) {
                models.push(model);
            }
        }
        models
    }

    /// Returns the injected bugs of the included systems, each with the `--sut` flag that selects
    /// its system.
    ///
    /// The flag is an empty string for the default system. Otherwise it has a leading space, so that
    /// it can be appended to a command.
    pub(crate) fn injected_bugs(&self) -> impl Iterator<Item = (&InjectedBug, String)> {
        self.included.iter().enumerate().flat_map(|(index, sut)| {
            let flag = if index == 0 { String::new() } else { format!(" --sut {}", sut.name()) };
            sut.injected_bugs().map(move |bug| (bug, flag.clone()))
        })
    }

    /// Sets the known failures for the trials of any servers that the command loads from now on.
    pub(crate) fn set_known_failures(&self, entries: &[KnownFailure]) {
        self.known_failures.replace(entries.to_vec());
    }

    /// Returns the records of the failed runs that this command's trials have printed.
    pub(crate) fn take_trial_failures(&self) -> Vec<RunRecord> {
        self.trial_failures.take()
    }

    /// Returns the system that a scenario selects, after checking that the scenario is valid for it.
    pub(crate) fn select(&self, scenario: &Scenario) -> Result<Sut, CommandError> {
        let sut = self.resolve(scenario)?;
        sut.validate(scenario)?;
        Ok(sut)
    }

    /// Returns the system that a scenario's `sut` key names, or else the default system.
    fn resolve(&self, scenario: &Scenario) -> Result<Sut, CommandError> {
        let Some(name) = &scenario.sut else { return Ok(self.default_sut().clone()) };
        if let Some(server) = self.server(scenario)? {
            return Ok(server::sut(&server, None));
        }

        let Some(command) = name.strip_prefix(EXEC_PREFIX) else {
            return self.find(name).cloned().map_err(CommandError::bad_input);
        };
        if command.trim().is_empty() {
            return Err(CommandError::bad_input(
                "missing path after `exec:`; expected exec:PATH [ARGUMENTS]",
            ));
        }
        self.subprocess(command)?.map_err(CommandError::bad_input)
    }

    /// Returns the included system with this name, or an error with a suggestion.
    fn find(&self, name: &str) -> Result<&Sut, String> {
        self.included.iter().chain([&self.demo]).find(|sut| sut.name() == name).ok_or_else(|| {
            let names: Vec<&str> = self.included.iter().map(Sut::name).collect();
            let hint = match squall_trace::closest_match(name, &names) {
                _ if name.ends_with(".toml") => {
                    format!("for a server's description, use `--sut {}{name}`", SERVER_PREFIX)
                }
                Some(near) => format!("did you mean `{near}`?"),
                None => match project::own_command_line() {
                    Some(command) if self.default_sut().meets_built_in_expectations() => {
                        format!("for this project's system, run:\n  {command}")
                    }
                    _ => format!("available systems: {}", names.join(", ")),
                },
            };
            format!("unknown system under test `{name}`; {hint}")
        })
    }

    /// Updates a scenario from a trace or case so that it selects `recorded`, the system that
    /// produced the run. This is needed because a scenario omits `sut` if it ran on its binary's
    /// default system, and this binary may have a different default.
    ///
    /// Returns an error if this binary doesn't include that system.
    pub(crate) fn name_recorded_system(
        &self,
        scenario: &mut Scenario,
        recorded: &str,
    ) -> Result<(), String> {
        if scenario.sut.is_none() && self.default_sut().name() != recorded {
            self.find(recorded)?;
            scenario.sut = Some(recorded.to_owned());
        }
        Ok(())
    }
}

/// Makes a system report its runs to the supervisor, the progress display and the log printer.
fn supervised(sut: Sut) -> Sut {
    sut.around_runs(|plan, observer, run| {
        let _running = supervisor::begin_run(plan);
        run(plan, &mut |event| {
            progress::observe(event);
            logs::observe(event);
            observer(event);
        })
    })
}
