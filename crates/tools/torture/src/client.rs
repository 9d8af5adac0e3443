//! Workload clients, each running on its own thread.
//!
//! Clients use the simulator's operation generator, so a client's nth operation comes from the same
//! scenario, seed and client ID. Only the timing differs.
//!
//! An attempt that gets no response makes the operation *ambiguous*. It is then retried only if it
//! is a read or belongs to a session. A write that is still ambiguous at the end is recorded as
//! `unknown`, after which the client opens a new session, as a restarted process would.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use squall_environment::KeyedRng;
use squall_history::{OpId, Outcome};
use squall_scenario::{Pacing, ScriptedOp, Workload};
use squall_simulator::WorkloadGenerator;
use squall_system::{ClientId, Nanos, NodeId, Op, Output, ReadMode, ReadPath, SessionSeq};
use squall_trace::{Event, EventKind};

use crate::api::{ApiClient, ApiOutcome, OpResult};
use crate::recorder::EventRecorder;

/// The delay before retrying when there is no leader hint.
const BACKOFF: Duration = Duration::from_millis(20);

/// The state shared by all clients.
#[derive(Debug)]
pub(crate) struct ClientContext<'a> {
    pub(crate) workload: &'a Workload,
    pub(crate) recorder: &'a EventRecorder,
    /// The client URL of each node, starting with `n1`.
    pub(crate) servers: &'a [String],
    /// Set when the fault phase ends and clients should start no more operations.
    pub(crate) phase_ended: &'a AtomicBool,
    /// Set when the run is interrupted.
    pub(crate) stop: &'a AtomicBool,
}

/// A client that issues one operation at a time.
#[derive(Debug)]
pub(crate) struct WorkloadClient<'a> {
    context: &'a ClientContext<'a>,
    id: ClientId,
    api: ApiClient,
    generator: WorkloadGenerator,
    number: u64,
    session: Option<u64>,
    sequence: u64,
    target: NodeId,
}

/// An operation in flight.
struct PendingOp {
    id: OpId,
    op: Op,
    key: Option<usize>,
    deadline: Instant,
    /// True if an earlier attempt may have taken effect.
    ambiguous: bool,
    session: Option<SessionSeq>,
    attempts: u32,
    cause: u64,
}

/// The next step after an attempt.
enum Step {
    Retry,
    Finish(Outcome),
}

impl<'a> WorkloadClient<'a> {
    pub(crate) fn new(
        context: &'a ClientContext<'a>,
        id: ClientId,
        rng: &KeyedRng,
        api: ApiClient,
    ) -> Self {
        let generator = WorkloadGenerator::new(context.workload, id, rng);
        let prefer = 1 + (id - 1) % context.servers.len() as u64;
        WorkloadClient {
            context,
            id,
            api,
            generator,
            number: 0,
            session: None,
            sequence: 0,
            target: prefer,
        }
    }

    pub(crate) fn generator(&self) -> &WorkloadGenerator {
        &self.generator
    }

    /// Issues operations until the fault phase ends. The times of scripted operations are relative
    /// to `started_at`.
    pub(crate) fn run_workload(&mut self, started_at: Nanos) {
        let workload = self.context.workload;
        if !workload.script.is_empty() {
            let id = self.id;
            workload
                .script
                .iter()
                .filter(|op| op.client == id)
                .for_each(|op| self.run_scripted(op, started_at));
            return;
        }
        let mut due = Instant::now();
        while !self.phase_has_ended() {
            let drawn = self.generator.generate(workload, self.number + 1);
            let pause = Duration::from_nanos(drawn.pause);
            due = match workload.pace {
                Pacing::Closed { .. } => Instant::now() + pause,
                Pacing::Open { .. } => due + pause,
            };
            if self.sleep_until(due) {
                self.run_operation(drawn.op, Some(drawn.key_index), workload.op_timeout);
            }
        }
    }

