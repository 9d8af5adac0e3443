//! Integration tests for `squall-sim`, linked into one binary to keep builds short.

mod chance;
mod disk_calls;
mod disk_model;
mod disk_scripts;
mod network;
mod queue;
