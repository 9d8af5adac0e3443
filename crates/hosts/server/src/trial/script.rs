//! The operations of a trial, which reach every outcome that a description has a pattern for.

use squall_history::{OpId, Outcome};
use squall_scenario::{ScriptedOp, Trigger, TriggerCondition, format_duration};
use squall_system::{Nanos, NodeId, Op, OpKind, Output, Value};
use squall_trace::{Event, EventKind, FaultKind, Phase, Query};

use super::run::{Exchange, Obstacle, Problem, TrialRun};
use crate::description::{Description, Interface};
use crate::operations::{Endpoint, escape, table_name};
use crate::template::Placeholder;

/// The time that replicas get to catch up with a write if reads may be stale, in multiples of the
/// timescale. Other servers get one.
const STALE_LAG: u64 = 3;

/// The time for which a node is cut off before it is asked for a read, in multiples of the timescale.
const ISOLATION: u64 = 4;

/// The time that each task gets, in multiples of the timescale. They take turns, because one that changes
/// the leader can make another fail.
const TASKS: u64 = 4;

/// The condition that a step waits for, in addition to the end of the previous one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    Nothing,
    Formation,
    Replication,
    /// The first node that serves clients has been cut off for longer than any lease lasts.
    Isolation,
    /// Every task has been started for every node.
    Tasks,
}

/// The last part of a script. Each part includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    Operations,
    /// A read at a node that is cut off.
    Isolation,
    /// The tasks, and then the health check, which computes the digests.
    Tasks,
}

type Text = &'static str;

struct Step {
    op: Op,
    to: Option<NodeId>,
    wait: Wait,
    /// The correct result and the meaning of any other, or `None` if the step may fail.
    expected: Option<(Output, Mistake)>,
}

impl Step {
    /// Returns whether this outcome of the step shows a mistake.
    fn is_wrong(&self, outcome: &Outcome) -> bool {
        let Some((expected, otherwise)) = &self.expected else { return false };
        match outcome {
            Outcome::Ok { output, .. } => output != expected,
            // The tasks may still disturb the cluster.
            Outcome::Failed(_) | Outcome::Unknown(_) => *otherwise != Mistake::DestructiveTask,
        }
    }
}

pub(super) struct Script<'a> {
    description: &'a Description,
    extent: Extent,
    timescale: Nanos,
    /// The time that the cluster is left alone after it has formed.
    rest: Nanos,
    /// The time that the replicas get to catch up with a write.
    pub(super) lag: Nanos,
    steps: Vec<Step>,
    /// The condition for the next step.
    wait: Wait,
}

const RECREATED: Text = "t8";

/// The conclusion from a step that has had the wrong result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    PhantomKey,
    WrongValue,
    SplitCluster,
    OverlappingKeys,
    IgnoredOverwrite,
    IgnoredDelete,
    WrongAppend,
    FalseMismatch,
    FalseSwap,
    WrongSwapEffect,
    DestructiveTask,
    /// A write has failed. It has no other wrong result.
    FailedWrite,
}

impl Mistake {
    /// Returns the explanation for the user, with any advice after a semicolon.
    fn text(self) -> &'static str {
        match self {
            Mistake::PhantomKey => {
                "a key that has never been written does not count as absent; check \
                 `absent` and `ok` in [get]"
            }
            Mistake::WrongValue => {
                "a written value is not read back exactly; check the requests of [put] and \
                 [get], and that `ok` captures the value and nothing else"
            }
            Mistake::SplitCluster => "the nodes return different values for one key",
            Mistake::OverlappingKeys => {
                "an operation has affected another key; check how the requests use {key}"
            }
            Mistake::IgnoredOverwrite => "[put] does not replace an existing value",
            Mistake::IgnoredDelete => {
                "a deleted key does not count as absent; check [delete], and `absent` in [get]"
            }
            Mistake::WrongAppend => "[append] does not append",
            Mistake::FalseMismatch => {
                "a comparison that must succeed counts as a mismatch; check the request, and \
                 that `ok` matches this response"
            }
            Mistake::FalseSwap => {
                "a comparison that must fail counts as a success; check the request, and \
                 that `mismatch` matches this response"
            }
            Mistake::WrongSwapEffect => {
                "a compare-and-swap has not had the effect that its result implies; check \
                 the requests of [cas] and [create]"
            }
            Mistake::DestructiveTask => {
                "one of the `tasks` has changed a key, which a task must not do"
            }
            Mistake::FailedWrite => "",
        }
    }
}

