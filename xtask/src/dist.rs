//! `cargo xtask dist`: what people install without Rust. It makes an archive with the program, its manual
//! and completions, a Debian package, a list of all that is in the program (CycloneDX), a file for containers, and
//! checksums. Equal programs make equal archives.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;

use crate::{dependencies, fast, process};

/// What goes into the archives.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// A program that is built already, instead of a portable fast build.
    #[arg(long, value_name = "PATH")]
    pub(crate) program: Option<PathBuf>,
    /// A new directory for the files; `target/packages` if not given, which is emptied first.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
}

/// Where a shell looks for completions, below `/usr/share`.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/squall"),
    ("fish", "fish/vendor_completions.d/squall.fish"),
    ("zsh", "zsh/vendor-completions/_squall"),
];

/// A program without libraries needs nothing else.
const CONTAINER: &str =
    "FROM scratch\nCOPY squall /squall\nWORKDIR /data\nENTRYPOINT [\"/squall\"]\n";

/// Makes all files.
/// Fails if the program cannot be built or started, or a tool is missing.
pub(crate) fn dist(options: &Options) -> Result<String, String> {
    let host = dependencies::host()?;
    let program = match &options.program {
        Some(path) => {
            path.canonicalize().map_err(|error| format!("{}: {error}", path.display()))?
        }
        None => fast::build_portable(fast::Program::Squall)?,
    };
    let dist = options.out.clone().unwrap_or_else(|| {
        let dist = process::target().join("packages");
        // Cargo has a directory `dist` there, of the profile.
        let _ = fs::remove_dir_all(&dist);
        dist
    });
    let name = format!("squall-{}-{host}", env!("CARGO_PKG_VERSION"));
    let usr = dist.join(&name).join("usr");
    fill(&program, &usr)?;
    // The same times and owners in every build.
    let plain = ["--sort=name", "--mtime=@0", "--owner=0", "--group=0", "--numeric-owner", "-czf"];
    let archive = format!("{name}.tar.gz");
    run(Command::new("tar").args(plain).arg(&archive).arg(&name).current_dir(&dist))?;
    let package = debian(&dist, &usr)?;
    fs::remove_dir_all(dist.join(&name)).map_err(|error| error.to_string())?;
    let sbom = format!("{name}.cdx.json");
    write(&dist.join(&sbom), &dependencies::contents()?)?;
    fs::copy(&program, dist.join("squall")).map_err(|error| error.to_string())?;
    write(&dist.join("Containerfile"), CONTAINER)?;
    let files: Vec<String> = [Some(archive), package, Some(sbom)].into_iter().flatten().collect();
    let sums = run(Command::new("sha256sum").args(&files).current_dir(&dist))?;
    write(&dist.join(format!("{name}.sha256")), &sums)?;
    Ok(format!("dist: {} in {}", files.join(", "), dist.display()))
}

/// The program and what belongs to it, as below `/usr`.
fn fill(program: &Path, usr: &Path) -> Result<(), String> {
    let root = process::root();
    for (from, to) in [
        (program, "bin/squall"),
        (&root.join("LICENSE"), "share/doc/squall/copyright"),
        (&root.join("README.md"), "share/doc/squall/README.md"),
        (&root.join("crates/tools/squall/CHANGELOG.md"), "share/doc/squall/CHANGELOG.md"),
    ] {
        let to = usr.join(to);
        fs::create_dir_all(to.parent().expect("it has a directory")).map_err(|e| e.to_string())?;
        fs::copy(from, to).map_err(|error| format!("{}: {error}", from.display()))?;
    }
    run(Command::new(program).arg("man").arg(usr.join("share/man/man1")))?;
    for (shell, file) in COMPLETIONS {
        let mut command = Command::new(program);
        write(&usr.join("share").join(file), &run(command.args(["completions", shell]))?)?;
    }
    Ok(())
}

/// Makes the Debian package, and returns its name; none where there is no `dpkg`.
fn debian(dist: &Path, usr: &Path) -> Result<Option<String>, String> {
    let Ok(architecture) = run(Command::new("dpkg").arg("--print-architecture")) else {
        return Ok(None);
    };
    let (version, architecture) = (env!("CARGO_PKG_VERSION"), architecture.trim());
    let control = format!(
        "Package: squall\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: the authors of Squall\n\
         Section: devel\nPriority: optional\nDescription: deterministic simulation testing for Raft\n"
    );
    let root = usr.parent().expect("it is in a directory");
    write(&root.join("DEBIAN/control"), &control)?;
    let name = format!("squall_{version}_{architecture}.deb");
    let mut command = Command::new("dpkg-deb");
    command.env("SOURCE_DATE_EPOCH", "0").args(["--root-owner-group", "--build"]);
    run(command.arg(root).arg(dist.join(&name)))?;
    Ok(Some(name))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::create_dir_all(path.parent().expect("it has a directory"))
        .and_then(|()| fs::write(path, text))
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// Runs a program, and returns what it wrote to stdout.
fn run(command: &mut Command) -> Result<String, String> {
    match process::output(command)? {
        (0, stdout, _) => Ok(stdout),
        (code, _, stderr) => Err(format!("{command:?} ended with {code}\n{stderr}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stands for the program: it writes a manual page, and completions.
    const PROGRAM: &str = "#!/bin/sh
if [ \"$1\" = man ]; then mkdir -p \"$2\"; echo page > \"$2/squall.1\"; else echo \"for $2\"; fi
";

    #[test]
    fn archives_hold_what_people_install() {
        let directory = std::env::temp_dir().join(format!("squall-dist-{}", std::process::id()));
        let program = directory.join("squall");
        write(&program, PROGRAM).expect("a program");
        run(Command::new("chmod").arg("+x").arg(&program)).expect("it can be started");
        let dist = directory.join("dist");
        let options = Options { program: Some(program), out: Some(dist.clone()) };
        let said = super::dist(&options).expect("everything is made");
        let sums =
            said.split([' ', ',']).find(|word| word.ends_with(".tar.gz")).expect("an archive");
        let sums = sums.replace(".tar.gz", ".sha256");
        run(Command::new("sha256sum").args(["-c", &sums]).current_dir(&dist)).expect("they hold");
        let archive = dist.join(sums.replace(".sha256", ".tar.gz"));
        let inside = run(Command::new("tar").arg("-tf").arg(archive)).expect("files");
        for file in ["/usr/bin/squall", "/usr/share/man/man1/squall.1", "/usr/share/fish/"] {
            assert!(inside.contains(file), "{inside}");
        }
        let list =
            fs::read_to_string(dist.join(sums.replace(".sha256", ".cdx.json"))).expect("a list");
        assert!(
            list.contains("pkg:cargo/raft@0.7.0") && !list.contains("pkg:cargo/proptest@"),
            "{list}"
        );
        fs::remove_dir_all(directory).expect("removed");
    }
}
