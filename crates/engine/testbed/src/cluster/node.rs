//! A simulated machine that hosts one instance of the system under test.
//!
//! # Execution model
//!
//! A node behaves like a single-threaded process. It handles a batch of inputs and queues effects,
//! which the simulator performs in order. While an effect is in flight, new inputs wait in the
//! mailbox. They are then delivered together, followed by one `flush`, which produces group commit
//! naturally.
//!
//! A sync blocks the node for its latency. A write only reaches the page cache, so it is applied
//! immediately and its cost is added to the node's *pending latency*. The node waits that out
//! before its next externally visible effect.
//!
//! *Submitted* disk operations run in the background, one at a time, with the same latencies,
//! faults and crash points. A disk operation in the node's own queue waits until they have
//! completed.
//!
//! # Termination
//!
//! * A **crash** destroys the process immediately, or at an effect that was armed in advance. A
//!   power failure also loses unsynced data.
//! * A **graceful stop** is an ordinary input, like a signal handled by the event loop. A node that
//!   hasn't exited within [`STOP_TIMEOUT`] is killed.
//! * A node can also **halt** by itself, or **panic**.
//!
//! The disk and the clock survive a restart. Scheduled events carry the node's incarnation number,
//! so events for an earlier incarnation are ignored.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use squall_scenario::{CrashMode, EffectClass, EffectStage};
use squall_sim::{Disk, RngStream, SharedDisk};
use squall_system::{
    ConfigOverrides, Effect, Effects, Input, Nanos, NodeId, RequestId, Role, System,
};
use squall_trace::FaultId;

use super::clock::Clock;
use super::submissions::Submissions;
use super::timers::Timers;
use crate::panics::guard;
use crate::world::{ScheduledEvent, ScheduledNodeEvent, World};

/// The lifecycle state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeLifecycle {
    /// The node has never been started.
    New,
    /// The node is running.
    Up,
    /// The node has crashed or stopped, and will be restarted.
    Down,
    /// The node exited because it was removed from the cluster. It restarts on its old disk if it
    /// is needed again.
    Removed,
    /// The node has exited permanently or refused to start.
    Halted,
}

/// An input in a node's mailbox.
pub(crate) struct QueuedInput<M> {
    pub(crate) input: Input<M>,
    /// The sequence number of the event that caused the input.
    pub(crate) cause: u64,
}

/// A crash that will fire at one of the node's upcoming effects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArmedCrash {
    /// The number of matching effects until the crash, including the one at which it fires.
    pub(crate) remaining: u32,
    /// The class of effects to count.
    pub(crate) class: EffectClass,
    pub(crate) stage: EffectStage,
    /// The index of the power failure outcome, or `None` for a random one.
    pub(crate) outcome: Option<u64>,
    pub(crate) how: CrashMode,
    pub(crate) fault: u32,
    /// The time until the restart.
    pub(crate) downtime: Nanos,
}

/// The state of a `crash-loop` fault on one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashLoopState {
    pub(crate) how: CrashMode,
    pub(crate) fault: u32,
    /// The range from which each uptime and downtime is sampled.
    pub(crate) up: (Nanos, Nanos),
    /// The time at which the fault ends.
    pub(crate) until: Nanos,
    /// The number of restarts so far.
    pub(crate) iteration: u64,
}

/// A graceful stop in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopping {
    pub(crate) fault: u32,
    /// The time between the exit and the restart.
    pub(crate) downtime: Nanos,
}

/// A simulated machine: its disk, its clock and, while it is running, an instance of the system
/// under test.
pub(crate) struct SimNode<S: System> {
    pub(super) id: NodeId,
    pub(super) status: NodeLifecycle,
    /// The number of starts so far.
    pub(super) incarnation: u64,
    pub(super) system: Option<S>,
    pub(super) effects: Effects<S::Message>,
    pub(super) disk: Rc<RefCell<Disk>>,
    /// Whether the node has ever sent a message or reply. If it has, it must not start from an
    /// empty disk.
    pub(super) has_prior_state: bool,
    /// The end time of the current disk stall, and the fault that caused it.
    pub(super) stall: (Nanos, FaultId),
    /// Whether the node has been charged to the data-loss budget.
    pub(super) at_risk: bool,
    /// Whether the node has been charged to the silent-loss budget.
    pub(super) allows_silent_loss: bool,
    pub(super) mailbox: VecDeque<QueuedInput<S::Message>>,
    /// The requests that the node has accepted but not answered, with their delivery times.
    pub(super) unanswered: Vec<(RequestId, Nanos)>,
    /// Whether the node is blocked on an effect and cannot take inputs.
    pub(super) busy: bool,
    /// The blocking disk operation in flight.
    pub(super) current: Option<Effect<S::Message>>,
    /// The asynchronous disk operations in flight.
    pub(super) submissions: Submissions,
    /// The cost of buffered writes and CPU work that the node has not waited for yet.
    pub(super) pending_latency: Nanos,
    pub(super) timers: Timers,
    pub(super) crash: Option<ArmedCrash>,
    pub(super) crash_loop: Option<CrashLoopState>,
    pub(super) stopping: Option<Stopping>,
    /// The fault that has suspended the process, or 0.
    pub(super) paused_by: u32,
    /// The fault that has stalled the timers, or 0.
    pub(super) timers_stalled_by: u32,
    /// The machine's clock, which keeps its offset across restarts.
    pub(super) clock: Clock,
    /// The settings overridden by the last `restart` fault.
    pub(super) setup: ConfigOverrides,
    /// The event that caused the queued effects.
    pub(super) cause: u64,
    /// The random stream of the latest incarnation, shared so that it can be reseeded.
    pub(super) random: Option<Rc<RefCell<RngStream>>>,
    /// The role that the node reported last.
    pub(super) role: Role,
    pub(super) term: u64,
    pub(super) reported: ReportedInfo,
}

