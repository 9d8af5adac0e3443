//! The command-line client: key-value operations, membership changes and cluster status.
//!
//! Each write first opens a session, so that it takes effect exactly once however often it is
//! retried. Exit codes distinguish requests that failed from those whose outcome is unknown.

pub(crate) mod args;
mod request;

use std::io::{self, IsTerminal, Write as _};
use std::process::ExitCode;

use clap::ValueEnum;
use serde_json::{Value as Json, json};
use squall_system::OpKind;
use ureq::http::Method;

use crate::url::percent_encode_bytes;
use args::{CasArgs, ClientCommand, ConfCommand, Consistency, ServerArgs, WriteArgs, read_value};
use request::{ClientRequest, HttpClient, RequestOutcome};

/// Exit code: the key does not exist, or a comparison failed.
const NO_MATCH: u8 = 1;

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

impl From<RequestOutcome> for Failure {
    fn from(outcome: RequestOutcome) -> Self {
        match outcome {
            RequestOutcome::Answered { status, body } => {
                let body = String::from_utf8_lossy(&body);
                Failure::new(FAILED, format!("unexpected response: {status} {}", body.trim()))
            }
            RequestOutcome::Refused { reason, maybe_applied: true, .. } => {
                let reason = format!("{reason}; an earlier attempt may have taken effect");
                Failure::new(UNKNOWN, reason)
            }
            RequestOutcome::Refused { status: 400 | 413, reason, .. } => {
                Failure::new(BAD_ARGUMENT, reason)
            }
            RequestOutcome::Refused { reason, .. } => Failure::new(FAILED, reason),
            RequestOutcome::Unreachable(reason) => {
                Failure::new(FAILED, format!("the request did not take effect: {reason}"))
            }
            RequestOutcome::Unknown(reason) => {
                let reason = format!("the outcome of the request is unknown: {reason}");
                Failure::new(UNKNOWN, reason)
            }
        }
    }
}

/// Runs a command and returns its exit code.
pub(crate) fn run(command: &ClientCommand) -> ExitCode {
    let result = match command {
        ClientCommand::Get { key, consistency, servers } => get(servers, key, *consistency),
        ClientCommand::Put(args) => put(OpKind::Put, args),
        ClientCommand::Append(args) => put(OpKind::Append, args),
        ClientCommand::Delete { key, servers } => delete(servers, key),
        ClientCommand::Cas(args) => cas(args),
        ClientCommand::List { prefix, servers } => list(servers, prefix),
        ClientCommand::Conf(command) => conf(command),
        ClientCommand::Transfer { id, servers } => transfer(servers, *id),
        ClientCommand::Status { json, servers } => status(servers, *json),
    };
    let Err(Failure { code, reason }) = result else { return ExitCode::SUCCESS };

    if !reason.is_empty() {
        let _ = writeln!(io::stderr(), "error: {reason}");
    }
    ExitCode::from(code)
}

/// Writes to standard output, ignoring errors such as a closed pipe.
fn print(bytes: &[u8]) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(bytes).and_then(|()| out.flush());
}

/// Prints the value of a key.
fn get(servers: &ServerArgs, key: &str, consistency: Consistency) -> Result<(), Failure> {
    let mode = consistency.to_possible_value().expect("no consistency level is hidden");
    let target = format!("{}?consistency={}", key_path(key), mode.get_name());
    match HttpClient::new(servers)?.call(&ClientRequest::new(Method::GET, target)) {
        RequestOutcome::Answered { status: 200, mut body } => {
            // Add a newline only on a terminal, so that scripts get the exact value.
            if io::stdout().is_terminal() {
                body.push(b'\n');
            }
            print(&body);
            Ok(())
        }
        RequestOutcome::Answered { status: 404, .. } => Err(Failure::new(NO_MATCH, "no such key")),
        outcome => Err(outcome.into()),
    }
}

