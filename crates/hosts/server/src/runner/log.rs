//! The standard output and standard error of a machine's processes.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddrV4;
use std::rc::Rc;

use squall_linux::volumes::DATA;
use squall_linux::{Exit, Observer, PathUse, StallPlace, Stream};
use squall_simulator::exit::MAX_SHUTDOWN_TIME;
use squall_simulator::operator::PlannedStall;
use squall_system::diagnostics::format_truncated;
use squall_system::options::MILLISECOND;
use squall_system::{DiskError, Nanos, NodeId, NodeStatus};
use squall_trace::{Event, EventKind};

use super::assertions;
use super::deployment::Deployment;
use super::exit::{LastWords, is_abort, is_panic, is_runtime_error};
use super::repeats::{MAX_REPEATS, Repeats};
use crate::NOTE_PROGRAM;
use crate::calibration::wording;
use crate::layout::{LINKS, below};
use crate::template::{Pattern, Placeholder};

/// The length at which a line is split.
const MAX_LINE_BYTES: usize = 16 << 10;

/// The length at which a line about an assertion is discarded.
const MAX_ASSERTION_BYTES: usize = 16 << 20;

const MAX_RECENT_LINES: usize = 4096;

/// The number of the host's paths beyond which a trace only lists those that were read.
const MAX_USED_PATHS: usize = 20_000;

/// The amount of output from one run that becomes events, which may be kept in memory.
const MAX_REPORTED_BYTES: usize = 64 << 20;

/// The approximate size of an event without its text.
const EVENT_BYTES: usize = 128;

/// How long before an exit a line may have been logged to count as its explanation.
const EXPLANATION_WINDOW: Nanos = 100 * MILLISECOND;

const MAX_EXPLANATION_BYTES: usize = 600;

/// The words that mark the line that explains an exit, starting with the most telling.
const FAILURE_WORDS: [&str; 6] = ["panic", "fatal", "assertion", "error", "exception", "fail"];

/// The number of [`FAILURE_WORDS`], from the start, that mark a line as fatal.
const FATAL_WORDS: usize = 3;

/// The phrases with which a program announces its exit.
const FAREWELLS: [&str; 4] = ["exiting jvm", "exiting with", "exit code", "shutting down"];

/// The number of words of a fatal message that its summary keeps.
const SUMMARY_WORDS: usize = 8;

/// The number of words at the start of a line among which its level is.
const HEADING_WORDS: usize = 3;

/// The severity that a log format gives to a line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Harmless,
    Error,
    Fatal,
}

impl Level {
    /// Parses a level's name, its initial, or its initial and a date, as in glog's `F0101`.
    fn parse(word: &str) -> Option<Level> {
        let name = match word.as_bytes() {
            [_] => word.to_owned(),
            [_, date @ ..] if date.len() >= 4 && date.iter().all(u8::is_ascii_digit) => {
                word[..1].to_owned()
            }
            _ => word.to_lowercase(),
        };
        match name.as_str() {
            "D" | "I" | "W" | "trace" | "debug" | "inf" | "info" | "wrn" | "warn" | "warning" => {
                Some(Level::Harmless)
            }
            "E" | "err" | "error" | "severe" => Some(Level::Error),
            "C" | "F" | "crit" | "critical" | "emer" | "fatal" | "ftl" | "panic" => {
                Some(Level::Fatal)
            }
            _ => None,
        }
    }

    /// Returns the level in the heading of `line`.
    fn of(line: &str) -> Option<Level> {
        let words = line.split([' ', '\t', '|', '[', ']', ':', '"', '=']);
        let words = words.filter(|word| word.starts_with(char::is_alphabetic));
        words.take(HEADING_WORDS).find_map(Level::parse)
    }
}

/// Returns whether `line` has a level with which servers announce their exit.
pub(super) fn has_fatal_level(line: &str) -> bool {
    matches!(Level::of(line), Some(Level::Fatal))
}

