//! The data directory for the processes of a torture test.

use std::fs;
use std::path::{Path, PathBuf};

use crate::cli::output::CommandError;

/// A directory that is deleted on drop, unless it was given with `--keep`.
#[derive(Debug)]
pub(super) struct DataDirectory {
    path: PathBuf,
    is_kept: bool,
}

impl DataDirectory {
    /// Creates the `--keep` directory, which must be empty if it exists, or else a temporary
    /// directory.
    pub(super) fn new(keep: Option<&Path>) -> Result<Self, CommandError> {
        let fail = |path: &Path, error| {
            CommandError::environment(format!(
                "cannot create directory {}: {error}",
                path.display()
            ))
        };
        if let Some(path) = keep {
            let holds = |path| fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
            if holds(path) {
                let path = path.display();
                return Err(CommandError::bad_input(format!(
                    "the --keep directory {path} is not empty"
                )));
            }
            fs::create_dir_all(path).map_err(|error| fail(path, error))?;
            return Ok(DataDirectory { path: path.to_owned(), is_kept: true });
        }
        let base = std::env::temp_dir();
        for attempt in 0.. {
            let path = base.join(format!("squall-torture-{}-{attempt}", std::process::id()));
            match fs::create_dir(&path) {
                Ok(()) => return Ok(DataDirectory { path, is_kept: false }),
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(fail(&path, error)),
            }
        }
        unreachable!("the loop only ends by returning")
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn is_kept(&self) -> bool {
        self.is_kept
    }
}

impl Drop for DataDirectory {
    fn drop(&mut self) {
        if !self.is_kept {
            // Best effort: the operating system eventually cleans up temporary files.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_temporary_directories_are_deleted() {
        let data_dir = DataDirectory::new(None).expect("made");
        let path = data_dir.path().to_owned();
        fs::write(path.join("x"), "x").expect("written");
        let kept = path.join("kept");
        drop(DataDirectory::new(Some(&kept)).expect("made"));
        fs::write(kept.join("x"), "x").expect("the --keep directory should survive");
        let refused =
            DataDirectory::new(Some(&kept)).expect_err("a non-empty directory should be rejected");
        assert!(refused.message.contains("not empty"), "{refused:?}");
        drop(data_dir);
        assert!(!path.exists());
    }
}
