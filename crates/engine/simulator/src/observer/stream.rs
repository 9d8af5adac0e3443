//! The Raft events that one program writes to the file in `$SQUALL_RAFT_EVENTS`.
//!
//! Each line is a `raft` effect of the subprocess protocol, which may use the server's
//! [own IDs](super::own_ids), or describes a problem. The events of a turn reach the simulator before
//! its packets and disk writes, so no peer sees the result of a step before the checks do.
//!
//! # Recovery
//!
//! A starting node reports `recovered`, and then an `append` for each entry on its disk. That can take
//! a server several turns, and meanwhile its log would look shorter than it is. For example, a
//! follower stores entry 9, acknowledges it and restarts. If the leader commits entry 9 when the
//! follower has only reported five entries, the commit seems to lack a quorum.
//!
//! The stream therefore holds a recovery's events back, and delivers them together. It does so at the
//! node's next event of another kind, or once the node sends data to a peer, which may acknowledge
//! the recovered entries.
//!
//! # Invalid lines
//!
//! The first invalid line halts the node. A line that is *malformed* is a mistake in the way that the
//! server reports its events, and so a setup error. A well-formed event that is *impossible*, such as
//! the commit of entry -1, shows the server's state, and is a violation as on every other route.
//!
//! A process that dies may leave a line unfinished. That is no mistake, so the line is never read, and
//! doesn't become the start of another process's line.

use std::collections::BTreeMap;
use std::rc::Rc;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use squall_system::RaftEventKind::{Append, Apply, Commit};
use squall_system::{EntryKind, Halt, NodeSet, RaftEvent, Role};
use squall_trace::raft_json::parse_raft_event;
use squall_trace::{AppliedExemption, EventKind, Exemption};

use super::InvalidLine::{self, Impossible, Malformed};
use super::own_ids::{Translation, text_of};
use super::{Host, SharedRecords, Source, states};

/// The length of the longest valid event without a state. A real one has at most a few hundred bytes.
const MAX_EVENT_BYTES: usize = 4096;

/// The length of the longest line with an assertion, whose message may include a whole stack dump.
const MAX_ASSERTION_BYTES: usize = 64 << 20;

/// The limit on the events that wait for delivery, which is below the simulator's on a node's effects.
const MAX_PENDING_EVENTS: usize = 1 << 19;

/// The events of one of a node's programs, on their way to the simulator.
pub struct EventStream {
    source: Source,
    host: Box<dyn Host>,
    shared: Rc<SharedRecords>,
    /// Whether any of the program's processes has reported `recovered`.
    has_recovered: bool,
    /// Whether the events use the servers' own IDs.
    has_own_id: bool,
    /// Whether a configuration has been passed on since the recovery.
    has_conf: bool,
    /// The [hint](Self::is_hint) that the node has reported since the recovery.
    hint: Option<RaftEvent>,
    /// The latest `conf` line, if some of its members have been unknown so far.
    partial_conf: Option<PartialConf>,
    /// The start of the line that each process is writing.
    unfinished_lines: BTreeMap<i32, Vec<u8>>,
    pending: Vec<RaftEvent>,
    /// The start of an unfinished recovery in `pending`.
    recovery_start: Option<usize>,
    /// The problem with the first invalid line.
    error: Option<InvalidLine>,
}

struct PartialConf {
    line: Value,
    /// The latest translation of the line.
    event: RaftEvent,
}

/// A line that is not an event.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum Remark {
    /// A bug in the server.
    Assertion { name: String, message: String },
    /// A mistake in the way that the server reports its events.
    Error { message: String },
    /// A line for the node's log, which a known failure can quote.
    Log { message: String },
}

impl EventStream {
    /// Creates the stream of a program that is about to start. All streams of a run need the same
    /// `shared` records.
    #[must_use]
    pub fn new(source: Source, host: Box<dyn Host>, shared: &Rc<SharedRecords>) -> Self {
        EventStream {
            source,
            host,
            shared: Rc::clone(shared),
            has_recovered: false,
            has_own_id: false,
            has_conf: false,
            hint: None,
            partial_conf: None,
            unfinished_lines: BTreeMap::new(),
            pending: Vec::new(),
            recovery_start: None,
            error: None,
        }
    }

