//! The `squall explain` command, which defines the terms in Squall's output: error codes, checks,
//! signatures, verdicts, exit codes, exemptions, coverage points, injected bugs, variations of Raft,
//! keys of scenarios and server descriptions, event kinds, and the words of the glossary.

mod book;

use serde_json::Value;
use squall::InjectedBug;
use squall::internal::built_in;
use squall_scenario::RecoveryBounds;
use squall_system::RaftVariation;
use squall_trace::{CheckId, CoveragePoint, EventKind, Signature};

use crate::context::Context;
use crate::exit;
use crate::input::{find, signatures};
use crate::printing::output::{self, CommandError};
use crate::printing::{format, invocation, keys};

/// The two readings of a server's exit, or of the death of one of its threads.
const EXIT_READINGS: &str = "\nFor a server, this is usually a bug, even after a fault or during a stop. A failed \
    assertion is one, and so is an exit after which the node can't start again. To keep testing \
    until it is fixed, make it a known failure, which stays visible.\n\n\
    A server may also exit by design, for its supervisor to restart it. If the code that logs the \
    message shows that, list the message in the description's `expected-exits`. That exempts every \
    exit with this message, whatever its cause. If every graceful stop ends with the same unusual \
    status, set `stop-status` instead.\n\n\
    A server is right to stop for a disk error, but its reason must name that error. If the code shows \
    that only a failing disk causes the message, list it in `disk-error-exits`. A library's node should \
    halt with the reason `disk-failed`.\n\n\
    Without a panic or a fatal level, Squall only has the server's last line, which may be the same for \
    every exit. Set `log.fatal` to a pattern for the lines that give the reason.\n";

/// Runs `squall explain`.
pub(crate) fn explain(word: &str, context: &Context) -> Result<(), CommandError> {
    output::print_result(&format::wrap_lines(&explanation(word, context)?))
}

fn explanation(word: &str, context: &Context) -> Result<String, CommandError> {
    if let Some(text) = sweep_signature(word) {
        return Ok(text);
    }

    match word.split_once('/') {
        Some(("coverage", name)) => return coverage_point(name),
        Some(("bug", id)) => {
            return Ok(match context.systems.injected_bugs().find(|(bug, _)| bug.id == id) {
                Some((bug, sut_flag)) => injected_bug(bug, &sut_flag),
                None => injected_bug(context.systems.default_sut().injected_bug(id)?, ""),
            });
        }
        _ => {}
    }

    let fixed_terms = [error_code, exit_code, check, signature, variation, event];
    let declared = fixed_terms
        .into_iter()
        .find_map(|explain| explain(word))
        .or_else(|| keys::scenario_key(word, context.systems.declared_options()))
        .or_else(|| bare_name(word, context));

    // A word of the glossary, such as `digest`, may be the name of a key too.
    let meanings: Vec<String> = book::definition(word).into_iter().chain(declared).collect();
    if meanings.is_empty() {
        return Err(unknown_term(word, context));
    }
    Ok(meanings.join("\n"))
}

/// Explains a name that other commands print without its prefix: a coverage point, an injected bug,
/// a kind of fault or violation, a node setting, a model, a built-in scenario, a basic test or a
/// server's key.
fn bare_name(word: &str, context: &Context) -> Option<String> {
    let bug = context.systems.injected_bugs().find(|(bug, _)| bug.id == word);
    let model = context.systems.models().into_iter().find(|model| model.name() == word);
    let meanings = [
        coverage_point(word).ok(),
        bug.map(|(bug, sut_flag)| injected_bug(bug, &sut_flag)),
        violation_kind(word),
        fault(word, context),
        keys::scenario_key(&format!("node.{word}"), context.systems.declared_options()),
        model.map(|model| format!("{word}: {}\n", model.description())),
        built_in_scenario(word, context),
        basic_test(word),
        description_key(word),
    ];

    let meanings: Vec<String> = meanings.into_iter().flatten().collect();
    (!meanings.is_empty()).then(|| meanings.join("\n"))
}

/// Explains every signature whose part after the slash is `word`.
fn violation_kind(word: &str) -> Option<String> {
    let all = signatures::all().into_iter().map(|(known, _)| known);
    let text: String = all
        .filter(|known| known.split_once('/').is_some_and(|(_, kind)| kind == word))
        .filter_map(|known| signature(&known))
        .collect();
    (!text.is_empty()).then_some(text)
}

