//! `squall init --observe`, which prepares an existing service to be tested with an observer.
//!
//! The observer goes next to the code that uses the library. The description, the known failures and
//! the workflow go to the root of the Cargo workspace or Go module, because they concern the whole
//! binary. Any of these files may exist already, so the command keeps the user's, upgrades the
//! generated ones, and writes the rest.

use std::fs;
use std::path::{Path, PathBuf};

use clap::ValueEnum;

use super::cargo::{Manifest, Version};
use super::location::Location;
use super::project::{Part, Project, shown_path};
use super::workflow::{self, Revision};
use super::{
    DESCRIPTION, IGNORED, KNOWN_FAILURES, WORKFLOW_HINT, change_to, description_schema_file,
    library_name,
};
use crate::printing::format;
use crate::printing::output::{Color, CommandError};

/// The name of the description if the service has a `server.toml` for another purpose.
const OTHER_DESCRIPTION: &str = "squall-server.toml";

/// A Raft library that has an observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Library {
    RaftRs,
    EtcdRaft,
    Openraft,
    HashicorpRaft,
}

/// The versions of openraft that share their storage traits.
enum OpenraftSeries {
    V0_9,
    V0_10,
}

/// The parts of a project that depend on its library.
struct Observer {
    /// The canonical path of the Cargo workspace or Go module.
    root: PathBuf,
    /// The directory of the package that gets the observer, relative to `root`.
    member: PathBuf,
    /// The observer's source code, unless it is only added when the service is built.
    source: Option<Part>,
    /// The lines that a description needs for this library.
    keys: &'static str,
    /// The entries for the library's own bugs that every service can meet. There may be none.
    known_failures: &'static str,
    /// The workflow's steps that build the service.
    build: String,
    /// The instruction that gets the observer into the binary.
    first_step: &'static str,
}

/// Writes the files for the service in `directory`, and returns the text to print.
pub(super) fn set_up(
    library: Library,
    directory: &Path,
    squall: Option<&str>,
    color: Color,
) -> Result<String, CommandError> {
    let canonical = directory.canonicalize().map_err(|error| {
        CommandError::bad_input(format!(
            "cannot open {}: {error}; --observe needs the directory of an existing service",
            directory.display()
        ))
    })?;
    let observer = match library {
        Library::RaftRs => for_raft_rs(&canonical)?,
        Library::EtcdRaft => for_etcd_raft(&canonical)?,
        Library::Openraft => for_openraft(&canonical)?,
        Library::HashicorpRaft => for_hashicorp_raft(&canonical)?,
    };
    let root = &from_current_directory(&observer.root);
    let description = description_name(root);

    // Prepare all files first, so that an error leaves the project as it was.
    let text = include_str!("observe/server.toml")
        .replace("DESCRIPTION", description)
        .replace("# KEYS\n", observer.keys);
    let mut parts = Vec::from_iter(observer.source);
    parts.extend([
        Part::starter(description, text),
        description_schema_file(),
        Part::KnownFailures { entries: observer.known_failures },
    ]);
    if let Some(url) = squall {
        parts.push(workflow::for_server(&Revision::head_of(url)?, description, &observer.build));
    }
    parts.extend(workflow::container_files(root, squall.is_some()));
    let location = Location::of(root, squall.is_some());
    location.place_workflow(&mut parts);

    let mut project = Project::new(root, upgrade_command(library, &observer.member), color);
    let is_set_up = project.is_set_up(&parts);
    let is_kept =
        |part: &Part| matches!(part, Part::Starter { .. }) && project.conflicts_with(part);
    let keeps_starter = parts.iter().any(is_kept);

    for part in &parts {
        project.install(part)?;
    }
    project.ignore(&[IGNORED])?;
    if keeps_starter {
        project.report_text(
            "note",
            "to get the template of a kept file, rename yours and run this again",
        );
    }

    location.report_ignored_workflow(&mut project);
    let mut text = project.into_report(&location.workflow());
    if !is_set_up {
        text += &next_steps(library, observer.first_step, root, description);
        if squall.is_none() {
            text += WORKFLOW_HINT;
        }
    }
    Ok(text)
}

/// Returns the command that upgrades the observer in `member`, if it is run in the project's root.
fn upgrade_command(library: Library, member: &Path) -> String {
    let command = format!("squall init --observe {}", library_name(&library));
    match member.as_os_str().is_empty() {
        true => command,
        false => format!("{command} {}", format::quote_path(member)),
    }
}

