//! Tests that the clients' retries don't make a cluster that works look stuck.

use squall_bugs::{EffectFilter, Effects, InjectionPoint, NodeInput};
use squall_node::RaftNode;
use squall_system::options::SECOND;
use squall_system::{Input, Nanos, Op, Refusal, Reply, Request, System};
use squall_trace::{EventKind, Verdict};

use crate::scripted::{Run, scenario};

/// Returns whether `input` is a request for a read.
fn is_read(input: &NodeInput) -> bool {
    matches!(input, Input::Request { request: Request::Op { op: Op::Get { .. }, .. }, .. })
}

/// A node that refuses reads for the first ten seconds, which is long enough for ideal conditions.
struct RefusesReadsAtFirst;

impl EffectFilter for RefusesReadsAtFirst {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        match input {
            Input::Request { id, .. } if is_read(&input) && now < 10 * SECOND => {
                effects.reply(id, Reply::Failed(Refusal::Overloaded));
            }
            input => node.handle(now, input, effects),
        }
    }
}

/// Runs a workload of writes, so that only the final reads are refused.
fn refuse_final_reads() -> Run {
    let scenario = scenario("workload.mix = { put = 1 }", &[("cluster.clients", "1")]);
    Run::with_injection(InjectionPoint::Filter(|| Box::new(RefusesReadsAtFirst)), &scenario)
}

#[test]
fn final_read_that_times_out_is_repeated() {
    let run = refuse_final_reads();
    assert_eq!(run.report.verdict, Verdict::Pass);
    assert!(!run.all("k:op.fail t:>2s").is_empty(), "no read timed out");
}

#[test]
fn operation_that_times_out_under_ideal_conditions_skips_no_node() {
    let run = refuse_final_reads();
    let ideal_since = run.first("k:probe.start").seq;
    let timeouts = run.all("k:op.fail");
    assert!(timeouts.iter().filter(|timeout| timeout.seq > ideal_since).count() > 1);

    // Each attempt goes to the next node, or to the same one if the deadline has cut it short.
    let mut targets = Vec::new();
    for attempt in run.all("k:op.attempt t:<10s") {
        if let EventKind::Attempt { to, .. } = attempt.kind
            && attempt.seq > ideal_since
        {
            targets.push(to);
        }
    }
    targets.dedup();
    assert!(targets.is_sorted_by(|previous, next| *next == previous % 3 + 1), "{targets:?}");
}

/// A node that never answers its first read, and says that the session of the second has expired.
#[derive(Default)]
struct ExpiresSession {
    reads: u32,
}

impl EffectFilter for ExpiresSession {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        if !is_read(&input) {
            return node.handle(now, input, effects);
        }

        self.reads += 1;
        match (self.reads, input) {
            (1, _) => {}
            (2, Input::Request { id, .. }) => {
                effects.reply(id, Reply::Failed(Refusal::SessionExpired));
            }
            (_, input) => node.handle(now, input, effects),
        }
    }
}

#[test]
fn read_whose_session_expires_between_attempts_continues_in_a_new_one() {
    let workload = "workload = { read = 'log', mix = { get = 1 }, op-timeout = '5s' }";
    let scenario = scenario(workload, &[("cluster.nodes", "1"), ("cluster.clients", "1")]);
    let bug = InjectionPoint::Filter(|| Box::new(ExpiresSession::default()));
    let run = Run::with_injection(bug, &scenario);

    assert_eq!(run.all("k:op.reply op:c1.1 session-expired").len(), 1);
    assert_eq!(run.all("k:op.ok op:c1.1").len(), 1);
}
