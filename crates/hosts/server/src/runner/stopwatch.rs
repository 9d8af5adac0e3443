//! The measurement of a run's [`Cost`].

use std::cmp::Reverse;
use std::time::Duration;

use squall_linux::Meter;
use squall_trace::{Event, EventKind, Phase};

use crate::cost::{CallCount, Cost, ProgramCost};

const STARTUP: &str = "startup";

/// Divides the CPU time of a run among its phases.
pub(super) struct Stopwatch {
    meter: Meter,
    /// The CPU time that this thread had used before the run.
    tracer_start: Duration,
    phases: Vec<(&'static str, Duration)>,
    /// The phase of the latest event.
    phase: &'static str,
}

impl Stopwatch {
    pub(super) fn start() -> Self {
        Stopwatch {
            meter: Meter::default(),
            tracer_start: Meter::tracer_time(),
            phases: Vec::new(),
            phase: STARTUP,
        }
    }

    /// Returns the meter for the simulation's kernels.
    pub(super) fn meter(&self) -> Meter {
        self.meter.clone()
    }

    pub(super) fn observe(&mut self, event: &Event) {
        let phase = match event.kind {
            EventKind::Formed {} if self.phase == STARTUP => Phase::Faults.name(),
            EventKind::Phase { name } if name != Phase::Faults => name.name(),
            _ => self.phase,
        };

        if phase != self.phase {
            self.charge();
            self.phase = phase;
        }
    }

    fn tracer_time(&self) -> Duration {
        Meter::tracer_time().saturating_sub(self.tracer_start)
    }

    /// Adds the CPU time that no phase accounts for yet to the current one.
    fn charge(&mut self) {
        let total = self.tracer_time() + self.meter.program_times().values().sum::<Duration>();
        let charged = self.phases.iter().map(|(_, time)| time).sum();
        let time = total.saturating_sub(charged);

        match self.phases.iter_mut().find(|(phase, _)| *phase == self.phase) {
            Some((_, known)) => *known += time,
            None => self.phases.push((self.phase, time)),
        }
    }

    pub(super) fn finish(mut self) -> Cost {
        self.charge();
        let tracer_time = self.tracer_time();

        let mut times = self.meter.program_times();
        let program = |(name, starts)| {
            let cpu_time = times.remove(&name).unwrap_or_default();
            ProgramCost { name, cpu_time, starts }
        };
        let mut programs: Vec<_> = self.meter.starts().into_iter().map(program).collect();
        programs.sort_by_key(|program| Reverse(program.cpu_time));

        let call = |((name, has_failed), count)| CallCount { name, has_failed, count };
        let mut calls: Vec<_> = self.meter.stops().into_iter().map(call).collect();
        calls.sort_by_key(|call| Reverse(call.count));

        Cost { phases: self.phases, programs, tracer_time, calls }
    }
}
