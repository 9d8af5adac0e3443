//! Other programs, and the root of this repository.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    let xtask = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    // A binary that was built in one clone and is started in another one means the latter.
    let here = std::env::current_dir().unwrap_or_default();
    let mut candidates = here.ancestors().map(PathBuf::from);
    let found = candidates.find(|path| path.join("xtask/Cargo.toml").is_file());
    found.unwrap_or_else(|| xtask.parent().expect("xtask lies in the root").to_owned())
}

/// Cargo, at the root. The one that started us, or the one of the path.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(arguments).current_dir(root());
    command
}

/// Whether this program was built with all that makes it fast.
pub(crate) fn is_measurable() -> bool {
    let program = std::env::current_exe().unwrap_or_default();
    program.parent().is_some_and(|directory| directory.ends_with("dist"))
}

/// Where cargo puts what it builds.
pub(crate) fn target() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(path) => root().join(path),
        None => root().join("target"),
    }
}

/// Whether the tests have built all programs.
static TESTS_ARE_BUILT: AtomicBool = AtomicBool::new(false);

/// The programs that the tests have built are used from now on. To build one without the tests chooses
/// other features of some libraries, and takes minutes.
pub(crate) fn use_programs_of_tests() {
    TESTS_ARE_BUILT.store(true, Ordering::Relaxed);
}

/// Builds `squall` as users do and returns its path.
pub(crate) fn squall() -> Result<PathBuf, String> {
    program("squall", "release")
}

/// Builds a program with a profile and returns its path. Without `--package`, which would choose other
/// features of the same libraries and build them again.
pub(crate) fn program(name: &str, profile: &str) -> Result<PathBuf, String> {
    let directory = if profile == "dev" { "debug" } else { profile };
    let path = target().join(directory).join(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    let is_built = profile == "release" && TESTS_ARE_BUILT.load(Ordering::Relaxed);
    if !is_built || !path.is_file() {
        run(&mut cargo(&["build", "--quiet", "--bin", name, "--profile", profile]))?;
    }
    Ok(path)
}

/// Runs a program whose output is for people.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let status = command.status().map_err(|error| format!("{command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?}: {status}")) }
}

/// Runs a program and returns its exit code, what it wrote to stdout, and to stderr.
pub(crate) fn output(command: &mut Command) -> Result<(i32, String, String), String> {
    let output =
        command.stdin(Stdio::null()).output().map_err(|error| format!("{command:?}: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok((output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr)))
}

/// Runs `squall` or the zoo, and returns what it wrote to stdout. Any verdict is right, and an error is not.
pub(crate) fn judged(command: &mut Command) -> Result<String, String> {
    match output(command)? {
        (0 | 5 | 100, stdout, _) => Ok(stdout),
        (code, _, stderr) => Err(format!("{command:?} ended with {code}\n{stderr}")),
    }
}

/// User and system time of a process.
pub(crate) fn cpu(pid: u32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or("").split_whitespace().collect();
    let ticks = |place: usize| fields.get(place).and_then(|t| t.parse::<u64>().ok()).unwrap_or(0);
    // A clock tick is 10 ms on every Linux that Rust supports.
    Duration::from_millis((ticks(11) + ticks(12)) * 10)
}
