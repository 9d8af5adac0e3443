//! Tests that `squall init` generates working files and never overwrites existing ones.

use std::fs;

use yaml_rust2::{Yaml, YamlLoader};

use crate::test_dir::{CompletedProcess, TestDir};

const WRITTEN: [&str; 2] = ["scenarios/basic.toml", "scenarios/scenario.schema.json"];

pub(crate) const CHECKOUT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
pub(crate) const WORKFLOW: &str = ".github/workflows/squall.yml";

#[test]
fn generated_scenario_passes() {
    let tmp = TestDir::empty("init");
    let result = tmp.run(&["init"]);
    assert_eq!(result.code, 0, "{result:?}");
    for name in WRITTEN {
        assert!(tmp.path(name).is_file() && result.stdout.contains(name), "{name}: {result:?}");
    }
    assert_eq!(fs::read_to_string(tmp.path(".gitignore")).ok().as_deref(), Some("/.squall\n"));
    for seed in ["0", "1", "2", "3"] {
        let result = tmp.run(&["run", "basic", "--seed", seed, "--format", "json"]);
        assert_eq!(result.code, 0, "{result:?}");
        assert!(result.json()["details"]["counters"]["faults"].as_u64() > Some(0), "{result:?}");
    }
}

/// Creates a git repository with one commit and returns its URL.
pub(crate) fn repository(tmp: &TestDir) -> String {
    let git = |arguments: &str| {
        let mut command = tmp.command("git");
        command.args(["-c", "user.name=a", "-c", "user.email=a@b", "-C", "origin"]);
        command.args(arguments.split(' '));
        assert!(command.output().expect("cannot start git").status.success(), "git {arguments}");
    };
    fs::create_dir_all(tmp.path("origin/crates/sdk/go")).expect("cannot create directory");
    tmp.write("origin/crates/sdk/go/go.mod", "module squall\n");
    git("init -q");
    git("add .");
    git("commit -q -m first");
    format!("file://{}", tmp.path("origin").display())
}

/// The generated workflow must use flags that exist, and pin squall and its actions to commits.
#[test]
fn workflow_pins_an_existing_revision() {
    let tmp = TestDir::empty("init-workflow");
    let address = repository(&tmp);
    assert_eq!(tmp.run(&["init"]).code, 0);
    assert!(!tmp.path(WORKFLOW).exists(), "no workflow should be written without --squall");
    let result = tmp.run(&["init", "--squall", &address]);
    assert_eq!(result.code, 0, "identical existing files are not a conflict: {result:?}");
    let text = fs::read_to_string(tmp.path(WORKFLOW)).expect("cannot read the workflow");
    let workflow = YamlLoader::load_from_str(&text).expect("YAML").remove(0);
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
        if command.starts_with("cargo +stable install") {
            assert_eq!(command.rsplit(' ').next(), Some(env!("CARGO_PKG_NAME")), "{command}");
        }
        let sweep = command.split(" |").next().unwrap_or_default();
        if let Some(arguments) = sweep.strip_prefix("squall sweep ") {
            let (manifest, _) = arguments.split_once(" --budget").expect("the sweep has a budget");
            let line = format!("squall sweep manifest {manifest}");
            let result = CompletedProcess::from_output(
                tmp.shell(&line.replace("$GITHUB_SHA", "7")).output().expect("sh"),
            );
            assert_eq!(result.code, 0, "{line}: {result:?}");
        }
    }
    for wrong in ["nowhere", "file:///no/repository", "https://a.b/$(id)"] {
        let result = tmp.run(&["init", "--squall", wrong, "other"]);
        assert_eq!((result.code, tmp.path("other").exists()), (2, false), "{result:?}");
        assert!(result.stderr.contains("expected the URL of a git repository"), "{result:?}");
    }
}

