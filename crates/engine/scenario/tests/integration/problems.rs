//! Tests of the diagnostics for invalid scenarios.

use squall_scenario::{
    Crash, Diagnostics, FaultTarget, MAX_SCENARIO_BYTES, Pacing, parse_scenario,
    parse_scenario_bytes,
};

fn problems(text: &str) -> Diagnostics {
    problems_with(text, &[])
}

fn problems_with(text: &str, flags: &[(&str, &str)]) -> Diagnostics {
    let flags: Vec<_> = flags.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    parse_scenario("bad.toml", text, &flags).expect_err("the scenario should be rejected")
}

/// Parses `text` with an `about` key prepended, and asserts that there is exactly one diagnostic,
/// with the given code and source text. The rendered diagnostic must contain all of `fragments`.
#[track_caller]
fn assert_error(text: &str, code: &str, source_text: &str, fragments: &[&str]) {
    let text = format!("about = \"A test.\"\n{text}");
    let diagnostics = problems(&text);
    let rendered = diagnostics.render(false);
    let [diagnostic] = &diagnostics.list[..] else {
        panic!("expected exactly one diagnostic:\n{rendered}")
    };
    assert_eq!(diagnostic.code, code, "{rendered}");
    assert_eq!(&text[diagnostic.span.clone()], source_text, "{rendered}");
    assert!(rendered.contains(&format!("error[{code}]")), "{rendered}");
    for fragment in fragments {
        assert!(rendered.contains(fragment), "{fragment:?} is not in\n{rendered}");
    }
}

#[test]
fn errors_render_in_rustc_style() {
    let text = r#"about = "Two mistakes."

[cluster]
nodes = 5

[[fault]]
partiton = { at = "1s", for = "800ms", groups = [["n1", "n2"], ["n3", "n4", "n5"]] }

[[fault]]
crash = { at = "2s", for = "1s", node = "n9" }
"#;
    let rendered = problems(text).render(false);
    assert_eq!(
        rendered,
        r#"error[S012]: unknown fault `partiton` in [[fault]]
 --> bad.toml:7:1
  |
7 | partiton = { at = "1s", for = "800ms", groups = [["n1", "n2"], ["n3", "n4", "n5"]] }
  | ^^^^^^^^ help: there is a fault named `partition`
error[S021]: node `n9` does not exist
  --> bad.toml:10:41
   |
 4 | nodes = 5
   |         - the cluster has n1..n5
...
10 | crash = { at = "2s", for = "1s", node = "n9" }
   |                                         ^^^^ unknown node
   |
   = help: to add a node during the run, increase `cluster.spares`
error: 2 errors in bad.toml; see `squall explain S021`"#
    );
    assert!(
        problems(text).render(true).contains("\u{1b}["),
        "colored output should contain escape codes"
    );
}

#[test]
fn unknown_keys_get_suggestions() {
    assert_error(
        "[net]\nlos = 0.1",
        "S010",
        "los",
        &["unknown key `los` in [net]", "named `loss`"],
    );
    assert_error("[nett]\n", "S010", "nett", &["help: there is a key named `net`"]);
    assert_error(
        "[disk]\nfsync-lies = 1",
        "S010",
        "fsync-lies",
        &["valid keys are `write`, `sync`"],
    );
    assert_error(
        "[workload]\nmix = { gets = 1 }",
        "S010",
        "gets",
        &["there is an operation named `get`"],
    );
    assert_error("[[swarm]]\nclock = { on = 1 }", "S012", "clock", &["unknown fault `clock`"]);
    assert_error("[allow]\nunavailabel = 1", "S010", "unavailabel", &["named `unavailable`"]);
    let delay = "[net]\ndelay = { dist = \"fixed\", value = \"1ms\", max = \"2ms\" }";
    assert_error(delay, "S010", "max", &["does not apply to this distribution"]);
}

#[test]
fn missing_keys_are_reported() {
    let rendered = problems("[cluster]\nnodes = 3\n").render(false);
    assert!(
        rendered.contains("error[S011]: the scenario is missing the required key `about`"),
        "{rendered}"
    );
    let rendered = problems("").render(false);
    assert!(rendered.contains("the scenario is missing the required key `about`"), "{rendered}");
    let table = "{ at = \"1s\", target = \"any\" }";
    assert_error(
        &format!("[[fault]]\ncrash = {table}"),
        "S011",
        table,
        &["this fault is missing the required key `for`"],
    );
    assert_error(
        "[[fault]]\nid = \"a\"",
        "S014",
        "[[fault]]",
        &["requires one of `partition`, `crash`"],
    );
}

