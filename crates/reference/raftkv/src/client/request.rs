//! Sends a request to the cluster, retrying until its outcome is known.
//!
//! The client follows leader hints and skips unreachable servers. A request that gets no response
//! may have taken effect, but resending it is safe, because every command is a read, a write within
//! a session, or an idempotent change.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderValue, Method, Request, Response, StatusCode};
use ureq::middleware::MiddlewareNext;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use ureq::{Agent, Body, BodyReader, Error, SendBody};

use super::{BAD_ARGUMENT, Failure};
use crate::client::args::ServerArgs;
use crate::credentials;
use crate::url::Url;

/// Timeout for one attempt. This is longer than the server's default request timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);

/// Timeout for fetching a node's status or member list.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait before retrying after every server has been tried once.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// An HTTP request that can be sent to any server.
#[derive(Clone, Debug)]
pub(super) struct ClientRequest {
    pub(super) method: Method,
    /// The path and query string.
    pub(super) target: String,
    pub(super) body: Vec<u8>,
    /// The session ID and the request's sequence number within that session.
    pub(super) session: Option<(u64, u64)>,
}

impl ClientRequest {
    /// Creates a request without a body or a session.
    pub(super) fn new(method: Method, target: String) -> Self {
        ClientRequest { method, target, body: Vec::new(), session: None }
    }
}

/// The final outcome of a request, after retries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RequestOutcome {
    /// The request was executed. `status` may still be 404 (no such key) or 412 (comparison
    /// failed).
    Answered { status: u16, body: Vec<u8> },
    /// The last attempt was rejected. If `maybe_applied` is set, an earlier attempt may have taken
    /// effect.
    Refused { status: u16, reason: String, maybe_applied: bool },
    /// No server accepted the request before the deadline, so it had no effect.
    Unreachable(String),
    /// The request may have taken effect, or may do so later.
    Unknown(String),
}

/// An HTTP client that tracks which server to try next.
#[derive(Debug)]
pub(super) struct HttpClient {
    agent: Agent,
    servers: Vec<String>,
    at: usize,
    until: Instant,
}

/// The result of sending a request to one server.
enum Attempt {
    /// The request was executed, with this status and body.
    Answered(u16, Vec<u8>),
    /// The request was rejected, with this status and reason. Another server would do the same.
    Refused(u16, String),
    /// The request had no effect, and another server may accept it.
    TryNext { reason: String, leader: Option<String> },
    /// The request may have taken effect.
    Unknown(String),
}

impl HttpClient {
    /// Creates a client whose deadline is `--within-millis` from now.
    ///
    /// # Errors
    ///
    /// Fails if a server URL or a credential file is invalid.
    pub(super) fn new(args: &ServerArgs) -> Result<Self, Failure> {
        let parse = |text: &String| match Url::parse(text) {
            Ok(url) if url.tls != args.tls_ca.is_some() => Err(format!(
                "--servers {text}: use https:// URLs with --tls-ca, and http:// URLs \
                     without it"
            )),
            Ok(url) => Ok(url.to_string()),
            Err(error) => Err(format!("--servers {error}")),
        };
        let servers = args.servers.iter().map(parse).collect::<Result<Vec<_>, _>>();
        let servers = servers.map_err(|error| Failure::new(BAD_ARGUMENT, error))?;

        let within = Duration::from_millis(args.within_millis);
        let agent = agent(args).map_err(|error| Failure::new(BAD_ARGUMENT, error))?;
        Ok(HttpClient { agent, servers, at: 0, until: Instant::now() + within })
    }

