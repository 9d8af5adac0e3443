//! Tests of `[[draw]]` tables.

use squall_scenario::{Scenario, parse_scenario};
use squall_system::SettingsSupport;

const TEXT: &str = r#"
about = "a test"
[allow]
unavailable = 2
[[draw]]
"cluster.nodes" = [5, 3]
"allow.unavailable" = [2, 1]
[[draw]]
"workload.large-values" = [{ chance = 0.02, bytes = 100 }, { chance = 0, bytes = 1 }]
[[draw]]
"node.election-ticks" = [15, 20, 6]
[[draw]]
"node.heartbeat-ticks" = [5, 10]
"#;

fn read(text: &str, flags: &[(&str, &str)]) -> Result<Scenario, String> {
    let flags: Vec<_> = flags.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
    parse_scenario("test.toml", text, &flags).map_err(|diagnostics| diagnostics.render(false))
}

fn settled(picks: &[usize]) -> (Scenario, Vec<String>) {
    read(TEXT, &[]).unwrap().resolve_sampled_options(|entry, _| picks[entry])
}

#[test]
fn applies_one_choice_per_entry() {
    let (scenario, labels) = settled(&[1, 0, 1, 1]);
    assert_eq!((scenario.cluster.nodes, scenario.allow.unavailable), (3, Some(1)));
    assert_eq!(scenario.workload.large_values.unwrap().probability, 20_000);
    assert_eq!((scenario.node.election_ticks, scenario.node.heartbeat_ticks), (20, 10));
    assert!(scenario.draws.is_empty(), "all draws should be resolved");
    let expected = ["allow.unavailable=1", "cluster.nodes=3"];
    assert!(expected.iter().all(|word| labels.iter().any(|known| known == word)), "{labels:?}");
}

#[test]
fn conflicting_choice_is_skipped() {
    let (scenario, labels) = settled(&[0, 0, 2, 1]);
    assert_eq!((scenario.node.election_ticks, scenario.node.heartbeat_ticks), (6, 5));
    assert!(labels.iter().all(|word| !word.contains("heartbeat")), "{labels:?}");
}

#[test]
fn smallest_cluster_must_have_every_named_node() {
    let text = r#"
        about = "a test"
        cluster = { nodes = 5, spares = 2 }
        draw = [{ "cluster.nodes" = [5, 3] }, { "cluster.spares" = [2, 0] }]
        fault = [{ crash = { at = "1s", for = "1s", node = "n5" } }]
    "#;
    assert!(read(text, &[]).unwrap_err().contains("node `n5` does not exist"));
    assert!(read(text, &[("cluster.nodes", "5")]).is_ok());
}

#[test]
fn choice_can_set_part_of_a_value() {
    let text = "about = 'a test'\nworkload.large-values = { chance = 0.5, bytes = 1 }\n\
                draw = [{ 'workload.large-values.bytes' = [9] }]";
    let drawn = read(text, &[]).unwrap().resolve_sampled_options(|_, _| 0).0;
    assert_eq!(Ok(drawn), read(text, &[("workload.large-values.bytes", "9")]));
}

#[test]
fn override_disables_overlapping_draw() {
    let scenario = read(TEXT, &[("cluster.nodes", "7")]).unwrap();
    assert_eq!(scenario.draws.len(), 3);
    let (scenario, _) = scenario.resolve_sampled_options(|_, _| 1);
    assert_eq!((scenario.cluster.nodes, scenario.allow.unavailable), (7, Some(2)));
    assert!(read(TEXT, &[("draw", "[]")]).unwrap().draws.is_empty());
}

#[test]
fn override_keeps_the_choices_that_agree_with_it() {
    let text = r#"
        about = "a test"
        [[draw]]
        "node.election-ticks" = [15, 4, 4]
        "node.heartbeat-ticks" = [6, 1, 2]
        "node.tick" = ["10ms", "20ms", "30ms"]
    "#;
    let variants = |flags| {
        let scenario = read(text, flags).unwrap();
        let nodes = scenario.sampled_variants().map(|variant| variant.node);
        nodes.map(|node| (node.election_ticks, node.heartbeat_ticks)).collect::<Vec<_>>()
    };
    // With the default heartbeat interval, an election timeout of 4 ticks would be invalid.
    assert_eq!(variants(&[("node.election-ticks", "4")]), [(4, 1), (4, 2)]);
    assert_eq!(variants(&[("node.election-ticks", "4"), ("node.tick", "30ms")]), [(4, 2)]);
    assert_eq!(variants(&[("node.tick", "20ms"), ("node.tick", "10ms")]), [(15, 6)]);
    assert_eq!(variants(&[("node.election-ticks", "15"), ("node.tick", "30ms")]), []);
}

