//! Tests that a system under test cannot crash or hang the simulator with any output, whether it
//! runs in-process or as a subprocess.

use std::sync::Arc;

use serde_json::{Value, json};
use squall::{Simulation, Sut};
use squall_subprocess::{SubprocessCommand, SubprocessConfig, SubprocessNode, SystemDescription};
use squall_system::{
    BootContext, Capabilities, Contract, DiskError, Effect, Effects, EntryFingerprint, EntryKind,
    Halt, HaltReason, Input, LinkContract, MemoryUsage, MessageKind, MessageSummary, Nanos,
    NodeSet, NodeStatus, Output, RaftEvent, RaftEventKinds, Random, ReadPath, Refusal, Reply,
    Request, ResolvedEffect, Response, RestartContract, Role, System, Timer,
};

#[allow(clippy::disallowed_methods, reason = "the variable only sets the number of runs")]
fn scale() -> u64 {
    std::env::var("SQUALL_TEST_SCALE").map_or(1, |text| text.parse().expect("a number"))
}

const DONE: Reply =
    Reply::Ok { response: Response::Output(Output::Done), index: 0, path: ReadPath::Log };

/// A function that handles a node's input, given the ID of the latest request.
type Behavior = fn(u64, &Effects<u8>);

/// A node that calls a closure for every input. It panics in the read-only method named by
/// `panics_in`.
struct Scripted {
    behavior: Behavior,
    panics_in: &'static str,
    request: u64,
}

