//! The comparison of a server's rows before and after the final power failure.
//!
//! If every node loses the same row, the replicas still agree, and no client may ever read it. But a
//! row that has vanished or appeared proves nothing, because servers also change their own tables. For
//! example, a lease expires, or a node registers itself whenever it starts. Each suspicion is therefore
//! tested by a *control*. Like a [probe](super::probe), that is another run with a derived plan, in which
//! `limits.rows-at` replaces the power failure:
//!
//! | After the power failure, a row | The control | The run fails if, in the control |
//! |---|---|---|
//! | is missing | restarts no node | the row stays |
//! | is new | only kills the processes | its table gains no row |
//!
//! A new row often has a random key, so any new row of the same table accounts for it. The values of
//! the rows are not compared, because a restart may well change them.
//!
//! Unlike a probe, a control proves nothing by itself, and passes. The violation belongs in the trace of the
//! power failure, so the original run waits for its controls, and names the settings that repeat them.

use std::collections::{BTreeMap, BTreeSet};

use squall_checker::RowChange;
use squall_scenario::{CrashMode, Plan};
use squall_system::Nanos;
use squall_system::options::MILLISECOND;
use squall_trace::state::table_of;
use squall_trace::text::format_time;
use squall_trace::{Inconclusive, InconclusiveCause};

use super::waiting::Step;
use super::{Simulator, Stop};
use crate::examine::NOT_DETERMINISTIC;
use crate::operator::RowKeys;
use crate::world::{RunReport, World};

const COMPARE_ROWS: &str = "compare the rows with those before the power failure";

/// The state of a run just before its final power failure.
pub(super) struct Baseline {
    rows: RowKeys,
    /// The hash of the events so far, which a control must repeat.
    hash: u64,
    /// The sequence number of the next event, which is the first crash.
    seq: u64,
}

/// The rows that may have been lost or restored by the power failure.
pub(super) struct Suspicion {
    baseline: Baseline,
    vanished: BTreeSet<String>,
    appeared: BTreeSet<String>,
    /// The time at which the rows were last seen in this state.
    seen_at: Nanos,
}

impl Simulator<'_> {
    /// Returns the state of the run, if the latest digests of its replicas have had rows.
    pub(super) fn row_baseline(&self) -> Option<Baseline> {
        let rows = self.latest_rows()?;
        Some(Baseline { rows, hash: self.world.hash(), seq: self.world.events() })
    }

    fn latest_rows(&self) -> Option<RowKeys> {
        self.cluster.operator.as_ref()?.status().latest_rows()
    }

    /// Notes the rows that have vanished or appeared since the `baseline`. The replicas must just have
    /// been compared.
    pub(super) fn compare_rows(&mut self, baseline: Baseline) -> Result<(), Stop> {
        let Some(first) = self.latest_rows() else { return Ok(()) };
        let mut vanished = baseline.rows.missing_from(&first);
        let mut appeared = first.missing_from(&baseline.rows);
        if vanished.is_empty() && appeared.is_empty() {
            return Ok(());
        }

        // The replicas may only agree because none of them has replayed its log yet.
        let pause = self.suspicious_outage().min(self.patience());
        let Some(last) = self.rows_at(self.world.now().saturating_add(pause))? else {
            return Ok(());
        };
        vanished.retain(|key| !last.on_any.contains(key));
        appeared.retain(|key| last.on_all.contains(key));

        let seen_at = self.world.now().next_multiple_of(MILLISECOND);
        self.row_suspicion = Some(Suspicion { baseline, vanished, appeared, seen_at });
        Ok(())
    }

    /// Leaves the cluster alone until the time `at`, and then returns its rows.
    fn rows_at(&mut self, at: Nanos) -> Result<Option<RowKeys>, Stop> {
        while self.world.now() < at {
            self.settle(Step::new(COMPARE_ROWS))?;
        }
        self.compare_replicas(Step::ALONE)?;
        Ok(self.latest_rows())
    }

    /// Performs a control's part in place of the power failure, and notes the rows at its end.
    pub(super) fn watch_rows(&mut self, step: Step<'_>) -> Result<(), Stop> {
        let limits = &self.world.scenario().limits;
        self.world.conclusions.probe.prior_hash = self.world.hash();
        if limits.rows_after_kill && self.world.effective_plan.allows_restarts() {
            self.restart_all(step, CrashMode::Kill)?;
        }
        self.world.conclusions.probe.rows = self.rows_at(limits.rows_at)?;
        Ok(())
    }
}

impl Suspicion {
    /// Simulates the controls of `plan`, and reports the changes that they don't account for to `world`.
    pub(super) fn test(
        &self,
        plan: &Plan,
        world: &mut World<'_>,
        simulate: &dyn Fn(&Plan) -> RunReport,
    ) {
        for (change, keys) in
            [(RowChange::Lost, &self.vanished), (RowChange::Returned, &self.appeared)]
        {
            let Some(first) = keys.first() else { continue };
            let (derived, flags) = self.derive_plan(plan, change);
            let control = simulate(&derived).probe;

            // A control that has ended early or taken another course says nothing about the rows.
            let Some(rows) = control.rows else {
                let reason = format!(
                    "{first} changed in the final power failure, and the run that was to show whether \
                     that is normal didn't reach its end; to see why, repeat this run with `{flags}`"
                );
                world.cut_off(Some(Inconclusive::new(InconclusiveCause::RunLimit, reason)));
                continue;
            };
            if control.prior_hash != self.baseline.hash {
                let why = Inconclusive::new(InconclusiveCause::Nondeterminism, NOT_DETERMINISTIC);
                world.cut_off(Some(why));
                continue;
            }

            let new = rows.on_any.difference(&self.baseline.rows.on_any);
            let growing = BTreeSet::from_iter(new.map(|key| table_of(key)));
            let abnormal = keys.iter().filter(|key| match change {
                RowChange::Lost => rows.on_all.contains(*key),
                RowChange::Returned => !growing.contains(table_of(key)),
            });
            self.report(change, abnormal, &flags, world);
        }
    }

    /// Returns the plan of the control for a `change`, and the flags with which a user can derive it.
    fn derive_plan(&self, plan: &Plan, change: RowChange) -> (Plan, String) {
        let mut derived = plan.clone();
        derived.scenario.limits.rows_at = self.seen_at;
        let mut flags = format!("--set limits.rows-at={}", format_time(self.seen_at));

        if let RowChange::Returned = change {
            derived.scenario.limits.rows_after_kill = true;
            flags += " --set limits.rows-after-kill=true";
        }
        (derived, flags)
    }

    /// Reports a violation for each table that has any of the rows with these `keys`. The `flags` repeat
    /// the control.
    fn report<'a>(
        &self,
        change: RowChange,
        keys: impl Iterator<Item = &'a String>,
        flags: &str,
        world: &mut World<'_>,
    ) {
        let mut tables: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for key in keys {
            tables.entry(table_of(key)).or_default().push(key);
        }

        for (table, keys) in tables {
            let mut violation = change.violation(keys[0], keys.len() - 1).with_location(table);
            violation.core = vec![self.baseline.seq];
            violation
                .remarks
                .push(format!("to see the run without the power failure, add `{flags}`"));
            world.report_table(violation);
        }
    }
}
