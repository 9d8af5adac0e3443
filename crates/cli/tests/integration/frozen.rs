//! Tests that the files of earlier builds, in `traces/frozen`, still open.
//!
//! The expected values come from the files themselves, read as plain JSON or TOML. A command that
//! only reads must agree with them. One that simulates must accept the file, but may run differently.

#[path = "../../../../traces/frozen/2a448a733/adapter.rs"]
#[rustfmt::skip]
mod adapter;

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use squall_scenario::FeatureKind;
use squall_sweep::RunRecord;

use crate::html_report::embedded_data;
use crate::test_dir::{CompletedProcess, TestDir};

/// Whether the frozen subprocess and server, which are shell scripts, can run here.
const RUNS_SERVERS: bool = cfg!(all(target_os = "linux", target_arch = "x86_64"));

/// The exit codes of a simulation that has a verdict: a pass, a failure, or another run than the
/// recorded one.
const SIMULATED: [i32; 3] = [0, 7, 100];

/// Returns a copy of each frozen folder that has the file `name`.
fn folders_with(name: &str) -> Vec<TestDir> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../traces/frozen");
    let folders = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().path());
    let copies: Vec<TestDir> = std::collections::BTreeSet::from_iter(folders)
        .into_iter()
        .filter(|folder| folder.join(name).exists())
        .map(copy)
        .collect();
    assert!(!copies.is_empty(), "no folder has {name}");
    copies
}

fn copy(folder: PathBuf) -> TestDir {
    fn copy_files(from: &Path, to: &Path) {
        fs::create_dir_all(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            let target = to.join(entry.file_name());
            if entry.path().is_dir() {
                copy_files(&entry.path(), &target);
            } else {
                fs::copy(entry.path(), target).unwrap();
            }
        }
    }

    let tmp = TestDir::empty(&folder.file_name().unwrap().to_string_lossy());
    copy_files(&folder, &tmp.path(""));
    tmp
}

/// Runs a command, and checks that it exits with one of the `codes`.
#[track_caller]
fn run(tmp: &TestDir, line: &str, codes: &[i32]) -> CompletedProcess {
    let result =
        CompletedProcess::from_output(tmp.shell(&format!("squall {line}")).output().unwrap());
    assert!(codes.contains(&result.code), "{:?}: {line}: {result:?}", tmp.path(""));
    assert!(!result.stderr.contains("doesn't know"), "{line}: {result:?}");
    result
}

fn json_lines(bytes: &[u8]) -> Vec<Value> {
    serde_json::Deserializer::from_slice(bytes).into_iter().map(Result::unwrap).collect()
}

/// Sorts the kinds of event that a node declares, which are a set.
fn with_sorted_reports(mut event: Value) -> Value {
    if let Some(Value::Array(kinds)) = event.get_mut("reports") {
        kinds.sort_by_key(Value::to_string);
    }
    event
}

/// Opens a trace with every command that reads it without its system.
fn check_reading(tmp: &TestDir, trace: &str) {
    let lines = json_lines(&zstd::decode_all(&*fs::read(tmp.path(trace)).unwrap()).unwrap());
    let footer = lines.last().unwrap();

    let listed = run(tmp, &format!("inspect {trace} --format json"), &[0]);
    let body = lines[1..].iter().filter(|line| line["k"] != "mark" && line["k"] != "end");
    let listed = json_lines(listed.stdout.as_bytes()).into_iter().map(with_sorted_reports);
    assert!(listed.eq(body.cloned().map(with_sorted_reports)), "{trace} lists other events");
    for view in ["--at 500ms", "--lanes", "--why n1"] {
        assert!(run(tmp, &format!("inspect {trace} {view}"), &[0]).stdout.contains("n1"));
    }

    let checked = run(tmp, &format!("check {trace} --format json"), &[0, 100]).json();
    assert_eq!(checked["verdict"], footer["verdict"], "{trace}");
    assert_eq!(checked["violations"][0]["sig"], footer["sig"], "{trace}");

    let page = embedded_data(&run(tmp, &format!("report {trace} -o -"), &[0]).stdout);
    assert_eq!(page["about"]["verdict"], footer["verdict"], "{trace}");
    assert_eq!(footer["events"], page["events"].as_array().unwrap().len(), "{trace}");
    if footer["verdict"] == "fail" {
        assert_eq!(page["about"]["signature"], footer["sig"], "{trace}");
        let why = run(tmp, &format!("inspect {trace} --why --format json"), &[0]);
        assert!(why.stdout.contains(footer["reason"].to_string().trim_matches('"')), "{why:?}");
    }

    // A history has only the calls of the built-in clients.
    let is_built_in = |line: &&Value| line["op"].as_str().is_some_and(|op| !op.starts_with('w'));
    let calls = lines.iter().filter(|line| line["k"] == "op.invoke").filter(is_built_in).count();
    let history = run(tmp, &format!("export {trace} --to history"), &[0]).stdout;
    assert_eq!(history.matches("\"op.invoke\"").count(), calls, "{trace}");
    run(tmp, &format!("export {trace} --to perfetto"), &[0]).json();
}

