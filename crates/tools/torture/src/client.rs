//! Workload clients, each running on its own thread.
//!
//! Clients use the simulator's operation generator, so a client's nth operation comes from the same
//! scenario, seed and client id. Only the timing differs.
//!
//! An attempt that gets no response makes the operation *ambiguous*. It is then retried only if it
//! is a read or belongs to a session. A write that is still ambiguous at the end is recorded as
//! `unknown`, after which the client opens a new session, as a restarted process would.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use squall_history::{OpId, Outcome};
use squall_scenario::{Pace, ScriptedOp, Workload};
use squall_sim::Chance;
use squall_system::{ClientId, Nanos, NodeId, Op, Output, ReadMode, ReadPath, SessionSeq};
use squall_testbed::Generator;
use squall_trace::{Event, Kind};

use crate::api::{Answer, Api, Done};
use crate::recorder::Recorder;

/// The delay before retrying when there is no leader hint.
const BACKOFF: Duration = Duration::from_millis(20);

/// The state shared by all clients.
#[derive(Debug)]
pub(crate) struct Field<'a> {
    pub(crate) workload: &'a Workload,
    pub(crate) recorder: &'a Recorder,
    /// The client URL of each node, starting with `n1`.
    pub(crate) servers: &'a [String],
    /// Set when the fault phase ends and clients should start no more operations.
    pub(crate) over: &'a AtomicBool,
    /// Set when the run is interrupted.
    pub(crate) stop: &'a AtomicBool,
}

/// A client that issues one operation at a time.
#[derive(Debug)]
pub(crate) struct Client<'a> {
    field: &'a Field<'a>,
    id: ClientId,
    api: Api,
    generator: Generator,
    number: u64,
    session: Option<u64>,
    sequence: u64,
    prefer: NodeId,
}

/// An operation in flight.
struct Open {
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
    Again,
    End(Outcome),
}

impl<'a> Client<'a> {
    pub(crate) fn new(field: &'a Field<'a>, id: ClientId, chance: &Chance, api: Api) -> Self {
        let generator = Generator::new(field.workload, id, chance);
        let prefer = 1 + (id - 1) % field.servers.len() as u64;
        Client { field, id, api, generator, number: 0, session: None, sequence: 0, prefer }
    }

    /// Issues operations until the fault phase ends. Scripted times are relative to `begun`, like
    /// those of faults.
    pub(crate) fn work(&mut self, begun: Nanos) {
        let workload = self.field.workload;
        if !workload.script.is_empty() {
            let id = self.id;
            workload
                .script
                .iter()
                .filter(|op| op.client == id)
                .for_each(|op| self.follow(op, begun));
            return;
        }
        let mut due = Instant::now();
        while !self.is_over() {
            let drawn = self.generator.draw(workload, self.number + 1);
            let pause = Duration::from_nanos(drawn.pause);
            due = match workload.pace {
                Pace::Closed { .. } => Instant::now() + pause,
                Pace::Open { .. } => due + pause,
            };
            if self.sleep_until(due) {
                self.operate(drawn.op, Some(drawn.key), workload.op_timeout);
            }
        }
    }

    fn follow(&mut self, scripted: &ScriptedOp, begun: Nanos) {
        if self.sleep_until(self.field.recorder.instant(begun + scripted.at)) {
            self.prefer = scripted.to.unwrap_or(self.prefer);
            self.operate(scripted.op.clone(), None, self.field.workload.op_timeout);
        }
    }

    /// Reads each of `keys` for the final check, within a shared time limit. Returns the reads that
    /// did not succeed.
    pub(crate) fn read_all(&mut self, reads: Vec<Op>, within: Duration) -> Vec<OpId> {
        let until = Instant::now() + within;
        let mut missing = Vec::new();
        for op in reads {
            let left = until.saturating_duration_since(Instant::now()).as_nanos();
            let left = u64::try_from(left).unwrap_or(u64::MAX);
            if self.operate(op, None, left).is_some() {
                missing.push(OpId { client: self.id, number: self.number });
            }
        }
        missing
    }

    /// Retries the final write until it succeeds, if the workload has writes. It uses a separate
    /// key, so that it cannot mask a lost write. Returns the last attempt if time runs out.
    pub(crate) fn write_at_end(&mut self, within: Duration) -> Option<OpId> {
        let until = Instant::now() + within;
        loop {
            let op = self.generator.closing_write(self.field.workload, self.number + 1)?;
            let why = self.operate(op, None, self.field.workload.op_timeout)?;
            if squall_testbed::is_final(&why) {
                return None;
            }
            if Instant::now() >= until || self.field.stop.load(Ordering::Relaxed) {
                return Some(OpId { client: self.id, number: self.number });
            }
            std::thread::sleep(BACKOFF);
        }
    }

