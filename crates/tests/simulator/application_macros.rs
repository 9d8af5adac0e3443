//! Tests `always!`, `sometimes!` and `buggify!`, and the contract for stopping on a disk error.

use std::collections::BTreeSet;

use squall::system::{
    BootContext, Contract, Effects, Halt, Input, Nanos, NodeStatus, Request, RestartContract,
    System,
};
use squall::trace::{EventKind, Phase};
use squall::{Simulation, SimulationReport, Sut, demo};
use squall_assert::{always, buggify, sometimes};
use squall_system::HaltReason;

/// Code that runs before each client operation.
type Hook = fn(&Effects<()>);

#[derive(Clone, Copy)]
struct Config {
    hook: Hook,
    stops_on_disk_error: bool,
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.stops_on_disk_error)
    }
}

/// The demo system, wrapped to run a hook before each client operation.
struct Hooked(demo::Node, Hook);

impl System for Hooked {
    type Config = Config;
    type Message = ();

    fn contract(config: &Config) -> Contract {
        let Config { stops_on_disk_error, .. } = *config;
        let disk_error_exits = &["cannot continue", "*: log is poisoned"];
        let restart = RestartContract::Durable;
        Contract { restart, stops_on_disk_error, disk_error_exits, ..Contract::MINIMAL }
    }

    fn boot(config: &Config, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        Ok(Hooked(demo::Node::boot(&demo::Config::default(), boot, effects)?, config.hook))
    }

    fn handle(&mut self, now: Nanos, input: Input<()>, effects: &Effects<()>) {
        if matches!(input, Input::Request { request: Request::Op { .. }, .. }) {
            (self.1)(effects);
        }
        self.0.handle(now, input, effects);
    }

    fn status(&self) -> NodeStatus {
        self.0.status()
    }
}

fn simulation(stops_on_disk_error: bool, hook: Hook) -> Simulation {
    let sut = Sut::new::<Hooked>("hooked", "1", move |_| Config { hook, stops_on_disk_error });
    Simulation::new(sut, "steady").set("cluster.nodes", 1).set("limits.duration", "200ms")
}

fn signatures(report: &SimulationReport) -> Vec<String> {
    report.violations().iter().map(|violation| violation.signature.to_string()).collect()
}

/// Returns the times at which the `buggify!` point named `point` fired.
fn firings(report: &SimulationReport, point: &str) -> Vec<Nanos> {
    let fired = |kind: &EventKind| matches!(kind, EventKind::Buggify { name, .. } if name == point);
    report.events().iter().filter(|event| fired(&event.kind)).map(|event| event.at).collect()
}

#[test]
fn false_assertion_is_a_violation() {
    let hook: Hook = |_| {
        always!(1 < 2, "holds");
        always!(2 < 1, "is-ordered", "found {}", 7);
    };
    let report = simulation(false, hook).run(0).unwrap();
    assert_eq!(report.violations()[0].message, "n1 failed the assertion `is-ordered`: found 7");
    assert_eq!(signatures(&report)[0], "sut/assertion#is-ordered");
}

#[test]
fn coverage_points_count_hits_and_include_unreached_ones() {
    let hook: Hook = |_| {
        sometimes!(true, "common");
        sometimes!(false, "rare");
    };
    let report = simulation(false, hook).run(0).unwrap();
    let is_request =
        |event: &&squall::trace::Event| matches!(event.kind, EventKind::Request { .. });
    let requests = report.events().iter().filter(is_request).count() as u32;
    let coverage: Vec<_> = report.application_coverage().collect();
    assert_eq!(coverage, [("app/common", requests), ("app/rare", 0)]);
}

#[test]
fn fault_points_fire_in_some_runs_and_only_during_the_fault_phase() {
    let simulation = simulation(false, |_| _ = buggify!("point"));
    let mut is_enabled = BTreeSet::new();
    for seed in 0..16 {
        let report = simulation.run(seed).unwrap();
        let is_recovery = |kind: &EventKind| *kind == EventKind::Phase { name: Phase::Recovery };
        let recovery = report.events().iter().find(|event| is_recovery(&event.kind)).unwrap().at;
        let firings = firings(&report, "point");
        assert!(firings.iter().all(|at| *at <= recovery), "{firings:?}");
        is_enabled.insert(!firings.is_empty());
    }
    assert_eq!(is_enabled.len(), 2);
}

#[test]
fn fault_points_are_independent_and_follow_the_scenario() {
    let run = |hook, probability| {
        let simulation = simulation(false, hook).set("cluster.buggify", probability);
        firings(&simulation.run(3).unwrap(), "point")
    };
    let alone: Hook = |_| _ = buggify!("point");
    assert!(!run(alone, 1).is_empty());
    assert_eq!(run(|_| _ = (buggify!("other"), buggify!("point")), 1), run(alone, 1));
    assert!(run(alone, 0).is_empty());
}