#[test]
fn conflicting_keys_are_rejected() {
    let text = r#"[[fault]]
crash = { at = "1s", for = "1s", target = "any" }
transfer = { at = "1s", to = "n1" }"#;
    assert_error(
        text,
        "S014",
        "transfer",
        &["`crash` and `transfer` cannot be used together", "first key given here"],
    );
    let text = r#"[[fault]]
crash = { at = "1s", for = "1s", target = "any", node = "n1" }"#;
    assert_error(text, "S014", "target", &["`node` and `target` cannot be used together"]);
    let text = r#"[[fault]]
crash = { at = "1s", for = "1s", node = "n1", place = "after" }"#;
    assert_error(text, "S014", "place", &["`place` requires `effect`"]);
    let text = r#"[[fault]]
crash = { at = "1s", for = "1s", node = "n1", how = "stop", effect = 3 }"#;
    assert_error(text, "S014", "effect", &["`effect` cannot be combined with"]);
}

#[test]
fn types_are_checked() {
    assert_error(
        "[cluster]\nnodes = \"five\"",
        "S013",
        "\"five\"",
        &["expected an integer, found a string"],
    );
    assert_error("net = 3", "S013", "3", &["expected a table, found an integer"]);
    assert_error("fault = 3", "S013", "3", &["an array of tables ([[fault]])"]);
    assert_error("[node]\npre-vote = 1", "S013", "1", &["expected true or false"]);
    assert_error("profile = 1979-05-27", "S013", "1979-05-27", &["found a date"]);
}

#[test]
fn durations_have_units() {
    let fragments =
        ["invalid duration `5 parsecs`", "\"100ns\", \"5us\", \"10ms\", \"1.5s\", \"2m\""];
    assert_error("[limits]\nduration = \"5 parsecs\"", "S015", "\"5 parsecs\"", &fragments);
    assert_error("[limits]\nduration = 5", "S015", "5", &["invalid duration `5`"]);
    assert_error("[limits]\nduration = \"-5s\"", "S015", "\"-5s\"", &[]);
    assert_error("[limits]\nduration = \"0s\"", "S018", "\"0s\"", &["at least 1ms"]);
}

#[test]
fn probabilities_must_be_between_0_and_1() {
    let fragments = ["invalid probability `-0.1`", "0.02, \"2%\" or \"20000ppm\""];
    assert_error("[net]\nloss = -0.1", "S016", "-0.1", &fragments);
    for bad in ["1.5", "2", "-1", "\"120%\"", "\"often\"", "0.00000001", "nan", "inf"] {
        assert_error(&format!("[net]\nloss = {bad}"), "S016", bad, &["invalid probability"]);
    }
}

#[test]
fn unknown_nodes_targets_and_clients_are_rejected() {
    let fault =
        |inner: &str| format!("[[fault]]\ncrash = {{ at = \"1s\", for = \"1s\", {inner} }}");
    assert_error(&fault("node = \"n9\""), "S021", "\"n9\"", &["help: the cluster has n1..n5"]);
    assert_error(&fault("node = \"n0\""), "S021", "\"n0\"", &["node `n0` does not exist"]);
    assert_error(&fault("node = \"five\""), "S021", "\"five\"", &["invalid node name"]);
    assert_error(&fault("node = \"leader\""), "S021", "\"leader\"", &["`target = \"leader\"`"]);
    assert_error(
        &fault("target = \"boss\""),
        "S023",
        "\"boss\"",
        &["invalid target `boss`", "leader"],
    );
    assert_error(&fault("target = \"n6\""), "S021", "\"n6\"", &[]);
    let op = "[[op]]\nclient = 6\nat = \"1s\"\nget = { key = \"x\" }";
    assert_error(op, "S025", "6", &["expected a client from 1 to 5"]);
    let groups =
        "[[fault]]\npartition = { at = \"1s\", for = \"1s\", groups = [[\"n1\"], [\"n1\"]] }";
    assert_error(groups, "S027", "\"n1\"", &["appears more than once"]);
}

