//! Connects the application to Squall.

#[path = "lease_workload.rs"]
mod lease_workload;

use std::marker::PhantomData;
use std::path::Path;
use std::time::Duration;

use ::raft_rs_kv::*;
use raft::eraftpb::{self, ConfChangeType, Entry, HardState, Message};
use raft::{RawNode, Ready};
use squall::raft_rs::{self, Observer, RaftMessage};
use squall::system::*;
use squall::tokio::{Application, Node, TokioNode};
use tokio::sync::mpsc;

pub fn sut<B: Backend + 'static>() -> squall::Sut {
    squall::Sut::new::<TokioNode<Kv<B>>>("raft-rs-kv", env!("CARGO_PKG_VERSION"), |run| run.node)
        .with_workload(lease_workload::run)
        .with_command("cargo run --profile test -F cli --example squall --")
}

struct Kv<B>(PhantomData<B>);

impl<B: Backend + 'static> Application for Kv<B> {
    type Config = PortableSettings;

    fn contract(_: &PortableSettings) -> Contract {
        let mut contract = raft_rs::CONTRACT;
        let supports = &mut contract.capabilities;
        supports.append = true;
        supports.delete = true;
        supports.membership = true;
        supports.learners = true;
        supports.transfer = true;
        supports.always_replies = true;
        contract.values = ValueAlphabet::Text;
        contract.storage_methods =
            &["open", "append", "checkpoint", "execute", "take_snapshot", "install_snapshot"];
        contract
    }

    fn apply_overrides(settings: &Self::Config, overrides: &ConfigOverrides) -> Self::Config {
        let mut settings = *settings;
        overrides.apply(&mut settings);
        settings
    }

    async fn run(settings: PortableSettings, node: Node) -> Result<(), BoxError> {
        // The server fails only if the disk returns an error or invalid data.
        let halt = |error: &BoxError| {
            if !node.has_disk_failed() {
                node.halt(Halt { reason: HaltReason::Corrupt, detail: error.to_string() });
            }
        };
        let server = open::<Observed<B>>(&settings, &node).inspect_err(halt)?;
        let observer = raft_rs::observe(&node, &server.node, Some(Digest::of(&server.data)))?;
        let hooks = Hooks(node.clone(), observer);

        let (inputs, receiver) = mpsc::unbounded_channel();
        let mut messages = node.messages::<RaftMessage>();
        let mut requests = node.client_requests();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    (_, message) = messages.recv() => drop(inputs.send(Event::Message(message.0))),
                    (id, request) = requests.recv() => drop(tokio::spawn(serve(inputs.clone(), id, request))),
                }
            }
        });

        server.run(receiver, hooks).await.inspect_err(halt)
    }
}

fn open<B: Backend>(settings: &PortableSettings, node: &Node) -> Result<Server<B>, BoxError> {
    let (backend, saved) =
        B::open(node.data_dir()).map_err(|error| format!("`open` failed: {error}"))?;
    let log = match (saved, node.start_mode()) {
        (Some(log), _) => log,
        (None, _) if node.has_prior_state() => return Err("the log has been lost".into()),
        (None, StartMode::Join) => Log::default(),
        (None, StartMode::Bootstrap { voters, learners }) => {
            Log::bootstrap((voters.iter(), learners.iter()).into())
        }
    };

    let PortableSettings { tick, snapshot_every, catch_up_entries, .. } = *settings;
    let raft = raft_rs::config(node.id(), settings);
    let logger = raft_rs::logger();
    let tick = Duration::from_nanos(tick);
    Server::new(Config { raft, logger, tick, snapshot_every, catch_up_entries }, backend, log)
}

