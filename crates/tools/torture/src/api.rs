//! The HTTP client, which sends one request and classifies its outcome for the history.
//!
//! A request has either succeeded, definitely failed, or has an unknown outcome, meaning that it
//! may have taken effect or may still do so. Anything that is not provably a success or a failure
//! counts as unknown.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value as Json;
use squall_system::{AdminRequest, ConfChange, Op, Output, ReadMode, ReadPath, SessionSeq, Value};
use ureq::http::{Response, StatusCode, Uri};
use ureq::{Agent, Body, Error};

use crate::credentials::Credentials;
use crate::spec::{ServerSpec, StatusMeaning};

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpResult {
    pub(crate) output: Output,
    /// The log index at which the operation was executed, or 0 if it was not reported.
    pub(crate) index: u64,
    /// The mechanism that served the operation, if the server reported it.
    pub(crate) path: Option<ReadPath>,
}

/// The outcome of a single request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RequestOutcome<T> {
    /// The request succeeded.
    Succeeded(T),
    /// The request had no effect and never will.
    Refused {
        /// The reason, using the names of [`squall_system::Refusal`] where one applies.
        why: &'static str,
        /// The leader's client URL, if the server sent a hint.
        leader: Option<String>,
    },
    /// The request may or may not have taken effect.
    Unknown(&'static str),
}

/// The HTTP API that the servers implement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// raftkv's `/v1` API.
    #[default]
    Raftkv,
    /// An API described by a [`ServerSpec`], without sessions or leader hints.
    Spec(Arc<ServerSpec>),
}

/// An HTTP client that keeps its connections to the servers alive between requests.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    agent: Agent,
    protocol: Protocol,
    token: Option<String>,
}

impl Api {
    pub(crate) fn new(protocol: &Protocol, credentials: Option<&Credentials>) -> Self {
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
        Api { agent: config.build().new_agent(), protocol: protocol.clone(), token }
    }

    /// Sends a key-value operation to `server`.
    pub(crate) fn execute(
        &self,
        server: &str,
        op: &Op,
        read: ReadMode,
        session: Option<SessionSeq>,
        within: Duration,
    ) -> RequestOutcome<OpResult> {
        if let Protocol::Spec(spec) = &self.protocol {
            return self.execute_with_spec(spec, server, op, within);
        }
        let uri = format!("{server}/v1/kv/{}{}", escaped(op.key()), query(op, read));
        let headers = session.map(|at| (at.session.to_string(), at.seq.to_string()));
        let method =
            op.kind().http_method().expect("torture workloads use only key-value operations");
        match self.send(method, &uri, op.value(), headers, within) {
            Ok(response) => read_output(op, response),
            Err(error) => classify_transport_error(&error),
        }
    }

    /// Sends an operation using a request template.
    fn execute_with_spec(
        &self,
        spec: &ServerSpec,
        server: &str,
        op: &Op,
        within: Duration,
    ) -> RequestOutcome<OpResult> {
        let Some(template) = spec.operation(op) else {
            return RequestOutcome::Refused { why: "unsupported", leader: None };
        };
        let uri = template.uri(server, &[("{key}", &escaped(op.key()))]);
        let value = op.value().map(|value| template.body("{value}", value).into());
        let mut response = match self.send(template.method(), &uri, value.as_ref(), None, within) {
            Ok(response) => response,
            Err(error) => return classify_transport_error(&error),
        };
        let meaning = template.meaning(response.status());
        if meaning == StatusMeaning::Unknown {
            return classify_error_response(response);
        }
        let output = match (response.body_mut().read_to_vec(), meaning) {
            (_, StatusMeaning::Refused) => {
                return RequestOutcome::Refused { why: "unavailable", leader: None };
            }
            (_, StatusMeaning::Absent) => Output::Value(None),
            (Ok(value), _) if op.is_read() => Output::Value(Some(value.into())),
            (Err(error), _) if op.is_read() => return classify_transport_error(&error),
            _ => Output::Done,
        };
        RequestOutcome::Succeeded(OpResult { output, index: 0, path: None })
    }

