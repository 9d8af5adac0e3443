//! Captures panics in the system under test, so that they fail the run instead of aborting the
//! simulator.

use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};

thread_local! {
    /// Whether this thread is currently executing code of the system under test.
    static GUARDED: Cell<bool> = const { Cell::new(false) };
    /// Whether `FIRST` holds a panic. This flag is checked after every call, and is cheaper to read
    /// than `FIRST`.
    static HAS_PANICKED: Cell<bool> = const { Cell::new(false) };
    /// The first panic on this thread since it entered the current `catch_panic` call.
    static FIRST: RefCell<Option<Panic>> = const { RefCell::new(None) };
    static CALL_COUNTER: Cell<Option<&'static AtomicU64>> = const { Cell::new(None) };
}

/// A panic in the system under test.
#[derive(Clone, Debug)]
pub struct Panic {
    /// The source file and line, without the build machine's directory prefix. Empty if unknown.
    pub place: String,
    /// The panic message.
    pub message: String,
    /// The stack at the time of the panic, if `RUST_BACKTRACE` is set.
    pub backtrace: Option<Arc<Backtrace>>,
}

impl Panic {
    /// Resumes unwinding, so that an enclosing [`catch_panic`] returns this panic. Use this to
    /// propagate a panic from another thread.
    pub fn resume(self) -> ! {
        resume_unwind(Box::new(self))
    }

    /// Creates a `Panic` from the payload of a panic that bypassed the panic hook, for example
    /// through `resume_unwind`.
    fn from_payload(payload: Box<dyn Any + Send>) -> Panic {
        match payload.downcast::<Panic>() {
            Ok(panic) => *panic,
            Err(other) => {
                Panic { place: String::new(), message: message(&*other), backtrace: None }
            }
        }
    }
}

/// Calls into the system under test, and catches any panic without printing it.
///
/// # Errors
///
/// If `call` unwinds, returns the first panic that occurred during the call. Later panics are
/// usually caused by the first, for example through a poisoned lock or a closed channel.
#[inline]
pub fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, Panic> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);

    let was_guarded = GUARDED.replace(true);
    let counter = if was_guarded { None } else { CALL_COUNTER.get() };
    let count = || {
        if let Some(counter) = counter {
            counter.store(counter.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        }
    };

    count();
    let result = catch_unwind(AssertUnwindSafe(call));
    count();
    GUARDED.set(was_guarded);

    // A panic that the system caught must not be blamed for a failure in a later call.
    let first = take_first_panic();
    result.map_err(|payload| first.unwrap_or_else(|| Panic::from_payload(payload)))
}

/// Returns `true` if this thread is within a call of [`catch_panic`].
#[must_use]
pub fn is_in_system_under_test() -> bool {
    GUARDED.get()
}

/// Registers a `counter` that this thread increments whenever it enters or leaves an outermost
/// [`catch_panic`] call.
///
/// This lets a watchdog on another thread detect infinite loops: if the counter stays at the same
/// odd value, a call is stuck.
pub fn set_call_counter(counter: &'static AtomicU64) {
    CALL_COUNTER.set(Some(counter));
}

/// Removes and returns the first panic on this thread within the current [`catch_panic`] call, if
/// any. This includes panics that were already caught, for example by an async runtime.
#[inline]
#[must_use]
pub fn take_first_panic() -> Option<Panic> {
    if HAS_PANICKED.replace(false) { FIRST.take() } else { None }
}

/// Installs a panic hook that captures panics in the system under test, and forwards all other
/// panics to the previous hook.
fn install_hook() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !GUARDED.get() {
            return before(panic);
        }
        if HAS_PANICKED.replace(true) {
            return;
        }

        let place = panic
            .location()
            .map(|location| format!("{}:{}", short_path(location.file()), location.line()))
            .unwrap_or_default();

        // Symbols are resolved only if the backtrace is displayed.
        let backtrace = Backtrace::capture();
        let backtrace =
            (backtrace.status() == BacktraceStatus::Captured).then(|| Arc::new(backtrace));
        FIRST.set(Some(Panic { place, message: message(panic.payload()), backtrace }));
    }));
}

fn message(payload: &(dyn Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "a panic without a message".to_owned()
    }
}

/// Returns the last three components of a path, so that failure signatures don't depend on the
/// build directory.
fn short_path(file: &str) -> String {
    let segments: Vec<&str> = file.split(['/', '\\']).collect();
    segments[segments.len().saturating_sub(3)..].join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guard_captures_message_and_location() {
        let panic = catch_panic(|| panic!("to_commit {} is out of range", 7)).unwrap_err();
        assert_eq!(panic.message, "to_commit 7 is out of range");
        assert!(panic.place.starts_with("system/src/panics.rs:"), "{}", panic.place);
    }

    #[test]
    fn guard_reports_the_first_panic_of_its_own_call() {
        let swallow = |message: &str| drop(catch_unwind(|| panic!("{message}")));
        assert!(catch_panic(|| swallow("handled")).is_ok());
        let panic = catch_panic(|| {
            swallow("the cause");
            panic!("a consequence")
        });
        assert_eq!(panic.unwrap_err().message, "the cause");
    }

    #[test]
    fn resumed_panic_keeps_its_location() {
        let first = catch_panic(|| panic!("in a task")).unwrap_err();
        let resumed = catch_panic(|| first.clone().resume()).unwrap_err();
        assert_eq!((resumed.place, resumed.message), (first.place, first.message));
    }

    #[test]
    fn guard_passes_through_return_value() {
        assert_eq!(catch_panic(|| 7).ok(), Some(7));
    }
}
