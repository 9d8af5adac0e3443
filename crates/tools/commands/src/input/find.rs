//! Finds, loads and validates the scenarios and cases that the command line names.

use std::path::Path;

use squall::Sut;
use squall::internal::built_in;
use squall::internal::lookup::{self, ScenarioFile};
use squall::internal::planned_run::PlannedRun;
use squall::internal::seed::Seed;
use squall_scenario::{Case, Plan, Scenario};
use squall_server::Server;
use squall_sweep::{ManifestScenario, SweepManifest};
use squall_trace::TraceHeader;

use crate::context::Context;
use crate::input::description_path::{description_path, locate_description};
use crate::input::{signatures, trust};
use crate::printing::invocation;
use crate::printing::output::{self, CommandError};

/// Parses a `--set` argument of the form `key=value`.
pub(crate) fn parse_override(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err(format!(
            "invalid override `{text}`: expected KEY=VALUE, such as limits.duration=20s"
        )),
    }
}

/// A validated scenario, loaded from a scenario file, a case file or the built-in set.
pub(crate) struct LoadedScenario {
    /// The system that the scenario selects.
    pub(crate) sut: Sut,
    pub(crate) scenario: Scenario,
    /// The case that the scenario came from, if any.
    pub(crate) case: Option<Case>,
    pub(crate) is_built_in: bool,
    /// Whether the file is neither a built-in scenario nor an unmodified copy of one.
    pub(crate) is_custom: bool,
}

impl LoadedScenario {
    /// Creates a scenario of the user's own, which doesn't come from a case.
    fn new(sut: Sut, scenario: Scenario) -> Self {
        LoadedScenario { sut, scenario, case: None, is_built_in: false, is_custom: true }
    }

    /// Returns the seed to run: the `requested` one, or else that of the case, or a random one.
    pub(crate) fn choose_seed(&self, requested: Option<Seed>) -> Seed {
        match (requested, &self.case) {
            (Some(seed), _) => seed,
            (None, Some(case)) => Seed::from_case(case.seed),
            (None, None) => Seed::random(),
        }
    }

    /// Plans one seed. `overrides` are those that the scenario was loaded with.
    pub(crate) fn plan(&self, seed: u64, overrides: &[(String, String)]) -> PlannedRun {
        PlannedRun::new(&self.sut, &self.scenario, seed, overrides)
    }
}

/// Finds, parses and validates a scenario or case, and records where it came from.
pub(crate) fn load_scenario(
    name: &str,
    overrides: &[(String, String)],
    context: &Context,
) -> Result<LoadedScenario, CommandError> {
    let ScenarioFile { file, bytes, is_built_in } = match ScenarioFile::find(name) {
        Ok(found) => found,
        Err(error) => {
            if let Some(test) = basic_test(name, overrides, context)? {
                return Ok(test);
            }
            return Err(error.into());
        }
    };

    if squall_scenario::is_case_file(&file, &bytes) {
        let (case, run) = parse_case(&file, &bytes, overrides, context)?;
        let loaded = LoadedScenario::new(run.sut, case.scenario.clone());
        return Ok(LoadedScenario { case: Some(case), is_built_in, ..loaded });
    }

    if squall_server::is_description(&bytes) {
        let program = invocation::command_name();
        return Err(CommandError::bad_input(format!(
            "{file} describes a server, not a scenario; test it with `{program} sweep --sut \
             server:{file}`"
        )));
    }

    // The contents decide, so that an unmodified local copy is treated like the built-in scenario.
    if !built_in::is_built_in_source(&bytes) {
        return Ok(LoadedScenario { is_built_in, ..parse(&file, &bytes, overrides, context)? });
    }

    // The overrides apply to the adapted scenario, so they keep their values.
    let adapted = adapt_to_system(&file, &bytes, overrides, context)?;
    let mut loaded = parse(&file, &adapted.unwrap_or(bytes), overrides, context)?;
    if !loaded.sut.meets_built_in_expectations() {
        built_in::relax_expectations(&mut loaded.scenario);
    }
    Ok(LoadedScenario { is_built_in, is_custom: false, ..loaded })
}

/// Returns the text of a built-in scenario, adapted to the system that `overrides` select. Returns
/// `None` if the scenario suits the system as it is.
fn adapt_to_system(
    file: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
    context: &Context,
) -> Result<Option<Vec<u8>>, CommandError> {
    if let Some(server) = selected_server(overrides, context)? {
        let stem = lookup::stem(Path::new(file));
        let adapted = server.adapt_scenario(&stem, &String::from_utf8_lossy(bytes));
        return Ok(Some(adapted.into_bytes()));
    }

    let LoadedScenario { sut, scenario, .. } = parse(file, bytes, overrides, context)?;
    Ok(built_in::stretched(bytes, &sut.contract(&scenario)))
}

/// The prefixes of the overrides that adapt a run to a server, and so suit its basic tests too. Any
/// other override, such as `theme` or `cluster.nodes`, selects particular runs.
const GENERAL_OVERRIDES: [&str; 7] = [
    "sut",
    "disk.",
    "net.",
    "node.",
    "limits.recovery-deadline",
    "limits.stop-on-violation",
    "workload.external",
];

