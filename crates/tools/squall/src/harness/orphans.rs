//! The search for saved cases that have lost their test.
//!
//! A test finds its cases in the directory that is named after it, so renaming the test or moving it to
//! another module leaves them behind. The running binary can list its own tests. But a package may have
//! other test binaries, and only its sources show which tests those have.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::saved_cases::directory_name;
use crate::internal::lookup;

/// Returns the subdirectories of `cases` whose cases belong to no test of the `package`. `list_tests`
/// returns the names of the tests in this binary.
pub(super) fn find(package: &Path, cases: &Path, list_tests: fn() -> Vec<String>) -> Vec<PathBuf> {
    let mut directories = lookup::entries_of(cases);
    directories
        .retain(|path| lookup::entries_of(path).iter().any(|file| lookup::is_stored_case(file)));
    if directories.is_empty() {
        return directories;
    }

    let tests = Vec::from_iter(list_tests().iter().map(|test| directory_name(test)));
    directories.retain(|directory| {
        let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if tests.contains(&name) {
            return false;
        }

        let function = function_of(&name);
        let has_moved = tests.iter().any(|test| function_of(test) == function);
        has_moved || !["tests", "src"].iter().any(|root| mentions(&package.join(root), function))
    });
    directories
}

/// Asks the running test binary for the names of its tests.
pub(super) fn list_tests() -> Vec<String> {
    // Without a package, a program that doesn't know the flag has no reason to start itself again.
    let output = std::env::current_exe().and_then(|program| {
        let mut command = Command::new(program);
        command.arg("--list").env_remove("CARGO_MANIFEST_DIR").stdin(Stdio::null()).output()
    });

    let list = output.map(|output| output.stdout).unwrap_or_default();
    let list = String::from_utf8_lossy(&list);
    list.lines().filter_map(|line| Some(line.strip_suffix(": test")?.to_owned())).collect()
}

/// Returns the name of the test function in the name of a `directory`.
fn function_of(directory: &str) -> &str {
    directory.rsplit('-').next().unwrap_or(directory)
}

/// Returns `true` if the code in a Rust file at or below `path` has `word`.
fn mentions(path: &Path, word: &str) -> bool {
    if path.is_dir() && !path.is_symlink() {
        return lookup::entries_of(path).iter().any(|entry| mentions(entry, word));
    }
    if !path.is_file() || path.extension().is_none_or(|extension| extension != "rs") {
        return false;
    }

    let source = fs::read_to_string(path).unwrap_or_default();
    let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    let mut words = code.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_'));
    words.any(|found| found == word)
}
