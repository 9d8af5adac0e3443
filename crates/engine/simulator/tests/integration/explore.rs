//! Tests of forking a run, which switches it to a new seed partway through. The fork must match the
//! original up to that point, and `explore` must find the time at which a failure became
//! inevitable.

use squall_scenario::{Plan, RandomSource, Reseed, parse_scenario};
use squall_simulator::explore::explore;

/// A scenario in which a follower serves a local read before it has applied a write. The failure
/// depends on the delay of one message. An event limit ends the run before the final power failure,
/// because local reads after that are nearly always stale.
const STALE_READ: &str = r#"
    name = "stale"
    about = "x"
    profile = "raftexample"
    fault = []
    limits = { events-max = 800 }
    cluster = { nodes = 3, clients = 2 }
    workload = { read = "local", sessions = false, keys = 1 }
    op = [
      { client = 1, at = "500ms", to = "n1", put = { key = "k0", value = "1" } },
      { client = 2, at = "520ms", to = "n2", get = { key = "k0" } },
    ]
"#;

fn events(plan: &Plan) -> Vec<(u64, String)> {
    let mut events = Vec::new();
    squall_bugs::run(plan, &mut |event| events.push((event.at, format!("{:?}", event.kind))));
    events
}

#[test]
fn branch_matches_original_until_reseed() {
    let text = include_str!("../../../../../scenarios/chaos.toml");
    let duration = ("limits.duration".to_owned(), "2s".to_owned());
    let scenario =
        parse_scenario("chaos.toml", text, &[duration]).expect("valid built-in scenario");
    let plan = squall_simulator::build_plan(&scenario, 7);
    let run = events(&plan);
    let at = 1_000_000_000;
    let sources = RandomSource::ALL.map(Some);
    for only in sources.into_iter().chain([None]) {
        let branch = events(&Plan { reseed: Some(Reseed { at, seed: 99, only }), ..plan.clone() });
        let first = run.iter().zip(&branch).position(|(a, b)| a != b);
        // The remaining faults may not involve any random choices.
        let may_be_equal = only == Some(RandomSource::Nemesis);
        assert!(first.is_some() || may_be_equal, "reseeding {only:?} had no effect");
        assert!(
            first.is_none_or(|first| run[first].0 >= at),
            "reseeding {only:?} changed an earlier event"
        );
    }
    // The original plan is unaffected by its branches.
    assert_eq!(run, events(&plan));
}

#[test]
fn failure_rate_rises_to_certainty() {
    let scenario = parse_scenario("stale.toml", STALE_READ, &[]).expect("valid scenario");
    let fails = |seed: &u64| {
        let report = squall_bugs::run(&squall_simulator::build_plan(&scenario, *seed), &mut |_| {});
        report.verdict.signature().as_deref() == Some("linearizable/stale-read")
    };
    let seed = (0..200).find(fails).expect("some seed produces a stale read");
    let plan = squall_simulator::build_plan(&scenario, seed);
    let signature = "linearizable/stale-read";
    let found = explore(&plan, signature, 40, &mut squall_bugs::run, &mut |_| true)
        .expect("the plan fails");
    let [first, last] = [found.by_time[0].1, found.by_time[found.by_time.len() - 1].1];
    assert!(first.percent() < 90 && last.percent() == 100, "{found:?}");
    assert!(found.by_time.is_sorted_by_key(|(at, _)| *at), "{found:?}");
    // The operations are scripted and there are no faults, so reseeding clients or the nemesis
    // changes nothing.
    let part = |name| {
        found.by_source.iter().find(|(part, _)| *part == name).expect("the source is listed").1
    };
    assert_eq!([part("clients").percent(), part("nemesis").percent()], [100, 100], "{found:?}");
    assert!(part("links").percent() < 100, "{found:?}");
    let gone = explore(&plan, "liveness/no-leader", 4, &mut squall_bugs::run, &mut |_| true);
    assert_eq!(gone, Err(signature.to_owned()));
}
