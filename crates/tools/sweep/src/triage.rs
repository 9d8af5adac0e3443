//! Triage of a sweep's violations: their groups, their order, and the entries that would tolerate
//! them.
//!
//! Every signature gets a group, because each may be a bug of its own. But one bug often has several
//! signatures: a lost write can show as a stale read, and later as diverged replicas. A signature
//! that has only ever occurred after another is therefore listed under that one. For example, the
//! runs `[A, B]`, `[A, C]` and `[C]` put B under A, but leave C by itself. A signature never goes under
//! a less serious or a known one, where a reader would overlook it.
//!
//! A signature gets a separate group for each set of circumstances, so that the common failures after
//! file damage don't hide a rare one without it. Both together are called the violation's *label*.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::{KnownFailure, Scenario};
use squall_trace::text::shell_quote;
use squall_trace::violation::LAST_LINE_REMARK;
use squall_trace::{CheckCategory, Circumstance, Signature, Status, Wording};

use crate::format::wrap_text;
use crate::manifest::{ManifestScenario, SweepManifest};
use crate::run_record::{MAX_EXAMPLE_RUNS, RunId, RunRecord, ViolationRecord, name_runs};
use crate::summary::{FailureGroup, MessageGroup, SweepSummary, groups_to_trace};
use crate::text::{advise_longer_deadline, format_explain_command, format_reproduce_command};

/// The most characters in the suggested name of an entry.
const MAX_NAME_CHARS: usize = 44;

/// The column at which the text of a comment on an entry begins in a terminal.
const COMMENT_COLUMN: usize = 6;

/// The first violation of one run that has a certain label, status and wording.
struct Occurrence<'a> {
    violation: &'a ViolationRecord,
    position: usize,
    /// The labels of the new violations that the run had before.
    earlier: BTreeSet<String>,
}

/// The violations of a sweep's runs, by status and label.
///
/// Runs are added one at a time, and only the examples are kept whole, because most of a long
/// sweep's runs may have a known failure.
pub(crate) struct Triage<'a> {
    manifest: &'a SweepManifest,
    has_trace: &'a dyn Fn(&RunId) -> bool,
    tallies: BTreeMap<(Status, String), Tally>,
}

impl<'a> Triage<'a> {
    /// Creates an empty triage. `has_trace` tells whether a run's trace has been saved.
    pub(crate) fn new(manifest: &'a SweepManifest, has_trace: &'a dyn Fn(&RunId) -> bool) -> Self {
        Triage { manifest, has_trace, tallies: BTreeMap::new() }
    }

    /// Adds the violations of a run.
    pub(crate) fn add(&mut self, run: &RunRecord) {
        let has_trace = (self.has_trace)(&run.run_id());
        for occurrence in occurrences(run) {
            let key = (occurrence.violation.status.clone(), occurrence.violation.label());
            let tally = self.tallies.entry(key).or_insert_with(|| Tally::new(run, &occurrence));
            tally.add(run, &occurrence, has_trace);
        }
    }

    /// Returns the groups, in the order in which reports list them.
    ///
    /// A sweep saves the trace of a signature's first run at once, and that of its best example at
    /// the end. If it has stopped before that, a run that has a trace serves as the example instead.
    pub(crate) fn groups(&self) -> Vec<FailureGroup> {
        let best = self.groups_with(|tally| &tally.best);
        if groups_to_trace(&best).iter().all(|group| (self.has_trace)(&group.earliest)) {
            return best;
        }
        drop(best);
        self.groups_with(|tally| tally.best_traced.as_ref().unwrap_or(&tally.best))
    }

    fn groups_with(&self, example: fn(&Tally) -> &Example) -> Vec<FailureGroup> {
        let scenarios =
            Vec::from_iter(self.manifest.scenarios.iter().flat_map(ManifestScenario::parse));

        let summarize = |tally| {
            let mut group = group(self.manifest, tally, example(tally));
            group.remarks.extend(group.replacements(&scenarios));
            (group, &tally.earlier)
        };
        arrange(self.tallies.values().map(summarize).collect())
    }
}

/// A run that may serve as the example of a group, with the position of its violation.
struct Example {
    run: RunRecord,
    position: usize,
}

impl Example {
    /// Returns a key that sorts the run that is easiest to debug first.
    fn rank(run: &RunRecord, position: usize) -> (usize, u64, RunId) {
        (position, run.violations[position].t.unwrap_or(u64::MAX), run.run_id())
    }

    fn is_worse_than(&self, run: &RunRecord, position: usize) -> bool {
        Example::rank(run, position) < Example::rank(&self.run, self.position)
    }
}