async fn serve(inputs: mpsc::UnboundedSender<Event>, id: RequestId, request: Request) {
    let node = Node::current();
    let reply = match submit(&inputs, call(&request)).await {
        Ok(Outcome { index, value }) => {
            let (response, path) = match request {
                Request::Op { op: Op::Get { .. }, .. } => {
                    node.emit(RaftEvent::Read { request: id, path: ReadPath::ReadIndex, index });
                    (Response::Output(Output::Value(value.map(Value::from))), ReadPath::ReadIndex)
                }
                Request::Op { op: Op::Call { .. }, .. } => {
                    (Response::Output(Output::Value(value.map(Value::from))), ReadPath::Log)
                }
                Request::Op { .. } => (Response::Output(Output::Done), ReadPath::Log),
                _ => (Response::Changed, ReadPath::Log),
            };
            Reply::Ok { response, index, path }
        }
        Err(Error::NotLeader(hint)) => Reply::Failed(Refusal::NotLeader { hint }),
        Err(Error::Rejected) => Reply::Failed(Refusal::Dropped),
        Err(Error::Unknown) => Reply::Unknown("the node did not respond"),
    };
    node.reply(id, reply);
}

fn call(request: &Request) -> Call {
    let text = |bytes: &Value| String::from_utf8_lossy(bytes).into_owned();
    match request {
        Request::Op { op, .. } => match (op, text(op.key()), op.value().map(text)) {
            (Op::Get { .. }, key, _) => Call::Get(key),
            (Op::Call { .. }, _, Some(call)) => Call::Write(lease_workload::to_command(&call)),
            (Op::Append { .. }, key, Some(value)) => Call::Write(Command::Append { key, value }),
            (_, key, Some(value)) => Call::Write(Command::Put { key, value }),
            (_, key, None) => Call::Write(Command::Delete { key }),
        },
        Request::Admin(AdminRequest::Transfer { to }) => Call::TransferLeadership(*to),
        Request::Admin(AdminRequest::Reconfigure { changes, .. }) => {
            let (change_type, node_id) = match changes[0] {
                ConfChange::AddVoter(id) => (ConfChangeType::AddNode, id),
                ConfChange::AddLearner(id) => (ConfChangeType::AddLearnerNode, id),
                ConfChange::Remove(id) => (ConfChangeType::RemoveNode, id),
            };
            Call::ChangeMembers(eraftpb::ConfChange { change_type, node_id, ..Default::default() })
        }
        Request::OpenSession => unreachable!("the contract doesn't declare sessions"),
    }
}

/// A backend whose calls Squall can see, so that it can inject faults inside them.
struct Observed<B>(B);

impl<B: Backend> Backend for Observed<B> {
    fn open(dir: &Path) -> Result<(Self, Option<Log>), BoxError> {
        let (backend, saved) = Node::current().storage_call("open", || B::open(dir))?;
        Ok((Observed(backend), saved))
    }

    fn checkpoint(&mut self, log: &Log) -> Result<(), BoxError> {
        Node::current().storage_call("checkpoint", || self.0.checkpoint(log))
    }

    fn append(&mut self, hard_state: &HardState, entries: &[Entry]) -> Result<(), BoxError> {
        Node::current().storage_call("append", || self.0.append(hard_state, entries))
    }
}

struct Hooks(Node, Observer);

impl Environment for Hooks {
    fn send(&mut self, message: Message) {
        raft_rs::send(&self.0, message);
    }

    fn observe<T>(
        &mut self,
        method: &'static str,
        call: impl FnOnce() -> Result<T, BoxError>,
    ) -> Result<T, BoxError> {
        self.0.storage_call(method, call)
    }

    fn on_ready(&mut self, node: &RawNode<Log>, ready: &Ready) {
        self.1.on_ready(node, ready);
    }

    fn on_persisted(&mut self, number: u64) {
        self.1.on_persisted(number);
    }

    fn on_advanced(&mut self, node: &RawNode<Log>) {
        self.1.on_advanced(node);
        self.1.check_snapshot(node);
    }

    fn on_applied(&mut self, node: &RawNode<Log>, entry: &Entry, data: &Data) {
        self.1.on_applied(node, entry, Some(Digest::of(data)));
    }

    fn on_snapshot(&mut self, index: u64) {
        self.1.on_snapshot_taken(index);
    }
}
