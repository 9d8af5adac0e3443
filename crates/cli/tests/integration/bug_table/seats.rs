//! The contexts for the seats of the roster that the built-in node can't have.
//!
//! The simulator's own tests cover the other seats, in `crates/tests/simulator/seats.rs`.

use std::fs::File;
use std::io::BufReader;

use squall_checker::{Checker, InitialMembers, Seat};
use squall_scenario::Plan;
use squall_system::{NodeId, NodeSet};
use squall_trace::TraceReader;

use super::Bench;
use super::table::Table;
use crate::sweep::run;

/// Each cell of a correct server, with a node and the seat that it has at some point.
const CELLS: [(&str, NodeId, Seat); 3] = [
    ("directed-proxy/none-in-failed-proxy-write", 2, Seat::Tier),
    ("peer-in-doubt/none", 5, Seat::MayBeAdded),
    ("removal-timed-out/none", 3, Seat::InDoubt),
];

/// Runs a `cell`, and returns the seats that `node` has in turn.
fn seats_in(table: &Table, cell: &str, node: NodeId) -> Vec<Seat> {
    let (column, bugs) = table.select(cell).remove(0);
    let bench = Bench::new(table, &column);
    bench.tmp.write("cell.toml", table.scenario(&column, bugs[0]));
    let command = "run cell.toml --sut server:server.toml --seed 1 --no-verify --trace cell.jsonl";
    let result = run(&bench.tmp, command);
    assert_eq!(result.code, 0, "{cell}: {}", result.stdout);

    let file = BufReader::new(File::open(bench.tmp.path("cell.jsonl")).unwrap());
    let trace = TraceReader::new(file).unwrap().read_all().unwrap();
    let plan = Plan::from_trace_header(&trace.header).unwrap();
    let voters = NodeSet::first_n(plan.scenario.cluster.nodes);

    let mut checker = Checker::new(InitialMembers { voters, learners: NodeSet::EMPTY });
    let mut seats = Vec::new();
    for event in &trace.events {
        checker.observe(event);
        seats.push(checker.roster().seat(node));
    }
    seats.dedup();
    seats
}

#[test]
#[ignore = "slow"]
fn seats_that_only_servers_have_are_in_the_table() {
    let table = Table::load();
    for (cell, node, seat) in CELLS {
        let seats = seats_in(&table, cell, node);
        assert!(seats.contains(&seat), "{cell}: n{node} had {seats:?}");
    }
}
