//! Validation of node settings against the declarations of a system.

use squall_scenario::{Diagnostic, check_settings, parse_scenario, scenario_schema};
use squall_system::options::{MILLISECOND, OptionKind};
use squall_system::{
    Contract, Nanos, ReadMode, SettingsSupport, Support, SystemOptions as _, system_options,
};

system_options! {
    /// Options of an imaginary system.
    pub struct Tuning {
        /// Entries per message.
        pub batch_size: u32 = 64, OptionKind::Int(1, 100), per node;
        /// How long to wait for a batch to fill.
        pub linger: Nanos = MILLISECOND, OptionKind::Duration(MILLISECOND);
    }
}

const CONTRACT: Contract = Contract {
    settings: SettingsSupport {
        pre_vote: Support::Fixed(false),
        catch_up_entries: Support::Unknown,
        read_mode: Support::Fixed(ReadMode::Log),
        options: Tuning::SPECS,
        ..SettingsSupport::ALL
    },
    storage_methods: &["append"],
    ..Contract::MINIMAL
};

const ABOUT: &str = "about = \"A test.\"\n";

fn check(text: &str, flags: &[(&str, &str)]) -> Vec<Diagnostic> {
    let text = format!("{ABOUT}{text}");
    let flags: Vec<_> = flags.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    parse_scenario("t.toml", &text, &flags)
        .and_then(|scenario| {
            check_settings(
                "t.toml",
                text.as_bytes(),
                &flags,
                (&scenario, &scenario),
                &CONTRACT,
                &|key| key != "nonsense",
            )
        })
        .map_or_else(|diagnostics| diagnostics.list, |()| Vec::new())
}

fn restart(setup: &str) -> String {
    format!("[[fault]]\nrestart = {{ at = '1s', for = '1s', node = 'n1', setup = {{ {setup} }} }}")
}

#[test]
fn mistakes_in_a_file_are_located() {
    for (text, code, location, detail) in [
        ("[node]\nsnapshot-evry = 1", "S010", "snapshot-evry", "named `snapshot-every`"),
        ("[node]\nbatch-sise = 1", "S010", "batch-sise", "named `batch-size`"),
        ("[node]\nbatch-size = 101", "S018", "101", "1 to 100"),
        ("[node]\nbatch-size = true", "S013", "true", "an integer"),
        ("[node]\nlinger = 5", "S015", "5", "a number with a unit"),
        ("[node]\nother = [1]", "S013", "[1]", "a boolean, an integer or a duration"),
        (
            &format!("node.election-ticks = 1\n{}", restart("pre-vote = true")),
            "S018",
            "1",
            "longer",
        ),
        ("[[draw]]\n'node.batch-size' = [1, 0]", "S018", "0", "1 to 100"),
        ("[[draw]]\n'node.lingr' = ['1s', '2s']", "S010", "'node.lingr'", "named `linger`"),
        (
            "[[fault]]\npause = { when.call = 'x', for = '1s', node = 'n1' }",
            "S017",
            "'x'",
            "`append`",
        ),
        (
            "[[fault]]\npause = { at = '1s', until.call = 'x', for = '1s', node = 'n1' }",
            "S017",
            "'x'",
            "`append`",
        ),
        (
            "[[swarm]]\npause = { when.call = 'x', every = '1s', for = '1s', target = 'any' }",
            "S017",
            "'x'",
            "`append`",
        ),
        (&restart("batch-size = 0"), "S018", "0", "1 to 100"),
        (&restart("pre-vot = true"), "S010", "pre-vot", "named `pre-vote`"),
        (&restart("linger = '1s'"), "S010", "linger", "the same on all nodes"),
        (&restart("tick = '1s'"), "S010", "tick", "the same on all nodes"),
    ] {
        let diagnostics = check(text, &[]);
        let [diagnostic] = &diagnostics[..] else { panic!("{text}: {diagnostics:?}") };
        let found = &format!("{ABOUT}{text}")[diagnostic.span.clone()];
        assert_eq!((diagnostic.code, found), (code, location), "{text}");
        assert!(format!("{diagnostic:?}").contains(detail), "{text}: {diagnostic:?}");
    }
}

#[test]
fn unsupported_settings_in_a_file_are_accepted() {
    let text = "[node]\npre-vote = true\ncatch-up-entries = 1\nsegment-bytes = 4096";
    assert_eq!(check(text, &[]), []);
    assert_eq!(check(&restart("pre-vote = true, forward = false"), &[]), []);
}

#[test]
fn workarounds_can_be_turned_off_in_a_system_that_has_none() {
    assert_eq!(check("", &[("node.workarounds", "false")]), []);
}

#[test]
fn unsupported_settings_in_a_flag_are_errors() {
    for (flag, code) in [
        (("node.pre-vote", "true"), "S033"),
        (("node.catch-up-entries", "50"), "S033"),
        (("workload.read", "local"), "S033"),
        (("profile", "raftexample"), "S033"),
        (("node.segment-bytes", "512"), "S010"),
        (("node.workarounds", "true"), "S010"),
        (("node", "{ segment-bytes = 512 }"), "S010"),
    ] {
        let diagnostics = check("[node]\nsegment-bytes = 4096", &[flag]);
        let found: Vec<_> =
            diagnostics.iter().map(|diagnostic| (diagnostic.code, diagnostic.source)).collect();
        assert_eq!(found, [(code, 1)], "{flag:?}");
    }
}

#[test]
fn flags_that_take_effect_are_accepted() {
    let flags = [
        ("node.pre-vote", "false"),
        ("node.tick", "1ms"),
        ("node.linger", "5ms"),
        ("workload.read", "log"),
    ];
    assert_eq!(check("", &flags), []);
}

#[test]
fn draws_sample_system_specific_options() {
    let text = format!("{ABOUT}[node]\nlinger = '3ms'\n[[draw]]\n'node.batch-size' = [1, 2]");
    let (scenario, _) =
        parse_scenario("t.toml", &text, &[]).unwrap().resolve_sampled_options(|_, _| 1);
    let expected = Tuning { batch_size: 2, linger: 3 * MILLISECOND };
    assert_eq!(scenario.node_settings().options::<Tuning>(), expected);
}

#[test]
fn schema_documents_declared_options() {
    let schema = scenario_schema(Tuning::SPECS);
    let node = &schema["properties"]["node"];
    assert_eq!(node["additionalProperties"], false);
    assert_eq!(node["properties"]["batch-size"]["description"], "Entries per message.");
    assert_eq!(node["properties"]["linger"]["default"], "1ms");
    let restart = &schema["properties"]["swarm"]["items"]["properties"]["restart"];
    let setup = &restart["properties"]["setup"]["properties"];
    assert!(setup["batch-size"].is_object() && setup["linger"].is_null());
}
