//! Support for `--sut 'exec:PATH ARGUMENTS'`, which tests a subprocess adapter written in any
//! language.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use squall_scenario::Scenario;
use squall_subprocess::{
    DescribeError, SubprocessCommand, SubprocessConfig, SubprocessModel, SubprocessNode,
    SystemDescription,
};
use squall_system::Model;

use crate::{InjectedBug, Sut};

/// The prefix that marks a system name as a command line.
pub(crate) const PREFIX: &str = "exec:";

/// A cache of the systems and data models that subprocess adapters have declared, keyed by command
/// line.
type Known = BTreeMap<String, (&'static Sut, &'static [SubprocessModel])>;

fn known() -> MutexGuard<'static, Known> {
    static KNOWN: Mutex<Known> = Mutex::new(BTreeMap::new());
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the system under test for a command line. The first call starts the command to query its
/// name and contract, and later calls use the cached result.
pub(crate) fn sut_for_command(command: &str) -> Result<&'static Sut, DescribeError> {
    let mut known = known();
    if let Some((sut, _)) = known.get(command) {
        return Ok(sut);
    }
    let mut words = command.split_whitespace().map(str::to_owned);
    let path = words.next().unwrap_or_default();
    let description = SystemDescription::query(SubprocessCommand::new(path, words.collect()));
    let description = Arc::new(description?);
    let SystemDescription { name, version, bugs, models, workarounds, .. } = (*description).clone();
    let config = move |bug, scenario: &Scenario| SubprocessConfig {
        description: Arc::clone(&description),
        settings: scenario.node_settings(),
        bug,
    };
    let with_bug = config.clone();
    let bugs = bugs.iter().map(|bug| InjectedBug::new(&bug.id, &bug.about, bug.id.as_str()));
    let sut = Sut::new::<SubprocessNode>(&name, &version, move |scenario| config(None, scenario))
        .with_workarounds(workarounds)
        .with_models(&models.iter().map(|model| model as &dyn Model).collect::<Vec<_>>())
        .with_injected_bugs::<SubprocessNode, _>(bugs, move |id, scenario| {
            with_bug(Some(*id), scenario)
        });
    // The leak is bounded by the number of distinct commands in one invocation.
    let sut = &*Box::leak(Box::new(sut));
    known.insert(command.to_owned(), (sut, models));
    Ok(sut)
}

/// Returns and clears the first error from a subprocess that implements a data model. If there is
/// an error, the verdict of the run that used the model is invalid.
pub(super) fn take_model_error() -> Option<String> {
    known().values().flat_map(|(_, models)| *models).find_map(SubprocessModel::take_error)
}
