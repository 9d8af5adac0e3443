//! The choice of the runs whose status a command shows. Only servers have a status.

pub(crate) mod server;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The runs whose status a command shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The process works for another one.
    Nothing,
    /// The command shows the progress of its other runs itself.
    Trials,
    AllRuns,
}

struct Watched {
    scope: Scope,
    is_in_trial: bool,
    servers: Vec<(squall_server::Monitor, squall::Sut)>,
}

fn watched() -> MutexGuard<'static, Watched> {
    static WATCHED: Mutex<Watched> =
        Mutex::new(Watched { scope: Scope::Nothing, is_in_trial: false, servers: Vec::new() });
    WATCHED.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn set_scope(scope: Scope) {
    watched().scope = scope;
}

/// Records whether a trial is in progress.
pub(crate) fn set_in_trial(is_in_trial: bool) {
    watched().is_in_trial = is_in_trial;
}

pub(crate) fn is_in_trial() -> bool {
    watched().is_in_trial
}
