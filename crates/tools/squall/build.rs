//! Embeds the built-in scenarios, the source revision and toolchain information.

// The determinism lints don't apply to a build script, which reads files and runs git.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[path = "build/revision.rs"]
mod revision;

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

// These only enable features; see Cargo.toml.
use {libc as _, memchr as _, syn as _};

/// The source directories, under `crates`, whose changes mark a build as dirty.
const CRATES: [&str; 7] =
    ["sdk", "engine", "hosts", "tools", "reference/node", "reference/bugs", "cli"];

/// The scenario directory, relative to this package. It is a symbolic link, which `cargo package`
/// replaces with a copy.
const SCENARIOS: &str = "scenarios";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=build");
    revision::set("SQUALL_VERSION", &CRATES);
    toolchain();

    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    println!("cargo::rerun-if-changed={SCENARIOS}");
    let built_in = built_in(&revision::package().join(SCENARIOS));
    fs::write(out.join("built_in.rs"), built_in).expect("cannot write to OUT_DIR");
}

/// Exports the target, the compiler version and a hash of `Cargo.lock`. Together with the source
/// revision, these identify builds that produce the same traces. Also exports the level of
/// optimization, which determines how many seeds a case can afford.
fn toolchain() {
    let set = |name: &str, value: Option<String>| {
        let value = value.unwrap_or_else(|| "unknown".to_owned());
        println!("cargo::rustc-env=SQUALL_{name}={value}");
    };

    set("TARGET", env::var("TARGET").ok());
    set("OPT_LEVEL", env::var("OPT_LEVEL").ok());

    let rustc = env::var_os("RUSTC").expect("cargo sets RUSTC");
    let stdout = Command::new(rustc).arg("--version").output().ok();
    let stdout = stdout.and_then(|output| String::from_utf8(output.stdout).ok());
    set("RUSTC", stdout.and_then(|stdout| stdout.split(' ').nth(1).map(str::to_owned)));

    let package = revision::package();
    // A published package has its own copy of the lock file.
    let locks = [package.join("../../../Cargo.lock"), package.join("Cargo.lock")];
    let lock = locks.iter().find(|path| path.exists()).and_then(|path| {
        println!("cargo::rerun-if-changed={}", path.display());
        revision::git(&package, &["hash-object", "--no-filters", "--", path.to_str()?])
    });
    set("LOCK", lock.and_then(|hash| hash.get(..12).map(str::to_owned)));
}

/// Generates a Rust slice with the name and source of each scenario. The paths are relative to
/// `CARGO_MANIFEST_DIR`, so that output cached from another checkout remains valid.
fn built_in(directory: &Path) -> String {
    let entries = fs::read_dir(directory).expect("cannot read the scenarios directory");
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    files.sort();

    let mut code = String::from("&[\n");
    for file in files {
        let name =
            file.file_stem().expect("a .toml file has a stem").to_string_lossy().into_owned();
        let path = format!("/{SCENARIOS}/{name}.toml");
        let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), {path:?})");
        writeln!(code, "    ({name:?}, include_str!({path})),")
            .expect("writing to a String cannot fail");
    }
    code.push_str("]\n");
    code
}
