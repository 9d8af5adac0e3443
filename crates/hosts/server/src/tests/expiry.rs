//! Tests of the pause in which a server's locks, sessions and tokens expire.

use squall_system::options::SECOND;
use squall_trace::FaultKind;

use super::basic::{assert_basic_fails, run_basic};
use super::operator::{scripted, shell};
use super::*;

/// Returns a single node that exits once `wait` has returned.
fn exiting_after(wait: &str, keys: &str) -> Server {
    let script = format!("FIXTURE rename & {wait}; echo a lock has expired; exit 1");
    scripted(&script, &format!("single-node = true\n{keys}"))
}

fn single_node(keys: &str) -> Server {
    scripted("exec FIXTURE rename", &format!("single-node = true\n{keys}"))
}

/// Runs a basic `test`, which must pass. Returns the names of the actions, and `|` for the pause.
fn actions_of(server: &Server, test: &str) -> String {
    let text = server.basic_test(test).unwrap();
    let scenario = squall_scenario::parse_scenario("basic.toml", &text, &[]).unwrap();
    let run = simulate(server, &build_plan(&scenario, 1));
    assert_eq!(run.report.verdict, Verdict::Pass);

    let names = run.events.iter().filter_map(|event| match event {
        EventKind::ProgramStart { program, .. } => Some(&**program),
        EventKind::FaultStart { kind: FaultKind::Pause, .. } => Some("|"),
        _ => None,
    });
    Vec::from_iter(names).join(" ")
}

#[test]
fn timeout_of_an_hour_expires_unless_the_description_shortens_the_pause() {
    let server = exiting_after("sleep 3600", "");
    assert_basic_fails(&server, "expiry", "a lock has expired");
    assert_basic_fails(&server, "expiry", "shorten the pause (`max-pause`)");

    let shortened = exiting_after("sleep 3600", "max-pause = '50m'");
    assert_eq!(run_basic(&shortened, "expiry").verdict, Verdict::Pass);
}

#[test]
fn wall_clock_advances_too() {
    let wait = "end=$(($(date +%s) + 3600)); while [ $(date +%s) -lt $end ]; do sleep 10; done";
    assert_basic_fails(&exiting_after(wait, ""), "expiry", "a lock has expired");
}

#[test]
fn cleanup_a_minute_after_the_pause_is_seen() {
    assert_basic_fails(&exiting_after("sleep 600; sleep 60", ""), "expiry", "a lock has expired");

    // The second wait only begins with the end of the pause.
    let slower = exiting_after("sleep 600; sleep 120", "");
    assert_eq!(run_basic(&slower, "expiry").verdict, Verdict::Pass);
}

#[test]
fn pause_takes_no_steps_and_is_no_outage() {
    let steps = |keys: &str| {
        let report = run_basic(&single_node(keys), "expiry");
        assert_eq!(report.verdict, Verdict::Pass);
        assert_eq!(report.availability.notes, []);
        (report.steps, report.end_time)
    };
    let (long_steps, long_time) = steps("");
    let (short_steps, _) = steps("max-pause = '2m'");

    assert!(long_time > 3600 * SECOND);
    assert!(long_steps < short_steps + 100, "{long_steps} and {short_steps} steps");
}

#[test]
fn tasks_leave_their_work_behind_and_the_operator_renews_its_credentials() {
    // The tasks need a token that is younger than ten minutes.
    let task = "[ $(date +%s) -lt $(($(cat token) + 600)) ]";
    let tasks = shell("tasks.lock", task) + &shell("tasks.unlock", task);
    let login = "date +%s > token";

    let renewing = single_node(&(shell("on-start", login) + &tasks)).try_out(None).unwrap();
    for (test, before) in [("expiry", "lock unlock"), ("expiry-reversed", "lock unlock lock")] {
        let expected = format!("on-start {before} | on-start lock unlock on-start");
        assert_eq!(actions_of(&renewing, test), expected);
    }

    let expiring = single_node(&(shell("init", login) + &tasks)).try_out(None).unwrap();
    assert_basic_fails(&expiring, "expiry", "the task `lock` does not succeed");
    assert_basic_fails(&expiring, "expiry", "the task's `ok`, and if a token has expired");
}