fn for_raft_rs(directory: &Path) -> Result<Observer, CommandError> {
    let package = find_package(directory, Library::RaftRs, "raft")?;
    let root = package.workspace_root()?;

    let member = member_path(&package, &root);
    let path = member.join("src/squall_observer.rs");
    let source = with_library_of(&package, "raft", include_str!("observe/raft-rs.rs"));
    Ok(Observer {
        root: root.directory,
        member,
        source: Some(Part::generated(&path.to_string_lossy(), source)),
        keys: include_str!("observe/raft-rs.toml"),
        known_failures: "",
        build: include_str!("workflow/build-rust-server.yml").to_owned(),
        first_step: "add `mod squall_observer;`, and call its four hooks",
    })
}

fn for_openraft(directory: &Path) -> Result<Observer, CommandError> {
    let package = find_package(directory, Library::Openraft, "openraft")?;
    let root = package.workspace_root()?;
    let (wrappers, known_failures) = match openraft_series(package.version_of("openraft", &root)?)?
    {
        OpenraftSeries::V0_9 => (
            include_str!("observe/openraft/v0_9.rs").to_owned(),
            include_str!("observe/openraft/known-failures-0.9.toml"),
        ),
        OpenraftSeries::V0_10 => {
            (with_stream_of(&package, include_str!("observe/openraft/v0_10.rs")), "")
        }
    };

    let member = member_path(&package, &root);
    let path = member.join("src/squall_observer").to_string_lossy().into_owned();
    let files = vec![
        (format!("{path}/mod.rs"), with_library_of(&package, "openraft", &wrappers)),
        (format!("{path}/tracker.rs"), include_str!("observe/openraft/tracker.rs").to_owned()),
    ];
    Ok(Observer {
        root: root.directory,
        member,
        source: Some(Part::Generated { path, files }),
        keys: include_str!("observe/openraft.toml"),
        known_failures,
        build: include_str!("workflow/build-rust-server.yml").to_owned(),
        first_step: "add `mod squall_observer;`, and wrap your log and state machine",
    })
}

fn for_etcd_raft(directory: &Path) -> Result<Observer, CommandError> {
    let install = include_str!("workflow/install-squall-go.yml");
    Ok(Observer {
        root: find_module(directory)?,
        member: PathBuf::new(),
        source: None,
        keys: include_str!("observe/etcd-raft.toml"),
        known_failures: "",
        build: go_steps(install, "squall-go observe"),
        first_step: "install `squall-go`, and build with `squall-go observe`",
    })
}

fn for_hashicorp_raft(directory: &Path) -> Result<Observer, CommandError> {
    let source = include_str!("observe/hashicorp.go.txt");
    Ok(Observer {
        root: find_module(directory)?,
        member: PathBuf::new(),
        source: Some(Part::generated("squallobserver/observer.go", source)),
        keys: include_str!("observe/hashicorp-raft.toml"),
        known_failures: include_str!("observe/hashicorp-known-failures.toml"),
        build: go_steps("", "go build"),
        first_step: "replace `raft.NewRaft` with `squallobserver.NewRaft`",
    })
}

/// Returns the workflow's steps that `install` any tools, and build a Go module with `command`.
fn go_steps(install: &str, command: &str) -> String {
    let steps = include_str!("workflow/build-go-server.yml");
    workflow::with_go(&steps.replace("      # INSTALL\n", install).replace("BUILD", command))
}

/// Returns the root of the Go module that contains `directory`.
fn find_module(directory: &Path) -> Result<PathBuf, CommandError> {
    let root = directory.ancestors().find(|ancestor| ancestor.join("go.mod").is_file());
    root.map(Path::to_owned).ok_or_else(|| {
        CommandError::bad_input(format!(
            "cannot find go.mod in or above {}; run this in your service's Go module",
            directory.display()
        ))
    })
}

/// Returns the package that gets the observer: the only one in or below `directory` that has the
/// `dependency`, or else the one that contains `directory`.
fn find_package(
    directory: &Path,
    library: Library,
    dependency: &str,
) -> Result<Manifest, CommandError> {
    let mut dependents = Manifest::dependents(directory, dependency);
    if dependents.len() > 1 {
        let mut message = format!(
            "several packages depend on `{dependency}`; choose the one that creates the Raft node:"
        );
        for package in &dependents {
            let path = format::quote_path(&from_current_directory(&package.directory));
            message += &format!("\n  squall init --observe {} {path}", library_name(&library));
        }
        return Err(CommandError::bad_input(message));
    }
    if let Some(package) = dependents.pop() {
        return Ok(package);
    }

    // A package may get the library from another one, or as a fork with a name of its own.
    for ancestor in directory.ancestors() {
        if let Some(manifest) = Manifest::read(ancestor)?
            && manifest.package_name().is_some()
        {
            return Ok(manifest);
        }
    }
    Err(CommandError::bad_input(format!(
        "no package in {} depends on `{dependency}`; run this in the package that creates the Raft \
         node",
        directory.display()
    )))
}

