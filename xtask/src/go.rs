//! etcd's own Raft library, as Debian packages its source, behind the pipes of `squall`; and etcd's own example of
//! a store, as real processes.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process;

/// Where Debian's `golang-etcd-server-dev` puts the library.
const SOURCES: &str = "/usr/share/gocode";

/// Seeds of each scenario.
const SEEDS: &str = "0..2";

/// Scenarios that it is put through.
const SCENARIOS: [&str; 3] = ["membership", "chaos", "crashes"];

/// A scenario in which raftexample must lose writes that it has acknowledged.
const LOST_WRITES: &str = "crates/systems/adapters/libraries/raftexample/lost-writes.toml";

/// Builds the program and runs it through storms; nothing is downloaded.
/// Fails if a storm finds something, or if the flaw that the program can have is not found.
pub(crate) fn go() -> Result<String, String> {
    let library = Path::new(SOURCES).join("src/go.etcd.io/etcd/raft");
    if !library.is_dir() || Command::new("go").arg("version").output().is_err() {
        return Ok("SKIP go: install golang-go and golang-etcd-server-dev".to_owned());
    }
    let program = build("etcdraft", ".")?;
    let squall = process::squall()?;
    let sut = format!("exec:{}", program.display());
    let sweep = |sut: &str, scenarios: &[&str]| {
        let out = process::target().join("go-storm");
        // The results are for people, and not to be resumed.
        let _ = std::fs::remove_dir_all(&out);
        let mut sweep = Command::new(&squall);
        sweep.arg("sweep").args(scenarios).args(["--seeds", SEEDS, "--sut", sut]);
        sweep.args(["--no-require", "--max-fail", "0"]).arg("--out").arg(out);
        process::output(sweep.current_dir(process::root()))
    };
    let (code, output, complaint) = sweep(&sut, &SCENARIOS)?;
    if code != 0 {
        return Err(format!("go: a storm ends with {code}\n{output}{complaint}"));
    }
    let (code, output, _) = sweep(&format!("{sut} -no-sync"), &["crashes"])?;
    if code != 100 {
        return Err(format!("go: nobody noticed that the log is never synced ({code})\n{output}"));
    }
    process::run(tool("test").args(["-vet=off", "."]))?;
    let mut verify = Command::new(&squall);
    verify.args(["corpus", "verify", "--dir"]).arg(process::root().join("traces/known-bugs/etcd"));
    // The case names the program in this directory.
    process::run(verify.current_dir(process::target()))?;
    let found = raftexample(&squall)?;
    Ok(format!("go: {SEEDS} of {} pass, -no-sync is found; {found}", SCENARIOS.join(", ")))
}

/// Shows on etcd's `contrib/raftexample` what the scenario of that name predicts: it reads without asking others,
/// and acknowledges before it commits.
fn raftexample(squall: &Path) -> Result<String, String> {
    let program = build("raftexample", "go.etcd.io/etcd/contrib/raftexample")?;
    for scenario in [PathBuf::from("processes"), process::root().join(LOST_WRITES)] {
        let history = failing_history(squall, &program, &scenario)?;
        let porcupine = history.with_file_name("porcupine.json");
        let mut export = Command::new(squall);
        export.arg("export").arg(&history).args(["--to", "porcupine", "--out"]).arg(&porcupine);
        process::run(&mut export)?;
        for file in [history, porcupine] {
            let (code, output, _) = process::output(Command::new(squall).arg("check").arg(&file))?;
            if code != 100 {
                return Err(format!(
                    "go: the check of {} ends with {code}\n{output}",
                    file.display()
                ));
            }
        }
    }
    Ok("raftexample reads stale values and loses writes".to_owned())
}

/// Runs storms until a history is not linearizable. Real time decides, so there are several tries.
fn failing_history(squall: &Path, program: &Path, scenario: &Path) -> Result<PathBuf, String> {
    let kept = process::target().join("raftexample-storm");
    let mut last = String::new();
    for seed in 1..=4 {
        let _ = std::fs::remove_dir_all(&kept);
        let mut torture = Command::new(squall);
        torture.arg("torture").arg(scenario).args(["--interface", "raftexample", "--time", "3s"]);
        torture.arg("--program").arg(program).arg("--keep").arg(&kept);
        let (code, output, complaint) =
            process::output(torture.args(["--seed", &seed.to_string()]))?;
        match code {
            100 if output.contains("linearizable/") => return Ok(kept.join("history.jsonl")),
            _ => last = format!("the last one ended with {code}\n{output}{complaint}"),
        }
    }
    Err(format!("go: four storms of {} found nothing in raftexample; {last}", scenario.display()))
}

/// Builds a program from a package; nothing is downloaded.
fn build(name: &str, package: &str) -> Result<PathBuf, String> {
    let program = process::target().join(name);
    process::run(tool("build").arg("-o").arg(&program).arg(package))?;
    Ok(program)
}

/// A command of Go on Debian's sources.
fn tool(verb: &str) -> Command {
    let mut go = Command::new("go");
    // The linker cannot describe a variable that belongs to another package.
    go.args([verb, "-ldflags=-w"]).current_dir(process::root().join("crates/tools/subprocess/go"));
    go.env("GO111MODULE", "off").env("GOPATH", SOURCES).env("GOFLAGS", "");
    go
}
