//! The `replay --break-at` flag, which stops in a debugger just before a node handles an event.
//!
//! Most events are effects, which are recorded only after the node's code has returned. A
//! preliminary run is therefore needed to find the call to stop at. That run happens in a child
//! process, so that it doesn't hit the user's breakpoints or repeat the node's output.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;

use serde::{Deserialize, Serialize};
use squall::internal::planned_run::PlannedRun;
use squall_system::diagnostics::DiagnosticsContext;
use squall_trace::EventKind;
use squall_trace::text::format_event_line;

use crate::execution::supervisor;
use crate::printing::output::{self, CommandError};

/// The point at which to stop in the debugger: the call into a node that handles or produces a
/// given event.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Breakpoint {
    /// The zero-based number of the call, counting the calls into all nodes.
    turn: u64,
    /// The event, formatted for display.
    event: String,
}

impl Breakpoint {
    /// Simulates `run` in this process, and finds the call into a node that handles or produces the
    /// event `seq`. Returns an error message if there is no such call.
    pub(crate) fn locate(run: &PlannedRun, seq: u64) -> Result<Breakpoint, String> {
        let (sender, turns) = mpsc::channel();
        let session = DiagnosticsContext::current().with_turn_hook(move |turn| {
            let _ = sender.send(*turn);
        });

        let mut found = None;
        let result = session.scope(|| {
            run.simulate_once(&mut |event| {
                if event.seq == seq {
                    found = Some(event.clone());
                }
            })
        });
        let Some(event) = found else {
            let last = result.event_count().saturating_sub(1);
            return Err(format!("there is no event {seq}; the last event in this run is {last}"));
        };

        let node = event.kind.subject().node;
        let mut node_turns =
            (0..).zip(turns.try_iter()).filter(|(_, turn)| Some(turn.node) == node);
        let turn = match event.kind {
            // These inputs are recorded before the call that handles them.
            EventKind::Start { .. } | EventKind::Receive { .. } | EventKind::Request { .. } => {
                node_turns.find(|(_, turn)| turn.events > seq)
            }
            EventKind::Timer { .. }
            | EventKind::Raft { .. }
            | EventKind::Send { .. }
            | EventKind::Disk { .. }
            | EventKind::StorageCall { .. }
            | EventKind::StorageReturn { .. }
            | EventKind::SyncStart { .. }
            | EventKind::Halt { .. }
            | EventKind::Panic { .. } => {
                node_turns.take_while(|(_, turn)| turn.events <= seq).last()
            }
            _ => None,
        };

        let event = format_event_line(&event);
        match turn {
            Some((turn, _)) => Ok(Breakpoint { turn, event }),
            None => Err(format!(
                "cannot set a breakpoint: no node handles or produces event {seq} ({event}); \
                 choose a message, timer, request, disk operation or Raft event"
            )),
        }
    }

    /// Returns the current session, extended to stop in the debugger at the event `seq`.
    ///
    /// # Errors
    ///
    /// Fails if no debugger is attached.
    pub(crate) fn session(self, seq: u64) -> Result<DiagnosticsContext, CommandError> {
        let Breakpoint { turn, event } = self;
        if cfg!(target_os = "linux") && !supervisor::is_being_debugged() {
            let arguments: Vec<String> = std::env::args().collect();
            return Err(CommandError::bad_input(format!(
                "--break-at needs a debugger; run `rust-gdb --args {0}` or `rust-lldb -- {0}`",
                arguments.join(" ")
            )));
        }

        let turns = AtomicU64::new(0);
        Ok(DiagnosticsContext::current().with_turn_hook(move |_| {
            if turns.fetch_add(1, Ordering::Relaxed) == turn {
                output::eprint_unwrapped(&format!(
                    "stopped before event {seq}: {event}\nset a breakpoint in the node's \
                         code, then continue in the debugger"
                ));
                let _ = signal_hook::low_level::raise(signal_hook::consts::SIGTRAP);
            }
        }))
    }
}