/// The occurrences so far of one label and status.
struct Tally {
    best: Example,
    /// The best example among the runs whose traces have been saved.
    best_traced: Option<Example>,
    /// The labels that came before every occurrence.
    earlier: BTreeSet<String>,
    /// The runs, by the part of their message that tells them apart.
    messages: BTreeMap<String, MessageGroup>,
    /// The runs with each other new label, which would still fail if this one were a known failure.
    remaining: BTreeMap<String, BTreeSet<RunId>>,
}

impl Tally {
    fn new(run: &RunRecord, first: &Occurrence<'_>) -> Self {
        Tally {
            best: Example { run: run.clone(), position: first.position },
            best_traced: None,
            earlier: first.earlier.clone(),
            messages: BTreeMap::new(),
            remaining: BTreeMap::new(),
        }
    }

    fn add(&mut self, run: &RunRecord, occurrence: &Occurrence<'_>, has_trace: bool) {
        let Occurrence { violation, position, earlier } = occurrence;
        self.earlier.retain(|label| earlier.contains(label));
        if violation.status == Status::New && !violation.sig.is_symptom() {
            for other in run.new_violations().filter(|other| other.label() != violation.label()) {
                self.remaining.entry(other.label()).or_default().insert(run.run_id());
            }
        }

        let example = || Example { run: run.clone(), position: *position };
        let is_improved = |best: &Example| best.is_worse_than(run, *position);
        if is_improved(&self.best) {
            self.best = example();
        }
        if has_trace && self.best_traced.as_ref().is_none_or(is_improved) {
            self.best_traced = Some(example());
        }

        // Nearly every message has its own times and indexes. Those of a tolerated failure aren't
        // worth keeping, so the first message with each wording stands for the others.
        let message = violation.message.replace(char::is_control, " ");
        let key = match violation.status {
            Status::New => message.clone(),
            Status::Known(_) | Status::Expected => Wording::of(&message).to_filter(),
        };
        let group = self.messages.entry(key).or_insert(MessageGroup { message, runs: Vec::new() });
        group.runs.push(run.run_id());
    }

    /// Returns a sentence for each failure that would remain if this one were known.
    fn describe_remaining(&self) -> Vec<String> {
        let others = self.remaining.iter();
        others.map(|(label, runs)| format!("This leaves {label} in {}.", name_runs(runs))).collect()
    }

    /// Returns the runs by message, starting with the most frequent message.
    fn message_groups(&self) -> Vec<MessageGroup> {
        let mut groups = Vec::from_iter(self.messages.values().cloned());
        for group in &mut groups {
            group.runs.sort();
            group.runs.dedup();
        }
        groups.sort_by_cached_key(|group| (Reverse(group.runs.len()), group.runs[0].clone()));
        groups
    }
}

/// Orders and nests the `groups`. Each comes with the labels that have always preceded it.
fn arrange(mut groups: Vec<(FailureGroup, &BTreeSet<String>)>) -> Vec<FailureGroup> {
    // Order the new groups by severity, by whether they ever lead a run, and by frequency. The others
    // stay in alphabetical order, so that all shards agree on the first signature of a known failure,
    // which is the one that gets a trace.
    groups.sort_by_key(|(group, _)| {
        let rank = (severity(group), group.position > 0, Reverse(group.seeds));
        (group.status.clone(), (group.status == Status::New).then_some(rank))
    });

    // There is only one level, so a group goes under a signature that has also occurred by itself.
    let heads =
        groups.iter().filter(|(group, earlier)| group.status == Status::New && earlier.is_empty());
    let heads = Vec::from_iter(heads.map(|(group, _)| group.clone()));
    for (group, earlier) in groups.iter_mut().filter(|(group, _)| group.status == Status::New) {
        let is_head = |head: &&FailureGroup| {
            earlier.contains(&head.label())
                && severity(head) <= severity(group)
                && head.sig.category() <= group.sig.category()
        };
        group.after = heads.iter().find(is_head).map(FailureGroup::label);
    }

    // A signature and those under it take the place of the most serious one among them.
    let mut places = BTreeMap::new();
    let mut placed = Vec::new();
    for (place, (group, _)) in groups.into_iter().enumerate() {
        let head = group.after.clone().unwrap_or_else(|| group.label());
        placed.push((*places.entry((group.status.clone(), head)).or_insert(place), group));
    }
    placed.sort_by_key(|(place, group)| (*place, group.after.is_some()));
    placed.into_iter().map(|(_, group)| group).collect()
}