/// The observer of a machine's kernel, which reports the output as events. For a server, it also
/// applies the description's patterns.
pub(super) struct Log {
    deployment: Rc<Deployment>,
    node: NodeId,
    /// The name of the program, or `None` for the server.
    program: Option<String>,
    unfinished: Vec<u8>,
    unfinished_assertion: Vec<u8>,
    /// The latest lines of the current program.
    recent: VecDeque<(Nanos, String)>,
    /// The latest time at which the server is known not to have been shutting down.
    working_at: Nanos,
    /// The names of the forbidden lines that have been reported.
    forbidden: BTreeSet<String>,
    pub(super) status: NodeStatus,
    /// Whether the simulated disk has returned an error.
    pub(super) has_disk_error: bool,
    /// The thread stall that the kernel has been given.
    pub(super) stall: Option<PlannedStall>,
    /// Whether the latest output may trigger a thread stall.
    has_stall_trigger: bool,
    repeats: Repeats,
    /// The description of a retry loop that must stop the server.
    pub(super) retry_loop: Option<String>,
}

impl Log {
    pub(super) fn new(
        deployment: &Rc<Deployment>,
        node: NodeId,
        program: Option<&str>,
    ) -> Rc<RefCell<Self>> {
        Rc::new(RefCell::new(Log {
            deployment: Rc::clone(deployment),
            node,
            program: program.map(str::to_owned),
            unfinished: Vec::new(),
            unfinished_assertion: Vec::new(),
            recent: VecDeque::new(),
            working_at: 0,
            forbidden: BTreeSet::new(),
            status: NodeStatus::default(),
            has_disk_error: false,
            stall: None,
            has_stall_trigger: false,
            repeats: Repeats::default(),
            retry_loop: None,
        }))
    }

