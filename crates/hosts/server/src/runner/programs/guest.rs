//! Runs the user's [command](crate::Exec) as the guest of a machine.

use squall_linux::{Exit, Kernel, Program, Stream};
use squall_trace::EventKind;

use crate::exec::EXEC_PROGRAM;
use crate::runner::deployment::Deployment;

/// The amount of each stream that is kept.
const MAX_OUTPUT_BYTES: usize = 256 << 20;

impl Deployment {
    /// Starts the command on `kernel`. A failure is a result of the command, and not of the run.
    pub(crate) fn start_guest(&self, kernel: &mut Kernel, program: Program) {
        if kernel.exit().is_some() {
            self.refuse_guest("the server has exited, which stops its machine".to_owned());
        } else if let Err(exit) = kernel.start_guest(program) {
            self.refuse_guest(exit.to_string());
        }
    }

    pub(crate) fn write_guest(&self, stream: Stream, bytes: &[u8]) {
        let Some(exec) = &self.config.exec else { return };
        let output = &mut *exec.output.borrow_mut();
        let kept = match stream {
            Stream::Output => &mut output.stdout,
            Stream::Error => &mut output.stderr,
        };

        let room = MAX_OUTPUT_BYTES - kept.len();
        kept.extend(bytes.iter().take(room));
        output.is_truncated |= bytes.len() > room;
    }

    /// Records the reason why the command cannot start.
    pub(crate) fn refuse_guest(&self, reason: String) {
        if let Some(exec) = &self.config.exec {
            exec.output.borrow_mut().ending = Some(Err(reason));
        }
    }

    pub(crate) fn end_guest(&self, exit: &Exit) {
        let Some(exec) = &self.config.exec else { return };
        let detail = match exit {
            Exit::Signal(libc::SIGKILL) => {
                "the process was killed, or ended with its server or the run".to_owned()
            }
            _ => exit.to_string(),
        };

        // With a node, the event would pass for the server's exit.
        self.report(EventKind::ProgramExit {
            node: 0,
            program: EXEC_PROGRAM.into(),
            succeeded: matches!(exit, Exit::Status(0)),
            summary: "".into(),
            detail: detail.as_str().into(),
            remarks: Vec::new(),
        });
        exec.output.borrow_mut().has_succeeded = matches!(exit, Exit::Status(0));
        exec.output.borrow_mut().ending = Some(Ok(detail));
    }
}
