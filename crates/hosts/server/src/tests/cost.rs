//! Tests of what a run costs, and of the probes that need further simulations.

use std::process::Command;
use std::time::Duration;

use squall_scenario::{Fault, FaultTarget, Plan, ScriptedFault};
use squall_simulator::build_plan;
use squall_simulator::shrink::{DEFAULT_MAX_EVENTS, RunSize, ShrinkResult, shrink};
use squall_system::options::SECOND;
use squall_trace::{Event, Verdict};

use super::operator::{scripted, shell, store};
use super::{Directory, Run, defects, load, run};

impl Run {
    fn phases(&self) -> Vec<&str> {
        self.cost.phases.iter().map(|(phase, _)| *phase).collect()
    }

    fn starts(&self, program: &str) -> u64 {
        self.cost.programs.iter().find(|cost| cost.name == program).map_or(0, |cost| cost.starts)
    }
}

#[test]
fn cost_counts_every_start_and_tells_failed_calls_from_others() {
    let script = "for i in $(seq 5000); do [ -e /missing/$i ]; done; exec FIXTURE rename";
    let run = run(&scripted(script, ""), 1, "", &[]);
    assert_eq!(run.signature(), "Pass");

    // The second start follows the final power failure.
    assert_eq!([run.starts("seq"), run.starts("server-fixture")], [2, 2], "{:?}", run.cost);
    let (failed, others) = run.cost.calls.split_first().unwrap();
    assert!(failed.has_failed && (10_000..10_100).contains(&failed.count), "{failed:?}");
    assert!(others.iter().any(|call| call.name == "fsync" && !call.has_failed), "{others:?}");
}

#[test]
fn phases_and_programs_account_for_the_same_time() {
    let run = run(&scripted("exec FIXTURE rename", ""), 1, "", &[]);
    let phases =
        ["startup", "faults", "recovery", "final-reads", "final-writes", "durability-check"];
    assert_eq!(run.phases(), phases);

    let total = run.cost.phases.iter().map(|(_, time)| time).sum();
    assert!((95..=100).contains(&run.cost.share_of_time(total)), "{:?}", run.cost);
    let server = &run.cost.programs[0];
    assert!(server.name == "server-fixture" && server.cpu_time > Duration::ZERO, "{server:?}");
}

/// Runs a server whose first start stops serving at 100 ms for this many `seconds`. The outage is
/// suspicious before 1.9 s, and the fault phase ends at 3 s.
fn run_with_outage(seconds: &str, faults: &str) -> Run {
    let script = format!(
        "[ -e once ] && exec FIXTURE mmap; : > once; sync; FIXTURE mmap & server=$!
         sleep 0.1; kill -STOP $server; sleep {seconds}; kill -CONT $server; wait"
    );
    let settings = [
        ("limits.duration", "3s"),
        ("limits.available-within", "1s"),
        ("limits.recovery-deadline", "4s"),
        // These conditions are already ideal.
        ("disk.sync", "1ms"),
        ("net.delay", "1ms"),
        ("workload.op-timeout", "500ms"),
        ("workload.pace.closed.think", "50ms"),
    ];
    run(&scripted(&script, ""), 1, faults, &settings)
}

const PAUSE: &str =
    "[[fault]]\noptional = true\npause = { at = '1900ms', for = '10ms', node = 'n1' }";

#[test]
fn outage_is_probed_only_if_a_fault_comes_before_its_end() {
    let undisturbed = run_with_outage("2", "");
    assert_eq!(undisturbed.signature(), "Pass");
    assert_eq!(undisturbed.simulations, 1);

    let disturbed = run_with_outage("2", PAUSE);
    assert_eq!(disturbed.signature(), "Pass");
    assert_eq!(disturbed.simulations, 2);
}

#[test]
fn limit_counts_from_the_suspicion_and_not_from_the_end_of_the_faults() {
    // The outage ends more than `limits.recovery-deadline` after it became suspicious, but less
    // than that after the fault phase.
    let signature = run_with_outage("6.2", "").signature();
    assert!(signature.starts_with("liveness/"), "{signature}");
}

#[test]
fn later_crash_does_not_rescue_a_stuck_server() {
    let crash_at = |time: &str| {
        let crash = format!("crash = {{ at = '{time}', for = '1ms', node = 'n1', how = 'kill' }}");
        run_with_outage("999", &format!("[[fault]]\n{crash}")).signature()
    };
    assert!(crash_at("2s").starts_with("liveness/"), "{}", crash_at("2s"));

    // This crash comes before the outage is suspicious.
    assert_eq!(crash_at("1s"), "Pass");
}

