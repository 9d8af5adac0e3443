//! Reading trace files.
//!
//! A trace is data. It may come from another build, may have been saved again by an editor or a JSON
//! tool, and may be truncated or not a trace at all.
//!
//! * Any spelling of a line's JSON is accepted.
//! * A line with a kind, a field or a value that this build lacks is kept as an [`UnknownLine`].
//! * The events must be numbered consecutively, so a missing or repeated one is an error. Their hashes
//!   are not checked, because every build may hash differently. A compressed trace has a checksum.
//! * A truncated trace can be read up to the point where it ends; see
//!   [`TraceReader::is_truncated`].
//! * Lines are streamed and limited to [`MAX_LINE_BYTES`], so memory use doesn't depend on the
//!   length of the trace.

use std::io::{BufRead, BufReader, Cursor, Read};
use std::{fmt, io};

use serde_json::{Map, Value};
use squall_history::formats::strip_bom;

use squall_system::Nanos;
use squall_system::diagnostics::{LogRecord, Turn};

use crate::checkpoint::{Checkpoint, TraceFooter};
use crate::event::Event;
use crate::header::{TRACE_VERSION, TraceHeader, is_readable_version};
use crate::line::{parse_fields, parse_kind, write_line};
use crate::unknown::UnknownLine;

/// The maximum length of a line in a trace, in bytes.
pub const MAX_LINE_BYTES: u64 = 16 * 1024 * 1024;

/// The maximum length of the header, which lists every planned fault and may be that of a large case.
const MAX_HEADER_BYTES: u64 = 128 << 20;

/// The most text that [`TraceReader::read_all`] loads, in bytes. A small file can expand to far more.
const MAX_LOADED_BYTES: usize = 512 << 20;

const TRUNCATED_HEADER: &str = "the file ends in the middle of the trace header";

/// A line of a trace other than the header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceLine {
    /// The one-based line number. The header is line 1.
    pub number: u64,
    /// The text of the line, without the trailing newline.
    pub text: String,
    /// The event on this line, if it has one that this build can read.
    pub event: Option<Event>,
    /// The log record on this line, if it has one.
    pub log: Option<LogRecord>,
    /// The line as text, unless this build knows all of it. If only an additional field is unknown,
    /// the line still has its `event` or `log`.
    pub unknown: Option<Box<UnknownLine>>,
}

/// A trace that has been loaded into memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedTrace {
    /// The inputs of the run.
    pub header: TraceHeader,
    /// The events in order, without those that this build can't read.
    pub events: Vec<Event>,
    /// The log records in order. Empty unless logs were requested when the trace was recorded.
    pub logs: Vec<LogRecord>,
    /// The lines that this build doesn't know, in order.
    pub unknown: Vec<UnknownLine>,
    /// The result of the run, or `None` if the trace is truncated.
    pub footer: Option<TraceFooter>,
}

/// An iterator that parses the lines of a trace. It stops after the first error.
pub struct TraceReader<R> {
    lines: Lines<R>,
    header: TraceHeader,
    /// The number of events so far, including unknown ones.
    events: u64,
    /// The time of the latest event.
    now: Nanos,
    footer: Option<TraceFooter>,
    is_truncated: bool,
    done: bool,
}

