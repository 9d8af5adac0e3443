//! Tests of descriptions whose nodes don't all vote.

use squall_system::NodeId;

use super::*;

/// Returns a description of one voter behind two proxies, which run a shell script. In the script,
/// `$0` is the fixture.
fn with_proxies(script: &str) -> String {
    format!(
        "single-node = true\n{}\n[tiers.proxy]\nnodes = 2\nserves-clients = true\n\
         command = ['sh', '-c', '{script}', '{}']",
        description(&["rename"]),
        fixture_path()
    )
}

const PROXY: &str = "exec $0 proxy 2";

fn tried(text: &str) -> Server {
    load(text).unwrap().try_out(None).unwrap_or_else(|error| panic!("{error}"))
}

fn crashed_nodes(run: &Run) -> Vec<NodeId> {
    let nodes = run.events.iter().filter_map(|event| match event {
        EventKind::Crash { node, fault: Some(_), .. } => Some(*node),
        _ => None,
    });
    nodes.collect()
}

#[test]
fn voters_that_no_client_can_choose_are_named() {
    let server = load(&with_proxies(PROXY).replace("single-node = true\n", "")).unwrap();
    let has_note = |nodes| {
        let report = run(&server, 1, "", &[("cluster.nodes", nodes)]).report;
        let mut notes = report.availability.notes.iter().map(ToString::to_string);
        notes.any(|note| note.contains("(behind a tier): whether each of {n1 n2"))
    };
    assert!(has_note("3"));

    // The tier can't serve without a sole voter.
    assert!(!has_note("1"));
}

#[test]
fn clients_use_the_serving_tier_and_commands_know_its_addresses() {
    let server =
        tried(&with_proxies(&format!("echo {{voters:80}} {{proxy}} {{proxy:first}}; {PROXY}")));
    let run = run(&server, 1, "", &[("workload.roam", "1")]);
    assert_eq!(run.report.verdict, Verdict::Pass);
    assert_eq!(run.other_logs[0].1, "127.0.0.11:80 127.0.0.12,127.0.0.13 127.0.0.12");

    let mut asked = BTreeSet::new();
    let mut tiers = BTreeSet::new();
    for event in &run.events {
        match event {
            EventKind::Attempt { to, .. } => _ = asked.insert(*to),
            EventKind::Launch { node, tier, .. } => _ = tiers.insert((*node, &**tier)),
            _ => {}
        }
    }
    assert_eq!(asked, [2, 3].into());
    assert_eq!(tiers, [(1, ""), (2, "proxy"), (3, "proxy")].into());
}

#[test]
fn outage_without_the_voter_or_without_a_proxy_is_not_suspicious() {
    let server = tried(&with_proxies(PROXY));
    let settings = [("limits.duration", "8s"), ("limits.probe", "1"), ("cluster.tiers.proxy", "1")];
    for node in ["n1", "n2"] {
        let fault =
            format!("fault = [{{ crash = {{ at = '200ms', for = '1m', node = '{node}' }} }}]");
        let run = run(&server, 1, &fault, &settings);
        assert_eq!(run.report.verdict, Verdict::Pass, "{node}");
        assert!(!format!("{:?}", run.report.availability.notes).contains("SlowRecovery"), "{node}");
    }
}

#[test]
fn fault_can_target_a_tier_and_followers_are_voters() {
    let server = tried(&with_proxies(PROXY));
    let crash = |seed, target: &str| {
        let fault =
            format!("fault = [{{ crash = {{ at = '200ms', for = '1ms', target = '{target}' }} }}]");
        crashed_nodes(&run(&server, seed, &fault, &[("cluster.tiers.proxy", "2")]))
    };

    let victims: BTreeSet<NodeId> = (1..=6).flat_map(|seed| crash(seed, "tier:proxy")).collect();
    assert_eq!(victims, [2, 3].into());
    assert_eq!(crash(1, "follower"), [0; 0]);
}

#[test]
fn repeated_tier_selects_another_node() {
    let server = tried(&with_proxies(PROXY));
    let groups = "[['tier:proxy', 'tier:proxy'], ['rest']]";
    let fault =
        format!("fault = [{{ partition = {{ at = '0s', for = '1ms', groups = {groups} }} }}]");

    for seed in 1..=6 {
        let run = run(&server, seed, &fault, &[("cluster.tiers.proxy", "2")]);
        let first_group = run.events.iter().find_map(|event| match event {
            EventKind::FaultStart { detail, .. } => Some(detail.groups[0]),
            _ => None,
        });
        assert_eq!(first_group, Some([2, 3].into_iter().collect()));
    }
}