    /// Sends a GET request and returns a reader that streams the response body.
    ///
    /// # Errors
    ///
    /// Returns the last error if no server responds successfully before the deadline.
    pub(super) fn open_stream(&mut self, target: &str) -> Result<BodyReader<'static>, String> {
        let mut last = "timed out before the first attempt".to_owned();
        while Instant::now() < self.until {
            for server in &self.servers {
                let request = Request::get(format!("{server}{target}")).body(());
                let request = request.expect("the server URL and path form a valid URI");
                let request = self.agent.configure_request(request);
                let request = request.timeout_connect(Some(ATTEMPT_TIMEOUT));
                let request = request.timeout_recv_response(Some(ATTEMPT_TIMEOUT)).build();

                last = match self.agent.run(request) {
                    Ok(response) if response.status().is_success() => {
                        return Ok(response.into_body().into_reader());
                    }
                    // Waiting cannot fix missing credentials or an unsupported operation.
                    Ok(response) if matches!(response.status().as_u16(), 401 | 403 | 501) => {
                        return Err(format!("{server}: HTTP {}", response.status()));
                    }
                    Ok(response) => format!("{server}: HTTP {}", response.status()),
                    Err(error) => format!("{server}: {}", describe_error(&error)),
                };
            }
            std::thread::sleep(RETRY_DELAY);
        }
        Err(last)
    }

    /// Returns the known servers: those on the command line, then any learned from leader hints.
    pub(super) fn servers(&self) -> &[String] {
        &self.servers
    }

    /// Sends the request until its outcome is known or the deadline passes.
    pub(super) fn call(&mut self, call: &ClientRequest) -> RequestOutcome {
        let mut unknown: Option<String> = None;
        let mut last = "timed out before the first attempt".to_owned();
        let mut asked = 0;
        loop {
            let left = self.until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return match unknown {
                    Some(reason) => RequestOutcome::Unknown(reason),
                    None => RequestOutcome::Unreachable(last),
                };
            }

            let server = self.servers[self.at].clone();
            match self.attempt(&server, call, left.min(ATTEMPT_TIMEOUT)) {
                Attempt::Answered(status, body) => {
                    return RequestOutcome::Answered { status, body };
                }
                Attempt::Refused(status, reason) => {
                    let maybe_applied = unknown.is_some();
                    return RequestOutcome::Refused { status, reason, maybe_applied };
                }
                Attempt::TryNext { reason, leader } => {
                    last = format!("{server}: {reason}");
                    if leader.is_some_and(|leader| self.follow_hint(&leader, &server)) {
                        continue;
                    }
                }
                Attempt::Unknown(reason) => unknown = Some(format!("{server}: {reason}")),
            }

            self.at = (self.at + 1) % self.servers.len();
            asked += 1;
            if asked % self.servers.len() == 0 {
                std::thread::sleep(
                    RETRY_DELAY.min(self.until.saturating_duration_since(Instant::now())),
                );
            }
        }
    }

    /// Fetches a JSON document from one server, without retrying.
    ///
    /// # Errors
    ///
    /// Fails if the server is unreachable, or responds with an error or invalid JSON.
    pub(super) fn get_json(&self, server: &str, path: &str) -> Result<Json, String> {
        let left = self.until.saturating_duration_since(Instant::now());
        let call = ClientRequest::new(Method::GET, path.to_owned());
        let mut response = self
            .send(server, &call, left.min(QUERY_TIMEOUT))
            .map_err(|error| describe_error(&error))?;

        let status = response.status();
        if !status.is_success() {
            return Err(format!("HTTP {status}"));
        }

        let text = response.body_mut().read_to_string().map_err(|error| describe_error(&error))?;
        serde_json::from_str(&text).map_err(|_| "the response is not valid JSON".to_owned())
    }

    /// Makes `leader` the next server to try. Returns false if the hint is invalid or points back
    /// to `from`.
    fn follow_hint(&mut self, leader: &str, from: &str) -> bool {
        let Ok(leader) = Url::parse(leader).map(|url| url.to_string()) else { return false };
        if leader == from {
            return false;
        }

        self.at = match self.servers.iter().position(|server| *server == leader) {
            Some(index) => index,
            None => {
                self.servers.push(leader);
                self.servers.len() - 1
            }
        };
        true
    }

    fn attempt(&self, server: &str, call: &ClientRequest, within: Duration) -> Attempt {
        let mut response = match self.send(server, call, within) {
            Ok(response) => response,
            Err(error) if was_never_sent(&error) => {
                return Attempt::TryNext { reason: describe_error(&error), leader: None };
            }
            Err(error) => return Attempt::Unknown(describe_error(&error)),
        };

        let header = |name| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
        let outcome = header("Raftkv-Outcome");
        let leader = header("Raftkv-Leader");
        let status = response.status();
        let body = match response.body_mut().read_to_vec() {
            Ok(body) => body,
            Err(error) => return Attempt::Unknown(describe_error(&error)),
        };

        let reason = || String::from_utf8_lossy(&body).trim().to_owned();
        match outcome.as_deref() {
            None if status.is_server_error() => Attempt::Unknown(format!("HTTP {status}")),
            None => Attempt::Answered(status.as_u16(), body),
            Some("failed") if status == StatusCode::SERVICE_UNAVAILABLE => {
                Attempt::TryNext { reason: reason(), leader }
            }
            Some("failed") => Attempt::Refused(status.as_u16(), reason()),
            Some(_) => Attempt::Unknown(reason()),
        }
    }

    fn send(
        &self,
        server: &str,
        call: &ClientRequest,
        within: Duration,
    ) -> Result<Response<Body>, Error> {
        let mut request = Request::builder();
        request = request.method(&call.method).uri(format!("{server}{}", call.target));
        if let Some((session, sequence)) = call.session {
            request = request.header("Raftkv-Session", session);
            request = request.header("Raftkv-Sequence", sequence);
        }

        if matches!(call.method, Method::PUT | Method::POST) {
            let request = request.body(call.body.clone())?;
            let configured = self.agent.configure_request(request).timeout_global(Some(within));
            return self.agent.run(configured.build());
        }
        let configured = self.agent.configure_request(request.body(())?);
        self.agent.run(configured.timeout_global(Some(within)).build())
    }
}