/// Prints all keys with the given prefix, and their values.
fn list(servers: &ServerArgs, prefix: &str) -> Result<(), Failure> {
    let target = format!("/v1/kv?prefix={}", percent_encode_bytes(prefix.as_bytes()));
    let mut client = HttpClient::new(servers)?;
    let mut lines = client.open_stream(&target).map_err(|reason| Failure::new(FAILED, reason))?;
    match io::copy(&mut lines, &mut io::stdout().lock()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::new(FAILED, format!("failed to read the server's response: {error}")))
        }
        _ => Ok(()),
    }
}

/// Runs `raftkv put` or `raftkv append`.
fn put(kind: OpKind, args: &WriteArgs) -> Result<(), Failure> {
    write(&args.servers, kind, key_path(&args.key), Some(&args.value))
}

/// Runs `raftkv delete`.
fn delete(servers: &ServerArgs, key: &str) -> Result<(), Failure> {
    write(servers, OpKind::Delete, key_path(key), None)
}

/// Runs `raftkv cas`.
fn cas(args: &CasArgs) -> Result<(), Failure> {
    let query = match &args.expect {
        Some(expect) => format!("?expect={}", percent_encode_bytes(expect.as_bytes())),
        None => "?expect-absent".to_owned(),
    };
    write(&args.servers, OpKind::Cas, key_path(&args.key) + &query, Some(&args.value))
}

fn write(
    servers: &ServerArgs,
    kind: OpKind,
    target: String,
    text: Option<&str>,
) -> Result<(), Failure> {
    let method = kind
        .http_method()
        .and_then(|name| name.parse().ok())
        .expect("every write operation has an HTTP method");

    let body = text.map(read_value).transpose();
    let body = body.map_err(|error| {
        Failure::new(BAD_ARGUMENT, format!("failed to read standard input: {error}"))
    })?;

    let mut client = HttpClient::new(servers)?;
    let session = match open_session(&mut client) {
        Ok(session) => session,
        // The write was never sent, so it had no effect even if the session was opened.
        Err(RequestOutcome::Unknown(reason)) => {
            return Err(RequestOutcome::Unreachable(reason).into());
        }
        Err(outcome) => return Err(outcome.into()),
    };
    let body = body.unwrap_or_default();

    let session = Some((session, 1));
    match client.call(&ClientRequest { method, target, body, session }) {
        RequestOutcome::Answered { status: 200..=299, .. } => Ok(()),
        RequestOutcome::Answered { status: 412, .. } => {
            Err(Failure::new(NO_MATCH, "the key does not have the expected value"))
        }
        outcome => Err(outcome.into()),
    }
}

fn open_session(client: &mut HttpClient) -> Result<u64, RequestOutcome> {
    let target = "/v1/session".to_owned();
    match client.call(&ClientRequest::new(Method::POST, target)) {
        RequestOutcome::Answered { status: 201, body } => {
            let json: Option<serde_json::Value> = serde_json::from_slice(&body).ok();
            let session = json.and_then(|json| json["session"].as_u64());
            session.ok_or(RequestOutcome::Answered { status: 201, body })
        }
        outcome => Err(outcome),
    }
}

fn key_path(key: &str) -> String {
    format!("/v1/kv/{}", percent_encode_bytes(key.as_bytes()))
}

/// Runs `raftkv conf`.
fn conf(command: &ConfCommand) -> Result<(), Failure> {
    match command {
        ConfCommand::Get { servers } => list_members(servers),
        ConfCommand::Add { id, url, learner, force, servers } => {
            let target = format!("/v1/members/{id}?learner={learner}&force={force}");
            let body = url.as_bytes().to_vec();
            let call = ClientRequest { body, ..ClientRequest::new(Method::POST, target) };
            change_membership(servers, &call, ExpectedMember { id: *id, voter: Some(!learner) })
        }
        ConfCommand::Del { id, force, servers } => {
            let target = format!("/v1/members/{id}?force={force}");
            let call = ClientRequest::new(Method::DELETE, target);
            change_membership(servers, &call, ExpectedMember { id: *id, voter: None })
        }
    }
}

