//! Validation of the files that a command is about to write.
//!
//! Every command that takes an output path calls [`prepare_output_path`] before it does any work. This protects
//! the command's inputs, and gives `-` the same meaning everywhere: the output goes to stdout, and
//! the text that the command would otherwise print there goes to stderr.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::sync::OnceLock;

use crate::printing::output::{self, CommandError};

/// The values of the command's arguments and flags.
static ARGUMENTS: OnceLock<Vec<PathBuf>> = OnceLock::new();

/// Records the values of the command's arguments and flags.
pub(crate) fn set_arguments(matches: &clap::ArgMatches) {
    let values = matches.ids().filter_map(|id| matches.try_get_raw(id.as_str()).ok()?).flatten();
    ARGUMENTS.get_or_init(|| values.map(PathBuf::from).collect());
}

/// Returns whether `path` is the value of one of the command's arguments or flags.
pub(crate) fn is_named_by_user(path: &Path) -> bool {
    ARGUMENTS.get().is_some_and(|values| values.iter().any(|value| value == path))
}

/// Returns `true` if `path` is `-`, which stands for stdout or stdin.
pub(crate) fn is_stdio(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns `true` unless `path` is stdout, a pipe or a device, which can only be written once.
pub(crate) fn is_replaceable(path: &Path) -> bool {
    !is_stdio(path) && !path.metadata().is_ok_and(|found| !found.is_file())
}

/// Checks that no output path refers to the same file as an input or another output. Also reserves
/// stdout if an output is `-`. Outputs that were not given are ignored.
pub(crate) fn prepare_output_path(
    outputs: &[Option<&Path>],
    inputs: &[impl AsRef<Path>],
) -> Result<(), CommandError> {
    let (stdout, files): (Vec<&Path>, Vec<&Path>) =
        outputs.iter().flatten().partition(|path| is_stdio(path));
    if stdout.len() > 1 {
        return Err(CommandError::bad_input("only one output can be written to stdout"));
    }

    for (position, file) in files.iter().enumerate() {
        let name = file.display();
        for input in inputs.iter().map(AsRef::as_ref) {
            // The shell may have redirected stdin from a file.
            let input = if is_stdio(input) { Path::new("/dev/stdin") } else { input };
            if is_same_file(file, input) {
                return Err(CommandError::bad_input(format!(
                    "cannot write to {name}, because that would overwrite the input {}; choose \
                     another path",
                    input.display()
                )));
            }
        }

        if files[..position].iter().any(|other| is_same_file(file, other)) {
            return Err(CommandError::bad_input(format!(
                "two outputs would be written to {name}; choose another path for one of them"
            )));
        }
    }

    if !stdout.is_empty() {
        output::reserve_stdout();
    }
    Ok(())
}

/// Returns `true` if two paths refer to the same regular file, or would once it is created. Symbolic
/// links are followed, and hard links count as the same file.
pub(crate) fn is_same_file(a: &Path, b: &Path) -> bool {
    let resolved_a = resolve(a);
    let resolved_b = resolve(b);
    match (fs::metadata(&resolved_a), fs::metadata(&resolved_b)) {
        // Writing to a device such as /dev/null destroys nothing.
        (Ok(a), _) if !a.is_file() => false,
        (Ok(a), Ok(b)) => (a.dev(), a.ino()) == (b.dev(), b.ino()),
        _ => resolved_a == resolved_b,
    }
}

/// Returns the absolute path that `path` will refer to once its missing parent directories have
/// been created. Unlike [`fs::canonicalize`], this also works for `new/../file`.
fn resolve(path: &Path) -> PathBuf {
    let mut resolved = std::env::current_dir().unwrap_or_default();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            resolved = fs::canonicalize(&resolved).unwrap_or(resolved);
        }
    }
    resolved
}
