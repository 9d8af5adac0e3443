//! Builds a sweep manifest from command-line arguments.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use squall::internal::seed::{Seed, parse_number};
use squall::internal::{lookup, recording};
use squall_scenario::Scenario;
use squall_sweep::{BinaryInfo, ManifestScenario, Seeds, SweepManifest};
use squall_system::Digest;
use squall_trace::BuildInfo;

use super::args::{ManifestArgs, ManifestContentArgs};
use crate::context::Context;
use crate::execution::chunks::WorkerFault;
use crate::execution::supervisor;
use crate::input::find::{self, LoadedScenario};
use crate::input::project;
use crate::input::registry::server::trial_notes;
use crate::input::trust::open_regular;
use crate::printing::output::{self, CommandError};
use crate::printing::{format, invocation};
use crate::storage::{destination, saved_runs};

/// The default number of seeds.
const DEFAULT_SEED_COUNT: u64 = 1000;

/// The read buffer size for hashing a file.
const BUILD_BLOCK: usize = 1 << 16;

/// Runs `squall sweep manifest`.
pub(crate) fn write(args: &ManifestArgs, context: &Context) -> Result<(), CommandError> {
    let (manifest, description) = manifest(&args.what, context)?;
    let text = manifest.to_json();
    let file = args.out.as_deref().filter(|path| !destination::is_stdio(path));
    destination::prepare_output_path(&[file], &args.what.input_files())?;
    let Some(path) = file else { return output::print_result(&text) };

    saved_runs::write_atomically(path, |out| out.write_all(text.as_bytes()))?;
    let name = &manifest.id;
    let chunks = format::format_count(manifest.chunk_count(), "chunk", "chunks");
    let seeds = format_seed_count(manifest.chunk);
    let path = path.display();
    output::eprint_line(&format!("manifest  {name}  {description}  {chunks} of {seeds}  {path}"));
    Ok(())
}

/// Returns a one-line description of a manifest, such as `2 scenarios x 1000 seeds starting at 17
/// (random)`. `seeds` describes its seeds.
fn describe(manifest: &SweepManifest, seeds: &str) -> String {
    let (tests, seeded) = manifest.scenarios.split_at(manifest.basic_tests() as usize);
    let runs = match seeded {
        [one] => format!("{}  {seeds}", one.name),
        many => format!("{} scenarios x {seeds}", many.len()),
    };
    if tests.is_empty() {
        return runs;
    }

    let tests = format::format_count(tests.len() as u64, "basic test", "basic tests");
    if manifest.seeds.count() == 0 { tests } else { format!("{tests}, then {runs}") }
}

/// Loads the scenarios and creates a manifest for this build. Also returns a one-line description.
pub(crate) fn manifest(
    what: &ManifestContentArgs,
    context: &Context,
) -> Result<(SweepManifest, String), CommandError> {
    let set = what.overrides.to_pairs();
    let known_failures = what.known_failures.read(context)?;
    context.systems.set_known_failures(&known_failures);

    let mut loaded = basic_tests(what, &set, context)?;
    let basic_count = loaded.len();
    for argument in what.seeded_scenarios() {
        let scenario = find::load_scenario(&argument, &set, context)?;
        project::check_system(&scenario.scenario, context.systems.default_sut())?;
        loaded.push((argument, scenario));
    }

    // The manifest records the build information of the first scenario's system.
    let version = recording::build_info(&loaded[0].1.sut);
    let mut planned = Vec::new();
    for (argument, LoadedScenario { sut, mut scenario, .. }) in loaded {
        scenario.add_other_bugs(known_failures.clone());
        let mut entry = ManifestScenario::new(&argument, &scenario);
        entry.options = sut.config_text(&scenario);
        entry.program = program_hashes(&scenario);
        entry.basic = planned.len() < basic_count;

        if !entry.basic
            && let Some(server) = context.systems.server(&scenario)?
        {
            server.check_previous_release().map_err(CommandError::bad_input)?;
            entry.functions = server.measured_functions(&scenario);
            entry.trial_notes = trial_notes(&server, &scenario).into_iter().collect();
        }
        planned.push(entry);
    }

    let (seeds, description) = seeds(what)?;
    WorkerFault::parse(what.worker_fault.as_deref()).map_err(CommandError::bad_input)?;

    let program = BinaryInfo { command: invocation::command_name(), version, build: build_id()? };
    let mut manifest = SweepManifest::new(&program, planned, &set, seeds, what.chunk, what.verify)
        .map_err(CommandError::bad_input)?;
    manifest.worker_fault = what.worker_fault.clone();
    manifest.known_failures = what.known_failures.path().map(str::to_owned);
    manifest.update_id();

    let description = describe(&manifest, &description);
    Ok((manifest, description))
}

