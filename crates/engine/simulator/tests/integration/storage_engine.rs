//! A single-node system that serves requests from a pluggable storage engine, for testing engines
//! on the simulated disk.

use std::collections::BTreeSet;
use std::ops::Range;

use squall_scenario::{DiskFaultKind, Scenario};
use squall_system::{
    BootContext, Capabilities, Contract, DiskHandle, Effects, Halt, HaltReason, Input, Key,
    LinkContract, Nanos, NodeStatus, Op, Output, RaftEvent, ReadPath, Refusal, Reply, Request,
    Response, RestartContract, Role, System, Value,
};
use squall_trace::{Event, EventKind, Verdict};

/// A durable key-value store.
pub(crate) trait Engine: Sized {
    /// Opens the store. If `has_prior_state` is true, the node has responded to clients before,
    /// so its files must exist.
    fn open(disk: DiskHandle, has_prior_state: bool) -> Result<Self, Halt>;

    /// Returns the value of `key`.
    fn get(&self, key: &Key) -> Result<Option<Value>, EngineError>;

    /// Sets or removes a key. The change must be durable when the call returns.
    fn set(&mut self, key: &Key, value: Option<&Value>) -> Result<(), EngineError>;
}

/// An error from a storage engine.
#[derive(Debug)]
pub(crate) enum EngineError {
    /// The operation had no effect, and the engine is still usable.
    Refused,
    /// The outcome is unknown, and the engine must be reopened.
    Broken(Halt),
}

/// Returns the exit reason for an I/O error, after which the node is restarted.
pub(crate) fn disk_failed(detail: impl ToString) -> Halt {
    Halt { reason: HaltReason::DiskFailed, detail: detail.to_string() }
}

/// Returns the exit reason for unrecoverable corruption.
pub(crate) fn corrupt(detail: impl ToString) -> Halt {
    Halt { reason: HaltReason::Corrupt, detail: detail.to_string() }
}

/// The single-node system.
pub(crate) struct EngineNode<E> {
    engine: E,
    term: u64,
}

impl<E: Engine> EngineNode<E> {
    fn apply(&mut self, op: &Op) -> Result<Output, EngineError> {
        let held = self.engine.get(op.key())?;
        let (value, output) = op.apply(held.as_ref());
        if value != held {
            self.engine.set(op.key(), value.as_ref())?;
        }
        Ok(output)
    }
}

impl<E: Engine> System for EngineNode<E> {
    type Config = ();
    type Message = ();

    fn contract((): &()) -> Contract {
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            capabilities: Capabilities {
                delete: true,
                cas: true,
                append: true,
                always_replies: true,
                ..Capabilities::NONE
            },
            ..Contract::MINIMAL
        }
    }

    fn boot((): &(), boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        let term = boot.incarnation + 1;
        let engine = E::open(effects.disk(), boot.has_prior_state)?;
        effects.emit(RaftEvent::Role { role: Role::Leader, term, leader: boot.id });
        Ok(EngineNode { engine, term })
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        let Input::Request { id, request } = input else { return };
        let Request::Op { op, .. } = request else {
            return effects.reply(id, Reply::Failed(Refusal::Unsupported));
        };
        match self.apply(&op) {
            Ok(output) => {
                let response = Response::Output(output);
                effects.reply(id, Reply::Ok { response, index: 0, path: ReadPath::Local });
            }
            Err(EngineError::Refused) => effects.reply(id, Reply::Failed(Refusal::Dropped)),
            Err(EngineError::Broken(halt)) => effects.halt(halt),
        }
    }

    fn status(&self) -> NodeStatus {
        let voters = [1].into_iter().collect();
        NodeStatus {
            role: Some(Role::Leader),
            term: Some(self.term),
            leader: Some(1),
            voters,
            ..NodeStatus::default()
        }
    }

    fn encode((): &(), _: &mut Vec<u8>) {}

    fn decode(_: &[u8]) -> Result<(), String> {
        Ok(())
    }
}

/// The workload size, as `(number of keys, value length)`. It must be large enough to keep the
/// engine's files growing, or a full disk has no effect.
pub(crate) type Load = (u64, u64);

/// Tests an engine under each kind of disk fault, combined with crashes. Each fault kind that is
/// listed as not tolerated must cause at least one failure. All other runs must pass.
pub(crate) fn assert_tolerates_faults<E: Engine>(
    seeds: Range<u64>,
    load: Load,
    not_tolerated: &[DiskFaultKind],
) {
    // No engine can survive being rolled back to a backup.
    let kinds = DiskFaultKind::ALL.into_iter().filter(|kind| *kind != DiskFaultKind::Restore);
    for kind in kinds {
        let Outcome { failures, injected, crashed, answered } =
            run_with_fault::<E>(kind, seeds.clone(), load);
        let is_tolerated = !not_tolerated.contains(&kind);
        assert_eq!(failures.is_empty(), is_tolerated, "{}: {failures:#?}", kind.name());
        let is_common = answered > 100 * (seeds.end - seeds.start);
        assert!(
            injected > 0 && is_common,
            "{}: {injected} injected faults, {answered} responses",
            kind.name()
        );
        assert!(crashed.contains("sync"), "{}: crashes in {crashed:?}", kind.name());
    }
}

/// The aggregated results of several runs.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The seeds that did not pass, with their verdicts.
    pub(crate) failures: Vec<(u64, Verdict)>,
    /// The number of times the disk fault took effect.
    pub(crate) injected: u64,
    crashed: BTreeSet<&'static str>,
    answered: u64,
}

/// Runs the seeds with one kind of disk fault, combined with crashes.
pub(crate) fn run_with_fault<E: Engine>(
    kind: DiskFaultKind,
    seeds: Range<u64>,
    load: Load,
) -> Outcome {
    let mut outcome = Outcome::default();
    for seed in seeds {
        let plan = squall_simulator::build_plan(&scenario(kind, load), seed);
        let mut observer = |event: &Event| match &event.kind {
            EventKind::DiskFault { what, .. } if what.name() == kind.name() => {
                outcome.injected += 1
            }
            EventKind::Crash { during: Some(effect), .. } => {
                outcome.crashed.insert(effect.name());
            }
            _ => {}
        };
        let report = squall_simulator::run_system::<EngineNode<E>>(&plan, &(), &mut observer);
        outcome.answered += report.counters.ok;
        if report.verdict != Verdict::Pass {
            outcome.failures.push((seed, report.verdict));
        }
    }
    outcome
}

/// Returns a single-node scenario with one kind of disk fault and frequent crashes, most of them
/// during I/O operations.
fn scenario(kind: DiskFaultKind, (keys, value_bytes): Load) -> Scenario {
    let text = format!(
        r#"
        name = "shelf"
        about = "One node, one kind of fault of its disk."
        cluster = {{ nodes = 1, clients = 4 }}
        workload = {{ keys = {keys}, value-bytes = {value_bytes}, sessions = false }}
        limits = {{ duration = "5s" }}
        budget = {{ data-loss = 1 }}
        swarm = [
          {{ crash = {{ on = 1, every = "400ms", for = ["10ms", "100ms"], how = ["power", "kill"], at-effect = 0.9, of = ["write", "sync", "name", "send"] }} }},
          {{ disk = {{ on = 1, every = "1s", for = ["50ms", "500ms"], what = "{}" }} }},
        ]
        "#,
        kind.name()
    );
    squall_scenario::parse_scenario("shelf.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)))
}