/// In the generated workflow, write permission is limited to the job that runs no repository code.
/// That job's comment must contain only well-formed reproduction commands.
#[test]
fn workflow_comments_with_reproduce_commands() {
    let tmp = TestDir::empty("init-comment");
    let workflow = generate_workflow(&tmp, &[]);
    let comment = &workflow["jobs"]["comment"];
    assert_eq!(comment["permissions"]["pull-requests"].as_str(), Some("write"));
    assert_eq!(comment["permissions"].as_hash().map(|all| all.len()), Some(1));
    let steps = comment["steps"].as_vec().expect("steps");
    assert!(steps.iter().all(|step| step["uses"].is_badvalue()), "{steps:?}");

    tmp.write("scenarios/basic.toml", crate::sweep::WRONG);
    let commands = fail_pull_request(&tmp, &workflow, "--seeds 4 --no-require-coverage");
    assert!(
        commands.iter().all(|line| line.starts_with("squall run scenarios/basic.toml --seed "))
    );

    tmp.write("sweep.txt", "  squall run $(touch evil)\n  squall run a `b`\nEND\n");
    assert_eq!(comment_commands(&tmp, &workflow), [""; 0]);

    let command = "squall run swarm --seed 8 --set disk.survive=100% --sut server:c++/a@b.toml";
    tmp.write("sweep.txt", format!("    {command}\n"));
    assert_eq!(comment_commands(&tmp, &workflow), [command]);
}

#[test]
fn workflow_of_a_subdirectory_is_at_the_root_and_runs_there() {
    let tmp = TestDir::empty("init-subdirectory");
    let address = repository(&tmp);
    let result = tmp.run(&["init", "--system=sim", "origin/tools/sim", "--squall", &address]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(!tmp.path("origin/tools/sim/.github").exists(), "{result:?}");

    let text =
        fs::read_to_string(tmp.path("origin/.github/workflows/squall-tools-sim.yml")).unwrap();
    let job = &YamlLoader::load_from_str(&text).unwrap()[0]["jobs"]["sweep"];
    assert_eq!(job["defaults"]["run"]["working-directory"].as_str(), Some("tools/sim"));
    for path in [
        "hashFiles('tools/sim/Cargo.lock', 'tools/sim/Cargo.toml')",
        "hashFiles('tools/sim/traces/**')",
        " tools/sim/target\n",
        "path: tools/sim/.squall\n",
    ] {
        assert!(text.contains(path), "{path}: {text}");
    }

    // With local paths, the job would fail, so it stays out of the user's CI.
    let local = tmp.run(&["init", "--system=local", "origin/local", "--squall", CHECKOUT]);
    assert!(local.stdout.contains("GitHub ignores"), "{local:?}");
    assert_eq!(fs::read_dir(tmp.path("origin/.github/workflows")).unwrap().count(), 1);
}

/// Runs `squall init` with `flags` and a repository, and returns the workflow.
pub(crate) fn generate_workflow(tmp: &TestDir, flags: &[&str]) -> Yaml {
    let address = repository(tmp);
    let result = tmp.run(&[&["init", "--squall", &address], flags].concat());
    assert_eq!(result.code, 0, "{result:?}");

    let text = fs::read_to_string(tmp.path(WORKFLOW)).expect("cannot read the workflow");
    YamlLoader::load_from_str(&text).expect("YAML").remove(0)
}

pub(crate) fn step_script<'a>(job: &'a Yaml, name: &str) -> &'a str {
    let mut steps = job["steps"].as_vec().expect("the job has steps").iter();
    let step = steps.find(|step| step["name"].as_str() == Some(name)).expect(name);
    step["run"].as_str().expect("the step has a script")
}

/// Runs a script as GitHub does. The directory `tools` comes first in its `PATH`.
pub(crate) fn run_step(tmp: &TestDir, script: &str) -> CompletedProcess {
    let mut shell = tmp.shell("PATH=$PWD/tools:$PATH bash -e -o pipefail -c \"$SCRIPT\"");
    shell.env("SCRIPT", script).env("GITHUB_SHA", "17").env("GITHUB_OUTPUT", "outputs");
    shell.env("GITHUB_STEP_SUMMARY", "summary.md");
    CompletedProcess::from_output(shell.output().expect("cannot start a shell"))
}

/// Runs the sweep of a pull request with fewer `seeds`, and checks that it fails. Returns the commands
/// for its comment, each of which must reproduce a failure.
pub(crate) fn fail_pull_request(tmp: &TestDir, workflow: &Yaml, seeds: &str) -> Vec<String> {
    let script = step_script(&workflow["jobs"]["sweep"], "Sweep seeds derived from the commit");
    let script = script.replace("--seeds 100000", seeds);
    let sweep = run_step(tmp, &script.replace(" --shrink", ""));
    assert_eq!(sweep.code, 100, "{sweep:?}");

    let commands = comment_commands(tmp, workflow);
    assert!(!commands.is_empty(), "{sweep:?}");
    for command in &commands {
        assert_eq!(run_step(tmp, command).code, 100, "{command}");
    }
    commands
}