/// Returns whether `error` proves that the request never reached a server.
fn was_never_sent(error: &Error) -> bool {
    match error {
        Error::Io(error) => error.kind() == io::ErrorKind::ConnectionRefused,
        Error::Timeout(ureq::Timeout::Connect | ureq::Timeout::Resolve) => true,
        Error::HostNotFound | Error::ConnectionFailed | Error::BadUri(_) => true,
        Error::RequireHttpsOnly(_) | Error::TlsRequired => true,
        _ => false,
    }
}

fn describe_error(error: &Error) -> String {
    match error {
        Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            "connection refused".to_owned()
        }
        Error::Timeout(_) => "timed out".to_owned(),
        other => other.to_string(),
    }
}

/// Creates an agent that uses the credentials in `args`. With TLS, the agent rejects `http://`
/// URLs, including those in leader hints.
///
/// # Errors
///
/// Fails if a token, certificate or key file is invalid.
pub(super) fn agent(args: &ServerArgs) -> Result<Agent, String> {
    let config = Agent::config_builder().http_status_as_error(false).max_redirects(0);
    let mut config = config.proxy(None).user_agent("raftkv");
    if let Some(path) = &args.token_file {
        let token = credentials::bearer_token("--token-file", path)?;
        let header =
            HeaderValue::try_from(format!("Bearer {token}")).expect("the token is printable ASCII");
        config = config.middleware(move |mut request: Request<SendBody>, next: MiddlewareNext| {
            request.headers_mut().insert(AUTHORIZATION, header.clone());
            next.handle(request)
        });
    }

    let Some(authority) = &args.tls_ca else { return Ok(config.build().new_agent()) };
    if let Some(path) = &args.tls_key {
        credentials::check_private("--tls-key", path)?;
    }
    let identity = args.tls_cert.as_deref().zip(args.tls_key.as_deref());

    // ureq panics if the key doesn't match the certificate, so let rustls validate the files first.
    let provider =
        Arc::clone(credentials::tls_client_config(authority, identity)?.crypto_provider());
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(provider)
        .root_certs(RootCerts::new_with_certs(&certificates(authority)?))
        .client_cert(identity.map(client_certificate).transpose()?);
    Ok(config.https_only(true).tls_config(tls.build()).build().new_agent())
}

fn certificates(path: &Path) -> Result<Vec<Certificate<'static>>, String> {
    let found = credentials::certificates(path)?;
    Ok(found.iter().map(|der| Certificate::from_der(der).to_owned()).collect())
}

fn client_certificate((chain, key): (&Path, &Path)) -> Result<ClientCert, String> {
    let pem = std::fs::read(key).map_err(Error::from).and_then(|pem| PrivateKey::from_pem(&pem));
    let key = pem.map_err(|error| format!("{}: {error}", key.display()))?;
    Ok(ClientCert::new_with_certs(&certificates(chain)?, key))
}
