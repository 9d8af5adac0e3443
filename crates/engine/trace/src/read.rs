//! Reading and verifying trace files.
//!
//! The input is untrusted: it may be truncated, corrupt, written by another version, or not a trace
//! at all.
//!
//! * Lines are streamed and limited to [`MAX_LINE_BYTES`], so memory use doesn't depend on the
//!   length of the trace.
//! * Corruption is reported close to where it occurs. Each line must be byte for byte what this
//!   build would write, and the hash of the events must match every checkpoint and the footer. The
//!   hash doesn't cover annotations such as message names and contents, so corruption in them is
//!   detected only in a compressed trace, which has a checksum.
//! * A truncated trace can be read up to the point where it ends; see
//!   [`TraceReader::is_truncated`].

use std::io::{BufRead, BufReader, Cursor, Read};
use std::{fmt, io};

use serde_json::{Map, Value};

use squall_system::diagnostics::{LogRecord, Turn};

use crate::checkpoint::{Checkpoint, TraceFooter};
use crate::event::Event;
use crate::hash::{RunHash, format_hash};
use crate::header::{TRACE_VERSION, TraceHeader};
use crate::line::{parse_fields, parse_kind, write_line};

/// The maximum length of a line in a trace, in bytes.
pub const MAX_LINE_BYTES: u64 = 16 * 1024 * 1024;

const TRUNCATED_HEADER: &str = "the file ends in the middle of the trace header";

/// A line of a trace other than the header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceLine {
    /// The one-based line number. The header is line 1.
    pub number: u64,
    /// The text of the line, without the trailing newline.
    pub text: String,
    /// The event on this line, or `None` for a checkpoint, a log record or the footer.
    pub event: Option<Event>,
    /// The log record on this line, if it has one.
    pub log: Option<LogRecord>,
}

/// A trace that has been loaded into memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedTrace {
    /// The inputs of the run.
    pub header: TraceHeader,
    /// The events in order.
    pub events: Vec<Event>,
    /// The log records in order. Empty unless logs were requested when the trace was recorded.
    pub logs: Vec<LogRecord>,
    /// The result of the run, or `None` if the trace is truncated.
    pub footer: Option<TraceFooter>,
}

