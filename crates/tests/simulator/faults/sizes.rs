//! Tests of bandwidth and message size limits.

use squall_trace::{DropReason, Event, EventKind};

fn run(lines: &str) -> Vec<Event> {
    let text = format!(
        "about = 'heavy'\ncluster.nodes = 3\nlimits.duration = '3s'\n{lines}\n[workload]\nkeys = 3\n\
         value-bytes = 10000\nmix = {{ put = 1 }}"
    );
    let scenario = squall_scenario::parse_scenario("heavy.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    let mut events = Vec::new();
    squall_bugs::run(&squall_simulator::build_plan(&scenario, 3), &mut |event| {
        events.push(event.clone())
    });
    events
}

fn answers(events: &[Event]) -> usize {
    events.iter().filter(|event| matches!(event.kind, EventKind::Return { .. })).count()
}

#[test]
fn disk_and_cpu_bandwidth_limit_throughput() {
    let free = answers(&run(""));
    for slow in ["disk.bandwidth = 1000000", "cluster.cpu-bandwidth = 1000000"] {
        let answers = answers(&run(slow));
        assert!(
            0 < answers && 3 * answers < 2 * free,
            "{slow}: {answers} responses, compared with {free} without the limit"
        );
    }
}

#[test]
fn oversized_message_is_dropped() {
    let events = run("net.message-bytes-max = 9000");
    let [mut refused, mut sent] = [0, 0];
    for event in &events {
        match &event.kind {
            EventKind::Send { summary, .. } if summary.bytes > 9_000 => sent += 1,
            EventKind::Drop { why: DropReason::Size, .. } => refused += 1,
            _ => {}
        }
    }
    assert!(refused > 0 && refused == sent, "{refused} of {sent} oversized messages were dropped");
}