/// Asserts that the parser rejects `faults` because they can have no effect, but accepts them when
/// they are marked as optional.
fn assert_ineffective(faults: &str, more: &str, at: &str, fragments: &[&str]) {
    let text = format!("{more}\n{faults}");
    assert_error(&text, "S032", at, fragments);
    let optional = text.replace("[[fault]]", "[[fault]]\noptional = true");
    let read = parse_scenario("test.toml", &format!("about = \"A test.\"\n{optional}"), &[]);
    assert!(read.is_ok_and(|scenario| scenario.faults.iter().all(|fault| fault.optional)));
}

#[test]
fn hold_must_be_triggered_by_a_send() {
    for when in ["'k:msg.recv type:Vote'", "'-k:msg'", "{ coverage = 'all-down' }"] {
        let fields = format!("when = {when}, for = '1s'");
        let fragments = ["never matches a send"];
        assert_ineffective(&format!("[[fault]]\nhold = {{ {fields} }}"), "", when, &fragments);
        let swarm = format!("[[swarm]]\nhold = {{ every = '1s', {fields} }}");
        assert_error(&swarm, "S032", when, &fragments);
    }
}

#[test]
fn subject_and_peer_targets_require_a_trigger() {
    for (kind, fields) in [
        ("pause", "target = ['any', 'peer']"),
        ("crash", "target = 'subject', aimed = 0.5"),
        ("partition", "shape = 'isolate-peer'"),
        ("links", "loss = 0.5, shape = { from = 'subject', to = 'any' }"),
    ] {
        let table = format!("{{ every = '1s', for = '1s', {fields} }}");
        let text = format!("[[swarm]]\n{kind} = {table}");
        assert_error(&text, "S014", &table, &["need a triggering event"]);
    }
}

#[test]
fn trigger_of_an_always_aimed_fault_is_rejected() {
    let when = "'k:raft.vote'";
    let text =
        format!("[[swarm]]\npause = {{ every = '1s', for = '1s', aimed = 1, when = {when} }}");
    assert_error(&text, "S014", when, &["`when` would have no effect", "lower `aimed`"]);
}

#[test]
fn ineffective_faults_are_rejected() {
    let fault = |inner: &str| format!("[[fault]]\n{inner}");
    let late = fault("pause = { at = \"5s\", for = \"1s\", node = \"n1\" }");
    let fault_phase = "[limits]\nduration = \"5s\"";
    assert_ineffective(
        &late,
        fault_phase,
        "\"5s\"",
        &["starts at 5s, but the fault phase ends at 5s", "`optional"],
    );
    let brief = fault("flap = { at = \"1s\", for = \"0s\", shape = \"pair\", period = \"9ms\" }");
    assert_ineffective(
        &brief,
        "",
        "\"0s\"",
        &["has a duration of zero", "expected a positive duration"],
    );
    for what in ["bit-rot", "unreadable", "wipe", "lying-sync", "misdirect"] {
        let lost =
            format!("disk = {{ at = \"1s\", for = \"1s\", node = \"n2\", what = \"{what}\" }}");
        let fragments = ["`allow.data-loss` is 0", &format!("`{what}` can lose data")];
        assert_ineffective(&fault(&lost), "", &format!("\"{what}\""), &fragments);
    }
    let crash = fault("crash = { at = \"1s\", for = \"1s\", target = \"any\" }");
    assert_ineffective(&crash, "[allow]\nunavailable = 0", "\"1s\"", &["`allow.unavailable` is 0"]);
    let links = fault("links = { at = \"1s\", for = \"2s\" }");
    assert_ineffective(&links, "", "\"1s\"", &["`links` fault changes nothing"]);
    let all = "[[\"n1\", \"n2\"]]";
    let cut = fault(&format!("clog = {{ at = \"1s\", for = \"1s\", groups = {all} }}"));
    assert_ineffective(&cut, "[cluster]\nnodes = 2", all, &["affects no links", "in one group"]);
}

#[test]
fn fault_on_crashed_node_is_rejected() {
    let down = "[[fault]]\ncrash = { at = \"1s\", for = \"2s\", node = \"n1\" }\n[[fault]]\n";
    for fault in [
        "crash = { at = \"1500ms\", for = \"9s\", node = \"n1\" }",
        "pause = { at = \"1500ms\", for = \"1s\", node = \"n1\" }",
        "tick-stall = { at = \"1500ms\", for = \"1s\", node = \"n1\" }",
        "jump = { at = \"1500ms\", node = \"n1\", by = \"1s\" }",
        "disk = { at = \"1500ms\", for = \"1s\", node = \"n1\", what = \"stall\" }",
    ] {
        let fragments = ["n1 is down at this time: fault f1 keeps it down from 1s to 3s"];
        assert_ineffective(&format!("{down}{fault}"), "", "\"1500ms\"", &fragments);
        // The fault is valid at a later time, on another node, or if a limit might suppress the
        // crash.
        for (old, new) in [("at = \"1500ms\"", "at = \"3s\""), ("node = \"n1\"", "node = \"n2\"")] {
            let text = format!("about = \"A test.\"\n{down}{}", fault.replace(old, new));
            assert!(parse_scenario("test.toml", &text, &[]).is_ok(), "{text}");
        }
        let text = format!("about = \"A test.\"\n[allow]\nunavailable = 1\n{down}{fault}");
        assert!(parse_scenario("test.toml", &text, &[]).is_ok(), "{text}");
    }
}

