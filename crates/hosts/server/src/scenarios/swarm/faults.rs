//! A builder for the equivalent of a `[[swarm]]` entry. All ranges include both ends.

use std::ops::RangeInclusive;

use squall_scenario::{
    CrashMode, CrashPointDistribution, DiskFaultOptions, EffectClass, FaultDistribution,
    FaultTarget, LinkSelector, MemberChangeDistribution, MemberChangeKind, Ppm,
    RandomFaultGenerator, Trigger, TriggerCondition, VoterBounds,
};
use squall_system::Nanos;
use squall_trace::Query;

pub(super) const PERCENT: Ppm = 10_000;

/// A series of faults of one kind. Each picks one of its targets, modes and triggers at random.
#[derive(Clone)]
pub(super) struct Faults(RandomFaultGenerator);

impl Faults {
    pub(super) fn new(fault: FaultDistribution) -> Self {
        Faults(RandomFaultGenerator {
            probability: 0,
            every: None,
            limit: None,
            duration: (0, 0),
            when: Vec::new(),
            aimed: 0,
            fault,
        })
    }

    /// Repeats the fault, with a mean gap that each seed draws from this range.
    pub(super) fn every(mut self, gap: RangeInclusive<Nanos>) -> Self {
        self.0.every = Some(gap.into_inner());
        self
    }

    pub(super) fn lasting(mut self, duration: RangeInclusive<Nanos>) -> Self {
        self.0.duration = duration.into_inner();
        self
    }

    pub(super) fn at_most(mut self, count: u64) -> Self {
        self.0.limit = Some(count);
        self
    }

    pub(super) fn on(mut self, triggers: impl IntoIterator<Item = TriggerCondition>) -> Self {
        self.0.when.extend(triggers);
        self
    }

    /// Injects the fault once, at this time after the cluster has formed.
    pub(super) fn once_at(self, time: Nanos) -> Self {
        self.on([event("k:cluster.formed").delayed(time)]).at_most(1)
    }

    /// Makes this percentage of the crashes interrupt an I/O operation.
    pub(super) fn inside(mut self, percent: u32, classes: &[EffectClass]) -> Self {
        let FaultDistribution::Crash { point, .. } = &mut self.0.fault else {
            unreachable!("only a crash interrupts an operation");
        };
        *point = CrashPointDistribution { chance: percent * PERCENT, classes: classes.into() };
        self
    }

    pub(super) fn into_generator(self, percent: u32) -> RandomFaultGenerator {
        assert!(self.0.every.is_some() || self.0.limit.is_some(), "the series must end");
        RandomFaultGenerator { probability: percent * PERCENT, ..self.0 }
    }
}

pub(super) fn event(filter: &str) -> TriggerCondition {
    let trigger = Trigger::Event(Query::parse(filter).expect("the filter is valid"));
    TriggerCondition { trigger, nth: 1, after: 0, times: 1, cooldown: 0 }
}

pub(super) fn crash(target: &[FaultTarget], how: &[CrashMode]) -> Faults {
    let point = CrashPointDistribution::default();
    Faults::new(FaultDistribution::Crash { target: target.into(), how: how.into(), point })
}

pub(super) fn pause(target: FaultTarget) -> Faults {
    Faults::new(FaultDistribution::Pause { target: vec![target], gradual: 80 * PERCENT })
}

pub(super) fn partition(shape: &[LinkSelector]) -> Faults {
    Faults::new(FaultDistribution::Partition { shape: shape.into() })
}

pub(super) fn clog(shape: &[LinkSelector]) -> Faults {
    Faults::new(FaultDistribution::Clog { shape: shape.into(), in_flight: true })
}

pub(super) fn disk(target: &[FaultTarget], fault: &[DiskFaultOptions]) -> Faults {
    Faults::new(FaultDistribution::Disk { target: target.into(), fault: fault.into() })
}

pub(super) fn task(name: &str, target: &[FaultTarget]) -> Faults {
    Faults::new(FaultDistribution::Task { name: name.into(), target: target.into() })
}

/// Returns stalls at one of the next `calls` entries of a function, or else file operations.
pub(super) fn stall(target: &[FaultTarget], function: Option<&str>, calls: u64) -> Faults {
    let function = function.map(String::from);
    Faults::new(FaultDistribution::ThreadStall {
        target: target.into(),
        call: (1, calls),
        function,
        late: None,
    })
}

/// Returns stalls that pick a thread from one of the next `handovers` on, and delay its wake-ups.
pub(super) fn late(target: &[FaultTarget], handovers: u64, delay: RangeInclusive<Nanos>) -> Faults {
    Faults::new(FaultDistribution::ThreadStall {
        target: target.into(),
        call: (1, handovers),
        function: None,
        late: Some(delay.into_inner()),
    })
}

/// Returns changes that keep the number of voters within one of `nodes`.
pub(super) fn membership(kinds: &[MemberChangeKind], nodes: u64) -> Faults {
    let voters = VoterBounds { min: (nodes - 1).max(1), max: nodes + 1 };
    let change = MemberChangeDistribution { kinds: kinds.into(), joint: 0, voters };
    Faults::new(FaultDistribution::Membership { change })
}
