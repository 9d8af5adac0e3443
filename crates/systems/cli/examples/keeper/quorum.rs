//! Leaderless replicated registers, using the ABD algorithm (*Attiya, Bar-Noy and Dolev 1995*).
//!
//! Each operation has two phases. It first queries a majority for the newest value, and then stores
//! a value on a majority: the new one for a write, or the one just read for a read.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use squall::system::{
    Capabilities, Contract, EntryKind, Halt, HaltReason, Input, Key, LinkContract, MessageKind,
    MessageSummary, NodeId, Op, Output, ReadPath, Refusal, Reply, Request, Response,
    RestartContract, StartMode, Value,
};
use squall_kit::codec::{Reader, put_bytes, put_varint};
use squall_kit::runtime::program::{self, AsyncSystem, Host};
use squall_kit::runtime::{Receiver, Sender, channel, spawn, timeout};
use squall_kit::{Wal, WalEntry};

pub(crate) type Node = program::AsyncNode<Quorum>;

/// Bugs that can be enabled for demonstration.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    pub(crate) skip_write_back: bool,
}

/// How long to wait for responses before resending a request.
const RESEND_TIMEOUT: Duration = Duration::from_millis(60);

/// A write's logical timestamp: a counter, with the writer and its operation number as
/// tie-breakers.
type Timestamp = (u64, NodeId, u64);

/// A register's value, paired with the timestamp of the write that stored it.
type Versioned = (Timestamp, Option<Value>);

#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// Requests the recipient's current value.
    Query { operation: u64, key: Key },
    /// Requests that the recipient store a value, unless it has a newer one.
    Store { operation: u64, key: Key, held: Versioned },
    /// The response to a `Query` or `Store` request, containing the sender's current value.
    Reply { operation: u64, held: Versioned },
}

pub(crate) struct Quorum;

impl AsyncSystem for Quorum {
    type Config = Options;
    type Message = Message;

    fn contract(_: &Options) -> Contract {
        let capabilities =
            Capabilities { delete: true, always_replies: true, ..Capabilities::NONE };
        let (link, restart) = (LinkContract::DATAGRAMS, RestartContract::Durable);
        Contract { link, restart, capabilities, ..Contract::MINIMAL }
    }

    async fn run(options: Options, host: Host<Message>) -> Halt {
        let mut inputs = host.inputs();
        let member = match AbdReplica::open(options, host) {
            Ok(member) => member,
            Err(halt) => return halt,
        };
        while let Some(input) = inputs.next().await {
            let member = Rc::clone(&member);
            match input {
                Input::Message { from, message } => {
                    spawn(async move { member.receive(from, message).await });
                }
                Input::Request { id, request: Request::Op { op, .. } } => {
                    spawn(async move {
                        let output = member.operate(op).await;
                        let (response, path) = (Response::Output(output), ReadPath::ReadIndex);
                        member.host.reply(id, Reply::Ok { response, index: 0, path });
                    });
                }
                Input::Request { id, .. } => {
                    member.host.reply(id, Reply::Failed(Refusal::Unsupported));
                }
                Input::Stop => break,
                _ => {}
            }
        }
        Halt { reason: HaltReason::Stopped, detail: "stop requested".to_owned() }
    }

    fn summary(message: &Message) -> MessageSummary {
        let kind = match message {
            Message::Query { .. } => MessageKind::ReadIndex,
            Message::Store { .. } => MessageKind::Append,
            Message::Reply { .. } => MessageKind::AppendResponse,
        };
        MessageSummary::new(kind)
    }
}

/// One replica, with its registers and the operations that it is coordinating.
struct AbdReplica {
    options: Options,
    host: Host<Message>,
    members: Vec<NodeId>,
    store: RefCell<BTreeMap<Key, Versioned>>,
    journal: RefCell<Wal>,
    records: Cell<u64>,
    operations: Cell<u64>,
    pending: RefCell<BTreeMap<u64, Sender<(NodeId, Versioned)>>>,
}

impl AbdReplica {
    fn open(options: Options, host: Host<Message>) -> Result<Rc<AbdReplica>, Halt> {
        let (journal, past) = Wal::open(host.effects())?;
        if past.is_none() && host.has_prior_state() {
            let detail = "the data directory was lost".to_owned();
            return Err(Halt { reason: HaltReason::Inconsistent, detail });
        }
        let log = past.unwrap_or_default().log;
        let records = log.len() as u64;
        let mut store: BTreeMap<Key, Versioned> = BTreeMap::new();
        for (key, held) in log.into_iter().filter_map(|entry| record(Reader::new(entry.data))) {
            keep_newest(store.entry(key).or_default(), held);
        }
        let members = match host.start_mode() {
            StartMode::Bootstrap { voters, .. } => voters.iter().collect(),
            StartMode::Join => Vec::new(),
        };
        Ok(Rc::new(AbdReplica {
            options,
            members,
            store: RefCell::new(store),
            journal: RefCell::new(journal),
            records: Cell::new(records),
            // Include the incarnation, so that operation numbers stay unique across restarts.
            operations: Cell::new(host.incarnation() << 32),
            pending: RefCell::default(),
            host,
        }))
    }

