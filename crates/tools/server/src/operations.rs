//! Converts operations to HTTP requests, and responses to replies.
//!
//! Keys and values are arbitrary bytes, but a description cannot say how to escape them for a URL
//! or a JSON string. They are therefore always [escaped](escape) to characters that are safe
//! anywhere, and the server only ever stores the escaped form.

use std::fmt::Write as _;
use std::net::SocketAddrV4;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use squall_system::{
    Capabilities, NodeId, NodeSet, Op, Output, ReadPath, Refusal, Reply, Response,
};

use crate::description::describe_node;
use crate::template::{Captures, Pattern, Placeholder, Template};

/// The request for one kind of operation, and the meaning of its responses.
#[derive(Debug)]
pub(crate) struct Endpoint {
    /// The method and the path.
    pub(crate) request: Template,
    pub(crate) body: Template,
    pub(crate) ok: Pattern,
    /// The responses that mean that the key is absent, or that a comparison has failed.
    pub(crate) negative: Vec<Pattern>,
    /// The responses that mean that the request had no effect and never will.
    pub(crate) refused: Vec<Pattern>,
}

/// The addition or removal of one voter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberChange {
    pub(crate) node: NodeId,
    pub(crate) adds: bool,
}

/// The request that lists the members of the cluster.
#[derive(Debug)]
pub(crate) struct MemberList {
    pub(crate) request: String,
    pub(crate) body: String,
    /// The text that lists one member.
    pub(crate) entry: Template,
}

impl MemberList {
    /// Returns the server's name for `node`, which may be empty, if `response` lists that node.
    pub(crate) fn name_of<'a>(&self, node: NodeId, response: &'a str) -> Option<&'a str> {
        let entry = self.entry.bind(&|placeholder| describe_node(node, placeholder));
        Some(entry.find(response)?.get(Placeholder::Member).unwrap_or_default())
    }

    /// Returns those of the first `nodes` nodes that `response` lists.
    pub(crate) fn members(&self, nodes: NodeId, response: &str) -> NodeSet {
        (1..=nodes).filter(|node| self.name_of(*node, response).is_some()).collect()
    }
}

/// A server's HTTP interface.
#[derive(Debug)]
pub(crate) struct Operations {
    pub(crate) port: u16,
    /// The additional header lines of every request, each with its line ending.
    pub(crate) headers: String,
    pub(crate) get: Endpoint,
    pub(crate) put: Endpoint,
    pub(crate) delete: Option<Endpoint>,
    pub(crate) append: Option<Endpoint>,
    /// The compare-and-swap requests for an expected value and for an absent key.
    pub(crate) cas: Option<(Endpoint, Endpoint)>,
    /// The requests that add and remove a member.
    pub(crate) changes: Option<(Endpoint, Endpoint)>,
    pub(crate) members: Option<MemberList>,
}

impl Operations {
    pub(crate) fn capabilities(&self) -> Capabilities {
        let (delete, append, cas) =
            (self.delete.is_some(), self.append.is_some(), self.cas.is_some());
        Capabilities {
            delete,
            append,
            cas,
            membership: self.changes.is_some(),
            ..Capabilities::NONE
        }
    }

    fn endpoint(&self, op: &Op) -> Option<&Endpoint> {
        match op {
            Op::Get { .. } => Some(&self.get),
            Op::Put { .. } => Some(&self.put),
            Op::Delete { .. } => self.delete.as_ref(),
            Op::Append { .. } => self.append.as_ref(),
            Op::Cas { expect: Some(_), .. } => self.cas.as_ref().map(|(cas, _)| cas),
            Op::Cas { expect: None, .. } => self.cas.as_ref().map(|(_, create)| create),
            Op::Call { .. } => None,
        }
    }

    /// Returns the HTTP request for an operation, or `None` if the server doesn't support it.
    pub(crate) fn request(&self, op: &Op, host: SocketAddrV4) -> Option<String> {
        use Placeholder::{Expect, ExpectBase64, Key, KeyBase64, ValueBase64};
        let value = |placeholder| {
            let bytes = match placeholder {
                Key | KeyBase64 => Some(op.key()),
                Expect | ExpectBase64 => op.expected_value().flatten(),
                _ => op.value(),
            };
            let text = escape(bytes.map_or(&[], |bytes| bytes));
            if matches!(placeholder, KeyBase64 | ValueBase64 | ExpectBase64) {
                BASE64.encode(text)
            } else {
                text
            }
        };
        let endpoint = self.endpoint(op)?;
        Some(self.format(&endpoint.request.fill(&value), &endpoint.body.fill(&value), host))
    }

    /// Returns the text of an HTTP request, given its method and path, and its body.
    pub(crate) fn format(&self, request: &str, body: &str, host: SocketAddrV4) -> String {
        let (len, headers) = (body.len(), &self.headers);
        format!(
            "{request} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {len}\r\n{headers}\r\n{body}"
        )
    }