pub(crate) fn is_general_override(key: &str) -> bool {
    GENERAL_OVERRIDES.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns the server that `overrides` select, if they select one.
pub(crate) fn selected_server(
    overrides: &[(String, String)],
    context: &Context,
) -> Result<Option<Server>, CommandError> {
    // No other override matters to the server's trial.
    let mut overrides = overrides.to_vec();
    overrides.retain(|(key, _)| key == "sut" || key == "limits.recovery-deadline");
    let scenario =
        squall_scenario::parse_scenario("sut.toml", "about = 'Any scenario.'", &overrides)
            .map_err(|errors| CommandError::diagnostics(&errors, context.color))?;
    context.systems.server(&scenario)
}

/// Loads a basic test of the server that `overrides` select, or one of the runs of its trial. Returns
/// `None` if no server has a test with this name.
pub(crate) fn basic_test(
    name: &str,
    overrides: &[(String, String)],
    context: &Context,
) -> Result<Option<LoadedScenario>, CommandError> {
    if squall_server::BasicTest::of_scenario(name).is_none() && !name.starts_with("trial-") {
        return Ok(None);
    }

    let Some(server) = selected_server(overrides, context)? else {
        return Err(CommandError::bad_input(format!(
            "`{name}` is a basic test, which needs a server binary (--sut server:FILE); see \
             `squall list scenarios`"
        )));
    };
    let Some(text) = server.basic_test(name) else {
        return Err(CommandError::bad_input(format!(
            "`{name}` doesn't apply to the description of {}, whose basic tests are: {}",
            server.name(),
            server.basic_tests().join(", ")
        )));
    };

    // The trial has recorded every key of its runs, including those that `parse` calls ineffective.
    let file = built_in::display_file_name(name);
    if name.starts_with("trial-") {
        let (general, ignored): (Vec<_>, Vec<_>) =
            overrides.iter().cloned().partition(|(key, _)| is_general_override(key));
        for (key, _) in ignored {
            output::eprint_line(&format!("    note  --set {key} doesn't apply to {name}"));
        }

        let scenario = squall_scenario::parse_scenario(&file, &text, &general)
            .map_err(|errors| CommandError::diagnostics(&errors, context.color))?;
        server.check_scenario(&scenario).map_err(CommandError::bad_input)?;
        let sut = context.systems.select(&scenario)?;
        let loaded = LoadedScenario::new(sut, scenario);
        return Ok(Some(LoadedScenario { is_built_in: true, is_custom: false, ..loaded }));
    }

    let loaded = parse(&file, text.as_bytes(), overrides, context)?;
    Ok(Some(LoadedScenario { is_built_in: true, is_custom: false, ..loaded }))
}

/// Parses a built-in scenario and applies `overrides` to it.
///
/// # Panics
///
/// Panics if there is no built-in scenario named `stem`.
pub(crate) fn built_in(
    stem: &str,
    overrides: &[(String, String)],
    context: &Context,
) -> Result<LoadedScenario, CommandError> {
    let text = built_in::source_text(stem).expect("the built-in scenario exists");
    parse(&built_in::display_file_name(stem), text.as_bytes(), overrides, context)
}

/// Parses a scenario and checks that this binary can run it. `file` is the name to use in error
/// messages.
pub(crate) fn parse(
    file: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
    context: &Context,
) -> Result<LoadedScenario, CommandError> {
    let mut scenario = squall_scenario::parse_scenario_bytes(file, bytes, overrides)
        .map_err(|errors| CommandError::diagnostics(&errors, context.color))?;
    let sut = select_system(file, bytes, overrides, &mut scenario, context)?;

    // A misspelled signature in `[expect]` or in a known failure would otherwise be ignored silently.
    let known = scenario.known_failures.iter().flat_map(|entry| &entry.signatures);
    signatures::validate(scenario.expect.signatures.iter().chain(known), file, bytes)?;

    if let Some(server) = context.systems.server(&scenario)? {
        server.add_themes(&mut scenario, overrides).map_err(CommandError::bad_input)?;
    }

    sut.complete_scenario(&mut scenario, false);
    Ok(LoadedScenario::new(sut, scenario))
}

/// Reads and validates a case file. Returns the case and its run.
pub(crate) fn load_case(
    path: &Path,
    context: &Context,
) -> Result<(Case, PlannedRun), CommandError> {
    parse_case(&path.display().to_string(), &lookup::read(path)?, &[], context)
}

/// Parses and validates a case, and returns it with its run. `file` is the name to use in error
/// messages.
pub(crate) fn parse_case(
    file: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
    context: &Context,
) -> Result<(Case, PlannedRun), CommandError> {
    let case = squall_scenario::parse_case_bytes(file, bytes, overrides);
    let mut case = case.map_err(|errors| CommandError::diagnostics(&errors, context.color))?;

    // A path in the file is relative to where the case was saved, but one from `--sut` is relative
    // to the current directory.
    if !overrides.iter().any(|(key, _)| key == "sut") {
        locate_description(&mut case.scenario, Path::new(file));
    }
    if let Some((system, _)) = case.recorded.as_ref().and_then(|run| run.system.split_once(' ')) {
        context
            .systems
            .name_recorded_system(&mut case.scenario, system)
            .map_err(|error| CommandError::bad_input(format!("{file}: {error}")))?;
    }

    let sut = select_system(file, bytes, overrides, &mut case.scenario, context)?;
    sut.complete_scenario(&mut case.scenario, true);

    // The guards run on the same system, so they need what it checks in any scenario.
    let server = context.systems.server(&case.scenario)?;
    for guard in case.full_run.iter().chain(&case.origin_copy) {
        sut.validate(guard)?;
        if let Some(server) = &server {
            server.check_scenario(guard).map_err(CommandError::bad_input)?;
        }
    }

    let is_check = |name: &&String| squall_simulator::all_checks().any(|(check, _)| check == *name);
    if let Some(name) = case.required_checks.iter().find(|name| !is_check(name)) {
        let program = invocation::command_name();
        return Err(CommandError::bad_input(format!(
            "{file}: unknown check `{name}` in `expect.checks`; see `{program} list checks`"
        )));
    }

    let run = PlannedRun::new(&sut, &case.scenario, case.seed, overrides);
    Ok((case, run))
}

/// Reconstructs a run from the header of its trace, and returns it with its server, if it has one.
/// `file` is the name to use in error messages.
///
/// Fails if the header has been changed, or if this build can't parse the scenario or doesn't include
/// its system under test.
pub(crate) fn recorded_run(
    file: &Path,
    header: &TraceHeader,
    context: &Context,
) -> Result<(PlannedRun, Option<Server>), CommandError> {
    let bad = |problem| CommandError::bad_input(format!("{}: line 1: {problem}", file.display()));
    let mut plan = Plan::from_trace_header(header).map_err(|error| bad(error.to_string()))?;
    header.verify().map_err(bad)?;

    locate_description(&mut plan.scenario, file);
    context.systems.name_recorded_system(&mut plan.scenario, &header.build.system).map_err(bad)?;
    let (sut, server) = context.systems.select_recorded(&plan.scenario, header.trial.as_ref())?;
    Ok((PlannedRun { sut, plan, overrides: header.overrides.clone() }, server))
}

/// Returns a scenario of a sweep manifest with its system.
pub(crate) fn manifest_scenario(
    planned: &ManifestScenario,
    manifest: &SweepManifest,
    context: &Context,
) -> Result<LoadedScenario, CommandError> {
    let mut scenario = planned.parse().map_err(CommandError::bad_input)?;
    if let Some(server) = context.systems.server(&scenario)? {
        server.add_themes(&mut scenario, &manifest.set).map_err(CommandError::bad_input)?;
    }
    let sut = context.systems.select(&scenario)?;
    Ok(LoadedScenario::new(sut, scenario))
}

/// Returns the system that a scenario or case file names, and checks that it can run the scenario.
/// For a server, this also adds the tiers of its description to `scenario`.
fn select_system(
    file: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
    scenario: &mut Scenario,
    context: &Context,
) -> Result<Sut, CommandError> {
    trust::choose_if_tracked(Path::new(file), bytes);
    if let Some(server) = context.systems.server(scenario)? {
        server.check_scenario(scenario).map_err(CommandError::bad_input)?;
        server.add_tiers(scenario);
    }
    if description_path(scenario).is_none() && !scenario.cluster.tiers.is_empty() {
        return Err(CommandError::bad_input(format!(
            "{file}: `cluster.tiers` needs a server binary (--sut server:FILE)"
        )));
    }
    let sut = context.systems.select(scenario)?;

    // Reject misspelled settings, and overrides that this system would ignore.
    let contract = sut.contract(scenario);
    let effective = squall_simulator::EffectivePlan::restrict_settings(scenario, contract);
    let is_known = |key: &str| built_in::mentions_key(key) || context.systems.has_option(key);
    squall_scenario::check_settings(
        file,
        bytes,
        overrides,
        (scenario, &effective),
        &contract,
        &is_known,
    )
    .map_err(|errors| CommandError::diagnostics(&errors, context.color))?;
    Ok(sut)
}

/// Returns whether the file at `path` is a case, judging by its name and its first 4 KiB.
pub(crate) fn is_case(path: &Path) -> Result<bool, CommandError> {
    Ok(squall_scenario::is_case_file(
        &path.display().to_string(),
        &lookup::read_prefix(path, 4096)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_are_split_at_the_first_equals_sign() {
        let pair = |key: &str, value: &str| Ok((key.to_owned(), value.to_owned()));
        assert_eq!(parse_override("limits.duration = 20s"), pair("limits.duration", "20s"));
        assert_eq!(parse_override("a=b=c"), pair("a", "b=c"));
        assert!(parse_override("=3").is_err());
        assert!(parse_override("limits.duration").is_err());
    }
}
