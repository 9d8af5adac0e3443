//! The status of a server's run, which is printed while the run is slow and when it is interrupted.

use std::io::{self, BufWriter};
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use squall::Sut;
use squall::internal::recording;
use squall_server::{Monitor, RunStatus, Server};
use squall_sweep::workers::WorkerUsage;
use squall_trace::TraceWriter;
use squall_trace::text::format_time;

use super::{Scope, watched};
use crate::printing::{invocation, output, progress};

/// The least CPU time until a run's first status. Later ones come less and less often.
const FIRST_INTERVAL: Duration = Duration::from_secs(10);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_secs(1);

const INTERRUPTED_TRACE: &str = ".squall/interrupted.jsonl";

/// Returns `server` with a monitor, if this command shows any status. `sut` identifies it in a trace.
pub(crate) fn watch(server: Server, sut: Sut) -> Server {
    let mut watched = watched();
    if watched.scope == Scope::Nothing {
        return server;
    }
    if watched.servers.is_empty() && !progress::is_silenced() {
        thread::spawn(print_regularly);
    }

    let monitor = Monitor::default();
    watched.servers.push((monitor.clone(), sut));
    server.monitored_by(monitor)
}

/// Returns the status of the current run, if there is one within the command's scope.
fn current() -> Option<RunStatus> {
    let watched = watched();
    if !watched.is_in_trial && watched.scope != Scope::AllRuns {
        return None;
    }
    watched.servers.iter().find_map(|(monitor, _)| monitor.status())
}

fn print_regularly() {
    let mut started = None;
    let mut used_before = Duration::ZERO;
    let mut elapsed = Duration::ZERO;
    let mut due = FIRST_INTERVAL;
    let mut shown_notes = Vec::new();
    loop {
        thread::sleep(POLL_INTERVAL);
        let Some(mut status) = current() else { continue };
        if started != Some(status.started) {
            started = Some(status.started);
            used_before = cpu_time();
            // A large server's run is only news once it takes longer than the one before.
            due = (elapsed * 3 / 2).clamp(FIRST_INTERVAL, MAX_INTERVAL);
        }

        elapsed = cpu_time().saturating_sub(used_before);
        if elapsed < due {
            continue;
        }
        due = elapsed + elapsed.min(MAX_INTERVAL);

        // Most notes stay the same for the whole trial.
        status.notes.retain(|note| !shown_notes.contains(note));
        shown_notes.extend_from_slice(&status.notes);
        print(&status);
    }
}

/// Returns the CPU time of this process and of its children, which include every simulated process.
/// On a busy host, wall-clock time would make any run seem slow.
fn cpu_time() -> Duration {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let children: String = threads
        .filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok())
        .collect();

    let children = children.split_whitespace().filter_map(|pid| pid.parse().ok());
    let processes = children.chain([std::process::id()]);
    processes.filter_map(|pid| WorkerUsage::measure(pid, None)).map(|usage| usage.cpu).sum()
}

fn print(status: &RunStatus) {
    let wall = status.started.elapsed().as_secs();
    let mut lines = vec![format!("  status  sim {}   wall {wall}s", format_time(status.now))];
    lines.extend(status.steps.iter().map(|step| format!("    step  {step}")));
    lines.extend(status.awaited.iter().map(|step| format!(" waiting  for {step}")));
    lines.extend(status.busiest.iter().map(|thread| format!(" busiest  {thread}")));
    lines.extend(status.lines.iter().map(|line| format!("     log  {line}")));
    lines.extend(status.notes.iter().map(|note| format!("    note  {note}")));
    output::eprint_line(&lines.join("\n"));
}

/// Prints the status of the current run, if there is one, and saves its partial trace.
pub(crate) fn report_interruption() {
    let Some(status) = current() else { return };
    let saved = save_trace(Path::new(INTERRUPTED_TRACE));

    print(&status);
    output::eprint_line(&match saved {
        Ok(()) => format!("   trace  {} inspect {INTERRUPTED_TRACE}", invocation::command_name()),
        Err(error) => format!("warning: cannot write {INTERRUPTED_TRACE}: {error}"),
    });
}

/// Writes the trace of the current run. It has no footer, because the run has no verdict.
fn save_trace(path: &Path) -> io::Result<()> {
    let watched = watched();
    let current = watched.servers.iter().find_map(|(monitor, sut)| Some((monitor.trace()?, sut)));
    let ((plan, events), sut) =
        current.ok_or_else(|| io::Error::other("the run has just ended"))?;

    fs::create_dir_all(path.with_file_name(""))?;
    let file = BufWriter::new(recording::create_file(path)?);
    let mut writer = TraceWriter::new(file, &recording::trace_header(sut, &plan, &[]))?;
    events.iter().try_for_each(|event| writer.write_event(event))?;
    writer.flush()
}
