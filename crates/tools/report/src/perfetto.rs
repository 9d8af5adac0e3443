//! Exports a run in the Trace Event Format, for Perfetto and `chrome://tracing`.
//!
//! Each node has one track for its role and one for its messages, with flow arrows from sender to
//! receiver. Operations and faults can overlap, so they are written as async events. Terms, commit
//! indexes and applied indexes are counters.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};
use squall_system::{MessageKind, Nanos, NodeId, RaftEvent, RaftTerm};
use squall_trace::{Event, EventKind, MessageId, text};

/// The process ID of all tracks. Viewers group tracks by process.
const CLUSTER: u64 = 1;

/// The track for events that belong to no node.
const GLOBAL_TRACK: u64 = 0;

/// Writes `events` as a JSON trace.
///
/// # Errors
///
/// Returns any I/O error from `out`.
pub fn write_perfetto(events: &[Event], out: &mut dyn Write) -> io::Result<()> {
    let mut timeline = Timeline { out, is_first: true, roles: BTreeMap::new() };
    write!(timeline.out, "{{\"displayTimeUnit\":\"ms\",\"traceEvents\":[")?;

    timeline.name("process_name", GLOBAL_TRACK, "cluster")?;
    let nodes: std::collections::BTreeSet<NodeId> =
        events.iter().filter_map(|event| event.kind.subject().node).collect();
    for node in nodes {
        timeline.name("thread_name", role_track(node), &format!("n{node}"))?;
        timeline.name("thread_name", message_track(node), &format!("n{node} messages"))?;
    }

    for event in events {
        timeline.event(event)?;
    }

    let end = events.last().map_or(0, |event| event.at);
    for node in timeline.roles.keys().copied().collect::<Vec<_>>() {
        timeline.end_role(node, end)?;
    }

    writeln!(timeline.out, "\n]}}")
}

fn role_track(node: NodeId) -> u64 {
    2 * node
}

fn message_track(node: NodeId) -> u64 {
    2 * node + 1
}

struct Timeline<'a> {
    out: &'a mut dyn Write,
    is_first: bool,
    /// For each node, the time at which it entered its current role, and the label to show for that
    /// role.
    roles: BTreeMap<NodeId, (Nanos, String)>,
}

impl Timeline<'_> {
    /// Writes one trace event. The timestamp is in microseconds, with three decimals.
    fn put(&mut self, at: Nanos, phase: &str, mut fields: Value) -> io::Result<()> {
        fields["ph"] = phase.into();
        fields["pid"] = CLUSTER.into();
        let text = fields.to_string();

        let comma = if self.is_first { "" } else { "," };
        self.is_first = false;
        let rest = text.strip_prefix('{').expect("`fields` is a JSON object");
        write!(self.out, "{comma}\n{{\"ts\":{}.{:03},{rest}", at / 1_000, at % 1_000)
    }

    fn name(&mut self, what: &str, track: u64, name: &str) -> io::Result<()> {
        self.put(0, "M", json!({ "name": what, "tid": track, "args": { "name": name } }))
    }

    fn event(&mut self, event: &Event) -> io::Result<()> {
        let at = event.at;
        match &event.kind {
            EventKind::Raft { node, raft_event: RaftEvent::Role { role, term, .. } } => {
                self.end_role(*node, at)?;
                self.roles.insert(
                    *node,
                    (at, format!("{} in term {term}", role.name(), term = RaftTerm(*term))),
                );
                self.count(*node, at, "term", RaftTerm(*term).number())
            }
            EventKind::Role { node, role, .. } => {
                self.end_role(*node, at)?;
                self.roles.insert(*node, (at, role.name().to_owned()));
                Ok(())
            }
            EventKind::Raft { node, raft_event: RaftEvent::Commit { index } } => {
                self.count(*node, at, "commit", *index)
            }
            EventKind::Raft { node, raft_event: RaftEvent::Apply { index, .. } } => {
                self.count(*node, at, "applied", *index)
            }
            EventKind::Crash { node, .. }
            | EventKind::Halt { node, .. }
            | EventKind::Panic { node, .. } => {
                self.end_role(*node, at)?;
                self.instant(at, role_track(*node), &event.kind)
            }
            EventKind::Send { message, .. } if !is_heartbeat(event) => {
                self.message(at, message.from, *message, "s", &event.kind)
            }
            EventKind::Receive { message, .. } if !is_heartbeat(event) => {
                self.message(at, message.to, *message, "f", &event.kind)
            }
            EventKind::Drop { message, .. } if !is_heartbeat(event) => {
                self.instant(at, message_track(message.from), &event.kind)
            }
            EventKind::Invoke { id, .. } => self.span("b", "operation", id.to_string(), event),
            EventKind::Return { id, .. } => self.span("e", "operation", id.to_string(), event),
            EventKind::FaultStart { fault, .. } => {
                self.span("b", "fault", fault.to_string(), event)
            }
            EventKind::FaultEnd { fault, .. } => self.span("e", "fault", fault.to_string(), event),
            EventKind::Violation { found } => {
                let happened_at = found.happened.map_or(at, |moment| moment.at);
                self.instant(happened_at, GLOBAL_TRACK, &event.kind)
            }
            _ => Ok(()),
        }
    }

    fn end_role(&mut self, node: NodeId, at: Nanos) -> io::Result<()> {
        let Some((since, name)) = self.roles.remove(&node) else { return Ok(()) };
        // Round up to a whole microsecond, because viewers don't draw empty slices.
        let lasts = (at - since).div_ceil(1_000).max(1);
        self.put(since, "X", json!({ "name": name, "tid": role_track(node), "dur": lasts }))
    }

    fn count(&mut self, node: NodeId, at: Nanos, what: &str, value: u64) -> io::Result<()> {
        self.put(at, "C", json!({ "name": format!("n{node} {what}"), "args": { what: value } }))
    }

    fn instant(&mut self, at: Nanos, track: u64, kind: &EventKind) -> io::Result<()> {
        let scope = if track == GLOBAL_TRACK { "g" } else { "t" };
        self.put(at, "i", json!({ "name": text::describe_event(kind), "tid": track, "s": scope }))
    }

    /// Writes a message send or receive event. It appears as a 1 µs slice, with a flow event that
    /// attaches the message's arrow to the slice.
    fn message(
        &mut self,
        at: Nanos,
        node: NodeId,
        message: MessageId,
        end: &str,
        kind: &EventKind,
    ) -> io::Result<()> {
        let track = message_track(node);
        self.put(at, "X", json!({ "name": text::describe_event(kind), "tid": track, "dur": 1 }))?;
        let arrow = json!({
            "name": "message", "cat": "message", "id": message.to_string(), "tid": track, "bp": "e",
        });
        self.put(at, end, arrow)
    }

    /// Writes one end of an operation or a fault, as an async event.
    fn span(&mut self, end: &str, category: &str, id: String, event: &Event) -> io::Result<()> {
        // Viewers pair the two ends of an async event by name, so the description goes into `args`.
        let args = json!({ "what": text::describe_event(&event.kind) });
        let fields =
            json!({ "name": id, "cat": category, "id": id, "tid": GLOBAL_TRACK, "args": args });
        self.put(event.at, end, fields)
    }
}

