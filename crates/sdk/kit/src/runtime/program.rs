//! A node whose program is one async function.
//!
//! The function gets a [`Host`], through which it hears and answers others. It starts tasks as it likes,
//! and uses its disk as files ([`crate::fs`]) or by [`Host::save`], which does not hold up the others.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;

use squall_system::{
    Boot, Contract, DiskFailure, Effect, Effects, EntryFingerprint, Halt, Input, MessageSummary,
    Nanos, NodeId, NodeStatus, RaftEvent, Reply, RequestId, StartMode, System, Timer,
};

use super::{Receiver, Runtime, Sender, channel, spawn};
use crate::fs::Disk;

const WAKE: Timer = Timer("runtime");

/// A program that is an async function.
pub trait AsyncSystem: 'static {
    /// Options of one node.
    type Config: Clone + 'static;
    /// A message between nodes.
    type Message: Clone + 'static;

    /// See [`System::contract`].
    fn contract(config: &Self::Config) -> Contract;

    /// Returns the configuration for a restart with `setup`. See [`System::apply_overrides`].
    #[must_use]
    fn configured(config: &Self::Config, setup: &squall_system::ConfigOverrides) -> Self::Config {
        let _ = setup;
        config.clone()
    }

    /// The life of a node, from a start to its end. A crash ends it where it waits.
    fn run(config: Self::Config, host: Host<Self::Message>)
    -> impl Future<Output = Halt> + 'static;

    /// See [`System::summary`].
    fn summary(message: &Self::Message) -> MessageSummary;
}

/// What a program knows of its node, and what it can do to others. Clones are the same.
pub struct Host<M>(Rc<Shared<M>>);

impl<M> Clone for Host<M> {
    fn clone(&self) -> Self {
        Host(Rc::clone(&self.0))
    }
}

struct Shared<M> {
    id: NodeId,
    incarnation: u64,
    start: StartMode,
    has_lived: bool,
    effects: Effects<M>,
    inputs: RefCell<Option<Receiver<Input<M>>>>,
    view: RefCell<NodeStatus>,
    entry: RefCell<Box<dyn Fn(u64) -> Option<EntryFingerprint>>>,
    submissions: Cell<u64>,
    submitted: RefCell<BTreeMap<u64, Sender<Option<DiskFailure>>>>,
}

impl<M: 'static> Host<M> {
    /// The node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.0.id
    }

    /// How many starts the node had before this one.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.0.incarnation
    }

    /// What to do if the disk holds no earlier life.
    #[must_use]
    pub fn start(&self) -> StartMode {
        self.0.start
    }

    /// Whether the node has answered others: see [`Boot::has_prior_state`].
    #[must_use]
    pub fn has_prior_state(&self) -> bool {
        self.0.has_lived
    }

    /// What happens to the node: messages, requests, and reports of delivery.
    ///
    /// # Panics
    ///
    /// If it was taken before.
    #[must_use]
    pub fn inputs(&self) -> Receiver<Input<M>> {
        self.0.inputs.take().expect("one task takes the inputs")
    }

    /// Sends a message, after the file operations before it.
    pub fn send(&self, to: NodeId, message: M) {
        self.0.effects.send(to, message);
    }

    /// Answers a client, or an administrator.
    pub fn reply(&self, request: RequestId, reply: Reply) {
        self.0.effects.reply(request, reply);
    }

    /// Reports a fact, for the checks.
    pub fn emit(&self, note: RaftEvent) {
        self.0.effects.emit(note);
    }

    /// Says what [`System::status`] shows from now on.
    pub fn set_status(&self, view: NodeStatus) {
        *self.0.view.borrow_mut() = view;
    }

    /// Says how entries of the log are looked up: see [`System::entry`].
    pub fn show_entries(&self, entry: impl Fn(u64) -> Option<EntryFingerprint> + 'static) {
        *self.0.entry.borrow_mut() = Box::new(entry);
    }

    /// The node's effects, for what pushes its own, such as [`crate::Journal::open`]. The node ends if one
    /// of these fails.
    #[must_use]
    pub fn effects(&self) -> &Effects<M> {
        &self.0.effects
    }

    /// Performs the file operations that `push` pushes, while other tasks go on.
    ///
    /// # Errors
    ///
    /// The first that failed; the later ones were not performed.
    pub async fn save(&self, push: impl FnOnce(&Effects<M>)) -> Result<(), DiskFailure> {
        let effects = &self.0.effects;
        let from = effects.len();
        push(effects);
        let token = self.0.submissions.get();
        self.0.submissions.set(token + 1);
        if !effects.submit_since(from, token) {
            return Ok(());
        }
        let (sender, mut ended) = channel();
        self.0.submitted.borrow_mut().insert(token, sender);
        ended.next().await.flatten().map_or(Ok(()), Err)
    }
}