/// Returns the commands that the workflow extracts from `sweep.txt`.
fn comment_commands(tmp: &TestDir, workflow: &Yaml) -> Vec<String> {
    tmp.write("outputs", "");
    let script = step_script(&workflow["jobs"]["sweep"], "Collect the reproduce commands");
    assert_eq!(run_step(tmp, script).code, 0);

    let written = fs::read_to_string(tmp.path("outputs")).expect("cannot read the step's output");
    let lines = Vec::from_iter(written.lines());
    let ["commands<<END", commands @ .., "END"] = &lines[..] else { panic!("{written}") };
    commands.iter().map(ToString::to_string).collect()
}

#[test]
fn stock_binary_does_not_test_its_own_node_in_a_rust_project() {
    for (flag, command) in [
        ("--in-process=raft-rs", "cargo run --profile test -F cli --example squall --"),
        ("--in-process=openraft", "cargo run --profile test -F cli --example squall --"),
        ("--system=mine", "cargo run --profile test -F cli --"),
    ] {
        let tmp = TestDir::empty("init-stock");
        assert_eq!(tmp.run(&["init", flag, "--squall", CHECKOUT, "."]).code, 0);
        let case = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nexpect.verdict = 'pass'";
        tmp.write("a.case.toml", case);

        for line in ["sweep basic --seeds 2", "run swarm", "sweep manifest", "replay a.case.toml"] {
            let result = crate::sweep::run(&tmp, line);
            assert_eq!(result.code, 2, "{result:?}");
            assert!(result.stderr.contains(&format!("\n  {command} {line}\n")), "{result:?}");
        }
        assert_eq!(crate::sweep::run(&tmp, "run basic --seed 1 --sut raft-rs").code, 0);
    }
}

#[test]
fn scenario_of_a_subprocess_project_names_its_system() {
    let tmp = TestDir::empty("init-names-system");
    assert_eq!(tmp.run(&["init", "--in-process=hashicorp-raft", "--squall", CHECKOUT]).code, 0);

    // The node has not been built.
    let result = tmp.run(&["sweep", "basic", "--seeds", "1"]);
    assert!(result.code == 2 && result.stderr.contains("./node"), "{result:?}");
}

