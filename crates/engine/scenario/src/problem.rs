//! Diagnostics for invalid scenario and case files, rendered in the style of rustc.
//!
//! All semantic errors in a file are reported together. A syntax error is reported alone, because
//! nothing after it can be parsed.

use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};

/// Every error code with the explanation that `squall explain` prints. The first line of an
/// explanation is its summary.
pub const CODES: &[(&str, &str)] = &[
    (
        "S001",
        "The file is not UTF-8 text.\nScenario files are TOML or JSON in UTF-8. The message names the first byte that is not.",
    ),
    (
        "S002",
        "The file is too large.\nA scenario is at most 1 MiB; this is probably another file, such as a trace.",
    ),
    (
        "S003",
        "The file is not TOML.\nOnly the first mistake of syntax is shown. A file that begins with `{` is read as JSON.",
    ),
    (
        "S004",
        "The file is not JSON.\nA file that begins with `{` is read as JSON. Only the first mistake of syntax is shown.",
    ),
    (
        "S010",
        "There is no such key.\nA misspelt key would silently keep its default, so it is an error. `squall schema` lists all keys.",
    ),
    (
        "S011",
        "A key that must be given is missing.\nEvery scenario needs `about`; every fault needs `at`, and most need `for` and what they do.",
    ),
    (
        "S012",
        "There is no such kind of fault.\n`squall list faults` names them. Those that it calls scripted cannot be drawn, and have no [[swarm]].",
    ),
    (
        "S013",
        "A value has the wrong type, or a key is there twice.\nThe message says what is expected.",
    ),
    (
        "S014",
        "An entry has two kinds, or none.\nEach [[fault]], [[swarm]] and [[op]] has exactly one kind; write a second entry for a second one. Some keys exclude each other as well.",
    ),
    (
        "S015",
        "This is not a duration.\nDurations are a number and a unit: \"100ns\", \"5us\", \"10ms\", \"1.5s\", \"2m\". They are whole nanoseconds, and at most a year.",
    ),
    (
        "S016",
        "This is not a probability.\nProbabilities are 0 to 1 (0.02), per cent (\"2%\") or per million (\"20000ppm\"). They are whole millionths.",
    ),
    ("S017", "This word is not one of the choices.\nThe message lists them."),
    ("S018", "A number or duration is out of its range.\nThe message names the range."),
    (
        "S019",
        "A range is reversed.\n`min` <= `median` <= `max`, and the first item of `for` is not above the second.",
    ),
    ("S020", "A text that must not be empty is empty."),
    (
        "S021",
        "There is no such node.\nNodes are n1, n2, ...: first the voters (`nodes`), then the learners, then the spares of [cluster].",
    ),
    (
        "S022",
        "A cluster has 1 to 63 nodes.\nVoters, learners and spares count together, and at least one must be a voter.",
    ),
    (
        "S023",
        "This is not a target.\nA target is a node (\"n2\"), \"leader\", \"follower\", \"any\" or \"all\".",
    ),
    ("S024", "A list that must not be empty is empty."),
    ("S025", "There is no such client.\nClients are numbered from 1 to `clients` of [cluster]."),
    (
        "S026",
        "A --set flag cannot be applied.\nIt is `--set key.path=value`, such as `--set workload.keys=3` or `--set fault.0.crash.at=2s`; items of lists are counted from 0.",
    ),
    ("S027", "A node is in two groups of a partition, or twice in one."),
    (
        "S028",
        "This is not a failure signature.\nSignatures are `check/kind`, such as `linearizable/stale-read`, or `check/*` for every kind.",
    ),
    (
        "S029",
        "Two faults have the same id.\nFaults without an id are f1, f2, ... by their place in the file.",
    ),
    (
        "S030",
        "There is no such situation.\n`squall list situations` names those that a sweep can be required to reach.",
    ),
    (
        "S031",
        "This cannot be drawn.\nAn entry of [[draw]] has keys such as \"node.snapshot-every\", each with a list of values; with several keys, the lists are equally long, and a seed takes the n-th of each.",
    ),
    (
        "S032",
        "This scripted fault cannot happen.\nIt begins after the storm, strikes a node that another fault keeps down, or [budget] does not allow it. A run in which a scripted fault does nothing shows less than its scenario promises. With `optional = true` beside the fault it may do nothing.",
    ),
    (
        "S033",
        "The system under test does not support this setting.\nAn unsupported setting in a scenario file is reported and skipped, because one file can run on many systems. With `--set` it is an error, because the run would not test what you asked for.",
    ),
    (
        "S040",
        "A case names a scenario that cannot be used.\n`scenario` is a file, or the stem of one in ./scenarios or ./scenarios/known, or of one that is built in. Without it, the case must be a whole scenario itself.",
    ),
    (
        "S041",
        "This version of the case format is not known.\n`squall-case` is the version of the format, not of the program: \"1.0\".",
    ),
    (
        "S042",
        "This is not the hash of a run.\nHashes of events are 12 hex digits, as `squall run` prints them.",
    ),
];

