//! Support for `--sut 'exec:PATH ARGUMENTS'`, which tests a subprocess adapter written in any
//! language.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use squall_scenario::Scenario;
use squall_subprocess::{SubprocessConfig, SubprocessNode, SystemDescription};

use crate::Sut;

/// The prefix that marks a system name as a command line.
pub(super) const PREFIX: &str = "exec:";

/// Returns the system under test for a command line. The first call starts the command to query its
/// name and contract, and later calls use the cached result.
pub(super) fn sut_for_command(command: &str) -> Result<&'static Sut, String> {
    static KNOWN: Mutex<BTreeMap<String, &'static Sut>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(program) = known.get(command) {
        return Ok(program);
    }
    let mut words = command.split_whitespace().map(str::to_owned);
    let path = words.next().ok_or("missing path after `exec:`; expected exec:PATH [ARGUMENTS]")?;
    let arguments: Vec<String> = words.collect();
    let SystemDescription { name, version, contract } =
        SystemDescription::query(&path, &arguments)?;
    let config = move |scenario: &Scenario| SubprocessConfig {
        program: PathBuf::from(&path),
        arguments: arguments.clone(),
        contract,
        settings: scenario.node_settings(),
    };
    // The leak is bounded by the number of distinct commands in one invocation.
    let program: &'static Sut =
        Box::leak(Box::new(Sut::new::<SubprocessNode>(&name, &version, config)));
    known.insert(command.to_owned(), program);
    Ok(program)
}
