//! Writes the files of a project, and upgrades them when `squall init` runs again.
//!
//! A *starter* file, such as a description, belongs to the user once it is written, and is never replaced.
//! A *generated* file, such as an observer, has a [`header`], and is replaced unless the user has edited it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::header::{self, Header, Syntax};
use super::known_failures::{self, Edited};
use super::{GO_SDK, KNOWN_FAILURES, KNOWN_FAILURES_TEMPLATE};
use crate::printing::format;
use crate::printing::output::{self, Color, CommandError, Style};
use crate::storage::saved_runs;

/// The path and contents of each file.
pub(super) type Files = Vec<(String, String)>;

/// A file or directory that `squall init` writes. All paths are relative to the project's root.
pub(super) enum Part {
    /// A file for the user to edit.
    Starter { path: String, text: String },
    /// A generated file, or a directory of them. The `files` of a directory only work together, so an
    /// upgrade replaces all of them or none.
    Generated { path: String, files: Files },
    /// The list of known failures, with a generated section for these entries of a library.
    KnownFailures { entries: &'static str },
}

impl Part {
    pub(super) fn starter(path: &str, text: impl Into<String>) -> Part {
        Part::Starter { path: path.to_owned(), text: text.into() }
    }

    pub(super) fn generated(path: &str, text: impl Into<String>) -> Part {
        Part::Generated { path: path.to_owned(), files: vec![(path.to_owned(), text.into())] }
    }

    pub(super) fn path(&self) -> &str {
        match self {
            Part::Starter { path, .. } | Part::Generated { path, .. } => path,
            Part::KnownFailures { .. } => KNOWN_FAILURES,
        }
    }
}

/// The directory that `squall init` writes to.
pub(super) struct Project<'a> {
    root: &'a Path,
    /// The command that upgrades the generated files, if it is run in `root`.
    command: String,
    color: Color,
    /// The lines that tell the user what has happened so far.
    report: String,
    has_upgraded: bool,
}

impl<'a> Project<'a> {
    pub(super) fn new(root: &'a Path, command: String, color: Color) -> Self {
        Project { root, command, color, report: String::new(), has_upgraded: false }
    }

    /// Returns whether the same command has written any of the generated `parts` before.
    pub(super) fn is_set_up(&self, parts: &[Part]) -> bool {
        let generated = parts.iter().filter(|part| matches!(part, Part::Generated { .. }));
        let paths = generated.flat_map(|part| self.files_at(part.path()));
        paths
            .filter_map(|path| self.read(&path))
            .any(|text| header::names_command(&text, &self.command))
    }

    /// Returns whether `path` exists. A link does, even if its target is missing.
    pub(super) fn has(&self, path: &str) -> bool {
        self.root.join(path).symlink_metadata().is_ok()
    }

    /// Returns whether the user has a file that is in the way of `part`.
    pub(super) fn conflicts_with(&self, part: &Part) -> bool {
        match part {
            Part::Starter { path, text } => {
                self.has(path) && self.read(path).as_ref() != Some(text)
            }
            Part::Generated { path, files } => !self.edited_files(path, files).is_empty(),
            Part::KnownFailures { .. } => false,
        }
    }

    /// Writes or upgrades `part`, unless that would overwrite the user's work.
    pub(super) fn install(&mut self, part: &Part) -> Result<(), CommandError> {
        match part {
            Part::Starter { path, text } if !self.has(path) => self.write(path, text),
            Part::Starter { path, .. } => {
                if self.conflicts_with(part) {
                    self.report_file("kept", path, "");
                }
                Ok(())
            }
            Part::Generated { path, files } => self.install_generated(path, files),
            Part::KnownFailures { entries } => self.install_known_failures(entries),
        }
    }

