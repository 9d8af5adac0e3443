//! The `squall init` command, which sets up a project.
//!
//! By default it writes a scenario, the scenario schema and a `.gitignore` entry. `--in-process`
//! adds an example application with simulation tests, and `--system` adds a crate with an adapter
//! template. `--python` adds a complete Raft with a subprocess adapter and a server. `--server` writes a
//! server description instead, and [`--observe`](observe) adds one to an existing service, together
//! with its observer. Given a git URL of Squall, every project also gets a GitHub workflow. On a
//! terminal, the command asks interactively if none of these flags is given.
//!
//! The user's files are never overwritten. In a new project, nothing is written if any of them is in the
//! way, except that `--observe` keeps that file and writes the others. Running the same command again
//! upgrades the generated files, as [`project`] describes.

mod cargo;
mod header;
mod known_failures;
mod location;
mod observe;
mod project;
mod workflow;

use std::io::{BufRead, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use clap::{ArgGroup, Args, ValueEnum};
use squall_system::OptionSpec;

use crate::context::Context;
use crate::printing::output::{self, CommandError};
use crate::printing::{format, invocation};
use header::Syntax;
use location::Location;
use observe::Library;
use project::{Files, Part, Project};
use workflow::Revision;

/// The opening question of interactive `squall init`, which offers six numbered choices.
const FIRST_PROMPT: &str = "What do you want to test?
  1  a service on tokio, starting from an example that runs in process
  2  any other server binary
  3  Raft code in Rust that leaves its I/O to the caller
Other ways to start:
  4  a server on raft-rs, etcd-io/raft, openraft or hashicorp/raft
  5  Raft code in another language, starting from an example in Python
  6  Squall's built-in Raft node";

/// The layout of `squall init --help`, which begins with the three ways to start.
const HELP: &str = "{about}

Start with what you have:
  A service on tokio                           --observe or --in-process
  Any other server                             --server or --observe
  Raft code that leaves its I/O to the caller  --system or --python

{usage-heading} {usage}

{all-args}";

/// Arguments of `squall init`.
#[derive(Clone, Debug, Default, Args)]
#[command(help_template = HELP)]
#[command(group = ArgGroup::new("template").args(["observe", "in_process", "system", "python", "server"]))]
pub(crate) struct InitArgs {
    /// The project directory. Defaults to the current directory. With --system, defaults to a new
    /// directory named after the crate.
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Also create an example application on this library, and tests that simulate it in process.
    #[arg(long, value_name = "LIBRARY")]
    in_process: Option<InProcessLibrary>,
    /// Create a commented description of a server binary, for `--sut server:server.toml`.
    #[arg(long)]
    server: bool,
    /// Add an observer, which reports Raft events, and a server description to your existing service
    /// on this library.
    #[arg(long, value_name = "LIBRARY")]
    observe: Option<Library>,
    /// Also create a crate with this name, containing an adapter template for your Raft library and
    /// a test. It uses Squall's log, store and replies; to test your own, use --server.
    #[arg(long, value_name = "NAME", value_parser = parse_crate_name)]
    system: Option<String>,
    /// Also create a textbook Raft in Python, as a model for any language. It runs both as a
    /// subprocess and as a server that reports Raft events.
    #[arg(long)]
    python: bool,
    /// The source of squall: a git URL, which CI installs it from. A generated crate also accepts a
    /// local path or a version, and a Go module a local path. Their default is the source
    /// directory that this binary was built from.
    #[arg(long, value_name = "SOURCE")]
    squall: Option<String>,
}

/// A Raft library whose applications can run inside a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InProcessLibrary {
    RaftRs,
    Openraft,
    HashicorpRaft,
}

/// The kind of new project that `squall init` sets up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Template<'a> {
    /// A scenario for Squall's built-in node.
    Reference,
    /// A crate with this name, which contains an adapter.
    Adapter(&'a str),
    Openraft,
    RaftRs,
    Hashicorp,
    Python,
    Server,
}

