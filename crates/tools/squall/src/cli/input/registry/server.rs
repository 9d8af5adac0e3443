//! Support for `--sut server:FILE`, which tests an unmodified server binary.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use squall_scenario::Scenario;
use squall_server::{CLIENT_LOG_TARGET, Error, LOG_TARGET, Server, ServerNode};
use squall_system::Nanos;
use squall_system::diagnostics::LogFilter;

use crate::Sut;
use crate::cli::printing::output::{self, Color, CommandError};

/// The prefix that marks a system name as the path of a server description.
const PREFIX: &str = "server:";

/// The directory to which the nodes copy their data, if the command has asked for that.
static KEPT_DATA: OnceLock<PathBuf> = OnceLock::new();

/// Makes the nodes of `scenario` copy their data directories to `directory`, which must be new or
/// empty.
pub(crate) fn keep_data(scenario: &Scenario, directory: &Path) -> Result<(), CommandError> {
    if !matches!(load(scenario), Ok(Some(_))) {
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

/// A server whose description has been read.
pub(crate) struct LoadedServer {
    pub(crate) server: Server,
    pub(super) sut: Sut,
    trial: OnceLock<Result<Nanos, String>>,
}

impl LoadedServer {
    /// Checks that the server works without faults, and returns its timescale. Only the first call
    /// runs it.
    pub(crate) fn try_out(&self) -> Result<Nanos, CommandError> {
        let trial = || {
            let trial = self.server.try_out().map_err(|error| error.to_string())?;
            trial.notes.iter().for_each(|note| output::eprint_line(note));
            Ok(trial.timescale)
        };
        self.trial.get_or_init(trial).as_ref().copied().map_err(CommandError::bad_input)
    }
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
pub(super) fn load(scenario: &Scenario) -> Result<Option<&'static LoadedServer>, Error> {
    let Some(path) = scenario.sut.as_ref().and_then(|name| name.strip_prefix(PREFIX)) else {
        return Ok(None);
    };
    let mut loaded = loaded();
    if !loaded.contains_key(path) {
        let server = Server::load(Path::new(path))?;
        let own = server.clone();
        let sut = Sut::new::<ServerNode>(server.name(), server.version(), move |scenario| {
            own.config(scenario).keep_data(KEPT_DATA.get().cloned())
        });
        // The leak is bounded by the number of distinct descriptions in one invocation.
        loaded.insert(
            path.to_owned(),
            Box::leak(Box::new(LoadedServer { server, sut, trial: OnceLock::new() })),
        );
    }
    Ok(loaded.get(path).copied())
}

/// Like [`load`], but returns an error that is ready to be printed.
pub(crate) fn selected_by(
    scenario: &Scenario,
    color: Color,
) -> Result<Option<&'static LoadedServer>, CommandError> {
    load(scenario).map_err(|error| match error {
        Error::Invalid(diagnostics) => CommandError::diagnostics(&diagnostics, color),
        other => CommandError::bad_input(other),
    })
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

/// Returns the filter for the log records that traces store by default, if this command tests a
/// server. A server reports no Raft events, so its log is the only record of its decisions.
pub(crate) fn default_log_filter() -> Option<&'static LogFilter> {
    static FILTER: LazyLock<LogFilter> = LazyLock::new(|| {
        format!("{LOG_TARGET}=info,{CLIENT_LOG_TARGET}=info").parse().expect("the filter is valid")
    });
    is_in_use().then(|| &*FILTER)
}
