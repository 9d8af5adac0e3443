//! End-to-end simulations of a small key-value store, with and without storage bugs.

use std::io;
use std::path::Path;

use squall_system::{
    Contract, EntryKind, NodeStatus, Op, Output, RaftEvent, RaftEventKinds, ReadPath, Refusal,
    Reply, Request, Response,
};
use squall_tokio::{Application, BoxError, Message, Node, Rpc, TokioNode};
use squall_trace::{EventKind, Verdict};
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;

use crate::script::{millis, plan};

const SCENARIO: &str = "
    cluster = { nodes = 2, clients = 3 }
    workload = { keys = 2, mix = { get = 50, put = 50 } }
    limits.duration = '2s'
    disk = { survive = 0.2, tear = 0.5 }
    net.loss = 0.01
    [[swarm]]
    crash = { on = 1, every = '200ms', for = '20ms', target = 'n1', at-effect = 0.5 }
";

#[derive(Clone, Debug)]
struct Execute(Op);
#[derive(Clone, Debug)]
struct Executed(Output);

impl Message for Execute {}
impl Message for Executed {}
impl Rpc for Execute {
    type Response = Executed;
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    Correct,
    SkipsFileSync,
    SkipsDirectorySync,
    /// Starts the directory sync in the background, and acknowledges the write without waiting for
    /// it.
    AcknowledgesEarly,
}

impl Application for Store {
    type Config = Store;

    fn contract(_: &Store) -> Contract {
        squall_tokio::CONTRACT
    }

    async fn run(store: Store, node: Node) -> Result<(), BoxError> {
        node.serve_clients(|request| async {
            let Request::Op { op, .. } = request else {
                return Reply::Failed(Refusal::Unsupported);
            };
            match tokio::time::timeout(millis(100), Node::current().call(1, Execute(op))).await {
                Ok(Ok(Executed(output))) => {
                    Reply::Ok { response: Response::Output(output), index: 0, path: ReadPath::Log }
                }
                _ => Reply::Unknown("n1 did not respond"),
            }
        });
        File::open(node.data_dir()).await?.sync_all().await?;
        let mut calls = node.incoming_calls::<Execute>();
        loop {
            let (Execute(op), responder) = calls.recv().await;
            responder.respond(Executed(store.execute(node.data_dir(), &op).await?));
        }
    }
}

impl Store {
    async fn execute(self, dir: &Path, op: &Op) -> io::Result<Output> {
        let path = dir.join(op.key().escape_ascii().to_string());
        let old = if path.try_exists()? { Some(fs::read(&path).await?.into()) } else { None };
        let (new, output) = op.apply(old.as_ref());
        let Some(value) = new.filter(|_| !op.is_read()) else { return Ok(output) };
        let mut file = File::create(dir.join("tmp")).await?;
        file.write_all(&value).await?;
        file.flush().await?;
        if self != Store::SkipsFileSync {
            file.sync_all().await?;
        }
        fs::rename(dir.join("tmp"), path).await?;
        let dir = std::fs::File::open(dir)?;
        if self != Store::SkipsDirectorySync {
            let sync = tokio::task::spawn_blocking(move || dir.sync_all());
            if self != Store::AcknowledgesEarly {
                sync.await??;
            }
        }
        Ok(output)
    }
}

#[test]
fn correct_store_passes_deterministically() {
    for seed in 0..5 {
        let plan = plan(SCENARIO, seed);
        let [report, again] = [(); 2].map(|()| {
            squall_simulator::simulate::<TokioNode<Store>>(&plan, &Store::Correct, &mut |_| {})
        });
        assert_eq!(report.hash, again.hash, "seed {seed}");
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
        assert!(report.counters.ok > 20, "{:?}", report.counters);
    }
}

#[test]
fn missing_syncs_lose_acknowledged_writes() {
    for store in [Store::SkipsFileSync, Store::SkipsDirectorySync, Store::AcknowledgesEarly] {
        let is_found = (0..100).any(|seed| {
            let plan = plan(SCENARIO, seed);
            let report =
                squall_simulator::simulate::<TokioNode<Store>>(&plan, &store, &mut |_| {});
            matches!(report.verdict, Verdict::Fail(found) if found[0].signature.check_name() == "linearizable")
        });
        assert!(is_found, "{store:?}");
    }
}

/// A node that reports its log after a sleep or, if its configuration is true, after a message.
struct LateRecovery;

impl Application for LateRecovery {
    type Config = bool;

    fn contract(_: &bool) -> Contract {
        Contract { raft_events: RaftEventKinds::ALL, ..squall_tokio::CONTRACT }
    }

    async fn run(needs_peer: bool, node: Node) -> Result<(), BoxError> {
        node.set_status(NodeStatus { last_index: Some(0), ..NodeStatus::default() });
        tokio::time::sleep(millis(10)).await;
        if needs_peer {
            node.send(3 - node.id(), ());
            node.messages::<()>().recv().await;
        }

        node.emit(RaftEvent::Recovered {
            term: Some(7),
            vote: 0,
            commit: 0,
            first_index: 1,
            base_term: 0,
            snapshot_index: 0,
            snapshot_digest: None,
        });
        node.emit(RaftEvent::Append { index: 1, term: 7, kind: EntryKind::Empty, digest: 0 });
        node.emit(RaftEvent::Commit { index: 1 });
        std::future::pending().await
    }
}

#[test]
fn disk_is_unknown_until_its_node_has_recovered() {
    let plan = plan("cluster = { nodes = 2, clients = 0 }\nlimits.duration = '100ms'", 0);
    for (needs_peer, expected) in [(false, vec![Some(7); 2]), (true, Vec::new())] {
        let mut terms = Vec::new();
        let report = squall_simulator::simulate::<TokioNode<LateRecovery>>(
            &plan,
            &needs_peer,
            &mut |event| {
                if let EventKind::DiskContents { found, .. } = &event.kind {
                    terms.push(found.term);
                }
            },
        );

        assert_eq!(terms, expected, "{:?}", report.verdict);
        let is_skipped = report.skipped_steps.iter().any(|step| step.name == "read the disks");
        assert_eq!(is_skipped, needs_peer);
    }
}
