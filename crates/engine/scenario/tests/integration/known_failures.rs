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