    fn end_line(&mut self, now: Nanos) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.unfinished)).into_owned();
        if line.trim().is_empty() {
            return;
        }

        self.deployment
            .show(|activity| activity.record_line(self.node, self.program.as_deref(), &line));

        let is_unusual = self.program.is_none() && self.count_if_unusual(&line, now);
        let before = self.deployment.logged_bytes.get();
        if before < MAX_REPORTED_BYTES {
            self.report_line(self.program.clone().unwrap_or_default(), &line, is_unusual);
            self.deployment.logged_bytes.set(before + EVENT_BYTES + line.len());
            if self.deployment.logged_bytes.get() >= MAX_REPORTED_BYTES {
                self.note("the programs have logged too much, so their further output is omitted");
            }
        }

        if self.program.is_none() && !self.deployment.node(self.node).is_in_recovery_tool {
            self.interpret(&line);
        }

        if self.recent.len() == MAX_RECENT_LINES {
            self.recent.pop_front();
        }
        self.recent.push_back((now, line));
    }

    /// Returns whether the trial has never seen a line like this one, and then counts its repetitions.
    fn count_if_unusual(&mut self, line: &str, now: Nanos) -> bool {
        let Some(usual) = &self.deployment.config.calibration.usual_lines else { return false };
        let wording = wording(line);
        if usual.contains(&wording) {
            return false;
        }

        if self.repeats.is_excessive(wording, now, self.deployment.requests.get()) {
            let line = format_truncated(line, MAX_EXPLANATION_BYTES);
            let problem =
                format!("it has logged this over {MAX_REPEATS} times without a pause: {line}");
            self.retry_loop.get_or_insert(problem);
        }
        true
    }

    fn report_line(&mut self, program: String, line: &str, unusual: bool) {
        self.report(EventKind::Log {
            node: self.node,
            program: program.into(),
            text: line.into(),
            unusual,
        });
    }

    fn report(&mut self, kind: EventKind) {
        // The simulator only sees the event when the turn ends. By then, the thread would usually
        // have made the calls that the line announces.
        let event = Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind };
        let triggers = &self.deployment.config.stall_triggers;
        self.has_stall_trigger |= triggers.iter().any(|trigger| trigger.matches(&event));

        self.deployment.report(event.kind);
    }

    fn interpret(&mut self, line: &str) {
        let deployment = Rc::clone(&self.deployment);
        let config = &deployment.config;
        let patterns = &config.description.log;
        let mut roles = patterns.roles.iter().filter(|_| config.role_of(self.node).is_none());
        if let Some((role, captures)) =
            roles.find_map(|(role, pattern)| Some((*role, pattern.find(line)?)))
        {
            let digits = captures
                .get(Placeholder::Term)
                .and_then(|text| text.split(|c: char| !c.is_ascii_digit()).next());
            let term = digits.and_then(|digits| digits.parse::<u32>().ok());
            self.status.role = Some(role);
            self.status.term = term.map(u64::from);
        }

        if matches_any(config.ready_lines(self.node), line) {
            self.deployment.node(self.node).has_logged_ready = true;
        }

        for (name, _) in patterns.events.iter().filter(|(_, patterns)| matches_any(patterns, line))
        {
            let name = name.clone().into();
            self.report(EventKind::Sometimes { node: self.node, name, reached: true });
        }

        for (name, forbidden) in &patterns.forbidden {
            if matches_any(forbidden, line) && self.forbidden.insert(name.clone()) {
                let text = format_truncated(line, MAX_EXPLANATION_BYTES);
                deployment.reporter.report_forbidden_line(self.node, name.clone(), text);
            }
        }
    }

    /// Forgets the output and the errors of earlier programs, which can't explain the next exit.
    pub(super) fn begin_program(&mut self, now: Nanos) {
        self.end_line(now);
        self.recent.clear();
        self.has_disk_error = false;
    }

    /// Records that the server had not begun to shut down at the time `at`.
    pub(super) fn record_work(&mut self, at: Nanos) {
        self.working_at = self.working_at.max(at);
    }

    /// Returns the position of the last line that matches one of the `patterns`, if it may have begun
    /// a shutdown and is not from before the time `since`.
    fn announcement(&self, patterns: &[Pattern], since: Nanos) -> Option<usize> {
        let position = self.recent.iter().rposition(|(_, line)| matches_any(patterns, line))?;
        (self.recent[position].0 >= since.max(self.working_at)).then_some(position)
    }

    /// Returns whether the server has logged its `removed` line, and has not worked since.
    pub(super) fn claims_removal(&self) -> bool {
        self.announcement(&self.deployment.config.description.log.removed, 0).is_some()
    }

    /// Returns the last `count` lines, with a separator between them.
    pub(super) fn tail(&mut self, now: Nanos, count: usize) -> String {
        self.end_line(now);
        let lines = self.recent.iter().skip(self.recent.len().saturating_sub(count));
        lines.map(|(_, line)| line.trim()).collect::<Vec<_>>().join(" | ")
    }

    /// Returns the position in `recent` of the first line that was logged just before `now`.
    fn window_start(&self, now: Nanos) -> usize {
        self.recent.partition_point(|(at, _)| at.saturating_add(EXPLANATION_WINDOW) < now)
    }

    fn lines_from(&self, position: usize) -> impl Iterator<Item = &str> {
        self.recent.range(position..).map(|(_, line)| line.as_str())
    }

    /// Returns the output with which the process has just ended. It has existed since `started_at`.
    pub(super) fn last_words(&mut self, exit: &Exit, started_at: Nanos, now: Nanos) -> LastWords {
        self.end_line(now);

        // An abort is sudden, so no older line has announced it.
        if is_abort(exit) {
            self.record_work(now.saturating_sub(EXPLANATION_WINDOW));
        }

        let first_own = self.recent.partition_point(|(at, _)| *at < started_at);
        let copy_from = |position| self.lines_from(position).map(str::to_owned).collect();
        LastWords {
            lines: copy_from(self.window_start(now).max(first_own)),
            fatal_message: self.fatal_line(now).map(copy_from).unwrap_or_default(),
        }
    }

    /// Returns the position of the line that most likely explains why the process has just exited.
    fn fatal_line(&self, now: Nanos) -> Option<usize> {
        let start = self.window_start(now);

        // A shutdown takes time, so the description's line may be older. A panic overrides it.
        let patterns = &self.deployment.config.description.log.fatal;
        if self.program.is_none()
            && !self.lines_from(start).any(is_panic)
            && let Some(position) =
                self.announcement(patterns, now.saturating_sub(MAX_SHUTDOWN_TIME))
        {
            return Some(position);
        }

        guess_fatal_line(self.lines_from(start)).map(|offset| start + offset)
    }

    /// Returns the application's innermost function in the stack trace after the fatal line.
    pub(super) fn top_frame(&self, now: Nanos) -> Option<String> {
        top_frame(self.lines_from(self.fatal_line(now)? + 1)).map(str::to_owned)
    }

    /// Returns the words that tell this exit from others, or `None` if the log doesn't explain it.
    pub(super) fn signature(&mut self, now: Nanos) -> Option<String> {
        self.end_line(now);

        let position = match self.fatal_line(now) {
            Some(position) => position,
            None => {
                // An old line only explains the exit if it speaks of a failure.
                let (_, last) = self.recent.back()?;
                if !is_failure(last) || Level::of(last) == Some(Level::Harmless) {
                    return None;
                }
                self.recent.len() - 1
            }
        };

        let line = format_truncated(&self.recent[position].1, MAX_EXPLANATION_BYTES);
        Some(signature(&line, self.lines_from(position + 1))).filter(|words| !words.is_empty())
    }
}

