//! Captures panics in the system under test, so that they fail the run instead of aborting the
//! simulator.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use squall_trace::PanicInfo;

thread_local! {
    /// Whether this thread is currently executing code of the system under test.
    static GUARDED: Cell<bool> = const { Cell::new(false) };
    static LAST: RefCell<Option<PanicInfo>> = const { RefCell::new(None) };
}

/// Calls into the system under test. If it panics, returns the message and source location without
/// printing anything.
pub(crate) fn guard<T>(call: impl FnOnce() -> T) -> Result<T, PanicInfo> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);
    GUARDED.set(true);
    let result = catch_unwind(AssertUnwindSafe(call));
    GUARDED.set(false);
    result.map_err(|payload| LAST.take().unwrap_or_else(|| without_location(payload)))
}

/// Installs a panic hook that captures guarded panics and forwards all others to the previous hook.
fn install_hook() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !GUARDED.get() {
            return before(panic);
        }
        let payload = panic.payload();
        let message = payload
            .downcast_ref::<&str>()
            .map(ToString::to_string)
            .or_else(|| payload.downcast_ref::<String>().cloned())
            .unwrap_or_default();
        let place = panic
            .location()
            .map(|location| format!("{}:{}", short_path(location.file()), location.line()))
            .unwrap_or_default();
        LAST.set(Some(PanicInfo { place, message }));
    }));
}

/// Describes a panic that bypassed the hook, as `resume_unwind` does. Its location is unknown.
fn without_location(payload: Box<dyn Any + Send>) -> PanicInfo {
    let message = payload.downcast().map_or("the panic had no message".to_owned(), |text| *text);
    PanicInfo { place: String::new(), message }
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
        let panic = guard(|| panic!("to_commit {} is out of range", 7)).unwrap_err();
        assert_eq!(panic.message, "to_commit 7 is out of range");
        assert!(panic.place.starts_with("testbed/src/panics.rs:"), "{}", panic.place);
    }

    #[test]
    fn guard_passes_through_return_value() {
        assert_eq!(guard(|| 7), Ok(7));
    }
}
