//! The `--known-failures` flag.

use std::path::Path;

use squall_scenario::{Case, KnownFailure};

use crate::cli::context::Context;
use crate::cli::input::{find, signatures};
use crate::cli::printing::output::CommandError;
use crate::lookup;
use crate::planned_run::PlannedRun;

/// The flag that names a list of known failures.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct KnownFailureArgs {
    /// A TOML list of known failures. They are reported by name, and don't count as new.
    #[arg(long, value_name = "FILE")]
    known_failures: Option<String>,
}

impl KnownFailureArgs {
    pub(crate) fn path(&self) -> Option<&str> {
        self.known_failures.as_deref()
    }

    /// Reads and validates the list, which is empty without the flag.
    pub(crate) fn read(&self, context: &Context) -> Result<Vec<KnownFailure>, CommandError> {
        let Some(file) = self.path() else { return Ok(Vec::new()) };
        let bytes = lookup::read(Path::new(file))?;
        let entries = KnownFailure::parse_list(file, &bytes)
            .map_err(|errors| CommandError::diagnostics(&errors, context.color))?;

        signatures::validate(entries.iter().flat_map(|entry| &entry.signatures), file, &bytes)?;
        Ok(entries)
    }

    /// Reads a case, and returns it with a run that has the [other bugs](other_bugs) of the list.
    pub(crate) fn load_case(
        &self,
        path: &Path,
        context: &Context,
    ) -> Result<(Case, PlannedRun), CommandError> {
        let entries = self.read(context)?;
        let (case, mut run) = find::load_case(path, context)?;
        run.plan.scenario.add_known_failures(other_bugs(entries, &case));
        Ok((case, run))
    }
}

/// Leaves out the entries that could be about a case's own bug, because the case says whether that
/// may occur.
pub(crate) fn other_bugs(mut entries: Vec<KnownFailure>, case: &Case) -> Vec<KnownFailure> {
    for bug in &case.scenario.expect.signatures {
        entries.retain(|entry| {
            let mut patterns = entry.signatures.iter();
            !patterns.any(|pattern| pattern.same_failure().covers(bug) || bug.covers(pattern))
        });
    }
    entries
}
