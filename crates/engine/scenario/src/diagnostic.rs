//! Diagnostics for invalid scenario and case files, rendered in the style of rustc.
//!
//! All semantic errors in a file are reported together. A syntax error is reported alone, because
//! nothing after it can be parsed.

use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use squall_trace::closest_match;

/// Every error code with the explanation that `squall explain` prints. The first line of an
/// explanation is its summary.
pub const DIAGNOSTIC_CODES: &[(&str, &str)] = &[
    (
        "S001",
        "The file is not valid UTF-8.\nScenario files must be UTF-8 encoded TOML or JSON. \
             The error gives the offset of the first invalid byte.",
    ),
    (
        "S002",
        "The file is too large.\nScenario files are limited to 1 MiB, and cases to 64 MiB. Check that you did \
             not pass another kind of file, such as a trace.",
    ),
    (
        "S003",
        "The file is not valid TOML.\nOnly the first syntax error is shown. A file that \
             starts with `{` is parsed as JSON instead.",
    ),
    (
        "S004",
        "The file is not valid JSON.\nA file that starts with `{` is parsed as JSON. Only \
             the first syntax error is shown.",
    ),
    (
        "S010",
        "A table contains an unknown key.\nUnknown keys are rejected because a misspelled \
             option would otherwise silently keep its default. Run `squall schema` to see all \
             keys.",
    ),
    (
        "S011",
        "A required key is missing.\nEvery scenario requires `about`. Every scripted fault \
             requires `at` or `when`, and most also require `for`.",
    ),
    (
        "S012",
        "The kind of fault is unknown.\nRun `squall list faults` to see all kinds. Some can \
             only be used under [[fault]], not under [[swarm]].",
    ),
    (
        "S013",
        "A value has the wrong type, or a key is duplicated.\nThe error states the expected \
             type.",
    ),
    (
        "S014",
        "A combination of keys is invalid.\nEach [[fault]], [[swarm]] and [[op]] entry must \
             contain exactly one kind of fault or operation; use a separate entry for each. Some \
             other keys also require or exclude each other.",
    ),
    (
        "S015",
        "A duration is invalid.\nWrite a number with a unit, in quotes: \"100ns\", \"5us\", \
             \"10ms\", \"1.5s\" or \"2m\". The value must be a whole number of nanoseconds and \
             at most one year.",
    ),
    (
        "S016",
        "A probability is invalid.\nWrite a number from 0 to 1 (0.02), a percentage \
             (\"2%\") or parts per million (\"20000ppm\"). The smallest step is one millionth.",
    ),
    (
        "S017",
        "A value is not one of the allowed keywords.\nThe error lists the allowed values or \
         suggests the closest one.",
    ),
    ("S018", "A number or duration is out of range.\nThe error states the allowed range."),
    (
        "S019",
        "The minimum of a range exceeds its maximum.\nWrite ranges as [min, max]. In a \
             delay distribution, `min` <= `median` <= `max` must hold.",
    ),
    ("S020", "A required string is empty."),
    (
        "S021",
        "A node does not exist.\nNodes are named n1, n2 and so on. The voters \
             (`cluster.nodes`) come first, followed by the learners, the spares and the nodes of \
             `cluster.tiers`.",
    ),
    (
        "S022",
        "The cluster size is invalid.\nA cluster must have at least one voter, and at most \
             63 voters, learners and spares in total.",
    ),
    (
        "S023",
        "A fault target is invalid.\nA target is a node name such as \"n2\", or one of \
             \"leader\", \"follower\", \"any\" and \"all\". \"tier:NAME\" needs that tier in \
             `cluster.tiers`.",
    ),
    ("S024", "A list or table that requires at least one item is empty."),
    (
        "S025",
        "A client does not exist.\nClients are numbered from 1 to `cluster.clients`. A fault on links can also name a client of a workload, such as `w1`.",
    ),
    (
        "S026",
        "A --set flag cannot be applied.\nThe syntax is `--set key.path=value`, as in \
             `--set workload.keys=3` or `--set fault.0.crash.at=2s`. List indices start at 0.",
    ),
    (
        "S027",
        "A node or client appears more than once in `groups`, or a pair is invalid.\nA pair \
         consists of two different nodes, or of a client and a node.",
    ),
    (
        "S028",
        "A failure signature is invalid.\nA signature has the form `check/kind`, such as \
             `linearizable/stale-read`. Use `check/*` to match any violation of a check. The name \
             of an assertion becomes part of its signature, so it may contain only ASCII letters, \
             digits and hyphens.",
    ),
    (
        "S029",
        "Two faults have the same ID.\nFaults without an explicit `id` are named f1, f2 and \
             so on, by their position in the file.",
    ),
    (
        "S030",
        "A coverage point is unknown.\nRun `squall list coverage` to see all coverage points.",
    ),
    (
        "S031",
        "A [[draw]] entry is invalid.\nAn entry maps quoted key paths, such as \
             \"cluster.nodes\", to lists of values. All lists in an entry must have the same \
             length, because each seed picks one position and takes the value at that position \
             from every list.",
    ),
    (
        "S032",
        "A scripted fault or operation can never take effect.\nIt starts after the fault phase, \
             targets a node that another fault keeps down, exceeds the [allow], or has an \
             invalid event filter. The run would then test less than the scenario describes. If \
             an entry may have no effect, add `optional = true` to it.",
    ),
    (
        "S033",
        "This setting would have no effect.\nThe system under test does not support it, or another \
         part of the scenario replaces it. An unsupported setting in a \
         scenario file is reported as not tested, because one file can run on many systems. With \
         `--set` it is an error, because the run would not test what you asked for.",
    ),
    (
        "S041",
        "The case format version is not supported.\n`squall-case` gives the version of the \
             file format, not of Squall. A case from a newer release needs that release.",
    ),
    (
        "S042",
        "A trace hash is invalid.\nA hash consists of 12 lowercase hexadecimal digits, as \
             printed by `squall run`.",
    ),
    (
        "S043",
        "A name or path could lead outside the project.\nA scenario's `name` becomes part of \
             file names, so it can't contain slashes or control characters. A case's \
             `origin.scenario` must be in or below the current directory.",
    ),
];

