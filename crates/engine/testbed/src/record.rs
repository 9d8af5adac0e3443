//! The only place where events are made. Hash, judge, counters and observer see them here.

use squall_checker::{Exercised, Founding, Judge, Situations};
use squall_history::linearizability::is_broken;
use squall_history::{HistoryBuilder, OpId};
use squall_system::{FileNames, MessageKind, Nanos, NodeId, Note, Summary};
use squall_trace::{Event, Kind, MessageId, RunHash, Verdict};

use crate::counters::Counters;
use crate::nemesis::conditions::Conditions;
use crate::nemesis::missed::Misses;
use crate::watch::Watch;

/// The first answers are all looked at, up to so many; then about so many whenever the run has become
/// twice as long.
const LOOKS: u64 = 64;

/// Configurations that a look may visit. What takes more is left to the end of the run.
const LOOK_MAX: u64 = 20_000;

/// Numbers events, and passes each to everything that observes the run.
pub(crate) struct Recorder<'a> {
    pub(crate) events: Events<'a>,
    pub(crate) judge: Judge,
    pub(crate) situations: Situations,
    pub(crate) exercised: Exercised,
    pub(crate) history: HistoryBuilder,
    pub(crate) counters: Counters,
    pub(crate) watch: Watch,
    pub(crate) misses: Misses,
    pub(crate) conditions: Conditions,
    /// The operation that a client had an answer to last, until it is looked at.
    answered: Option<OpId>,
    /// Answers to clients so far.
    answers: u64,
}

/// The events of a run: each gets its number, is hashed, and goes to the caller.
pub(crate) struct Events<'a> {
    seq: u64,
    now: Nanos,
    hash: RunHash,
    observer: &'a mut dyn FnMut(&Event),
    /// What the caller has seen of a run that must be played again.
    pub(crate) abandoned: Option<Prefix>,
}

/// The first events of a run.
#[derive(Clone, Copy)]
pub(crate) struct Prefix {
    /// How many.
    pub(crate) events: u64,
    pub(crate) hash: u64,
}

impl Events<'_> {
    /// The kind is made in its place, which saves a copy.
    #[inline(always)]
    fn next(&self, cause: u64, kind: impl FnOnce() -> Kind) -> Event {
        Event { seq: self.seq, at: self.now, cause, kind: kind() }
    }

    #[inline(always)]
    fn add(&mut self, event: &Event) {
        self.seq += 1;
        self.hash.event(event);
    }

    /// Records what the judge found. These events are not judged.
    pub(crate) fn add_verdict(&mut self, verdict: &Verdict) {
        let Verdict::Fail(found) = verdict else { return };
        for violation in found {
            let found = Box::new(violation.clone());
            let event = self.next(Event::NO_CAUSE, || Kind::Violation { found });
            self.add(&event);
            (self.observer)(&event);
        }
    }

    /// The run must be played again: the caller sees no more events of this play.
    pub(crate) fn abandon(&mut self) {
        self.abandoned.get_or_insert(Prefix { events: self.seq, hash: self.hash.value() });
        // The closure has no size, so no memory is lost.
        self.observer = Box::leak(Box::new(|_: &Event| {}));
    }

    /// How many events there are.
    pub(crate) fn count(&self) -> u64 {
        self.seq
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash.value()
    }
}

impl<'a> Recorder<'a> {
    /// How many events there are.
    pub(crate) fn events(&self) -> u64 {
        self.events.count()
    }

    pub(crate) fn new(
        founding: Founding,
        files: FileNames,
        watch: Watch,
        observer: &'a mut dyn FnMut(&Event),
    ) -> Self {
        Recorder {
            events: Events { seq: 0, now: 0, hash: RunHash::new(), observer, abandoned: None },
            judge: Judge::new(founding),
            situations: Situations::new(founding).with_files(files),
            exercised: Exercised::default(),
            history: HistoryBuilder::default(),
            counters: Counters::default(),
            watch,
            misses: Misses::default(),
            conditions: Conditions::default(),
            answered: None,
            answers: 0,
        }
    }

    /// Sets the time of the events to come.
    pub(crate) fn set_now(&mut self, now: Nanos) {
        self.events.now = now;
    }

    /// Records what happened and returns its number, to be given as the cause of what follows.
    pub(crate) fn record(&mut self, cause: u64, kind: Kind) -> u64 {
        self.pass_on(cause, || kind)
    }

    /// The same for [`Kind::Note`].
    pub(crate) fn record_note(&mut self, cause: u64, node: NodeId, note: Note) -> u64 {
        self.pass_on(cause, || Kind::Note { node, note })
    }

    /// The same for [`Kind::Send`].
    pub(crate) fn record_send(&mut self, cause: u64, message: MessageId, summary: Summary) -> u64 {
        self.pass_on(cause, || Kind::Send { message, summary })
    }

    /// The same for [`Kind::Receive`].
    pub(crate) fn record_receive(
        &mut self,
        cause: u64,
        message: MessageId,
        kind: MessageKind,
    ) -> u64 {
        self.pass_on(cause, || Kind::Receive { message, kind })
    }

    /// Most events are notes, sends and receives. This function and the observers are inlined,
    /// so that each of these kinds gets a copy in which no observer has to look at the kind.
    #[inline(always)]
    fn pass_on(&mut self, cause: u64, kind: impl FnOnce() -> Kind) -> u64 {
        let event = self.events.next(cause, kind);
        self.events.add(&event);
        self.counters.observe(&event);
        self.watch.observe(&event);
        self.misses.observe(&event);
        self.judge.observe(&event);
        self.situations.observe(&event);
        self.exercised.observe(&event);
        self.conditions.observe(&event, &self.situations);
        if matches!(event.kind, Kind::Invoke { .. } | Kind::Return { .. }) {
            squall_trace::recorded::observe(&mut self.history, &event);
        }
        if let Kind::Return { id, .. } = &event.kind {
            self.answered = Some(*id);
            self.answers += 1;
        }
        (self.events.observer)(&event);
        event.seq
    }

    /// Whether a promise is broken already: an invariant, or the last answer to a client, which is
    /// looked at once. To look at an answer takes as long as the history is, so in a long run only some
    /// are looked at, and the run may end by a part of [`LOOKS`] later than it could.
    pub(crate) fn is_broken(&mut self, check_max: u64) -> bool {
        if !self.judge.violations().is_empty() {
            return true;
        }
        let Some(operation) = self.answered.take().and_then(|id| self.history.find(id)) else {
            return false;
        };
        if !self.answers.is_multiple_of(1 + self.answers / LOOKS) {
            return false;
        }
        let operations: Vec<_> = self.history.on_key(operation.op.key()).collect();
        is_broken(&operations, check_max.min(LOOK_MAX))
    }
}
