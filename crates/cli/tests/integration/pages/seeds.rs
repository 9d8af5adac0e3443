//! Replaces a seed that a page quotes, once a change has given it another run.

/// The number of seeds to try. A page should not quote a failure that is rarer than this.
const SEEDS: u64 = 1000;

/// Returns the verdict with which the output of a run begins: `PASS`, or the failure's signature.
pub(super) fn verdict(output: &str) -> Option<String> {
    let mut words = output.split_whitespace();
    match words.next()? {
        "PASS" => Some("PASS".to_owned()),
        "FAIL" => words.next().map(str::to_owned),
        _ => None,
    }
}

/// Returns `command` with the first seed that `is_suitable` accepts. Returns `None` if there is
/// none, or if the command has no seed.
pub(super) fn find_successor(
    command: &str,
    mut is_suitable: impl FnMut(&str) -> bool,
) -> Option<String> {
    let (before, rest) = command.split_once(" --seed ")?;
    let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    if after.len() == rest.len() {
        return None;
    }

    let mut candidates = (0..SEEDS).map(|seed| format!("{before} --seed {seed}{after}"));
    candidates.find(|candidate| is_suitable(candidate))
}

#[test]
fn only_a_numeric_seed_is_replaced() {
    let is_third = |command: &str| command.contains("--seed 2");
    let successor = find_successor("squall run a --seed 56 -q | head -n 1", is_third);
    assert_eq!(successor.as_deref(), Some("squall run a --seed 2 -q | head -n 1"));
    assert_eq!(find_successor("squall sweep --seed git", is_third), None);
    assert_eq!(find_successor("squall sweep --seeds 5", is_third), None);
}

#[test]
fn verdict_is_the_signature_without_the_details() {
    assert_eq!(verdict("    FAIL  sut/panic   sim 1s").as_deref(), Some("sut/panic"));
    assert_eq!(verdict("    PASS  915 ops"), verdict("PASS  3 ops"));
    assert_eq!(verdict("   added  a.case.toml"), None);
}
