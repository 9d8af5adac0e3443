//! Tests of writing cases.

use squall_scenario::{Case, CaseRecording, Expectation, parse_case, parse_scenario};

#[test]
fn case_round_trips() {
    let text = r#"
        name = "odd"
        about = "Quotes \" and \\, a line\nand \u007f."
        profile = "raftexample"
        cluster = { nodes = 3, spares = 2 }
        net = { delay = { dist = "long-tail", min = "1ms", median = "2ms", max = "1s" }, loss = 0.5 }
        workload = { pace = { open = { every = "3ms" } }, mix = { get = 1, put = 2 } }
        op = [{ client = 1, at = "1s", put = { key = "k", value = { hex = "00ff" } } }]
        fault = [
          { id = "a b", partition = { at = "1s", for = "2s", groups = [["n1", "n2"], ["n3"]] } },
          { crash = { at = "3s", for = "1s", target = "leader", effect = 3, place = "after" } },
          { membership = { at = "4s", kind = "add", draw = "18446744073709551615" } },
        ]
    "#;
    let scenario = parse_scenario("odd.toml", text, &[]).expect("valid scenario");
    let recorded = CaseRecording {
        squall: "0.1.0".to_owned(),
        system: "raft-rs 0.7.0".to_owned(),
        hash: "0123456789ab".to_owned(),
        events: 7,
    };
    for (seed, signature) in [(3, "linearizable/stale-read"), (u64::MAX, "durability/*")] {
        let expect = Expectation {
            must_fail: true,
            signatures: vec![signature.parse().unwrap()],
            wording: None,
        };
        let run = (seed, scenario.faults.as_slice());
        let title = "What it \"shows\".".to_owned();
        let case = Case::from_run(title, expect, &scenario, run, recorded.clone());
        let text = case.to_toml();
        let read = parse_case("odd.case.toml", &text, &[]);
        assert_eq!(read.map_err(|p| p.render(false)), Ok(case), "{text}");
    }
}

#[test]
fn case_keeps_the_ids_and_streams_of_its_faults() {
    let text = r#"
        about = "x"
        fault = [
          { id = "f7", crash = { at = "1s", for = "1s", target = "leader" } },
          { id = "again", crash = { at = "3s", for = "1s", target = "leader" } },
        ]
    "#;
    let scenario = parse_scenario("s.toml", text, &[]).expect("valid scenario");
    let recorded = CaseRecording {
        squall: "0.1.0".to_owned(),
        system: "x 1".to_owned(),
        hash: "0123456789ab".to_owned(),
        events: 7,
    };
    let run = (1, scenario.faults.as_slice());
    let case = Case::from_run("t".to_owned(), Expectation::default(), &scenario, run, recorded);

    let case = parse_case("s.case.toml", &case.to_toml(), &[]).expect("valid case");
    let faults = (1..).zip(&case.scenario.faults);
    let names = faults.map(|(position, fault)| (fault.id.as_str(), fault.rng_stream_id(position)));
    assert_eq!(Vec::from_iter(names), [("f7", 7), ("again", 2)]);
}

#[test]
fn fault_free_case_pins_empty_fault_list() {
    let scenario = parse_scenario("s.toml", "about = \"x\"", &[]).expect("valid scenario");
    let recorded = CaseRecording {
        squall: String::new(),
        system: String::new(),
        hash: "0123456789ab".to_owned(),
        events: 0,
    };
    let expect = Expectation::default();
    let case = Case::from_run("t".to_owned(), expect, &scenario, (1, &[]), recorded);
    let text = case.to_toml();
    assert!(text.contains("fault = []") && !text.contains("[net]"), "{text}");
}

const HEAD: &str = "squall-case = '1.3'\ntitle = 'x'\nseed = 1\nexpect.verdict = 'pass'\n";

#[test]
fn guards_round_trip_and_take_the_system_and_bug_from_their_case() {
    let rate = "failure-rate = { of = 'origin', failed = 1, seeds = 2 }";
    let head =
        format!("{HEAD}{rate}\nsut = 'a'\ninject-bug = 'b'\ncluster.nodes = 1\nfault = []\n");
    let mut case = parse_case("x.case.toml", &head, &[]).unwrap();

    let inherited = [("about", "x"), ("sut", "a"), ("inject-bug", "b")];
    let inherited = inherited.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let run = "expect.recovery.max = '3s'\nop = [{ client = 1, at = '1s', get = { key = 'k' } }]
        fault = [{ crash = { at = '1s', for = '1s', node = 'n3' } }]";
    case.full_run = Some(parse_scenario("run.toml", run, &inherited).unwrap());
    let swarm = include_str!("../../../../../scenarios/swarm.toml");
    let mut swarm = parse_scenario("swarm.toml", swarm, &inherited).unwrap();
    swarm.required_coverage.clear();
    case.origin_copy = Some(swarm);

    let text = case.to_toml();
    assert_eq!(text.matches("inject-bug").count(), 1, "{text}");
    assert_eq!(parse_case("x.case.toml", &text, &[]).map_err(|p| p.render(false)), Ok(case));
}

