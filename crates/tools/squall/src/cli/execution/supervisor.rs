//! Handles the failures of in-process nodes that a panic handler cannot catch: infinite loops,
//! aborts, stack overflows and calls to `exit`.
//!
//! A command that runs simulations restarts itself as a child process, with the same arguments and
//! standard streams. The child records the current run in a temporary file. If the child dies
//! during a run, the parent reports `sut/aborted`. Sweeps and reruns use workers instead, whose
//! parent knows the current run from their replies.
//!
//! Every child and every worker has the same watchdog thread. It ends the process if one call into a
//! node takes longer than `--hang-limit`, and the parent then reports `sut/hung`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::{CommandExt, ExitStatusExt, parent_id};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use signal_hook::iterator::Signals;
use squall_scenario::Plan;
use squall_sweep::workers::Death;
use squall_sweep::workers::death::HUNG_EXIT_CODE;

use crate::cli::exit::{self, SIGNAL_EXIT_BASE};
use crate::cli::printing::format;
use crate::cli::printing::output::{self, Color, Format, Style};

/// The environment variable that tells the child process the path of its status file.
const STATUS_VARIABLE: &str = "_SQUALL_STATUS_FILE";

/// The values of the status file's first byte. The rest of the file is a [`RunName`].
const IDLE: u8 = b'-';
const RUNNING: u8 = b'R';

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
            STATUS.get_or_init(|| file);
            start_watchdog(hang_limit);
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
    let death = Death::of(status);
    let run = current_run(&file);
    // A hang can also occur outside of a run, for example while a server is being tried out.
    let is_blamed = run.is_some() || death == Death::Hung;
    let Some(signature) = death.signature().filter(|_| is_blamed) else {
        return Some(code.map_or(exit::ENVIRONMENT, |code| code as u8));
    };
    let text =
        describe_failure(signature, &death.describe(hang_limit), run.as_ref(), format, color);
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

/// Returns the run that the child had in progress, if any.
fn current_run(file: &File) -> Option<RunName> {
    let contents = io::read_to_string(file).ok()?;
    let run = contents.as_bytes().strip_prefix(&[RUNNING])?;
    // An earlier, longer name may follow the current one.
    serde_json::Deserializer::from_slice(run).into_iter().next()?.ok()
}

fn describe_failure(
    signature: &str,
    cause: &str,
    run: Option<&RunName>,
    format: Option<Format>,
    color: Color,
) -> String {
    if format == Some(Format::Json) {
        let scenario = run.map(|run| &run.scenario);
        let seed = run.map(|run| run.seed);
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
    let run = run.map_or(String::new(), |run| format!("  {}  seed {}", run.scenario, run.seed));
    format!("{label}  {signature}{run}\n\n  {cause}\n\n  {advice}\n")
}

/// How much longer than the hang limit the watchdog waits. A subprocess adapter's response timeout
/// must expire first, because it can kill the adapter and keep the trace.
const WATCHDOG_DELAY: Duration = Duration::from_millis(500);

/// Starts a thread that ends this process if a call that the current thread makes into a node
/// exceeds `hang_limit`, or if the parent process dies.
pub(crate) fn start_watchdog(hang_limit: Duration) {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    squall_system::panics::set_call_counter(&CALLS);
    let parent = parent_id();
    thread::spawn(move || {
        // Counting intervals instead of reading the clock ignores time spent suspended.
        let mut previous = 0;
        let mut stuck_for = Duration::ZERO;
        while parent_id() == parent {
            thread::sleep(POLL_INTERVAL);
            let calls = CALLS.load(Ordering::Relaxed);
            let is_stuck = calls == std::mem::replace(&mut previous, calls) && calls % 2 == 1;
            stuck_for = if is_stuck { stuck_for + POLL_INTERVAL } else { Duration::ZERO };
            if stuck_for > hang_limit.saturating_add(WATCHDOG_DELAY) && !is_being_debugged() {
                signal_hook::low_level::exit(HUNG_EXIT_CODE);
            }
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