#[test]
fn override_keeps_the_harsh_choices_that_agree_with_it() {
    let text = "about = 'a test'
        draw = [{ harsh = 2, 'cluster.nodes' = [3, 1, 5, 3], 'workload.keys' = [1, 2, 3, 4] }]";
    let counts =
        ["1", "3"].map(|nodes| read(text, &[("cluster.nodes", nodes)]).unwrap().draws[0].harsh);
    assert_eq!(counts, [0, 1]);
}

#[test]
fn invalid_choice_is_reported_at_the_offending_value() {
    let text = "about = \"a test\"\n[[draw]]\n\"cluster.nodes\" = [3]\n\"net.loss\" = [7]";
    let diagnostics = parse_scenario("test.toml", text, &[]).unwrap_err();
    assert_eq!(&text[diagnostics.list[0].span.clone()], "7");
}

#[test]
fn declared_options_are_sampled_unless_given_or_excluded() {
    use squall_system::options::OptionKind::Flag;
    use squall_system::{OptionSpec, Sampling, Support};
    const fn flag(key: &'static str) -> OptionSpec {
        OptionSpec { per_node: true, ..OptionSpec::new(key, "A flag.", Flag, 0) }
    }
    const OPTIONS: &[OptionSpec] = &[
        flag("free"),
        OptionSpec { per_node: false, ..flag("shared") },
        flag("in-file"),
        flag("in-flag"),
        flag("drawn"),
        flag("unsafe").with_sampling(Sampling::Excluded("it is unsafe")),
    ];
    let text = r#"
        about = "a test"
        sample-options = true
        node.in-file = true
        draw = [{ "node.drawn" = [true] }, { "node.pre-vote" = [true, false] }]
        swarm = [{ restart = { every = "1s", for = "1s", setup = {} } }]
    "#;
    let support =
        SettingsSupport { options: OPTIONS, pre_vote: Support::Unknown, ..SettingsSupport::ALL };
    let mut scenario = read(text, &[("node.in-flag", "true")]).unwrap();
    scenario.add_declared_options(&support, &[]);
    let keys: Vec<_> = scenario.draws.iter().flat_map(|draw| &draw.keys).collect();
    assert_eq!(keys, ["node.drawn", "node.pre-vote", "node.free", "node.shared"]);
    let document = scenario.to_json_document();
    let setup = serde_json::json!({ "drawn": [true], "free": [false, true] });
    assert_eq!(document["swarm"][0]["restart"]["setup"], setup);
    assert_eq!(read(&document.to_string(), &[]), Ok(scenario));

    let mut unchanged = read(text, &[("sample-options", "false")]).unwrap();
    unchanged.add_declared_options(&support, &[]);
    assert_eq!(unchanged.draws.len(), 2);
}

#[test]
fn invalid_entries_are_reported_with_location() {
    let diagnostic =
        |line: &str| read(&format!("about = \"a test\"\n[[draw]]\n{line}\n"), &[]).unwrap_err();
    for (line, expected) in [
        ("\"node.snapshot-every\" = 10", "expected a list of values"),
        ("\"node.snapshot-every\" = []", "has no values to choose from"),
        ("\"inject-bug\" = [\"no-fsync\"]", "`inject-bug` cannot be used in [[draw]]"),
        ("\"swarm.0\" = [1]", "`swarm.0` cannot be used in [[draw]]"),
        ("\"node.\" = [1]", "`node.` cannot be used in [[draw]]"),
        ("\"net.loss\" = [0]\nharsh = 2", "harsh = 2"),
        ("harsh = 1", "this [[draw]] entry has no keys"),
        ("", "this [[draw]] entry has no keys"),
        (
            "\"node.snapshot-every\" = [1, 2]\n\"net.loss\" = [0]",
            "different numbers of values (1 and 2)",
        ),
        ("\"net.los\" = [1]", "unknown key `los`"),
        ("\"cluster.nodes\" = [5, 64]", "invalid cluster size 64"),
        ("\"net.loss\" = [2020-01-01]", "a string, number, boolean, list or table"),
    ] {
        let diagnostics = diagnostic(line);
        assert!(diagnostics.contains(expected), "{line}: {diagnostics}");
        assert!(diagnostics.contains("test.toml:"), "{diagnostics}");
    }
}

#[test]
fn draw_choice_can_satisfy_requirement() {
    let lease = "about = \"a test\"\n[[draw]]\n\"workload.read\" = [\"log\", \"lease\"]";
    let scenario = read(lease, &[]).unwrap();
    assert!(scenario.may_satisfy(squall_trace::Precondition::LeaseReads));
    assert!(
        !scenario
            .resolve_sampled_options(|_, _| 0)
            .0
            .may_satisfy(squall_trace::Precondition::LeaseReads)
    );
}
