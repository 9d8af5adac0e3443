//! How is a trace written to a file? Header, events with checkpoints between them, footer: line by
//! line.
//!
//! * After every [`MARK_EVERY`] events, [checkpoints](crate::checkpoint) repeat the hash of the run,
//!   so that damage has a place, and the state of the cluster, so that a reader can start there.
//! * Only a file with a footer is whole.

use std::io::{self, Write};

use crate::checkpoint::Checkpoint;
use crate::event::Event;
use crate::footer::Footer;
use crate::hash::RunHash;
use crate::header::Header;
use crate::line::write_line;
use crate::state::StateTable;

/// How many events are between two marks.
pub const MARK_EVERY: u64 = 1000;

/// Bytes that are collected before they are written.
const BUFFER_BYTES: usize = 64 * 1024;

/// Writes a trace.
///
/// # Invariants
///
/// * A line is written whole or, if the process ends before, not at all or cut: never mixed.
/// * What is written depends on header, events and footer alone.
pub struct Writer<W: Write> {
    out: W,
    buffer: String,
    hash: RunHash,
    state: StateTable,
    events: u64,
}

impl<W: Write> Writer<W> {
    /// Begins a trace.
    ///
    /// # Errors
    ///
    /// What `out` errs with.
    pub fn new(out: W, header: &Header) -> io::Result<Self> {
        let mut writer = Writer {
            out,
            buffer: String::with_capacity(BUFFER_BYTES + 4096),
            hash: RunHash::new(),
            state: StateTable::new(),
            events: 0,
        };
        header.write(&mut writer.buffer);
        writer.buffer.push('\n');
        Ok(writer)
    }

    /// Writes the next event.
    ///
    /// # Errors
    ///
    /// What the file errs with.
    pub fn event(&mut self, event: &Event) -> io::Result<()> {
        self.hash.event(event);
        self.state.observe(event);
        self.events += 1;
        write_line(event, &mut self.buffer);
        self.buffer.push('\n');
        if self.events.is_multiple_of(MARK_EVERY) {
            let mark = Checkpoint::Mark { events: self.events, hash: self.hash.value() };
            for checkpoint in std::iter::once(mark).chain(self.state.checkpoints(event)) {
                checkpoint.write_line(&mut self.buffer);
                self.buffer.push('\n');
            }
        }
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// How many events were written.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The hash of the events written so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash.value()
    }

    /// Writes everything so far to the file.
    ///
    /// # Errors
    ///
    /// What the file errs with.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.write_all(self.buffer.as_bytes())?;
        self.buffer.clear();
        self.out.flush()
    }

    /// Ends the trace and returns the file.
    ///
    /// # Errors
    ///
    /// What the file errs with.
    ///
    /// # Panics
    ///
    /// If the footer has the count or the hash of other events.
    pub fn finish(mut self, footer: &Footer) -> io::Result<W> {
        assert_eq!(footer.events, self.events, "the footer counts other events than were written");
        assert_eq!(footer.hash, self.hash(), "the footer has the hash of another run");
        Checkpoint::End { footer: Box::new(footer.clone()) }.write_line(&mut self.buffer);
        self.buffer.push('\n');
        self.flush()?;
        Ok(self.out)
    }
}

/// A compressed file for [`Writer`] (`.jsonl.zst`). When the writer returns it, call its own
/// `finish`.
///
/// # Errors
///
/// What the compressor errs with.
pub fn compressed<W: Write>(out: W) -> io::Result<zstd::Encoder<'static, W>> {
    let mut encoder = zstd::Encoder::new(out, 3)?;
    encoder.include_checksum(true)?;
    Ok(encoder)
}