#[test]
fn recovery_requires_a_bound() {
    assert_error("[expect]\nrecovery = {}", "S011", "{}", &["`max`"]);
    assert_error("[expect]\nrecovery = { max = \"fast\" }", "S015", "\"fast\"", &[]);
    let read = |text: &str| parse_scenario("test.toml", text, &[]).expect("valid scenario");
    let text = "about = \"A test.\"\n[expect]\nrecovery = { max = \"600ms\" }";
    assert_eq!(read(text).recovery.max, Some(600_000_000));
}

#[test]
fn clusters_have_1_to_63_nodes() {
    assert_error(
        "[cluster]\nnodes = 0",
        "S022",
        "0",
        &["invalid cluster size 0", "expected 1 to 63 nodes"],
    );
    assert_error("[cluster]\nnodes = 64", "S022", "64", &["invalid cluster size 64"]);
    assert_error(
        "[cluster]\nnodes = 60\nspares = 4",
        "S022",
        "60",
        &["expected 1 to 63 in total (nodes: "],
    );
    assert_error("[cluster]\nnodes = -1", "S018", "-1", &["-1 is out of range"]);
}

#[test]
fn reversed_ranges_are_rejected() {
    let delay = "{ dist = \"uniform\", min = \"9ms\", max = \"1ms\" }";
    assert_error(&format!("[net]\ndelay = {delay}"), "S019", delay, &["9ms > 1ms", "min <= max"]);
    let swarm = "[[swarm]]\npartition = { every = \"2s\", for = [\"3s\", \"200ms\"] }";
    assert_error(swarm, "S019", "[\"3s\", \"200ms\"]", &["expected the smaller value first"]);
    assert_error(
        "[node]\nelection-ticks = 3",
        "S018",
        "3",
        &["longer than the heartbeat interval"],
    );
}

#[test]
fn unknown_keywords_are_rejected() {
    assert_error(
        "[workload]\nread = \"psychic\"",
        "S017",
        "\"psychic\"",
        &["expected one of `read-index`"],
    );
    let swarm = "[[swarm]]\npartition = { every = \"2s\", for = \"1s\", shape = [\"halfs\"] }";
    assert_error(swarm, "S017", "\"halfs\"", &["there is a shape named `halves`"]);
    let fails = "[expect]\nverdict = \"fail\"\nsignatures = [\"linearizable\"]";
    assert_error(fails, "S028", "\"linearizable\"", &["check/*"]);
}

#[test]
fn empty_strings_and_lists_are_rejected() {
    assert_error("name = \" \"", "S020", "\" \"", &["this string must not be empty"]);
    assert_error("[workload]\nmix = {}", "S024", "{}", &["all weights in `mix` are zero"]);
    assert_error(
        "[expect]\nverdict = \"fail\"\nsignatures = []",
        "S024",
        "[]",
        &["expected at least one item"],
    );
    let nameless = parse_scenario(".toml", "about = \"A test.\"", &[]).unwrap_err();
    assert_eq!(nameless.list[0].code, "S020");
}

#[test]
fn duplicate_fault_ids_are_rejected() {
    let transfer = "transfer = { at = \"1s\", to = \"n1\" }";
    let text = format!("[[fault]]\n{transfer}\n[[fault]]\nid = \"f1\"\n{transfer}");
    assert_error(&text, "S029", "\"f1\"", &["duplicate fault id `f1`"]);
}

