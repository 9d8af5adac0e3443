//! `raftkv` over HTTP: one request, and what its answer means for a history.
//!
//! An answer is a success, a refusal (it did not happen and never will), or open:
//! it may have happened, and may still. Whatever is not surely one of the first two is the third.

mod answers;

use std::sync::Arc;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value as Json;
use squall_system::{Admin, ConfChange, Op, Output, ReadMode, ReadPath, SessionSeq, Value};
use ureq::http::{Response, Uri};
use ureq::{Agent, Body, Error};

use crate::credentials::Credentials;
use crate::templates::{Meaning, Templates};
use answers::{json, read_output, refused, unanswered};

/// What an operation answered, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Done {
    pub(crate) output: Output,
    /// The index of the log at which it took effect or was read; 0 if it has none.
    pub(crate) index: u64,
    /// How it was served; `None` if the server does not report it.
    pub(crate) path: Option<ReadPath>,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer<T> {
    /// It happened.
    Done(T),
    /// It did not happen and never will.
    Refused {
        /// Why, in the word of [`squall_system::Refusal`] if the node refused.
        why: &'static str,
        /// Where the leader is, if that is known.
        leader: Option<String>,
    },
    /// It is not known whether it happened.
    Lost(&'static str),
}

/// How a server is asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// `/v1`.
    #[default]
    Own,
    /// As a file says. There are no sessions, and nobody names the leader.
    Templates(Arc<Templates>),
}

/// A connection to each server, kept for the next request.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    agent: Agent,
    dialect: Dialect,
    token: Option<String>,
}

impl Api {
    pub(crate) fn new(dialect: &Dialect, credentials: Option<&Credentials>) -> Self {
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .max_redirects_will_error(false)
            .proxy(None)
            .user_agent("squall-torture");
        if let Some(credentials) = credentials {
            config = credentials.trust(config);
        }
        let token = credentials.map(|credentials| credentials.token.clone());
        Api { agent: config.build().new_agent(), dialect: dialect.clone(), token }
    }

    /// An operation on the store.
    pub(crate) fn operate(
        &self,
        server: &str,
        op: &Op,
        read: ReadMode,
        session: Option<SessionSeq>,
        within: Duration,
    ) -> Answer<Done> {
        if let Dialect::Templates(templates) = &self.dialect {
            return self.operate_by(templates, server, op, within);
        }
        let uri = format!("{server}/v1/kv/{}{}", escaped(op.key()), query(op, read));
        let headers = session.map(|at| (at.session.to_string(), at.seq.to_string()));
        let method = op.kind().method().expect("no object is called");
        match self.send(method, &uri, op.value(), headers, within) {
            Ok(response) => read_output(op, response),
            Err(error) => unanswered(&error),
        }
    }

    /// An operation as a file describes it.
    fn operate_by(
        &self,
        templates: &Templates,
        server: &str,
        op: &Op,
        within: Duration,
    ) -> Answer<Done> {
        let Some(template) = templates.operation(op) else {
            return Answer::Refused { why: "unsupported", leader: None };
        };
        let uri = template.uri(server, &[("{key}", &escaped(op.key()))]);
        let value = op.value().map(|value| template.body("{value}", value).into());
        let mut response = match self.send(template.method(), &uri, value.as_ref(), None, within) {
            Ok(response) => response,
            Err(error) => return unanswered(&error),
        };
        let meaning = template.meaning(response.status());
        if meaning == Meaning::Open {
            return refused(response);
        }
        let output = match (response.body_mut().read_to_vec(), meaning) {
            (_, Meaning::Refused) => return Answer::Refused { why: "unavailable", leader: None },
            (_, Meaning::Absent) => Output::Value(None),
            (Ok(value), _) if op.is_read() => Output::Value(Some(value.into())),
            (Err(error), _) if op.is_read() => return unanswered(&error),
            _ => Output::Done,
        };
        Answer::Done(Done { output, index: 0, path: None })
    }

    /// Opens a session.
    pub(crate) fn open_session(&self, server: &str, within: Duration) -> Answer<u64> {
        let uri = format!("{server}/v1/session");
        match self.send("POST", &uri, None, None, within) {
            Ok(mut response) if response.status().is_success() => {
                let session = json(&mut response).and_then(|body| body["session"].as_u64());
                session.map_or(Answer::Lost("malformed-answer"), Answer::Done)
            }
            Ok(response) => refused(response),
            Err(error) => unanswered(&error),
        }
    }

