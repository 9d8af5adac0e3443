//! Handles the failures of in-process nodes that a panic handler cannot catch: infinite loops,
//! aborts, stack overflows and calls to `exit`.
//!
//! A command that runs simulations restarts itself as a child process, with the same arguments and
//! standard streams. The child records the current run in a temporary file. If the child dies
//! during a run, the parent reports `sut/aborted`. If one call into a node takes too long, a
//! watchdog thread terminates the child, and the parent reports `sut/hung`. Sweeps supervise their
//! workers separately.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::{CommandExt, ExitStatusExt, parent_id};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use signal_hook::iterator::Signals;
use squall_scenario::Plan;

use crate::cli::exit::{self, SIGNAL_EXIT_BASE};
use crate::cli::printing::format;
use crate::cli::printing::output::{self, Color, Format, Style};

/// The environment variable that tells the child process the path of its status file.
const STATUS_VARIABLE: &str = "_SQUALL_STATUS_FILE";

/// The values of the status file's first byte. The rest of the file is a [`RunName`].
const IDLE: u8 = b'-';
const RUNNING: u8 = b'R';
const HUNG: u8 = b'H';

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The file in which a supervised process records its current run. Unset if this process has no
/// supervisor.
static STATUS: OnceLock<File> = OnceLock::new();

#[derive(Deserialize, Serialize)]
struct RunName {
    scenario: String,
    seed: u64,
}

/// Returns the path of the running executable. On Linux, this is `/proc/self/exe`, which still
/// refers to this build if a newer one has replaced the file.
pub(crate) fn executable_path() -> io::Result<PathBuf> {
    let itself = PathBuf::from("/proc/self/exe");
    if itself.exists() { Ok(itself) } else { std::env::current_exe() }
}

/// Returns a command that starts another instance of this executable.
pub(crate) fn new_process() -> io::Result<Command> {
    executable_path().map(Command::new)
}

/// Returns whether this process is the child of a supervisor.
pub(crate) fn is_supervised() -> bool {
    STATUS.get().is_some()
}

/// Runs the current command in a supervised child process, and returns its exit code.
///
/// Returns `None` if this process is already the child or is being debugged. The caller should then
/// run the command itself.
///
/// If the child hangs or aborts, the failure is printed to stdout in `format`, or to stderr if
/// `format` is `None`.
pub(crate) fn supervise(hang_limit: Duration, format: Option<Format>, color: Color) -> Option<u8> {
    if let Some(path) = std::env::var_os(STATUS_VARIABLE) {
        if let Ok(file) = File::options().write(true).open(&path) {
            // Both processes have the file open, so no way of ending them can leave it behind.
            let _ = fs::remove_file(path);
            start_watchdog(STATUS.get_or_init(|| file), hang_limit);
        }
        return None;
    }
    if is_being_debugged() {
        return None;
    }
    let nanos = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.subsec_nanos());
    let path = std::env::temp_dir().join(format!("squall-{}-{nanos}", std::process::id()));
    // Without a temporary directory or a second process, an unsupervised run is still useful.
    let file = File::options().read(true).write(true).create_new(true).open(&path).ok()?;
    let status = run_child(&path);
    let _ = fs::remove_file(path);
    let status = status.ok()?;
    let code = status.code().or(status.signal().map(|signal| SIGNAL_EXIT_BASE + signal));
    let Some((signature, cause, run)) = diagnose(status, &file, hang_limit) else {
        return Some(code.map_or(exit::ENVIRONMENT, |code| code as u8));
    };
    let text = describe_failure(signature, &cause, &run, format, color);
    match format {
        Some(_) => drop(output::print_result(&text)),
        None => output::eprint_line(text.trim_end()),
    }
    Some(exit::FAIL)
}

/// Starts the child process and waits for it to exit. The first SIGINT or SIGTERM is forwarded to
/// the child, and the second kills it.
fn run_child(status_file: &Path) -> io::Result<ExitStatus> {
    let mut arguments = std::env::args_os();
    let mut command = new_process()?;
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    let mut signals = Signals::new([Signal::SIGINT as i32, Signal::SIGTERM as i32])?;
    let mut child = command.env(STATUS_VARIABLE, status_file).spawn()?;
    let pid = Pid::from_raw(child.id().cast_signed());
    thread::spawn(move || {
        let mut signals = signals.forever().filter_map(|signal| Signal::try_from(signal).ok());
        let _ = kill(pid, signals.next());
        let second = signals.next().map_or(0, |signal| signal as i32);
        let _ = kill(pid, Signal::SIGKILL);
        std::process::exit(SIGNAL_EXIT_BASE + second);
    });
    child.wait()
}

