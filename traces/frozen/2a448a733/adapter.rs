//! An adapter that uses the names that the book shows, so that it stops compiling if one changes.

use std::fmt;
use std::time::Duration;

use squall::scenario::{Assertion, SECOND};
use squall::system::{
    BootContext, CallKind, Capabilities, ConfigOverrides, Contract, CrashModel, DecodeError,
    Effect, Effects, EntryFingerprint, EntryKind, Halt, HaltReason, Input, LinkContract,
    MemoryUsage, MessageKind, MessageSummary, Model, ModelSupport, Nanos, NodeId, NodeSettings,
    NodeStatus, Op, OptionKind, Output, PortableSettings, RaftEvent, RaftVariation, Random,
    ReadMode, ReadPath, Refusal, Reply, Request, Response, RestartContract, Role, Sampling,
    SettingsSupport, Support, System, SystemOptions, Timer, Value, ValueAlphabet, system_options,
};
use squall::tokio::{Application, BoxError, Message, Rpc, TokioNode};
use squall::{InjectedBug, Simulation, Sut};
use squall_assert::{always, buggify, sometimes};
use squall_kit::{RaftState, Replica, WalEntry};
use squall_node::{StateMachine, StateMachineNode};

system_options! {
    /// The options of the node.
    pub struct MyOptions {
        /// Maximum number of entries in one append message.
        pub batch_size: u64 = 64, OptionKind::Int(1, 1024), per node;
        /// The number of shards.
        pub shards: u64 = 1, OptionKind::Int(1, 8), sample Sampling::Values(&[1, 8]);
        /// The size of a cache.
        pub cache: u64 = 1, OptionKind::Int(1, 8), sample Sampling::Excluded("it is unused");
    }
}

#[derive(Clone, Debug)]
struct MyConfig {
    portable: PortableSettings,
    options: MyOptions,
    drops_writes: bool,
}

fn config(settings: &NodeSettings) -> MyConfig {
    MyConfig { portable: settings.portable, options: settings.options(), drops_writes: false }
}

/// A cluster of one node, which commits every entry by itself.
struct Node {
    replica: Replica,
    id: NodeId,
    term: u64,
    drops_writes: bool,
}

impl System for Node {
    type Config = MyConfig;
    type Message = ();

    fn contract(_: &MyConfig) -> Contract {
        let settings = SettingsSupport {
            pre_vote: Support::Fixed(false),
            election_timeout: Support::Fixed(150_000_000),
            options: MyOptions::SPECS,
            ..SettingsSupport::UNKNOWN
        };
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            settings,
            variations: &[],
            ..Replica::CONTRACT
        }
    }

    fn apply_overrides(config: &MyConfig, overrides: &ConfigOverrides) -> MyConfig {
        let mut config = config.clone();
        overrides.apply(&mut config.portable);
        overrides.apply(&mut config.options);
        config
    }

    fn boot(config: &MyConfig, mut boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        let (replica, recovered) = Replica::open(&mut boot, effects)?;
        always!(replica.membership().voters.contains(boot.id), "is-a-voter", "n{}", boot.id);
        sometimes!(boot.has_prior_state, "restarts");

        let delay = if buggify!("slow-tick") { boot.random.below(1_000) } else { 0 };
        effects.set_timer(Timer("tick"), 10_000_000 + delay, true);

        let term = recovered.map_or(0, |state| state.term) + 1;
        let mut node = Node { replica, id: boot.id, term, drops_writes: config.drops_writes };
        node.append(EntryKind::Empty, Value::new(), effects);
        Ok(node)
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        match input {
            Input::Request { id, request: Request::Op { op: Op::Put { .. }, .. } }
                if self.drops_writes =>
            {
                let response = Response::Output(Output::Done);
                effects.reply(id, Reply::Ok { response, index: 0, path: ReadPath::Log });
            }
            Input::Request { id, request } => match self.replica.encode_command(request) {
                Ok(command) => {
                    self.replica.track_proposal(self.replica.last_index() + 1, id);
                    self.append(EntryKind::Command, command, effects);
                }
                Err(refusal) => effects.reply(id, Reply::Failed(refusal)),
            },
            Input::Timer(timer) => effects.push(Effect::CancelTimer { timer }),
            Input::Message { from, message } => effects.send(from, message),
            Input::DiskFailed(failure) => effects.halt(Halt::disk_failed(&failure)),
            Input::Stop => effects.halt(Halt::stopped()),
            _ => {}
        }
    }

    fn flush(&mut self, _: Nanos, _: &Effects<()>) {}

    fn clock_jumped(&mut self, _: i64) {}

    fn status(&self) -> NodeStatus {
        self.replica.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.replica.entry_fingerprint(index)
    }

    fn memory_usage(&self) -> Vec<MemoryUsage> {
        Vec::new()
    }

    fn summary(_: &()) -> MessageSummary {
        let summary = MessageSummary::new(MessageKind::VoteResponse);
        summary.with_name("RequestVoteReply").with_term(3).with_reject(true)
    }

    fn describe(message: &(), f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{message:?}")
    }

    fn encode(_: &(), _: &mut Vec<u8>) {}

    fn decode(_: &[u8]) -> Result<(), DecodeError> {
        Ok(())
    }
}

