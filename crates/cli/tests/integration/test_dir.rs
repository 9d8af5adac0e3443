//! Helpers for running `squall` in a temporary directory.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Returns the path of this repository's scenarios.
pub(crate) fn scenarios() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios")
}

/// A temporary directory that is deleted on drop.
pub(crate) struct TestDir(tempfile::TempDir);

impl TestDir {
    /// Creates an empty directory whose name contains `name`.
    pub(crate) fn empty(name: &str) -> Self {
        TestDir(tempfile::TempDir::with_prefix(format!("squall-cli-{name}-")).expect("a directory"))
    }

    /// Creates a directory with a copy of the built-in scenarios, in which the most used ones are
    /// shorter and have slower clients. Writing and reading traces costs far more than simulating.
    pub(crate) fn with_scenarios(name: &str) -> Self {
        let tmp = TestDir::with_full_scenarios(name);
        for (name, duration) in [("steady", "2s"), ("crashes", "1s"), ("chaos", "2s")] {
            let file = format!("scenarios/{name}.toml");
            let text = fs::read_to_string(tmp.path(&file)).expect("cannot read the scenario");
            let shorten = |line: &str| match line {
                "[workload]" => format!("{line}\npace = {{ closed = {{ think = '50ms' }} }}\n"),
                _ if line.starts_with("pace = ") => String::new(),
                _ if line.starts_with("duration = ") => format!("duration = '{duration}'\n"),
                _ => format!("{line}\n"),
            };
            tmp.write(&file, String::from_iter(text.lines().map(shorten)));
        }
        tmp
    }

    /// Creates a directory with an exact copy of the built-in scenarios.
    pub(crate) fn with_full_scenarios(name: &str) -> Self {
        let tmp = TestDir::empty(name);
        fs::create_dir(tmp.path("scenarios")).expect("cannot create directory");
        for entry in fs::read_dir(scenarios()).expect("scenarios").flatten() {
            if entry.path().is_file() {
                let to = tmp.path("scenarios").join(entry.file_name());
                fs::copy(entry.path(), to).expect("copied");
            }
        }
        tmp
    }

    /// Returns the path of `name` inside the directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a file inside the directory.
    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).expect("written");
    }

    /// Returns the sorted names of the directory's entries.
    pub(crate) fn entries(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.0).expect("cannot read directory").flatten();
        let mut names: Vec<String> =
            entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    /// Builds a command that runs `squall` in the directory.
    pub(crate) fn squall(&self, arguments: &[&str]) -> Command {
        let mut command = self.command(env!("CARGO_BIN_EXE_squall"));
        command.args(arguments);
        command
    }

    /// Builds a command that runs `program` in the directory, with the color, CI and `SQUALL_*`
    /// environment variables removed.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.0);
        command.env("XDG_STATE_HOME", env!("CARGO_TARGET_TMPDIR"));
        command.env_remove("RUST_LOG").env_remove("RUST_BACKTRACE");
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if [
                "NO_COLOR",
                "CLICOLOR_",
                "SQUALL_",
                "CI_",
                "GITLAB_",
                "SLURM_",
                "JOB_COMPLETION_",
                "GITHUB_",
            ]
            .iter()
            .any(|prefix| text.starts_with(prefix))
            {
                command.env_remove(&name);
            }
        }
        command
    }

    /// Builds a command that runs a shell line with `squall` on the `PATH`.
    pub(crate) fn shell(&self, line: &str) -> Command {
        let program = Path::new(env!("CARGO_BIN_EXE_squall"))
            .parent()
            .expect("the binary has a parent directory");
        let path = std::env::var("PATH").unwrap_or_default();
        let mut shell = self.command("sh");
        shell.args(["-c", line]).env("PATH", format!("{}:{path}", program.display()));
        shell
    }

    /// Runs a shell line in an 80-column pseudoterminal, with `typed` as keyboard input. Both
    /// output streams are returned in `stdout`.
    #[cfg(target_os = "linux")]
    pub(crate) fn run_in_terminal(&self, line: &str, typed: &str) -> CompletedProcess {
        let mut terminal = self.shell("exec script --quiet --return --command \"$LINE\" /dev/null");
        terminal.env("LINE", format!("stty cols 80 rows 24 -echo; {line}")).env("TERM", "xterm");
        terminal.env("PAGER", "cat");
        let mut terminal = terminal
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("cannot start `script`");
        let mut keyboard = terminal.stdin.take().expect("stdin was piped");
        keyboard.write_all(typed.as_bytes()).expect("it is typed");
        // Close the input, so that an unexpected prompt can't block forever.
        drop(keyboard);
        CompletedProcess::from_output(
            terminal.wait_with_output().expect("cannot wait for `script`"),
        )
    }

    /// Runs `squall` to completion and captures its output.
    pub(crate) fn run(&self, arguments: &[&str]) -> CompletedProcess {
        CompletedProcess::from_output(self.squall(arguments).output().expect("cannot start squall"))
    }
}

/// The exit code and captured output of a finished process.
#[derive(Debug)]
pub(crate) struct CompletedProcess {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl CompletedProcess {
    /// Creates a `CompletedProcess` from the output of a process that exited normally.
    pub(crate) fn from_output(output: Output) -> Self {
        CompletedProcess {
            code: output.status.code().expect("the process was killed by a signal"),
            stdout: String::from_utf8(output.stdout).expect("UTF-8"),
            stderr: String::from_utf8(output.stderr).expect("UTF-8"),
        }
    }

    /// Parses stdout as one JSON value.
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error} in {self:?}"))
    }
}

/// Builds a command that runs the shell's built-in `kill`, because minimal systems have no `kill`
/// executable.
pub(crate) fn kill_command() -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "kill \"$@\"", "kill"]);
    command
}

/// Polls `condition` until it holds.
///
/// The time limit only keeps a broken test from hanging. It is far more than any load requires.
#[track_caller]
pub(crate) fn wait_until(event: &str, mut condition: impl FnMut() -> bool) {
    const LIMIT: Duration = Duration::from_secs(600);

    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < LIMIT, "timed out waiting until {event}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the path of one of this package's examples, which `cargo test` builds before the tests.
pub(crate) fn example(name: &str) -> PathBuf {
    let examples = Path::new(env!("CARGO_BIN_EXE_squall")).with_file_name("examples");
    let path = examples.join(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    assert!(
        path.is_file(),
        "{} is missing; run `cargo test -p squall-cli --no-run`",
        path.display()
    );
    path
}
