//! A store with an HTTP interface, described by a small file: how a process is started, how it is asked, and what
//! its answers mean.
//!
//! A status that the file does not name is open: the request may have happened, and may still.

use std::str::FromStr;

use serde::Deserialize;
use squall_system::{ConfChange, Op, OpKind};
use ureq::http::StatusCode;

/// The file of etcd's raftexample.
const RAFTEXAMPLE: &str = include_str!("templates/raftexample.toml");

/// How a store is started and asked.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Templates {
    /// Arguments of a process: `{id}`, `{port}` for clients, `{cluster}` with the URLs of all nodes from the
    /// first on, `{data}` for its directory, in which it also starts.
    command: Vec<String>,
    /// More arguments of one that joins a cluster.
    #[serde(default)]
    join: Vec<String>,
    /// Writes a key.
    put: Template,
    /// Reads a key. The body of the answer is the value.
    get: Template,
    /// Adds the member `{id}`, which others reach at `{address}`.
    add: Option<Template>,
    /// Removes the member `{id}`.
    remove: Option<Template>,
}

/// A request, and what the status of its answer means.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Template {
    method: String,
    path: String,
    #[serde(default)]
    body: String,
    /// It happened.
    done: Vec<u16>,
    /// There is no such key.
    #[serde(default)]
    absent: Vec<u16>,
    /// It did not happen and never will.
    #[serde(default)]
    refused: Vec<u16>,
}

/// What a status means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Done,
    Absent,
    Refused,
    Open,
}

impl Templates {
    /// Those of etcd's `contrib/raftexample`.
    ///
    /// # Panics
    ///
    /// Never: its file is part of the program.
    #[must_use]
    pub fn raftexample() -> Self {
        RAFTEXAMPLE.parse().expect("it is tested")
    }

    /// The arguments of a process.
    pub(crate) fn arguments(&self, values: &[(&str, &str)], joins: bool) -> Vec<String> {
        let more = if joins { &self.join[..] } else { &[] };
        self.command.iter().chain(more).map(|argument| filled(argument, values)).collect()
    }

    /// The request of an operation, if the store has it.
    pub(crate) fn operation(&self, op: &Op) -> Option<&Template> {
        match op.kind() {
            OpKind::Get => Some(&self.get),
            OpKind::Put => Some(&self.put),
            _ => None,
        }
    }

    /// The request of a change of one member.
    pub(crate) fn change(&self, change: &ConfChange) -> Option<&Template> {
        match change {
            ConfChange::AddVoter(_) => self.add.as_ref(),
            ConfChange::Remove(_) => self.remove.as_ref(),
            ConfChange::AddLearner(_) => None,
        }
    }
}

impl Template {
    pub(crate) fn method(&self) -> &str {
        &self.method
    }

    pub(crate) fn uri(&self, server: &str, values: &[(&str, &str)]) -> String {
        format!("{server}{}", filled(&self.path, values))
    }

    /// The body, in which a value may be any bytes.
    pub(crate) fn body(&self, name: &str, value: &[u8]) -> Vec<u8> {
        let parts: Vec<&[u8]> = self.body.split(name).map(str::as_bytes).collect();
        parts.join(value)
    }

    pub(crate) fn meaning(&self, status: StatusCode) -> Meaning {
        let has = |statuses: &[u16]| statuses.contains(&status.as_u16());
        match () {
            () if has(&self.done) => Meaning::Done,
            () if has(&self.absent) => Meaning::Absent,
            () if has(&self.refused) => Meaning::Refused,
            () => Meaning::Open,
        }
    }
}

impl FromStr for Templates {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        toml::from_str(text).map_err(|error| error.to_string())
    }
}

fn filled(template: &str, values: &[(&str, &str)]) -> String {
    values.iter().fold(template.to_owned(), |text, (name, value)| text.replace(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_names_each_request_and_what_its_answers_mean() {
        let templates = Templates::raftexample();
        let put = templates.operation(&Op::Put { key: "k".into(), value: "v".into() }).unwrap();
        assert_eq!(put.uri("http://x", &[("{key}", "k")]), "http://x/k");
        assert_eq!(put.body("{value}", b"\xff"), b"\xff");
        assert_eq!(put.meaning(StatusCode::NO_CONTENT), Meaning::Done);
        assert_eq!(put.meaning(StatusCode::BAD_GATEWAY), Meaning::Open);
        assert!(templates.operation(&Op::Delete { key: "k".into() }).is_none());
        let values = [("{id}", "4"), ("{cluster}", "a,b"), ("{port}", "7")];
        let arguments = templates.arguments(&values, true).join(" ");
        assert_eq!(arguments, "--id 4 --cluster a,b --port 7 --join");
    }

    #[test]
    fn a_mistake_in_a_file_is_named() {
        let text = RAFTEXAMPLE.replace("absent", "missing");
        let error = text.parse::<Templates>().unwrap_err();
        assert!(error.contains("unknown field `missing`") && error.contains("line"), "{error}");
    }
}