    /// Runs an operation to completion and records it. Returns the reason if it did not succeed.
    fn operate(&mut self, op: Op, key: Option<usize>, timeout: u64) -> Option<Cow<'static, str>> {
        self.number += 1;
        let id = OpId { client: self.id, number: self.number };
        let invoke = Kind::Invoke { id, op: Box::new(op.clone()) };
        let cause = self.field.recorder.record(Event::NO_CAUSE, invoke);
        let deadline = Instant::now() + Duration::from_nanos(timeout);
        let mut open =
            Open { id, op, key, deadline, ambiguous: false, session: None, attempts: 0, cause };
        loop {
            let asked = self.prefer;
            if let Step::End(outcome) = self.attempt(&mut open) {
                let (node, why) = match &outcome {
                    Outcome::Ok { .. } => (asked, None),
                    Outcome::Failed(why) | Outcome::Unknown(why) => (0, Some(why.clone())),
                };
                if matches!(outcome, Outcome::Unknown(_)) {
                    self.session = None;
                }
                let outcome = Box::new(outcome);
                self.field.recorder.record(open.cause, Kind::Return { id, outcome, node });
                return why;
            }
        }
    }

    fn attempt(&mut self, open: &mut Open) -> Step {
        let left = open.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Step::End(ended(open, "timeout"));
        }
        if self.field.stop.load(Ordering::Relaxed) {
            return Step::End(ended(open, "interrupted"));
        }
        let workload = self.field.workload;
        let within = left.min(Duration::from_nanos(workload.attempt_timeout));
        let server = &self.field.servers[self.prefer as usize - 1];
        let logged = !open.op.is_read() || workload.read == ReadMode::Log;
        open.attempts += 1;
        let (id, to, attempt) = (open.id, self.prefer, open.attempts);
        self.field.recorder.record(open.cause, Kind::Attempt { id, to, attempt });
        if workload.sessions && logged && open.session.is_none() {
            let Some(session) = self.session else {
                match self.api.open_session(server, within) {
                    Answer::Done(session) => (self.session, self.sequence) = (Some(session), 0),
                    Answer::Refused { leader, .. } => self.turn_to(leader.as_deref()),
                    Answer::Lost(_) => self.turn_to(None),
                }
                return Step::Again;
            };
            self.sequence += 1;
            open.session = Some(SessionSeq { session, seq: self.sequence });
        }
        match self.api.operate(server, &open.op, workload.read, open.session, within) {
            Answer::Done(Done { output, index, path }) => {
                self.saw(open, &output);
                let path = path.unwrap_or_else(|| usual_path(&open.op, workload.read));
                Step::End(Outcome::Ok { output, path, index })
            }
            Answer::Refused { why, leader } => self.refused(open, why, leader.as_deref()),
            Answer::Lost(why) => {
                self.turn_to(None);
                open.ambiguous = true;
                if open.op.is_read() || open.session.is_some() {
                    std::thread::sleep(BACKOFF.min(left));
                    return Step::Again;
                }
                Step::End(Outcome::Unknown(why.into()))
            }
        }
    }

    fn refused(&mut self, open: &mut Open, why: &'static str, leader: Option<&str>) -> Step {
        match why {
            "session-expired" if !open.ambiguous => {
                (self.session, open.session) = (None, None);
                return Step::Again;
            }
            "session-expired" | "superseded" | "too-large" | "unsupported" | "bad-request" => {
                return Step::End(ended(open, why));
            }
            _ => self.turn_to(leader),
        }
        if open.ambiguous && !open.op.is_read() && open.session.is_none() {
            return Step::End(ended(open, why));
        }
        if leader.is_none() {
            let left = open.deadline.saturating_duration_since(Instant::now());
            std::thread::sleep(BACKOFF.min(left));
        }
        Step::Again
    }

    /// Chooses the next node to try: the hinted leader, or else the next node in order.
    fn turn_to(&mut self, leader: Option<&str>) {
        let servers = self.field.servers;
        let known = leader.and_then(|url| servers.iter().position(|server| server == url));
        let hint = known.map(|place| place as u64 + 1).filter(|id| *id != self.prefer);
        self.prefer = hint.unwrap_or(1 + self.prefer % servers.len() as u64);
    }

    fn saw(&mut self, open: &Open, output: &Output) {
        let Some(key) = open.key else { return };
        self.generator.saw(key, &open.op, output);
    }

    fn is_over(&self) -> bool {
        self.field.over.load(Ordering::Relaxed)
    }

    /// Sleeps until `due`. Returns false if the fault phase ends first.
    fn sleep_until(&self, due: Instant) -> bool {
        const SLICE: Duration = Duration::from_millis(50);
        loop {
            let left = due.saturating_duration_since(Instant::now());
            if self.is_over() {
                return false;
            }
            if left.is_zero() {
                return true;
            }
            std::thread::sleep(left.min(SLICE));
        }
    }
}

/// Returns the outcome of an operation that the client has given up on.
fn ended(open: &Open, why: &'static str) -> Outcome {
    let why = why.into();
    if open.ambiguous && !open.op.is_read() { Outcome::Unknown(why) } else { Outcome::Failed(why) }
}

/// Returns the read path to assume when the server does not report one.
fn usual_path(op: &Op, read: ReadMode) -> ReadPath {
    match read {
        _ if !op.is_read() => ReadPath::Log,
        ReadMode::ReadIndex => ReadPath::ReadIndex,
        ReadMode::Lease => ReadPath::Lease,
        ReadMode::Log => ReadPath::Log,
        ReadMode::Local => ReadPath::Local,
    }
}
