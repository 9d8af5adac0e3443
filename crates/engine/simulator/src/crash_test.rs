//! The exhaustive crash test: crashes each node at every effect of a short run.
//!
//! Many recovery bugs appear only if a node crashes between two particular writes and loses a
//! particular subset of its unsynced data. Random faults rarely hit such a window, so this module
//! enumerates the windows instead, in the manner of ALICE (Pillai et al., *All File Systems Are Not
//! Created Equal*, OSDI 2014).
//!
//! [`limit_plan_operations`] turns a plan into a short run with a fixed list of operations. [`crash_test`] reruns
//! it once for every *crash point*, which consists of a node, one of its effects, a stage of that
//! effect, and a power failure *outcome* that selects which unsynced data survives. Each rerun is
//! identical to the original up to the crash, and goes through all the usual checks.
//!
//! | Effect | Crash points |
//! |---|---|
//! | disk operation | a power failure before, during and after it, with each outcome; a kill during it |
//! | message or reply | a power failure before and after it |
//! | timer | a power failure before it |
//!
//! # Equivalent crash points
//!
//! Crash points that leave the same files at the same virtual time share one run. Consider a node
//! that performs `append A; append B; sync`, where each unsynced append either survives or is lost:
//!
//! * Crashing after `append A` is the same as crashing before `append B`.
//! * Of the four outcomes after `append B`, the two that lose B were covered before `append B`.
//! * A crash during the sync leaves some subset of A and B, all of which were covered before the
//!   sync.
//!
//! The number of runs is at most the number of effects times a small multiple of
//! [`CrashTestOptions::max_outcomes`]. Pairs of crash points on two nodes are too numerous to
//! enumerate, so they are sampled.
//!
//! # Limitations
//!
//! The test doesn't cover a second crash of a node during its recovery, or the effects of a node
//! after the scenario itself has crashed it. Outcomes beyond the limit are counted in
//! [`CrashTestReport::skipped_outcomes`].

use std::collections::BTreeMap;
use std::ops::Range;

use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_scenario::{
    Crash, CrashMode, CrashPoint, EffectClass, EffectStage, Fault, FaultTarget, Plan,
    ScriptedFault, Trigger, TriggerCondition,
};
use squall_system::options::MILLISECOND;
use squall_system::{EffectKind, Nanos, NodeId, NodeSet};
use squall_trace::{EventKind, Phase, Query, Signature, Verdict};

use crate::shrink::operations::fault_phase_operations;
use crate::shrink::{RunFn, ShrinkCandidate};

/// How long the fault phase continues after the last operation completes.
const MARGIN: Nanos = 60 * MILLISECOND;

/// The upper limit on the per-attempt client timeout. It keeps a request that is lost in a crash
/// from prolonging the run.
const MAX_ATTEMPT_TIMEOUT: Nanos = 100 * MILLISECOND;

/// The random stream for sampling pairs of crash points. Its index cannot collide with that of a
/// scenario's `[[draw]]` entry.
const PAIRS: StreamKey = StreamKey::Swarm(u64::MAX);

/// The exclusive upper bound for the random index that selects the disk state after a power
/// failure. The disk reduces the index modulo the actual number of possible states.
const SAMPLED_OUTCOMES: u64 = 1 << 16;

/// Settings that control the scope of an exhaustive crash test.
#[derive(Clone, Copy, Debug)]
pub struct CrashTestOptions {
    /// The maximum number of disk states (combinations of surviving unsynced writes) to test per
    /// power failure. If there are more, an evenly spaced sample is tested.
    pub max_outcomes: u64,
    /// The number of additional runs in which two different nodes crash at random points.
    pub pairs: u64,
    /// How long a crashed node stays down, in nanoseconds.
    pub downtime: Nanos,
    /// The shard to run when the test is split across machines, as `(index, count)` with a 1-based
    /// index. Each shard covers every `count`-th effect.
    pub shard: (u64, u64),
}

/// The coverage and the failures of an exhaustive crash test.
#[derive(Clone, Debug, Default)]
pub struct CrashTestReport {
    /// For each node, the 1-based position of the last effect at which a crash was tested.
    pub effects: BTreeMap<NodeId, u64>,
    /// The spare nodes that were not tested, because they never join the cluster during the
    /// shortened run.
    pub idle_spares: NodeSet,
    /// The number of crash points covered, by type of effect.
    pub points: BTreeMap<&'static str, u64>,
    /// The number of runs in which two nodes were crashed at randomly chosen points.
    pub pairs: u64,
    /// The number of possible disk states after a power failure that went untested because of
    /// [`CrashTestOptions::max_outcomes`].
    pub skipped_outcomes: u64,
    /// The number of inconclusive runs, and the reason given for the first one.
    pub inconclusive: (u64, String),
    /// For each failure signature, the number of runs that failed with it and the plan of the first
    /// such run.
    pub failures: BTreeMap<Signature, (u64, Plan)>,
    /// Whether the progress callback cancelled the test.
    pub is_cancelled: bool,
}

