//! Tests of the cluster and CI templates. Each test runs a template's own commands once per shard
//! and merges the results. The Slurm script is tested separately, on a real Slurm installation.

use std::fs;
use std::path::Path;
use std::process::Command;

use yaml_rust2::{Yaml, YamlLoader};

use crate::test_dir::{CompletedProcess, TestDir};

/// The number of seeds per nightly run: a few for each of the eight shards.
const SEEDS: u64 = 24;

fn file(name: &str) -> Yaml {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/commands/engines").join(name);
    let text = fs::read_to_string(&path).expect("cannot read the template");
    YamlLoader::load_from_str(&text).expect("YAML").remove(0)
}

fn strings(list: &Yaml) -> Vec<String> {
    let list = list.as_vec().expect("expected a list");
    list.iter().map(|item| item.as_str().expect("a text").to_owned()).collect()
}

/// Returns the argument that follows `flag`.
fn flag_value<'a>(command: &'a [String], flag: &str) -> &'a str {
    let at = command.iter().position(|word| word == flag).expect(flag);
    &command[at + 1]
}

/// Creates a sweep manifest and runs it in a single process. Returns the test directory and the
/// sweep's summary.
fn planned(name: &str, seeds: &str, chunk: &str) -> (TestDir, String) {
    let tmp = TestDir::with_scenarios(name);
    let manifest = [
        "sweep",
        "manifest",
        "steady",
        "--seeds",
        seeds,
        "--chunk",
        chunk,
        "--out",
        "manifest.json",
    ];
    let result = tmp.run(&manifest);
    assert_eq!(result.code, 0, "{result:?}");
    let result = tmp.run(&["sweep", "--manifest", "manifest.json", "--out", "alone", "--worker"]);
    assert_eq!(result.code, 0, "{result:?}");
    let alone = merged(&tmp, "manifest.json", &["alone"]);
    (tmp, alone)
}

/// Merges the given results directories and returns the JSON summary.
fn merged(tmp: &TestDir, manifest: &str, directories: &[&str]) -> String {
    let arguments =
        [&["sweep", "merge", "--manifest", manifest, "--format", "json"], directories].concat();
    let result = tmp.run(&arguments);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(!result.stdout.is_empty(), "{result:?}");
    result.stdout
}

#[test]
fn kubernetes_manifest_has_correct_retry_policy() {
    let job = file("kubernetes.yaml");
    assert_eq!((job["apiVersion"].as_str(), job["kind"].as_str()), (Some("batch/v1"), Some("Job")));
    let spec = &job["spec"];
    assert_eq!(spec["completionMode"].as_str(), Some("Indexed"));
    assert_eq!(spec["podReplacementPolicy"].as_str(), Some("Failed"));
    let completions = spec["completions"].as_i64().expect("expected a number");
    for key in ["parallelism", "maxFailedIndexes"] {
        assert!((1..=completions).contains(&spec[key].as_i64().expect(key)), "{key}");
    }
    assert!(spec["backoffLimitPerIndex"].as_i64() > Some(0), "a failed index must be retried");

    let pod = &spec["template"]["spec"];
    assert_eq!(
        pod["restartPolicy"].as_str(),
        Some("Never"),
        "podFailurePolicy requires restartPolicy Never"
    );
    let [container] = &pod["containers"].as_vec().expect("expected a list")[..] else {
        panic!("{pod:?}")
    };
    let command = strings(&container["command"]);
    assert_eq!(command[..2], ["squall", "sweep"]);
    assert_eq!(
        flag_value(&command, "--shard"),
        format!("auto/{completions}"),
        "there must be one shard per index"
    );
    assert!(command.iter().any(|word| word == "--worker"), "a failing seed must not cause a retry");

    let [mount] = &container["volumeMounts"].as_vec().expect("expected a list")[..] else {
        panic!()
    };
    assert_eq!(mount["name"], pod["volumes"][0]["name"]);
    let root = mount["mountPath"].as_str().expect("expected a path");
    for flag in ["--manifest", "--out"] {
        assert!(
            flag_value(&command, flag).starts_with(&format!("{root}/")),
            "{flag} must be on the shared volume"
        );
    }

    let rules = spec["podFailurePolicy"]["rules"].as_vec().expect("rules");
    let [ignored, failed] = &rules[..] else { panic!("{rules:?}") };
    assert_eq!(ignored["action"].as_str(), Some("Ignore"));
    assert_eq!(ignored["onPodConditions"][0]["type"].as_str(), Some("DisruptionTarget"));
    assert_eq!(failed["action"].as_str(), Some("FailJob"));
    let codes = &failed["onExitCodes"];
    assert_eq!(codes["containerName"], container["name"]);
    assert_eq!(codes["operator"].as_str(), Some("In"));
    let codes: Vec<i64> =
        codes["values"].as_vec().expect("codes").iter().filter_map(Yaml::as_i64).collect();
    assert_eq!(codes, [2, 8], "exit code 75 must remain retryable");
}

