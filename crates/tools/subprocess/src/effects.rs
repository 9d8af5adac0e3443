//! Converts a process's response to effects and a status update.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};
use squall_system::{
    Effect, Effects, Halt, MessageKind, MessageSummary, NodeSet, NodeStatus, Output, RaftEvent,
    ReadPath, Refusal, Reply, Response, Timer,
};

use crate::SubprocessMessage;
use crate::response::{Ids, JsonEffect, ReplyArgs, SendArgs, TurnResponse};

/// Pushes the effects in a response and updates the node's status. Fails at the first invalid
/// effect.
pub(crate) fn apply_response(
    response: TurnResponse,
    view: &mut NodeStatus,
    effects: &Effects<SubprocessMessage>,
) -> Result<(), String> {
    for (number, json_effect) in (1..).zip(response.effects.unwrap_or_default()) {
        let effect = convert_effect(json_effect).map_err(|problem| {
            format!("returned an invalid effect at position {number}: {problem}")
        })?;
        if let Effect::RaftEvent(RaftEvent::Conf { voters, outgoing, learners, .. }) = effect {
            *view = NodeStatus { voters, outgoing, learners, ..*view };
        }
        effects.push(effect);
    }
    if let Some(update) = response.view {
        *view = NodeStatus {
            role: update.role.map(|role| role.0).or(view.role),
            term: update.term.or(view.term),
            vote: update.vote.or(view.vote),
            leader: update.leader.or(view.leader),
            commit: update.commit.or(view.commit),
            applied: update.applied.or(view.applied),
            last_index: update.last.or(view.last_index),
            digest: update.digest.or(view.digest),
            ..*view
        };
    }
    Ok(())
}

fn convert_effect(json_effect: JsonEffect) -> Result<Effect<SubprocessMessage>, String> {
    Ok(match json_effect {
        JsonEffect::Append { path, data } => Effect::Append { path: path.into(), data: data.0 },
        JsonEffect::Write { path, offset, data } => {
            Effect::Write { path: path.into(), offset, data: data.0 }
        }
        JsonEffect::Truncate { path, len } => Effect::Truncate { path: path.into(), len },
        JsonEffect::Sync { path } => Effect::Sync { path: path.into() },
        JsonEffect::Rename { from, to } => Effect::Rename { from: from.into(), to: to.into() },
        JsonEffect::Remove { path } => Effect::Remove { path: path.into() },
        JsonEffect::SyncDir(args) => {
            Effect::SyncDir { dir: args["dir"].as_str().unwrap_or_default().into() }
        }
        JsonEffect::Submit { token, effects } => {
            let submitted = effects.into_iter().flatten().map(convert_effect);
            let submitted = submitted.collect::<Result<Vec<_>, _>>()?;
            if let Some(other) = submitted.iter().find(|effect| !effect.is_disk_effect()) {
                return Err(format!("`submit` only accepts file effects, not `{}`", other.name()));
            }
            Effect::Submit {
                token,
                effects: submitted.into_iter().map(Effect::into_file_effect).collect(),
            }
        }
        JsonEffect::Send(sent) => {
            let to = sent.to.ok_or("`send` requires the recipient's ID in `to`")?;
            Effect::Send { to, report: sent.token, message: message(sent) }
        }
        JsonEffect::Reply(replied) => Effect::Reply { request: replied.id, reply: reply(replied)? },
        JsonEffect::SetTimer { name, after, periodic } => {
            Effect::SetTimer { timer: timer(&name), after, periodic: periodic == Some(true) }
        }
        JsonEffect::CancelTimer { name } => Effect::CancelTimer { timer: timer(&name) },
        JsonEffect::Members { index, voters, outgoing, learners } => {
            Effect::RaftEvent(RaftEvent::Conf {
                index,
                voters: nodes("voters", voters)?,
                outgoing: nodes("outgoing", outgoing)?,
                learners: nodes("learners", learners)?,
            })
        }
        JsonEffect::Halt { reason, detail } => {
            Effect::Halt(Halt { reason: reason.0, detail: detail.unwrap_or_default() })
        }
    })
}

