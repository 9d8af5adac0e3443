//! The parent's side of the protocol with one worker process.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, PipeReader, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::{ChunkRecord, SweepPlan};

use crate::workers::protocol::{REPLIES_VARIABLE, Reply, Request, SeedsRequest};
use crate::workers::{Death, WorkerLauncher};

/// How long to wait for a worker to exit after closing its stdin, before killing it.
const GRACE: Duration = Duration::from_secs(1);

/// A child process handle that is shared so that another thread can kill it.
pub type SharedChild = Arc<Mutex<Child>>;

/// A running worker process. Dropping the handle shuts the worker down.
#[derive(Debug)]
pub struct WorkerHandle {
    child: SharedChild,
    /// The pipe for requests, unless the worker performs a command.
    stdin: Option<ChildStdin>,
    replies: BufReader<PipeReader>,
}

impl WorkerHandle {
    /// Starts a worker process that serves requests.
    ///
    /// # Errors
    ///
    /// Fails if the process can't be started.
    pub fn spawn(program: WorkerLauncher) -> io::Result<Self> {
        let (replies, writer) = io::pipe()?;

        let mut command = (program.command)()?;
        command.arg("__worker").arg(format!("--hang-limit={}ns", program.hang_limit.as_nanos()));
        command.stdin(Stdio::piped()).stdout(writer).stderr(Stdio::null());
        WorkerHandle::start(command, replies)
    }

    /// Starts a worker process that performs a command line, which begins with the program's name.
    /// The worker shares this process's standard streams.
    ///
    /// No other thread may start a process meanwhile, because it would inherit the pipe.
    ///
    /// # Errors
    ///
    /// Fails if the process can't be started.
    pub fn for_command(
        program: WorkerLauncher,
        mut arguments: impl Iterator<Item = OsString>,
    ) -> io::Result<Self> {
        let (replies, writer) = io::pipe()?;
        // Unlike the original, a duplicate stays open in the child.
        let inherited = nix::unistd::dup(writer)?;

        let mut command = (program.command)()?;
        command.arg0(arguments.next().unwrap_or_default()).args(arguments);
        command.env(REPLIES_VARIABLE, format!("{}:{}", std::process::id(), inherited.as_raw_fd()));
        WorkerHandle::start(command, replies)
    }

    fn start(mut command: Command, replies: PipeReader) -> io::Result<Self> {
        let mut child = command
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot start a worker: {error}")))?;
        let stdin = child.stdin.take();
        let child = Arc::new(Mutex::new(child));
        Ok(WorkerHandle { child, stdin, replies: BufReader::new(replies) })
    }

    /// Starts a worker process for the seeds of a sweep.
    ///
    /// # Errors
    ///
    /// Fails if the process can't be started.
    pub fn for_sweep(program: WorkerLauncher, plan: &SweepPlan) -> io::Result<Self> {
        let mut worker = WorkerHandle::spawn(program)?;
        worker.send(&Request::Plan(plan.to_json()));
        Ok(worker)
    }

    /// Sends a request. If the worker has died, [`WorkerHandle::receive`] reports that.
    pub fn send(&mut self, request: &Request) {
        if let Some(stdin) = &mut self.stdin {
            let _ = stdin.write_all(request.to_line().as_bytes());
        }
    }

    /// Blocks until the worker replies or dies.
    ///
    /// # Errors
    ///
    /// Fails if the worker reports an error, or can't be waited for. If the user's input is to blame,
    /// the kind is [`io::ErrorKind::InvalidInput`].
    ///
    /// # Panics
    ///
    /// Panics if another thread panicked while holding the process handle.
    pub fn receive(&mut self) -> io::Result<Result<Reply, Death>> {
        let mut lines = (&mut self.replies).split(b'\n').map_while(Result::ok);
        match lines.find_map(|line| Reply::from_line(&line)) {
            Some(Reply::Error { is_invalid_input: true, message }) => {
                Err(io::Error::new(io::ErrorKind::InvalidInput, message))
            }
            Some(Reply::Error { message, .. }) => Err(io::Error::other(message)),
            Some(reply) => Ok(Ok(reply)),
            None => match self.child.lock().expect("lock poisoned").wait() {
                Ok(status) => Ok(Err(Death::of(status))),
                Err(error) => Err(io::Error::other(format!("cannot wait for a worker: {error}"))),
            },
        }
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

    /// Runs some seeds of a chunk, and blocks until they complete or the worker dies. The callbacks
    /// receive each seed as it starts, and the results so far before a slow rerun.
    ///
    /// # Errors
    ///
    /// Fails if [`WorkerHandle::receive`] does, or if the reply doesn't fit the request.
    pub fn run_seeds(
        &mut self,
        seeds: SeedsRequest,
        on_seed_started: &mut dyn FnMut(u64),
        on_provisional: &dyn Fn(Box<ChunkRecord>),
    ) -> io::Result<Result<ChunkRecord, Death>> {
        self.send(&Request::Seeds(seeds));
        loop {
            match self.receive()? {
                Err(death) => return Ok(Err(death)),
                Ok(Reply::Started(run)) => on_seed_started(run.seed),
                Ok(Reply::Record(text)) => match ChunkRecord::from_json_lines(&text) {
                    Some(record) if record.footer.provisional => on_provisional(Box::new(record)),
                    Some(record) => return Ok(Ok(record)),
                    None => break,
                },
                Ok(_) => break,
            }
        }
        Err(io::Error::other("a worker sent an invalid reply"))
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
