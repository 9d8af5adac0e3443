//! Tests of the recovery deadline, and of stalls before a cluster has formed.

use super::operator::{THREE_NODES, scripted};
use super::{Run, description, load, run};
use crate::Server;

/// Loads a server that takes this many seconds to start again after the final power failure.
fn slow_server(seconds: u32, keys: &str) -> Server {
    scripted(&format!("[ -e once ] && sleep {seconds}; : > once; sync; exec FIXTURE rename"), keys)
}

#[test]
fn description_sets_the_deadline_unless_the_scenario_does() {
    let server = slow_server(6, "recovery-deadline = '2s'");
    let late = run(&server, 1, "", &[]);
    assert!(late.message().contains("after 2.000s (`recovery-deadline`)"), "{}", late.message());
    assert_eq!(run(&server, 1, "", &[("limits.recovery-deadline", "9s")]).signature(), "Pass");

    let error =
        load(&format!("recovery-deadline = 'soon'\n{}", description(&[]))).unwrap_err().to_string();
    assert!(error.contains("invalid recovery deadline `soon`"), "{error}");
}

#[test]
fn run_that_stalls_after_the_final_power_failure_has_not_reached_its_end() {
    let has_reached_end = |restart: &str, power_failure: &str| {
        let script = format!("[ -e once ] && {restart}\n: > once; sync\nexec FIXTURE proxy {{id}}");
        let settings =
            [("limits.recovery-deadline", "2s"), ("limits.final-power-failure", power_failure)];
        run(&scripted(&script, ""), 1, "", &settings).report.has_reached_end
    };
    assert!(has_reached_end("true", "true"));
    assert!(has_reached_end("exec sleep 3600", "false"));
    assert!(!has_reached_end("exec sleep 3600", "true"));
    assert!(!has_reached_end("exit 1", "true"));
}

/// Runs three nodes that execute `script` in each start, with these `faults` and a restart of all
/// nodes after 6 s.
fn run_until_restart(script: &str, faults: &str) -> Run {
    let server =
        scripted(&format!("{script}\nexec FIXTURE proxy {{id}}"), "recovery-deadline = '8s'");
    let restart = "{ crash = { at = '6s', for = '1ms', target = 'all', how = 'kill' } }";
    let settings = [THREE_NODES, ("limits.duration", "7s"), ("workload.pace.closed.think", "1s")];
    run(&server, 1, &format!("fault = [{restart}, {faults}]"), &settings)
}

/// Returns a script that delays the first start of the nodes that match `pattern`.
fn delay_first_start(pattern: &str, seconds: u32) -> String {
    format!("case {{id}} in {pattern}) [ -e once ] || (: > once; exec sleep {seconds}) ;; esac")
}

#[test]
fn cluster_that_only_forms_after_a_restart_fails() {
    // Without n1, the clients' requests fail. Without any node, the clients never begin.
    for stuck in ["1", "*"] {
        let run = run_until_restart(&delay_first_start(stuck, 3600), "");
        assert_eq!(run.signature(), "liveness/not-ready", "{stuck}");
    }
}

#[test]
fn cluster_that_forms_slowly_passes_its_probe() {
    let run = run_until_restart(&delay_first_start("*", 8), "");
    assert_eq!(run.signature(), "Pass");
    assert_eq!(run.simulations, 2);
}

#[test]
fn cluster_need_not_form_without_one_of_its_initial_nodes() {
    for fault in [
        "{ partition = { at = '0s', for = '6s', shape = 'isolate-n3' } }",
        "{ crash = { at = '100ms', for = '5800ms', node = 'n3' } }",
    ] {
        let run = run_until_restart(&delay_first_start("1", 3600), fault);
        assert_eq!(run.signature(), "Pass", "{fault}");
        assert_eq!(run.simulations, 1, "{fault}");
        assert!(has_unmeasured_outages(&run), "{fault}");
    }
}

#[test]
fn loss_of_a_node_after_the_cluster_has_formed_needs_no_note() {
    let crash = "{ crash = { at = '2s', for = '3900ms', node = 'n3' } }";
    assert!(!has_unmeasured_outages(&run_until_restart("", crash)));
}

fn has_unmeasured_outages(run: &Run) -> bool {
    let mut notes = run.report.availability.notes.iter();
    notes.any(|note| note.to_string().starts_with("outages were not measured"))
}
