//! Tests of `Sut::with_workload`, on systems with plain adapters.

#![cfg(target_os = "linux")]
// A workload may use the facilities that these lints ban.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[path = "workload/connections.rs"]
mod connections;

use std::collections::HashSet;
use std::error::Error;
use std::time::{Duration, Instant, SystemTime};

use squall::scenario::{Assertion, MILLISECOND, SECOND, ScenarioSource};
use squall::system::{
    BootContext, Contract, Effects, Halt, Input, Nanos, NodeStatus, Op, Output, Request, System,
};
use squall::trace::{EventKind, Outcome, Phase};
use squall::{Client, InconclusiveCause, Simulation, SimulationReport, Sut, Verdict, demo};
use squall_assert::{always, sometimes};
use squall_node::{Config, RaftNode};

type Ended = Result<(), Box<dyn Error>>;

fn on_demo(workload: impl AsyncFn([Client; 1]) -> Ended + Send + Sync + 'static) -> Simulation {
    Simulation::new(demo::sut().with_workload(workload), "steady").set("limits.duration", "200ms")
}

fn raft() -> Sut {
    Sut::new::<RaftNode>("raft", "1", |scenario| Config::from_settings(&scenario.node_settings()))
}

fn scenario(text: &str) -> ScenarioSource {
    ScenarioSource::toml("test", &format!("about = 'x'\n{text}"))
}

fn get() -> Op {
    Op::Get { key: "mine".into() }
}

fn put() -> Op {
    Op::Put { key: "mine".into(), value: "1".into() }
}

/// Reads until the faults are over, and then until a read succeeds.
async fn read([client]: [Client; 1]) -> Ended {
    while !client.is_ending() {
        client.call(get()).await;
        client.sleep(20 * MILLISECOND).await;
    }
    while !matches!(client.call(get()).await.outcome, Outcome::Ok { .. }) {}
    Ok(())
}

#[track_caller]
fn passing(simulation: &Simulation) -> SimulationReport {
    let run = simulation.run(0).unwrap();
    assert!(run.passed(), "{run}");
    run
}

#[track_caller]
fn doubt(simulation: &Simulation) -> InconclusiveCause {
    match simulation.run(0).unwrap().verdict() {
        Verdict::Inconclusive(why) => why.cause,
        other => panic!("{other:?}"),
    }
}

/// Returns the times at which the workload's clients have invoked their calls.
fn call_times(run: &SimulationReport) -> Vec<Nanos> {
    let events = run.events().iter();
    let calls = events.filter(
        |event| matches!(event.kind, EventKind::Invoke { id, .. } if id.is_from_workload()),
    );
    calls.map(|event| event.at).collect()
}

/// Appends to a key, and finally compares its length with the calls that may have done so.
async fn count([a, b]: [Client; 2]) -> Ended {
    async fn add(client: &Client) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        while !client.is_ending() {
            let op = Op::Append { key: "count".into(), value: "+".into() };
            let nodes = Vec::from_iter(client.nodes().iter());
            let done = match nodes.get(client.random(0..2 * nodes.len() as u64) as usize) {
                Some(node) => client.call_at(*node, op).await,
                None => client.call(op).await,
            };
            outcomes.push(done.outcome);
            client.sleep(client.random(0..80 * MILLISECOND)).await;
        }
        outcomes
    }

    let outcomes = <[_; 2]>::from(tokio::join!(add(&a), add(&b))).concat();
    let least = outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Ok { .. })).count();
    let most = outcomes.iter().filter(|outcome| !matches!(outcome, Outcome::Failed(_))).count();
    loop {
        let done = a.call(Op::Get { key: "count".into() }).await;
        if let Outcome::Ok { output: Output::Value(value), .. } = done.outcome {
            let total = value.unwrap_or_default().len();
            always!((least..=most).contains(&total), "count", "{total} is not in {least}..={most}");
            return Ok(());
        }
    }
}

#[test]
fn correct_system_passes_swarm_which_aims_at_the_clients() {
    let simulation = Simulation::new(raft().with_workload(count), "swarm")
        .set("limits.duration", "2s")
        .set("workload.pace.closed.think", "100ms");

    let mut is_cut_off = false;
    for run in simulation.run_seeds(0..12).unwrap() {
        assert!(run.passed(), "{run}");
        is_cut_off |= run.events().iter().any(|event| event.to_json().contains("w2>n1"));
    }
    assert!(is_cut_off);
}

#[test]
fn only_the_workload_judges_its_calls() {
    let sut = demo::sut().with_workload(count);
    let simulation = Simulation::new(sut, "steady").set("limits.duration", "300ms");
    let run = passing(&simulation);
    assert!(!call_times(&run).is_empty());
    assert!(run.history().operations.iter().all(|operation| !operation.id.is_from_workload()));

    let labels = |simulation: Simulation| {
        let run = simulation.inject_bug("lost-writes").run(0).unwrap();
        Vec::from_iter(run.violations().iter().map(|found| found.signature.to_string()))
    };
    assert_eq!(labels(simulation.clone().set("cluster.clients", 0)), ["sut/assertion#count"]);
    assert!(labels(simulation).iter().any(|label| label.starts_with("linearizable/")));
}

