//! Tests that `squall init` generates working files and never overwrites existing ones.

use std::fs;

use crate::test_dir::{CompletedProcess, TestDir};

const WRITTEN: [&str; 3] =
    ["scenarios/storm.toml", "scenarios/scenario.schema.json", "squall.toml"];

const CHECKOUT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
const WORKFLOW: &str = ".github/workflows/squall.yml";

#[test]
fn what_is_written_runs_and_passes() {
    let place = TestDir::empty("init");
    let ran = place.run(&["init"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    for name in WRITTEN {
        assert!(place.path(name).is_file() && ran.stdout.contains(name), "{name}: {ran:?}");
    }
    assert_eq!(fs::read_to_string(place.path(".gitignore")).ok().as_deref(), Some("/.squall\n"));
    for seed in ["0", "1", "2", "3"] {
        let ran = place.run(&["run", "storm", "--seed", seed, "--format", "json"]);
        assert_eq!(ran.code, 0, "{ran:?}");
        assert!(ran.json()["counters"]["faults"].as_u64() > Some(0), "{ran:?}");
    }
}

/// Creates a git repository with one commit and returns its URL.
fn repository(place: &TestDir) -> String {
    let git = |arguments: &str| {
        let mut command = place.command("git");
        command.args(["-c", "user.name=a", "-c", "user.email=a@b", "-C", "origin"]);
        command.args(arguments.split(' '));
        assert!(command.output().expect("cannot start git").status.success(), "git {arguments}");
    };
    fs::create_dir(place.path("origin")).expect("cannot create directory");
    git("init -q");
    git("commit -q --allow-empty -m first");
    format!("file://{}", place.path("origin").display())
}

/// The generated workflow must use flags that exist, and pin squall and its actions to commits.
#[test]
fn the_workflow_installs_a_revision_that_exists() {
    let place = TestDir::empty("init-workflow");
    let address = repository(&place);
    assert_eq!(place.run(&["init"]).code, 0);
    assert!(!place.path(WORKFLOW).exists(), "no workflow should be written without --squall");
    let ran = place.run(&["init", "--squall", &address]);
    assert_eq!(ran.code, 0, "identical existing files are not a conflict: {ran:?}");
    let text = fs::read_to_string(place.path(WORKFLOW)).expect("cannot read the workflow");
    let workflow = yaml_rust2::YamlLoader::load_from_str(&text).expect("YAML").remove(0);
    assert_eq!(workflow["env"]["SQUALL_GIT"].as_str(), Some(&*address));
    let revision = workflow["env"]["SQUALL_REV"].as_str().expect("the workflow pins a revision");
    assert!(revision.len() == 40 && revision.bytes().all(|digit| digit.is_ascii_hexdigit()));
    let permissions = workflow["permissions"].as_hash().expect("permissions");
    assert_eq!(permissions.len(), 1, "{permissions:?}");
    assert_eq!(workflow["permissions"]["contents"].as_str(), Some("read"));
    for step in workflow["jobs"]["sweep"]["steps"].as_vec().expect("steps") {
        if let Some(action) = step["uses"].as_str() {
            let (_, pin) = action.split_once('@').expect("the action has a version");
            assert_eq!(pin.len(), 40, "{action}");
        }
        let command = step["run"].as_str().unwrap_or_default();
        let sweep = command.split(" |").next().unwrap_or_default();
        if let Some(arguments) = sweep.strip_prefix("squall sweep ") {
            let line = format!("squall plan {arguments} --seeds 3");
            let ran =
                CompletedProcess::of(place.shell(&line.replace("git", "7")).output().expect("sh"));
            assert_eq!(ran.code, 0, "{line}: {ran:?}");
        }
    }
    for wrong in ["nowhere", "file:///no/repository", "https://a.b/$(id)"] {
        let ran = place.run(&["init", "--squall", wrong, "other"]);
        assert_eq!((ran.code, place.path("other").exists()), (2, false), "{ran:?}");
        assert!(ran.stderr.contains("expected the URL of a git repository"), "{ran:?}");
    }
}

/// Only the job that runs no repository code has write permission, and its comment contains only
/// well-formed reproduce commands.
#[test]
fn the_workflow_comments_how_to_run_it_again() {
    let place = crate::sweep::place("comment");
    let address = repository(&place);
    assert_eq!(place.run(&["init", "--squall", &address]).code, 0);
    let text = fs::read_to_string(place.path(WORKFLOW)).expect("cannot read the workflow");
    let workflow = yaml_rust2::YamlLoader::load_from_str(&text).expect("YAML").remove(0);
    let comment = &workflow["jobs"]["comment"];
    assert_eq!(comment["permissions"]["pull-requests"].as_str(), Some("write"));
    assert_eq!(comment["permissions"].as_hash().map(|all| all.len()), Some(1));
    let steps = comment["steps"].as_vec().expect("steps");
    assert!(steps.iter().all(|step| step["uses"].is_badvalue()), "{steps:?}");
    let steps = workflow["jobs"]["sweep"]["steps"].as_vec().expect("steps");
    let again = steps
        .iter()
        .find(|step| step["id"].as_str() == Some("again"))
        .expect("the workflow has this step");
    let ran = place.run(&["sweep", "wrong.toml", "--seeds", "0..20"]);
    place.write("sweep.txt", format!("{}  squall run $(touch evil)\nEND\n", ran.stdout));
    let script = format!(
        "export GITHUB_OUTPUT=out\n{}",
        again["run"].as_str().expect("the step has a script")
    );
    assert_eq!(place.shell(&script).status().expect("cannot start a shell").code(), Some(0));
    let written = fs::read_to_string(place.path("out")).expect("cannot read the step's output");
    let lines: Vec<&str> = written.lines().collect();
    let [first, commands @ .., last] = &lines[..] else { panic!("{written}") };
    assert_eq!((*first, *last), ("commands<<END", "END"));
    assert!(!commands.is_empty(), "{}", ran.stdout);
    assert!(
        commands.iter().all(|line| line.starts_with("squall run wrong.toml --seed ")),
        "{written}"
    );
}

#[test]
fn another_directory_is_made() {
    let place = TestDir::empty("init-elsewhere");
    let ran = place.run(&["init", "my repo"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("cd 'my repo' && squall run storm"), "{ran:?}");
    assert_eq!(place.entries(), ["my repo"]);
}

#[test]
fn a_system_is_written_with_its_name_and_its_source() {
    let place = TestDir::empty("init-system");
    let ran = place.run(&["init", "--system", "oar-raft", "--squall", CHECKOUT]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("cd oar-raft && cargo test"), "{ran:?}");
    let read = |name: &str| fs::read_to_string(place.path("oar-raft").join(name)).expect(name);
    let manifest = read("Cargo.toml");
    assert!(manifest.contains("name = \"oar-raft\"") && manifest.contains("{ path = \""));
    assert!(read("src/lib.rs").contains("Node>(\"oar-raft\""));
    assert!(read("tests/storm.rs").contains("oar_raft::sut()"));
    for (name, source, expected) in [
        ("Raft", "1", "expected a crate name"),
        ("raft", "no/where", "cannot find the squall crate"),
    ] {
        let ran = place.run(&["init", "--system", name, "--squall", source]);
        assert_eq!(ran.code, 2, "{ran:?}");
        assert!(ran.stderr.contains(expected), "{ran:?}");
    }
    let ran = place.run(&["init", "--system", "other"]);
    assert!(ran.code == 2 && ran.stderr.contains("missing --squall"), "{ran:?}");
}

#[test]
fn the_workflow_of_a_system_finds_the_command_that_a_sweep_prints() {
    let place = TestDir::empty("init-again");
    place.run(&["init", "--system", "oar", "--squall", CHECKOUT]);
    let text =
        fs::read_to_string(place.path("oar").join(WORKFLOW)).expect("cannot read the workflow");
    let filter =
        text.lines().find(|line| line.contains("sed -nE")).expect("the workflow has a sed filter");
    let sweep = "squall sweep partitions --seeds 0..1 --set workload.read=local > sweep.txt";
    let ran =
        CompletedProcess::of(place.shell(&format!("{sweep}; {filter}")).output().expect("sh"));
    let expected = "cargo run --release -- run partitions --seed 0 --set workload.read=local\n";
    assert_eq!(ran.stdout, expected, "{ran:?}");
}

/// Runs the generated workflow's check step on a valid history and then on an invalid one.
#[test]
fn histories_are_judged_by_their_workflow() {
    let place = TestDir::empty("init-histories");
    let address = repository(&place);
    let ran = place.run(&["init", "--histories"]);
    assert!(ran.code == 2 && ran.stderr.contains("missing --squall"), "{ran:?}");
    let ran = place.run(&["init", "--histories", "--squall", &address]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(!place.path("scenarios").exists(), "--histories should not write a scenario");
    let text = fs::read_to_string(place.path(WORKFLOW)).expect("cannot read the workflow");
    let workflow = yaml_rust2::YamlLoader::load_from_str(&text).expect("YAML").remove(0);
    assert_eq!(workflow["env"]["SQUALL_GIT"].as_str(), Some(&*address));
    let steps = workflow["jobs"]["check"]["steps"].as_vec().expect("steps");
    let judge = steps
        .iter()
        .filter_map(|step| step["run"].as_str())
        .next_back()
        .expect("the workflow has a script step");
    let judged = || CompletedProcess::of(place.shell(judge).output().expect("sh"));
    let ran = judged();
    assert!(ran.code == 0 && ran.stdout.contains("PASS"), "{ran:?}");
    let example = fs::read_to_string(place.path("histories/example.jsonl"))
        .expect("cannot read the example history");
    place.write("histories/bad.jsonl", example.replace("\"out\":\"7\"", "\"out\":\"9\""));
    let ran = judged();
    assert!(ran.code == 100 && ran.stdout.contains("value-never-written"), "{ran:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn somebody_at_a_terminal_is_asked_what_is_under_test() {
    let place = TestDir::empty("init-asked");
    let source = CHECKOUT;
    let ran = place.at_terminal("squall init", &format!("2\noar-raft\n{source}\n"));
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("What do you want to test?"), "{ran:?}");
    assert!(ran.stdout.contains("squall init --system oar-raft --squall"), "{ran:?}");
    assert!(place.path("oar-raft/src/lib.rs").is_file());
    let ran = place.at_terminal("squall init --system other --squall 1", "");
    assert!(
        ran.code == 0 && !ran.stdout.contains("want to test?"),
        "flags should suppress the prompts: {ran:?}"
    );
}

#[test]
fn nothing_is_overwritten() {
    let place = TestDir::empty("init-twice");
    fs::create_dir(place.path("scenarios")).expect("cannot create directory");
    place.write(WRITTEN[0], "mine");
    let ran = place.run(&["init"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains(WRITTEN[0]) && ran.stderr.contains("nothing was written"));
    assert_eq!(fs::read_to_string(place.path(WRITTEN[0])).ok().as_deref(), Some("mine"));
    assert!(
        place.entries() == ["scenarios"] && !place.path(WRITTEN[1]).exists(),
        "no other file should be written"
    );
}

#[test]
fn what_is_ignored_stays_so() {
    let place = TestDir::empty("init-ignore");
    place.write(".gitignore", "target");
    assert_eq!(place.run(&["init"]).code, 0);
    let ignored = || fs::read_to_string(place.path(".gitignore")).expect("cannot read .gitignore");
    assert_eq!(ignored(), "target\n/.squall\n");
    for name in WRITTEN {
        fs::remove_file(place.path(name)).expect("removed");
    }
    assert_eq!(place.run(&["init"]).code, 0);
    assert_eq!(ignored(), "target\n/.squall\n", "the entry should not be duplicated");
}
