//! The real cost of a run, and the explanation of a high one.

use std::time::Duration;

/// The CPU time from which a run counts as slow. A short run of etcd takes about a second.
const SLOW_RUN: Duration = Duration::from_secs(10);

/// The least share of the CPU time, in percent, from which Squall's own work shows that system calls
/// dominate a run. A stop costs the program about as much again.
const MIN_TRACER_SHARE: u64 = 25;

/// The cost of one simulation on the host.
///
/// The counts repeat almost exactly. The times vary with the load of the host, and never influence
/// the run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Cost {
    /// The CPU time of each phase, in order. `formation` is the part of the fault phase in which the
    /// cluster forms.
    pub phases: Vec<(&'static str, Duration)>,
    /// The programs, starting with the most expensive one.
    pub programs: Vec<ProgramCost>,
    /// The CPU time of Squall itself, most of which goes to the programs' system calls.
    pub tracer_time: Duration,
    /// The system calls that Squall has handled, starting with the most frequent one.
    pub calls: Vec<CallCount>,
}

/// The cost of all processes that have run one program.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ProgramCost {
    /// The program's file name.
    pub name: String,
    /// The CPU time, in the program and in the host's kernel.
    pub cpu_time: Duration,
    /// The number of times that the program was started.
    pub starts: u64,
}

/// The number of times that the programs have made one system call.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CallCount {
    /// The call's name. `rdtsc` and `fault` stand for the instructions that Squall intercepts.
    pub name: &'static str,
    /// Whether these calls have failed. The other calls of the same name are counted separately.
    pub has_failed: bool,
    /// The number of calls.
    pub count: u64,
}

impl Cost {
    /// Returns the CPU time of the programs and of Squall together.
    #[must_use]
    pub fn cpu_time(&self) -> Duration {
        self.tracer_time + self.programs.iter().map(|program| program.cpu_time).sum::<Duration>()
    }

    /// Returns the number of system calls that Squall has handled.
    #[must_use]
    pub fn call_count(&self) -> u64 {
        self.calls.iter().map(|call| call.count).sum()
    }

    /// Returns `time` as a percentage of the [total](Self::cpu_time).
    #[must_use]
    pub fn share_of_time(&self, time: Duration) -> u64 {
        percentage(time.as_nanos(), self.cpu_time().as_nanos())
    }

    /// Returns the percentage of all calls that `call` accounts for.
    #[must_use]
    pub fn share_of_calls(&self, call: &CallCount) -> u64 {
        percentage(call.count.into(), self.call_count().into())
    }

    /// Names the main cause of a high cost, as in "most system calls are `openat` and fail". Returns
    /// `None` if the run has taken less than ten CPU-seconds.
    #[must_use]
    pub fn cause_of_slowness(&self) -> Option<String> {
        if self.cpu_time() < SLOW_RUN {
            return None;
        }

        if self.share_of_time(self.tracer_time) < MIN_TRACER_SHARE {
            let ProgramCost { name, cpu_time, starts } = self.programs.first()?;
            let share = self.share_of_time(*cpu_time);
            return Some(format!(
                "{share}% of the time goes to `{name}` itself (starts: {starts})"
            ));
        }

        let call = self.calls.first()?;
        let name = call.name;
        let share = self.share_of_calls(call);
        if name.ends_with("nanosleep") || name == "futex" {
            return Some(format!(
                "{share}% of its system calls are `{name}`, so `timer-slack` may help"
            ));
        }

        let failure = if call.has_failed { " and fail" } else { "" };
        Some(match share {
            51.. => format!("most system calls are `{name}`{failure}"),
            _ => format!("it makes many system calls, of which {share}% are `{name}`{failure}"),
        })
    }
}

fn percentage(part: u128, total: u128) -> u64 {
    (100 * part + total / 2).checked_div(total).unwrap_or(0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the cause of a run with these CPU times and 100 calls.
    fn cause(java_seconds: u64, tracer_seconds: u64, failed_opens: u64) -> Option<String> {
        let cpu_time = Duration::from_secs(java_seconds);
        let others = (100 - failed_opens) / 2;
        let call = |name, has_failed, count| CallCount { name, has_failed, count };
        let cost = Cost {
            phases: Vec::new(),
            programs: vec![ProgramCost { name: "java".to_owned(), cpu_time, starts: 6 }],
            tracer_time: Duration::from_secs(tracer_seconds),
            calls: vec![
                call("openat", true, failed_opens),
                call("openat", false, others),
                call("read", false, others),
            ],
        };
        cost.cause_of_slowness()
    }

    #[test]
    fn calls_are_blamed_only_if_they_take_much_of_the_time() {
        assert_eq!(cause(6, 4, 80).unwrap(), "most system calls are `openat` and fail");
        assert_eq!(
            cause(6, 4, 40).unwrap(),
            "it makes many system calls, of which 40% are `openat` and fail"
        );
        assert_eq!(cause(9, 1, 80).unwrap(), "90% of the time goes to `java` itself (starts: 6)");
    }

    #[test]
    fn many_sleeps_suggest_timer_slack() {
        let calls = vec![CallCount { name: "clock_nanosleep", has_failed: false, count: 1 }];
        let cost = Cost { tracer_time: SLOW_RUN, calls, ..Cost::default() };
        assert!(cost.cause_of_slowness().unwrap().contains("`timer-slack`"));
    }

    #[test]
    fn fast_run_needs_no_explanation() {
        assert_eq!(cause(5, 4, 80), None);
    }
}
