//! Converts operations to HTTP requests, and responses to replies.
//!
//! Keys and values are arbitrary bytes, but a description cannot say how to escape them for a URL
//! or a JSON string. They are therefore always [escaped](escape) to characters that are safe
//! anywhere, and the server only ever stores the escaped form.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use squall_system::{
    Capabilities, NodeId, NodeSet, Op, Output, ReadPath, Refusal, Reply, Response,
};

use crate::template::{
    Captures, MissingFile, Pattern, Placeholder, Template, Variables, describe_node,
};

/// The meaning of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Meaning {
    /// The key is absent, or a comparison has failed.
    Negative,
    /// The request had no effect and never will.
    Refused,
    Ok,
}

/// An HTTP request, and the meaning of its responses.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The name of the table in the description.
    pub(crate) name: String,
    /// The method and the path.
    pub(crate) request: Template,
    pub(crate) body: Template,
    pub(crate) patterns: Vec<(Meaning, Pattern)>,
}

/// An HTTP request without its headers.
pub(crate) struct HttpRequest {
    /// The method and the path.
    pub(crate) line: String,
    pub(crate) body: String,
}

impl Endpoint {
    pub(crate) fn fill(
        &self,
        variables: Variables<'_>,
        value: &dyn Fn(Placeholder) -> String,
    ) -> Result<HttpRequest, MissingFile> {
        let line = self.request.fill(variables, value)?;
        Ok(HttpRequest { line, body: self.body.fill(variables, value)? })
    }

    /// Returns the request for an operation, which may compare the key's `version`.
    pub(crate) fn fill_operation(
        &self,
        variables: Variables<'_>,
        op: &Op,
        version: &str,
    ) -> Result<HttpRequest, MissingFile> {
        use Placeholder::{Expect, ExpectBase64, Key, KeyBase64, ValueBase64, Version};
        self.fill(variables, &|placeholder| {
            let bytes = match placeholder {
                Version => return version.to_owned(),
                Key | KeyBase64 => Some(op.key()),
                Expect | ExpectBase64 => op.expected_value().flatten(),
                _ => op.value(),
            };

            let text = escape(bytes.map_or(&[], |bytes| bytes));
            match placeholder {
                KeyBase64 | ValueBase64 | ExpectBase64 => BASE64.encode(text),
                _ => text,
            }
        })
    }

    /// Returns this endpoint with the values of a node for `{id}` and `{ip}` in its patterns.
    pub(crate) fn about(&self, node: NodeId) -> Endpoint {
        let value = |placeholder| describe_node(node, placeholder);
        let patterns =
            self.patterns.iter().map(|(meaning, pattern)| (*meaning, pattern.bind(&value)));
        Endpoint { patterns: patterns.collect(), ..self.clone() }
    }

    pub(crate) fn sends_version(&self) -> bool {
        [&self.request, &self.body].iter().any(|text| text.contains(&[Placeholder::Version]))
    }

    /// Interprets a response, given as its status code, a space and its body.
    ///
    /// Of the patterns that match, the one with the most literal text applies.
    pub(crate) fn interpret<'a>(&self, response: &'a str) -> Option<(Meaning, Captures<'a>)> {
        let matches = self.patterns.iter().filter_map(|(meaning, pattern)| {
            Some((pattern.literal_len(), *meaning, pattern.match_start(response)?))
        });
        let (_, meaning, captures) = matches.max_by_key(|(len, meaning, _)| (*len, *meaning))?;
        Some((meaning, captures))
    }
}

squall_system::named! {
    /// A kind of membership change, named as in a description and in a client program's input.
    pub enum ChangeKind {
        /// Adds a voter.
        Add = "add",
        /// Removes a voter or a learner.
        Remove = "remove",
        /// Adds a learner.
        AddLearner = "add-learner",
        /// Makes a learner a voter.
        Promote = "promote",
    }
}

/// A change to the membership of one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberChange {
    pub(crate) node: NodeId,
    pub(crate) kind: ChangeKind,
}

/// The request that lists the members of the cluster.
#[derive(Debug)]
pub(crate) struct MemberList {
    pub(crate) endpoint: Endpoint,
    /// The alternatives for the text that lists one member.
    pub(crate) entries: Vec<Pattern>,
}

impl MemberList {
    /// Returns the server's name for `node`, which may be empty, if `response` lists that node.
    pub(crate) fn name_of<'a>(&self, node: NodeId, response: &'a str) -> Option<&'a str> {
        self.entries.iter().find_map(|entry| {
            let entry = entry.bind(&|placeholder| describe_node(node, placeholder));
            Some(entry.find(response)?.get(Placeholder::Member).unwrap_or_default())
        })
    }

    /// Returns those of the first `nodes` nodes that `response` lists.
    pub(crate) fn members(&self, nodes: NodeId, response: &str) -> NodeSet {
        (1..=nodes).filter(|node| self.name_of(*node, response).is_some()).collect()
    }
}

/// A server's key-value interface over HTTP. Each operation has a list of equivalent requests, which is
/// empty if the server doesn't support it.
#[derive(Debug)]
pub(crate) struct Operations {
    pub(crate) get: Vec<Endpoint>,
    pub(crate) put: Vec<Endpoint>,
    pub(crate) delete: Vec<Endpoint>,
    pub(crate) append: Vec<Endpoint>,
    pub(crate) cas: Vec<Endpoint>,
    /// The compare-and-swap for an absent key.
    pub(crate) create: Vec<Endpoint>,
    /// The request for each kind of membership change. Nodes that join by themselves need no addition.
    pub(crate) changes: BTreeMap<ChangeKind, Endpoint>,
    pub(crate) members: Option<MemberList>,
}

