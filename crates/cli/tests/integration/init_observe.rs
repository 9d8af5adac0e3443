//! Tests of `squall init --observe`, which runs in an existing project.

use std::fs;

use crate::init::{WORKFLOW, repository};
use crate::test_dir::TestDir;

const OPENRAFT_0_9: &str = include_str!("../../../sdk/openraft/src/observer/v0_9.rs");
const OPENRAFT_0_10: &str = include_str!("../../../sdk/openraft/src/observer/v0_10.rs");

/// Returns a directory with these files.
pub(crate) fn project(files: &[(&str, &str)]) -> TestDir {
    let tmp = TestDir::empty("init-observe");
    for (name, text) in files {
        fs::create_dir_all(tmp.path(name).parent().unwrap()).unwrap();
        tmp.write(name, text);
    }
    tmp
}

pub(crate) fn package(name: &str, dependencies: &str) -> String {
    format!("[package]\nname = '{name}'\n[dependencies]\n{dependencies}\n")
}

fn locked(name: &str, version: &str) -> String {
    format!("[[package]]\nname = '{name}'\nversion = '{version}'\n")
}

pub(crate) fn read(tmp: &TestDir, name: &str) -> String {
    fs::read_to_string(tmp.path(name)).expect(name)
}

#[test]
fn each_library_gets_its_observer_a_valid_description_and_a_workflow() {
    for (library, source, build, samples_snapshots) in [
        ("raft-rs", Some("src/squall_observer.rs"), "cargo build", false),
        ("etcd-raft", None, "install ./cmd/squall-go", false),
        ("openraft", Some("src/squall_observer/tracker.rs"), "cargo build", true),
        ("hashicorp-raft", Some("squallobserver/observer.go"), "run: go build", true),
    ] {
        let manifest = package("store", "raft = '0.7'\nopenraft = '0.9'");
        let tmp = project(&[("Cargo.toml", &manifest), ("go.mod", "module store\n")]);
        let result = tmp.run(&["init", "--observe", library, "--squall", &repository(&tmp)]);
        assert_eq!(result.code, 0, "{result:?}");
        assert!(source.is_none_or(|path| tmp.path(path).is_file()), "{result:?}");
        assert!(read(&tmp, WORKFLOW).contains(build), "{library}");

        // A setting is only enabled if the observer reads it.
        let description = read(&tmp, "server.toml");
        assert_eq!(description.contains("\nsettings.snapshot-entries"), samples_snapshots);
        assert!(description.contains("\ndelete = ") && description.contains("\nappend = "));

        // The description is also valid with all of its optional lines.
        if cfg!(all(target_os = "linux", target_arch = "x86_64")) {
            let mut description = description.replace("\"my-server\"", "\"false\"");
            for key in ["env.", "settings.", "first =", "join =", "add =", "remove ="] {
                description = description.replace(&format!("\n# {key}"), &format!("\n{key}"));
            }
            tmp.write("server.toml", description);
            let sweep = result.stdout.split_once("4. squall ").unwrap().1.trim_end();
            let result = crate::sweep::run(&tmp, sweep);
            assert!(result.stderr.contains("the trial of server has failed: on n"), "{result:?}");
        }
    }
}

#[test]
fn observer_for_raft_rs_needs_only_std_and_the_library() {
    let tmp = project(&[("Cargo.toml", &package("store", "our-fork = '1'"))]);
    assert_eq!(tmp.run(&["init", "--observe", "raft-rs"]).code, 0);

    let source = read(&tmp, "src/squall_observer.rs");
    let mut imports = source.lines().filter(|line| line.starts_with("use "));
    assert_eq!(imports.next(), Some("use ::raft as raft_rs;"));
    assert!(imports.all(|line| line.starts_with("use std::") || line.starts_with("use raft_rs::")));
    assert!(!["crate::", "super::", "squall_"].iter().any(|path| source.contains(path)));
}

