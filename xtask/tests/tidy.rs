//! Tests that enforce the layering of the workspace.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use toml::{Table, Value};
use xshell::Shell;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The directories under `crates`, from the bottom layer to the top.
const LAYERS: [&str; 8] =
    ["sdk", "engine", "hosts", "tools", "reference", "examples", "cli", "third-party"];

/// The index in [`LAYERS`] of the lowest layer that contains a Raft implementation.
const REFERENCE: usize = 4;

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
        // A layer is either a single crate or a directory of crates.
        let root = Path::new(ROOT).join("crates").join(name);
        for dir in sh.read_dir(&root).unwrap().into_iter().chain([root]) {
            if !dir.join("Cargo.toml").exists() {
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
        krate(4, "node", "dependencies = { sim = '1', raft = '1' }"),
        krate(7, "adapters", ""),
    ];
    assert_eq!(violations(&crates), ["sim -> raft", "sim -> adapters"]);
}

/// The source text of each module of the command line, by its path, such as `crate::cli::exit`.
type Modules = BTreeMap<String, String>;

fn read_modules(sh: &Shell, file: &Path, path: &str, modules: &mut Modules) {
    let text = sh.read_file(file.with_extension("rs")).unwrap();
    for line in text.lines() {
        let declaration = line.trim_start_matches("pub(crate) ").strip_prefix("mod ");
        if let Some(name) = declaration.and_then(|rest| rest.strip_suffix(';')) {
            read_modules(sh, &file.join(name), &format!("{path}::{name}"), modules);
        }
    }
    modules.insert(path.to_owned(), text);
}

/// Returns the paths that the code of `module` refers to, with groups such as `a::{b, c}` expanded
/// and `super` resolved.
fn referenced_paths(module: &str, text: &str) -> Vec<String> {
    let code = text.lines().take_while(|line| *line != "#[cfg(test)]");
    let code: String = code.filter(|line| !line.trim().starts_with("//")).collect();
    let mut paths = Vec::new();
    let mut groups = Vec::<String>::new();
    let mut path = String::new();
    for c in code.chars() {
        if c.is_alphanumeric() || "_:".contains(c) {
            path.push(c);
            continue;
        }
        let full = groups.last().cloned().unwrap_or_default() + &std::mem::take(&mut path);
        match c {
            '{' if full.ends_with("::") => groups.push(full),
            '}' => paths.extend(groups.pop().map(|_| full)),
            _ => paths.push(full),
        }
    }
    let resolve = |path: &String| {
        let mut base = module;
        let mut rest = path.as_str();
        while let Some(inner) = rest.strip_prefix("super::") {
            base = base.rsplit_once("::").map_or("", |(parent, _)| parent);
            rest = inner;
        }
        if base == module { path.clone() } else { format!("{base}::{rest}") }
    };
    paths.iter().map(resolve).collect()
}

/// Returns every import that breaks one of the command line's rules:
///
/// * Only a command's own modules, and the module that dispatches to it, may import it.
/// * Imports form no cycles, apart from those between a module and its own children.
fn import_violations(modules: &Modules) -> Vec<String> {
    let is_within =
        |path: &str, module: &str| format!("{path}::").starts_with(&format!("{module}::"));
    let mut imports = BTreeSet::new();
    for (from, text) in modules {
        for path in referenced_paths(from, text) {
            // The keys are sorted, so the last match is the innermost module.
            let to = modules.keys().rfind(|module| is_within(&path, module));
            let to = to.filter(|to| !is_within(from, to) && !is_within(to, from));
            imports.extend(to.map(|to| (from.as_str(), to.as_str())));
        }
    }
    let reaches = |start: &str, goal: &str| {
        let mut seen = BTreeSet::new();
        let mut open = vec![start];
        while let Some(next) = open.pop() {
            let targets = imports.iter().filter(|(from, _)| *from == next).map(|(_, to)| *to);
            open.extend(targets.filter(|to| seen.insert(*to)));
        }
        seen.contains(goal)
    };
    let command = |path: &str| {
        let rest = path.strip_prefix("crate::cli::commands")?;
        Some(rest.split("::").nth(1).unwrap_or_default().to_owned())
    };
    let is_forbidden = |(from, to): &&(&str, &str)| {
        command(to).is_some() && command(to) != command(from) || reaches(to, from)
    };
    let violations = imports.iter().filter(is_forbidden);
    violations.map(|(from, to)| format!("{from} -> {to}").replace("crate::cli::", "")).collect()
}

#[test]
fn commands_are_independent_and_imports_are_acyclic() {
    let mut modules = Modules::new();
    let cli = Path::new(ROOT).join("crates/tools/squall/src/cli");
    read_modules(&Shell::new().unwrap(), &cli, "crate::cli", &mut modules);
    assert!(modules.contains_key("crate::cli::commands::sweep::plan"));
    assert_eq!(import_violations(&modules), [""; 0]);
}

#[test]
fn imported_commands_and_cycles_are_reported() {
    let modules = [
        ("commands", "use run::RunArgs;"),
        ("commands::run", "use crate::cli::{exit, find::{self, Found}}; use super::sweep::Plan;"),
        ("commands::sweep", "// crate::cli::commands::run"),
        ("commands::sweep::plan", "use super::{Sink, store};"),
        ("commands::sweep::store", ""),
        ("exit", "fn f() { crate::cli::commands::sweep::store::load(); }"),
        ("find", "use crate::cli::{exit, logs};"),
        ("logs", "use super::find;"),
    ];
    let modules = modules.map(|(path, text)| (format!("crate::cli::{path}"), text.to_owned()));
    let expected = [
        "commands::run -> commands::sweep",
        "exit -> commands::sweep::store",
        "find -> logs",
        "logs -> find",
    ];
    assert_eq!(import_violations(&modules.into()), expected);
}
