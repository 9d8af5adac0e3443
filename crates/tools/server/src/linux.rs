//! The runner: a small kernel that stands between a traced process and the simulator.

mod affinity;
mod calls;
mod client;
mod clock;
mod descriptor;
mod fs;
mod http;
mod journal;
mod kernel;
mod log;
mod node;
mod process;
mod sys;
mod watchdog;

pub use node::ServerNode;
