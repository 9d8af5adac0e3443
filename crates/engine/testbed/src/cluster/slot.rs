//! A place for one node: its disk, which outlives it, and the program, while it runs.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use squall_scenario::{CrashHow, EffectClass, EffectStage};
use squall_sim::{Disk, SharedDisk, Stream};
use squall_system::{Effect, Effects, Input, Nanos, NodeId, RequestId, Role, Setup, System};
use squall_trace::FaultId;

use super::clock::Clock;
use super::submissions::Submissions;
use super::timers::Timers;
use crate::panics::guard;
use crate::world::{Due, NodeDue, World};

/// Whether a node runs, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// Never started.
    New,
    /// Running.
    Up,
    /// Crashed; it will restart.
    Down,
    /// Halted because it is no longer a member. It restarts on its old disk if it is to become one
    /// again.
    Removed,
    /// Halted for another reason, or refused to start. It does not restart.
    Halted,
}

/// An input that waits for a node.
pub(crate) struct Waiting<M> {
    pub(crate) input: Input<M>,
    /// The event that brought it.
    pub(crate) cause: u64,
}

/// A crash that waits for an effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArmedCrash {
    /// Effects still to be performed before it falls.
    pub(crate) left: u32,
    /// Which effects count.
    pub(crate) of: EffectClass,
    pub(crate) place: EffectStage,
    /// The outcome that the loss of power has, if chance does not decide.
    pub(crate) outcome: Option<u64>,
    pub(crate) how: CrashHow,
    pub(crate) fault: u32,
    /// How long the node stays down.
    pub(crate) down: Nanos,
}

/// Crashes that repeat.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashLoop {
    pub(crate) how: CrashHow,
    pub(crate) fault: u32,
    /// How long the node is up and down each time: shortest and longest.
    pub(crate) up: (Nanos, Nanos),
    /// When it ends.
    pub(crate) until: Nanos,
    /// Restarts so far.
    pub(crate) turn: u64,
}

/// An orderly stop that a node was asked for and has not finished.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopping {
    pub(crate) fault: u32,
    /// How long the node stays down.
    pub(crate) down: Nanos,
}

/// What belongs to one node.
pub(crate) struct Slot<S: System> {
    pub(super) id: NodeId,
    pub(super) status: Status,
    /// Counts starts; the next start gets this number.
    pub(super) incarnation: u64,
    pub(super) program: Option<S>,
    pub(super) effects: Effects<S::Message>,
    pub(super) disk: Rc<RefCell<Disk>>,
    /// Whether the node has sent anything: if so, it must not start as a new one again.
    pub(super) has_lived: bool,
    /// Until when the disk is stalled, and by which fault.
    pub(super) stall: (Nanos, FaultId),
    /// Whether the budget of data loss was spent on this node.
    pub(super) at_risk: bool,
    /// Whether the budget of silent loss was spent on it.
    pub(super) forgets: bool,
    pub(super) mailbox: VecDeque<Waiting<S::Message>>,
    /// Requests that the node took and has not answered, with the moment.
    pub(super) unanswered: Vec<(RequestId, Nanos)>,
    /// Whether an effect is under way; the node takes no input meanwhile.
    pub(super) busy: bool,
    /// The file effect that is under way.
    pub(super) current: Option<Effect<S::Message>>,
    /// File effects that are performed while the node goes on.
    pub(super) submissions: Submissions,
    /// Time that performed effects have cost and that has not been waited for yet.
    pub(super) debt: Nanos,
    pub(super) timers: Timers,
    pub(super) crash: Option<ArmedCrash>,
    pub(super) looping: Option<CrashLoop>,
    /// Set while the node has been asked to stop and has not gone.
    pub(super) stopping: Option<Stopping>,
    /// The fault that stopped the process; 0 if it runs.
    pub(super) paused: u32,
    /// The fault that keeps timers from firing; 0 if they do.
    pub(super) stalled: u32,
    /// The machine's clock; goes on over restarts.
    pub(super) clock: Clock,
    /// What the node's options were changed to.
    pub(super) setup: Setup,
    /// The event that caused the effects that wait.
    pub(super) cause: u64,
    /// What the program draws from, once it has started.
    pub(super) random: Option<Rc<RefCell<Stream>>>,
    /// As the node last reported them.
    pub(super) role: Role,
    pub(super) term: u64,
    /// What the program has ever reported of itself.
    pub(super) reports: Reports,
}