impl<R: BufRead> TraceReader<R> {
    /// Creates a reader for an uncompressed trace and reads its header.
    ///
    /// # Errors
    ///
    /// Returns an error if the input is not a trace, has an unsupported version, or has an invalid
    /// header.
    pub fn new(input: R) -> Result<Self, TraceError> {
        let mut lines = Lines { input, start: 0, count: 0, max_bytes: MAX_HEADER_BYTES };
        let first = lines.read().map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => TraceError::at(1, TRUNCATED_HEADER),
            _ => io_error(1, &error),
        })?;

        let header = parse_header(&first)?;
        lines.max_bytes = MAX_LINE_BYTES;
        Ok(TraceReader {
            lines,
            header,
            events: 0,
            now: 0,
            footer: None,
            is_truncated: false,
            done: false,
        })
    }

    /// Returns the number of the last line that has been read completely.
    #[must_use]
    pub fn line_count(&self) -> u64 {
        self.lines.count
    }

    /// Returns the header of the trace.
    #[must_use]
    pub fn header(&self) -> &TraceHeader {
        &self.header
    }

    /// Returns the footer, or `None` if it has not been read yet.
    #[must_use]
    pub fn footer(&self) -> Option<&TraceFooter> {
        self.footer.as_ref()
    }

    /// Returns `true` if the trace ended without a footer. The result is only meaningful after the
    /// iterator has returned `None`.
    #[must_use]
    pub fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// Reads the rest of the trace into memory.
    ///
    /// # Errors
    ///
    /// Returns the first error in the remaining lines, or an error once they exceed 512 MiB. Truncation
    /// is not an error.
    pub fn read_all(&mut self) -> Result<LoadedTrace, TraceError> {
        self.read_selected(|_| true)
    }

    /// Reads the rest of the trace, and keeps only the lines for which `is_wanted` returns `true`. The
    /// others don't count toward the limit, so the trace may have any length.
    ///
    /// # Errors
    ///
    /// Fails like [`read_all`](Self::read_all).
    pub fn read_selected(
        &mut self,
        is_wanted: impl FnMut(&TraceLine) -> bool,
    ) -> Result<LoadedTrace, TraceError> {
        self.read_at_most(MAX_LOADED_BYTES, is_wanted)
    }

    fn read_at_most(
        &mut self,
        max_bytes: usize,
        mut is_wanted: impl FnMut(&TraceLine) -> bool,
    ) -> Result<LoadedTrace, TraceError> {
        let mut bytes = 0;
        let mut events = Vec::new();
        let mut logs = Vec::new();
        let mut unknown = Vec::new();
        for line in &mut *self {
            let line = line?;
            if !is_wanted(&line) {
                continue;
            }

            bytes += line.text.len();
            if bytes > max_bytes {
                let message = format!(
                    "the trace is too large to load: the limit is {} MiB after decompression; read \
                     a part of it with `squall inspect FILE FILTER`",
                    max_bytes >> 20
                );
                return Err(TraceError {
                    is_too_large: true,
                    ..TraceError::at(line.number, message)
                });
            }

            events.extend(line.event);
            logs.extend(line.log);
            unknown.extend(line.unknown.map(|line| *line));
        }

        let header = self.header.clone();
        Ok(LoadedTrace { header, events, logs, unknown, footer: self.footer.clone() })
    }

    /// Reads the next line. Returns `None` at the end of the input.
    fn read_line(&mut self) -> Result<Option<TraceLine>, TraceError> {
        let mut bytes = match self.lines.read() {
            Ok(bytes) if bytes.is_empty() => return Ok(None),
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            Err(error) => return Err(io_error(self.lines.start, &error)),
        };
        let number = self.lines.start;
        if self.footer.is_some() {
            return Err(TraceError::at(number, "unexpected data after the footer"));
        }

        // A last line without a newline is truncated, unless it is complete JSON.
        let is_whole = bytes.ends_with(b"\n");
        if !is_whole && serde_json::from_slice::<Value>(&bytes).is_err() {
            return Ok(None);
        }

        bytes.truncate(bytes.trim_ascii_end().len());
        let text = String::from_utf8(bytes).map_err(|error| TraceError {
            column: Some(error.utf8_error().valid_up_to() as u64 + 1),
            ..TraceError::at(number, "invalid UTF-8")
        })?;
        let fields = serde_json::from_str(&text).map_err(|error| json_error(number, &error))?;

        let mut line = TraceLine { number, text, event: None, log: None, unknown: None };
        self.interpret(&Value::Object(fields), &mut line)
            .map_err(|message| TraceError::at(number, message))?;
        Ok(Some(line))
    }

    /// Fills in `line` from its `fields`, and checks that no event before it is missing.
    fn interpret(&mut self, fields: &Value, line: &mut TraceLine) -> Result<(), String> {
        let events_before = self.events;
        let mut understood = String::with_capacity(line.text.len());
        if let Some(seq) = fields.get("seq") {
            self.check_count(seq.as_u64().ok_or("field `seq`: expected a whole number")?)?;
            self.events += 1;
            if let Ok(Some(event)) = parse_fields(fields) {
                write_line(&event, &mut understood);
                self.now = event.at;
                line.event = Some(event);
            }
        } else if let Some(checkpoint) = parse_checkpoint(fields)? {
            checkpoint.write_line(&mut understood);
            line.log = self.accept(checkpoint)?;
        }

        // This build knows a line if writing it again loses nothing. The spelling usually agrees too,
        // which saves parsing it.
        let is_known = understood == line.text
            || serde_json::from_str::<Value>(&understood)
                .is_ok_and(|again| has_same_data(&again, fields));
        if !is_known {
            let unknown = UnknownLine::new(fields, line.number, events_before, self.now);
            line.unknown = Some(Box::new(unknown));
        }
        Ok(())
    }

    /// Takes note of a line that is not an event. Returns it if it is a log record.
    fn accept(&mut self, checkpoint: Checkpoint) -> Result<Option<LogRecord>, String> {
        match checkpoint {
            Checkpoint::Mark { events, .. } => self.check_count(events)?,
            Checkpoint::Log { events, at, node, level, target, message } => {
                let turn = Turn { node, at, events };
                return Ok(Some(LogRecord { turn, level, target, message }));
            }
            Checkpoint::End { footer } => {
                self.check_count(footer.events)?;
                self.footer = Some(*footer);
            }
        }
        Ok(None)
    }

    /// Checks that the current line follows as many events as it says.
    fn check_count(&self, expected: u64) -> Result<(), String> {
        let found = self.events;
        if expected == found {
            return Ok(());
        }
        let problem = if expected > found { "missing" } else { "repeated or out of order" };
        Err(format!(
            "lines are {problem}: expected {expected} events before this one, found {found}"
        ))
    }
}

