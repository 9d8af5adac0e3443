//! Assertions, coverage points and fault points for application code.
//!
//! * [`always!`] states an invariant. A simulation fails if it is ever false.
//! * [`sometimes!`] marks a situation that testing should reach. Sweeps count how often it occurs.
//! * [`buggify!`] lets the simulator choose a rare but legal code path, as in FoundationDB.
//!
//! ```
//! use squall_assert::{always, buggify, sometimes};
//!
//! fn next_batch(queue: &mut Vec<u64>) -> Vec<u64> {
//!     let limit = if buggify!("tiny-batch") { 1 } else { 64 };
//!     sometimes!(queue.len() > limit, "batch-is-split");
//!     let batch: Vec<u64> = queue.drain(..limit.min(queue.len())).collect();
//!     always!(batch.is_sorted(), "batch-is-ordered", "the batch is {batch:?}");
//!     batch
//! }
//!
//! assert_eq!(next_batch(&mut vec![1, 2, 3]), [1, 2, 3]);
//! ```
//!
//! # Production builds
//!
//! This crate has no dependencies, and is meant to be a normal dependency of an application. The
//! macros are active only if the build also contains the simulator. With `squall` as a
//! dev-dependency, that is the case for `cargo test` but not for `cargo build`. Otherwise their
//! arguments are type-checked but never evaluated, and no code is generated for them.
//!
//! If the macros are active but no simulation is running, as in a unit test, [`always!`] behaves like
//! [`assert!`], [`sometimes!`] has no effect and [`buggify!`] returns `false`.
//!
//! # Names
//!
//! Each macro takes a name, which identifies it in traces, failure signatures and coverage tables.
//! A name is a string literal of lowercase letters, digits and hyphens. Anything else is a compile
//! error:
//!
//! ```compile_fail
//! squall_assert::sometimes!(true, "Batch is split");
//! ```

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

/// Asserts an invariant of the application.
///
/// If the condition is false during a simulation, the run fails with the signature
/// `sut/assertion#NAME`, and the node keeps running. Optional format arguments after the name are
/// added to the failure message.
///
/// ```
/// # let (applied, committed) = (3, 5);
/// squall_assert::always!(applied <= committed, "applied-is-committed", "applied {applied}");
/// ```
///
/// # Panics
///
/// Panics if the condition is false in a test that doesn't run inside a simulation.
#[macro_export]
macro_rules! always {
    ($condition:expr, $name:literal $(,)?) => {
        $crate::always!($condition, $name, "`{}` is false", ::core::stringify!($condition))
    };
    ($condition:expr, $name:literal, $($message:tt)+) => {
        if $crate::ENABLED && !$crate::holds($crate::name!($name), $condition) {
            $crate::violated($crate::name!($name), ::core::format_args!($($message)+));
        }
    };
}

/// Marks a situation that some runs should reach.
///
/// The situation is reported as the coverage point `app/NAME`. It never fails a run, but a sweep
/// lists it as not reached if the condition was evaluated and never true.
///
/// ```
/// # let discarded_bytes = 0;
/// squall_assert::sometimes!(discarded_bytes > 0, "torn-tail-discarded");
/// ```
#[macro_export]
macro_rules! sometimes {
    ($condition:expr, $name:literal $(,)?) => {
        if $crate::ENABLED {
            $crate::evaluated($crate::name!($name), $condition);
        }
    };
}

/// Returns `true` if the simulator wants the application to take a rare code path.
///
/// The path must be one that a correct application tolerates, such as a short write, an early
/// flush or a brief delay. Each run enables a random subset of the fault points; the scenario key
/// `cluster.buggify` sets the probability. An enabled point returns `true` for a quarter of its
/// evaluations during the fault phase, and is reported as the coverage point `buggify/NAME`.
///
/// ```
/// let cache_capacity = if squall_assert::buggify!("tiny-cache") { 1 } else { 4096 };
/// # assert_eq!(cache_capacity, 4096);
/// ```
#[macro_export]
macro_rules! buggify {
    ($name:literal $(,)?) => {
        $crate::ENABLED && $crate::should_inject($crate::name!($name))
    };
}

/// Validates the name of an assertion, coverage point or fault point at compile time.
#[doc(hidden)]
#[macro_export]
macro_rules! name {
    ($name:literal) => {{
        const NAME: &str = $crate::checked_name($name);
        NAME
    }};
}

/// Whether the assertion and fault injection macros are active in this build.
pub const ENABLED: bool = cfg!(feature = "enabled");

