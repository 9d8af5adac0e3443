//! Tests that the terminal, JSON, the pages and `cargo test` give the same account of a result.

use std::fs;

use serde_json::Value;
use squall::system::{BootContext, Contract, Effects, Halt, Input, Nanos, NodeStatus, System};
use squall::{Simulation, Sut, demo};
use squall_system::OptionSpec;
use squall_system::options::OptionKind;
use squall_trace::account::{Account, NoteKind};

use crate::html_report::embedded_data;
use crate::sweep::{run, summary};
use crate::sweep_resume::run_out_of_budget;
use crate::test_dir::{CompletedProcess, TestDir};

/// A scenario whose runs pass with an exemption, a relaxed key, and checks and faults that are idle.
const SCENARIO: &str = "about = 'A disk fails.'
cluster = { nodes = 3, clients = 2 }
workload.pace = { closed = { think = '20ms' } }
limits = { duration = '700ms', final-power-failure = false }
node.snapshot-every = 9999
[[fault]]
disk = { at = '400ms', for = '200ms', node = 'n2', what = 'io-error', chance = 1.0 }
[[swarm]]
links = { every = '50ms', for = '20ms', kind = 'Snapshot', loss = 1.0 }
";

/// The variable that makes a test play the part of the user's.
const IS_USERS_TEST: &str = "IS_USERS_TEST";

/// Runs the current test again as the user's, with the `variables`, and returns its stderr.
fn cargo_test(tmp: &TestDir, variables: &[(&str, &str)]) -> String {
    let program = std::env::current_exe().unwrap();
    let mut command = tmp.command(program.to_str().unwrap());
    command.args([std::thread::current().name().unwrap(), "--exact"]);
    command
        .env(IS_USERS_TEST, "1")
        .env_remove("CARGO_MANIFEST_DIR")
        .envs(variables.iter().copied());

    let result = CompletedProcess::from_output(command.output().unwrap());
    assert_eq!(result.code, 0, "{result:?}");
    result.stderr
}

/// If this is the user's test, runs the first `seeds` of `s.toml` and returns `true`.
fn play_users_test(seeds: u64) -> bool {
    let is_users = std::env::var_os(IS_USERS_TEST).is_some();
    if is_users {
        squall::test(squall_bugs::built_in_node(), "s.toml", seeds);
    }
    is_users
}

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Checks that `output` has exactly the lines of `account`, however they are wrapped.
#[track_caller]
fn assert_shows(output: &str, account: &Account, is_verbose: bool, flag: &str) {
    let lines = account.lines(is_verbose, flag).into_iter();
    let expected = String::from_iter(lines.map(|(label, text)| format!("{label} {text} ")));
    assert!(words(output).contains(expected.trim_end()), "expected {expected} in {output}");
    assert_eq!(output.matches("    note  ").count(), expected.matches("note ").count(), "{output}");
}

/// Checks that the terminal's `outputs` without and with `-v`, and `cargo test`, show the account in
/// `json`. Returns that account.
fn assert_terminals_agree(tmp: &TestDir, json: &Value, outputs: [String; 2]) -> Account {
    let account: Account = serde_json::from_value(json.clone()).unwrap();
    let kinds = Vec::from_iter(account.notes.iter().map(|note| note.kind));
    for kind in [NoteKind::Exemption, NoteKind::Relaxed, NoteKind::CheckOff, NoteKind::Remark] {
        assert!(kinds.contains(&kind), "{kind:?} is not in {account:?}");
    }
    assert!(account.held.contains(&"linearizable".to_owned()), "{account:?}");

    assert_shows(&outputs[0], &account, false, "-v");
    assert_shows(&outputs[1], &account, true, "-v");
    assert_shows(&cargo_test(tmp, &[]), &account, false, "SQUALL_VERBOSE=1");
    assert_shows(&cargo_test(tmp, &[("SQUALL_VERBOSE", "1")]), &account, true, "");
    account
}

#[test]
fn every_output_gives_the_same_account_of_a_run() {
    if play_users_test(1) {
        return;
    }
    let tmp = TestDir::empty("account-of-run");
    tmp.write("s.toml", SCENARIO);

    let json = run(&tmp, "run s.toml --seed 0 --trace t.jsonl --format json").json();
    let json = &json["details"]["account"];
    let outputs = ["", "-v"].map(|flag| run(&tmp, &format!("run s.toml --seed 0 {flag}")).stdout);
    assert_terminals_agree(&tmp, json, outputs);

    let page = run(&tmp, "report t.jsonl --out -").stdout;
    assert_eq!(embedded_data(&page)["about"]["account"], *json);
}