/// Runs `raftkv transfer`.
fn transfer(servers: &ServerArgs, id: u64) -> Result<(), Failure> {
    let target = format!("/v1/transfer?to={id}");
    let call = ClientRequest::new(Method::POST, target);
    expect_success(HttpClient::new(servers)?.call(&call))
}

/// The intended result of a membership change. `voter` is `None` if the node should no longer be a
/// member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ExpectedMember {
    id: u64,
    voter: Option<bool>,
}

impl ExpectedMember {
    /// Returns whether the member list in `document` reflects the change.
    fn holds(self, document: &Json) -> bool {
        let members = document["members"].as_array().map(Vec::as_slice).unwrap_or_default();
        let found = members.iter().find(|member| member["id"].as_u64() == Some(self.id));
        found.and_then(|member| member["voter"].as_bool()) == self.voter
    }
}

/// Requests a membership change. If it is rejected after an attempt with an unknown outcome, checks
/// the member list to see whether that attempt succeeded.
fn change_membership(
    servers: &ServerArgs,
    call: &ClientRequest,
    expected: ExpectedMember,
) -> Result<(), Failure> {
    let mut client = HttpClient::new(servers)?;
    let outcome = client.call(call);

    if matches!(outcome, RequestOutcome::Refused { maybe_applied: true, .. }) {
        let mut lists = client.servers().iter().map(|s| client.get_json(s, "/v1/members"));
        if lists.any(|list| list.is_ok_and(|list| expected.holds(&list))) {
            return Ok(());
        }
    }
    expect_success(outcome)
}

/// Prints the member list reported by the leader. If no leader responds, uses the list from the
/// most up-to-date node.
fn list_members(servers: &ServerArgs) -> Result<(), Failure> {
    let client = HttpClient::new(servers)?;
    let mut error = String::new();
    let mut found: Vec<Json> = Vec::new();
    for server in client.servers() {
        match client.get_json(server, "/v1/status") {
            Ok(status) => found.push(status),
            Err(reason) => error = reason,
        }
    }

    let number = |status: &Json, name: &str| status[name].as_u64().unwrap_or(0);
    let best = found.iter().max_by_key(|status| {
        (status["role"] == "leader", number(status, "term"), number(status, "applied"))
    });
    print(members_table(best.ok_or(RequestOutcome::Unreachable(error))?).as_bytes());
    Ok(())
}

/// Formats the members as a table.
fn members_table(document: &Json) -> String {
    let mut text = format!("{:<4} {:<8} ADDRESS\n", "ID", "ROLE");
    let leader = document["leader"].as_u64().filter(|leader| *leader > 0);
    for member in document["members"].as_array().map(Vec::as_slice).unwrap_or_default() {
        let id = member["id"].as_u64().unwrap_or(0);
        let role = match member["voter"].as_bool() {
            _ if leader == Some(id) => "leader",
            Some(false) => "learner",
            _ => "voter",
        };
        let address = member["address"].as_str().unwrap_or("-");
        text.push_str(&format!("{id:<4} {role:<8} {address}\n"));
    }
    text
}

fn expect_success(outcome: RequestOutcome) -> Result<(), Failure> {
    match outcome {
        RequestOutcome::Answered { status: 200..=299, .. } => Ok(()),
        outcome => Err(outcome.into()),
    }
}

/// Prints one line of status for each node in `--servers`, and for every other member that those
/// nodes report.
fn status(servers: &ServerArgs, as_json: bool) -> Result<(), Failure> {
    let client = HttpClient::new(servers)?;
    let mut rows: Vec<(String, Result<Json, String>)> = Vec::new();
    let mut open = client.servers().to_vec();

    while !open.is_empty() {
        let server = open.remove(0);
        if rows.iter().any(|(known, _)| *known == server) {
            continue;
        }

        let found = client.get_json(&server, "/v1/status");
        if let Ok(status) = &found {
            open.extend(client_urls(status));
        }
        rows.push((server, found));
    }

    let answered = rows.iter().any(|(_, found)| found.is_ok());
    let text = if as_json { status_json_lines(&rows) } else { status_table(&rows) };
    print(text.as_bytes());
    if answered { Ok(()) } else { Err(Failure::new(FAILED, "")) }
}

