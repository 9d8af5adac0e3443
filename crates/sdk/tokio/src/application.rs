//! The trait that describes an application to the simulator.

use squall_system::{ConfigOverrides, Contract, LinkContract, NodeId, RestartContract};

use crate::Node;

/// The error type returned by [`Application::run`]. The `?` operator converts any error to this
/// type.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The contract of a typical application: it recovers from crashes, tolerates lost and reordered
/// messages, and supports put and get.
///
/// Messages are never duplicated, because RPC frameworks don't deliver a request twice.
pub const CONTRACT: Contract = Contract {
    link: LinkContract { duplicates: false, corruption: false, ..LinkContract::DATAGRAMS },
    restart: RestartContract::Durable,
    ..Contract::MINIMAL
};

/// An application whose nodes run on tokio.
///
/// [`TokioNode`](crate::TokioNode) turns an application into a system under test. See the
/// [crate documentation](crate) for an example.
pub trait Application: 'static {
    /// The configuration of one node, usually built from the scenario's
    /// [`NodeSettings`](squall_system::NodeSettings). Cloned on every start.
    type Config: Clone + Send + 'static;

    /// Returns the faults that the application tolerates, the operations it supports and the
    /// settings it honors. The simulator stays within this contract.
    ///
    /// Start from [`CONTRACT`], or from that of the application's [`Observer`](crate::Observer).
    fn contract(config: &Self::Config) -> Contract;

    /// Returns the kind of storage that backs [`Node::data_dir`]. The default is
    /// [`Storage::Simulated`].
    fn storage(config: &Self::Config) -> Storage {
        let _ = config;
        Storage::Simulated
    }

    /// Returns the names and values of the environment variables that the node with the ID `node` has,
    /// in addition to those of the test. The default is none.
    ///
    /// `std::env::var` finds them, but `std::env::vars` doesn't list them. Don't call
    /// `std::env::set_var` instead, because all nodes and parallel runs share the real environment.
    fn environment(config: &Self::Config, node: NodeId) -> Vec<(String, String)> {
        let _ = (config, node);
        Vec::new()
    }

    /// Returns the configuration for a node that restarts with `overrides` applied. The default
    /// implementation ignores the overrides.
    #[must_use]
    fn apply_overrides(config: &Self::Config, overrides: &ConfigOverrides) -> Self::Config {
        let _ = overrides;
        config.clone()
    }

    /// Runs one node, like the application's `main` function. Called on every start and restart,
    /// on a new thread with a new runtime.
    ///
    /// The future need not be `Send`, and runs inside a [`LocalSet`](tokio::task::LocalSet). The
    /// node exits when the future completes, so it normally ends with
    /// [`node.stopped().await`](Node::stopped).
    ///
    /// # Errors
    ///
    /// An error halts the node. If it names a disk error that the node has received, or is among the
    /// contract's [`disk_error_exits`](Contract::disk_error_exits), the simulator restarts the node, as a
    /// supervisor would. Any other error is unexpected, and fails the run. Call [`Node::halt`] to exit
    /// for a different reason.
    fn run(config: Self::Config, node: Node) -> impl Future<Output = Result<(), BoxError>>;
}

/// The kind of storage that backs a node's [data directory](Node::data_dir).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Storage {
    /// The simulated disk. Operations take simulated time and can fail, the node can crash during
    /// any of them, and a power failure loses or tears unsynced data.
    ///
    /// Names follow the rules of [ext4](squall_system::CrashModel::Ext4): syncing a new file also makes
    /// its name durable, along with all earlier creations, renames and removals.
    #[default]
    Simulated,
    /// The simulated disk with only the guarantees that POSIX requires. A power failure can lose a
    /// new file until its directory has been synced, even if the file itself was synced.
    SimulatedPosix,
}
