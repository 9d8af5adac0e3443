//! The random faults that `swarm` aims at the clients of a workload, and at an application's threads.
//!
//! A scenario can't list them itself, because it depends on the system whether they exist.

use std::fmt::Write as _;

use squall_scenario::RandomFaultGenerator;
use squall_system::Contract;

use crate::internal::built_in;

/// Returns the `[[swarm]]` entries for the workload of a system with this `contract`.
pub(crate) fn for_clients(contract: &Contract) -> Vec<RandomFaultGenerator> {
    let mut text = "about = 'Faults of the clients of a workload.'\n".to_owned();
    let mut cuts = Vec::new();
    let mut delays = Vec::new();
    for number in 1..=contract.workload_clients {
        let client = format!("'w{number}'");
        let isolation = format!("{{ pairs = [[{client}, 'all']] }}");

        // Cut the client off right after a success, when it may hold a lease.
        let when = format!("{{ event = 'k:op.ok client:w{number}', every = '1ms' }}");
        let _ = writeln!(
            text,
            "[[swarm]]\npartition = {{ on = 0.4, every = ['500ms', '3s'], for = ['200ms', '2s'], \
             shape = [{isolation}], when = {when} }}"
        );

        // At any other time, it may also lose only its replies, or be left with a deposed leader.
        cuts.push(isolation);
        cuts.push(format!("{{ to = {client} }}"));
        cuts.push(format!("{{ groups = [[{client}, 'leader'], ['rest']] }}"));

        // A request or a reply that arrives late looks like a pause of the client.
        delays.push(format!("{{ from = {client} }}, {{ to = {client} }}"));
    }

    for (kind, shapes) in [("partition", cuts), ("clog", delays)] {
        let shapes = shapes.join(", ");
        let _ = writeln!(
            text,
            "[[swarm]]\n{kind} = {{ on = 0.6, every = ['300ms', '3s'], for = ['50ms', '1500ms'], \
             shape = [{shapes}] }}"
        );
    }

    parse(&text, contract)
}

/// Returns the `[[swarm]]` entries for the threads of an application in process.
pub(crate) fn for_threads(contract: &Contract) -> Vec<RandomFaultGenerator> {
    // The delay is at most a quarter of the shortest election timeout that `swarm` draws.
    let text = "about = 'Threads that wake up late.'
        [[swarm]]
        thread-stall = { on = 0.25, every = ['50ms', '1s'], for = ['100ms', '500ms'], \
                         target = ['leader', 'any'], call = [1, 20], late = ['5ms', '25ms'] }";
    parse(text, contract)
}

/// Parses the entries in `text`, and stretches them to the election timeout in the `contract`.
fn parse(text: &str, contract: &Contract) -> Vec<RandomFaultGenerator> {
    let text = built_in::stretched(text.as_bytes(), contract).unwrap_or_else(|| text.into());
    let scenario = squall_scenario::parse_scenario_bytes("swarm.toml", &text, &[]);
    scenario.expect("the entries are valid").swarm
}
