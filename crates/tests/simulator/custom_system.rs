//! Tests a system that uses no Raft library: it runs and is checked like any other, and a double
//! run detects its nondeterminism.

use squall_keeper::{Keeper, Options};
use squall_scenario::{Pacing, Scenario};
use squall_simulator::{first_divergence, simulate};
use squall_trace::EventKind;

fn scenario() -> Scenario {
    let text = "about = 'a third-party system'\n[cluster]\nnodes = 3\nclients = 3\n[limits]\nduration = '1s'";
    let mut scenario = squall_scenario::parse_scenario("third-party.toml", text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    scenario.workload.sessions = false;
    scenario.workload.pace = Pacing::Closed { think: 10_000_000 };
    scenario
}

#[test]
fn system_without_raft_is_checked() {
    let plan = squall_simulator::build_plan(&scenario(), 7);
    let report = simulate::<Keeper>(&plan, &Options::default(), &mut |_| {});
    assert_eq!(report.verdict, squall_trace::Verdict::Pass, "{:?}", report.counters);
    assert!(report.counters.ok > 50, "{:?}", report.counters);
}

#[test]
fn double_run_finds_first_nondeterministic_event() {
    let plan = squall_simulator::build_plan(&scenario(), 7);
    let options = Options { leak: true, ..Options::default() };
    let mut events = Vec::new();
    simulate::<Keeper>(&plan, &options, &mut |event| events.push(event.clone()));

    let (_, divergence) = first_divergence(&mut events.into_iter(), |observer| {
        simulate::<Keeper>(&plan, &options, observer).into()
    });
    let divergence = divergence.expect("the runs differ");
    let (first, second) = (divergence.first.unwrap(), divergence.second.unwrap());
    assert_eq!(first.seq, second.seq);
    assert!(
        matches!(first.kind, EventKind::Send { message, .. } if message.from == 1),
        "{first:?}"
    );
}