/// Explains a kind of fault, or of disk fault.
fn fault(word: &str, context: &Context) -> Option<String> {
    let name = word.trim_start_matches("disk/");
    if let Some(kind) = squall_scenario::DiskFaultKind::ALL.iter().find(|kind| kind.name() == name)
    {
        return Some(format!("disk/{name}: {}\n", kind.description()));
    }

    // A sweep names the variants of a fault as in `partition/halves`.
    let kind = word.split('/').next()?;
    keys::scenario_key(&format!("fault.{kind}"), context.systems.declared_options())
}

fn built_in_scenario(word: &str, context: &Context) -> Option<String> {
    built_in::source_text(word)?;
    let about = find::built_in(word, &[], context).ok()?.scenario.description;
    Some(format!("{word}: a built-in scenario. {}\n", format::one_line(&about)))
}

fn basic_test(word: &str) -> Option<String> {
    let about = squall_server::BasicTest::of_scenario(word)?.about();
    Some(format!("{word}: a basic test of a server. {about}\n"))
}

/// Explains a key of a server description, such as `add` or `log.events`.
fn description_key(path: &str) -> Option<String> {
    let schema = squall_server::description_schema();
    let mut key = &schema;
    for name in path.split('.') {
        // The schema of an optional table is a choice between a reference and null.
        let reference = key["$ref"].as_str().or(key["anyOf"][0]["$ref"].as_str());
        let table = match reference {
            Some(reference) => schema.pointer(reference.trim_start_matches('#'))?,
            None => key,
        };
        key = table["properties"].get(name)?;
    }

    let about = format::one_line(key["description"].as_str()?);
    Some(format!("{path}: a key of a server description. {about}\n"))
}

fn error_code(word: &str) -> Option<String> {
    let mut codes = squall_scenario::diagnostic::DIAGNOSTIC_CODES.iter();
    let (code, meaning) = codes.find(|(known, _)| known.eq_ignore_ascii_case(word))?;
    Some(format!("{code}: {meaning}\n"))
}

/// Explains an exit code, given its number or the word of its verdict.
fn exit_code(word: &str) -> Option<String> {
    let number = word.strip_prefix("exit/").unwrap_or(word);
    let mut codes = exit::EXIT_CODES.iter();
    let exit::ExitCodeInfo { code, verdict, about } = codes.find(|code| {
        code.code.to_string() == number
            || code.verdict.is_some_and(|verdict| verdict.word().eq_ignore_ascii_case(word))
    })?;

    let label = verdict.map_or(String::new(), |verdict| format!(" ({})", verdict.word()));
    Some(format!("exit code {code}{label}: {about}\n"))
}

/// Returns a line that describes what must happen in a run for `check` to be tested. Returns an
/// empty string if the check applies to every run.
fn prerequisites_line(check: &str) -> String {
    let needs = match CheckId::named(check) {
        Some(CheckId::Liveness) => Some("a quorum that survives the faults".to_owned()),
        Some(CheckId::Recovery) => Some(
            "a scenario with `expect.recovery.max`, and a run that recovers from a fault"
                .to_owned(),
        ),
        _ => squall_checker::tested::describe_prerequisites(check),
    };

    needs.map_or(String::new(), |needs| {
        format!("  needs  {needs}; otherwise the check is reported as `not tested`\n")
    })
}

/// Returns a line listing the Raft events that `check` reads, or an empty string if it reads none.
fn raft_events(check: &str) -> String {
    let feeds = |(_, checks): &(&str, Vec<&str>)| checks.contains(&check);
    let events: Vec<&str> =
        squall_checker::checks_by_raft_event().filter(feeds).map(|(event, _)| event).collect();
    reads_line(&events)
}

fn reads_line(events: &[&str]) -> String {
    match events.is_empty() {
        true => String::new(),
        false => format!("  reads  {}\n", format::wrap_text(&events.join(", "), 9, 9)),
    }
}

/// Explains a check, including its prerequisites and the signatures that it can report.
fn check(word: &str) -> Option<String> {
    let name = word.strip_prefix("check/").unwrap_or(word);
    let (name, about) = squall_simulator::all_checks().find(|(known, _)| *known == name)?;

    let mut text =
        format!("check/{name}: {about}\n{}{}", prerequisites_line(name), raft_events(name));
    let prefix = format!("{name}/");
    for (signature, about) in signatures::all() {
        if signature.starts_with(&prefix) {
            text.push_str(&format!("  {signature}: {about}\n"));
        }
    }
    Some(text)
}