/// What a program reports of itself: more is judged of one that reports more.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reports {
    /// Its role, by notes of this life; otherwise its view is asked. A leader may start again and go on
    /// as one.
    pub(super) role_notes: bool,
    /// Its role, by notes or in its view.
    pub(super) role: bool,
    /// What it recovered.
    pub(super) recovery: bool,
}

impl<S: System> Slot<S> {
    pub(super) fn new(id: NodeId, disk: Disk) -> Self {
        let disk = Rc::new(RefCell::new(disk));
        Slot {
            id,
            status: Status::New,
            incarnation: 0,
            program: None,
            effects: Effects::new(Rc::new(SharedDisk(Rc::clone(&disk)))),
            disk,
            has_lived: false,
            stall: (0, 0),
            at_risk: false,
            forgets: false,
            mailbox: VecDeque::new(),
            unanswered: Vec::new(),
            busy: false,
            current: None,
            submissions: Submissions::default(),
            debt: 0,
            timers: Timers::default(),
            crash: None,
            looping: None,
            stopping: None,
            paused: 0,
            stalled: 0,
            clock: Clock::default(),
            setup: Setup::default(),
            cause: squall_trace::Event::NO_CAUSE,
            random: None,
            role: Role::Follower,
            term: 0,
            reports: Reports::default(),
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    pub(crate) fn status(&self) -> Status {
        self.status
    }

    /// The program, while it runs.
    pub(crate) fn program(&self) -> Option<&S> {
        self.program.as_ref()
    }

    /// Requests that the node took and has not answered, with the moment.
    pub(crate) fn unanswered(&self) -> &[(RequestId, Nanos)] {
        &self.unanswered
    }

    /// Something is due after so long, in this life of the node.
    #[inline]
    pub(super) fn schedule(
        &self,
        world: &mut World<'_, S::Message>,
        after: Nanos,
        due: NodeDue<S::Message>,
    ) {
        let (node, incarnation) = (self.id, self.incarnation);
        world.schedule(world.now() + after, Due::Node { node, incarnation, due });
    }

    /// A fresh list of effects over the node's files.
    pub(super) fn new_effects(&self) -> Effects<S::Message> {
        Effects::new(Rc::new(SharedDisk(Rc::clone(&self.disk))))
    }

    pub(crate) fn is_up(&self) -> bool {
        self.status == Status::Up
    }

    /// Whether it can take inputs and perform effects now.
    pub(super) fn may_work(&self) -> bool {
        self.is_up() && !self.busy && self.paused == 0
    }

    /// Itself, if the node still runs as it did when something was planned for it.
    pub(crate) fn running(&mut self, incarnation: u64) -> Option<&mut Self> {
        (self.is_up() && self.incarnation == incarnation).then_some(self)
    }

    /// Takes role and term from the node's view, if it has reported them by no notes since it started.
    pub(super) fn look(&mut self) {
        if !self.reports.role_notes
            && let Some(program) = &self.program
        {
            let view = program.view();
            (self.role, self.term) = (view.role, view.term);
            self.reports.role |= view.role != Role::Follower || view.leader != 0;
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.is_up() && self.role == Role::Leader
    }

    /// Takes everything of a running program away; the disk stays.
    pub(super) fn clear(&mut self) {
        self.effects.clear();
        self.effects.set_submitting(false);
        // What a program does when it is dropped, a process that is killed does not.
        let _ = guard(|| self.program = None);
        self.effects.clear();
        self.mailbox.clear();
        self.unanswered.clear();
        self.timers.clear();
        self.busy = false;
        self.current = None;
        self.submissions = Submissions::default();
        self.debt = 0;
        self.crash = None;
        self.stopping = None;
        self.paused = 0;
        self.stalled = 0;
        self.role = Role::Follower;
        self.reports.role_notes = false;
    }

    #[inline(always)]
    pub(super) fn post(&mut self, input: Input<S::Message>, cause: u64) {
        self.mailbox.push_back(Waiting { input, cause });
    }
}
