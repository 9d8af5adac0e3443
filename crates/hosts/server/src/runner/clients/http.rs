//! An HTTP/1.1 client on a simulated network.
//!
//! Connections within a machine are reused, because accepting one costs a server many system calls.

use std::fmt;
use std::net::SocketAddrV4;
use std::rc::Rc;

use httparse::{EMPTY_HEADER, ParserConfig, Status, parse_chunk_size};
use squall_posix::net::{End, Error, Network, address_of};
use squall_system::{Nanos, NodeId};

use super::tls::TlsDetector;
use crate::operations::HttpRequest;
use crate::runner::deployment::Deployment;

/// The size at which a response is abandoned.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The largest number of headers in a valid response.
const MAX_HEADERS: usize = 128;

/// The reason why a request has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoResponse {
    /// The request was never sent.
    NotListening(SocketAddrV4),
    Closed,
    TimedOut,
}

impl fmt::Display for NoResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoResponse::NotListening(address) => write!(f, "(nothing is listening on {address})"),
            NoResponse::Closed => f.write_str("(the connection ended without a complete response)"),
            NoResponse::TimedOut => f.write_str("(the request timed out)"),
        }
    }
}

/// A request that has ended.
pub(crate) struct Completion<P> {
    pub(crate) purpose: P,
    /// The status code, a space and the body.
    pub(crate) response: Result<String, NoResponse>,
    pub(crate) deadline: Nanos,
}

/// A request that is waiting for its response.
struct Exchange<P> {
    purpose: P,
    end: End,
    /// The request, until the connection has been established.
    unsent: Option<String>,
    /// Whether the request is a `HEAD`, whose response never has a body.
    is_head: bool,
    response: Vec<u8>,
    deadline: Nanos,
}

/// A client whose requests each have a purpose of type `P`.
pub(crate) struct HttpClient<P> {
    deployment: Rc<Deployment>,
    idle: Vec<End>,
    exchanges: Vec<Exchange<P>>,
    /// Only a trial looks for TLS.
    tls: Option<TlsDetector>,
}

impl<P> HttpClient<P> {
    pub(crate) fn new(deployment: Rc<Deployment>) -> Self {
        let tls = deployment.config.survey.clone().map(TlsDetector::new);
        HttpClient { deployment, idle: Vec::new(), exchanges: Vec::new(), tls }
    }

    /// Sends a request to the server on `node`, and waits for its response until `deadline`.
    pub(crate) fn send(
        &mut self,
        net: &mut Network,
        node: NodeId,
        request: &HttpRequest,
        purpose: P,
        deadline: Nanos,
    ) {
        // An idle connection that is anything but writable has been closed, or has stray data.
        self.idle.retain(|end| {
            let is_usable = net.connection(*end).readiness().events == libc::EPOLLOUT as u32;
            if !is_usable {
                net.close(*end);
            }
            is_usable
        });

        // A task can name a node whose tier has no port. Nothing listens on port 0.
        let port = self.deployment.config.port_of(node).unwrap_or(0);
        let host = SocketAddrV4::new(address_of(node), port);
        let reused = self.idle.pop_if(|end| net.connection(*end).remote == host);
        let end = reused.or_else(|| net.connect(host)).expect("the node exists");

        let text = format(&self.deployment, request, host);
        self.deployment.http_requests.update(|count| count + 1);
        let unsent = net.write(end, text.as_bytes()).is_err().then_some(text);
        let is_head = request.line.starts_with("HEAD ");
        self.exchanges.push(Exchange {
            purpose,
            end,
            unsent,
            is_head,
            response: Vec::new(),
            deadline,
        });
    }

    /// Returns the requests that have ended.
    pub(crate) fn receive(&mut self, net: &mut Network, now: Nanos) -> Vec<Completion<P>> {
        let mut completions = Vec::new();
        for mut exchange in std::mem::take(&mut self.exchanges) {
            let end = exchange.end;
            exchange.unsent.take_if(|request| net.write(end, request.as_bytes()).is_ok());
            exchange.response.extend(net.read(end, usize::MAX));

            let connection = net.connection(end);
            let remote = connection.remote;
            let is_local = *remote.ip() == net.address();
            let parsed = parse(&exchange.response, exchange.is_head, connection.is_at_end);
            let is_reusable =
                is_local && parsed.as_ref().is_some_and(|response| response.is_reusable);
            let is_closed = connection.is_at_end || connection.error.is_some();

            let response = if let Some(parsed) = parsed {
                Ok(parsed.text)
            } else if connection.error == Some(Error::Refused) {
                Err(NoResponse::NotListening(remote))
            } else if is_closed || exchange.response.len() > MAX_RESPONSE_BYTES {
                Err(NoResponse::Closed)
            } else if now >= exchange.deadline {
                Err(NoResponse::TimedOut)
            } else {
                self.exchanges.push(exchange);
                continue;
            };

            if let (Some(tls), Ok(_) | Err(NoResponse::Closed)) = (&mut self.tls, &response) {
                tls.observe(net, remote, response.as_deref().ok());
            }

            if is_reusable {
                self.idle.push(end);
            } else {
                net.close(end);
            }
            let Exchange { purpose, deadline, .. } = exchange;
            completions.push(Completion { purpose, response, deadline });
        }

        if let Some(tls) = &mut self.tls {
            tls.advance(net);
        }
        completions
    }

    /// Closes the connections that no request is using.
    pub(crate) fn close_idle(&mut self, net: &mut Network) {
        self.idle.drain(..).for_each(|end| net.close(end));
    }

