//! Debugging output that never affects a run: log records and message contents.
//!
//! A tool that wants this output wraps the run in a [`DiagnosticsContext`]. The simulator tells it
//! which node is executing, and the system's logging framework passes its records to [`log`], which
//! tags them with that node and the virtual time. Outside a context, [`enabled`] returns `false`
//! and nothing is formatted.
//!
//! Systems rarely call this module. The `squall` crate forwards the records of the `log` and
//! `tracing` crates to it, and `squall_kit::logger` returns a `slog` logger that does the same.
//!
//! # Examples
//!
//! ```
//! use std::sync::mpsc;
//!
//! use squall_system::diagnostics::{self, Level, DiagnosticsContext, Turn};
//!
//! let (sender, records) = mpsc::channel();
//! let context = DiagnosticsContext::default().with_log_sink("info,raft=debug".parse()?, move |record| {
//!     sender.send(record.clone()).unwrap();
//! });
//! context.scope(|| {
//!     context.begin_turn(Turn { node: 2, at: 1_000, events: 7 });
//!     diagnostics::log(Level::Debug, "raft::log", format_args!("appended {} entries", 3));
//!     diagnostics::log(Level::Debug, "storage", format_args!("filtered out"));
//!     context.end_turn();
//! });
//! let records: Vec<_> = records.try_iter().collect();
//! assert_eq!(records.len(), 1);
//! assert_eq!((records[0].turn.node, &*records[0].message), (2, "appended 3 entries"));
//! # Ok::<(), diagnostics::ParseFilterError>(())
//! ```

use std::cell::{Cell, RefCell};
use std::fmt::{self, Write as _};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::id::{Nanos, NodeId};

/// The maximum length of a log message, in bytes. Longer messages are truncated.
const MAX_LOG_MESSAGE_BYTES: usize = 16 * 1024;

thread_local! {
    static CURRENT: RefCell<Option<DiagnosticsContext>> = const { RefCell::new(None) };
    /// Whether `CURRENT` has a log sink. This flag is checked for every log record, and is cheaper
    /// to read than `CURRENT`.
    static HAS_SINKS: Cell<bool> = const { Cell::new(false) };
}

crate::named! {
    /// The severity of a log record. Levels are ordered from least to most verbose.
    pub enum Level {
        /// A serious failure.
        Error = "error",
        /// A potential problem.
        Warn = "warn",
        /// A notable event.
        Info = "info",
        /// Detailed information for debugging.
        Debug = "debug",
        /// Very detailed, low-level information.
        Trace = "trace",
    }
}

/// Identifies one call from the simulator into a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The node being called.
    pub node: NodeId,
    /// The virtual time, in nanoseconds.
    pub at: Nanos,
    /// The number of events that were recorded before the call.
    pub events: u64,
}

/// A log message from a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    /// The call into the node during which the message was logged.
    pub turn: Turn,
    /// The severity.
    pub level: Level,
    /// The source of the record, usually a module path.
    pub target: String,
    /// The message, followed by any structured fields as `key=value`.
    pub message: String,
}

/// Selects log records by level and target, in the syntax of `RUST_LOG`.
///
/// A filter is a comma-separated list of directives: `LEVEL`, `TARGET=LEVEL`, or `TARGET` for all
/// of a target's records. A directive applies to every target that starts with `TARGET`, and the
/// longest match wins. The level `off` rejects all records, as does the default filter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogFilter {
    /// Each target prefix with the most verbose level that is enabled for it, sorted by prefix
    /// length.
    directives: Vec<(String, Option<Level>)>,
}

impl LogFilter {
    /// Returns whether the filter accepts records with this level and target.
    #[must_use]
    pub fn accepts(&self, level: Level, target: &str) -> bool {
        let found = self.directives.iter().rfind(|(prefix, _)| target.starts_with(prefix.as_str()));
        found.is_some_and(|(_, max)| Some(level) <= *max)
    }

    /// Returns the most verbose level that the filter accepts for any target, or `None` if it
    /// rejects everything.
    #[must_use]
    pub fn max_level(&self) -> Option<Level> {
        self.directives.iter().filter_map(|(_, level)| *level).max()
    }
}

impl FromStr for LogFilter {
    type Err = ParseFilterError;