impl<'a> Script<'a> {
    pub(super) fn new(
        description: &'a Description,
        extent: Extent,
        timescale: Nanos,
        rest: Nanos,
    ) -> Self {
        let lag = timescale * if description.has_stale_reads() { STALE_LAG } else { 1 };
        let mut script = Script {
            description,
            extent,
            timescale,
            rest,
            lag,
            steps: Vec::new(),
            wait: Wait::Nothing,
        };
        if description.has_clients() {
            // The cluster has not formed until an operation has succeeded.
            script.try_op(Op::Get { key: "t0".into() });
            script.find_writer();

            script.wait = Wait::Formation;
            script.add_basics();
            script.add_optional_operations();

            if script.tasks().next().is_some() {
                script.wait = Wait::Tasks;
                script.get("t3", Some("1.5"), Mistake::DestructiveTask);
                script.get("t12", Some("1.2_;"), Mistake::DestructiveTask);
            }

            // The partition comes last, because it and the election after it could make a task fail.
            let has_peers = !description.is_single_node || description.serving_tier().is_some();
            if extent >= Extent::Isolation && has_peers && description.stale_reads.is_none() {
                script.wait = Wait::Isolation;
                script.push(Op::Get { key: "t2".into() }, Some(script.isolated_node()), None);
            }
        }
        script
    }

    fn push(&mut self, op: Op, to: Option<NodeId>, expected: Option<(Output, Mistake)>) {
        let wait = std::mem::replace(&mut self.wait, Wait::Nothing);
        self.steps.push(Step { op, to, wait, expected });
    }

    fn try_op(&mut self, op: Op) {
        self.push(op, None, None);
    }

    /// Leads the client to a node that accepts writes. It moves on after every failure.
    fn find_writer(&mut self) {
        for _ in self.description.usual_serving_nodes().iter() {
            let value = format!("0.{}", self.steps.len());
            self.try_op(Op::Put { key: "t0".into(), value: value.into() });
        }
    }

    fn write(&mut self, op: Op) {
        self.push(op, None, Some((Output::Done, Mistake::FailedWrite)));
    }

    fn put(&mut self, key: Text, value: Text) {
        self.write(Op::Put { key: key.into(), value: value.into() });
    }

    fn get(&mut self, key: Text, value: Option<Text>, otherwise: Mistake) {
        let expected = Output::Value(value.map(Value::from));
        self.push(Op::Get { key: key.into() }, None, Some((expected, otherwise)));
    }

    fn cas(&mut self, key: Text, expect: Option<Text>, value: Text, swaps: bool) {
        let op = Op::Cas { key: key.into(), expect: expect.map(Value::from), value: value.into() };
        let otherwise = if swaps { Mistake::FalseMismatch } else { Mistake::FalseSwap };
        self.push(op, None, Some((Output::Swapped(swaps), otherwise)));
    }

    fn add_basics(&mut self) {
        self.find_writer();
        self.get("t1", None, Mistake::PhantomKey);
        self.put("t1", "1.1");

        self.wait = Wait::Replication;
        self.get("t1", Some("1.1"), Mistake::WrongValue);
        for node in self.description.usual_serving_nodes().iter() {
            let expected = (Output::Value(Some("1.1".into())), Mistake::SplitCluster);
            self.push(Op::Get { key: "t1".into() }, Some(node), Some(expected));
        }

        // The reads have led the client to the last node, which may not accept writes.
        self.find_writer();

        // One key is a prefix of another, and one value needs escaping.
        self.put("t12", "1.2_;");
        self.put("t2", "1.3");
        self.push(
            Op::Put { key: "t2".into(), value: "1.4".into() },
            None,
            Some((Output::Done, Mistake::IgnoredOverwrite)),
        );
        self.put("t3", "1.5");

        self.wait = Wait::Replication;
        self.get("t", None, Mistake::OverlappingKeys);
        self.get("t1", Some("1.1"), Mistake::OverlappingKeys);
        self.get("t12", Some("1.2_;"), Mistake::WrongValue);
        self.get("t2", Some("1.4"), Mistake::IgnoredOverwrite);
    }

