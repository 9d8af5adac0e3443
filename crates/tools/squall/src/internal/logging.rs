//! Collects log records from a system under test, and formats backtraces of its panics.
//!
//! The `log` and `tracing` crates each allow one global logger. Squall installs its own when logs
//! are first requested, so logging costs nothing until then. If the program has already installed a
//! logger, that logger keeps receiving the records.

use std::backtrace::Backtrace;
use std::fmt::{self, Write as _};
use std::sync::{Once, mpsc};

use squall_system::diagnostics::{
    self, DiagnosticsContext, Level, LogFilter, LogRecord, ParseFilterError,
};
use squall_trace::text::STACKS_TARGET;
use tracing_core::field::Field;
use tracing_core::{Dispatch, Interest, Metadata, Subscriber, span};

/// Returns the filter in `RUST_LOG`, if the variable is set.
pub fn filter_from_env() -> Result<Option<LogFilter>, String> {
    let filter = std::env::var("RUST_LOG").ok().map(|text| text.parse()).transpose();
    filter.map_err(|error: ParseFilterError| format!("invalid RUST_LOG: {error}"))
}

/// Returns a copy of the current session that also sends log records matching `filter` to `sink`.
pub fn session(
    filter: Option<&LogFilter>,
    sink: impl Fn(&LogRecord) + Send + Sync + 'static,
) -> DiagnosticsContext {
    static INSTALL: Once = Once::new();

    let Some(filter) = filter.filter(|filter| filter.max_level().is_some()) else {
        return DiagnosticsContext::current();
    };

    INSTALL.call_once(|| {
        if log::set_logger(&Bridge).is_ok() {
            log::set_max_level(log::LevelFilter::Trace);
        }
        let _ = tracing_core::dispatcher::set_global_default(Dispatch::new(Bridge));
    });
    DiagnosticsContext::current().with_log_sink(filter.clone(), sink)
}

/// Like [`session`], but sends the matching log records to a channel. The stacks of a stalled server
/// always match.
pub fn collecting(filter: Option<&LogFilter>) -> (DiagnosticsContext, mpsc::Receiver<LogRecord>) {
    let (sender, records) = mpsc::channel();
    let send = move |record: &LogRecord| drop(sender.send(record.clone()));

    let mut context = session(filter, send.clone());
    if !filter.is_some_and(|filter| filter.accepts(Level::Info, STACKS_TARGET)) {
        context = context.with_log_sink(STACKS_TARGET.parse().expect("the filter is valid"), send);
    }
    (context, records)
}

/// Forwards `log` records and `tracing` events to the current session. Spans are not recorded.
struct Bridge;

fn log_level(level: log::Level) -> Level {
    match level {
        log::Level::Error => Level::Error,
        log::Level::Warn => Level::Warn,
        log::Level::Info => Level::Info,
        log::Level::Debug => Level::Debug,
        log::Level::Trace => Level::Trace,
    }
}

impl log::Log for Bridge {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        diagnostics::enabled(log_level(metadata.level()), metadata.target())
    }

    fn log(&self, record: &log::Record<'_>) {
        diagnostics::log(log_level(record.level()), record.target(), *record.args());
    }

    fn flush(&self) {}
}

fn tracing_level(metadata: &Metadata<'_>) -> Level {
    match *metadata.level() {
        tracing_core::Level::ERROR => Level::Error,
        tracing_core::Level::WARN => Level::Warn,
        tracing_core::Level::INFO => Level::Info,
        tracing_core::Level::DEBUG => Level::Debug,
        _ => Level::Trace,
    }
}

impl Subscriber for Bridge {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // The filter differs between sessions, so the decision for an event can't be cached.
        if metadata.is_span() { Interest::never() } else { Interest::sometimes() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        !metadata.is_span() && diagnostics::enabled(tracing_level(metadata), metadata.target())
    }

    fn event(&self, event: &tracing_core::Event<'_>) {
        let mut message = String::new();
        let mut fields = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(message, "{value:?}"),
                name => write!(fields, " {name}={value:?}"),
            };
        });

        let metadata = event.metadata();
        let text = message + &fields;
        let text = text.trim_start();
        diagnostics::log(tracing_level(metadata), metadata.target(), format_args!("{text}"));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// Formats the backtrace of a node's panic. Unless `RUST_BACKTRACE` is `full`, this omits the frames
/// of the panic machinery and of the simulator.
pub fn format_backtrace(backtrace: &Backtrace) -> String {
    let text = backtrace.to_string();
    let is_full = std::env::var_os("RUST_BACKTRACE").is_some_and(|style| style == "full");
    let frames = if is_full { text.as_str() } else { system_frames(&text) };
    format!("backtrace of the first panic in a node:\n{}", frames.trim_end())
}

/// Returns the part of a formatted backtrace between the panic machinery and the simulator, or all
/// of it if that part can't be identified.
fn system_frames(backtrace: &str) -> &str {
    // Each frame has a line like `  12: path::to::function`, and then one with its location.
    let mut offset = 0;
    let frames = backtrace.split_inclusive('\n').filter_map(|line| {
        let start = offset;
        offset += line.len();
        let (number, function) = line.trim().split_once(": ")?;
        number.parse::<u32>().ok().map(|_| (start, function.trim_start_matches('<')))
    });

    let mut frames = frames
        .skip_while(|(_, function)| !function.contains("rust_end_short_backtrace"))
        .skip_while(|(_, function)| {
            ["std::", "core::panicking::", "__rustc::", "rust_begin_unwind"]
                .iter()
                .any(|prefix| function.starts_with(prefix))
        });

    let Some((start, _)) = frames.next() else { return backtrace };
    let end = frames.find(|(_, function)| {
        function.starts_with("squall_simulator::")
            || function.starts_with("squall_system::panics::")
    });
    &backtrace[start..end.map_or(backtrace.len(), |(end, _)| end)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backtrace_is_trimmed_to_the_system() {
        let system = "   4: core::option::unwrap_failed\n   5: <my::Node as System>::handle\n             at ./src/lib.rs:7:9\n";
        let all = format!(
            "   0: squall_system::panics::install_hook::{{closure#0}}\n   1: \
             std::sys::backtrace::__rust_end_short_backtrace\n   2: __rustc::rust_begin_unwind\n   \
             3: core::panicking::panic\n{system}   6: <squall_simulator::SimNode>::wake\n   7: main\n"
        );
        assert_eq!(system_frames(&all), system);
        assert_eq!(system_frames("   0: <unknown>\n"), "   0: <unknown>\n");
    }
}
