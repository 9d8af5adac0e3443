//! Reports openraft's calls to the application's storage, and lets other tasks run around them.
//!
//! A simulated node has one runtime thread, so a blocking call stops all of its tasks. On a
//! multi-threaded runtime, other tasks would keep running. Two delays restore those interleavings. After
//! a call that has waited for the disk, the other tasks run before the caller does. Each method also
//! has a fault point, which suspends only the caller before or after the call.

use std::time::Duration;

use squall_assert::buggify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use crate::tracker::Tracker;

/// The time for which a fault point suspends the caller.
const PAUSE: Duration = Duration::from_millis(40);

/// The minimum duration of a call that has blocked. The clock also advances by a few
/// nanoseconds without a wait.
const MIN_WAIT: Duration = Duration::from_micros(10);

/// Declares the methods, each with its name and the name of its fault point.
macro_rules! methods {
    ($($(#[$lint:meta])* $Method:ident $name:literal $point:literal,)*) => {
        /// A method of openraft's storage traits that changes state or handles a snapshot.
        #[derive(Clone, Copy)]
        pub(crate) enum Method { $($(#[$lint])* $Method,)* }

        /// The names of the methods, followed by that of `Application::open`.
        pub(crate) const METHOD_NAMES: &[&str] = &[$($name,)* OPEN];

        impl Method {
            fn should_pause(self) -> bool {
                match self { $(Method::$Method => buggify!($point),)* }
            }
        }
    };
}

/// The name under which `Application::open` is reported. It can't pause, because a recovery must not
/// wait for a timer.
pub(crate) const OPEN: &str = "open";

methods! {
    SaveVote "save_vote" "slow-vote",
    SaveCommitted "save_committed" "slow-commit",
    Append "append" "slow-append",
    Truncate "truncate" "slow-truncate",
    Purge "purge" "slow-purge",
    Apply "apply" "slow-apply",
    BuildSnapshot "build_snapshot" "slow-build",
    #[cfg_attr(not(feature = "v0-9"), expect(dead_code))]
    BeginReceivingSnapshot "begin_receiving_snapshot" "slow-receive",
    InstallSnapshot "install_snapshot" "slow-install",
    GetCurrentSnapshot "get_current_snapshot" "slow-load",
}

impl Method {
    pub(crate) fn name(self) -> &'static str {
        METHOD_NAMES[self as usize]
    }

    /// Awaits `call`, which is a call of this method.
    pub(crate) async fn call<T, E>(
        self,
        tracker: &Tracker,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        if self.should_pause() {
            sleep(PAUSE).await;
        }

        let start = Instant::now();
        let guard = tracker.node.begin_storage_call(self.name());
        let value = guard.end(call.await)?;

        if self.should_pause() {
            sleep(PAUSE).await;
        } else if start.elapsed() >= MIN_WAIT {
            yield_now().await;
        }
        Ok(value)
    }
}