    /// Accepts the bytes of one write by `process`, and returns the events that they complete.
    pub fn write(&mut self, process: i32, bytes: &[u8]) -> &[RaftEvent] {
        let known = self.pending.len();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.error.is_none() {
                self.error = self.extend_line(process, piece).err();
            }
        }
        &self.pending[known..]
    }

    fn extend_line(&mut self, process: i32, piece: &[u8]) -> Result<(), InvalidLine> {
        let mut line = self.unfinished_lines.remove(&process).unwrap_or_default();
        if line.ends_with(b"}")
            && piece.starts_with(b"{")
            && serde_json::from_slice::<IgnoredAny>(&line).is_ok()
        {
            let problem = "two events are on one line; end each with a newline";
            return Err(Malformed(problem.to_owned()));
        }

        line.extend_from_slice(piece);
        check_length(&line).map_err(Malformed)?;
        if self.pending.len() >= MAX_PENDING_EVENTS {
            return Err(Malformed(format!("there are over {MAX_PENDING_EVENTS} events at once")));
        }
        if !piece.ends_with(b"\n") {
            self.unfinished_lines.insert(process, line);
            return Ok(());
        }

        if has_state(&line) {
            line = self.replace_state(&line).map_err(Malformed)?;
        }
        self.read_line(line.trim_ascii())
    }

    /// Returns a `line` with a digest in place of its event's `state`, and reports the state itself.
    fn replace_state(&self, line: &[u8]) -> Result<Vec<u8>, String> {
        let mut line = states::parse(line)?;
        let event = line.get_mut("raft").and_then(Value::as_object_mut);
        if let Some((kind, Value::Object(fields))) = event.and_then(|event| event.iter_mut().next())
            && fields.contains_key("state")
        {
            if let Value::Object(tables) = &fields["state"] {
                self.host.record_tables(tables);
            }

            let mut states = self.shared.states.borrow_mut();
            if let Some(definition) = states.replace_with_digest(self.source.node, kind, fields)? {
                self.host.report(definition);
            }
        }
        Ok(line.to_string().into_bytes())
    }

    fn read_line(&mut self, text: &[u8]) -> Result<(), InvalidLine> {
        // Most events name no node, and need no second look.
        let plain = parse_raft_event(text);
        if let Ok(event) = plain
            && matches!(event.kind(), Append | Commit | Apply)
        {
            return self.accept(event);
        }

        let Ok(mut line) = serde_json::from_slice::<Value>(text) else {
            return plain.map(drop).map_err(Malformed);
        };
        if ["assertion", "error", "log"].iter().any(|kind| line.get(kind).is_some()) {
            match Remark::deserialize(line).map_err(|error| Malformed(error.to_string()))? {
                Remark::Assertion { name, message } => self.host.report_failure(&name, &message),
                Remark::Error { message } => {
                    return Err(Malformed(message.replace(char::is_control, " ")));
                }
                Remark::Log { message } => {
                    let node = self.source.node;
                    let text = message.replace(char::is_control, " ").into();
                    let log = EventKind::Log { node, program: "".into(), text, unusual: false };
                    self.host.report(log);
                }
            }
            return Ok(());
        }

        if let Some(Value::Object(fields)) = line.pointer_mut("/raft/recovered") {
            self.begin_recovery(fields)?;
        }
        if let Some(Value::Object(fields)) = line.pointer_mut("/raft/role")
            && fields.get("resumed") == Some(&Value::Bool(true))
        {
            fields.remove("resumed");
            self.declare_resumed_leader();
            return self.read_line(line.to_string().as_bytes());
        }
        if !self.has_own_id {
            return self.accept(plain.map_err(|problem| classify(&line, problem))?);
        }

        match self.translate(line.clone())? {
            Some((event, Translation::Partial)) => {
                self.update_partial_conf()?;
                self.partial_conf = Some(PartialConf { line, event });
                self.accept_partial_conf(event)
            }
            Some((event, _)) => self.accept(event),
            None => Ok(()),
        }
    }

    /// Tells the checks that the node's next role continues its leadership from before a restart.
    fn declare_resumed_leader(&self) {
        let node = self.source.node;
        let detail = format!("n{node} resumed its term as leader after a restart");
        let applied = AppliedExemption::new(Exemption::ResumedLeader, [node], detail);
        self.host.report(applied.into());
    }

    /// Reports that the server has created its Raft node again. The checks treat that as a restart, but
    /// it may hide a crash of the Raft loop, or be the start of a second group.
    fn declare_raft_restart(&self) {
        let node = self.source.node;
        let detail = if self.host.is_ready() {
            format!("n{node} restarted its Raft node while it was running")
        } else {
            format!("n{node} reopened its Raft node while it was starting, or has a second group")
        };
        self.host.report(AppliedExemption::new(Exemption::RaftRestart, [node], detail).into());
    }

    /// Handles the start of a recovery, and removes the node's own ID from the event's `fields`.
    fn begin_recovery(&mut self, fields: &mut Map<String, Value>) -> Result<(), InvalidLine> {
        if self.has_recovered {
            self.declare_raft_restart();
        }
        self.has_recovered = true;

        self.has_conf = false;
        self.hint = None;
        self.partial_conf = None;
        self.has_own_id = fields.contains_key("id");
        let Some(id) = fields.remove("id") else { return Ok(()) };

        let id = text_of(&id)?;
        self.state_own_id(&id);
        match fields.remove("sort_key") {
            Some(Value::String(key)) => {
                self.shared.own_ids.borrow_mut().state_sort_key(&id, &key);
            }
            Some(key) => return Err(Malformed(format!("the `sort_key` {key} is not a string"))),
            None => {}
        }
        Ok(())
    }

    fn state_own_id(&self, id: &str) {
        let node = self.source.node;
        let mut own_ids = self.shared.own_ids.borrow_mut();
        if own_ids.current(node).unwrap_or(&node.to_string()) != id {
            self.host.report(EventKind::OwnId { node, id: id.to_owned().into() });
        }

        // A new node may inherit the ID of one that has been removed or lost.
        if let Some(other) = own_ids.state(node, id)
            && self.host.is_running_member(other)
        {
            let message = format!("n{node} has the ID {id}, with which n{other} is still running");
            self.host.report_failure("unique-node-id", &message);
        }
    }

    /// Parses a line that uses the servers' own IDs. Returns `None` if the event is irrelevant.
    fn translate(&self, mut line: Value) -> Result<Option<(RaftEvent, Translation)>, InvalidLine> {
        let event = line.get_mut("raft").and_then(Value::as_object_mut);
        let translation = match event.and_then(|event| event.values_mut().next()) {
            Some(Value::Object(fields)) => {
                let mut own_ids = self.shared.own_ids.borrow_mut();
                own_ids.translate(fields, self.source.nodes)?
            }
            _ => Translation::Complete,
        };
        if translation == Translation::Irrelevant {
            return Ok(None);
        }

        let parsed = parse_raft_event(line.to_string().as_bytes());
        let event = parsed.map_err(|problem| classify(&line, problem))?;
        Ok(Some((event, translation)))
    }

    /// Passes on a configuration with unknown members, unless it can wait for them.
    fn accept_partial_conf(&mut self, conf: RaftEvent) -> Result<(), InvalidLine> {
        // The members of a new cluster name each other a moment before all have started. The node's
        // first configuration keeps its index if it waits for them, so it does until a check needs
        // it. A later one can't wait, because the checks would count the old voters.
        if !self.has_conf {
            self.recovery_start = None;
            return Ok(());
        }
        self.push_partial_conf(conf)
    }

    fn push_partial_conf(&mut self, mut conf: RaftEvent) -> Result<(), InvalidLine> {
        if self.is_hint(&conf) {
            return Ok(());
        }

        // Without its index, it isn't compared with the complete ones of other nodes.
        if let RaftEvent::Conf { index, .. } = &mut conf {
            *index = None;
        }
        self.push(conf)
    }

    /// Passes on the node's configuration again, if more of its members have become known.
    fn update_partial_conf(&mut self) -> Result<(), InvalidLine> {
        let Some(PartialConf { line, event: old }) = self.partial_conf.take() else {
            return Ok(());
        };

        match self.translate(line.clone())? {
            Some((event, Translation::Partial)) => {
                self.partial_conf = Some(PartialConf { line, event });
                if event == old { Ok(()) } else { self.accept_partial_conf(event) }
            }
            Some((event, _)) => self.push(event),
            None => Ok(()),
        }
    }

    /// Passes on a complete event, after the configuration in which it has occurred.
    fn accept(&mut self, event: RaftEvent) -> Result<(), InvalidLine> {
        self.update_partial_conf()?;
        match event {
            RaftEvent::Conf { .. } => self.partial_conf = None,
            // These events are checked against the members, and one of those may never start.
            RaftEvent::Role { role: Role::Leader, .. }
            | RaftEvent::Append { kind: EntryKind::Conf, .. }
            | RaftEvent::Commit { .. }
            | RaftEvent::Apply { .. } => {
                if !self.has_conf
                    && let Some(partial) = &self.partial_conf
                {
                    self.push_partial_conf(partial.event)?;
                }
            }
            _ => {}
        }
        self.push(event)
    }

    fn push(&mut self, event: RaftEvent) -> Result<(), InvalidLine> {
        if !self.source.kinds.contains(event.kind()) {
            return Ok(());
        }

        // A translated event only names nodes and placeholders.
        let highest_id = if self.has_own_id { NodeSet::MAX } else { self.source.nodes };
        crate::check_raft_event(&event, highest_id).map_err(Impossible)?;
        self.shared.states.borrow_mut().check_event(&event).map_err(Malformed)?;

        match event {
            RaftEvent::Recovered { .. } => self.recovery_start = Some(self.pending.len()),
            RaftEvent::Append { .. } | RaftEvent::TornTail { .. } => {}
            RaftEvent::Conf { .. } if self.is_hint(&event) => {
                self.hint = Some(event);
                return Ok(());
            }
            RaftEvent::Conf { index, .. } => {
                if index == Some(0) {
                    self.shared.founding_conf.set(Some(event));
                }
                self.recovery_start = None;
                self.has_conf = true;
            }
            // The checks take any other event for the end of a recovery, so `conf` has waited too.
            _ => {
                self.recovery_start = None;
                if let Some(voters) = self.source.supplied_voters
                    && !self.has_conf
                {
                    self.has_conf = true;
                    self.pending.push(RaftEvent::Conf {
                        index: Some(0),
                        voters,
                        outgoing: NodeSet::EMPTY,
                        learners: NodeSet::EMPTY,
                    });
                }

                // A node that was started with the founders' configuration keeps it until the log has
                // another, which may be never.
                if !self.has_conf
                    && self.hint.is_some()
                    && self.hint == self.shared.founding_conf.get()
                {
                    self.has_conf = true;
                    self.pending.extend(self.hint);
                }
            }
        }
        self.pending.push(event);
        self.shared.has_events.set(true);
        Ok(())
    }

    /// Returns whether `conf` is the list of peers with which a joining node was started. It may not
    /// be a configuration that the cluster has ever had.
    fn is_hint(&self, conf: &RaftEvent) -> bool {
        matches!(conf, RaftEvent::Conf { index: Some(0), .. }) && !self.host.is_founder()
    }

    /// Ends a turn, in which the node may have `sent_data` to a peer. Returns the events that are due,
    /// and the halt for the first invalid line if there was one. The events before that line still count.
    pub fn end_turn(&mut self, sent_data: bool) -> (Vec<RaftEvent>, Option<Halt>) {
        let halt = self.error.as_ref().map(Halt::from);

        // After an invalid line, no packet leaves the node, and its recovery may be incomplete.
        (self.take_due(sent_data && halt.is_none()), halt)
    }

    fn take_due(&mut self, sent_data: bool) -> Vec<RaftEvent> {
        // A member may have started since the node's last event. If the node is idle, it would keep
        // that member's placeholder, and seem to disagree with the others.
        if self.has_conf && self.error.is_none() {
            self.error = self.update_partial_conf().err();
        }

        match self.recovery_start {
            Some(start) if !sent_data => {
                self.recovery_start = Some(0);
                self.pending.drain(..start).collect()
            }
            _ => {
                self.recovery_start = None;
                std::mem::take(&mut self.pending)
            }
        }
    }
}

