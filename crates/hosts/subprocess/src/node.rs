//! The [`System`] whose nodes are child processes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;
use squall_system::options::OptionValue;
use squall_system::panics::Panic;
use squall_system::{
    BootContext, ConfigOverrides, Contract, DiskError, DiskFailure, Effect, Effects,
    EntryFingerprint, Halt, HaltReason, Input, MessageSummary, Nanos, NodeId, NodeSet,
    NodeSettings, NodeStatus, RaftEvent, RaftEventKind, RaftEventKinds, StartMode, System, Timer,
};
use squall_trace::Word;
use squall_trace::raft_json::JsonNodeSet;

use crate::SystemDescription;
use crate::child::{ChildProcess, ExchangeError};
use crate::description::LinkGuarantee;
use crate::request::{BootRequest, HostRequest, JsonInput};
use crate::response::{JsonEffect, SendArgs, TurnResponse};
use crate::wire::{self, Base64};

/// The limits on the number and length of a process's timer names. They are needed because the
/// names are never freed.
const MAX_TIMER_NAMES: usize = 1 << 16;
const MAX_TIMER_NAME_BYTES: usize = 256;

/// The limit on the total size of the messages from one node that are still undelivered.
const MAX_UNDELIVERED_BYTES: usize = 1 << 30;

/// A program, and the settings that its nodes start with.
#[derive(Clone, Debug)]
pub struct SubprocessConfig {
    /// The program's response to `describe`.
    pub description: Arc<SystemDescription>,
    /// The scenario's node settings.
    pub settings: NodeSettings,
    /// The ID of the declared bug to inject.
    pub bug: Option<&'static str>,
}

/// A message between processes. Its body is opaque JSON.
#[derive(Clone, Debug)]
pub struct SubprocessMessage {
    body: Value,
    summary: MessageSummary,
    /// The message's position on its link: the sender's incarnation, and the number of earlier
    /// messages it sent to this peer.
    position: (u64, u64),
    /// Shared with any duplicates of this message.
    _reservation: Arc<Reservation>,
}

/// A guard that counts a message toward [`MAX_UNDELIVERED_BYTES`] while the message exists.
#[derive(Debug)]
struct Reservation {
    total: Arc<AtomicUsize>,
    bytes: usize,
}

impl Reservation {
    fn new(total: &Arc<AtomicUsize>, bytes: usize) -> Result<Arc<Self>, String> {
        let reservation = Reservation { total: Arc::clone(total), bytes };
        if total.fetch_add(bytes, Ordering::Relaxed) + bytes > MAX_UNDELIVERED_BYTES {
            let gibibytes = MAX_UNDELIVERED_BYTES >> 30;
            return Err(format!(
                "the process has more than {gibibytes} GiB of undelivered messages"
            ));
        }
        Ok(Arc::new(reservation))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A node that runs as a child process.
pub struct SubprocessNode {
    #[cfg(target_os = "linux")]
    _pin: Option<std::rc::Rc<squall_watchdog::Pin>>,
    child: ChildProcess,
    incarnation: u64,
    turn: u64,
    /// The net amount by which the node's clock has jumped since the last batch of inputs, in
    /// nanoseconds.
    clock_jump: Option<i64>,
    /// The inputs for the next turn, which `flush` sends as one batch.
    inputs: Vec<JsonInput>,
    state: ReportedState,
    timer_names: BTreeSet<&'static str>,
    storage_methods: &'static [&'static str],
    /// The path of each `read` that has not completed, by its token.
    reads: BTreeMap<u64, String>,
    /// The number of messages sent to each peer.
    sent: BTreeMap<NodeId, u64>,
    undelivered_bytes: Arc<AtomicUsize>,
    /// The expected position (incarnation and message number) of the next message from each peer.
    /// `None` unless the system's links are connections.
    expected: Option<BTreeMap<NodeId, (u64, u64)>>,
}

impl System for SubprocessNode {
    type Config = SubprocessConfig;
    type Message = SubprocessMessage;

    fn contract(config: &SubprocessConfig) -> Contract {
        config.description.contract
    }

    fn apply_overrides(config: &SubprocessConfig, overrides: &ConfigOverrides) -> SubprocessConfig {
        let mut config = config.clone();
        overrides.apply(&mut config.settings.portable);
        for option in config.description.contract.settings.options {
            if let Some(value) = overrides.get(option.key) {
                config.settings.options.set(option.key, value);
            }
        }
        config
    }

