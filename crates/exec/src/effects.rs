//! What a process answers: its effects, in order, and the state of the node.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use system::{
    Effect, Effects, FilePath, Halt, HaltReason, MessageKind, NodeSet, Note, Output, ReadPath,
    Refusal, Reply, Response, Role, Summary, Timer, View,
};

use crate::Message;

/// Reads `{"effects":[...],"view":{...}}`.
/// Fails with the place of what is wrong, and what was expected.
pub(crate) fn read(
    answer: &Value,
    view: &mut View,
    effects: &Effects<Message>,
) -> Result<(), String> {
    for (number, effect) in (1..).zip(answer["effects"].as_array().into_iter().flatten()) {
        let read = effect_of(effect);
        let read = read.map_err(|problem| format!("wrote effect {number} wrongly: {problem}"))?;
        if let Effect::Note(Note::Conf { voters, outgoing, learners, .. }) = read {
            *view = View { voters, outgoing, learners, ..*view };
        }
        effects.push(read);
    }
    if let Some(value) = answer.get("view") {
        let number = |key: &str, old: u64| value[key].as_u64().unwrap_or(old);
        let role = value["role"]
            .as_str()
            .map(|name| named("role", name, Role::named, &names(Role::ALL.map(Role::name))));
        *view = View {
            role: role.transpose()?.unwrap_or(view.role),
            term: number("term", view.term),
            vote: number("vote", view.vote),
            leader: number("leader", view.leader),
            commit: number("commit", view.commit),
            applied: number("applied", view.applied),
            last_index: number("last", view.last_index),
            digest: number("digest", view.digest),
            ..*view
        };
    }
    Ok(())
}

fn effect_of(value: &Value) -> Result<Effect<Message>, String> {
    let only = value
        .as_object()
        .filter(|fields| fields.len() == 1)
        .and_then(|fields| fields.iter().next());
    let Some((kind, of)) = only else {
        return Err(format!("expected one kind with its fields, found {value}"));
    };
    let fields = Fields { kind, of };
    let path = |key| Ok::<FilePath, String>(fields.text(key)?.into());
    let data = || {
        let text = fields.text("data")?;
        STANDARD.decode(text).map_err(|error| format!("`data` of `{kind}` is no base64: {error}"))
    };
    Ok(match kind.as_str() {
        "append" => Effect::Append { path: path("path")?, data: data()? },
        "write" => {
            Effect::Write { path: path("path")?, offset: fields.number("offset")?, data: data()? }
        }
        "truncate" => Effect::Truncate { path: path("path")?, len: fields.number("len")? },
        "sync" => Effect::Sync { path: path("path")? },
        "rename" => Effect::Rename { from: path("from")?, to: path("to")? },
        "remove" => Effect::Remove { path: path("path")? },
        "sync_dir" => Effect::SyncDir { dir: of["dir"].as_str().unwrap_or_default().into() },
        "submit" => {
            let submitted = of["effects"].as_array().into_iter().flatten().map(effect_of);
            let submitted = submitted.collect::<Result<Vec<_>, _>>()?;
            if let Some(other) = submitted.iter().find(|effect| !effect.is_disk()) {
                return Err(format!("`submit` takes effects on files, not `{}`", other.name()));
            }
            let effects = submitted.into_iter().map(Effect::into_file).collect();
            Effect::Submit { token: fields.number("token")?, effects }
        }
        "send" => {
            let message = Message { body: of["body"].clone(), summary: summary(of, &of["body"])? };
            Effect::Send { to: fields.number("to")?, message, report: of["token"].as_u64() }
        }
        "reply" => Effect::Reply { request: fields.number("id")?, reply: reply(&fields)? },
        "set_timer" => Effect::SetTimer {
            timer: timer(fields.text("name")?),
            after: fields.number("after")?,
            periodic: of["periodic"] == true,
        },
        "cancel_timer" => Effect::CancelTimer { timer: timer(fields.text("name")?) },
        "members" => Effect::Note(Note::Conf {
            index: fields.number("index")?,
            voters: fields.nodes("voters")?,
            outgoing: fields.nodes("outgoing")?,
            learners: fields.nodes("learners")?,
        }),
        "halt" => {
            let name = fields.text("reason")?;
            let reasons = names(HaltReason::ALL.map(HaltReason::name));
            let reason = named("reason", name, HaltReason::named, &reasons)?;
            let detail = of["detail"].as_str().unwrap_or_default().to_owned();
            Effect::Halt(Halt { reason, detail })
        }
        _ => return Err(format!("there is no effect `{kind}`")),
    })
}

/// The fields of an effect.
struct Fields<'a> {
    kind: &'a str,
    of: &'a Value,
}