fn signature(word: &str) -> Option<String> {
    // A result prints the circumstances after the signature, as in `sut/halt#bad-page (damage)`.
    let word = word.split_once(" (").map_or(word, |(signature, _)| signature);
    let plain = word.parse::<Signature>().ok()?.without_details();
    let (signature, about) = signatures::all().into_iter().find(|(known, _)| *known == plain)?;
    let check = signature.check_name();
    let (_, check_about) = squall_simulator::all_checks().find(|(known, _)| *known == check)?;

    let required = squall_checker::tested::required_raft_events(&signature);
    let events: Vec<&str> = squall_system::RaftEventKind::ALL
        .into_iter()
        .filter(|kind| required.is_some_and(|required| required.contains(*kind)))
        .map(|kind| kind.name())
        .collect();

    let program = invocation::command_name();
    let readings = if squall_sweep::text::is_exit(&signature) { EXIT_READINGS } else { "" };
    Some(format!(
        "{signature}: {about}\n  check  {check}: {check_about}\n{}{}{}  next   use `{program} \
             inspect TRACE --why` to find the cause\n{readings}",
        prerequisites_line(check),
        reads_line(&events),
        variations_line(&signature)
    ))
}

/// Returns a line listing the variations of Raft that turn off the rule `signature`, or an empty
/// string if there are none.
fn variations_line(signature: &Signature) -> String {
    let turns_off = |variation: &RaftVariation| {
        squall_checker::rules_turned_off_by(*variation)
            .any(|rule| *signature == Signature::new("spec", rule))
    };
    let variations = RaftVariation::ALL.into_iter().filter(turns_off);
    let names: Vec<&str> = variations.map(RaftVariation::name).collect();
    match names.is_empty() {
        true => String::new(),
        false if *signature == Signature::new("spec", "sync-skipped") => {
            "  off    if a library declares `late-events`, or a server `skips-sync`\n".to_owned()
        }
        false => format!("  off    if the system declares `{}`\n", names.join("` or `")),
    }
}

/// Explains a variation of Raft that a contract can declare.
fn variation(word: &str) -> Option<String> {
    let mut text = format!(
        "{word}: a variation of Raft that a contract can declare; see \"The Raft specification\" in \
         the book\n"
    );
    for rule in squall_checker::rules_turned_off_by(RaftVariation::named(word)?) {
        text.push_str(&format!("  turns off spec/{rule}\n"));
    }
    Some(text)
}

/// Explains a signature that compares the results with the scenario's expectations.
fn sweep_signature(word: &str) -> Option<String> {
    let (signature, about) =
        squall_sweep::WORKER_FAILURE_SIGNATURES.iter().find(|(known, _)| *known == word)?;
    if *signature != RecoveryBounds::FAILURE_SIGNATURE {
        return Some(format!(
            "{signature}: {about}\n  check  applies to a whole sweep, not to a single run\n"
        ));
    }

    Some(format!(
        "{signature}: {about}\n  check  applies to every run\nTo set the limit, add this to the \
         scenario:\n\n[expect]\nrecovery = {{ max = \"2s\" }}\n"
    ))
}

fn unknown_term(word: &str, context: &Context) -> CommandError {
    const MAX_SUGGESTED_KEYS: usize = 3;

    let suffix = format!(".{word}");
    let paths =
        keys::all_key_docs(context.systems.declared_options()).into_iter().map(|key| key.path);
    let keys: Vec<String> =
        paths.filter(|path| path.ends_with(&suffix)).take(MAX_SUGGESTED_KEYS).collect();

    let hint = if !keys.is_empty() {
        format!("did you mean a key such as `{}`?", keys.join("` or `"))
    } else if let Some(hint) = signatures::hint(word) {
        hint
    } else {
        "expected a word of the glossary such as trial, an error code such as S001, check/NAME, \
         CHECK/KIND, exit/CODE, coverage/NAME, bug/ID, a scenario key such as cluster.nodes, or an \
         event kind such as raft.commit"
            .to_owned()
    };
    CommandError::bad_input(format!("unknown term `{word}`; {hint}"))
}