#[test]
fn override_applies_to_a_guard_that_it_suits() {
    let text =
        format!("{HEAD}full-run.fault = [{{ crash = {{ at = '1s', for = '1s', node = 'n3' }} }}]");
    let nodes = |value: &str| {
        let case = parse_case("x.case.toml", &text, &[("cluster.nodes".into(), value.into())]);
        case.unwrap().full_run.unwrap().cluster.nodes
    };
    assert_eq!(nodes("7"), 7);
    assert!(nodes("1") >= 3);
}

#[test]
fn guard_cannot_choose_a_program_or_have_invalid_keys() {
    for key in ["full-run.sut = 'exec:x'", "origin-copy.cluster.nodes = 0", "full-run = 1"] {
        let problems = parse_case("x.case.toml", &format!("{HEAD}{key}"), &[]).unwrap_err();
        assert!(problems.render(false).contains("x.case.toml:5:"), "{}", problems.render(false));
    }
}

#[test]
fn format_1_1_is_read_with_its_own_keys() {
    let body = "title = 'x'\nseed = 1\nfault = []\n";
    let old = format!(
        "squall-case = '1.1'\n{body}budget.data-loss = 1\nexempt.lease = 'No leases.'
        expect = {{ verdict = 'fail', sig = 'sut/halt', also = ['lease/deposed'] }}
        limits = {{ settle = '2s', witness = 0.5 }}"
    );
    let new = format!(
        "squall-case = '1.3'\n{body}allow.data-loss = 1\nlimits.recovery-deadline = '2s'
        expect = {{ verdict = 'fail', signatures = ['sut/halt'] }}
        [[failure]]\nname = 'seen-with-this-bug'\nsignatures = ['lease/deposed']
        reason = 'The saved run also has these failures.'"
    );
    let parse = |text: &str| parse_case("x.case.toml", text, &[]).map_err(|p| p.render(false));
    assert_eq!(parse(&old).unwrap(), parse(&new).unwrap());
    assert!(parse(&old.replace("1.1", "1.2")).is_err());
}

#[test]
fn every_earlier_format_gets_its_needs_and_keeps_them() {
    let body = "title = 'x'\nseed = 1\nsut = 'server:a.toml'\norigin.scenario = 's'
        fault = [{ id = 'c', crash = { at = '1s', for = '1s', node = 'n1' } },
                 { id = 'p', pause = { at = '1s', for = '1s', node = 'n1' } }]";
    let listed = ", unsupported = ['p']";
    for (minor, bug, more, needs, is_mixed) in [
        (1, "sut/halt", "", r#"{ except = ["*", "p"] }"#, true),
        (
            2,
            "apply-order/gap",
            "",
            r#"{ events = ["raft.recovered"], except = ["*", "p"] }"#,
            false,
        ),
        (3, "sut/assertion#error", "", r#"{ assertions = ["error"], except = ["*", "p"] }"#, true),
        (4, "sut/halt", listed, r#"{ except = ["p"] }"#, false),
        (
            5,
            "durability/row-lost#users",
            listed,
            r#"{ except = ["p"], tables = ["users.*"] }"#,
            true,
        ),
        (6, "sut/panic", ", unsupported = [], exercised = ['key a']", r#"{ keys = ["a"] }"#, false),
    ] {
        let old = format!(
            "squall-case = '1.{minor}'\nexpect = {{ verdict = 'pass', signatures = ['{bug}'] }}
            failure-rate = {{ failed = 5, seeds = 5{more} }}\n{body}"
        );
        let case = parse_case("x.case.toml", &old, &[]).unwrap();
        assert_eq!(case.failure_rate.as_ref().unwrap().is_mixed, is_mixed, "1.{minor}");

        let new = case.to_toml();
        assert!(new.contains(&format!("\nneeds = {needs}\n")), "{new}");
        assert_eq!(parse_case("x.case.toml", &new, &[]).unwrap(), case);
    }
}