/// The maximum number of diagnostics that are rendered. The rest are only counted.
const SHOWN_MAX: usize = 20;

/// One error in a scenario file, a case file or a `--set` flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The error code, which is one of [`CODES`].
    pub code: &'static str,
    /// A one-line description of the error.
    pub message: String,
    /// The source that contains the error: 0 for the file, or `n` for the n-th `--set` flag.
    pub source: usize,
    /// The byte range of the error within its source.
    pub span: Range<usize>,
    /// The label shown under the span. If it is empty, the help text is shown there instead.
    pub label: String,
    /// A related span in the same source, with its label.
    pub also: Option<(Range<usize>, String)>,
    /// A suggestion for fixing the error.
    pub help: Option<String>,
}

/// A non-empty list of errors, with the source text needed to render them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problems {
    /// The file name, as given by the user.
    pub file: String,
    /// The contents of the file, or an empty string if it could not be decoded.
    pub text: String,
    /// The `--set` flags, each formatted as `key=value`.
    pub flags: Vec<String>,
    /// The errors, in source order.
    pub list: Vec<Problem>,
}

impl Problems {
    /// Renders the errors with source snippets for display in a terminal. The result has no
    /// trailing newline.
    #[must_use]
    pub fn render(&self, color: bool) -> String {
        let renderer = if color { Renderer::styled() } else { Renderer::plain() };
        let mut out = String::new();
        for problem in self.list.iter().take(SHOWN_MAX) {
            out.push_str(&renderer.render(&[self.group(problem)]));
            out.push('\n');
        }
        let code = self.list[..self.list.len().min(SHOWN_MAX)]
            .last()
            .map_or("S010", |problem| problem.code);
        let count = self.list.len();
        let plural = if count == 1 { "" } else { "s" };
        let end = format!("{count} error{plural} in {}; see `squall explain {code}`", self.file);
        let end = match count {
            0..=SHOWN_MAX => end,
            _ => format!("{end}; only the first {SHOWN_MAX} are shown"),
        };
        let end = Level::ERROR.primary_title(end.as_str());
        out.push_str(&renderer.render(&[Group::with_title(end)]));
        out
    }

    fn group<'a>(&'a self, problem: &'a Problem) -> Group<'a> {
        let title = Level::ERROR.primary_title(problem.message.as_str()).id(problem.code);
        let (text, path) = match problem.source {
            0 => (self.text.as_str(), self.file.as_str()),
            n => (self.flags.get(n - 1).map_or("", String::as_str), "--set"),
        };
        let help_below = problem.help.as_deref().filter(|_| !problem.label.is_empty());
        let label = match &problem.help {
            Some(help) if problem.label.is_empty() => format!("help: {help}"),
            _ => problem.label.clone(),
        };
        let mut group = if text.is_empty() {
            let note = if label.is_empty() { path.into() } else { format!("{path}: {label}") };
            title.element(Level::NOTE.message(note))
        } else {
            let mut snippet = Snippet::source(text)
                .path(path)
                .annotation(AnnotationKind::Primary.span(within(text, &problem.span)).label(label));
            if let Some((span, label)) = &problem.also {
                let span = within(text, span);
                snippet =
                    snippet.annotation(AnnotationKind::Context.span(span).label(label.as_str()));
            }
            title.element(snippet)
        };
        if let Some(help) = help_below {
            group = group.element(Level::HELP.message(help));
        }
        group
    }
}

/// Clamps a span to the text and widens it to character boundaries.
fn within(text: &str, span: &Range<usize>) -> Range<usize> {
    let bound = |at: usize| (0..=at.min(text.len())).rev().find(|at| text.is_char_boundary(*at));
    let start = bound(span.start).unwrap_or(0);
    let mut end = span.end.clamp(start, text.len());
    while !text.is_char_boundary(end) {
        end += 1;
    }
    start..end
}