impl<R: BufRead> Iterator for TraceReader<R> {
    type Item = Result<TraceLine, TraceError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }

        let line = self.read_line().transpose();
        self.done = !matches!(line, Some(Ok(_)));
        self.is_truncated = line.is_none() && self.footer.is_none();
        line
    }
}

/// Returns whether two lines are equal, apart from the order of their lists of names. Such a list may be
/// a set, which each build writes in the order of its own declarations.
fn has_same_data(one: &Value, other: &Value) -> bool {
    let sorted = |line: &Value| {
        let mut line = line.clone();
        let fields = line.as_object_mut().into_iter().flat_map(Map::values_mut);
        for list in fields.filter_map(Value::as_array_mut) {
            list.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
        }
        line
    };
    one == other || sorted(one) == sorted(other)
}

/// Parses a line that is not an event. Returns `None` if this build can't read it.
fn parse_checkpoint(fields: &Value) -> Result<Option<Checkpoint>, String> {
    match parse_kind(fields) {
        // Without its footer, the trace would count as truncated. The cause of an inconclusive
        // verdict is the only value in it that this build may lack.
        Err(_) if fields["k"] == "end" => {
            let mut footer = fields.clone();
            footer.as_object_mut().and_then(|footer| footer.remove("why"));
            parse_kind(&footer)
        }
        parsed => Ok(parsed.unwrap_or(None)),
    }
}

/// The input of a reader, split into the text of its JSON objects.
struct Lines<R> {
    input: R,
    /// The number of the line on which the latest object begins.
    start: u64,
    /// The number of complete lines so far.
    count: u64,
    /// The maximum length of the next object.
    max_bytes: u64,
}

impl<R: BufRead> Lines<R> {
    /// Returns the next line that isn't blank, with its newline, or nothing at the end of the input.
    ///
    /// A pretty-printer such as `jq .` spreads an object over several lines, of which only the first
    /// and the last are not indented. These are returned as one.
    fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while bytes.trim_ascii().is_empty() {
            bytes.clear();
            self.start = self.count + 1;
            if self.append_line(&mut bytes)? == 0 {
                return Ok(bytes);
            }
        }

        if strip_bom(&bytes).trim_ascii() == b"{" {
            loop {
                let last = bytes.len();
                if self.append_line(&mut bytes)? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                if bytes[last] == b'}' {
                    break;
                }
            }
        }
        Ok(bytes)
    }

    /// Appends one line to `bytes`, including its newline, and returns its length.
    fn append_line(&mut self, bytes: &mut Vec<u8>) -> io::Result<usize> {
        let length = self.input.by_ref().take(self.max_bytes + 1).read_until(b'\n', bytes)?;
        if bytes.len() as u64 > self.max_bytes {
            let text = format!("the line is longer than {} MiB", self.max_bytes >> 20);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.count += u64::from(length > 0 && bytes.ends_with(b"\n"));
        Ok(length)
    }
}

