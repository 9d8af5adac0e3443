//! The reasons why a sweep didn't pass, in the form that all reports share.

use squall_trace::TestVerdict;
use squall_trace::text::{format_time, shell_quote};

use crate::format::format_count;
use crate::messages::count_messages;
use crate::run_record::name_runs;
use crate::summary::{FailureGroup, NondeterministicRun, SetupErrorGroup, SweepSummary};

/// The maximum number of characters shown of a failure's message. The HTML report has all of it.
const MAX_MESSAGE_CHARS: usize = 300;

/// The maximum number of further failures that are shown under one signature.
const MAX_OTHER_MESSAGES: usize = 7;

/// One reason why a sweep didn't pass.
#[derive(Default)]
pub(crate) struct Problem {
    /// The kind of problem and where it occurred, such as `faults not tested in chaos`.
    pub(crate) title: String,
    /// The scenario that the problem belongs to, if any.
    pub(crate) scenario: String,
    pub(crate) message: String,
    /// The messages of the different failures that have the same signature, each with a run.
    pub(crate) other_messages: Vec<String>,
    /// For a signature that several runs have, the number of their different messages.
    pub(crate) message_count: Option<String>,
    /// Lines that must not be wrapped: evidence, followed by the command to run next.
    pub(crate) lines: Vec<String>,
    /// For a signature, the `lines` that remain when it is [shortened](Self::shorten).
    essentials: Vec<String>,
    /// Whether the problem is a new signature.
    pub(crate) is_failure: bool,
    /// Whether the signature has only occurred after another one, under which it is listed.
    pub(crate) is_nested: bool,
    /// The lines of the entries that would make the problem a known failure. Empty for other problems.
    pub(crate) entry: Vec<String>,
}

impl Problem {
    fn new(kind: &str, scenario: &str, message: &str) -> Self {
        let title = format!("{kind} in {scenario}");
        let scenario = scenario.to_owned();
        Problem { title, scenario, message: message.to_owned(), ..Problem::default() }
    }

    /// Returns the message, followed by those of the other failures with the same signature.
    pub(crate) fn messages(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.message).chain(&self.other_messages)
    }

    /// Drops all of a signature's commands except the two that explain and reproduce it. The first of
    /// them prints the others.
    pub(crate) fn shorten(&mut self) {
        if self.is_failure {
            self.lines.clone_from(&self.essentials);
        }
    }
}

/// Returns the problems of a sweep, most severe first.
pub(crate) fn problems(summary: &SweepSummary) -> Vec<Problem> {
    // A nondeterministic system differs in most seeds, so one example for each scenario is enough.
    let differing =
        summary.nondeterminism.chunk_by(|one, next| one.run.scenario == next.run.scenario);
    let mut found: Vec<Problem> = differing.map(nondeterminism).collect();
    found.extend(summary.system_error.iter().map(|error| Problem {
        title: "a system error has ended the sweep".to_owned(),
        message: crate::format::truncate(error, MAX_MESSAGE_CHARS),
        ..Problem::default()
    }));
    found.extend(summary.failures().map(|group| failure(summary, group)));
    found.extend(summary.setup_errors.iter().map(|group| setup_error(summary, group)));

    for scenario in &summary.scenarios {
        if let Some(message) = &scenario.missed {
            found.push(Problem::new("expected failure not found", &scenario.name, message));
        }
        if scenario.untimed {
            let message = "no run timed all of its recoveries";
            found.push(Problem::new("recovery bound not tested", &scenario.name, message));
        }
    }

    found.extend(missing_work(summary));
    found.extend(summary.inconclusive_groups.iter().map(|group| Problem {
        title: format!("inconclusive in {}", format_count(group.seeds, "run", "runs")),
        message: group.reason.clone(),
        lines: vec![group.reproduce.clone()],
        ..Problem::default()
    }));

    for scenario in summary.scenarios.iter().filter(|scenario| scenario.supports_no_fault()) {
        let message = "the system supports none of the faults";
        found.push(Problem::new("faults not tested", &scenario.name, message));
    }
    for gap in crate::health::gaps(summary).into_iter().filter(|gap| gap.is_conclusive) {
        found.push(Problem::new(gap.title, &gap.scenario, &gap.message));
    }

    // Failed or missing runs explain missing coverage, so it would only distract from them.
    if summary.verdict == TestVerdict::Untested {
        found.extend(missed_coverage(summary));
    }
    found
}

