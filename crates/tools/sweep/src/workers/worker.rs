//! A worker process, as its parent sees it.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::record::{Assembler, RecordLine};
use crate::{ChunkRecord, SweepPlan};

use crate::workers::WorkerProgram;

/// How long a worker may take to end by itself.
const GRACE: Duration = Duration::from_secs(1);

/// A process that another thread may have to kill.
pub type SharedChild = Arc<Mutex<Child>>;

/// A worker.
#[derive(Debug)]
pub struct WorkerHandle {
    child: SharedChild,
    /// Open until the worker is dropped.
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
}

/// What a worker made of what it was asked.
#[derive(Debug)]
pub enum WorkerReply {
    /// The record of the seeds.
    Record(Box<ChunkRecord>),
    /// The process ended.
    Died(ExitStatus),
}

impl WorkerHandle {
    /// Starts a worker for a plan.
    ///
    /// # Errors
    ///
    /// If no process can be started.
    ///
    /// # Panics
    ///
    /// If the command does not leave stdin and stdout to us.
    pub fn spawn(program: WorkerProgram, plan: &SweepPlan) -> io::Result<Self> {
        let mut child = (program.command)()
            .and_then(|mut command| {
                command.arg("__worker").stdin(Stdio::piped()).stdout(Stdio::piped());
                command.stderr(Stdio::null()).spawn()
            })
            .map_err(|error| io::Error::other(format!("cannot start a worker: {error}")))?;
        let mut stdin = child.stdin.take().expect("stdin is a pipe");
        let stdout = BufReader::new(child.stdout.take().expect("stdout is a pipe"));
        // If it is dead already, the first question finds out.
        let _ = stdin.write_all(plan.write().as_bytes());
        Ok(WorkerHandle { child: Arc::new(Mutex::new(child)), stdin: Some(stdin), stdout })
    }

    /// The number of the process.
    ///
    /// # Panics
    ///
    /// If a thread panicked while it killed the process.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.lock().expect("no panic while it is held").id()
    }

    /// The process, for a thread that may have to kill it.
    #[must_use]
    pub fn child(&self) -> SharedChild {
        self.child.clone()
    }

    /// Runs the seeds at some places of a chunk; each is reported to `on_seed` when it begins.
    ///
    /// # Errors
    ///
    /// If the worker reports that it cannot work here.
    pub fn ask(
        &mut self,
        chunk: u64,
        (from, to): (u64, u64),
        begun: &mut dyn FnMut(u64),
    ) -> io::Result<WorkerReply> {
        let question = format!("{chunk} {from} {to}\n");
        let is_asked =
            self.stdin.as_mut().is_some_and(|stdin| stdin.write_all(question.as_bytes()).is_ok());
        if !is_asked {
            return self.reap();
        }
        let mut assembler = Assembler::default();
        let mut line = String::new();
        loop {
            line.clear();
            if self.stdout.read_line(&mut line).unwrap_or(0) == 0 || !line.ends_with('\n') {
                break;
            }
            let text = line.trim_end_matches('\n');
            if let Some(seed) = text.strip_prefix("seed ").and_then(|seed| seed.parse().ok()) {
                begun(seed);
            } else if let Some(message) = text.strip_prefix("stop ") {
                let message = message.strip_prefix("error: ").unwrap_or(message);
                return Err(io::Error::other(message));
            } else if let RecordLine::Whole(record) = assembler.line(text) {
                return Ok(WorkerReply::Record(record));
            }
        }
        self.reap()
    }

    /// Waits for a process that has ended, or ends it if it only stopped talking.
    fn reap(&mut self) -> io::Result<WorkerReply> {
        let mut child = self.child.lock().expect("no panic while it is held");
        let lost = |error| io::Error::other(format!("a worker was lost: {error}"));
        let status = match child.try_wait().map_err(lost)? {
            Some(status) => status,
            None => child.wait().map_err(lost)?,
        };
        Ok(WorkerReply::Died(status))
    }
}

/// A worker ends with its input. One that is killed writes no data of coverage or of a profile.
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
