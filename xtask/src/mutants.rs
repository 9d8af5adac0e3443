//! Mutation testing of the built-in scenarios.
//!
//! Each entry in `xtask/mutants/PACKAGE.toml` replaces a snippet of `raft`, `squall-node`,
//! `squall-kit` or an example application with a subtly wrong version behind a runtime switch.
//! The mutants are applied to a copy of the sources and compiled once; an environment variable then
//! enables one at a time. A mutant is killed if a sweep fails within its CPU time, on a seed that
//! passes without the mutant. The task fails if it misses a mutant, unless that one is a known
//! survivor, with a reason in its `survives` field.
//!
//! Every fact in the explanation of each mutant's failure is verified against its trace.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fmt, fs, thread};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use xshell::{Shell, cmd};

use crate::repo;

/// The packages to mutate, and their directories in the scratch copy of the workspace. `raft` is
/// an external dependency, so its source is copied there from the Cargo registry.
pub(crate) const PACKAGES: [(&str, &str); 5] = [
    ("raft", "raft"),
    ("node", "crates/reference/node"),
    ("kit", "crates/sdk/kit"),
    ("openraft-kv", "crates/examples/openraft-kv"),
    ("raft-rs-kv", "crates/examples/raft-rs-kv"),
];

/// The scenarios for the example applications, which are those that their guides recommend.
const APPLICATION_SCENARIOS: [&str; 6] = [
    "crashes",
    "snapshot-storm",
    "membership-storm",
    "partitions",
    "conflicting-snapshots",
    "catch-up-crashes",
];

/// The source code appended to each mutated crate. It enables the mutant whose name is in
/// `SQUALL_MUTANT`.
const SWITCH: &str = r#"
pub(crate) fn mutant_enabled(name: &str) -> bool {
    static ENABLED: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    ENABLED.get_or_init(|| std::env::var("SQUALL_MUTANT").unwrap_or_default()) == name
}
"#;

#[derive(Debug, clap::Args)]
pub(crate) struct Mutants {
    /// Mutant IDs or package names [default: all]
    filter: Vec<String>,
    /// The CPU time for each mutant, in seconds. If `swarm` misses a mutant, the other scenarios
    /// share the same time again
    #[arg(long, default_value_t = 60)]
    cpu_seconds: u32,
    /// The first seed of each sweep
    #[arg(long, default_value_t = 7_000_000)]
    seed: u64,
    /// The Cargo profile; `test` builds much faster, but runs about four times slower
    #[arg(long, default_value = "release", value_parser = ["release", "test"])]
    profile: String,
    /// Measure a binary from an earlier run instead of building one. It reads the scenarios from
    /// the working tree
    #[arg(long, value_name = "PATH")]
    squall: Option<PathBuf>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Mutant {
    id: String,
    /// A description of the resulting bug.
    breaks: String,
    /// The published bug that the mutant imitates.
    source: Option<String>,
    /// The source file, relative to the package.
    file: PathBuf,
    /// The snippet to replace. It must occur exactly once in the file.
    from: String,
    /// The replacement code. The placeholder `MUTANT` in it becomes an expression that is true when
    /// this mutant is enabled.
    to: String,
    /// If the mutant is expected to survive, an explanation of why no scenario can detect it.
    survives: Option<String>,
    #[serde(skip)]
    package: &'static str,
    /// The package and the ID, such as `raft/stale-pre-vote-ignored`.
    #[serde(skip)]
    name: String,
}

impl Mutant {
    /// Returns true if the mutant is in an example application, and not in the built-in node.
    fn is_in_application(&self) -> bool {
        self.package.ends_with("-kv")
    }

    /// Checks that the mutant has a reason if it is listed as a survivor.
    fn check_reason(&self) -> Result<()> {
        let is_blank = self.survives.as_ref().is_some_and(|reason| reason.trim().is_empty());
        ensure!(!is_blank, "{}: `survives` must say why no scenario detects it", self.id);
        Ok(())
    }