/// Passes a failing trace to every command that simulates it.
fn check_simulating(tmp: &TestDir, trace: &str, trust: &str) {
    let replayed = run(tmp, &format!("replay {trace} {trust}"), &[7, 100]);
    // The newest folder may be from this very build.
    let outcomes = ["another build wrote this trace", "same events, same hash"];
    assert!(outcomes.iter().any(|text| replayed.stdout.contains(text)), "{replayed:?}");

    // Whether these find the failure depends on the run.
    run(tmp, &format!("shrink {trace} --max-events 1 -o small.case.toml {trust}"), &SIMULATED);
    run(tmp, &format!("corpus add {trace} --max-events 20k --dir corpus {trust}"), &SIMULATED);
}

#[test]
fn traces_are_read_whole() {
    for trace in ["library", "passing", "subprocess", "server", "etcd"] {
        let trace = format!("{trace}.jsonl.zst");
        folders_with(&trace).iter().for_each(|tmp| check_reading(tmp, &trace));
    }
}

#[test]
fn trace_and_case_of_a_workload_are_read_whole() {
    for tmp in folders_with("workload.case.toml") {
        check_reading(&tmp, "workload.jsonl.zst");

        let text = fs::read_to_string(tmp.path("workload.case.toml")).unwrap();
        let case = squall_scenario::parse_case("workload.case.toml", &text, &[]).unwrap();
        assert_eq!(case.scenario.workload.external_clients, 2);
        let needed = [FeatureKind::Program.of("workload"), FeatureKind::Assertion.of("one-holder")];
        assert_eq!(case.needs.features, needed.into());
    }
}

#[test]
fn traces_of_a_library_are_simulated() {
    for tmp in folders_with("library.jsonl.zst") {
        check_simulating(&tmp, "library.jsonl.zst", "");
        run(&tmp, "replay passing.jsonl.zst", &[0, 7]);
    }
}

fn simulate_other_programs(tmp: &TestDir) {
    if RUNS_SERVERS {
        check_simulating(tmp, "subprocess.jsonl.zst", "--trust 'exec:sh store.sh'");
        check_simulating(tmp, "server.jsonl.zst", "--trust server:server.toml");
    }
}

#[test]
fn traces_of_a_subprocess_and_a_server_are_simulated() {
    simulate_other_programs(&folders_with("server.jsonl.zst")[0]);
}

#[test]
#[ignore = "slow"]
fn nightly_traces_of_other_programs_are_simulated_in_every_format() {
    folders_with("server.jsonl.zst").iter().for_each(simulate_other_programs);
}

