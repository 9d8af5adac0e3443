//! Faults of the plan that did nothing, and why.
//!
//! With a scripted fault that does nothing, a run shows less than its scenario promises: unless its
//! entry is optional, such a run does not pass. What a seed drew may go without a victim, and is
//! counted.

use squall_scenario::{CrashPoint, Fault, Plan};
use squall_system::{Nanos, NodeId};
use squall_trace::{Event, FaultId, Kind};

use crate::plan;

/// A fault that did nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissedFault {
    /// Its id in the scenario.
    pub id: String,
    /// Its kind, as scenarios name it.
    pub kind: &'static str,
    /// When it was to begin.
    pub at: Nanos,
    /// Whether the scenario lets it do nothing.
    pub optional: bool,
    /// Whether the contract of the system rules it out: it is not applicable, rather than missed.
    pub outside: bool,
    /// Why it did nothing, in words.
    pub why: String,
}

impl MissedFault {
    /// What did not happen, as a sentence.
    #[must_use]
    pub fn sentence(&self) -> String {
        let MissedFault { id, kind, at, why, .. } = self;
        format!("{id} ({kind} at {}) did nothing: {why}", squall_trace::text::time(*at))
    }
}

/// Why a fault did nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissReason {
    /// The node that it names is down.
    Down(NodeId),
    /// The node that it names has ended itself for good.
    Halted(NodeId),
    /// The node that it names is no member.
    NoMember(NodeId),
    /// No node that fits its target is up.
    NobodyUp,
    /// Its victims stop already.
    Stopping,
    /// `[budget] unavailable` does not allow it.
    Budget,
    /// `[budget] data-loss` does not allow it.
    DataLoss,
    /// No link of the shape is there.
    NoLink,
    /// No change of this kind makes sense for the members of the moment.
    NoChange,
    /// A change was asked for and never done; the last refusal, if there was one.
    NotDone(Option<&'static str>),
    /// The effect that a crash waits for did not come.
    NoEffect,
    /// No operation of the disk met it.
    NoOperation,
    /// What it waits for has happened only so often.
    NotMet {
        /// How often.
        seen: u32,
    },
    /// The storm had ended.
    Over,
    /// The contract of the system rules it out; what is so of the system.
    Outside(&'static str),
}

impl MissReason {
    fn words(self) -> String {
        match self {
            MissReason::Down(node) => format!("n{node} was down"),
            MissReason::Halted(node) => format!("n{node} had ended itself"),
            MissReason::NoMember(node) => format!("n{node} was no member"),
            MissReason::NobodyUp => "no node that fits its target was up".to_owned(),
            MissReason::Stopping => "its target was stopping already".to_owned(),
            MissReason::Budget => "[budget] unavailable was spent".to_owned(),
            MissReason::DataLoss => "[budget] data-loss was spent".to_owned(),
            MissReason::NoLink => "there was no such link".to_owned(),
            MissReason::NoChange => {
                "no such change made sense for the members of the moment".to_owned()
            }
            MissReason::NotDone(None) => "the change was not done in time".to_owned(),
            MissReason::NotDone(Some(refusal)) => {
                format!("the change was not done, and the last answer was {refusal}")
            }
            MissReason::NoEffect => "the effect that it waits for did not come".to_owned(),
            MissReason::NoOperation => "no operation of the disk met it".to_owned(),
            MissReason::NotMet { seen: 0 } => "what it waits for never happened".to_owned(),
            MissReason::NotMet { seen } => format!("what it waits for happened only {seen} times"),
            MissReason::Over => "the storm had ended".to_owned(),
            MissReason::Outside(why) => format!("not applicable to this system: {why}"),
        }
    }
}

/// Notes which faults did nothing.
#[derive(Debug, Default)]
pub(crate) struct Misses {
    /// Faults that have begun and wait for what they strike.
    waiting: Vec<FaultId>,
    found: Vec<(FaultId, MissReason)>,
}

impl Misses {
    /// A fault has begun that strikes when something comes.
    pub(crate) fn wait(&mut self, fault: FaultId) {
        self.waiting.push(fault);
    }

    /// A fault did nothing.
    pub(crate) fn note(&mut self, fault: FaultId, why: MissReason) {
        self.found.push((fault, why));
    }

    /// Takes in one event.
    #[inline]
    pub(crate) fn observe(&mut self, event: &Event) {
        if let Kind::Crash { fault, .. } | Kind::DiskFault { fault, .. } = &event.kind
            && !self.waiting.is_empty()
        {
            self.waiting.retain(|waiting| waiting != fault);
        }
    }

    /// The storm ends: what waits has done nothing.
    pub(crate) fn storm_ends(&mut self, plan: &Plan) {
        for fault in std::mem::take(&mut self.waiting) {
            let why = match plan::fault(plan, fault).fault {
                Fault::Crash(_) => MissReason::NoEffect,
                _ => MissReason::NoOperation,
            };
            self.found.push((fault, why));
        }
    }

    /// What did nothing, in the order of the plan.
    pub(crate) fn report(mut self, plan: &Plan) -> Vec<MissedFault> {
        self.found.sort_by_key(|(fault, _)| *fault);
        let missed = |(number, why): (FaultId, MissReason)| {
            let fault = plan::fault(plan, number);
            MissedFault {
                id: fault.id.clone(),
                kind: fault.fault.kind(),
                at: fault.at,
                optional: fault.optional,
                outside: matches!(why, MissReason::Outside(_)),
                why: why.words(),
            }
        };
        self.found.into_iter().map(missed).collect()
    }
}

/// Whether a fault that has begun has still to meet what it strikes.
pub(crate) fn waits(fault: &Fault) -> bool {
    match fault {
        Fault::Crash(crash) => crash.point != CrashPoint::Now,
        Fault::Disk(disk) => disk.fault.kind.is_lasting(),
        _ => false,
    }
}

/// Why a run in which scripted faults did nothing is inconclusive; `None` if all that
/// had to happen did.
pub(crate) fn inconclusive(missed: &[MissedFault]) -> Option<String> {
    let mut needed = missed.iter().filter(|fault| !fault.optional && !fault.outside);
    let first = needed.next()?.sentence();
    Some(match needed.count() {
        0 => first,
        1 => format!("{first}; one other scripted fault did nothing either"),
        more => format!("{first}; {more} other scripted faults did nothing either"),
    })
}