#[test]
fn outage_that_outlasts_the_fault_phase_is_probed() {
    let slow = run_with_outage("4", "");
    assert_eq!(slow.signature(), "Pass");
    assert!(slow.simulations > 1);

    let stuck = run_with_outage("999", "");
    assert!(stuck.signature().starts_with("liveness/"), "{}", stuck.signature());
    assert_eq!(stuck.simulations, 2);
}

#[test]
fn divergence_is_shrunk_with_a_short_wait_and_confirmed_with_the_full_one() {
    let server = store(&shell("digest", "echo {id}"));
    let text = "about = 'A test.'\ncluster = { nodes = 2, clients = 1 }\nworkload.keys = 1
                limits = { duration = '200ms', probe = 0, recovery-deadline = '5s' }";
    let plan = build_plan(&squall_scenario::parse_scenario("test.toml", text, &[]).unwrap(), 1);
    let signature = server.run(&plan, None, &mut |_| {}).verdict.signature().unwrap();

    for is_only_slow in [false, true] {
        let mut full_waits = Vec::new();
        let result = shrink(
            &plan,
            &signature,
            u64::MAX,
            &mut |plan, observer| {
                let mut report = server.run(plan, None, observer);
                let is_full = report.end_time > 5 * SECOND;
                if is_only_slow && is_full && !full_waits.is_empty() {
                    report.verdict = Verdict::Pass;
                }
                full_waits.push(is_full);
                report
            },
            // Turning off the absent workload changes nothing, so wait for a real reduction.
            &mut |progress| !progress.is_new_best || progress.pass == "background",
        )
        .unwrap();

        assert!(matches!(full_waits[..], [true, false, false, .., true]), "{full_waits:?}");
        assert_eq!(result.best.scenario.limits.recovery_deadline, 5 * SECOND);
        assert_eq!(result.size[0] == result.size[1], is_only_slow);
    }
}

/// Shrinks a failure on a fixture that aborts after a disk error.
fn shrink_abort(faults: &str, max_events: u64) -> ShrinkResult {
    shrink_defect("aborts-after-disk-error", "put = 1", faults, max_events)
}

/// Shrinks the first failure that the `faults` cause in the fixture with this defect and `mix` of operations.
fn shrink_defect(defect: &str, mix: &str, faults: &str, max_events: u64) -> ShrinkResult {
    shrink_until(defect, mix, faults, max_events, |_| false)
}

/// Like [`shrink_defect`], but stops once the size of the best run `is_enough`.
fn shrink_until(
    defect: &str,
    mix: &str,
    faults: &str,
    max_events: u64,
    is_enough: impl Fn(RunSize) -> bool,
) -> ShrinkResult {
    let server = load(&defects::description(defect)).unwrap();
    let text = format!(
        "about = 'A test.'
         cluster = {{ nodes = 3, clients = 1 }}
         workload = {{ keys = 1, mix = {{ {mix} }}, pace.closed.think = '100ms' }}
         limits = {{ duration = '8s', probe = 0 }}
         {faults}"
    );
    let plan = build_plan(&squall_scenario::parse_scenario("test.toml", &text, &[]).unwrap(), 1);
    let mut run = |plan: &Plan, observer: &mut dyn FnMut(&Event)| server.run(plan, None, observer);
    let signature = run(&plan, &mut |_| {}).verdict.violations()[0].signature.clone();
    shrink(&plan, &signature, max_events, &mut run, &mut |progress| !is_enough(progress.size))
        .unwrap()
}

#[test]
fn last_fault_that_struck_is_made_certain_and_moved_to_the_start() {
    let result = shrink_abort(
        "swarm = [{ pause = { every = '200ms', for = '20ms', target = 'any' } }]
         fault = [{ disk = { at = '5s', for = '3s', what = 'io-error', chance = '20%', target = 'follower' } }]",
        DEFAULT_MAX_EVENTS,
    );
    let ShrinkResult { size: [before, _], runs, is_minimal, is_thorough, .. } = result;
    assert!(before.faults > 20 && runs <= 10, "{runs} runs from {before:?}");
    assert!(is_minimal && !is_thorough && result.timing_notes.is_empty());

    let [ScriptedFault { at, fault: Fault::Disk(disk), .. }] = &result.best.scenario.faults[..]
    else {
        panic!("{:?}", result.best.scenario.faults)
    };
    assert!(*at < 3 * SECOND && matches!(disk.target, FaultTarget::Node(_)), "{at}: {disk:?}");
    assert!(disk.fault.chance == 1_000_000 && disk.fault.files.is_some(), "{disk:?}");
}