#[test]
fn only_the_serving_tier_must_listen_on_the_port() {
    let mut text = with_proxies("exec $0 rename").replace("nodes = 2", "nodes = 1");
    let command = text.lines().find(|line| line.starts_with("command")).unwrap();
    text = text.replacen(
        command,
        "command = ['sh', '-c', 'echo leading in term 1; exec sleep 9999']",
        1,
    );

    let server = tried(&text.replace("log = {", "stale-reads = true\nlog = { ready = 'leading',"));
    assert_eq!(run(&server, 1, "", &[]).report.verdict, Verdict::Pass);
}

#[test]
fn proxy_that_never_serves_again_after_a_restart_fails() {
    for (broken, signature) in
        [("sleep 9999", "liveness/not-ready"), ("$0 hang-up", "liveness/not-converged")]
    {
        let script =
            format!("[ -e once -a {{id}} = 3 ] && exec {broken}; touch once; sync; {PROXY}");
        let mut server = load(&with_proxies(&script)).unwrap();
        server.calibration = tried(&with_proxies(PROXY)).calibration;

        let run = run(&server, 1, "", &[("limits.recovery-deadline", "2s")]);
        assert_eq!(run.signature(), signature);
        assert!(format!("{:?}", run.report.verdict).contains("n3 is in the tier `proxy`"));
    }
}

#[test]
fn voters_behind_a_tier_are_compared_by_their_digests_or_not_at_all() {
    // The proxies only use n1, so the other voters never have its data.
    let text = with_proxies(PROXY).replace("single-node = true", "");
    let run_with = |keys: &str| {
        let settings =
            [("cluster.nodes", "3"), ("limits.recovery-deadline", "2s"), ("workload.keys", "1")];
        run(&load(&format!("{keys}\n{text}")).unwrap(), 1, "", &settings)
    };

    let unchecked = run_with("");
    assert_eq!(unchecked.report.verdict, Verdict::Pass);
    assert!(format!("{:?}", unchecked.events).contains("NoDigest"));

    let checked = run_with("digest = { request = 'GET /k0', ok = ['2{digest}', '4{digest}'] }");
    assert!(checked.signature().starts_with("convergence/"), "{}", checked.signature());
}

#[test]
fn swarm_aims_at_every_tier() {
    let server = tried(&with_proxies(PROXY));
    let plans = swarm_plans(&server, &[], 40).into_iter();
    let faults: String = plans.map(|plan| format!("{:?}", plan.faults)).collect();
    for fault in ["Crash { target: Tier(", "Pause { target: Tier(", "Isolate(Tier("] {
        assert!(faults.contains(fault), "{fault}");
    }
}

#[test]
fn tier_is_upgraded_from_its_own_previous_release() {
    let fixture = fixture_path();
    let text = format!(
        "previous-command = ['{fixture}']\n{}\nprevious-command = ['sh', '-c', 'echo old; {PROXY}', '{fixture}']",
        with_proxies(&format!("echo new; {PROXY}"))
    );
    let faults = "node.release = 1
        fault = [{ restart = { at = '100ms', for = '1ms', node = 'n2', setup = { release = 2 } } }]";

    let run = run(&load(&text).unwrap(), 1, faults, &[("cluster.tiers.proxy", "1")]);
    let lines = run.other_logs.iter().map(|(_, line)| line.as_str());
    assert_eq!(lines.filter(|line| line.len() == 3).collect::<Vec<_>>(), ["old", "new", "new"]);
}

#[test]
fn mistakes_in_tiers_are_reported() {
    let second = "\n[tiers.relay]\ncommand = ['sh']\nnodes = 1\nserves-clients = true";
    for (text, expected) in [
        (with_proxies(PROXY) + second, "`relay` is the second tier with `serves-clients`"),
        (with_proxies(PROXY).replace("nodes = 2", "nodes = 0"), "the tier `proxy` has 0 nodes"),
        (with_proxies(PROXY).replace("tiers.proxy", "tiers.ip"), "a tier cannot be called `ip`"),
        (with_proxies("echo {proxi}"), "did you mean `{proxy}`?"),
    ] {
        let error = load(&text).unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains("fixture.toml:"), "{error}");
    }

    let parse =
        |text| squall_scenario::parse_scenario("test.toml", &format!("about = 'x'\n{text}"), &[]);
    let error = parse("swarm = [{ crash = { every = '1s', for = '1s', target = 'tier:db' } }]");
    assert!(error.unwrap_err().render(false).contains("the cluster has no tier `db`"));

    let scenario = parse("cluster = { nodes = 1, tiers = { db = 1 } }").unwrap();
    let error = load(&with_proxies(PROXY)).unwrap().check_scenario(&scenario).unwrap_err();
    assert!(error.to_string().contains("no [tiers.db]"), "{error}");
}
