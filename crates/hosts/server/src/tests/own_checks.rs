//! Tests that the user's workload, final check and tasks run as written, and that a result says if not.

use squall_trace::account::{Account, NoteKind};

use super::basic::{assert_basic_fails, run_basic};
use super::operator::{THREE_NODES, scripted, shell, store};
use super::*;

fn notes_on_own_checks(account: &Account) -> Vec<String> {
    let notes = account.notes.iter().filter(|note| note.kind == NoteKind::OwnCheck);
    notes.map(ToString::to_string).collect()
}

#[test]
fn basic_test_runs_the_workload_through_a_restart_of_each_node() {
    assert!(store("").basic_test("workload").is_none());
    assert_basic_fails(&store(&shell("workload", "echo lost a job; exit 1")), "workload", "a job");

    // Only the setting with frequent snapshots lets the server start.
    let keys = shell("workload", "sleep {seconds}") + "settings.interval = [1000, 10]";
    let server = scripted("[ {interval} = 10 ] && exec FIXTURE proxy {id}", &keys);
    let text = server.basic_test("workload").unwrap();
    let scenario = squall_scenario::parse_scenario("basic.toml", &text, &[]).unwrap();
    let run = simulate(&server, &build_plan(&scenario, 1));
    assert_eq!(run.report.verdict, Verdict::Pass);

    let events = run.events.iter();
    let events = events.skip_while(|event| !matches!(event, EventKind::ProgramStart { .. }));
    let events = events.take_while(|event| !matches!(event, EventKind::ProgramExit { .. }));
    let starts = events.filter(|event| matches!(event, EventKind::Start { .. }));
    assert_eq!(Vec::from_iter(starts.filter_map(|event| event.subject().node)), [1, 2, 3]);
}

#[test]
fn account_says_in_how_many_runs_the_workload_ran() {
    let server = store(&shell("workload", "true"));
    let with = run_basic(&server, "workload").totals();
    let without = run_basic(&server, "graceful-stop").totals();
    let notes = |runs: &[_]| notes_on_own_checks(&Account::new(runs));

    assert_eq!(notes(std::slice::from_ref(&with)), [""; 0]);
    assert_eq!(
        notes(std::slice::from_ref(&without)),
        ["not tested, because `workload.external` is false: workload"]
    );
    assert_eq!(notes(&[with, without.clone(), without]), ["the `workload` ran in 1 of 3 runs"]);
}

#[test]
fn check_only_has_to_ask_the_nodes_that_owe_an_answer() {
    let with = |keys: &str| load(&format!("{keys}\n{}", defects::description(""))).unwrap();

    // The test loses n1.
    let listed = shell("check", "[ {healthy} = 127.0.0.12,127.0.0.13 ] && [ {id} = 2 ]");
    assert_eq!(run_basic(&with(&listed), "lost-node").verdict, Verdict::Pass);
    let request = with("check.request = 'POST /digest'");
    assert_eq!(run_basic(&request, "lost-node").verdict, Verdict::Pass);

    // A node that is up must still pass the check.
    let failing = with("check.request = 'GET /absent'");
    assert_basic_fails(&failing, "lost-node", "`check` must only ask those in `{healthy}`");

    let elsewhere = load(&(description(&[]) + &shell("workload", "echo {healthy}")));
    assert!(elsewhere.unwrap_err().to_string().contains("{healthy}"));
}

#[test]
fn task_runs_on_each_node_that_it_targets() {
    let server = store("tasks.mark = { request = 'PUT /mark/{id}' }");
    for (target, count) in [("all", 3), ("any", 1)] {
        let fault = format!(
            "fault = [{{ task = {{ at = '100ms', name = 'mark', target = '{target}' }} }}]"
        );
        let events = run(&server, 1, &fault, &[THREE_NODES]).events;

        let nodes = events.iter().filter_map(|event| match event {
            EventKind::ProgramStart { about, .. } => Some(*about),
            _ => None,
        });
        assert_eq!(BTreeSet::from_iter(nodes).len(), count, "{target}");
    }
}

#[test]
fn recipe_in_the_guide_finds_a_task_that_has_no_effect() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../book/src/guide/servers.md");
    let page = fs::read_to_string(path).unwrap();
    let block = |language: &str| {
        let mut blocks = page.split("```").filter_map(|block| block.strip_prefix(language));
        blocks.find(|block| block.contains("restore.py")).unwrap()
    };

    // The fixture stands in for the guide's server. It acknowledges every restore, but the one for
    // the node `forgetful` goes to another key.
    let signature = |forgetful: &str| {
        let key = format!("{{'lost' if node == '{forgetful}' else 'catalog'}}");
        let script = block("python")
            .replace(r#""POST", f"/restore/"#, &format!(r#""PUT", f"/{key}/"#))
            .replace("/kv/catalog", "/catalog")
            .replace("== 200:  #", "== 204:  #")
            .replace("8000", "80");

        let directory = Directory::new();
        directory.write("restore.py", &script);
        let text = description(&["proxy", "{id}"]) + block("toml,ignore");
        let server = Server::load(&directory.write("fixture.toml", &text)).unwrap();

        let faults = "fault = [{ task = { at = '100ms', name = 'restore', node = 'n1' } },
                               { task = { at = '1s', name = 'restore', node = 'n2' } }]";
        run(&server, 1, faults, &[THREE_NODES, ("limits.duration", "2s")]).signature()
    };

    assert_eq!(signature("none"), "Pass");
    for forgetful in ["127.0.0.11", "127.0.0.12"] {
        assert_eq!(signature(forgetful), "sut/assertion#a-restore-has-an-effect");
    }
}