/// Returns `true` for heartbeats and their responses, which would clutter the timeline.
fn is_heartbeat(event: &Event) -> bool {
    let kind = event.kind.subject().message_kind;
    matches!(kind, Some(MessageKind::Heartbeat | MessageKind::HeartbeatResponse))
}

#[cfg(test)]
mod tests {

    use serde_json::Value;
    use squall_history::{OpId, Outcome};
    use squall_system::{MessageKind, MessageSummary, Op, Output, RaftEvent, ReadPath, Role};
    use squall_trace::{Event, EventKind, MessageId, NO_FAULT};

    use super::write_perfetto;

    /// Returns a run in which n1 replicates a client's write to n2 and then responds. One message is
    /// dropped.
    fn events() -> Vec<Event> {
        let id = OpId { client: 2, number: 1 };
        let message = |number| MessageId { from: 1, to: 2, number };
        let append = MessageKind::Append;
        let leads = |node| EventKind::Raft {
            node,
            raft_event: RaftEvent::Role { role: Role::Leader, term: 1, leader: 1 },
        };
        let outcome = Outcome::Ok { output: Output::Done, path: ReadPath::Log, index: 1 };
        let summary = MessageSummary::new(append).with_entries(1).with_bytes(60).with_term(1);
        let why = squall_trace::DropReason::Loss;
        let kinds = [
            (leads(1), None),
            (
                EventKind::Invoke {
                    id,
                    op: Box::new(Op::Put { key: "x;#".into(), value: "1\n".into() }),
                },
                None,
            ),
            (EventKind::Attempt { id, to: 1, attempt: 1 }, Some(1)),
            (EventKind::Request { node: 1, id }, Some(2)),
            (EventKind::Send { message: message(1), summary, contents: None }, Some(3)),
            (EventKind::Send { message: message(2), summary, contents: None }, Some(3)),
            (
                EventKind::Drop {
                    message: message(2),
                    kind: append,
                    name: None,
                    why,
                    fault: NO_FAULT,
                },
                Some(5),
            ),
            (EventKind::Receive { message: message(1), kind: append, name: None }, Some(4)),
            (EventKind::Return { id, outcome: Box::new(outcome), node: 1 }, Some(7)),
        ];
        let event = |(seq, (kind, cause)): (u64, (EventKind, Option<u64>))| Event {
            seq,
            at: seq * 1_000_500,
            cause: cause.unwrap_or(Event::NO_CAUSE),
            kind,
        };
        (0..).zip(kinds).map(event).collect()
    }

    #[test]
    fn perfetto_flows_are_paired_and_bound_to_slices() {
        let mut out = Vec::new();
        write_perfetto(&events(), &mut out).expect("writing to a Vec cannot fail");
        let document: Value = serde_json::from_slice(&out).expect("JSON");
        let entries = document["traceEvents"].as_array().expect("`traceEvents` is an array");
        let of =
            |phase: &str| entries.iter().filter(|entry| entry["ph"] == phase).collect::<Vec<_>>();
        let [begins, ends] = [of("s"), of("f")];
        assert_eq!((begins.len(), ends.len()), (2, 1), "{document}");
        assert_eq!(begins[0]["id"], ends[0]["id"]);
        for arrow in begins.iter().chain(&ends) {
            let holds =
                |slice: &&&Value| slice["tid"] == arrow["tid"] && slice["ts"] == arrow["ts"];
            assert!(of("X").iter().any(|slice| holds(&slice)), "{arrow}");
        }
        assert_eq!((of("b").len(), of("e").len()), (1, 1), "the operation has a start and an end");
        let role = of("X")
            .into_iter()
            .find(|slice| slice["name"] == "leader in term 1")
            .expect("the leader has a role slice");
        assert_eq!(role["dur"], 8_004);
    }
}
