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
    NodeId, Op, Output, ReadPath, Refusal, Reply, Request, Response, RestartContract, Start,
    Summary, Value,
};
use squall_kit::codec::{Reader, put_bytes, put_u64};
use squall_kit::runtime::program::{self, Host, Program};
use squall_kit::runtime::{Receiver, Sender, channel, spawn, timeout};
use squall_kit::{Entry, Journal};

pub(crate) type Node = program::Node<Quorum>;

/// Bugs that can be enabled for demonstration.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    pub(crate) asks_once: bool,
}

/// How long to wait for responses before resending a request.
const PATIENCE: Duration = Duration::from_millis(60);

/// A write's logical timestamp: a counter, with the writer and its operation number as
/// tie-breakers.
type Stamp = (u64, NodeId, u64);

/// A register's value and the timestamp of the write that stored it.
type Held = (Stamp, Option<Value>);

#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// Requests the recipient's current value.
    Ask { operation: u64, key: Key },
    /// Requests that the recipient store a value, unless it has a newer one.
    Hold { operation: u64, key: Key, held: Held },
    /// The response to both requests: the sender's current value.
    Holds { operation: u64, held: Held },
}

pub(crate) struct Quorum;

impl Program for Quorum {
    type Config = Options;
    type Message = Message;

    fn contract(_: &Options) -> Contract {
        let capabilities = Capabilities { delete: true, answers: true, ..Capabilities::NONE };
        let (link, restart) = (LinkContract::DATAGRAMS, RestartContract::Durable);
        Contract { link, restart, capabilities, ..Contract::LEAST }
    }

    async fn run(options: Options, host: Host<Message>) -> Halt {
        let mut inputs = host.inputs();
        let member = match Member::open(options, host) {
            Ok(member) => member,
            Err(halt) => return halt,
        };
        while let Some(input) = inputs.next().await {
            let member = Rc::clone(&member);
            match input {
                Input::Message { from, message } => {
                    spawn(async move { member.hear(from, message).await });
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

    fn summary(message: &Message) -> Summary {
        let kind = match message {
            Message::Ask { .. } => MessageKind::ReadIndex,
            Message::Hold { .. } => MessageKind::Append,
            Message::Holds { .. } => MessageKind::AppendResponse,
        };
        Summary::new(kind, 0)
    }
}

/// One replica, with its registers and the operations that it is coordinating.
struct Member {
    options: Options,
    host: Host<Message>,
    members: Vec<NodeId>,
    store: RefCell<BTreeMap<Key, Held>>,
    journal: RefCell<Journal>,
    records: Cell<u64>,
    operations: Cell<u64>,
    waits: RefCell<BTreeMap<u64, Sender<(NodeId, Held)>>>,
}

impl Member {
    fn open(options: Options, host: Host<Message>) -> Result<Rc<Member>, Halt> {
        let (journal, past) = Journal::open(host.effects())?;
        if past.is_none() && host.has_lived() {
            let detail = "the data directory was lost".to_owned();
            return Err(Halt { reason: HaltReason::Inconsistent, detail });
        }
        let log = past.unwrap_or_default().log;
        let records = log.len() as u64;
        let mut store: BTreeMap<Key, Held> = BTreeMap::new();
        for (key, held) in log.into_iter().filter_map(|entry| record(Reader::new(entry.data))) {
            keep_newest(store.entry(key).or_default(), held);
        }
        let members = match host.start() {
            Start::Found { voters, .. } => voters.iter().collect(),
            Start::Join => Vec::new(),
        };
        Ok(Rc::new(Member {
            options,
            members,
            store: RefCell::new(store),
            journal: RefCell::new(journal),
            records: Cell::new(records),
            // Include the incarnation, so that operation numbers stay unique across restarts.
            operations: Cell::new(host.incarnation() << 32),
            waits: RefCell::default(),
            host,
        }))
    }

    fn held(&self, key: &Key) -> Held {
        self.store.borrow().get(key).cloned().unwrap_or_default()
    }

    async fn hear(&self, from: NodeId, message: Message) {
        let (operation, key) = match message {
            Message::Ask { operation, key } => (operation, key),
            Message::Hold { operation, key, held } => {
                self.hold(&key, held).await;
                (operation, key)
            }
            Message::Holds { operation, held } => {
                if let Some(waits) = self.waits.borrow().get(&operation) {
                    let _ = waits.send((from, held));
                }
                return;
            }
        };
        self.host.send(from, Message::Holds { operation, held: self.held(&key) });
    }

    /// Stores a value if it is newer than the current one, and waits until it is durable.
    async fn hold(&self, key: &Key, held: Held) {
        if held.0 <= self.held(key).0 {
            return;
        }
        let data = bytes_of(key, &held).into();
        let record = Entry { term: 0, kind: EntryKind::Command, data };
        let number = self.records.get() + 1;
        self.records.set(number);
        let saved = self.host.save(|effects| {
            let mut journal = self.journal.borrow_mut();
            journal.entries(number, &[record], effects);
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
        let ask = Message::Ask { operation, key: key.clone() };
        let newest = self.majority(operation, &key, ask).await;
        let held = match &op {
            Op::Get { .. } if self.options.asks_once => return Output::Value(newest.1),
            Op::Get { .. } => newest,
            _ => {
                let stamp = (newest.0.0 + 1, self.host.id(), operation);
                (stamp, op.value().cloned())
            }
        };
        let operation = operation + 1;
        self.hold(&key, held.clone()).await;
        let hold = Message::Hold { operation, key: key.clone(), held: held.clone() };
        self.majority(operation, &key, hold).await;
        if op.is_read() { Output::Value(held.1) } else { Output::Done }
    }

    /// Sends `message` to the other replicas until a majority, including this one, has responded.
    /// Returns the newest value among the responses.
    async fn majority(&self, operation: u64, key: &Key, message: Message) -> Held {
        let (sender, mut answers) = channel();
        self.waits.borrow_mut().insert(operation, sender);
        let mut heard = BTreeMap::from([(self.host.id(), self.held(key))]);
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
        self.waits.borrow_mut().remove(&operation);
        heard.into_values().max_by_key(|held| held.0).expect("a majority is not empty")
    }
}

fn keep_newest(now: &mut Held, held: Held) {
    if held.0 > now.0 {
        *now = held;
    }
}

async fn next(answers: &mut Receiver<(NodeId, Held)>) -> Option<(NodeId, Held)> {
    timeout(PATIENCE, answers.next()).await.ok().flatten()
}

fn bytes_of(key: &Key, (stamp, value): &Held) -> Vec<u8> {
    let mut data = Vec::new();
    put_bytes(&mut data, key);
    [stamp.0, stamp.1, stamp.2].into_iter().for_each(|number| put_u64(&mut data, number));
    if let Some(value) = value {
        put_bytes(&mut data, value);
    }
    data
}

fn record(mut data: Reader) -> Option<(Key, Held)> {
    let key = data.bytes()?;
    let stamp = (data.u64()?, data.u64()?, data.u64()?);
    Some((key, (stamp, data.bytes())))
}