impl Observer for Log {
    fn write(&mut self, bytes: &[u8], now: Nanos) {
        for &byte in bytes {
            if byte != b'\n' {
                self.unfinished.push(byte);
            }
            if byte == b'\n' || self.unfinished.len() == MAX_LINE_BYTES {
                self.end_line(now);
            }
        }
    }

    fn take_interruption(&mut self) -> bool {
        std::mem::take(&mut self.has_stall_trigger)
    }

    /// Handles output in the [format of the Antithesis SDKs](assertions).
    fn write_assertions(&mut self, bytes: &[u8], now: Nanos) {
        let has_logged_error = self.has_disk_error
            && self.lines_from(self.window_start(now)).any(DiskError::is_named_in);
        let report = |line: &[u8]| {
            let reports_disk_error = has_logged_error
                || self.has_disk_error && DiskError::is_named_in(&String::from_utf8_lossy(line));
            assertions::report(&self.deployment, self.node, line, reports_disk_error);
        };

        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished_assertion.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.unfinished_assertion.len() > MAX_ASSERTION_BYTES {
                report(&std::mem::take(&mut self.unfinished_assertion));
            } else if piece.ends_with(b"}") {
                // The last line may never end. A result that is reported twice counts once.
                report(&self.unfinished_assertion);
            }
        }
    }

    /// Adds a remark of Squall's own to the log.
    fn note(&mut self, remark: &str) {
        self.report_line(NOTE_PROGRAM.to_owned(), remark, false);
    }

    fn disk_failed(&mut self) {
        self.has_disk_error = true;
    }

    fn thread_stalled(&mut self, thread: u64, place: StallPlace<'_>) {
        let (call, path) = match place {
            StallPlace::File(call, path) => (call, path),
            StallPlace::Function(name) => (name, ""),
        };
        let relative = path.strip_prefix(DATA).and_then(|rest| rest.strip_prefix('/'));
        self.deployment.report(EventKind::ThreadStall {
            node: self.node,
            fault: self.stall.as_ref().expect("the kernel has been given a stall").fault,
            thread,
            call: call.to_owned().into(),
            path: relative.filter(|rest| !rest.is_empty()).unwrap_or(path).to_owned().into(),
        });
    }

    fn thread_spins(&mut self, function: &str) {
        if self.program.is_none() {
            let function = function.to_owned().into();
            self.deployment.report(EventKind::ThreadSpin { node: self.node, function });
        }
    }

    fn may_spin_forever(&self, function: &str) -> bool {
        self.deployment.config.calibration.usual_spins.contains(function)
    }

    fn loop_found(&mut self, name: &str) {
        self.deployment.survey(|usage| usage.spin_loops.extend([name.to_owned()]));
    }

    fn path_used(&mut self, path: &str, kind: PathUse) {
        let deployment = &self.deployment;
        if kind == PathUse::Refused {
            return deployment.show(|activity| activity.clues.record_refused_path(path));
        }

        let is_read = kind != PathUse::Probed;
        if let Some(paths) = &deployment.config.used_paths
            && (is_read || paths.borrow().len() < MAX_USED_PATHS)
        {
            *paths.borrow_mut().entry(path.to_owned()).or_default() |= is_read;
        }

        deployment.survey(|usage| {
            usage.searched.extend(below(path, LINKS).map(str::to_owned));
            let files = match kind {
                PathUse::Opened => &mut usage.opened,
                PathUse::Executed => &mut usage.executed,
                PathUse::Probed | PathUse::Listed | PathUse::Refused => return,
            };

            let Some(host) = deployment.config.description.layout.host_path(path) else { return };
            files.insert(host.display().to_string());
            if self.program.is_none() && (kind == PathUse::Executed || path.contains(".so")) {
                usage.binaries.insert(host);
            }
        });
    }

    fn write_guest(&mut self, stream: Stream, bytes: &[u8]) {
        self.deployment.write_guest(stream, bytes);
    }

    fn guest_exited(&mut self, exit: &Exit) {
        self.deployment.end_guest(exit);
    }

    fn feature_refused(&mut self, feature: &str) {
        self.deployment.show(|activity| activity.clues.record_missing_feature(feature));
    }

    fn listening(&mut self, address: SocketAddrV4) {
        self.deployment.show(|activity| activity.clues.record_listener(self.node, address));
    }

    fn connecting(&mut self, to: SocketAddrV4) {
        self.deployment.show(|activity| activity.clues.record_connection(self.node, to));
    }

    fn thread_resumed(&mut self, thread: i32, name: &str) {
        self.deployment.show(|activity| activity.record_thread(self.node, thread, name));
    }

    /// Returns the fatal line or, if there is none, the last line.
    fn explanation(&mut self, now: Nanos) -> Option<String> {
        self.end_line(now);
        let position = self.fatal_line(now).or(self.recent.len().checked_sub(1))?;
        Some(format_truncated(&self.recent[position].1, MAX_EXPLANATION_BYTES))
    }
}

