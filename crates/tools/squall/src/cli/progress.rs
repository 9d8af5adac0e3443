//! How far is this command? An interrupt says it at the end; a command that takes longer than two seconds says it
//! in a line that changes, until there is a result. Only a terminal has that line.
//!
//! Sweeps, the gauntlet, `shrink` and `certify` know more, and draw lines of their own.

use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use squall_trace::Event;

use crate::cli::words;

/// A command that takes longer shows how far it is.
const SHOWN_AFTER: Duration = Duration::from_secs(2);

/// How often the line is drawn again.
const DRAW_EVERY: Duration = Duration::from_millis(100);

/// The newest event of the run that is under way: how many there were, and its time.
static EVENTS: AtomicU64 = AtomicU64::new(0);
static AT: AtomicU64 = AtomicU64::new(0);

/// A part of what there is to do: how much is done, and of how much.
pub(crate) struct ProgressCounter {
    done: AtomicU64,
    /// Zero if nobody knows.
    of: AtomicU64,
    one: &'static str,
    several: &'static str,
}

/// The events of the key that a check is at.
pub(crate) static CHECKED: ProgressCounter =
    ProgressCounter::nothing("event of a key", "events of a key");

/// The files of a corpus.
pub(crate) static VERIFIED: ProgressCounter = ProgressCounter::nothing("file", "files");

/// The moments from which runs branch off.
pub(crate) static EXPLORED: ProgressCounter = ProgressCounter::nothing("moment", "moments");

impl ProgressCounter {
    const fn nothing(one: &'static str, several: &'static str) -> ProgressCounter {
        ProgressCounter { done: AtomicU64::new(0), of: AtomicU64::new(0), one, several }
    }

    /// Notes how much is done.
    pub(crate) fn note(&self, done: u64, of: u64) {
        self.done.store(done, Ordering::Relaxed);
        self.of.store(of, Ordering::Relaxed);
    }

    /// In words, if there is anything to do.
    fn words(&self) -> Option<String> {
        let count = |number| words::count(number, self.one, self.several);
        match (self.done.load(Ordering::Relaxed), self.of.load(Ordering::Relaxed)) {
            (0, 0) => None,
            (done, 0) => Some(format!(", after {}", count(done))),
            (done, of) => Some(format!(", after {done} of {}", count(of))),
        }
    }
}

/// Notes how far a run is.
pub(crate) fn observe(event: &Event) {
    EVENTS.store(event.seq, Ordering::Relaxed);
    AT.store(event.at, Ordering::Relaxed);
}

/// How far the command is, in words.
pub(crate) fn how_far() -> String {
    if let Some(words) = [&VERIFIED, &EXPLORED, &CHECKED].into_iter().find_map(|part| part.words())
    {
        return words;
    }
    match EVENTS.load(Ordering::Relaxed) {
        0 => String::new(),
        events => {
            let at = squall_trace::text::time(AT.load(Ordering::Relaxed));
            format!(", after {}, at sim {at}", words::count(events, "event", "events"))
        }
    }
}

/// Whether the line is on the screen. Who writes to the terminal holds this.
static IS_DRAWN: Mutex<bool> = Mutex::new(false);

/// Whether there is a result, and so no line any more.
static IS_OVER: AtomicBool = AtomicBool::new(false);

/// Draws the line from now on, if there is a terminal.
pub(crate) fn watch() {
    if !io::stderr().is_terminal() {
        return;
    }
    let started = Instant::now();
    thread::spawn(move || {
        thread::sleep(SHOWN_AFTER);
        loop {
            let mut is_drawn = IS_DRAWN.lock().unwrap_or_else(PoisonError::into_inner);
            if IS_OVER.load(Ordering::Relaxed) {
                return;
            }
            let line = format!("{}s{}", started.elapsed().as_secs(), how_far());
            let _ = write!(io::stderr(), "\r          {:<68}", words::cut(&line, 66));
            *is_drawn = true;
            drop(is_drawn);
            thread::sleep(DRAW_EVERY);
        }
    });
}

/// Takes the line away as long as the guard is held.
pub(crate) fn hidden() -> MutexGuard<'static, bool> {
    let mut is_drawn = IS_DRAWN.lock().unwrap_or_else(PoisonError::into_inner);
    if std::mem::take(&mut *is_drawn) {
        let _ = write!(io::stderr(), "\r{:78}\r", "");
    }
    is_drawn
}

/// Takes the line away for good: there is a result.
pub(crate) fn end() {
    IS_OVER.store(true, Ordering::Relaxed);
    drop(hidden());
}