    fn boot(
        config: &SubprocessConfig,
        boot: BootContext,
        effects: &Effects<SubprocessMessage>,
    ) -> Result<Self, Halt> {
        let description = &*config.description;
        let request = boot_request(config, boot, read_files(description, effects)?);
        let members = [request.voters.0, request.learners.0];
        let mut node = SubprocessNode {
            // This comes first, so that the process inherits the processor.
            #[cfg(target_os = "linux")]
            _pin: squall_watchdog::Pin::acquire(),
            child: ChildProcess::start(&description.program, Some(&request.seed))
                .map_err(halt_or_unwind)?,
            incarnation: request.incarnation,
            turn: 0,
            clock_jump: None,
            inputs: Vec::new(),
            state: ReportedState::new(description.contract.raft_events, members),
            timer_names: BTreeSet::new(),
            storage_methods: description.contract.storage_methods,
            reads: BTreeMap::new(),
            sent: BTreeMap::new(),
            undelivered_bytes: Arc::default(),
            expected: (description.links == LinkGuarantee::Connections).then(BTreeMap::new),
        };

        node.take_turn(&HostRequest::Boot(Box::new(request)), effects)?;

        // A process refuses to start by halting before it does anything else.
        match effects.pop_if(|effect| matches!(effect, Effect::Halt(_))) {
            Some(Effect::Halt(halt)) => Err(halt),
            _ => Ok(node),
        }
    }

    fn handle(
        &mut self,
        _: Nanos,
        mut input: Input<Self::Message>,
        effects: &Effects<Self::Message>,
    ) {
        // A read is decided only now, so that a fault that its storage call has triggered applies. The
        // range is empty, because damaged sectors don't affect the copy that the process has.
        if let Input::Completed { token, failure } = &mut input
            && let Some(path) = self.reads.remove(token)
        {
            let error = effects.disk().check_read(&path, 0..0).err();
            let path = path.into();
            *failure = error.map(|error| DiskFailure { effect: "read", path, error, dropped: 0 });
        }

        // A gap in a peer's messages, or a new incarnation of the peer, means that its connection
        // was reset.
        if let (Some(expected), Input::Message { from, message }) = (&mut self.expected, &input) {
            let (incarnation, number) = message.position;
            let previous = expected.insert(*from, (incarnation, number + 1));
            if previous.unwrap_or((incarnation, 0)) != message.position {
                self.inputs.push(JsonInput::Reset { peer: *from });
            }
        }

        self.inputs.push(input.map_message(|message| message.body).into());
    }

    fn flush(&mut self, now: Nanos, effects: &Effects<SubprocessMessage>) {
        self.turn += 1;
        let inputs = &std::mem::take(&mut self.inputs);
        let clock_jump = self.clock_jump.take();
        let request = HostRequest::Turn { turn: self.turn, now, clock_jump, inputs };

        if let Err(halt) = self.take_turn(&request, effects) {
            effects.clear();
            effects.halt(halt);
        }
    }

    fn clock_jumped(&mut self, by: i64) {
        self.clock_jump = Some(self.clock_jump.unwrap_or(0).saturating_add(by));
    }

    fn status(&self) -> NodeStatus {
        self.state.status
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        let offset = index.checked_sub(self.state.first_index)?;
        self.state.entries.get(usize::try_from(offset).ok()?).copied()
    }

    fn summary(message: &SubprocessMessage) -> MessageSummary {
        message.summary
    }

    fn describe(message: &SubprocessMessage, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A string is usually an encoded message, which nobody can read.
        if message.body.is_string() { Ok(()) } else { write!(f, "{}", message.body) }
    }
}

impl SubprocessNode {
    /// Sends one request line to the process, and queues the effects from its response. The
    /// simulator validates them as it does for any other system.
    fn take_turn(
        &mut self,
        request: &HostRequest<'_>,
        effects: &Effects<SubprocessMessage>,
    ) -> Result<(), Halt> {
        let line = self.child.exchange(request).map_err(halt_or_unwind)?;
        let response: TurnResponse = wire::parse(line).map_err(protocol_error)?;
        match response.turn {
            None => self.child.check_for_surplus_output().map_err(halt_or_unwind)?,
            Some(turn) if turn == self.turn => {}
            Some(turn) => {
                return Err(protocol_error(format!(
                    "the process responded to turn {turn} during turn {}; it must write \
                         exactly one response line per request line",
                    self.turn
                )));
            }
        }

        for effect in response.effects.unwrap_or_default() {
            effects.push(self.convert(effect).map_err(protocol_error)?);
        }
        if let Some(update) = response.status {
            self.state.status = update.apply_to(self.state.status);
        }
        Ok(())
    }

