//! The command-line client: key-value operations, membership changes and cluster status.
//!
//! Each write first opens a session, so that it takes effect exactly once however often it is
//! retried. Exit codes distinguish requests that failed from those whose outcome is unknown.

mod agent;
pub(crate) mod args;
mod backup;
mod call;
mod members;
mod status;
mod store;

use std::io::Write as _;
use std::process::ExitCode;

use args::ClientCommand;
use call::Outcome;
use squall_system::OpKind;

/// Exit code: the key does not exist, or a comparison failed.
const OTHERWISE: u8 = 1;
/// Exit code: an argument is invalid.
const BAD_ARGUMENT: u8 = 2;
/// Exit code: the request did not take effect.
const FAILED: u8 = 3;
/// Exit code: the request may or may not have taken effect.
const UNKNOWN: u8 = 4;

/// A failed command.
struct Failure {
    /// The process exit code.
    code: u8,
    /// The message for standard error. Nothing is printed if it is empty.
    reason: String,
}

impl Failure {
    fn new(code: u8, reason: impl Into<String>) -> Self {
        Failure { code, reason: reason.into() }
    }
}

impl From<Outcome> for Failure {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Answered { status, body } => {
                let body = String::from_utf8_lossy(&body);
                Failure::new(FAILED, format!("unexpected answer: {status} {}", body.trim()))
            }
            Outcome::Refused { reason, was_open: true, .. } => {
                let reason = format!("{reason}, and an earlier attempt may have taken effect");
                Failure::new(UNKNOWN, reason)
            }
            Outcome::Refused { status: 400 | 413, reason, .. } => {
                Failure::new(BAD_ARGUMENT, reason)
            }
            Outcome::Refused { reason, .. } => Failure::new(FAILED, reason),
            Outcome::Unreachable(reason) => {
                Failure::new(FAILED, format!("the request did not take effect: {reason}"))
            }
            Outcome::Unknown(reason) => {
                let reason = format!("it is not known whether the request took effect: {reason}");
                Failure::new(UNKNOWN, reason)
            }
        }
    }
}

/// Runs a command and returns its exit code.
pub(crate) fn run(command: &ClientCommand) -> ExitCode {
    let result = match command {
        ClientCommand::Get(args) => store::get(args),
        ClientCommand::Put(args) => store::put(OpKind::Put, args),
        ClientCommand::Append(args) => store::put(OpKind::Append, args),
        ClientCommand::Delete(args) => store::delete(args),
        ClientCommand::Cas(args) => store::cas(args),
        ClientCommand::List(args) => backup::list(args),
        ClientCommand::Backup(args) => backup::backup(args),
        ClientCommand::Restore(args) => backup::restore(args),
        ClientCommand::Conf(args) => members::conf(args),
        ClientCommand::Transfer(args) => members::transfer(args),
        ClientCommand::Status(args) => status::status(args),
    };
    let Err(Failure { code, reason }) = result else { return ExitCode::SUCCESS };
    if !reason.is_empty() {
        let _ = writeln!(std::io::stderr(), "error: {reason}");
    }
    ExitCode::from(code)
}

/// Writes to standard output, ignoring errors such as a closed pipe.
fn print(bytes: &[u8]) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(bytes).and_then(|()| out.flush());
}
