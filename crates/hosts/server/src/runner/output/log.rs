//! The standard output and standard error of a machine's processes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::SocketAddrV4;
use std::rc::Rc;

use anstream::adapter::strip_str;
use squall_linux::volumes::DATA;
use squall_linux::{Exit, Observer, PathUse, ReportDevice, StallPlace, Stream};
use squall_simulator::exit::MAX_SHUTDOWN_TIME;
use squall_simulator::observer::EventStream;
use squall_system::options::MILLISECOND;
use squall_system::{DiskError, Nanos, NodeId, NodeStatus, Role};
use squall_trace::{Event, EventKind, abridge};

use super::assertions;
use super::event_stream;
use super::exit::{LastWords, has_fatal_level, is_abort};
use super::flood::FloodMeter;
use super::log_lines::{
    EXCEPTION_BANNER, EXPLANATION_WINDOW, MAX_QUOTED_LETTERS, is_panic, matches_any, test_signature,
};
use super::message::{Output, Reason, Source};
use super::repeats::{MAX_REPEATS, Repeats};
use super::thread_panics::ThreadPanics;
use crate::NOTE_PROGRAM;
use crate::calibration::wording;
use crate::runner::deployment::Deployment;
use crate::runner::deployment::lifecycle::Lifecycle;
use crate::runner::deployment::readiness::Milestone;
use crate::template::Placeholder;

/// The length at which a line counts as endless, so that it can't exhaust the memory.
const MAX_LINE_BYTES: usize = 256 << 20;

/// The most text in one event. A longer line becomes several events.
const MAX_EVENT_BYTES: usize = 1 << 20;

/// The length at which a line about an assertion counts as invalid.
const MAX_ASSERTION_BYTES: usize = 16 << 20;

/// The time after which a line without a newline is checked as it is, because it may never end.
const UNFINISHED_LINE_TIME: Nanos = 100 * MILLISECOND;

/// The limits on the lines that are kept to explain an exit.
const MAX_RECENT_LINES: usize = 4096;
const MAX_RECENT_BYTES: usize = 64 << 20;

/// The number of the host's paths beyond which a trace only lists those that were read.
const MAX_USED_PATHS: usize = 20_000;

/// The amount of output from one run that becomes events, which may be kept in memory. Beyond it, a
/// line only does so if one of the plan's filters selects it, because the verdict may depend on it.
const MAX_REPORTED_BYTES: usize = 64 << 20;

/// The amount of output, including such lines and failed assertions, at which the run ends without a verdict.
const MAX_SELECTED_BYTES: usize = 256 << 20;

/// The observer of a machine's kernel, which reports the output as events. For a server, it also
/// applies the description's patterns.
pub(crate) struct Log {
    deployment: Rc<Deployment>,
    node: NodeId,
    /// The name of the program, or `None` for the server.
    program: Option<String>,
    unfinished: Vec<u8>,
    /// The time at which `unfinished` is due to be checked, unless more output arrives.
    unfinished_deadline: Option<Nanos>,
    /// The length that `unfinished` had when it was last checked.
    checked_bytes: usize,
    /// Whether a line has exceeded [`MAX_LINE_BYTES`].
    has_endless_line: bool,
    unfinished_assertion: Vec<u8>,
    /// The problem with a line that may have failed the run, but can't be judged.
    unusable_line: Option<String>,
    pub(crate) raft_events: EventStream,
    /// The latest lines of the current program.
    recent: VecDeque<(Nanos, String)>,
    /// The total length of the `recent` lines.
    recent_bytes: usize,
    /// The latest line as it was written.
    raw_line: Vec<u8>,
    /// The latest time at which the server is known not to have been shutting down.
    working_at: Nanos,
    pub(crate) status: NodeStatus,
    /// Whether the server has ever logged that it is the leader.
    pub(crate) has_led: bool,
    /// The latest time at which the simulated disk has returned an error to the current program.
    pub(crate) disk_error_at: Option<Nanos>,
    /// Whether the latest output may trigger a thread stall.
    has_stall_trigger: bool,
    pub(crate) thread_panics: ThreadPanics,
    repeats: Repeats,
    flood: FloodMeter,
    /// The description of a retry loop that must stop the server.
    pub(crate) retry_loop: Option<String>,
    /// The output since the server was asked for its stacks, which is not part of the run.
    pub(crate) stack_dump: Option<Vec<u8>>,
}

