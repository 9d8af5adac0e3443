//! The GitHub workflows that `squall init` generates.
//!
//! All simulated projects share one workflow. It verifies the saved cases on every push, sweeps for a
//! few minutes on a pull request, and sweeps for longer every night. They differ in the steps that
//! prepare the system under test, and in the arguments that select it.
//!
//! Each cache is saved as soon as it is filled. `actions/cache` and `actions/setup-go` would only save it
//! after a job has passed, and a job fails for as long as the sweep finds a bug.
//!
//! A server's trace depends on its shared libraries, and GitHub's runners change every week. Its job
//! therefore builds on the runner, but runs Squall in a container image, which a developer can get too.

use std::path::Path;
use std::process::Command;

use super::WORKFLOW;
use super::project::Part;
use crate::printing::output::CommandError;

const INSTALL_SQUALL: &str = include_str!("workflow/install-squall.yml");
const TEST_CRATE: &str = include_str!("workflow/test-crate.yml");

/// The script that runs a command in a server's image.
const DOCKER_RUN: &str = ".github/squall/docker-run.sh";

const SECCOMP_PROFILE: &str = ".github/squall/seccomp.json";

/// The runner that builds a server. It must have the same release of Ubuntu as [`IMAGE_VARIABLE`].
const SERVER_RUNNER: &str = "ubuntu-24.04";

const IMAGE_VARIABLE: &str = "  # The image in which the server runs. It has the runner's release of Ubuntu, so that programs which are
  # built there find their libraries. If you need more, name a published image that is based on it. To
  # keep one version for all runs, paste the digest that the step \"Pin the image\" prints.
  IMAGE: buildpack-deps:noble
";

/// A commit in a git repository of Squall.
pub(super) struct Revision {
    url: String,
    commit: String,
}

impl Revision {
    /// Looks up the repository's HEAD. Fails if the repository can't be reached.
    pub(super) fn head_of(url: &str) -> Result<Revision, CommandError> {
        let bad = |reason: &str| {
            CommandError::bad_input(format!(
                "invalid --squall value `{url}`: {reason}; expected the URL of a git repository"
            ))
        };

        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:/@+%".contains(c);
        if !is_url(url) || !url.chars().all(is_plain) {
            return Err(bad("not a URL"));
        }

        let output = git().args(["ls-remote", "--exit-code", "--", url, "HEAD"]).output();
        let output = output.map_err(|error| bad(&format!("cannot run git: {error}")))?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        match stdout.split_whitespace().next() {
            Some(commit) if output.status.success() => {
                Ok(Revision { url: url.to_owned(), commit: commit.to_owned() })
            }
            _ => Err(bad("`git ls-remote` failed")),
        }
    }

    /// Copies the files of this commit to a new directory.
    pub(super) fn check_out(&self, directory: &Path) -> Result<(), CommandError> {
        let Revision { url, commit } = self;
        let succeeds =
            |command: &mut Command| command.status().is_ok_and(|status| status.success());
        let is_done =
            succeeds(git().args(["clone", "-q", "--no-checkout", "--", url]).arg(directory))
                && succeeds(git().arg("-C").arg(directory).args(["checkout", "-q", commit]));
        match is_done {
            true => Ok(()),
            false => Err(CommandError::environment(format!("cannot clone {url}"))),
        }
    }

    fn variables(&self) -> String {
        let Revision { url, commit } = self;
        format!(
            "env:\n  # The repository and revision to install squall from. Seeds only reproduce with \
             the same revision.\n  SQUALL_GIT: {url}\n  SQUALL_REV: \"{commit}\"\n"
        )
    }
}

pub(super) fn is_url(source: &str) -> bool {
    source.contains("://")
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.env("GIT_TERMINAL_PROMPT", "0");
    git
}

/// The parts of the workflow that depend on the project.
struct Sweep<'a> {
    header: &'a str,
    /// The revision to install, unless Cargo builds Squall as a dependency.
    squall: Option<&'a Revision>,
    /// The entries of `env` that follow those of the revision.
    variables: &'a str,
    runner: &'a str,
    /// The steps that build and test the system.
    setup: &'a str,
    /// The command that runs the sweeps.
    command: &'a str,
    /// The command that a failed sweep prints for rerunning a seed.
    printed: &'a str,
    /// The arguments that select the scenarios and the system.
    subject: &'a str,
    /// The steps that create the `artifact`.
    pack: &'a str,
    /// The path to upload after a failure.
    artifact: &'a str,
    /// The text before the commands in the comment on a pull request.
    advice: &'a str,
}

impl Sweep<'_> {
    const DEFAULT: Sweep<'static> = Sweep {
        header: "",
        squall: None,
        variables: "",
        runner: "ubuntu-latest",
        setup: "",
        command: "squall",
        printed: "squall",
        subject: "swarm scenarios/*.toml",
        pack: "",
        artifact: ".squall",
        advice: "To reproduce:",
    };

    fn render(&self) -> String {
        // A fresh runner has never chosen the system that the saved cases name.
        let sut = self.subject.split_once("--sut ");
        let trust = sut.map(|(_, sut)| format!("--trust {sut} ")).unwrap_or_default();

        let install = if self.squall.is_some() { INSTALL_SQUALL } else { "" };
        let variables = match self.squall {
            Some(revision) => format!("{}{}\n", revision.variables(), self.variables),
            None => String::new(),
        };

        include_str!("workflow/sweep.yml")
            .replace("RUNNER", self.runner)
            .replace("ADVICE", self.advice)
            .replace("TRUST", &trust)
            .replace("COMMAND ", &format!("{} ", self.command))
            .replace("PRINTED", self.printed)
            .replace("SUBJECT", self.subject)
            .replace("      # PACK\n", self.pack)
            .replace("ARTIFACT", self.artifact)
            .replace("# HEADER\n", self.header)
            .replace("      # SETUP\n", &format!("{install}{}", self.setup))
            .replace("# ENV\n", &variables)
    }
}

