//! The HTTP client that performs operations on a node's server.
//!
//! It runs on the node itself, so a request crosses the simulated network as an ordinary request
//! and then becomes a local connection. Connections are reused, because accepting one costs a
//! server many system calls.

use std::net::SocketAddrV4;
use std::sync::Arc;

use squall_posix::net::{End, Network, address_of};
use squall_system::diagnostics::{self, Level};
use squall_system::{Nanos, NodeId, NodeSet, Op, Refusal, Reply, RequestId};

use crate::CLIENT_LOG_TARGET;
use crate::operations::{CHANGED, MemberChange, Operations, unknown};

/// The size at which a response is abandoned.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The reason for an HTTP request.
enum Purpose {
    Operation(RequestId, Op),
    /// Lists the members, to learn whether a change is needed and what the server calls the node.
    Lookup(RequestId, MemberChange),
    Change(RequestId, MemberChange),
    /// Lists the members at a peer, to learn whether this node has been added.
    Admission,
}

impl Purpose {
    /// Returns the reply if the server hasn't revealed the request's outcome.
    fn unknown(&self, reason: &'static str) -> Option<(RequestId, Reply)> {
        match self {
            Purpose::Operation(id, op) => Some((*id, unknown(op, reason))),
            Purpose::Lookup(id, _) | Purpose::Change(id, _) => Some((*id, Reply::Unknown(reason))),
            Purpose::Admission => None,
        }
    }
}

/// A request that is waiting for its response.
struct Exchange {
    purpose: Purpose,
    end: End,
    /// The request, until the connection has been established.
    unsent: Option<String>,
    response: Vec<u8>,
    deadline: Nanos,
}

pub(super) struct HttpClient {
    operations: Arc<Operations>,
    /// The address of this node's server.
    own: SocketAddrV4,
    idle: Vec<End>,
    exchanges: Vec<Exchange>,
    replies: Vec<(RequestId, Reply)>,
    /// The members that a peer has listed in response to [`ask_for_members`](Self::ask_for_members).
    pub(super) members: Option<NodeSet>,
}

impl HttpClient {
    pub(super) fn new(operations: Arc<Operations>, node: NodeId) -> Self {
        HttpClient {
            own: SocketAddrV4::new(address_of(node), operations.port),
            operations,
            idle: Vec::new(),
            exchanges: Vec::new(),
            replies: Vec::new(),
            members: None,
        }
    }

    pub(super) fn can_list_members(&self) -> bool {
        self.operations.members.is_some()
    }

    /// Starts an operation, which is abandoned at `deadline`.
    pub(super) fn perform(
        &mut self,
        net: &mut Network,
        (id, op): (RequestId, Op),
        deadline: Nanos,
    ) {
        match self.operations.request(&op, self.own) {
            Some(request) => self.send(net, Purpose::Operation(id, op), request, deadline),
            None => self.replies.push((id, Reply::Failed(Refusal::Unsupported))),
        }
    }

    /// Starts a membership change, which is abandoned at `deadline`.
    pub(super) fn change(
        &mut self,
        net: &mut Network,
        (id, change): (RequestId, MemberChange),
        deadline: Nanos,
    ) {
        match self.list_request(self.own) {
            Some(request) => self.send(net, Purpose::Lookup(id, change), request, deadline),
            None => self.send_change(net, (id, change), "", deadline),
        }
    }

    fn send_change(
        &mut self,
        net: &mut Network,
        (id, change): (RequestId, MemberChange),
        name: &str,
        deadline: Nanos,
    ) {
        match self.operations.change_request(change, name, self.own) {
            Some(request) => self.send(net, Purpose::Change(id, change), request, deadline),
            None => self.replies.push((id, Reply::Failed(Refusal::Unsupported))),
        }
    }

    fn list_request(&self, host: SocketAddrV4) -> Option<String> {
        let list = self.operations.members.as_ref()?;
        Some(self.operations.format(&list.request, &list.body, host))
    }

    /// Asks `peer` for the members of the cluster, and waits until `deadline`.
    pub(super) fn ask_for_members(&mut self, net: &mut Network, peer: NodeId, deadline: Nanos) {
        let address = SocketAddrV4::new(address_of(peer), self.own.port());
        let unsent = self.list_request(address);
        let end = net.connect(address).expect("the peer exists");
        self.exchanges.push(Exchange {
            purpose: Purpose::Admission,
            end,
            unsent,
            response: Vec::new(),
            deadline,
        });
    }

