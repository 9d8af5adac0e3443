//! Tests the built-in node with asynchronous persistence under crashes and disk faults.

use std::collections::BTreeSet;
use std::path::Path;

use squall::{Simulation, Sut};
use squall_scenario::Scenario;
use squall_system::{
    BootContext, Contract, Effect, EffectKind, Effects, Halt, Input, MessageKind, MessageSummary,
    Nanos, RestartContract, System,
};
use squall_trace::{Event, EventKind, Verdict};

#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
fn scenario(name: &str) -> Scenario {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
    let text = std::fs::read_to_string(root.join(name)).expect("the scenario file exists");
    let mut scenario = squall_scenario::parse_scenario(name, &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    scenario.system_options.set("async-persist", squall_system::options::OptionValue::Flag(true));
    scenario
}

#[test]
fn async_node_survives_crashes_during_submissions() {
    let mut injected = BTreeSet::new();
    for name in ["swarm.toml", "crashes.toml", "disk-storm.toml", "membership-storm.toml"] {
        let faulty = scenario(name);
        for seed in 0..crate::scaled(4) {
            let mut observer = |event: &Event| {
                if let EventKind::Crash { during: Some(effect), .. } = event.kind {
                    injected.insert(effect.name());
                }
            };
            let report =
                squall_bugs::run(&squall_simulator::build_plan(&faulty, seed), &mut observer);
            assert_eq!(report.verdict, Verdict::Pass, "{name} seed {seed}");
        }
    }
    for effect in [EffectKind::Append, EffectKind::Sync, EffectKind::SyncDir] {
        assert!(injected.contains(effect.name()), "no crash at {}: {injected:?}", effect.name());
    }
}

/// Returns a three-node scenario in which one disk is faulty for one second.
fn with_fault(target: &str, what: &str, is_async: bool) -> Scenario {
    let text = format!(
        r#"
        name = "one"
        about = "A disk that fails for a second."
        cluster = {{ nodes = 3 }}
        limits = {{ duration = "4s" }}
        node = {{ async-persist = {is_async} }}
        fault = [{{ disk = {{ at = "1s", for = "1s", {target}, what = "{what}" }} }}]
        "#
    );
    squall_scenario::parse_scenario("one.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)))
}

#[test]
fn failed_submission_halts_node() {
    for what in ["io-error", "sync-drops", "sync-keeps", "full"] {
        let ends = [false, true].map(|is_async| {
            let plan =
                squall_simulator::build_plan(&with_fault("node = \"n2\"", what, is_async), 1);
            let mut halts = Vec::new();
            let report = squall_bugs::run(&plan, &mut |event| {
                if let EventKind::Halt { node: 2, reason, .. } = event.kind {
                    halts.push(reason.name());
                }
            });
            assert_eq!(report.verdict, Verdict::Pass, "{what}");
            halts.into_iter().next()
        });
        assert_eq!(ends, [Some("disk-failed"); 2], "{what}");
    }
}

#[test]
fn fault_in_a_submission_has_the_cause_of_its_operation() {
    let mut scenario = with_fault("node = \"n2\"", "sync-keeps", true);
    scenario.disk.sync = squall_scenario::Delay::Fixed(30 * squall::scenario::MILLISECOND);
    let mut causes = Vec::new();
    squall_bugs::run(&squall_simulator::build_plan(&scenario, 1), &mut |event| {
        if let EventKind::DiskFault { .. } | EventKind::Disk { error: Some(_), .. } = event.kind {
            causes.push(event.cause);
        }
    });
    assert_eq!(causes[0], causes[1]);
}

#[test]
fn async_leader_survives_disk_stall() {
    // During a one-second disk stall, a synchronous leader is deposed. An asynchronous one keeps
    // committing through its followers.
    let leads_on =
        [false, true].map(|is_async| {
            let plan = squall_simulator::build_plan(
                &with_fault("target = \"leader\"", "stall", is_async),
                1,
            );
            let mut elections = 0;
            squall_bugs::run(&plan, &mut |event| {
                if let EventKind::Raft {
                    raft_event:
                        squall_system::RaftEvent::Role { role: squall_system::Role::Leader, .. },
                    ..
                } = event.kind
                {
                    elections += 1;
                }
            });
            elections
        });
    assert_eq!(leads_on, [2, 1]);
}

/// Submits an empty batch and a write to `first`. Writes to `second` when the empty batch completes,
/// and to `third` once it learns that the write to `first` failed.
struct PipelinedWriter;

fn append<M>(path: &str) -> Effect<M> {
    Effect::Append { path: path.into(), data: vec![0] }
}

impl System for PipelinedWriter {
    type Config = ();
    type Message = u8;

    fn contract((): &()) -> Contract {
        Contract { restart: RestartContract::Durable, ..Contract::MINIMAL }
    }

    fn boot((): &(), _: BootContext, effects: &Effects<u8>) -> Result<Self, Halt> {
        effects.submit(1, Vec::new());
        effects.submit(2, vec![append("first")]);
        Ok(PipelinedWriter)
    }

    fn handle(&mut self, _: Nanos, input: Input<u8>, effects: &Effects<u8>) {
        match input {
            Input::Completed { token: 1, failure: None } => effects.push(append("second")),
            Input::Completed { token: 2, failure: Some(_) } => effects.push(append("third")),
            _ => {}
        }
    }

    fn summary(_: &u8) -> MessageSummary {
        MessageSummary::new(MessageKind::Other)
    }
}

#[test]
fn writes_are_rejected_until_the_node_learns_of_a_failed_submission() {
    let sut = Sut::new::<PipelinedWriter>("pipelined", "1", |_| ());
    let simulation = Simulation::new(sut, "steady").set("limits.duration", "100ms");

    // The first boot comes before any fault, so restart the node once its disk is failing.
    let faults = "[
        { disk = { at = '5ms', for = '90ms', node = 'n1', what = 'io-error', chance = 1 } },
        { crash = { at = '10ms', for = '1ms', node = 'n1', how = 'kill' } },
    ]";
    let report = simulation.set("fault", faults).run(1).unwrap();
    let events = report.events().iter();
    let events = events.skip_while(|event| !matches!(event.kind, EventKind::Crash { .. }));

    let written = events.filter_map(|event| match &event.kind {
        EventKind::Disk { node: 1, path, .. } => Some(&**path),
        _ => None,
    });
    assert_eq!(written.take(2).collect::<Vec<_>>(), ["first", "third"]);
}