/// An iterator that parses and verifies the lines of a trace.
///
/// After an error in one line, iteration continues with the next line. It stops after an I/O error,
/// an oversized line or data after the footer.
pub struct TraceReader<R> {
    input: R,
    header: TraceHeader,
    number: u64,
    events: u64,
    /// The hash of the events read so far. It is set to `None` once a line can't be parsed, after
    /// which checkpoints are no longer verified.
    hash: Option<RunHash>,
    verified: u64,
    footer: Option<TraceFooter>,
    /// The log record on the line that is being parsed.
    log: Option<LogRecord>,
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
    pub fn new(mut input: R) -> Result<Self, TraceError> {
        let mut line = Vec::new();
        if let Err(error) = read_bounded_line(&mut input, &mut line) {
            let cut = error.kind() == io::ErrorKind::UnexpectedEof;
            return Err(if cut { error_at(1, TRUNCATED_HEADER) } else { io_error(1, &error) });
        }

        let header = parse_header(&line)?;
        Ok(TraceReader {
            input,
            header,
            number: 1,
            events: 0,
            hash: Some(RunHash::new()),
            verified: 1,
            footer: None,
            log: None,
            is_truncated: false,
            done: false,
        })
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
    /// Returns the first error in the remaining lines. Truncation is not an error.
    pub fn read_all(mut self) -> Result<LoadedTrace, TraceError> {
        let mut events = Vec::new();
        let mut logs = Vec::new();
        for line in &mut self {
            let line = line?;
            events.extend(line.event);
            logs.extend(line.log);
        }
        Ok(LoadedTrace { header: self.header, events, logs, footer: self.footer })
    }

    fn error(&mut self, column: Option<u64>, message: impl Into<String>) -> TraceError {
        self.hash = None;
        TraceError { line: self.number, column, message: message.into() }
    }

    fn parse_and_verify(&mut self, text: String) -> Result<TraceLine, TraceError> {
        let fields: Map<String, Value> = serde_json::from_str(&text).map_err(|error| {
            let message = format!("expected a JSON object: {}", json_error_message(&error));
            self.error(Some(error.column() as u64), message)
        })?;

        let line = &Value::Object(fields);
        let event = match parse_kind(line) {
            Ok(Some(checkpoint)) => self.checkpoint(checkpoint, &text).map(|()| None),
            Ok(None) => self.event(line, &text).map(Some),
            Err(problem) => Err(problem),
        };
        match event {
            Ok(event) => Ok(TraceLine { number: self.number, text, event, log: self.log.take() }),
            Err(message) => Err(self.error(None, message)),
        }
    }

    fn event(&mut self, line: &Value, text: &str) -> Result<Event, String> {
        self.events += 1;
        let Some(event) = parse_fields(line)? else {
            return Err(format!("unknown event kind `{}`", line["k"].as_str().unwrap_or_default()));
        };

        let mut expected = String::with_capacity(text.len());
        write_line(&event, &mut expected);
        check_canonical(text, &expected, event.kind.name())?;

        if let Some(hash) = &mut self.hash {
            hash.update(&event);
        }
        Ok(event)
    }

    fn checkpoint(&mut self, checkpoint: Checkpoint, text: &str) -> Result<(), String> {
        let mut expected = String::with_capacity(text.len());
        checkpoint.write_line(&mut expected);
        check_canonical(text, &expected, checkpoint.kind())?;

        match checkpoint {
            Checkpoint::Mark { events, hash } => self.verify(events, hash),
            Checkpoint::Log { events, at, node, level, target, message } => {
                self.log =
                    Some(LogRecord { turn: Turn { node, at, events }, level, target, message });
                Ok(())
            }
            Checkpoint::End { footer } => {
                let verified = self.verify(footer.events, footer.hash);
                self.footer = Some(*footer);
                verified
            }
        }
    }

    fn verify(&mut self, events: u64, hash: u64) -> Result<(), String> {
        let Some(found) = self.hash else { return Ok(()) };
        let from = std::mem::replace(&mut self.verified, self.number);

        if events != self.events {
            return Err(format!(
                "expected {events} events before this line, found {}",
                self.events
            ));
        }
        if hash != found.value() {
            let number = self.number;
            let hash = format_hash(hash);
            let found = format_hash(found.value());
            return Err(format!(
                "hash mismatch between line {from} and line {number}: the trace records {hash}, \
                 but its events hash to {found}"
            ));
        }
        Ok(())
    }

    /// Stops iteration at the end of the input, and records whether the footer is missing.
    fn end_of_input(&mut self) -> Option<Result<TraceLine, TraceError>> {
        self.is_truncated = self.footer.is_none();
        self.done = true;
        None
    }

    fn stop(&mut self, column: Option<u64>, message: impl Into<String>) -> TraceError {
        self.done = true;
        self.error(column, message)
    }
}

impl<R: BufRead> Iterator for TraceReader<R> {
    type Item = Result<TraceLine, TraceError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }

        let mut bytes = Vec::new();
        self.number += 1;
        match read_bounded_line(&mut self.input, &mut bytes) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return self.end_of_input();
            }
            Err(error) => {
                return Some(Err(self.stop(None, format!("cannot read the trace: {error}"))));
            }
        }

        if bytes.is_empty() {
            return self.end_of_input();
        }
        if self.footer.is_some() {
            return Some(Err(self.stop(None, "unexpected data after the footer")));
        }

        // A last line without a newline is truncated, unless it is complete JSON.
        let whole = bytes.pop_if(|last| *last == b'\n').is_some();
        if !whole && serde_json::from_slice::<Value>(&bytes).is_err() {
            return self.end_of_input();
        }

        match String::from_utf8(bytes) {
            Ok(text) => Some(self.parse_and_verify(text)),
            Err(error) => {
                let column = error.utf8_error().valid_up_to() as u64 + 1;
                Some(Err(self.error(Some(column), "invalid UTF-8")))
            }
        }
    }
}