/// Returns the client URLs of the members in a status document.
fn client_urls(status: &Json) -> Vec<String> {
    let members = status["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    members.iter().filter_map(|member| member["client"].as_str()).map(str::to_owned).collect()
}

fn status_json_lines(rows: &[(String, Result<Json, String>)]) -> String {
    let line = |(server, found): &(String, Result<Json, String>)| match found {
        Ok(status) => format!("{}\n", json!({ "server": server, "status": status })),
        Err(error) => format!("{}\n", json!({ "server": server, "error": error })),
    };
    rows.iter().map(line).collect()
}

fn status_table(rows: &[(String, Result<Json, String>)]) -> String {
    let mut text = format!(
        "{:<4} {:<13} {:>6} {:>6} {:>10} {:>10}  {:<28} PEERS\n",
        "ID", "ROLE", "TERM", "LEADER", "COMMIT", "APPLIED", "ADDRESS"
    );
    for (server, found) in rows {
        let row = match found {
            Err(error) => format!("{:<4} {:<51}  {server}\n", "-", error),
            Ok(status) => {
                let number = |name: &str| status[name].as_u64().unwrap_or(0);
                format!(
                    "{:<4} {:<13} {:>6} {:>6} {:>10} {:>10}  {server:<28} {}\n",
                    number("id"),
                    status["role"].as_str().unwrap_or("-"),
                    number("term"),
                    number("leader"),
                    number("commit"),
                    number("applied"),
                    connected_peers(status),
                )
            }
        };
        text.push_str(&row);
    }
    text
}

/// Formats the number of other members that a node is connected to.
fn connected_peers(status: &Json) -> String {
    let members = status["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    let others = || members.iter().filter(|member| member["id"] != status["id"]);
    let up = others().filter(|member| member["reachable"].as_bool() == Some(true)).count();
    format!("{up} of {} connected", others().count())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn document() -> Json {
        json!({ "leader": 2, "members": [
            { "id": 1, "voter": true, "address": "http://127.0.0.1:1" },
            { "id": 2, "voter": true, "address": "http://127.0.0.1:2" },
            { "id": 4, "voter": false, "address": null },
        ]})
    }

    #[test]
    fn member_list_shows_whether_change_was_applied() {
        let holds = |id, voter| ExpectedMember { id, voter }.holds(&document());
        assert!(holds(1, Some(true)) && holds(4, Some(false)) && holds(3, None));
        assert!(!holds(4, Some(true)) && !holds(3, Some(true)) && !holds(1, None));
    }

    #[test]
    fn members_table_shows_roles() {
        let expected = "ID   ROLE     ADDRESS\n\
                        1    voter    http://127.0.0.1:1\n\
                        2    leader   http://127.0.0.1:2\n\
                        4    learner  -\n";
        assert_eq!(members_table(&document()), expected);
    }

    #[test]
    fn status_table_has_a_row_per_node() {
        let status = json!({
            "id": 2, "role": "leader", "term": 7, "leader": 2, "commit": 41, "applied": 40,
            "members": [
                { "id": 1, "client": "http://a:1", "reachable": false },
                { "id": 2, "client": "http://b:2", "reachable": true },
            ],
        });
        assert_eq!(client_urls(&status), ["http://a:1", "http://b:2"]);
        let rows = [
            ("http://b:2".to_owned(), Ok(status)),
            ("http://a:1".to_owned(), Err("connection refused".to_owned())),
        ];
        let text = status_table(&rows);
        let words: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        let expected =
            ["2", "leader", "7", "2", "41", "40", "http://b:2", "0", "of", "1", "connected"];
        assert_eq!(words[1], expected);
        assert_eq!(words[2], ["-", "connection", "refused", "http://a:1"]);
        assert!(
            status_json_lines(&rows).lines().nth(1).is_some_and(|line| line.contains("\"error\""))
        );
    }
}