    pub(crate) fn deadline(&self) -> Option<Nanos> {
        self.exchanges.iter().map(|exchange| exchange.deadline).min()
    }
}

fn format(
    deployment: &Deployment,
    HttpRequest { line, body }: &HttpRequest,
    host: SocketAddrV4,
) -> String {
    let mut headers = Vec::new();
    deployment.with_variables(|variables| {
        for (name, value) in &deployment.config.description.headers {
            if let Ok(value) = value.fill(variables, &|_| String::new()) {
                headers.push((name.as_str(), value));
            }
        }
    });

    format!("{line} HTTP/1.1\r\n{}\r\n{body}", format_headers(&headers, host, body.len()))
}

/// Writes the `described` headers after the default ones that they don't replace.
fn format_headers(described: &[(&str, String)], host: SocketAddrV4, body_len: usize) -> String {
    let mut headers = vec![("Host", host.to_string()), ("Content-Length", body_len.to_string())];
    headers
        .retain(|(name, _)| !described.iter().any(|(other, _)| other.eq_ignore_ascii_case(name)));
    headers.extend_from_slice(described);

    headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect()
}

#[derive(Debug, PartialEq, Eq)]
struct Response {
    /// The status code, a space and the body.
    text: String,
    is_reusable: bool,
}

/// Parses an HTTP/1 response. Returns `None` if it is incomplete or invalid.
fn parse(bytes: &[u8], is_head: bool, is_at_end: bool) -> Option<Response> {
    let mut headers = [EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Response::new(&mut headers);

    // Only three headers matter, so a flaw in another one must not hide the result.
    let mut parser = ParserConfig::default();
    parser.ignore_invalid_headers_in_responses(true);
    let Ok(Status::Complete(len)) = parser.parse_response(&mut head, bytes) else { return None };

    let rest = &bytes[len..];
    let status = head.code?;
    let header = |name| head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
    let has =
        |name, value| header(name).is_some_and(|found| found.value.eq_ignore_ascii_case(value));

    let body = if (100..200).contains(&status) {
        return parse(rest, is_head, is_at_end);
    } else if is_head || matches!(status, 204 | 304) {
        Vec::new()
    } else if has("transfer-encoding", b"chunked") {
        join_chunks(rest)?
    } else if let Some(len) = header("content-length") {
        rest.get(..str::from_utf8(len.value).ok()?.parse().ok()?)?.to_vec()
    } else {
        // Without a length, the body ends with the connection.
        if !is_at_end {
            return None;
        }
        rest.to_vec()
    };

    let is_reusable = head.version == Some(1) && !has("connection", b"close");
    Some(Response { text: format!("{status} {}", decode(&body)), is_reusable })
}

fn join_chunks(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let Ok(Status::Complete((len, size))) = parse_chunk_size(bytes) else { return None };
        if size == 0 {
            // Any trailers end with an empty line.
            return bytes.ends_with(b"\r\n\r\n").then_some(body);
        }

        let (chunk, rest) = bytes[len..].split_at_checked(size as usize)?;
        body.extend(chunk);
        bytes = rest.get(b"\r\n".len()..)?;
    }
}

/// Converts a body to text, with an escape such as `\xff` for each byte that is not valid UTF-8.
/// Replacing all of those with one character would make different binary digests equal.
fn decode(body: &[u8]) -> String {
    let mut text = String::with_capacity(body.len());
    for chunk in body.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_bodies_stay_distinct() {
        assert_eq!(decode(b"a\xff\xc3\xa9\xfe"), r"a\xffé\xfe");
    }

    #[test]
    fn response_is_parsed_only_once_it_is_complete() {
        for (response, text) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", "200 hello"),
            ("HTTP/1.1 200\r\nnot a header\r\nCONTENT-LENGTH:2 \r\n\r\nhi", "200 hi"),
            ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n", "204 "),
            (
                "HTTP/1.1 503 No\r\nTransfer-Encoding: chunked\r\n\r\n\
                 2\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n",
                "503 hello",
            ),
        ] {
            let bytes = response.as_bytes();
            assert_eq!(
                parse(bytes, false, false),
                Some(Response { text: text.into(), is_reusable: true })
            );
            for len in 0..bytes.len() {
                assert_eq!(parse(&bytes[..len], false, true), None, "{}", &response[..len]);
            }
        }
    }

    #[test]
    fn response_to_head_has_no_body_whatever_its_headers_say() {
        for header in ["Content-Length: 5", "Transfer-Encoding: chunked", "Server: test"] {
            let response = format!("HTTP/1.1 200 OK\r\n{header}\r\n\r\n");
            assert_eq!(parse(response.as_bytes(), true, false).unwrap().text, "200 ");
            assert_eq!(parse(response.as_bytes(), false, false), None);
        }
    }

    #[test]
    fn described_header_replaces_the_default_one() {
        let host = SocketAddrV4::new(address_of(1), 80);
        assert_eq!(format_headers(&[], host, 2), "Host: 127.0.0.11:80\r\nContent-Length: 2\r\n");
        assert_eq!(
            format_headers(&[("host", "store.test".to_owned())], host, 2),
            "Content-Length: 2\r\nhost: store.test\r\n"
        );
    }

    #[test]
    fn body_without_a_length_ends_with_the_connection() {
        let response = b"HTTP/1.0 200 OK\r\n\r\nhello";
        assert_eq!(parse(response, false, false), None);
        assert_eq!(
            parse(response, false, true),
            Some(Response { text: "200 hello".into(), is_reusable: false })
        );
    }
}
