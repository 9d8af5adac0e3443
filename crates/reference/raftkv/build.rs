//! Embeds the source revision for `raftkv --version`.

// Build scripts run outside the simulation, so they may read files and run git.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[path = "build/revision.rs"]
mod revision;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    revision::set("RAFTKV_VERSION", &["sdk", "reference/node", "reference/raftkv"]);
}
