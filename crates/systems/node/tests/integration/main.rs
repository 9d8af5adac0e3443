//! Integration tests for `squall-node`, linked into one binary to keep builds fast.

mod cluster;
mod cluster_support;
mod nested_groups;
mod store_crash;
mod store_faults;
mod store_rot;
mod store_scripts;
mod store_support;
mod storm;
