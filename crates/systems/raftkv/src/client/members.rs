//! The membership and leadership subcommands.

use serde_json::Value as Json;
use ureq::http::Method;

use super::args::{ConfArgs, ConfCommand, Servers, TransferArgs};
use super::call::{Call, Client, Outcome};
use super::{Failure, print};

/// Runs `raftkv conf`.
pub(super) fn conf(args: &ConfArgs) -> Result<(), Failure> {
    match &args.command {
        ConfCommand::Get { servers } => list(servers),
        ConfCommand::Add { id, url, learner, force, servers } => {
            let query = format!("?learner={learner}&force={force}");
            let expected = ExpectedMember { id: *id, voter: Some(!learner) };
            change(servers, Method::POST, format!("/v1/members/{id}{query}"), url, expected)
        }
        ConfCommand::Del { id, force, servers } => {
            let expected = ExpectedMember { id: *id, voter: None };
            change(servers, Method::DELETE, format!("/v1/members/{id}?force={force}"), "", expected)
        }
    }
}

/// Runs `raftkv transfer`.
pub(super) fn transfer(args: &TransferArgs) -> Result<(), Failure> {
    let target = format!("/v1/transfer?to={}", args.id);
    let call = Call { method: Method::POST, target, ..Call::default() };
    done(Client::new(&args.servers)?.call(&call))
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
fn change(
    servers: &Servers,
    method: Method,
    target: String,
    body: &str,
    expected: ExpectedMember,
) -> Result<(), Failure> {
    let mut client = Client::new(servers)?;
    let outcome = client.call(&Call { method, target, body: body.into(), session: None });
    if matches!(outcome, Outcome::Refused { was_open: true, .. }) {
        let mut lists = client.servers().iter().map(|s| client.document(s, "/v1/members"));
        if lists.any(|list| list.is_ok_and(|list| expected.holds(&list))) {
            return Ok(());
        }
    }
    done(outcome)
}

/// Prints the members according to the leader or, if no leader responds, the most up-to-date node.
fn list(servers: &Servers) -> Result<(), Failure> {
    let client = Client::new(servers)?;
    let mut error = String::new();
    let mut found: Vec<Json> = Vec::new();
    for server in client.servers() {
        match client.document(server, "/v1/status") {
            Ok(status) => found.push(status),
            Err(reason) => error = reason,
        }
    }
    let number = |status: &Json, name: &str| status[name].as_u64().unwrap_or(0);
    let best = found.iter().max_by_key(|status| {
        (status["role"] == "leader", number(status, "term"), number(status, "applied"))
    });
    print(table(best.ok_or(Outcome::Unreachable(error))?).as_bytes());
    Ok(())
}

/// Formats the members as a table.
fn table(document: &Json) -> String {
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

fn done(outcome: Outcome) -> Result<(), Failure> {
    match outcome {
        Outcome::Answered { status: 200..=299, .. } => Ok(()),
        outcome => Err(outcome.into()),
    }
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
    fn members_tell_whether_a_change_was_made() {
        let holds = |id, voter| ExpectedMember { id, voter }.holds(&document());
        assert!(holds(1, Some(true)) && holds(4, Some(false)) && holds(3, None));
        assert!(!holds(4, Some(true)) && !holds(3, Some(true)) && !holds(1, None));
    }

    #[test]
    fn members_are_listed() {
        let expected = "ID   ROLE     ADDRESS\n\
                        1    voter    http://127.0.0.1:1\n\
                        2    leader   http://127.0.0.1:2\n\
                        4    learner  -\n";
        assert_eq!(table(&document()), expected);
    }
}