/// Returns the position of the line that most likely explains an exit, among the last `lines`.
///
/// A stack trace or a usage message often follows the explanation, and harmless errors often
/// precede it. So this is the first line that mentions a panic or the like, or else the last one
/// that reports an error. A warning or a farewell only counts if there is neither.
fn guess_fatal_line<'a>(lines: impl Iterator<Item = &'a str>) -> Option<usize> {
    let lines: Vec<(usize, &str)> = lines.enumerate().collect();
    let mut serious = lines.clone();
    serious.retain(|(_, line)| Level::of(line) != Some(Level::Harmless) && !is_farewell(line));

    // Go prints a panic that occurs during another one below it.
    let mut found =
        serious.iter().find(|(_, line)| line.starts_with("\tpanic: ") && is_runtime_error(line));
    for word in &FAILURE_WORDS[..FATAL_WORDS] {
        found = found.or_else(|| serious.iter().find(|(_, line)| is_marked_as(line, word)));
    }

    // A last line such as "startup failed" only sums up the failures that directly precede it. If it
    // is printed outside the log, those may be warnings.
    if let Some(&(position, last)) = serious.last()
        && last.to_lowercase().ends_with(" failed")
    {
        let causes = lines[..=position].iter().rev().take_while(|(_, line)| is_failure(line));
        let is_logged = Level::of(last).is_some();
        found = found.or(causes.filter(|cause| !is_logged || serious.contains(cause)).last());
    }
    found = found.or(serious.iter().rfind(|(_, line)| is_failure(line)));

    // Settle for the last line that may be a reason.
    let fallback = lines.iter().rfind(|(_, line)| match Level::of(line) {
        Some(Level::Fatal) => true,
        Some(Level::Harmless) => is_failure(line) && !is_farewell(line),
        Some(Level::Error) | None => !is_stack_frame(line) && !is_farewell(line),
    });
    found.or(fallback).or(lines.last()).map(|(position, _)| *position)
}