/// The maximum number of diagnostics that are rendered. The rest are only counted.
const MAX_RENDERED: usize = 20;

/// One error in a scenario file, a case file or a `--set` flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// The error code, such as `S010`. [`DIAGNOSTIC_CODES`] lists all codes with their explanations.
    pub code: &'static str,
    /// A one-line description of the error.
    pub message: String,
    /// Identifies the input that contains the error: 0 for the file, or `n` for the n-th `--set`
    /// flag.
    pub source: usize,
    /// The byte range of the error within its source.
    pub span: Range<usize>,
    /// The text shown under the highlighted source code. If the label is empty, the help text is
    /// shown in its place.
    pub label: String,
    /// A second location that helps to explain the error, with its label. It lies in the same file
    /// or flag as the error.
    pub related: Option<(Range<usize>, String)>,
    /// A suggestion for fixing the error.
    pub help: Option<String>,
}

impl Diagnostic {
    /// Creates the error for a `name` that is not among the `known` ones, with a suggestion. The caller
    /// sets its location.
    ///
    /// The message has the form "unknown key `los` in \[net\]", where "key" is the `noun` and
    /// "\[net\]" the `place`.
    #[must_use]
    pub fn unknown(
        code: &'static str,
        noun: &str,
        name: &str,
        place: &str,
        known: &[&str],
    ) -> Self {
        let help = suggestion(noun, name, known)
            .unwrap_or_else(|| format!("valid {noun}s are {}", quoted(known)));
        let message = format!("unknown {noun} `{name}` in {place}");
        Diagnostic { help: Some(help), ..Diagnostic::unlocated(code, message) }
    }

    /// Creates the error for a required `key` that the table `place` lacks. The caller sets its location.
    #[must_use]
    pub fn missing_key(key: &str, place: &str) -> Self {
        let message = format!("{place} is missing the required key `{key}`");
        Diagnostic { label: format!("expected `{key}`"), ..Diagnostic::unlocated("S011", message) }
    }