    /// Returns the expression that is true when this mutant is enabled.
    fn switch(&self) -> String {
        format!("crate::mutant_enabled({:?})", self.name)
    }
}

/// Loads the mutants of every package, and makes their `file` paths relative to the workspace root.
fn load(sh: &Shell) -> Result<Vec<Mutant>> {
    let mut mutants = Vec::new();
    let mut names = BTreeSet::new();
    for (package, dir) in PACKAGES {
        let path = repo::root().join(format!("xtask/mutants/{package}.toml"));
        let tables: BTreeMap<String, Vec<Mutant>> =
            toml::from_str(&sh.read_file(&path)?).with_context(|| path.display().to_string())?;
        for mutant in tables.into_values().flatten() {
            mutant.check_reason()?;
            let file = Path::new(dir).join(&mutant.file);
            let name = format!("{package}/{}", mutant.id);
            ensure!(names.insert(name.clone()), "{name} is defined twice");
            mutants.push(Mutant { file, package, name, ..mutant });
        }
    }
    Ok(mutants)
}

/// The result of one or more sweeps with a mutant enabled.
#[derive(Default)]
struct Search {
    /// The sweep's first record of a failure, if a seed failed.
    failure: Option<Value>,
    /// The number of seeds that ran, up to and including the first that failed.
    seeds: u64,
    cpu_seconds: f64,
    /// The runs that also fail without the mutant, and therefore don't count.
    false_alarms: Vec<String>,
}

/// The outcomes of the mutants that have been searched for.
#[derive(Default)]
struct Tally {
    killed: usize,
    known_survivors: usize,
    /// The mutants that survived without being listed as survivors.
    missed: Vec<String>,
    /// The mutants that were killed although they are listed as survivors.
    mislabeled: Vec<String>,
    false_alarms: BTreeSet<String>,
}

impl Tally {
    fn add(&mut self, mutant: &Mutant, search: &Search) {
        self.false_alarms.extend(search.false_alarms.iter().cloned());
        match (&search.failure, &mutant.survives) {
            (Some(_), None) => self.killed += 1,
            (Some(_), Some(_)) => {
                self.killed += 1;
                self.mislabeled.push(mutant.name.clone());
            }
            (None, Some(_)) => self.known_survivors += 1,
            (None, None) => self.missed.push(mutant.name.clone()),
        }
    }

    /// Returns a message for each kind of outcome that fails the task.
    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if !self.missed.is_empty() {
            problems.push(format!(
                "missed {}; improve the scenarios or checks, or give a reason in `survives`",
                self.missed.join(", ")
            ));
        }
        if !self.mislabeled.is_empty() {
            let names = self.mislabeled.join(", ");
            problems.push(format!("listed as survivors, but killed: {names}; remove `survives`"));
        }
        if !self.false_alarms.is_empty() {
            problems.push(format!("these runs fail without a mutant: {:?}", self.false_alarms));
        }
        problems
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { killed, known_survivors, missed, .. } = self;
        write!(f, "{killed} killed, {known_survivors} known to survive, {} missed", missed.len())
    }
}