fn nondeterminism(runs: &[NondeterministicRun]) -> Problem {
    let found = &runs[0];
    let evidence = found.diverged.iter().flat_map(|diverged| {
        let [first, second] = diverged.excerpts();
        [
            format!("diverged at event {} (sim {})", diverged.seq, format_time(diverged.t)),
            format!("first   {first}"),
            format!("second  {second}"),
        ]
    });
    let mut problem = Problem::new("nondeterministic run", &found.run.scenario, &found.message);
    problem.title += &format!(" seed {}", found.run.seed);
    if runs.len() > 1 {
        problem.title += &format!(" and {} more", runs.len() - 1);
    }
    Problem { lines: evidence.chain([found.reproduce.clone()]).collect(), ..problem }
}

fn failure(summary: &SweepSummary, group: &FailureGroup) -> Problem {
    let scenarios = match group.scenarios.len() {
        1 => group.earliest.scenario.clone(),
        count => format!("{count} scenarios"),
    };
    let runs = format_count(group.seeds, "run", "runs");
    let order = group.after.as_ref().map_or(String::new(), |head| format!(", only after {head}"));

    let mut lines = group.commands(&summary.program);
    let mut essentials = vec![lines[0].clone(), group.reproduce.clone()];
    essentials.dedup();
    let remarks = crate::format_remarks(&group.remarks, 6);
    essentials.extend_from_slice(&remarks);

    lines.extend(group.explain.clone());
    lines.extend_from_slice(&group.longer_deadline);
    lines.extend(remarks);

    Problem {
        title: format!("{} in {runs} of {scenarios}{order}", group.label()),
        entry: group.entries(summary),
        scenario: group.earliest.scenario.clone(),
        message: crate::format::truncate(&group.message, MAX_MESSAGE_CHARS),
        other_messages: other_messages(group),
        message_count: (group.seeds > 1).then(|| count_messages(&[group])),
        lines,
        essentials,
        is_failure: true,
        is_nested: group.after.is_some(),
    }
}

/// Describes the failures of `group` whose wording differs from that of its example.
fn other_messages(group: &FailureGroup) -> Vec<String> {
    let others = &group.distinct_failures()[1..];

    let mut lines = Vec::new();
    for (message, run) in others.iter().take(MAX_OTHER_MESSAGES) {
        let message = crate::format::truncate(message, MAX_MESSAGE_CHARS);
        lines.push(format!("also, in {run}: {message}"));
    }
    if others.len() > MAX_OTHER_MESSAGES {
        lines.push(format!("and {} more in the report", others.len() - MAX_OTHER_MESSAGES));
    }
    lines
}

/// Describes a setup error with the runs that it has ended, and the commands that show it.
pub(crate) fn setup_error(summary: &SweepSummary, group: &SetupErrorGroup) -> Problem {
    let title = format!("setup error in {}", name_runs(&group.runs));

    let mut lines = vec![group.reproduce.clone()];
    if let Some(trace) = &group.trace {
        lines.push(format!("{} inspect {}", summary.program, shell_quote(trace)));
    }

    let scenario = group.runs[0].scenario.clone();
    Problem { title, scenario, message: group.reason.clone(), lines, ..Problem::default() }
}

/// Describes the chunks and the scenarios that keep a sweep from being complete, if there are any.
pub(crate) fn missing_work(summary: &SweepSummary) -> Option<Problem> {
    let chunks = &summary.chunks;
    let resume = chunks.resume.clone()?;

    let range = |(first, last): &(u64, u64)| match first == last {
        true => format!("{first}"),
        false => format!("{first}-{last}"),
    };
    let ranges: Vec<String> = chunks.missing.iter().map(range).collect();

    let mut title =
        format!("{} of {} chunks missing", chunks.planned - chunks.found, chunks.planned);
    let mut clauses = Vec::new();
    if !summary.not_run.is_empty() {
        clauses.push(format!("no finished run of {}", summary.not_run.join(", ")));
    }
    match &summary.stopped {
        Some(_) => title = "the sweep stopped before every scenario had a run".to_owned(),
        None => clauses.push(format!("unfinished chunks: {}", ranges.join(" "))),
    }

    let message = format!("{}; resume the sweep with:", clauses.join("; "));
    Some(Problem { title, message, lines: vec![resume], ..Problem::default() })
}

fn missed_coverage(summary: &SweepSummary) -> Vec<Problem> {
    let missed = summary.scenarios.iter().filter(|scenario| !scenario.unreached.is_empty());
    let scenarios = missed.map(|scenario| {
        let message = format!(
            "{} didn't reach {}; run more seeds",
            format_count(scenario.run, "run", "runs"),
            scenario.unreached.join(", "),
        );
        Problem::new("required situations not tested", &scenario.name, &message)
    });
    scenarios.collect()
}