impl Template<'_> {
    /// Returns the flag that selects this template, with a leading space.
    fn flag(self) -> String {
        match self {
            Template::Reference => String::new(),
            Template::Adapter(name) => format!(" --system {}", format::shell_quote(name)),
            Template::Openraft => " --in-process openraft".to_owned(),
            Template::RaftRs => " --in-process raft-rs".to_owned(),
            Template::Hashicorp => " --in-process hashicorp-raft".to_owned(),
            Template::Python => " --python".to_owned(),
            Template::Server => " --server".to_owned(),
        }
    }
}

impl InitArgs {
    fn template(&self) -> Template<'_> {
        if let Some(name) = &self.system {
            return Template::Adapter(name);
        }

        match self.in_process {
            Some(InProcessLibrary::RaftRs) => Template::RaftRs,
            Some(InProcessLibrary::Openraft) => Template::Openraft,
            Some(InProcessLibrary::HashicorpRaft) => Template::Hashicorp,
            None if self.python => Template::Python,
            None if self.server => Template::Server,
            None => Template::Reference,
        }
    }
}

const SCENARIO: &str = "scenarios/basic.toml";

const WORKFLOW: &str = ".github/workflows/squall.yml";

const DESCRIPTION: &str = "server.toml";

const KNOWN_FAILURES: &str = "known-failures.toml";

const KNOWN_FAILURES_TEMPLATE: &str = include_str!("init/known-failures.toml");

const WORKFLOW_HINT: &str = "      CI  add `--squall GIT_URL` to get a GitHub workflow\n";

/// The `.gitignore` entry for saved runs and sweeps.
const IGNORED: &str = "/.squall";

/// The placeholder crate name in the templates.
const NAME: &str = "my-raft";

/// The directory of a Go module that has its copy of the SDK.
const GO_SDK: &str = "third_party/squall";

/// The template for an example application: its package name, its manifest, and the path and contents of each other
/// file.
type Application = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

macro_rules! application {
    ($directory:literal: $($path:literal),+) => {
        application!(@ $directory: $($path,)+ "src/lib.rs", "src/disk.rs", "examples/squall.rs",
            "tests/simulation/main.rs", "tests/simulation/sut.rs")
    };
    (@ $directory:literal: $($path:literal),+) => {(
        concat!($directory, "-kv"),
        include_str!(concat!("init/", $directory, "/manifest.toml")),
        &[$(($path, include_str!(concat!("init/", $directory, "/", $path)))),+],
    )};
}

const OPENRAFT: Application = application!("openraft": "src/log_store.rs", "src/state_machine.rs");

const RAFT_RS: Application = application!("raft-rs": "src/server.rs", "src/storage.rs", "src/lease.rs",
    "tests/simulation/lease_tests.rs", "tests/simulation/lease_workload.rs");

/// The parts of the commands that test a project's system.
#[derive(Clone, Copy)]
struct Usage {
    /// The comment line with the command that builds the system, if it needs one.
    setup: &'static str,
    command: &'static str,
    /// The flags that select the system, with a trailing space.
    flags: &'static str,
    /// The lines of the scenario that select the system, so that it never runs on the built-in node.
    sut: &'static str,
}

const BUILT_IN: Usage = Usage { setup: "", command: "squall", flags: "", sut: "" };
const ADAPTER: Usage = Usage { command: "cargo run --profile test -F cli --", ..BUILT_IN };
const APPLICATION: Usage =
    Usage { command: "cargo run --profile test -F cli --example squall --", ..BUILT_IN };
const GO_MODULE: Usage = Usage {
    setup: "#   go run squall/cmd/squall-go build -o node .\n",
    flags: "--sut exec:./node ",
    sut: "sut = \"exec:./node\"\n",
    ..BUILT_IN
};
const PYTHON: Usage = Usage {
    flags: "--sut 'exec:python3 -S adapter.py' ",
    sut: "sut = \"exec:python3 -S adapter.py\"\n",
    ..BUILT_IN
};

