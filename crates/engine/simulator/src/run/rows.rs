//! The comparison of a server's rows before and after the final power failure.
//!
//! If every node loses the same row, the replicas still agree, and no client may ever read it. But a
//! row that has vanished or appeared proves nothing, because servers also change their own tables. For
//! example, a lease expires, or a node registers itself whenever it starts. Each suspicion is therefore
//! tested by a *control*, which repeats the run without the power failure:
//!
//! | After the power failure, a row | The control | The run fails if, in the control |
//! |---|---|---|
//! | is missing | restarts no node | the row stays |
//! | is new | only kills the processes | its table gains no row |
//!
//! A new row often has a random key, so any new row of the same table accounts for it. The values of
//! the rows are not compared, because a restart may well change them.

use std::collections::{BTreeMap, BTreeSet};

use squall_checker::RowChange;
use squall_scenario::CrashMode;
use squall_system::Nanos;
use squall_trace::state::table_of;
use squall_trace::{Event, Inconclusive, InconclusiveCause, Violation};

use super::waiting::Step;
use super::{Simulator, Stop};
use crate::cluster::Cluster;
use crate::examine::NOT_DETERMINISTIC;
use crate::operator::RowKeys;
use crate::world::World;

const COMPARE_ROWS: &str = "compare the rows with those before the power failure";

/// A run's part in the comparison.
#[derive(Default)]
pub(super) enum RowCheck {
    /// The run has found nothing to test, at least so far.
    #[default]
    Unsuspicious,
    /// Rows have changed in the run's power failure.
    Suspicious(Box<Suspicion>),
    /// The run is a control, and has yet to look at its rows.
    Control(Control),
    /// The run was a control, and has ended with these rows.
    Observed(RowKeys),
    /// The run was a control, but has not repeated the events of the original.
    Diverged,
}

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

/// The way in which a control differs from the original run.
#[derive(Clone, Copy)]
pub(super) struct Control {
    /// The crash that replaces the power failure, if any does.
    crash: Option<CrashMode>,
    baseline_hash: u64,
    /// The time at which the control looks at its rows.
    ends_at: Nanos,
}

impl Simulator<'_> {
    /// Returns the state of the run, if the latest digests of its replicas have had rows.
    pub(super) fn row_baseline(&self) -> Option<Baseline> {
        let rows = self.latest_rows()?;
        Some(Baseline { rows, hash: self.world.hash(), seq: self.world.events() })
    }

    fn latest_rows(&self) -> Option<RowKeys> {
        self.cluster.operator.as_ref()?.latest_rows()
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

        let seen_at = self.world.now();
        let suspicion = Suspicion { baseline, vanished, appeared, seen_at };
        self.rows = RowCheck::Suspicious(Box::new(suspicion));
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

    /// If the run is a control, performs the rest of it in place of the power failure, and ends it.
    pub(super) fn finish_control(&mut self, step: Step<'_>) -> Result<(), Stop> {
        let RowCheck::Control(control) = self.rows else { return Ok(()) };
        if self.world.hash() != control.baseline_hash {
            self.rows = RowCheck::Diverged;
            return Err(Stop::Ended);
        }

        if let Some(crash) = control.crash {
            self.restart_all(step, crash)?;
        }
        if let Some(rows) = self.rows_at(control.ends_at)? {
            self.rows = RowCheck::Observed(rows);
        }
        Err(Stop::Ended)
    }
}

impl Suspicion {
    /// Runs the controls, and reports the changes that they don't account for to `world`.
    pub(super) fn test(&self, world: &mut World<'_>, create: &dyn Fn(&World<'_>) -> Cluster) {
        if !self.vanished.is_empty()
            && let Some(control) = self.run_control(None, world, create)
        {
            let lost = self.vanished.intersection(&control.on_all);
            self.report(RowChange::Lost, lost, world);
        }

        if !self.appeared.is_empty()
            && let Some(control) = self.run_control(Some(CrashMode::Kill), world, create)
        {
            let new = control.on_any.difference(&self.baseline.rows.on_any);
            let growing = BTreeSet::from_iter(new.map(|key| table_of(key)));
            let returned = self.appeared.iter().filter(|key| !growing.contains(table_of(key)));
            self.report(RowChange::Returned, returned, world);
        }
    }

    /// Repeats the run of `world` with `crash` in place of the power failure, and returns its last rows.
    /// If it doesn't get that far, the original run is inconclusive.
    fn run_control(
        &self,
        crash: Option<CrashMode>,
        world: &mut World<'_>,
        create: &dyn Fn(&World<'_>) -> Cluster,
    ) -> Option<RowKeys> {
        let mut ignore = |_: &Event| {};
        let repeated = World::new(world.effective_plan, &mut ignore);
        let cluster = create(&repeated);
        let mut run = Simulator::new(repeated, cluster);
        let baseline_hash = self.baseline.hash;
        run.rows = RowCheck::Control(Control { crash, baseline_hash, ends_at: self.seen_at });
        run.run_without_command();

        let why = match run.rows {
            RowCheck::Observed(rows) => return Some(rows),
            RowCheck::Diverged => {
                Inconclusive::new(InconclusiveCause::Nondeterminism, NOT_DETERMINISTIC)
            }
            RowCheck::Unsuspicious | RowCheck::Suspicious(_) | RowCheck::Control(_) => {
                let changed = if crash.is_some() { &self.appeared } else { &self.vanished };
                let reason = format!(
                    "{} changed in the final power failure, and the run that was to show whether \
                     that is normal didn't reach its end",
                    changed.first().expect("a row has changed")
                );
                Inconclusive::new(InconclusiveCause::RunLimit, reason)
            }
        };
        world.cut_off(Some(why));
        None
    }

    /// Reports a violation for each table that has any of the rows with these `keys`.
    fn report<'a>(
        &self,
        change: RowChange,
        keys: impl Iterator<Item = &'a String>,
        world: &mut World<'_>,
    ) {
        let mut tables: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for key in keys {
            tables.entry(table_of(key)).or_default().push(key);
        }

        for (table, keys) in tables {
            let violation = change.violation(keys[0], keys.len() - 1).with_location(table);
            world.report_table(Violation { core: vec![self.baseline.seq], ..violation });
        }
    }
}
