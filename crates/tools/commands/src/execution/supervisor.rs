//! Handles the failures of in-process nodes that a panic handler cannot catch: infinite loops,
//! aborts, stack overflows and calls to `exit`.
//!
//! Nodes run in worker processes. A sweep sends requests to its workers, and any other command that
//! runs simulations starts one worker with its own arguments. A worker announces each run to its
//! parent, which reports `sut/aborted` if the worker dies during one.
//!
//! Every worker has a watchdog thread. It ends the process if one call into a node computes or is
//! blocked for longer than `--hang-limit`, and the parent then reports `sut/hung`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::RawFd;
use std::os::unix::process::{CommandExt, parent_id};
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use signal_hook::iterator::Signals;
use squall_scenario::Plan;
use squall_sweep::workers::death::{HUNG_EXIT_CODE, TIMED_OUT_EXIT_CODE};
use squall_sweep::workers::protocol::{REPLIES_VARIABLE, Reply};
use squall_sweep::workers::worker::WorkerHandle;
use squall_sweep::workers::{Death, WorkerLauncher};
use squall_sweep::{RunId, RunRecord};
use squall_trace::{Signature, TestVerdict, Verdict, Violation};
use squall_watchdog::{HangMeter, Progress};

use crate::exit::{self, SIGNAL_EXIT_BASE};
use crate::input::trust;
use crate::printing::format;
use crate::printing::output::{self, Color, Format};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The pipe for replies, if this process is a worker that performs the user's command.
static REPLIES: OnceLock<File> = OnceLock::new();

/// Returns the path of the running executable. On Linux, this is `/proc/self/exe`, which still
/// refers to this build if a newer one has replaced the file.
pub(crate) fn executable_path() -> io::Result<PathBuf> {
    let itself = PathBuf::from("/proc/self/exe");
    if itself.exists() { Ok(itself) } else { std::env::current_exe() }
}

/// Returns a command that starts another instance of this executable.
pub(crate) fn new_process() -> io::Result<Command> {
    let mut command = Command::new(executable_path()?);
    // The commands that the instance suggests start with its name, which would otherwise be `exe`.
    command.arg0(std::env::args_os().next().unwrap_or_default());
    trust::share_with(&mut command);
    Ok(command)
}

/// Returns whether this process performs the user's command for a parent.
pub(crate) fn is_supervised() -> bool {
    REPLIES.get().is_some()
}

/// Performs the current command in a worker, and returns its exit code.
///
/// Returns `None` if this process is that worker or is being debugged. The caller should then perform
/// the command itself.
///
/// If the worker hangs or aborts, the failure is printed to stdout in `format`, or to stderr if
/// `format` is `None`.
pub(crate) fn supervise(
    workers: WorkerLauncher,
    format: Option<Format>,
    color: Color,
) -> Option<u8> {
    if let Some(descriptor) = inherited_pipe() {
        // The reopened pipe is not inherited by the processes that this one starts.
        if let Ok(pipe) = File::options().write(true).open(format!("/dev/fd/{descriptor}")) {
            REPLIES.get_or_init(|| pipe);
            let _ = nix::unistd::close(descriptor);
        }
        start_watchdog(workers.hang_limit);
        return None;
    }

    if is_being_debugged() {
        return None;
    }

    // If no second process can be started, a run in this one is still useful.
    let signals = Signals::new([Signal::SIGINT as i32, Signal::SIGTERM as i32]).ok()?;
    let mut worker = WorkerHandle::for_command(workers, std::env::args_os()).ok()?;
    forward_signals(signals, Pid::from_raw(worker.process_id().cast_signed()));

    let mut run = None;
    let death = loop {
        match worker.receive() {
            Ok(Ok(Reply::Started(name))) => run = Some(name),
            Ok(Ok(_)) => run = None,
            Ok(Err(death)) => break death,
            Err(error) => {
                output::eprint_line(&format!("error: {error}"));
                return Some(exit::ENVIRONMENT);
            }
        }
    };

    if matches!(death, Death::TimedOut | Death::OutOfMemory(_)) {
        let label = output::verdict(TestVerdict::Inconclusive, color.on_stderr());
        output::eprint_line(&format!("{label}  {}", death.describe(workers.hang_limit)));
        return Some(TestVerdict::Inconclusive.exit_code());
    }

    // A hang can also occur outside of a run, for example while a server is being tried out.
    let is_blamed = run.is_some() || death == Death::Hung;
    let Some(signature) = death.signature().filter(|_| is_blamed) else {
        return Some(u8::try_from(death.exit_code()).unwrap_or(exit::ENVIRONMENT));
    };

    let cause = death.describe(workers.hang_limit);
    let text = describe_failure(&signature, &cause, run.as_ref(), format, color);
    match format {
        Some(_) => drop(output::print_result(&text)),
        None => output::eprint_line(text.trim_end()),
    }
    Some(TestVerdict::Fail.exit_code())
}