impl System for Scripted {
    type Config = (Behavior, &'static str);
    type Message = u8;

    fn contract(_: &Self::Config) -> Contract {
        Contract::MINIMAL
    }

    fn boot(
        &(behavior, panics_in): &Self::Config,
        _: BootContext,
        _: &Effects<u8>,
    ) -> Result<Self, Halt> {
        Ok(Scripted { behavior, panics_in, request: 0 })
    }

    fn handle(&mut self, _: Nanos, input: Input<u8>, effects: &Effects<u8>) {
        if let Input::Request { id, .. } = input {
            self.request = id;
        }
        (self.behavior)(self.request, effects);
    }

    fn status(&self) -> NodeStatus {
        assert_ne!(self.panics_in, "status");
        let voters = NodeSet::first_n(if self.panics_in == "voters" { 63 } else { 1 });
        NodeStatus { voters, ..NodeStatus::default() }
    }

    fn memory_usage(&self) -> Vec<MemoryUsage> {
        assert_ne!(self.panics_in, "memory_usage");
        Vec::new()
    }

    fn summary(message: &u8) -> MessageSummary {
        assert_eq!(*message, 0);
        MessageSummary::new(MessageKind::Other)
    }
}

impl Drop for Scripted {
    fn drop(&mut self) {
        assert_ne!(self.panics_in, "drop");
    }
}

/// Returns the signature and message of the first violation.
fn first_violation(behavior: Behavior, panics_in: &'static str) -> (String, String) {
    let sut = Sut::new::<Scripted>("scripted", "1", move |_| (behavior, panics_in));
    let simulation = Simulation::new(sut, "steady").set("limits.duration", "100ms");
    let report = simulation.set("workload.mix", "{ get = 1 }").run(1).unwrap();
    let violation = report.violations().first().unwrap_or_else(|| panic!("{report}"));
    (violation.signature.to_string(), violation.message.clone())
}

#[test]
fn invalid_output_is_a_protocol_error() {
    fn append<M>(path: &str) -> Effect<M> {
        Effect::Append { path: path.into(), data: vec![1] }
    }
    let cases: [(Behavior, &str); 15] = [
        (|_, e| e.reply(999_999, DONE), "replied to request 999999"),
        (|id, e| (0..2).for_each(|_| e.reply(id, Reply::Unknown(""))), "already answered"),
        (|id, e| e.reply(id, DONE), ".1) with `done`, but that request needs `value`"),
        (|_, e| e.send(99, 0), "refers to node 99"),
        (|_, e| e.set_timer(Timer("t"), 0, true), "periodic timer `t` to 0ns"),
        (|_, e| e.emit(RaftEvent::Commit { index: 1 << 40 }), "log index 1099511627776"),
        (|_, e| e.emit(RaftEvent::Vote { term: u64::MAX, candidate: 1 }), "has the term"),
        (|_, e| e.emit(RaftEvent::Transfer { to: 64 }), "refers to node 64"),
        (|_, e| e.push(append("../x")), "not a relative path"),
        (|_, e| e.push(Effect::Rename { from: "a".into(), to: "../a".into() }), "not a relative"),
        (|_, e| e.submit(1, Vec::new()), "times without time advancing"),
        (|_, e| (0..1 << 17).for_each(|_| e.submit(1, vec![append("a")])), "submissions"),
        (|_, e| (0..u64::MAX).for_each(|_| e.send(1, 0)), "queued more than"),
        (
            |_, e| {
                e.push(Effect::Submit { token: 1, effects: vec![Effect::Halt(Halt::stopped())] })
            },
            "only file effects",
        ),
        (
            |_, e| {
                let effect = append("a");
                let error = Some(DiskError::Io);
                let call = ResolvedEffect { effect, ticket: 1, error, is_result_returned: true };
                e.push(Effect::Resolved(Box::new(call)));
            },
            "resolved effect",
        ),
    ];
    for (behavior, expected) in cases {
        let (signature, message) = first_violation(behavior, "");
        assert_eq!(signature, "sut/protocol-error", "{expected}: {message}");
        assert!(message.contains(expected), "{message}");
    }
    assert!(first_violation(|_, _| {}, "voters").1.contains("its status refers to node 63"));
}

#[test]
fn node_cannot_exempt_itself_by_halting() {
    fn halt(reason: HaltReason, effects: &Effects<u8>) {
        effects.halt(Halt { reason, detail: String::new() });
    }
    let cases: [(Behavior, &str); 3] = [
        (|_, e| halt(HaltReason::Stopped, e), "sut/halt#stopped"),
        (|_, e| halt(HaltReason::Removed, e), "sut/halt#removed"),
        (|_, e| halt(HaltReason::DiskFailed, e), "sut/halt#disk-failed"),
    ];
    for (behavior, signature) in cases {
        assert_eq!(first_violation(behavior, "").0, signature);
    }
}

#[test]
fn timer_that_barely_advances_time_is_a_livelock() {
    let (signature, message) = first_violation(|_, e| e.set_timer(Timer("t"), 1, false), "");
    assert_eq!(signature, "liveness/livelock");
    assert!(message.ends_with("fired 10000 times within 1ms, most recently `t`"), "{message}");
}

#[test]
fn node_without_durable_state_can_be_destroyed() {
    let sut = Sut::new::<Scripted>("scripted", "1", |_| ((|_, _| {}) as Behavior, ""));
    let fault = "[{ destroy = { at = '50ms', node = 'n1' } }]";
    let simulation = Simulation::new(sut, "steady").set("limits.duration", "100ms");
    let report = simulation.set("fault", fault).run(1).unwrap();
    assert_eq!(report.fault_kinds().collect::<Vec<_>>(), [("destroy", true)]);
}

#[test]
fn panic_in_any_method_is_a_violation() {
    for method in ["status", "memory_usage"] {
        let (signature, message) = first_violation(|_, _| {}, method);
        assert!(signature.starts_with("sut/panic#") && message.contains(method), "{message}");
    }
    assert!(first_violation(|_, e| e.send(2, 1), "").0.starts_with("sut/panic#"));
    // Killing a process runs no destructors, so their panics are ignored.
    assert!(first_violation(|_, _| {}, "drop").0.starts_with("liveness/"));
}

/// A node that produces random output. The output is nearly always well-formed, so that it passes
/// validation and reaches the checkers.
struct Fuzzer {
    random: Box<dyn Random>,
    status: NodeStatus,
}

impl Fuzzer {
    /// Returns a random number that is usually below `bound`, but occasionally an extreme value.
    fn number(&mut self, bound: u64) -> u64 {
        match self.random.below(3000) {
            0 => self.pick(&[0, 63, 64, 1 << 19, 1 << 40, i64::MAX as u64, u64::MAX]),
            _ => self.random.below(bound),
        }
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.random.below(values.len() as u64) as usize]
    }

    fn nodes(&mut self) -> NodeSet {
        NodeSet::from_bits(self.number(64))
    }