/// Returns one occurrence for each label, status and wording in a run.
fn occurrences(run: &RunRecord) -> Vec<Occurrence<'_>> {
    let mut by_time: Vec<&ViolationRecord> = run.new_violations().collect();
    by_time.sort_by_key(|violation| violation.t.unwrap_or(u64::MAX));

    let mut seen = BTreeSet::new();
    let mut occurrences = Vec::new();
    for (position, violation) in run.violations.iter().enumerate() {
        let wording = violation.sig.wording(&violation.message);
        if seen.insert((&violation.status, violation.label(), wording)) {
            let labels = by_time.iter().map(|other| other.label());
            let earlier = labels.take_while(|label| *label != violation.label()).collect();
            occurrences.push(Occurrence { violation, position, earlier });
        }
    }
    occurrences
}

/// Summarizes the `tally` of one label and status.
fn group(manifest: &SweepManifest, tally: &Tally, example: &Example) -> FailureGroup {
    let runs = BTreeSet::from_iter(tally.messages.values().flat_map(|group| &group.runs));
    let mut scenarios: BTreeMap<String, u64> = BTreeMap::new();
    for run in &runs {
        *scenarios.entry(run.scenario.clone()).or_default() += 1;
    }

    let Example { run, position } = example;
    let violation = &run.violations[*position];
    let earliest = run.run_id();

    // A signature selects the first violation that has it, which may belong to another group.
    let is_shadowed = run.violations[..*position].iter().any(|other| other.sig == violation.sig);
    let selector =
        if is_shadowed { format!("v{}", position + 1) } else { violation.sig.to_string() };

    let reproduce = format_reproduce_command(manifest, &earliest.scenario, earliest.seed);
    let longer_deadline = match violation.deadline {
        Some(missed) => advise_longer_deadline(&reproduce, missed).to_vec(),
        None => Vec::new(),
    };

    FailureGroup {
        sig: violation.sig.clone(),
        circumstances: violation.circumstances.clone(),
        status: violation.status.clone(),
        seeds: runs.len() as u64,
        scenarios,
        after: None,
        examples: runs.into_iter().take(MAX_EXAMPLE_RUNS).cloned().collect(),
        messages: tally.message_groups(),
        hash: run.hash.clone(),
        position: *position,
        selector,
        message: violation.message.replace(char::is_control, " "),
        explain: format_explain_command(&manifest.program, &violation.sig)
            .filter(|_| manifest.tests_server()),
        explanation: violation.explanation.clone(),
        longer_deadline,
        remarks: violation.remarks.clone(),
        remaining: tally.describe_remaining(),
        reproduce,
        earliest,
        trace: None,
        report: None,
        case: None,
    }
}

fn is_wrong_data(signature: &Signature) -> bool {
    signature.category().is_some_and(CheckCategory::is_wrong_data)
}

/// Returns a key that sorts the most serious failures first: wrong or lost data, then crashes and
/// stalls. Within both classes, those after an interrupted first start or file damage come last.
fn severity(group: &FailureGroup) -> impl Ord + use<> {
    let is_provoked = group.circumstances.contains(&Circumstance::FirstStart)
        || group.circumstances.contains(&Circumstance::Damage);
    (!is_wrong_data(&group.sig), is_provoked, group.sig.category())
}

impl FailureGroup {
    /// Returns the signature and the circumstances, such as `sut/halt#bad-page (damage)`.
    pub(crate) fn label(&self) -> String {
        self.sig.label(&self.circumstances)
    }

    /// Returns the commands that show this signature, most useful first.
    pub(crate) fn commands(&self, program: &str) -> Vec<String> {
        let Some(trace) = &self.trace else { return vec![self.reproduce.clone()] };
        let mut inspect = format!("{program} inspect {} --why", shell_quote(trace));
        let mut shrink = format!("{program} shrink {}", shell_quote(trace));
        let kept = shell_quote(self.case.as_ref().unwrap_or(trace));
        let mut keep = format!("{program} corpus add {kept} --expect pass");

        // By default, each command would lead with the run's first violation.
        if self.position > 0 {
            let selector = shell_quote(&self.selector);
            inspect += &format!(" {selector}");
            shrink += &format!(" --violation {selector}");
            if self.case.is_none() {
                keep += &format!(" --violation {selector}");
            }
        }

        let mut commands = vec![inspect];
        commands.push(match &self.case {
            Some(case) => format!("{program} replay {}", shell_quote(case)),
            None => shrink,
        });
        if self.status == Status::New {
            commands.push(keep);
        }
        commands.push(self.reproduce.clone());
        commands
    }

    /// Returns an example of each different failure that has this signature: a message, and a run with
    /// that message. The group's own example comes first.
    pub(crate) fn distinct_failures(&self) -> Vec<(&str, &RunId)> {
        let mut seen = BTreeSet::from([self.sig.wording(&self.message)]);
        let mut failures = vec![(self.message.as_str(), &self.earliest)];
        for MessageGroup { message, runs } in &self.messages {
            if seen.insert(self.sig.wording(message)) {
                failures.extend(runs.first().map(|run| (message.as_str(), run)));
            }
        }
        failures
    }

