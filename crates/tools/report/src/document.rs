//! Builds the JSON document that is embedded in an HTML report.
//!
//! The document has four members: `about` (metadata, the violation and its explanation), `events`
//! (encoded as in a trace), `texts` (the text form of each event) and `states` (the changes in each
//! node's state). The script that reads it is always embedded in the same file, so the format needs
//! no schema or version.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use squall_history::linearizability::{
    Counterexample, DetailedVerdict, Linearization, SearchLimits, explain, linearizations,
};
use squall_history::{History, HistoryBuilder, OpId};
use squall_system::{EntryKind, MessageKind, Nanos, NodeId, NodeSet, Role};
use squall_trace::logs::{EventOrLog, interleave};
use squall_trace::{CheckId, Event, EventKind, Violation, format_hash, text, write_line};

use crate::elide::{MAX_REPORT_EVENTS, elide_events};
use crate::input::ReportInput;
use crate::state::{NodeState, StateTable};
use crate::steps::{describe_run, describe_steps, logged_version};
use crate::why::{explain_failure, is_stack_frame, shorten_log_line};

/// The work limit for the linearizability search that finds a counterexample to draw. The verdict
/// is already known, so if the search reaches this limit, the report only loses the drawing.
const SEARCH_STATES_MAX: u64 = 2_000_000;

/// The number of log entries whose terms are shown in the report, both on each side of the
/// violation's index and at the end of the log.
const LOG_WINDOW: u64 = 16;

/// Returns the JSON data to embed in the HTML report.
pub(crate) fn build_document(input: &ReportInput) -> String {
    let moment = failure_time(input);
    let last = input.events.partition_point(|event| event.at <= moment).saturating_sub(1);
    let mut elided = elide_events(&input.events, last, MAX_REPORT_EVENTS, &input.commands.inspect);

    // The page links to the event of each violation, however far that is from the first one.
    for happened in input.violations.iter().filter_map(|found| found.happened) {
        if let Ok(position) = input.events.binary_search_by_key(&happened.seq, |event| event.seq) {
            elided.keep[position] = true;
        }
    }

    let mut lines = String::new();
    let mut texts = String::new();
    let mut states = StateChanges {
        focus: input.violations.first().and_then(focus_index),
        ..StateChanges::default()
    };
    let mut count = 0;
    for (event, keep) in input.events.iter().zip(&elided.keep) {
        // Omitted events change the nodes' states too.
        states.observe(event);
        if !keep {
            continue;
        }

        states.record_changes(count);
        let comma = if count == 0 { "" } else { ",\n" };
        lines.push_str(comma);
        write_line(event, &mut lines);
        texts.push_str(comma);
        texts.push_str(&Value::from(event_text(event)).to_string());
        count += 1;
    }

    let mut about = report_metadata(input, moment);
    let failed = input.violations.first().filter(|_| input.history.is_none());
    let until_failure = input.events.get(..=last).unwrap_or_default();
    let why = explain_failure(&input.events, &input.focus).ok();
    let why = why.map(|explanation| explanation.with_logs(&input.logs));
    let steps = failed.map(|found| describe_steps(until_failure, found, why.as_ref()));
    about["steps"] = steps.map(|steps| describe_run(input) + &steps).into();
    about["why"] = why.map(|explanation| explanation.to_json()).into();
    about["logs"] = log_records(input, &elided.keep);
    about["server_log"] = server_log(&input.events, &elided.keep);
    about["complete"] = elided.keep.iter().take_while(|keep| **keep).count().into();
    about["elided"] = elided.banner.into();

    let states = states.finish();
    format!(
        "{{\"about\":{about},\"states\":{states},\n\"texts\":[{texts}],\n\"events\":[{lines}]}}"
    )
}