pub(super) fn for_built_in_node(squall: &Revision) -> String {
    let header = "# This workflow tests Squall's built-in Raft node, not the code in this repository. \
                  To test your own\n# system, add `--sut 'exec:PATH'` to the sweeps, or generate a \
                  project with a flag of `squall init`.\n";
    Sweep { header, squall: Some(squall), ..Sweep::DEFAULT }.render()
}

pub(super) fn for_adapter_crate() -> String {
    let sweep = Sweep {
        header: "# This workflow tests the system that this crate passes to `squall_commands::main`.\n# Remove \
                 `--set cluster.nodes=1` from the sweeps once your library can elect a leader.\n",
        setup: TEST_CRATE,
        command: "cargo run --profile sweep -F cli --",
        printed: super::ADAPTER.command,
        subject: "swarm scenarios/*.toml --set cluster.nodes=1",
        ..Sweep::DEFAULT
    };
    sweep.render()
}

pub(super) fn for_application_crate() -> String {
    let sweep = Sweep {
        header: "# This workflow tests the system that examples/squall.rs passes to `squall_commands::main`.\n",
        setup: TEST_CRATE,
        command: "cargo run --profile sweep -F cli --example squall --",
        printed: super::APPLICATION.command,
        ..Sweep::DEFAULT
    };
    sweep.render()
}

/// Returns the steps that install Go and then `build` something, with a cache.
pub(super) fn with_go(build: &str) -> String {
    include_str!("workflow/with-go.yml").replace("      # STEPS\n", build)
}

pub(super) fn for_go_module(squall: &Revision) -> String {
    let build = with_go(include_str!("workflow/build-go-module.yml"));
    let sweep = Sweep {
        header: "# This workflow tests the system that this module passes to `squall.Main`.\n",
        squall: Some(squall),
        setup: &format!("{build}      - run: go test ./...\n"),
        subject: "swarm scenarios/*.toml --sut exec:./node",
        ..Sweep::DEFAULT
    };
    sweep.render()
}

pub(super) fn for_python(squall: &Revision) -> String {
    let sweep = Sweep {
        header: "# This workflow tests raft.py through adapter.py.\n",
        squall: Some(squall),
        setup: include_str!("workflow/install-python.yml"),
        subject: "swarm scenarios/*.toml --sut 'exec:python3 -S adapter.py'",
        ..Sweep::DEFAULT
    };
    sweep.render()
}

/// Returns the steps that install the example server, which the user replaces with their own. If Maven
/// or Gradle builds the project in `root`, they also install a JDK.
pub(super) fn install_server(root: &Path) -> String {
    const JVM_BUILD_FILES: [&str; 5] =
        ["pom.xml", "build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts"];

    let needs_jdk = JVM_BUILD_FILES.iter().any(|file| root.join(file).exists());
    let jdk = if needs_jdk { include_str!("workflow/install-jdk.yml") } else { "" };
    format!("{jdk}{}", include_str!("workflow/install-etcd.yml"))
}

/// Returns the workflow for the server in `description`, which the steps in `build` put
/// into `.squall/bin`.
pub(super) fn for_server(squall: &Revision, description: &str, build: &str) -> Part {
    let header = format!(
        "# This workflow tests the server that {description} describes. A run's hash depends on the \
         server's binary\n# and libraries, so only the verdicts of the saved cases are verified.\n"
    );
    let in_image = format!("sh {DOCKER_RUN}");
    let pack = include_str!("workflow/pack-server.yml")
        .replace("IN_IMAGE", &in_image)
        .replace("DESCRIPTION", description);

    let sweep = Sweep {
        header: &header,
        squall: Some(squall),
        variables: IMAGE_VARIABLE,
        runner: SERVER_RUNNER,
        setup: &format!("{build}{}", include_str!("workflow/pin-image.yml")),
        // Naming a scenario would leave out the basic tests.
        subject: &format!("--sut server:{description}"),
        command: &format!("{in_image} squall"),
        pack: &pack,
        artifact: "squall.tar",
        advice: "These runs depend on the binary and its libraries, so see the summary of the job to \
                 replay them:",
        ..Sweep::DEFAULT
    };
    Part::starter(WORKFLOW, sweep.render())
}

/// Returns the files with which a server's workflow starts its container. The project in `root` needs
/// them if it gets a workflow now, or has got one earlier.
pub(super) fn container_files(root: &Path, gets_workflow: bool) -> Vec<Part> {
    if !gets_workflow && !root.join(DOCKER_RUN).exists() && !root.join(SECCOMP_PROFILE).exists() {
        return Vec::new();
    }

    vec![
        Part::generated(DOCKER_RUN, include_str!("workflow/docker-run.sh")),
        Part::generated(SECCOMP_PROFILE, include_str!("workflow/seccomp.json")),
    ]
}
