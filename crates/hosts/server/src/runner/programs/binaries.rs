//! The functions in the programs and libraries of a server.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use squall_linux::Image;

use crate::calibration::MissingFunctions;

/// The number of similar names that an error suggests.
const SUGGESTIONS: usize = 3;

pub(crate) struct Binaries(Vec<Arc<Image>>);

impl Binaries {
    pub(crate) fn open(paths: &BTreeSet<PathBuf>) -> Self {
        Binaries(paths.iter().filter_map(|path| Image::open(&path.canonicalize().ok()?)).collect())
    }

    pub(crate) fn missing_functions(&self) -> Option<MissingFunctions> {
        if self.0.iter().any(|image| image.has_unknown_runtime()) {
            return Some(MissingFunctions::UnknownGo);
        }
        let has_sites = self.0.iter().any(|image| image.stall_site_names().next().is_some());
        (!has_sites).then_some(MissingFunctions::NoSymbols)
    }

    /// Checks that a thread can stall at a function called `name`. The error has the most similar names.
    pub(crate) fn find_function(&self, name: &str) -> Result<(), Vec<String>> {
        if self.0.iter().any(|image| !image.named_stall_sites(name).is_empty()) {
            return Ok(());
        }

        // The name may omit the package, so compare it only with the end of each candidate.
        let mut ranked = BTreeSet::new();
        for candidate in self.0.iter().flat_map(|image| image.stall_site_names()) {
            let start = candidate.len().saturating_sub(name.len());
            let distance = strsim::levenshtein(name, candidate.get(start..).unwrap_or(&candidate));
            ranked.insert((distance, candidate));
        }
        Err(ranked.into_iter().take(SUGGESTIONS).map(|(_, candidate)| candidate).collect())
    }

    pub(crate) fn dumps_stacks(&self) -> bool {
        self.0.iter().any(|image| image.dumps_stacks())
    }

    pub(crate) fn has_loop(&self, name: &str) -> bool {
        self.0.iter().any(|image| !image.find_loop(name).is_empty())
    }

    pub(crate) fn measurable_functions(&self) -> Vec<(String, String, u64)> {
        self.0.iter().flat_map(|image| image.measurable_functions()).collect()
    }
}
