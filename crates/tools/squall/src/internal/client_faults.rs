//! The random faults that `swarm` aims at the clients of a workload.
//!
//! A scenario can't list them itself, because the number of clients depends on the system.

use std::fmt::Write as _;

use squall_scenario::RandomFaultGenerator;
use squall_system::Contract;

use crate::internal::built_in;

/// Returns the `[[swarm]]` entries for the workload of a system with this `contract`.
pub(crate) fn swarm_entries(contract: &Contract) -> Vec<RandomFaultGenerator> {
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

    let text = built_in::stretched(text.as_bytes(), contract).unwrap_or(text.into_bytes());
    let scenario = squall_scenario::parse_scenario_bytes("clients.toml", &text, &[]);
    scenario.expect("the entries are valid").swarm
}