#[test]
fn creates_the_target_directory() {
    let tmp = TestDir::empty("init-elsewhere");
    let result = tmp.run(&["init", "my repo"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("cd 'my repo' && squall run basic"), "{result:?}");
    assert_eq!(tmp.entries(), ["my repo"]);
}

#[test]
fn system_crate_uses_given_name_and_source() {
    let tmp = TestDir::empty("init-system");
    let result = tmp.run(&["init", "--system", "oar-raft", "--squall", CHECKOUT]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("cd oar-raft && cargo test"), "{result:?}");
    let read = |name: &str| fs::read_to_string(tmp.path("oar-raft").join(name)).expect(name);
    let manifest = read("Cargo.toml");
    assert!(manifest.contains("name = \"oar-raft\"") && manifest.contains("{ path = \""));
    assert!(read("src/lib.rs").contains("Node>(\"oar-raft\""));
    assert!(read("tests/simulation.rs").contains("oar_raft::sut()"));
    assert!(read(WORKFLOW).contains("sweep swarm scenarios/*.toml --set cluster.nodes=1 --known"));
    for (name, source, expected) in [
        ("Raft", "1", "expected a crate name"),
        ("gen", "1", "is not reserved"),
        ("raft", "no/where", "cannot find the squall crate"),
    ] {
        let result = tmp.run(&["init", "--system", name, "--squall", source]);
        assert_eq!(result.code, 2, "{result:?}");
        assert!(result.stderr.contains(expected), "{result:?}");
    }
    let result = tmp.run(&["init", "--system", "other"]);
    assert_eq!(result.code, 0, "the source should default to this checkout: {result:?}");
}

#[test]
fn templates_with_a_contract_of_their_own_are_held_to_every_rule() {
    for (template, file, declaration) in [
        ("--system", "src/lib.rs", "variations: &[],"),
        ("--python", "adapter.py", "\"variations\": [],"),
    ] {
        let tmp = TestDir::empty("init-contract");
        assert_eq!(tmp.run(&["init", template, "project"]).code, 0);
        let source = std::fs::read_to_string(tmp.path(&format!("project/{file}"))).unwrap();
        assert!(source.contains(declaration), "{template}");
    }
}

#[test]
fn application_templates_have_every_file_of_the_tested_example() {
    for (flag, example) in
        [("--in-process=openraft", "openraft-kv"), ("--in-process=raft-rs", "raft-rs-kv")]
    {
        let tmp = TestDir::empty(example);
        let result = tmp.run(&["init", flag]);
        assert_eq!(result.code, 0, "{result:?}");
        let example = std::path::Path::new(CHECKOUT).join("crates/examples").join(example);
        for directory in ["src", "examples", "tests/simulation"] {
            for file in fs::read_dir(example.join(directory)).unwrap() {
                let name = file.unwrap().file_name();
                assert!(tmp.path(directory).join(&name).is_file(), "{flag} lacks {name:?}");
            }
        }
        let manifest = fs::read_to_string(tmp.path("Cargo.toml")).unwrap();
        let name = tmp.path("").file_name().unwrap().to_str().unwrap().to_lowercase();
        assert!(manifest.contains(&format!("name = \"{name}\"")), "{manifest}");
        let sut = fs::read_to_string(tmp.path("tests/simulation/sut.rs")).unwrap();
        assert!(sut.contains(&format!("{}::", name.replace('-', "_"))), "{sut}");
        assert_eq!(fs::read_to_string(tmp.path(".gitignore")).unwrap(), "/target\n/.squall\n");
        for path in ["crates/tools/squall\"", "crates/sdk/assert\""] {
            assert!(manifest.contains(path), "{manifest}");
        }
        assert_eq!(tmp.run(&["init", flag, "--server"]).code, 2);
    }
}

#[test]
fn directory_that_is_named_like_a_keyword_does_not_name_the_crate() {
    let tmp = TestDir::empty("init-keyword");
    for (directory, name) in [("gen", "openraft_kv"), ("generator", "generator")] {
        let result = tmp.run(&["init", "--in-process=openraft", directory]);
        assert_eq!(result.code, 0, "{result:?}");
        let sut = fs::read_to_string(tmp.path(directory).join("tests/simulation/sut.rs")).unwrap();
        assert!(sut.contains(&format!("use {name}::")), "{sut}");
    }
}

#[test]
fn go_template_has_every_file_of_the_tested_example() {
    let tmp = TestDir::empty("init-go");
    let result = tmp.run(&["init", "--in-process=hashicorp-raft", "my-store"]);
    assert_eq!(result.code, 0, "{result:?}");
    for file in fs::read_dir(format!("{CHECKOUT}/crates/sdk/go/examples/kv")).unwrap() {
        let path = file.unwrap().path();
        let is_generated = tmp.path("my-store").join(path.file_name().unwrap()).is_file();
        assert!(is_generated || path.is_dir(), "{path:?}");
    }
    let manifest = fs::read_to_string(tmp.path("my-store/go.mod")).unwrap();
    assert!(
        manifest.starts_with("module my-store") && manifest.contains("=> ./third_party/squall")
    );
    assert!(tmp.path("my-store/third_party/squall/hashiraft/store.go").is_file());
    let result = tmp.run(&["init", "--in-process=hashicorp-raft", "--squall", "1.0"]);
    assert!(result.code == 2 && result.stderr.contains("a local checkout"), "{result:?}");
}

#[test]
fn go_module_is_not_named_after_a_directory_that_go_reserves() {
    let tmp = TestDir::empty("init-go-reserved");
    assert_eq!(tmp.run(&["init", "--in-process=hashicorp-raft", "go"]).code, 0);
    let manifest = fs::read_to_string(tmp.path("go/go.mod")).unwrap();
    assert!(manifest.starts_with("module hashicorp-kv\n"), "{manifest}");
}

/// A project must not depend on the machine that generated it.
#[test]
fn every_project_has_a_workflow_and_no_local_path() {
    let tmp = TestDir::empty("init-all");
    let address = repository(&tmp);
    let kinds = [
        ("--server", "squall sweep --sut server:server.toml"),
        ("--in-process=hashicorp-raft", "--sut exec:./node"),
        ("--in-process=openraft", "--example squall -- sweep"),
        ("--in-process=raft-rs", "--example squall -- sweep"),
        ("--system=oar", "-F cli -- sweep"),
        ("--python", "--sut 'exec:python3 -S adapter.py'"),
    ];
    for (number, (flag, sweep)) in kinds.into_iter().enumerate() {
        let project = format!("project-{number}");
        let result = tmp.run(&["init", flag, "--squall", &address, &project]);
        assert!(result.code == 0 && !result.stdout.contains("GIT_URL"), "{result:?}");
        let text = fs::read_to_string(tmp.path(&project).join(WORKFLOW)).expect(flag);
        let workflow = YamlLoader::load_from_str(&text).expect(flag).remove(0);
        assert!(
            workflow["on"]["push"].is_null() && workflow["on"]["schedule"].is_array(),
            "{text}"
        );
        assert!(text.contains("corpus verify") && text.contains(sweep), "{text}");
        let search =
            tmp.shell(&format!("grep -rE 'path = \"/|=> \"?/' {project}")).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&search.stdout), "");
    }
    let sdk = fs::read_to_string(tmp.path("project-1/third_party/squall/go.mod"));
    assert!(sdk.unwrap().ends_with("\n\nmodule squall\n"));
}