/// Returns a manifest that only has the names of the scenarios, which needs no system under test.
pub(super) fn outline(what: &ManifestContentArgs) -> Result<SweepManifest, CommandError> {
    let named = |argument: &str| {
        let name = lookup::stem(Path::new(argument));
        let scenario = Scenario { description: name.clone(), name, ..Scenario::default() };
        ManifestScenario::new(argument, &scenario)
    };
    let scenarios = what.seeded_scenarios().iter().map(|argument| named(argument)).collect();

    let set = what.overrides.to_pairs();
    let system = set.iter().find(|(key, _)| key == "sut").map(|(_, name)| name.clone());
    let version = BuildInfo {
        squall: squall::internal::VERSION.to_owned(),
        system: system.unwrap_or_default(),
        ..BuildInfo::default()
    };
    let program = BinaryInfo { command: invocation::command_name(), version, build: String::new() };

    let (seeds, _) = seeds(what)?;
    SweepManifest::new(&program, scenarios, &set, seeds, what.chunk, what.verify)
        .map_err(CommandError::bad_input)
}

/// Loads the basic tests with their names, if this is the default sweep of a server. Any other sweep
/// only repeats the runs that have failed in the trial, so that it can't pass despite them.
fn basic_tests(
    what: &ManifestContentArgs,
    set: &[(String, String)],
    context: &Context,
) -> Result<Vec<(String, LoadedScenario)>, CommandError> {
    let mut tests = Vec::new();
    let Some(server) = find::selected_server(set, context)? else { return Ok(tests) };

    let mut names = Vec::from_iter(server.failed_trial_runs().map(str::to_owned));
    if what.scenarios.is_empty() {
        match set.iter().find(|(key, _)| !find::is_general_override(key)) {
            Some((key, _)) => {
                output::eprint_line(&format!("    note  --set {key} leaves out the basic tests"))
            }
            None => names = server.basic_tests(),
        }
    }
    names.retain(|name| !what.scenarios.contains(name));

    for name in names {
        tests.extend(find::basic_test(&name, set, context)?.map(|test| (name, test)));
    }
    Ok(tests)
}

/// Returns the seeds that the command-line flags select, along with a human-readable description.
fn seeds(what: &ManifestContentArgs) -> Result<(Seeds, String), CommandError> {
    let text = what.seeds.as_deref().unwrap_or_default();
    if text.is_empty() {
        return consecutive_seeds(what.seed, DEFAULT_SEED_COUNT);
    }
    if let Some(count) = parse_number(text) {
        return consecutive_seeds(what.seed, count);
    }

    if let Some(seed) = what.seed {
        return Err(CommandError::bad_input(format!(
            "--seeds {text} conflicts with --seed {seed}; --seed can only be combined with a count"
        )));
    }

    if let Some(path) = text.strip_prefix('@') {
        let list = read_seed_file(Path::new(path))?;
        let description = format!("{} from {path}", format_seed_count(list.len() as u64));
        return Ok((Seeds::List(list), description));
    }

    let Some((first, end)) = parse_range(text) else {
        return Err(CommandError::bad_input(format!(
            "invalid --seeds value `{text}`: expected a count, a range such as 0..1000, or @FILE"
        )));
    };
    let count = format_seed_count(end.saturating_sub(first));
    Ok((Seeds::Range { first, end }, format!("{count} starting at {first}")))
}