    fn convert(&mut self, effect: JsonEffect) -> Result<Effect<SubprocessMessage>, String> {
        Ok(match effect {
            JsonEffect::Append { path, data } => Effect::Append { path: path.into(), data: data.0 },
            JsonEffect::Write { path, offset, data } => {
                Effect::Write { path: path.into(), offset, data: data.0 }
            }
            JsonEffect::Truncate { path, len } => Effect::Truncate { path: path.into(), len },
            JsonEffect::Sync { path } => Effect::Sync { path: path.into() },
            JsonEffect::Rename { from, to } => Effect::Rename { from: from.into(), to: to.into() },
            JsonEffect::Remove { path } => Effect::Remove { path: path.into() },
            JsonEffect::SyncDir { dir } => Effect::SyncDir { dir: dir.unwrap_or_default().into() },
            JsonEffect::Submit { token, effects } => {
                let effects =
                    effects.into_iter().flatten().map(|effect| match self.convert(effect)? {
                        effect if effect.is_disk_effect() => Ok(effect.into_file_effect()),
                        other => Err(format!(
                            "`submit` only accepts file effects, not `{}`",
                            other.name()
                        )),
                    });
                Effect::Submit { token, effects: effects.collect::<Result<_, String>>()? }
            }
            JsonEffect::Read { token, path } => {
                self.reads.insert(token, path);
                Effect::Submit { token, effects: Vec::new() }
            }
            JsonEffect::StorageCall { method, stage } => {
                let Some(method) = self.storage_methods.iter().find(|name| **name == method) else {
                    return Err(format!("{method:?} is not among the declared `storage_methods`"));
                };
                Effect::StorageCall { method, stage: stage.0 }
            }
            JsonEffect::Send(send) => self.convert_send(send)?,
            JsonEffect::Reply(reply) => Effect::Reply {
                request: reply.id,
                reply: reply.into_reply().ok_or(
                    "`reply` needs exactly one of `value`, `done`, `swapped`, `changed`, \
                     `session`, `refused` and `unknown`",
                )?,
            },
            JsonEffect::SetTimer { name, after, periodic } => {
                let periodic = periodic == Some(true);
                Effect::SetTimer { timer: self.timer(&name)?, after, periodic }
            }
            JsonEffect::CancelTimer { name } => Effect::CancelTimer { timer: self.timer(&name)? },
            JsonEffect::Raft(event) => {
                let event = event.into();
                self.state.observe(event);
                Effect::RaftEvent(event)
            }
            JsonEffect::Halt { reason, detail } => {
                Effect::Halt(Halt { reason: reason.0, detail: detail.unwrap_or_default() })
            }
        })
    }

    /// Numbers a message within its link, and counts it toward the limit on undelivered messages.
    fn convert_send(&mut self, send: SendArgs) -> Result<Effect<SubprocessMessage>, String> {
        let sent = self.sent.entry(send.to).or_default();
        let position = (self.incarnation, *sent);
        *sent += 1;

        let summary = send.summary();
        let bytes = match send.body.as_str() {
            Some(text) => text.len(),
            None => send.body.to_string().len(),
        };
        let message = SubprocessMessage {
            body: send.body,
            summary,
            position,
            _reservation: Reservation::new(&self.undelivered_bytes, bytes)?,
        };
        Ok(Effect::Send { to: send.to, message, report: send.token })
    }

    /// Interns a timer name. Each distinct name is leaked once.
    fn timer(&mut self, name: &str) -> Result<Timer, String> {
        static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());

