//! Support for `--sut 'exec:PATH ARGUMENTS'`, which tests a subprocess adapter written in any
//! language.

use std::sync::Arc;
use std::time::Duration;

use squall::{InjectedBug, Sut};
use squall_scenario::Scenario;
use squall_subprocess::{
    DescribeError, SubprocessCommand, SubprocessConfig, SubprocessModel, SubprocessNode,
    SystemDescription,
};
use squall_system::Model;
use squall_trace::{InconclusiveCause, Verdict};

use super::{Systems, supervised};
use crate::input::trust::{self, Program};
use crate::printing::output::CommandError;

impl Systems {
    /// Returns the system under test for a command line. Only the first call starts the command, to
    /// query its name and contract. The outer error means that the user has not chosen it.
    pub(crate) fn subprocess(
        &self,
        command: &str,
    ) -> Result<Result<Sut, DescribeError>, CommandError> {
        let mut known = self.subprocesses.borrow_mut();
        if let Some(sut) = known.get(command) {
            return Ok(Ok(sut.clone()));
        }

        trust::check(&Program::adapter(command)?)?;
        let Some(words) = shlex::split(command) else {
            return Err(CommandError::bad_input(format!(
                "invalid command `{command}`: a quote is not closed; quote its words as in a shell"
            )));
        };

        let described = describe(words, self.hang_limit).map(supervised);
        if let Ok(sut) = &described {
            known.insert(command.to_owned(), sut.clone());
        }
        Ok(described)
    }
}

fn describe(words: Vec<String>, hang_limit: Duration) -> Result<Sut, DescribeError> {
    let mut words = words.into_iter();
    let path = words.next().unwrap_or_default();
    let mut program = SubprocessCommand::new(path, words.collect());
    program.timeout = hang_limit;
    let description = Arc::new(SystemDescription::query(program)?);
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

    Ok(sut.around_runs(move |plan, observer, run| {
        let mut report = run(plan, observer);
        // The verdict is invalid if the subprocess that implements the run's model has failed.
        if let Some(error) = models.iter().find_map(SubprocessModel::take_error) {
            report.verdict =
                Verdict::inconclusive(InconclusiveCause::ModelError, error.to_string());
        }
        report
    }))
}
