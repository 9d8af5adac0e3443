//! Starts a process, exchanges lines with it within time and size limits, and kills it.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::Signal;
use squall_system::diagnostics::{self, Level};
use squall_watchdog::{HangMeter, Progress};

use crate::crash::Crash;
use crate::request::HostRequest;

/// The log target for the protocol lines exchanged with nodes. They are logged at the trace level.
pub const PROTOCOL_LOG_TARGET: &str = "protocol";

/// The maximum length of a response, in bytes.
const MAX_LINE_BYTES: usize = 64 << 20;

/// The maximum output on stderr during one request, in bytes. Any part of it may explain a crash.
const MAX_STDERR_BYTES: usize = 64 << 20;

/// How often, in milliseconds, to check whether an unresponsive process has exited. Waiting for EOF
/// isn't enough, because its child processes may keep its stdout open.
const EXIT_CHECK_MILLIS: u8 = 50;

/// The longest wait for a process to exit or to become idle, however long its response timeout is.
const MAX_SETTLE_TIME: Duration = Duration::from_secs(2);

/// The time that a process gets to save its coverage counters before it is killed.
const COVERAGE_GRACE: Duration = Duration::from_secs(10);

/// The variables that tell a program built by Go or LLVM where to save its coverage counters.
const COVERAGE_VARIABLES: [&str; 2] = ["GOCOVERDIR", "LLVM_PROFILE_FILE"];

/// The command line of a system under test.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubprocessCommand {
    /// The path of the executable.
    pub path: PathBuf,
    /// The command-line arguments.
    pub arguments: Vec<String>,
    /// The response timeout. Time in which the process waits for a processor doesn't count.
    pub timeout: Duration,
}

impl SubprocessCommand {
    /// Creates a command with a response timeout of 10 seconds.
    pub fn new(path: impl Into<PathBuf>, arguments: Vec<String>) -> Self {
        SubprocessCommand { path: path.into(), arguments, timeout: Duration::from_secs(10) }
    }
}

/// An error that occurred while sending a request to a process or reading its response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    #[error("cannot start the process: {0}")]
    Start(io::Error),
    #[error("cannot communicate with the process: {0}")]
    Io(#[from] io::Error),
    #[error(
        "the process did not respond with a complete line within {0:?}; if it is only slow, \
         raise --hang-limit"
    )]
    Timeout(Duration),
    #[error(
        "the process did not respond within {0:?}, and this host doesn't reveal whether it had a \
         processor; raise --hang-limit"
    )]
    Unobserved(Duration),
    #[error("the host has killed the process ({0}), perhaps for lack of memory")]
    Killed(ExitStatus),
    #[error("the process closed its stdout")]
    Closed,
    #[error("the process exited without responding")]
    Exited,
    #[error("the process wrote a line of more than {} MiB", MAX_LINE_BYTES >> 20)]
    LongLine,
    #[error("the process wrote more than {} MiB to stderr during one request", MAX_STDERR_BYTES >> 20)]
    LongLog,
    #[error("the process wrote more than one line in response to one request")]
    SurplusLine,
    #[error("{}", .0.message)]
    Crashed(Crash),
}

/// A child process that is killed on drop, which simulates a crash.
struct Reaper {
    child: std::process::Child,
    /// How long the process may take to exit by itself. A killed process saves no coverage counters.
    grace: Duration,
}

/// A child process and its pipes.
pub(crate) struct ChildProcess {
    // The process is dropped after its stdin, so that it can exit by itself.
    stdin: ChildStdin,
    process: Reaper,
    /// The process's output pipes. Each becomes `None` when the process closes it.
    stdout: Option<ChildStdout>,
    stderr: Option<ChildStderr>,
    timeout: Duration,
    request: Vec<u8>,
    /// Buffered output from stdout. The first `consumed` bytes belong to the previous response.
    output: Vec<u8>,
    consumed: usize,
    /// The process's stderr output during the current request.
    log: Vec<u8>,
    buffer: Box<[u8]>,
    /// Whether the process stays busy between requests. If so, Squall doesn't wait for it to become
    /// idle.
    never_idles: bool,
}

