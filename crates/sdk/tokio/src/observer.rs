//! The observers that `squall init --observe` generates, in an application that runs in process.
//!
//! An observer finds its settings in environment variables, and writes its events to a file. Parallel runs
//! share the real environment, so each node gets its own answers from `getenv`. The file is a device,
//! which takes no time and which no fault touches.

use std::time::Duration;

use squall_system::RaftEventKind::{Compact, SnapshotTaken};
use squall_system::server_contract::ServerContract;
use squall_system::{Contract, Nanos, RaftEventKinds, SettingsSupport, Support};

use crate::CONTRACT;

/// The observer that `squall init --observe` has added to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Observer {
    /// The observer for openraft. It also makes the node take a snapshot every `node.snapshot-every`
    /// entries.
    Openraft,
    /// The observer for raft-rs, with its four required hooks. If you call optional ones, add their
    /// kinds to [`Contract::raft_events`]. If your service reads `$SQUALL_SNAPSHOT_ENTRIES`, declare
    /// [`SettingsSupport::snapshot_every`] as honored.
    RaftRs,
}

impl Observer {
    /// Returns [`CONTRACT`] for a service that contains this observer, and that has this minimum
    /// `election_timeout`.
    ///
    /// Only this contract switches the observer on. The nodes are then judged as servers are: by their
    /// events and their replies, and not by [`Node::set_status`](crate::Node::set_status).
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use squall_tokio::Observer;
    ///
    /// let mut contract = Observer::Openraft.contract(Duration::from_millis(300));
    /// contract.capabilities.delete = true;
    /// ```
    #[must_use]
    pub fn contract(self, election_timeout: Duration) -> Contract {
        const OPTIONAL_HOOKS: RaftEventKinds = RaftEventKinds::of(&[SnapshotTaken, Compact]);

        let (raft_events, snapshot_every) = match self {
            Observer::Openraft => (RaftEventKinds::CORE, Support::Honored),
            Observer::RaftRs => (RaftEventKinds::CORE.difference(OPTIONAL_HOOKS), Support::Unknown),
        };
        let nanos = Nanos::try_from(election_timeout.as_nanos()).unwrap_or(Nanos::MAX);
        let election_timeout = Support::Fixed(nanos);

        Contract {
            raft_events,
            stops_on_disk_error: true,
            allows_rejoining: false,
            allows_demotion: false,
            settings: SettingsSupport {
                election_timeout,
                snapshot_every,
                ..SettingsSupport::UNKNOWN
            },
            server: ServerContract { is_black_box: true, ..ServerContract::NONE },
            ..CONTRACT
        }
    }
}