impl Mutants {
    pub(crate) fn run(&self, sh: &Shell) -> Result<()> {
        let mut all = load(sh)?;
        for name in &self.filter {
            ensure!(all.iter().any(|m| is_named(m, name)), "no mutant matches `{name}`");
        }

        let is_selected = |mutant: &Mutant| {
            self.filter.is_empty() || self.filter.iter().any(|name| is_named(mutant, name))
        };

        // Apply all mutants of a package, so that selecting another one needs no new build.
        let packages: Vec<_> = all.iter().filter(|m| is_selected(m)).map(|m| m.package).collect();
        all.retain(|mutant| packages.contains(&mutant.package));
        let binaries = self.binaries(sh, &all)?;

        let mut tally = Tally::default();
        let mut results = Vec::new();
        println!("{:<58} {:>6} {:>7}  Result", "Mutant", "Seeds", "CPU (s)");
        for mutant in all.iter().filter(|mutant| is_selected(mutant)) {
            let out = repo::scratch(sh, &format!("mutant-results/{}", mutant.name))?;
            let search = self.search(sh, &binaries[mutant.package], mutant, &out)?;
            tally.add(mutant, &search);

            let Search { failure, seeds, cpu_seconds, .. } = &search;
            let outcome = match (failure, &mutant.survives, &mutant.source) {
                (Some(found), ..) => {
                    format!("{} in {}", found["violations"][0]["sig"], found["scenario"])
                }
                (None, Some(reason), _) => format!("known survivor: {reason}"),
                (None, None, Some(source)) => format!("MISSED: {} ({source})", mutant.breaks),
                (None, None, None) => format!("MISSED: {}", mutant.breaks),
            };
            println!("{:<58} {seeds:>6} {cpu_seconds:>7.1}  {outcome}", mutant.name);
            if failure.is_some() {
                results.push(out);
            }
        }
        println!("{tally}");

        // A missed mutant must not hide a false explanation of another one.
        let mut problems = tally.problems();
        if let Err(error) = repo::verify_explanations(sh, &results) {
            problems.push(format!("{error:#}"));
        }
        ensure!(problems.is_empty(), "{}", problems.join("\n"));
        Ok(())
    }

    /// Builds `mutants`, and returns the binary that contains each package's mutants.
    fn binaries(&self, sh: &Shell, mutants: &[Mutant]) -> Result<BTreeMap<&'static str, PathBuf>> {
        let packages: BTreeMap<_, _> = mutants.iter().map(|m| (m.package, m)).collect();
        if let Some(squall) = &self.squall {
            return Ok(packages.into_keys().map(|package| (package, squall.clone())).collect());
        }

        let copy = mutated_copy(sh, mutants)?;
        let built = |(package, mutant)| Ok((package, build(sh, &copy, mutant, &self.profile)?));
        packages.into_iter().map(built).collect()
    }

    /// Sweeps the scenarios that apply to `mutant`, and leaves the last sweep's results in `out`.
    fn search(&self, sh: &Shell, squall: &Path, mutant: &Mutant, out: &Path) -> Result<Search> {
        // The scenarios of each stage share the CPU time.
        let stages = if mutant.is_in_application() {
            vec![APPLICATION_SCENARIOS.map(str::to_owned).to_vec()]
        } else {
            let scenarios = repo::passing_scenarios(sh)?.into_iter();
            let (swarm, others) = scenarios.partition(|name| name == "swarm");
            vec![swarm, others]
        };

        let mut total = Search::default();
        for stage in stages {
            let cpu_limit = f64::from(self.cpu_seconds) / stage.len() as f64;
            for scenario in &stage {
                let mut seed = self.seed;
                let deadline = total.cpu_seconds + cpu_limit;
                while total.cpu_seconds < deadline {
                    sh.remove_path(out)?;
                    let remaining = deadline - total.cpu_seconds;
                    let search = sweep(sh, squall, mutant, (scenario, seed, remaining), out)?;
                    total.seeds += search.seeds;
                    total.cpu_seconds += search.cpu_seconds;
                    let Some(failure) = search.failure else { break };

                    // A seed that also fails without the mutant doesn't kill it.
                    let failed = failure["seed"].to_string();
                    let control = cmd!(sh, "{squall} run {scenario} --seed {failed}");
                    if repo::verdict(control)?.0 != repo::VIOLATION {
                        return Ok(Search { failure: Some(failure), ..total });
                    }

                    total.false_alarms.push(format!("{scenario} --seed {failed}"));
                    seed += search.seeds;
                }
            }
        }
        Ok(total)
    }
}

