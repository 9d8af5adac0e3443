//! The parent's side of the protocol with one worker process.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, PipeReader, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::SweepManifest;
use crate::workers::protocol::{REPLIES_VARIABLE, Reply, Request};
use crate::workers::{Death, WorkerLauncher};

/// How long to wait for a worker to exit after closing its stdin, before killing it.
const GRACE: Duration = Duration::from_secs(1);

/// A running worker process. Dropping the handle shuts the worker down.
#[derive(Debug)]
pub struct WorkerHandle {
    child: Child,
    /// The pipe for requests, unless the worker performs a command.
    stdin: Option<ChildStdin>,
    /// The pipe for replies, unless another thread is reading it.
    replies: Option<BufReader<PipeReader>>,
}

impl WorkerHandle {
    /// Starts a worker process that serves requests.
    ///
    /// # Errors
    ///
    /// Fails if the process can't be started.
    pub fn spawn(program: WorkerLauncher) -> io::Result<Self> {
        WorkerHandle::serve((program.command)()?, program.hang_limit)
    }

    fn serve(mut command: Command, hang_limit: Duration) -> io::Result<Self> {
        let (replies, writer) = io::pipe()?;
        command.arg("__worker").arg(format!("--hang-limit={}ns", hang_limit.as_nanos()));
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
        Ok(WorkerHandle { child, stdin, replies: Some(BufReader::new(replies)) })
    }

    /// Starts a worker process for the seeds of a sweep.
    ///
    /// It gets a process group of its own. Otherwise, Ctrl-C would also kill the nodes of a
    /// subprocess system, and the current seed would appear to have failed.
    ///
    /// # Errors
    ///
    /// Fails if the process can't be started.
    pub fn for_sweep(program: WorkerLauncher, manifest: &SweepManifest) -> io::Result<Self> {
        let mut command = (program.command)()?;
        command.process_group(0);

        let mut worker = WorkerHandle::serve(command, program.hang_limit)?;
        worker.send(&Request::Manifest(manifest.to_json()));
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
    /// Fails if the worker reports an error, or can't be waited for.
    pub fn receive(&mut self) -> io::Result<Result<Reply, Death>> {
        match self.replies.as_mut().and_then(read_reply) {
            Some(reply) => reply.into_result().map(Ok),
            None => self.death().map(Err),
        }
    }

    /// Passes each further reply to `forward` on another thread, and finally `None`.
    pub(super) fn forward_replies(&mut self, forward: impl Fn(Option<Reply>) + Send + 'static) {
        let Some(mut replies) = self.replies.take() else { return };
        std::thread::spawn(move || {
            while let Some(reply) = read_reply(&mut replies) {
                forward(Some(reply));
            }
            forward(None);
        });
    }

    /// Waits for a worker whose output has ended, and diagnoses its death.
    pub(super) fn death(&mut self) -> io::Result<Death> {
        match self.child.wait() {
            Ok(status) => Ok(Death::of(status)),
            Err(error) => Err(io::Error::other(format!("cannot wait for a worker: {error}"))),
        }
    }

    /// Returns the worker's process ID.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// Closes the worker's stdin, which asks it to give up its work and exit.
    pub(super) fn close_requests(&mut self) {
        self.stdin = None;
    }

    /// Kills a worker of a sweep that has not been waited for, and the processes that it has started.
    pub(super) fn kill(&mut self) {
        let _ = killpg(Pid::from_raw(self.process_id().cast_signed()), Signal::SIGKILL);
    }
}

/// Returns the next reply in a worker's output, or `None` at its end.
fn read_reply(output: &mut BufReader<PipeReader>) -> Option<Reply> {
    output.split(b'\n').map_while(Result::ok).find_map(|line| Reply::from_line(&line))
}

/// Closes the worker's stdin and gives it time to exit, because a killed process doesn't write its
/// coverage or profiling data.
impl Drop for WorkerHandle {
    fn drop(&mut self) {
        self.close_requests();

        let deadline = Instant::now() + GRACE;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }

        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