    fn get(&self, key: &Key) -> Versioned {
        self.store.borrow().get(key).cloned().unwrap_or_default()
    }

    async fn receive(&self, from: NodeId, message: Message) {
        let (operation, key) = match message {
            Message::Query { operation, key } => (operation, key),
            Message::Store { operation, key, held } => {
                self.store_if_newer(&key, held).await;
                (operation, key)
            }
            Message::Reply { operation, held } => {
                if let Some(waits) = self.pending.borrow().get(&operation) {
                    let _ = waits.send((from, held));
                }
                return;
            }
        };
        self.host.send(from, Message::Reply { operation, held: self.get(&key) });
    }

    /// Stores a value if it is newer than the current one, and waits until it is durable.
    async fn store_if_newer(&self, key: &Key, held: Versioned) {
        if held.0 <= self.get(key).0 {
            return;
        }
        let data = encode_record(key, &held).into();
        let record = WalEntry { term: 0, kind: EntryKind::Command, data };
        let number = self.records.get() + 1;
        self.records.set(number);
        let saved = self.host.save(|effects| {
            let mut journal = self.journal.borrow_mut();
            journal.write_entries(number, &[record], effects);
            journal.sync(effects);
        });
        if let Err(failure) = saved.await {
            return self.host.effects().halt(Halt::disk_failed(&failure));
        }
        keep_newest(self.store.borrow_mut().entry(key.clone()).or_default(), held);
    }

    async fn operate(&self, op: Op) -> Output {
        let key = op.key().clone();
        let operation = self.operations.get() + 1;
        self.operations.set(operation + 1);
        let ask = Message::Query { operation, key: key.clone() };
        let newest = self.majority(operation, &key, ask).await;
        let held = match &op {
            Op::Get { .. } if self.options.skip_write_back => return Output::Value(newest.1),
            Op::Get { .. } => newest,
            _ => {
                let stamp = (newest.0.0 + 1, self.host.id(), operation);
                (stamp, op.value().cloned())
            }
        };
        let operation = operation + 1;
        self.store_if_newer(&key, held.clone()).await;
        let hold = Message::Store { operation, key: key.clone(), held: held.clone() };
        self.majority(operation, &key, hold).await;
        if op.is_read() { Output::Value(held.1) } else { Output::Done }
    }

    /// Sends `message` to the other replicas until a majority, including this one, has responded.
    /// Returns the newest value among the responses.
    async fn majority(&self, operation: u64, key: &Key, message: Message) -> Versioned {
        let (sender, mut answers) = channel();
        self.pending.borrow_mut().insert(operation, sender);
        let mut heard = BTreeMap::from([(self.host.id(), self.get(key))]);
        while heard.len() <= self.members.len() / 2 {
            for member in self.members.iter().filter(|member| !heard.contains_key(member)) {
                self.host.send(*member, message.clone());
            }
            while heard.len() <= self.members.len() / 2 {
                match next(&mut answers).await {
                    Some((from, held)) => drop(heard.insert(from, held)),
                    None => break,
                }
            }
        }
        self.pending.borrow_mut().remove(&operation);
        heard.into_values().max_by_key(|held| held.0).expect("a majority is not empty")
    }
}

fn keep_newest(now: &mut Versioned, held: Versioned) {
    if held.0 > now.0 {
        *now = held;
    }
}

async fn next(answers: &mut Receiver<(NodeId, Versioned)>) -> Option<(NodeId, Versioned)> {
    timeout(RESEND_TIMEOUT, answers.next()).await.ok().flatten()
}

fn encode_record(key: &Key, (stamp, value): &Versioned) -> Vec<u8> {
    let mut data = Vec::new();
    put_bytes(&mut data, key);
    [stamp.0, stamp.1, stamp.2].into_iter().for_each(|number| put_varint(&mut data, number));
    if let Some(value) = value {
        put_bytes(&mut data, value);
    }
    data
}

fn record(mut data: Reader) -> Option<(Key, Versioned)> {
    let key = data.bytes()?;
    let stamp = (data.u64()?, data.u64()?, data.u64()?);
    Some((key, (stamp, data.bytes())))
}