#[test]
fn only_first_syntax_error_is_reported() {
    let rendered = problems("about = \"x\"\n[net\nloss = 2\n").render(false);
    assert!(rendered.contains("error[S003]: invalid TOML"), "{rendered}");
    assert!(rendered.contains("--> bad.toml:2:"), "{rendered}");
    assert!(
        rendered.ends_with("error: 1 error in bad.toml; see `squall explain S003`"),
        "{rendered}"
    );
    let rendered = problems("{\n  \"about\": \"x\",\n  \"net\": { \"loss\" 2 }\n}").render(false);
    assert!(rendered.contains("error[S004]: invalid JSON"), "{rendered}");
    assert!(rendered.contains("--> bad.toml:3:"), "{rendered}");
    assert!(rendered.contains("line 3 column"), "{rendered}");
    let duplicate = problems("about = \"x\"\nabout = \"y\"\n");
    assert_eq!(duplicate.list[0].code, "S003");
}

#[test]
fn json_is_validated_like_toml() {
    let text = "{ \"about\": \"x\", \"net\": { \"los\": 0.1, \"delay\": null, \"loss\": 7 } }";
    let diagnostics = problems(text);
    let spots: Vec<_> = diagnostics.list.iter().map(|p| (p.code, &text[p.span.clone()])).collect();
    assert_eq!(spots, [("S010", "\"los\""), ("S016", "7")]);
    let duplicate = parse_scenario("x", "{\"about\": \"x\", \"about\": \"y\"}", &[]).unwrap_err();
    assert_eq!(duplicate.list[0].code, "S013");
}

#[test]
fn oversized_and_non_utf8_files_are_rejected() {
    let rendered =
        |bytes: &[u8]| parse_scenario_bytes("bad.toml", bytes, &[]).unwrap_err().render(false);
    let large = rendered(&vec![b'#'; MAX_SCENARIO_BYTES + 1]);
    assert!(large.contains("error[S002]: file is too large: the limit is 1 MiB"), "{large}");
    let latin = rendered(b"about = \"caf\xe9\"");
    assert!(latin.contains("error[S001]: file is not valid UTF-8: byte 12 is 0xe9"), "{latin}");
    assert!(parse_scenario_bytes("x", &vec![b'\n'; MAX_SCENARIO_BYTES], &[]).is_err());
}

#[test]
fn override_errors_point_at_flag() {
    let base =
        "about = \"A test.\"\n[[fault]]\ncrash = { at = \"1s\", for = \"1s\", node = \"n1\" }\n";
    let rendered = |key, value| problems_with(base, &[(key, value)]).render(false);
    let text = rendered("net.los", "0.1");
    assert!(text.contains("error[S010]: unknown key `los` in [net]"), "{text}");
    assert!(text.contains("--> --set:1:5") && text.contains("net.los=0.1"), "{text}");
    let text = rendered("worlkoad.keys", "3");
    assert!(text.contains("help: there is a key named `workload`"), "{text}");
    let text = rendered("limits.duration", "5 parsecs");
    assert!(text.contains("invalid duration `5 parsecs`"), "{text}");
    assert!(text.contains("limits.duration=5 parsecs"), "{text}");
    let text = rendered("fault.1.crash.at", "2s");
    assert!(
        text.contains("error[S026]") && text.contains("invalid list index `1`: expected 0 to 0"),
        "{text}"
    );
    let text = rendered("about.x", "2s");
    assert!(text.contains("cannot set `x` inside a string"), "{text}");
    let text = rendered("net..loss", "1");
    assert!(text.contains("invalid key path"), "{text}");
}

#[test]
fn overrides_replace_file_values() {
    let base =
        "about = \"A test.\"\n[[fault]]\ncrash = { at = \"1s\", for = \"1s\", node = \"n1\" }\n";
    let flags = [
        ("name", "other"),
        ("workload.pace", "{ open = { every = \"20ms\" } }"),
        ("fault.0.crash.at", "2s"),
        ("net.loss", "2%"),
        ("cluster.nodes", "3"),
        ("node.pre-vote", "false"),
    ];
    let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let scenario = parse_scenario("dir/base.toml", base, &flags).unwrap();
    assert_eq!(scenario.name, "other");
    assert_eq!(scenario.workload.pace, Pacing::Open { every: 20_000_000 });
    assert_eq!((scenario.faults[0].at, scenario.net.loss), (2_000_000_000, 20_000));
    assert_eq!((scenario.cluster.nodes, scenario.node.pre_vote), (3, false));
    assert_eq!(parse_scenario("dir/base.toml", base, &[]).unwrap().name, "base");
    let target = squall_scenario::Fault::Crash(Crash {
        target: FaultTarget::Node(1),
        how: squall_scenario::CrashMode::Power,
        point: squall_scenario::CrashPoint::Now,
    });
    assert_eq!(scenario.faults[0].fault, target);
}

