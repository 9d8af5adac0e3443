//! The runner: a small kernel that stands between traced processes and the simulator.

mod abi;
mod affinity;
mod calls;
mod client;
mod clock;
mod descriptor;
mod disk;
mod elf;
mod fs;
mod futex;
mod http;
mod inet;
mod interfaces;
mod kernel;
mod locks;
mod log;
mod memory;
mod node;
mod outside;
mod patch;
mod pipe;
mod process;
mod scheduler;
mod signal;
mod socket;
mod special;
mod sys;
mod timer;
mod tracee;
mod unix;
mod watchdog;

pub use node::ServerNode;