/// Runs a sweep until a seed fails or its CPU time is spent.
///
/// `--budget` would measure wall-clock time, which depends on the machine's load. The time to
/// write the report after a failure is not counted.
fn sweep(
    sh: &Shell,
    squall: &Path,
    mutant: &Mutant,
    (scenario, seed, cpu_limit): (&str, u64, f64),
    out: &Path,
) -> Result<Search> {
    // Request more seeds than any machine can run in that time.
    let seed = seed.to_string();
    let count = (cpu_limit as u64 * 200 + 200).to_string();

    let sweep =
        cmd!(sh, "{squall} sweep {scenario} --seed {seed} --seeds {count} --chunk 1 --max-fail 1")
            .args(["-j1", "--verify=none", "--format=json", "--out"])
            .arg(out)
            .env("SQUALL_MUTANT", &mutant.name);

    let log = out.with_extension("log");
    let mut child =
        Command::from(sweep).stdout(Stdio::piped()).stderr(fs::File::create(&log)?).spawn()?;
    let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || stdout.lines().try_for_each(|line| sender.send(line)));

    let mut search = Search::default();
    let mut is_spent = false;
    loop {
        let record: Value = match lines.recv_timeout(Duration::from_millis(250)) {
            Ok(line) => serde_json::from_str(&line?)?,
            Err(RecvTimeoutError::Timeout) => Value::Null,
            Err(RecvTimeoutError::Disconnected) => break,
        };
        // The result is settled, so the time that the sweep needs to exit must not count.
        if is_spent || search.failure.is_some() {
            continue;
        }

        let ticks = repo::process_tree_cpu_ticks(child.id())?;
        search.cpu_seconds = ticks as f64 / repo::TICKS_PER_SECOND as f64;
        is_spent = search.cpu_seconds > cpu_limit;
        if is_spent {
            let pid = child.id().to_string();
            cmd!(sh, "sh -c 'kill $0' {pid}").quiet().run()?;
        } else if record["type"] == "run" && record["verdict"] == "fail" {
            search.failure = Some(record);
        }
    }

    let status = child.wait()?;
    let has_result = is_spent || search.failure.is_some() || status.success();
    ensure!(has_result, "{}: the sweep failed with {status}; see {}", mutant.name, log.display());

    let Some(failure) = &search.failure else {
        let is_chunk = |path: &&PathBuf| path.extension().is_some_and(|end| end == "jsonl");
        let seeds = sh.read_dir(out)?.iter().filter(is_chunk).count() as u64;
        return Ok(Search { seeds, ..search });
    };
    search.seeds = failure["chunk"].as_u64().context("a failure has no chunk")? + 1;
    Ok(search)
}

fn is_named(mutant: &Mutant, name: &str) -> bool {
    [&mutant.id, &mutant.name, mutant.package].contains(&name)
}

/// The contents of files, by relative path.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Creates or updates a copy of the workspace that contains `mutants`, and returns its path.
fn mutated_copy(sh: &Shell, mutants: &[Mutant]) -> Result<PathBuf> {
    let is_mutated = |package| mutants.iter().any(|mutant| mutant.package == package);
    let mut files = Files::new();
    for name in ["Cargo.toml", "Cargo.lock", "README.md", "crates", "scenarios", "xtask"] {
        read_tree(&repo::root().join(name), Path::new(name), &mut files)?;
    }

    if is_mutated("raft") {
        read_tree(&raft_source(sh)?, Path::new("raft"), &mut files)?;
        edit(&mut files, Path::new("Cargo.toml"), |manifest| {
            let patch = "\n[patch.crates-io]\nraft = { path = \"raft\" }\n";
            Ok(manifest.replacen("\nexclude = [", "\nexclude = [\"raft\", ", 1) + patch)
        })?;
    }

    for (file, mutants) in by_file(mutants) {
        edit(&mut files, file, |source| mutate(source, &mutants))?;
    }
    for (_, dir) in PACKAGES.into_iter().filter(|(package, _)| is_mutated(package)) {
        // Cargo doesn't silence the lints of a path dependency, as it does for one from a registry.
        edit(&mut files, &Path::new(dir).join("src/lib.rs"), |source| {
            Ok(format!("#![allow(warnings)]\n{}{SWITCH}", source.replace("#![deny(", "#![allow(")))
        })?;
    }

    let copy = sh.create_dir(repo::target_dir().join("xtask/mutants"))?;
    write_changes(sh, &copy, &files)?;
    Ok(copy)
}

