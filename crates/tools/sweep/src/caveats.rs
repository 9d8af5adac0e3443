//! Caveats: facts that weaken a result without changing its verdict, such as a skipped fault.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use squall_system::Contract;
use squall_trace::Exemption;

use crate::format::{COLUMNS, TEXT_COLUMN, format_count, format_thousands, wrap_text};
use crate::notes::NoteTotals;
use crate::run_record::RunId;
use crate::summary::SweepSummary;
use crate::tables;

/// The reason under which a run lists its active workarounds, next to its skipped faults.
pub const WORKAROUNDS: &str =
    "the library's known bugs, unless `node.workarounds` is false, with these workarounds";

/// The maximum number of lines that caveats take without `--verbose`.
const MAX_LINES: usize = 4;

/// A sentence, or a labeled list that can be shortened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caveat {
    label: String,
    items: Vec<String>,
}

impl Caveat {
    /// Creates a caveat that is never shortened.
    #[must_use]
    pub fn sentence(text: impl Into<String>) -> Self {
        Caveat { label: text.into(), items: Vec::new() }
    }

    /// Creates a labeled list, or returns `None` if there are no items.
    pub fn list(label: &str, items: impl IntoIterator<Item = impl Into<String>>) -> Option<Self> {
        let items: Vec<String> = items.into_iter().map(Into::into).collect();
        (!items.is_empty()).then(|| Caveat { label: format!("{label}: "), items })
    }

    /// Describes the workarounds and the unsupported features in `(reason, item)` pairs. The
    /// reasons are only given if `is_verbose` is set.
    pub fn unsupported<'a>(
        pairs: impl IntoIterator<Item = (&'a str, &'a str)>,
        is_verbose: bool,
    ) -> Vec<Self> {
        let mut lists: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for (reason, item) in pairs {
            let label = match (reason == WORKAROUNDS, is_verbose) {
                (true, true) => format!("avoided: {reason}"),
                (true, false) => "library bugs avoided by node.workarounds".to_owned(),
                (false, true) => format!("not tested, because {reason}"),
                (false, false) if reason == Contract::SUPPLIED_BY_KIT => {
                    "not tested (supplied by squall-kit)".to_owned()
                }
                (false, false) => "not tested (unsupported)".to_owned(),
            };
            lists.entry(label).or_default().insert(item);
        }
        lists.into_iter().filter_map(|(label, items)| Caveat::list(&label, items)).collect()
    }

    /// Lists the checks in `(check, reason)` pairs as not tested, with one list for each reason.
    pub fn not_tested<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<Self> {
        let mut lists: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (check, reason) in pairs {
            lists.entry(format!("not tested ({reason})")).or_default().push(check);
        }
        lists.into_iter().filter_map(|(label, checks)| Caveat::list(&label, checks)).collect()
    }

    /// Formats the caveat with all of its items.
    #[must_use]
    pub fn full(&self) -> String {
        format!("{}{}", self.label, self.items.join(", "))
    }

    /// Formats the caveat with as many items as fit on a line after a status label.
    pub(crate) fn brief(&self) -> String {
        let with = |shown: usize| match self.items.len() - shown {
            0 => self.full(),
            more if shown == 0 => format!("{}{more} (listed by -v)", self.label),
            more => format!("{}{} and {more} more", self.label, self.items[..shown].join(", ")),
        };

        // A long run can have thousands of items, but each takes at least one column.
        let mut candidates = (1..=self.items.len().min(COLUMNS)).rev().map(with);
        candidates.find(|line| line.len() <= COLUMNS - TEXT_COLUMN).unwrap_or_else(|| with(0))
    }
}

/// Formats caveats for a terminal. Unless `is_verbose` is set, they take at most four lines, so the
/// most important ones must come first.
#[must_use]
pub fn render_caveats(caveats: &[Caveat], is_verbose: bool) -> String {
    let line = |text: &str| format!("    note  {}\n", wrap_text(text, TEXT_COLUMN, TEXT_COLUMN));
    let render = |caveat: &Caveat| line(&if is_verbose { caveat.full() } else { caveat.brief() });
    let with = |shown: usize| {
        let text: String = caveats[..shown].iter().map(render).collect();
        if shown == caveats.len() {
            return text;
        }
        text + &line(&format!("-v shows all {} notes", caveats.len()))
    };

    let mut candidates = (0..=caveats.len()).rev().map(with);
    candidates.find(|text| is_verbose || text.lines().count() <= MAX_LINES).unwrap_or_default()
}

/// Formats the exemptions that have applied for a terminal. Unlike caveats, they are never shortened
/// or left out.
#[must_use]
pub fn render_exemptions(exemptions: &[String]) -> String {
    if exemptions.is_empty() {
        return String::new();
    }
    format!("  exempt  {}\n", wrap_text(&exemptions.join(", "), TEXT_COLUMN, TEXT_COLUMN))
}

/// Formats the sentence about everything that a server's description leaves unchecked. Unlike other
/// notes, it is never shortened or left out.
#[must_use]
pub fn render_relaxations(sentence: &str) -> String {
    render_caveats(&[Caveat::sentence(sentence)], true)
}

