//! `cargo xtask fast`: the build for long sweeps, packages and benches. It is static, has mimalloc, and is made by
//! profile-guided optimisation (*the rustc book*):
//!
//! ```text
//! a build that counts ─> its training ─> llvm-profdata ─> a build that the counts guide
//! ```
//!
//! Without an `llvm-profdata` of the compiler's version there is one build, and a note says so.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{dependencies, hunt, process, soak};

/// The seeds of a training. No bench measures them.
pub(crate) const SEEDS: Range<u64> = 1_000_000..1_000_002;

/// What such a build has beyond an ordinary one.
pub(crate) const FEATURES: &str = "--features=squall/mimalloc,xtask/mimalloc";

/// A program that runs seeds.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Program {
    Squall,
    Zoo,
    Xtask,
}

impl Program {
    fn name(self) -> &'static str {
        match self {
            Program::Squall => "squall",
            Program::Zoo => "zoo",
            Program::Xtask => "xtask",
        }
    }

    /// The arguments of each command of its training. Code that none of them reaches is made small, not fast.
    fn training(self) -> Result<Vec<String>, String> {
        let sweep = format!("sweep {} --no-require --max-fail 0", soak::must_pass()?.join(" "));
        let seed = SEEDS.start;
        Ok(match self {
            Program::Squall => vec![
                format!("{sweep} --seeds {SEEDS:?}"),
                format!("sweep chaos --flaw no-fsync --seeds {SEEDS:?} --no-require"),
                format!("run raftexample --seed {seed}"),
                "shrink latest --budget 2s".to_owned(),
                format!("check {HISTORY}"),
            ],
            Program::Zoo => {
                let each =
                    |sut| format!("{sweep} --seed {seed} -n 1 {}", hunt::flags(sut).join(" "));
                hunt::LINKED.map(each).into()
            }
            Program::Xtask => vec!["bench train".to_owned()],
        })
    }
}

/// A history whose check needs the search.
const HISTORY: &str = "register-500.jsonl";

/// Runs this task again in a fast build.
pub(crate) fn measure() -> Result<(), String> {
    let mut again = Command::new(build(Program::Xtask)?);
    process::run(again.args(std::env::args_os().skip(1)).current_dir(process::root()))
}

/// Builds a program for processors like that of this machine, and returns its path.
pub(crate) fn build(program: Program) -> Result<PathBuf, String> {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2")
        && is_x86_feature_detected!("bmi2")
        && is_x86_feature_detected!("fma")
    {
        // Not `native`: the nodes of a cluster differ, and callgrind lacks the newest instructions.
        return build_with(program, "guided-v3", &["-Ctarget-cpu=x86-64-v3"]);
    }
    build_portable(program)
}

/// The same for every processor of this architecture.
pub(crate) fn build_portable(program: Program) -> Result<PathBuf, String> {
    build_with(program, "guided", &[])
}

/// The last stage has this name and these flags. Steps whose input has not changed are skipped.
fn build_with(program: Program, stage: &str, flags: &[&str]) -> Result<PathBuf, String> {
    let Some(profdata) = profdata()? else {
        eprintln!(
            "note: no profile guides this build; `rustup component add llvm-tools` makes it faster"
        );
        return compile(program, "plain", flags);
    };
    let counting = compile(program, "counting", &["-Cprofile-generate"])?;
    let profile = directory().join(program.name()).with_extension("profdata");
    let changed = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    if changed(&profile) < changed(&counting) {
        let counts = train(program, &counting)?;
        process::run(Command::new(profdata).arg("merge").arg(counts).arg("-o").arg(&profile))?;
    }
    let guide = format!("-Cprofile-use={}", profile.display());
    // One portable build counts for all. A dozen functions differ for newer processors, and get no guidance.
    let quiet = "-Cllvm-args=-no-pgo-warn-mismatch";
    compile(program, stage, &[&[guide.as_str(), quiet], flags].concat())
}

/// Runs the training of `squall` with an ordinary build, which shows that its commands still work.
pub(crate) fn rehearse() -> Result<String, String> {
    train(Program::Squall, &process::squall()?).map(|_| "the training runs".to_owned())
}

fn directory() -> PathBuf {
    process::target().join("fast")
}

/// Builds a program in the directory of a stage.
fn compile(program: Program, stage: &str, flags: &[&str]) -> Result<PathBuf, String> {
    eprintln!("building {} ({stage})", program.name());
    let (host, target) = (dependencies::host()?, directory().join(stage));
    let mut build = process::cargo(&["build", "--quiet", "--profile=dist", "--locked", FEATURES]);
    build.args(["--bin", program.name(), "--target", &host, "--target-dir"]).arg(&target);
    // What only a debugger reads would be four fifths of the file.
    build.env("CARGO_PROFILE_DIST_DEBUG", "false");
    let flags = [flags, &["-Ctarget-feature=+crt-static"]].concat();
    // In this form a path may have spaces.
    process::run(build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")))?;
    Ok(target.join(host).join("dist").join(program.name()))
}

/// Runs the training in an empty directory, and returns the directory of the counts.
fn train(program: Program, counting: &Path) -> Result<PathBuf, String> {
    eprintln!("training {}", program.name());
    let place = directory().join("training").join(program.name());
    // A sweep would resume the last training.
    let _ = fs::remove_dir_all(&place);
    let history = process::root().join("crates/tools/squall/tests/histories").join(HISTORY);
    fs::create_dir_all(&place)
        .and_then(|()| fs::copy(history, place.join(HISTORY)))
        .map_err(|error| format!("{}: {error}", place.display()))?;
    let counts = place.join("counts");
    for arguments in program.training()? {
        let mut command = Command::new(counting);
        command.args(arguments.split(' ')).current_dir(&place);
        process::judged(command.env("LLVM_PROFILE_FILE", counts.join("%m.profraw")))?;
    }
    Ok(counts)
}

/// The tool that reads the counts of this compiler: rustup's, or that of the system.
fn profdata() -> Result<Option<PathBuf>, String> {
    let rustc = |flag| process::output(Command::new("rustc").arg(flag)).map(|(_, said, _)| said);
    let own = Path::new(rustc("--print=target-libdir")?.trim()).with_file_name("bin/llvm-profdata");
    let about = rustc("-vV")?;
    let major =
        about.split_once("LLVM version: ").and_then(|(_, version)| version.split('.').next());
    let system = major.map(|major| format!("llvm-profdata-{major}").into());
    let starts = |tool: &PathBuf| process::output(Command::new(tool).arg("--version")).is_ok();
    Ok([own].into_iter().chain(system).find(starts))
}
