//! The `--break-at` flag for a server. A debugger can't attach to a process that Squall already
//! traces, so the flag writes core files, or runs the command in `--exec`.

use std::path::Path;

use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::Recording;
use squall_server::{
    CoreRequest, EXEC_PROGRAM, EXEC_RESPONSE_PAUSE, EXEC_RESPONSE_TIME, Exec, ExecOutput, Server,
};
use squall_simulator::RunReport;
use squall_simulator::operator::{Moment, OPERATOR};
use squall_system::diagnostics::DiagnosticsContext;
use squall_system::{Nanos, NodeId};
use squall_trace::text::{escape_controls, format_time, shell_quote};
use squall_trace::{Event, EventKind, RunHash};

use crate::execution::{case, logs};
use crate::exit;
use crate::printing::format::quote_path;
use crate::printing::output::{self, CommandError, detail};
use crate::storage::saved_runs;

/// The directory for core files.
const CORES_DIRECTORY: &str = ".squall/cores";

/// The trace of the latest run with a command.
const EXEC_TRACE: &str = ".squall/exec.jsonl";

/// A moment and a machine in a run whose events are known.
pub(super) struct Stop<'a> {
    run: &'a PlannedRun,
    server: &'a Server,
    events: &'a [Event],
    moment: Moment,
    /// The position of the first event that is not before the moment.
    position: usize,
    machine: NodeId,
}

impl<'a> Stop<'a> {
    /// Finds a moment among the `events` of `run`. The default `machine` is that of a chosen event,
    /// or else the operator's.
    pub(super) fn find(
        run: &'a PlannedRun,
        server: &'a Server,
        events: &'a [Event],
        moment: Moment,
        machine: Option<NodeId>,
    ) -> Result<Self, CommandError> {
        let Some(position) =
            events.iter().position(|event| moment.is_reached(event.seq + 1, event.at))
        else {
            let last = events.len().saturating_sub(1);
            let time = format_time(events.last().map_or(0, |event| event.at));
            return Err(CommandError::bad_input(format!(
                "--break-at is after the end of the run; its last event is {last}, at {time}"
            )));
        };

        let machine = machine.unwrap_or(match moment {
            Moment::Event(_) => events[position].kind.subject().node.unwrap_or(OPERATOR),
            Moment::Time(_) => OPERATOR,
        });
        let nodes = run.header().nodes;
        if machine > nodes {
            return Err(CommandError::bad_input(format!(
                "there is no node n{machine}; the last one in this run is n{nodes}"
            )));
        }
        Ok(Stop { run, server, events, moment, position, machine })
    }

    /// Writes a core file for each process of the node, and prints the commands that open it.
    pub(super) fn write_cores(&self) -> Result<(), CommandError> {
        let seq = self.events[self.position].seq;
        if self.machine == OPERATOR {
            return Err(CommandError::bad_input("a core file needs a node; choose one with --on"));
        }

        let hash = RunHash::of(&self.events[..=self.position]);
        let request =
            CoreRequest { node: self.machine, seq, hash, directory: Path::new(CORES_DIRECTORY) };
        for core in
            self.server.write_cores(&self.run.plan, &request).map_err(CommandError::bad_input)?
        {
            let files = format!("{} {}", quote_path(&core.program), quote_path(&core.path));
            let directories = std::env::join_paths(&core.library_directories).unwrap_or_default();
            let setting = format!("set solib-search-path {}", directories.to_string_lossy());
            let options = if directories.is_empty() {
                String::new()
            } else {
                format!(" -iex {}", shell_quote(&setting))
            };
            output::eprint_unwrapped(&format!(
                "wrote a core file at event {seq}; open it with one of:\n  gdb {files}{options}\n  \
                 dlv core {files}"
            ));
        }
        Ok(())
    }

