//! Suites that depend on external tools.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use xshell::{Shell, cmd};

use crate::repo::{self, Unavailable};

pub(crate) fn docs(sh: &Shell) -> Result<()> {
    let doc = cmd!(sh, "cargo doc --workspace --no-deps --lib");
    doc.env("RUSTDOCFLAGS", "-D warnings").run()?;
    repo::require(sh, "mdbook")?;
    Ok(cmd!(sh, "mdbook build crates/book").run()?)
}

pub(crate) fn guides(sh: &Shell) -> Result<()> {
    let is_supported = cfg!(all(target_os = "linux", target_arch = "x86_64"));
    ensure!(is_supported, Unavailable("x86-64 Linux".to_owned()));
    repo::require(sh, "go")?;
    repo::require(sh, "python3")?;
    Ok(cmd!(sh, "cargo test -p squall-cli -- --ignored manual_worked_examples").run()?)
}

pub(crate) fn debugger(sh: &Shell) -> Result<()> {
    repo::require(sh, "gdb")?;
    // Selecting a test target would not build the example that the test debugs.
    Ok(cmd!(sh, "cargo test --profile debugging -p squall-cli -- --ignored gdb_").run()?)
}

pub(crate) fn licenses(sh: &Shell) -> Result<()> {
    repo::require(sh, "cargo-deny")?;
    Ok(cmd!(sh, "cargo deny check").run()?)
}

/// Packages the published crates, and builds each one from its archive.
pub(crate) fn package(sh: &Shell) -> Result<()> {
    // Cargo serves the archives from a temporary registry, whose name is derived from the target
    // directory. It assumes that a version never changes, so it would reuse the sources that an
    // earlier run extracted.
    let target = repo::scratch(sh, "package")?.join(std::process::id().to_string());
    let private = [
        "xtask",
        "squall-adapters",
        "squall-book",
        "squall-counters",
        "squall-keeper",
        "squall-portable",
        "squall-tests",
        "squall-verifier",
    ];
    let private = private.map(|name| format!("--exclude={name}"));
    Ok(cmd!(sh, "cargo package --workspace --allow-dirty --target-dir {target} {private...}")
        .run()?)
}

/// Generates each project that `squall init` offers, and builds and tests it from scratch. The
/// projects have no lock file, so they get the same releases of their dependencies as a new user.
pub(crate) fn projects(sh: &Shell) -> Result<()> {
    let squall = repo::squall(sh)?;
    let root = repo::root();

    // Inside the repository, Cargo would treat a project as a member of the workspace.
    let temp = sh.create_temp_dir()?;

    // The variants only apply to a project that has the example's name and formatting.
    sh.copy_file(root.join(".rustfmt.toml"), temp.path())?;
    for (name, template) in [
        ("openraft", "--in-process=openraft"),
        ("raft-rs-kv", "--in-process=raft-rs"),
        ("system", "--system=my-raft"),
    ] {
        let dir = temp.path().join(name);
        cmd!(sh, "{squall} init {dir} {template} --squall {root}").run()?;
        let _dir = sh.push_dir(&dir);
        cmd!(sh, "cargo test").env_remove("CARGO_TARGET_DIR").run()?;
        cmd!(sh, "cargo check --features cli --all-targets")
            .env_remove("CARGO_TARGET_DIR")
            .run()?;
        if name == "raft-rs-kv" {
            variants(sh)?;
            lease_bugs(sh)?;
            remove_lease(sh)?;
        }
        sh.remove_path(dir.join("target"))?;
    }

    // Earlier releases generated this project, which must keep passing its tests.
    cmd!(sh, "cargo test --package openraft-0-9-kv --test simulation").run()?;

    repo::require(sh, "go")?;
    let dir = temp.path().join("hashicorp");
    cmd!(sh, "{squall} init {dir} --in-process hashicorp-raft --squall {root}").run()?;
    cmd!(sh, "go -C {dir} mod tidy").run()?;
    Ok(cmd!(sh, "go -C {dir} test").env("SQUALL", &squall).run()?)
}