    fn event(&mut self) -> RaftEvent {
        let [index, term, other] = [12, 4, 12].map(|bound| self.number(bound));
        let node = self.number(5).saturating_add(1);
        let digest = self.pick(&[None, Some(other)]);
        let voters = self.nodes();
        let outgoing = self.nodes();
        let learners = self.nodes();
        let events = [
            RaftEvent::Recovered {
                term: Some(term),
                vote: node,
                commit: other,
                first_index: index,
                base_term: term,
                snapshot_index: self.number(12),
                snapshot_digest: digest,
            },
            RaftEvent::Role { role: self.pick(&Role::ALL), term, leader: node },
            RaftEvent::Vote { term, candidate: node },
            RaftEvent::Append { index, term, kind: self.pick(&EntryKind::ALL), digest: other },
            RaftEvent::Truncate { from: index },
            RaftEvent::Persisted { term, vote: node, commit: other, last_index: index },
            RaftEvent::Commit { index },
            RaftEvent::Apply { index, term: Some(term), digest },
            RaftEvent::Conf { index: Some(index), voters, outgoing, learners },
            RaftEvent::SnapshotTaken { index, term: Some(term), digest },
            RaftEvent::SnapshotSent { to: node, index },
            RaftEvent::SnapshotInstalled { index, term: None, digest },
            RaftEvent::Compact { first_index: index },
            RaftEvent::Read { request: other, path: self.pick(&ReadPath::ALL), index },
            RaftEvent::Proposed { request: other, forwarded: term == 0 },
            RaftEvent::Transfer { to: node },
            RaftEvent::TransferEnded { to: node, moved: term == 0 },
            RaftEvent::TornTail { bytes: other },
        ];
        self.pick(&events)
    }

    fn file_effect<M>(&mut self) -> Effect<M> {
        let [path, to] = [(); 2].map(|()| self.pick(&["wal", "snap", "x"]).into());
        let number = self.number(2000);
        let data = vec![7; self.pick(&[0, 1, 700])];
        match self.random.below(7) {
            0 => Effect::Append { path, data },
            1 => Effect::Write { path, offset: number, data },
            2 => Effect::Truncate { path, len: number },
            3 => Effect::Sync { path },
            4 => Effect::Rename { from: path, to },
            5 => Effect::Remove { path },
            _ => Effect::SyncDir { dir: "".into() },
        }
    }

    fn act(&mut self, effects: &Effects<u64>) {
        let timer = Timer(self.pick(&["a", "b"]));
        effects.push(match self.random.below(400) {
            0 => Effect::Halt(Halt { reason: self.pick(&HaltReason::ALL), detail: String::new() }),
            1..20 => Effect::Submit { token: 0, effects: vec![self.file_effect()] },
            20..60 => self.file_effect(),
            60..90 => {
                let to = self.number(5).saturating_add(1);
                let message = self.number(99);
                Effect::Send { to, message, report: self.pick(&[None, Some(1)]) }
            }
            90..100 => Effect::CancelTimer { timer },
            100..130 => {
                let after = self.number(1 << 30) | 1 << 26;
                Effect::SetTimer { timer, after, periodic: self.pick(&[false, true]) }
            }
            _ => Effect::RaftEvent(self.event()),
        });
        let [commit, applied, last_index] = [(); 3].map(|()| Some(self.number(12)));
        let role = Some(self.pick(&Role::ALL));
        let voters = self.nodes();
        self.status = NodeStatus { role, commit, applied, last_index, voters, ..self.status };
    }
}

impl System for Fuzzer {
    type Config = ();
    type Message = u64;

    fn contract((): &()) -> Contract {
        let capabilities = Capabilities { membership: true, joint: true, ..Capabilities::NONE };
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            capabilities: Capabilities { learners: true, transfer: true, ..capabilities },
            raft_events: RaftEventKinds::ALL,
            ..Contract::MINIMAL
        }
    }

    fn boot((): &(), boot: BootContext, effects: &Effects<u64>) -> Result<Self, Halt> {
        let mut node = Fuzzer { random: boot.random, status: NodeStatus::default() };
        (0..3).for_each(|_| node.act(effects));
        Ok(node)
    }

    fn handle(&mut self, _: Nanos, input: Input<u64>, effects: &Effects<u64>) {
        (0..self.random.below(4)).for_each(|_| self.act(effects));
        let Input::Request { id, request } = input else { return };
        let response = match request {
            Request::Op { op, .. } => Response::Output(op.apply(None).1),
            _ => Response::Changed,
        };
        let index = self.number(12);
        let path = self.pick(&ReadPath::ALL);
        effects.emit(RaftEvent::Read { request: id, path, index });
        effects.reply(
            id,
            match self.random.below(4) {
                0 => Reply::Failed(Refusal::NotLeader { hint: self.number(9) }),
                1 => Reply::Unknown("fuzzed"),
                _ => Reply::Ok { response, index, path },
            },
        );
    }

    fn status(&self) -> NodeStatus {
        self.status
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        Some(EntryFingerprint { term: index / 4, digest: index })
    }

    fn summary(&message: &u64) -> MessageSummary {
        let kind = MessageKind::ALL[message as usize % MessageKind::ALL.len()];
        MessageSummary::new(kind).with_term(message).with_index(message).with_bytes(message as u32)
    }
}

