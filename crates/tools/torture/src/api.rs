//! The HTTP client, which sends one request and classifies its outcome for the history.
//!
//! A request has either succeeded, definitely failed, or has an unknown outcome, meaning that it
//! may have taken effect or may still do so. Anything that is not provably a success or a failure
//! counts as unknown.

use std::io;

use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value as Json;
use squall_system::{
    AdminRequest, ConfChange, Op, Output, OutputKind, ReadMode, ReadPath, SessionSeq, Value,
};
use ureq::http::response::Parts;
use ureq::http::{StatusCode, Uri};
use ureq::{Agent, Error};

use crate::binary::ServerInterface;
use crate::credentials::TestCredentials;
use crate::spec::{ServerSpec, StatusMeaning};

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpResult {
    pub(crate) output: Output,
    /// The log index at which the operation was executed, or 0 if it was not reported.
    pub(crate) index: u64,
    /// How the server executed the operation, such as through the log or as a lease read. `None` if
    /// the server didn't report it.
    pub(crate) path: Option<ReadPath>,
}

/// The outcome of a single request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ApiOutcome<T> {
    /// The request succeeded.
    Succeeded(T),
    /// The request had no effect and never will.
    Refused {
        /// The reason for the refusal. This is the name of a [`squall_system::Refusal`] variant if
        /// one applies.
        why: &'static str,
        /// The leader's client URL, if the server sent a hint.
        leader: Option<String>,
    },
    /// The request may or may not have taken effect.
    Unknown(&'static str),
}

impl<T> ApiOutcome<T> {
    fn refused(why: &'static str) -> Self {
        ApiOutcome::Refused { why, leader: None }
    }
}

/// A complete response. The body is always read, so that the connection can be reused.
struct HttpResponse {
    head: Parts,
    body: Result<Vec<u8>, Error>,
}

impl HttpResponse {
    fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    fn json(&self) -> Option<Json> {
        serde_json::from_slice(self.body.as_ref().ok()?).ok()
    }
}

/// An HTTP client that keeps its connections to the servers alive between requests.
#[derive(Clone, Debug)]
pub(crate) struct ApiClient {
    agent: Agent,
    protocol: ServerInterface,
    token: Option<String>,
}

impl ApiClient {
    pub(crate) fn new(protocol: &ServerInterface, credentials: Option<&TestCredentials>) -> Self {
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
        ApiClient { agent: config.build().new_agent(), protocol: protocol.clone(), token }
    }

    /// Sends a key-value operation to `server`.
    pub(crate) fn execute(
        &self,
        server: &str,
        op: &Op,
        read: ReadMode,
        session: Option<SessionSeq>,
        within: Duration,
    ) -> ApiOutcome<OpResult> {
        if let ServerInterface::Spec(spec) = &self.protocol {
            return self.execute_with_spec(spec, server, op, within);
        }
        let uri = format!("{server}/v1/kv/{}{}", escaped(op.key()), query(op, read));

        let method =
            op.kind().http_method().expect("torture workloads use only key-value operations");
        match self.send(method, &uri, op.value(), session, within) {
            Ok(response) => read_output(op, &response),
            Err(error) => classify_transport_error(&error),
        }
    }

    /// Sends a key-value operation to a third-party server, using the request template from its
    /// spec file.
    fn execute_with_spec(
        &self,
        spec: &ServerSpec,
        server: &str,
        op: &Op,
        within: Duration,
    ) -> ApiOutcome<OpResult> {
        let Some(template) = spec.operation(op) else {
            return ApiOutcome::refused("unsupported");
        };
        let uri = template.uri(server, &[("{key}", &escaped(op.key()))]);
        let value = op.value().map(|value| template.body("{value}", value).into());
        let response = match self.send(template.method(), &uri, value.as_ref(), None, within) {
            Ok(response) => response,
            Err(error) => return classify_transport_error(&error),
        };
        let output = match (template.meaning(response.head.status), &response.body) {
            (StatusMeaning::Unknown, _) => return classify_error_response(&response),
            (StatusMeaning::Refused, _) => return ApiOutcome::refused("unavailable"),
            (StatusMeaning::Absent, _) => Output::Value(None),
            (_, Ok(value)) if op.is_read() => Output::Value(Some(value.clone().into())),
            (_, Err(error)) if op.is_read() => return classify_transport_error(error),
            _ => Output::Done,
        };
        ApiOutcome::Succeeded(OpResult { output, index: 0, path: None })
    }