    fn add_optional_operations(&mut self) {
        let capabilities = self.description.capabilities();
        let mut reads = Vec::new();

        if capabilities.cas {
            self.cas("t2", Some("1.4"), "1.6", true);
            self.wait = Wait::Replication;
            self.cas("t2", Some("1.4"), "1.7", false);
            self.cas("t4", Some("1.4"), "1.8", false);
            self.cas("t5", None, "1.9", true);
            self.cas("t3", None, "1.10", false);

            let results =
                [("t2", Some("1.6")), ("t3", Some("1.5")), ("t4", None), ("t5", Some("1.9"))];
            reads.extend(results.map(|(key, value)| (key, value, Mistake::WrongSwapEffect)));
        }

        if capabilities.append {
            self.write(Op::Append { key: "t6".into(), value: "1.11;".into() });
            self.write(Op::Append { key: "t6".into(), value: "1.12;".into() });
            reads.push(("t6", Some("1.11;1.12;"), Mistake::WrongAppend));
        }

        if capabilities.delete {
            if self.versioned_get().is_some() {
                self.recreate();
            }
            self.write(Op::Delete { key: "t1".into() });
            self.write(Op::Delete { key: "t7".into() });
            reads.extend([
                ("t1", None, Mistake::IgnoredDelete),
                ("t12", Some("1.2_;"), Mistake::OverlappingKeys),
            ]);
        }

        self.wait = Wait::Replication;
        for (key, value, otherwise) in reads {
            self.get(key, value, otherwise);
        }
    }