    /// Opens a client session and returns its id.
    pub(crate) fn open_session(&self, server: &str, within: Duration) -> RequestOutcome<u64> {
        let uri = format!("{server}/v1/session");
        match self.send("POST", &uri, None, None, within) {
            Ok(mut response) if response.status().is_success() => {
                let session = json(&mut response).and_then(|body| body["session"].as_u64());
                session
                    .map_or(RequestOutcome::Unknown("malformed-answer"), RequestOutcome::Succeeded)
            }
            Ok(response) => classify_error_response(response),
            Err(error) => classify_transport_error(&error),
        }
    }

    /// Requests a leadership transfer or membership change. `address` returns the peer URL of a
    /// node that is being added.
    pub(crate) fn change(
        &self,
        server: &str,
        admin: &AdminRequest,
        address: impl Fn(u64) -> String,
        within: Duration,
    ) -> RequestOutcome<()> {
        let mut sent = RequestOutcome::Refused { why: "unsupported", leader: None };
        let requests = match &self.protocol {
            Protocol::Raftkv => Some(raftkv_admin_requests(server, admin, address)),
            Protocol::Spec(spec) => spec_admin_requests(spec, server, admin, address),
        };
        let Some(requests) = requests else { return sent };
        for (method, uri, body) in requests {
            sent = match self.send(&method, &uri, body.as_ref(), None, within) {
                Ok(response) if response.status().is_success() => RequestOutcome::Succeeded(()),
                Ok(response) => classify_error_response(response),
                Err(error) => classify_transport_error(&error),
            };
            if !matches!(sent, RequestOutcome::Succeeded(())) {
                break;
            }
        }
        sent
    }

