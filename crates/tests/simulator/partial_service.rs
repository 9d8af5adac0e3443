//! Tests that a system doesn't pass if only some of its replicas, keys or operations work.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use squall_history::Outcome;
use squall_simulator::{LivenessNote, RunReport};
use squall_system::{
    BootContext, Capabilities, Contract, Effects, Halt, Input, Key, NodeId, Op, RaftEvent,
    ReadPath, Refusal, Reply, Request, RequestId, Response, RestartContract, Role, System, Timer,
    Value,
};
use squall_trace::{HealthResult, Inconclusive, InconclusiveCause, Verdict};

/// The circumstances of a request.
struct Call<'a> {
    node: NodeId,
    incarnation: u64,
    now: u64,
    op: &'a Op,
    /// The length of the key's current value.
    stored_bytes: usize,
    /// Whether a write has arrived since a node last started.
    has_written: bool,
}

enum Behavior {
    Serve,
    Ignore,
    /// Serves the request from an empty store.
    Forget,
    /// Does the same, but declares that the result may be stale.
    Lag,
    /// Returns the current value, but declares that it may be stale.
    Hedge,
    /// Executes the request, but doesn't reveal its outcome.
    Conceal,
    Refuse(Refusal),
    /// Takes this many milliseconds, and then refuses the request if another is still in progress.
    Compete(u64),
}

use Behavior::{Compete, Conceal, Forget, Hedge, Ignore, Lag, Refuse, Serve};

const FOLLOWER: Behavior = Refuse(Refusal::NotLeader { hint: 0 });

/// A fault that restarts every node after the workload's last write, and before the final reads.
const LATE_CRASH: &str = "[[fault]]\ncrash = { at = '1999ms', for = '1s', target = 'all' }";

#[derive(Clone)]
struct Config {
    behavior: fn(&Call<'_>) -> Behavior,
    /// The declared limit. A system that has one also supports appends.
    max_value_bytes: Option<u32>,
    /// The node that reports that it is the leader, if any does.
    leader: Option<NodeId>,
    /// All nodes share one store, which stands in for perfect replication.
    store: Rc<RefCell<BTreeMap<Key, Value>>>,
    /// The request with which each node is competing.
    in_progress: Rc<RefCell<BTreeMap<NodeId, (RequestId, Op)>>>,
    has_written: Rc<Cell<bool>>,
}

impl Config {
    fn new(behavior: fn(&Call<'_>) -> Behavior) -> Self {
        Config {
            behavior,
            max_value_bytes: None,
            leader: None,
            store: Rc::default(),
            in_progress: Rc::default(),
            has_written: Rc::default(),
        }
    }
}

/// A node that reports at most its role, like a server binary.
struct Node {
    config: Config,
    id: NodeId,
    incarnation: u64,
}

impl System for Node {
    type Config = Config;
    type Message = ();

    fn contract(config: &Config) -> Contract {
        let capabilities = Capabilities {
            cas: true,
            append: config.max_value_bytes.is_some(),
            ..Capabilities::NONE
        };
        let max_value_bytes = config.max_value_bytes;
        Contract {
            restart: RestartContract::Durable,
            capabilities,
            max_value_bytes,
            ..Contract::MINIMAL
        }
    }

    fn boot(config: &Config, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        config.has_written.set(false);
        if config.leader == Some(boot.id) {
            effects.emit(RaftEvent::Role { role: Role::Leader, term: 1, leader: boot.id });
        }
        Ok(Node { config: config.clone(), id: boot.id, incarnation: boot.incarnation })
    }

