//! The systems under test that this binary knows, and which of them a scenario means.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Debug;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, OnceLock};

use squall_bugs::Flaw;
use squall_node::{RaftNode, Replicated, StateMachine};
use squall_scenario::{Plan, Scenario};
use squall_system::{Contract, Model, System};
use squall_testbed::Report;
use squall_trace::Event;

use crate::output::CommandError;
use crate::{progress, words};

mod behind_pipes;

/// What a binary is called that does not know its name.
const COMMAND: &str = "squall";

type Options = dyn Fn(&Scenario) -> String + Send + Sync;
type Offers = dyn Fn(&Scenario) -> Contract + Send + Sync;
type Run = dyn Fn(&Plan, &mut dyn FnMut(&Event)) -> Report + Send + Sync;

/// A system under test, by name and version, as traces record it.
pub struct Program {
    name: String,
    version: String,
    /// What people type to start a binary that has it.
    command: String,
    /// Whether it is one in which [`squall_bugs::all`] can be planted.
    takes_flaws: bool,
    options: Box<Options>,
    contract: Box<Offers>,
    run: Box<Run>,
}

impl Program {
    /// A system and what a scenario means for the options of its nodes.
    ///
    /// Options may come from elsewhere, such as the environment: as [`Debug`] prints them they are
    /// part of the identity of a sweep, so that results of one mode are never taken for those of
    /// another. So `Debug` must print all of them, and the same text in every process: no address,
    /// no order of a hash table.
    pub fn new<S: System>(
        name: &str,
        version: &str,
        config: impl Fn(&Scenario) -> S::Config + Send + Sync + 'static,
    ) -> Self
    where
        S::Config: Debug,
    {
        let config = Arc::new(config);
        let [same, offers] = [Arc::clone(&config), Arc::clone(&config)];
        let options = move |scenario: &Scenario| format!("{:?}", same(scenario));
        let run = move |plan: &Plan, observer: &mut dyn FnMut(&Event)| {
            squall_testbed::run_system::<S>(plan, &config(&plan.scenario), observer)
        };
        Program {
            name: name.to_owned(),
            version: version.to_owned(),
            command: COMMAND.to_owned(),
            takes_flaws: false,
            options: Box::new(options),
            contract: Box::new(move |scenario| S::contract(&offers(scenario))),
            run: Box::new(run),
        }
    }

    /// The node of this project with a state machine of your own. `[node]` of a scenario sets its options.
    #[must_use]
    pub fn replicating<M: StateMachine + Default>(name: &str, version: &str) -> Self {
        Program::new::<Replicated<M>>(name, version, node_config)
    }

    /// Names the command that starts a binary with this system, such as `cargo run --release --`:
    /// [`crate::test`] prints it. A binary knows its own name.
    #[must_use]
    pub fn started_by(mut self, command: &str) -> Self {
        command.clone_into(&mut self.command);
        self
    }

    /// Declares models of the program's own, which scenarios name as `workload.model`. They are known to
    /// the whole process.
    ///
    /// # Panics
    ///
    /// If other models were declared before, or a name is taken.
    #[must_use]
    pub fn with_models(self, models: &[&'static dyn Model]) -> Self {
        squall_system::model::declare(models);
        self
    }

    /// The key-value store of this project, in which flaws can be planted.
    #[must_use]
    pub fn store() -> Self {
        Program {
            name: "raft-rs".to_owned(),
            version: "0.7.0".to_owned(),
            command: COMMAND.to_owned(),
            takes_flaws: true,
            // All of them are in the scenario.
            options: Box::new(|_| String::new()),
            contract: Box::new(|scenario| RaftNode::contract(&node_config(scenario))),
            run: Box::new(squall_bugs::run),
        }
    }
}

fn node_config(scenario: &Scenario) -> squall_node::Config {
    squall_node::Config::from_settings(&scenario.node_settings())
}

/// Returns the system-specific options of the default system.
pub(crate) fn declared_options() -> &'static [squall_system::OptionSpec] {
    contract(&Scenario::default()).settings.options
}

/// One system, where several may be.
impl From<Program> for Vec<Program> {
    fn from(program: Program) -> Self {
        vec![program]
    }
}

thread_local! {
    /// The system of the test that runs on this thread.
    static OF_TEST: Cell<Option<&'static Program>> = const { Cell::new(None) };
}

/// Makes a system the only one for what runs on this thread.
pub(crate) fn set_of_test(program: Program) {
    // A test binary has few tests, and each has one system.
    OF_TEST.set(Some(Box::leak(Box::new(program))));
}