    fn install_generated(&mut self, path: &str, files: &Files) -> Result<(), CommandError> {
        let edited = self.edited_files(path, files);
        if !edited.is_empty() {
            self.report_edited(path, &edited);
            return Ok(());
        }

        for (name, text) in files {
            match Syntax::of(name) {
                Some(syntax) => self.install_with_header(name, text, syntax)?,
                // A license can't have a header, so nothing would show an edit.
                None if !self.has(name) => self.write(name, text)?,
                None => {}
            }
        }

        // A file that this version no longer has may clash with the new ones.
        for name in self.files_at(path) {
            if !contains(files, &name) && self.header_of(&name).is_some() {
                fs::remove_file(self.root.join(&name)).map_err(|error| {
                    let path = shown_path(self.root, &name);
                    CommandError::environment(format!("cannot remove {path}: {error}"))
                })?;
                self.report_file("removed", &name, "");
            }
        }
        Ok(())
    }

    /// Writes a generated file that is either missing or unedited.
    fn install_with_header(
        &mut self,
        path: &str,
        text: &str,
        syntax: Syntax,
    ) -> Result<(), CommandError> {
        let text = header::add(text, syntax, &self.command);
        let Some(old) = self.header_of(path) else { return self.write(path, &text) };
        if header::read(&text, syntax).as_ref() == Some(&old) {
            return Ok(());
        }

        self.save(path, &text)?;
        self.report_file("replaced", path, &format!(" (was from Squall {})", old.version));
        self.has_upgraded = true;
        Ok(())
    }

    fn install_known_failures(&mut self, entries: &str) -> Result<(), CommandError> {
        let is_new = !self.has(KNOWN_FAILURES);
        let old = match self.read(KNOWN_FAILURES) {
            Some(text) => text,
            None if is_new => KNOWN_FAILURES_TEMPLATE.to_owned(),
            None => {
                self.report_file("kept", KNOWN_FAILURES, " (not a regular text file)");
                return Ok(());
            }
        };

        match known_failures::upgrade(&old, entries, &self.command) {
            Ok(new) if is_new => self.write(KNOWN_FAILURES, &new)?,
            Ok(new) if new == old => {}
            Ok(new) => {
                self.save(KNOWN_FAILURES, &new)?;
                self.report_file("updated", KNOWN_FAILURES, " (only Squall's section)");
            }
            Err(Edited) => {
                self.report_file("kept", KNOWN_FAILURES, " (Squall's section is edited)");
                self.report_text(
                    "",
                    "to upgrade it, move the entries that you have changed out of that section, and \
                     write `# name = \"NAME\"` there for each that you have dropped; then delete the \
                     section and run this again",
                );
            }
        }
        Ok(())
    }

    /// Returns the files at `path` that must not be lost when the generated `files` take their place.
    fn edited_files(&self, path: &str, files: &Files) -> Vec<String> {
        // The listing doesn't follow links to directories, but writing a file does.
        let mut names = BTreeSet::from_iter(self.files_at(path));
        names.extend(files.iter().map(|(name, _)| name.clone()).filter(|name| self.has(name)));

        names.retain(|name| match self.header_of(name) {
            Some(header) => header.is_edited,
            None => name == path || (contains(files, name) && Syntax::of(name).is_some()),
        });
        Vec::from_iter(names)
    }

    /// Returns `path` if it is a file or a link, and the files below it if it is a directory.
    fn files_at(&self, path: &str) -> Vec<String> {
        let full_path = self.root.join(path);
        let Ok(metadata) = full_path.symlink_metadata() else { return Vec::new() };
        if !metadata.is_dir() {
            return vec![path.to_owned()];
        }

        let mut files = Vec::new();
        for entry in fs::read_dir(full_path).into_iter().flatten().flatten() {
            files.extend(self.files_at(&format!("{path}/{}", entry.file_name().to_string_lossy())));
        }
        files.sort();
        files
    }

    fn header_of(&self, path: &str) -> Option<Header> {
        let syntax = Syntax::of(path)?;
        header::read(&self.read(path)?, syntax)
    }

