//! The key-value subcommands.

use std::io::IsTerminal;

use clap::ValueEnum;
use squall_system::OpKind;
use ureq::http::Method;

use super::args::{CasArgs, DeleteArgs, GetArgs, Servers, WriteArgs, value};
use super::call::{Call, Client, Outcome};
use super::{BAD_ARGUMENT, Failure, OTHERWISE, print};
use crate::url::escaped;

/// Prints the value of a key.
pub(super) fn get(args: &GetArgs) -> Result<(), Failure> {
    let mode = args.consistency.to_possible_value().expect("no mode is hidden");
    let target = format!("{}?consistency={}", target(&args.key), mode.get_name());
    match Client::new(&args.servers)?.call(&Call { target, ..Call::default() }) {
        Outcome::Answered { status: 200, mut body } => {
            // Add a newline only on a terminal, so that scripts get the exact value.
            if std::io::stdout().is_terminal() {
                body.push(b'\n');
            }
            print(&body);
            Ok(())
        }
        Outcome::Answered { status: 404, .. } => Err(Failure::new(OTHERWISE, "no such key")),
        outcome => Err(outcome.into()),
    }
}

/// Runs `raftkv put` or `raftkv append`.
pub(super) fn put(kind: OpKind, args: &WriteArgs) -> Result<(), Failure> {
    write(&args.servers, kind, target(&args.key), Some(&args.value))
}

/// Runs `raftkv delete`.
pub(super) fn delete(args: &DeleteArgs) -> Result<(), Failure> {
    write(&args.servers, OpKind::Delete, target(&args.key), None)
}

/// Runs `raftkv cas`.
pub(super) fn cas(args: &CasArgs) -> Result<(), Failure> {
    let query = match &args.expect {
        Some(expect) => format!("?expect={}", escaped(expect.as_bytes())),
        None => "?expect-absent".to_owned(),
    };
    write(&args.servers, OpKind::Cas, target(&args.key) + &query, Some(&args.value))
}

fn write(
    servers: &Servers,
    kind: OpKind,
    target: String,
    text: Option<&str>,
) -> Result<(), Failure> {
    let method = kind.method().and_then(|name| name.parse().ok()).expect("it has a method");
    let body = text.map(value).transpose();
    let body =
        body.map_err(|error| Failure::new(BAD_ARGUMENT, format!("standard input: {error}")))?;
    let mut client = Client::new(servers)?;
    let session = match open_session(&mut client) {
        Ok(session) => session,
        // The write was never sent, so it had no effect even if the session was opened.
        Err(Outcome::Unknown(reason)) => return Err(Outcome::Unreachable(reason).into()),
        Err(outcome) => return Err(outcome.into()),
    };
    let (body, session) = (body.unwrap_or_default(), Some((session, 1)));
    match client.call(&Call { method, target, body, session }) {
        Outcome::Answered { status: 200..=299, .. } => Ok(()),
        Outcome::Answered { status: 412, .. } => {
            Err(Failure::new(OTHERWISE, "the key does not hold what was expected"))
        }
        outcome => Err(outcome.into()),
    }
}

pub(super) fn open_session(client: &mut Client) -> Result<u64, Outcome> {
    let target = "/v1/session".to_owned();
    match client.call(&Call { method: Method::POST, target, ..Call::default() }) {
        Outcome::Answered { status: 201, body } => {
            let json: Option<serde_json::Value> = serde_json::from_slice(&body).ok();
            let session = json.and_then(|json| json["session"].as_u64());
            session.ok_or(Outcome::Answered { status: 201, body })
        }
        outcome => Err(outcome),
    }
}

fn target(key: &str) -> String {
    format!("/v1/kv/{}", escaped(key.as_bytes()))
}
