//! Takes the stacks of the servers in a stalled run, and summarizes them.
//!
//! Go and the JVM print their stacks on `SIGQUIT`, and Go then exits. The signal is therefore only
//! sent once the run is over, and the output becomes log records instead of events. It can change
//! neither the verdict nor the hash.
//!
//! A dump has thousands of lines, but most threads wait in the same few places. Grouped by state and
//! by the first frame outside the standard library, it fits on a screen.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use squall_system::diagnostics::{self, DiagnosticsContext, Level, Turn};
use squall_system::{Nanos, NodeId};
use squall_trace::text::STACKS_TARGET;
use squall_trace::{CheckId, Event};

/// The number of groups that are kept for one node.
const MAX_GROUPS: usize = 40;

/// The first parts of the names of the standard library's packages, in Go and Java.
const STANDARD_PACKAGES: &str = "bufio bytes compress container context crypto database encoding fmt \
                                 internal io log net os reflect runtime sort strings sync syscall \
                                 time vendor java javax jdk sun";

/// The parts of a state that mean that a thread waits for a lock.
const LOCK_STATES: [&str; 3] = ["Mutex", "semacquire", "BLOCKED"];

/// The stacks of one run.
#[derive(Default)]
pub(crate) struct Stacks {
    /// The number of events up to the run's stall, and its time.
    stall: Option<(u64, Nanos)>,
    /// The output of each node in response to the signal.
    dumps: BTreeMap<NodeId, String>,
}

impl Stacks {
    /// Notices the stall that ends a run.
    pub(crate) fn observe(&mut self, event: &Event) {
        if event.kind.violation().is_some_and(|found| found.is_from(CheckId::Liveness)) {
            self.stall = Some((event.seq + 1, event.at));
        }
    }

    /// Returns `true` if the run has ended with a stall.
    pub(crate) fn are_due(&self) -> bool {
        self.stall.is_some()
    }

    pub(crate) fn add(&mut self, node: NodeId, output: &[u8]) {
        self.dumps.insert(node, String::from_utf8_lossy(output).into_owned());
    }

    /// Logs one record for each group of threads.
    pub(crate) fn log(&self) {
        let Some((events, at)) = self.stall else { return };
        let context = DiagnosticsContext::current();
        for (&node, dump) in &self.dumps {
            context.begin_turn(Turn { node, at, events });
            for line in summarize(dump) {
                diagnostics::log(Level::Info, STACKS_TARGET, format_args!("{line}"));
            }
            context.end_turn();
        }
    }
}

/// Returns a line for each group of threads in a dump, such as `4 in main.put [sync.Mutex.Lock]`.
/// Threads that wait for a lock come first, and those within the standard library last.
fn summarize(dump: &str) -> Vec<String> {
    let mut threads: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in dump.lines() {
        if let Some(state) = thread_state(line) {
            threads.push((state, Vec::new()));
        } else if let Some((_, frames)) = threads.last_mut() {
            frames.extend(frame_function(line));
        }
    }

    // A thread without any of the server's code is named after its outermost call, unless it only
    // serves the runtime.
    let mut counts = BTreeMap::new();
    for (state, frames) in &threads {
        let own = frames.iter().find(|function| !is_standard(function));
        let outermost = frames.iter().rfind(|function| {
            !["runtime", ".gowrap", ".func"].iter().any(|part| function.contains(part))
        });
        if let Some(function) = own.or(outermost) {
            *counts.entry((*function, *state)).or_insert(0_usize) += 1;
        }
    }

    let mut groups = Vec::from_iter(counts);
    groups.sort_by_key(|((function, state), count)| {
        let is_blocked = LOCK_STATES.iter().any(|lock| state.contains(lock));
        (is_standard(function), !is_blocked, Reverse(*count))
    });
    groups.truncate(MAX_GROUPS);

    let lines = groups.into_iter().map(|((function, state), count)| {
        let name = function.rsplit('/').next().unwrap_or(function);
        format!("{count} in {name} [{state}]")
    });
    lines.collect()
}

/// Returns the state of a thread, if `line` begins its stack. The time that it has waited is left out.
fn thread_state(line: &str) -> Option<&str> {
    if let Some(state) = line.trim().strip_prefix("java.lang.Thread.State: ") {
        return Some(state);
    }
    let (_, state) = line.strip_prefix("goroutine ")?.strip_suffix("]:")?.split_once('[')?;
    state.split(',').next()
}

/// Returns the function in a stack frame of Go or Java.
pub(crate) fn frame_function(line: &str) -> Option<&str> {
    let frame = line.trim().trim_start_matches("at ");
    let (function, _) = frame.strip_suffix(')')?.rsplit_once('(')?;
    let is_function = function.contains('.') && !function.contains(' ');
    is_function.then_some(function)
}

fn is_standard(function: &str) -> bool {
    // The path of a Go module starts with a domain, such as `go.etcd.io/`.
    let root = match function.split_once('/') {
        Some((root, _)) if !root.starts_with("java.") => root,
        _ => function.split('.').next().unwrap_or(function),
    };
    STANDARD_PACKAGES.split(' ').any(|package| package == root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goroutines_are_grouped_by_state_and_first_own_frame() {
        let waiter = |id| {
            format!(
                "goroutine {id} gp=0xc0 m=nil [sync.Mutex.Lock, {id} minutes]:\n\
                 runtime.gopark(0x0?)\n\t/go/src/runtime/proc.go:435 +0xce\n\
                 sync.(*Mutex).Lock(...)\nmain.put({{0x7, 0xc}}, 0xc0)\nmain.serve()\n\n"
            )
        };
        let others = "goroutine 1 [chan send]:\nnet.example.com/kv/raft.(*Node).step(0x1)\n\n\
                      goroutine 2 [GC sweep wait]:\nruntime.bgsweep(0x1)\nruntime.goexit({})\n\n\
                      goroutine 3 [IO wait]:\ninternal/poll.wait(0x1)\nnet/http.(*conn).serve(0x1)\n\
                      runtime.goexit({})\ncreated by net/http.(*Server).Serve in goroutine 1\n";
        assert_eq!(
            summarize(&format!("SIGQUIT: quit\n{others}{}{}", waiter(7), waiter(8))),
            [
                "2 in main.put [sync.Mutex.Lock]",
                "1 in raft.(*Node).step [chan send]",
                "1 in http.(*conn).serve [IO wait]"
            ]
        );
    }

    #[test]
    fn java_threads_are_grouped_likewise() {
        let dump = "\"worker\" #12 prio=5\n   java.lang.Thread.State: WAITING (parking)\n\
                    \tat jdk.internal.misc.Unsafe.park(Unsafe.java:1)\n\
                    \tat org.example.Log.append(Log.java:7)\n";
        assert_eq!(summarize(dump), ["1 in org.example.Log.append [WAITING (parking)]"]);
    }
}