impl ChildProcess {
    /// Starts a process with `PATH` as its only environment variable, apart from those for coverage.
    /// Scripts need `PATH` to find their interpreter. Other variables, such as `GODEBUG`, could change the run.
    ///
    /// A node also gets its `seed`, for the initializers that run before it can read a request.
    pub(crate) fn start(
        program: &SubprocessCommand,
        seed: Option<&str>,
    ) -> Result<ChildProcess, ExchangeError> {
        let mut command = Command::new(&program.path);
        command.args(&program.arguments).env_clear();
        command.envs(seed.map(|seed| ("SQUALL_BOOT_SEED", seed)));

        let inherit = |name| Some((name, std::env::var_os(name)?));
        let coverage: Vec<_> = COVERAGE_VARIABLES.into_iter().filter_map(inherit).collect();
        let grace = if coverage.is_empty() { Duration::ZERO } else { COVERAGE_GRACE };
        command.envs(inherit("PATH")).envs(coverage);

        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().map_err(ExchangeError::Start)?;
        let child = ChildProcess {
            stdin: process.stdin.take().expect("stdin is piped"),
            stdout: process.stdout.take(),
            stderr: process.stderr.take(),
            process: Reaper { child: process, grace },
            timeout: program.timeout,
            request: Vec::new(),
            output: Vec::new(),
            consumed: 0,
            log: Vec::new(),
            buffer: vec![0; 64 << 10].into(),
            never_idles: false,
        };

        // A process that stops reading must cause a timeout instead of blocking a write.
        fcntl(&child.stdin, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).map_err(io::Error::from)?;
        Ok(child)
    }

    /// Writes one line to the process, and returns its response without the newline. Logs whatever
    /// it writes to stderr in the meantime.
    pub(crate) fn exchange(&mut self, request: &HostRequest<'_>) -> Result<&[u8], ExchangeError> {
        self.request.clear();
        self.log.clear();
        self.output.drain(..std::mem::take(&mut self.consumed));

        serde_json::to_writer(&mut self.request, request).expect("all map keys are strings");
        log_line(Level::Trace, PROTOCOL_LOG_TARGET, "> ", &self.request);
        self.request.push(b'\n');

        let end = self.transfer();
        if !self.log.is_empty() && diagnostics::enabled(Level::Info, "stderr") {
            let lines = self.log.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
            lines.for_each(|line| log_line(Level::Info, "stderr", "", line));
        }

        let line = &self.output[..end?];
        log_line(Level::Trace, PROTOCOL_LOG_TARGET, "< ", line);
        self.consumed = line.len() + 1;
        Ok(line)
    }

    /// Writes the request and reads until a line is complete. Returns the line's length.
    fn transfer(&mut self) -> Result<usize, ExchangeError> {
        let mut meter = HangMeter::new(self.process.child.id());
        let mut written = 0;
        let mut searched = 0;
        loop {
            if written < self.request.len() {
                written += match self.stdin.write(&self.request[written..]) {
                    Ok(count) => count,
                    Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
                    // The process has closed its stdin. What it does next shows why.
                    Err(_) => self.request.len() - written,
                };
            }

            let is_writing = written < self.request.len();
            match self.output[searched..].iter().position(|byte| *byte == b'\n') {
                Some(offset) if !is_writing => return Ok(searched + offset),
                Some(offset) => searched += offset,
                None => searched = self.output.len(),
            }

            if self.output.len() > MAX_LINE_BYTES {
                return Err(ExchangeError::LongLine);
            }
            if self.log.len() > MAX_STDERR_BYTES {
                return Err(ExchangeError::LongLog);
            }
            match meter.check(self.timeout) {
                Progress::Possible => {}
                Progress::Hung => return Err(ExchangeError::Timeout(self.timeout)),
                Progress::TimedOut => return Err(ExchangeError::Unobserved(self.timeout)),
            }
            if !self.wait_for_progress(is_writing)? {
                return Err(self.wait_for_exit());
            }
        }
    }

    /// Waits briefly for the pipes, and reads any output. Returns `false` if the process can no
    /// longer respond, because it has closed its stdout or has exited.
    fn wait_for_progress(&mut self, is_writing: bool) -> io::Result<bool> {
        if self.stdout.is_none() {
            return Ok(false);
        }
        if self.pump(is_writing, EXIT_CHECK_MILLIS)? || self.process.child.try_wait()?.is_none() {
            return Ok(true);
        }

        // The process may have responded just before it exited.
        self.pump(false, 0)
    }

