//! A `slog` logger whose records go to the simulator.

use std::fmt::{self, Write as _};

use slog::{Drain, KV, Key, Logger, Never, OwnedKVList, Record, Serializer};
use squall_system::diagnostics::{self, Level};

/// Returns a logger for libraries that use `slog`, such as raft-rs.
///
/// Its records are tagged with the node and the virtual time, and are shown by `squall run --log`.
/// They are discarded without being formatted unless logs were requested. The `log` and `tracing`
/// crates need no setup.
pub fn logger() -> Logger {
    Logger::root(Simulator, slog::o!())
}

struct Simulator;

impl Drain for Simulator {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, context: &OwnedKVList) -> Result<(), Never> {
        let level = match record.level() {
            slog::Level::Critical | slog::Level::Error => Level::Error,
            slog::Level::Warning => Level::Warn,
            slog::Level::Info => Level::Info,
            slog::Level::Debug => Level::Debug,
            slog::Level::Trace => Level::Trace,
        };
        if diagnostics::enabled(level, record.module()) {
            forward(level, record, context);
        }
        Ok(())
    }
}

#[cold]
fn forward(level: Level, record: &Record<'_>, context: &OwnedKVList) {
    let mut fields = Fields(Vec::new());
    // A value that cannot be formatted is left out.
    let _ = context.serialize(record, &mut fields);
    let _ = record.kv().serialize(record, &mut fields);
    diagnostics::log(level, record.module(), format_args!("{}{fields}", record.msg()));
}

/// The key-value pairs of a record, in the order in which `slog` visits them: last to first.
struct Fields(Vec<String>);

impl Serializer for Fields {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        let mut field = String::new();
        write!(field, " {key}={value}")?;
        self.0.push(field);
        Ok(())
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().rev().try_for_each(|field| f.write_str(field))
    }
}