#[test]
fn existing_files_are_kept_and_the_others_are_written() {
    let files = [
        ("go.mod", "module store\n"),
        ("server.toml", "command = ['mine']\nelection-timeout = '1s'\n"),
        ("squallobserver/observer.go", "// Edited.\n"),
    ];
    let tmp = project(&files);
    tmp.write(".gitignore", "/bin");

    let result = tmp.run(&["init", "--observe", "hashicorp-raft", "--squall", &repository(&tmp)]);
    assert!(result.code == 0 && result.stdout.contains("kept  server.toml"), "{result:?}");
    for (name, text) in files {
        assert_eq!(read(&tmp, name), text);
    }
    assert_eq!(read(&tmp, ".gitignore"), "/bin\n/.squall\n");
    assert!(read(&tmp, WORKFLOW).contains("--sut server:server.toml"));
}

#[cfg(unix)]
#[test]
fn link_without_a_target_is_kept() {
    let tmp = project(&[("go.mod", "module store\n")]);
    std::os::unix::fs::symlink("elsewhere", tmp.path("known-failures.toml")).unwrap();
    assert_eq!(tmp.run(&["init", "--observe", "etcd-raft"]).code, 0);
    assert!(tmp.path("known-failures.toml").is_symlink() && !tmp.path("elsewhere").exists());
}

#[test]
fn description_gets_another_name_if_the_service_has_a_server_toml() {
    let tmp = project(&[("go.mod", "module store\n"), ("server.toml", "port = 80\n")]);
    let result = tmp.run(&["init", "--observe", "etcd-raft", "--squall", &repository(&tmp)]);
    assert!(result.stdout.contains("--sut server:squall-server.toml"), "{result:?}");
    assert_eq!(read(&tmp, "server.toml"), "port = 80\n");
    assert!(read(&tmp, "squall-server.toml").contains("raft-events"));
    assert!(!read(&tmp, WORKFLOW).contains("server:server.toml"));
}

#[test]
fn observer_goes_into_the_member_and_the_description_to_the_workspace() {
    for directory in [".", "crates/store", "crates/store/src"] {
        let tmp = project(&[
            ("Cargo.toml", "[workspace]\ndependencies.openraft = { version = '0.9.3' }"),
            ("crates/cli/Cargo.toml", &package("cli", "")),
            ("crates/store/Cargo.toml", &package("store", "openraft.workspace = true")),
            ("crates/store/src/lib.rs", ""),
            ("target/package/old/Cargo.toml", &package("old", "openraft = '0.8'")),
        ]);
        let mut init = tmp.squall(&["init", "--observe", "openraft"]);
        assert!(init.current_dir(tmp.path(directory)).output().unwrap().status.success());
        let source = read(&tmp, "crates/store/src/squall_observer/mod.rs");
        assert!(source.ends_with(OPENRAFT_0_9));
        assert!(source.contains("`squall init --observe openraft crates/store`"), "{source}");
        assert!(tmp.path("server.toml").is_file() && !tmp.path("src").exists(), "{directory}");
    }
}

#[test]
fn user_chooses_among_several_members_and_gets_the_version_of_that_one() {
    let lock = [
        locked("openraft", "0.9.21"),
        locked("openraft", "0.10.2"),
        locked("new", "1.0.0") + "dependencies = ['openraft-macros 0.9.21', 'openraft 0.10.2']\n",
    ];
    let tmp = project(&[
        ("Cargo.toml", "[workspace]"),
        ("Cargo.lock", &lock.concat()),
        ("new/Cargo.toml", &package("new", "raft = { package = 'openraft', git = 'a' }")),
        ("old/Cargo.toml", &package("old", "openraft = '0.9'")),
    ]);
    let before = tmp.entries();

    let result = tmp.run(&["init", "--observe", "openraft"]);
    assert!(result.stderr.contains("squall init --observe openraft new\n"), "{result:?}");
    assert_eq!((result.code, tmp.entries()), (2, before));

    assert_eq!(tmp.run(&["init", "--observe", "openraft", "new"]).code, 0);
    let renamed = OPENRAFT_0_10.replace("use ::openraft as", "use ::raft as");
    assert!(read(&tmp, "new/src/squall_observer/mod.rs").ends_with(&renamed));
}

