//! Tests rolling upgrades: compatible releases pass, and incompatible ones are detected.

use squall_kit::releases::{MixedVersion, ReleaseConfig};
use squall_node::RaftNode;
use squall_simulator::RunReport;
use squall_system::{
    BootContext, ConfigOverrides, Contract, Effects, EntryFingerprint, Halt, Input, MessageSummary,
    Nanos, NodeStatus, System,
};
use squall_trace::{Event, EventKind, Verdict};

/// The reference node with an incompatible wire format, in which every byte is inverted.
struct Other(RaftNode);

type Message = <RaftNode as System>::Message;

impl System for Other {
    type Config = squall_node::Config;
    type Message = Message;

    fn contract(config: &squall_node::Config) -> Contract {
        RaftNode::contract(config)
    }

    fn apply_overrides(
        config: &squall_node::Config,
        setup: &ConfigOverrides,
    ) -> squall_node::Config {
        RaftNode::apply_overrides(config, setup)
    }

    fn boot(
        config: &squall_node::Config,
        boot: BootContext,
        effects: &Effects<Message>,
    ) -> Result<Self, Halt> {
        RaftNode::boot(config, boot, effects).map(Other)
    }

    fn handle(&mut self, now: Nanos, input: Input<Message>, effects: &Effects<Message>) {
        self.0.handle(now, input, effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects<Message>) {
        self.0.flush(now, effects);
    }

    fn status(&self) -> NodeStatus {
        self.0.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.0.entry(index)
    }

    fn summary(message: &Message) -> MessageSummary {
        RaftNode::summary(message)
    }

    fn encode(message: &Message, out: &mut Vec<u8>) {
        let start = out.len();
        RaftNode::encode(message, out);
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }

    fn decode(bytes: &[u8]) -> Result<Message, String> {
        RaftNode::decode(&bytes.iter().map(|byte| !byte).collect::<Vec<u8>>())
    }
}

/// Runs a scenario that upgrades the nodes to `N` one by one and then downgrades n1. Returns the
/// report and the events.
fn upgraded<N: System<Config = squall_node::Config> + 'static>() -> (RunReport, Vec<Event>) {
    let restart = |at: &str, node: &str, release: u64| {
        format!(
            "[[fault]]\nrestart = {{ at = '{at}', for = '100ms', node = '{node}', how = 'stop', \
             setup = {{ release = {release} }} }}\n"
        )
    };
    let faults = [("1s", "n1", 2), ("2s", "n2", 2), ("3s", "n3", 2), ("4s", "n1", 1)];
    let faults = faults.map(|(at, node, release)| restart(at, node, release)).concat();
    let text = format!("about = 'upgraded'\ncluster.nodes = 3\nlimits.duration = '6s'\n{faults}");
    let scenario = squall_scenario::parse_scenario("upgraded.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    let node = squall_node::Config::from_settings(&scenario.node_settings());
    let config = ReleaseConfig { old: node, new: node, is_new: false };
    let mut events = Vec::new();
    let plan = squall_simulator::build_plan(&scenario, 1);
    let report =
        squall_simulator::run_system::<MixedVersion<RaftNode, N>>(&plan, &config, &mut |event| {
            events.push(event.clone());
        });
    (report, events)
}

#[test]
fn compatible_rolling_upgrade_passes() {
    let (report, events) = upgraded::<RaftNode>();
    assert_eq!((&report.verdict, &report.missed[..]), (&Verdict::Pass, &[][..]));
    let restarts = events.iter().filter(|event| {
        matches!(&event.kind, EventKind::FaultStart { detail, .. } if detail.to_string().contains("release"))
    });
    assert_eq!(restarts.count(), 4);
}

#[test]
fn incompatible_rolling_upgrade_fails() {
    let (report, _) = upgraded::<Other>();
    let Verdict::Fail(found) = report.verdict else { panic!("{:?}", report.verdict) };
    assert!(found.iter().any(|violation| violation.check == "liveness"), "{found:?}");
}

#[test]
fn release_change_is_skipped_without_second_release() {
    let text = "about = 'one'\ncluster.nodes = 3\nlimits.duration = '2s'\n[[fault]]\n\
                restart = { at = '1s', for = '100ms', node = 'n1', setup = { release = 2 } }";
    let scenario = squall_scenario::parse_scenario("one.toml", text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    let report = squall_bugs::run(&squall_simulator::build_plan(&scenario, 1), &mut |_| {});
    assert_eq!(
        report.missed[0].reason,
        "unsupported by this system, because it does not provide two releases to upgrade between"
    );
}
