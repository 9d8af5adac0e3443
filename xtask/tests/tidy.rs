//! Tests that enforce the layering of the workspace, and of the modules within each crate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use toml::{Table, Value};
use xshell::{Shell, cmd};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The directories under `crates`, from the bottom layer to the top.
const LAYERS: [&str; 8] =
    ["sdk", "engine", "hosts", "tools", "reference", "examples", "cli", "third-party"];

/// The index in [`LAYERS`] of the lowest layer that contains a Raft implementation.
const REFERENCE: usize = 4;

/// The import cycles that remain, because breaking them would make the code worse. Each entry has
/// the crate's directory, the sorted names of its modules that import each other, and the reason.
const ACCEPTED_CYCLES: &[(&str, &str, &str)] = &[
    (
        "crates/tools/commands",
        "args context execution input storage",
        "These modules only group files by topic. The files form no cycle, which a stricter test checks.",
    ),
    (
        "crates/tools/squall",
        "internal sut",
        "`internal` only groups hidden files. A system needs one of them, for the faults of its workload.",
    ),
];

struct Crate {
    layer: usize,
    manifest: Table,
}

impl Crate {
    fn name(&self) -> &str {
        self.manifest["package"]["name"].as_str().expect("a package has a name")
    }

    /// Returns the entries of a table such as `dependencies`, including those for specific targets.
    fn dependencies(&self, table: &str) -> Vec<(&String, &Value)> {
        let mut tables = vec![self.manifest.get(table)];
        if let Some(targets) = self.manifest.get("target").and_then(Value::as_table) {
            tables.extend(targets.values().map(|target| target.get(table)));
        }
        tables.into_iter().flatten().filter_map(Value::as_table).flatten().collect()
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
            for (name, spec) in krate.dependencies(table) {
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
        krate(2, "host", "[target.'cfg(unix)'.dependencies]\nsim = '1'\nnode = '1'"),
        krate(4, "node", "dependencies = { sim = '1', raft = '1' }"),
        krate(7, "adapters", ""),
    ];
    assert_eq!(violations(&crates), ["sim -> raft", "sim -> adapters", "host -> node"]);
}

/// The source text of each module of a crate, by its path, such as `crate::exit`.
type Modules = BTreeMap<String, String>;

/// Pairs of a module and another one that it imports.
type Imports<'a> = BTreeSet<(&'a str, &'a str)>;

/// Returns `line` without its leading `pub` or `pub(...)`.
fn without_visibility(line: &str) -> &str {
    match line.split_once(' ') {
        Some((word, rest)) if word == "pub" || word.starts_with("pub(") => rest,
        _ => line,
    }
}

/// Reads the module `path` from `file`, and its descendants from `directory`. Skips tests, and
/// modules with a `#[path]` attribute.
fn read_modules(sh: &Shell, file: &Path, directory: &Path, path: &str, modules: &mut Modules) {
    let mut code = String::new();
    let mut is_test = false;
    let mut has_path = false;
    for line in sh.read_file(file).unwrap().lines() {
        if line.starts_with("#[") {
            is_test |= line == "#[cfg(test)]" || line.starts_with("#[cfg(all(test");
            has_path |= line.starts_with("#[path");
            continue;
        }

        if let Some(declaration) = without_visibility(line).strip_prefix("mod ") {
            match declaration.strip_suffix(';') {
                Some(name) if !is_test && !has_path => {
                    let directory = directory.join(name);
                    let files = [directory.join("mod.rs"), directory.with_extension("rs")];
                    let file = files.iter().find(|file| file.exists()).expect(name);
                    read_modules(sh, file, &directory, &format!("{path}::{name}"), modules);
                }
                // Inline tests are the last item of a file.
                None if is_test => break,
                _ => {}
            }
        }

        is_test = false;
        has_path = false;
        code += line;
        code.push('\n');
    }
    modules.insert(path.to_owned(), code);
}

/// Returns the modules to which a chain of one or more imports leads from `start`.
fn reachable<'a>(imports: &Imports<'a>, start: &'a str) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    let mut open = vec![start];
    while let Some(next) = open.pop() {
        let targets = imports.iter().filter(|(from, _)| *from == next).map(|(_, to)| *to);
        open.extend(targets.filter(|to| seen.insert(*to)));
    }
    seen
}

