//! The failure signatures that a run can have, and suggestions for misspelled ones.

use squall_trace::{Signature, SignaturePattern};

use crate::printing::output::CommandError;

/// Returns every signature that a single run can fail with, and its description.
pub(crate) fn all() -> Vec<(Signature, &'static str)> {
    let about = "a node aborted the process, overflowed the stack or called `exit`";
    squall_simulator::all_signatures().chain([(Signature::new("sut", "aborted"), about)]).collect()
}

/// Checks that each of the `patterns` in a file with the contents `bytes` can match a signature.
pub(crate) fn validate<'a>(
    mut patterns: impl Iterator<Item = &'a SignaturePattern>,
    file: &str,
    bytes: &[u8],
) -> Result<(), CommandError> {
    let declared: Vec<Signature> = all().into_iter().map(|(signature, _)| signature).collect();
    let Some(wrong) = patterns.find(|pattern| !pattern.is_satisfiable(&declared)) else {
        return Ok(());
    };

    let text = String::from_utf8_lossy(bytes);
    let line = text.lines().position(|line| line.contains(&**wrong));
    let place = line.map_or(String::new(), |line| format!(":{}", line + 1));

    let hint = hint(wrong).map_or(String::new(), |hint| format!("; {hint}"));
    let message = "is not a known check or signature";
    Err(CommandError::bad_input(format!("{file}{place}: `{wrong}` {message}{hint}")))
}

/// Returns a suggestion for an unknown signature, to append to an error message, or `None` if
/// nothing is similar.
pub(crate) fn hint(word: &str) -> Option<String> {
    if squall_sweep::WORKER_FAILURE_SIGNATURES.iter().any(|(known, _)| *known == word) {
        return Some("this signature applies to a whole sweep, not to a single run".to_owned());
    }

    let declared = all();
    let known: Vec<&str> = declared.iter().map(|(signature, _)| &**signature).collect();

    // The word may be a kind of violation without its check.
    let with_kind = declared.iter().filter(|(signature, _)| signature.kind() == word);
    let with_kind: Vec<&str> = with_kind.map(|(signature, _)| &**signature).collect();
    if !with_kind.is_empty() {
        return Some(format!("did you mean `{}`?", with_kind.join("` or `")));
    }

    let plain = word.split('#').next().unwrap_or(word);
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
