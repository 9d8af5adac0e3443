//! Leaderless replicated registers on tokio, using the ABD algorithm (*Attiya, Bar-Noy and Dolev
//! 1995*).
//!
//! Each operation has two phases. It first queries a majority for the newest value, and then stores
//! a value on a majority: the new one for a write, or the one just read for a read.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use squall::system::{
    Capabilities, Contract, Halt, HaltReason, Key, LinkContract, MessageKind, MessageSummary,
    NodeId, NodeSet, Op, Output, ReadPath, Refusal, Reply, Request, Response, StartMode, Value,
};
use squall_kit::codec::{Reader, put_bytes, put_varint};
use squall_system::Digest;
use squall_tokio::{Application, BoxError, Message, Node, Rpc};
use tokio::fs::{self, File};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

/// Bugs that can be enabled for demonstration.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    pub(crate) skip_write_back: bool,
}

/// How long to wait for a response before resending a request.
const RESEND_TIMEOUT: Duration = Duration::from_millis(60);

/// A register's value, with the logical timestamp of the write that stored it. The timestamp is a
/// counter, with the writer and its operation number as tie-breakers.
#[derive(Clone, Debug, Default)]
struct Versioned {
    timestamp: (u64, NodeId, u64),
    value: Option<Value>,
}

/// Asks a replica to store a value unless it has a newer one, and to return the value that it has.
/// A query is a request with the oldest possible timestamp.
#[derive(Clone, Debug)]
struct Exchange(Key, Versioned);

impl Message for Exchange {
    fn summary(&self) -> MessageSummary {
        let is_query = self.1.timestamp.0 == 0;
        MessageSummary::new(if is_query { MessageKind::ReadIndex } else { MessageKind::Append })
    }
}

impl Message for Versioned {
    fn summary(&self) -> MessageSummary {
        MessageSummary::new(MessageKind::AppendResponse)
    }
}

impl Rpc for Exchange {
    type Response = Versioned;
}

type Registers = BTreeMap<Key, Versioned>;

/// One replica.
pub(crate) struct Quorum {
    options: Options,
    node: Node,
    members: NodeSet,
    registers: Mutex<Registers>,
    operations: AtomicU64,
}

impl Application for Quorum {
    type Config = Options;

    fn contract(_: &Options) -> Contract {
        let capabilities =
            Capabilities { delete: true, always_replies: true, ..Capabilities::NONE };
        Contract { link: LinkContract::DATAGRAMS, capabilities, ..squall_tokio::CONTRACT }
    }

    async fn run(options: Options, node: Node) -> Result<(), BoxError> {
        let registers = match fs::read(node.data_dir().join("registers")).await {
            Ok(bytes) => decode(bytes),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            Err(_) => (!node.has_prior_state()).then(Registers::new),
        };
        let Some(registers) = registers else {
            let detail = "the registers are missing or damaged".to_owned();
            node.halt(Halt { reason: HaltReason::Corrupt, detail });
            return Ok(());
        };
        save(&node, &registers).await?;
        let replica = Arc::new(Quorum {
            options,
            members: match node.start_mode() {
                StartMode::Bootstrap { voters, .. } => voters,
                StartMode::Join => NodeSet::EMPTY,
            },
            registers: Mutex::new(registers),
            // Include the incarnation, so that operation numbers stay unique across restarts.
            operations: AtomicU64::new(node.incarnation() << 32),
            node: node.clone(),
        });
        let server = Arc::clone(&replica);
        node.serve(move |_, request| Arc::clone(&server).exchange(request));
        node.serve_clients(move |request| Arc::clone(&replica).execute(request));
        node.stopped().await;
        Ok(())
    }
}

impl Quorum {
    async fn exchange(self: Arc<Self>, Exchange(key, offered): Exchange) -> Versioned {
        let mut registers = self.registers.lock().await;
        let current = registers.get(&key).cloned().unwrap_or_default();
        if offered.timestamp <= current.timestamp {
            return current;
        }
        registers.insert(key, offered.clone());
        if let Err(error) = save(&self.node, &registers).await {
            self.node.halt(Halt { reason: HaltReason::DiskFailed, detail: error.to_string() });
        }
        offered
    }

    async fn execute(self: Arc<Self>, request: Request) -> Reply {
        let Request::Op { op, .. } = request else { return Reply::Failed(Refusal::Unsupported) };
        if self.members.is_empty() {
            return Reply::Failed(Refusal::Stopping);
        }
        let newest = self.majority(Exchange(op.key().clone(), Versioned::default())).await;
        let (stored, output) = match &op {
            Op::Get { .. } => (newest.clone(), Output::Value(newest.value)),
            _ => {
                let operation = self.operations.fetch_add(1, Ordering::Relaxed);
                let timestamp = (newest.timestamp.0 + 1, self.node.id(), operation);
                (Versioned { timestamp, value: op.value().cloned() }, Output::Done)
            }
        };
        if !(op.is_read() && self.options.skip_write_back) {
            self.majority(Exchange(op.key().clone(), stored)).await;
        }
        Reply::Ok { response: Response::Output(output), index: 0, path: ReadPath::ReadIndex }
    }

    /// Sends `request` to all replicas until a majority has responded. Returns the newest value
    /// among the responses.
    async fn majority(&self, request: Exchange) -> Versioned {
        let mut calls = JoinSet::new();
        for member in self.members.iter() {
            let node = self.node.clone();
            let request = request.clone();
            calls.spawn(async move {
                loop {
                    tokio::select! {
                        Ok(response) = node.call(member, request.clone()) => return response,
                        () = tokio::time::sleep(RESEND_TIMEOUT) => {}
                    }
                }
            });
        }
        let mut newest = Versioned::default();
        for _ in 0..self.members.majority() {
            let response = calls.join_next().await.expect("a call remains").expect("calls succeed");
            newest = std::cmp::max_by_key(newest, response, |version| version.timestamp);
        }
        newest
    }
}

/// Atomically replaces the file that holds all registers, followed by a checksum.
async fn save(node: &Node, registers: &Registers) -> io::Result<()> {
    let mut bytes = Vec::new();
    put_varint(&mut bytes, registers.len() as u64);
    for (key, Versioned { timestamp, value }) in registers {
        put_bytes(&mut bytes, key);
        for number in [timestamp.0, timestamp.1, timestamp.2, value.is_some().into()] {
            put_varint(&mut bytes, number);
        }
        put_bytes(&mut bytes, value.as_deref().unwrap_or_default());
    }
    bytes.extend(Digest::new().add_bytes(&bytes).finish().to_le_bytes());
    let dir = node.data_dir();
    fs::write(dir.join("new"), bytes).await?;
    File::open(dir.join("new")).await?.sync_all().await?;
    fs::rename(dir.join("new"), dir.join("registers")).await?;
    File::open(dir).await?.sync_all().await
}

fn decode(bytes: Vec<u8>) -> Option<Registers> {
    let (contents, checksum) = bytes.split_last_chunk()?;
    if Digest::new().add_bytes(contents).finish() != u64::from_le_bytes(*checksum) {
        return None;
    }
    let mut data = Reader::new(bytes.into());
    let count = data.read_u64()?;
    let register = |_| {
        let key = data.read_bytes()?;
        let timestamp = (data.read_u64()?, data.read_u64()?, data.read_u64()?);
        let is_present = data.read_u64()? != 0;
        let value = data.read_bytes()?;
        Some((key, Versioned { timestamp, value: is_present.then_some(value) }))
    };
    (0..count).map(register).collect()
}