    /// Runs `script` at the moment, and prints its output and the servers' response. Returns the exit
    /// code, or `None` without any output if the run has diverged before the moment.
    pub(super) fn exec(&self, script: &str) -> Result<Option<u8>, CommandError> {
        if self.machine == OPERATOR && script.contains("MAINPID") {
            return Err(CommandError::bad_input("$MAINPID needs a node; choose one with --on"));
        }

        let exec = Exec { script: script.to_owned(), moment: self.moment, machine: self.machine };
        let mut events = Vec::new();
        let session = DiagnosticsContext::current().with_message_contents();
        let result = session.scope(|| {
            self.server.exec(&self.run.plan, &exec, &mut |event| {
                logs::print_output(event);
                events.push(event.clone());
            })
        });
        let (report, output) = result.map_err(CommandError::bad_input)?;

        let Some(start) = events.iter().position(is_command_start) else { return Ok(None) };
        if self.events.get(..start).map(RunHash::of) != Some(RunHash::of(&events[..start])) {
            return Ok(None);
        }

        let code = if output.has_succeeded { exit::PASS } else { exit::ENVIRONMENT };
        self.print(&events[start..], output)?;
        self.save(&events, &report)?;
        Ok(Some(code))
    }

    /// Prints the results of a command, given the `events` from its start on.
    fn print(&self, events: &[Event], output: ExecOutput) -> Result<(), CommandError> {
        let ExecOutput { stdout, stderr, is_truncated, ending, .. } = output;
        let ending = ending.unwrap_or_else(|| {
            Ok("unfinished after two minutes, or its node is paused".to_owned())
        });
        let ending = ending.map_err(|reason| {
            CommandError::bad_input(format!("cannot run the command: {reason}"))
        })?;

        let place = match self.machine {
            OPERATOR => "the operator's machine".to_owned(),
            node => format!("n{node}"),
        };
        let Event { seq, at, .. } = events[0];
        print_detail(
            "exec",
            &format!("on {place} at {}, after {seq} identical events", format_time(at)),
        );

        // Only the command writes to stdout, so that a profile can be redirected to a file.
        output::write_stdout(|out| out.write_all(&stdout)).map_err(CommandError::environment)?;
        if stdout.last().is_some_and(|byte| *byte != b'\n') {
            output::eprint_unwrapped("");
        }
        String::from_utf8_lossy(&stderr).lines().for_each(output::eprint_unwrapped);
        if is_truncated {
            output::eprint_line("warning: the command's output was too long, and is truncated");
        }

        let mut until = Nanos::MAX;
        for event in events {
            match &event.kind {
                _ if event.at > until => break,
                EventKind::ProgramExit { program, .. } if program == EXEC_PROGRAM => {
                    until = event.at + EXEC_RESPONSE_TIME
                }
                EventKind::Log { node, program, text, .. }
                    if program.is_empty() && [OPERATOR, *node].contains(&self.machine) =>
                {
                    until = until.max(event.at + EXEC_RESPONSE_PAUSE);
                    let text = text.replace('\t', "    ");
                    output::eprint_unwrapped(&format!(
                        "{} n{node}  {}",
                        format_time(event.at),
                        escape_controls(&text)
                    ));
                }
                _ => {}
            }
        }
        print_detail("command", &ending);
        Ok(())
    }

    /// Saves the trace of a run with a command, and prints the verdict.
    fn save(&self, events: &[Event], report: &RunReport) -> Result<(), CommandError> {
        saved_runs::write_atomically(Path::new(EXEC_TRACE), |out| {
            Recording::new(&self.run.header(), None, out, &|observer| {
                events.iter().for_each(observer);
                report.clone().into()
            })
        })?;
        print_detail(
            "verdict",
            &format!("{} (including the effects of the command)", case::verdict_label(report)),
        );
        print_detail("trace", EXEC_TRACE);
        Ok(())
    }
}

pub(super) fn is_command_start(event: &Event) -> bool {
    matches!(&event.kind, EventKind::ProgramStart { program, .. } if program == EXEC_PROGRAM)
}

fn print_detail(about: &str, text: &str) {
    output::eprint_unwrapped(detail(about, text).trim_end());
}