#[test]
fn every_output_gives_the_same_account_of_a_sweep_that_its_budget_cuts_short() {
    if play_users_test(2) {
        return;
    }
    let tmp = TestDir::empty("account-of-sweep");
    tmp.write("s.toml", SCENARIO);

    // The third seed never ends, so every budget that suffices for the first two has the same result.
    let line = "sweep s.toml --seeds 0..6 --chunk 2 --worker-fault hang:2 -j1 --hang-limit=1h";
    let sweep = |flag: &str, sign: &str| {
        let arguments = Vec::from_iter(line.split(' ').chain([flag]));
        run_out_of_budget(&tmp, &arguments, |result| result.stdout.contains(sign))
    };
    let totals = "0 failed, 2 passed, 1 abandoned, 3 not run";
    let outputs = ["--color=never", "-v"].map(|flag| sweep(flag, totals).stdout);
    let json = summary(&sweep("--format=json", r#""abandoned":[{"seed":2,"#));
    assert_eq!([&json["planned"], &json["run"], &json["pass"]], [6, 2, 2]);
    let account = assert_terminals_agree(&tmp, &json["account"], outputs);

    // Compare the text of the page, in which code has no backticks.
    let page = fs::read_to_string(tmp.path("out/report.html")).unwrap();
    let page = page.replace("<code>", "`").replace("</code>", "`");
    let texts = page.split('<').filter_map(|part| Some(part.split_once('>')?.1));
    let page = words(&Vec::from_iter(texts).join(" "));
    assert!(page.contains(&totals.replace(',', "")), "{page}");
    assert!(page.contains(&format!("held: {}", account.held.join(", "))), "{page}");
    for note in &account.notes {
        assert!(page.contains(&note.to_string()), "{note} is not in {page}");
    }
}

/// The demo system, with a workaround that does nothing.
struct Patched(demo::Node);

impl System for Patched {
    type Config = ();
    type Message = ();

    fn contract((): &()) -> Contract {
        const fn flag(key: &'static str) -> OptionSpec {
            OptionSpec::new(key, "A switch.", OptionKind::Flag, 1)
        }
        const OPTIONS: &[OptionSpec] = &[flag("workarounds"), flag("delay-purge")];

        let mut contract = demo::Node::contract(&demo::Config::default());
        contract.settings.options = OPTIONS;
        contract
    }

    fn boot((): &(), boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        demo::Node::boot(&demo::Config::default(), boot, effects).map(Patched)
    }

    fn handle(&mut self, now: Nanos, input: Input<()>, effects: &Effects<()>) {
        self.0.handle(now, input, effects);
    }

    fn status(&self) -> NodeStatus {
        self.0.status()
    }
}

#[test]
fn passing_test_says_that_production_lacks_its_workarounds() {
    if let Ok(is_on) = std::env::var("WORKAROUNDS") {
        let sut = Sut::new::<Patched>("patched", "1", |_| ()).with_workarounds(["delay-purge"]);
        let simulation = Simulation::new(sut, "steady").set("limits.duration", "200ms");
        return simulation.set("node.workarounds", is_on).check(0..1);
    }

    let tmp = TestDir::empty("account-of-workaround");
    for is_on in [true, false] {
        let output = cargo_test(&tmp, &[("WORKAROUNDS", &is_on.to_string())]);
        assert_eq!(output.contains("your production system still has the bugs"), is_on, "{output}");
    }
}

#[test]
fn failure_of_a_sweep_has_two_commands_of_which_the_first_prints_the_others() {
    let tmp = crate::sweep::sweep_dir("two-commands");
    let output = run(&tmp, "sweep wrong.toml --seeds 0..12 --out out").stdout;
    let commands = |output: &str| -> Vec<String> {
        output.lines().filter_map(|line| Some(line.split_once("  squall ")?.1.to_owned())).collect()
    };

    let printed = commands(&output);
    assert!(!printed.is_empty(), "{output}");
    for pair in printed.chunks(2) {
        assert!(pair[0].starts_with("inspect ") && pair[1].starts_with("run "), "{output}");
    }

    let others = commands(&run(&tmp, &printed[0]).stdout);
    let [shrink, keep] = &others[..] else { panic!("{others:?}") };
    assert!(shrink.starts_with("shrink out/") && keep.starts_with("corpus add out/"), "{others:?}");
    assert_eq!(run(&tmp, &format!("{shrink} --max-events 1k")).code, 0);
}