/// The kinds of information that a node has reported. Checks that need missing information are
/// skipped.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReportedInfo {
    /// Whether this incarnation has emitted a role event. Until it does, the role is read from its
    /// view, because a node may restart as leader.
    pub(super) role_events: bool,
    /// Whether the node has ever revealed its role, through an event or its view.
    pub(super) role: bool,
    /// Whether the node has ever reported its recovered state.
    pub(super) recovery: bool,
}

impl<S: System> SimNode<S> {
    pub(super) fn new(id: NodeId, disk: Disk) -> Self {
        let disk = Rc::new(RefCell::new(disk));
        SimNode {
            id,
            status: NodeLifecycle::New,
            incarnation: 0,
            system: None,
            effects: Effects::new(Rc::new(SharedDisk(Rc::clone(&disk)))),
            disk,
            has_prior_state: false,
            stall: (0, 0),
            at_risk: false,
            allows_silent_loss: false,
            mailbox: VecDeque::new(),
            unanswered: Vec::new(),
            busy: false,
            current: None,
            submissions: Submissions::default(),
            pending_latency: 0,
            timers: Timers::default(),
            crash: None,
            crash_loop: None,
            stopping: None,
            paused_by: 0,
            timers_stalled_by: 0,
            clock: Clock::default(),
            setup: ConfigOverrides::default(),
            cause: squall_trace::Event::NO_CAUSE,
            random: None,
            role: Role::Follower,
            term: 0,
            reported: ReportedInfo::default(),
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    pub(crate) fn status(&self) -> NodeLifecycle {
        self.status
    }

    /// Returns the instance of the system under test, if the node is running.
    pub(crate) fn system(&self) -> Option<&S> {
        self.system.as_ref()
    }

    /// Returns the requests that the node has accepted but not answered, with their delivery times.
    pub(crate) fn unanswered(&self) -> &[(RequestId, Nanos)] {
        &self.unanswered
    }

    /// Schedules an event for the current incarnation, `after` nanoseconds from now.
    #[inline]
    pub(super) fn schedule(
        &self,
        world: &mut World<'_, S::Message>,
        after: Nanos,
        event: ScheduledNodeEvent<S::Message>,
    ) {
        let (node, incarnation) = (self.id, self.incarnation);
        world.schedule(world.now() + after, ScheduledEvent::Node { node, incarnation, due: event });
    }

    /// Creates an empty effect queue that is connected to the node's disk.
    pub(super) fn new_effects(&self) -> Effects<S::Message> {
        Effects::new(Rc::new(SharedDisk(Rc::clone(&self.disk))))
    }

    pub(crate) fn is_up(&self) -> bool {
        self.status == NodeLifecycle::Up
    }

    /// Returns `true` if the node is running and neither blocked nor paused.
    pub(super) fn is_runnable(&self) -> bool {
        self.is_up() && !self.busy && self.paused_by == 0
    }

    /// Returns the node if it is running and still in the given incarnation.
    pub(crate) fn if_running(&mut self, incarnation: u64) -> Option<&mut Self> {
        (self.is_up() && self.incarnation == incarnation).then_some(self)
    }

    /// Refreshes the role and term from the node's view, unless this incarnation reports them
    /// through events.
    pub(super) fn refresh_role(&mut self) {
        if !self.reported.role_events
            && let Some(system) = &self.system
        {
            let view = system.status();
            (self.role, self.term) = (view.role, view.term);
            self.reported.role |= view.role != Role::Follower || view.leader != 0;
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.is_up() && self.role == Role::Leader
    }

    /// Destroys the process and all its volatile state. The disk is not affected.
    pub(super) fn clear(&mut self) {
        self.effects.clear();
        self.effects.set_submitting(false);
        // A killed process runs no destructors, so discard their effects and panics.
        let _ = guard(|| self.system = None);
        self.effects.clear();
        self.mailbox.clear();
        self.unanswered.clear();
        self.timers.clear();
        self.busy = false;
        self.current = None;
        self.submissions = Submissions::default();
        self.pending_latency = 0;
        self.crash = None;
        self.stopping = None;
        self.paused_by = 0;
        self.timers_stalled_by = 0;
        self.role = Role::Follower;
        self.reported.role_events = false;
    }

    #[inline(always)]
    pub(super) fn post(&mut self, input: Input<S::Message>, cause: u64) {
        self.mailbox.push_back(QueuedInput { input, cause });
    }
}
