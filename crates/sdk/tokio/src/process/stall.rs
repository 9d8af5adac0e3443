//! Detection of nodes that are stuck.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use squall_system::options::SECOND;
use squall_system::{BootContext, Nanos};

/// The simulated time for which a node may block its runtime, or busy-wait on the clock.
pub(super) const MAX_BLOCKED_SECONDS: u64 = 5;

/// The time that a thread [outside](super::outside) the simulation has to release a lock.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(1);

/// The timeout for waits that are expected to time out, such as after a deadlock.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(5);

/// Adds up the simulated time for which the runtime's thread waits without returning to its event
/// loop. Only time up to a deadline counts, so that pausing the node adds nothing.
#[derive(Clone, Copy, Default)]
pub(super) struct BlockedTime {
    total: Nanos,
    counted_until: Nanos,
}

impl BlockedTime {
    /// Adds a wait from `now` until `deadline`, which may overlap the previous one.
    pub(super) fn with_wait(self, now: Nanos, deadline: Nanos) -> BlockedTime {
        let added = deadline.saturating_sub(now.max(self.counted_until));
        BlockedTime {
            total: self.total.saturating_add(added),
            counted_until: deadline.max(self.counted_until),
        }
    }

    pub(super) fn is_too_long(self) -> bool {
        self.total > MAX_BLOCKED_SECONDS * SECOND
    }
}

/// The timeout for a lock that a thread outside the simulation may be holding. All nodes of
/// a run share it.
///
/// Detecting a deadlock means waiting for this timeout to expire. The run then continues, and the
/// same code usually gets stuck on every node and after every restart. The timeout therefore drops to
/// [`SHORT_WAIT`] after the first failure.
#[derive(Default)]
pub(super) struct LockTimeout {
    has_failed: Cell<bool>,
}

impl LockTimeout {
    /// Returns the timeout of the run on this thread. A run begins with the first start of node 1.
    pub(super) fn of_run(boot: &BootContext) -> Rc<LockTimeout> {
        thread_local!(static CURRENT: RefCell<Rc<LockTimeout>> = RefCell::default());
        if (boot.id, boot.incarnation) == (1, 0) {
            CURRENT.take();
        }
        CURRENT.with_borrow(Rc::clone)
    }

    pub(super) fn duration(&self) -> Duration {
        if self.has_failed.get() { SHORT_WAIT } else { LONG_WAIT }
    }

    pub(super) fn record_failure(&self) {
        self.has_failed.set(true);
    }
}
