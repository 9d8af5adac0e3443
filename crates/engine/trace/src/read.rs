//! Reading and verifying trace files.
//!
//! The input is untrusted: it may be truncated, corrupt, written by another version, or not a trace
//! at all.
//!
//! * Lines are streamed and limited to [`MAX_LINE_BYTES`], so memory use doesn't depend on the
//!   length of the trace.
//! * Corruption is reported close to where it occurs. Each line must be byte for byte what this
//!   build would write (unless the trace has a newer minor version), and the hash of the events
//!   must match every checkpoint and the footer.
//! * A truncated trace can be read up to the point where it ends; see
//!   [`TraceReader::is_truncated`].

mod first;
mod open;
mod problem;

use std::io::{self, BufRead, Read};

use first::{CUT_HEADER, at, header, plain, unreadable};
use serde_json::{Map, Value};
use squall_history::json::Fields;

use crate::checkpoint::Checkpoint;
use crate::event::Event;
use crate::footer::Footer;
use crate::hash::{RunHash, hash_text};
use crate::header::{Header, TRACE_VERSION};
use crate::line::{parse_fields, write_line};
use crate::state::StateTable;
pub use open::{open_reader, reader};
pub use problem::TraceProblem;
use problem::differs;

/// The maximum length of a line in a trace, in bytes.
pub const LINE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// A line of a trace other than the header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The one-based line number. The header is line 1.
    pub number: u64,
    /// The text of the line, without the trailing newline.
    pub text: String,
    /// The event on this line, or `None` for a checkpoint, the footer, or an event kind that this
    /// build doesn't know.
    pub event: Option<Event>,
}

/// A trace that has been loaded into memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recording {
    /// The inputs of the run.
    pub header: Header,
    /// The events in order, except for those of kinds that this build doesn't know.
    pub events: Vec<Event>,
    /// The result of the run, or `None` if the trace is truncated.
    pub footer: Option<Footer>,
}

/// An iterator that parses and verifies the lines of a trace.
///
/// After an error in one line, iteration continues with the next line. It stops after an I/O error,
/// an oversized line or data after the footer.
pub struct Reader<R> {
    input: R,
    header: Header,
    /// True if the trace has a newer minor version, and so may contain unknown fields and kinds.
    newer: bool,
    number: u64,
    events: u64,
    /// The hash of the events so far. It becomes `None`, which disables verification, once a line
    /// could not be parsed.
    hash: Option<RunHash>,
    state: StateTable,
    verified: u64,
    footer: Option<Footer>,
    truncated: bool,
    done: bool,
}

impl<R: BufRead> Reader<R> {
    /// Creates a reader for an uncompressed trace and reads its header.
    ///
    /// # Errors
    ///
    /// Returns an error if the input is not a trace, has an unsupported version, or has an invalid
    /// header.
    pub fn new(mut input: R) -> Result<Self, TraceProblem> {
        let mut line = Vec::new();
        if let Err(error) = take_line(&mut input, &mut line) {
            let cut = error.kind() == io::ErrorKind::UnexpectedEof;
            return Err(if cut { at(1, CUT_HEADER) } else { unreadable(1, &error) });
        }
        let (header, newer) = header(&line)?;
        Ok(Reader {
            input,
            header,
            newer,
            number: 1,
            events: 0,
            hash: Some(RunHash::new()),
            state: StateTable::new(),
            verified: 1,
            footer: None,
            truncated: false,
            done: false,
        })
    }

    /// Returns the header of the trace.
    #[must_use]
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the footer, or `None` if it has not been read yet.
    #[must_use]
    pub fn footer(&self) -> Option<&Footer> {
        self.footer.as_ref()
    }

    /// Returns the cluster state after the events that have been read so far.
    #[must_use]
    pub fn state(&self) -> &StateTable {
        &self.state
    }

    /// Returns `true` if the trace ended without a footer. The result is only meaningful after the
    /// iterator has returned `None`.
    #[must_use]
    pub fn truncated(&self) -> bool {
        self.truncated
    }

    /// Reads the rest of the trace into memory.
    ///
    /// # Errors
    ///
    /// Returns the first error in the remaining lines. Truncation is not an error.
    pub fn read_all(mut self) -> Result<Recording, TraceProblem> {
        let mut events = Vec::new();
        for line in &mut self {
            events.extend(line?.event);
        }
        Ok(Recording { header: self.header, events, footer: self.footer })
    }

    fn problem(&mut self, column: Option<u64>, message: impl Into<String>) -> TraceProblem {
        self.hash = None;
        TraceProblem { line: self.number, column, message: message.into() }
    }