    /// Returns the text of a regular file. A link is the user's, so it counts as unreadable.
    fn read(&self, path: &str) -> Option<String> {
        let path = self.root.join(path);
        if path.is_symlink() { None } else { fs::read_to_string(path).ok() }
    }

    fn write(&mut self, path: &str, text: &str) -> Result<(), CommandError> {
        self.save(path, text)?;
        self.report_file("wrote", path, "");
        Ok(())
    }

    fn save(&self, path: &str, text: &str) -> Result<(), CommandError> {
        saved_runs::write_atomically(&self.root.join(path), |out| out.write_all(text.as_bytes()))
    }

    /// Adds the `entries` that `.gitignore` doesn't have yet.
    pub(super) fn ignore(&mut self, entries: &[&str]) -> Result<(), CommandError> {
        let path = self.root.join(".gitignore");
        let old = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => {
                let message = format!("cannot read {}: {error}", path.display());
                return Err(CommandError::environment(message));
            }
        };

        let mut missing = entries.to_vec();
        missing.retain(|entry| {
            old.lines().all(|line| line.trim_matches('/') != entry.trim_matches('/'))
        });
        if missing.is_empty() {
            return Ok(());
        }

        let gap = if old.is_empty() || old.ends_with('\n') { "" } else { "\n" };
        self.write(".gitignore", &format!("{old}{gap}{}\n", missing.join("\n")))
    }

    /// Reports why the generated file or directory at `path` is not upgraded, and what to do.
    fn report_edited(&mut self, path: &str, edited: &[String]) {
        for name in edited {
            let reason = match self.header_of(name) {
                Some(header) => format!(" (edited since Squall {} wrote it)", header.version),
                None => " (has no header from Squall)".to_owned(),
            };
            self.report_file("kept", name, &reason);
        }

        let path = shown_path(self.root, path);
        let advice = format!(
            "{path} is not upgraded; move your copy out of the project, run this again, and repeat any \
             edits that you still need"
        );
        self.report_text("", &advice);
    }

    fn report_file(&mut self, verb: &str, path: &str, remark: &str) {
        // The many files of the Go SDK share one line, unless the user has to look at one.
        let is_in_sdk = path.starts_with(GO_SDK) && ["wrote", "replaced"].contains(&verb);
        let path = shown_path(self.root, if is_in_sdk { GO_SDK } else { path });

        let style = if verb == "kept" { Style::Warning } else { Style::Success };
        let label = output::label(verb, style, self.color.on_stdout());
        let line = format!("{label}  {path}{remark}\n");
        if !self.report.contains(&line) {
            self.report += &line;
        }
    }

    /// Adds a paragraph to the report. Its `label` may be empty.
    pub(super) fn report_text(&mut self, label: &str, text: &str) {
        self.report += &format!("{label:>8}  {}\n", format::wrap_after_label(text));
    }

    /// Returns the text to print. `workflow` is the path at which the project has its workflow, if any.
    pub(super) fn into_report(mut self, workflow: &str) -> String {
        if self.report.is_empty() {
            self.report_text("note", "the generated files are up to date");
        }

        // The workflow is the user's, but the new files may not work with the Squall that it installs.
        let is_pinned = self.read(workflow).is_some_and(|text| text.contains("SQUALL_REV"));
        if self.has_upgraded && is_pinned {
            let workflow = shown_path(self.root, workflow);
            let note =
                format!("make sure that SQUALL_REV in {workflow} names the new revision too");
            self.report_text("note", &note);
        }
        self.report
    }
}

fn contains(files: &Files, path: &str) -> bool {
    files.iter().any(|(name, _)| name == path)
}

/// Formats the path of a project's file, without a `./` for the current directory.
pub(super) fn shown_path(root: &Path, name: &str) -> String {
    let root = if root == Path::new(".") { Path::new("") } else { root };
    root.join(name).display().to_string()
}
