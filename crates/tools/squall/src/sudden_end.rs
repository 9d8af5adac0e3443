//! Reports the run during which a node has ended the whole process.
//!
//! A library's nodes run in the process of `cargo test`. If one calls `exit(0)`, the remaining tests
//! never run, and Cargo sees a success. If one aborts or overflows its stack, nothing says which seed to
//! rerun. And since Squall catches a node's panics, it has not printed the one that led to the abort.
//!
//! Each run is therefore listed while it lasts. Handlers for `exit` and for the fatal signals print that
//! list, and the one for `exit` replaces the status.

#![allow(unsafe_code)]
#![allow(clippy::disallowed_types, reason = "no run depends on the list")]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, Once, OnceLock, PoisonError};
use std::{mem, panic, ptr};

use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_trace::Event;
use squall_trace::text::escape_controls;

use crate::sut::Runner;

/// The exit status of a test binary in which a test has failed.
const FAILURE_STATUS: c_int = 101;

const FATAL_SIGNALS: [c_int; 4] = [libc::SIGABRT, libc::SIGSEGV, libc::SIGBUS, libc::SIGILL];

/// The runs in progress, by their numbers.
static RUNS: Mutex<BTreeMap<u64, Run>> = Mutex::new(BTreeMap::new());

/// The action that each of the [`FATAL_SIGNALS`] had before, such as Rust's report of a stack overflow.
static EARLIER_ACTIONS: OnceLock<[libc::sigaction; FATAL_SIGNALS.len()]> = OnceLock::new();

thread_local! {
    /// The number of the run that this thread is simulating. It has no destructor, so it outlives the
    /// other thread-locals in `exit`.
    static CURRENT: Cell<Option<u64>> = const { Cell::new(None) };
}

/// The lines to print about a run. They are formatted in advance, because a handler can't allocate.
struct Run {
    name: String,
    first_panic: Option<String>,
}

/// Simulates `plan` with `runner`, and reports its seed if the process ends meanwhile.
pub(crate) fn watch(
    plan: &Plan,
    observer: &mut dyn FnMut(&Event),
    runner: &Runner<'_>,
) -> RunReport {
    /// Takes a run off the list, even if Squall itself panics.
    struct Listed(u64);

    impl Drop for Listed {
        fn drop(&mut self) {
            runs().remove(&self.0);
            CURRENT.set(None);
        }
    }

    static HANDLERS: Once = Once::new();
    static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

    // A simulation that verifies a case is derived from another, so its runs come here twice.
    if CURRENT.get().is_some() {
        return runner(plan, observer);
    }
    HANDLERS.call_once(install_handlers);

    let thread = std::thread::current();
    let name = format!(
        "  run          scenario `{}`, seed {}, in `{}`\n",
        escape_controls(&plan.scenario.name),
        plan.seed,
        thread.name().unwrap_or("an unnamed thread"),
    );
    let listed = Listed(NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
    runs().insert(listed.0, Run { name, first_panic: None });
    CURRENT.set(Some(listed.0));

    runner(plan, observer)
}

fn runs() -> MutexGuard<'static, BTreeMap<u64, Run>> {
    RUNS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether the calling thread may belong to the run with this `number`. A node can have threads
/// of its own, which don't know their run.
fn may_be_current(number: u64) -> bool {
    CURRENT.get().is_none_or(|current| current == number)
}

fn install_handlers() {
    // The hook that silences a node's panics must be in place, so that this one comes before it.
    let _ = squall_system::panics::catch_panic(|| ());
    let silencing_hook = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if squall_system::panics::is_in_system_under_test() {
            note_panic(info);
        }
        silencing_hook(info);
    }));

    // SAFETY: Both handlers have the required signatures, and a zeroed `sigaction` has no flags and an
    // empty mask. A stack overflow leaves no room for a handler, except on the alternate stack.
    unsafe {
        libc::atexit(on_exit);

        let mut action: libc::sigaction = mem::zeroed();
        action.sa_sigaction = on_signal as *const () as usize;
        action.sa_flags = libc::SA_ONSTACK;
        EARLIER_ACTIONS.get_or_init(|| {
            FATAL_SIGNALS.map(|signal| {
                let mut earlier = mem::zeroed();
                libc::sigaction(signal, &action, &mut earlier);
                earlier
            })
        });
    }
}

fn note_panic(info: &panic::PanicHookInfo<'_>) {
    let place = info.location().map_or(String::new(), |place| format!(", at {place}"));
    let message = escape_controls(info.payload_as_str().unwrap_or("a panic without a message"));
    for (_, run) in runs().iter_mut().filter(|(number, _)| may_be_current(**number)) {
        run.first_panic.get_or_insert_with(|| format!("  first panic  {message}{place}\n"));
    }
}

extern "C" fn on_exit() {
    if report("\nerror: the process has exited in the middle of a simulation\n") {
        // SAFETY: Unlike `exit`, this may be called from a handler.
        unsafe { libc::_exit(FAILURE_STATUS) }
    }
}

extern "C" fn on_signal(signal: c_int) {
    report("\nerror: the process has aborted or crashed in the middle of a simulation\n");

    // Leave the rest to the earlier action. A fault occurs again when this handler returns, but an
    // abort has to be raised again.
    let position = FATAL_SIGNALS.iter().position(|fatal| *fatal == signal);
    if let Some((position, actions)) = position.zip(EARLIER_ACTIONS.get()) {
        // SAFETY: Both calls are allowed in a signal handler, and the action came from the kernel.
        unsafe {
            libc::sigaction(signal, &actions[position], ptr::null_mut());
            if signal == libc::SIGABRT {
                libc::raise(signal);
            }
        }
    }
}

/// Prints the `heading` and the runs in progress, once. Returns `false` if there are none.
fn report(heading: &str) -> bool {
    /// Another thread only holds the lock for a moment, but this one may have crashed with it.
    const MAX_ATTEMPTS: u32 = 10_000_000;
    static HAS_REPORTED: AtomicBool = AtomicBool::new(false);

    let Some(runs) = (0..MAX_ATTEMPTS).find_map(|_| RUNS.try_lock().ok()) else { return true };
    if runs.is_empty() {
        return false;
    }

    if !HAS_REPORTED.swap(true, Ordering::Relaxed) {
        print(heading);
        for (_, run) in runs.iter().filter(|(number, _)| may_be_current(**number)) {
            print(&run.name);
            print(run.first_panic.as_deref().unwrap_or_default());
        }
    }
    true
}

/// Writes to stderr without a lock, and past the test harness, which would never show the text.
fn print(text: &str) {
    // SAFETY: The pointer and the length are those of one string.
    unsafe { libc::write(libc::STDERR_FILENO, text.as_ptr().cast(), text.len()) };
}