/// Returns the first key of a `line`, which says what kind of line it is.
fn first_key(line: &[u8]) -> Option<&[u8]> {
    line.split(|byte| *byte == b'"').nth(1)
}

/// Returns whether a `line`, which may be unfinished, is an event that mentions a `state`.
fn has_state(line: &[u8]) -> bool {
    const KEY: &[u8] = b"\"state\"";

    let start = &line[..line.len().min(MAX_EVENT_BYTES)];
    first_key(start) == Some(b"raft") && start.windows(KEY.len()).any(|text| text == KEY)
}

/// Checks the length of a `line`, which may be unfinished.
fn check_length(line: &[u8]) -> Result<(), String> {
    if line.len() <= MAX_EVENT_BYTES {
        return Ok(());
    }
    if has_state(line) {
        return states::check_length(line);
    }

    let is_assertion = first_key(line) == Some(b"assertion");
    let limit = if is_assertion { MAX_ASSERTION_BYTES } else { MAX_EVENT_BYTES };
    if line.len() > limit {
        return Err(format!("a line exceeds {limit} bytes; end each with a newline"));
    }
    Ok(())
}

/// Decides whether a `line` of JSON that has failed to parse as an event is malformed, or only has an
/// index, a term or a node ID that is out of range. A digest means nothing, so it can't be impossible.
fn classify(line: &Value, problem: String) -> InvalidLine {
    let event = line.get("raft").and_then(Value::as_object);
    let Some(Value::Object(fields)) = event.and_then(|event| event.values().next()) else {
        return Malformed(problem);
    };

    let is_out_of_range = fields.iter().any(|(name, value)| match value {
        Value::Number(number) => !number.is_u64() && !name.ends_with("digest"),
        Value::Array(members) => members
            .iter()
            .filter(|member| member.is_number())
            .any(|member| !member.as_u64().is_some_and(|id| (1..=NodeSet::MAX).contains(&id))),
        _ => false,
    });
    if is_out_of_range { Impossible(problem) } else { Malformed(problem) }
}
