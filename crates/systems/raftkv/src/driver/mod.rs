//! The main loop: it hands inputs to the node and performs the node's effects in their order. The
//! simulator's counterpart is `testbed/src/cluster/perform.rs`.
//!
//! * The node and its disk are on one thread. While an effect is under way the node takes no
//!   input; what arrives meanwhile waits, is handed over together, and then `flush` is called
//!   once: so one fsync serves all that is pending.
//! * Writing snapshots and removing old files takes long, and has a thread of its own ([`background`]).
//! * After a file effect that failed, the later ones are dropped, and the node gets the failure.
//! * Time is the machine's monotonic clock. It stops while the whole machine sleeps, so
//!   lease reads, which a client must ask for, are for machines that do not.
//! * Nothing is sent or answered before the data directory records, durably, that the node has been
//!   active.
//!
//! **Not done here:** deciding anything that Raft, the log or the store decide.

mod addresses;
mod background;
mod digests;
mod ends;
mod notes;
mod replies;
mod requesters;
mod saving;
mod timers;

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use squall_node::RaftNode;
use squall_node::store::Effects;
use squall_system::{Boot, Effect, Halt, Input, Nanos, NodeSet, Request, System};

use crate::disk::{DataDir, Disk};
use crate::peers::Frame;
use crate::random::OsRandom;
use crate::shared::{Event, Message, PairsCopy, Shared};
use background::Background;
use digests::Digests;
use requesters::{Requester, Requesters};
use timers::Timers;

/// Events that are handed over at once, at most: a bound for the time between two flushes.
const ROUND_EVENTS: usize = 2_048;
/// Between two looks at the members' addresses in the store.
const LOOK_UP_TIME: Duration = Duration::from_secs(1);

/// A node and everything that performs its effects.
struct Driver {
    shared: Arc<Shared>,
    directory: DataDir,
    disk: Rc<Disk>,
    background: Background,
    effects: Effects,
    node: RaftNode,
    timers: Timers,
    waiting: Requesters,
    digests: Digests,
    /// Inputs for the node that the driver itself made.
    inputs: VecDeque<Input<Message>>,
    /// When the process's time began.
    start: Instant,
    /// When the members' addresses are looked up again.
    look_up: Instant,
    /// Peers that do not take this node for a member any more.
    expelled_by: NodeSet,
    /// Why the driver ends, if that is not the decision of the node.
    end: Option<Halt>,
}

/// Runs a node until it ends itself, or cannot start.
///
/// # Errors
///
/// If the data directory cannot be written.
pub(crate) fn run(
    shared: Arc<Shared>,
    mut directory: DataDir,
    mailbox: &Receiver<Event>,
) -> Result<Halt, String> {
    let meta = directory.meta();
    let boot = Boot {
        id: meta.id,
        incarnation: meta.starts,
        now: 0,
        start: shared.settings.start,
        has_lived: meta.lived,
        random: Box::new(OsRandom::new()),
    };
    let root = &shared.settings.data_dir;
    let disk = Rc::new(Disk::new(root, Arc::clone(&shared.metrics), shared.log.clone()));
    let effects = Effects::new(disk.clone());
    let node = match (shared.settings.service.boot)(&shared.settings.config, boot, &effects) {
        Ok(node) => node,
        Err(halt) => return Ok(halt),
    };
    directory.count_start()?;
    let start = Instant::now();
    let background = Background::start(&shared)?;
    let driver = Driver {
        shared,
        background,
        directory,
        disk,
        effects,
        node,
        timers: Timers::default(),
        waiting: Requesters::default(),
        digests: Digests::default(),
        inputs: VecDeque::new(),
        start,
        look_up: start,
        expelled_by: NodeSet::EMPTY,
        end: None,
    };
    Ok(driver.run(mailbox))
}

impl Driver {
    fn run(mut self, mailbox: &Receiver<Event>) -> Halt {
        self.look_up_addresses();
        if let Some(halt) = self.perform() {
            return halt;
        }
        self.shared.members_known.notify_one();
        loop {
            if let Some(halt) = self.perform() {
                return halt;
            }
            self.shared.set_view(self.node.view());
            self.shared.state_bytes.store(self.node.state_bytes(), Relaxed);
            self.shared.log_bytes.store(self.node.log_bytes(), Relaxed);
            if let Some(halt) = self.end.take() {
                return halt;
            }
            let first = if self.inputs.is_empty() {
                match mailbox.recv_timeout(self.timers.wait(Instant::now())) {
                    Ok(event) => Some(event),
                    Err(RecvTimeoutError::Timeout) => None,
                    Err(RecvTimeoutError::Disconnected) => Some(Event::Stop),
                }
            } else {
                None
            };
            self.round(first, mailbox);
        }
    }

