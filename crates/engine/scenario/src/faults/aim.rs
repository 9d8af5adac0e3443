//! Aims random faults at protocol events.
//!
//! Many bugs need a fault within a few milliseconds of a particular step: a crash just after a
//! vote, or a partition while a snapshot is in flight. A fault at a random time rarely hits such a
//! window. An *aimed* fault instead waits for an event, and targets the nodes that the event
//! involves.
//!
//! The events are derived from the declarations of the Raft events, message types and coverage
//! points, and the targets from the declarations of the faults. Every kind of fault is therefore
//! combined with every kind of event, including kinds that are added later.

use std::sync::LazyLock;

use squall_environment::RngStream;
use squall_system::options::{MILLISECOND, Ppm};
use squall_system::{MessageKind, Nanos, RaftEventKind, Role};
use squall_trace::{CoveragePoint, Query};

use super::{
    Endpoint, Fault, FaultTarget, LinkSelector, MessageSelector, ScriptedFault, Trigger,
    TriggerCondition,
};

/// The maximum number of kinds of event that one generator aims at in one run.
const MAX_TRIGGERS: u64 = 3;

/// The upper bounds from which the maximum delay between an event and its fault is chosen. They
/// correspond to no delay (half of the choices), a disk write, a round trip and an election
/// timeout.
const MAX_DELAYS: [Nanos; 6] = [0, 0, 0, 2 * MILLISECOND, 20 * MILLISECOND, 200 * MILLISECOND];

/// The probability that an aimed fault ends at a later state transition. `hold` faults use
/// `HOLD_UNTIL_PROBABILITY` instead.
const UNTIL_PROBABILITY: Ppm = 300_000;
const HOLD_UNTIL_PROBABILITY: Ppm = 800_000;

/// The triggers for a node's state transitions and for admin requests.
static TRANSITIONS: LazyLock<Vec<Trigger>> = LazyLock::new(|| {
    let filters = RaftEventKind::ALL.into_iter().flat_map(|kind| {
        let name = kind.name();
        match kind {
            RaftEventKind::Role => {
                Role::ALL.map(|role| format!("k:{name} role:{}", role.name())).to_vec()
            }
            RaftEventKind::Append => vec![format!("k:{name} entry:conf")],
            // These events occur for every request, so faults at random times already hit them.
            RaftEventKind::Persisted
            | RaftEventKind::Commit
            | RaftEventKind::Apply
            | RaftEventKind::Read
            | RaftEventKind::Proposed => Vec::new(),
            _ => vec![format!("k:{name}")],
        }
    });
    filters.chain(["k:node.start", "k:admin.invoke"].map(String::from)).map(event).collect()
});

static SENDS: LazyLock<Vec<Trigger>> = LazyLock::new(|| message_events("msg.send"));

static RECEIPTS: LazyLock<Vec<Trigger>> = LazyLock::new(|| message_events("msg.recv"));

fn message_events(event_kind: &str) -> Vec<Trigger> {
    MessageKind::ALL.map(|kind| event(format!("k:{event_kind} type:{}", kind.name()))).to_vec()
}

fn event(filter: String) -> Trigger {
    Trigger::Event(Query::parse(&filter).expect("the filter is valid"))
}

/// The protocol events that one `[[swarm]]` entry aims its faults at in one run.
///
/// A run concentrates on a few kinds of event, because some bugs need the same disturbance several
/// times in a row, such as the crash of each new leader in *Raft figure 8*.
#[derive(Clone, Debug)]
pub struct Aim {
    conditions: Vec<TriggerCondition>,
}

impl Aim {
    /// Chooses the events at which one generator aims its faults. `fault` is any one of those
    /// faults.
    pub fn sample(fault: &Fault, stream: &mut RngStream) -> Aim {
        let is_hold = matches!(fault, Fault::Hold(_));
        let count = 1 + stream.uniform_below(MAX_TRIGGERS);
        let condition = |_| {
            let trigger = if is_hold { stream.choose(&SENDS).clone() } else { any_trigger(stream) };
            let after = if is_hold { 0 } else { delay(stream) };
            // The cooldown makes faults that wait for the same event fire one at a time.
            TriggerCondition { trigger, nth: 1, after, times: 1, cooldown: MILLISECOND }
        };
        Aim { conditions: (0..count).map(condition).collect() }
    }

    /// Makes `planned` wait for one of the chosen events and, in most cases, target the nodes that
    /// the event involves. The fault may also be given a later state transition at which to end
    /// early.
    pub fn apply(&self, planned: &mut ScriptedFault, stream: &mut RngStream) {
        planned.when = Some(stream.choose(&self.conditions).clone());

        let fault = &mut planned.fault;
        let until = if matches!(fault, Fault::Hold(_)) {
            HOLD_UNTIL_PROBABILITY
        } else {
            UNTIL_PROBABILITY
        };
        if stream.with_probability(until) && fault.why_until_is_invalid().is_none() {
            let trigger = stream.choose(&TRANSITIONS).clone();
            let after = delay(stream);
            planned.until =
                Some(TriggerCondition { trigger, nth: 1, after, times: 1, cooldown: 0 });
        }

        match stream.uniform_below(6) {
            0 => {}
            1 | 2 => retarget(fault, FaultTarget::Peer, FaultTarget::Subject, stream),
            _ => retarget(fault, FaultTarget::Subject, FaultTarget::Peer, stream),
        }
    }
}

/// Chooses a state transition in half of the cases, and otherwise a coverage point or a message.
fn any_trigger(stream: &mut RngStream) -> Trigger {
    match stream.uniform_below(8) {
        0 => stream.choose(&SENDS).clone(),
        1 => stream.choose(&RECEIPTS).clone(),
        2 | 3 => Trigger::Coverage(*stream.choose(CoveragePoint::ALL)),
        _ => stream.choose(&TRANSITIONS).clone(),
    }
}

/// Directs a fault at `near`, one of the two nodes of the triggering event. A fault that affects a
/// single link gets the one from `near` to `far`.
fn retarget(fault: &mut Fault, near: FaultTarget, far: FaultTarget, stream: &mut RngStream) {
    for target in fault.targets_mut() {
        if !matches!(target, FaultTarget::All | FaultTarget::Node(_)) {
            *target = near;
        }
    }

    if let Fault::Links(links) = fault {
        let sides = [LinkSelector::Isolate, LinkSelector::Mute, LinkSelector::Deaf];
        links.shape.get_or_insert(stream.choose(&sides)(near));
        // A fault that affects only one type of message can make one protocol step fail while
        // related steps succeed.
        if links.kinds.is_empty() && stream.uniform_below(4) > 0 {
            links.kinds = vec![MessageSelector::Kind(*stream.choose(&MessageKind::ALL))];
        }
    }

    let from = Endpoint::Nodes(near);
    let to = Endpoint::Nodes(far);
    match fault.link_selector_mut() {
        Some(shape @ LinkSelector::Pair) => *shape = LinkSelector::Pairs(vec![(from, to)]),
        Some(shape @ LinkSelector::OneWay) => *shape = LinkSelector::FromTo(vec![from], vec![to]),
        _ => {}
    }
}

fn delay(stream: &mut RngStream) -> Nanos {
    let max = *stream.choose(&MAX_DELAYS);
    stream.uniform_between(0, max)
}
