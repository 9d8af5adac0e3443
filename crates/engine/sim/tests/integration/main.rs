//! Integration tests of `squall-sim`, linked as one binary to keep builds short.

mod chance;
mod disk_calls;
mod disk_model;
mod disk_scripts;
mod network;
mod queue;
