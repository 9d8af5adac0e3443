//! Support for `--sut server:FILE`, which tests an unmodified server binary.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use squall_scenario::Scenario;
use squall_server::{Error, Server, TrialRun};

use crate::Sut;
use crate::cli::execution::logs;
use crate::cli::input::registry;
use crate::cli::printing::output::{self, Color, CommandError};
use crate::cli::storage::saved_runs;
use crate::recording::{self, Recording};

/// The prefix that marks a system name as the path of a server description.
pub(crate) const PREFIX: &str = "server:";

/// The directory with the results of successful trials, and the traces of failed ones.
const TRIALS_DIRECTORY: &str = ".squall/trials";

/// The directory to which the nodes copy their data, if the command has asked for that.
static KEPT_DATA: OnceLock<PathBuf> = OnceLock::new();

/// Makes the nodes of `scenario` copy their data directories to `directory`, which must be new or
/// empty.
pub(crate) fn keep_data(scenario: &Scenario, directory: &Path) -> Result<(), CommandError> {
    if !matches!(load(scenario, Color::Never), Ok(Some(_))) {
        return Err(CommandError::bad_input(
            "--keep-data needs a run of a server binary (--sut server:FILE)",
        ));
    } else if directory.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        let path = directory.display();
        return Err(CommandError::bad_input(format!(
            "cannot keep the data in {path}: the directory is not empty"
        )));
    }
    KEPT_DATA.get_or_init(|| directory.to_owned());
    Ok(())
}

/// A server that has passed its trial.
pub(crate) struct LoadedServer {
    pub(crate) server: Server,
    pub(super) sut: Sut,
}

/// Returns the cache of servers, keyed by the path of their description.
fn loaded() -> MutexGuard<'static, BTreeMap<String, &'static LoadedServer>> {
    static LOADED: Mutex<BTreeMap<String, &LoadedServer>> = Mutex::new(BTreeMap::new());
    LOADED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether this command tests a server.
pub(crate) fn is_in_use() -> bool {
    !loaded().is_empty()
}

/// Returns the server that a scenario selects, or `None` if it selects another kind of system.
pub(crate) fn load(
    scenario: &Scenario,
    color: Color,
) -> Result<Option<&'static LoadedServer>, CommandError> {
    let Some(path) = scenario.sut.as_ref().and_then(|name| name.strip_prefix(PREFIX)) else {
        return Ok(None);
    };
    if let Some(server) = loaded().get(path) {
        return Ok(Some(server));
    }
    let server = try_out(Path::new(path), color)?;
    let sut = sut_for(&server);
    // The leak is bounded by the number of distinct descriptions in one invocation.
    let server = &*Box::leak(Box::new(LoadedServer { server, sut }));
    Ok(Some(loaded().entry(path.to_owned()).or_insert(server)))
}

fn sut_for(server: &Server) -> Sut {
    let for_contract = server.clone();
    let for_runs = server.clone();
    Sut::with_runner(
        server.name(),
        &server.version(),
        move |scenario| for_contract.contract(scenario),
        move |plan, observer| for_runs.run(plan, KEPT_DATA.get().map(PathBuf::as_path), observer),
    )
}

/// Reads a description and runs its trial, unless an earlier one still applies.
fn try_out(path: &Path, color: Color) -> Result<Server, CommandError> {
    let described = Server::load(path).map_err(|error| match error {
        Error::Invalid(diagnostics) => CommandError::diagnostics(&diagnostics, color),
        other => CommandError::bad_input(other),
    })?;
    let cache = Some(Path::new(TRIALS_DIRECTORY));
    let result = described.try_out(cache);
    let server = result.map_err(|error| match &error {
        Error::Trial { run, .. } => {
            logs::print_output(&run.events);
            match save_trace(&described, run) {
                Ok(trace) => CommandError::bad_input(format!(
                    "{error}\nsee all events with: {} inspect {}",
                    registry::command_name(),
                    trace.display()
                )),
                Err(_) => CommandError::bad_input(error),
            }
        }
        _ => CommandError::bad_input(error),
    })?;
    Ok(server)
}

fn save_trace(server: &Server, run: &TrialRun) -> Result<PathBuf, CommandError> {
    let path = Path::new(TRIALS_DIRECTORY).join(format!("{}.jsonl", server.name()));
    let header = recording::trace_header(&sut_for(server), &run.plan, &[]);
    saved_runs::write_atomically(&path, |out| {
        Recording::new(&header, None, out, &|observer| {
            run.events.iter().for_each(observer);
            run.report.clone()
        })
    })?;
    Ok(path)
}

/// Names the usual cause of a nondeterministic run, if this command tests a server.
pub(crate) fn explain_nondeterminism() {
    if is_in_use() {
        output::eprint_line(
            "note: if two runs of a server differ, it probably uses the processor's random \
             instructions (RDRAND or RDSEED), which Squall cannot intercept. It replaces only \
             C++'s `std::random_device`, and only in programs and libraries that have its symbol. \
             Also check that none of the host's files that the server reads has changed",
        );
    }
}