impl Node {
    fn append(&mut self, kind: EntryKind, data: Value, effects: &Effects<()>) {
        let Node { id, term, .. } = *self;
        let state = RaftState { role: Role::Leader, term, vote: id, leader: id };
        let kept = self.replica.last_index();
        self.replica.persist_state(state, kept, vec![WalEntry { term, kind, data }], effects);

        let commit = self.replica.last_index();
        self.replica.advance_commit(commit, effects);
        self.replica.commit(commit, effects);
    }
}

/// A stack of words, stored as a space-separated string.
struct Stack;

impl Model for Stack {
    fn name(&self) -> &'static str {
        "stack"
    }

    fn description(&self) -> &'static str {
        "a last-in, first-out list"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::without_result("push"), CallKind::with_result("pop")] }
    }

    fn step(&self, state: &str, call: &str, argument: &str) -> (String, String) {
        if call == "push" {
            return (format!("{state} {argument}"), String::new());
        }
        let (rest, top) = state.rsplit_once(' ').unwrap_or_default();
        (rest.to_owned(), top.to_owned())
    }

    fn generate(&self, random: &mut dyn Random, client: u64, number: u64) -> String {
        if random.below(2) == 0 { format!("push {client}.{number}") } else { "pop".to_owned() }
    }
}

fn sut() -> Sut {
    let bug = InjectedBug {
        expected: &["linearizable"],
        scenario: "steady",
        ..InjectedBug::new("drops-writes", "a put has no effect", true)
    };
    Sut::new::<Node>("my-raft", "0.1.0", |scenario| config(&scenario.node_settings()))
        .with_command("cargo run --profile test -F cli --")
        .with_models(&[&Stack])
        .with_workarounds([])
        .with_injected_bugs::<Node, _>([bug], |drops_writes, scenario| MyConfig {
            drops_writes: *drops_writes,
            ..config(&scenario.node_settings())
        })
}

/// Runs the adapter with and without its bug.
pub(crate) fn run() -> Result<(), squall::Error> {
    let simulation = || {
        let simulation = Simulation::new(sut(), "steady");
        simulation.set("cluster.nodes", 1).set("limits.duration", "200ms")
    };
    simulation().assert(Assertion::never("k:node.panic")?.after(SECOND / 10)).check(0..1);

    for report in simulation().run_seeds(0..2)? {
        assert!(report.passed(), "{report}");
        assert_eq!(report.counters().snapshots_installed.unwrap_or(0), 0);
        assert!(report.application_coverage().any(|(name, _)| name.contains("restarts")));
    }

    let failure = simulation().inject_bug("drops-writes").run(0)?;
    let check = failure.violations()[0].signature.check_name();
    assert!(matches!(check, "durability" | "linearizable"), "{failure}");
    Ok(())
}

/// The rest of the book's names, which only need to compile.
#[expect(dead_code, reason = "nothing calls this code")]
mod names {
    use super::*;

    fn test() {
        squall::test(sut(), "steady", 3);
    }

    fn state_machine<M: StateMachine + Default>() -> Sut {
        Sut::new::<StateMachineNode<M>>("my-state-machine", "1", |scenario| {
            squall_node::Config::from_settings(&scenario.node_settings())
        })
    }