    /// Waits up to `millis` milliseconds for a pipe to become ready, and reads any available
    /// output. Returns `true` if any pipe was ready.
    ///
    /// Polling avoids the context switches of reader threads. Stderr is checked after stdout, so
    /// that anything logged before a response is read along with it.
    fn pump(&mut self, is_writing: bool, millis: u8) -> io::Result<bool> {
        // Stdin is never readable, so it can stand in for a pipe that has been closed.
        let stdin = self.stdin.as_fd();
        let mut pipes = [
            PollFd::new(self.stdout.as_ref().map_or(stdin, AsFd::as_fd), PollFlags::POLLIN),
            PollFd::new(self.stderr.as_ref().map_or(stdin, AsFd::as_fd), PollFlags::POLLIN),
            PollFd::new(stdin, PollFlags::POLLOUT),
        ];
        match poll(&mut pipes[..2 + usize::from(is_writing)], millis) {
            Err(nix::Error::EINTR) => return Ok(true),
            result => result?,
        };

        let [stdout, stderr, stdin] = pipes.map(|pipe| pipe.any() == Some(true));
        let stdout = stdout && self.stdout.is_some();
        let stderr = stderr && self.stderr.is_some();

        if stdout {
            read_once(&mut self.stdout, &mut self.buffer, &mut self.output)?;
        }
        if stderr {
            read_once(&mut self.stderr, &mut self.buffer, &mut self.log)?;
        }
        Ok(stdout || stderr || stdin)
    }

    /// Returns how long to wait for the process to exit or to become idle.
    fn settle_time(&self) -> Duration {
        MAX_SETTLE_TIME.min(self.timeout / 5)
    }

    /// Waits for an unresponsive process to exit, and returns the error that describes what
    /// happened. An exiting process closes its stdout slightly before its exit status is available.
    fn wait_for_exit(&mut self) -> ExchangeError {
        let deadline = Instant::now() + self.settle_time();
        self.stdout = None;

        // After the exit, keep reading until stderr is drained, because it holds the cause of a
        // crash.
        let mut status: Option<ExitStatus> = None;
        while Instant::now() < deadline {
            if self.log.len() > MAX_STDERR_BYTES {
                return ExchangeError::LongLog;
            }

            let had_exited = status.is_some();
            status = self.process.child.try_wait().ok().flatten();
            if !self.pump(false, 0).unwrap_or(false) {
                if had_exited {
                    break;
                }
                std::thread::sleep(Duration::from_millis(1));
            }
        }

        match status {
            None => ExchangeError::Closed,
            Some(status) if status.success() => ExchangeError::Exited,
            Some(status) if is_killed_from_outside(status) => ExchangeError::Killed(status),
            Some(status) => {
                ExchangeError::Crashed(Crash::new(status, &String::from_utf8_lossy(&self.log)))
            }
        }
    }

    /// Checks that the process wrote nothing after its response. Otherwise, depending on
    /// scheduling, an extra line might be mistaken for the next response.
    ///
    /// On Linux, this first waits for the process to become idle. Other platforms don't expose that
    /// state.
    pub(crate) fn check_for_surplus_output(&mut self) -> Result<(), ExchangeError> {
        let started = Instant::now();
        let stat = format!("/proc/{}/stat", self.process.child.id());

        // The state follows the name in parentheses. `R` is runnable, and `D` is an uninterruptible
        // wait.
        let is_running = || {
            let stat = std::fs::read_to_string(&stat).unwrap_or_default();
            stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with(['R', 'D']))
        };

        while !self.never_idles && is_running() {
            self.never_idles = started.elapsed() > self.settle_time();
            std::thread::sleep(Duration::from_micros(20));
        }

        self.pump(false, 0)?;
        if self.output.len() > self.consumed { Err(ExchangeError::SurplusLine) } else { Ok(()) }
    }
}

/// Returns whether a process has ended with SIGKILL or SIGTERM, which the tools that free memory send.
fn is_killed_from_outside(status: ExitStatus) -> bool {
    // If a shell runs the node, it reports the signal in its own exit code.
    const SHELL_SIGNAL_BASE: i32 = 128;

    let signal = status.signal().or(status.code().map(|code| code - SHELL_SIGNAL_BASE));
    [Signal::SIGKILL, Signal::SIGTERM].into_iter().any(|known| signal == Some(known as i32))
}

/// Reads once from a ready pipe and appends the data to `into`. Closes the pipe on EOF.
fn read_once(
    pipe: &mut Option<impl Read>,
    buffer: &mut [u8],
    into: &mut Vec<u8>,
) -> io::Result<()> {
    match pipe.as_mut().map_or(Ok(0), |pipe| pipe.read(buffer))? {
        0 => *pipe = None,
        count => into.extend_from_slice(&buffer[..count]),
    }
    Ok(())
}

