//! The client and the administrator: `raftkv put`, `get`, `delete`, `cas`, `append`, `list`, `backup`,
//! `restore`, `conf`, `transfer`, `status`.
//!
//! * [`args`]: the commands and their options. [`call`]: finds a node that can answer, and retries.
//! * [`store`]: keys and values, exactly once. [`backup`]: many of them. [`members`]: members and leader.
//! * [`status`]: a table of all nodes. [`agent`]: token and TLS.
//!
//! The exit codes are below, and in `raftkv --help`.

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

/// The key is absent, or does not hold what was expected.
const OTHERWISE: u8 = 1;
/// An argument is wrong.
const BAD_ARGUMENT: u8 = 2;
/// The request did not take effect.
const FAILED: u8 = 3;
/// It is not known whether the request took effect.
const UNKNOWN: u8 = 4;

/// The end of a command without success.
struct Failure {
    /// The exit code.
    code: u8,
    /// For standard error; empty for nothing.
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

/// Writes a result. A reader that closes the pipe is no error.
fn print(bytes: &[u8]) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(bytes).and_then(|()| out.flush());
}