    fn run_scripted(&mut self, scripted: &ScriptedOp, started_at: Nanos) {
        if self.sleep_until(self.context.recorder.instant(started_at + scripted.at)) {
            self.target = scripted.to.unwrap_or(self.target);
            self.run_operation(scripted.op.clone(), None, self.context.workload.op_timeout);
        }
    }

    /// Performs the `reads` at the end of a run, all within the time limit `within`. Returns the
    /// IDs of the reads that did not succeed.
    pub(crate) fn read_all(&mut self, reads: Vec<Op>, within: Duration) -> Vec<OpId> {
        let until = Instant::now() + within;
        let mut missing = Vec::new();
        for op in reads {
            let remaining = until.saturating_duration_since(Instant::now()).as_nanos();
            let remaining = u64::try_from(remaining).unwrap_or(u64::MAX);
            if self.run_operation(op, None, remaining).is_some() {
                missing.push(OpId { client: self.id, number: self.number });
            }
        }
        missing
    }

    /// Performs one last write at the end of a run, retrying until it succeeds. The write uses a
    /// separate key, so that it cannot mask a lost write. Does nothing if the workload has no
    /// writes.
    ///
    /// Returns the ID of the last attempt if time runs out, and `None` otherwise.
    pub(crate) fn final_write(&mut self, within: Duration) -> Option<OpId> {
        let until = Instant::now() + within;
        loop {
            let op = self.generator.final_write(self.context.workload, self.number + 1)?;
            let why = self.run_operation(op, None, self.context.workload.op_timeout)?;
            if squall_simulator::is_permanent_refusal(&why) {
                return None;
            }
            if Instant::now() >= until || self.context.stop.load(Ordering::Relaxed) {
                return Some(OpId { client: self.id, number: self.number });
            }
            std::thread::sleep(BACKOFF);
        }
    }