const TRIGGERED_DISK_ERROR: &str = "fault = [{ disk = { when = 'k:op.reply ok', for = '1s', what = 'io-error', target = 'subject' } }]";

#[test]
fn minimal_case_keeps_its_trigger_and_its_target() {
    let result = shrink_abort(TRIGGERED_DISK_ERROR, DEFAULT_MAX_EVENTS);
    let [fault] = &result.best.scenario.faults[..] else { panic!("{:?}", result.best) };
    assert!(fault.when.is_some() && fault.fault.needs_trigger(), "{fault:?}");
    assert!(result.is_minimal && result.runs <= 10, "{} runs", result.runs);
}

#[test]
#[ignore = "takes dozens of runs"]
fn nightly_limit_above_the_default_also_removes_operations() {
    let faults =
        "fault = [{ disk = { at = '2s', for = '1s', what = 'io-error', target = 'leader' } }]";
    let [_, quick] = shrink_abort(faults, DEFAULT_MAX_EVENTS).size;

    let is_halved = |size: RunSize| 2 * size.operations <= quick.operations;
    let limit = DEFAULT_MAX_EVENTS + 1;
    let thorough = shrink_until("aborts-after-disk-error", "put = 1", faults, limit, is_halved);
    assert!(
        thorough.is_thorough && is_halved(thorough.size[1]),
        "{:?} from {quick:?}",
        thorough.size
    );
}

#[test]
fn search_only_counts_as_stopped_if_the_limit_has_refused_a_run() {
    let whole = shrink_abort(TRIGGERED_DISK_ERROR, DEFAULT_MAX_EVENTS);

    // The last attempt removes the only fault. It passes, and so takes most of the events.
    let reached = shrink_abort(TRIGGERED_DISK_ERROR, whole.events * 3 / 4);
    assert!(reached.is_minimal);
    assert_eq!((reached.runs, reached.events), (whole.runs, whole.events));

    let refused = shrink_abort(TRIGGERED_DISK_ERROR, 1);
    assert!(!refused.is_minimal && refused.runs < whole.runs, "{} runs", refused.runs);
}

#[test]
fn fault_is_removed_although_the_failure_then_comes_much_later() {
    // Without the fault, only the final power failure loses the writes.
    let result = shrink_defect(
        "no-sync",
        "put = 1, get = 3",
        "disk = { survive = 0, tear = 0 }
         [[fault]]
         crash = { at = '2s', for = '10ms', target = 'all', how = 'power' }",
        DEFAULT_MAX_EVENTS,
    );
    let [before, after] = result.size;
    assert!(before.faults == 1 && after.faults == 0, "{before:?} to {after:?}");
    assert!(after.events > before.events, "{before:?} to {after:?}");
}

#[test]
#[ignore = "needs Go"]
fn monitor_dozes_until_a_goroutine_holds_up_the_others() {
    let directory = Directory::new();
    let source = directory.write("main.go", include_str!("monitor.go"));
    let program = directory.path().join("monitor");
    let build = Command::new("go").args(["build", "-o"]).args([&program, &source]).status();
    assert!(build.unwrap().success());

    let description = format!(
        "command = [{program:?}]\nsingle-node = true\nelection-timeout = '100ms'\nlog.ready = 'ready'"
    );
    let settings = [("limits.duration", "10s"), ("disk.sync", "100ms")];
    let run = run(&load(&description).unwrap(), 1, "", &settings);
    run.assert_logged("ticks during sync true");
    run.assert_logged("ticks during spin true");

    // Each of the 970 ticks would otherwise take a sleep, and further polls.
    let count = |name| {
        let calls = run.cost.calls.iter().filter(|call| call.name == name);
        calls.map(|call| call.count).sum::<u64>()
    };
    assert!(count("nanosleep") < 500, "{:?}", run.cost.calls);
    assert!(count("epoll_pwait") < 2500, "{:?}", run.cost.calls);
}
