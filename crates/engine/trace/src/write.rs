//! Writing trace files.
//!
//! A trace consists of a header, the events and a footer, each on its own line. A trace without a
//! footer is truncated. After every [`CHECKPOINT_INTERVAL`] events, the writer inserts a
//! [checkpoint](crate::checkpoint) with the run hash.

use std::io::{self, Write};

use squall_system::diagnostics::LogRecord;

use crate::checkpoint::{Checkpoint, TraceFooter};
use crate::event::Event;
use crate::hash::RunHash;
use crate::header::TraceHeader;
use crate::line::write_line;

/// The interval between checkpoints in a trace, in events.
pub const CHECKPOINT_INTERVAL: u64 = 1000;

/// The buffer size, in bytes, at which the writer flushes its output.
const BUFFER_BYTES: usize = 64 * 1024;

/// A buffered writer for trace files.
///
/// The output depends only on the header, events and footer that are passed in. Call
/// [`finish`](Self::finish) to complete the trace; dropping the writer discards any buffered lines.
pub struct TraceWriter<W: Write> {
    out: W,
    buffer: String,
    hash: RunHash,
    event_count: u64,
}

impl<W: Write> TraceWriter<W> {
    /// Creates a writer and buffers the header.
    ///
    /// # Errors
    ///
    /// Currently never fails, because nothing is written to `out` until the first flush.
    pub fn new(out: W, header: &TraceHeader) -> io::Result<Self> {
        let mut writer = TraceWriter {
            out,
            buffer: String::with_capacity(BUFFER_BYTES + 4096),
            hash: RunHash::new(),
            event_count: 0,
        };
        header.write_json(&mut writer.buffer);
        writer.buffer.push('\n');
        Ok(writer)
    }

    /// Writes the next event. After every [`CHECKPOINT_INTERVAL`] events, also writes a checkpoint.
    ///
    /// # Errors
    ///
    /// Returns any I/O error from the underlying writer.
    pub fn write_event(&mut self, event: &Event) -> io::Result<()> {
        self.hash.update(event);
        self.event_count += 1;
        write_line(event, &mut self.buffer);
        self.buffer.push('\n');

        if self.event_count.is_multiple_of(CHECKPOINT_INTERVAL) {
            let mark = Checkpoint::Mark { events: self.event_count, hash: self.hash.value() };
            mark.write_line(&mut self.buffer);
            self.buffer.push('\n');
        }

        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Writes a log record before the next event.
    ///
    /// # Errors
    ///
    /// Returns any I/O error from the underlying writer.
    pub fn write_log(&mut self, record: LogRecord) -> io::Result<()> {
        Checkpoint::from(record).write_line(&mut self.buffer);
        self.buffer.push('\n');
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Returns the number of events written so far.
    #[must_use]
    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    /// Returns the run hash of the events written so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash.value()
    }

    /// Writes all buffered lines to the underlying writer and flushes it.
    ///
    /// # Errors
    ///
    /// Returns any I/O error from the underlying writer.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.write_all(self.buffer.as_bytes())?;
        self.buffer.clear();
        self.out.flush()
    }

    /// Writes the footer, flushes, and returns the underlying writer.
    ///
    /// # Errors
    ///
    /// Returns any I/O error from the underlying writer.
    ///
    /// # Panics
    ///
    /// Panics if the event count or hash in `footer` doesn't match the events that were written.
    pub fn finish(mut self, footer: &TraceFooter) -> io::Result<W> {
        assert_eq!(
            footer.events, self.event_count,
            "the footer's event count does not match the trace"
        );
        assert_eq!(footer.hash, self.hash(), "the footer's hash does not match the trace");

        Checkpoint::End { footer: Box::new(footer.clone()) }.write_line(&mut self.buffer);
        self.buffer.push('\n');
        self.flush()?;
        Ok(self.out)
    }
}

/// Wraps `out` in a zstd encoder, for writing a `.jsonl.zst` trace.
///
/// After [`TraceWriter::finish`] returns the encoder, call the encoder's own `finish` method to
/// complete the file.
///
/// # Errors
///
/// Returns an error if the encoder cannot be initialized.
pub fn zstd_encoder<W: Write>(out: W) -> io::Result<zstd::Encoder<'static, W>> {
    let mut encoder = zstd::Encoder::new(out, 1)?;
    encoder.include_checksum(true)?;
    Ok(encoder)
}