/// Returns the failure's signature, its cause and the affected run. Returns `None` unless a node
/// hung or caused the child process to exit.
fn diagnose(
    status: ExitStatus,
    file: &File,
    hang_limit: Duration,
) -> Option<(&'static str, String, RunName)> {
    use Signal::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGINT, SIGSEGV, SIGSYS, SIGTERM};
    let contents = io::read_to_string(file).ok()?;
    let (state, run) = contents.as_bytes().split_first()?;
    // An earlier, longer name may follow the current one.
    let run = serde_json::Deserializer::from_slice(run).into_iter().next()?.ok()?;
    let signal = status.signal().and_then(|signal| Signal::try_from(signal).ok());
    let was_interrupted =
        |code| [SIGINT, SIGTERM].iter().any(|s| code == SIGNAL_EXIT_BASE + *s as i32);
    let (signature, cause) = match (*state, signal, status.code()) {
        (HUNG, ..) => (
            "sut/hung",
            format!(
                "a call into a node did not return within {hang_limit:?}; if the node is only \
                 slow, raise --hang-limit"
            ),
        ),
        (RUNNING, Some(signal @ (SIGABRT | SIGBUS | SIGFPE | SIGILL | SIGSEGV | SIGSYS)), _) => {
            ("sut/aborted", format!("the process crashed with {signal} during the run"))
        }
        (RUNNING, _, Some(code)) if !was_interrupted(code) => {
            ("sut/aborted", format!("the process exited with code {code} during the run"))
        }
        _ => return None,
    };
    Some((signature, cause, run))
}

fn describe_failure(
    signature: &str,
    cause: &str,
    RunName { scenario, seed }: &RunName,
    format: Option<Format>,
    color: Color,
) -> String {
    if format == Some(Format::Json) {
        let result = serde_json::json!({
            "type": "run", "v": "2.0", "squall": crate::VERSION, "scenario": scenario, "seed": seed,
            "verdict": "fail", "exit": exit::FAIL, "sig": signature, "reason": cause,
        });
        return format!("{result}\n");
    }
    let is_colored = if format.is_some() { color.on_stdout() } else { color.on_stderr() };
    let label = output::label("FAIL", Style::Failure, is_colored);
    let advice = "No trace was saved. To find the cause, run the same command in a debugger.";
    let cause = format::wrap_text(cause, 2, 2);
    format!("{label}  {signature}  {scenario}  seed {seed}\n\n  {cause}\n\n  {advice}\n")
}

static IS_HANG_LIMIT_WAIVED: AtomicBool = AtomicBool::new(false);

/// Turns off the hang limit, for a system that detects its own hangs.
pub(crate) fn waive_hang_limit() {
    IS_HANG_LIMIT_WAIVED.store(true, Ordering::Relaxed);
}

/// Starts a watchdog thread that exits the child if a node hangs or the supervisor dies.
fn start_watchdog(status: &'static File, hang_limit: Duration) {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    squall_system::panics::set_call_counter(&CALLS);
    let supervisor = parent_id();
    thread::spawn(move || {
        // Counting intervals instead of reading the clock ignores time spent suspended.
        let mut previous = 0;
        let mut stuck_for = Duration::ZERO;
        while parent_id() == supervisor {
            thread::sleep(POLL_INTERVAL);
            let calls = CALLS.load(Ordering::Relaxed);
            let is_stuck = calls == std::mem::replace(&mut previous, calls) && calls % 2 == 1;
            stuck_for = if is_stuck { stuck_for + POLL_INTERVAL } else { Duration::ZERO };
            let is_waived = || IS_HANG_LIMIT_WAIVED.load(Ordering::Relaxed) || is_being_debugged();
            if stuck_for > hang_limit && !is_waived() {
                let _ = status.write_at(&[HUNG], 0);
                break;
            }
        }
        signal_hook::low_level::exit(exit::ENVIRONMENT.into());
    });
}

/// Exits this process soon after its parent has died, even in the middle of a run.
pub(crate) fn exit_with_parent() {
    let parent = parent_id();
    thread::spawn(move || {
        while parent_id() == parent {
            thread::sleep(POLL_INTERVAL);
        }
        signal_hook::low_level::exit(exit::ENVIRONMENT.into());
    });
}

/// Returns whether a debugger is attached to this process. Always `false` except on Linux.
pub(crate) fn is_being_debugged() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    status.lines().filter_map(|line| line.strip_prefix("TracerPid:")).any(|pid| pid.trim() != "0")
}

/// A guard that marks a run as in progress. If the process dies before the guard is dropped, the
/// supervisor attributes the failure to a node.
pub(crate) struct RunGuard(Option<&'static File>);

/// Tells the supervisor, if there is one, that a run is starting.
pub(crate) fn begin_run(plan: &Plan) -> RunGuard {
    RunGuard(STATUS.get().inspect(|file| {
        let name = RunName { scenario: plan.scenario.name.clone(), seed: plan.seed };
        let _ =
            file.write_at(format!("{}{}", RUNNING as char, serde_json::json!(name)).as_bytes(), 0);
    }))
}

impl Drop for RunGuard {
    fn drop(&mut self) {
        if let Some(file) = self.0 {
            let _ = file.write_at(&[IDLE], 0);
        }
    }
}
