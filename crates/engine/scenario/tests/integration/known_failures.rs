//! Tests of the lists of known failures.

use squall_scenario::{KnownFailure, parse_scenario};

const LIST: &str = r#"
    [[failure]]
    name = "stale"
    reason = "It retries."
    signatures = ["linearizable/*", "durability/*"]
    events = ["k:log retrying", "k:log resumed"]
    within = "2s"
    circumstance = "damage"
    earlier = ["k:fault.start pause"]
    absent = ["k:log corrupt"]
"#;

#[test]
fn entries_survive_the_serialization_of_their_scenario() {
    let scenario = parse_scenario("s", &format!("about = 's'{LIST}"), &[]).unwrap();
    let copy = parse_scenario("s", &scenario.to_json_document().to_string(), &[]);
    let entries = KnownFailure::parse_list("list.toml", LIST.as_bytes());
    assert_eq!(copy.unwrap().known_failures, entries.unwrap());
}

#[test]
fn mistakes_are_reported_with_their_location() {
    for (text, expected) in [
        (LIST.replace("reason", "resaon"), "there is a key named `reason`"),
        (LIST.replace("durability/*", "durability"), "invalid failure signature"),
        (LIST.replace("k:log corrupt", "k:lgo corrupt"), "unknown event kind `lgo`"),
        (LIST.replace("events", "# events"), "`within` requires `events`"),
        (LIST.repeat(2), "duplicate name `stale`"),
    ] {
        let error = KnownFailure::parse_list("list.toml", text.as_bytes()).expect_err(expected);
        let error = error.render(false);
        assert!(error.contains(expected) && error.contains("list.toml:"), "{error}");
    }
    assert_eq!(KnownFailure::parse_list("list.toml", b"# Empty."), Ok(Vec::new()));
}

#[test]
fn entry_for_a_symptom_is_broad_unless_it_has_evidence() {
    for (signature, evidence, is_broad) in [
        ("liveness/no-leader", "", true),
        ("liveness/*", "circumstance = 'damage'\nabsent = ['k:log x']", true),
        ("liveness/*", "earlier = ['k:log x']", false),
        ("liveness/*", "events = ['k:log x']", false),
        ("liveness/not-ready#*", "", true),
        ("liveness/not-ready#*bad-page*", "", false),
        ("apply-order/again", "", true),
        ("convergence/diverged", "", true),
        ("convergence/diverged#users", "", true),
        ("convergence/diverged#users", "earlier = ['k:log x']", false),
        ("convergence/diverged#*", "earlier = ['k:log x']", true),
        ("linearizable/*", "earlier = ['k:log x']", true),
        ("linearizable/*", "events = ['k:log x']", false),
        ("sut|liveness/*", "", true),
        ("sut/halt#bad-page", "", false),
    ] {
        let text = format!(
            "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['{signature}']\n{evidence}"
        );
        let entries = KnownFailure::parse_list("list.toml", text.as_bytes()).unwrap();
        assert_eq!(entries[0].is_broad(), is_broad, "{text}");
    }
}

/// Returns the lines of the entry that Squall suggests for a library's panic.
fn identity(line: u32, message: &str) -> String {
    let signature = format!("sut/panic#kv.rs:{line}").parse().unwrap();
    KnownFailure::identity_lines(&signature, message).join("\n")
}

#[test]
fn suggested_entry_only_keeps_the_line_of_a_message_that_is_the_runtimes_own() {
    for own in ["no room", "assertion failed: a < b", "AssertionError: no room"] {
        assert_eq!(identity(7, own), identity(8, own));
    }
    for built_in in [
        "called `Option::unwrap()` on a `None` value",
        "assertion `left == right` failed\n  left: 1",
        "the process ended with exit status: 1: AssertionError",
        "panic: runtime error: index out of range [3]",
    ] {
        assert_ne!(identity(7, built_in), identity(8, built_in));
    }
}

#[test]
fn stored_identity_that_nearly_matches_gets_its_replacement() {
    let replacement = |stored: &str, signature: &str, message: &str| {
        let scenario = parse_scenario("s", &format!("about = 's'\n{stored}"), &[]).unwrap();
        let remarks = scenario.replacements_for(&signature.parse().unwrap(), message);
        remarks.first().map(|remark| remark.split_once('\n').unwrap().1.to_owned())
    };
    let entry = |lines: &str| format!("[[failure]]\nname = 'a'\nreason = 'b'\n{lines}");

    let unwrap = "called `Option::unwrap()` on a `None` value";
    let moved = |signature| replacement(&entry(&identity(7, unwrap)), signature, unwrap);
    assert_eq!(moved("sut/panic#kv.rs:8").unwrap(), r#"signatures = ["sut/panic#kv.rs:8"]"#);
    assert_eq!(moved("sut/panic#kv.rs:7"), None);

    // The entry keeps its other evidence.
    let stored =
        entry("signatures = ['sut/halt']\nevents = ['k:log a', 'wording:\"main: no log\"']");
    let events = replacement(&stored, "sut/halt", "no log").unwrap();
    assert_eq!(events, r#"events = ['wording:"no log"', 'k:log a']"#);
    assert_eq!(replacement(&stored, "sut/halt", "no vote"), None);

    let case = "expect = { verdict = 'fail', signatures = ['sut/halt#jan-no-log'] }";
    let signatures = replacement(case, "sut/halt#no-log", "no log").unwrap();
    assert_eq!(signatures, r#"signatures = ["sut/halt#no-log"]"#);
    assert_eq!(replacement(case, "sut/halt#no-vote", "no vote"), None);
}