/// Applies each variant in `xtask/variants` to the raft-rs project in the current directory. The project's
/// own tests must pass, and must fail once the patch's bug is switched on.
fn variants(sh: &Shell) -> Result<()> {
    cmd!(sh, "cargo add tokio --features io-util").run()?;
    for (name, file) in
        [("group-commit", "src/flusher.rs"), ("tcp-snapshots", "tests/simulation/snapshots.rs")]
    {
        let patch = repo::root().join(format!("xtask/variants/{name}.patch"));
        let test = || {
            let command = cmd!(sh, "cargo test --test simulation -- survives_all survives_faults")
                .env("CI", "1");
            command.env("SQUALL_SEEDS", "50").env_remove("CARGO_TARGET_DIR")
        };

        cmd!(sh, "git apply {patch}").run()?;
        test().run()?;

        let correct = sh.read_file(file)?;
        sh.write_file(file, correct.replace("HAS_BUG: bool = false", "HAS_BUG: bool = true"))?;
        let output = test().ignore_status().read()?;
        ensure!(output.contains("test result: FAILED"), "the tests missed the bug in {name}");

        sh.write_file(file, correct)?;
        cmd!(sh, "git apply --reverse {patch}").run()?;
    }
    Ok(())
}

/// Plants each bug of the lease in the raft-rs project in the current directory. The project's own tests
/// must find it within 100 seeds.
fn lease_bugs(sh: &Shell) -> Result<()> {
    for (name, assertion) in [
        ("lease-ignored-renewal", "one-holder"),
        ("lease-lost-timer", "workload"),
        ("lease-not-waited-out", "one-holder"),
    ] {
        let patch = repo::root().join(format!("xtask/variants/{name}.patch"));
        cmd!(sh, "git apply {patch}").run()?;

        let test =
            cmd!(sh, "cargo test --test simulation -- lease_").env_remove("CARGO_TARGET_DIR");
        let output = test.env("CI", "1").env("SQUALL_SEEDS", "100").ignore_status().read()?;
        ensure!(output.contains(&format!("sut/assertion#{assertion}")), "the tests missed {name}");

        cmd!(sh, "git apply --reverse {patch}").run()?;
    }
    Ok(())
}

/// Follows the book's steps for removing the lease from the raft-rs project in the current directory.
/// The rest must then compile without a warning, and pass its tests.
fn remove_lease(sh: &Shell) -> Result<()> {
    let page = sh.read_file(repo::root().join("crates/book/src/guide/workloads.md"))?;
    let (_, section) = page.split_once("## Remove the lease").context("the steps are missing")?;
    for step in section.lines().filter_map(|line| line.strip_prefix("$ ")) {
        cmd!(sh, "sh -c {step}").run()?;
    }

    let check = cmd!(sh, "cargo check --features cli --all-targets").env_remove("CARGO_TARGET_DIR");
    let messages = check.read_stderr()?;
    ensure!(!messages.contains("warning:"), "removing the lease leaves warnings:\n{messages}");
    Ok(cmd!(sh, "cargo test").env_remove("CARGO_TARGET_DIR").run()?)
}

/// Tests the ecosystem workspace, which is kept separate because its dependencies are slow to
/// build.
pub(crate) fn ecosystem(sh: &Shell) -> Result<()> {
    ensure!(cfg!(target_os = "linux"), Unavailable("Linux".to_owned()));
    repo::require(sh, "protoc")?;

    enter_ecosystem(sh);
    // An earlier run leaves a lock file, which would hide new releases.
    sh.remove_path("Cargo.lock")?;

    cmd!(sh, "cargo fmt --check").run()?;
    let manifest: toml::Table = sh.read_file("Cargo.toml")?.parse()?;
    // The packages need conflicting features, which cargo would unify if it built them together.
    for member in manifest["workspace"]["members"].as_array().into_iter().flatten() {
        let _dir = sh.push_dir(member.as_str().unwrap_or_default());
        cmd!(sh, "cargo clippy --all-targets -- -D warnings").run()?;
        cmd!(sh, "cargo test").env("SQUALL_TEST_SCALE", "10").run()?;
    }

    // Handing off between real threads, as on AArch64, must work too.
    Ok(cmd!(sh, "cargo test -p ecosystem-tokio").env("SQUALL_OS_THREADS", "1").run()?)
}

