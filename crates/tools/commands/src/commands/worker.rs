//! The hidden `squall __worker` command, which simulates runs on behalf of its parent process.
//!
//! The messages are declared in [`squall_sweep::workers::protocol`]. The parent handles all files and
//! all output for the user.

use std::io::{self, BufRead, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use squall_sweep::workers::protocol::{Job, Reply, Request};
use squall_trace::TraceReader;

use crate::context::Context;
use crate::execution::chunks::{self, ChunkRunner, Parent};
use crate::execution::signals::Signals;
use crate::execution::{rerun, supervisor};
use crate::exit;
use crate::input::{find, trust};
use crate::printing::output::CommandError;

/// The time that the worker has to exit by itself once stdin is closed. A seed of a sweep needs some of
/// it to report its violations so far.
const EXIT_GRACE: Duration = Duration::from_secs(3);

/// Serves requests until stdin is closed.
pub(crate) fn worker(context: &Context) -> Result<(), CommandError> {
    // The parent decides when its workers stop.
    let signals = Signals::record().map_err(CommandError::environment)?;
    trust::inherit();
    prefer_for_oom_kill();
    supervisor::start_watchdog(context.hang_limit);
    std::panic::set_hook(Box::new(chunks::record_panic));

    // A job scheduler signals every process, including the nodes. The signal may then cause a seed
    // to fail, so no result is reported after it.
    let send_unless_signaled = |reply| match signals.exit_code() {
        Some(code) => std::process::exit(code.into()),
        None => send(reply),
    };

    let is_closed = Arc::new(AtomicBool::new(false));
    let mut sweep = Err(CommandError::bad_input("the worker has not received a sweep manifest"));
    for line in read_lines(Arc::clone(&is_closed)) {
        let runner = sweep.as_ref().map_err(CommandError::clone);
        match serde_json::from_str(&line).map_err(CommandError::bad_input)? {
            Request::Manifest(text) => sweep = ChunkRunner::new(&text, context),
            Request::Seeds(seeds) => {
                let parent = Parent { send: &send_unless_signaled, has_given_up: &is_closed };
                let record =
                    runner.and_then(|runner: &ChunkRunner<'_>| runner.run_seeds(seeds, &parent));
                send_unless_signaled(last_reply(
                    record.map(|record| Reply::Record(record.to_json_lines())),
                ));
            }
            Request::Trace(request) => {
                let answer = runner.and_then(|runner| runner.save_trace(&request));
                send_unless_signaled(last_reply(
                    answer.map(|answer| Reply::Answer(serde_json::json!(answer))),
                ));
            }
            Request::Rerun { header, job } => send(last_reply(rerun(&header, job, context))),
        }
    }

    Ok(())
}

fn rerun(header: &str, job: Job, context: &Context) -> Result<Reply, CommandError> {
    let line = format!("{header}\n");
    let reader = TraceReader::new(line.as_bytes()).map_err(CommandError::bad_input)?;
    let (run, _) = find::recorded_run(Path::new("stdin"), reader.header(), context)?;
    Ok(Reply::Answer(rerun::perform(job, &run, &send)))
}

/// Reads stdin on another thread. Once stdin is closed, that thread sets `is_closed`, and soon ends the
/// process.
fn read_lines(is_closed: Arc<AtomicBool>) -> Receiver<String> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for line in io::stdin().lock().lines().map_while(Result::ok) {
            let _ = sender.send(line);
        }

        is_closed.store(true, Ordering::Relaxed);
        drop(sender);
        thread::sleep(EXIT_GRACE);
        supervisor::exit_unneeded();
    });
    lines
}

/// Returns the last reply to a request. An error is a reply too, because exiting would look like a
/// crash of the system under test.
fn last_reply(result: Result<Reply, CommandError>) -> Reply {
    result.unwrap_or_else(|CommandError { code, message }| Reply::Error {
        is_invalid_input: code == exit::BAD_INPUT,
        message: message.strip_prefix("error: ").unwrap_or(&message).to_owned(),
    })
}

/// Writes a reply to the parent process, or exits if the parent has terminated.
fn send(reply: Reply) {
    let mut stdout = io::stdout().lock();
    if stdout.write_all(reply.to_line().as_bytes()).and_then(|()| stdout.flush()).is_err() {
        std::process::exit(exit::ENVIRONMENT.into());
    }
}

/// Asks the Linux OOM killer to prefer this worker over the parent, which owns the results. Has no
/// effect on other platforms.
fn prefer_for_oom_kill() {
    let _ = std::fs::write("/proc/self/oom_score_adj", "500");
}
