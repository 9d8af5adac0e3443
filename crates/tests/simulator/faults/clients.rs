//! Tests of the `load` fault.

use squall_trace::{Event, EventKind};

const MS: u64 = 1_000_000;

/// Injects a `load` fault from 1 s to 1.5 s. Returns the node that each operation tried first
/// during the fault, and the number of operations after the fault.
fn asked(load: &str) -> (Vec<u64>, usize) {
    let text = format!(
        "about = 'asked'\ncluster.nodes = 3\nlimits.duration = '2s'\n[[fault]]\n\
         load = {{ at = '1s', for = '500ms', {load} }}"
    );
    let scenario = squall_scenario::parse_scenario("asked.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    let mut first = Vec::new();
    squall_bugs::run(&squall_simulator::build_plan(&scenario, 1), &mut |event: &Event| {
        if let EventKind::Attempt { to, attempt: 1, .. } = event.kind {
            first.push((event.at, to));
        }
    });
    let during = first.iter().filter(|(at, _)| (1_020 * MS..1_480 * MS).contains(at));
    let after = first.iter().filter(|(at, _)| (1_500 * MS..2_000 * MS).contains(at)).count();
    (during.map(|(_, to)| *to).collect(), after)
}

#[test]
fn load_fault_changes_request_rate() {
    let default = asked("to = 'n1'").0.len();
    let (lull, after) = asked("pace = 'none'");
    assert!(lull.is_empty() && after > 0, "{lull:?} during the pause, {after} operations after it");
    let rush = asked("to = 'n1', pace = { closed = { think = '0s' } }").0.len();
    let slow_paced = asked("pace = { closed = { think = '200ms' } }").0.len();
    assert!(
        3 * slow_paced < default && default < rush,
        "{slow_paced}, {default}, {rush} operations"
    );
}

#[test]
fn load_fault_redirects_clients() {
    let (all, _) = asked("to = 'n3'");
    assert!(!all.is_empty() && all.iter().all(|to| *to == 3), "{all:?}");
    let (some, _) = asked("clients = ['c1', 'c2'], to = 'n3'");
    assert!(some.contains(&3) && some.iter().any(|to| *to != 3), "{some:?}");
}