impl Log {
    pub(crate) fn new(
        deployment: &Rc<Deployment>,
        node: NodeId,
        program: Option<&str>,
    ) -> Rc<RefCell<Self>> {
        Rc::new(RefCell::new(Log {
            deployment: Rc::clone(deployment),
            node,
            program: program.map(str::to_owned),
            unfinished: Vec::new(),
            unfinished_deadline: None,
            checked_bytes: 0,
            has_endless_line: false,
            unfinished_assertion: Vec::new(),
            unusable_line: None,
            raft_events: event_stream::open(deployment, node),
            recent: VecDeque::new(),
            recent_bytes: 0,
            raw_line: Vec::new(),
            working_at: 0,
            status: NodeStatus::default(),
            has_led: false,
            disk_error_at: None,
            has_stall_trigger: false,
            thread_panics: ThreadPanics::default(),
            repeats: Repeats::default(),
            flood: FloodMeter::default(),
            retry_loop: None,
            stack_dump: None,
        }))
    }

    /// Returns the time at which the log next has something to report without further output.
    pub(crate) fn deadline(&self) -> Option<Nanos> {
        self.thread_panics.deadline().into_iter().chain(self.unfinished_deadline).min()
    }

    /// Shows the server's last line to the filters and the forbidden patterns, if it has long been
    /// waiting for its newline. If the line grows later, they see all of it again.
    pub(crate) fn check_unfinished_line(&mut self, now: Nanos) {
        if self.unfinished_deadline.take_if(|deadline| *deadline <= now).is_none() {
            return;
        }

        let line = strip_str(&String::from_utf8_lossy(&self.unfinished)).to_string();
        if line.trim().is_empty() {
            return;
        }

        self.checked_bytes = self.unfinished.len();
        self.report_line("", &line, false, self.has_room());
        if self.deployment.node(self.node).lifecycle != Lifecycle::RecoverySetup {
            self.report_if_forbidden(&line);
        }
    }

    fn end_line(&mut self, now: Nanos) {
        let is_checked = std::mem::take(&mut self.checked_bytes) == self.unfinished.len();
        self.unfinished_deadline = None;

        // Some loggers use colors even without a terminal. Their escape sequences would hide the
        // level, and break the patterns that a user has copied from the screen.
        let bytes = std::mem::take(&mut self.unfinished);
        let line = strip_str(&String::from_utf8_lossy(&bytes)).to_string();
        if line.trim().is_empty() {
            return;
        }
        self.raw_line = bytes;

        self.deployment
            .show(|activity| activity.record_line(self.node, self.program.as_deref(), &line));

        let is_unusual = self.program.is_none() && self.count_if_unusual(&line, now);
        let had_room = self.has_room();
        if !is_checked {
            self.report_line(
                &self.program.clone().unwrap_or_default(),
                &line,
                is_unusual,
                had_room,
            );
        }
        if had_room && !self.has_room() {
            self.note(
                "the programs have logged too much, so their further output is omitted, unless one \
                 of the scenario's filters selects it",
            );
        }

        if self.program.is_none()
            && self.deployment.node(self.node).lifecycle != Lifecycle::RecoverySetup
        {
            self.interpret(&line);
            if !is_checked {
                self.report_if_forbidden(&line);
            }
            self.thread_panics.observe(&line, now);
        }

        self.recent_bytes += line.len();
        self.recent.push_back((now, line));
        while self.recent.len() > MAX_RECENT_LINES
            || self.recent.len() > 1 && self.recent_bytes > MAX_RECENT_BYTES
        {
            let (_, oldest) = self.recent.pop_front().expect("there are several lines");
            self.recent_bytes -= oldest.len();
        }
    }

    /// Returns whether the trial has never seen a line like this one, and then counts its repetitions.
    fn count_if_unusual(&mut self, line: &str, now: Nanos) -> bool {
        let Some(usual) = &self.deployment.config.calibration.usual_lines else { return false };
        let wording = wording(line);
        if usual.contains(&wording) {
            return false;
        }

        if self.repeats.is_excessive(wording, now, self.deployment.requests.get()) {
            let line = abridge(line, MAX_QUOTED_LETTERS);
            let problem =
                format!("it has logged this over {MAX_REPEATS} times without a pause: {line}");
            self.retry_loop.get_or_insert(problem);
        }
        true
    }

    /// Returns whether every line still becomes an event.
    fn has_room(&self) -> bool {
        self.deployment.logged_bytes.get() < MAX_REPORTED_BYTES
    }

    /// Reports a line as an event, if there is room or a filter selects it.
    fn report_line(&mut self, program: &str, line: &str, unusual: bool, has_room: bool) {
        let node = self.node;
        let event_of = |text: &str| {
            let program = program.to_owned().into();
            let kind = EventKind::Log { node, program, text: text.into(), unusual };
            Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind }
        };
        let events = Vec::from_iter(pieces(line).map(event_of));

