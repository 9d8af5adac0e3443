//! Default handling of SIGINT and SIGTERM, for commands that don't need a graceful shutdown.
//!
//! On a signal, the process deletes any partially written files, prints its progress, and exits
//! with the conventional code, 130 or 143. Sweeps and shrinking install their own handlers.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::execution::status::{self, Scope};
use crate::exit::SIGNAL_EXIT_BASE;
use crate::printing::{output, progress};

/// The files that are currently being written.
static PARTIAL: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// A guard that marks a file for deletion if the process is interrupted. Dropping the guard keeps
/// the file.
pub(crate) struct PartialFile(PathBuf);

impl PartialFile {
    /// Creates the file and registers it for deletion on interrupt.
    pub(crate) fn create(path: &Path) -> io::Result<(File, Self)> {
        // Hold the lock while creating the file, so that an interrupt can't find it created but
        // unregistered.
        let mut files = PARTIAL.lock().unwrap_or_else(PoisonError::into_inner);
        let file = squall::internal::recording::create_file(path)?;
        files.insert(path.to_owned());
        Ok((file, PartialFile(path.to_owned())))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        PARTIAL.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.0);
    }
}

/// Installs the signal handlers and starts the thread that acts on them. With [`Scope::Trials`], it
/// only acts during a server's trial, which has no results to save.
pub(crate) fn install_handler(scope: Scope) -> io::Result<()> {
    status::set_scope(scope);
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    let is_handled = move |_: &i32| scope == Scope::AllRuns || status::is_in_trial();
    std::thread::spawn(move || signals.forever().find(is_handled).map(exit_on_signal));
    Ok(())
}

fn exit_on_signal(signal: i32) {
    // Hold the lock until the process exits, so that no new file can be created.
    let files = PARTIAL.lock().unwrap_or_else(PoisonError::into_inner);
    for path in files.iter() {
        let _ = fs::remove_file(path);
    }

    let name = if signal == SIGINT { "SIGINT" } else { "SIGTERM" };
    output::eprint_line(&format!(
        " stopped  by {name}{}; partial files were removed",
        progress::describe()
    ));
    status::server::report_interruption();
    std::process::exit(SIGNAL_EXIT_BASE + signal);
}
