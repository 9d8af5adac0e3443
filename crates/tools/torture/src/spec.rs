//! Spec files, which describe how to start and query a third-party HTTP key-value server.
//!
//! A status code that the file does not list means that the request's outcome is unknown.

use std::str::FromStr;

use serde::Deserialize;
use squall_system::{ConfChange, Op, OpKind};
use ureq::http::StatusCode;

/// The built-in spec for etcd's raftexample.
const RAFTEXAMPLE: &str = include_str!("spec/raftexample.toml");

/// The command line and HTTP requests of a key-value server, parsed from TOML.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerSpec {
    /// The server's arguments, with placeholders: `{id}`, `{port}` (the client port), `{cluster}`
    /// (the peer URLs in ID order, separated by commas) and `{data}` (the data directory, which is
    /// also the working directory).
    command: Vec<String>,
    /// Additional arguments for a node that joins an existing cluster.
    #[serde(default)]
    join: Vec<String>,
    /// The request that writes `{value}` to `{key}`.
    put: RequestTemplate,
    /// The request that reads `{key}`. The response body is the value.
    get: RequestTemplate,
    /// The request that adds member `{id}` with the peer URL `{address}`.
    add: Option<RequestTemplate>,
    /// The request that removes member `{id}`.
    remove: Option<RequestTemplate>,
}

/// An HTTP request with placeholders, and the meaning of each response status.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RequestTemplate {
    method: String,
    path: String,
    #[serde(default)]
    body: String,
    /// Statuses that mean success.
    done: Vec<u16>,
    /// Statuses that mean that the key does not exist.
    #[serde(default)]
    absent: Vec<u16>,
    /// Statuses that mean that the request had no effect and never will.
    #[serde(default)]
    refused: Vec<u16>,
}

/// The meaning of a response status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatusMeaning {
    Done,
    Absent,
    Refused,
    Unknown,
}

impl ServerSpec {
    /// Returns the built-in spec for etcd's `contrib/raftexample`.
    ///
    /// # Panics
    ///
    /// Panics only if the embedded spec is invalid, which a test rules out.
    #[must_use]
    pub fn raftexample() -> Self {
        RAFTEXAMPLE.parse().expect("the built-in spec is valid")
    }

    /// Returns the server's arguments with the placeholders replaced by `values`.
    pub(crate) fn arguments(&self, values: &[(&str, &str)], joins: bool) -> Vec<String> {
        let more = if joins { &self.join[..] } else { &[] };
        self.command.iter().chain(more).map(|argument| substitute(argument, values)).collect()
    }

    /// Returns the request template for `op`, if the server supports it.
    pub(crate) fn operation(&self, op: &Op) -> Option<&RequestTemplate> {
        match op.kind() {
            OpKind::Get => Some(&self.get),
            OpKind::Put => Some(&self.put),
            _ => None,
        }
    }

    /// Returns the request template for `change`, if the server supports it.
    pub(crate) fn change(&self, change: &ConfChange) -> Option<&RequestTemplate> {
        match change {
            ConfChange::AddVoter(_) => self.add.as_ref(),
            ConfChange::Remove(_) => self.remove.as_ref(),
            ConfChange::AddLearner(_) => None,
        }
    }
}

impl RequestTemplate {
    pub(crate) fn method(&self) -> &str {
        &self.method
    }

    pub(crate) fn uri(&self, server: &str, values: &[(&str, &str)]) -> String {
        format!("{server}{}", substitute(&self.path, values))
    }

    /// Returns the request body with the placeholder `name` replaced by `value`, which may be
    /// binary.
    pub(crate) fn body(&self, name: &str, value: &[u8]) -> Vec<u8> {
        let parts: Vec<&[u8]> = self.body.split(name).map(str::as_bytes).collect();
        parts.join(value)
    }

    pub(crate) fn meaning(&self, status: StatusCode) -> StatusMeaning {
        let has = |statuses: &[u16]| statuses.contains(&status.as_u16());
        match () {
            () if has(&self.done) => StatusMeaning::Done,
            () if has(&self.absent) => StatusMeaning::Absent,
            () if has(&self.refused) => StatusMeaning::Refused,
            () => StatusMeaning::Unknown,
        }
    }
}

impl FromStr for ServerSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        toml::from_str(text).map_err(|error| error.to_string())
    }
}

fn substitute(template: &str, values: &[(&str, &str)]) -> String {
    values.iter().fold(template.to_owned(), |text, (name, value)| text.replace(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spec_defines_requests_and_status_meanings() {
        let spec = ServerSpec::raftexample();
        let put = spec.operation(&Op::Put { key: "k".into(), value: "v".into() }).unwrap();
        assert_eq!(put.uri("http://x", &[("{key}", "k")]), "http://x/k");
        assert_eq!(put.body("{value}", b"\xff"), b"\xff");
        assert_eq!(put.meaning(StatusCode::NO_CONTENT), StatusMeaning::Done);
        assert_eq!(put.meaning(StatusCode::BAD_GATEWAY), StatusMeaning::Unknown);
        assert!(spec.operation(&Op::Delete { key: "k".into() }).is_none());
        let values = [("{id}", "4"), ("{cluster}", "a,b"), ("{port}", "7")];
        let arguments = spec.arguments(&values, true).join(" ");
        assert_eq!(arguments, "--id 4 --cluster a,b --port 7 --join");
    }

    #[test]
    fn unknown_spec_field_is_reported() {
        let text = RAFTEXAMPLE.replace("absent", "missing");
        let error = text.parse::<ServerSpec>().unwrap_err();
        assert!(error.contains("unknown field `missing`") && error.contains("line"), "{error}");
    }
}