    fn from_str(text: &str) -> Result<Self, ParseFilterError> {
        let level = |name: &str| match name.trim().to_ascii_lowercase().as_str() {
            "off" => Ok(None),
            known => Level::named(known).map(Some).ok_or_else(|| ParseFilterError(name.to_owned())),
        };

        let mut directives = Vec::new();
        for directive in text.split(',').map(str::trim).filter(|directive| !directive.is_empty()) {
            let (target, max) = match (directive.rsplit_once('='), level(directive)) {
                (Some((target, name)), _) => (target.trim(), level(name)?),
                (None, Ok(max)) => ("", max),
                (None, Err(_)) => (directive, Some(Level::Trace)),
            };
            directives.push((target.to_owned(), max));
        }

        // `accepts` searches from the end, so that the longest prefix wins.
        directives.sort_by_key(|(target, _)| target.len());
        Ok(LogFilter { directives })
    }
}

/// The error returned when parsing a [`LogFilter`] that contains an unknown level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown log level `{0}`; expected off, error, warn, info, debug or trace")]
pub struct ParseFilterError(String);

type Callback<T> = Arc<dyn Fn(&T) + Send + Sync>;

/// Specifies the debugging output, such as logs, to collect from runs that execute inside
/// [`scope`](Self::scope).
///
/// The default context collects nothing. To extend the enclosing context or use it on another
/// thread, start from [`DiagnosticsContext::current`].
#[derive(Clone, Default)]
#[must_use = "a `DiagnosticsContext` does nothing until you call its `scope` method"]
pub struct DiagnosticsContext {
    message_contents: bool,
    sinks: Vec<(LogFilter, Callback<LogRecord>)>,
    turn_hook: Option<Callback<Turn>>,
    /// The node, time and event count of the current turn, shared by all clones of this context.
    /// The node is 0 between turns. This is `None` if there are no log sinks.
    turn: Option<Arc<[AtomicU64; 3]>>,
}

impl DiagnosticsContext {
    /// Returns the context of the calling thread, or the default context if there is none.
    pub fn current() -> DiagnosticsContext {
        CURRENT.with_borrow(Clone::clone).unwrap_or_default()
    }

    /// Makes the simulator add the [contents](crate::System::describe) of each message to its send
    /// event.
    pub fn with_message_contents(self) -> DiagnosticsContext {
        DiagnosticsContext { message_contents: true, ..self }
    }

    /// Passes every log record that `filter` accepts to `sink`, in addition to any earlier sinks.
    pub fn with_log_sink(
        mut self,
        filter: LogFilter,
        sink: impl Fn(&LogRecord) + Send + Sync + 'static,
    ) -> DiagnosticsContext {
        self.turn.get_or_insert_default();
        self.sinks.push((filter, Arc::new(sink)));
        self
    }

    /// Calls `hook` just before each call into a node.
    pub fn with_turn_hook(
        self,
        hook: impl Fn(&Turn) + Send + Sync + 'static,
    ) -> DiagnosticsContext {
        DiagnosticsContext { turn_hook: Some(Arc::new(hook)), ..self }
    }

    /// Calls `run` with this context as the thread's current context.
    pub fn scope<T>(&self, run: impl FnOnce() -> T) -> T {
        struct Restore(Option<DiagnosticsContext>);

        impl Drop for Restore {
            fn drop(&mut self) {
                set_current(self.0.take());
            }
        }

        let _restore = Restore(set_current(Some(self.clone())));
        run()
    }

    /// Returns whether send events should include the message contents.
    #[inline]
    #[must_use]
    pub fn wants_message_contents(&self) -> bool {
        self.message_contents
    }

    /// Returns whether the host has to call [`begin_turn`](Self::begin_turn) and
    /// [`end_turn`](Self::end_turn).
    #[inline]
    #[must_use]
    pub fn tracks_turns(&self) -> bool {
        self.turn.is_some() || self.turn_hook.is_some()
    }

    /// Attributes subsequent log records to `turn`. The host calls this before each call into a
    /// node.
    pub fn begin_turn(&self, turn: Turn) {
        if let Some(fields) = &self.turn {
            for (field, value) in fields.iter().zip([turn.node, turn.at, turn.events]) {
                field.store(value, Relaxed);
            }
        }
        if let Some(hook) = &self.turn_hook {
            hook(&turn);
        }
    }

    /// Ends the current turn. Log records are discarded until the next one begins, because they
    /// come from code that a real node would not run, such as destructors after a crash.
    pub fn end_turn(&self) {
        if let Some(fields) = &self.turn {
            fields[0].store(0, Relaxed);
        }
    }