/// A job fails for as long as its sweeps find a bug, so it must not wait for its end to save a cache.
#[test]
fn workflows_install_squall_with_stable_rust_and_save_each_cache_before_any_test() {
    for (flag, caches) in [
        ("--python", 1),
        ("--server", 1),
        ("--system=oar", 1),
        ("--in-process=raft-rs", 1),
        ("--in-process=hashicorp-raft", 2),
        ("--observe=raft-rs", 1),
        ("--observe=etcd-raft", 2),
    ] {
        let tmp = TestDir::empty("init-caches");
        if flag.starts_with("--observe") {
            tmp.write("go.mod", "module store\n");
            tmp.write("Cargo.toml", "package.name = 'store'");
        }
        let workflow = generate_workflow(&tmp, &[flag, "."]);

        let mut restored = None;
        let mut saved = 0;
        for step in workflow["jobs"]["sweep"]["steps"].as_vec().unwrap() {
            let script = step["run"].as_str().unwrap_or_default();
            assert!(!script.contains("cargo install"), "{flag}: {script}");
            let is_test = script.contains(" test ") && !script.contains("--no-run");
            assert!(saved == caches || !(is_test || script.contains("--known-failures")), "{flag}");

            match step["uses"].as_str().unwrap_or_default().split('@').next().unwrap() {
                "actions/cache" => panic!("{flag}: this action only saves after a success"),
                "actions/setup-go" => assert_eq!(step["with"]["cache"].as_bool(), Some(false)),
                "actions/cache/restore" => assert!(restored.replace(step).is_none(), "{flag}"),
                "actions/cache/save" => {
                    let restore = restored.take().expect("the cache has been restored");
                    let id = restore["id"].as_str().unwrap();
                    let key = format!("${{{{ steps.{id}.outputs.cache-primary-key }}}}");
                    assert_eq!(step["with"]["key"].as_str(), Some(&*key));
                    assert_eq!(step["with"]["path"], restore["with"]["path"]);
                    saved += 1;
                }
                _ => {}
            }
        }
        assert_eq!(saved, caches, "{flag}");
    }
}

/// The container only sees the project's directory, so the JDK must be copied there.
#[test]
fn workflow_of_a_maven_project_copies_a_jdk_without_links() {
    let tmp = TestDir::empty("init-jdk");
    tmp.write("pom.xml", "<project/>");
    let workflow = generate_workflow(&tmp, &["--server", "."]);
    let copy = step_script(&workflow["jobs"]["sweep"], "Copy the JDK");

    tmp.write("java", "#!/bin/sh\necho started\n");
    let install = "install -D java runner/bin/java; ln -s java runner/bin/link";
    let check = "rm -r runner; find .squall -type l; .squall/jdk/bin/java";
    let script = format!("set -e\n{install}\nJAVA_HOME=$PWD/runner\n{copy}\n{check}");
    let result = CompletedProcess::from_output(tmp.shell(&script).output().expect("sh"));
    assert_eq!(result.stdout, "started\n", "{result:?}");

    let docker_run = fs::read_to_string(tmp.path(".github/squall/docker-run.sh")).unwrap();
    assert!(docker_run.contains(":/project/.squall/jdk/bin:"), "{docker_run}");
}

