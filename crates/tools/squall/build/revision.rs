//! Determines the source revision of a build. Shared by the build scripts of `squall` and `raftkv`.
//!
//! The result is `VERSION+HASH`, with a `-dirty` suffix if the sources have uncommitted changes, or
//! `VERSION+unknown` outside a git repository. A published package takes the hash from the
//! `.cargo_vcs_info.json` file that `cargo package` adds.
//!
//! The revision is that of the checkout when the sources were last compiled. A commit alone doesn't
//! refresh it, because that would recompile the library and everything that depends on it. For
//! example, if you edit, build and then commit, the build keeps the parent's hash and `-dirty`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// The length of the abbreviated commit hash.
const DIGITS: usize = 12;

/// Sets the compile-time environment variable `variable` to the version and revision, and tells
/// cargo when to rerun the build script. A second variable, with the suffix `_DATE`, has the date of
/// the commit, or `unknown` if git doesn't have that commit.
///
/// `crates` lists the directories, under `crates`, whose changes mark the build as dirty.
pub(crate) fn set(variable: &str, crates: &[&str]) {
    let root = package().join("../../..");
    let version = env::var("CARGO_PKG_VERSION").expect("cargo sets CARGO_PKG_VERSION");
    let revision = packaged().or_else(|| from_git(&root, crates));
    let date = revision.as_deref().and_then(|revision| commit_date(&root, revision));

    let revision = revision.unwrap_or_else(|| "unknown".to_owned());
    let date = date.unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env={variable}={version}+{revision}");
    println!("cargo::rustc-env={variable}_DATE={date}");
}

/// Returns the date on which `revision` was committed, such as `2027-01-08`.
fn commit_date(root: &Path, revision: &str) -> Option<String> {
    let hash = revision.trim_end_matches("-dirty");
    git(root, &["log", "-1", "--no-show-signature", "--format=%cs", hash, "--"])
}

/// Returns the package directory. This is read at run time rather than with `env!`, because the
/// compiled build script may be reused in another checkout.
pub(crate) fn package() -> PathBuf {
    env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets CARGO_MANIFEST_DIR").into()
}

/// Returns the revision recorded by `cargo package`, if this is a packaged crate.
fn packaged() -> Option<String> {
    let path = package().join(".cargo_vcs_info.json");
    let text = fs::read_to_string(path).ok()?;
    let (_, rest) = text.split_once("\"sha1\"")?;
    let hash: String = rest.chars().filter(char::is_ascii_hexdigit).take(DIGITS).collect();
    let is_dirty = text.contains("\"dirty\": true");
    Some(if is_dirty { format!("{hash}-dirty") } else { hash })
}

fn from_git(root: &Path, crates: &[&str]) -> Option<String> {
    // If the source is vendored into another repository, that repository's revision is irrelevant.
    let top = PathBuf::from(git(root, &["rev-parse", "--show-toplevel"])?);
    if top.canonicalize().ok()? != root.canonicalize().ok()? {
        return None;
    }

    let hash = git(root, &["rev-parse", "HEAD"])?;
    let mut sources: Vec<String> =
        ["Cargo.toml", "Cargo.lock", "scenarios", ":!*/tests/*", ":!*.md"]
            .map(str::to_owned)
            .to_vec();
    sources.extend(crates.iter().map(|directory| format!("crates/{directory}")));
    let sources: Vec<&str> = sources.iter().map(String::as_str).collect();
    let changes = git(root, &[&["status", "--porcelain", "--"], &*sources].concat())?;

    // Only watch tracked files, because tests save their runs in these directories.
    let tracked = git(root, &[&["ls-files", "--"], &*sources].concat())?;
    for path in tracked.lines().map(|file| root.join(file)).filter(|path| path.exists()) {
        println!("cargo::rerun-if-changed={}", path.display());
    }

    let hash = hash.get(..DIGITS)?;
    Some(if changes.is_empty() { hash.to_owned() } else { format!("{hash}-dirty") })
}

/// Runs git and returns its trimmed output, or `None` if git is missing or fails.
pub(crate) fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // Don't lock the index, which could make the user's own git commands fail.
    command.current_dir(root).env("GIT_OPTIONAL_LOCKS", "0").args(arguments);
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