    /// Opens a client session and returns its ID.
    pub(crate) fn open_session(&self, server: &str, within: Duration) -> ApiOutcome<u64> {
        let uri = format!("{server}/v1/session");
        match self.send("POST", &uri, None, None, within) {
            Ok(response) if response.head.status.is_success() => {
                let session = response.json().and_then(|body| body["session"].as_u64());
                session.map_or(ApiOutcome::Unknown("malformed-response"), ApiOutcome::Succeeded)
            }
            Ok(response) => classify_error_response(&response),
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
    ) -> ApiOutcome<()> {
        let mut sent = ApiOutcome::refused("unsupported");
        let requests = match &self.protocol {
            ServerInterface::Raftkv => Some(raftkv_admin_requests(server, admin, address)),
            ServerInterface::Spec(spec) => spec_admin_requests(spec, server, admin, address),
        };
        let Some(requests) = requests else { return sent };
        for (method, uri, body) in requests {
            sent = match self.send(&method, &uri, body.as_ref(), None, within) {
                Ok(response) if response.head.status.is_success() => ApiOutcome::Succeeded(()),
                Ok(response) => classify_error_response(&response),
                Err(error) => classify_transport_error(&error),
            };
            if !matches!(sent, ApiOutcome::Succeeded(())) {
                break;
            }
        }
        sent
    }

    /// Fetches a JSON document, or returns `None` on any error.
    pub(crate) fn get_json(&self, server: &str, path: &str, within: Duration) -> Option<Json> {
        let response = self.send("GET", &format!("{server}{path}"), None, None, within).ok()?;
        response.json().filter(|_| response.head.status.is_success())
    }

    fn send(
        &self,
        method: &str,
        uri: &str,
        body: Option<&Value>,
        session: Option<SessionSeq>,
        within: Duration,
    ) -> Result<HttpResponse, Error> {
        let uri: Uri = uri.parse().map_err(|_| Error::BadUri(uri.to_owned()))?;
        let mut request = ureq::http::Request::builder().method(method).uri(uri);
        if let Some(token) = &self.token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        if let Some(SessionSeq { session, seq }) = session {
            request = request.header("Raftkv-Session", session).header("Raftkv-Sequence", seq);
        }
        let request = self.agent.configure_request(request.body(())?);
        let request = request.timeout_global(Some(within)).build();
        let response = match method {
            "PUT" | "POST" => self.agent.run(request.map(|()| body.map_or(&[][..], |value| value))),
            _ => self.agent.run(request),
        };
        let (head, mut body) = response?.into_parts();
        Ok(HttpResponse { head, body: body.read_to_vec() })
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

/// Builds the HTTP requests for `admin` from the server's spec file. Returns `None` if the server
/// does not support the change.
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
    match op.expected_value() {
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

fn read_output(op: &Op, response: &HttpResponse) -> ApiOutcome<OpResult> {
    use ReadPath::{FollowerReadIndex, Lease, Local, Log, ReadIndex, Session};
    let output = match (op.output_kind(), response.head.status) {
        (OutputKind::Value, StatusCode::OK) => match &response.body {
            Ok(value) => Output::Value(Some(value.clone().into())),
            Err(error) => return classify_transport_error(error),
        },
        (OutputKind::Value, StatusCode::NOT_FOUND) => Output::Value(None),
        (OutputKind::Swapped, StatusCode::PRECONDITION_FAILED) => Output::Swapped(false),
        (OutputKind::Swapped, status) if status.is_success() => Output::Swapped(true),
        (OutputKind::Done, status) if status.is_success() => Output::Done,
        _ => return classify_error_response(response),
    };
    let index = response.header("Raftkv-Index").and_then(|text| text.parse().ok()).unwrap_or(0);
    let mut paths = [Log, Session, ReadIndex, FollowerReadIndex, Lease, Local].into_iter();
    let path = paths.find(|path| Some(path.name()) == response.header("Raftkv-Path"));
    ApiOutcome::Succeeded(OpResult { output, index, path })
}

/// Classifies an error response. It counts as a definite failure only if the `Raftkv-Outcome`
/// header says so.
fn classify_error_response<T>(response: &HttpResponse) -> ApiOutcome<T> {
    if response.header("Raftkv-Outcome") != Some("failed") {
        return ApiOutcome::Unknown("unknown");
    }
    let text = String::from_utf8_lossy(response.body.as_deref().unwrap_or_default());
    let why = match response.head.status {
        StatusCode::GONE => "session-expired",
        StatusCode::CONFLICT if text.contains("session") => "superseded",
        StatusCode::CONFLICT => "invalid-change",
        StatusCode::PAYLOAD_TOO_LARGE => "too-large",
        StatusCode::NOT_IMPLEMENTED => "unsupported",
        status if status.is_client_error() => "bad-request",
        _ => "unavailable",
    };
    let leader = response.header("Raftkv-Leader").map(|url| url.trim_end_matches('/').to_owned());
    ApiOutcome::Refused { why, leader }
}

/// Classifies a transport error. The request definitely failed only if no connection was
/// established.
fn classify_transport_error<T>(error: &Error) -> ApiOutcome<T> {
    match error {
        Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            ApiOutcome::refused("unreachable")
        }
        Error::Timeout(ureq::Timeout::Connect) | Error::ConnectionFailed => {
            ApiOutcome::refused("unreachable")
        }
        Error::Timeout(_) => ApiOutcome::Unknown("timeout"),
        _ => ApiOutcome::Unknown("connection-lost"),
    }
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
        let ask = |server: &str, within| {
            ApiClient::new(&ServerInterface::Raftkv, None).execute(
                server,
                &op,
                ReadMode::ReadIndex,
                None,
                within,
            )
        };
        // The kernel accepts the connection, but no response ever arrives.
        assert_eq!(ask(&server, Duration::from_millis(50)), ApiOutcome::Unknown("timeout"));
        // Use another port instead of closing the listener, because a process that another test is
        // spawning may have inherited its file descriptor.
        let refused = ApiOutcome::Refused { why: "unreachable", leader: None };
        assert_eq!(ask("http://127.0.0.1:1", Duration::from_secs(5)), refused);
    }
}
