//! Tests that a library follows the rules that servers depend on.

use squall_simulator::RunReport;
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{
    BootContext, Contract, Effects, Halt, HaltReason, Input, Nanos, NodeId, ReadPath, Reply,
    Request, Response, RestartContract, System, Timer,
};
use squall_trace::{Event, EventKind, Phase};

const TICK: Timer = Timer("tick");
const EXIT: Timer = Timer("exit");

/// The node that sends heartbeats to the other two.
const LEADER: NodeId = 2;

/// A node that has no data and no status. It keeps serving for a second after it is asked to stop.
struct Node {
    id: NodeId,
    /// The reason that it then gives for its exit.
    exit: HaltReason,
}

impl System for Node {
    type Config = HaltReason;
    type Message = ();

    fn contract(_: &HaltReason) -> Contract {
        Contract { restart: RestartContract::Durable, ..Contract::MINIMAL }
    }

    fn boot(exit: &HaltReason, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        effects.set_timer(TICK, 10 * MILLISECOND, true);
        Ok(Node { id: boot.id, exit: *exit })
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        match input {
            Input::Request { id, request: Request::Op { op, .. } } => {
                let response = Response::Output(op.apply(None).1);
                effects.reply(id, Reply::Ok { response, index: 0, path: ReadPath::Log });
            }
            Input::Stop => effects.set_timer(EXIT, SECOND, false),
            Input::Timer(EXIT) => {
                effects.halt(Halt { reason: self.exit, detail: "shutting down".into() })
            }
            Input::Timer(TICK) if self.id == LEADER => {
                effects.send(1, ());
                effects.send(3, ());
            }
            _ => {}
        }
    }
}

/// Runs three nodes for 200 ms, with one `fault`.
fn run(exit: HaltReason, fault: &str, seed: u64, observer: &mut dyn FnMut(&Event)) -> RunReport {
    let text = format!(
        "about = 'A test.'
         cluster = {{ nodes = 3, clients = 1 }}
         workload.mix = {{ get = 1 }}
         limits = {{ duration = '200ms', probe = 0, final-power-failure = false }}
         [[fault]]
         {fault}"
    );
    let scenario = squall_scenario::parse_scenario("test.toml", &text, &[]);
    let scenario = scenario.unwrap_or_else(|error| panic!("{}", error.render(false)));
    squall_simulator::simulate::<Node>(
        &squall_simulator::build_plan(&scenario, seed),
        &exit,
        observer,
    )
}

#[test]
fn run_waits_for_the_result_of_a_graceful_stop() {
    let stop = "crash = { at = '190ms', for = '1ms', node = 'n1', how = 'stop' }";

    let failed = run(HaltReason::Inconsistent, stop, 1, &mut |_| {}).verdict;
    assert!(failed.violations()[0].message.contains("shutting down"), "{failed:?}");

    let stopped = run(HaltReason::Stopped, stop, 1, &mut |_| {}).verdict;
    assert!(stopped.violations().is_empty(), "{stopped:?}");
}

#[test]
fn fault_for_the_leader_hits_the_busiest_node_if_none_reports_its_role() {
    let crash = "crash = { at = '100ms', for = '10ms', target = 'leader' }";
    for seed in 1..=10 {
        let mut crashed = Vec::new();
        run(HaltReason::Stopped, crash, seed, &mut |event| {
            if let EventKind::Crash { node, .. } = event.kind {
                crashed.push(node);
            }
        });
        assert_eq!(crashed, [LEADER], "seed {seed}");
    }
}

#[test]
fn final_reads_reach_a_damaged_replica_that_reports_no_progress() {
    let wipe = "disk = { at = '100ms', for = '10ms', node = 'n3', what = 'wipe', unnoticed = true }
                [allow]
                data-loss = 1";
    for seed in 1..=10 {
        let mut is_reading = false;
        let mut was_read = false;
        let report = run(HaltReason::Stopped, wipe, seed, &mut |event| match event.kind {
            EventKind::Phase { name } => is_reading = name == Phase::FinalReads,
            EventKind::Attempt { to: 3, .. } => was_read |= is_reading,
            _ => {}
        });

        assert_eq!(report.effective_faults, 1);
        assert!(report.verdict.violations().is_empty(), "{:?}", report.verdict);
        assert!(was_read, "seed {seed}");
    }
}
