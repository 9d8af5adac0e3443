//! The [`Account`] of a sweep, and the lines about its course that every report has.

use squall_system::NodeSet;
use squall_trace::account::{Account, Extent, Note, NoteKind, ScenarioTotals};
use squall_trace::{Exemption, HealthCheck, HealthResult};

use crate::format::format_count;
use crate::record::health_counter;
use crate::run_record::RunId;
use crate::summary::{ScenarioSummary, SweepSummary};
use crate::{health, tables};

impl SweepSummary {
    /// Derives the sweep's [`account`](Self::account) from the rest of its summary.
    #[must_use]
    pub fn compute_account(&self) -> Account {
        let scenarios = self.scenarios.iter().map(|scenario| self.totals_of(scenario));
        let mut account = Account::new(&Vec::from_iter(scenarios));
        account.extend(self.notes_on_known_failures());

        // The remaining notes come from the manifest, or only make sense for many runs of a server.
        account.extend(self.relaxed.iter().map(|text| Note::sentence(NoteKind::Relaxed, text)));
        account.extend(self.trial_notes.iter().map(|text| Note::from_trial(text)));
        let functions = crate::functions::describe(self);
        account.extend(functions.map(|text| Note::sentence(NoteKind::Remark, text)));
        let situations = &self.situations_not_tested;
        account.extend(Note::list(NoteKind::Minor, "not tested (never occurred)", situations));
        account
    }

    /// Recovers the sum of the totals of a scenario's runs from their stored form.
    fn totals_of(&self, scenario: &ScenarioSummary) -> ScenarioTotals {
        let mut totals = ScenarioTotals {
            name: scenario.name.clone(),
            injected_bug: scenario.injected_bug.clone(),
            runs: scenario.run,
            failed_runs: scenario.fail,
            tested: scenario.tested.clone(),
            observations: scenario.notes.clone(),
            ..ScenarioTotals::default()
        };

        let groups = self.signatures.iter();
        let groups = groups.filter(|group| group.scenarios.contains_key(&scenario.name));
        totals.signatures.extend(groups.map(|group| group.sig.clone()));
        for (name, point) in &scenario.coverage {
            totals.coverage.insert(name.clone(), point.seeds);
        }

        let extent = |counter: &str| {
            Some(Extent { runs: scenario.counters.get(counter)?.sum, nodes: NodeSet::EMPTY })
        };
        for exemption in Exemption::ALL {
            totals.exemptions.extend(extent(exemption.counter()).map(|found| (exemption, found)));
        }
        for check in HealthCheck::ALL {
            for result in HealthResult::ALL {
                let found = extent(&health_counter(check, result));
                totals.health.extend(found.map(|found| ((check, result), found)));
            }
        }

        // A basic test doesn't pass unless its fault has had an effect, if only in the health check.
        if scenario.basic {
            totals.tested.faults.clear();
        }
        totals
    }

    /// Returns the notes on the runs that have ended too early to show much, and on the entries of the
    /// known failures that need the user's attention.
    fn notes_on_known_failures(&self) -> Vec<Note> {
        let mut sentences = health::describe_early_endings(self);
        for gap in health::gaps(self).into_iter().filter(|gap| !gap.is_conclusive) {
            sentences
                .push(format!("{} in {}, but not all seeds have run", gap.title, gap.scenario));
        }
        let notes = sentences.into_iter().map(|text| Note::sentence(NoteKind::Relaxed, text));
        let mut notes = Vec::from_iter(notes);

        let broad = self.known_failures.iter().filter(|entry| entry.hides_other_bugs);
        notes.extend(Note::broad_known_failures(broad.map(|entry| &entry.name)));

        let unmatched = self.known_failures.iter().filter(|entry| entry.runs == 0);
        let unmatched = unmatched.map(|entry| &entry.name);
        notes.extend(Note::list(NoteKind::Remark, "these known failures never matched", unmatched));
        notes
    }
}

/// Returns the labeled lines about a sweep's basic tests, its early stop and its known failures. A line
/// with an empty label is a command that explains the one before it.
pub(crate) fn describe_course(summary: &SweepSummary) -> Vec<(&'static str, String)> {
    let mut lines = Vec::from_iter(basic_tests(summary).map(|results| ("basic", results)));
    lines.extend(basic_test_commands(summary).into_iter().map(|command| ("", command)));
    lines.extend(early_stop(summary).map(|reason| ("stopped", reason)));

    for entry in summary.known_failures.iter().filter(|entry| entry.runs > 0) {
        let mut groups = Vec::from_iter(&summary.signatures);
        groups.retain(|group| group.status.known_as() == Some(&entry.name));

        let mut extent = format_count(entry.runs, "run", "runs");
        if entry.runs > 1 {
            extent += &format!(" with {}", crate::messages::count_messages(&groups));
        }
        lines.push(("known", format!("{} ({extent})", entry.name)));

        let example = groups.iter().find(|group| group.trace.is_some());
        lines.extend(example.map(|group| ("", group.commands(&summary.program).remove(0))));
    }
    lines
}

