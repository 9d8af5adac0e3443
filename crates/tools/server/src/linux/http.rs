//! The HTTP client that performs operations on a node's server.
//!
//! It runs on the node itself, so a request crosses the simulated network as an ordinary request
//! and then becomes a local connection. Connections are reused, because accepting one costs a
//! server many system calls.

use std::net::SocketAddrV4;
use std::sync::Arc;

use squall_system::diagnostics::{self, Level};
use squall_system::{Nanos, Op, Refusal, Reply, RequestId};

use super::net::{End, Network};
use crate::operations::{Operations, unknown};

/// The size at which a response is abandoned.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// A request that is waiting for its response.
struct Exchange {
    id: RequestId,
    op: Op,
    end: End,
    response: Vec<u8>,
    deadline: Nanos,
}

pub(super) struct HttpClient {
    operations: Arc<Operations>,
    idle: Vec<End>,
    exchanges: Vec<Exchange>,
}

impl HttpClient {
    pub(super) fn new(operations: Arc<Operations>) -> Self {
        HttpClient { operations, idle: Vec::new(), exchanges: Vec::new() }
    }

    /// Sends a request, and abandons it at `deadline`. Returns the reply if it cannot be sent.
    pub(super) fn send(
        &mut self,
        net: &mut Network,
        (id, op): (RequestId, Op),
        deadline: Nanos,
    ) -> Option<Reply> {
        let address = SocketAddrV4::new(net.address(), self.operations.port);
        let Some(request) = self.operations.request(&op, address) else {
            return Some(Reply::Failed(Refusal::Unsupported));
        };
        self.idle.retain(|end| {
            let is_usable = net.connection(*end).readiness().events == libc::EPOLLOUT as u32;
            if !is_usable {
                net.close(*end);
            }
            is_usable
        });
        let end =
            self.idle.pop().or_else(|| net.connect(address)).expect("a node can reach itself");
        if net.write(end, request.as_bytes()).is_err() {
            net.close(end);
            report(format_args!("nothing is listening on {address}"));
            return Some(Reply::Failed(Refusal::Stopping));
        }
        self.exchanges.push(Exchange { id, op, end, response: Vec::new(), deadline });
        None
    }

    /// Returns the replies for the requests that have ended.
    pub(super) fn receive(&mut self, net: &mut Network, now: Nanos) -> Vec<(RequestId, Reply)> {
        let mut replies = Vec::new();
        self.exchanges.retain_mut(|exchange| {
            let connection = net.connection_mut(exchange.end);
            exchange.response.extend(connection.readable.drain(..));
            let is_closed = connection.is_at_end || connection.error.is_some();
            if let Some(Response { text, is_reusable }) =
                parse(&exchange.response, connection.is_at_end)
            {
                let reply = self.operations.reply(&exchange.op, &text);
                let (kind, text) = (exchange.op.kind().name(), text.trim_end());
                match reply {
                    Some(_) => diagnostics::log(
                        Level::Debug,
                        crate::CLIENT_LOG_TARGET,
                        format_args!("{text}"),
                    ),
                    None => diagnostics::log(
                        Level::Warn,
                        crate::CLIENT_LOG_TARGET,
                        format_args!("no pattern of [{kind}] matches the response `{text}`"),
                    ),
                }
                replies.push((
                    exchange.id,
                    reply.unwrap_or_else(|| unknown(&exchange.op, "error response")),
                ));
                if is_reusable { self.idle.push(exchange.end) } else { net.close(exchange.end) }
            } else if is_closed || exchange.response.len() > MAX_RESPONSE_BYTES {
                report(format_args!("the connection ended without a complete HTTP response"));
                replies.push((exchange.id, unknown(&exchange.op, "connection closed")));
                net.close(exchange.end);
            } else if now >= exchange.deadline {
                // The client has timed out by now, so it needs no reply.
                report(format_args!("a request timed out"));
                net.close(exchange.end);
            } else {
                return true;
            }
            false
        });
        replies
    }

    pub(super) fn deadline(&self) -> Option<Nanos> {
        self.exchanges.iter().map(|exchange| exchange.deadline).min()
    }
}

fn report(problem: std::fmt::Arguments<'_>) {
    diagnostics::log(Level::Info, crate::CLIENT_LOG_TARGET, problem);
}

#[derive(Debug, PartialEq, Eq)]
struct Response {
    /// The status code, a space and the body.
    text: String,
    is_reusable: bool,
}

/// Parses an HTTP/1 response. Returns `None` if it is incomplete or invalid.
fn parse(bytes: &[u8], is_at_end: bool) -> Option<Response> {
    let (head, rest) = split(bytes, b"\r\n\r\n")?;
    let head = str::from_utf8(head).ok()?.to_ascii_lowercase();
    let status = head.strip_prefix("http/1.")?.get(2..5)?;
    let header = |name: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(key, _)| *key == name).map(|(_, value)| value.trim())
    };
    let body = if status.starts_with('1') {
        return parse(rest, is_at_end);
    } else if matches!(status, "204" | "304") {
        Vec::new()
    } else if header("transfer-encoding") == Some("chunked") {
        join_chunks(rest)?
    } else if let Some(len) = header("content-length") {
        rest.get(..len.parse().ok()?)?.to_vec()
    } else {
        is_at_end.then(|| rest.to_vec())?
    };
    let is_reusable = head.starts_with("http/1.1") && header("connection") != Some("close");
    Some(Response { text: format!("{status} {}", String::from_utf8_lossy(&body)), is_reusable })
}

fn join_chunks(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let (size, rest) = split(bytes, b"\r\n")?;
        let size = usize::from_str_radix(str::from_utf8(size).ok()?.split(';').next()?, 16).ok()?;
        if size == 0 {
            // Any trailers end with an empty line.
            return bytes.ends_with(b"\r\n\r\n").then_some(body);
        }
        body.extend(rest.get(..size)?);
        bytes = rest.get(size + 2..)?;
    }
}

fn split<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = bytes.windows(separator.len()).position(|window| window == separator)?;
    Some((&bytes[..at], &bytes[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_is_parsed_only_once_it_is_complete() {
        for (response, text) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", "200 hello"),
            ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n", "204 "),
            (
                "HTTP/1.1 503 No\r\nTransfer-Encoding: chunked\r\n\r\n\
                 2\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n",
                "503 hello",
            ),
        ] {
            let bytes = response.as_bytes();
            assert_eq!(
                parse(bytes, false),
                Some(Response { text: text.into(), is_reusable: true })
            );
            for len in 0..bytes.len() {
                assert_eq!(parse(&bytes[..len], true), None, "{}", &response[..len]);
            }
        }
    }

    #[test]
    fn body_without_a_length_ends_with_the_connection() {
        let response = b"HTTP/1.0 200 OK\r\n\r\nhello";
        assert_eq!(parse(response, false), None);
        assert_eq!(
            parse(response, true),
            Some(Response { text: "200 hello".into(), is_reusable: false })
        );
    }
}