#[test]
fn unknown_coverage_points_are_rejected() {
    let text = |name: &str| {
        format!("about = \"A test.\"\n[require]\ncoverage = [\"all-down\", \"{name}\"]\n")
    };
    let scenario = parse_scenario("t.toml", &text("lease-read"), &[]).unwrap();
    assert_eq!(
        scenario.required_coverage,
        [squall_trace::CoveragePoint::AllDown, squall_trace::CoveragePoint::LeaseRead]
    );
    for (name, help) in [
        ("snapshot-instaled", "there is a coverage point named `snapshot-installed`"),
        ("cluster-on-fire", "run `squall list coverage`"),
    ] {
        let diagnostics = parse_scenario("t.toml", &text(name), &[]).unwrap_err().render(false);
        assert!(
            diagnostics.contains(&format!("error[S030]: unknown coverage point `{name}`")),
            "{diagnostics}"
        );
        assert!(diagnostics.contains("t.toml:3:25") && diagnostics.contains(help), "{diagnostics}");
    }
}

#[test]
fn every_code_is_explained() {
    let codes: Vec<&str> =
        squall_scenario::diagnostic::DIAGNOSTIC_CODES.iter().map(|(code, _)| *code).collect();
    assert!(codes.is_sorted() && codes.windows(2).all(|pair| pair[0] != pair[1]));
    assert!(
        squall_scenario::diagnostic::DIAGNOSTIC_CODES.iter().all(|(_, text)| text.ends_with('.'))
    );
}

/// Asserts that a single `[[fault]]` entry yields exactly the given diagnostic.
#[track_caller]
fn fault(entry: &str, code: &str, source_text: &str, fragments: &[&str]) {
    let world = "cluster.nodes = 3\nallow.data-loss = 1\n";
    assert_error(&format!("{world}[[fault]]\n{entry}"), code, source_text, fragments);
}

#[test]
fn restore_requires_age_or_source() {
    let table = "{ at = \"1s\", for = \"1s\", node = \"n1\", what = \"restore\" }";
    fault(
        &format!("disk = {table}"),
        "S014",
        table,
        &["does not specify", "expected `age` or `from`"],
    );
    let wipe = table.replace("restore\"", "wipe\", age = \"1s\"");
    let only = ["`age` does not apply to this kind of disk fault", "only applies to restore"];
    fault(&format!("disk = {wipe}"), "S014", "age", &only);
}

#[test]
fn load_fault_requires_a_change() {
    let table = "{ at = \"1s\", for = \"1s\", clients = \"c1\" }";
    fault(&format!("load = {table}"), "S014", table, &["expected `pace` or `to`"]);
    let nobody = table.replace("c1", "c99");
    fault(&format!("load = {}", nobody.replace(" }", ", to = \"n1\" }")), "S025", "\"c99\"", &[]);
}

#[test]
fn restart_rejects_unknown_members_and_releases() {
    let with = |setup| {
        format!("restart = {{ at = \"1s\", for = \"1s\", node = \"n1\", setup = {{ {setup} }} }}")
    };
    fault(&with("members = [\"n9\"]"), "S021", "\"n9\"", &["node `n9` does not exist"]);
    fault(&with("release = 3"), "S018", "3", &[]);
}

#[test]
fn invalid_when_conditions_are_rejected() {
    let when = |when: &str| format!("pause = {{ for = \"1s\", node = \"n1\", when = {when} }}");
    let wrong = "\"k:raft.rol\"";
    fault(&when(wrong), "S032", wrong, &["expected an event filter"]);
    fault(&when("{ nth = 2 }"), "S014", "{ nth = 2 }", &["`event`", "`coverage`"]);
    let event = |more: &str| when(&format!("{{ event = \"k:node.start\", {more} }}"));
    fault(&event("times = 0"), "S018", "0", &["1 to 1000"]);
    fault(&event("every = \"often\""), "S015", "\"often\"", &["invalid duration"]);
}

#[test]
fn late_stall_has_no_function() {
    let keys = "for = '1s', target = 'any', late = '5ms', function = 'f'";
    for entry in ["fault = [{ thread-stall = { at", "swarm = [{ thread-stall = { every"] {
        assert_error(&format!("{entry} = '1s', {keys} }} }}]"), "S014", "function", &["`late`"]);
    }
}