/// Returns the lines of [`describe_course`] as the items of a list.
pub(crate) fn list_course(summary: &SweepSummary) -> impl Iterator<Item = String> {
    describe_course(summary).into_iter().map(|(label, text)| match label {
        "" => text,
        _ => format!("{label}: {text}"),
    })
}

/// Describes the results of a server's basic tests, if any has run.
fn basic_tests(summary: &SweepSummary) -> Option<String> {
    // The tests of other shards have no run here either, but aren't missing.
    let basic = summary.scenarios.iter().filter(|test| test.basic);
    let tests =
        Vec::from_iter(basic.filter(|test| test.run > 0 || summary.not_run.contains(&test.name)));
    if tests.iter().all(|test| test.run == 0) {
        return None;
    }

    let passed = tests.iter().filter(|test| test.pass > 0).count();
    let count = format_count(tests.len() as u64, "test", "tests");
    let mut text = format!("{passed} of {count} passed");

    let others = tests.iter().filter(|test| test.run > 0 && test.pass == 0);
    let others = Vec::from_iter(others.map(|test| &*test.name));
    if !others.is_empty() {
        text += &format!("; these did not: {}", others.join(", "));
    }
    let unfinished = tests.iter().filter(|test| test.run == 0).count();
    if unfinished > 0 {
        text += &format!("; {unfinished} did not finish");
    }
    Some(text)
}

/// Says why a sweep has stopped early and names the seeds that it has abandoned, if it has.
pub(crate) fn early_stop(summary: &SweepSummary) -> Option<String> {
    let mut clauses = Vec::from_iter(summary.stopped.clone());
    if !summary.abandoned.is_empty() {
        let seeds = Vec::from_iter(summary.abandoned.iter().map(RunId::to_string));
        clauses.push(format!("abandoned {}", seeds.join(", ")));
    }
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

/// Returns the commands that explain the failed basic tests, except those that are the example of a
/// signature.
fn basic_test_commands(summary: &SweepSummary) -> Vec<String> {
    let traces = summary.scenarios.iter().filter_map(|test| test.trace.as_ref());
    let is_example = |trace| summary.failures().any(|group| group.trace.as_ref() == Some(trace));
    let others = traces.filter(|trace| !is_example(trace));
    others.map(|trace| summary.inspect_command(trace)).collect()
}

/// Returns the situations of production that no run of a server's sweep was in.
pub(crate) fn situations_not_tested(summary: &SweepSummary) -> Vec<String> {
    let is_counted = |counter| tables::counter_total(summary, counter) > 0;
    let has_struck = |kind| {
        let mut runs =
            summary.scenarios.iter().filter_map(|scenario| scenario.tested.faults.get(kind));
        runs.any(|runs| *runs > 0)
    };

    // Squall only learns of a snapshot from a Raft event, or from the name of a log event.
    let rows = tables::coverage_rows(summary);
    let mut events = rows.iter().filter(|row| row.name.starts_with("app/") && row.seeds > 0);
    let has_snapshot =
        is_counted("snapshots-taken") || events.any(|row| row.name.ends_with("snapshot"));

    let situations = [
        ("membership change (see `add`)", is_counted("admin-done")),
        ("upgrade (see `previous-command`)", is_counted("upgrades")),
        ("task (see `tasks`)", has_struck("task")),
        ("rollback (see `rollback`)", is_counted("rollbacks")),
        ("promoted learner (see `add-learner`)", is_counted("promotions")),
        ("replaced node (see `replace`)", is_counted("replacements")),
        (
            "recovery from quorum loss (see `recover`)",
            is_counted(Exemption::ForcedMembership.counter()),
        ),
        ("logged snapshot (see `settings` and `log.events`)", has_snapshot),
        ("large value", is_counted("large-values")),
        ("thread stall", has_struck("thread-stall")),
        ("full disk", is_counted("disk-full")),
        ("I/O error", is_counted("disk-io-error")),
        ("disk stall", is_counted("disk-stall")),
        ("torn write", is_counted("torn-writes")),
        ("flipped bit (see `faults`)", is_counted("disk-bit-rot")),
    ];
    let missing = situations.into_iter().filter(|(_, has_happened)| !has_happened);
    missing.map(|(name, _)| name.to_owned()).collect()
}