impl CrashTestReport {
    /// Returns the total number of crash points and crash point pairs covered. Equivalent crash
    /// points are counted separately, even though they share one simulation.
    #[must_use]
    pub fn points_covered(&self) -> u64 {
        self.points.values().sum::<u64>() + self.pairs
    }
}

/// An error indicating that a plan is unsuitable for an exhaustive crash test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CrashTestPlanError {
    /// The run fails even without an added crash. Holds the failure's signature.
    AlreadyFails(Signature),
    /// The clients issue no operations.
    NoOperations,
}

/// Creates a short plan for [`crash_test`] that replays the first `operations` client operations of
/// `plan`.
///
/// The fault phase ends shortly after the last of these operations, and later faults are dropped.
/// If a required membership change adds a spare node, the fault phase lasts until the change
/// completes.
///
/// # Errors
///
/// Returns an error if the original or the shortened run fails, or if there are no operations.
pub fn limit_plan_operations(
    plan: &Plan,
    operations: usize,
    run: &mut RunFn<'_>,
) -> Result<Plan, CrashTestPlanError> {
    let mut short = ShrinkCandidate::from_plan(plan);

    let mut signature = None;
    let mut script =
        fault_phase_operations(|observer| signature = run(plan, observer).verdict.signature());
    script.truncate(operations);
    if let Some(signature) = signature {
        return Err(CrashTestPlanError::AlreadyFails(signature));
    }

    let Some(last) = script.last() else { return Err(CrashTestPlanError::NoOperations) };
    let mut ends = last.at;

    // The added crashes and the shorter workload change the run. Its assertions no longer apply, and
    // its faults may lose their effect.
    short.scenario.assertions.clear();
    short.scenario.faults.iter_mut().for_each(|fault| fault.optional = true);
    let workload = &mut short.scenario.workload;
    workload.script = script;
    workload.attempt_timeout = workload.attempt_timeout.min(MAX_ATTEMPT_TIMEOUT);

    // Run the script once to find out when its last operation completes.
    let mut in_fault_phase = true;
    let adds_spare = plan.faults.iter().any(|planned| {
        !planned.optional && matches!(planned.fault, Fault::Reconfigure(_) | Fault::Membership(_))
    }) && plan.scenario.cluster.spares > 0;
    let report =
        run(&crate::build_plan(&short.scenario, short.seed), &mut |event| match event.kind {
            EventKind::Phase { name } => in_fault_phase = name == Phase::Faults,
            EventKind::Return { .. } if in_fault_phase => ends = event.at,
            EventKind::AdminDone { .. } if adds_spare => ends = event.at,
            _ => {}
        });
    if let Some(signature) = report.verdict.signature() {
        return Err(CrashTestPlanError::AlreadyFails(signature));
    }

    short.scenario.limits.duration = ends + MARGIN;
    short.scenario.faults.retain(|fault| fault.at < ends + MARGIN);
    Ok(crate::build_plan(&short.scenario, short.seed))
}

/// Reruns `plan` with a crash at each crash point, and collects the failures. The plan should be
/// short; see [`limit_plan_operations`].
///
/// The progress callback is called after every run with the number of crash points covered so far.
/// Return `false` from it to cancel the test.
pub fn crash_test(
    plan: &Plan,
    options: CrashTestOptions,
    run: &mut RunFn<'_>,
    on_progress: &mut dyn FnMut(u64) -> bool,
) -> CrashTestReport {
    let report = CrashTestReport::default();
    let mut search = Search { plan, options, run, on_progress, report };

    let members = initial_members(plan);
    for node in 1..=members + plan.scenario.cluster.spares {
        let effects = search.cover_node(node);
        if node <= members || effects > 0 {
            search.report.effects.insert(node, effects);
        } else if !search.report.is_cancelled {
            search.report.idle_spares.insert(node);
        }
    }

    search.cover_pairs();
    search.report
}

/// A crash point, which specifies the node to crash, the effect at which it crashes, and how.
#[derive(Clone, Copy)]
struct CrashSpec {
    node: NodeId,
    effect: u32,
    stage: EffectStage,
    how: CrashMode,
    outcome: u64,
}

struct Search<'a, 'b> {
    plan: &'a Plan,
    options: CrashTestOptions,
    run: &'a mut RunFn<'b>,
    on_progress: &'a mut dyn FnMut(u64) -> bool,
    report: CrashTestReport,
}

/// The state of a node at the moment of a crash.
#[derive(Clone, Copy)]
struct CrashState {
    /// The effect that the node was about to perform.
    effect: EffectKind,
    /// The number of different disk states that a power failure could leave at this moment.
    outcomes: u64,
}