/// Runs `squall init`.
pub(crate) fn init(args: InitArgs, context: &Context) -> Result<(), CommandError> {
    let args = prompt_if_interactive(args)?;
    let template = args.template();
    let squall = args.squall.as_deref();
    let directory = match (&args.directory, template) {
        (Some(directory), _) => directory.as_path(),
        (None, Template::Adapter(name)) => Path::new(name),
        (None, _) => Path::new("."),
    };

    if let Some(library) = args.observe {
        return output::print_result(&observe::set_up(library, directory, squall, context.color)?);
    }

    let mut parts =
        template_files(template, directory, squall, context.systems.declared_options())?;
    let location = Location::of(directory, squall.is_some_and(workflow::is_url));
    location.place_workflow(&mut parts);
    let mut project = Project::new(directory, upgrade_command(template), context.color);
    let is_set_up = project.is_set_up(&parts);
    if is_set_up {
        // By now, the user may have edited or deleted any of the example's files. Only add what a
        // workflow needs, because a user who wants one later passes `--squall`.
        parts.retain(|part| match part {
            Part::Starter { path, .. } => {
                let is_for_ci = *path == location.workflow() || path == KNOWN_FAILURES;
                squall.is_some() && is_for_ci && !project.has(path)
            }
            Part::Generated { .. } | Part::KnownFailures { .. } => true,
        });
    } else {
        check_conflicts(&project, &parts)?;
    }

    for part in &parts {
        project.install(part)?;
    }
    format_rust(directory, &parts);
    project.ignore(&ignored_paths(template))?;

    location.report_ignored_workflow(&mut project);
    let mut text = project.into_report(&location.workflow());
    if !is_set_up {
        text.push_str(&next_steps(template, directory, squall));
        text.extend(ci_hint(template, squall));
    }
    output::print_result(&text)
}

/// Returns the command that upgrades a project, if it is run in the project's directory.
fn upgrade_command(template: Template<'_>) -> String {
    let rest = match template {
        Template::Adapter(_) => " .",
        Template::Hashicorp => " --squall SOURCE",
        _ => "",
    };
    format!("squall init{}{rest}", template.flag())
}

fn template_files(
    template: Template<'_>,
    directory: &Path,
    squall: Option<&str>,
    options: &[OptionSpec],
) -> Result<Vec<Part>, CommandError> {
    match template {
        Template::Adapter(name) => system_files(name, squall, options),
        Template::Openraft => application_files(OPENRAFT, directory, squall, options),
        Template::RaftRs => application_files(RAFT_RS, directory, squall, options),
        Template::Hashicorp => go_files(directory, squall, options),
        Template::Python => python_files(squall, options),
        Template::Server => server_files(directory, squall),
        Template::Reference => {
            let revision = squall.map(Revision::head_of).transpose()?;
            Ok(repository_files(
                revision.as_ref().map(workflow::for_built_in_node),
                BUILT_IN,
                options,
            ))
        }
    }
}

/// Fails if the user has a file that is in the way of any of the `parts`.
fn check_conflicts(project: &Project<'_>, parts: &[Part]) -> Result<(), CommandError> {
    let conflicts = parts.iter().filter(|part| project.conflicts_with(part));
    let conflicts = Vec::from_iter(conflicts.map(Part::path));
    if conflicts.is_empty() {
        return Ok(());
    }

    let is = if conflicts.len() == 1 { "is" } else { "are" };
    let names = conflicts.join(", ");
    Err(CommandError::bad_input(format!(
        "{names} {is} already present with different contents; nothing was written"
    )))
}

/// Formats the Rust files of a new crate, as `cargo new` does. Their layout depends on the crate's name,
/// and on any `rustfmt.toml` above it.
fn format_rust(directory: &Path, parts: &[Part]) {
    let paths = parts.iter().map(Part::path);
    let sources = Vec::from_iter(paths.filter(|path| Syntax::of(path) == Some(Syntax::Rust)));
    if !sources.is_empty() {
        // The crate also works if rustfmt isn't installed.
        let _ = Command::new("rustfmt")
            .arg("--edition=2024")
            .args(sources)
            .current_dir(directory)
            .output();
    }
}

/// Returns the start of a command line that must run in `directory`.
fn change_to(directory: &Path) -> String {
    match directory == Path::new(".") {
        true => String::new(),
        false => format!("cd {} && ", format::quote_path(directory)),
    }
}

