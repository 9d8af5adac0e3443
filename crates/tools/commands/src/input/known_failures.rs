//! The `--known-failures` flag.

use std::path::Path;

use squall::internal::lookup;
use squall::internal::planned_run::PlannedRun;
use squall_scenario::{Case, KnownFailure};

use crate::context::Context;
use crate::execution::record;
use crate::input::{find, signatures};
use crate::printing::output::CommandError;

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

    /// Returns the flag with a leading space, for a suggested command, or an empty string without one.
    pub(crate) fn to_flag(&self) -> String {
        squall_sweep::text::format_known_failures_flag(self.path())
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

    /// Reads a case to verify, and returns it with a run that has the other bugs of the list.
    pub(crate) fn load_case(
        &self,
        path: &Path,
        context: &Context,
    ) -> Result<(Case, PlannedRun), CommandError> {
        let entries = self.read(context)?;
        let (case, mut run) = find::load_case(path, context)?;
        run.plan.scenario.add_other_bugs(entries);
        record::warn_of_workarounds(&run);
        Ok((case, run))
    }
}