impl<'a> Fields<'a> {
    fn text(&self, key: &str) -> Result<&'a str, String> {
        self.of[key].as_str().ok_or_else(|| format!("`{}` needs a text `{key}`", self.kind))
    }

    /// A list of ids; none if it is left out.
    fn nodes(&self, key: &str) -> Result<NodeSet, String> {
        let id = |id: &Value| id.as_u64().filter(|id| (1..=NodeSet::MAX).contains(id));
        let nodes = match &self.of[key] {
            Value::Null => Some(NodeSet::EMPTY),
            value => value.as_array().and_then(|ids| ids.iter().map(id).collect()),
        };
        nodes.ok_or_else(|| format!("`{key}` must be a list of ids from 1 to {}", NodeSet::MAX))
    }

    fn number(&self, key: &str) -> Result<u64, String> {
        self.of[key].as_u64().ok_or_else(|| format!("`{}` needs a number `{key}`", self.kind))
    }
}

/// What people see of a message; the body counts for its size unless the system reports its size.
pub(crate) fn summary(of: &Value, body: &Value) -> Result<Summary, String> {
    let kind = match of["kind"].as_str() {
        None => MessageKind::Other,
        Some(name) => {
            let kinds = names(MessageKind::ALL.map(MessageKind::name));
            named("kind", name, MessageKind::named, &kinds)?
        }
    };
    let number = |key: &str| of[key].as_u64().unwrap_or_default();
    let small = |key: &str| u32::try_from(number(key)).unwrap_or(u32::MAX);
    let bytes = match small("bytes") {
        0 => body.to_string().len() as u32,
        value => value,
    };
    Ok(Summary {
        kind,
        reject: of["reject"] == true,
        entries: small("entries"),
        bytes,
        term: number("term"),
        index: number("index"),
        log_term: number("log_term"),
        commit: number("commit"),
    })
}

/// As [`summary`] reads it.
pub(crate) fn summary_document(of: &Summary) -> Value {
    let Summary { kind, reject, entries, bytes, term, index, log_term, commit } = of;
    json!({
        "kind": kind.name(), "reject": reject, "entries": entries, "bytes": bytes, "term": term,
        "index": index, "log_term": log_term, "commit": commit,
    })
}

/// One of `value`, `done`, `swapped`, `changed`, `refused` and `unknown`.
fn reply(fields: &Fields<'_>) -> Result<Reply, String> {
    let of = fields.of;
    let index = of["index"].as_u64().unwrap_or_default();
    let output = if let Some(value) = of.get("value") {
        Output::Value(value.as_str().map(|text| text.to_owned().into()))
    } else if of["done"] == true {
        Output::Done
    } else if let Some(swapped) = of["swapped"].as_bool() {
        Output::Swapped(swapped)
    } else if of["changed"] == true {
        return Ok(Reply::Ok { response: Response::Changed, index, path: ReadPath::Log });
    } else if let Some(why) = of["refused"].as_str() {
        return Ok(Reply::Failed(match why {
            "not-leader" => Refusal::NotLeader { hint: of["leader"].as_u64().unwrap_or_default() },
            "dropped" => Refusal::Dropped,
            "overloaded" => Refusal::Overloaded,
            "stopping" => Refusal::Stopping,
            "unsupported" => Refusal::Unsupported,
            "invalid-change" => Refusal::InvalidChange,
            "change-pending" => Refusal::ChangePending,
            "too-large" => Refusal::TooLarge,
            _ => {
                let expected = "not-leader, dropped, overloaded, stopping, invalid-change, \
                                change-pending, unsupported or too-large";
                return Err(format!("`refused` is \"{why}\", expected {expected}"));
            }
        }));
    } else if of["unknown"] == true {
        return Ok(Reply::Unknown("the process says so"));
    } else {
        return Err("`reply` needs `value`, `done`, `swapped`, `changed`, `refused` or `unknown`"
            .to_owned());
    };
    let path = match of["path"].as_str() {
        None => ReadPath::Log,
        Some(name) => {
            named("path", name, ReadPath::named, &names(ReadPath::ALL.map(ReadPath::name)))?
        }
    };
    Ok(Reply::Ok { response: Response::Output(output), index, path })
}

fn names<const N: usize>(all: [&str; N]) -> String {
    all.join(", ")
}

fn named<T>(
    key: &str,
    name: &str,
    find: impl Fn(&str) -> Option<T>,
    all: &str,
) -> Result<T, String> {
    find(name).ok_or_else(|| format!("`{key}` is \"{name}\", expected one of {all}"))
}

/// The timer with this name. Names live as long as the program, and a process has few.
fn timer(name: &str) -> Timer {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = names.get(name) {
        return Timer(known);
    }
    let name: &'static str = Box::leak(name.to_owned().into_boxed_str());
    names.insert(name);
    Timer(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_lists_of_ids() {
        let members =
            |voters: Value| effect_of(&json!({ "members": { "index": 7, "voters": voters } }));
        let Ok(Effect::Note(note)) = members(json!([1, 2])) else { panic!("no note") };
        let (voters, none) = (NodeSet::first(2), NodeSet::EMPTY);
        assert_eq!(note, Note::Conf { index: 7, voters, outgoing: none, learners: none });
        for wrong in [json!([0]), json!([1000]), json!("n1")] {
            assert!(members(wrong).is_err_and(|why| why.contains("list of ids")));
        }
    }
}