        // A filter only sees events, so it would miss text that spans two of them.
        if events.len() > 1 {
            let whole = event_of(line);
            let mut filters = self.deployment.config.log_filters.iter();
            if let Some(filter) = filters.find(|filter| {
                filter.may_match_pending(&whole)
                    && !events.iter().any(|event| filter.may_match_pending(event))
            }) {
                self.unusable_line = Some(format!(
                    "the filter `{}` matches a log line of over {} MiB, but none of the events \
                     into which that line is split; search for a shorter text",
                    filter.as_str(),
                    MAX_EVENT_BYTES >> 20
                ));
            }
        }

        for (event, piece) in events.into_iter().zip(pieces(line)) {
            if has_room || self.deployment.config.selects_line(&event) {
                self.deployment.count_output(piece);
                self.report(event.kind);
            }
        }
    }

    fn report(&mut self, kind: EventKind) {
        // The simulator only sees the event when the turn ends. By then, the thread would usually
        // have made the calls that the line announces.
        let event = Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind };
        self.has_stall_trigger |= self.deployment.config.triggers_stall(&event);

        self.deployment.report(event.kind);
    }

    fn interpret(&mut self, line: &str) {
        let deployment = Rc::clone(&self.deployment);
        let config = &deployment.config;
        let patterns = &config.description.log;
        let mut roles = patterns.roles.iter().filter(|_| config.tier_of(self.node).is_none());
        if let Some((role, captures)) =
            roles.find_map(|(role, pattern)| Some((*role, pattern.find(line)?)))
        {
            let digits = captures
                .get(Placeholder::Term)
                .and_then(|text| text.split(|c: char| !c.is_ascii_digit()).next());
            let term = digits.and_then(|digits| digits.parse::<u32>().ok());
            self.status.role = Some(role);
            self.status.term = term.map(u64::from);
            self.has_led |= role == Role::Leader;
        }

        if matches_any(config.ready_lines(self.node), line) {
            self.deployment.node(self.node).readiness.record(Milestone::LoggedReady);
        }

        for (name, _) in patterns.events.iter().filter(|(_, patterns)| matches_any(patterns, line))
        {
            let name = name.clone().into();
            self.report(EventKind::Sometimes { node: self.node, name, reached: true });
        }
    }

    fn report_if_forbidden(&self, line: &str) {
        let deployment = &self.deployment;
        for (name, forbidden) in &deployment.config.description.log.forbidden {
            if !matches_any(forbidden, line) {
                continue;
            }

            let text = abridge(line, MAX_QUOTED_LETTERS);
            deployment.count_output(&text);
            deployment.reporter.report_forbidden_line(self.node, name.clone(), text);
        }
    }

    /// Handles output in the [format of the Antithesis SDKs](assertions).
    fn write_assertions(&mut self, bytes: &[u8], now: Nanos) {
        let has_disk_error = self.disk_error_at.is_some();
        let has_logged_error =
            has_disk_error && self.lines_from(self.window_start(now)).any(DiskError::is_named_in);

        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished_assertion.extend_from_slice(piece);
            let has_ended =
                piece.ends_with(b"\n") || self.unfinished_assertion.len() > MAX_ASSERTION_BYTES;

            // The last line may never end. A result that is reported twice counts once.
            if !has_ended && !piece.ends_with(b"}") {
                continue;
            }

            let line = String::from_utf8_lossy(&self.unfinished_assertion);
            let reports_disk_error =
                has_logged_error || has_disk_error && DiskError::is_named_in(&line);
            if let Err(error) =
                assertions::report(&self.deployment, self.node, &line, reports_disk_error)
                && (has_ended || !error.is_eof())
            {
                self.unusable_line = Some(assertions::describe_invalid_line(&line, &error));
            }

            if has_ended {
                self.unfinished_assertion.clear();
            }
        }
    }

    fn write_raft_events(&mut self, process: i32, bytes: &[u8]) {
        // Tools and the nodes of tiers may share the server's code, but they aren't voters.
        let node = self.node;
        let config = &self.deployment.config;
        if self.program.is_some()
            || config.tier_of(node).is_some()
            || self.deployment.node(node).lifecycle == Lifecycle::RecoverySetup
        {
            return;
        }

        for &raft_event in self.raft_events.write(process, bytes) {
            let kind = EventKind::Raft { node, raft_event };
            let event = Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind };
            self.has_stall_trigger |= config.triggers_stall(&event);
        }
    }

    /// Forgets the output and the errors of earlier programs, which can't explain the next exit.
    pub(crate) fn begin_program(&mut self, now: Nanos) {
        self.end_line(now);
        self.recent.clear();
        self.recent_bytes = 0;
        self.raft_events = event_stream::open(&self.deployment, self.node);
        self.disk_error_at = None;
    }

    /// Records that the server had not begun to shut down at the time `at`.
    pub(crate) fn record_work(&mut self, at: Nanos) {
        self.working_at = self.working_at.max(at);
    }

    /// Returns whether the server has logged its `removed` line, and has not worked since.
    pub(crate) fn claims_removal(&self) -> bool {
        let patterns = &self.deployment.config.description.log.removed;
        self.recent.iter().any(|(at, line)| *at >= self.working_at && matches_any(patterns, line))
    }

    /// Returns the last `count` lines, with a separator between them. A very long one is cut off.
    pub(crate) fn tail(&mut self, now: Nanos, count: usize) -> String {
        self.end_line(now);
        let lines = self.recent.iter().skip(self.recent.len().saturating_sub(count));
        Vec::from_iter(lines.filter_map(|(_, line)| pieces(line.trim()).next())).join(" | ")
    }

    /// Returns the last line, for a comparison with that of another program.
    ///
    /// The log cuts off a very long line, and drops control characters and invalid UTF-8. Two different
    /// lines must not become equal that way, so such a line is followed by a checksum of all its bytes.
    pub(crate) fn exact_last_line(&mut self, now: Nanos) -> String {
        let line = self.tail(now, 1);
        let Some((_, whole)) = self.recent.back() else { return line };
        if whole.len() <= MAX_EVENT_BYTES && whole.as_bytes() == self.raw_line {
            return line;
        }
        format!("{line} (checksum of the whole line: {:08x})", crc32fast::hash(&self.raw_line))
    }

    /// Returns the bytes of the line that has ended last, or the start of a very long one.
    pub(crate) fn raw_last_line(&self) -> &[u8] {
        &self.raw_line[..self.raw_line.len().min(MAX_EVENT_BYTES)]
    }

    /// Returns the position in `recent` of the first line that was logged just before `now`.
    fn window_start(&self, now: Nanos) -> usize {
        self.recent.partition_point(|(at, _)| at.saturating_add(EXPLANATION_WINDOW) < now)
    }

    fn lines_from(&self, position: usize) -> impl Iterator<Item = &str> {
        self.recent.range(position..).map(|(_, line)| line.as_str())
    }

    /// Returns the output with which the process has just ended. It has existed since `started_at`.
    pub(crate) fn last_words(&mut self, exit: &Exit, started_at: Nanos, now: Nanos) -> LastWords {
        self.end_line(now);

        // An abort is sudden, so no older line has announced it, unless the log ends with a fatal one.
        if is_abort(exit) && !self.recent.back().is_some_and(|(_, line)| has_fatal_level(line)) {
            self.record_work(now.saturating_sub(EXPLANATION_WINDOW));
        }

        // A runtime may take its time to exit after its report.
        let reason = self.reason(started_at, now);
        let report = reason.as_ref().filter(|reason| reason.source == Source::Runtime);
        let since =
            now.saturating_sub(EXPLANATION_WINDOW).min(report.map_or(now, |report| report.at));

        let first = self.recent.partition_point(|(at, _)| *at < since.max(started_at));
        LastWords { lines: self.lines_from(first).map(str::to_owned).collect(), reason }
    }

    /// Returns the reason for the exit of a process that has existed since `started_at`.
    fn reason(&self, started_at: Nanos, now: Nanos) -> Option<Reason> {
        // A shutdown takes time, so the reason may be as old as the server's latest work.
        let shutdown = self.working_at.max(now.saturating_sub(MAX_SHUTDOWN_TIME));
        let since = shutdown.min(now.saturating_sub(EXPLANATION_WINDOW)).max(started_at);

        let recent = self.recent.iter().filter(|(at, _)| *at >= since);
        let fatal = match self.program {
            Some(_) => &[][..],
            None => &self.deployment.config.description.log.fatal,
        };
        Output::new(recent.map(|(at, line)| (*at, line.as_str()))).reason(fatal, now)
    }

    /// Returns the words that tell this failure of a test program from others. They are empty if it
    /// has printed nothing.
    pub(crate) fn test_signature(&mut self, now: Nanos) -> String {
        self.end_line(now);
        match self.reason(0, now) {
            Some(reason) if self.lines_from(self.window_start(now)).any(is_panic) => reason.summary,
            _ => test_signature(&Vec::from_iter(self.lines_from(0))),
        }
    }
}