/// Returns whether `line` mentions `word`, or has a level that means the same.
fn is_marked_as(line: &str, word: &str) -> bool {
    mentions(&line.to_lowercase(), word) || word == "fatal" && Level::of(line) == Some(Level::Fatal)
}

fn is_failure(line: &str) -> bool {
    let lower = line.to_lowercase();
    let has_word = FAILURE_WORDS.iter().any(|word| lower.contains(word));
    !is_stack_frame(line)
        && (has_word || matches!(Level::of(line), Some(Level::Error | Level::Fatal)))
}

/// Returns whether `line` announces an exit, and has no other clause that could give the reason.
fn is_farewell(line: &str) -> bool {
    let mut message = message_of(line).to_lowercase();
    for separator in [", ", "; ", ": ", ". ", " because ", " due to "] {
        message = message.replace(separator, "\n");
    }

    // A single word is usually the name of a module.
    let (farewells, others): (Vec<&str>, Vec<&str>) =
        message.lines().partition(|clause| FAREWELLS.iter().any(|phrase| clause.contains(phrase)));
    !farewells.is_empty() && others.iter().all(|clause| constant_words(clause).len() < 2)
}

/// Returns whether `line` has `word`, other than as the name of a source file such as `panic.go`.
fn mentions(line: &str, word: &str) -> bool {
    let is_extension = |rest: &str| {
        rest.strip_prefix('.').is_some_and(|rest| rest.starts_with(char::is_alphabetic))
    };
    line.match_indices(word).any(|(at, _)| !is_extension(&line[at + word.len()..]))
}

/// Summarizes a fatal `line`. If its message comes from the language's runtime, and is therefore the
/// same for unrelated bugs, the `following` lines supply the place.
fn signature<'a>(line: &str, mut following: impl Iterator<Item = &'a str>) -> String {
    // Rust prints the file first, and the message on the next line.
    if let Some((_, place)) = line.split_once(" panicked at ") {
        let file = place.split(".rs").next().and_then(|path| path.rsplit('/').next());
        let message = summarize(following.next().unwrap_or_default());
        return format!("{message}-in-{}", words_of(file.unwrap_or_default()));
    }

    let class = exception_without_message(line);
    let summary = class.map_or_else(|| summarize(line), words_of);
    if (class.is_some() || is_runtime_error(line))
        && let Some(function) = following.find_map(own_function)
    {
        return format!("{summary}-in-{}", words_of(function));
    }
    summary
}

/// Returns the simple name of the Java exception with which `line` ends, such as `EOFException`.
fn exception_without_message(line: &str) -> Option<&str> {
    let (package, class) = line.split_whitespace().next_back()?.rsplit_once('.')?;

    // Go has types with that suffix too, such as `net.OpError`, and they appear in messages.
    let is_error = package.starts_with("java.") && class.ends_with("Error");
    (is_error || class.ends_with("Exception")).then_some(class)
}

/// Returns the function in a stack frame of Go or Java, unless it belongs to the runtime.
fn own_function(line: &str) -> Option<&str> {
    let frame = line.trim().trim_start_matches("at ");
    let (function, _) = frame.strip_suffix(')')?.rsplit_once('(')?;

    let is_runtime =
        ["runtime.", "runtime/", "java.", "jdk."].iter().any(|prefix| function.starts_with(prefix));
    let is_function = function.contains('.') && !function.contains(' ');
    if !is_function || is_runtime {
        return None;
    }

    function.rsplit('/').next()
}