/// Adds the file or directory at `path` to `files` as `name`, without any build directories.
fn read_tree(path: &Path, name: &Path, files: &mut Files) -> Result<()> {
    if !path.is_dir() {
        files.insert(name.into(), fs::read(path).with_context(|| path.display().to_string())?);
    } else if !name.ends_with("target") {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            read_tree(&entry.path(), &name.join(entry.file_name()), files)?;
        }
    }
    Ok(())
}

fn edit(files: &mut Files, name: &Path, change: impl Fn(&str) -> Result<String>) -> Result<()> {
    let data = files.get_mut(name).with_context(|| format!("{} does not exist", name.display()))?;
    *data = change(str::from_utf8(data)?)?.into_bytes();
    Ok(())
}

/// Makes `dir` contain exactly `files`. Unchanged files keep their modification times, so Cargo
/// doesn't rebuild them.
fn write_changes(sh: &Shell, dir: &Path, files: &Files) -> Result<()> {
    let mut old = Files::new();
    read_tree(dir, Path::new(""), &mut old)?;
    for name in old.keys().filter(|name| !files.contains_key(*name)) {
        sh.remove_path(dir.join(name))?;
    }
    for (name, data) in files.iter().filter(|(name, data)| old.get(*name) != Some(data)) {
        sh.write_file(dir.join(name), data)?;
    }
    Ok(())
}

/// Returns the directory of the `raft` crate in the Cargo registry.
fn raft_source(sh: &Shell) -> Result<PathBuf> {
    let metadata: Value =
        serde_json::from_str(&cmd!(sh, "cargo metadata --format-version 1").read()?)?;
    let raft = metadata["packages"].as_array().into_iter().flatten().find(|p| p["name"] == "raft");
    let raft = raft.and_then(|package| Path::new(package["manifest_path"].as_str()?).parent());
    Ok(raft.context("cannot find the `raft` package in the output of `cargo metadata`")?.into())
}

/// Builds the `squall` binary in `copy` that contains `mutant`, and returns its path.
fn build(sh: &Shell, copy: &Path, mutant: &Mutant, profile: &str) -> Result<PathBuf> {
    let (package, binary) = if mutant.is_in_application() {
        (vec![mutant.package, "--features=cli", "--example=squall"], "examples/squall")
    } else {
        (vec!["squall-cli"], "squall")
    };

    let _dir = sh.push_dir(copy);
    let target = repo::target_dir().join("mutants");
    let build =
        cmd!(sh, "cargo build -q --profile {profile} --target-dir {target} -p {package...}");
    build.quiet().run()?;

    let built = target.join(if profile == "test" { "debug" } else { profile }).join(binary);
    // Both applications name their binary `squall`.
    let path = target.join(format!("squall-{}", mutant.package));
    fs::copy(built, &path)?;
    Ok(path)
}

fn by_file(mutants: &[Mutant]) -> BTreeMap<&Path, Vec<&Mutant>> {
    let mut files = BTreeMap::<_, Vec<_>>::new();
    for mutant in mutants {
        files.entry(&*mutant.file).or_default().push(mutant);
    }
    files
}