        if let Some(known) = self.timer_names.get(name) {
            return Ok(Timer(known));
        }
        if name.len() > MAX_TIMER_NAME_BYTES || self.timer_names.len() >= MAX_TIMER_NAMES {
            return Err(format!(
                "a process may use at most {MAX_TIMER_NAMES} timer names of up to \
                 {MAX_TIMER_NAME_BYTES} bytes"
            ));
        }

        let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
        let name = names.get(name).copied().unwrap_or_else(|| name.to_owned().leak());
        names.insert(name);
        self.timer_names.insert(name);
        Ok(Timer(name))
    }
}

fn protocol_error(detail: String) -> Halt {
    Halt { reason: HaltReason::ProtocolError, detail }
}

/// Panics if the process crashed, so that the simulator treats it like a panic in an in-process
/// node. Converts any other failure into a halt.
fn halt_or_unwind(failure: ExchangeError) -> Halt {
    match failure {
        ExchangeError::Crashed(crash) => {
            Panic { place: crash.place, message: crash.message, backtrace: None }.resume()
        }
        ExchangeError::Unobserved(_) | ExchangeError::Killed(_) => {
            Halt { reason: HaltReason::Unsupported, detail: failure.to_string() }
        }
        ExchangeError::Timeout(_) => Halt { reason: HaltReason::Hung, detail: failure.to_string() },
        failure => protocol_error(failure.to_string()),
    }
}

/// Reads the node's top-level files and the files in the subdirectories that the program declared.
fn read_files(
    description: &SystemDescription,
    effects: &Effects<SubprocessMessage>,
) -> Result<BTreeMap<String, Base64>, Halt> {
    let halt = |path: &str, error: DiskError| Halt {
        reason: HaltReason::DiskFailed,
        detail: format!("cannot read {path:?}: {}", error.name()),
    };

    let mut files = BTreeMap::new();
    for dir in description.directories.iter().map(String::as_str).chain([""]) {
        for path in effects.list(dir).map_err(|error| halt(dir, error))? {
            let content = effects.read(&path).map_err(|error| halt(&path, error))?;
            files.insert(path.to_string(), Base64(content.unwrap_or_default()));
        }
    }
    Ok(files)
}

fn boot_request(
    config: &SubprocessConfig,
    mut boot: BootContext,
    files: BTreeMap<String, Base64>,
) -> BootRequest {
    let (voters, learners) = match boot.start {
        StartMode::Bootstrap { voters, learners } => (voters, learners),
        StartMode::Join => (NodeSet::EMPTY, NodeSet::EMPTY),
    };

    let options = config.description.contract.settings.options.iter().map(|option| {
        let value = config.settings.options.get(option.key);
        let value = value.filter(|value| option.kind.is_valid_value(*value));
        let value = match value.unwrap_or(option.default) {
            OptionValue::Flag(flag) => flag.into(),
            OptionValue::Int(number) | OptionValue::Duration(number) => number.into(),
            OptionValue::Limit(_) | OptionValue::Delay(_) => unreachable!("not an option's type"),
        };
        (option.key, value)
    });

    let portable = config.settings.portable;
    BootRequest {
        id: boot.id,
        incarnation: boot.incarnation,
        now: boot.now,
        voters: JsonNodeSet(voters),
        learners: JsonNodeSet(learners),
        join: boot.start == StartMode::Join,
        has_prior_state: boot.has_prior_state,
        seed: boot.random.next_u64().to_string(),
        files,
        tick: portable.tick,
        election_ticks: portable.election_ticks,
        heartbeat_ticks: portable.heartbeat_ticks,
        pre_vote: portable.pre_vote,
        check_quorum: portable.check_quorum,
        snapshot_every: portable.snapshot_every,
        catch_up_entries: portable.catch_up_entries,
        read_mode: Word(config.settings.read_mode),
        options: options.collect(),
        bug: config.bug,
    }
}

/// A node's status and log, reconstructed from its Raft events. This way, the process doesn't have
/// to report its state separately, and Squall doesn't have to query it.
struct ReportedState {
    status: NodeStatus,
    /// Whether the system declares every kind of event that changes a log index.
    tracks_log: bool,
    first_index: u64,
    entries: VecDeque<EntryFingerprint>,
}

