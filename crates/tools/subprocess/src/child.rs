//! Starting, communicating with and killing a node's process.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use squall_system::NodeId;

use crate::SubprocessConfig;

/// The time after which a process that hasn't responded is considered hung.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The number of trailing stderr lines to keep.
const MAX_STDERR_LINES: usize = 200;

/// A child process and its pipes. The process is killed on drop, which simulates a crash.
pub(crate) struct Child {
    process: std::process::Child,
    stdin: ChildStdin,
    stdout: BufReader<TimedPipe>,
    /// Receives the last lines of stderr once the process has closed it.
    stderr_tail: Receiver<VecDeque<String>>,
}

/// A pipe whose reads time out at a deadline. Polling avoids the context switch per line that a
/// reader thread would cost.
struct TimedPipe {
    pipe: ChildStdout,
    deadline: Instant,
}

impl Read for TimedPipe {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let remaining =
            self.deadline.checked_duration_since(Instant::now()).ok_or(ErrorKind::TimedOut)?;
        let remaining = PollTimeout::try_from(remaining).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(self.pipe.as_fd(), PollFlags::POLLIN)], remaining)? {
            0 => Err(ErrorKind::TimedOut.into()),
            _ => self.pipe.read(buffer),
        }
    }
}

impl Child {
    /// Starts the process for node `id`.
    ///
    /// # Panics
    ///
    /// Panics if the program cannot be started.
    pub(crate) fn start(config: &SubprocessConfig, id: NodeId) -> Child {
        let SubprocessConfig { program, arguments, .. } = config;
        Child::spawn(Command::new(program).args(arguments))
            .unwrap_or_else(|error| panic!("the process of n{id} cannot start: {error}"))
    }

    /// Spawns `command` with piped standard streams, and a thread that collects its stderr.
    pub(crate) fn spawn(command: &mut Command) -> std::io::Result<Child> {
        let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = pipes.spawn()?;
        let stdin = process.stdin.take().expect("stdin is piped");
        let stdout = process.stdout.take().expect("stdout is piped");
        let stderr = process.stderr.take().expect("stderr is piped");
        let stdout = BufReader::new(TimedPipe { pipe: stdout, deadline: Instant::now() });
        let (sender, stderr_tail) = channel();
        thread::spawn(move || {
            let mut last = VecDeque::new();
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                last.push_back(line);
                if last.len() > MAX_STDERR_LINES {
                    last.pop_front();
                }
            }
            sender.send(last)
        });
        Ok(Child { process, stdin, stdout, stderr_tail })
    }

    /// Writes a newline-terminated line to the process and waits for one line in response. An error
    /// is a phrase such as "did not respond within 10s", to be appended to the name of the process.
    pub(crate) fn round_trip(&mut self, line: &[u8]) -> Result<String, String> {
        // If the process has exited, the read below reports it.
        let _ = self.stdin.write_all(line);
        self.stdout.get_mut().deadline = Instant::now() + TIMEOUT;
        match (&mut self.stdout).lines().next() {
            Some(Ok(response)) => Ok(response),
            Some(Err(error)) if error.kind() == ErrorKind::TimedOut => {
                Err(format!("did not respond within {}s", TIMEOUT.as_secs()))
            }
            Some(Err(error)) => {
                Err(format!("wrote output that is not a line of UTF-8 text: {error}"))
            }
            None => Err(match self.process.wait() {
                Ok(status) => format!("exited without responding: {status}"),
                Err(error) => format!("closed stdout, and waiting for it failed: {error}"),
            }),
        }
    }

    /// Kills the process. Returns the relevant part of its stderr, formatted as a suffix for an
    /// error message.
    pub(crate) fn kill_and_describe(&mut self) -> String {
        // The process may already have exited.
        let _ = self.process.kill();
        // Don't wait forever: a grandchild may keep the pipe open.
        let lines = self.stderr_tail.recv_timeout(Duration::from_secs(1)).unwrap_or_default();
        exit_reason(&Vec::from(lines)).map_or(String::new(), |reason| format!("; stderr: {reason}"))
    }
}

/// Extracts the cause of an exit from stderr: the panic message if there is one, or else the last
/// non-empty line. Strips thread IDs and addresses, which differ between runs.
fn exit_reason(lines: &[String]) -> Option<String> {
    let has_text = |line: &&String| !line.trim().is_empty();
    let panic = lines.iter().position(|line| line.contains("panic"));
    let found = match panic {
        // Rust prints the message on the line after the location.
        Some(index) if lines[index].ends_with(':') => lines[index..].iter().take(2).collect(),
        Some(index) => vec![&lines[index]],
        None => lines.iter().rev().find(has_text).into_iter().collect(),
    };
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let is_volatile = |word: &&str| {
        let inner = word.strip_prefix('(').and_then(|word| word.strip_suffix(')'));
        word.starts_with("0x") || inner.is_some_and(is_number)
    };
    let words = found.into_iter().flat_map(|line| line.split_whitespace());
    let words: Vec<&str> = words.filter(|word| !is_volatile(word)).collect();
    (!words.is_empty()).then(|| words.join(" "))
}

impl Drop for Child {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_line_times_out() {
        let mut child = Child::spawn(Command::new("sh").args(["-c", "printf half; read x"]))
            .expect("sh can be started");
        child.stdout.get_mut().deadline = Instant::now() + Duration::from_millis(50);
        let read = child.stdout.read_line(&mut String::new());
        assert_eq!(read.map_err(|error| error.kind()), Err(ErrorKind::TimedOut));
    }

    #[test]
    fn non_utf8_output_is_reported() {
        let mut child = Child::spawn(&mut Command::new("cat")).expect("cat can be started");
        assert_eq!(child.round_trip(b"text\n").as_deref(), Ok("text"));
        assert!(
            child.round_trip(b"\xff\n").is_err_and(|why| why.contains("not a line of UTF-8 text"))
        );
    }

    #[test]
    fn exit_reason_omits_thread_ids_and_addresses() {
        let reason = |text: &str| exit_reason(&text.lines().map(str::to_owned).collect::<Vec<_>>());
        let rust = "hello\nthread 'main' (4711) panicked at src/main.rs:1:2:\nno key\nstack backtrace:\n 0: x";
        assert_eq!(
            reason(rust).as_deref(),
            Some("thread 'main' panicked at src/main.rs:1:2: no key")
        );
        let go =
            "panic: tocommit(7) is out of range\n\ngoroutine 1 [running]:\nmain.main(0xc000012)";
        assert_eq!(reason(go).as_deref(), Some("panic: tocommit(7) is out of range"));
        let python = "Traceback:\n  File \"x.py\"\nKeyError: 'k'\n";
        assert_eq!(reason(python).as_deref(), Some("KeyError: 'k'"));
        assert_eq!(reason(""), None);
    }
}
