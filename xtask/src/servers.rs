//! Tests of unmodified third-party servers.

use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use xshell::{Shell, cmd};

use crate::repo::{self, Unavailable};
use crate::server_bugs;

/// A server's description, a scenario with its flags, the seeds to sweep, and the known failures that
/// must occur. Any failure that is not in the server's lists is an error.
type Sweep = (&'static str, &'static str, &'static str, &'static [&'static str]);

pub(crate) const SWEEPS: &[Sweep] = &[
    ("etcd", "swarm --set=theme=mixed", "1..21", &[]),
    ("consul", "steady", "1..3", &[]),
    ("nats", "swarm --set=theme=mixed", "1..3", &[]),
    ("vault", "swarm --set=theme=pauses", "17..19", &["deposed-node-stays-active"]),
    ("nomad", "tasks", "1..2", &["snapshot-omits-autopilot"]),
    ("consul-tables", "swarm", "0..10", &["consul-10025", "consul-10656"]),
    ("ovsdb", "swarm --set=theme=first-start", "0..24", &["stopped-while-joining"]),
    ("dqlite", "swarm", "0..8", &["half-written-identity"]),
    ("zookeeper", "swarm --set=node.sync-first-snapshot=1", "0..6", &["first-snapshot-not-synced"]),
    ("etcd-gateway", "swarm --set=theme=mixed", "1..4", &[]),
    ("etcd-observed", "swarm", "0..4", &[]),
    ("patroni", "patroni/lost-writes.toml", "1..2", &["asynchronous-replication"]),
    ("kafka", "swarm --set=theme=procedures", "0..1", &[]),
    ("openraft-rocksdb", "partitions", "1..3", &[]),
    ("d-engine", "swarm", "1..5", &["torn-log", "start-waits-for-all-peers"]),
    ("raftexample", "raftexample/lost-writes.toml", "1..3", &["no-confirmation"]),
    (
        "raft-java",
        "raft-java/overwritten-write.toml",
        "1..3",
        &["overwritten-write-is-acknowledged", "truncated-log-is-unreadable"],
    ),
];

/// The directory with the saved cases of the bugs in servers. Each name starts with a description's.
const CASES: &str = "traces/known-bugs/servers";

/// Installs the servers whose names contain `filter`, sweeps each one, and runs its saved cases.
/// Every seed runs twice, to check that it is deterministic.
pub(crate) fn run(sh: &Shell, filter: &str) -> Result<()> {
    let is_supported = cfg!(all(target_os = "linux", target_arch = "x86_64"));
    ensure!(is_supported, Unavailable("x86-64 Linux".to_owned()));

    let squall = repo::squall(sh)?;
    let prefix = repo::target_dir().join("servers");
    let bin = prefix.join("bin");
    let path = sh.var("PATH")?;
    sh.set_var("PATH", format!("{}:{path}", bin.display()));
    sh.change_dir("crates/third-party/servers");

    test_each(filter, &mut std::io::stdout(), |sweep| {
        install(sh, sweep.0, &prefix)?;
        run_sweep(sh, &squall, sweep)?;
        run_cases(sh, &squall, sweep.0)
    })
}

/// Calls `test` for every server whose name contains `filter`, even after an error, and then writes
/// each one's verdict to `out`.
///
/// # Errors
///
/// Fails if a test failed, or if no name matches. Otherwise, returns [`Unavailable`] if a server
/// could not be tested.
fn test_each(
    filter: &str,
    out: &mut impl Write,
    mut test: impl FnMut(&Sweep) -> Result<()>,
) -> Result<()> {
    let mut summary = Vec::new();
    let mut failed = Vec::new();
    let mut missing = Vec::new();
    for sweep in SWEEPS.iter().filter(|sweep| sweep.0.contains(filter)) {
        let name = sweep.0;
        let verdict = match test(sweep) {
            Ok(()) => "ok".to_owned(),
            Err(error) if error.is::<Unavailable>() => {
                missing.push(name);
                format!("skipped: {error}")
            }
            Err(error) => {
                failed.push(name);
                format!("FAILED: {error:#}")
            }
        };
        summary.push(format!("{name:<16}  {verdict}"));
    }
    ensure!(!summary.is_empty(), "no server has `{filter}` in its name");

    writeln!(out, "\n{}", summary.join("\n"))?;
    ensure!(failed.is_empty(), "these servers failed: {}", failed.join(", "));
    ensure!(missing.is_empty(), Unavailable(format!("the software for {}", missing.join(", "))));
    Ok(())
}

/// Checks that a server's sweep is deterministic, has no new failure, and finds the `required` ones.
fn run_sweep(sh: &Shell, squall: &Path, (name, scenario, seeds, required): &Sweep) -> Result<()> {
    let out = repo::scratch(sh, name)?;
    let is_script = Path::new(scenario).extension() == Some("toml".as_ref());
    // A sweep that names no scenario runs the basic tests, and then `swarm`.
    let scenario = scenario.split(' ').filter(|_| *scenario != "swarm");
    let list = repo::scratch(sh, "known-failures")?.join("list.toml");
    sh.write_file(&list, server_bugs::known_failures(sh, name)?)?;

    let sweep = cmd!(sh, "{squall} sweep {scenario...} --sut server:{name}.toml --seeds {seeds}");
    let sweep = sweep.arg("--known-failures").arg(list).args(["--verify=all", "--out"]).arg(out);
    let summary = repo::summary(sweep)?;
    check_failures(&summary, required)?;

    // A script leads straight to its known failures, which may end every run before the final checks.
    let verdict = &summary["verdict"];
    ensure!(verdict == "pass" || is_script && verdict == "untested", "the verdict is {verdict}");
    Ok(())
}

fn check_failures(summary: &Value, required: &[&str]) -> Result<()> {
    let groups = summary["signatures"].as_array().into_iter().flatten();
    let new = groups.filter(|group| group["status"] == "new");
    let new: Vec<String> =
        new.map(|group| format!("{}: {}", group["sig"], group["reproduce"])).collect();
    ensure!(new.is_empty(), "new failures: {}", new.join(", "));

    let found = repo::matched_failures(summary);
    let missing: Vec<&&str> = required.iter().filter(|name| !found.contains(name)).collect();
    ensure!(missing.is_empty(), "these known failures were not found: {missing:?}");
    Ok(())
}

/// Checks that each saved case of a server still has its failure, and that the server's list of
/// known failures covers it.
fn run_cases(sh: &Shell, squall: &Path, name: &str) -> Result<()> {
    let list = format!("known-failures/{name}.toml");
    let mut problems = Vec::new();
    for case in sh.read_dir(repo::root().join(CASES))? {
        let file = case.file_name().unwrap_or_default().to_string_lossy();
        if !file.starts_with(&format!("{name}-")) || !file.ends_with(".case.toml") {
            continue;
        }

        // A case may name a description that no sweep has used, which Squall won't start unasked.
        let contents: toml::Table = sh.read_file(&case)?.parse()?;
        let sut = contents.get("sut").and_then(toml::Value::as_str);
        let description = sut.and_then(|sut| sut.strip_prefix("server:"));
        let description = description.with_context(|| format!("{file} names no server"))?;
        let trust = format!("--trust=server:{}", repo::root().join(description).display());

        // Another build of the server has other schedules, so the failure may move to another seed.
        let replay = repo::summary(cmd!(sh, "{squall} replay {case} {trust}"))?;
        let is_expected =
            replay["verdict"] == "fail" && replay["violations"][0]["status"] == "expected";
        if !is_expected && replay["verdict"] != "pass" {
            problems.push(format!("{file} no longer reproduces: {replay}"));
            continue;
        }

        // A list belongs to one description, and a variant with other checks has other signatures.
        if !description.ends_with(&format!("servers/{name}.toml")) {
            println!("{file} has its own description, so {list} does not apply");
            continue;
        }

        // A list never applies to the bug that a case expects, so the sweep drops that expectation.
        let seed = replay["seed"].to_string();
        let out = repo::scratch(sh, "case")?;
        let sweep = cmd!(sh, "{squall} sweep {case} --seed {seed} --seeds 1 --out {out}");
        let sweep = sweep.arg("--set=expect={verdict='pass'}");
        let summary = repo::summary(sweep.args(["--verify=none", "--known-failures", &list]))?;
        match repo::matched_failures(&summary).as_slice() {
            [] => problems.push(format!("no entry in {list} matches {file}")),
            entries => println!("{file} is known as {}", entries.join(", ")),
        }
    }

    ensure!(problems.is_empty(), "{}", problems.join("; "));
    Ok(())
}

/// Puts the programs that a description names into `prefix/bin`.
fn install(sh: &Shell, name: &str, prefix: &Path) -> Result<()> {
    let bin = sh.create_dir(prefix.join("bin"))?;
    match name {
        "consul" | "nomad" | "vault" => drop(repo::require(sh, name)?),
        "consul-tables" => drop(repo::require(sh, "consul")?),
        "ovsdb" => {
            repo::require(sh, "ovsdb-server")?;
            repo::require(sh, "socat")?;
        }
        "dqlite" => drop(repo::require(sh, "dqlite-demo")?),
        "zookeeper" => {
            repo::require(sh, "mvn")?;
            cmd!(sh, "sh zookeeper/build.sh").run()?;
        }
        "kafka" => {
            repo::require(sh, "mvn")?;
            let _dir = sh.push_dir(name);
            cmd!(sh, "mvn -q -B dependency:copy-dependencies -DoutputDirectory=target").run()?;
        }
        "patroni" => {
            for program in ["patroni", "postgres", "etcd"] {
                repo::require(sh, program)?;
            }
        }
        "etcd" | "etcd-gateway" | "nats" => {
            repo::require(sh, "go")?;
            // The checkout's path and commit must not change the binaries, and thus the schedules.
            let build = cmd!(sh, "go -C go build -trimpath -buildvcs=false -o {bin}");
            build.args(["./...", "github.com/nats-io/nats-server/v2"]).run()?;
        }
        "etcd-observed" => {
            repo::require(sh, "go")?;
            cmd!(sh, "go -C ../../sdk/go build -o {bin} ./cmd/squall-go").run()?;
            let _dir = sh.push_dir("go");
            cmd!(sh, "{bin}/squall-go observe -trimpath -buildvcs=false -o {bin}/{name} ./etcd")
                .run()?;
        }
        "raftexample" => {
            repo::require(sh, "go")?;
            cmd!(sh, "sh raftexample/build.sh {bin}").run()?;
        }
        "raft-java" => {
            repo::require(sh, "mvn")?;
            let _dir = sh.push_dir("raft-java");
            let bugs = repo::scratch(sh, "raft-java-bugs")?;
            cmd!(sh, "mvn -q -B dependency:copy-dependencies -DoutputDirectory=target").run()?;
            cmd!(sh, "javac -proc:none -cp target/* -d target Server.java Bugs.java").run()?;
            let open = "--add-opens=java.base/java.lang=ALL-UNNAMED";
            cmd!(sh, "java {open} -cp target:target/* Bugs {bugs}").run()?;
        }
        _ => {
            let has_headers = sh.path_exists("/usr/include/rocksdb");
            ensure!(has_headers, Unavailable("Debian's librocksdb-dev".to_owned()));
            let install = cmd!(sh, "cargo install --debug --path rust --root {prefix}");
            install.env("ROCKSDB_LIB_DIR", "/usr/lib/x86_64-linux-gnu").run()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    /// Pretends to test the servers, and returns the result and the lines of the summary.
    fn test_with(filter: &str, missing: &[&str], failing: &[&str]) -> (Result<()>, Vec<String>) {
        let mut out = Vec::new();
        let result = test_each(filter, &mut out, |(name, ..)| {
            ensure!(!missing.contains(name), Unavailable(format!("`{name}`")));
            if failing.contains(name) {
                bail!("a rerun differed");
            }
            Ok(())
        });
        (result, String::from_utf8(out).unwrap().trim().lines().map(Into::into).collect())
    }

    #[test]
    fn later_servers_run_after_a_missing_or_failing_one() {
        let (result, summary) = test_with("", &["etcd"], &["consul", "kafka"]);
        assert_eq!(summary.len(), SWEEPS.len());
        assert_eq!(
            summary[..3],
            [
                "etcd              skipped: `etcd` is not installed",
                "consul            FAILED: a rerun differed",
                "nats              ok",
            ]
        );

        // The nightly suite would only skip the task if this were `Unavailable`.
        let error = result.unwrap_err();
        assert!(!error.is::<Unavailable>());
        assert_eq!(error.to_string(), "these servers failed: consul, kafka");
    }

    #[test]
    fn sweep_must_have_its_known_failures_and_no_others() {
        let summary = |is_expected: bool, runs: u64| {
            let status = if is_expected { "expected" } else { "new" };
            serde_json::json!({
                "verdict": if is_expected { "pass" } else { "fail" },
                "signatures": [{ "sig": "sut/halt", "status": status }],
                "known_failures": [{ "name": "torn-log", "runs": runs }],
            })
        };
        let error = |summary| check_failures(&summary, &["torn-log"]).unwrap_err().to_string();

        check_failures(&summary(true, 1), &["torn-log"]).unwrap();
        assert!(error(summary(false, 1)).starts_with("new failures: \"sut/halt\""));
        assert!(error(summary(true, 0)).contains("not found"));
    }

    #[test]
    fn missing_servers_are_not_a_pass() {
        let error = test_with("", &["vault", "nomad"], &[]).0.unwrap_err();
        assert!(error.is::<Unavailable>());
        assert_eq!(error.to_string(), "the software for vault, nomad is not installed");
    }

    #[test]
    fn filter_must_select_a_server() {
        let (result, summary) = test_with("nats", &["vault"], &["etcd"]);
        result.unwrap();
        assert_eq!(summary, ["nats              ok"]);
        assert!(test_with("ntas", &[], &[]).0.is_err());
    }
}
