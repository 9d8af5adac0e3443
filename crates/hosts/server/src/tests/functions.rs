//! Tests of stalls at functions, and of function coverage.

use std::process::Command;

use squall_scenario::{Fault, Scenario, parse_scenario};
use squall_simulator::build_plan;
use squall_simulator::shrink::{
    DEFAULT_MAX_EVENTS, ShrinkProgress, ShrinkResult, TRIGGER_PASS, shrink,
};
use squall_trace::{EventKind, InconclusiveCause};

use super::operator::scripted;
use super::{Directory, Run, fixture, load, run};

fn stall(keys: &str) -> String {
    format!("fault = [{{ thread-stall = {{ at = '50ms', for = '60ms', node = 'n1', {keys} }} }}]")
}

fn scenario(rest: &str) -> Scenario {
    let text = format!("about = 'A test.'\ncluster = {{ nodes = 1, clients = 0 }}\n{rest}");
    parse_scenario("test.toml", &text, &[]).unwrap()
}

fn stalls(run: &Run) -> Vec<&str> {
    let stalls = run.events.iter().filter_map(|event| match event {
        EventKind::ThreadStall { call, .. } => Some(&**call),
        _ => None,
    });
    stalls.collect()
}

#[test]
fn stall_at_a_function_exposes_a_race_behind_a_launch_script() {
    let server = scripted("FIXTURE race", "");
    let third = run(&server, 1, &stall("function = 'linux::successor', call = 3"), &[]);
    assert_eq!(stalls(&third), ["server_fixture::linux::successor"]);
    assert_eq!(third.signature(), "sut/halt#lost-update");

    let never = run(&server, 1, &stall("function = 'successor', call = 100"), &[]);
    assert!(never.report.verdict.violations().is_empty());
    assert_eq!(never.report.missed[0].reason, "the node did not reach the function");
}

fn shrink_race(
    faults: &str,
    on_progress: &mut dyn FnMut(&ShrinkProgress<'_>) -> bool,
) -> ShrinkResult {
    let server = fixture(&["race"]);
    let swarm = "swarm = [{ thread-stall = { every = '40ms', for = '30ms', target = 'any', function = '*' } }]";
    let plan = build_plan(&scenario(&format!("limits.duration = '1s'\n{swarm}\n{faults}")), 1);
    let signature = "sut/halt#lost-update".parse().unwrap();

    shrink(
        &plan,
        &signature,
        u64::MAX,
        &mut |plan, observer| server.run(plan, None, observer),
        on_progress,
    )
    .unwrap()
}

#[test]
fn crash_loses_its_needless_faults_in_a_few_runs() {
    let server = fixture(&["race"]);
    let text = format!(
        "limits.duration = '1s'
         swarm = [{{ jump = {{ every = '2ms', by = '1us', target = 'any' }} }}]
         {}",
        stall("function = 'successor', call = 3")
    );
    let result = shrink(
        &build_plan(&scenario(&text), 1),
        &"sut/halt#lost-update".parse().unwrap(),
        DEFAULT_MAX_EVENTS,
        &mut |plan, observer| server.run(plan, None, observer),
        &mut |_| true,
    );

    let ShrinkResult { size: [before, after], runs, .. } = result.unwrap();
    assert!(before.faults > 100 && after.faults == 1 && runs <= 10, "{after:?} in {runs} runs");
    assert!(after.events <= before.events);
}

#[test]
fn shrinking_can_be_stopped_while_it_chooses_triggers() {
    let mut started_at = None;
    let pauses = "[[fault]]\npause = { at = '30ms', for = '1us', node = 'n1' }\n".repeat(3);
    let result = shrink_race(&pauses, &mut |progress| {
        progress.pass == TRIGGER_PASS && *started_at.get_or_insert(progress.runs) == progress.runs
    });
    assert!(result.size[1].faults > 1);
    assert!(result.runs <= started_at.unwrap() + 1, "{} runs", result.runs);
}

#[test]
fn shrinking_names_the_random_function() {
    let result =
        shrink_race("", &mut |progress| ["late steps", "functions"].contains(&progress.pass));
    for planned in result.best.scenario.faults {
        let Fault::ThreadStall(stall) = planned.fault else { panic!("{planned:?}") };
        assert_eq!(stall.function.unwrap(), "server_fixture::linux::successor");
    }
}

#[test]
fn unknown_function_is_an_error_with_suggestions() {
    let error = fixture(&["race"]).check_scenario(&scenario(&stall("function = 'sucessor'")));
    let error = error.unwrap_err().to_string();
    assert!(error.contains("names are:\n  server_fixture::linux::successor"), "{error}");
}

#[test]
fn coverage_lists_what_never_ran_without_changing_the_run() {
    let server = fixture(&["race"]);
    let measured = run(&server, 1, "node.function-coverage = true", &[]).report;
    assert_eq!(measured.hash, run(&server, 1, "", &[]).report.hash);

    let functions = server.measured_functions(&scenario("node.function-coverage = true"));
    for (suffix, is_reached) in [("::successor", true), ("::reread", false)] {
        let (package, _, id) =
            functions.iter().find(|(_, name, _)| name.ends_with(suffix)).unwrap();
        assert_eq!(package, "server_fixture::linux");
        assert_eq!(measured.reached_functions.contains(id), is_reached, "{suffix}");
    }
}

#[test]
#[ignore = "needs Go"]
fn goroutine_is_parked_only_where_that_is_safe() {
    let directory = Directory::new();
    let source = directory.write("main.go", include_str!("parking.go"));
    let program = directory.path().join("parking");
    let mut build = Command::new("go");
    build.args(["build", "-ldflags=-s -w", "-o"]).args([&program, &source]);
    assert!(build.status().unwrap().success());

    let description = format!(
        "command = [{program:?}]\nsingle-node = true\nelection-timeout = '100ms'\n\
         log.ready = 'ready'\nenv.GODEBUG = 'clobberfree=1'"
    );
    let server = load(&description).unwrap();

    // The other goroutines collect garbage meanwhile, which must spare the arguments.
    let parked = run(&server, 1, &stall("function = 'main.verify'"), &[]);
    assert_eq!(parked.signature(), "Pass");
    parked.assert_logged("overtaken");

    let pinned = run(&server, 1, &stall("function = 'main.whilePinned'"), &[]);
    assert!(stalls(&pinned).is_empty() && pinned.report.verdict.violations().is_empty());

    let broken = run(&server, 1, &stall("function = 'main.breakRuntime'"), &[]);
    assert_eq!(broken.report.verdict.inconclusive_cause(), Some(InconclusiveCause::Unsupported));

    let functions = server.measured_functions(&scenario("node.function-coverage = true"));
    let names: Vec<&str> = functions.iter().map(|(_, name, _)| name.as_str()).collect();
    assert!(names.contains(&"main.verify") && !names.contains(&"main.isLate"), "{names:?}");
}
