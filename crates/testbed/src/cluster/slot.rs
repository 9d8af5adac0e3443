//! A place for one node: its disk, which outlives it, and the program, while it runs.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::{Index, IndexMut};
use std::rc::Rc;

use scenario::{CrashHow, EffectClass, EffectStage};
use sim::{Disk, SharedDisk, Stream};
use system::{
    Effect, Effects, Input, Nanos, NodeId, NodeSet, RequestId, Role, Setup, System, View,
};
use trace::FaultId;

use crate::cluster::clock::Clock;
use crate::cluster::submissions::Submissions;
use crate::cluster::timers::Timers;
use crate::panics::guard;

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

/// The nodes of a run, each in its slot.
pub(crate) struct Slots<S: System>(Vec<Slot<S>>);

impl<S: System> Slots<S> {
    /// Nodes that have not started yet, on these disks; the first is `n1`.
    pub(crate) fn new(disks: impl Iterator<Item = Disk>) -> Self {
        Slots((1..).zip(disks).map(|(id, disk)| Slot::new(id, disk)).collect())
    }

    /// How many there are: the highest id.
    pub(crate) fn len(&self) -> NodeId {
        self.0.len() as NodeId
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Slot<S>> {
        self.0.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Slot<S>> {
        self.0.iter_mut()
    }

    /// The nodes whose slot is like this.
    pub(crate) fn ids(&self, is_meant: impl Fn(&Slot<S>) -> bool) -> NodeSet {
        self.iter().filter(|slot| is_meant(slot)).map(|slot| slot.id).collect()
    }

    /// The view of a node; that of a new one if it does not run.
    pub(crate) fn view(&self, id: NodeId) -> View {
        self[id].program.as_ref().map(System::view).unwrap_or_default()
    }

    /// The leader of the highest term among `nodes`.
    pub(crate) fn leader_of(&self, nodes: NodeSet) -> Option<NodeId> {
        let leaders = self.iter().filter(|slot| slot.is_leader() && nodes.contains(slot.id));
        leaders.max_by_key(|slot| slot.term).map(|slot| slot.id)
    }
}

impl<S: System> Index<NodeId> for Slots<S> {
    type Output = Slot<S>;

    fn index(&self, id: NodeId) -> &Slot<S> {
        &self.0[id as usize - 1]
    }
}

impl<S: System> IndexMut<NodeId> for Slots<S> {
    fn index_mut(&mut self, id: NodeId) -> &mut Slot<S> {
        &mut self.0[id as usize - 1]
    }
}

/// What belongs to one node.
pub(crate) struct Slot<S: System> {
    pub(crate) id: NodeId,
    pub(crate) status: Status,
    /// Counts starts; the next start gets this number.
    pub(crate) incarnation: u64,
    pub(crate) program: Option<S>,
    pub(crate) effects: Effects<S::Message>,
    pub(crate) disk: Rc<RefCell<Disk>>,
    /// Whether the node has sent anything: if so, it must not start as a new one again.
    pub(crate) has_lived: bool,
    /// Until when the disk is stalled, and by which fault.
    pub(crate) stall: (Nanos, FaultId),
    /// Whether the budget of data loss was spent on this node.
    pub(crate) at_risk: bool,
    /// Whether the budget of silent loss was spent on it.
    pub(crate) forgets: bool,
    pub(crate) mailbox: VecDeque<Waiting<S::Message>>,
    /// Requests that the node took and has not answered, with the moment.
    pub(crate) unanswered: Vec<(RequestId, Nanos)>,
    /// Whether an effect is under way; the node takes no input meanwhile.
    pub(crate) busy: bool,
    /// The file effect that is under way.
    pub(crate) current: Option<Effect<S::Message>>,
    /// File effects that are performed while the node goes on.
    pub(crate) submissions: Submissions,
    /// Time that performed effects have cost and that has not been waited for yet.
    pub(crate) debt: Nanos,
    pub(crate) timers: Timers,
    pub(crate) crash: Option<ArmedCrash>,
    pub(crate) looping: Option<CrashLoop>,
    /// Set while the node has been asked to stop and has not gone.
    pub(crate) stopping: Option<Stopping>,
    /// The fault that stopped the process; 0 if it runs.
    pub(crate) paused: u32,
    /// The fault that keeps timers from firing; 0 if they do.
    pub(crate) stalled: u32,
    /// The machine's clock; goes on over restarts.
    pub(crate) clock: Clock,
    /// What the node's options were changed to.
    pub(crate) setup: Setup,
    /// The event that caused the effects that wait.
    pub(crate) cause: u64,
    /// What the program draws from, once it has started.
    pub(crate) random: Option<Rc<RefCell<Stream>>>,
    /// As the node last reported them.
    pub(crate) role: Role,
    pub(crate) term: u64,
    /// What the program has ever reported of itself.
    pub(crate) reports: Reports,
}

/// What a program reports of itself: more is judged of one that reports more.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reports {
    /// Its role, by notes of this life; otherwise its view is asked. A leader may start again and go on
    /// as one.
    pub(crate) role_notes: bool,
    /// Its role, by notes or in its view.
    pub(crate) role: bool,
    /// What it recovered.
    pub(crate) recovery: bool,
}

impl<S: System> Slot<S> {
    pub(crate) fn new(id: NodeId, disk: Disk) -> Self {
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
            cause: trace::Event::NO_CAUSE,
            random: None,
            role: Role::Follower,
            term: 0,
            reports: Reports::default(),
        }
    }

    /// A fresh list of effects over the node's files.
    pub(crate) fn new_effects(&self) -> Effects<S::Message> {
        Effects::new(Rc::new(SharedDisk(Rc::clone(&self.disk))))
    }

    pub(crate) fn is_up(&self) -> bool {
        self.status == Status::Up
    }

    /// Whether it can take inputs and perform effects now.
    pub(crate) fn may_work(&self) -> bool {
        self.is_up() && !self.busy && self.paused == 0
    }

    /// Itself, if the node still runs as it did when something was planned for it.
    pub(crate) fn running(&mut self, incarnation: u64) -> Option<&mut Self> {
        (self.is_up() && self.incarnation == incarnation).then_some(self)
    }

    /// Takes role and term from the node's view, if it has reported them by no notes since it started.
    pub(crate) fn look(&mut self) {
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
    pub(crate) fn clear(&mut self) {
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

    pub(crate) fn post(&mut self, input: Input<S::Message>, cause: u64) {
        self.mailbox.push_back(Waiting { input, cause });
    }
}
