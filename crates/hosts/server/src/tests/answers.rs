//! Tests of the rule that a server answers each request, or closes its connection.

use squall_history::Outcome;
use squall_trace::account::Account;

use super::basic::{assert_basic_fails, run_basic};
use super::*;

/// Returns the note that says why an unanswered request would have passed, if there is one.
fn gap(account: &Account) -> Option<String> {
    account.notes.iter().map(ToString::to_string).find(|note| note.contains("liveness/no-answer"))
}

#[test]
fn deposed_leader_must_answer_its_clients_unless_the_description_says_otherwise() {
    let forgetful = defects::description("forgets-clients");
    let server = load(&forgetful).unwrap();
    assert_basic_fails(&server, "partition", "has not responded to that attempt");
    assert_basic_fails(&server, "partition", "a bug or a limit (`always-replies = false`)");

    let declared = load(&format!("always-replies = false\n{forgetful}")).unwrap();
    let report = run_basic(&declared, "partition");
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(gap(&report.account()).unwrap().contains("`always-replies` is false"));
}

#[test]
fn missing_answers_are_only_named_as_not_tested_if_no_run_has_tested_them() {
    let server = load(&defects::description("")).unwrap();
    let patient = run_basic(&server, "partition");
    let impatient = run_basic(&server, "graceful-stop");
    assert_eq!(patient.verdict, Verdict::Pass);

    assert!(gap(&impatient.account()).unwrap().contains("`node.patient-clients`"));
    assert_eq!(gap(&Account::new(&[patient.totals(), impatient.totals()])), None);
}

#[test]
fn client_program_is_not_held_to_its_answers() {
    let fixture = fixture_path();
    let text = format!(
        "command = ['{fixture}', 'rename']\nelection-timeout = '100ms'\n\
         client.command = ['{fixture}', 'client']"
    );
    let report = run(&load(&text).unwrap(), 1, "", &[("node.patient-clients", "true")]).report;
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(gap(&report.account()).unwrap().contains("client program"));
}

#[test]
fn error_response_is_not_recorded_as_a_timeout() {
    // The fixture answers an incomplete `SWAP` with an error, and ignores an unknown method.
    let write = "op = [{ at = '100ms', client = 1, delete = { key = 'a' } }]";
    for (method, reason) in [("SWAP", "error response"), ("IGNORE", "timeout")] {
        let delete = format!("delete = {{ request = '{method} /{{key}}', ok = '204' }}");
        let server = load(&(description(&["rename"]) + &delete)).unwrap();
        let report = run(&server, 1, write, &[("limits.recovery-deadline", "2s")]).report;
        assert_eq!(report.history.operations[0].outcome, Outcome::Unknown(reason.into()));
    }
}