/// The position in a node's sequence of effects at which an injected crash happened.
struct CrashSite {
    /// The effect that triggered the crash, and the number of disk states that the crash could have
    /// left.
    before: CrashState,
    /// The node's state just before its next effect, if that effect would have started at the same
    /// instant. Crashing before that effect would be equivalent to this crash.
    next: Option<CrashState>,
}

impl Search<'_, '_> {
    /// Tests a crash at each of the node's effects that are assigned to this shard. Returns the
    /// 1-based position of the last effect tested.
    fn cover_node(&mut self, node: NodeId) -> u64 {
        let (mut effect, shards) = self.options.shard;
        let mut known = None;
        while !self.report.is_cancelled {
            let first = CrashSpec {
                node,
                effect: effect as u32,
                stage: EffectStage::Before,
                how: CrashMode::Power,
                outcome: 0,
            };
            let Some(next) = self.cover_effect(first, known) else { break };
            // With several shards, this shard's next effect is not the node's next one.
            known = next.filter(|_| shards == 1);
            effect = effect.saturating_add(shards);
        }
        effect.saturating_sub(shards)
    }

    /// Tests all crash points of one effect. Returns `None` if the node never reaches the effect,
    /// and otherwise the value to pass as `known` for the next effect.
    ///
    /// If `known` is set, a crash before this effect is equivalent to the crash after the previous
    /// effect, so it is skipped.
    fn cover_effect(
        &mut self,
        first: CrashSpec,
        known: Option<CrashState>,
    ) -> Option<Option<CrashState>> {
        let before = match known {
            Some(state) => state,
            None => {
                let before = self.crash(&[first])?.before;
                self.cover_outcomes(first, 1..before.outcomes, before.outcomes);
                before
            }
        };

        let CrashState { effect: kind, outcomes } = before;
        let is_sync = matches!(kind, EffectKind::Sync | EffectKind::SyncDir);
        let mut points = self.count_tested(outcomes);
        let mut next = None;
        for stage in stages(kind) {
            let point = CrashSpec { stage: *stage, ..first };
            // Every state that a crash during a sync can leave is also an outcome of a crash just
            // before it.
            if *stage == EffectStage::Inside && is_sync && outcomes <= self.options.max_outcomes {
                points += outcomes.max(1);
                continue;
            }

            let (all, site) = self.cover_stage(point, before);
            points += self.count_tested(all);
            next = site.and_then(|site| site.next);
        }

        if kind.is_disk_effect() {
            self.crash(&[CrashSpec { stage: EffectStage::Inside, how: CrashMode::Kill, ..first }]);
            points += 1;
        }

        *self.report.points.entry(kind.name()).or_default() += points;
        Some(next)
    }

    /// Tests the disk states (outcomes) that a power failure during or after an effect can leave.
    /// Returns the number of outcomes and the position at which the crash happened.
    ///
    /// A write adds one unsynced change, and the most significant digit of the outcome index says
    /// whether that change survives. The lowest indices therefore lose the write. They repeat the
    /// outcomes of a crash before the write, and are skipped.
    fn cover_stage(&mut self, point: CrashSpec, before: CrashState) -> (u64, Option<CrashSite>) {
        let is_write = matches!(before.effect, EffectKind::Append | EffectKind::Write);
        let known = if is_write && 2 * before.outcomes <= self.options.max_outcomes {
            before.outcomes
        } else {
            0
        };

        let site = self.crash(&[CrashSpec { outcome: known, ..point }]);
        let all = site.as_ref().map_or(0, |site| site.before.outcomes);
        if known > 0 && all == 2 * known {
            self.cover_outcomes(point, known + 1..all, all);
        } else {
            self.cover_outcomes(point, 0..known, all);
            self.cover_outcomes(point, known + 1..all, all);
        }
        (all, site)
    }

    /// Returns how many of the `all` possible disk states after a power failure will be tested,
    /// given the configured limit. The rest are counted as skipped in the report.
    fn count_tested(&mut self, all: u64) -> u64 {
        let tested = all.clamp(1, self.options.max_outcomes.max(1));
        self.report.skipped_outcomes += all.max(1) - tested;
        tested
    }

    /// Tests a sample of the disk states that a power failure can leave. The sample is evenly
    /// spaced over `all` states, but only the indexes in the range `outcomes` are tested.
    fn cover_outcomes(&mut self, point: CrashSpec, outcomes: Range<u64>, all: u64) {
        let tested = all.clamp(1, self.options.max_outcomes.max(1));
        for number in 0..tested {
            // The product can overflow a `u64`.
            let outcome = (u128::from(number) * u128::from(all) / u128::from(tested)) as u64;
            if outcomes.contains(&outcome) {
                self.crash(&[CrashSpec { outcome, ..point }]);
            }
        }
    }