/// Returns `source` with all of the file's mutations applied.
///
/// A snippet is normally replaced in place. If it overlaps an earlier one, the enclosing function
/// instead starts with `if MUTANT { return { BODY }; }`, where `BODY` is a copy of its body with
/// only that snippet replaced.
fn mutate(source: &str, mutants: &[&Mutant]) -> Result<String> {
    let mut edits = Vec::new();
    let mut replaced = Vec::<Range<usize>>::new();
    for mutant in mutants {
        let offsets: Vec<usize> = source.match_indices(&mutant.from).map(|(at, _)| at).collect();
        let name = &mutant.name;
        let file = mutant.file.display();
        let count = offsets.len();
        ensure!(
            count == 1,
            "{name}: the snippet occurs {count} times in {file}; expected exactly once"
        );
        ensure!(
            mutant.to.contains("MUTANT"),
            "{name}: the replacement code must contain the `MUTANT` placeholder"
        );

        let snippet = offsets[0]..offsets[0] + mutant.from.len();
        // Skip the unchanged start of the snippet, which may include the function's signature.
        let pairs = mutant.from.chars().zip(mutant.to.chars());
        let same: usize = pairs.take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
        let same = same.min(mutant.to.find("MUTANT").unwrap_or(0));
        let (start, end) = (snippet.start + same, snippet.end);
        let to = mutant.to[same..].replace("MUTANT", &mutant.switch());

        if replaced.iter().all(|other| other.end <= snippet.start || end <= other.start) {
            replaced.push(snippet);
            edits.push((start..end, to));
            continue;
        }

        let alone = format!("{}{to}{}", &source[..start], &source[end..]);
        let body = function_body(&alone, start).with_context(|| {
            format!("{name}: the snippet overlaps another one, and is not inside a function")
        })?;
        let copy = format!(" if {} {{ return {{{}}}; }}", mutant.switch(), &alone[body.clone()]);
        edits.push((body.start..body.start, copy));
    }

    edits.sort_by_key(|(range, _)| (range.start, range.end));
    let mut mutated = String::new();
    let mut copied = 0;
    for (range, text) in edits {
        ensure!(range.start >= copied, "a snippet in {:?} spans two functions", mutants[0].file);
        mutated += &source[copied..range.start];
        mutated += &text;
        copied = range.end;
    }
    Ok(mutated + &source[copied..])
}