    fn handle(&mut self, now: u64, input: Input<()>, effects: &Effects<()>) {
        let mut in_progress = self.config.in_progress.borrow_mut();
        let (id, op, behavior) = match input {
            Input::Request { id, request: Request::Op { op, .. } } => {
                let stored_bytes = self.config.store.borrow().get(op.key()).map_or(0, Value::len);
                let call = Call {
                    node: self.id,
                    incarnation: self.incarnation,
                    now,
                    op: &op,
                    stored_bytes,
                    has_written: self.config.has_written.get(),
                };
                self.config.has_written.set(call.has_written || !op.is_read());
                let behavior = (self.config.behavior)(&call);
                (id, op, behavior)
            }
            Input::Timer(_) => {
                let (id, op) = in_progress.remove(&self.id).expect("the node is competing");
                (id, op, if in_progress.is_empty() { Serve } else { Refuse(Refusal::Overloaded) })
            }
            _ => return,
        };

        let execute = || {
            let mut store = self.config.store.borrow_mut();
            let (value, output) = op.apply(store.get(op.key()));
            store.extend(value.map(|value| (op.key().clone(), value)));
            output
        };
        let path = if matches!(behavior, Lag | Hedge) { ReadPath::Stale } else { ReadPath::Log };
        let output = match behavior {
            Serve | Hedge => execute(),
            Forget | Lag => op.apply(None).1,
            Ignore => return,
            Conceal => {
                execute();
                return effects.reply(id, Reply::Unknown("concealed"));
            }
            Compete(millis) => {
                in_progress.insert(self.id, (id, op));
                return effects.set_timer(Timer("done"), millis * 1_000_000, false);
            }
            Refuse(refusal) => return effects.reply(id, Reply::Failed(refusal)),
        };
        let response = Response::Output(output);
        effects.reply(id, Reply::Ok { response, index: 0, path });
    }
}

/// Runs three nodes without faults. The only client starts at n1, and stays there while it is served.
fn run(extra: &str, behavior: fn(&Call<'_>) -> Behavior) -> RunReport {
    run_with_clients(1, extra, behavior)
}

fn run_with_clients(clients: u64, extra: &str, behavior: fn(&Call<'_>) -> Behavior) -> RunReport {
    run_configured(clients, extra, &Config::new(behavior))
}

fn run_configured(clients: u64, extra: &str, config: &Config) -> RunReport {
    let text = format!(
        "about = 'A test.'\n\
         cluster = {{ nodes = 3, clients = {clients} }}\n\
         limits = {{ duration = '2s', recovery-deadline = '2s' }}\n\
         [workload]\nkeys = 3\nroam = 0\npace = {{ closed = {{ think = '10ms' }} }}\n\
         mix = {{ get = 2, put = 2, cas = 1 }}\n{extra}"
    );
    let scenario = squall_scenario::parse_scenario("test.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    let plan = squall_simulator::build_plan(&scenario, 1);
    squall_simulator::simulate::<Node>(&plan, config, &mut |_| {})
}

#[track_caller]
fn assert_fails(report: &RunReport, signature: &str, words: &str) {
    let first = report.verdict.violations().first();
    let first = first.unwrap_or_else(|| panic!("{:?}", report.verdict));
    assert_eq!(first.signature, signature, "{}", first.message);
    assert!(first.message.contains(words), "{}", first.message);
}

#[test]
fn replicas_that_all_serve_reads_pass_without_a_note() {
    let report = run("", |_| Serve);
    assert_eq!((report.verdict, report.availability.notes), (Verdict::Pass, Vec::new()));
}

#[test]
fn replica_that_does_not_serve_the_final_reads_fails() {
    let behaviors: [fn(&Call<'_>) -> Behavior; 4] = [
        |call| if call.node == 3 { Ignore } else { Serve },
        |call| if call.node == 3 { FOLLOWER } else { Serve },
        |call| if call.node == 3 && call.op.key() == "k2" { Ignore } else { Serve },
        |call| if call.node == 3 && call.incarnation > 0 { Ignore } else { Serve },
    ];
    for behavior in behaviors {
        let message = "n3 is running but does not serve the final reads, unlike {n1 n2}";
        assert_fails(&run("", behavior), "liveness/not-converged", message);
    }
}

#[test]
fn reads_that_may_have_been_forwarded_compare_nothing() {
    let report = run("", |_| Serve);
    assert_eq!(report.health[0].result, HealthResult::Met);
    assert_eq!(crate::gaps(&report), ["contents not tested (no-digest)"]);
}

#[test]
fn replica_that_refuses_one_kind_of_write_until_it_restarts_fails() {
    let report = run("", |call| match (call.node, call.incarnation, call.op) {
        (3, 0, Op::Cas { .. }) => Refuse(Refusal::Overloaded),
        _ => Serve,
    });
    assert_fails(&report, "liveness/no-write", "n3 is running but does not serve any cas");

    let health: Vec<String> = report.health.iter().map(ToString::to_string).collect();
    let expected = [
        "service violated at {n3}",
        "membership not tested (no-change)",
        "contents not tested (ended-early)",
        "upgrade not tested (one-release)",
    ];
    assert_eq!(health, expected);
}

#[test]
fn quorum_that_has_crashed_by_itself_is_not_blamed_on_faults() {
    let report = run("", |call| if call.node == 3 { Ignore } else { panic!("a bug") });
    assert_eq!(report.health[0].result, HealthResult::EndedEarly, "{:?}", report.verdict);
}

#[test]
fn replica_that_loses_every_race_between_writes_passes() {
    // In the health check, n3 refuses whenever n2 writes at the same time.
    let report = run_with_clients(3, "", |call| match (call.node, call.op) {
        _ if call.now < 2_000_000_000 => Serve,
        (2, Op::Cas { .. }) => Compete(40),
        (3, Op::Cas { .. }) => Compete(20),
        _ => Serve,
    });
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!(report.health[0].result, HealthResult::Met);
}

#[test]
fn system_that_writes_only_at_its_leader_passes() {
    let report = run("", |call| if call.node == 1 || call.op.is_read() { Serve } else { FOLLOWER });
    assert_eq!(report.verdict, Verdict::Pass);
}

#[test]
fn node_that_leads_no_group_may_redirect_unless_its_peers_forward() {
    // n1 and n2 each lead the Raft group of half the keys.
    fn is_leader(call: &Call<'_>) -> bool {
        call.node == 1 + u64::from(call.op.key().last().unwrap() % 2)
    }
    fn is_other_leader(call: &Call<'_>) -> bool {
        call.node != 3 && !is_leader(call)
    }
    let splits: [fn(&Call<'_>) -> Behavior; 2] = [
        |call| if is_leader(call) { Serve } else { FOLLOWER },
        |call| if is_other_leader(call) { Serve } else { FOLLOWER },
    ];
    for behavior in splits {
        assert_eq!(run("", behavior).verdict, Verdict::Pass);
    }

    let report =
        run("", |call| if call.node == 3 && !call.op.is_read() { FOLLOWER } else { Serve });
    assert_fails(&report, "liveness/no-write", "n3 is running but does not serve any cas");
}

#[test]
fn follower_that_neither_serves_nor_redirects_fails() {
    let report = run("", |call| match call.node {
        1 => Serve,
        2 => FOLLOWER,
        _ => Ignore,
    });
    let message = "n3 is running but does not answer the final reads, unlike {n1 n2}";
    assert_fails(&report, "liveness/not-converged", message);
}

#[test]
fn diverged_replica_fails() {
    let report = run("", |call| if call.node == 3 && call.op.is_read() { Forget } else { Serve });
    let found = report.verdict.violations();
    assert!(
        found.iter().any(|violation| violation.signature.check_name() == "linearizable"),
        "{found:?}"
    );
}

#[test]
fn value_is_only_lost_if_a_quorum_keeps_returning_an_older_one() {
    let report = run("", |call| if call.node == 3 && call.op.is_read() { Lag } else { Serve });
    assert_fails(&report, "liveness/not-converged", "n3 is running but does not catch up");
    assert_eq!(report.verdict.violations().len(), 1, "{:?}", report.verdict);

    let report = run("", |call| if call.node > 1 && call.op.is_read() { Lag } else { Serve });
    let mut found = report.verdict.violations().iter();
    assert!(
        found.any(|found| found.signature.check_name() == "linearizable"),
        "{:?}",
        report.verdict
    );
}

#[test]
fn stale_reads_may_need_a_write_after_a_restart() {
    let behavior = |call: &Call<'_>| match call.op.is_read() {
        true if call.has_written => Hedge,
        true => Lag,
        false => Serve,
    };

    // A write always follows the final power failure, so only the earlier crash needs an extra one.
    for (fault, expected) in
        [("", vec!["stale-reads"]), (LATE_CRASH, vec!["stale-reads", "write-after-stale-read"])]
    {
        let report = run(fault, behavior);
        assert_eq!(report.verdict, Verdict::Pass, "{fault}");
        assert_eq!(crate::exemptions(&report), expected, "{fault}");
    }
}

#[test]
fn single_replica_that_lags_until_a_write_fails() {
    let report = run(LATE_CRASH, |call| match call.op.is_read() {
        true if call.node == 3 && !call.has_written => Lag,
        true => Hedge,
        false => Serve,
    });
    assert_fails(&report, "liveness/not-converged", "n3 is running but does not catch up");
    assert_eq!(crate::exemptions(&report), ["stale-reads"]);
}

#[test]
fn value_is_lost_if_the_leader_alone_lacks_it() {
    let lags_at_n3 =
        |call: &Call<'_>| if call.node == 3 && call.op.is_read() { Lag } else { Serve };
    for (leader, expected) in [(1, "liveness"), (3, "durability")] {
        let config = Config { leader: Some(leader), ..Config::new(lags_at_n3) };
        let verdict = run_configured(1, "", &config).verdict;
        let found = &verdict.violations()[0];
        assert_eq!(found.signature.check_name(), expected, "{verdict:?}");
    }
}

#[test]
fn replica_that_catches_up_late_passes() {
    let report =
        run("", |call| if call.node == 3 && call.now < 4_000_000_000 { Ignore } else { Serve });
    assert_eq!((report.verdict, report.availability.notes), (Verdict::Pass, Vec::new()));
    let usual = run("", |_| Serve).availability.recoveries.count();
    assert_eq!(report.availability.recoveries.count(), usual, "waiting for n3 is not an outage");
}

#[test]
fn system_that_reads_only_at_its_leader_passes_with_a_note() {
    let behaviors: [fn(&Call<'_>) -> Behavior; 2] = [
        |call| if call.node == 1 { Serve } else { FOLLOWER },
        |call| if call.node == 1 { Serve } else { Ignore },
    ];
    for behavior in behaviors {
        let report = run("", behavior);
        assert_eq!(crate::gaps(&report)[0], "service not tested (leader-only) at {n2 n3}");
        assert_eq!(report.verdict, Verdict::Pass);
    }
}

#[test]
fn change_of_leader_during_the_reads_is_not_a_stuck_replica() {
    // The final reads begin at 2 s, so both leaders serve some in the first round.
    let report = run("", |call| match call.node {
        1 if call.now < 2_150_000_000 => Serve,
        2 if call.now > 2_000_000_000 => Serve,
        _ => FOLLOWER,
    });
    assert_eq!(crate::gaps(&report)[0], "service not tested (leader-only) at {n3}");
    assert_eq!(report.verdict, Verdict::Pass);
}

#[test]
fn refusal_of_a_declared_operation_fails() {
    let report = run("", |call| match call.op {
        Op::Cas { .. } => Refuse(Refusal::Unsupported),
        _ => Serve,
    });
    let words = "n3: unsupported, although the contract declares `cas`";
    assert_fails(&report, "liveness/no-write", words);
}

#[test]
fn refusal_of_a_size_that_the_contract_allows_fails() {
    let behavior = |call: &Call<'_>| match call.op.key() == "k1" && !call.op.is_read() {
        true => Refuse(Refusal::TooLarge),
        false => Serve,
    };
    let words = "n3: too-large, which is either a bug or a limit that the contract lacks";
    assert_fails(&run("", behavior), "liveness/no-write", words);

    let limited = Config { max_value_bytes: Some(1000), ..Config::new(behavior) };
    let words = "n3: too-large, although the contract's `max_value_bytes` allows that size";
    assert_fails(&run_configured(1, "", &limited), "liveness/no-write", words);

    let report =
        run("", |call| if call.op.key() == "k1" { Refuse(Refusal::TooLarge) } else { Serve });
    assert_fails(&report, "liveness/no-read", "n3: too-large, although the request has no value");
}

#[test]
fn refusal_of_a_long_key_names_its_size_and_the_setting() {
    let limited =
        |call: &Call<'_>| if call.op.key().len() > 250 { Refuse(Refusal::TooLarge) } else { Serve };

    let report = run("key-bytes = 300", limited);
    for words in ["get the 300-byte key k", "a bug or a limit that `--set workload.key-bytes=0`"] {
        assert_fails(&report, "liveness/no-read", words);
    }
    assert_eq!(run("key-bytes = 250", limited).verdict, Verdict::Pass);
}

#[test]
fn stall_names_the_operation_and_each_reply() {
    let report = run("", |call| match call.node {
        _ if call.op.key() != "k1" || !matches!(call.op, Op::Cas { .. }) => Serve,
        1 => Refuse(Refusal::Overloaded),
        2 => FOLLOWER,
        _ => Ignore,
    });
    let words = "(cas k1; n1: overloaded, n2: not-leader, n3: no reply)";
    assert_fails(&report, "liveness/no-write", words);
}

#[test]
fn operation_that_only_one_node_accepts_is_tried_elsewhere() {
    let report = run("", |call| match call.op {
        Op::Cas { .. } if call.node != 3 => Refuse(Refusal::Unsupported),
        _ => Serve,
    });
    assert_eq!(report.verdict, Verdict::Pass);
}

#[test]
fn follower_that_redirects_reads_but_ignores_writes_fails() {
    let report = run("", |call| match call.node {
        1 => Serve,
        3 if !call.op.is_read() => Ignore,
        _ => FOLLOWER,
    });
    assert_eq!(report.verdict.violations()[0].nodes, [3]);
}

#[test]
fn large_write_that_has_failed_must_succeed_at_its_own_size() {
    const LARGE: &str = "retry-refused = false\nlarge-values = { chance = 0.2, bytes = 600 }";
    fn refuse_large_until(call: &Call<'_>, end: u64) -> Behavior {
        let is_large = call.op.value().is_some_and(|value| value.len() > 500);
        if is_large && call.now < end { Refuse(Refusal::Overloaded) } else { Serve }
    }

    let report = run(LARGE, |call| refuse_large_until(call, u64::MAX));
    assert_fails(&report, "liveness/no-write", "with 600 bytes; n1: overloaded");
    assert_eq!(run(LARGE, |call| refuse_large_until(call, 2_000_000_000)).verdict, Verdict::Pass);
}

#[test]
fn store_that_refuses_every_write_or_every_full_swap_fails() {
    let report = run("", |call| if call.op.is_read() { Serve } else { Refuse(Refusal::TooLarge) });
    assert_fails(&report, "liveness/no-write", "too-large");

    // A compare-and-swap with an expected value is twice as large as any other write.
    let report = run("", |call| match call.op.expected_value() {
        Some(Some(_)) => Refuse(Refusal::TooLarge),
        _ => Serve,
    });
    assert_fails(&report, "liveness/no-write", "too-large");
}

/// Runs a store that declares a limit, and refuses each write after which a value exceeds 100 bytes.
fn run_limited(declared: u32, workload: &str) -> RunReport {
    run_declaring(declared, workload, |call| {
        let kept = if matches!(call.op, Op::Append { .. }) { call.stored_bytes } else { 0 };
        match call.op.value() {
            Some(value) if kept + value.len() > 100 => Refuse(Refusal::TooLarge),
            _ => Serve,
        }
    })
}

/// Runs a store that supports appends, and declares a limit on the size of its values.
fn run_declaring(declared: u32, workload: &str, behavior: fn(&Call<'_>) -> Behavior) -> RunReport {
    let text = format!(
        "about = 'a test'\ncluster = {{ nodes = 3, clients = 1 }}\n\
         limits = {{ duration = '1s', recovery-deadline = '2s' }}\n[workload]\nkeys = 1\n{workload}"
    );
    let scenario = squall_scenario::parse_scenario("test.toml", &text, &[]).unwrap();
    let config = Config { max_value_bytes: Some(declared), ..Config::new(behavior) };
    let plan = squall_simulator::build_plan(&scenario, 1);
    squall_simulator::simulate::<Node>(&plan, &config, &mut |_| {})
}

fn count_too_large(report: &RunReport) -> usize {
    let refused = Outcome::Failed(Refusal::TooLarge.name().into());
    report.history.operations.iter().filter(|operation| operation.outcome == refused).count()
}

#[test]
fn values_are_reduced_to_the_declared_limit_which_must_work() {
    for size in ["value-bytes = 600", "large-values = { chance = 0.5, bytes = 600 }"] {
        let workload = format!("mix = {{ get = 1, put = 1 }}\n{size}");
        let report = run_limited(100, &workload);
        assert_eq!((&report.verdict, count_too_large(&report)), (&Verdict::Pass, 0));
        assert!(report.unsupported.keys().any(|feature| feature.reason.contains("size of values")));

        assert_fails(&run_limited(101, &workload), "liveness/no-write", "too-large");
    }
}

#[test]
fn append_may_only_be_refused_if_it_would_exceed_the_declared_limit() {
    let workload = "mix = { get = 1, append = 1 }";
    let report = run_limited(100, workload);
    assert!(count_too_large(&report) > 0, "{:?}", report.counters);
    assert_eq!(report.verdict, Verdict::Pass);

    assert_fails(&run_limited(200, workload), "liveness/no-write", "too-large");
}

#[test]
fn replicas_are_only_spared_an_append_that_may_exceed_the_declared_limit() {
    fn ignore_appends_at_n3(call: &Call<'_>) -> Behavior {
        if call.node == 3 && matches!(call.op, Op::Append { .. }) { Ignore } else { Serve }
    }
    let with_limit =
        |bytes| run_declaring(bytes, "mix = { get = 1, put = 1 }", ignore_appends_at_n3);

    assert_eq!(with_limit(63).verdict, Verdict::Pass);
    assert_fails(&with_limit(64), "liveness/no-write", "n3");
}

#[test]
fn run_in_which_most_writes_are_unknown_says_so() {
    let conceal = |call: &Call<'_>| match call.op.is_read() || call.now.is_multiple_of(5) {
        true => Serve,
        false => Conceal,
    };
    let Verdict::Inconclusive(Inconclusive { cause: InconclusiveCause::UnknownOutcomes, reason }) =
        run("", conceal).verdict
    else {
        panic!("no fault explains it")
    };
    assert!(
        reason.contains("writes succeeded") && reason.contains("there was no fault"),
        "{reason}"
    );

    let report = run("[[fault]]\ncrash = { at = '1s', for = '10ms', target = 'n3' }", conceal);
    assert_eq!(report.verdict, Verdict::Pass);
    let [LivenessNote::MostlyUnsuccessful { class: "writes", succeeded, total }] =
        report.availability.notes[..]
    else {
        panic!("{:?}", report.availability.notes)
    };
    assert!(succeeded > 0 && 3 * succeeded < total, "{succeeded} of {total}");
}
