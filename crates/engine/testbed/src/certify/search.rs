use std::ops::Range;

use squall_scenario::{
    Crash, CrashHow, CrashPoint, EffectClass, EffectStage, Fault, Plan, ScriptedFault, Target,
    Trigger, When,
};
use squall_sim::{Chance, Stream, StreamName};
use squall_system::{EffectKind, Nanos, NodeId};
use squall_trace::{Kind, Query, Verdict};

use super::{Certificate, Extent};
use crate::shrink::Run;

/// The random stream for sampling pairs. No `[[draw]]` entry can have this index.
const PAIRS: StreamName = StreamName::Draw(u64::MAX);

/// The range from which a pair samples its outcomes. The disk reduces the index modulo the actual
/// number of outcomes.
const OUTCOMES_DRAWN: u64 = 1 << 16;

/// Reruns `plan` with a crash at each crash point, and collects the failures. The plan should be
/// short; see [`script`].
///
/// The progress callback is called after every run with the number of crash points covered so far.
/// Return `false` from it to cancel the test.
pub fn certify(
    plan: &Plan,
    extent: Extent,
    run: &mut Run<'_>,
    go_on: &mut dyn FnMut(u64) -> bool,
) -> Certificate {
    let found = Certificate::default();
    let mut search = Search { plan, extent, run, go_on, found };
    let members = initial_members(plan);
    for node in 1..=members + plan.scenario.cluster.spares {
        let effects = search.node(node);
        if node <= members || effects > 0 {
            search.found.effects.insert(node, effects);
        }
    }
    search.pairs();
    search.found
}

/// A crash point: one way for one node to crash.
#[derive(Clone, Copy)]
struct Point {
    node: NodeId,
    effect: u32,
    place: EffectStage,
    how: CrashHow,
    outcome: u64,
}

struct Search<'a, 'b> {
    plan: &'a Plan,
    extent: Extent,
    run: &'a mut Run<'b>,
    go_on: &'a mut dyn FnMut(u64) -> bool,
    found: Certificate,
}

/// The state of a node at the moment of a crash.
#[derive(Clone, Copy)]
struct Moment {
    /// The effect that the node was about to perform.
    effect: EffectKind,
    /// The number of possible power failure outcomes.
    outcomes: u64,
}

/// The location at which an injected crash happened.
struct Fell {
    /// The effect that triggered the crash, and the number of outcomes at that moment.
    before: Moment,
    /// The same moment paired with the following effect, if that one would have started without a
    /// delay.
    next: Option<Moment>,
}

impl Search<'_, '_> {
    /// Covers this shard's effects on a node, and returns the number of the last one.
    fn node(&mut self, node: NodeId) -> u64 {
        let (mut effect, parts) = self.extent.part;
        let mut known = None;
        while !self.found.is_stopped {
            let first = Point {
                node,
                effect: effect as u32,
                place: EffectStage::Before,
                how: CrashHow::Power,
                outcome: 0,
            };
            let Some(next) = self.effect(first, known) else { break };
            known = next.filter(|_| parts == 1);
            effect += parts;
        }
        effect.saturating_sub(parts)
    }

    /// Covers all crash points of one effect. `known` is set if the moment before it was already
    /// covered as the moment after the previous effect.
    ///
    /// Returns `None` if the node never reaches this effect, and otherwise the value of `known` for
    /// the next effect.
    fn effect(&mut self, first: Point, known: Option<Moment>) -> Option<Option<Moment>> {
        let before = match known {
            Some(moment) => moment,
            None => {
                let before = self.crash(&[first])?.before;
                self.others(first, 1..before.outcomes, before.outcomes);
                before
            }
        };
        let Moment { effect: kind, outcomes } = before;
        let is_sync = matches!(kind, EffectKind::Sync | EffectKind::SyncDir);
        let (mut points, mut next) = (self.taken(outcomes), None);
        for place in places(kind) {
            let point = Point { place: *place, ..first };
            // Every state that a crash during a sync can leave is also an outcome of a crash just
            // before it.
            if *place == EffectStage::Inside && is_sync && outcomes <= self.extent.outcomes {
                points += outcomes.max(1);
                continue;
            }
            let (all, fell) = self.place(point, before);
            points += self.taken(all);
            next = fell.and_then(|fell| fell.next);
        }
        if kind.is_disk() {
            self.crash(&[Point { place: EffectStage::Inside, how: CrashHow::Kill, ..first }]);
            points += 1;
        }
        *self.found.points.entry(kind.name()).or_default() += points;
        Some(next)
    }

    /// Covers the outcomes of a crash during or after an effect. Returns their number and the
    /// location of the crash.
    ///
    /// A write adds one pending change, whose survival is the most significant digit of the outcome
    /// index. The lowest indices therefore lose the write and repeat the outcomes from before it,
    /// so they can be skipped.
    fn place(&mut self, point: Point, before: Moment) -> (u64, Option<Fell>) {
        let is_write = matches!(before.effect, EffectKind::Append | EffectKind::Write);
        let known = if is_write && 2 * before.outcomes <= self.extent.outcomes {
            before.outcomes
        } else {
            0
        };
        let fell = self.crash(&[Point { outcome: known, ..point }]);
        let all = fell.as_ref().map_or(0, |fell| fell.before.outcomes);
        if known > 0 && all == 2 * known {
            self.others(point, known + 1..all, all);
        } else {
            self.others(point, 0..known, all);
            self.others(point, known + 1..all, all);
        }
        (all, fell)
    }