impl ReportedState {
    fn new(declared: RaftEventKinds, [voters, learners]: [NodeSet; 2]) -> Self {
        use RaftEventKind::{
            Append, Apply, Commit, Compact, Recovered, SnapshotInstalled, Truncate,
        };
        let needed = [Recovered, Append, Truncate, Commit, Apply, SnapshotInstalled, Compact];
        ReportedState {
            status: NodeStatus { voters, learners, ..NodeStatus::default() },
            tracks_log: declared.contains_all(RaftEventKinds::of(&needed)),
            first_index: 1,
            entries: VecDeque::new(),
        }
    }

    fn observe(&mut self, event: RaftEvent) {
        let status = &mut self.status;
        match event {
            RaftEvent::Role { role, term, leader } => {
                status.role = Some(role);
                status.term = Some(term);
                // A system that never names a leader may simply not report it.
                if leader != 0 || status.leader.is_some() {
                    status.leader = Some(leader);
                }
            }
            RaftEvent::Conf { voters, outgoing, learners, .. } => {
                *status = NodeStatus { voters, outgoing, learners, ..*status };
            }
            _ if self.tracks_log => self.observe_log(event),
            _ => {}
        }
    }

    /// Applies a Raft event to the reconstructed log and its indexes. The event has not been
    /// validated yet, so it may be inconsistent.
    fn observe_log(&mut self, event: RaftEvent) {
        let ReportedState { status, first_index: first, entries, .. } = self;
        let old_first = *first;
        let len = entries.len();
        let offset = |index: u64| index.saturating_sub(old_first).min(len as u64) as usize;

        match event {
            RaftEvent::Recovered {
                commit, first_index, snapshot_index, snapshot_digest, ..
            } => {
                entries.clear();
                *first = first_index.max(1);
                status.commit = Some(commit);
                status.applied = Some(snapshot_index);
                status.digest = snapshot_digest;
            }
            RaftEvent::Append { index, term, digest, .. } if index >= old_first => {
                // After a gap, only the entries from here on are known.
                if index - old_first <= len as u64 {
                    entries.truncate(offset(index));
                } else {
                    entries.clear();
                    *first = index;
                }
                entries.push_back(EntryFingerprint { term, digest });
            }
            RaftEvent::Truncate { from } => entries.truncate(offset(from)),
            RaftEvent::Compact { first_index } => {
                entries.drain(..offset(first_index));
                *first = first_index.max(old_first);
            }
            RaftEvent::Commit { index } => status.commit = Some(index),
            RaftEvent::Apply { index, digest, .. } => {
                status.applied = Some(index);
                status.digest = digest;
            }
            RaftEvent::SnapshotInstalled { index, digest, .. } => {
                entries.clear();
                *first = index.saturating_add(1);
                status.commit = status.commit.max(Some(index));
                status.applied = Some(index);
                status.digest = digest;
            }
            _ => return,
        }

        status.first_index = Some(*first);
        status.last_index = Some((*first - 1).saturating_add(entries.len() as u64));
    }
}

#[cfg(test)]
mod tests {
    use squall_system::EntryKind;

    use super::*;

    #[test]
    fn only_undelivered_messages_count_toward_the_limit() {
        let total = Arc::default();
        let half = MAX_UNDELIVERED_BYTES / 2;
        let [first, _second] = [(); 2].map(|()| Reservation::new(&total, half).unwrap());
        assert!(Reservation::new(&total, 1).unwrap_err().contains("undelivered"));
        drop(first);
        assert!(Reservation::new(&total, half).is_ok());
    }

    #[test]
    fn log_indexes_follow_events_only_if_all_are_declared() {
        let append =
            |index, term| RaftEvent::Append { index, term, kind: EntryKind::Empty, digest: 0 };
        let indexes = |declared| {
            let mut state = ReportedState::new(declared, [NodeSet::EMPTY; 2]);
            (1..=5).for_each(|index| state.observe(append(index, 1)));
            state.observe(RaftEvent::Truncate { from: 4 });
            state.observe(append(4, 2));
            state.observe(RaftEvent::Compact { first_index: 3 });
            let terms: Vec<u64> = state.entries.iter().map(|entry| entry.term).collect();
            (state.status.first_index, state.status.last_index, terms)
        };
        assert_eq!(indexes(RaftEventKinds::ALL), (Some(3), Some(4), vec![1, 2]));
        assert_eq!(indexes(RaftEventKinds::of(&[RaftEventKind::Append])), (None, None, vec![]));
    }
}
