//! Tests of `squall torture`: planning, argument errors, and short runs against real processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use crate::test_dir::{CompletedProcess, TestDir, example, kill_command};

/// Returns the path of a `raftkv` binary from the same build as `squall`.
fn raftkv() -> &'static str {
    static PATH: OnceLock<String> = OnceLock::new();
    PATH.get_or_init(|| example("raftkv-fixture").display().to_string())
}

/// Returns the `/proc` entries of the raftkv processes whose command line contains `path`.
fn processes(path: &Path) -> Vec<PathBuf> {
    let path = path.to_str().expect("the path is valid UTF-8");
    let entries = fs::read_dir("/proc").expect("Linux").flatten().map(|entry| entry.path());
    let names = |entry: &PathBuf| {
        let line = fs::read(entry.join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).into_owned();
        line.starts_with(raftkv()) && line.contains(path)
    };
    entries.filter(names).collect()
}

fn torture(tmp: &TestDir, arguments: &[&str]) -> CompletedProcess {
    tmp.run(&[&["torture", "--program", raftkv()], arguments].concat())
}

#[test]
fn third_party_interface_accepts_scripted_operations() {
    let tmp = TestDir::empty("torture-script");
    tmp.write("s.toml", "about = 'x'\nop = [{ client = 1, at = '1s', get = { key = 'x' } }]");
    let flags = ["--interface", "raftexample", "--program", "unused", "--dry-run"];
    let result = tmp.run(&[&["torture", "s.toml"], &flags[..]].concat());
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
fn torture_plan_matches_simulator_plan() {
    let tmp = TestDir::with_scenarios("torture-plan");
    let plan = |seed, command: &[&str]| {
        let result = tmp.run(&[command, &["--seed", seed, "--dry-run"]].concat());
        assert_eq!(result.code, 0, "{result:?}");
        result.stdout
    };
    let one = plan("3", &["torture", "process-faults", "--time", "10s"]);
    assert_eq!(one, plan("3", &["torture", "process-faults", "--time", "10s"]));
    assert_eq!(
        one,
        plan("3", &["torture", "--time", "10s"]),
        "the default scenario is `process-faults`"
    );
    assert_eq!(one, plan("3", &["run", "process-faults"]));
    assert_ne!(one, plan("4", &["torture", "process-faults", "--time", "10s"]));
    assert!(one.contains("crash") && one.contains("partition"), "{one}");
}

#[test]
fn invalid_arguments_are_rejected_before_starting() {
    let tmp = TestDir::empty("torture-wrong");
    fs::create_dir(tmp.path("kept")).expect("cannot create directory");
    tmp.write("kept/file", "");
    for (arguments, words) in [
        (&["--program", "nowhere"][..], "cannot find the --program executable `nowhere`"),
        (&["--program", raftkv(), "--out", "kept"], "is not empty"),
        (&["nothing"], "cannot find scenario `nothing`"),
        (&["--time", "2"], "expected a number and a unit"),
        (&["--nodes", "64"], "64"),
    ] {
        let result = tmp.run(&[&["torture"], arguments].concat());
        assert!(result.code == 2 && result.stderr.contains(words), "{words}: {result:?}");
    }
}

#[test]
fn raftkv_survives_kills_partitions_and_pauses() {
    let tmp = TestDir::empty("torture-passes");
    // Six seconds is enough for each fault to fire several times, although not for membership
    // changes.
    let result =
        torture(&tmp, &["--seed", "2", "--time", "6s", "--out", "kept", "--format", "json"]);
    assert_eq!(result.code, 0, "{result:?}");
    let output = result.json();
    let count = |name: &str| output[name].as_u64().unwrap_or(0);
    assert!(count("ok") > 100 && count("kills") > 3, "{output}");
    assert_eq!(
        count("starts") - count("kills"),
        3,
        "every killed node should be restarted: {output}"
    );
    assert!(result.stderr.contains("the run cannot be replayed"), "{result:?}");
    let history =
        fs::read_to_string(tmp.path("kept/history.jsonl")).expect("cannot read the history");
    for client in 1..=5 {
        let wrote = history.contains(&format!("\"key\":\"end{client}\""));
        assert!(wrote, "c{client} completed no write after healing");
    }
    let checked = tmp.run(&["check", "kept/history.jsonl", "--format", "json"]);
    assert_eq!(checked.code, 0, "{checked:?}");
    assert_eq!(checked.json()["operations"], output["check"]["operations"]);
    assert_eq!(processes(&tmp.path("kept")), Vec::<PathBuf>::new());
}

/// A scenario that wipes disks. Only the first wipe happens, because it uses up the only spare
/// node.
const WIPES: &str = "about = 'x'
cluster = { nodes = 3, spares = 1 }
budget = { data-loss = 1 }
limits = { duration = '5s' }
[[swarm]]
disk = { on = 1, every = '200ms', for = '100ms', target = 'any', what = 'wipe' }
";

#[test]
fn wiped_member_is_replaced_while_clients_use_tls() {
    let tmp = TestDir::empty("torture-wipe");
    tmp.write("wipes.toml", WIPES);
    let flags = "wipes.toml --seed 1 --client-tls --filler-mib 2 --out kept --format json";
    let result = torture(&tmp, &flags.split(' ').collect::<Vec<_>>());
    assert_eq!((result.code, result.json()["faults"]["disk"].as_u64()), (0, Some(1)), "{result:?}");
    let spare = fs::read_to_string(tmp.path("kept/n4.log")).expect("the spare should have started");
    assert!(spare.contains("serving clients at https://"), "{spare}");
}

#[test]
fn raftexample_compatibility_mode_fails() {
    let tmp = TestDir::empty("torture-compat");
    let seeds = ["1", "2", "3", "4"];
    let flags = ["--compat", "raftexample", "--time", "2s", "--format", "json", "--seed"];
    let result = seeds.iter().map(|seed| torture(&tmp, &[&flags[..], &[*seed]].concat()));
    let failed =
        result.into_iter().find(|result| result.code == 100).expect("expected a failing seed");
    let output = failed.json();
    assert!(output["sig"].as_str().is_some_and(|sig| sig.starts_with("linearizable/")), "{output}");
    let history = output["history"].as_str().expect("the history should be saved");
    assert_eq!(tmp.run(&["check", history]).code, 100);
}

/// An `--interface` file that describes raftkv as if it were a third-party store. Each node gets
/// its own proxy URLs in `{cluster}`, so the cluster id must come from a label.
const STORE: &str = r#"
command = ["--id", "{id}", "--cluster", "{cluster}", "--port", "{port}", "--data-dir", "{data}", "--stop-with-stdin",
           "--bootstrap-label", "torture"]
put = { method = "PUT", path = "/v1/kv/{key}", body = "{value}", done = [204] }
get = { method = "GET", path = "/v1/kv/{key}", done = [200], absent = [404] }
"#;

#[test]
fn interface_file_describes_a_third_party_store() {
    let tmp = TestDir::empty("torture-described");
    tmp.write("store.toml", STORE);
    let flags = ["--interface", "store.toml", "--seed", "1", "--time", "2s", "--format", "json"];
    let result = torture(&tmp, &flags);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.json()["ok"].as_u64() > Some(50), "{result:?}");
    tmp.write("store.toml", STORE.replace("absent", "missing"));
    let result = torture(&tmp, &flags);
    assert!(result.code == 2 && result.stderr.contains("unknown field `missing`"), "{result:?}");
}

#[test]
fn interrupted_torture_cleans_up() {
    let tmp = TestDir::empty("torture-interrupted");
    let mut command = tmp.squall(&["torture", "--program", raftkv(), "--time", "5m"]);
    command.env("TMPDIR", tmp.path("")).stdout(Stdio::null()).stderr(Stdio::null());
    let mut squall = command.spawn().expect("cannot start squall");
    let until = Instant::now() + Duration::from_secs(30);
    while processes(&tmp.path("")).len() < 3 {
        assert!(Instant::now() < until, "timed out waiting for three processes");
        std::thread::sleep(Duration::from_millis(20));
    }
    let pid = squall.id().to_string();
    let sent = kill_command().args(["-INT", &pid]).status().expect("cannot run kill");
    assert!(sent.success());
    let status = squall.wait().expect("cannot wait for squall");
    assert_eq!(status.code(), Some(130));
    assert_eq!(processes(&tmp.path("")), Vec::<PathBuf>::new());
    assert_eq!(tmp.entries(), Vec::<String>::new());
}
