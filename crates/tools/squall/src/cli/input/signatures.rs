//! The failure signatures that a run can have, and suggestions for misspelled ones.

use crate::cli::printing::output::CommandError;

/// The failure signatures for a run that crashes its process, each with a description.
const WORKER_SIGNATURES: &[(&str, &str)] =
    &[("sut/aborted", "a node aborted the process, overflowed the stack or called `exit`")];

/// Returns every signature that a single run can fail with, and its description.
pub(crate) fn all() -> Vec<(String, &'static str)> {
    let others = WORKER_SIGNATURES.iter();
    let others = others.map(|(signature, about)| ((*signature).to_owned(), *about));
    squall_simulator::all_signatures().chain(others).collect()
}

/// Returns whether `text` is a known signature, or a pattern such as `sut/*` that matches one.
pub(crate) fn is_signature(text: &str) -> bool {
    let text = squall_checker::strip_signature_location(text);

    // After a `*`, the pattern may be about a location or a circumstance, which could be any text.
    all().iter().any(|(known, _)| match text.split_once('*') {
        Some((prefix, _)) => known.starts_with(prefix),
        None => known == text,
    })
}

/// Returns the error for the unknown signature or check `wrong` in a file with the contents `bytes`.
pub(crate) fn unknown_error(wrong: &str, file: &str, bytes: &[u8]) -> CommandError {
    let text = String::from_utf8_lossy(bytes);
    let line = text.lines().position(|line| line.contains(wrong));
    let place = line.map_or(String::new(), |line| format!(":{}", line + 1));

    let hint = hint(wrong).map_or(String::new(), |hint| format!("; {hint}"));
    let message = "is not a known check or signature";
    CommandError::bad_input(format!("{file}{place}: `{wrong}` {message}{hint}"))
}

/// Returns a suggestion for an unknown signature, to append to an error message, or `None` if
/// nothing is similar.
pub(crate) fn hint(word: &str) -> Option<String> {
    if squall_sweep::WORKER_FAILURE_SIGNATURES.iter().any(|(known, _)| *known == word) {
        return Some("this signature applies to a whole sweep, not to a single run".to_owned());
    }

    let known: Vec<String> = all().into_iter().map(|(signature, _)| signature).collect();
    let known: Vec<&str> = known.iter().map(String::as_str).collect();

    // The word may be a kind of violation without its check.
    let has_kind =
        |signature: &&str| signature.split_once('/').is_some_and(|(_, kind)| kind == word);
    let with_kind: Vec<&str> = known.iter().copied().filter(has_kind).collect();
    if !with_kind.is_empty() {
        return Some(format!("did you mean `{}`?", with_kind.join("` or `")));
    }

    let plain = squall_checker::strip_signature_location(word);
    if let Some(near) = squall_trace::closest_match(plain, &known) {
        return Some(format!("did you mean `{near}`?"));
    }

    let check = word.split('/').next().unwrap_or(word);
    let checks: Vec<&str> = squall_simulator::all_checks().map(|(name, _)| name).collect();
    if let Some(near) = squall_trace::closest_match(check, &checks)
        && near != check
    {
        return Some(format!("did you mean the check `{near}`?"));
    }

    let prefix = format!("{check}/");
    let kinds: Vec<&str> =
        known.into_iter().filter(|signature| signature.starts_with(&prefix)).collect();
    (!kinds.is_empty()).then(|| format!("expected one of {}", kinds.join(", ")))
}
