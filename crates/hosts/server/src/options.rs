//! The scenario's `node` options that every server has.

use squall_system::options::OptionKind;
use squall_system::{Sampling, system_options};

system_options! {
    /// The settings of the simulated machines.
    pub struct KernelOptions {
        /// Whether a new, renamed or removed name is only certain to survive a power failure once
        /// its directory has been synced, as POSIX allows. Otherwise, the rules of ext4 apply.
        pub strict_names: bool = false, OptionKind::Flag;
        /// The time after which a TCP connection with unacknowledged data is reset, as by a
        /// firewall that has lost its state. 0 means never.
        pub reset_after: u64 = 0, OptionKind::Duration(0);
        /// The release on which the nodes start: 1 is `previous-command`, and 2 is `command`.
        pub release: u64 = 2, OptionKind::Int(1, 2),
            sample Sampling::Excluded("it needs a previous release");
        /// Whether an HTTP client keeps its connection after it has timed out. The server must then answer
        /// each request or close its connection, by the recovery deadline.
        pub patient_clients: bool = false, OptionKind::Flag,
            sample Sampling::Excluded("a client that hangs up tests more of a server");
        /// The time for which all nodes and clients are paused once the cluster has recovered, so that
        /// locks, sessions and tokens expire. 0 means no pause.
        pub expiry_pause: u64 = 0, OptionKind::Duration(0),
            sample Sampling::Excluded("the minute after the pause costs as much as a seed");
        /// Whether a sweep lists the functions of the server that it has never reached. This doesn't
        /// change any run.
        pub function_coverage: bool = false, OptionKind::Flag;
    }
}