#[test]
fn system_workflow_extracts_reproduce_command() {
    let tmp = TestDir::empty("init-again");
    tmp.run(&["init", "--system", "oar", "--squall", CHECKOUT]);
    let text =
        fs::read_to_string(tmp.path("oar").join(WORKFLOW)).expect("cannot read the workflow");
    let filter =
        text.lines().find(|line| line.contains("sed -nE")).expect("the workflow has a sed filter");
    let sweep = "squall sweep partitions --seeds 1..2 --set limits.duration=1s \
                 --inject-bug read-local | sed 's/ squall / cargo run --profile test -F cli -- /' > sweep.txt";
    let result = CompletedProcess::from_output(
        tmp.shell(&format!("{sweep}; {filter}")).output().expect("sh"),
    );
    let expected = "cargo run --profile test -F cli -- run partitions --seed 1 --set limits.duration=1s \
                    --inject-bug read-local\n";
    assert_eq!(result.stdout, expected, "{result:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn prompts_when_run_in_a_terminal() {
    let tmp = TestDir::empty("init-asked");
    let source = CHECKOUT;
    let result = tmp.run_in_terminal("squall init", &format!("3\noar-raft\n{source}\n"));
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("What do you want to test?"), "{result:?}");
    assert!(result.stdout.contains("squall init --system oar-raft --squall"), "{result:?}");
    assert!(tmp.path("oar-raft/src/lib.rs").is_file());
    let result = tmp.run_in_terminal("squall init --system other --squall 1", "");
    assert!(
        result.code == 0 && !result.stdout.contains("What do you want to test?"),
        "flags should suppress the prompts: {result:?}"
    );
}

#[test]
fn existing_files_are_not_overwritten() {
    let tmp = TestDir::empty("init-twice");
    fs::create_dir(tmp.path("scenarios")).expect("cannot create directory");
    tmp.write(WRITTEN[0], "mine");
    let result = tmp.run(&["init"]);
    assert_eq!(result.code, 2, "{result:?}");
    assert!(result.stderr.contains(WRITTEN[0]) && result.stderr.contains("nothing was written"));
    assert_eq!(fs::read_to_string(tmp.path(WRITTEN[0])).ok().as_deref(), Some("mine"));
    assert!(
        tmp.entries() == ["scenarios"] && !tmp.path(WRITTEN[1]).exists(),
        "no other file should be written"
    );
}

#[test]
fn gitignore_entry_is_appended_once() {
    let tmp = TestDir::empty("init-ignore");
    tmp.write(".gitignore", "target");
    assert_eq!(tmp.run(&["init"]).code, 0);
    let ignored = || fs::read_to_string(tmp.path(".gitignore")).expect("cannot read .gitignore");
    assert_eq!(ignored(), "target\n/.squall\n");
    for name in WRITTEN {
        fs::remove_file(tmp.path(name)).expect("removed");
    }
    assert_eq!(tmp.run(&["init"]).code, 0);
    assert_eq!(ignored(), "target\n/.squall\n", "the entry should not be duplicated");
}

#[test]
fn workflow_of_a_rust_project_sweeps_with_its_optimized_profile() {
    for template in ["--system=mine", "--in-process=openraft", "--in-process=raft-rs"] {
        let tmp = TestDir::empty("init-profile");
        assert_eq!(tmp.run(&["init", template, "--squall", CHECKOUT, "."]).code, 0);
        let manifest = fs::read_to_string(tmp.path("Cargo.toml")).unwrap();
        let workflow = fs::read_to_string(tmp.path(WORKFLOW)).unwrap();

        let sweep = workflow.lines().find(|line| line.contains("--budget 2h")).unwrap();
        let name = sweep.split(' ').skip_while(|word| *word != "--profile").nth(1).unwrap();
        let profile =
            format!("[profile.{name}]\ninherits = \"dev\"\ndebug = false\nopt-level = 2\n");
        assert!(manifest.contains(&profile), "{manifest}");
    }
}

#[test]
fn scenario_gives_the_command_that_tests_the_project() {
    for (template, command) in [
        ("--system=mine", "cargo run --profile test -F cli -- sweep basic"),
        ("--in-process=openraft", "--example squall -- sweep basic"),
        ("--in-process=raft-rs", "--example squall -- sweep basic"),
        ("--in-process=hashicorp-raft", "squall sweep basic --sut exec:./node"),
    ] {
        let tmp = TestDir::empty("init-command");
        assert_eq!(tmp.run(&["init", template, "--squall", CHECKOUT, "."]).code, 0);
        let scenario = fs::read_to_string(tmp.path(WRITTEN[0])).expect("the scenario exists");
        assert!(scenario.contains(command), "{scenario}");

        // A release build would turn off the user's debug assertions and overflow checks.
        let search = tmp.shell("grep -rE 'cargo (run|test).*--release' .").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&search.stdout), "");
    }
}