/// Returns the lines that tell the user how to try out the new project.
fn next_steps(template: Template<'_>, directory: &Path, squall: Option<&str>) -> String {
    let here = change_to(directory);

    match template {
        Template::Adapter(_) => format!(
            "    note  Whose storage and replies do you want to test? This adapter takes its\n          \
             log, store and replies from squall-kit. If you have your own, test\n          \
             your binary with `squall init --server` instead.\n    \
             next  {here}cargo test\n          then follow the numbered comments in \
             src/lib.rs\n"
        ),
        Template::Openraft | Template::RaftRs => {
            format!("    next  {here}cargo test\n          then read tests/simulation/sut.rs\n")
        }
        Template::Hashicorp => {
            format!("    next  {here}go mod tidy && go test\n          then read main.go\n")
        }
        Template::Python => format!(
            "    next  {here}squall sweep {}--seeds 20\n          \
             squall sweep --sut server:server.toml --seeds 20\n          then read raft.py\n",
            PYTHON.flags
        ),
        Template::Server => format!(
            "    next  replace etcd with your server in server.toml (see\n          \
             guide/servers.md in the book), then run\n          \
             {here}squall sweep --sut server:server.toml --seeds 20\n"
        ),
        Template::Reference if squall.is_some() => format!(
            "    note  the workflow tests Squall's built-in node, not your own code\n    \
             next  {here}squall run basic\n"
        ),
        Template::Reference => format!("    next  {here}squall run basic\n"),
    }
}