fn injected_bug(bug: &InjectedBug, sut_flag: &str) -> String {
    let InjectedBug { id, description: about, origin, trigger, scenario, .. } = bug;
    let program = invocation::command_name();

    // Print each name in a form that `squall explain` accepts.
    let names = bug.expected.iter().map(|name| match name.contains('/') {
        true => (*name).to_owned(),
        false => format!("check/{name}"),
    });
    let run = match bug.only_slows_recovery() {
        true => String::new(),
        false => format!("{program} run swarm --inject-bug {id}{sut_flag}\n"),
    };

    format!(
        "bug/{id}: {about}\n  origin       {origin}\n  trigger      {trigger}\n  detected by  {}, \
         within {} seeds\nTo inject it:\n\n{run}{program} sweep {scenario} --inject-bug {id}{sut_flag}\n",
        names.collect::<Vec<_>>().join(", "),
        bug.max_seeds,
    )
}

fn coverage_point(name: &str) -> Result<String, CommandError> {
    let Some(point) = CoveragePoint::from_name(name) else {
        let names: Vec<&str> = CoveragePoint::ALL.iter().map(|known| known.name()).collect();
        let help = match squall_trace::closest_match(name, &names) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "see `squall list coverage`".to_owned(),
        };
        return Err(CommandError::bad_input(format!("unknown coverage point `{name}`; {help}")));
    };

    let mut text = format!("coverage/{name}: {}\n", point.description());
    for need in point.preconditions() {
        text.push_str(&format!("  needs {need}\n"));
    }
    text.push_str(&format!(
        "To require it, add this to the scenario:\n\n[require]\ncoverage = [\"{name}\"]\n"
    ));
    Ok(text)
}

/// Formats an event kind and its fields, or returns `None` if the kind doesn't exist.
fn event(kind: &str) -> Option<String> {
    EventKind::all().find(|(name, _)| *name == kind)?;

    let schema = squall_trace::trace_schema();
    let lines = schema["oneOf"].as_array()?;
    let line = lines.iter().find(|line| line["properties"]["k"]["const"] == kind)?;

    let about = |value: &Value| value["description"].as_str().unwrap_or_default().to_owned();
    let mut text = format!("{kind}: {}\n", about(line));
    let fields = line["properties"].as_object()?;
    for (name, value) in fields.iter().filter(|(name, _)| *name != "k") {
        text.push_str(&format!("  {name:<10} {}\n", format::wrap_text(&about(value), 13, 13)));
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_is_explained_as_a_result_prints_it() {
        let context = Context::for_test();
        let explain = |word| explanation(word, &context).expect(word);

        for word in ["sut/halt", "sut/halt#bad-page (damage)", "sut/panic#src/log.rs:7"] {
            let text = explain(word);
            assert!(text.contains("usually a bug") && text.contains("`expected-exits`"), "{text}");
        }
        for word in ["sut/assertion#storage", "liveness/no-write (first-start, damage)"] {
            assert!(!explain(word).contains("`expected-exits`"), "{word}");
        }
    }

    #[test]
    fn every_term_has_an_explanation_that_fits_80_columns() {
        let context = Context::for_test();
        let mut words: Vec<String> = Vec::new();
        words.extend(squall_simulator::all_checks().map(|(check, _)| check.to_owned()));
        words
            .extend(squall_simulator::all_signatures().map(|(signature, _)| signature.to_string()));
        words.extend(squall_sweep::WORKER_FAILURE_SIGNATURES.iter().map(|one| one.0.to_owned()));
        // A table's explanation includes those of its keys.
        let keys = keys::all_key_docs(context.systems.declared_options());
        words.extend(keys.into_iter().map(|key| key.path).filter(|path| !path.contains('.')));
        words.extend(["cluster.nodes", "fault.crash.how"].map(String::from));
        words.extend(EventKind::all().map(|(kind, _)| kind.to_owned()));
        words.extend(CoveragePoint::ALL.iter().map(|point| format!("coverage/{}", point.name())));
        words.extend(exit::EXIT_CODES.iter().map(|exit| exit.code.to_string()));
        words.extend(["S001", "health", "trial"].map(String::from));
        words.extend(["previous-command", "log.events", "add.request"].map(String::from));
        words.extend(["contents", "settings-2"].map(String::from));
        words.extend(squall_server::BasicTest::ALL.map(|test| test.name().to_owned()));
        assert!(words.len() > 200, "{words:?}");
        for word in words {
            let text =
                explanation(&word, &context).unwrap_or_else(|error| panic!("{}", error.message));
            assert!(text.contains(&word), "{word}: {text}");
            for line in format::wrap_lines(&text).lines() {
                // Commands must stay copyable.
                assert!(line.chars().count() <= 80 || line.contains("squall "), "{word}: {line}");
            }
        }
    }
}