    /// Returns how many of `all` outcomes are tested, and counts the rest as skipped.
    fn taken(&mut self, all: u64) -> u64 {
        let taken = all.clamp(1, self.extent.outcomes.max(1));
        self.found.left_out += all.max(1) - taken;
        taken
    }

    /// Runs those of the sampled outcomes whose index lies in `outcomes`.
    fn others(&mut self, point: Point, outcomes: Range<u64>, all: u64) {
        let taken = all.clamp(1, self.extent.outcomes.max(1));
        for number in 0..taken {
            // The product can overflow a `u64`.
            let outcome = (u128::from(number) * u128::from(all) / u128::from(taken)) as u64;
            if outcomes.contains(&outcome) {
                self.crash(&[Point { outcome, ..point }]);
            }
        }
    }

    /// Runs the plan with the given crashes and records the verdict. Returns the location of the
    /// first crash, or `None` if it never happened.
    fn crash(&mut self, points: &[Point]) -> Option<Fell> {
        if self.found.is_stopped {
            return None;
        }
        let mut plan = self.plan.clone();
        let faults = (1..)
            .zip(points)
            .map(|(number, point)| point.fault(self.plan, number, self.extent.down));
        plan.faults.splice(0..0, faults);
        let mut fell = None;
        let report = (self.run)(&plan, &mut |event| {
            // The injected crashes come first in the plan. Crashes with other fault numbers belong
            // to the scenario or to the second node.
            if let Kind::Crash { during, fault: 1, .. } = event.kind {
                fell = during;
            }
        });
        match (&report.verdict, fell) {
            (Verdict::Fail(_), _) => {
                let signature = report.verdict.signature().unwrap_or_default();
                self.found.failures.entry(signature).or_insert((0, plan)).0 += 1;
            }
            (Verdict::Unknown(why), Some(_)) => {
                let (count, first) = &mut self.found.undecided;
                *count += 1;
                if first.is_empty() {
                    first.clone_from(why);
                }
            }
            _ => {}
        }
        self.found.is_stopped = !(self.go_on)(self.found.runs());
        let moment = |effect| Moment { effect, outcomes: report.outcomes };
        fell.map(|effect| Fell { before: moment(effect), next: report.next_effect.map(moment) })
    }

    /// Runs this shard's random pairs of crash points, each on two different nodes.
    fn pairs(&mut self) {
        let mut stream = Chance::new(self.plan.seed).stream(PAIRS);
        let nodes: Vec<(NodeId, u64)> = self.found.effects.clone().into_iter().collect();
        let nodes: Vec<_> = nodes.into_iter().filter(|(_, effects)| *effects > 0).collect();
        let (part, parts) = self.extent.part;
        for number in 0..self.extent.pairs {
            if nodes.len() < 2 || self.found.is_stopped {
                return;
            }
            let first = stream.below(nodes.len() as u64) as usize;
            let second = (first + 1 + stream.below(nodes.len() as u64 - 1) as usize) % nodes.len();
            let points = [first, second].map(|place| Point::drawn(nodes[place], &mut stream));
            if number % parts == part - 1 {
                self.crash(&points);
                self.found.pairs += 1;
            }
        }
    }
}

impl Point {
    fn drawn((node, effects): (NodeId, u64), stream: &mut Stream) -> Self {
        let effect = 1 + stream.below(effects) as u32;
        let place = *stream.pick(&EffectStage::ALL);
        let outcome = stream.below(OUTCOMES_DRAWN);
        Point { node, effect, place, how: CrashHow::Power, outcome }
    }

    fn fault(self, plan: &Plan, number: u32, down: Nanos) -> ScriptedFault {
        let Point { node, effect: n, place, how, outcome } = self;
        let (of, outcome) = (EffectClass::Any, (how == CrashHow::Power).then_some(outcome));
        let point = CrashPoint::Effect { n, of, place, outcome };
        let fault = Fault::Crash(Crash { target: Target::Node(node), how, point });
        // A crash can only be armed on a running node, and a spare doesn't run until it is added.
        let when = (node > initial_members(plan)).then(|| {
            let start = Query::parse(&format!("k:node.start node:n{node}")).expect("valid filter");
            When { what: Trigger::Event(start), nth: 1, after: 0, times: 1, every: 0 }
        });
        ScriptedFault {
            id: format!("crash{number}"),
            at: 0,
            lasts: down,
            when,
            optional: true,
            fault,
        }
    }
}

/// Returns the stages, other than "before", at which a crash is tested for this type of effect.
fn places(kind: EffectKind) -> &'static [EffectStage] {
    match kind {
        EffectKind::Send => &[EffectStage::After],
        kind if kind.is_disk() => &[EffectStage::Inside, EffectStage::After],
        _ => &[],
    }
}

/// Returns the number of nodes that run from the start.
fn initial_members(plan: &Plan) -> u64 {
    plan.scenario.cluster.nodes + plan.scenario.cluster.learners
}
