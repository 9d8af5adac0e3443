//! Copies the published source of walogs, replacing `std::fs` with `squall_kit::fs`.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

/// The workspace manifest, whose lock file selects the version of walogs.
const WORKSPACE: &str = "../../../../../Cargo.toml";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let sources = published().with_file_name("src");
    for entry in fs::read_dir(sources).expect("walogs has a src directory") {
        let path = entry.expect("the directory is readable").path();
        let text = fs::read_to_string(&path).expect("the source file is readable");
        // `include!` rejects inner doc comments.
        let lines = text.lines().filter(|line| !line.starts_with("//!"));
        let text: String =
            lines.map(|line| line.replace("std::fs", "squall_kit::fs") + "\n").collect();
        fs::write(out.join(path.file_name().expect("the path has a file name")), text)
            .expect("a copy");
    }
}

/// Returns the path of the walogs manifest in cargo's registry cache.
fn published() -> PathBuf {
    let mut cargo = Command::new(env::var_os("CARGO").expect("cargo sets CARGO"));
    cargo.args(["metadata", "--format-version", "1", "--manifest-path", WORKSPACE]);
    cargo.arg("--filter-platform").arg(env::var_os("HOST").expect("cargo sets HOST"));
    let output = cargo.output().expect("`cargo metadata` runs");
    let text = String::from_utf8_lossy(&output.stdout);
    let mut words = text.split('"');
    let is_it = |word: &&str| word.contains("/walogs-0") && word.ends_with("/Cargo.toml");
    let found = words.find(is_it).map(PathBuf::from);
    found.unwrap_or_else(|| {
        panic!("walogs was not found: {}", String::from_utf8_lossy(&output.stderr))
    })
}