/// Reads one line, including its newline, into `line`. Reads nothing at the end of the input.
fn read_bounded_line(input: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<()> {
    input.by_ref().take(MAX_LINE_BYTES + 1).read_until(b'\n', line)?;
    if line.len() as u64 > MAX_LINE_BYTES {
        let text = format!("the line is longer than {} MiB", MAX_LINE_BYTES >> 20);
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(())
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

/// Checks that a line is identical to its canonical encoding, `expected`.
fn check_canonical(text: &str, expected: &str, name: &str) -> Result<(), String> {
    if text == expected {
        return Ok(());
    }
    let same = text.bytes().zip(expected.bytes()).take_while(|(a, b)| a == b).count();
    Err(format!(
        "{name}: the line is corrupt at byte {}: it is not encoded the way trace version \
             {TRACE_VERSION} requires",
        same + 1
    ))
}

fn error_at(line: u64, message: impl Into<String>) -> TraceError {
    TraceError { line, column: None, message: message.into() }
}

fn io_error(line: u64, error: &io::Error) -> TraceError {
    error_at(line, format!("cannot read the trace: {error}"))
}

/// Returns the message of a JSON error without its position, which [`TraceError`] reports
/// separately.
fn json_error_message(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.split(" at line ").next().unwrap_or_default().to_string()
}

/// Parses the header line.
fn parse_header(bytes: &[u8]) -> Result<TraceHeader, TraceError> {
    const NOT_A_TRACE: &str =
        "this file is not a trace: expected it to start with {\"squall\":\"trace\"";
    const GZIP: &str =
        "the file is compressed with gzip, but only zstd is supported; decompress it first";

    let text = match std::str::from_utf8(bytes) {
        Ok("") => return Err(error_at(1, "expected a trace, but the file is empty")),
        Ok(text) if !text.contains('\0') => text,
        _ if bytes.starts_with(&[0x1f, 0x8b]) => return Err(error_at(1, GZIP)),
        _ => return Err(error_at(1, "this is a binary file, not a trace")),
    };

    let fields: Map<String, Value> = serde_json::from_str(text.trim_end()).map_err(|error| {
        if !text.starts_with("{\"squall\":\"trace\"") {
            return error_at(1, NOT_A_TRACE);
        }
        let invalid = format!("expected a JSON object: {}", json_error_message(&error));
        let message = if text.ends_with('\n') { &invalid } else { TRUNCATED_HEADER };
        TraceError { column: Some(error.column() as u64), ..error_at(1, message) }
    })?;
    if fields.get("squall").and_then(Value::as_str) != Some("trace") {
        return Err(error_at(1, NOT_A_TRACE));
    }

    let line = &Value::Object(fields);
    let version: String = crate::json::read("v", line).map_err(|message| error_at(1, message))?;
    if version != TRACE_VERSION {
        let message = format!(
            "unsupported trace version {}; this build reads version {TRACE_VERSION}. To record it \
             again, use `squall run` with the scenario and seed from its first line",
            version.escape_debug()
        );
        return Err(error_at(1, message));
    }

    TraceHeader::parse(line).map_err(|message| error_at(1, message))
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
    use serde_json::{Map, Value, json};

    use super::{TraceError, TraceReader, open_trace};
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
        };
        for event in events {
            hash.update(event);
            increment_event_count(&mut footer.counts, event);
        }
        footer.hash = hash.value();
        footer
    }

    /// Parses each line of a trace, and removes the fields that are excluded from the run hash.
    fn without_annotations(trace: &[u8]) -> Vec<Option<Map<String, Value>>> {
        let parse = |line| {
            let mut fields: Map<String, Value> = serde_json::from_slice(line).ok()?;
            let unhashed = [
                "contents",
                "name",
                "reports",
                "msg",
                "detail",
                "text",
                "refused",
                "source",
                "values",
                "release",
                "command",
                "environment",
            ];
            fields.retain(|key, _| !unhashed.contains(&key.as_str()));
            Some(fields)
        };
        trace.split(|byte| *byte == b'\n').map(parse).collect()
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
        assert!(text.starts_with(r#"{"squall":"trace","v":"7.0","run":""#));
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

    #[test]
    fn changed_number_is_detected_at_next_checkpoint() {
        let bytes =
            change(&written(&ticks(2500)), r#""seq":1200,"t":8400"#, r#""seq":1200,"t":8401"#);
        let message = single_error(&bytes);
        assert!(
            message.starts_with("line 2003: hash mismatch between line 1002 and line 2003"),
            "{message}"
        );
    }

    #[test]
    fn malformed_line_is_reported_with_its_location() {
        let bytes = written(&ticks(30));
        for (to, part) in [
            (r#""seq":5,"t":35,"k":"timer.firf""#, "unknown event kind `timer.firf`"),
            (r#""seq":5,"t":35 "k":"timer.fire""#, "column 17: expected a JSON object"),
            (r#""seq":5, "t":35,"k":"timer.fire""#, "corrupt at byte 10"),
        ] {
            let message = single_error(&change(&bytes, r#""seq":5,"t":35,"k":"timer.fire""#, to));
            assert!(message.starts_with("line 7"), "{message}");
            assert!(message.contains(part), "{message}");
        }
        let mut bytes = bytes;
        let end = bytes.len() - 5;
        bytes[end] = 0xff;
        assert!(single_error(&bytes).contains("invalid UTF-8"));
    }

    #[test]
    fn modified_header_is_detected() {
        let bytes = change(&written(&ticks(1)), "\"seed\":18446744073709551615", "\"seed\":7");
        assert!(single_error(&bytes).contains("the header is corrupt"));
    }

    #[test]
    fn non_trace_files_get_specific_errors() {
        let bytes = written(&ticks(1));
        let other = change(&bytes, r#""v":"7.0""#, r#""v":"2.0""#);
        assert_eq!(
            single_error(&other),
            "line 1: unsupported trace version 2.0; this build reads version 7.0. To record it \
             again, use `squall run` with the scenario and seed from its first line"
        );
        let cases: [(&[u8], &str); 7] = [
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
            "line 1: cannot read the trace: the line is longer than 16 MiB"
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
            let bytes = written(&events);
            let recording = open_trace(&bytes[..]).expect("the header is valid").read_all();
            prop_assert_eq!(recording.expect("the trace is valid").events, events);
        }

        /// Checks that changing any byte after the header causes an error or a visibly different
        /// footer, and never a panic. Annotations are exempt, because the hash doesn't cover them.
        #[test]
        fn every_corrupted_byte_is_detected(
            events in proptest::collection::vec(arbitrary::event(), 1..6),
            place: usize,
            flip in 1..=255_u8,
        ) {
            let mut bytes = written(&events);
            let first = bytes.iter().position(|byte| *byte == b'\n').expect("lines") + 1;
            let body = first + place % (bytes.len() - 1 - first);
            let intact = without_annotations(&bytes);
            bytes[body] ^= flip;
            prop_assume!(without_annotations(&bytes) != intact);
            let mut damaged = open_trace(&bytes[..]).expect("the header is intact");
            let found = damaged.by_ref().any(|line| line.is_err());
            let footer_kept = damaged.footer() == Some(&footer(&events));
            prop_assert!(found || damaged.is_truncated() || !footer_kept, "byte {}", body);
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
}