#[test]
fn random_effects_never_crash_the_simulator() {
    let simulation = Simulation::new(Sut::new::<Fuzzer>("fuzzer", "1", |_| ()), "chaos")
        .set("workload.pace", "{ closed = { think = '200ms' } }")
        .set("limits.duration", "2s")
        .set("limits.recovery-deadline", "3s");
    let mut signatures = std::collections::BTreeSet::new();
    for report in simulation.run_seeds(0..100 * scale()).unwrap() {
        signatures.extend(report.violations().iter().map(|found| found.signature.to_string()));
        if report.seed() % 20 == 0 {
            report.write_html(std::io::sink()).unwrap();
        }
    }
    assert!(signatures.len() > 20 && signatures.contains("sut/protocol-error"), "{signatures:?}");
}

/// Replaces one random part of a JSON value.
fn mutate(value: &mut Value, random: &mut impl FnMut(usize) -> usize) {
    let children: Vec<&mut Value> = match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(fields) => fields.values_mut().collect(),
        _ => Vec::new(),
    };
    let count = children.len();
    if count > 0 && random(12) > 0 {
        return mutate(children.into_iter().nth(random(count)).unwrap(), random);
    }
    let values = json!([null, 0, 2, 64, -1, u64::MAX, 1_u64 << 40, "", "a/b", "..", [], {}, true]);
    *value = values[random(13)].clone();
}

#[test]
fn mutated_responses_never_crash_the_simulator() {
    let valid = json!({ "turn": 0, "status": { "role": "leader", "voters": [1] }, "effects": [
        { "raft": { "recovered": {
            "vote": 0, "commit": 0, "first_index": 1, "base_term": 0, "snapshot_index": 0,
        } } },
        { "raft": { "append": { "index": 1, "term": 1, "kind": "conf", "digest": 1 } } },
        { "raft": { "conf": { "index": 1, "voters": [1] } } },
        { "raft": { "snapshot_installed": { "index": 2 } } },
        { "raft": { "compact": { "first_index": 3 } } },
        { "raft": { "truncate": { "from": 3 } } },
        { "write": { "path": "a", "offset": 1, "data": "AA==" } },
        { "submit": { "token": 1, "effects": [{ "rename": { "from": "a", "to": "b" } }] } },
        { "send": { "to": 1, "body": 1, "kind": "Vote", "bytes": 1, "token": 1 } },
        { "set_timer": { "name": "t", "after": 1_000_000_000, "periodic": true } },
    ]});
    // The script responds to `boot` with its argument, and to three more turns with nothing.
    let script = r#"read -r line; case $line in *describe*) echo "$1"; exit;; esac
        printf '%s\n' "$2"; for n in 1 2 3; do read -r line; echo "{\"turn\":$n}"; done"#;
    let description = json!({ "name": "sh", "version": "1", "raft_events": [
        "recovered", "append", "truncate", "commit", "apply", "snapshot_installed", "compact",
    ]});
    let arguments = ["-c", script, "sh", &description.to_string()].map(str::to_owned);
    let description =
        SystemDescription::query(SubprocessCommand::new("sh", arguments.into())).unwrap();
    let mut state = squall_system::Digest::new();
    let mut random = |bound: usize| {
        state = state.add_u64(1);
        state.finish() as usize % bound
    };
    let mut accepted = 0;
    for _ in 0..100 * scale() {
        let mut response = valid.clone();
        let mut description = description.clone();
        mutate(&mut response, &mut random);
        description.program.arguments.push(response.to_string());
        let description = Arc::new(description);
        let sut = Sut::new::<SubprocessNode>("sh", "1", move |scenario| SubprocessConfig {
            description: Arc::clone(&description),
            settings: scenario.node_settings(),
            bug: None,
        });
        let report = Simulation::new(sut, "steady").set("cluster.nodes", 1).run(1).unwrap();
        let mut violations = report.violations().iter();
        let error = violations.find(|found| found.signature == "sut/protocol-error");
        let error = error.unwrap_or_else(|| panic!("{response}: {report}"));
        accepted += u64::from(error.message.contains("exited without responding"));
    }
    assert!((5 * scale()..95 * scale()).contains(&accepted), "{accepted} responses were valid");
}