/// Formats lines about the health checks for a terminal. Unless `is_verbose` is set, they only say
/// what was not tested, so they are notes. Unlike other notes, they are never left out.
#[must_use]
pub fn render_health(lines: &[String], is_verbose: bool) -> String {
    let label = if is_verbose { "health" } else { "note" };
    let mut text = String::new();
    for line in lines {
        text += &format!("{label:>8}  {}\n", wrap_text(line, TEXT_COLUMN, TEXT_COLUMN));
    }
    text
}

/// Returns the name of each exemption that has applied in a sweep, with its number of runs.
pub(crate) fn exemptions_of_sweep(summary: &SweepSummary) -> Vec<String> {
    let describe = |exemption: Exemption| match tables::counter_total(summary, exemption.counter())
    {
        0 => None,
        1 => Some(format!("{} (1 run)", exemption.name())),
        runs => Some(format!("{} ({} runs)", exemption.name(), format_thousands(runs))),
    };
    Exemption::ALL.into_iter().filter_map(describe).collect()
}

/// Returns the name and the number of runs of each known failure that has occurred in a sweep, and
/// the command that explains one of them if its trace was saved.
pub(crate) fn known_failures_of_sweep(summary: &SweepSummary) -> Vec<(String, Option<String>)> {
    let mut found = Vec::new();
    for entry in summary.known_failures.iter().filter(|entry| entry.runs > 0) {
        let mut groups = Vec::from_iter(&summary.signatures);
        groups.retain(|group| group.status.known_as() == Some(&entry.name));
        let example = groups.iter().find(|group| group.trace.is_some());

        let mut extent = format_count(entry.runs, "run", "runs");
        if entry.runs > 1 {
            extent += &format!(" with {}", crate::messages::count_messages(&groups));
        }
        let label = format!("{} ({extent})", entry.name);
        found.push((label, example.map(|group| group.commands(&summary.program).remove(0))));
    }
    found
}

