//! The parent's side of the protocol with one worker process.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::record::{RecordAssembler, RecordLine};
use crate::{ChunkRecord, SweepPlan};

use crate::workers::WorkerLauncher;

/// How long to wait for a worker to exit after closing its stdin, before killing it.
const GRACE: Duration = Duration::from_secs(1);

/// A child process handle that is shared so that another thread can kill it.
pub type SharedChild = Arc<Mutex<Child>>;

/// A running worker process. Dropping the handle shuts the worker down.
#[derive(Debug)]
pub struct WorkerHandle {
    child: SharedChild,
    /// The pipe to the worker's standard input. Always `Some` until the handle is dropped.
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
}

/// The outcome of a request to a worker.
#[derive(Debug)]
pub enum WorkerReply {
    /// The worker completed the seeds and returned their record.
    Record(Box<ChunkRecord>),
    /// The worker exited before completing the request.
    Died(ExitStatus),
}

impl WorkerHandle {
    /// Starts a worker process and sends it the plan.
    ///
    /// # Errors
    ///
    /// Fails if the process can't be started.
    ///
    /// # Panics
    ///
    /// Panics if the child's stdin or stdout pipe is missing, which indicates a bug.
    pub fn spawn(program: WorkerLauncher, plan: &SweepPlan) -> io::Result<Self> {
        let mut child = (program.command)()
            .and_then(|mut command| {
                command.arg("__worker").stdin(Stdio::piped()).stdout(Stdio::piped());
                command.stderr(Stdio::null()).spawn()
            })
            .map_err(|error| io::Error::other(format!("cannot start a worker: {error}")))?;
        let mut stdin = child.stdin.take().expect("stdin was piped");
        let stdout = BufReader::new(child.stdout.take().expect("stdout was piped"));
        // If the worker has already died, the first request will detect it.
        let _ = stdin.write_all(plan.to_json().as_bytes());
        Ok(WorkerHandle { child: Arc::new(Mutex::new(child)), stdin: Some(stdin), stdout })
    }

    /// Returns the worker's process ID.
    ///
    /// # Panics
    ///
    /// Panics if another thread panicked while holding the process handle.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.child.lock().expect("lock poisoned").id()
    }

    /// Returns a handle that another thread can use to kill the worker.
    #[must_use]
    pub fn child(&self) -> SharedChild {
        self.child.clone()
    }

    /// Runs the seeds at indexes `from..to` of a chunk, and blocks until they complete or the
    /// worker dies. The callback receives each seed as it starts.
    ///
    /// # Errors
    ///
    /// Fails if the worker reports a fatal error or can't be waited for.
    pub fn run_seeds(
        &mut self,
        chunk: u64,
        (from, to): (u64, u64),
        on_seed_started: &mut dyn FnMut(u64),
    ) -> io::Result<WorkerReply> {
        let request = format!("{chunk} {from} {to}\n");
        let is_sent =
            self.stdin.as_mut().is_some_and(|stdin| stdin.write_all(request.as_bytes()).is_ok());
        if !is_sent {
            return self.reap();
        }
        let mut assembler = RecordAssembler::default();
        let mut line = String::new();
        loop {
            line.clear();
            if self.stdout.read_line(&mut line).unwrap_or(0) == 0 || !line.ends_with('\n') {
                break;
            }
            let text = line.trim_end_matches('\n');
            if let Some(seed) = text.strip_prefix("seed ").and_then(|seed| seed.parse().ok()) {
                on_seed_started(seed);
            } else if let Some(message) = text.strip_prefix("stop error: ") {
                return Err(io::Error::other(message));
            } else if let Some(message) = text.strip_prefix("invalid error: ") {
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            } else if let RecordLine::Complete(record) = assembler.push_line(text) {
                return Ok(WorkerReply::Record(record));
            }
        }
        self.reap()
    }

    /// Waits for a worker that has closed its pipes, and returns its exit status.
    fn reap(&mut self) -> io::Result<WorkerReply> {
        let mut child = self.child.lock().expect("lock poisoned");
        let lost = |error| io::Error::other(format!("cannot wait for a worker: {error}"));
        let status = match child.try_wait().map_err(lost)? {
            Some(status) => status,
            None => child.wait().map_err(lost)?,
        };
        Ok(WorkerReply::Died(status))
    }
}

/// Closes the worker's stdin and gives it time to exit, because a killed process doesn't write its
/// coverage or profiling data.
impl Drop for WorkerHandle {
    fn drop(&mut self) {
        let mut child = self.child.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        self.stdin = None;
        let deadline = Instant::now() + GRACE;
        while matches!(child.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        let _ = child.kill();
        let _ = child.wait();
    }
}
