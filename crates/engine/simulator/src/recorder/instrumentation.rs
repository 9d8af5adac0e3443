//! Connects the `always!`, `sometimes!` and `buggify!` macros in application code to a run.
//!
//! The macros are called from deep inside a node, possibly on another thread, so they can't record
//! events themselves. Their results are queued here and recorded when the node's turn ends.

#![allow(clippy::disallowed_types, reason = "only one of a node's threads runs at a time")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use squall_checker::Checker;
use squall_checker::exit::ExitFacts;
use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_system::{Digest, NodeId};
use squall_trace::{EventKind, WORKLOAD};

/// A panic or an uncaught exception that has ended a thread of a server, but not its process.
pub struct ThreadPanic {
    /// The evidence with which it is judged, as if it were an exit.
    pub facts: ExitFacts,
    /// The words that tell it from other panics.
    pub summary: String,
    /// The runtime's message.
    pub detail: String,
    /// Squall's advice, in case the thread's death is a violation.
    pub remarks: Vec<String>,
}

/// The probability that an enabled `buggify!` fault point fires, in parts per million. FoundationDB
/// uses the same value.
const FIRE_PROBABILITY: u32 = 250_000;

/// Collects the results of the `always!`, `sometimes!` and `buggify!` macros during one run.
pub(crate) struct Instrumentation {
    rng: KeyedRng,
    /// The probability that a fault point is enabled in this run, in parts per million.
    enable_probability: u32,
    /// The node whose code is currently running, or 0 between turns.
    ///
    /// Macro calls are ignored between turns. The only node code that runs then is a crashed node's
    /// destructors and the final durability check.
    node: AtomicU64,
    /// Whether that node has yet to show that it has joined the cluster.
    is_joining: AtomicBool,
    is_damaged: AtomicBool,
    is_fault_phase: AtomicBool,
    has_events: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    events: Vec<EventKind>,
    /// The latest exit of each server, until its node halts.
    exits: BTreeMap<NodeId, (ExitFacts, EventKind)>,
    /// The forbidden lines that have yet to be judged.
    forbidden_lines: BTreeMap<NodeId, Vec<ForbiddenLine>>,
    /// The panics of threads that have yet to be judged.
    thread_panics: BTreeMap<NodeId, Vec<ThreadPanic>>,
    /// The first incarnation after the latest power failure of each node that has had one.
    powered_since: BTreeMap<NodeId, u64>,
    /// The sum of the jumps of each node's clock, in nanoseconds.
    clock_jumps: BTreeMap<NodeId, i64>,
    /// The coverage points that have been recorded at least once.
    evaluated: BTreeSet<&'static str>,
    /// The assertions of the workload whose condition has been true.
    held: BTreeSet<&'static str>,
    /// The random stream of each fault point on each node, or `None` if the point is disabled.
    fault_points: BTreeMap<(&'static str, NodeId), Option<RngStream>>,
}

/// A line that a server must not log unless its files are damaged.
pub(crate) struct ForbiddenLine {
    /// The name of the rule that forbids the line.
    pub(crate) name: String,
    pub(crate) text: String,
}

impl Instrumentation {
    pub(crate) fn new(rng: KeyedRng, enable_probability: u32) -> Self {
        Instrumentation {
            rng,
            enable_probability,
            node: AtomicU64::new(0),
            is_joining: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            is_fault_phase: AtomicBool::new(false),
            has_events: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// Starts a turn of `node`, so that subsequent macro calls are attributed to that node.
    #[inline]
    pub(crate) fn begin_turn(&self, node: NodeId, is_fault_phase: bool, checker: &Checker) {
        self.node.store(node, Relaxed);
        self.is_joining.store(checker.roster().joining().contains(node), Relaxed);
        self.is_damaged.store(checker.roster().damaged().contains(node), Relaxed);
        self.is_fault_phase.store(is_fault_phase, Relaxed);
    }

    /// Starts a turn of the system's own workload, in which no fault point fires.
    pub(crate) fn begin_workload_turn(&self) {
        self.node.store(WORKLOAD, Relaxed);
        self.is_fault_phase.store(false, Relaxed);
    }

    /// Ends the current node's turn. Returns `true` if its macro calls have produced events.
    #[inline]
    pub(crate) fn end_turn(&self) -> bool {
        self.node.store(0, Relaxed);
        self.has_events.load(Relaxed)
    }

    /// Removes and returns the events that macro calls have produced.
    pub(crate) fn take_events(&self) -> Vec<EventKind> {
        self.has_events.store(false, Relaxed);
        std::mem::take(&mut self.state().events)
    }

    fn current_node(&self) -> Option<NodeId> {
        Some(self.node.load(Relaxed)).filter(|node| *node != 0)
    }

    /// Returns the random stream of a fault point on `node`, or `None` if this run disables the point.
    fn fault_point_stream(&self, name: &str, node: NodeId) -> Option<RngStream> {
        let point = Digest::new().add_bytes(name.as_bytes()).finish();
        let stream = |node| self.rng.stream(StreamKey::FaultPoint { point, node });

        // The decision uses the stream of node 0, so that it is the same on all nodes.
        if stream(0).with_probability(self.enable_probability) { Some(stream(node)) } else { None }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn take_exit(&self, node: NodeId) -> Option<(ExitFacts, EventKind)> {
        self.state().exits.remove(&node)
    }

    pub(crate) fn take_forbidden_lines(&self, node: NodeId) -> Vec<ForbiddenLine> {
        self.state().forbidden_lines.remove(&node).unwrap_or_default()
    }

    pub(crate) fn take_thread_panics(&self, node: NodeId) -> Vec<ThreadPanic> {
        self.state().thread_panics.remove(&node).unwrap_or_default()
    }

    pub(crate) fn record_power_failure(&self, node: NodeId, next_incarnation: u64) {
        self.state().powered_since.insert(node, next_incarnation);
    }

    pub(crate) fn record_clock_jump(&self, node: NodeId, by: i64) {
        *self.state().clock_jumps.entry(node).or_default() += by;
    }

    pub(crate) fn clock_jumps(&self, node: NodeId) -> i64 {
        self.state().clock_jumps.get(&node).copied().unwrap_or(0)
    }

    /// Returns the names of the workload's assertions whose condition has been true.
    pub(crate) fn held_assertions(&self) -> BTreeSet<&'static str> {
        self.state().held.clone()
    }

    pub(crate) fn push(&self, event: EventKind) {
        self.state().events.push(event);
        self.has_events.store(true, Relaxed);
    }
}

impl squall_assert::AssertionHandler for Instrumentation {
    fn violated(&self, name: &'static str, message: fmt::Arguments<'_>) {
        if let Some(node) = self.current_node() {
            let message = message.to_string().into();
            self.push(EventKind::AssertionFailed { node, name: name.into(), message });
        }
    }

    fn held(&self, name: &'static str) {
        if self.current_node() == Some(WORKLOAD) {
            self.state().held.insert(name);
        }
    }

    fn evaluated(&self, name: &'static str, reached: bool) {
        let Some(node) = self.current_node() else { return };
        let is_first = self.state().evaluated.insert(name);
        if reached || is_first {
            self.push(EventKind::Sometimes { node, name: name.into(), reached });
        }
    }

    fn should_inject(&self, name: &'static str) -> bool {
        let Some(node) = self.current_node() else { return false };
        if !self.is_fault_phase.load(Relaxed) {
            return false;
        }

        let mut state = self.state();
        let create = || self.fault_point_stream(name, node);
        let random = state.fault_points.entry((name, node)).or_insert_with(create);
        let fires = random.as_mut().is_some_and(|random| random.with_probability(FIRE_PROBABILITY));

        // `push` takes the lock again.
        drop(state);
        if fires {
            self.push(EventKind::Buggify { node, name: name.into() });
        }
        fires
    }
}

/// Records events on behalf of the operator or a node, at the end of its turn.
#[derive(Clone)]
pub struct Reporter(pub(crate) Arc<Instrumentation>);

impl Reporter {
    /// Queues an event.
    pub fn report(&self, event: EventKind) {
        self.0.push(event);
    }

    /// Returns whether the node whose turn it is still counts as
    /// [joining](squall_checker::Roster::joining).
    #[must_use]
    pub fn is_joining(&self) -> bool {
        self.0.is_joining.load(Relaxed)
    }

    /// Returns whether the node whose turn it is counts as [damaged](squall_checker::Roster::damaged).
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.0.is_damaged.load(Relaxed)
    }

    /// Returns the first incarnation of `node` after its latest power failure, or 0 if it has had
    /// none. That incarnation may have yet to start.
    #[must_use]
    pub fn powered_since(&self, node: NodeId) -> u64 {
        self.0.state().powered_since.get(&node).copied().unwrap_or(0)
    }

    /// Returns the sum of all jumps of the wall clock of `node`, in nanoseconds.
    #[must_use]
    pub fn clock_jumps(&self, node: NodeId) -> i64 {
        self.0.clock_jumps(node)
    }

    /// Reports that `node` has logged a line that fails the assertion `name`, unless the node has
    /// read damaged data.
    pub fn report_forbidden_line(&self, node: NodeId, name: String, text: String) {
        self.0.state().forbidden_lines.entry(node).or_default().push(ForbiddenLine { name, text });
    }

    /// Reports the death of a thread of `node`, which fails the run unless it has an exemption.
    pub fn report_thread_panic(&self, node: NodeId, panic: ThreadPanic) {
        self.0.state().thread_panics.entry(node).or_default().push(panic);
    }

    /// Supplies the evidence for the halt that `node` is about to perform, and the
    /// [`EventKind::ProgramExit`] to record unless the exit turns out to have been requested.
    pub fn explain_halt(&self, node: NodeId, facts: ExitFacts, event: EventKind) {
        self.0.state().exits.insert(node, (facts, event));
    }
}
