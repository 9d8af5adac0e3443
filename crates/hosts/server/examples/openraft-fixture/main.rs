//! A key-value server on openraft 0.9, for the tests of its observer.
//!
//! Usage: `openraft-fixture ADDRESS ADDRESSES [OPTION]...`
//!
//! These options choose a correct variant:
//!
//! * `durable-state`: the state machine is saved after each batch, and the commit index is not.
//! * `slow-install`: installing a leader's snapshot takes 400 ms.
//! * `long-backoff`: an unreachable peer is only tried again after two seconds.
//! * `passive-ADDRESS`: the node with this address never campaigns.
//! * `no-snapshots`: the policy for snapshots is `Never`.
//!
//! These plant a mistake:
//!
//! * `forget-vote`: the vote is not restored.
//! * `no-sync`: the directory is not synced after a write.
//! * `purge-more`: one entry too many is purged.
//! * `forget-snapshot`: snapshots are only kept in memory.
//! * `forget-members`: the state machine's membership is not restored.
//! * `keep-state`: a leader's snapshot doesn't replace the values.
//! * `discard-installed`: a leader's snapshot doesn't become the current one.
//! * `skip-entry`: a request loses the first of its entries, if there are others.
//! * `no-votes-after-restart`: a node that has restarted ignores requests for its vote.
//!
//! With `reversed-ids`, the IDs have an order that the observer can't derive.
//! With `join`, the node waits to be added. With `two-groups`, it also observes an idle group.
//! [`stats`] has the options for a state with tables.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, clippy::result_large_err)]

#[path = "../../../../sdk/openraft/src/observer/v0_9.rs"]
mod squall_observer;
mod stats;
mod store;
mod wire;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::Cursor;
use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::time::Duration;

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, ChangeMembers, Config, RaftNetwork, RaftNetworkFactory, SnapshotPolicy};
use serde::{Deserialize, Serialize};

use squall_observer::{Observer, digest};
use stats::to_json;
use store::{LogStore, StateMachine};
use wire::{Peer, encode};

openraft::declare_raft_types!(Types: D = (String, String), R = (), NodeId = Id);

type Raft = openraft::Raft<Types>;
type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type RpcResult<T, E = RaftError<Id>> = std::result::Result<T, RPCError<Id, BasicNode, E>>;

fn has_option(name: &str) -> bool {
    std::env::args().skip(3).any(|option| option == name)
}

/// Returns the hash of the state, unless the fixture reports it as tables.
fn to_digest(values: &BTreeMap<String, String>) -> Option<u64> {
    (!has_option("tables")).then(|| digest(values))
}

/// A node ID whose order differs from those of its text and of Squall's IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Id {
    zone: u16,
    serial: u64,
}

impl Id {
    fn of(address: &str) -> Id {
        let host = u64::from(address.parse::<Ipv4Addr>().unwrap().to_bits());
        Id { zone: (host % 2) as u16, serial: host.wrapping_mul(0x9e37_79b9_7f4a_7c15) }
    }
}

impl Ord for Id {
    fn cmp(&self, other: &Id) -> Ordering {
        static IS_REVERSED: LazyLock<bool> = LazyLock::new(|| has_option("reversed-ids"));
        let order = (self.zone, self.serial).cmp(&(other.zone, other.serial));
        if *IS_REVERSED { order.reverse() } else { order }
    }
}

impl PartialOrd for Id {
    fn partial_cmp(&self, other: &Id) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}@{}", self.serial, self.zone)
    }
}

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Id>),
    Snapshot(InstallSnapshotRequest<Types>),
}