#[test]
fn cases_keep_their_seed_faults_and_expectation() {
    for tmp in folders_with("library.case.toml") {
        let text = fs::read_to_string(tmp.path("library.case.toml")).unwrap();
        let stored: Value = toml::from_str(&text).unwrap();
        let case = squall_scenario::parse_case("library.case.toml", &text, &[]).unwrap();

        let expected = stored["expect"].get("sig").unwrap_or(&stored["expect"]["signatures"][0]);
        assert_eq!(*expected, case.scenario.expect.signatures[0].to_string());
        assert_eq!(stored["expect"]["verdict"] == "fail", case.scenario.expect.must_fail);
        assert_eq!(stored["title"], case.title);
        let failed = case.failure_rate.as_ref().map(|rate| rate.failed);
        assert_eq!(stored["failure-rate"]["failed"].as_u64(), failed);

        let plan = run(&tmp, "run library.case.toml --dry-run --format json", &[0]).json();
        assert_eq!(plan["seed"], stored["seed"]);
        let ids = |faults: &Value| -> Vec<Value> {
            faults.as_array().unwrap().iter().map(|fault| fault["id"].clone()).collect()
        };
        assert_eq!(ids(&plan["plan"]["faults"]), ids(&stored["fault"]));

        for command in ["run", "replay", "check", "inspect", "report -o -"] {
            run(&tmp, &format!("{command} library.case.toml"), &SIMULATED);
        }
        fs::create_dir(tmp.path("corpus")).unwrap();
        tmp.write("corpus/library.case.toml", text);
        run(&tmp, "corpus verify --dir corpus", &[0, 7]);
    }
}

#[test]
fn scenarios_keep_their_settings() {
    for tmp in folders_with("scenario.toml") {
        let trace = zstd::decode_all(&*fs::read(tmp.path("passing.jsonl.zst")).unwrap()).unwrap();
        let header = json_lines(&trace).swap_remove(0);

        let plan = run(&tmp, "run scenario.toml --seed 1 --dry-run --format json", &[0]).json();
        for key in ["/cluster/nodes", "/limits/duration", "/workload/keys", "/fault", "/assert"] {
            assert_eq!(plan["scenario"].pointer(key), header["scenario"].pointer(key), "{key}");
        }
        run(&tmp, "sweep scenario.toml --seeds 1..3 -j1", &[0]);
    }
}

#[test]
fn results_and_sweeps_keep_their_verdicts() {
    for tmp in folders_with("sweep") {
        let stored: Value =
            serde_json::from_slice(&fs::read(tmp.path("result.json")).unwrap()).unwrap();
        let record: RunRecord = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(record.violations[0].sig.to_string(), stored["violations"][0]["sig"]);

        let mut lines = json_lines(&fs::read(tmp.path("sweep/chunk-000000.jsonl")).unwrap());
        lines.extend(json_lines(&fs::read(tmp.path("sweep/chunk-000001.jsonl")).unwrap()));
        let failed = lines.iter().filter(|line| line["type"] == "run" && line["verdict"] == "fail");
        let signatures: Vec<&Value> = failed.map(|run| &run["violations"][0]["sig"]).collect();

        let merged = run(&tmp, "sweep merge sweep --format json", &[100]);
        let summary = json_lines(merged.stdout.as_bytes()).pop().unwrap();
        let listed = summary["signatures"].as_array().unwrap();
        let first = listed.iter().find(|entry| entry["sig"] == *signatures[0]).unwrap();
        let runs = signatures.iter().filter(|signature| **signature == signatures[0]).count();
        assert_eq!(first["seeds"], runs, "{summary}");
        check_reading(&tmp, first["trace"].as_str().unwrap());
    }
}

#[test]
fn descriptions_raft_events_and_known_failures_keep_their_meaning() {
    for tmp in folders_with("server.toml").iter().filter(|_| RUNS_SERVERS) {
        let line = "run quiet.toml --seed 1 --sut server:server.toml --trace new.jsonl";
        let result =
            run(tmp, &format!("{line} --known-failures known-failures.toml --format json"), &[100]);
        assert_eq!(result.json()["violations"][0]["status"]["known"], "skipped-entry");

        // The server reports the stored events, whose digests are 11 and 22.
        let applied = run(tmp, "inspect new.jsonl 'k:raft.apply node:n2' --format json", &[0]);
        let applied = json_lines(applied.stdout.as_bytes());
        assert_eq!(applied[0]["digest"], format!("{:016x}", 11));
        assert_eq!(applied[1]["digest"], format!("{:016x}", 22));
    }
}

#[test]
fn adapter_that_follows_the_book_still_works() {
    adapter::run().unwrap();
}