/// Describes the results of a server's basic tests, if any has run.
pub(crate) fn basic_tests(summary: &SweepSummary) -> Option<String> {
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
pub(crate) fn basic_test_commands(summary: &SweepSummary) -> Vec<String> {
    let traces = summary.scenarios.iter().filter_map(|test| test.trace.as_ref());
    let is_example = |trace| summary.failures().any(|group| group.trace.as_ref() == Some(trace));
    let others = traces.filter(|trace| !is_example(trace));
    others.map(|trace| summary.inspect_command(trace)).collect()
}

/// Returns the known failures, exemptions and untested health checks of a sweep as caveats, followed
/// by its other caveats.
pub(crate) fn with_exemptions(summary: &SweepSummary, is_verbose: bool) -> Vec<Caveat> {
    let known = known_failures_of_sweep(summary).into_iter().map(|(label, _)| label);
    let mut caveats = Vec::from_iter(Caveat::list("known", known));
    caveats.extend(Caveat::list("basic", basic_tests(summary)));
    caveats.extend(basic_test_commands(summary).into_iter().map(Caveat::sentence));
    caveats.extend(Caveat::list("stopped", early_stop(summary)));
    caveats.extend(Caveat::list("exempt", exemptions_of_sweep(summary)));
    caveats.extend(summary.relaxed.iter().map(Caveat::sentence));
    caveats.extend(crate::health::describe(summary, is_verbose).into_iter().map(Caveat::sentence));
    caveats.extend(of_sweep(summary, is_verbose));
    caveats
}

/// Returns the situations of production that no run of a server's sweep was in.
pub(crate) fn situations_not_tested(summary: &SweepSummary) -> Vec<String> {
    let is_counted = |counter| tables::counter_total(summary, counter) > 0;
    let has_struck = |kind| {
        let mut runs = summary.scenarios.iter().filter_map(|scenario| scenario.faults.get(kind));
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

/// Returns the caveats of a sweep, most important first.
pub(crate) fn of_sweep(summary: &SweepSummary, is_verbose: bool) -> Vec<Caveat> {
    let scenarios = || summary.scenarios.iter();
    let undetected = scenarios().filter_map(|scenario| scenario.undetected_bug_message());
    let mut caveats: Vec<Caveat> = undetected.map(Caveat::sentence).collect();

    for gap in crate::health::gaps(summary).into_iter().filter(|gap| !gap.is_conclusive) {
        let (title, scenario) = (gap.title, gap.scenario);
        caveats
            .push(Caveat::sentence(format!("{title} in {scenario}, but not all seeds have run")));
    }
    caveats
        .extend(crate::health::describe_early_endings(summary).into_iter().map(Caveat::sentence));

    let broad = summary.known_failures.iter().filter(|entry| entry.hides_other_bugs);
    let label = "without `events`, these entries hide other bugs";
    caveats.extend(Caveat::list(label, broad.map(|entry| &entry.name)));

    caveats.extend(describe_notes(summary).into_iter().map(Caveat::sentence));

    let rows = tables::coverage_rows(summary).into_iter().filter(|row| row.seeds == 0);
    let unreached = rows.filter_map(|row| Some(row.name.strip_prefix("app/")?.to_owned()));
    caveats.extend(Caveat::list("not tested (never reached)", unreached));

    let unmatched = summary.known_failures.iter().filter(|entry| entry.runs == 0);
    caveats.extend(Caveat::list(
        "these known failures never matched",
        unmatched.map(|entry| &entry.name),
    ));

    let notes = summary.trial_notes.iter().map(|note| format!("trial: {note}"));
    caveats.extend(notes.chain(crate::functions::describe(summary)).map(Caveat::sentence));
    caveats.extend(Caveat::list("not tested (never occurred)", &summary.situations_not_tested));

    let skipped = scenarios().flat_map(|scenario| &scenario.not_tested);
    let pairs = skipped.flat_map(|(reason, items)| items.keys().map(|item| (&**reason, &**item)));
    caveats.extend(Caveat::unsupported(pairs, is_verbose));

    // A basic test doesn't pass unless its fault has had an effect, if only in the health check.
    caveats.extend(scenarios().filter(|scenario| !scenario.basic).filter_map(|scenario| {
        let label = format!("faults not tested (no effect in {})", scenario.name);
        Caveat::list(&label, scenario.ineffective_faults())
    }));

    // Almost every sweep draws a few faults that don't apply, which calls for no action.
    let dropped = tables::counter_total(summary, "optional-faults-missed");
    if is_verbose && dropped > 0 {
        let count = format_thousands(dropped);
        caveats.push(Caveat::sentence(format!(
            "not tested (no effect): {count} optional or random faults"
        )));
    }

    let untested = tables::untested_checks(summary).into_iter();
    caveats.extend(Caveat::not_tested(untested.map(|check| (check, usual_reason(summary, check)))));
    caveats
}

/// Returns the reason for which the most runs of a sweep have not tested `check`.
fn usual_reason<'a>(summary: &'a SweepSummary, check: &str) -> &'a str {
    let mut runs: BTreeMap<&str, u64> = BTreeMap::new();
    let scenarios = summary.scenarios.iter();
    for (reason, count) in scenarios.filter_map(|one| one.untested_checks.get(check)).flatten() {
        *runs.entry(reason).or_default() += count;
    }
    let usual = runs.into_iter().max_by_key(|(_, count)| *count);
    usual.map_or("nothing to check", |(reason, _)| reason)
}

/// Returns a sentence for each topic of a sweep's notes, starting with the longest outage.
pub(crate) fn describe_notes(summary: &SweepSummary) -> Vec<String> {
    let mut topics = Vec::from_iter(notes_by_topic(summary).into_values());
    topics.retain(|(totals, _)| !totals.example.is_routine || 2 * totals.runs > summary.run);
    topics.sort_by_key(|(totals, _)| Reverse(totals.example.duration));
    topics.iter().map(|(totals, scenario)| format_note_totals(totals, scenario)).collect()
}

/// Returns the note on long outages if at most one run in ten has had one. The harshest combinations of
/// faults cause that many in a correct system.
pub(crate) fn routine_outages(summary: &SweepSummary) -> Option<Caveat> {
    let (totals, scenario) = notes_by_topic(summary).remove("outage")?;
    (10 * totals.runs <= summary.run)
        .then(|| Caveat::sentence(format_note_totals(&totals, scenario)))
}

/// Returns the notes of all scenarios by topic, each with the scenario that its example comes from.
fn notes_by_topic(summary: &SweepSummary) -> BTreeMap<&str, (NoteTotals, &str)> {
    let mut topics: BTreeMap<&str, (NoteTotals, &str)> = BTreeMap::new();
    for scenario in &summary.scenarios {
        for (topic, totals) in &scenario.notes {
            let Some((sum, source)) = topics.get_mut(&**topic) else {
                topics.insert(topic, (totals.clone(), &scenario.name));
                continue;
            };
            if totals.rank() > sum.rank() {
                *source = &scenario.name;
            }
            sum.add(totals);
        }
    }
    topics
}

fn format_note_totals(NoteTotals { runs, example, seed }: &NoteTotals, scenario: &str) -> String {
    let run = RunId { seed: *seed, scenario: scenario.to_owned() };
    let others = match (runs, example.duration) {
        (1, _) => String::new(),
        (_, Some(_)) => format!(", the longest of {} such runs", format_thousands(*runs)),
        (_, None) => format!(", one of {} such runs", format_thousands(*runs)),
    };
    format!("{} ({run}{others})", example.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brief_caveats_fit_four_lines_and_count_what_they_omit() {
        let names = (0..30).map(|number| format!("check-{number}"));
        let caveats = vec![Caveat::list("not tested", names).expect("it has items"); 6];
        let line =
            "    note  not tested: check-0, check-1, check-2, check-3, check-4 and 25 more\n";
        assert_eq!(render_caveats(&caveats[..4], false), line.repeat(4));
        assert_eq!(
            render_caveats(&caveats, false),
            line.repeat(3) + "    note  -v shows all 6 notes\n"
        );
        assert_eq!(render_caveats(&caveats, true).matches("check-29").count(), 6);
    }
}
