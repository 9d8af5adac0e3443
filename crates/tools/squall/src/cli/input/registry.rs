//! The registry of systems under test in this binary, and the lookup of the system that a scenario
//! selects.

use std::borrow::Cow;
use std::sync::{LazyLock, OnceLock};

use squall_scenario::{Plan, Scenario};
use squall_simulator::RunReport;
use squall_system::{Contract, Model, OptionSpec};
use squall_trace::{Event, UnknownCause, Verdict};

use crate::cli::execution::{logs, supervisor};
use crate::cli::printing::output::{Color, CommandError};
use crate::cli::printing::{format, progress};
use crate::{InjectedBug, Sut, demo};

pub(crate) mod server;
pub(crate) mod subprocess;

/// The demo system, which every binary includes. By default, a sweep runs it with an injected bug
/// as a self-test (the canary), to confirm that failures are detected.
static DEMO: LazyLock<Sut> = LazyLock::new(demo::sut);

/// Returns the implementation-specific node options that the default system under test accepts.
pub(crate) fn declared_options() -> &'static [OptionSpec] {
    contract(&Scenario::default()).settings.options
}

/// Returns whether any registered system declares a node option with this key.
pub(crate) fn has_option(key: &str) -> bool {
    all().iter().any(|sut| sut.contract(&Scenario::default()).settings.option(key).is_some())
}

/// The registered systems. `main` sets them once, before any command runs.
static SYSTEMS: OnceLock<Vec<Sut>> = OnceLock::new();

pub(crate) fn register_systems(systems: Vec<Sut>) {
    assert!(!systems.is_empty(), "at least one system must be registered");
    for (index, program) in systems.iter().enumerate() {
        let is_new = systems[..index].iter().all(|other| other.name() != program.name());
        assert!(is_new, "two systems have the name `{}`", program.name());
    }
    assert!(SYSTEMS.set(systems).is_ok(), "systems can only be registered once");
}

fn all() -> &'static [Sut] {
    SYSTEMS.get().expect("`main` registers the systems first")
}

/// Returns the system that is tested unless `--sut` selects another.
pub(crate) fn default_sut() -> &'static Sut {
    &all()[0]
}

/// Returns the data models (such as register or queue) of all registered systems, without
/// duplicates.
pub(crate) fn models() -> Vec<&'static dyn Model> {
    let mut models = Vec::new();
    for model in SYSTEMS.get().into_iter().flatten().chain([&*DEMO]).flat_map(Sut::models) {
        if !models.contains(&model) {
            models.push(model);
        }
    }
    models
}

/// Returns the injected bugs of all systems, each with the `--sut` flag that selects its system.
///
/// The flag is an empty string for the default system. Otherwise it has a leading space, so that it
/// can be appended to a command.
pub(crate) fn injected_bugs() -> impl Iterator<Item = (&'static InjectedBug, String)> {
    all().iter().enumerate().flat_map(|(index, sut)| {
        let flag = if index == 0 { String::new() } else { format!(" --sut {}", sut.name()) };
        sut.injected_bugs().map(move |bug| (bug, flag.clone()))
    })
}

/// Returns the system that a scenario selects, or an error with a suggestion if there is none.
fn find(scenario: &Scenario) -> Result<&'static Sut, String> {
    let Some(name) = &scenario.sut else { return Ok(&all()[0]) };
    if let Some(loaded) = server::load(scenario, Color::Never)
        .map_err(|error| error.message.replacen("error: ", "", 1))?
    {
        return Ok(&loaded.sut);
    }
    if let Some(command) = name.strip_prefix(subprocess::PREFIX) {
        if command.trim().is_empty() {
            return Err("missing path after `exec:`; expected exec:PATH [ARGUMENTS]".to_owned());
        }
        return subprocess::sut_for_command(command).map_err(|error| error.to_string());
    }
    all().iter().chain([&*DEMO]).find(|program| program.name() == name).ok_or_else(|| {
        let names: Vec<&str> = all().iter().map(|program| program.name()).collect();
        let hint = match squall_trace::closest_match(name, &names) {
            _ if name.ends_with(".toml") => {
                format!("for a server's description, use `--sut {}{name}`", server::PREFIX)
            }
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("available systems: {}", names.join(", ")),
        };
        format!("unknown system under test `{name}`; {hint}")
    })
}

/// Returns the system under test that a scenario selects. Panics if there is no such system, which
/// can't happen once the scenario has passed [`check`].
pub(crate) fn sut_for(scenario: &Scenario) -> &'static Sut {
    find(scenario).expect("the scenario has been validated")
}

/// Returns the name and version of each system, starting with the default.
pub(crate) fn names_and_versions() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().iter().map(|program| (program.name(), program.version()))
}

/// Updates a scenario from a trace or case so that it selects `recorded`, the system that produced
/// the run. This is needed because a scenario omits `sut` if it ran on its binary's default
/// system, and this binary may have a different default.
///
/// Returns an error if this binary doesn't include that system.
pub(crate) fn select_recorded_system(
    scenario: &mut Scenario,
    recorded: &str,
) -> Result<(), String> {
    if scenario.sut.is_none() && all()[0].name() != recorded {
        scenario.sut = Some(recorded.to_owned());
        find(scenario)?;
    }
    Ok(())
}

/// Returns the node configuration for a scenario as text. A sweep stores this text in its plan, so
/// that it never reuses results from a different configuration.
pub(crate) fn node_config_text(scenario: &Scenario) -> String {
    sut_for(scenario).config_text(scenario)
}

/// Returns the contract of the system that a scenario selects.
pub(crate) fn contract(scenario: &Scenario) -> Contract {
    sut_for(scenario).contract(scenario)
}

/// Returns the plan with its voter count raised to the minimum that the system requires. The
/// simulator makes the same adjustment, so the run doesn't change.
pub(crate) fn with_minimum_voters(plan: &Plan) -> Cow<'_, Plan> {
    sut_for(&plan.scenario).with_minimum_voters(plan)
}

/// Checks that the scenario selects a known system and is valid for it, including its injected bug.
pub(crate) fn check(scenario: &Scenario) -> Result<(), CommandError> {
    let program = find(scenario).map_err(CommandError::bad_input)?;
    Ok(program.validate(scenario)?)
}

/// Returns the bug that a scenario injects, if any.
pub(crate) fn injected_bug(scenario: &Scenario) -> Option<&'static InjectedBug> {
    sut_for(scenario).injected_bug(scenario.injected_bug.as_ref()?).ok()
}

/// Returns the command that starts this binary, for printing commands.
pub(crate) fn command_name() -> String {
    let declared = SYSTEMS.get().and_then(|systems| systems[0].command());
    declared.map_or_else(format::invocation_name, str::to_owned)
}

/// Returns the command line that reproduces a run.
pub(crate) fn reproduce_command(
    scenario: &str,
    seed: u64,
    overrides: &[(String, String)],
) -> String {
    squall_sweep::text::format_run_command(&command_name(), scenario, seed, overrides)
}

/// Runs a plan on the system that it selects, and passes each event to `observer`.
pub(crate) fn run(plan: &Plan, observer: &mut dyn FnMut(&Event)) -> RunReport {
    if server::is_in_use() {
        // The server runner has its own limits, which tell a long computation from a hang.
        supervisor::waive_hang_limit();
    }
    let _running = supervisor::begin_run(plan);
    let mut report = sut_for(&plan.scenario).run(plan, &mut |event| {
        progress::observe(event);
        logs::observe(event);
        observer(event);
    });
    if let Some(error) = subprocess::take_model_error() {
        report.verdict = Verdict::unknown(UnknownCause::ModelError, error);
    }
    report
}