/// Returns the descriptor for replies, if the parent has started this command as a worker.
fn inherited_pipe() -> Option<RawFd> {
    let value = std::env::var(REPLIES_VARIABLE).ok()?;
    value.strip_prefix(&format!("{}:", parent_id()))?.parse().ok()
}

/// Forwards the first signal to a worker, and kills the worker at the second.
fn forward_signals(mut signals: Signals, worker: Pid) {
    thread::spawn(move || {
        let first = signals.forever().next().and_then(|signal| Signal::try_from(signal).ok());
        let _ = kill(worker, first);

        let second = wait_for_repetition(&mut signals);
        let _ = kill(worker, Signal::SIGKILL);
        std::process::exit(SIGNAL_EXIT_BASE + second);
    });
}

/// Blocks until the user repeats a signal that has just arrived, and returns its number.
///
/// `timeout` signals both its child and its process group. Signals in quick succession therefore
/// count as one.
pub(crate) fn wait_for_repetition(signals: &mut Signals) -> i32 {
    thread::sleep(Duration::from_secs(1));
    signals.pending().for_each(drop);
    signals.forever().next().unwrap_or_default()
}

fn describe_failure(
    signature: &Signature,
    cause: &str,
    run: Option<&RunId>,
    format: Option<Format>,
    color: Color,
) -> String {
    if format == Some(Format::Json) {
        let mut record =
            RunRecord::new(&Verdict::Fail(vec![Violation::new(signature.clone(), cause)]));
        record.scenario = run.map(|run| run.scenario.clone());
        record.seed = run.map(|run| run.seed);
        return record.to_line();
    }

    let is_colored = if format.is_some() { color.on_stdout() } else { color.on_stderr() };
    let label = output::verdict(TestVerdict::Fail, is_colored);
    let advice = "No trace was saved. To find the cause, run the same command in a debugger.";
    let cause = format::wrap_text(cause, 2, 2);
    let run = run.map_or(String::new(), |run| format!("  {}  seed {}", run.scenario, run.seed));
    format!("{label}  {signature}{run}\n\n  {cause}\n\n  {advice}\n")
}

/// The least time that the watchdog waits beyond the hang limit. A subprocess adapter's response timeout
/// must expire first, because it can kill the adapter and keep the trace.
const WATCHDOG_DELAY: Duration = Duration::from_millis(500);

/// Starts a thread that ends this process if a call that the current thread makes into a node
/// exceeds `hang_limit`, or if the parent process dies.
pub(crate) fn start_watchdog(hang_limit: Duration) {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    squall_system::panics::set_call_counter(&CALLS);
    let parent = parent_id();
    // Two meters that watch the same program drift apart, so the margin grows with the limit.
    let limit = hang_limit.saturating_add(WATCHDOG_DELAY.max(hang_limit / 10));

    thread::spawn(move || {
        let mut previous = 0;
        let mut meter = None;
        while parent_id() == parent {
            thread::sleep(POLL_INTERVAL);

            let calls = CALLS.load(Ordering::Relaxed);
            // The counter is odd during a call into a node.
            let is_stuck = calls == previous && calls % 2 == 1;
            previous = calls;

            if !is_stuck {
                meter = None;
                continue;
            }

            let meter = meter.get_or_insert_with(|| HangMeter::new(std::process::id()));
            let code = match meter.check(limit) {
                Progress::Possible => continue,
                Progress::Hung => HUNG_EXIT_CODE,
                Progress::TimedOut => TIMED_OUT_EXIT_CODE,
            };
            if !is_being_debugged() {
                signal_hook::low_level::exit(code);
            }
        }

        exit_unneeded();
    });
}

/// Ends a worker whose parent has gone away. A sweep's worker leads a process group, which it takes
/// down too, because a node that spins would never notice that its pipes are closed.
pub(crate) fn exit_unneeded() -> ! {
    let _ = killpg(Pid::this(), Signal::SIGKILL);
    signal_hook::low_level::exit(exit::ENVIRONMENT.into())
}

/// Returns whether a debugger is attached to this process. Always `false` except on Linux.
pub(crate) fn is_being_debugged() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    status.lines().filter_map(|line| line.strip_prefix("TracerPid:")).any(|pid| pid.trim() != "0")
}

/// A guard that marks a run as in progress. If the process dies before the guard is dropped, the
/// parent attributes the failure to a node.
pub(crate) struct RunGuard(());

/// Tells the parent that a run of the user's command is starting, if this process is a worker.
pub(crate) fn begin_run(plan: &Plan) -> RunGuard {
    send(&Reply::Started(RunId { scenario: plan.scenario.name.clone(), seed: plan.seed }));
    RunGuard(())
}

impl Drop for RunGuard {
    fn drop(&mut self) {
        send(&Reply::Finished);
    }
}

fn send(reply: &Reply) {
    if let Some(mut pipe) = REPLIES.get() {
        // If the parent has died, the watchdog ends this process.
        let _ = pipe.write_all(reply.to_line().as_bytes());
    }
}
