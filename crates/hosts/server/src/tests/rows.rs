//! Tests of the comparison of a server's rows before and after the final power failure.

use squall_history::linearizability::SearchLimits;
use squall_trace::{Event, EventKind, Verdict};

use super::operator::{scripted, shell, store};
use super::{Run, run, short_plan};
use crate::Server;

const SETTINGS: [(&str, &str); 2] = [("disk.survive", "0"), ("limits.recovery-deadline", "2s")];

/// Returns a server whose rows are the words in its file `rows`, as of its latest start. The word `t.ann` is
/// the row `ann` of the table `t`.
///
/// The node begins with the durable row `t.old`. It then runs `first`, and `later` in any other start.
/// `save` overwrites the file in place, so that the store's own syncs don't make that durable.
fn server_with_rows(first: &str, later: &str) -> Server {
    let script = format!(
        r#"save() {{ printf '%-100s' "$*" 1<> rows; }}
           if [ -e rows ]; then {later}; else save t.old; sync; {first}; fi
           table() {{ tr ' ' '\n' < rows | sed -n 's/^'$1'\.\(.*\)/"\1":1/p' | paste -sd, -; }}
           state='{{"state":{{"t":{{'$(table t)'}},"u":{{'$(table u)'}}}}}}'
           touch store; grep -v ^state= store > keys; echo "state=$state" | cat keys - > store
           exec FIXTURE proxy {{id}}"#
    );
    scripted(&script, "digest = { request = 'GET /state', ok = '200 {digest}' }")
}

fn run_with_rows(first: &str, later: &str) -> Run {
    run(&server_with_rows(first, later), 1, "", &SETTINGS)
}

fn labels(run: &Run) -> Vec<String> {
    run.report.verdict.violations().iter().map(|found| found.label()).collect()
}

#[test]
fn rows_that_the_power_failure_loses_fail_for_each_table() {
    assert_eq!(run_with_rows("save t.old t.ann; sync", ":").report.verdict, Verdict::Pass);

    let run = run_with_rows("save t.old t.ann t.bob u.cat", ":");
    assert_eq!(labels(&run), ["durability/row-lost#t", "durability/row-lost#u"]);
    assert!(run.message().starts_with(r#"every replica had t["ann"] before"#), "{}", run.message());
    assert!(run.message().contains("(and 1 more in that table)"), "{}", run.message());

    // A check of the trace can't repeat the experiment, and keeps its result.
    let event = |(seq, kind)| Event { seq, at: seq, cause: Event::NO_CAUSE, kind };
    let mut events = (0..).zip(run.events).map(event);
    let plan = short_plan(1, "", &SETTINGS);
    let limits = SearchLimits::new(1_000_000);
    let found = squall_simulator::check_events(&plan, &mut events, &run.report.history, limits);
    assert_eq!(found, run.report.verdict.violations());
}

#[test]
fn violation_names_the_settings_that_repeat_its_control() {
    for (first, has_kill) in [("save t.old t.ann", false), ("save", true)] {
        let server = server_with_rows(first, ":");
        let failed = run(&server, 1, "", &SETTINGS);
        let remark = &failed.report.verdict.violations()[0].remarks[0];
        let flags = remark.split('`').nth(1).expect("the remark has flags");
        let settings = flags.split(' ').filter_map(|word| word.split_once('='));
        let control = run(&server, 1, "", &Vec::from_iter(settings.chain(SETTINGS)));

        // The control has the original's events up to the power failure, and passes without testing durability.
        let is_crash = |event: &EventKind| matches!(event, EventKind::Crash { .. });
        let shared = failed.events.iter().position(is_crash).expect("the power has failed");
        assert_eq!(control.events[..shared], failed.events[..shared]);
        assert_eq!(control.events.iter().any(is_crash), has_kill, "{flags}");
        assert_eq!(control.report.verdict, Verdict::Pass);
        let untested = Vec::from_iter(control.report.untested_checks());
        assert!(untested.contains(&("durability", "`limits.rows-at` replaces it")), "{untested:?}");
    }
}

#[test]
fn row_that_any_restart_loses_fails() {
    let run = run_with_rows(":", "save");
    assert_eq!(labels(&run), ["durability/row-lost#t"]);
    assert!(run.message().contains("leave them out of the `digest`"), "{}", run.message());
}

#[test]
fn row_may_expire_during_the_power_failure() {
    let digest = r#"[ -e seen ] || row='"lease":1'; : > seen; echo '{"state":{"t":{'$row'}}}'"#;
    assert_eq!(
        run(&store(&shell("digest", digest)), 1, "", &SETTINGS).report.verdict,
        Verdict::Pass
    );
}

#[test]
fn deleted_row_that_returns_fails() {
    assert_eq!(run_with_rows("save; sync", ":").report.verdict, Verdict::Pass);
    assert_eq!(labels(&run_with_rows("save", ":")), ["durability/row-returned#t"]);
}

#[test]
fn node_may_add_rows_in_each_start_but_that_excuses_no_other_table() {
    let registers = "save $(cat rows) u.$(date +%N)";
    assert_eq!(run_with_rows(":", registers).report.verdict, Verdict::Pass);
    assert_eq!(labels(&run_with_rows("save", registers)), ["durability/row-returned#t"]);
}