    /// Fetches a JSON document, or returns `None` on any error.
    pub(crate) fn get_json(&self, server: &str, path: &str, within: Duration) -> Option<Json> {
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

/// The method, URL and body of a request.
type HttpRequest = (String, String, Option<Value>);

fn raftkv_admin_requests(
    server: &str,
    admin: &AdminRequest,
    address: impl Fn(u64) -> String,
) -> Vec<HttpRequest> {
    let changes = match admin {
        AdminRequest::Transfer { to } => {
            return vec![("POST".to_owned(), format!("{server}/v1/transfer?to={to}"), None)];
        }
        AdminRequest::Reconfigure { changes, .. } => changes,
    };
    let request = |change: &ConfChange| {
        let id = change.node();
        // Bypass raftkv's quorum check: the nemesis is allowed to make the cluster unavailable.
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

/// Builds the requests for `admin` from templates, or returns `None` if the server does not support
/// the change.
fn spec_admin_requests(
    spec: &ServerSpec,
    server: &str,
    admin: &AdminRequest,
    address: impl Fn(u64) -> String,
) -> Option<Vec<HttpRequest>> {
    let AdminRequest::Reconfigure { changes, .. } = admin else { return None };
    let request = |change: &ConfChange| {
        let template = spec.change(change)?;
        let uri = template.uri(server, &[("{id}", &change.node().to_string())]);
        let body = template.body("{address}", address(change.node()).as_bytes());
        Some((template.method().to_owned(), uri, Some(body.into())))
    };
    changes.iter().map(request).collect()
}

fn query(op: &Op, read: ReadMode) -> String {
    match op.expected() {
        Some(Some(expect)) => format!("?expect={}", escaped(expect)),
        Some(None) => "?expect-absent".to_owned(),
        None if op.is_read() => format!("?consistency={}", read.name()),
        None => String::new(),
    }
}

/// Percent-encodes bytes for use in a URL path or query.
fn escaped(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    percent_encode(bytes, ESCAPED).to_string()
}

fn read_output(op: &Op, mut response: Response<Body>) -> RequestOutcome<OpResult> {
    let done = result_builder(&response);
    let output = match (op.output_kind(), response.status()) {
        (squall_system::OutputKind::Value, StatusCode::OK) => match response
            .body_mut()
            .read_to_vec()
        {
            Ok(value) => return RequestOutcome::Succeeded(done(Output::Value(Some(value.into())))),
            Err(error) => return classify_transport_error(&error),
        },
        (squall_system::OutputKind::Value, StatusCode::NOT_FOUND) => Output::Value(None),
        (squall_system::OutputKind::Swapped, StatusCode::PRECONDITION_FAILED) => {
            Output::Swapped(false)
        }
        (squall_system::OutputKind::Swapped, status) if status.is_success() => {
            Output::Swapped(true)
        }
        (squall_system::OutputKind::Done, status) if status.is_success() => Output::Done,
        _ => return classify_error_response(response),
    };
    drained(response, done(output))
}

/// Reads the index and read path from the response headers, and returns a function that attaches
/// them to an output.
fn result_builder(response: &Response<Body>) -> impl Fn(Output) -> OpResult + use<> {
    let header = |name| response.headers().get(name)?.to_str().ok();
    let index = header("Raftkv-Index").and_then(|text| text.parse().ok()).unwrap_or(0);
    let path = header("Raftkv-Path").and_then(path_named);
    move |output| OpResult { output, index, path }
}

fn path_named(name: &str) -> Option<ReadPath> {
    use ReadPath::{FollowerReadIndex, Lease, Local, Log, ReadIndex, Session};
    let all = [Log, Session, ReadIndex, FollowerReadIndex, Lease, Local];
    all.into_iter().find(|path| path.name() == name)
}

/// Returns `value` after reading the rest of the body, so that the connection can be reused.
fn drained<T>(mut response: Response<Body>, value: T) -> RequestOutcome<T> {
    // The status has already determined the outcome, so errors don't matter here.
    let _ = response.body_mut().read_to_vec();
    RequestOutcome::Succeeded(value)
}

/// Classifies an error response. It counts as a definite failure only if the `Raftkv-Outcome`
/// header says so.
fn classify_error_response<T>(mut response: Response<Body>) -> RequestOutcome<T> {
    let header = |name| response.headers().get(name)?.to_str().ok().map(str::to_owned);
    let outcome = header("Raftkv-Outcome");
    let leader = header("Raftkv-Leader").map(|url| url.trim_end_matches('/').to_owned());
    let why = match response.status() {
        StatusCode::GONE => "session-expired",
        StatusCode::CONFLICT if is_superseded(&mut response) => "superseded",
        StatusCode::CONFLICT => "invalid-change",
        StatusCode::PAYLOAD_TOO_LARGE => "too-large",
        StatusCode::NOT_IMPLEMENTED => "unsupported",
        status if status.is_client_error() => "bad-request",
        _ => "unavailable",
    };
    let _ = response.body_mut().read_to_vec();
    match outcome.as_deref() {
        Some("failed") => RequestOutcome::Refused { why, leader },
        _ => RequestOutcome::Unknown("not-known"),
    }
}

/// Tells a superseded session request from an invalid membership change, since both have status
/// 409.
fn is_superseded(response: &mut Response<Body>) -> bool {
    response.body_mut().read_to_string().is_ok_and(|text| text.contains("session"))
}

/// Classifies a transport error. The request definitely failed only if no connection was
/// established.
fn classify_transport_error<T>(error: &Error) -> RequestOutcome<T> {
    let never_sent = match error {
        Error::Io(error) => error.kind() == io::ErrorKind::ConnectionRefused,
        Error::Timeout(ureq::Timeout::Connect) | Error::ConnectionFailed => true,
        _ => false,
    };
    match error {
        _ if never_sent => RequestOutcome::Refused { why: "unreachable", leader: None },
        Error::Timeout(_) => RequestOutcome::Unknown("timeout"),
        _ => RequestOutcome::Unknown("connection-lost"),
    }
}

fn json(response: &mut Response<Body>) -> Option<Json> {
    serde_json::from_str(&response.body_mut().read_to_string().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_bytes_are_percent_encoded() {
        assert_eq!(escaped(b"k1-._~"), "k1-._~");
        assert_eq!(escaped(b"1.2;3 /\xff"), "1.2%3B3%20%2F%FF");
    }

    #[test]
    fn timeout_is_unknown_and_refused_connection_is_failed() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is available");
        let server = format!("http://{}", listener.local_addr().expect("bound"));
        let op = Op::Put { key: "x".into(), value: "1".into() };
        let ask = |within| {
            Api::new(&Protocol::Raftkv, None).execute(
                &server,
                &op,
                ReadMode::ReadIndex,
                None,
                within,
            )
        };
        // The kernel accepts the connection, but no response ever arrives.
        assert_eq!(ask(Duration::from_millis(50)), RequestOutcome::Unknown("timeout"));
        drop(listener);
        let refused = RequestOutcome::Refused { why: "unreachable", leader: None };
        assert_eq!(ask(Duration::from_secs(5)), refused);
    }
}
