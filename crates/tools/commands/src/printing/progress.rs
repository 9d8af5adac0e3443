//! The default progress display.
//!
//! A command that runs for more than two seconds shows its progress in a status line on the
//! terminal until it prints a result. The same text is included in the message for an interrupt.
//! Shrinking and the seeds of a case provide their own text, and sweeps draw a progress bar instead.

use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use squall_trace::Event;

use crate::printing::format::{self, TEXT_COLUMN};

/// The width of the status line's text, in columns.
const STATUS_WIDTH: usize = 68;

const SHOWN_AFTER: Duration = Duration::from_secs(2);

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

/// The sequence number and simulated time of the current run's latest event.
static EVENTS: AtomicU64 = AtomicU64::new(0);
static AT: AtomicU64 = AtomicU64::new(0);

/// A count of completed work items, with an optional total.
pub(crate) struct ProgressCounter {
    done: AtomicU64,
    /// The total, or 0 if it is unknown.
    total: AtomicU64,
    singular: &'static str,
    plural: &'static str,
}

/// The number of history events that the linearizability checker has processed for the current key.
pub(crate) static CHECKED: ProgressCounter =
    ProgressCounter::new("history event of the current key", "history events of the current key");

/// The number of files that `squall corpus verify` has checked.
pub(crate) static VERIFIED: ProgressCounter = ProgressCounter::new("file", "files");

impl ProgressCounter {
    const fn new(singular: &'static str, plural: &'static str) -> ProgressCounter {
        ProgressCounter { done: AtomicU64::new(0), total: AtomicU64::new(0), singular, plural }
    }

    /// Records that `done` items are complete, out of a total of `of`. A total of 0 means that it
    /// is unknown.
    pub(crate) fn set(&self, done: u64, of: u64) {
        self.done.store(done, Ordering::Relaxed);
        self.total.store(of, Ordering::Relaxed);
    }

    /// Describes the progress, or returns `None` if this counter hasn't been used.
    fn describe(&self) -> Option<String> {
        let count = |number| format::format_count(number, self.singular, self.plural);
        match (self.done.load(Ordering::Relaxed), self.total.load(Ordering::Relaxed)) {
            (0, 0) => None,
            (done, 0) => Some(format!(", after {}", count(done))),
            (done, of) => Some(format!(", after {done} of {}", count(of))),
        }
    }
}

/// Records the latest event of the current run.
pub(crate) fn observe(event: &Event) {
    EVENTS.store(event.seq, Ordering::Relaxed);
    AT.store(event.at, Ordering::Relaxed);
}

/// Describes the command's progress as a suffix for a message, such as `, after 3 of 10 files`.
pub(crate) fn describe() -> String {
    if let Some(words) = [&VERIFIED, &CHECKED].into_iter().find_map(|part| part.describe()) {
        return words;
    }

    match EVENTS.load(Ordering::Relaxed) {
        0 => String::new(),
        events => {
            let at = squall_trace::text::format_time(AT.load(Ordering::Relaxed));
            format!(
                ", after {}, at simulated time {at}",
                format::format_count(events, "event", "events")
            )
        }
    }
}

/// Whether the status line is on screen. Hold this lock while writing to the terminal.
static IS_DRAWN: Mutex<bool> = Mutex::new(false);

/// Set once the command starts printing its result, which disables the status line.
static IS_FINISHED: AtomicBool = AtomicBool::new(false);

/// Set if the user has asked for nothing but the result.
static IS_SILENCED: AtomicBool = AtomicBool::new(false);

/// Hides the status line, and asks for no other progress to be printed.
pub(crate) fn silence() {
    IS_SILENCED.store(true, Ordering::Relaxed);
    end();
}

/// Returns whether [`silence`] has been called.
pub(crate) fn is_silenced() -> bool {
    IS_SILENCED.load(Ordering::Relaxed)
}

/// The text that replaces the default description of the progress.
static TEXT: Mutex<Option<String>> = Mutex::new(None);

/// Shows `text` in the status line, even if the command has already printed a result.
pub(crate) fn show(text: String) {
    *TEXT.lock().unwrap_or_else(PoisonError::into_inner) = Some(text);
    IS_FINISHED.store(false, Ordering::Relaxed);
}

/// Shows `text` in the status line. Without a terminal, prints it as a line every few seconds instead.
pub(crate) fn report(text: String) {
    const LINE_INTERVAL: Duration = Duration::from_secs(5);
    static PRINTED_AT: Mutex<Option<Instant>> = Mutex::new(None);

    if is_silenced() {
        return;
    }
    if io::stderr().is_terminal() {
        return show(text);
    }

    let mut printed_at = PRINTED_AT.lock().unwrap_or_else(PoisonError::into_inner);
    if printed_at.get_or_insert_with(Instant::now).elapsed() >= LINE_INTERVAL {
        *printed_at = Some(Instant::now());
        let _ = writeln!(io::stderr(), "{:TEXT_COLUMN$}{text}", "");
    }
}

/// Starts the thread that draws the status line, if stderr is a terminal.
pub(crate) fn start() {
    if !io::stderr().is_terminal() {
        return;
    }

    let started = Instant::now();
    thread::spawn(move || {
        thread::sleep(SHOWN_AFTER);
        loop {
            let mut is_drawn = IS_DRAWN.lock().unwrap_or_else(PoisonError::into_inner);
            if !IS_FINISHED.load(Ordering::Relaxed) {
                let text = TEXT.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let seconds = started.elapsed().as_secs();
                let line = text.unwrap_or_else(|| format!("{seconds}s{}", describe()));
                let line = format::truncate(&line, STATUS_WIDTH - 2);
                let _ = write!(io::stderr(), "\r{:TEXT_COLUMN$}{line:<STATUS_WIDTH$}", "");
                *is_drawn = true;
            }
            drop(is_drawn);

            thread::sleep(REDRAW_INTERVAL);
        }
    });
}

/// Erases the status line and keeps it hidden until the returned guard is dropped.
pub(crate) fn suspend() -> MutexGuard<'static, bool> {
    let mut is_drawn = IS_DRAWN.lock().unwrap_or_else(PoisonError::into_inner);
    if std::mem::take(&mut *is_drawn) {
        let _ = write!(io::stderr(), "\r{:1$}\r", "", TEXT_COLUMN + STATUS_WIDTH);
    }
    is_drawn
}

/// Erases the status line, and hides it until the next call to [`show`].
pub(crate) fn end() {
    IS_FINISHED.store(true, Ordering::Relaxed);
    drop(suspend());
}