fn log_line(level: Level, target: &str, prefix: &str, line: &[u8]) {
    if diagnostics::enabled(level, target) {
        diagnostics::log(level, target, format_args!("{prefix}{}", String::from_utf8_lossy(line)));
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        let started = Instant::now();
        while started.elapsed() < self.grace && matches!(self.child.try_wait(), Ok(None)) {
            std::thread::sleep(Duration::from_millis(1));
        }

        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends one request to a shell script and returns its response. `millis` is the response
    /// timeout.
    fn exchange(script: &str, request_bytes: usize, millis: u64) -> Result<Vec<u8>, ExchangeError> {
        let mut program = SubprocessCommand::new("sh", vec!["-c".to_owned(), script.to_owned()]);
        program.timeout = Duration::from_millis(millis);
        let state = &"x".repeat(request_bytes);
        let request = HostRequest::Step { model: "", state, call: "", argument: "" };
        let mut child = ChildProcess::start(&program, None)?;
        let response = child.exchange(&request)?.to_vec();
        child.check_for_surplus_output().map(|()| response)
    }

    /// A timeout, in milliseconds, that is long enough to expire only if the process hangs.
    const PATIENT: u64 = 60_000;

    #[test]
    fn silence_times_out() {
        for (script, request_bytes) in [
            ("printf half; read a; read b", 0),
            ("while :; do echo busy >&2; done", 0),
            // The process doesn't read a request that is larger than the pipe.
            ("echo early; exec tail -f /dev/null", 1 << 20),
        ] {
            let result = exchange(script, request_bytes, 50);
            assert!(matches!(result, Err(ExchangeError::Timeout(_))), "{script}: {result:?}");
        }
    }

    #[test]
    fn closed_stdout_is_distinguished_from_exit() {
        let closed = exchange("exec >&-; read a; read b", 0, 1000);
        assert!(matches!(closed, Err(ExchangeError::Closed)), "{closed:?}");
        assert!(matches!(exchange("exit 0", 0, PATIENT), Err(ExchangeError::Exited)));
        // The background process keeps stdout open until stdin is closed.
        let forked =
            exchange("exec 3<&0; (read a; read b) <&3 & echo oops >&2; exit 3", 0, PATIENT);
        let message = forked.unwrap_err().to_string();
        assert_eq!(message, "the process ended with exit status: 3: oops");
    }

    #[test]
    fn endless_line_is_cut_off() {
        assert!(matches!(exchange("exec cat /dev/zero", 0, PATIENT), Err(ExchangeError::LongLine)));
    }

    #[test]
    fn endless_log_is_cut_off() {
        let result = exchange("exec yes 3>&1 >&2", 0, PATIENT);
        assert!(matches!(result, Err(ExchangeError::LongLog)), "{result:?}");
    }

    #[test]
    fn panic_is_found_above_a_long_dump() {
        let script =
            "{ echo panic: no log; echo goroutine 1; yes frame | head -c 1M; } >&2; exit 2";
        let message = exchange(script, 0, PATIENT).unwrap_err().to_string();
        assert!(message.ends_with(": panic: no log"), "{message}");
    }

    #[test]
    fn second_line_is_detected() {
        let result = exchange("read a; printf '1\\n2\\n'; read b", 0, PATIENT);
        assert!(matches!(result, Err(ExchangeError::SurplusLine)), "{result:?}");
    }

    #[test]
    fn large_request_does_not_deadlock_with_the_response() {
        assert!(exchange("exec cat", 1 << 20, PATIENT).unwrap().len() > 1 << 20);
    }

    #[test]
    fn process_can_exit_by_itself_during_the_grace_period() {
        let marker = std::env::temp_dir().join(format!("squall-exited-{}", std::process::id()));
        let script = format!("read a; sleep 0.1; echo > {}", marker.display());
        let program = SubprocessCommand::new("sh", vec!["-c".to_owned(), script]);
        let mut child = ChildProcess::start(&program, None).unwrap();
        child.process.grace = Duration::from_millis(PATIENT);
        drop(child);
        std::fs::remove_file(marker).unwrap();
    }

    #[test]
    fn environment_is_cleared() {
        let script = "read a; echo \"${CARGO_MANIFEST_DIR-unset} ${PATH+set}\"; read b";
        assert_eq!(exchange(script, 0, PATIENT).unwrap(), b"unset set");
    }

    #[test]
    fn environment_has_the_seed() {
        let script = "read a; echo $SQUALL_BOOT_SEED; read b".to_owned();
        let program = SubprocessCommand::new("sh", vec!["-c".to_owned(), script]);
        let mut child = ChildProcess::start(&program, Some("7")).unwrap();
        assert_eq!(child.exchange(&HostRequest::Describe { protocol: 1 }).unwrap(), b"7");
    }
}