impl Observer for Log {
    fn write(&mut self, bytes: &[u8], now: Nanos) {
        if let Some(dump) = &mut self.stack_dump {
            return dump.extend(bytes.iter().take(MAX_REPORTED_BYTES - dump.len()));
        }

        self.flood.add(bytes, now);

        // A thread may die while another is in the middle of a line.
        if bytes.starts_with(EXCEPTION_BANNER.as_bytes()) {
            self.end_line(now);
        }

        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            match piece.strip_suffix(b"\n") {
                Some(end_of_line) => {
                    self.unfinished.extend_from_slice(end_of_line);
                    self.end_line(now);
                }
                None => self.unfinished.extend_from_slice(piece),
            }
        }

        if self.unfinished.len() > MAX_LINE_BYTES {
            self.unfinished = Vec::new();
            self.checked_bytes = 0;
            self.has_endless_line = true;
        }

        if self.unfinished.len() > self.checked_bytes {
            self.unfinished_deadline = Some(now.saturating_add(UNFINISHED_LINE_TIME));
        }
    }

    fn unacceptable_output(&self) -> Option<Exit> {
        if let Some(problem) = &self.unusable_line {
            return Some(Exit::Unsupported(problem.clone()));
        }
        if self.deployment.logged_bytes.get() > MAX_SELECTED_BYTES {
            return Some(Exit::Unsupported(format!(
                "the failed assertions and the log lines that the scenario's filters select exceed the \
                 limit of {} MiB; narrow the filters, or lower the server's log level",
                MAX_SELECTED_BYTES >> 20
            )));
        }
        if self.has_endless_line {
            let mebibytes = MAX_LINE_BYTES >> 20;
            return Some(Exit::Endless(format!("it has logged {mebibytes} MiB without a newline")));
        }
        self.flood.problem().map(Exit::Endless)
    }

    fn take_interruption(&mut self) -> bool {
        std::mem::take(&mut self.has_stall_trigger)
    }

    fn write_report(&mut self, device: ReportDevice, process: i32, bytes: &[u8], now: Nanos) {
        match device {
            ReportDevice::Assertions => self.write_assertions(bytes, now),
            ReportDevice::RaftEvents => self.write_raft_events(process, bytes),
        }
    }

    /// Adds a remark of Squall's own to the log.
    fn note(&mut self, remark: &str) {
        self.report_line(NOTE_PROGRAM, remark, false, true);
    }

    fn disk_failed(&mut self, now: Nanos) {
        self.disk_error_at = Some(now);
    }

    fn thread_stalled(&mut self, thread: u64, place: StallPlace<'_>) {
        let (call, path) = match place {
            StallPlace::File(call, path) => (call, path),
            StallPlace::Function(name) => (name, ""),
        };
        let relative = path.strip_prefix(DATA).and_then(|rest| rest.strip_prefix('/'));
        let fault = self.deployment.node(self.node).stall.fault();
        self.deployment.report(EventKind::ThreadStall {
            node: self.node,
            fault: fault.expect("the kernel has been given a stall"),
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
            if !matches!(kind, PathUse::Opened | PathUse::Executed) {
                return;
            }

            let Some(host) = deployment.config.description.layout.host_path(path) else { return };
            if kind == PathUse::Executed {
                usage.executed.insert(host.display().to_string());
            }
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
        self.deployment.show(|activity| activity.clues.tcp.record_destination(self.node, to));
    }

    fn receiving_datagrams(&mut self, address: SocketAddrV4) {
        self.deployment.show(|activity| activity.clues.udp.record_listener(self.node, address));
    }

    fn sent_datagram(&mut self, to: SocketAddrV4) {
        self.deployment.show(|activity| activity.clues.udp.record_destination(self.node, to));
    }

    fn thread_resumed(&mut self, thread: i32, name: &str) {
        self.deployment.show(|activity| activity.record_thread(self.node, thread, name));
    }

    /// Returns the reason for the exit or, if there is none, the last line.
    fn explanation(&mut self, now: Nanos) -> Option<String> {
        self.end_line(now);
        match self.reason(0, now) {
            Some(reason) => Some(reason.quote()),
            None => Some(abridge(&self.recent.back()?.1, MAX_QUOTED_LETTERS)),
        }
    }
}

/// Splits a line into the texts of its events.
fn pieces(line: &str) -> impl Iterator<Item = &str> {
    let mut rest = line;
    std::iter::from_fn(move || {
        let piece;
        (piece, rest) = rest.split_at(rest.floor_char_boundary(MAX_EVENT_BYTES));
        (!piece.is_empty()).then_some(piece)
    })
}