    /// Returns the current turn if a log sink accepts records with this level and target. Returns
    /// `None` if no sink does, or between turns.
    fn accepting_turn(&self, level: Level, target: &str) -> Option<Turn> {
        let [node, at, events] = self.turn.as_deref()?.each_ref().map(|field| field.load(Relaxed));
        let is_accepted = self.sinks.iter().any(|(filter, _)| filter.accepts(level, target));
        (node != 0 && is_accepted).then_some(Turn { node, at, events })
    }
}

impl fmt::Debug for DiagnosticsContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiagnosticsContext")
            .field("message_contents", &self.message_contents)
            .finish_non_exhaustive()
    }
}

/// Sets the thread's current context, and returns the previous one.
fn set_current(context: Option<DiagnosticsContext>) -> Option<DiagnosticsContext> {
    HAS_SINKS.set(context.as_ref().is_some_and(|context| !context.sinks.is_empty()));
    CURRENT.replace(context)
}

fn current_turn(level: Level, target: &str) -> Option<Turn> {
    // A destructor may log while the thread's local storage is being destroyed.
    CURRENT.try_with(|context| context.borrow().as_ref()?.accepting_turn(level, target)).ok()?
}

/// Returns whether [`log`] would keep a record with this level and target.
#[inline]
#[must_use]
pub fn enabled(level: Level, target: &str) -> bool {
    HAS_SINKS.get() && current_turn(level, target).is_some()
}

/// Logs a message for the node that is currently executing. Messages longer than 16 KiB are
/// truncated.
pub fn log(level: Level, target: &str, message: fmt::Arguments<'_>) {
    let Some(turn) = current_turn(level, target) else { return };
    let message = format_truncated(message, MAX_LOG_MESSAGE_BYTES);
    let record = LogRecord { turn, level, target: target.to_owned(), message };

    for (filter, sink) in &DiagnosticsContext::current().sinks {
        if filter.accepts(level, target) {
            sink(&record);
        }
    }
}

/// Formats `value`, but stops after `max_bytes` bytes and appends `...`. The rest of a large value
/// is never formatted.
#[must_use]
pub fn format_truncated(value: impl fmt::Display, max_bytes: usize) -> String {
    struct Bounded {
        text: String,
        max_bytes: usize,
        is_full: bool,
    }

    impl fmt::Write for Bounded {
        fn write_str(&mut self, more: &str) -> fmt::Result {
            let room = if self.is_full { 0 } else { self.max_bytes - self.text.len() };
            let kept = &more[..more.floor_char_boundary(room)];
            self.text.push_str(kept);
            self.is_full |= kept.len() < more.len();
            if self.is_full { Err(fmt::Error) } else { Ok(()) }
        }
    }

    let mut out = Bounded { text: String::new(), max_bytes, is_full: false };
    if write!(out, "{value}").is_err() {
        out.text.push_str("...");
    }
    out.text
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn longest_matching_directive_wins() {
        let filter: LogFilter = "raft::log=off, WARN,raft=debug,store".parse().unwrap();
        assert!(filter.accepts(Level::Warn, "net") && !filter.accepts(Level::Info, "net"));
        assert!(filter.accepts(Level::Debug, "raft::raw") && !filter.accepts(Level::Trace, "raft"));
        assert!(!filter.accepts(Level::Error, "raft::log"));
        assert!(filter.accepts(Level::Trace, "store"));
        assert_eq!("off".parse::<LogFilter>().unwrap().max_level(), None);
        assert!("raft=loud".parse::<LogFilter>().unwrap_err().to_string().contains("`loud`"));
    }

    #[test]
    fn records_are_kept_only_during_a_turn_inside_the_scope() {
        let (sender, messages) = mpsc::channel();
        let context =
            DiagnosticsContext::default().with_log_sink("info".parse().unwrap(), move |record| {
                sender.send(record.message.clone()).unwrap();
            });
        let log = |message: &str| log(Level::Info, "test", format_args!("{message}"));
        context.begin_turn(Turn { node: 1, at: 0, events: 0 });
        log("before the scope");
        context.scope(|| {
            log("kept");
            DiagnosticsContext::default().scope(|| log("in another context"));
            DiagnosticsContext::current().with_message_contents().scope(|| log("inherited"));
            context.end_turn();
            log("between turns");
        });
        assert_eq!(messages.try_iter().collect::<Vec<_>>(), ["kept", "inherited"]);
    }

    #[test]
    fn truncation_keeps_whole_characters() {
        assert_eq!(format_truncated("größe", 3), "gr...");
        assert_eq!(format_truncated("größe", 7), "größe");
    }
}