    /// Sends a request to this node's server.
    fn send(&mut self, net: &mut Network, purpose: Purpose, request: String, deadline: Nanos) {
        self.idle.retain(|end| {
            let is_usable = net.connection(*end).readiness().events == libc::EPOLLOUT as u32;
            if !is_usable {
                net.close(*end);
            }
            is_usable
        });
        let end =
            self.idle.pop().or_else(|| net.connect(self.own)).expect("a node can reach itself");
        if net.write(end, request.as_bytes()).is_ok() {
            return self.exchanges.push(Exchange {
                purpose,
                end,
                unsent: None,
                response: Vec::new(),
                deadline,
            });
        }
        net.close(end);
        report(format_args!("nothing is listening on {}", self.own));
        self.replies
            .extend(purpose.unknown("").map(|(id, _)| (id, Reply::Failed(Refusal::Stopping))));
    }

    /// Returns the replies for the requests that have ended.
    pub(super) fn receive(&mut self, net: &mut Network, now: Nanos) -> Vec<(RequestId, Reply)> {
        for mut exchange in std::mem::take(&mut self.exchanges) {
            exchange.unsent.take_if(|request| net.write(exchange.end, request.as_bytes()).is_ok());
            let connection = net.connection_mut(exchange.end);
            exchange.response.extend(connection.readable.drain(..));
            let is_closed = connection.is_at_end || connection.error.is_some();
            if let Some(Response { text, is_reusable }) =
                parse(&exchange.response, connection.is_at_end)
            {
                match is_reusable && connection.remote == self.own {
                    true => self.idle.push(exchange.end),
                    false => net.close(exchange.end),
                }
                self.handle_response(net, &exchange, &text);
            } else if is_closed || exchange.response.len() > MAX_RESPONSE_BYTES {
                report(format_args!("the connection ended without a complete HTTP response"));
                self.replies.extend(exchange.purpose.unknown("connection closed"));
                net.close(exchange.end);
            } else if now >= exchange.deadline {
                // The client has timed out by now, so it needs no reply.
                report(format_args!("a request timed out"));
                net.close(exchange.end);
            } else {
                self.exchanges.push(exchange);
            }
        }
        std::mem::take(&mut self.replies)
    }

    fn handle_response(&mut self, net: &mut Network, exchange: &Exchange, text: &str) {
        let operations = Arc::clone(&self.operations);
        let list = || operations.members.as_ref().expect("the server can list its members");
        let (table, reply) = match exchange.purpose {
            Purpose::Operation(id, ref op) => {
                (op.kind().name(), Some(id).zip(operations.reply(op, text)))
            }
            Purpose::Change(id, change) => (
                if change.adds { "add" } else { "remove" },
                Some(id).zip(operations.change_reply(change, text)),
            ),
            _ if list().members(net.nodes, text).is_empty() => ("members", None),
            Purpose::Admission => return self.members = Some(list().members(net.nodes, text)),
            Purpose::Lookup(id, change) => match (change.adds, list().name_of(change.node, text)) {
                (true, Some(_)) => ("members", Some((id, CHANGED))),
                // The list may be stale, so it doesn't prove that the node has been removed.
                (false, None) => ("members", Some((id, Reply::Failed(Refusal::InvalidChange)))),
                (_, name) => {
                    return self.send_change(
                        net,
                        (id, change),
                        name.unwrap_or_default(),
                        exchange.deadline,
                    );
                }
            },
        };
        let text = text.trim_end();
        match reply {
            Some(_) => diagnostics::log(Level::Debug, CLIENT_LOG_TARGET, format_args!("{text}")),
            None => diagnostics::log(
                Level::Warn,
                CLIENT_LOG_TARGET,
                format_args!("no pattern of [{table}] matches the response `{text}`"),
            ),
        }
        self.replies.extend(reply.or_else(|| exchange.purpose.unknown("error response")));
    }

    pub(super) fn deadline(&self) -> Option<Nanos> {
        self.exchanges.iter().map(|exchange| exchange.deadline).min()
    }
}

fn report(problem: std::fmt::Arguments<'_>) {
    diagnostics::log(Level::Info, CLIENT_LOG_TARGET, problem);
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