/// An error encountered while reading a trace, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceError {
    /// The one-based line number.
    pub line: u64,
    /// The one-based byte offset within the line, if known.
    pub column: Option<u64>,
    /// A description of the error.
    pub message: String,
    /// Whether the trace is valid so far, but too large to load as a whole.
    pub is_too_large: bool,
}

impl fmt::Display for TraceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.column {
            Some(column) => write!(f, "line {}, column {column}: {}", self.line, self.message),
            None => write!(f, "line {}: {}", self.line, self.message),
        }
    }
}

impl std::error::Error for TraceError {}

impl TraceError {
    /// Creates an error about a whole `line`.
    #[must_use]
    pub fn at(line: u64, message: impl Into<String>) -> TraceError {
        TraceError { line, column: None, message: message.into(), is_too_large: false }
    }
}

fn io_error(line: u64, error: &io::Error) -> TraceError {
    TraceError::at(line, format!("cannot read the trace: {error}"))
}

/// Converts an error in the JSON object that begins on `line`.
fn json_error(line: u64, error: &serde_json::Error) -> TraceError {
    let text = error.to_string();
    let message = text.split(" at line ").next().unwrap_or_default();
    TraceError {
        line: line + (error.line() as u64).saturating_sub(1),
        column: Some(error.column() as u64),
        message: format!("expected a JSON object: {message}"),
        is_too_large: false,
    }
}

/// Parses the header line.
fn parse_header(bytes: &[u8]) -> Result<TraceHeader, TraceError> {
    const NOT_A_TRACE: &str =
        "this file is not a trace: expected JSON Lines that start with {\"squall\":\"trace\"";
    const GZIP: &str =
        "the file is compressed with gzip, but only zstd is supported; decompress it first";

    let text = match std::str::from_utf8(strip_bom(bytes)) {
        Ok("") => return Err(TraceError::at(1, "expected a trace, but the file is empty")),
        Ok(text) if !text.contains('\0') => text,
        _ if bytes.starts_with(&[0x1f, 0x8b]) => return Err(TraceError::at(1, GZIP)),
        _ if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) => {
            return Err(TraceError::at(1, "the file is UTF-16 text; save it as UTF-8"));
        }
        _ => return Err(TraceError::at(1, "this is a binary file, not a trace")),
    };

    let fields: Map<String, Value> = serde_json::from_str(text.trim_end()).map_err(|error| {
        if !text.starts_with("{\"squall\":\"trace\"") {
            return TraceError::at(1, NOT_A_TRACE);
        }
        if text.ends_with('\n') {
            json_error(1, &error)
        } else {
            TraceError::at(1, TRUNCATED_HEADER)
        }
    })?;
    if fields.get("squall").and_then(Value::as_str) != Some("trace") {
        return Err(TraceError::at(1, NOT_A_TRACE));
    }

    let line = &Value::Object(fields);
    let version: String =
        crate::json::read("v", line).map_err(|message| TraceError::at(1, message))?;
    if !is_readable_version(&version) {
        let message = format!(
            "unsupported trace version {}; this build writes version {TRACE_VERSION}. Open the \
             trace with the release of Squall that wrote it, or with a later one",
            version.escape_debug()
        );
        return Err(TraceError::at(1, message));
    }

    TraceHeader::parse(line).map_err(|message| TraceError::at(1, message))
}

/// Opens a trace, detecting zstd compression from its magic number.
///
/// # Errors
///
/// Returns an error if the input is not a trace, has an unsupported version, or has an invalid
/// header.
pub fn open_trace<'a, R: Read + 'a>(
    mut input: R,
) -> Result<TraceReader<Box<dyn BufRead + 'a>>, TraceError> {
    const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    let mut first = Vec::with_capacity(4);
    input.by_ref().take(4).read_to_end(&mut first).map_err(|error| io_error(1, &error))?;
    let compressed = first == ZSTD_MAGIC;

    // The input can't be rewound, so put the bytes that were read back in front of it.
    let input = Cursor::new(first).chain(input);
    TraceReader::new(if compressed { decompress(input)? } else { Box::new(BufReader::new(input)) })
}