pub(crate) fn enter_ecosystem(sh: &Shell) {
    sh.set_var("CARGO_TARGET_DIR", repo::target_dir().join("ecosystem"));
    sh.change_dir("crates/third-party/ecosystem");
}

/// Checks that Squall doesn't break a user's build on platforms that can't run tokio simulations.
pub(crate) fn platforms(sh: &Shell) -> Result<()> {
    // Projects that depend on Squall build it without the features that the workspace enables.
    cmd!(sh, "cargo clippy --package squall --package squall-commands -- -D warnings").run()?;

    for target in ["aarch64-apple-darwin", "x86_64-pc-windows-msvc", "x86_64-unknown-linux-musl"] {
        repo::require_target(sh, target)?;
        // Skip zstd's build script, which would need a C compiler for the target.
        let config = format!("target.{target}.zstd.rustc-link-lib=[]");
        let features = "openraft,openraft-0-10,raft-rs,squall-raft-rs/protobuf-codec";
        let clippy = || cmd!(sh, "cargo clippy --config {config} --target {target}");
        clippy().args(["-p", "squall", "--features", features, "--", "-D", "warnings"]).run()?;

        // The command line needs Unix, and has a stand-in for the servers except on x86-64 Linux.
        if target.contains("darwin") {
            clippy().args(["-p", "squall-commands", "--", "-D", "warnings"]).run()?;
        }
    }
    Ok(())
}

/// Validates the CI and Kubernetes templates against their official schemas. Each validator must
/// also reject a corrupted copy, to prove that it works.
pub(crate) fn templates(sh: &Shell) -> Result<()> {
    const GITHUB: &str = "check-jsonschema --builtin-schema vendor.github-workflows";
    const GITLAB: &str = "check-jsonschema --builtin-schema vendor.gitlab-ci";
    const BUILDKITE: &str = "check-jsonschema --builtin-schema vendor.buildkite";
    const KUBERNETES: &str = "kubernetes-validate -k 1.33 --strict";

    repo::require(sh, "python3")?;
    let venv = repo::scratch(sh, "validators")?;
    cmd!(sh, "python3 -m venv {venv}").run()?;
    cmd!(sh, "{venv}/bin/pip install -q kubernetes-validate==1.37.0 check-jsonschema==0.39.0")
        .run()?;

    for (file, validator, valid, invalid) in [
        ("src/commands/init/workflow/sweep.yml", GITHUB, "runs-on", "runs-at"),
        ("engines/github.yml", GITHUB, "fail-fast", "fail-fst"),
        ("engines/gitlab.yml", GITLAB, "parallel: 8", "parallel: many"),
        ("engines/buildkite.yml", BUILDKITE, "parallelism: 8", "parallelism: many"),
        ("engines/kubernetes.yaml", KUBERNETES, "backoffLimitPerIndex", "backoffLimitPerIndx"),
    ] {
        let args: Vec<&str> = validator.split(' ').collect();
        let validate = |path| sh.cmd(venv.join("bin").join(args[0])).args(&args[1..]).arg(path);
        let original = Path::new("crates/tools/commands").join(file);
        let corrupted = venv.join("corrupted.yml");
        sh.write_file(&corrupted, sh.read_file(&original)?.replace(valid, invalid))?;
        validate(&original).run()?;
        ensure!(
            validate(&corrupted).output().is_err(),
            "the validator accepted a copy of {file} with the deliberate error `{invalid}`"
        );
    }

    repo::require(sh, "actionlint")?;
    Ok(cmd!(sh, "actionlint").run()?)
}

/// Runs all tests of the Go SDK and adapters, including the long ones that find the injected bugs.
pub(crate) fn go(sh: &Shell) -> Result<()> {
    repo::require(sh, "go")?;
    sh.set_var("SQUALL", repo::squall(sh)?);
    for module in ["crates/sdk/go", "crates/third-party/go", "crates/third-party/go/raftwal"] {
        cmd!(sh, "go -C {module} test -count=1 -timeout=1h ./...").run()?;
    }
    Ok(())
}