#[test]
fn contract_decides_whether_stopping_on_a_disk_error_is_a_violation() {
    let fault = "[{ disk = { at = '50ms', for = '50ms', node = 'n1', what = 'full', room = 0 } }]";
    let panics: Hook = |effects| effects.disk().append("wal", b"entry").unwrap();
    let halts: Hook = |effects| {
        if let Err(error) = effects.disk().append("wal", b"entry") {
            effects.halt(Halt::library_error(&error));
        }
    };
    for hook in [panics, halts] {
        let run = |accepts| simulation(accepts, hook).set("fault", fault).run(0).unwrap();
        let has_stopped = |report| signatures(report).iter().any(|sig| sig.starts_with("sut/"));
        let strict = run(false);
        let lenient = run(true);
        assert!(has_stopped(&strict) && !has_stopped(&lenient));
        let mut events = lenient.events().iter().map(|event| &event.kind);
        assert!(events.any(|kind| matches!(kind, EventKind::Disk { error: Some(_), .. })));
        assert!(matches!(events.next(), Some(EventKind::Exempt { .. })));
        assert!(matches!(
            events.next(),
            Some(EventKind::Halt { reason: HaltReason::DiskFailed, .. })
        ));
        assert!(events.any(|kind| matches!(kind, EventKind::Start { .. })));
    }
}

/// Runs a node whose disk is full for a moment, and which then has `duration` left.
fn run_with_full_disk(hook: Hook, duration: &str) -> SimulationReport {
    let fault = "[{ disk = { at = '50ms', for = '20ms', node = 'n1', what = 'full', room = 0 } }]";
    simulation(true, hook).set("limits.duration", duration).set("fault", fault).run(0).unwrap()
}

fn halt_if_append_fails(effects: &Effects<()>, message: &str) {
    if effects.disk().append("wal", b"x").is_err() {
        effects.halt(Halt::library_error(&message));
    }
}

#[test]
fn stop_that_does_not_name_the_disk_error_fails_with_the_declaration_that_would_exempt_it() {
    let panics: Hook = |effects| assert!(effects.disk().append("wal", b"x").is_ok(), "bad index 7");
    let halts: Hook = |effects| halt_if_append_fails(effects, "bad index 7");

    for (hook, expected) in [(panics, "sut/panic"), (halts, "sut/halt#library")] {
        let report = run_with_full_disk(hook, "1s");
        assert!(signatures(&report)[0].starts_with(expected), "{:?}", signatures(&report));
        assert_eq!(report.applied_exemptions(), []);

        let declaration = report.violations()[0].remarks[0].lines().last().unwrap();
        assert!(declaration.starts_with(r#"disk_error_exits: ["cannot continue", "*: log"#));
        assert!(declaration.ends_with(r#"bad index"]"#), "{declaration}");
    }
}

#[test]
fn declared_stop_is_exempt_just_after_a_disk_error() {
    let panics: Hook =
        |effects| assert!(effects.disk().append("wal", b"x").is_ok(), "log is poisoned");
    let halts: Hook = |effects| halt_if_append_fails(effects, "cannot continue");

    for hook in [panics, halts] {
        let report = run_with_full_disk(hook, "200ms");
        assert!(!signatures(&report).iter().any(|sig| sig.starts_with("sut/")), "{report}");
        assert_eq!(report.applied_exemptions()[0].exemption.name(), "disk-error-exit");
    }
}

#[test]
fn declared_stop_fails_long_after_a_disk_error() {
    let halts_later: Hook = |effects| {
        let disk = effects.disk();
        _ = disk.append("wal", b"x");
        if disk.len("wal").unwrap() > Some(2_000) {
            effects.halt(Halt::library_error(&"cannot continue"));
        }
    };

    let report = run_with_full_disk(halts_later, "60s");
    let halt = &report.violations()[0];
    assert_eq!(halt.signature.to_string(), "sut/halt#library");
    assert_eq!(halt.remarks, [""; 0]);

    let has_failed = |kind: &EventKind| matches!(kind, EventKind::Disk { error: Some(_), .. });
    assert!(report.events().iter().any(|event| has_failed(&event.kind)));
}

#[test]
fn panic_without_a_disk_error_is_always_a_violation() {
    let report = simulation(true, |_| panic!("unrelated")).run(0).unwrap();
    assert!(signatures(&report)[0].starts_with("sut/panic"));
}