fn decompress<'a>(input: impl Read + 'a) -> Result<Box<dyn BufRead + 'a>, TraceError> {
    let decoder = zstd::Decoder::new(input).map_err(|error| io_error(1, &error))?;
    Ok(Box::new(BufReader::new(decoder)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::{LoadedTrace, TraceError, TraceReader, open_trace};
    use crate::checkpoint::{TraceFooter, increment_event_count};
    use crate::event::{Event, EventKind};
    use crate::hash::RunHash;
    use crate::header::{BuildInfo, TraceHeader};
    use crate::line::arbitrary;
    use crate::write::{TraceWriter, zstd_encoder};

    fn header() -> TraceHeader {
        let fault =
            json!({ "partition": { "at": "1s", "for": "800ms", "groups": [["n1"], ["n2"]] } });
        TraceHeader {
            name: "test".into(),
            scenario: json!({ "about": "a scenario for the reader tests", "inject-bug": "skip-sync" }),
            injected_bug: Some("skip-sync".into()),
            nodes: 3,
            clients: 2,
            faults: vec![fault],
            knobs: vec![("clog".into(), 1), ("clog.every".into(), 7)],
            seed: u64::MAX,
            overrides: vec![("workload.keys".into(), "3".into())],
            trial: Some(json!({ "epoch": 7 })),
            stale_run_id: None,
            settings: [("pauses".into(), "on".into())].into(),
            build: BuildInfo {
                squall: "0.1.0".into(),
                system: "raft-rs".into(),
                system_version: "0.7.0".into(),
                profile: "release".into(),
                target: "riscv64gc-unknown-linux-gnu".into(),
                rustc: "1.90.0".into(),
                lock: "0123456789ab".into(),
            },
        }
    }

    fn ticks(number: u64) -> Vec<Event> {
        let kind = EventKind::Timer { node: 1, timer: "tick".into() };
        (0..number).map(|seq| Event { seq, at: seq * 7, cause: 5, kind: kind.clone() }).collect()
    }

    fn footer(events: &[Event]) -> TraceFooter {
        let mut hash = RunHash::new();
        let mut footer = TraceFooter {
            events: events.len() as u64,
            hash: 0,
            verdict: "fail".into(),
            cause: None,
            reason: "a check failed".into(),
            signature: "linearizable/stale-read".parse().ok(),
            counts: [].into(),
            host: [("/etc/shells".into(), vec!["missing".into()])].into(),
            account: None,
        };
        for event in events {
            hash.update(event);
            increment_event_count(&mut footer.counts, event);
        }
        footer.hash = hash.value();
        footer
    }

    fn written(events: &[Event]) -> Vec<u8> {
        let mut writer =
            TraceWriter::new(Vec::new(), &header()).expect("writing to a Vec cannot fail");
        for event in events {
            writer.write_event(event).expect("writing to a Vec cannot fail");
        }
        writer.finish(&footer(events)).expect("writing to a Vec cannot fail")
    }

    /// Reads a whole file and returns all errors and the number of events that were parsed.
    fn problems(bytes: &[u8]) -> (Vec<TraceError>, usize) {
        let reader = match open_trace(bytes) {
            Ok(reader) => reader,
            Err(error) => return (vec![error], 0),
        };
        let mut problems = Vec::new();
        let mut events = 0;
        for line in reader {
            match line {
                Ok(line) => events += usize::from(line.event.is_some()),
                Err(error) => problems.push(error),
            }
        }
        (problems, events)
    }

    fn single_error(bytes: &[u8]) -> String {
        let (problems, _) = problems(bytes);
        assert_eq!(problems.len(), 1, "{problems:?}");
        problems[0].to_string()
    }

    fn change(bytes: &[u8], from: &str, to: &str) -> Vec<u8> {
        let text = std::str::from_utf8(bytes).expect("traces are UTF-8");
        assert!(text.contains(from), "{from} is not in the trace");
        text.replacen(from, to, 1).into_bytes()
    }

    #[test]
    fn trace_that_is_one_byte_too_large_is_not_loaded() {
        let bytes = written(&ticks(9));
        let lines = open_trace(&bytes[..]).unwrap().map(|line| line.unwrap().text.len());
        let size: usize = lines.sum();

        let load = |max_bytes| open_trace(&bytes[..]).unwrap().read_at_most(max_bytes, |_| true);
        assert_eq!(load(size).unwrap().events.len(), 9);
        assert!(load(size - 1).unwrap_err().message.contains("too large to load"));
    }

    #[test]
    fn trace_round_trips() {
        let events = ticks(2500);
        let bytes = written(&events);
        let recording = open_trace(&bytes[..])
            .expect("the header is valid")
            .read_all()
            .expect("the trace is valid");
        assert_eq!(recording.header, header());
        assert_eq!(recording.events, events);
        assert_eq!(recording.footer, Some(footer(&events)));
        let text = String::from_utf8(bytes).expect("traces are UTF-8");
        assert_eq!(text.lines().count(), 1 + 2500 + 2 + 1);
        assert!(text.starts_with(r#"{"squall":"trace","v":"10.0","run":""#));
    }

    #[test]
    fn compressed_trace_is_detected() {
        let events = ticks(1500);
        let mut writer =
            TraceWriter::new(zstd_encoder(Vec::new()).expect("zstd"), &header()).expect("memory");
        for event in &events {
            writer.write_event(event).expect("writing to a Vec cannot fail");
        }
        let bytes = writer.finish(&footer(&events)).expect("memory").finish().expect("memory");
        assert!(bytes.len() * 5 < written(&events).len());
        let recording = open_trace(&bytes[..])
            .expect("the header is valid")
            .read_all()
            .expect("the trace is valid");
        assert_eq!(recording.events, events);
        // A truncated compressed trace is readable up to its last complete block.
        let mut cut = open_trace(&bytes[..bytes.len() - 9]).expect("the header is intact");
        assert!(cut.by_ref().all(|line| line.is_ok()));
        assert!(cut.is_truncated());
    }

    #[test]
    fn truncated_trace_is_readable_up_to_its_end() {
        let bytes = written(&ticks(20));
        let header_len = bytes.iter().position(|byte| *byte == b'\n').expect("lines") + 1;
        let mut last = 0;
        for len in header_len..bytes.len() - 1 {
            let mut cut = open_trace(&bytes[..len]).expect("the header is intact");
            let events = cut
                .by_ref()
                .inspect(|line| assert!(line.is_ok(), "truncation is not an error"))
                .count();
            assert!(events >= last && cut.is_truncated(), "truncated at byte {len}");
            last = events;
        }
        assert_eq!(last, 20);
        let message = single_error(&bytes[..header_len / 2]);
        assert!(message.contains("ends in the middle of the trace header"), "{message}");
    }

    fn load(bytes: &[u8]) -> LoadedTrace {
        open_trace(bytes).and_then(|mut reader| reader.read_all()).expect("the trace is valid")
    }

    /// Writes each line of a trace again with `write`.
    fn saved_again(bytes: &[u8], write: fn(&Value) -> String) -> String {
        let lines = serde_json::Deserializer::from_slice(bytes).into_iter();
        lines.map(|line| write(&line.expect("traces are JSON"))).collect()
    }

    #[test]
    fn every_spelling_of_a_trace_reads_the_same() {
        let bytes = written(&ticks(1500));
        let text = String::from_utf8(bytes.clone()).expect("traces are UTF-8");
        let pretty = saved_again(&bytes, |line| format!("{line:#}\n"));
        let spellings = [
            ("sorted keys", saved_again(&bytes, |line| format!("{line}\n"))),
            ("spaces", text.replace("\":", "\": ").replace(",\"", ", \"")),
            ("escapes", text.replace("tick", "\\u0074ick")),
            ("CRLF", text.replace('\n', "\r\n")),
            ("byte order mark", format!("\u{feff}{text}")),
            ("blank lines", text.replace('\n', "\n \n")),
            ("no last newline", text.trim_end().to_owned()),
            ("pretty, from Windows", format!("\u{feff}{}", pretty.replace('\n', "\r\n"))),
            ("pretty", pretty),
        ];
        for (name, spelling) in spellings {
            assert_eq!(load(spelling.as_bytes()), load(&bytes), "{name}");
        }
    }

    #[test]
    fn trace_with_the_hashes_of_another_build_is_read() {
        let events = ticks(2500);
        let other = saved_again(&written(&events), |line| {
            let mut line = line.clone();
            if let Some(hash) = line.get_mut("hash") {
                *hash = json!("0123456789abcdef");
            }
            format!("{line}\n")
        });
        let trace = load(other.as_bytes());
        assert_eq!((trace.events, trace.unknown), (events, Vec::new()));
        assert_eq!(trace.footer.map(|footer| footer.hash), Some(0x0123_4567_89ab_cdef));
    }

    #[test]
    fn unknown_kind_field_or_value_is_kept_as_text() {
        let bytes = written(&ticks(30));
        let known = r#"{"seq":5,"t":35,"k":"timer.fire","node":"n1","timer":"tick","cause":5}"#;
        for (line, events) in [
            (r#"{"k":"timer.melt","seq":5,"t":35}"#.to_owned(), 29),
            (r#"{"k":"phase","name":"heal","seq":5,"t":35}"#.to_owned(), 29),
            (r#"{"k":"timer.fire","node":"n1","seq":5,"t":35}"#.to_owned(), 29),
            (
                r#"{"k":"timer.fire","late":2,"node":"n1","seq":5,"t":35,"timer":"a"}"#.to_owned(),
                30,
            ),
            (format!("{{\"k\":\"remark\"}}\n{known}"), 30),
        ] {
            let trace = load(&change(&bytes, known, &line));
            let [unknown] = &trace.unknown[..] else { panic!("{line}: {:?}", trace.unknown) };
            assert_eq!(Some(&*unknown.text), line.lines().next());
            assert_eq!((unknown.number, unknown.events, trace.events.len()), (7, 5, events));
            assert!(trace.footer.is_some());
        }
    }

    #[test]
    fn set_in_the_order_of_another_build_is_known() {
        let timer = r#""k":"timer.fire","node":"n1","timer":"tick""#;
        for reports in [r#"["raft.role","raft.vote"]"#, r#"["raft.vote","raft.role"]"#] {
            let start = format!(r#""k":"node.start","node":"n1","inc":0,"reports":{reports}"#);
            assert_eq!(load(&change(&written(&ticks(1)), timer, &start)).unknown, []);
        }
    }

    #[test]
    fn footer_with_an_unknown_cause_still_ends_the_trace() {
        let verdict = r#""verdict":"fail""#;
        let trace = load(&change(&written(&ticks(3)), verdict, &format!(r#"{verdict},"why":"x""#)));
        assert_eq!(trace.footer, Some(footer(&ticks(3))));
        assert_eq!(trace.unknown.len(), 1);
    }

    #[test]
    fn missing_or_repeated_event_is_an_error() {
        let text = String::from_utf8(written(&ticks(10))).expect("traces are UTF-8");
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        for event in 1..=10 {
            let without = [&lines[..event], &lines[event + 1..]].concat().concat();
            let expected = format!("line {}: lines are missing", event + 1);
            assert!(single_error(without.as_bytes()).starts_with(&expected), "{event}");

            let twice = [&lines[..=event], &lines[event..]].concat().concat();
            assert!(single_error(twice.as_bytes()).contains("repeated"), "{event}");
        }
    }

    #[test]
    fn malformed_line_is_reported_with_its_location() {
        let mut bytes = written(&ticks(30));
        let message = single_error(&change(&bytes, r#""seq":5,"t":35,"#, r#""seq":5,"t":35 "#));
        assert!(message.starts_with("line 7, column 17: expected a JSON object"), "{message}");

        let end = bytes.len() - 5;
        bytes[end] = 0xff;
        assert!(single_error(&bytes).contains("invalid UTF-8"));
    }

    #[test]
    fn header_with_a_rounded_seed_is_read_but_not_verified() {
        let bytes = written(&ticks(1));
        assert_eq!(load(&bytes).header.verify(), Ok(()));

        let mut header = header();
        header.seed = (1 << 60) + 1;
        let mut text = String::new();
        header.write_json(&mut text);
        for rounded in ["1152921504606847000", "1.152921504606847e+18"] {
            let trace = load(&change(text.as_bytes(), &format!("\"{}\"", header.seed), rounded));
            let message = trace.header.verify().expect_err("the seed has changed");
            assert!(message.contains("the original trace"), "{message}");
        }
    }

    #[test]
    fn non_trace_files_get_specific_errors() {
        let bytes = written(&ticks(1));
        let other = change(&bytes, r#""v":"10.0""#, r#""v":"2.0""#);
        assert_eq!(
            single_error(&other),
            "line 1: unsupported trace version 2.0; this build writes version 10.0. Open the trace \
             with the release of Squall that wrote it, or with a later one"
        );
        let cases: [(&[u8], &str); 8] = [
            (b"\xff\xfe{\0", "UTF-16"),
            (b"", "the file is empty"),
            (b"\x7fELF\x02\x01\0\0\xff", "binary"),
            (b"{\"a\":\0}\n", "binary"),
            (b"\x1f\x8b\x08", "gzip"),
            (b"about = \"a scenario\"\n", "not a trace"),
            (b"{\"squall\":\"case\"}\n", "not a trace"),
            (b"\x28\xb5\x2f\xfd but nothing that zstd wrote", "cannot read the trace"),
        ];
        for (bytes, part) in cases {
            let message = single_error(bytes);
            assert!(message.contains(part), "{message}");
        }
        let more = [&bytes[..], b"{}\n"].concat();
        assert!(single_error(&more).contains("unexpected data after the footer"));
    }

    #[test]
    fn oversized_line_is_rejected() {
        struct Endless;
        impl std::io::Read for Endless {
            fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
                buffer.fill(b'{');
                Ok(buffer.len())
            }
        }
        let error = open_trace(Endless).err().expect("an endless line must be rejected");
        assert_eq!(
            error.to_string(),
            "line 1: cannot read the trace: the line is longer than 128 MiB"
        );
    }

    fn drain<R: std::io::BufRead>(reader: TraceReader<R>) {
        for line in reader.take(10_000) {
            let _ = line;
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn arbitrary_events_round_trip(events in proptest::collection::vec(arbitrary::event(), 0..8)) {
            let events: Vec<Event> = events.into_iter().zip(0..).map(|(event, seq)| Event { seq, ..event }).collect();
            let bytes = written(&events);
            let recording = open_trace(&bytes[..]).expect("the header is valid").read_all();
            let recording = recording.expect("the trace is valid");
            prop_assert_eq!((recording.events, recording.unknown), (events, Vec::new()));
        }

        #[test]
        fn arbitrary_input_does_not_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..64),
            events in proptest::collection::vec(arbitrary::event(), 0..3),
            at: usize,
        ) {
            if let Ok(reader) = open_trace(&bytes[..]) {
                drain(reader);
            }
            let mut file = written(&events);
            let at = at % file.len();
            file.splice(at..at, bytes);
            if let Ok(reader) = open_trace(&file[..]) {
                drain(reader);
            }
        }
    }

    #[test]
    fn lines_that_are_not_kept_do_not_count_toward_the_limit() {
        let bytes = written(&ticks(100));
        let is_last =
            |line: &super::TraceLine| line.event.as_ref().is_some_and(|tick| tick.seq == 99);
        let trace = open_trace(&bytes[..]).unwrap().read_at_most(200, is_last).unwrap();
        assert_eq!((trace.events.len(), trace.footer.unwrap().events), (1, 100));
    }

    #[test]
    fn header_survives_a_tool_that_reads_numbers_as_doubles() {
        fn round(value: &mut Value) {
            match value {
                Value::Array(items) => items.iter_mut().for_each(round),
                Value::Object(fields) => fields.values_mut().for_each(round),
                Value::Number(number) => *value = json!(number.as_f64().unwrap() as u64),
                _ => {}
            }
        }

        let large = (1_u64 << 53) + 1;
        let header = TraceHeader {
            scenario: json!({ "limit": [large, large - 2], "text": { "u64": "7" } }),
            faults: vec![json!({ "count": large })],
            knobs: vec![("every".into(), large)],
            trial: Some(json!({ "epoch": large })),
            seed: large,
            ..header()
        };
        let mut text = String::new();
        header.write_json(&mut text);

        let mut line = serde_json::from_str(&text).unwrap();
        round(&mut line);
        assert_eq!(TraceHeader::parse(&line), Ok(header));
    }
}
