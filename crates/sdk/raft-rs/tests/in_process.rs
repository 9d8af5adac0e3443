//! Runs a service with the generated observer in process.

#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[allow(unreachable_pub)]
#[path = "../src/observer.rs"]
mod squall_observer;

use std::collections::BTreeMap;
use std::time::Duration;

use raft::eraftpb::Message;
use raft::storage::MemStorage;
use raft::{Config, RawNode};
use squall_observer::{tables, Observer};
use squall_simulator::RunReport;
use squall_system::{Contract, RaftEventKind, RestartContract};
use squall_tokio::{Application, BoxError, Node, TokioNode};

#[derive(Clone, Debug)]
struct Envelope(Message);

impl squall_tokio::Message for Envelope {}

/// A counter in memory, which each leader increments at every tick.
struct Counter;

impl Application for Counter {
    /// The amount by which n2 increments its copy. Anything but 1 is a bug.
    type Config = u64;

    fn contract(_: &u64) -> Contract {
        let contract = squall_tokio::Observer::RaftRs.contract(Duration::from_millis(200));
        Contract { restart: RestartContract::Volatile, ..contract }
    }

    async fn run(step_of_n2: u64, node: Node) -> Result<(), BoxError> {
        let step = if node.id() == 2 { step_of_n2 } else { 1 };
        let config =
            Config { id: node.id(), election_tick: 10, heartbeat_tick: 2, ..Config::default() };
        let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let mut raft =
            RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!()))?;

        let mut count = 0;
        let to_json =
            |count: u64| format!(r#"{{"counters":{:?}}}"#, BTreeMap::from([("a", count)]));
        let observer = Observer::start(&raft, tables(|| to_json(count)));

        let mut messages = node.messages::<Envelope>();
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        loop {
            // A refused message or proposal is as good as a lost one.
            let _ = tokio::select! {
                (_, Envelope(message)) = messages.recv() => raft.step(message),
                _ = ticks.tick() => {
                    raft.tick();
                    raft.propose(vec![], vec![1])
                }
            };

            while raft.has_ready() {
                let mut ready = raft.ready();
                observer.on_ready(&raft, &ready);
                raft.store().wl().append(ready.entries())?;
                observer.on_persisted(ready.number());

                for message in [ready.take_messages(), ready.take_persisted_messages()].concat() {
                    node.send(message.to, Envelope(message));
                }
                for entry in ready.take_committed_entries() {
                    count += step;
                    observer.on_applied(&raft, &entry, tables(|| to_json(count)));
                }

                let number = ready.number();
                raft.advance_append_async(ready);
                raft.on_persist_ready(number);
                raft.advance_apply();
            }
        }
    }
}

fn run(step_of_n2: u64) -> RunReport {
    let text = "about = 'The leader is cut off.'
        cluster = { nodes = 3, clients = 0 }
        limits.duration = '2s'
        fault = [{ partition = { at = '1s', for = '600ms', shape = 'isolate-leader' } }]";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();
    let plan = squall_simulator::build_plan(&scenario, 0);
    squall_simulator::simulate::<TokioNode<Counter>>(&plan, &step_of_n2, &mut |_| {})
}

#[test]
fn observer_reports_in_process_and_its_tables_are_compared() {
    let report = run(1);
    assert_eq!(report.verdict.name(), "pass", "{:?}", report.verdict);
    assert!(report.raft_events.contains(RaftEventKind::Truncate));

    let report = run(2);
    assert!(report.verdict.violations()[0].message.contains("counters"), "{:?}", report.verdict);
}
