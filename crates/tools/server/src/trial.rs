//! The trial run, which distinguishes a mistake in the setup from a bug in the server.
//!
//! A server that cannot start, or whose responses match no pattern, would otherwise fail every seed
//! with a liveness violation.

use std::collections::BTreeSet;
use std::sync::mpsc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use squall_history::Outcome;
use squall_scenario::{format_duration, parse_scenario};
use squall_simulator::{build_plan, run_system};
use squall_system::diagnostics::{DiagnosticsContext, Level, LogRecord, format_truncated};
use squall_system::options::SECOND;
use squall_system::{Nanos, Op, Output, Value};
use squall_trace::{Event, EventKind};

use crate::description::Interface;
use crate::operations::escape;
use crate::{CLIENT_LOG_TARGET, Error, LOG_TARGET, Server, ServerNode};

/// The number of lines of the server's log that an error shows.
const SHOWN_LINES: usize = 15;

/// The result of a successful trial run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Trial {
    /// The smallest multiple of the server's election timeout in which it can complete a write, and
    /// in five of which it can start.
    pub timescale: Nanos,
    /// Squall's remarks in the server's log, for example on system calls that it doesn't simulate.
    pub notes: BTreeSet<String>,
}

/// The results of the trial's operations.
#[derive(Default)]
struct Observations {
    pending: Option<Op>,
    written: Option<Value>,
    has_read_back: bool,
    /// The time of the first successful operation.
    ready_at: Option<Nanos>,
    attempted_at: Nanos,
    /// The time that the successful attempt of the first write took.
    latency: Nanos,
    /// The first exit before the write, after which the trial restarts all nodes.
    halt: Option<String>,
}

impl Observations {
    fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Invoke { op, .. } => self.pending = Some((**op).clone()),
            EventKind::Attempt { .. } => self.attempted_at = event.at,
            EventKind::Return { outcome, .. } => match (self.pending.take(), &**outcome) {
                (Some(Op::Put { value, .. }), Outcome::Ok { .. }) if self.written.is_none() => {
                    (self.written, self.latency) = (Some(value), event.at - self.attempted_at);
                }
                (_, Outcome::Ok { output: Output::Value(value), .. }) => {
                    self.ready_at.get_or_insert(event.at);
                    self.has_read_back |= value.is_some() && *value == self.written;
                }
                _ => {}
            },
            EventKind::Halt { node, detail, .. } if self.written.is_none() => {
                self.halt.get_or_insert_with(|| format!("on n{node}, {detail}"));
            }
            _ => {}
        }
    }
}

impl Server {
    /// Checks that three nodes, and the smallest cluster, can write and read a key without faults.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Trial`] if the server cannot be traced, exits, doesn't respond, or doesn't
    /// behave as its description says.
    pub fn try_out(&self) -> Result<Trial, Error> {
        let error = |problem| Error::Trial { name: self.name().to_owned(), problem };
        let trial = self.try_with(3).map_err(error)?;
        let nodes = self.description().min_nodes;
        if nodes < 3 {
            self.try_with(nodes).map_err(|problem| {
                error(format!(
                    "three nodes work, but not a cluster of {nodes}; if that is expected, set \
                     `min-nodes = 3`\n{problem}"
                ))
            })?;
        }
        Ok(trial)
    }

    fn try_with(&self, nodes: u64) -> Result<Trial, String> {
        let timeout = self.description().election_timeout;
        let [attempt, patience] =
            [4 * timeout, (20 * timeout).max(15 * SECOND)].map(format_duration);
        // The end of every run reads all keys, writes one, restarts all nodes and reads it back.
        let text = format!(
            "about = 'A trial run.'\n\
             cluster = {{ nodes = {nodes}, clients = 1 }}\n\
             workload = {{ keys = 1, pace = {{ closed = {{ think = '1m' }} }}, \
             mix = {{ get = 1, put = 1 }}, \
             attempt-timeout = '{attempt}', op-timeout = '{attempt}' }}\n\
             disk = {{ survive = 1 }}\n\
             limits = {{ duration = '1ms', probe = 0, settle = '{patience}' }}"
        );
        let scenario = parse_scenario("trial.toml", &text, &[]).expect("the scenario is valid");
        let ((sender, records), mut seen) = (mpsc::channel(), Observations::default());
        let filter =
            format!("{LOG_TARGET},{CLIENT_LOG_TARGET}").parse().expect("the filter is valid");
        let context = DiagnosticsContext::default()
            .with_log_sink(filter, move |record| drop(sender.send(record.clone())));
        context.scope(|| {
            let (plan, config) = (build_plan(&scenario, 1), self.config(&scenario));
            run_system::<ServerNode>(&plan, &config, &mut |event| seen.observe(event))
        });
        let timescale = seen.latency.max(seen.ready_at.unwrap_or(0) / 5).max(1);
        let records: Vec<LogRecord> = records.try_iter().collect();
        if let Some(problem) = self.find_problem(seen, &records) {
            return Err(problem);
        }
        // The server's own lines have the level `Info`.
        let is_note =
            |record: &LogRecord| record.target == LOG_TARGET && record.level == Level::Warn;
        let notes = records.into_iter().filter(is_note).map(|record| record.message).collect();
        Ok(Trial { timescale: timescale.next_multiple_of(timeout), notes })
    }

    fn find_problem(&self, seen: Observations, records: &[LogRecord]) -> Option<String> {
        let of =
            |target: &'static str| records.iter().filter(move |record| record.target == target);
        let is_http = matches!(self.description().interface, Interface::Http(_));
        let Some(written) = seen.written.filter(|_| seen.halt.is_none()) else {
            let mut problem = seen.halt.unwrap_or_else(|| {
                let last = [Level::Warn, Level::Info]
                    .into_iter()
                    .find_map(|level| of(CLIENT_LOG_TARGET).rfind(|record| record.level == level));
                let reason = last.map_or(String::new(), |record| {
                    format!(" ({})", format_truncated(&record.message, 500))
                });
                let table = if seen.ready_at.is_some() { "put" } else { "get" };
                let keys = if is_http {
                    format!(", `port` and [{table}]")
                } else {
                    " and [client]".to_owned()
                };
                format!("no {table} succeeded{reason}; check `command`{keys}")
            });
            let lines: Vec<_> = of(LOG_TARGET).filter(|record| record.turn.node == 1).collect();
            if !lines.is_empty() {
                problem.push_str("\nthe log of n1 ends with:");
            }
            for record in &lines[lines.len().saturating_sub(SHOWN_LINES)..] {
                problem.push_str(&format!("\n  {}", format_truncated(&record.message, 400)));
            }
            return Some(problem);
        };
        // If the value is in no response at all, the server has lost it, which is for a real run to
        // report.
        let forms = [escape(&written), BASE64.encode(escape(&written))];
        let response = of(CLIENT_LOG_TARGET)
            .find(|record| forms.iter().any(|form| record.message.contains(form)));
        if let Some(response) = response.filter(|_| is_http && !seen.has_read_back) {
            let response = format_truncated(&response.message, 500);
            return Some(format!(
                "`ok` in [get] does not capture exactly the value `{}` from: {response}",
                forms[0]
            ));
        }
        let (_, leader) = self.description().roles.first()?;
        let problem = "no node logged a line that matches `leader` in [log]; correct the pattern, \
                       or remove the table";
        let has_leader = of(LOG_TARGET).any(|record| leader.find(&record.message).is_some());
        (!has_leader).then(|| problem.to_owned())
    }
}
