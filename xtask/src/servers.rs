//! Tests of unmodified third-party servers.

use std::path::Path;

use anyhow::{Result, ensure};
use xshell::{Shell, cmd};

use crate::repo::{self, Unavailable};

/// Each server's description, a scenario with its flags, the seeds to sweep, and the signatures that
/// must occur. Without any, the sweep must pass.
const SWEEPS: &[(&str, &str, &str, &[&str])] = &[
    ("etcd", "swarm --set=theme=mixed", "1..21", &[]),
    ("consul", "steady", "1..3", &[]),
    ("nats", "swarm --set=theme=mixed", "1..3", &[]),
    ("vault", "swarm", "0..5", &["linearizable/"]),
    ("nomad", "swarm", "0..5", &["server-node-id"]),
    ("ovsdb", "swarm --set=theme=first-start", "0..24", &["database-kv-db-ovsdb-server-does"]),
    ("dqlite", "swarm --set=theme=first-start", "0..14", &["inconsistent-info-yaml"]),
    ("zookeeper", "swarm", "0..5", &["find-valid-snapshots"]),
    ("kafka", "swarm", "0..1", &[]),
    ("openraft-rocksdb", "partitions", "1..3", &[]),
    ("d-engine", "swarm", "9..11", &["liveness/no-progress", "sut/halt"]),
    ("raftexample", "raftexample/lost-writes.toml", "1..3", &["linearizable/lost-update"]),
    ("raft-java", "raft-java/overwritten-write.toml", "1..2", &["sut/halt", "acked-write-lost"]),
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

    for (name, scenario, seeds, signatures) in SWEEPS.iter().filter(|row| row.0.contains(filter)) {
        install(sh, name, &prefix)?;

        let out = repo::scratch(sh, name)?;
        let scenario = scenario.split(' ');
        let sweep =
            cmd!(sh, "{squall} sweep {scenario...} --sut server:{name}.toml --seeds {seeds}");
        let summary = repo::summary(sweep.args(["--verify=all", "--out"]).arg(out))?;

        // The rest of the summary includes the canary's signature.
        let found = summary["signatures"].to_string();
        let expected = if signatures.is_empty() { "pass" } else { "failure" };
        let has_all = signatures.iter().all(|signature| found.contains(signature));
        ensure!(
            summary["conclusion"] == expected && summary["differed"] == 0 && has_all,
            "{name}: expected {signatures:?}, but got {} with {found}; {} reruns differed",
            summary["conclusion"],
            summary["differed"]
        );

        run_cases(sh, &squall, name)?;
    }
    Ok(())
}

/// Checks that each saved case of a server still fails with its signature.
fn run_cases(sh: &Shell, squall: &Path, name: &str) -> Result<()> {
    for case in sh.read_dir(repo::root().join(CASES))? {
        let file = case.file_name().unwrap_or_default().to_string_lossy();
        if file.starts_with(&format!("{name}-")) && file.ends_with(".case.toml") {
            let expected: toml::Table = toml::from_str(&sh.read_file(&case)?)?;
            let summary = repo::summary(cmd!(sh, "{squall} run {case}"))?;
            let signature = expected["expect"]["sig"].as_str();
            ensure!(summary["sig"].as_str() == signature, "{file} no longer reproduces: {summary}");
        }
    }
    Ok(())
}

/// Puts the programs that a description names into `prefix/bin`.
fn install(sh: &Shell, name: &str, prefix: &Path) -> Result<()> {
    let bin = sh.create_dir(prefix.join("bin"))?;
    let require_path = |path, package: &str| {
        ensure!(sh.path_exists(path), Unavailable(format!("Debian's {package}")));
        Ok(())
    };
    match name {
        "consul" | "nomad" | "vault" => drop(repo::require(sh, name)?),
        "ovsdb" => drop(repo::require(sh, "ovsdb-server")?),
        "dqlite" => drop(repo::require(sh, "dqlite-demo")?),
        "kafka" | "zookeeper" => {
            repo::require(sh, "mvn")?;
            let _dir = sh.push_dir(name);
            cmd!(sh, "mvn -q -B dependency:copy-dependencies -DoutputDirectory=target").run()?;
        }
        "etcd" | "nats" => {
            repo::require(sh, "go")?;
            cmd!(sh, "go -C go build -o {bin} ./... github.com/nats-io/nats-server/v2").run()?;
        }
        "raftexample" => {
            require_path("/usr/share/gocode/src/go.etcd.io/etcd/raft", "golang-etcd-server-dev")?;
            let build = cmd!(sh, "go build -o {bin} go.etcd.io/etcd/contrib/raftexample");
            build.env("GO111MODULE", "off").env("GOPATH", "/usr/share/gocode").run()?;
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
            require_path("/usr/include/rocksdb", "librocksdb-dev")?;
            let install = cmd!(sh, "cargo install --debug --path rust --root {prefix}");
            install.env("ROCKSDB_LIB_DIR", "/usr/lib/x86_64-linux-gnu").run()?;
        }
    }
    Ok(())
}
