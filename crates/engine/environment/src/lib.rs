//! The building blocks of a deterministic simulation: virtual time, seeded randomness, a network
//! and disks.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! These components deal only in bytes and times, and know nothing about Raft. They are passive.
//! The caller (`squall-simulator`) owns the event loop, asks the network or a disk for the outcome of
//! an operation, and schedules the consequences itself.
//!
//! * [`EventQueue`] orders scheduled events and provides the virtual clock.
//! * [`KeyedRng`] derives an independent random stream for each purpose from a single seed.
//! * [`Network`] decides whether a message is delayed, lost, duplicated or corrupted. [`partition`]
//!   computes the links to cut for common partition shapes.
//! * [`Disk`] models a file system with a page cache, power failures and I/O faults.
//!
//! # Example
//!
//! ```
//! use squall_environment::{EventQueue, KeyedRng, Network, NetworkOptions};
//!
//! let mut network = Network::new(NetworkOptions::default(), &KeyedRng::new(42));
//! let mut queue = EventQueue::default();
//!
//! // Node 1 sends 100 bytes to node 2. The network only decides when they arrive.
//! let sent = network.send(queue.now(), 1, 2, 100);
//! let arrival = sent.outcome.arrival.expect("the default network loses nothing");
//! queue.push(arrival, "ping");
//!
//! assert_eq!(queue.pop(), Some((arrival, "ping")));
//! assert_eq!(queue.now(), arrival);
//! ```
//!
//! # Determinism
//!
//! The same seed and the same calls always produce the same results. The crate uses no wall clock,
//! threads, floating-point numbers or unordered maps. In addition, the random numbers for a message
//! depend only on its link and its position on that link, and those for a file operation only on
//! its disk and its position there. [`rng`] explains why this matters.
//!
//! Misusing the API is a bug in the caller, and causes a panic.

pub mod disk;
pub mod network;
pub mod partition;
pub mod queue;
pub mod rng;

pub use disk::{
    Disk, DiskFault, DiskFaultRates, DiskFaultSpec, DiskOptions, InjectedDiskFault, PathPrefix,
    PowerLossReport, SharedDisk, SyncScope,
};
pub use network::{
    LinkConditions, LossCause, MessageOutcome, Network, NetworkOptions, SentMessage, corrupt_bytes,
};
pub use queue::EventQueue;
pub use rng::{KeyedRng, RngStream, StreamKey};
pub use squall_system::options::{Delay, Ppm};