/// A handler for `always!`, `sometimes!` and `buggify!` calls in application code. The simulator
/// implements this trait.
pub trait AssertionHandler: Send + Sync {
    /// Called when the condition of an [`always!`] is false.
    fn violated(&self, name: &'static str, message: fmt::Arguments<'_>);

    /// Called when the condition of an [`always!`] is true.
    fn held(&self, _name: &'static str) {}

    /// Called each time a [`sometimes!`] is evaluated. `is_reached` is the value of its condition.
    fn evaluated(&self, name: &'static str, is_reached: bool);

    /// Returns `true` if the [`buggify!`] called `name` should take its rare code path.
    fn should_inject(&self, name: &'static str) -> bool;
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn AssertionHandler>>> = const { RefCell::new(None) };
}

/// A handle that connects a thread's assertion macros to a simulation.
///
/// Applications don't use this type. A runtime that executes a node's code on other threads passes
/// [`AssertionContext::current`] to each of those threads.
#[derive(Clone, Default)]
pub struct AssertionContext(Option<Arc<dyn AssertionHandler>>);

impl AssertionContext {
    /// Creates a context that sends the results of the macros to `handler`.
    pub fn new(handler: Arc<dyn AssertionHandler>) -> Self {
        AssertionContext(Some(handler))
    }

    /// Returns the calling thread's context, which is empty outside a simulation.
    #[must_use]
    pub fn current() -> Self {
        // The macros may be used by the destructor of another thread-local.
        AssertionContext(CURRENT.try_with(|current| current.borrow().clone()).ok().flatten())
    }

    /// Calls `run` with this context as the calling thread's context.
    pub fn scope<R>(&self, run: impl FnOnce() -> R) -> R {
        struct Restore(Option<Arc<dyn AssertionHandler>>);

        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }

        let _restore = Restore(CURRENT.replace(self.0.clone()));
        run()
    }
}

#[doc(hidden)]
#[must_use]
pub const fn checked_name(name: &'static str) -> &'static str {
    let mut rest = name.as_bytes();
    while let [b'a'..=b'z' | b'0'..=b'9' | b'-', tail @ ..] = rest {
        rest = tail;
    }
    assert!(
        !name.is_empty() && rest.is_empty(),
        "a name must consist of lowercase letters, digits and hyphens"
    );
    name
}

/// Returns the `condition` of an [`always!`], and tells the handler if it is true.
#[doc(hidden)]
#[must_use]
pub fn holds(name: &'static str, condition: bool) -> bool {
    if condition {
        // This is frequent, so borrow the handler instead of cloning it.
        let _ = CURRENT.try_with(|current| {
            if let Some(handler) = &*current.borrow() {
                handler.held(name);
            }
        });
    }
    condition
}

#[doc(hidden)]
#[cold]
#[track_caller]
pub fn violated(name: &'static str, message: fmt::Arguments<'_>) {
    match AssertionContext::current().0 {
        Some(handler) => handler.violated(name, message),
        None => panic!("assertion `{name}` failed: {message}"),
    }
}

#[doc(hidden)]
pub fn evaluated(name: &'static str, is_reached: bool) {
    if let Some(handler) = AssertionContext::current().0 {
        handler.evaluated(name, is_reached);
    }
}

#[doc(hidden)]
#[must_use]
pub fn should_inject(name: &'static str) -> bool {
    AssertionContext::current().0.is_some_and(|handler| handler.should_inject(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_evaluated_only_if_enabled() {
        let mut evaluations = 0;
        let mut condition = || {
            evaluations += 1;
            true
        };
        always!(condition(), "first");
        sometimes!(condition(), "second");
        assert_eq!(evaluations, if ENABLED { 2 } else { 0 });
    }

    #[test]
    #[cfg_attr(feature = "enabled", should_panic(expected = "`order` failed: `2 < 1` is false"))]
    fn violation_outside_a_simulation_panics_if_enabled() {
        always!(2 < 1, "order");
    }

    #[test]
    fn session_ends_with_its_scope() {
        struct Inject;

        impl AssertionHandler for Inject {
            fn violated(&self, _: &'static str, _: fmt::Arguments<'_>) {}
            fn evaluated(&self, _: &'static str, _: bool) {}
            fn should_inject(&self, _: &'static str) -> bool {
                true
            }
        }

        assert_eq!(AssertionContext::new(Arc::new(Inject)).scope(|| buggify!("point")), ENABLED);
        assert!(!buggify!("point"));
    }
}
