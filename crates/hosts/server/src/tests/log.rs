//! Tests of forbidden and unusual log lines.

use squall_trace::{EventKind, Exemption};

use super::{INTERFACE, fixture_path, load, run};
use crate::Server;

/// Returns a server that runs a shell script before each start.
fn preceded_by(script: &str) -> Server {
    let command = ["sh", "-c", &format!("{script}; exec {} rename", fixture_path())];
    let interface = INTERFACE.replace("log = {", "log = { forbidden.corrupt = 'is corrupt',");
    load(&format!("single-node = true\ncommand = {command:?}{interface}")).unwrap()
}

#[test]
fn forbidden_line_fails_unless_the_node_has_read_damage() {
    let faults = "fault = [\
        { disk = { at = '80ms', for = '1ms', node = 'n1', what = 'bit-rot', files = 'data' } },\
        { crash = { at = '81ms', for = '1ms', node = 'n1', how = 'kill' } }]";
    let data_loss = [("allow.data-loss", "1"), ("allow.silent-loss", "1")];
    let script = "if [ -e data ]; then READ; echo it is corrupt; else echo intact > data; sync; fi";

    let unread = run(&preceded_by(&script.replace("READ", ":")), 1, faults, &data_loss);
    unread.assert_fails("sut/assertion#corrupt");

    let read = run(&preceded_by(&script.replace("READ", "read x < data")), 1, faults, &data_loss);
    read.assert_exempt(Exemption::DamagedNode);
    assert!(
        read.report
            .applied_exemptions
            .iter()
            .any(|applied| applied.detail.contains("logged `corrupt`"))
    );
}

#[test]
fn colors_are_removed_from_a_line_before_it_is_matched() {
    let server = preceded_by(r"printf '\033[31mERROR\033[0m\tit is \033[1mcorrupt\033[0m\n'");
    let outcome = run(&server, 1, "", &[]);

    outcome.assert_fails("sut/assertion#corrupt");
    assert!(outcome.events.iter().any(
        |event| matches!(event, EventKind::Log { text, .. } if &**text == "ERROR\tit is corrupt")
    ));
}

#[test]
fn long_line_is_matched_as_a_whole() {
    let outcome = run(&preceded_by("printf '%016380d is corrupt\\n' 0"), 1, "", &[]);
    outcome.assert_fails("sut/assertion#corrupt");
    assert!(outcome.log.iter().any(|line| line.ends_with("0 is corrupt")));
}

#[test]
fn text_across_two_events_of_a_long_line_is_not_missed() {
    let line = |text| preceded_by(&format!("printf '%01048570d {text}\\n' 0"));
    run(&line("is corrupt"), 1, "", &[]).assert_fails("sut/assertion#corrupt");

    let outcome = run(&line("mismatch"), 1, "assert = [{ never = 'k:log mismatch' }]", &[]);
    assert!(outcome.signature().contains("search for a shorter text"), "{}", outcome.signature());
}

#[test]
fn unfinished_line_is_checked_if_the_power_fails() {
    let server = preceded_by("[ -e said ] || { : > said; sync; printf 'it is corrupt'; sleep 9; }");
    let crash = "fault = [{ crash = { at = '90ms', for = '1ms', node = 'n1', how = 'power' } }]";
    run(&server, 1, crash, &[]).assert_fails("sut/assertion#corrupt (first-start)");
}

#[test]
fn only_lines_that_the_trial_never_saw_are_unusual() {
    let fault =
        "[[fault]]\ndisk = { at = '100ms', for = '190ms', node = 'n1', what = 'full', room = 0 }";
    let server = preceded_by("echo warning: it is $(date +%N)").try_out(None).unwrap();

    let mut unusual = Vec::new();
    for event in run(&server, 7, fault, &[("workload.mix", "{ put = 1 }")]).events {
        if let EventKind::Log { text, unusual: true, .. } = event {
            unusual.push(text.into_string());
        }
    }
    unusual.dedup();
    assert_eq!(unusual, ["fatal: No space left on device (os error 28)"]);
}

#[test]
fn different_lines_with_one_forbidden_name_are_different_violations() {
    let script = "echo page 1 is corrupt; echo page 2 is corrupt; echo the index is corrupt";
    let outcome = run(&preceded_by(script), 1, "", &[]);

    let messages = Vec::from_iter(outcome.report.verdict.violations().iter().map(|v| &v.message));
    assert_eq!(messages.len(), 2, "{messages:?}");
    assert!(messages[0].contains("page 1") && messages[1].contains("the index"), "{messages:?}");
}

#[test]
fn exit_with_a_message_in_another_script_is_named_after_it() {
    let outcome = run(&preceded_by("echo FATAL журнал 7 повреждён; exit 1"), 1, "", &[]);
    outcome.assert_fails("sut/halt#журнал-повреждён");
}

/// Returns a server that logs `mebibytes` in long lines when it first starts, and then a mismatch.
fn talkative(mebibytes: usize) -> Server {
    let lines = format!("yes $(printf %016383d 0) | head -n {}", mebibytes * 64);
    preceded_by(&format!(
        "[ -e said ] || {{ {lines}; echo other; echo mismatch; : > said; sync; }}"
    ))
}

#[test]
#[ignore = "slow"]
fn nightly_line_that_a_filter_selects_is_an_event_beyond_the_limit_on_recording() {
    let outcome = run(&talkative(65), 1, "assert = [{ never = 'k:log mismatch t:>0s' }]", &[]);
    outcome.assert_fails("assertion/too-many");
    assert!(!outcome.log.iter().any(|line| line == "other"));
}

#[test]
#[ignore = "it processes 256 MiB of output"]
fn nightly_selected_lines_beyond_their_limit_leave_the_run_without_a_verdict() {
    let outcome = run(&talkative(257), 1, "assert = [{ eventually = 'k:log 000' }]", &[]);
    assert!(outcome.signature().contains("exceed the limit of 256 MiB"), "{}", outcome.signature());
}

#[test]
fn server_that_floods_its_log_is_stopped() {
    run(&preceded_by("exec yes ''"), 1, "", &[]).assert_fails("sut/hung#endless-loop");
}

#[test]
#[ignore = "it writes 256 MiB of output"]
fn endless_line_is_stopped() {
    run(&preceded_by("exec cat /dev/zero"), 1, "", &[]).assert_fails("sut/hung#endless-loop");
}