/// Returns a line of advice, if the new project can't run in CI without a git URL of Squall.
fn ci_hint(template: Template<'_>, squall: Option<&str>) -> Option<&'static str> {
    let is_crate = matches!(template, Template::Adapter(_) | Template::Openraft | Template::RaftRs);
    if !is_crate && !squall.is_some_and(workflow::is_url) {
        Some(WORKFLOW_HINT)
    } else if is_crate && squall.is_none_or(|source| find_package(source).is_some()) {
        Some("      CI  Cargo.toml has local paths; CI needs `--squall GIT_URL`\n")
    } else {
        None
    }
}

/// Returns the entries of `.gitignore` for the output of builds and runs.
fn ignored_paths(template: Template<'_>) -> Vec<&'static str> {
    match template {
        Template::Adapter(_) | Template::Openraft | Template::RaftRs => vec!["/target", IGNORED],
        Template::Hashicorp => vec!["/node", IGNORED],
        Template::Python => vec!["__pycache__", IGNORED],
        Template::Reference | Template::Server => vec![IGNORED],
    }
}

fn repository_files(workflow: Option<String>, usage: Usage, options: &[OptionSpec]) -> Vec<Part> {
    let schema = squall_scenario::format_schema(&squall_scenario::scenario_schema(options));
    let scenario = include_str!("init/scenario.toml")
        .replace("# SETUP\n", usage.setup)
        .replace("# SUT\n", usage.sut)
        .replace("COMMAND", usage.command)
        .replace("FLAGS", usage.flags);

    let mut files = vec![
        Part::starter(SCENARIO, scenario),
        Part::generated("scenarios/scenario.schema.json", schema),
    ];
    if let Some(text) = workflow {
        files.extend([Part::starter(WORKFLOW, text), known_failures_file()]);
    }
    files
}

fn known_failures_file() -> Part {
    Part::starter(KNOWN_FAILURES, KNOWN_FAILURES_TEMPLATE)
}

/// Returns the files for `--python`: the default ones, plus the example.
fn python_files(squall: Option<&str>, options: &[OptionSpec]) -> Result<Vec<Part>, CommandError> {
    let revision = squall.map(Revision::head_of).transpose()?;
    let mut files = repository_files(revision.as_ref().map(workflow::for_python), PYTHON, options);
    files.extend([
        Part::starter("raft.py", include_str!("init/python/raft.py")),
        Part::starter("wal.py", include_str!("init/python/wal.py")),
        Part::starter("adapter.py", include_str!("init/python/adapter.py")),
        Part::starter("server.py", include_str!("init/python/server.py")),
        Part::starter("server.toml", include_str!("init/python/server.toml")),
    ]);
    Ok(files)
}

/// Returns the files for `--server`.
fn server_files(directory: &Path, squall: Option<&str>) -> Result<Vec<Part>, CommandError> {
    let mut files = vec![
        Part::starter(DESCRIPTION, squall_server::EXAMPLE),
        description_schema_file(),
        known_failures_file(),
    ];
    if let Some(url) = squall {
        let install = workflow::install_server(directory);
        files.push(workflow::for_server(&Revision::head_of(url)?, DESCRIPTION, &install));
    }
    files.extend(workflow::container_files(directory, squall.is_some()));
    Ok(files)
}

fn description_schema_file() -> Part {
    Part::generated("server.schema.json", format!("{:#}\n", squall_server::description_schema()))
}

/// Returns the files for `--system`: the default ones, plus a crate named `name`.
fn system_files(
    name: &str,
    squall: Option<&str>,
    options: &[OptionSpec],
) -> Result<Vec<Part>, CommandError> {
    let named = |text: &str| rename_crate(text, NAME, name);
    let manifest = with_sources(&named(include_str!("init/system/manifest.toml")), squall)?;

    let mut files = repository_files(Some(workflow::for_adapter_crate()), ADAPTER, options);
    let one = "# Change this to 3 once your library can elect a leader.\nnodes = 1\n";
    let swarm = "swarm --set cluster.nodes=1 --budget";
    if let Part::Starter { text: scenario, .. } = &mut files[0] {
        *scenario = scenario.replace("nodes = 3\n", one).replace("swarm --budget", swarm);
    }

    files.extend([
        Part::starter("Cargo.toml", manifest),
        Part::starter("src/lib.rs", named(include_str!("init/system/lib.rs"))),
        Part::starter("src/main.rs", named(include_str!("init/system/main.rs"))),
        Part::starter("tests/simulation.rs", named(include_str!("init/system/test.rs"))),
    ]);
    Ok(files)
}

/// Returns the files for `--in-process` in Rust: the default ones, plus the application.
fn application_files(
    (example, manifest, sources): Application,
    directory: &Path,
    squall: Option<&str>,
    options: &[OptionSpec],
) -> Result<Vec<Part>, CommandError> {
    let mut files = repository_files(Some(workflow::for_application_crate()), APPLICATION, options);
    files.push(Part::starter("Cargo.toml", with_sources(manifest, squall)?));
    files.extend(sources.iter().map(|(path, text)| Part::starter(path, *text)));

    // Like `cargo init`, name the package after its directory, unless a dependency has that name.
    let is_free = |name: &String| !manifest.contains(&format!("\n{name} = "));
    let name = package_name(directory).filter(is_free).unwrap_or_else(|| example.to_owned());
    for part in &mut files {
        if let Part::Starter { text, .. } = part {
            *text = rename_crate(text, example, &name);
        }
    }
    Ok(files)
}

/// Returns the files for `--in-process hashicorp-raft`: the default ones, plus a Go module.
fn go_files(
    directory: &Path,
    squall: Option<&str>,
    options: &[OptionSpec],
) -> Result<Vec<Part>, CommandError> {
    let source = squall.or(own_checkout());
    let revision =
        source.filter(|text| workflow::is_url(text)).map(Revision::head_of).transpose()?;
    let sdk = match &revision {
        Some(revision) => fetch_go_sdk(revision)?,
        None => {
            let package = source.and_then(find_package).ok_or_else(|| {
                CommandError::bad_input(
                    "a Go module needs --squall <SOURCE>: a git URL or a local checkout of Squall",
                )
            })?;
            read_go_sdk(&crate_path(&package, "sdk/go"))?
        }
    };

    // Go reserves two module paths.
    let name = package_name(directory).filter(|name| !matches!(&**name, "go" | "toolchain"));
    let name = name.unwrap_or_else(|| "hashicorp-kv".to_owned());
    let manifest =
        include_str!("init/hashicorp/manifest.txt").replace("SDK_SOURCE", &format!("./{GO_SDK}"));
    let sources = [
        ("go.mod", &*manifest),
        ("fsm.go", include_str!("init/hashicorp/fsm.go.txt")),
        ("main.go", include_str!("init/hashicorp/main.go.txt")),
        ("main_test.go", include_str!("init/hashicorp/main_test.go.txt")),
    ];
    let adapt = |text: &str| {
        let text = text.trim_start_matches("//go:build go1.27\n\n");
        text.replace("hashicorp-kv", &name).replace("seeds = 1\n", "seeds = 5\n")
    };

    let mut files =
        repository_files(revision.as_ref().map(workflow::for_go_module), GO_MODULE, options);
    files.extend(sources.map(|(path, text)| Part::starter(path, adapt(text))));
    files.push(Part::Generated { path: GO_SDK.to_owned(), files: sdk });
    Ok(files)
}

fn fetch_go_sdk(revision: &Revision) -> Result<Files, CommandError> {
    let clone = std::env::temp_dir().join(format!("squall-init-{}", std::process::id()));
    fs::create_dir(&clone).map_err(|error| {
        CommandError::environment(format!("cannot create {}: {error}", clone.display()))
    })?;

    let files = revision.check_out(&clone).and_then(|()| read_go_sdk(&clone.join("crates/sdk/go")));
    let _ = fs::remove_dir_all(clone);
    files
}

/// Reads the Go SDK without its tests and examples. A module gets a copy, because the SDK has no
/// module path that Go could download it from. Go only reads the `go.sum` of the main module.
fn read_go_sdk(root: &Path) -> Result<Files, CommandError> {
    fn collect(directory: &Path, target: &str, files: &mut Files) -> io::Result<()> {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_hidden = name.starts_with('.');
            let is_unused = ["examples", "testdata", "go.sum"].contains(&&*name);
            if is_hidden || is_unused || name.ends_with("_test.go") {
                continue;
            }

            let target = format!("{target}/{name}");
            match path.is_dir() {
                true => collect(&path, &target, files)?,
                false => files.push((target, fs::read_to_string(&path)?)),
            }
        }
        Ok(())
    }

    let mut files = Vec::new();
    collect(root, GO_SDK, &mut files).map_err(|error| {
        CommandError::bad_input(format!(
            "cannot read the Go SDK in crates/sdk/go of --squall: {error}"
        ))
    })?;

    files.sort();
    Ok(files)
}

/// Returns the root of the checkout of Squall that this crate was built from, if there is one.
fn own_checkout() -> Option<&'static str> {
    let checkout = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
    Path::new(checkout).join("crates/sdk").is_dir().then_some(checkout)
}