    /// A change of the cluster of one node. `address` is where a node that is added is dialed.
    pub(crate) fn change(
        &self,
        server: &str,
        admin: &Admin,
        address: impl Fn(u64) -> String,
        within: Duration,
    ) -> Answer<()> {
        let mut sent = Answer::Refused { why: "unsupported", leader: None };
        let requests = match &self.dialect {
            Dialect::Own => Some(own_changes(server, admin, address)),
            Dialect::Templates(templates) => described_changes(templates, server, admin, address),
        };
        let Some(requests) = requests else { return sent };
        for (method, uri, body) in requests {
            sent = match self.send(&method, &uri, body.as_ref(), None, within) {
                Ok(response) if response.status().is_success() => Answer::Done(()),
                Ok(response) => refused(response),
                Err(error) => unanswered(&error),
            };
            if !matches!(sent, Answer::Done(())) {
                break;
            }
        }
        sent
    }

    /// A document that the server has about itself.
    pub(crate) fn document(&self, server: &str, path: &str, within: Duration) -> Option<Json> {
        let mut response = self.send("GET", &format!("{server}{path}"), None, None, within).ok()?;
        response.status().is_success().then(|| json(&mut response)).flatten()
    }

    fn send(
        &self,
        method: &str,
        uri: &str,
        body: Option<&Value>,
        session: Option<(String, String)>,
        within: Duration,
    ) -> Result<Response<Body>, Error> {
        let uri: Uri = uri.parse().map_err(|_| Error::BadUri(uri.to_owned()))?;
        let mut request = ureq::http::Request::builder().method(method).uri(uri);
        if let Some(token) = &self.token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        if let Some((session, sequence)) = session {
            request = request.header("Raftkv-Session", session);
            request = request.header("Raftkv-Sequence", sequence);
        }
        let body = body.map_or(&[][..], |value| &value[..]).to_vec();
        let takes_body = matches!(method, "PUT" | "POST");
        if takes_body {
            let request = request.body(body)?;
            let configured = self.agent.configure_request(request);
            return self.agent.run(configured.timeout_global(Some(within)).build());
        }
        let request = request.body(())?;
        let configured = self.agent.configure_request(request);
        self.agent.run(configured.timeout_global(Some(within)).build())
    }
}

/// Method, address and body of a request.
type Asked = (String, String, Option<Value>);

fn own_changes(server: &str, admin: &Admin, address: impl Fn(u64) -> String) -> Vec<Asked> {
    let changes = match admin {
        Admin::Transfer { to } => {
            return vec![("POST".to_owned(), format!("{server}/v1/transfer?to={to}"), None)];
        }
        Admin::Reconfigure { changes, .. } => changes,
    };
    let request = |change: &ConfChange| {
        let id = change.node();
        // A cluster under test may also be stopped.
        let uri = format!("{server}/v1/members/{id}?force");
        let peer = || Some(Value::from(address(id)));
        match change {
            ConfChange::AddVoter(_) => ("POST".to_owned(), uri, peer()),
            ConfChange::AddLearner(_) => ("POST".to_owned(), uri + "&learner", peer()),
            ConfChange::Remove(_) => ("DELETE".to_owned(), uri, None),
        }
    };
    changes.iter().map(request).collect()
}

/// `None` if the store has no such change.
fn described_changes(
    templates: &Templates,
    server: &str,
    admin: &Admin,
    address: impl Fn(u64) -> String,
) -> Option<Vec<Asked>> {
    let Admin::Reconfigure { changes, .. } = admin else { return None };
    let request = |change: &ConfChange| {
        let template = templates.change(change)?;
        let uri = template.uri(server, &[("{id}", &change.node().to_string())]);
        let body = template.body("{address}", address(change.node()).as_bytes());
        Some((template.method().to_owned(), uri, Some(body.into())))
    };
    changes.iter().map(request).collect()
}

fn query(op: &Op, read: ReadMode) -> String {
    match op.expect() {
        Some(Some(expect)) => format!("?expect={}", escaped(expect)),
        Some(None) => "?expect-absent".to_owned(),
        None if op.is_read() => format!("?consistency={}", read.name()),
        None => String::new(),
    }
}

/// Bytes in a path or a query.
fn escaped(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    percent_encode(bytes, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_plain_is_escaped() {
        assert_eq!(escaped(b"k1-._~"), "k1-._~");
        assert_eq!(escaped(b"1.2;3 /\xff"), "1.2%3B3%20%2F%FF");
    }

    #[test]
    fn nobody_there_means_that_nothing_happened() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = format!("http://{}", listener.local_addr().expect("bound"));
        let op = Op::Put { key: "x".into(), value: "1".into() };
        let ask = |within| {
            Api::new(&Dialect::Own, None).operate(&server, &op, ReadMode::ReadIndex, None, within)
        };
        // The system takes the connection, and no answer ever comes.
        assert_eq!(ask(Duration::from_millis(50)), Answer::Lost("timeout"));
        drop(listener);
        let refused = Answer::Refused { why: "unreachable", leader: None };
        assert_eq!(ask(Duration::from_secs(5)), refused);
    }
}
