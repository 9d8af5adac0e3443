//! The systems under test that this binary knows, and which of them a scenario means.

use std::borrow::Cow;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{LazyLock, OnceLock};

use squall_scenario::{Plan, Scenario};
use squall_system::{Contract, Model, OptionSpec};
use squall_testbed::RunReport;
use squall_trace::Event;

use crate::cli::output::CommandError;
use crate::cli::{format, progress};
use crate::{InjectedBug, Sut, demo};

mod behind_pipes;

/// What a binary is called that does not know its name.
const COMMAND: &str = "squall";

/// The demo system, which every binary includes as the default canary of a sweep.
static DEMO: LazyLock<Sut> = LazyLock::new(demo::sut);

/// Returns the system-specific options of the default system.
pub(crate) fn declared_options() -> &'static [OptionSpec] {
    contract(&Scenario::default()).settings.options
}

/// Set once, first of all: which systems a binary tests is as fixed as its version.
static PROGRAMS: OnceLock<Vec<Sut>> = OnceLock::new();

pub(crate) fn set(programs: Vec<Sut>) {
    assert!(!programs.is_empty(), "there is a system to test");
    for (place, program) in programs.iter().enumerate() {
        let is_new = programs[..place].iter().all(|other| other.name() != program.name());
        assert!(is_new, "two systems are called {}", program.name());
    }
    assert!(PROGRAMS.set(programs).is_ok(), "the systems of a binary are set once");
}

fn all() -> &'static [Sut] {
    PROGRAMS.get().expect("main begins with the systems")
}

/// Returns the system that is tested unless `--sut` selects another.
pub(crate) fn default() -> &'static Sut {
    &all()[0]
}

/// Returns the models of all systems, without duplicate names.
pub(crate) fn models() -> Vec<&'static dyn Model> {
    let mut models = Vec::new();
    for model in PROGRAMS.get().into_iter().flatten().chain([&*DEMO]).flat_map(Sut::models) {
        if !models.contains(&model) {
            models.push(model);
        }
    }
    models
}

/// Returns the injected bugs of all systems, each with the flag that selects its system. The flag is
/// empty for the default system, and otherwise starts with a space.
pub(crate) fn injected_bugs() -> impl Iterator<Item = (&'static InjectedBug, String)> {
    all().iter().enumerate().flat_map(|(index, sut)| {
        let flag = if index == 0 { String::new() } else { format!(" --sut {}", sut.name()) };
        sut.injected_bugs().map(move |bug| (bug, flag.clone()))
    })
}

/// The system that a scenario means.
/// Fails if there is none of this name.
fn find(scenario: &Scenario) -> Result<&'static Sut, String> {
    let Some(name) = &scenario.sut else { return Ok(&all()[0]) };
    if let Some(command) = name.strip_prefix(behind_pipes::PREFIX) {
        return behind_pipes::program(command);
    }
    all().iter().chain([&*DEMO]).find(|program| program.name() == name).ok_or_else(|| {
        let names: Vec<&str> = all().iter().map(|program| program.name()).collect();
        let hint = match squall_trace::closest_match(name, &names) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("this program knows {}", names.join(", ")),
        };
        format!("no system `{name}`; {hint}")
    })
}

/// As [`find`], for a scenario that was checked.
pub(crate) fn of(scenario: &Scenario) -> &'static Sut {
    find(scenario).expect("the scenario was checked")
}

/// The name and version of each system; the first is tested by default.
pub(crate) fn names() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().iter().map(|program| (program.name(), program.version()))
}

/// Makes a recorded scenario mean the system that was tested, also where that was the only one of
/// its program.
/// Fails if this program does not know it.
pub(crate) fn select(scenario: &mut Scenario, recorded: &str) -> Result<(), String> {
    if scenario.sut.is_none() && all()[0].name() != recorded {
        scenario.sut = Some(recorded.to_owned());
        find(scenario)?;
    }
    Ok(())
}

/// The options that the system has in a scenario, in its own words.
pub(crate) fn options(scenario: &Scenario) -> String {
    of(scenario).config_text(scenario)
}

/// What the system demands of its world in a scenario, and offers.
pub(crate) fn contract(scenario: &Scenario) -> Contract {
    of(scenario).contract(scenario)
}

/// The plan with as many voters as its system needs; the same run.
pub(crate) fn founded(plan: &Plan) -> Cow<'_, Plan> {
    of(&plan.scenario).with_minimum_voters(plan)
}

/// Checks that a scenario means a system that there is, and that the flaw which it plants, if it
/// does, is one that the system can have.
/// Fails if there is no such system or flaw.
pub(crate) fn check(scenario: &Scenario) -> Result<(), CommandError> {
    let program = find(scenario).map_err(CommandError::bad_input)?;
    Ok(program.validate(scenario)?)
}

/// The flaw that a scenario plants, if it does.
pub(crate) fn flaw(scenario: &Scenario) -> Option<&'static InjectedBug> {
    of(scenario).injected_bug(scenario.flaw.as_ref()?).ok()
}

/// What people type to start this binary.
pub(crate) fn command() -> String {
    format::invoked_as().unwrap_or_else(|| COMMAND.to_owned())
}

/// The command that runs a seed again.
pub(crate) fn reproduce(scenario: &str, seed: u64, overrides: &[(String, String)]) -> String {
    squall_sweep::text::run_command(&command(), scenario, seed, overrides)
}

/// The file that this process runs. On Linux not its path but the file itself, which may have been
/// replaced by a newer build meanwhile.
pub(crate) fn path() -> io::Result<PathBuf> {
    let itself = PathBuf::from("/proc/self/exe");
    if itself.exists() { Ok(itself) } else { std::env::current_exe() }
}

/// The same program once more, as a process of its own.
pub(crate) fn again() -> io::Result<Command> {
    path().map(Command::new)
}

/// Runs a plan with the system that it means; every event is shown to `observer` as it happens.
pub(crate) fn run(plan: &Plan, observer: &mut dyn FnMut(&Event)) -> RunReport {
    of(&plan.scenario).run(plan, &mut |event| {
        progress::observe(event);
        observer(event);
    })
}