    /// Runs the plan with the given crashes and records the verdict. Returns the location of the
    /// first crash, or `None` if it never happened.
    fn crash(&mut self, points: &[CrashSpec]) -> Option<CrashSite> {
        if self.report.is_cancelled {
            return None;
        }

        let mut plan = self.plan.clone();
        let faults = (1..)
            .zip(points)
            .map(|(number, point)| point.fault(self.plan, number, self.options.downtime));
        plan.faults.splice(0..0, faults);
        crate::plan::assign_unique_ids(&mut plan.faults);

        let mut site = None;
        let report = (self.run)(&plan, &mut |event| {
            // The injected crashes come first in the plan. Crashes with other fault numbers belong
            // to the scenario or to the second node.
            if let EventKind::Crash { during, fault: Some(1), .. } = event.kind {
                site = during;
            }
        });

        match (&report.verdict, site) {
            (Verdict::Fail(violations), _) => {
                let signature = violations[0].signature.clone();
                self.report.failures.entry(signature).or_insert((0, plan)).0 += 1;
            }
            (Verdict::Unknown(why), Some(_)) => {
                let (count, first) = &mut self.report.inconclusive;
                *count += 1;
                if first.is_empty() {
                    first.clone_from(&why.reason);
                }
            }
            _ => {}
        }

        self.report.is_cancelled = !(self.on_progress)(self.report.points_covered());
        let state = |effect| CrashState { effect, outcomes: report.crash_outcomes };
        site.map(|effect| CrashSite { before: state(effect), next: report.next_effect.map(state) })
    }

    /// Performs this shard's portion of the two-crash runs, in which two different nodes crash at
    /// random points.
    fn cover_pairs(&mut self) {
        let mut stream = KeyedRng::new(self.plan.seed).stream(PAIRS);
        let nodes: Vec<(NodeId, u64)> = self.report.effects.clone().into_iter().collect();
        let nodes: Vec<_> = nodes.into_iter().filter(|(_, effects)| *effects > 0).collect();
        let (shard, shards) = self.options.shard;

        for number in 0..self.options.pairs {
            if nodes.len() < 2 || self.report.is_cancelled {
                return;
            }

            let first = stream.uniform_below(nodes.len() as u64) as usize;
            let second =
                (first + 1 + stream.uniform_below(nodes.len() as u64 - 1) as usize) % nodes.len();
            let points = [first, second].map(|index| CrashSpec::random(nodes[index], &mut stream));

            // Every shard draws all pairs, so that the shards agree on them.
            if number % shards == shard - 1 {
                self.crash(&points);
                self.report.pairs += 1;
            }
        }
    }
}

impl CrashSpec {
    fn random((node, effects): (NodeId, u64), stream: &mut RngStream) -> Self {
        let effect = 1 + stream.uniform_below(effects) as u32;
        let stage = *stream.choose(&EffectStage::ALL);
        let outcome = stream.uniform_below(SAMPLED_OUTCOMES);
        CrashSpec { node, effect, stage, how: CrashMode::Power, outcome }
    }

    fn fault(self, plan: &Plan, number: u32, downtime: Nanos) -> ScriptedFault {
        let CrashSpec { node, effect: n, stage, how, outcome } = self;
        let class = EffectClass::Any;
        let outcome = (how == CrashMode::Power).then_some(outcome);
        let point = CrashPoint::Effect { n, class, stage, outcome };
        let fault = Fault::Crash(Crash { target: FaultTarget::Node(node), how, point });

        // A crash can only be armed on a running node, and a spare doesn't run until it is added.
        let when = (node > initial_members(plan)).then(|| {
            let start = Query::parse(&format!("k:node.start node:n{node}")).expect("valid filter");
            TriggerCondition {
                trigger: Trigger::Event(start),
                nth: 1,
                after: 0,
                times: 1,
                cooldown: 0,
            }
        });

        ScriptedFault {
            id: format!("crash{number}"),
            at: 0,
            duration: downtime,
            when,
            until: None,
            optional: true,
            fault,
        }
    }
}

/// Returns the stages of this type of effect at which a crash is tested, in addition to a crash
/// just before the effect.
fn stages(kind: EffectKind) -> &'static [EffectStage] {
    match kind {
        EffectKind::Send | EffectKind::Reply => &[EffectStage::After],
        kind if kind.is_disk_effect() => &[EffectStage::Inside, EffectStage::After],
        _ => &[],
    }
}

/// Returns the number of initial cluster members, excluding spare nodes.
fn initial_members(plan: &Plan) -> u64 {
    plan.scenario.cluster.nodes + plan.scenario.cluster.learners
}
