//! `--sut 'exec:PATH ARGUMENTS'`: the system is another program, in any language.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use squall_scenario::Scenario;
use squall_subprocess::{Config, Declared, Process};

use super::Program;

/// How the name of such a system begins.
pub(super) const PREFIX: &str = "exec:";

/// The program that a command starts, asked once for its name and its contract.
/// Fails if it cannot be started, or does not say them.
pub(super) fn program(command: &str) -> Result<&'static Program, String> {
    static KNOWN: Mutex<BTreeMap<String, &'static Program>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(program) = known.get(command) {
        return Ok(program);
    }
    let mut words = command.split_whitespace().map(str::to_owned);
    let path = words.next().ok_or("`exec:` needs the path of a program behind it")?;
    let arguments: Vec<String> = words.collect();
    let Declared { name, version, contract } = Declared::ask(&path, &arguments)?;
    let config = move |scenario: &Scenario| Config {
        program: PathBuf::from(&path),
        arguments: arguments.clone(),
        contract,
        settings: scenario.node_settings(),
    };
    // As many as a person names in one command.
    let program: &'static Program =
        Box::leak(Box::new(Program::new::<Process>(&name, &version, config)));
    known.insert(command.to_owned(), program);
    Ok(program)
}