    fn contract() -> Contract {
        let capabilities = Capabilities {
            delete: true,
            cas: true,
            calls: ModelSupport::Only("bank"),
            always_replies: false,
            tolerates_partial_partitions: false,
            tolerates_degraded_nodes: false,
            conserves_resources: false,
            ..Capabilities::NONE
        };
        let read_mode = Support::Fixed(ReadMode::Local);
        let settings = SettingsSupport {
            read_mode,
            pre_vote: Support::Honored,
            check_quorum: Support::Unknown,
            ..SettingsSupport::ALL
        };
        Contract {
            link: LinkContract { max_message_bytes: 1 << 20, ..LinkContract::STREAMS },
            restart: RestartContract::Volatile,
            capabilities,
            settings,
            allows_rejoining: false,
            allows_demotion: false,
            crash_model: CrashModel::Posix,
            values: ValueAlphabet::Bytes,
            max_value_bytes: Some(1 << 10),
            storage_methods: &["append"],
            min_voters: 3,
            stops_on_disk_error: true,
            restart_after_disk_error: true,
            raft_events: Replica::CONTRACT.raft_events,
            variations: &[RaftVariation::DeferredSteps, RaftVariation::LateEvents],
            disabled_rules: &["spec/term-not-durable"],
            ..Contract::MINIMAL
        }
    }

    fn values(mut op: Op, effects: &Effects<()>) {
        op.bind_model(&Stack);
        let (_, _output) = op.apply(None);
        let _ = matches!(op, Op::Call { .. } | Op::Get { .. });
        let _ = (Output::Value(None), ReadPath::Stale, HaltReason::Corrupt);
        let _ = (Reply::Unknown("timeout"), |refusal| matches!(refusal, Refusal::NotLeader { .. }));
        let _ = |error| matches!(error, squall::Error::Unsupported { .. });
        let _ = (ModelSupport::None, ModelSupport::All, RaftVariation::ALL, ValueAlphabet::Text);
        let _ = (squall_system::RaftTerm::pair(3, 1, 2), squall_kit::logger());
        let _ = effects.disk().sync("wal");
        effects.emit(RaftEvent::SnapshotTaken { index: 1, term: None, digest: None });
        let _ = |event| matches!(event, RaftEvent::Read { .. });
    }

    fn is_a_report(input: &Input<()>) -> bool {
        matches!(input, Input::Delivery { .. } | Input::Link { .. } | Input::Completed { .. })
    }

    fn message_kinds() -> [MessageKind; 15] {
        use MessageKind::*;
        [
            PreVote,
            PreVoteResponse,
            Vote,
            VoteResponse,
            Append,
            AppendResponse,
            Heartbeat,
            HeartbeatResponse,
            Snapshot,
            ReadIndex,
            ReadIndexResponse,
            TimeoutNow,
            TransferLeader,
            Propose,
            Other,
        ]
    }

    fn is_in_the_book(effect: &Effect<()>) -> bool {
        use Effect::*;
        let is_write = matches!(
            effect,
            Append { .. } | Write { .. } | Truncate { .. } | Allocate { .. } | SetMode { .. }
        );
        let is_name = matches!(effect, Create { .. } | Link { .. } | Rename { .. } | Remove { .. });
        let is_sync =
            matches!(effect, Sync { .. } | SyncDir { .. } | SyncData { .. } | Submit { .. });
        let is_other =
            matches!(effect, Send { .. } | Reply { .. } | SetTimer { .. } | RaftEvent(_) | Halt(_));
        is_write || is_name || is_sync || is_other
    }

    #[derive(Clone, Debug)]
    struct Ping;

    impl Message for Ping {
        fn summary(&self) -> MessageSummary {
            MessageSummary::new(MessageKind::Other)
        }
    }

    impl Rpc for Ping {
        type Response = Ping;
    }

    struct Store;

    impl Application for Store {
        type Config = ();

        fn contract(_: &()) -> Contract {
            squall::tokio::CONTRACT
        }

        async fn run(_: (), node: squall::tokio::Node) -> Result<(), BoxError> {
            let _ = (node.has_prior_state(), node.start_mode());
            node.set_status(NodeStatus::default());
            node.storage_call("append", || std::fs::write(node.data_dir().join("wal"), ""))?;
            node.serve(|_, ping: Ping| async move { ping });
            node.serve_clients(|_| async { Reply::Failed(Refusal::Unsupported) });
            tokio::time::timeout(Duration::from_millis(100), node.call(2, Ping)).await??;

            let (id, _) = node.client_requests().recv().await;
            node.reply(id, Reply::Failed(Refusal::Unsupported));
            Ok(())
        }
    }

    fn application() -> Option<Sut> {
        squall::tokio::IS_SUPPORTED.then(|| Sut::new::<TokioNode<Store>>("store", "1.0", |_| ()))
    }
}
