//! Tests that enforce the layering of the workspace.

use std::path::Path;

use toml::{Table, Value};
use xshell::Shell;

use crate::repo;

/// The directories under `crates`, from the bottom layer to the top.
const LAYERS: [&str; 6] = ["sdk", "engine", "tools", "reference", "examples", "third-party"];

/// The index in [`LAYERS`] of the lowest layer that contains a Raft implementation.
const REFERENCE: usize = 3;

struct Crate {
    layer: usize,
    manifest: Table,
}

impl Crate {
    fn name(&self) -> &str {
        self.manifest["package"]["name"].as_str().expect("a package has a name")
    }
}

/// Returns every dependency that breaks one of the layering rules:
///
/// * A crate may depend only on its own layer and lower ones, except that tests may use any
///   layer up to `reference`.
/// * Below the `reference` layer, any dependency on a Raft library or its wrapper crate must be
///   optional.
fn violations(crates: &[Crate]) -> Vec<String> {
    let mut violations = Vec::new();
    for krate in crates {
        for table in ["dependencies", "build-dependencies", "dev-dependencies"] {
            let is_dev = table == "dev-dependencies";
            let highest = if is_dev { krate.layer.max(REFERENCE) } else { krate.layer };
            for (name, spec) in
                krate.manifest.get(table).and_then(Value::as_table).into_iter().flatten()
            {
                let is_upward = crates.iter().any(|c| c.name() == name && c.layer > highest);
                let is_required = !is_dev && spec.get("optional") != Some(&Value::Boolean(true));
                let is_raft = ["raft", "openraft", "squall-raft-rs"].contains(&name.as_str())
                    && krate.name() != "squall-raft-rs";
                if is_upward || is_raft && is_required && krate.layer < REFERENCE {
                    violations.push(format!("{} -> {name}", krate.name()));
                }
            }
        }
    }
    violations
}

#[test]
fn dependencies_point_downward() {
    let sh = Shell::new().unwrap();
    let mut crates = Vec::new();
    for (layer, name) in LAYERS.iter().enumerate() {
        for dir in sh.read_dir(repo::root().join(Path::new("crates").join(name))).unwrap() {
            if dir.join("go.mod").exists() {
                continue;
            }
            let manifest: Table = sh.read_file(dir.join("Cargo.toml")).unwrap().parse().unwrap();
            // `ecosystem` is a workspace of its own.
            if manifest.contains_key("package") {
                crates.push(Crate { layer, manifest });
            }
        }
    }
    assert_eq!(violations(&crates), [""; 0]);
}

#[test]
fn upward_and_raft_dependencies_are_reported() {
    let krate = |layer, name: &str, rest: &str| Crate {
        layer,
        manifest: format!("package.name = '{name}'\n{rest}").parse().unwrap(),
    };
    let crates = [
        krate(0, "kit", "dev-dependencies.sim = '1'\ndependencies.raft.optional = true"),
        krate(
            1,
            "sim",
            "dev-dependencies = { node = '1', adapters = '1' }\ndependencies.raft = '1'",
        ),
        krate(3, "node", "dependencies = { sim = '1', raft = '1' }"),
        krate(5, "adapters", ""),
    ];
    assert_eq!(violations(&crates), ["sim -> raft", "sim -> adapters"]);
}
