//! The diagnosis of a process that has ended in the middle of a run.
//!
//! A node that runs in Squall's own process can take that process down in ways that no panic
//! handler sees. Its parent then only has the exit status, and every parent interprets it here.

use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage};
use nix::sys::signal::Signal;
use squall_trace::Signature;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

/// The code with which a process exits if a call into a node has exceeded the hang limit. `timeout`
/// uses the same code.
pub const HUNG_EXIT_CODE: i32 = 124;

/// The code with which a process exits if a call has exceeded the hang limit only in wall-clock time.
pub const TIMED_OUT_EXIT_CODE: i32 = 125;

/// The codes with which a process exits after it has handled SIGINT or SIGTERM.
const INTERRUPTED_EXIT_CODES: [i32; 2] = [130, 143];

/// The signals that normally come from outside: SIGHUP, SIGINT, SIGQUIT, SIGKILL, SIGTERM and
/// SIGXFSZ.
const EXTERNAL_SIGNALS: [i32; 6] = [1, 2, 3, 9, 15, 25];

/// The reason why a process ended during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// A call into a node exceeded the hang limit.
    Hung,
    /// A call exceeded the hang limit in wall-clock time, on a host that doesn't reveal whether it had
    /// a processor. This proves nothing about the run.
    TimedOut,
    /// A node aborted the process, overflowed its stack or called `exit`.
    Aborted(ExitStatus),
    /// The process aborted after it had used much of its memory limit. The nodes share that memory with
    /// Squall, so this proves nothing about them.
    OutOfMemory(ExitStatus),
    /// The process was ended from outside, which proves nothing about the run. This includes the OOM
    /// killer, which is indistinguishable from any other SIGKILL.
    Killed(ExitStatus),
}

impl Death {
    /// Diagnoses the exit status of a process that had a run in progress.
    #[must_use]
    pub fn of(status: ExitStatus) -> Death {
        match (status.code(), status.signal()) {
            (Some(HUNG_EXIT_CODE), _) => Death::Hung,
            (Some(TIMED_OUT_EXIT_CODE), _) => Death::TimedOut,
            (Some(code), _) if INTERRUPTED_EXIT_CODES.contains(&code) => Death::Killed(status),
            (_, Some(signal)) if EXTERNAL_SIGNALS.contains(&signal) => Death::Killed(status),
            (_, Some(signal)) if signal == Signal::SIGABRT as i32 && was_near_memory_limit() => {
                Death::OutOfMemory(status)
            }
            _ => Death::Aborted(status),
        }
    }

    /// Returns the exit code that a shell would report for the process.
    #[must_use]
    pub fn exit_code(self) -> i32 {
        match self {
            Death::Hung => HUNG_EXIT_CODE,
            Death::TimedOut => TIMED_OUT_EXIT_CODE,
            Death::Aborted(status) | Death::OutOfMemory(status) | Death::Killed(status) => {
                status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default())
            }
        }
    }

    /// Returns the signature of the failure, or `None` if the run isn't to blame.
    #[must_use]
    pub fn signature(self) -> Option<Signature> {
        match self {
            Death::Hung => Some(Signature::new("sut", "hung")),
            Death::Aborted(_) => Some(Signature::new("sut", "aborted")),
            Death::TimedOut | Death::OutOfMemory(_) | Death::Killed(_) => None,
        }
    }

    /// Describes the death of a process that had the given hang limit.
    #[must_use]
    pub fn describe(self, hang_limit: Duration) -> String {
        let (status, verb) = match self {
            Death::Hung => {
                return format!(
                    "a call into a node or workload did not return within {hang_limit:?}; if it is only \
                     slow, raise --hang-limit"
                );
            }
            Death::TimedOut => {
                return format!(
                    "a call into a node or workload took more than {hang_limit:?}, but the host may have been \
                     busy; raise --hang-limit"
                );
            }
            Death::OutOfMemory(_) => {
                return "the process that Squall shares with the nodes ran out of memory; raise its \
                        limit (`ulimit -v` or `-d`), or shorten the run"
                    .to_owned();
            }
            Death::Aborted(status) => (status, "crashed with"),
            Death::Killed(status) => (status, "was killed from outside by"),
        };

        match (status.signal(), status.code().unwrap_or_default()) {
            (Some(signal), _) => {
                format!("the process {verb} {} during the run", signal_name(signal))
            }
            (None, code) => format!("the process exited with code {code} during the run"),
        }
    }
}

/// Returns whether a process that has ended came close to the memory limit that it inherited.
///
/// A failed allocation aborts the process, just as a node's `abort` does. It can fail long before the
/// resident memory reaches the limit, because allocators reserve addresses, and a vector that grows
/// needs three times its size.
fn was_near_memory_limit() -> bool {
    const RSS_UNIT_BYTES: u64 = if cfg!(target_os = "macos") { 1 } else { 1024 };

    let Ok(usage) = getrusage(UsageWho::RUSAGE_CHILDREN) else { return false };
    let peak = usage.max_rss().unsigned_abs() * RSS_UNIT_BYTES;
    [Resource::RLIMIT_AS, Resource::RLIMIT_DATA]
        .into_iter()
        .any(|resource| getrlimit(resource).is_ok_and(|(limit, _)| peak > limit / 4))
}

fn signal_name(signal: i32) -> String {
    let name = match signal {
        4 => "SIGILL",
        6 => "SIGABRT",
        7 | 10 => "SIGBUS",
        8 => "SIGFPE",
        9 => "SIGKILL (possibly out of memory)",
        11 => "SIGSEGV",
        24 => "SIGXCPU",
        31 => "SIGSYS",
        other => return format!("signal {other}"),
    };
    name.to_owned()
}
