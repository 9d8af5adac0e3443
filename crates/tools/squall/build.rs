//! What the program carries of the repository: its scenarios, and which revision it is.

// A build script is outside the simulation: it reads files and asks git.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[path = "build/revision.rs"]
mod revision;

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// The crates of which `squall` is made.
const CRATES: [&str; 6] = ["sdk", "engine", "tools", "systems/node", "systems/bugs", "systems/cli"];

/// Where the scenarios are, from the directory of this package: a link, which becomes a directory in
/// what `cargo package` makes.
const SCENARIOS: &str = "scenarios";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=build");
    revision::set("SQUALL_VERSION", &CRATES);
    toolchain();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo names it"));
    println!("cargo::rerun-if-changed={SCENARIOS}");
    let stock = stock(&revision::package().join(SCENARIOS));
    fs::write(out.join("stock.rs"), stock).expect("OUT_DIR can be written");
}

/// What a build depends on besides its source: two programs that agree in all of it run the same
/// events.
fn toolchain() {
    let set = |name: &str, value: Option<String>| {
        let value = value.unwrap_or_else(|| "unknown".to_owned());
        println!("cargo::rustc-env=SQUALL_{name}={value}");
    };
    set("TARGET", env::var("TARGET").ok());
    let rustc = env::var_os("RUSTC").expect("cargo names it");
    let said = Command::new(rustc).arg("--version").output().ok();
    let said = said.and_then(|output| String::from_utf8(output.stdout).ok());
    set("RUSTC", said.and_then(|said| said.split(' ').nth(1).map(str::to_owned)));
    let package = revision::package();
    // `cargo package` puts the file into the package.
    let locks = [package.join("../../../Cargo.lock"), package.join("Cargo.lock")];
    let lock = locks.iter().find(|path| path.exists()).and_then(|path| {
        println!("cargo::rerun-if-changed={}", path.display());
        revision::git(&package, &["hash-object", "--no-filters", "--", path.to_str()?])
    });
    set("LOCK", lock.and_then(|hash| hash.get(..12).map(str::to_owned)));
}

/// The scenarios in a directory, as a slice of names and texts in Rust. Their paths begin where the
/// program is compiled: what was built in another checkout names no file of that one.
fn stock(directory: &Path) -> String {
    let entries = fs::read_dir(directory).expect("the repository has scenarios");
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    files.sort();
    let mut code = String::from("&[\n");
    for file in files {
        let name = file.file_stem().expect("it has an extension").to_string_lossy().into_owned();
        let path = format!("/{SCENARIOS}/{name}.toml");
        let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), {path:?})");
        writeln!(code, "    ({name:?}, include_str!({path})),").expect("a string takes all");
    }
    code.push_str("]\n");
    code
}