    /// Returns the lines of the entries for the list of known failures that match only this group's
    /// failures, unless those [can't be identified](is_identified). A comment says which failures will remain.
    pub(crate) fn entries(&self, summary: &SweepSummary) -> Vec<String> {
        if !is_identified(&self.sig, &self.remarks) {
            return Vec::new();
        }

        let name = self.unused_name(summary);
        let mut lines = Vec::new();
        for (number, (message, run)) in (1..).zip(self.distinct_failures()) {
            let name =
                if number == 1 { name.clone() } else { format!("{name}-{}-{number}", run.seed) };
            lines.extend(entry(&name, run, &self.sig, &self.circumstances, message));
        }

        for sentence in &self.remaining {
            let wrapped = wrap_text(sentence, COMMENT_COLUMN, COMMENT_COLUMN);
            lines.extend(wrapped.lines().map(|line| format!("# {}", line.trim_start())));
        }
        lines
    }

    /// Returns the remarks on the known failures of the `scenarios` that nearly match this group's failures.
    fn replacements(&self, scenarios: &[Scenario]) -> BTreeSet<String> {
        let mut remarks = BTreeSet::new();
        if self.status == Status::New {
            for (message, _) in self.distinct_failures() {
                let of = |scenario: &Scenario| scenario.replacements_for(&self.sig, message);
                remarks.extend(scenarios.iter().flat_map(of));
            }
        }
        remarks
    }

    /// Returns a name that differs from those of the known failures and of the earlier new ones.
    fn unused_name(&self, summary: &SweepSummary) -> String {
        let name = suggested_name(&self.sig);
        let mut earlier = summary.failures().take_while(|group| *group != self);
        let is_taken = summary.known_failures.iter().any(|entry| entry.name == name)
            || earlier.any(|group| suggested_name(&group.sig) == name);
        if is_taken { format!("{name}-{}-{}", self.earliest.seed, self.position) } else { name }
    }
}

impl ViolationRecord {
    /// Returns the signature and the circumstances, such as `sut/halt#bad-page (damage)`.
    #[must_use]
    pub fn label(&self) -> String {
        self.sig.label(&self.circumstances)
    }
}

impl RunRecord {
    /// Returns the lines of an entry for the list of known failures for each new signature that
    /// identifies a bug.
    #[must_use]
    pub fn suggested_entries(&self) -> Vec<String> {
        let run = self.run_id();
        let mut lines = Vec::new();
        for Occurrence { violation, position, .. } in occurrences(self) {
            let ViolationRecord { status, sig, circumstances, message, remarks, .. } = violation;
            if *status == Status::New && is_identified(sig, remarks) {
                let name = format!("{}-{}-{position}", suggested_name(sig), run.seed);
                lines.extend(entry(&name, &run, sig, circumstances, message));
            }
        }
        lines
    }
}

/// Returns whether the signature and the wording of a violation with these `remarks` identify one bug.
///
/// Those of a symptom, such as a stall, don't, and neither does the last line of a server. Their entry would
/// hide other bugs, and Squall can't know which events identify this one.
fn is_identified(signature: &Signature, remarks: &[String]) -> bool {
    !signature.is_symptom() && !remarks.iter().any(|remark| remark == LAST_LINE_REMARK)
}

/// Returns the lines of an entry for the list of known failures that matches a violation of `run`.
fn entry(
    name: &str,
    run: &RunId,
    signature: &Signature,
    circumstances: &[Circumstance],
    message: &str,
) -> Vec<String> {
    let reason = format!("Found by seed {} of {}.", run.seed, run.scenario);
    let mut lines = vec![
        "[[failure]]".to_owned(),
        format!("name = {}", quote(name)),
        format!("reason = {}", quote(&reason)),
    ];
    lines.extend(KnownFailure::identity_lines(signature, message));
    if let Some(circumstance) = circumstances.first() {
        lines.push(format!("circumstance = {}", quote(circumstance.name())));
    }
    lines
}

/// Returns the words of the signature after its check, joined by hyphens.
fn suggested_name(signature: &Signature) -> String {
    let kind = signature.detailed_kind();
    let words = kind.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let name = words.collect::<Vec<_>>().join("-");
    if name.len() <= MAX_NAME_CHARS {
        return name;
    }

    // Signatures that start alike often differ only at the end, as source locations do.
    let half = MAX_NAME_CHARS / 2;
    format!("{}..{}", &name[..half], &name[name.len() - half..])
}

/// Formats `text` as a TOML string. JSON's escapes are valid there too.
fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