struct Network;

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, _: Id, node: &BasicNode) -> Peer {
        Peer::new(&node.addr)
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<Id>> {
        if has_option("skip-entry") && request.entries.len() > 1 && request.prev_log_id.is_some() {
            request.entries.remove(0);
        }
        self.call(Request::Append(request)).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Id>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<Id>> {
        self.call(Request::Vote(request)).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<Id>, RaftError<Id, InstallSnapshotError>> {
        self.call(Request::Snapshot(request)).await.map_err(|error| Unreachable::new(&error).into())
    }

    fn backoff(&self) -> Backoff {
        let millis = if has_option("long-backoff") { 2000 } else { 500 };
        Backoff::new(std::iter::repeat(Duration::from_millis(millis)))
    }
}

async fn answer_peer(raft: Raft, request: Request, has_restarted: bool) -> Option<Vec<u8>> {
    Some(match request {
        Request::Vote(_) if has_restarted && has_option("no-votes-after-restart") => return None,
        Request::Append(request) => encode(&raft.append_entries(request).await.ok()?),
        Request::Vote(request) => encode(&raft.vote(request).await.ok()?),
        Request::Snapshot(request) => encode(&raft.install_snapshot(request).await.ok()?),
    })
}

async fn answer_client(raft: Raft, machine: StateMachine, request: Vec<String>) -> (u16, String) {
    if !raft.metrics().borrow().state.is_leader() {
        return (421, String::new());
    }

    let request: Vec<&str> = request.iter().map(String::as_str).collect();
    execute(&raft, &machine, &request).await.unwrap_or_else(|error| (503, error.to_string()))
}

async fn execute(raft: &Raft, machine: &StateMachine, request: &[&str]) -> Result<(u16, String)> {
    match *request {
        ["GET", key] => {
            raft.ensure_linearizable().await?;
            let value = machine.lock().values.get(key).cloned();
            return Ok(value.map_or((404, String::new()), |value| (200, value)));
        }
        ["PUT", "add", address] => {
            raft.add_learner(Id::of(address), BasicNode::new(address), false).await?;
            let change = ChangeMembers::AddVoterIds(BTreeSet::from([Id::of(address)]));
            raft.change_membership(change, false).await?
        }
        ["PUT", "remove", address] => {
            let change = ChangeMembers::RemoveVoters(BTreeSet::from([Id::of(address)]));
            raft.change_membership(change, false).await?
        }
        ["PUT", key, value] => raft.client_write((key.to_owned(), value.to_owned())).await?,
        _ => return Ok((400, String::new())),
    };
    Ok((200, String::new()))
}

fn config() -> Config {
    let mut config = Config {
        heartbeat_interval: 100,
        election_timeout_min: 200,
        election_timeout_max: 400,
        install_snapshot_timeout: 1000,
        ..Config::default()
    };
    if has_option("no-snapshots") {
        config.snapshot_policy = SnapshotPolicy::Never;
    }
    config
}

async fn run(address: &str, founders: &str) -> Result {
    let id = Id::of(address);
    if has_option("two-groups") {
        let idle = Observer::new(id, config(), LogStore::default(), StateMachine::default());
        idle.group("idle").start().await?;
    }

    let config = Config { enable_elect: !has_option(&format!("passive-{address}")), ..config() };
    let has_restarted = std::fs::exists("log")?;
    let network = Network;
    let log = LogStore::open()?;
    let machine = StateMachine::open()?;
    let reader = machine.clone();
    let (config, log, machine) = Observer::new(id, config, log, machine)
        .group("values")
        .tables(|machine| Box::pin(async { to_json(&machine.lock().values) }))
        .digest(|machine| Box::pin(async { to_digest(&machine.lock().values) }))
        .entry_digest(|entry| match &entry.payload {
            openraft::EntryPayload::Normal(command) => digest(command),
            _ => 0,
        })
        .start()
        .await?;
    let raft = Raft::new(id, config, network, log, machine).await?;

    if !has_option("join") {
        let nodes = founders.split(',').map(|address| (Id::of(address), BasicNode::new(address)));
        // This fails harmlessly after a restart.
        let _ = raft.initialize(nodes.collect::<BTreeMap<_, _>>()).await;
    }

    let mut metrics = raft.metrics();
    let for_peers = raft.clone();
    let peers =
        wire::serve_peers(move |request| answer_peer(for_peers.clone(), request, has_restarted));
    let clients =
        wire::serve_clients(move |request| answer_client(raft.clone(), reader.clone(), request));
    tokio::select! {
        error = peers => Err(error.into()),
        error = clients => Err(error.into()),
        last = metrics.wait_for(|metrics| metrics.running_state.is_err()) => {
            Ok(last?.running_state.clone()?)
        }
    }
}

fn main() -> Result {
    let arguments: Vec<String> = std::env::args().collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // With openraft's feature `singlethreaded`, which other crates may enable, tasks are not `Send`.
    tokio::task::LocalSet::new().block_on(&runtime, run(&arguments[1], &arguments[2]))
}