/// Set once, first of all: which systems a binary tests is as fixed as its version.
static PROGRAMS: OnceLock<Vec<Program>> = OnceLock::new();

pub(crate) fn set(programs: Vec<Program>) {
    assert!(!programs.is_empty(), "there is a system to test");
    for (place, program) in programs.iter().enumerate() {
        let is_new = programs[..place].iter().all(|other| other.name != program.name);
        assert!(is_new, "two systems are called {}", program.name);
    }
    assert!(PROGRAMS.set(programs).is_ok(), "the systems of a binary are set once");
}

fn all() -> &'static [Program] {
    match OF_TEST.get() {
        Some(program) => std::slice::from_ref(program),
        None => PROGRAMS.get().expect("main begins with the systems"),
    }
}

/// The system that a scenario means.
/// Fails if there is none of this name.
fn find(scenario: &Scenario) -> Result<&'static Program, String> {
    let Some(name) = &scenario.sut else { return Ok(&all()[0]) };
    if let Some(command) = name.strip_prefix(behind_pipes::PREFIX) {
        return behind_pipes::program(command);
    }
    all().iter().find(|program| program.name == *name).ok_or_else(|| {
        let names: Vec<&str> = all().iter().map(|program| program.name.as_str()).collect();
        let hint = match squall_trace::nearest(name, &names) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("this program knows {}", names.join(", ")),
        };
        format!("no system `{name}`; {hint}")
    })
}

/// As [`find`], for a scenario that was checked.
fn of(scenario: &Scenario) -> &'static Program {
    find(scenario).expect("the scenario was checked")
}

/// The name and version of each system; the first is tested by default.
pub(crate) fn names() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().iter().map(|program| (program.name.as_str(), program.version.as_str()))
}

/// The name and version of the system that a scenario means.
pub(crate) fn name(scenario: &Scenario) -> (&'static str, &'static str) {
    let program = of(scenario);
    (&program.name, &program.version)
}

/// Makes a recorded scenario mean the system that was tested, also where that was the only one of
/// its program.
/// Fails if this program does not know it.
pub(crate) fn select(scenario: &mut Scenario, recorded: &str) -> Result<(), String> {
    if scenario.sut.is_none() && all()[0].name != recorded {
        scenario.sut = Some(recorded.to_owned());
        find(scenario)?;
    }
    Ok(())
}

/// The options that the system has in a scenario, in its own words.
pub(crate) fn options(scenario: &Scenario) -> String {
    (of(scenario).options)(scenario)
}

/// What the system demands of its world in a scenario, and offers.
pub(crate) fn contract(scenario: &Scenario) -> Contract {
    (of(scenario).contract)(scenario)
}

/// The plan with as many voters as its system needs; the same run.
pub(crate) fn founded(plan: &Plan) -> Cow<'_, Plan> {
    let (voters_min, mut plan) = (contract(&plan.scenario).voters_min, Cow::Borrowed(plan));
    if plan.scenario.cluster.nodes < voters_min {
        plan.to_mut().scenario.cluster.nodes = voters_min;
    }
    plan
}

/// Whether the first system is the key-value store of this project, for which the stock scenarios were
/// written.
pub(crate) fn is_store() -> bool {
    all()[0].takes_flaws
}

/// Checks that a scenario means a system that there is, and that the flaw which it plants, if it
/// does, is one that the system can have.
/// Fails if there is no such system or flaw.
pub(crate) fn check(scenario: &Scenario) -> Result<(), CommandError> {
    let program = find(scenario).map_err(CommandError::bad_input)?;
    match &scenario.flaw {
        Some(flaw) if !program.takes_flaws => {
            let name = &program.name;
            Err(CommandError::bad_input(format!("no flaw `{flaw}`: none can be planted in {name}")))
        }
        _ => squall_bugs::of(scenario).map(|_| ()).map_err(CommandError::bad_input),
    }
}

/// The flaw that a scenario plants, if it does.
pub(crate) fn flaw(scenario: &Scenario) -> Option<&'static Flaw> {
    squall_bugs::of(scenario).ok().flatten()
}

/// What people type to start this binary.
pub(crate) fn command() -> String {
    if let Some(program) = OF_TEST.get() {
        return program.command.clone();
    }
    words::started_as().unwrap_or_else(|| COMMAND.to_owned())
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
pub(crate) fn run(plan: &Plan, observer: &mut dyn FnMut(&Event)) -> Report {
    (of(&plan.scenario).run)(plan, &mut |event| {
        progress::observe(event);
        observer(event);
    })
}