/// Returns the directory of `package`, relative to the `root` of its workspace.
fn member_path(package: &Manifest, root: &Manifest) -> PathBuf {
    let member = package.directory.strip_prefix(&root.directory);
    member.expect("a workspace contains its packages").to_owned()
}

/// Returns the series of a `version` of openraft. Fails if the observer doesn't support it.
fn openraft_series(version: Option<Version>) -> Result<OpenraftSeries, CommandError> {
    let unknown = || {
        CommandError::bad_input(
            "cannot tell the version of openraft from Cargo.lock or Cargo.toml; run `cargo \
             generate-lockfile`, or run this in the package that depends on openraft",
        )
    };

    // Unless a requirement is exact, Cargo takes the latest release of its series.
    let (number, is_exact, origin) = match &version {
        Some(Version::Locked(number)) => (number.as_str(), true, "Cargo.lock"),
        Some(Version::Required(text)) => {
            (text.trim_start_matches(['^', '~', '=', ' ']), text.starts_with('='), "Cargo.toml")
        }
        None => return Err(unknown()),
    };

    let unsupported = || {
        CommandError::bad_input(format!(
            "{origin} has openraft {number}, but the observer needs a release of 0.9 from 0.9.12 \
             with `storage-v2`, or of 0.10 from 0.10.2; upgrade it, or test without the observer \
             with `squall init --server`"
        ))
    };

    // The wrappers don't support the first releases of either series, or the alphas of 0.10.
    let release = number.split_once('-').map_or(number, |(release, _)| release);
    let is_prerelease = release != number;
    let is_early = (is_exact || is_prerelease) && ["0.10.0", "0.10.1"].contains(&release);

    match Vec::from_iter(release.split('.'))[..] {
        ["0", "9", patch] if is_exact && patch.parse().is_ok_and(|patch: u64| patch < 12) => {
            Err(unsupported())
        }
        ["0", "9", ..] => Ok(OpenraftSeries::V0_9),
        ["0", "10", ..] if !is_early => Ok(OpenraftSeries::V0_10),
        [major, minor, ..] if major.parse::<u64>().is_ok() && minor != "*" => Err(unsupported()),
        _ => Err(unknown()),
    }
}

/// Makes the observer's `source` import `library` by the name that it has in `package`.
fn with_library_of(package: &Manifest, library: &str, source: &str) -> String {
    let import = |name: &str| format!("use ::{name} as ");
    source.replace(&import(library), &import(&package.crate_name(library)))
}

/// Makes the `wrappers` import `Stream` from a crate that `package` has. openraft 0.10 uses that trait,
/// but doesn't export it.
fn with_stream_of(package: &Manifest, wrappers: &str) -> String {
    let candidates = ["futures", "futures-util", "futures-core", "futures-lite", "tokio-stream"];
    let name = candidates.into_iter().find(|name| package.depends_on(name)).unwrap_or("futures");
    wrappers.replace("use futures::Stream;", &format!("use {}::Stream;", name.replace('-', "_")))
}

/// Returns the name for the description. Many services call their own configuration `server.toml`.
fn description_name(root: &Path) -> &'static str {
    let Ok(text) = fs::read_to_string(root.join(DESCRIPTION)) else { return DESCRIPTION };
    let table: toml::Table = toml::from_str(&text).unwrap_or_default();
    let is_description = table.contains_key("command") && table.contains_key("election-timeout");
    if is_description { DESCRIPTION } else { OTHER_DESCRIPTION }
}

/// Returns a canonical path relative to the current directory, if one of them contains the other.
fn from_current_directory(path: &Path) -> PathBuf {
    let Ok(current) = Path::new(".").canonicalize() else { return path.to_owned() };
    if path == current {
        PathBuf::from(".")
    } else if let Ok(below) = path.strip_prefix(&current) {
        below.to_owned()
    } else if let Ok(above) = current.strip_prefix(path) {
        above.components().map(|_| "..").collect()
    } else {
        path.to_owned()
    }
}

fn next_steps(library: Library, first_step: &str, root: &Path, description: &str) -> String {
    let page = format!("guide/observe-{}.md", library_name(&library));
    let path = shown_path(root, description);
    let here = change_to(root);
    let alternative = match library {
        Library::Openraft | Library::RaftRs => {
            "      or  run a service on tokio in process (see guide/tokio.md)\n"
        }
        _ => "",
    };
    format!(
        "    next  1. describe your server's command and requests in {path}\n             \
         (see guide/servers.md in the book)\n          \
         2. {first_step}\n             \
         (see {page})\n          \
         3. report your state as tables, and make sure that snapshots happen\n          \
         4. {here}squall sweep --sut server:{description} --known-failures {KNOWN_FAILURES} --seeds 0\n\
         {alternative}"
    )
}