    /// Creates an error without a label. The caller sets its location.
    pub(crate) fn unlocated(code: &'static str, message: String) -> Self {
        let label = String::new();
        Diagnostic { code, message, source: 0, span: 0..0, label, related: None, help: None }
    }
}

/// Returns a help message that suggests the known name closest to `misspelled`, or `None` if no
/// name is similar.
pub(crate) fn suggestion(noun: &str, misspelled: &str, known: &[&str]) -> Option<String> {
    let near = closest_match(misspelled, known)?;
    let article = if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    Some(format!("there is {article} {noun} named `{near}`"))
}

/// Formats names as a comma-separated list in backticks.
pub(crate) fn quoted(names: &[&str]) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// A non-empty list of errors, with the source text needed to render them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostics {
    /// The file name, as given by the user.
    pub file: String,
    /// The contents of the file, or an empty string if it could not be decoded.
    pub text: String,
    /// The `--set` flags, each formatted as `key=value`.
    pub flags: Vec<String>,
    /// The errors, in source order.
    pub list: Vec<Diagnostic>,
}

impl Diagnostics {
    /// Renders the errors with source snippets for display in a terminal. The result has no
    /// trailing newline.
    #[must_use]
    pub fn render(&self, color: bool) -> String {
        let renderer = if color { Renderer::styled() } else { Renderer::plain() };
        let shown = &self.list[..self.list.len().min(MAX_RENDERED)];
        let mut out = String::new();
        for diagnostic in shown {
            out.push_str(&renderer.render(&[self.group(diagnostic, "--set")]));
            out.push('\n');
        }

        let code = shown.last().map_or("S010", |diagnostic| diagnostic.code);
        let count = self.list.len();
        let plural = if count == 1 { "" } else { "s" };
        let mut end =
            format!("{count} error{plural} in {}; see `squall explain {code}`", self.file);
        if count > MAX_RENDERED {
            end += &format!("; only the first {MAX_RENDERED} are shown");
        }

        let end = Level::ERROR.primary_title(end.as_str());
        out.push_str(&renderer.render(&[Group::with_title(end)]));
        out
    }

    /// Renders the errors without color or references to command-line flags, for use by library
    /// callers. Errors in overrides are attributed to the name `overrides`, for example the
    /// function that set them.
    #[must_use]
    pub fn render_for_library(&self, overrides: &str) -> String {
        let render = |diagnostic| Renderer::plain().render(&[self.group(diagnostic, overrides)]);
        let mut parts: Vec<String> = self.list.iter().take(MAX_RENDERED).map(render).collect();
        if self.list.len() > MAX_RENDERED {
            parts.push(format!(
                "only the first {MAX_RENDERED} of {} errors are shown",
                self.list.len()
            ));
        }
        parts.join("\n")
    }

    fn group<'a>(&'a self, diagnostic: &'a Diagnostic, overrides: &'a str) -> Group<'a> {
        let title = Level::ERROR.primary_title(diagnostic.message.as_str()).id(diagnostic.code);
        let (text, path) = match diagnostic.source {
            0 => (self.text.as_str(), self.file.as_str()),
            n => (self.flags.get(n - 1).map_or("", String::as_str), overrides),
        };

        let (label, help_below) = match &diagnostic.help {
            Some(help) if diagnostic.label.is_empty() => (format!("help: {help}"), None),
            help => (diagnostic.label.clone(), help.as_deref()),
        };

        let mut group = if text.is_empty() {
            let note = if label.is_empty() { path.into() } else { format!("{path}: {label}") };
            title.element(Level::NOTE.message(note))
        } else {
            let mut snippet = Snippet::source(text).path(path).annotation(
                AnnotationKind::Primary.span(clamp_span(text, &diagnostic.span)).label(label),
            );
            if let Some((span, label)) = &diagnostic.related {
                let span = clamp_span(text, span);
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
fn clamp_span(text: &str, span: &Range<usize>) -> Range<usize> {
    let start = text.floor_char_boundary(span.start);
    start..text.ceil_char_boundary(span.end.max(start))
}