#[test]
fn select_hash_order_and_clocks_repeat_exactly() {
    let simulation = on_demo(async |[client]| {
        let mut choices = String::new();
        for _ in 0..20 {
            choices.push(tokio::select! { () = async {} => 'a', () = async {} => 'b' });
        }
        let order = HashSet::<u32>::from_iter(0..20);
        let task = tokio::spawn(async { (Instant::now(), SystemTime::now()) });
        client.call(Op::call("mine", format!("{choices} {order:?} {:?}", task.await?))).await;
        Ok(())
    });

    let call = |seed| {
        let run = simulation.run(seed).unwrap();
        assert!(run.passed() && run.replay(|_| {}), "{run}");
        let mut lines = run.events().iter().map(|event| event.to_json());
        let line = lines.find(|line| line.contains("op.invoke") && line.contains("w1.1")).unwrap();
        line.split_once(r#""in":"#).unwrap().1.to_owned()
    };
    assert_eq!(call(0), call(0));
    assert_ne!(call(0)[..20], call(1)[..20]);
}

#[test]
fn clocks_show_the_true_time_under_clock_faults() {
    let sut = demo::sut().with_workload(async |[client]| {
        let start = Instant::now();
        for _ in 0..5 {
            tokio::time::sleep(Duration::from_millis(70)).await;
            let done = client.call(get()).await;
            assert_eq!(done.returned_at, client.now());
            assert!(start.elapsed().as_nanos().abs_diff(client.now().into()) < 100);
        }
        Ok(())
    });
    let faults = "limits.duration = '1s'
        fault = [{ drift = { at = '1ms', for = '1s', target = 'all', rate = 0.5 } }]";
    passing(&Simulation::new(sut, scenario(faults)));
}

#[test]
fn workload_that_does_no_work_does_not_pass() {
    assert_eq!(doubt(&on_demo(async |_| Ok(()))), InconclusiveCause::NothingTested);

    let stuck = on_demo(async |_| std::future::pending().await);
    assert_eq!(doubt(&stuck), InconclusiveCause::UnfinishedProgram);

    let endless = on_demo(async |[client]| {
        loop {
            client.call(get()).await;
            client.sleep(SECOND).await;
        }
    });
    assert_eq!(doubt(&endless), InconclusiveCause::UnfinishedProgram);
}

#[test]
fn workload_does_not_pass_if_the_cluster_is_lost_before_its_final_check() {
    let faults = "cluster.nodes = 3\nlimits.duration = '1s'\nallow.data-loss = 2
        fault = [{ destroy = { at = '800ms', node = 'n1' } }, { destroy = { at = '800ms', node = 'n2' } }]";
    let simulation = Simulation::new(raft().with_workload(read), scenario(faults));
    assert_eq!(doubt(&simulation), InconclusiveCause::UnfinishedProgram);
    passing(&simulation.set("workload.external", false));
}

#[test]
fn error_or_panic_fails_the_run() {
    let in_task = on_demo(async |_| {
        tokio::spawn(async { panic!("no") });
        std::future::pending().await
    });
    for simulation in
        [on_demo(async |_| Err("no".into())), on_demo(async |_| panic!("no")), in_task]
    {
        let run = simulation.run(0).unwrap();
        let [found] = run.violations() else { panic!("{run}") };
        assert_eq!(found.signature.to_string(), "sut/assertion#workload");
        assert!(
            found.message.starts_with("the workload failed the assertion `workload`: no"),
            "{run}"
        );
    }
}

#[test]
fn panic_in_a_destructor_of_an_unfinished_workload_is_contained() {
    struct Panics;

    impl Drop for Panics {
        fn drop(&mut self) {
            panic!("too late");
        }
    }

    let simulation = on_demo(async |_| {
        let _guard = Panics;
        std::future::pending().await
    });
    assert_eq!(doubt(&simulation), InconclusiveCause::UnfinishedProgram);
}

#[test]
fn task_that_has_a_client_outlives_the_function() {
    let simulation = on_demo(async |clients| {
        clients[0].call(get()).await;
        tokio::spawn(async { always!(read(clients).await.is_err(), "detached") });
        Ok(())
    });
    let run = simulation.run(0).unwrap();
    assert_eq!(run.violations()[0].signature.to_string(), "sut/assertion#detached");
}

#[test]
fn misuse_is_a_setup_error() {
    let error = |simulation: Simulation| simulation.run(0).map(drop).unwrap_err().to_string();
    let missing_node = on_demo(async |[client]| {
        client.call_at(60, get()).await;
        Ok(())
    });
    assert!(error(missing_node).contains("it called n60"));

    let shared_key = on_demo(async |[client]| {
        client.call(Op::Put { key: "k0".into(), value: "1".into() }).await;
        Ok(())
    });
    assert!(error(shared_key).contains("belongs to the built-in clients"));

    let second_runtime = on_demo(async |_| {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(())
    });
    assert!(error(second_runtime).contains("second runtime"));
}

#[test]
fn dropped_call_neither_starts_nor_answers_the_next() {
    let run = passing(
        &on_demo(async |[client]| {
            for _ in 0..2 {
                let _ = tokio::time::timeout(Duration::from_millis(1), client.call(put())).await;
            }
            assert_eq!(client.call(get()).await.op, get());
            Ok(())
        })
        .set("net.delay", "10ms"),
    );
    assert_eq!(call_times(&run).len(), 2);
}

#[test]
fn refusal_of_the_only_attempt_is_a_failure() {
    passing(&on_demo(async |[client]| {
        assert_eq!(client.call_at(2, put()).await.outcome, Outcome::Failed("not-leader".into()));
        assert!(matches!(client.call_at(1, put()).await.outcome, Outcome::Ok { .. }));
        Ok(())
    }));
}

#[test]
fn calls_are_held_from_the_end_of_the_faults_until_the_final_writes() {
    let text = "cluster.nodes = 3\nlimits = { duration = '1s', idle = true }";
    let run = passing(&Simulation::new(raft().with_workload(read), scenario(text)));
    let start_of = |name| run.events().iter().find(|event| event.kind == EventKind::Phase { name });
    let released = start_of(Phase::FinalWrites).unwrap().at;

    let times = call_times(&run);
    assert!(released > 2 * SECOND && times.contains(&released));
    assert!(times.iter().all(|at| *at <= SECOND || *at >= released), "{times:?}");
}

/// The demo system, which promises a reply to every request but never answers a call.
struct Silent(demo::Node);

impl System for Silent {
    type Config = demo::Config;
    type Message = ();

    fn contract(config: &demo::Config) -> Contract {
        let mut contract = demo::Node::contract(config);
        contract.capabilities.always_replies = true;
        contract
    }

    fn boot(config: &demo::Config, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        demo::Node::boot(config, boot, effects).map(Silent)
    }

    fn handle(&mut self, now: Nanos, input: Input<()>, effects: &Effects<()>) {
        if !matches!(input, Input::Request { request: Request::Op { op: Op::Call { .. }, .. }, .. })
        {
            self.0.handle(now, input, effects);
        }
    }

    fn status(&self) -> NodeStatus {
        self.0.status()
    }
}

#[test]
fn call_that_waits_is_no_failure_of_liveness() {
    let sut = Sut::new::<Silent>("silent", "1", |_| demo::Config::default());
    let text = "limits.duration = '5s'
        workload = { attempt-timeout = '100s', op-timeout = '100s', pace.closed.think = '200ms' }";
    let watching = sut.clone().with_workload(async |[client]| {
        let watch = client.call(Op::call("mine", "watch")).await;
        assert!(matches!(watch.outcome, Outcome::Unknown(_)));
        read([client]).await
    });
    assert_eq!(passing(&Simulation::new(watching, scenario(text))).liveness_notes().count(), 0);

    // The same silence toward a built-in client is a failure.
    let run = Simulation::new(sut, scenario(text)).set("workload.model", "queue").run(0).unwrap();
    assert_eq!(run.violations()[0].signature.check_name(), "liveness");
}

#[test]
fn fault_cuts_off_only_the_client_that_it_names() {
    let sut = demo::sut().with_workload(async |[a, b]| {
        a.sleep(100 * MILLISECOND).await;
        let (first, second) = tokio::join!(a.call(put()), b.call(put()));
        sometimes!(true, "called");
        assert!(matches!(
            (first.outcome, second.outcome),
            (Outcome::Unknown(_), Outcome::Ok { .. })
        ));
        Ok(())
    });
    let cutting = |client| {
        let fault = format!("{{ at = '1ms', for = '900ms', pairs = [['{client}', 'all']] }}");
        let text = format!("limits.duration = '1s'\nfault = [{{ partition = {fault} }}]");
        Simulation::new(sut.clone(), scenario(&text))
    };

    let run = passing(&cutting("w1").assert(Assertion::never("k:op.ok client:w1").unwrap()));
    assert_eq!(Vec::from_iter(run.application_coverage()), [("app/called", 1)]);

    let run = cutting("w3").run(0).unwrap();
    assert!(run.not_tested().any(|(fault, why)| fault == "partition" && why.contains("client")));
}

#[test]
fn scenario_that_turns_the_workload_off_says_so() {
    let run = passing(&on_demo(async |_| Err("no".into())).set("workload.external", false));
    assert!(run.not_tested().any(|(item, _)| item == "workload"));
}