/// Returns the system's log records as JSON, skipping those that follow an omitted event. Each
/// record's `after` field is the position of the preceding event in the report. The lines that this
/// build doesn't know are among them, because the page shows both as plain text.
fn log_records(input: &ReportInput, kept: &[bool]) -> Value {
    let mut keep = kept.iter();
    let mut is_kept = true;
    let mut count = 0_usize;
    let records = interleave(&input.events, &input.logs).filter_map(|line| match line {
        EventOrLog::Event(_) => {
            is_kept = keep.next() == Some(&true);
            count += usize::from(is_kept);
            None
        }
        EventOrLog::Log(record) => is_kept.then(|| {
            let level = record.level.name().to_ascii_uppercase();
            json!({
                "k": "log",
                "after": count.saturating_sub(1),
                "seq": record.turn.events,
                "t": record.turn.at,
                "node": squall_trace::SourceName(record.turn.node).to_string(),
                "text": format!("{level} {}: {}", record.target, record.message),
            })
        }),
    });
    let mut records: Vec<Value> = records.chain(unknown_lines(input, kept)).collect();
    records.sort_by_key(|record| record["after"].as_u64());
    records.into()
}

/// Returns the first lines that this build doesn't know, in the form of [log records](log_records).
fn unknown_lines<'a>(input: &'a ReportInput, keep: &[bool]) -> impl Iterator<Item = Value> + 'a {
    let kept = input.events.iter().zip(keep).filter(|(_, keep)| **keep);
    let kept: Vec<u64> = kept.map(|(event, _)| event.seq).collect();

    input.unknown.iter().take(MAX_REPORT_EVENTS).map(move |line| {
        let end = line.events + u64::from(line.is_event);
        json!({
            "k": "log",
            "after": kept.partition_point(|seq| *seq < end).saturating_sub(1),
            "seq": line.events,
            "t": line.at,
            "node": line.node.map_or("--".to_owned(), |node| format!("n{node}")),
            "text": format!("unknown to this build: {}", line.text),
        })
    })
}

/// Returns the message of each line that a server has logged, by its sequence number. The frames of
/// stack traces are left out, because they would push the lines before a panic out of view.
fn server_log(events: &[Event], keep: &[bool]) -> Value {
    let mut messages = Map::new();
    for (event, _) in events.iter().zip(keep).filter(|(_, keep)| **keep) {
        let EventKind::Log { program, text, .. } = &event.kind else { continue };
        if text.trim().is_empty() || is_stack_frame(text) {
            continue;
        }

        let prefix = if program.is_empty() { String::new() } else { format!("{program}: ") };
        let message = prefix + &text::escape_controls(&shorten_log_line(text));
        messages.insert(event.seq.to_string(), message.into());
    }
    Value::Object(messages)
}

/// Returns the text form of an event without its timestamp.
fn event_text(event: &Event) -> String {
    format!("{:<3} {}", text::actor_name(&event.kind), text::describe_event(&event.kind))
}

/// Returns the metadata for the report's header and side panel.
fn report_metadata(input: &ReportInput, moment: Nanos) -> Value {
    let header = input.header.as_ref();
    let first = input.violations.first();
    let violation = first.map(|found| {
        json!({
            "kind": found.signature.detailed_kind(),
            "msg": found.message,
            "ops": found.ops.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "nodes": found.nodes.iter().map(|id| format!("n{id}")).collect::<Vec<_>>(),
            "core": found.core,
            "index": focus_index(found),
            "at": found.happened.map_or(moment, |happened| happened.at),
            "event": found.happened.map(|happened| happened.seq),
        })
    });

    let build = header.map(|header| &header.build);
    json!({
        "verdict": input.verdict,
        "signature": first.map_or("", |found| &found.signature),
        "sentence": first.map_or(&input.reason, |found| &found.message),
        "remarks": first.map_or(&[][..], |found| &found.remarks),
        "name": input.name,
        "seed": header.filter(|header| header.verify().is_ok()).map(|header| header.seed.to_string()),
        "system": build.map(|build| format!("{} {}", build.system, build.system_version)),
        "settings": header.map(|header| &header.settings),
        "injected_bug": header.and_then(|header| header.injected_bug.clone()),
        "hash": input.hash.map(|hash| format_hash(hash)[..12].to_owned()),
        "nodes": (1..=header.map_or(0, |header| header.nodes)).map(|id| format!("n{id}")).collect::<Vec<_>>(),
        "clients": clients(&input.events),
        "version": logged_version(&input.events),
        "timed": input.is_timed,
        "reproduce": input.commands.reproduce,
        "violation": violation,
        "account": input.account,
        "linearizability": linearizability(input),
        "history": input.history.as_ref().map(|history| json!({
            "model": history.model,
            "keyed": history.is_keyed,
            "faults": history.faults,
        })),
        // The names that an event filter can refer to.
        "filter": {
            "kinds": EventKind::all().map(|(kind, _)| kind).collect::<Vec<_>>(),
            "types": MessageKind::ALL.map(MessageKind::name).to_vec(),
            "roles": Role::ALL.map(Role::name),
            "entries": EntryKind::ALL.map(EntryKind::name),
        },
        "plan": header.map(|header| serde_json::to_string_pretty(&header.scenario).unwrap_or_default()),
    })
}

