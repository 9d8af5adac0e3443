//! The place of a project's workflow in its repository.
//!
//! GitHub only runs the workflows at a repository's root. A project in a subdirectory therefore gets a
//! workflow there, which is named after that directory and runs its steps in it.

use std::path::Path;
use std::process::Command;

use super::WORKFLOW;
use super::project::{Part, Project};

/// The directory of a project, as seen from the root of its repository.
pub(super) struct Location {
    /// The relative path, such as `tools/sim`. It is empty at the root, and outside any repository.
    directory: String,
    /// Whether the workflow goes to the root. Without a git URL of Squall it would fail there.
    is_moved: bool,
}

impl Location {
    /// Locates the project in `root`, which need not exist yet.
    pub(super) fn of(root: &Path, has_url: bool) -> Location {
        let directory = path_in_repository(root).unwrap_or_default();
        let is_moved = has_url && !directory.is_empty() && is_plain(&directory);
        Location { directory, is_moved }
    }

    /// Returns the path of the workflow, relative to the project.
    pub(super) fn workflow(&self) -> String {
        if !self.is_moved {
            return WORKFLOW.to_owned();
        }
        let up = "../".repeat(self.directory.split('/').count());
        format!("{up}.github/workflows/squall-{}.yml", self.directory.replace('/', "-"))
    }

    /// Moves the workflow among `parts` to its place.
    pub(super) fn place_workflow(&self, parts: &mut [Part]) {
        for part in parts {
            if self.is_moved
                && let Part::Starter { path, text } = part
                && path == WORKFLOW
            {
                *path = self.workflow();
                *text = running_in(&self.directory, text);
            }
        }
    }

    /// Tells the user if the project has a workflow that GitHub ignores.
    pub(super) fn report_ignored_workflow(&self, project: &mut Project<'_>) {
        if !self.directory.is_empty() && project.has(WORKFLOW) {
            let advice = match self.is_moved {
                true => "move any changes of yours to the one there, and delete it",
                false if !is_plain(&self.directory) => {
                    "to get one there, use a directory with only ASCII letters, digits and `._-`"
                }
                false => "run this again with `--squall GIT_URL` to get one there",
            };
            let problem = format!("GitHub ignores {WORKFLOW} below the root of the repository");
            project.report_text("note", &format!("{problem}; {advice}"));
        }
    }
}

/// Returns whether a path needs no quotes, which differ from place to place in a workflow.
fn is_plain(path: &str) -> bool {
    path.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c))
}

/// Returns the path of `directory` in its repository, unless it has none or is ignored there.
fn path_in_repository(directory: &Path) -> Option<String> {
    let directory = std::path::absolute(directory).ok()?;
    let existing = directory.ancestors().find(|ancestor| ancestor.is_dir())?;
    let rest = directory.strip_prefix(existing).ok()?;
    let git = |arguments: &[&str]| {
        let output = Command::new("git").current_dir(existing).args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    };

    let prefix = git(&["rev-parse", "--show-prefix"])?;
    let path = Path::new(prefix.trim_end_matches('\n')).join(rest);
    let names = Vec::from_iter(path.iter().map(|name| name.to_string_lossy()));
    let is_ignored = git(&["check-ignore", "--", rest.join(WORKFLOW).to_str()?]).is_some();
    (!is_ignored).then(|| names.join("/"))
}

/// Adapts the `text` of a workflow to a project in `directory`. Its `working-directory` only applies to
/// commands, so the paths that actions and expressions take need a prefix.
fn running_in(directory: &str, text: &str) -> String {
    let mut adapted = String::new();
    for line in text.lines() {
        let indent = &line[..line.len() - line.trim_start().len()];
        adapted += &match line.trim_start() {
            "name: squall" if indent.is_empty() => format!("name: squall ({directory})"),
            "sweep:" => {
                format!("{line}\n    defaults:\n      run:\n        working-directory: {directory}")
            }
            "target" => format!("{indent}{directory}/target"),
            "path: .squall" | "path: squall.tar" => line.replace(": ", &format!(": {directory}/")),
            _ if line.contains("hashFiles(") => line
                .replace("hashFiles('", &format!("hashFiles('{directory}/"))
                .replace("', '", &format!("', '{directory}/")),
            _ => line.to_owned(),
        };
        adapted.push('\n');
    }
    adapted
}