/// Returns the paths that the code of `module` refers to, with groups such as `a::{b, c}` expanded
/// and `super` resolved.
fn referenced_paths(module: &str, text: &str) -> Vec<String> {
    let code: String =
        text.split_inclusive('\n').filter(|line| !line.trim().starts_with("//")).collect();

    let mut paths = Vec::new();
    let mut groups = Vec::<String>::new();
    let mut path = String::new();
    for c in code.chars() {
        if c.is_alphanumeric() || "_:".contains(c) {
            path.push(c);
            continue;
        }
        if path.is_empty() && c != '}' {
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

    let command = |path: &str| {
        let rest = path.strip_prefix("crate::commands")?;
        Some(rest.split("::").nth(1).unwrap_or_default().to_owned())
    };
    let is_forbidden = |(from, to): &&(&str, &str)| {
        command(to).is_some() && command(to) != command(from)
            || reachable(&imports, to).contains(from)
    };
    let violations = imports.iter().filter(is_forbidden);
    violations.map(|(from, to)| format!("{from} -> {to}").replace("crate::", "")).collect()
}

#[test]
fn commands_are_independent_and_imports_are_acyclic() {
    let mut modules = Modules::new();
    let source = Path::new(ROOT).join("crates/tools/commands/src");
    let sh = Shell::new().unwrap();
    read_modules(&sh, &source.join("lib.rs"), &source, "crate", &mut modules);
    assert!(modules.contains_key("crate::commands::sweep::manifest"));
    assert_eq!(import_violations(&modules), [""; 0]);
}

#[test]
fn imports_of_the_server_runner_are_acyclic() {
    let mut modules = Modules::new();
    let runner = Path::new(ROOT).join("crates/hosts/server/src/runner");
    let sh = Shell::new().unwrap();
    read_modules(&sh, &runner.with_extension("rs"), &runner, "crate::runner", &mut modules);
    assert!(modules.contains_key("crate::runner::node::service"));
    assert_eq!(import_violations(&modules), [""; 0]);
}

#[test]
fn imported_commands_and_cycles_are_reported() {
    let modules = [
        ("commands", "use run::RunArgs;"),
        ("commands::run", "use crate::{exit, find::{self, Found}}; use super::sweep::Plan;"),
        ("commands::sweep", "// crate::commands::run"),
        ("commands::sweep::manifest", "use super::{Sink, store};"),
        ("commands::sweep::store", ""),
        ("exit", "fn f() { crate::commands::sweep::store::load(); }"),
        ("find", "use crate::{exit, logs};"),
        ("logs", "use super::find;"),
    ];
    let modules = modules.map(|(path, text)| (format!("crate::{path}"), text.to_owned()));
    let expected = [
        "commands::run -> commands::sweep",
        "exit -> commands::sweep::store",
        "find -> logs",
        "logs -> find",
    ];
    assert_eq!(import_violations(&modules.into()), expected);
}

/// Returns the first segment of a path that starts at the crate root.
fn first_segment(path: &str) -> Option<&str> {
    path.strip_prefix("crate::")?.split("::").next()
}

/// Maps each name that `crate::` can be followed by to the top-level module that defines it. These
/// are the modules themselves, and the items that the crate root imports from them.
fn defining_modules(modules: &Modules) -> BTreeMap<String, &str> {
    let top_level: BTreeSet<&str> = modules.keys().filter_map(|path| first_segment(path)).collect();

    let mut names = BTreeMap::new();
    for statement in modules["crate"].split(";\n") {
        let mut lines = statement.lines().map(without_visibility);
        let Some(first) = lines.find(|line| line.starts_with("use ")) else { continue };
        let import: String = [first].into_iter().chain(lines).chain([";"]).collect();

        for path in referenced_paths("crate", &import) {
            let path = path.trim_start_matches("crate::").trim_start_matches("self::");
            if let Some((module, _)) = path.split_once("::")
                && let Some((_, name)) = path.rsplit_once("::")
                && !name.is_empty()
                && let Some(module) = top_level.get(module)
            {
                names.insert(name.to_owned(), *module);
            }
        }
    }

    names.extend(top_level.into_iter().map(|module| (module.to_owned(), module)));
    names
}

/// Returns each largest group of top-level modules that all import each other, directly or not, as
/// their sorted names.
fn top_level_cycles(modules: &Modules) -> BTreeSet<String> {
    let defining = defining_modules(modules);
    let mut imports = Imports::new();
    for (module, text) in modules {
        let Some(from) = first_segment(module) else { continue };
        for path in referenced_paths(module, text) {
            if let Some(to) = first_segment(&path).and_then(|name| defining.get(name))
                && *to != from
            {
                imports.insert((from, to));
            }
        }
    }

    let importers: BTreeSet<&str> = imports.iter().map(|(from, _)| *from).collect();
    let reached: BTreeMap<&str, BTreeSet<&str>> =
        importers.into_iter().map(|module| (module, reachable(&imports, module))).collect();
    let cycle_of = |(module, others): (&&str, &BTreeSet<&str>)| {
        let leads_back = |other: &&str| reached.get(other).is_some_and(|all| all.contains(module));
        others.iter().copied().filter(leads_back).collect::<Vec<_>>().join(" ")
    };
    reached.iter().map(cycle_of).filter(|cycle| !cycle.is_empty()).collect()
}

/// Returns the root files of the libraries and binaries in `directory` and below.
fn crate_roots(sh: &Shell, directory: &Path) -> Vec<PathBuf> {
    let mut roots = Vec::new();
    if directory.join("Cargo.toml").exists() {
        let files = ["src/lib.rs", "src/main.rs"].map(|file| directory.join(file));
        roots.extend(files.into_iter().filter(|file| file.exists()));
    }

    for child in sh.read_dir(directory).unwrap() {
        if child.is_dir() && !child.is_symlink() && !child.ends_with("target") {
            roots.extend(crate_roots(sh, &child));
        }
    }
    roots
}

#[test]
fn top_level_modules_form_only_the_accepted_cycles() {
    let sh = Shell::new().unwrap();
    let roots =
        ["crates", "xtask"].map(|name| crate_roots(&sh, &Path::new(ROOT).join(name))).concat();
    assert!(roots.iter().any(|root| root.ends_with("engine/simulator/src/lib.rs")));

    let mut found = BTreeSet::new();
    for root in &roots {
        let sources = root.parent().unwrap();
        let mut modules = Modules::new();
        read_modules(&sh, root, sources, "crate", &mut modules);

        let krate = sources.parent().unwrap().strip_prefix(ROOT).unwrap().display();
        found.extend(top_level_cycles(&modules).iter().map(|cycle| format!("{krate}: {cycle}")));
    }

    let accepted = ACCEPTED_CYCLES.iter().map(|(krate, cycle, _)| format!("{krate}: {cycle}"));
    let accepted: BTreeSet<String> = accepted.collect();
    let new: Vec<_> = found.difference(&accepted).collect();
    assert!(new.is_empty(), "break these import cycles, or add them to ACCEPTED_CYCLES: {new:#?}");
    let stale: Vec<_> = accepted.difference(&found).collect();
    assert!(stale.is_empty(), "remove these former cycles from ACCEPTED_CYCLES: {stale:#?}");
}

#[test]
fn cycles_through_children_and_reexports_are_reported() {
    let modules = [
        (
            "crate",
            "/// Docs.\npub use plan::{\n    Plan,\n    Seeds,\n};\nfn run() { text::run(); }",
        ),
        ("crate::plan", "use super::record::Record;"),
        ("crate::record", "use crate::run;"),
        ("crate::record::footer", "use super::Record; use crate::{Seeds, format};"),
        ("crate::format", "// crate::plan"),
        ("crate::text", "use crate::{Plan, format};"),
    ];
    let modules = modules.map(|(path, text)| (path.to_owned(), text.to_owned()));
    assert_eq!(Vec::from_iter(top_level_cycles(&modules.into())), ["plan record"]);
}

#[test]
fn variants_apply_to_the_raft_rs_example() {
    let sh = Shell::new().unwrap();
    let patches = sh.read_dir(Path::new(ROOT).join("xtask/variants")).unwrap();
    assert!(!patches.is_empty());

    // Git doesn't follow the example's symbolic links.
    let copy = sh.create_temp_dir().unwrap();
    sh.change_dir(copy.path());
    cmd!(sh, "cp -RL {ROOT}/crates/examples/raft-rs-kv/. .").quiet().run().unwrap();
    for patch in patches {
        cmd!(sh, "git apply --check {patch}").quiet().run().unwrap();
    }
}