/// Returns the time at which the first violation became certain, or the end of the run if there is
/// no violation.
fn failure_time(input: &ReportInput) -> Nanos {
    let end = input.events.last().map_or(0, |event| event.at);
    let Some(found) = input.violations.first() else { return end };
    let index = |seq| input.events.binary_search_by_key(&seq, |event| event.seq).ok();
    let last = found.core.iter().max().and_then(|seq| index(*seq));
    last.map_or(found.at, |index| input.events[index].at.max(found.at))
}

/// Returns the names of the clients that invoked an operation, in numerical order.
fn clients(events: &[Event]) -> Vec<String> {
    let ids = events.iter().filter_map(|event| match &event.kind {
        EventKind::Invoke { id, .. } => Some(id.client),
        _ => None,
    });
    let ids: std::collections::BTreeSet<u64> = ids.collect();
    ids.into_iter().map(|id| squall_history::ClientName(id).to_string()).collect()
}

/// Returns the log index on which the report centers its table of logs.
fn focus_index(violation: &Violation) -> Option<u64> {
    // A linearizability violation lists the indexes of all its operations, and the last one failed.
    let indexes = &violation.indexes;
    match violation.check_id() {
        Some(CheckId::Linearizable) => indexes.last().copied(),
        Some(CheckId::Liveness) => indexes.first().copied(),
        // The event that triggers a check, such as an election, may have no index of its own.
        _ => indexes.first().copied().or_else(|| index_in_message(&violation.message)),
    }
}

/// Returns the first log index that a message names, as in `entry 10` or `index 10`.
fn index_in_message(message: &str) -> Option<u64> {
    let words = || message.split([' ', ',', ':', ';', ')']);
    let named = words().zip(words().skip(1)).filter(|(noun, _)| matches!(*noun, "entry" | "index"));
    named.filter_map(|(_, number)| number.parse().ok()).find(|index| *index > 0)
}

/// Returns the JSON data for drawing linearization points and, if there is one, the counterexample.
///
/// For a simulated run, the data only covers the key on which linearizability was violated. The
/// result is null if the violation is of another kind, or if the search exceeds its limit.
fn linearizability(input: &ReportInput) -> Value {
    if let Some(history) = &input.history {
        return orders_to_json(&history.linearizations, history.counterexample.as_deref());
    }

    let Some(violation) =
        input.violations.first().filter(|found| found.is_from(CheckId::Linearizable))
    else {
        return Value::Null;
    };

    let history = key_history(&input.events, &violation.ops);
    let limits = SearchLimits::new(SEARCH_STATES_MAX);
    let DetailedVerdict::No(proof) = explain(&history, limits, &mut |_, _| true) else {
        return Value::Null;
    };
    orders_to_json(&linearizations(&history, limits, &mut |_, _| true), Some(&proof))
}

