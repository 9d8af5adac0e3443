//! Integration tests of `squall-node`, linked as one binary to keep builds short.

mod cluster;
mod cluster_support;
mod forced;
mod nested_groups;
mod store_crash;
mod store_faults;
mod store_rot;
mod store_scripts;
mod store_support;
mod storm;
