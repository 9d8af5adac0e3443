//! The world: virtual time, keyed chance, a network and disks. It knows bytes and times, not
//! Raft.
//!
//! The testbed asks: the queue for what is due, the network for the fate of a message, a disk for
//! what a loss of power leaves. Nothing here calls back, waits, prints or fails. A wrong use
//! panics, because it is a mistake of the testbed.
//!
//! * [`queue`]: where time comes from.
//! * [`chance`]: where random numbers come from.
//! * [`network`], [`partition`]: where a message is lost, duplicated, delayed or cut off.
//! * [`disk`]: where an unsynced write vanishes.
//!
//! **Invariant:** the random words of a message depend on its link and number alone, those of a
//! file operation on its disk and number. Removing a fault changes no other draw.
//!
//! **Invariant:** no wall clock, no thread, no float, no map without order.

pub mod chance;
pub mod disk;
pub mod network;
pub mod partition;
pub mod queue;

pub use chance::{Chance, Stream, StreamName};
pub use disk::{
    Disk, DiskFault, DiskOptions, InjectedFault, Loss, PathPrefix, Rates, SharedDisk, Trouble,
};
pub use network::{Fate, LossCause, Network, NetworkOptions, Quality, Sent, damage};
pub use queue::Queue;
pub use squall_system::options::{Delay, Ppm};