#[test]
fn package_that_its_workspace_excludes_is_a_project_of_its_own() {
    let tmp = project(&[
        ("Cargo.toml", "[workspace]\nexclude = ['examples']"),
        ("examples/store/Cargo.toml", &package("store", "raft = '0.7'")),
    ]);
    assert_eq!(tmp.run(&["init", "--observe", "raft-rs", "examples/store"]).code, 0);
    assert!(tmp.path("examples/store/server.toml").is_file());
}

#[test]
fn version_of_openraft_selects_the_wrappers_or_is_an_error() {
    let unsupported = Err("but the observer needs a release of 0.9 from 0.9.12");
    let unknown = Err("cannot tell the version of openraft");
    for (requirement, version, expected) in [
        ("'0.9'", None, Ok(OPENRAFT_0_9)),
        ("'^0.10.0'", None, Ok(OPENRAFT_0_10)),
        ("'=0.10.2'", None, Ok(OPENRAFT_0_10)),
        ("'>=0.9'", Some("0.10.11"), Ok(OPENRAFT_0_10)),
        ("{ git = 'a' }", Some("0.9.21"), Ok(OPENRAFT_0_9)),
        ("'0.9.10'", None, Ok(OPENRAFT_0_9)),
        ("'0.9'", Some("0.9.12"), Ok(OPENRAFT_0_9)),
        ("'0.9'", Some("0.9.11"), unsupported),
        ("'=0.9.10'", None, unsupported),
        ("'0.10'", Some("0.10.1"), unsupported),
        ("'=0.10.1'", None, unsupported),
        ("'0.10.0-alpha.14'", None, unsupported),
        ("'0.8'", Some("0.8.9"), unsupported),
        ("'>=0.9'", None, unknown),
        ("{ git = 'a' }", None, unknown),
    ] {
        let tmp = project(&[("Cargo.toml", &package("a", &format!("openraft = {requirement}")))]);
        if let Some(version) = version {
            tmp.write("Cargo.lock", locked("openraft", version));
        }

        let result = tmp.run(&["init", "--observe", "openraft"]);
        match expected {
            Ok(source) => {
                assert!(
                    read(&tmp, "src/squall_observer/mod.rs").ends_with(source),
                    "{requirement}"
                );
                let has_known_failures =
                    read(&tmp, "known-failures.toml").contains("\n[[failure]]");
                assert_eq!(has_known_failures, source == OPENRAFT_0_9);
            }
            Err(message) => {
                assert!(result.code == 2 && result.stderr.contains(message), "{result:?}");
                assert!(!tmp.path("server.toml").exists() && !tmp.path("src").exists());
            }
        }
    }
}

#[test]
fn wrappers_import_stream_from_a_crate_that_the_package_has() {
    let tmp = project(&[("Cargo.toml", &package("a", "openraft = '0.10'\nfutures-util = '0.3'"))]);
    assert_eq!(tmp.run(&["init", "--observe", "openraft"]).code, 0);
    assert!(read(&tmp, "src/squall_observer/mod.rs").contains("\nuse futures_util::Stream;\n"));
}

#[test]
fn directory_without_a_service_is_an_error() {
    let tmp = project(&[("broken/Cargo.toml", "[package")]);
    for (arguments, message) in [
        ("etcd-raft", "cannot find go.mod"),
        ("raft-rs", "depends on `raft`"),
        ("raft-rs missing", "an existing service"),
        ("openraft broken", "cannot read"),
        ("raft-rs --server", "cannot be used with"),
    ] {
        let result = crate::sweep::run(&tmp, &format!("init --observe {arguments}"));
        assert!(result.code == 2 && result.stderr.contains(message), "{result:?}");
    }
    assert_eq!(tmp.entries(), ["broken"]);
}