    /// Runs an operation to completion and records it in the history. Returns `None` on success, or
    /// the reason it did not succeed.
    fn run_operation(
        &mut self,
        op: Op,
        key: Option<usize>,
        timeout: u64,
    ) -> Option<Cow<'static, str>> {
        self.number += 1;
        let id = OpId { client: self.id, number: self.number };
        let invoke = EventKind::Invoke { id, op: Box::new(op.clone()) };
        let cause = self.context.recorder.record(Event::NO_CAUSE, invoke);
        let deadline = Instant::now() + Duration::from_nanos(timeout);
        let mut pending = PendingOp {
            id,
            op,
            key,
            deadline,
            ambiguous: false,
            session: None,
            attempts: 0,
            cause,
        };
        loop {
            let target = self.target;
            if let Step::Finish(outcome) = self.attempt(&mut pending) {
                let (node, why) = match &outcome {
                    Outcome::Ok { .. } => (target, None),
                    Outcome::Failed(why) | Outcome::Unknown(why) => (0, Some(why.clone())),
                };
                if matches!(outcome, Outcome::Unknown(_)) {
                    self.session = None;
                }
                let outcome = Box::new(outcome);
                self.context
                    .recorder
                    .record(pending.cause, EventKind::Return { id, outcome, node });
                return why;
            }
        }
    }

    fn attempt(&mut self, pending: &mut PendingOp) -> Step {
        let remaining = pending.deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Step::Finish(give_up(pending, "timeout"));
        }
        if self.context.stop.load(Ordering::Relaxed) {
            return Step::Finish(give_up(pending, "interrupted"));
        }
        let workload = self.context.workload;
        let within = remaining.min(Duration::from_nanos(workload.attempt_timeout));
        let server = &self.context.servers[self.target as usize - 1];
        let logged = !pending.op.is_read() || workload.read == ReadMode::Log;
        pending.attempts += 1;
        let (id, to, attempt) = (pending.id, self.target, pending.attempts);
        self.context.recorder.record(pending.cause, EventKind::Attempt { id, to, attempt });
        if workload.sessions && logged && pending.session.is_none() {
            let Some(session) = self.session else {
                match self.api.open_session(server, within) {
                    ApiOutcome::Succeeded(session) => {
                        (self.session, self.sequence) = (Some(session), 0)
                    }
                    ApiOutcome::Refused { leader, .. } => self.switch_target(leader.as_deref()),
                    ApiOutcome::Unknown(_) => self.switch_target(None),
                }
                return Step::Retry;
            };
            self.sequence += 1;
            pending.session = Some(SessionSeq { session, seq: self.sequence });
        }
        match self.api.execute(server, &pending.op, workload.read, pending.session, within) {
            ApiOutcome::Succeeded(OpResult { output, index, path }) => {
                self.observe(pending, &output);
                let path = path.unwrap_or_else(|| default_read_path(&pending.op, workload.read));
                Step::Finish(Outcome::Ok { output, path, index })
            }
            ApiOutcome::Refused { why, leader } => {
                self.handle_refusal(pending, why, leader.as_deref())
            }
            ApiOutcome::Unknown(why) => {
                self.switch_target(None);
                pending.ambiguous = true;
                if pending.op.is_read() || pending.session.is_some() {
                    std::thread::sleep(BACKOFF.min(remaining));
                    return Step::Retry;
                }
                Step::Finish(Outcome::Unknown(why.into()))
            }
        }
    }

    fn handle_refusal(
        &mut self,
        pending: &mut PendingOp,
        why: &'static str,
        leader: Option<&str>,
    ) -> Step {
        match why {
            "session-expired" if !pending.ambiguous => {
                (self.session, pending.session) = (None, None);
                return Step::Retry;
            }
            "session-expired" | "superseded" | "too-large" | "unsupported" | "bad-request" => {
                return Step::Finish(give_up(pending, why));
            }
            _ => self.switch_target(leader),
        }
        if pending.ambiguous && !pending.op.is_read() && pending.session.is_none() {
            return Step::Finish(give_up(pending, why));
        }
        if leader.is_none() {
            let remaining = pending.deadline.saturating_duration_since(Instant::now());
            std::thread::sleep(BACKOFF.min(remaining));
        }
        Step::Retry
    }

    /// Chooses the next node to try: the hinted leader, or else the next node in order.
    fn switch_target(&mut self, leader: Option<&str>) {
        let servers = self.context.servers;
        let known = leader.and_then(|url| servers.iter().position(|server| server == url));
        let hint = known.map(|index| index as u64 + 1).filter(|id| *id != self.target);
        self.target = hint.unwrap_or(1 + self.target % servers.len() as u64);
    }

    fn observe(&mut self, pending: &PendingOp, output: &Output) {
        let Some(key) = pending.key else { return };
        self.generator.observe_result(key, &pending.op, output);
    }

    fn phase_has_ended(&self) -> bool {
        self.context.phase_ended.load(Ordering::Relaxed)
    }

    /// Sleeps until `due`. Returns false if the fault phase ends first.
    fn sleep_until(&self, due: Instant) -> bool {
        const SLICE: Duration = Duration::from_millis(50);
        loop {
            let remaining = due.saturating_duration_since(Instant::now());
            if self.phase_has_ended() {
                return false;
            }
            if remaining.is_zero() {
                return true;
            }
            std::thread::sleep(remaining.min(SLICE));
        }
    }
}

/// Returns the outcome of an operation that the client has given up on.
fn give_up(pending: &PendingOp, why: &'static str) -> Outcome {
    let why = why.into();
    if pending.ambiguous && !pending.op.is_read() {
        Outcome::Unknown(why)
    } else {
        Outcome::Failed(why)
    }
}

/// Returns how a read is assumed to have been served when the server does not report it.
fn default_read_path(op: &Op, read: ReadMode) -> ReadPath {
    match read {
        _ if !op.is_read() => ReadPath::Log,
        ReadMode::ReadIndex => ReadPath::ReadIndex,
        ReadMode::Lease => ReadPath::Lease,
        ReadMode::Log => ReadPath::Log,
        ReadMode::Local => ReadPath::Local,
    }
}