/// Returns the directory of the `squall` crate, given that directory or the root of a checkout.
fn find_package(path: &str) -> Option<PathBuf> {
    let path = Path::new(path);
    let is_package = |directory: &PathBuf| {
        let manifest = fs::read_to_string(directory.join("Cargo.toml")).unwrap_or_default();
        manifest.contains("name = \"squall\"")
    };
    let candidates = [path.to_owned(), path.join("crates/tools/squall")];
    candidates.into_iter().find(is_package)?.canonicalize().ok()
}

/// Returns the path of `crates/{directory}`, given the directory of the `squall` crate.
fn crate_path(package: &Path, directory: &str) -> PathBuf {
    let path = package.join("../..").join(directory);
    path.canonicalize().unwrap_or(path)
}

/// Returns the name of `directory` as a crate name, or `None` if it can't be turned into one.
fn package_name(directory: &Path) -> Option<String> {
    let path = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
    let name = path.file_name()?.to_str()?.to_lowercase().replace([' ', '.'], "-");
    parse_crate_name(&name).ok()
}

/// Replaces a crate's name, both as a package name and in Rust paths.
fn rename_crate(text: &str, old: &str, new: &str) -> String {
    let module = |name: &str| name.replace('-', "_");
    text.replace(old, new).replace(&module(old), &module(new))
}

/// Fills in the sources of Squall's crates in the template of a `Cargo.toml`. For example,
/// `SOURCE(sdk/kit)` stands for the crate in `crates/sdk/kit`.
fn with_sources(manifest: &str, squall: Option<&str>) -> Result<String, CommandError> {
    let mut manifest = manifest.to_owned();
    for directory in ["tools/squall", "tools/commands", "sdk/assert", "sdk/kit"] {
        let source = dependency_source(squall, directory)?;
        manifest = manifest.replace(&format!("SOURCE({directory})"), &source);
    }
    Ok(manifest)
}