    /// Returns the reads whose responses have the version for a compare-and-swap, if that needs one.
    fn versioned_get(&self) -> Option<&'a [Endpoint]> {
        let operations = self.description.operations()?;
        operations.cas.iter().any(Endpoint::sends_version).then_some(&operations.get)
    }

    /// Creates a key twice, to see whether its version starts over.
    fn recreate(&mut self) {
        for value in ["1.13", "1.14"] {
            self.put(RECREATED, value);
            self.wait = Wait::Replication;
            self.get(RECREATED, Some(value), Mistake::WrongValue);
            self.write(Op::Delete { key: RECREATED.into() });
        }
    }

    /// Returns whether two values of the recreated key have had the same version.
    fn reuses_version(&self, run: &TrialRun) -> bool {
        let Some(get) = self.versioned_get() else { return false };

        let steps = (1..).zip(&self.steps);
        let reads =
            steps.filter(|(_, step)| step.op.is_read() && **step.op.key() == *RECREATED.as_bytes());
        let version = |(number, _)| {
            let response = run.last_exchange(|id| id == OpId { client: 1, number })?.response?;
            get.iter().find_map(|get| {
                Some(get.interpret(&response)?.1.get(Placeholder::Version)?.to_owned())
            })
        };

        let versions: Vec<String> = reads.filter_map(version).collect();
        matches!(&versions[..], [first, second] if first == second)
    }

    fn tasks(&self) -> impl Iterator<Item = &String> {
        self.description.actions.tasks.keys().filter(|_| self.extent == Extent::Tasks)
    }

    fn task_time(&self) -> Nanos {
        self.tasks().count() as u64 * TASKS * self.timescale
    }

    /// Returns the filter for the end of the step at this 1-based position.
    fn end_of(position: usize) -> String {
        format!("k:op.ok op:c1.{position}")
    }

    /// Returns a generous estimate of the time that the script takes in a cluster that has formed.
    pub(super) fn duration(&self, latency: Nanos) -> Nanos {
        let waits = self.steps.iter().filter(|step| step.wait != Wait::Nothing).count() as u64;
        let tasks = self.task_time();
        let isolation = if self.isolated_read().is_some() { ISOLATION + 2 } else { 0 };
        self.rest
            + (waits + 1) * self.lag
            + tasks
            + isolation * self.timescale
            + 3 * self.steps.len() as u64 * latency
    }

    pub(super) fn operations(&self) -> Vec<ScriptedOp> {
        let condition = |filter: &str, after| {
            let trigger = Trigger::Event(Query::parse(filter).expect("the filter is valid"));
            Some(TriggerCondition { trigger, nth: 1, after, times: 1, cooldown: 0 })
        };

        let operation = |(position, step): (usize, &Step)| {
            let when = match step.wait {
                Wait::Nothing => None,
                Wait::Formation => condition("k:cluster.formed", self.rest),
                Wait::Replication => condition(&Script::end_of(position), self.lag),
                Wait::Tasks => condition(&Script::end_of(position), self.task_time()),
                Wait::Isolation => condition(&Script::end_of(position), ISOLATION * self.timescale),
            };
            ScriptedOp { when, to: step.to, ..ScriptedOp::new(1, 0, step.op.clone()) }
        };

        self.steps.iter().enumerate().map(operation).collect()
    }

    fn isolated_node(&self) -> NodeId {
        self.description.usual_serving_nodes().iter().next().expect("every tier has a node")
    }

    /// Returns the 1-based position of the read at an isolated node, if there is one.
    fn isolated_read(&self) -> Option<usize> {
        self.steps.iter().position(|step| step.wait == Wait::Isolation).map(|index| index + 1)
    }

    pub(super) fn isolated_exchange(&self, run: &TrialRun) -> Option<Exchange> {
        let number = self.isolated_read()? as u64;
        run.last_exchange(|id| id == OpId { client: 1, number })
    }

    /// Returns whether a node has served a read while it was cut off from the others.
    pub(super) fn reads_locally(&self, run: &TrialRun) -> bool {
        let Some(position) = self.isolated_read() else { return false };
        let read = OpId { client: 1, number: position as u64 };

        let mut isolated = run.events.iter().take_while(|event| {
            !matches!(event.kind, EventKind::FaultEnd { kind: FaultKind::Partition, .. })
        });
        isolated.any(|event| {
            matches!(&event.kind, EventKind::Return { id, outcome, node }
                if *id == read && *node == self.isolated_node() && matches!(**outcome, Outcome::Ok { .. }))
        })
    }

    /// Returns the faults that isolate a node, and that run every task twice for every node.
    pub(super) fn faults(&self) -> String {
        let mut faults = String::new();
        if let Some(position) = self.isolated_read() {
            let node = self.isolated_node();
            let when = Script::end_of(position - 1);
            let duration = format_duration((ISOLATION + 1) * self.timescale);
            faults.push_str(&format!(
                "{{ optional = true, partition = {{ when = '{when}', for = '{duration}', \
                 shape = 'isolate-n{node}' }} }},"
            ));
        }

        let waiting = self.steps.iter().position(|step| step.wait == Wait::Tasks);
        let event = waiting.map_or("k:cluster.formed".to_owned(), Script::end_of);
        for (turn, name) in (0..).zip(self.tasks()) {
            for step in 0..2 * self.description.usual_nodes() {
                let node = step / 2 + 1;
                let after = format_duration((2 * turn * TASKS + step) * self.timescale / 2);
                faults.push_str(&format!(
                    "{{ optional = true, task = {{ name = '{name}', node = 'n{node}', \
                     when = {{ event = '{event}', after = '{after}' }} }} }},"
                ));
            }
        }
        faults
    }

    /// Returns whether the last of a run's `events` ends the script, or is a wrong answer to it.
    pub(super) fn is_over(&self, events: &[Event]) -> bool {
        match events.last().map(|event| &event.kind) {
            Some(EventKind::Phase { name }) => *name == Phase::DurabilityCheck,
            Some(EventKind::FaultEnd { .. }) => self.extent == Extent::Isolation,
            Some(EventKind::Return { id: id @ OpId { client: 1, number }, outcome, .. }) => {
                let Some(step) = self.steps.get(*number as usize - 1) else { return false };
                let is_last = self.extent < Extent::Tasks && *number as usize == self.steps.len();
                (is_last || step.is_wrong(outcome)) && scripted_result(events, *id).is_some()
            }
            _ => false,
        }
    }

    /// Fails at the first step that has had the wrong result.
    pub(super) fn judge(&self, run: TrialRun) -> Result<TrialRun, Problem> {
        // A crash of a node or of one of its threads explains any wrong result.
        let has_panicked =
            run.violations().iter().any(|found| found.signature.starts_with("sut/panic"));
        if has_panicked || matches!(run.obstacle(), Some(Obstacle::Exit(..))) {
            return Ok(run);
        }

        let mut writer = 0;
        for (number, step) in (1..).zip(&self.steps) {
            let Some((expected, otherwise)) = &step.expected else { continue };
            let id = OpId { client: 1, number };
            let Some((outcome, node)) = scripted_result(&run.events, id) else {
                // The caller reports the obstacle, which is the better explanation.
                if run.obstacle().is_some() {
                    break;
                }
                let text = "the server was too slow to complete the trial's operations; check \
                            `election-timeout`";
                return Err(Problem::new(text, run).with_either_at_fault());
            };

            if !step.is_wrong(outcome) {
                if !step.op.is_read() {
                    writer = node;
                }
                continue;
            }

            let text = match outcome {
                Outcome::Ok { output: Output::Value(None), .. }
                    if *otherwise == Mistake::SplitCluster =>
                {
                    // A node that is a cluster of its own would have accepted writes.
                    let cause = if run.server.calibration.serves_everywhere(OpKind::Put) {
                        "every node accepts writes, so either the nodes did not form one cluster, \
                         or their reads are stale (see `squall explain stale-reads`)"
                    } else {
                        "not every node accepts writes, so `absent` in [get] may also match a \
                         follower's refusal"
                    };
                    format!("a write at n{writer} is not visible at n{node}; {cause}")
                }
                Outcome::Ok { output, .. } => {
                    self.describe_mismatch(expected, output, otherwise.text())
                }
                Outcome::Failed(_) | Outcome::Unknown(_) => self.describe_failure(step, expected),
            };
            let exchange = run.last_exchange(|other| other == id);
            return Err(Problem::new(text, run).with_either_at_fault().with_exchange(exchange));
        }

        if self.reuses_version(&run) {
            let text = "a key that is deleted and written again gets an earlier {version}, so the \
                        version doesn't identify a value, as [cas] needs if there is a [delete]";
            return Err(Problem::new(text, run).with_either_at_fault());
        }
        Ok(run)
    }

    fn describe_mismatch(&self, expected: &Output, output: &Output, meaning: &str) -> String {
        let describe = |output: &Output| match output {
            Output::Value(Some(value)) => format!("`{}`", escape(value)),
            Output::Value(None) => "no value".to_owned(),
            Output::Swapped(true) => "a success".to_owned(),
            _ => "a mismatch".to_owned(),
        };

        let meaning = match self.description.interface {
            Interface::Program(..) => {
                format!(
                    "{}; check the client program",
                    meaning.split(';').next().unwrap_or(meaning)
                )
            }
            Interface::None | Interface::Http(_) => meaning.to_owned(),
        };

        format!("expected {}, but got {}: {meaning}", describe(expected), describe(output))
    }

    fn describe_failure(&self, step: &Step, expected: &Output) -> String {
        let table = table_name(&step.op);
        let (case, key) = match (expected, &step.op) {
            (Output::Value(None), _) => (" of a missing key", "absent"),
            (Output::Swapped(false), _) => (" whose comparison fails", "mismatch"),
            (_, Op::Delete { key }) if &**key == b"t7" => (" of a missing key", "ok"),
            _ if matches!(step.expected, Some((_, Mistake::IgnoredOverwrite))) => {
                (" of an existing key", "ok")
            }
            _ => ("", "ok"),
        };

        match self.description.interface {
            Interface::Program(..) => {
                format!("the client program did not complete a {table}{case}")
            }
            Interface::None | Interface::Http(_) => format!(
                "a {table}{case} did not complete; check the request of [{table}], and that `{key}` \
                 matches the response"
            ),
        }
    }
}

/// Returns the outcome of an operation and the node that has ended it, unless the script was cut off
/// before that operation.
fn scripted_result(events: &[Event], id: OpId) -> Option<(&Outcome, NodeId)> {
    // Later operations belong to a probe or to the final checks.
    let mut events = events.iter();
    events
        .by_ref()
        .take_while(
            |event| !matches!(event.kind, EventKind::Phase { name } if name != Phase::Faults),
        )
        .find(
            |event| matches!(event.kind, EventKind::Invoke { id: invoked, .. } if invoked == id),
        )?;

    events.find_map(|event| match &event.kind {
        EventKind::Return { id: returned, outcome, node } if *returned == id => {
            Some((&**outcome, *node))
        }
        _ => None,
    })
}
