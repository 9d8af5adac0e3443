//! The checks that need the whole history, and the verdict.

use squall_history::History;
use squall_history::linearizability::{SearchLimits, explain_each_key};
use squall_system::Key;
use squall_trace::{Inconclusive, InconclusiveCause, Verdict, Violation};

use super::Checker;
use crate::invariants::durability::FinalState;
use crate::invariants::{exactly_once, lost_writes};

impl Checker {
    /// Runs the end-of-run checks on `history` and returns the verdict. `limits` bounds the
    /// linearizability search.
    ///
    /// The verdict is:
    ///
    /// * `Fail` if there are any violations, ordered by when their evidence was complete.
    /// * `Unknown` if the search exceeded `limits`, or if no client operation succeeded, because
    ///   such a run proves nothing.
    /// * `Pass` otherwise.
    #[must_use]
    pub fn finish(self, history: &History, limits: SearchLimits) -> Verdict {
        match self.into_violations(history, limits) {
            (found, _) if !found.is_empty() => Verdict::Fail(found),
            (_, Some(doubt)) => Verdict::Inconclusive(doubt),
            (_, None) => Verdict::Pass,
        }
    }

    /// Runs the same checks as [`finish`](Self::finish), but leaves the verdict to a judge. Returns
    /// the violations, and a reason if the checks were incomplete.
    #[must_use]
    pub fn into_violations(
        mut self,
        history: &History,
        limits: SearchLimits,
    ) -> (Vec<Violation>, Option<Inconclusive>) {
        let surviving = self.has_forced_membership().then(|| self.surviving_history(history));
        let history = surviving.as_ref().unwrap_or(history);

        if !self.stopped {
            self.check_writes(history);
        }
        self.stale_reads.check(history, &mut self.violation_log);
        let (counterexamples, undecided) = explain_each_key(history, limits, &mut |_, _| true);
        for counterexample in &counterexamples {
            self.violation_log.add(Violation::from(counterexample));
        }
        self.refusals.check(history, &mut self.violation_log);
        for violation in self.tables.finish() {
            self.violation_log.add(violation);
        }

        let (mut found, overflow) = std::mem::take(&mut self.violation_log).into_sorted();
        for violation in &mut found {
            self.formation.qualify(violation);
            self.refusals.quote(violation, history);
            self.add_server_context(violation);
        }

        if overflow.is_some() {
            return (found, overflow);
        }
        if let Some(reason) = undecided {
            let reason = format!(
                "{reason}; spread the clients over more `workload.keys`, or allow more states with \
                 `limits.check-max`"
            );
            return (found, Some(Inconclusive::new(InconclusiveCause::SearchLimit, reason)));
        }
        if !history.has_success() && !self.allows_no_success {
            let reason = "no client operation succeeded, so there was nothing to check";
            return (found, Some(Inconclusive::new(InconclusiveCause::NothingTested, reason)));
        }
        (found, None)
    }

    /// Returns the keys whose latest final read in `history` has missed an acknowledged write. Unless
    /// a later read returns it, that write is reported as lost.
    #[must_use]
    pub fn keys_with_missing_writes(&self, history: &History) -> Vec<Key> {
        let Some(start) = self.final_reads else { return Vec::new() };
        let surviving = self.has_forced_membership().then(|| self.surviving_history(history));
        lost_writes::missing_keys(surviving.as_ref().unwrap_or(history), &(start..u64::MAX))
    }

    /// Checks that no acknowledged write was lost, and that no write took effect twice.
    fn check_writes(&mut self, history: &History) {
        let Checker { durability, roster, committed, states, violation_log: violations, .. } = self;
        FinalState { durability, roster, committed, states }.check(history, violations);

        if let Some(start) = self.final_reads {
            lost_writes::find(history, start, self.final_power_failure, violations);
        }

        exactly_once::find(history, violations);
    }
}