/// Returns the source of the crate in `crates/{directory}`, such as `git = "..."`.
///
/// The default is the checkout that this binary was built from. It is never a registry, where the name
/// could belong to an unrelated crate.
fn dependency_source(text: Option<&str>, directory: &str) -> Result<String, CommandError> {
    let text = text.or(own_checkout()).ok_or_else(|| {
        CommandError::bad_input("missing --squall <SOURCE>: a local path, a git URL or a version")
    })?;

    if text.contains("://") {
        return Ok(format!("git = {text:?}"));
    }
    if text.starts_with(|c: char| c.is_ascii_digit() || "^=~".contains(c)) {
        return Ok(format!("version = {text:?}"));
    }

    let package = find_package(text).ok_or_else(|| {
        CommandError::bad_input(format!(
            "cannot find the squall crate in `{text}`; --squall expects a local path, a git URL \
             or a version"
        ))
    })?;
    Ok(format!("path = {:?}", crate_path(&package, directory)))
}

/// The names that generated code can't use for its own crate: Rust's keywords, its built-in crates, the
/// directories in which Cargo can't put a binary, and Squall's crates.
const RESERVED_NAMES: &str = "abstract as async await become box break const continue crate do dyn \
    else enum extern false final fn for gen if impl in let loop macro match mod move mut override priv \
    pub ref return self static struct super trait true try type typeof unsafe unsized use virtual \
    where while yield alloc core proc_macro std test build deps examples incremental squall \
    squall_assert squall_commands squall_kit";

/// Validates the name of the new crate.
fn parse_crate_name(text: &str) -> Result<String, String> {
    let is_word = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
    let is_name = text.starts_with(|c: char| c.is_ascii_lowercase()) && text.chars().all(is_word);
    let is_free = !RESERVED_NAMES.split(' ').any(|reserved| reserved == text.replace('-', "_"));
    match is_name && is_free {
        true => Ok(text.to_owned()),
        false => Err(
            "expected a crate name that starts with a lowercase letter, contains only a-z, 0-9, \
             `-` and `_`, and is not reserved, like a keyword of Rust"
                .to_owned(),
        ),
    }
}

/// Prompts for the arguments if none were given and the terminal is interactive. Otherwise, returns
/// `args` unchanged.
fn prompt_if_interactive(args: InitArgs) -> Result<InitArgs, CommandError> {
    let has_flags =
        args.template() != Template::Reference || args.observe.is_some() || args.squall.is_some();
    if has_flags || !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(args);
    }

    let args = prompt(args, &mut io::stdin().lock(), &mut io::stderr())?;
    output::eprint_line(&format!(
        "\nEquivalent command: {} init{}\n",
        invocation::command_name(),
        flags(&args)
    ));
    Ok(args)
}