    fn understand(&mut self, text: String) -> Result<Line, TraceProblem> {
        let fields: Map<String, Value> = serde_json::from_str(&text).map_err(|error| {
            let message = format!("this is not a JSON object: {}", plain(&error));
            self.problem(Some(error.column() as u64), message)
        })?;
        let line = Fields(&fields);
        let event = match Checkpoint::parse_fields(line) {
            Ok(Some(checkpoint)) => self.checkpoint(checkpoint, &text).map(|()| None),
            Ok(None) => self.event(line, &text),
            Err(problem) => Err(problem),
        };
        match event {
            Ok(event) => Ok(Line { number: self.number, text, event }),
            Err(message) => Err(self.problem(None, message)),
        }
    }

    fn event(&mut self, line: Fields<'_>, text: &str) -> Result<Option<Event>, String> {
        self.events += 1;
        let Some(event) = parse_fields(line)? else {
            self.hash = None;
            if self.newer {
                return Ok(None);
            }
            let name = line.text("k").unwrap_or_default();
            return Err(format!("squall.trace {TRACE_VERSION} has no lines of kind `{name}`"));
        };
        if !self.newer {
            let mut expected = String::with_capacity(text.len());
            write_line(&event, &mut expected);
            differs(text, &expected, event.kind.name())?;
        }
        self.state.observe(&event);
        if let Some(hash) = &mut self.hash {
            hash.event(&event);
        }
        Ok(Some(event))
    }

    fn checkpoint(&mut self, checkpoint: Checkpoint, text: &str) -> Result<(), String> {
        if !self.newer {
            let mut expected = String::with_capacity(text.len());
            checkpoint.write_line(&mut expected);
            differs(text, &expected, checkpoint.kind())?;
        }
        match checkpoint {
            Checkpoint::Mark { events, hash } => self.verify(events, hash),
            Checkpoint::End { footer } => {
                let verified = self.verify(footer.events, footer.hash);
                self.footer = Some(*footer);
                verified
            }
            _ if self.hash.is_none() || self.state.agrees_with(&checkpoint) => Ok(()),
            _ => Err(format!(
                "{}: the events before this line give another state",
                checkpoint.kind()
            )),
        }
    }

    fn verify(&mut self, events: u64, hash: u64) -> Result<(), String> {
        let Some(found) = self.hash else { return Ok(()) };
        let from = std::mem::replace(&mut self.verified, self.number);
        if events != self.events {
            return Err(format!(
                "{events} events should be before this line, found {}",
                self.events
            ));
        }
        if hash != found.value() {
            let (number, hash, found) = (self.number, hash_text(hash), hash_text(found.value()));
            return Err(format!(
                "hash mismatch between line {from} and line {number}: the trace has {hash}, its \
                 events give {found}"
            ));
        }
        Ok(())
    }

    /// Stops iteration at the end of the input, and records whether the footer is missing.
    fn cut(&mut self) -> Option<Result<Line, TraceProblem>> {
        self.truncated = self.footer.is_none();
        self.done = true;
        None
    }

    fn stop(&mut self, column: Option<u64>, message: impl Into<String>) -> TraceProblem {
        self.done = true;
        self.problem(column, message)
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<Line, TraceProblem>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let mut bytes = Vec::new();
        self.number += 1;
        match take_line(&mut self.input, &mut bytes) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return self.cut(),
            Err(error) => return Some(Err(self.stop(None, format!("cannot be read: {error}")))),
        }
        if bytes.is_empty() {
            return self.cut();
        }
        if self.footer.is_some() {
            return Some(Err(self.stop(None, "nothing should be after the line of the end")));
        }
        let whole = bytes.pop_if(|last| *last == b'\n').is_some();
        if !whole && serde_json::from_slice::<Value>(&bytes).is_err() {
            return self.cut();
        }
        match String::from_utf8(bytes) {
            Ok(text) => Some(self.understand(text)),
            Err(error) => {
                let column = error.utf8_error().valid_up_to() as u64 + 1;
                Some(Err(self.problem(Some(column), "a byte here is not UTF-8 text")))
            }
        }
    }
}

/// Reads one line, including its newline, into `line`. Reads nothing at the end of the input.
fn take_line(input: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<()> {
    input.by_ref().take(LINE_BYTES_MAX + 1).read_until(b'\n', line)?;
    if line.len() as u64 > LINE_BYTES_MAX {
        let text = format!("the line is longer than {} MiB", LINE_BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