    /// Hands over all that waits, and lets the node flush.
    fn round(&mut self, first: Option<Event>, mailbox: &Receiver<Event>) {
        let mut count = self.inputs.len() as u64;
        while let Some(input) = self.inputs.pop_front() {
            self.hand_over(input);
        }
        for event in first.into_iter().chain(mailbox.try_iter()).take(ROUND_EVENTS) {
            count += 1;
            self.take(event);
        }
        let at = Instant::now();
        while let Some(timer) = self.timers.due(at) {
            count += 1;
            self.hand_over(Input::Timer(timer));
        }
        if at >= self.look_up {
            self.look_up = at + LOOK_UP_TIME;
            self.look_up_addresses();
            self.finish_forcing();
            self.compare_states();
            self.waiting.remove_abandoned();
        }
        self.node.flush(self.now(), &self.effects);
        self.shared.metrics.rounds.add(1);
        self.shared.metrics.inputs.add(count);
    }

    /// The time is read after the arrival of each input: the process may have been stopped just
    /// before, and a lease that has expired meanwhile must not serve a read that came later.
    fn hand_over(&mut self, input: Input<Message>) {
        self.node.handle(self.now(), input, &self.effects);
    }

    fn take(&mut self, event: Event) {
        let input = match event {
            Event::Message { from, message, room } => {
                drop(room);
                Input::Message { from, message }
            }
            Event::Delivery { to, token, delivered } => Input::Delivery { to, token, delivered },
            Event::Link { peer, up } => {
                self.expelled_by.remove(peer);
                Input::Link { peer, up }
            }
            Event::Request { request, answer } => {
                let admin = match &request {
                    Request::Admin(admin) => Some(admin.clone()),
                    _ => None,
                };
                let id = self.waiting.wait(Requester::Client { answer, admin });
                Input::Request { id, request }
            }
            Event::Pairs { from, answer } => {
                let index = self.node.view().applied;
                let pairs = Box::new(self.node.pairs(&from));
                // The client may have hung up.
                return drop(answer.send(PairsCopy { index, pairs }));
            }
            Event::ForwardedAdmin { from, id, admin } => {
                let id = self.waiting.wait(Requester::Peer { from, id });
                Input::Request { id, request: Request::Admin(admin) }
            }
            Event::AdminReply { id, reply } => return self.waiting.answer_forwarded(id, reply),
            Event::Expelled { by, why } => {
                self.expelled_by.insert(by);
                return self.leave_if_expelled(why);
            }
            Event::Digest { from, index, digest } => return self.digests.take(from, index, digest),
            Event::Saved { token, failure } => Input::Completed { token, failure },
            Event::Resign { answer } => return self.resign(answer),
            Event::Stop => Input::Stop,
        };
        self.hand_over(input);
    }

    /// Performs what the node wants. Returns its end, if it ends.
    fn perform(&mut self) -> Option<Halt> {
        while let Some(effect) = self.effects.pop() {
            match effect {
                Effect::Note(note) => self.note(note),
                Effect::Send { to, message, report } => {
                    if self.has_lived()
                        && !self.shared.send(to, Frame::Message { message, report })
                        && let Some(token) = report
                    {
                        self.inputs.push_back(Input::Delivery { to, token, delivered: false });
                    }
                }
                Effect::Reply { request, reply } => {
                    if self.has_lived() {
                        self.reply(request, reply);
                    }
                }
                Effect::SetTimer { timer, after, periodic } => {
                    self.timers.set(Instant::now(), timer, after, periodic);
                }
                Effect::CancelTimer { timer } => self.timers.cancel(timer),
                Effect::Submit { token, effects } => self.submit(token, effects),
                Effect::Halt(halt) => {
                    self.shared.set_view(self.node.view());
                    return Some(halt);
                }
                effect => {
                    let failed = self.unheard_failure().map_or(Ok(()), Err);
                    if let Err(failure) = failed.and_then(|()| self.disk.perform(&effect)) {
                        self.fail(failure);
                    }
                }
            }
        }
        None
    }

    fn now(&self) -> Nanos {
        u64::try_from(self.start.elapsed().as_nanos()).expect("a process ends within 584 years")
    }
}