fn nodes(key: &str, ids: Ids) -> Result<NodeSet, String> {
    let ids = ids.into_iter().flatten().map(|id| (1..=NodeSet::MAX).contains(&id).then_some(id));
    let nodes: Option<NodeSet> = ids.collect();
    nodes.ok_or_else(|| format!("`{key}` must be a list of node IDs from 1 to {}", NodeSet::MAX))
}

/// Builds a message from the arguments of a `send` effect. If the process didn't report the
/// message's size, the length of the JSON body is used.
pub(crate) fn message(sent: SendArgs) -> SubprocessMessage {
    let bytes = sent.bytes.filter(|bytes| *bytes > 0);
    let summary = MessageSummary {
        kind: sent.kind.map_or(MessageKind::Other, |kind| kind.0),
        name: None,
        reject: sent.reject,
        entries: sent.entries,
        bytes: bytes.unwrap_or_else(|| sent.body.to_string().len() as u32),
        term: sent.term,
        index: sent.index,
        log_term: sent.log_term,
        commit: sent.commit,
    };
    SubprocessMessage { body: sent.body, summary }
}

/// Serializes a summary with the field names of [`SendArgs`].
pub(crate) fn summary_to_json(args: &MessageSummary) -> Value {
    let MessageSummary { kind, reject, entries, bytes, term, index, log_term, commit, .. } = args;
    json!({
        "kind": kind.name(), "reject": reject, "entries": entries, "bytes": bytes, "term": term,
        "index": index, "log_term": log_term, "commit": commit,
    })
}

/// Converts the arguments of a `reply` effect to a [`Reply`]. The kind of reply depends on which of
/// the fields `value`, `done`, `swapped`, `changed`, `refused` and `unknown` is set.
fn reply(args: ReplyArgs) -> Result<Reply, String> {
    let index = args.index.unwrap_or_default();
    let output = if let Some(value) = args.value {
        Output::Value(value.map(Into::into))
    } else if args.done == Some(true) {
        Output::Done
    } else if let Some(swapped) = args.swapped {
        Output::Swapped(swapped)
    } else if args.changed == Some(true) {
        return Ok(Reply::Ok { response: Response::Changed, index, path: ReadPath::Log });
    } else if let Some(why) = args.refused.as_deref() {
        return Ok(Reply::Failed(match why {
            "not-leader" => Refusal::NotLeader { hint: args.leader.unwrap_or_default() },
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
    } else if args.unknown == Some(true) {
        return Ok(Reply::Unknown("reported as unknown by the process"));
    } else {
        return Err("`reply` needs `value`, `done`, `swapped`, `changed`, `refused` or `unknown`"
            .to_owned());
    };
    let path = args.path.map_or(ReadPath::Log, |path| path.0);
    Ok(Reply::Ok { response: Response::Output(output), index, path })
}

/// Interns a timer name. Each distinct name is leaked once, which is fine because systems have few
/// timers.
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
    fn members_effect_validates_node_ids() {
        let members = |voters: Value| {
            let json_effect =
                serde_json::from_value(json!({ "members": { "index": 7, "voters": voters } }));
            convert_effect(json_effect.expect("the effect is well-formed"))
        };
        let Ok(Effect::RaftEvent(note)) = members(json!([1, 2])) else {
            panic!("expected a Raft event")
        };
        let (voters, none) = (NodeSet::first_n(2), NodeSet::EMPTY);
        assert_eq!(note, RaftEvent::Conf { index: 7, voters, outgoing: none, learners: none });
        for invalid in [json!([0]), json!([1000])] {
            assert!(members(invalid).is_err_and(|why| why.contains("list of node IDs")));
        }
    }
}