#[test]
#[ignore = "slow"]
fn kubernetes_shards_merge_to_the_full_sweep() {
    let (tmp, alone) = planned("kubernetes", "0..24", "2");
    let job = file("kubernetes.yaml");
    let command = strings(&job["spec"]["template"]["spec"]["containers"][0]["command"]);
    let volume = tmp.path("volume");
    fs::create_dir(&volume).expect("cannot create directory");
    fs::copy(tmp.path("manifest.json"), volume.join("manifest.json")).expect("copied");
    let command: Vec<String> = command[1..]
        .iter()
        .map(|word| match word.strip_prefix("/sweep/") {
            Some(rest) => volume.join(rest).display().to_string(),
            None => word.clone(),
        })
        .collect();
    let command: Vec<&str> = command.iter().map(String::as_str).collect();
    let run = |index: i64| {
        let index = index.to_string();
        let mut pod = tmp.squall(&command);
        CompletedProcess::from_output(
            pod.env("JOB_COMPLETION_INDEX", index).output().expect("cannot start squall"),
        )
    };
    let completions = job["spec"]["completions"].as_i64().expect("expected a number");
    for index in 0..completions {
        let result = run(index);
        assert_eq!(result.code, 0, "{result:?}");
        let chunks = fs::read_dir(volume.join("chunks")).expect("cannot read directory").flatten();
        let chunks =
            chunks.filter(|entry| entry.file_name().to_string_lossy().starts_with("chunk-"));
        assert!(chunks.count() > index as usize, "each index should add chunks");
    }
    assert_eq!(merged(&tmp, "volume/manifest.json", &["volume/chunks"]), alone);
    assert_eq!(run(completions).code, 2, "an out-of-range index should be rejected");
}

/// Runs a workflow's shell commands the way a CI runner would, with stub tools on the `PATH`.
fn script(tmp: &TestDir, lines: &str, environment: &[(&str, &str)]) -> CompletedProcess {
    let path = format!("{}:{}", tmp.path("bin").display(), std::env::var("PATH").expect("PATH"));
    let mut bash = Command::new("bash");
    bash.args(["-e", "-o", "pipefail", "-c", lines]).current_dir(tmp.path("."));
    bash.env("PATH", path).env("SCENARIOS", "steady").env("SEEDS_EACH_NIGHT", SEEDS.to_string());
    bash.envs(environment.iter().copied());
    CompletedProcess::from_output(bash.output().expect("bash starts"))
}

/// Creates a fake CI workspace with the scenarios, a prebuilt binary, and no-op stubs for `cargo`
/// and `buildkite-agent`.
fn runner(name: &str) -> TestDir {
    let tmp = TestDir::with_scenarios(name);
    fs::create_dir_all(tmp.path("target/release")).expect("cannot create directory");
    fs::copy(env!("CARGO_BIN_EXE_squall"), tmp.path("target/release/squall")).expect("copied");
    fs::create_dir(tmp.path("bin")).expect("cannot create directory");
    for tool in ["cargo", "buildkite-agent"] {
        tmp.write(&format!("bin/{tool}"), "#!/bin/sh\nexit 0\n");
        let made = Command::new("chmod").arg("+x").arg(tmp.path("bin").join(tool)).status();
        assert!(made.expect("chmod starts").success());
    }
    tmp
}