fn orders_to_json(orders: &[Linearization], proof: Option<&Counterexample>) -> Value {
    let order = |found: &Linearization| {
        let states = found.states.iter().map(|state| state.as_deref().map(String::from_utf8_lossy));
        json!({
            "ops": found.order.iter().map(OpId::to_string).collect::<Vec<_>>(),
            "states": states.collect::<Vec<_>>(),
        })
    };
    json!({
        "orders": orders.iter().map(order).collect::<Vec<_>>(),
        "failure": proof.map(|proof| json!({
            "op": proof.failing_op.to_string(),
            "explained": proof.explained_response_count,
            "responses": proof.response_count,
        })),
    })
}

/// Returns the history of all operations on the key that the first operation in `ops` accesses.
fn key_history(events: &[Event], ops: &[OpId]) -> History {
    let mut builder = HistoryBuilder::new();
    for event in events {
        squall_trace::client_history::add_to_history(&mut builder, event);
    }

    let key =
        ops.first().and_then(|id| builder.find_operation(*id)).map(|found| found.op.key().clone());
    let mut history = builder.finish();
    history.operations.retain(|operation| Some(operation.op.key()) == key.as_ref());
    history
}

/// A node's state, as the JSON fields that the script reads.
type Fields = Map<String, Value>;

/// Records each node's state as a list of changes, so that the report's script doesn't have to
/// interpret events.
#[derive(Default)]
pub(crate) struct StateChanges {
    table: StateTable,
    /// The log index of the violation.
    focus: Option<u64>,
    /// The nodes whose state may have changed since it was last recorded.
    touched: NodeSet,
    last: BTreeMap<NodeId, (NodeState, Fields)>,
    changes: BTreeMap<NodeId, Vec<Value>>,
}

impl StateChanges {
    fn observe(&mut self, event: &Event) {
        if let Some(node) = self.table.observe(event) {
            self.touched.insert(node);
        }
    }

    /// Records the changes since the last call. `index` is the position of the latest event in the
    /// report, so the effects of omitted events appear with the next event that is included.
    fn record_changes(&mut self, index: usize) {
        let mut changed = std::mem::take(&mut self.touched);
        if changed.is_empty() {
            return;
        }

        // One node's event can remove another node, which may never have an event again.
        for (id, (state, _)) in &self.last {
            if state.removed != self.table.is_removed(*id) {
                changed.insert(*id);
            }
        }
        changed.iter().for_each(|id| self.record(id, index));
    }

    fn record(&mut self, node: NodeId, index: usize) {
        let Some(state) = self.table.node(node) else { return };
        let before = self.last.get(&node);
        if before.is_some_and(|(old, _)| *old == state) {
            return;
        }

        let Ok(Value::Object(mut now)) = serde_json::to_value(&state) else { return };
        now["terms"] = json!(visible_terms(&state, self.focus));

        let is_new =
            |(key, value): &(&String, &Value)| before.is_none_or(|(_, old)| old[*key] != **value);
        let change: Fields =
            now.iter().filter(is_new).map(|(key, value)| (key.clone(), value.clone())).collect();
        self.changes.entry(node).or_default().push(json!([index, change]));
        self.last.insert(node, (state, now));
    }

    /// Returns a list for each node, in which each item is an event index and the fields that
    /// changed at that event.
    pub(crate) fn finish(self) -> Value {
        let named = self.changes.into_iter().map(|(node, list)| (format!("n{node}"), list.into()));
        Value::Object(named.collect())
    }
}

/// Returns the parts of a node's log that are near its end or near the index `focus`. Consecutive
/// entries with the same term are grouped as `[first index, last index, term]`.
fn visible_terms(state: &NodeState, focus: Option<u64>) -> Vec<[u64; 3]> {
    let last = state.last.map_or(0, |(index, _)| index);
    let ends = state.terms.iter().skip(1).map(|(next, _)| next.saturating_sub(1)).chain([last]);
    let runs = state.terms.iter().zip(ends).map(|(&(first, term), end)| [first, end, term]);

    let is_near = |[first, end, _]: &[u64; 3], index: u64| {
        *first <= index.saturating_add(LOG_WINDOW) && index <= end.saturating_add(LOG_WINDOW)
    };
    runs.filter(|run| is_near(run, last) || focus.is_some_and(|index| is_near(run, index)))
        .collect()
}
