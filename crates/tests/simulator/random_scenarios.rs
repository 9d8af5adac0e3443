//! Tests that the built-in node fails no check in randomly generated scenarios, including harsh
//! ones in which it can make little or no progress.

use squall::scenario::ScenarioSource;
use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_trace::Verdict;

/// The kinds of random fault, each without its timing.
const FAULTS: &[(&str, &str)] = &[
    ("crash", "target = ['leader', 'any', 'all'], how = ['power', 'kill', 'stop']"),
    ("crash-loop", "target = ['leader', 'any'], up = ['1ms', '300ms']"),
    ("restart", "target = 'any', setup = {}"),
    ("pause", "target = ['leader', 'any']"),
    ("partition", "shape = ['isolate-leader', 'halves', 'mute-leader', 'deaf-any']"),
    ("partition", "shape = ['bridge', 'pair', 'one-way', 'majority-ring']"),
    ("flap", "shape = ['isolate-any', 'pair'], period = ['20ms', '1s']"),
    ("clog", "shape = ['isolate-leader', 'pair']"),
    ("links", "loss = [0, 0.6], duplicate = [0, 0.3], reorder = [0, 0.5]"),
    ("links", "shape = ['isolate-leader', 'isolate-any', 'pair'], delay = '400ms'"),
    ("links", "shape = ['mute-leader', 'deaf-any'], bandwidth = [6000, 300000]"),
    ("disk", "target = ['leader', 'any', 'all'], what = ['stall', 'slow', 'io-error', 'full']"),
    ("drift", "target = ['any', 'leader', 'all'], rate = [0.0001, 0.5]"),
    ("jump", "target = 'any', by = ['1ms', '5s']"),
    ("tick-stall", "target = ['leader', 'any']"),
    ("membership", "joint = 0.3, voters = [1, 7]"),
];

/// Returns a distribution whose median is one of `millis`.
fn delay(rng: &mut RngStream, millis: &[u64]) -> String {
    let median = *rng.choose(millis) * 1_000;
    let (min, max) = (median / 2, median * 3 / 2);
    match rng.uniform_below(3) {
        0 => format!("'{median}us'"),
        1 => format!("{{ dist = 'uniform', min = '{min}us', max = '{max}us' }}"),
        _ => {
            let max = 10 * median;
            format!(
                "{{ dist = 'long-tail', min = '{min}us', median = '{median}us', max = '{max}us' }}"
            )
        }
    }
}

fn settings(rng: &mut RngStream, (tick, ticks): (u64, u64)) -> Vec<String> {
    let heartbeat = 1 + rng.uniform_below(ticks / 3);
    let attempt = *rng.choose(&[20, 200, 500, 2_000, 30_000]);
    let mut lines = vec![
        format!("cluster.nodes = {}", rng.choose(&[1, 2, 3, 3, 3, 4, 5, 5, 7])),
        format!("cluster.learners = {}\ncluster.spares = 2", rng.choose(&[0, 0, 1])),
        format!("cluster.clients = {}", rng.choose(&[1, 2, 4, 8])),
        format!("node.tick = '{tick}ms'\nnode.election-ticks = {ticks}"),
        format!("node.heartbeat-ticks = {heartbeat}"),
        format!("node.pre-vote = {}", rng.choose(&[true, true, false])),
        format!("node.check-quorum = {}", rng.choose(&[true, true, false])),
        format!("node.snapshot-every = {}", rng.choose(&[0, 10, 100])),
        format!("workload.attempt-timeout = '{attempt}ms'"),
        format!("workload.op-timeout = '{}ms'", attempt * rng.choose(&[1, 3])),
        format!("workload.pace.closed.think = '{}ms'", tick * rng.choose(&[2, 10, 100])),
        format!("workload.read = '{}'", rng.choose(&["read-index", "log"])),
        format!("workload.retry-refused = {}", rng.choose(&[true, false])),
        format!("net.delay = {}", delay(rng, &[1, 1, 5, 5, 40, 200])),
        format!("net.loss = {}", rng.choose(&["0", "0", "0.01", "0.3"])),
        format!("net.in-order = {}", rng.choose(&[true, false])),
        format!("disk.sync = {}", delay(rng, &[1, 1, 1, 10, 50, 500])),
        format!("disk.stall = {}", rng.choose(&["0", "0", "0", "0.05"])),
        format!("limits.heal = '{}'", rng.choose(&["all", "all", "quorum"])),
    ];
    if rng.uniform_below(3) == 0 {
        let delay = delay(rng, &[50, 150, 1_000]);
        lines.push(format!(
            "net.link = [{{ groups = [['n1'], ['n2', 'n3']], delay = {delay}, optional = true }}]"
        ));
    }
    lines
}

/// Returns the text of a valid scenario.
fn scenario(seed: u64) -> String {
    let rng = &mut KeyedRng::new(seed).stream(StreamKey::Other(0));
    let (tick, ticks) = *rng.choose(&[(10, 15), (10, 15), (5, 6), (50, 10), (100, 10), (100, 30)]);
    let timeouts = |count: u64| format!("'{}ms'", count * tick * ticks);
    let mut lines = settings(rng, (tick, ticks));
    lines.push("about = 'A random scenario.'\nsample-options = true".to_owned());
    lines.push(format!("limits.duration = {}", timeouts(rng.uniform_between(10, 60))));
    for _ in 0..rng.uniform_below(5) {
        let (kind, fields) = *rng.choose(FAULTS);
        let every = timeouts(rng.uniform_between(2, 20));
        let length = rng.uniform_between(1, 40);
        let length = match kind {
            "jump" => String::new(),
            _ => format!("for = [{}, {}], ", timeouts(1), timeouts(length)),
        };
        lines.push(format!("[[swarm]]\n{kind} = {{ every = {every}, {length}{fields} }}"));
    }
    lines.join("\n")
}

#[test]
fn built_in_node_fails_no_random_scenario() {
    let sut = squall_bugs::built_in_node();
    let count = crate::scaled(30);
    let mut failures = Vec::new();
    let mut passes = 0;
    for seed in 0..count {
        let text = scenario(seed);
        let loaded = ScenarioSource::toml("random", &text).load(&sut);
        let scenario = loaded.unwrap_or_else(|error| panic!("{error}\n{text}"));
        match squall_bugs::examine(&squall_simulator::build_plan(&scenario, seed)).verdict {
            Verdict::Pass => passes += 1,
            Verdict::Inconclusive(_) => {}
            Verdict::Fail(found) => {
                let signature = &found[0].signature;
                let message = &found[0].message;
                failures.push(format!("# seed {seed}, {signature}: {message}\n{text}"));
            }
        }
    }
    assert!(failures.is_empty(), "{} failures:\n\n{}", failures.len(), failures.join("\n\n"));
    assert!(passes * 10 >= count * 9, "only {passes} of {count} runs were conclusive");
}