/// Runs all eight shards of a nightly workflow and its merge step, and checks that the result
/// matches a single-process sweep.
fn run_nightly(
    tmp: &TestDir,
    manifest: &CompletedProcess,
    sweep: &dyn Fn(u64) -> CompletedProcess,
    merge: &dyn Fn() -> CompletedProcess,
) {
    assert_eq!(manifest.code, 0, "{manifest:?}");
    let text = fs::read_to_string(tmp.path("manifest.json")).expect("cannot read the manifest");
    let manifest: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let first = &manifest["seeds"]["first"];
    let end = &manifest["seeds"]["end"];
    assert_eq!((first.as_u64(), end.as_u64()), (Some(7 * SEEDS), Some(8 * SEEDS)));
    for shard in 0..8 {
        let result = sweep(shard);
        assert_eq!(result.code, 0, "{result:?}");
    }
    let result = merge();
    assert_eq!(result.code, 0, "{result:?}");
    let result = tmp.run(&["sweep", "--manifest", "manifest.json", "--out", "alone", "--worker"]);
    assert_eq!(result.code, 0, "{result:?}");
    let mut directories = vec!["chunks".to_owned()];
    let nested = fs::read_dir(tmp.path("chunks")).expect("cannot read directory").flatten();
    directories.extend(
        nested
            .filter(|entry| entry.path().is_dir())
            .map(|entry| format!("chunks/{}", entry.file_name().to_string_lossy())),
    );
    let directories: Vec<&str> = directories.iter().map(String::as_str).collect();
    let many = merged(tmp, "manifest.json", &directories);
    assert_eq!(many, merged(tmp, "manifest.json", &["alone"]));
}

#[test]
#[ignore = "slow"]
fn github_workflow_runs() {
    let workflow = file("github.yml");
    let jobs = &workflow["jobs"];
    let strategy = &jobs["sweep"]["strategy"];
    assert_eq!(strategy["fail-fast"].as_bool(), Some(false));
    let shards: Vec<i64> = strategy["matrix"]["shard"]
        .as_vec()
        .expect("expected a list")
        .iter()
        .filter_map(Yaml::as_i64)
        .collect();
    assert_eq!(shards, (1..=8).collect::<Vec<_>>());
    let steps = |job: &str| -> String {
        let steps = jobs[job]["steps"].as_vec().expect("steps");
        steps.iter().filter_map(|step| step["run"].as_str()).map(|run| format!("{run}\n")).collect()
    };
    let tmp = runner("github");
    let manifest = script(&tmp, &steps("manifest"), &[("GITHUB_RUN_NUMBER", "7")]);
    let sweep = |shard: u64| {
        let lines = steps("sweep")
            .replace("${{ matrix.shard }}", &(shard + 1).to_string())
            .replace("${{ strategy.job-total }}", "8");
        assert!(!lines.contains("${{"), "{lines}");
        script(&tmp, &lines, &[("GITHUB_ACTIONS", "true")])
    };
    run_nightly(&tmp, &manifest, &sweep, &|| script(&tmp, &steps("merge"), &[]));
}

#[test]
#[ignore = "slow"]
fn gitlab_pipeline_runs() {
    let pipeline = file("gitlab.yml");
    assert_eq!(pipeline["squall-sweep"]["parallel"].as_i64(), Some(8));
    assert_eq!(pipeline["squall-merge"]["rules"][0]["when"].as_str(), Some("always"));
    let lines = |job: &str| strings(&pipeline[job]["script"]).join("\n");
    let tmp = runner("gitlab");
    let manifest = script(&tmp, &lines("squall-manifest"), &[("CI_PIPELINE_IID", "7")]);
    let sweep = |shard: u64| {
        let index = (shard + 1).to_string();
        let node = [("GITLAB_CI", "true"), ("CI_NODE_INDEX", &*index), ("CI_NODE_TOTAL", "8")];
        script(&tmp, &lines("squall-sweep"), &node)
    };
    run_nightly(&tmp, &manifest, &sweep, &|| script(&tmp, &lines("squall-merge"), &[]));
}

#[test]
#[ignore = "slow"]
fn buildkite_pipeline_runs() {
    let pipeline = file("buildkite.yml");
    let steps = pipeline["steps"].as_vec().expect("steps");
    let step = |label: &str| {
        let found = steps.iter().find(|step| step["label"].as_str() == Some(label));
        found.expect("the pipeline has this step")
    };
    assert_eq!(step("sweep")["parallelism"].as_i64(), Some(8));
    // The Buildkite agent unescapes `$$` when it uploads the pipeline.
    let lines = |label: &str| strings(&step(label)["command"]).join("\n").replace("$$", "$");
    let tmp = runner("buildkite");
    let manifest = script(&tmp, &lines("manifest"), &[("BUILDKITE_BUILD_NUMBER", "7")]);
    let sweep = |shard: u64| {
        let index = shard.to_string();
        let job = [("BUILDKITE_PARALLEL_JOB", &*index), ("BUILDKITE_PARALLEL_JOB_COUNT", "8")];
        script(&tmp, &lines("sweep"), &job)
    };
    run_nightly(&tmp, &manifest, &sweep, &|| script(&tmp, &lines("merge"), &[]));
}