    fn change_endpoint(&self, change: MemberChange) -> Option<&Endpoint> {
        self.changes.as_ref().map(|(add, remove)| if change.adds { add } else { remove })
    }

    /// Returns the HTTP request for a membership change. `name` is the server's name for the node.
    pub(crate) fn change_request(
        &self,
        change: MemberChange,
        name: &str,
        host: SocketAddrV4,
    ) -> Option<String> {
        let value = |placeholder| {
            describe_node(change.node, placeholder).unwrap_or_else(|| name.to_owned())
        };
        let endpoint = self.change_endpoint(change)?;
        Some(self.format(&endpoint.request.fill(&value), &endpoint.body.fill(&value), host))
    }

    /// Interprets the response to a membership change. Returns `None` if no pattern matches.
    pub(crate) fn change_reply(&self, change: MemberChange, response: &str) -> Option<Reply> {
        let endpoint = self.change_endpoint(change)?;
        let is_refused =
            endpoint.refused.iter().any(|pattern| pattern.match_start(response).is_some());
        let refusal = is_refused.then_some(Reply::Failed(Refusal::Overloaded));
        endpoint.ok.match_start(response).map(|_| CHANGED).or(refusal)
    }

    /// Interprets a response, given as its status code, a space and its body. Returns `None` if no
    /// pattern matches.
    pub(crate) fn reply(&self, op: &Op, response: &str) -> Option<Reply> {
        let endpoint = self.endpoint(op)?;
        let first = |patterns: &[Pattern]| {
            patterns.iter().find_map(|pattern| pattern.match_start(response))
        };
        let output = match (op, endpoint.ok.match_start(response)) {
            (Op::Get { .. }, Some(captures)) => {
                Output::Value(Some(captured_value(&captures).into()))
            }
            (Op::Cas { .. }, Some(_)) => Output::Swapped(true),
            (_, Some(_)) => Output::Done,
            _ if first(&endpoint.refused).is_some() => {
                return Some(Reply::Failed(Refusal::NotLeader { hint: 0 }));
            }
            (Op::Get { .. }, None) => first(&endpoint.negative).and(Some(Output::Value(None)))?,
            (_, None) => first(&endpoint.negative).and(Some(Output::Swapped(false)))?,
        };
        Some(success(output))
    }
}

/// The reply for a membership change that has taken effect.
pub(crate) const CHANGED: Reply =
    Reply::Ok { response: Response::Changed, index: 0, path: ReadPath::Log };

/// Returns the reply for an operation that has taken effect.
pub(crate) fn success(output: Output) -> Reply {
    Reply::Ok { response: Response::Output(output), index: 0, path: ReadPath::Log }
}

/// Returns the reply for an operation whose outcome the server hasn't revealed.
pub(crate) fn unknown(op: &Op, reason: &'static str) -> Reply {
    // A read never has an effect, and a refusal makes the client wait before it retries.
    if op.is_read() { Reply::Failed(Refusal::Dropped) } else { Reply::Unknown(reason) }
}

/// Decodes the value in a response. A malformed value is kept, so that the checker reports it.
fn captured_value(captures: &Captures<'_>) -> Vec<u8> {
    match captures.get(Placeholder::ValueBase64) {
        Some(text) => unescape(&BASE64.decode(text).unwrap_or_else(|_| text.into())),
        None => unescape(captures.get(Placeholder::Value).unwrap_or_default().as_bytes()),
    }
}

/// Replaces each byte other than a letter, a digit, `.`, `_` or `-` with `~` and two hex digits.
///
/// The empty string becomes `~~`, because many servers treat an empty value as absent.
/// Concatenating escaped strings is equivalent to escaping the concatenation, so appends work.
pub(crate) fn escape(bytes: &[u8]) -> String {
    let mut text = if bytes.is_empty() { "~~".to_owned() } else { String::new() };
    for &byte in bytes {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'_' | b'-' => text.push(byte.into()),
            _ => write!(text, "~{byte:02x}").expect("a string is writable"),
        }
    }
    text
}

pub(crate) fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    loop {
        let digit = |index: usize| char::from(*text.get(index)?).to_digit(16);
        let (byte, len) = match (text, digit(1).zip(digit(2))) {
            ([], _) => return bytes,
            ([b'~', b'~', ..], _) => (None, 2),
            ([b'~', ..], Some((high, low))) => (Some((high << 4 | low) as u8), 3),
            ([byte, ..], _) => (Some(*byte), 1),
        };
        bytes.extend(byte);
        text = &text[len..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concatenated_escapes_decode_to_the_concatenation() {
        let all: Vec<u8> = (0..=255).collect();
        let parts: [&[u8]; 5] = [b"", b"12~", b"", b"1.2_;", &all];
        let text = parts.map(escape).concat();
        assert!(text.starts_with("~~12~7e~~1.2_~3b~00"), "{text}");
        assert_eq!(unescape(text.as_bytes()), parts.concat());
    }
}