fn prompt(
    mut args: InitArgs,
    input: &mut dyn BufRead,
    output: &mut dyn Write,
) -> Result<InitArgs, CommandError> {
    let mut ask = |question: &str, check: &dyn Fn(&str) -> Result<(), String>| loop {
        let mut line = String::new();
        // A failure to show the prompt is harmless; end of input is handled below.
        let _ = write!(output, "{question}: ").and_then(|()| output.flush());
        if input.read_line(&mut line).unwrap_or_default() == 0 {
            return Err(CommandError::bad_input("unexpected end of input; nothing was written"));
        }

        match check(line.trim()) {
            Ok(()) => return Ok(line.trim().to_owned()),
            Err(reason) => _ = writeln!(output, "{}", format::wrap_text(&reason, 0, 2)),
        }
    };

    let message_of = |error: CommandError| error.message;
    let is_subject = |text: &str| match ["1", "2", "3", "4", "5", "6"].contains(&text) {
        true => Ok(()),
        false => Err("Enter a number from 1 to 6.".to_owned()),
    };
    let is_repository = |text: &str| Revision::head_of(text).map(drop).map_err(message_of);
    let is_source = |text: &str| dependency_source(Some(text), "kit").map(drop).map_err(message_of);
    let source_question = "Source of the squall dependency (local path, git URL or version)";

    match &*ask(&format!("{FIRST_PROMPT}\n1 to 6"), &is_subject)? {
        "3" => {
            let is_name = |text: &str| match text {
                "" => Ok(()),
                name => parse_crate_name(name).map(drop),
            };
            let name = ask(&format!("Name of the new crate [{NAME}]"), &is_name)?;
            args.system = Some(if name.is_empty() { NAME.to_owned() } else { name });
            args.squall = Some(ask(source_question, &is_source)?);
        }
        "1" => {
            let answer =
                ask(&library_question::<InProcessLibrary>(), &is_library::<InProcessLibrary>)?;
            args.in_process = InProcessLibrary::from_str(&answer, false).ok();

            let is_checkout = |text: &str| {
                go_files(Path::new("."), Some(text), &[]).map(drop).map_err(message_of)
            };
            args.squall = Some(match args.template() {
                Template::Hashicorp => {
                    ask("Source of the Go SDK (git URL or local path)", &is_checkout)?
                }
                _ => ask(source_question, &is_source)?,
            });
        }
        choice => {
            if choice == "4" {
                let answer = ask(&library_question::<Library>(), &is_library::<Library>)?;
                args.observe = Library::from_str(&answer, false).ok();
            }
            args.server = choice == "2";
            args.python = choice == "5";

            let question = "Git URL that CI installs squall from [leave empty for no CI]";
            let address = ask(question, &|text| match text {
                "" => Ok(()),
                address => is_repository(address),
            })?;
            args.squall = Some(address).filter(|address| !address.is_empty());
        }
    }

    Ok(args)
}

/// Returns the name of a library on the command line.
fn library_name(library: &impl ValueEnum) -> String {
    library.to_possible_value().expect("no library is hidden").get_name().to_owned()
}

fn library_question<L: ValueEnum>() -> String {
    let names = Vec::from_iter(L::value_variants().iter().map(library_name));
    format!("Library ({})", names.join(", "))
}

fn is_library<L: ValueEnum>(text: &str) -> Result<(), String> {
    L::from_str(text, false).map(drop).map_err(|_| "Enter one of these names.".to_owned())
}

/// Returns the command-line flags that are equivalent to `args`.
fn flags(args: &InitArgs) -> String {
    let mut flags = args.template().flag();

    if let Some(library) = &args.observe {
        flags += &format!(" --observe {}", library_name(library));
    }
    if let Some(source) = &args.squall {
        flags += &format!(" --squall {}", format::shell_quote(source));
    }
    if let Some(directory) = &args.directory {
        flags += &format!(" {}", format::quote_path(directory));
    }

    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(answers: &str) -> (Result<InitArgs, CommandError>, String) {
        let mut printed = Vec::new();
        let args = prompt(InitArgs::default(), &mut answers.as_bytes(), &mut printed);
        (args, String::from_utf8(printed).expect("UTF-8"))
    }

    #[test]
    fn answers_become_flags() {
        assert_eq!(flags(&asked("6\n\n").0.expect("answered")), "");
        assert_eq!(flags(&asked("2\n\n").0.expect("answered")), " --server");
        assert_eq!(flags(&asked("5\n\n").0.expect("answered")), " --python");
        let (args, printed) = asked("3\nMy Raft\noar-raft\n1.2\n");
        assert_eq!(flags(&args.expect("answered")), " --system oar-raft --squall 1.2");
        assert!(printed.contains("expected a crate name"), "{printed}");
        assert_eq!(flags(&asked("4\netcd-raft\n\n").0.expect("answered")), " --observe etcd-raft");
        let (args, printed) = asked("1\netcd-raft\nraft-rs\n1.2\n");
        assert_eq!(flags(&args.expect("answered")), " --in-process raft-rs --squall 1.2");
        assert!(printed.contains("Enter one of these names"), "{printed}");
        let (args, printed) = asked("9\n6\nnowhere\n");
        assert!(args.is_err_and(|error| error.message.contains("nothing was written")));
        assert!(printed.contains("from 1 to 6") && printed.contains("not a URL"), "{printed}");
    }
}