/// Returns `count` seeds that start at `first` or at a random seed, and their description.
fn consecutive_seeds(first: Option<Seed>, count: u64) -> Result<(Seeds, String), CommandError> {
    let first = first.unwrap_or_else(Seed::random);
    let Some(end) = first.value.checked_add(count) else {
        return Err(CommandError::bad_input(format!(
            "{count} seeds starting at {} would exceed the largest seed, 2^64 - 1",
            first.value
        )));
    };

    let description = format!("{} starting at {first}", format_seed_count(count));
    Ok((Seeds::Range { first: first.value, end }, description))
}

/// Parses the two bounds of `A..B`.
fn parse_range(text: &str) -> Option<(u64, u64)> {
    let (first, end) = text.split_once("..")?;
    Some((parse_number(first.trim())?, parse_number(end.trim())?))
}

fn format_seed_count(count: u64) -> String {
    format::format_count(count, "seed", "seeds")
}

/// Reads a seed file: one seed per line, with `#` starting a comment.
fn read_seed_file(path: &Path) -> Result<Vec<u64>, CommandError> {
    const MAX_SEED_FILE_BYTES: usize = 16 << 20;

    let at = path.display();
    let text = std::fs::File::open(path)
        .and_then(|file| squall_scenario::text_file::read(file, MAX_SEED_FILE_BYTES))
        .map_err(|error| CommandError::bad_input(format!("cannot read seed file {at}: {error}")))?;

    let mut seeds = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            continue;
        }
        let seed = parse_number(line).ok_or_else(|| {
            CommandError::bad_input(format!("{at}:{}: invalid seed `{line}`", number + 1))
        })?;
        seeds.push(seed);
    }

    Ok(seeds)
}

/// Returns the build ID, a hash of the running executable. The version number isn't enough, because
/// two builds of one version can produce different runs.
pub(crate) fn build_id() -> Result<String, CommandError> {
    supervisor::executable_path().and_then(|path| hash_file(&path)).map_err(|error| {
        CommandError::environment(format!(
            "cannot read the executable to compute its build ID: {error}"
        ))
    })
}

/// Hashes the files that a system name such as `exec:python3 node.py` mentions, or else the program
/// that it finds in `PATH`. Returns `None` if the system is part of this binary.
fn program_hashes(scenario: &Scenario) -> Option<BTreeMap<String, String>> {
    let (_, command) = scenario.sut.as_ref()?.split_once(':')?;
    let hashed = |path: PathBuf| {
        let hash = hash_file(&path).ok()?;
        Some((path.display().to_string(), hash))
    };

    // The path of a description is not quoted, so it need not be a valid command line.
    let words = shlex::split(command).unwrap_or_else(|| vec![command.to_owned()]);
    let mut words = words.into_iter().map(PathBuf::from);
    let mut files: BTreeMap<String, String> = words.clone().filter_map(hashed).collect();
    if files.is_empty() {
        let name = words.next()?;
        let search = std::env::var_os("PATH").unwrap_or_default();
        files.extend(std::env::split_paths(&search).find_map(|path| hashed(path.join(&name))));
    }

    Some(files)
}

/// Checks that the files of the tested programs haven't changed since the manifest was created. A file
/// may be missing, because results can be merged on a machine that doesn't have the program.
pub(super) fn check_same_programs(manifest: &SweepManifest) -> Result<(), CommandError> {
    let programs = manifest.scenarios.iter().filter_map(|planned| planned.program.as_ref());
    let files: BTreeMap<&String, &String> = programs.flatten().collect();

    for (path, hash) in files {
        if hash_file(Path::new(path)).is_ok_and(|now| now != *hash) {
            return Err(CommandError::bad_input(format!(
                "{path} has changed since the manifest was written, so the results would not \
                 describe it; start a new sweep"
            )));
        }
    }
    Ok(())
}

fn hash_file(path: &Path) -> io::Result<String> {
    let mut file = open_regular(path)?;
    let mut digest = Digest::new();
    let mut block = Vec::with_capacity(BUILD_BLOCK);
    while file.by_ref().take(BUILD_BLOCK as u64).read_to_end(&mut block)? > 0 {
        digest = digest.add_bytes(&block);
        block.clear();
    }
    Ok(format!("{:016x}", digest.finish()))
}