impl Operations {
    pub(crate) fn capabilities(&self) -> Capabilities {
        Capabilities {
            delete: !self.delete.is_empty(),
            append: !self.append.is_empty(),
            cas: !self.cas.is_empty(),
            membership: self.changes.contains_key(&ChangeKind::Remove),
            learners: self.changes.contains_key(&ChangeKind::AddLearner),
            ..Capabilities::NONE
        }
    }

    /// Returns the request that `choice` selects for an operation, unless the server doesn't support it.
    pub(crate) fn endpoint(&self, op: &Op, choice: usize) -> Option<&Endpoint> {
        let requests = match op {
            Op::Get { .. } => &self.get,
            Op::Put { .. } => &self.put,
            Op::Delete { .. } => &self.delete,
            Op::Append { .. } => &self.append,
            Op::Cas { expect: Some(_), .. } => &self.cas,
            Op::Cas { expect: None, .. } => &self.create,
            Op::Call { .. } => return None,
        };
        requests.get(choice.checked_rem(requests.len())?)
    }

    /// Returns the request that `choice` selects for a read.
    pub(crate) fn read(&self, choice: usize) -> &Endpoint {
        &self.get[choice % self.get.len()]
    }

    /// Returns the length of the longest list of equivalent requests.
    pub(crate) fn choices(&self) -> usize {
        let lists = [&self.get, &self.put, &self.delete, &self.append, &self.cas, &self.create];
        lists.map(Vec::len).into_iter().max().unwrap_or(1)
    }
}

/// Returns the name of the description's table for an operation.
pub(crate) fn table_name(op: &Op) -> &'static str {
    match op {
        Op::Cas { expect: None, .. } => "create",
        _ => op.kind().name(),
    }
}

/// Returns the reply to an operation whose response has this meaning.
pub(crate) fn reply(op: &Op, meaning: Meaning, captures: &Captures<'_>) -> Reply {
    let output = match (op, meaning) {
        (_, Meaning::Refused) => return Reply::Failed(Refusal::NotLeader { hint: 0 }),
        (Op::Get { .. }, Meaning::Ok) => Output::Value(Some(captured_value(captures).into())),
        (Op::Get { .. }, Meaning::Negative) => Output::Value(None),
        (Op::Cas { .. }, _) => Output::Swapped(meaning == Meaning::Ok),
        _ => Output::Done,
    };
    success(output)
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
    let text = match captures.get(Placeholder::ValueBase64) {
        Some(text) => BASE64.decode(text).unwrap_or_else(|_| text.into()),
        None => captures.get(Placeholder::Value).unwrap_or_default().into(),
    };
    unescape(&text)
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
    while let Some(start) = text.iter().position(|byte| *byte == b'~') {
        bytes.extend_from_slice(&text[..start]);
        text = &text[start..];

        let digits = [1, 2].map(|index| char::from(*text.get(index)?).to_digit(16));
        let (byte, len) = match (text, digits) {
            ([_, b'~', ..], _) => (None, 2),
            (_, [Some(high), Some(low)]) => (Some((high << 4 | low) as u8), 3),
            _ => (Some(b'~'), 1),
        };
        bytes.extend(byte);
        text = &text[len..];
    }

    bytes.extend_from_slice(text);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(patterns: &[(Meaning, &str)]) -> Endpoint {
        let parse = |text| Template::parse(text, Placeholder::ALL[..].into()).unwrap();
        let patterns = patterns.iter().map(|(meaning, text)| (*meaning, parse(text).into()));
        Endpoint {
            name: "get".to_owned(),
            request: parse(""),
            body: parse(""),
            patterns: patterns.collect(),
        }
    }

    #[test]
    fn member_is_listed_if_any_entry_occurs() {
        let parse = |text| Template::parse(text, Placeholder::ALL[..].into()).unwrap().into();
        let entries = ["<{member} *=n{id} leads votes>", "<{member} *=n{id} follows votes>"];
        let list = MemberList { endpoint: endpoint(&[]), entries: entries.map(parse).into() };

        let response = "<a x=n1 leads votes> <b x=n2 follows learns> <c x=n3 follows votes>";
        let names = [1, 2, 3].map(|node| list.name_of(node, response));
        assert_eq!(names, [Some("a"), None, Some("c")]);
    }

    #[test]
    fn most_specific_pattern_determines_the_meaning() {
        let get = endpoint(&[(Meaning::Ok, "200 {value}"), (Meaning::Negative, "200 no such key")]);
        let meaning = |response| get.interpret(response).map(|(meaning, _)| meaning);
        assert_eq!(meaning("200 no such key"), Some(Meaning::Negative));
        assert_eq!(meaning("200 1.1"), Some(Meaning::Ok));
        assert_eq!(meaning("500 1.1"), None);
    }

    #[test]
    fn any_text_is_a_value_unless_it_is_empty() {
        let get = endpoint(&[(Meaning::Ok, "200 [{value}]"), (Meaning::Negative, "200 []")]);
        let value = |response| captured_value(&get.interpret(response).unwrap().1);
        assert_eq!(value("200 [try again later]"), b"try again later");
        assert_eq!(value("200 [1.\u{1}]"), b"1.\x01");
        assert_eq!(get.interpret("200 []").unwrap().0, Meaning::Negative);
    }

    #[test]
    fn concatenated_escapes_decode_to_the_concatenation() {
        let all: Vec<u8> = (0..=255).collect();
        let parts: [&[u8]; 5] = [b"", b"12~", b"", b"1.2_;", &all];
        let text = parts.map(escape).concat();
        assert!(text.starts_with("~~12~7e~~1.2_~3b~00"), "{text}");
        assert_eq!(unescape(text.as_bytes()), parts.concat());
    }
}