/// Returns the byte range of the body of the function that contains `offset`, excluding the braces.
/// The source must be formatted by rustfmt.
fn function_body(source: &str, offset: usize) -> Option<Range<usize>> {
    source[..offset].rmatch_indices("fn ").find_map(|(at, _)| {
        let line = &source[source[..at].rfind('\n').map_or(0, |end| end + 1)..at];
        let indent = &line[..line.len() - line.trim_start().len()];
        let start = at + source[at..].find("{\n")? + 1;
        let end = start + source[start..].find(&format!("\n{indent}}}\n"))? + 1;
        (!line.contains("//") && (start..end).contains(&offset)).then_some(start..end)
    })
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn mutant(name: &str, from: &str, to: &str) -> Mutant {
        Mutant { name: name.into(), from: from.into(), to: to.into(), ..Mutant::default() }
    }

    #[test]
    fn workspace_mutants_apply_to_the_current_sources() {
        let sh = Shell::new().unwrap();
        let mut mutants = load(&sh).unwrap();
        mutants.retain(|mutant| mutant.package != "raft");
        assert!(!mutants.is_empty());
        for (file, mutants) in by_file(&mutants) {
            mutate(&sh.read_file(repo::root().join(file)).unwrap(), &mutants).unwrap();
        }
    }

    /// Returns the tally of mutants, each given by its name, its `survives` field and whether it
    /// was killed.
    fn tally(outcomes: &[(&str, Option<&str>, bool)]) -> Tally {
        let mut tally = Tally::default();
        for &(name, reason, is_killed) in outcomes {
            let mutant = Mutant { survives: reason.map(Into::into), ..mutant(name, "", "") };
            let failure = is_killed.then_some(Value::Null);
            tally.add(&mutant, &Search { failure, ..Search::default() });
        }
        tally
    }

    #[test]
    fn killed_mutants_and_known_survivors_pass() {
        let tally = tally(&[("a", None, true), ("b", Some("it has no effect"), false)]);
        assert_eq!(tally.to_string(), "1 killed, 1 known to survive, 0 missed");
        assert_eq!(tally.problems(), [""; 0]);
    }

    #[test]
    fn missed_mutant_fails() {
        let tally = tally(&[("a", None, false), ("b", None, true), ("c", None, false)]);
        assert_eq!(tally.to_string(), "1 killed, 0 known to survive, 2 missed");
        let [problem] = &tally.problems()[..] else { panic!("expected one problem") };
        assert!(problem.starts_with("missed a, c;"), "{problem}");
    }

    #[test]
    fn killed_survivor_fails() {
        let problems = tally(&[("a", Some("it has no effect"), true)]).problems();
        assert_eq!(problems, ["listed as survivors, but killed: a; remove `survives`"]);
    }

    #[test]
    fn false_alarm_fails_even_if_the_mutant_is_killed() {
        let mut tally = Tally::default();
        let false_alarms = vec!["swarm --seed 1".to_owned()];
        let search = Search { failure: Some(Value::Null), false_alarms, ..Search::default() };
        tally.add(&mutant("a", "", ""), &search);
        assert_eq!(tally.problems(), [r#"these runs fail without a mutant: {"swarm --seed 1"}"#]);
    }

    #[test]
    fn survivor_needs_a_reason() {
        let survivor = |reason: &str| Mutant { survives: Some(reason.into()), ..Mutant::default() };
        assert!(survivor("it has no effect").check_reason().is_ok());
        assert!(survivor(" ").check_reason().is_err());
    }

    #[test]
    fn snippets_must_be_unique() {
        let (a, b) = (mutant("a", "x > 1", "MUTANT"), mutant("b", "y", "MUTANT"));
        let mutated = mutate("y && x > 1;", &[&a, &b]).unwrap();
        assert_eq!(mutated, r#"crate::mutant_enabled("b") && crate::mutant_enabled("a");"#);
        assert!(mutate("y", &[&a]).unwrap_err().to_string().contains("0 times"));
        assert!(mutate("yy", &[&b]).unwrap_err().to_string().contains("2 times"));
    }

    #[test]
    fn overlapping_snippet_gets_a_copy_of_the_function() {
        let a = mutant("a", "fn g() {\n    x", "fn g() {\n    MUTANT || x");
        let b = mutant("b", "x > 1", "x > 1 && !MUTANT");
        let mutated = mutate("fn f() {\n}\nfn g() {\n    x > 1\n}\n", &[&a, &b]).unwrap();
        assert_eq!(
            mutated.replace("crate::mutant_enabled", "on"),
            "fn f() {\n}\nfn g() { if on(\"b\") { return {\n    x > 1 && !on(\"b\")\n}; }\n    \
             on(\"a\") || x > 1\n}\n"
        );
        assert!(mutate("x > 1", &[&b, &b]).unwrap_err().to_string().contains("not inside"));
    }

    #[test]
    fn only_changed_files_are_written() {
        let sh = Shell::new().unwrap();
        let temp = sh.create_temp_dir().unwrap();
        let dir = temp.path();
        let write = |files: &[(&str, &str)]| {
            let files = files.iter().map(|&(name, text)| (name.into(), text.into())).collect();
            write_changes(&sh, dir, &files).unwrap();
        };
        write(&[("src/same", "1"), ("changed", "1"), ("removed", "1")]);
        let same = fs::File::open(dir.join("src/same")).unwrap();
        same.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        write(&[("src/same", "1"), ("changed", "2")]);
        assert_eq!(same.metadata().unwrap().modified().unwrap(), SystemTime::UNIX_EPOCH);
        assert_eq!(sh.read_file(dir.join("changed")).unwrap(), "2");
        assert!(!dir.join("removed").exists());
    }
}