/// Returns the first function in a stack trace of Go or Java that does more than report the failure.
fn top_frame<'a>(lines: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    const REPORTERS: [&str; 6] =
        ["zapcore.", "logrus.", "zerolog.", ".Panic", ".Fatal", "Logger)."];

    let mut functions = lines.filter_map(own_function);
    functions.find(|function| !REPORTERS.iter().any(|part| function.contains(part)))
}

/// Converts a name such as `main.(*fsm).Apply` to `main-fsm-apply`.
fn words_of(name: &str) -> String {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

/// Returns whether a line is part of a stack trace of Go, Java, Python or Rust.
fn is_stack_frame(line: &str) -> bool {
    let text = line.trim_start_matches(' ');
    let is_numbered = text.split_once(": ").is_some_and(|(start, _)| start.parse::<u16>().is_ok());
    is_numbered || ["\t", "at ", "File \"", "raise "].iter().any(|start| text.starts_with(start))
}

pub(super) fn matches_any(patterns: &[Pattern], line: &str) -> bool {
    patterns.iter().any(|pattern| pattern.find(line).is_some())
}

/// Returns the message field of a structured line, or else the whole line.
fn message_of(line: &str) -> &str {
    let keys = ["\"msg\":\"", "\"message\":\"", "\"@message\":\"", " msg=\""];
    keys.into_iter().find_map(|key| line.split_once(key)?.1.split('"').next()).unwrap_or(line)
}

/// Reduces a fatal line to the first few constant words of its message.
fn summarize(line: &str) -> String {
    let mut words = constant_words(message_of(line));
    words.truncate(SUMMARY_WORDS);
    words.join("-").replace(['.', '_'], "-")
}

/// Returns the words of a message, without the time, level, numbers, IDs and paths that differ
/// between two occurrences of the same failure.
fn constant_words(message: &str) -> Vec<String> {
    let is_separator = |c: char| c.is_whitespace() || "|[](){}\"'`,;=".contains(c);
    let words = message.split(is_separator);
    let words = words.map(|word| word.trim_matches(|c: char| ":.!?".contains(c)).to_lowercase());
    let is_constant = |word: &String| {
        word.len() > 1 && word.chars().all(|c| c.is_ascii_alphabetic() || "._-".contains(c))
    };
    let words: Vec<String> = words.filter(is_constant).collect();

    let is_level = |word: &&String| Level::parse(word).is_some() || word.ends_with("exception");
    // The words before a level name the program or the module.
    let heading = words.iter().take(HEADING_WORDS).position(|word| is_level(&word));
    let start = heading.filter(|position| position + 1 < words.len()).unwrap_or(0);

    words[start..].iter().filter(|word| !is_level(word)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_runtime_are_told_apart_by_their_place() {
        let of = |log: &str| signature(log.lines().next().unwrap(), log.lines().skip(1));
        let go = "panic: runtime error: index out of range [3]\ngoroutine 1 [running]:\n\
                  panic({0x1, 0x2})\nruntime.goPanicIndex(0x3)\nexample.com/kv.(*fsm).Apply(0xc0, {0x1})";
        assert_eq!(of(go), "runtime-index-out-of-range-in-kv-fsm-apply");
        assert_eq!(of("panic: invalid page type\nmain.open(0x1)"), "invalid-page-type");
        let rust = "thread 'main' panicked at src/raft/log.rs:12:5:\nindex out of bounds: 3";
        assert_eq!(of(rust), "index-out-of-bounds-in-log");
        let java = "java.lang.NullPointerException\n\tat java.base/java.util.Objects.check(Objects.java:2)\n\
                    \tat kv.Log.append(Log.java:7)";
        assert_eq!(of(java), "nullpointerexception-in-kv-log-append");
        let cause = "Caused by: java.io.EOFException\n\tat kv.Log.open(Log.java:3)";
        assert_eq!(of(cause), "eofexception-in-kv-log-open");
        let error = "java.lang.StackOverflowError\n\tat kv.Tree.walk(Tree.java:9)";
        assert_eq!(of(error), "stackoverflowerror-in-kv-tree-walk");
        assert!(of("panic: cannot encode *net.OpError").starts_with("cannot-encode"));
    }

    #[test]
    fn runtime_error_during_a_panic_is_the_fatal_line() {
        let with = |second| guess_fatal_line(["panic: no space left", second].into_iter());
        assert_eq!(with("\tpanic: runtime error: nil dereference"), Some(1));
        assert_eq!(with("\tpanic: giving up"), Some(0));
    }

    #[test]
    fn critical_line_outranks_an_earlier_harmless_failure() {
        let with = |line| guess_fatal_line(["failed to detect the host", line, "bye"].into_iter());
        assert_eq!(with("2027-01-01 00:00:00.004 C | main: duplicate url"), Some(1));
        assert_eq!(with("[7] 2027/01/01 00:00:00 [FTL] no store"), Some(1));
        assert_eq!(with("2027-01-01T00:00:00Z|00003|raft|EMER|no schema"), Some(1));
        assert_eq!(with("F0101 00:00:00.004 7 log.cc:12] bad term"), Some(1));
        assert_eq!(with("00:00:00.004 I | main: closed the link to C"), Some(0));
    }

    #[test]
    fn reason_outranks_warnings_and_farewells() {
        for lines in [
            ["WARN failed to export", "FATAL bad index, shutting down", "INFO bye"],
            ["ERROR failed to export", "ERROR shutting down: bad index", "exiting with 1"],
            ["WARN failed to export", "FATAL shutting down after a bad index", "INFO bye"],
            ["WARN a non-fatal error", "bad index", "INFO bye"],
            [r#"{"level":"warn","msg":"no panic handler"}"#, "ERROR bad index", "WARN failed"],
            ["INFO started", "ERROR bad index", "FATAL main: shutting down"],
            [
                "INFO started",
                "java.io.EOFException",
                "[a b] ERROR kv.Main - Exiting JVM with code 1",
            ],
            ["INFO started", "WARN failed to open kv.db", "kv: configuration failed"],
            ["WARN failed to export", "ERROR bad index", "ERROR startup failed"],
            ["INFO started", "WARN failed to write", "INFO bye"],
            [
                "E0101 a.cc:1] failed",
                "F20270101 a.cc:2] bad index",
                "*** Check failure stack trace:",
            ],
        ] {
            assert_eq!(guess_fatal_line(lines.into_iter()), Some(1), "{lines:?}");
        }
    }

    #[test]
    fn name_of_a_source_file_does_not_mark_a_fatal_line() {
        assert!(!mentions(r#"{"caller":"runtime/panic.go:860","msg":"opened"}"#, "panic"));
        assert!(mentions("runtime/panic.go:860: panic: bad page", "panic"));
        assert!(mentions("the thread panicked. giving up", "panic"));
    }

    #[test]
    fn summary_keeps_only_the_constant_words() {
        for (line, summary) in [
            (
                "raft2027/01/01 00:00:04 9d1f3c state.commit 51 is out of range [3, 40]",
                "state-commit-is-out-of-range",
            ),
            ("Caused by: java.io.IOException: No snapshot found", "no-snapshot-found"),
            ("panic: invalid page type: 0: 4", "invalid-page-type"),
            (
                r#"{"level":"fatal","ts":"2027","msg":"cannot open wal/7.wal","error":"EOF"}"#,
                "cannot-open",
            ),
            ("2027-01-01T00:00:01Z|00003|raft|EMER|bad term 12", "bad-term"),
        ] {
            assert_eq!(summarize(line), summary);
        }
    }

    #[test]
    fn top_frame_is_the_caller_of_the_logger() {
        let lines = [
            "goroutine 7 [running]:",
            "go.uber.org/zap.(*SugaredLogger).Panicf(...)",
            "go.etcd.io/raft.(*raftLog).commitTo(0xc0, 0x7)",
        ];
        assert_eq!(top_frame(lines.into_iter()), Some("raft.(*raftLog).commitTo"));
    }
}