/// A [`Program`] as a system under test.
pub struct Node<P: AsyncSystem> {
    disk: Disk,
    host: Host<P::Message>,
    inputs: Sender<Input<P::Message>>,
    end: Receiver<Halt>,
    clock: Clock,
    // Its tasks are dropped last.
    runtime: Runtime,
}

/// A clock that does not jump, made of one that does: a timer that has not fired shows that its time has
/// not come.
#[derive(Default)]
struct Clock {
    now: Nanos,
    host: Nanos,
    wake: Option<Nanos>,
}

impl Clock {
    fn advance(&mut self, host: Nanos, has_fired: bool) -> Nanos {
        let later = self.now + host.saturating_sub(self.host);
        self.host = host;
        self.now = match self.wake {
            Some(wake) if has_fired => wake.max(self.now),
            Some(wake) => later.min(wake),
            None => later,
        };
        self.now
    }
}

impl<P: AsyncSystem> Node<P> {
    /// Runs the tasks, and asks to be woken when one of them wants to go on. Returns the end of the
    /// program, if it ends.
    fn turn(&mut self, now: Nanos) -> Option<Halt> {
        let Node { disk, runtime, host, clock, .. } = self;
        disk.enter(|| runtime.run(now));
        let wake = runtime.next_wake();
        if let Some(at) = wake.filter(|_| wake != clock.wake) {
            host.0.effects.set_timer(WAKE, at.saturating_sub(now), false);
        }
        clock.wake = wake;
        self.end.try_next()
    }
}

impl<P: AsyncSystem> System for Node<P> {
    type Config = P::Config;
    type Message = P::Message;

    fn apply_overrides(config: &P::Config, setup: &squall_system::ConfigOverrides) -> P::Config {
        P::configured(config, setup)
    }

    fn contract(config: &P::Config) -> Contract {
        P::contract(config)
    }

    fn boot(config: &P::Config, boot: Boot, effects: &Effects<P::Message>) -> Result<Self, Halt> {
        let (inputs, receiver) = channel();
        let (ends, end) = channel();
        let host = Host(Rc::new(Shared {
            id: boot.id,
            incarnation: boot.incarnation,
            start: boot.start,
            has_lived: boot.has_prior_state,
            effects: effects.clone(),
            inputs: RefCell::new(Some(receiver)),
            view: RefCell::default(),
            entry: RefCell::new(Box::new(|_| None)),
            submissions: Cell::new(0),
            submitted: RefCell::default(),
        }));
        let runtime = Runtime::new(boot.random);
        let life = P::run(config.clone(), host.clone());
        runtime.enter(|| {
            spawn(async move {
                // The node listens for as long as it is there.
                drop(ends.send(life.await));
            });
        });
        let disk = Disk::new(effects.disk());
        let clock = Clock { now: 0, host: boot.now, wake: None };
        let mut node = Node { disk, host, inputs, end, clock, runtime };
        node.turn(0).map_or(Ok(node), Err)
    }

    fn handle(&mut self, now: Nanos, input: Input<P::Message>, effects: &Effects<P::Message>) {
        let now = self.clock.advance(now, matches!(input, Input::Timer(WAKE)));
        match input {
            Input::Timer(_) => self.clock.wake = None,
            Input::Completed { token, failure } => {
                let waits = self.host.0.submitted.borrow_mut().remove(&token);
                // The task that waited may be gone.
                drop(waits.map(|waits| waits.send(failure)));
            }
            Input::DiskFailed(failure) => return effects.halt(Halt::disk_failed(&failure)),
            input => drop(self.inputs.send(input)),
        }
        if let Some(halt) = self.turn(now) {
            effects.push(Effect::Halt(halt));
        }
    }

    fn status(&self) -> NodeStatus {
        *self.host.0.view.borrow()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        (self.host.0.entry.borrow())(index)
    }

    fn summary(message: &P::Message) -> MessageSummary {
        P::summary(message)
    }
}
