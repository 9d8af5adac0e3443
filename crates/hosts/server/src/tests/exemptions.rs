//! Tests of the exemptions that concern servers. Each shows a server that is exempt, and one just
//! outside the bounds that is not.

use squall_trace::{EventKind, Exemption, HealthResult, InconclusiveCause};

use super::operator::{THREE_NODES, scripted, shell, store};
use super::{INTERFACE, Run, fixture_path, load, run};

const FULL_DISK: &str =
    "[[fault]]\ndisk = { at = '100ms', for = '20ms', node = 'n1', what = 'full', room = 0 }";

const STOP: &str = "[[fault]]\ncrash = { at = '100ms', for = '10ms', node = 'n1', how = 'stop' }";

const NIL_DEREFERENCE: &str = "echo 'panic: runtime error: nil dereference'";

impl Run {
    #[track_caller]
    pub(super) fn assert_exempt(&self, exemption: Exemption) {
        assert_eq!(self.signature(), "Pass", "{:#?}", self.log);
        assert!(
            self.report.exemptions().contains_key(&exemption),
            "{:?}",
            self.report.applied_exemptions
        );
    }

    #[track_caller]
    pub(super) fn assert_fails(&self, signature: &str) {
        assert_eq!(self.signature(), signature, "{:#?}", self.log);
    }

    /// Checks that the run has failed because a script sent itself `signal`. The signature goes on
    /// with a place in the host's shell, and ends with the `circumstances`.
    #[track_caller]
    fn assert_raised(&self, signal: i32, circumstances: &str) {
        let signature = self.signature();
        let place = signature.strip_prefix(&format!("sut/halt#signal-{signal}-in-"));
        let place = place.and_then(|rest| rest.strip_suffix(circumstances));
        assert!(place.is_some_and(|place| !place.contains(' ')), "{signature}: {:#?}", self.log);
    }
}

/// Returns a script whose first start serves requests while it runs `steps`.
fn first_start(steps: &str) -> String {
    format!("[ -e once ] && exec FIXTURE mmap; : > once; sync; FIXTURE mmap & {steps}")
}

/// Runs a server that meets a full disk at 110 ms, and then runs `reaction`. Its store needs no
/// further space, so it keeps acknowledging writes.
pub(super) fn after_disk_error(reaction: &str, keys: &str) -> Run {
    after_disk_error_within("2s", reaction, keys)
}

/// Runs the server of [`after_disk_error`] with another recovery `deadline`.
pub(super) fn after_disk_error_within(deadline: &str, reaction: &str, keys: &str) -> Run {
    let steps = format!("sleep 0.11; {{ echo x > file; }} 2> /dev/null; {reaction}");
    let settings = [("limits.recovery-deadline", deadline)];
    run(&scripted(&first_start(&steps), keys), 1, FULL_DISK, &settings)
}

#[test]
fn exit_after_a_disk_error_must_name_the_error() {
    let panic = |message: &str| format!("echo 'panic: {message}'; exit 2");
    for reaction in [
        "kill -STOP $!; echo ERROR no space left; sleep 1; echo INFO stopped; exit 1",
        "kill -STOP $!; echo FATAL no space left; sleep 1; echo exiting; exit 1",
        "echo 'Exception in thread \"main\" java.io.SyncFailedException: sync failed'; exit 1",
        "echo 'Traceback (most recent call last):'; echo '  File \"kv.py\", line 3, in save'; \
         echo 'OSError: [Errno 28]'; echo The above exception was the direct cause; \
         echo '  File \"kv.py\", line 7, in put'; echo RuntimeError; exit 1",
        "kill -STOP $!; echo FATAL no space left; sleep 0.2; kill -ABRT $$",
        "sleep 0.15; echo 'fatal: No space left on device'; exit 1",
        &format!("sleep 0.15; {}", panic("no space left on device")),
        &format!("echo cannot store: no space left on device; {}", panic("cannot store")),
    ] {
        after_disk_error(reaction, "").assert_exempt(Exemption::DiskErrorExit);
    }

    for (reaction, summary) in [
        ("echo FATAL bad index; echo ERROR no space left; exit 1", "bad-index"),
        ("echo ERROR no space left; echo the log has gaps; exit 1", "the-log-has-gaps"),
        ("echo fatal: bad index; exit 1", "bad-index"),
        ("echo ERROR no space left; echo FATAL bad index; exit 1", "bad-index"),
        ("printf 'ERROR no space left\\nFATAL bad index\\n'; exit 1", "bad-index"),
        ("echo ERROR no space left; echo FATAL cannot continue; exit 1", "cannot-continue"),
        ("echo cannot append: no space left; echo exiting; exit 1", "exiting"),
        ("echo ERROR no space left; echo FATAL журнал повреждён; exit 1", "журнал-повреждён"),
        ("echo ERROR no space left; sleep 0.03; echo FATAL bad index; exit 1", "bad-index"),
        ("echo ERROR no space left; echo INFO retrying; echo FATAL bad index; exit 1", "bad-index"),
        (&format!("echo ERROR no space left; {}", panic("bad index")), "bad-index"),
        ("kill -STOP $!; echo ERROR no space left; sleep 1; echo bad index; exit 1", "bad-index"),
        ("echo No space left on device; sleep 0.15; exit 1", "exit"),
        (&format!("echo No space left on device; {}", panic("bad index")), "bad-index"),
        ("echo assertion failed; kill -ABRT $$", "assertion-failed"),
    ] {
        after_disk_error(reaction, "").assert_fails(&format!("sut/halt#{summary} (disk-error)"));
    }
}

#[test]
fn disk_error_exempts_nothing_in_the_next_process() {
    // The first process meets the full disk, and says so. The second repeats that without a reason.
    let with = |reaction: &str| {
        let named = "echo fatal: No space left on device";
        let steps = format!("sleep 0.11; {{ echo x > file; }} 2> /dev/null; {named}; exit 1");
        let second =
            format!("[ -e once -a ! -e twice ] && {{ : > twice; sync; {named}; {reaction}; }}");
        let server = scripted(&format!("{second}; {}", first_start(&steps)), "");
        run(&server, 1, FULL_DISK, &[("limits.recovery-deadline", "2s")])
    };

    with(":").assert_exempt(Exemption::DiskErrorExit);
    let exited = with("exit 1").signature();
    assert!(exited.starts_with("sut/halt#no-space-left"), "{exited}");
    let asserted = with(&failed_assertion("reachability")).signature();
    assert!(asserted.starts_with("sut/assertion#bad"), "{asserted}");
}

#[test]
fn crash_is_named_after_the_innermost_function_of_the_server() {
    for (how, signal) in [("strlen", 11), ("call", 11), ("abort", 6)] {
        let run = run(&scripted(&format!("exec FIXTURE crash {how}"), ""), 1, "", &[]);
        run.assert_fails(&format!("sut/halt#signal-{signal}-in-server-fixture-linux-crash"));
    }
}

#[test]
fn disk_error_exempts_no_memory_fault_or_runtime_error() {
    let named = "echo 'fatal: No space left on device'";
    after_disk_error(&format!("{named}; kill -SEGV $$"), "").assert_raised(11, " (disk-error)");

    // Neither a launch script nor a signal handler can hide the fault.
    let script = format!("sh -c 'kill -SEGV $$'; {named}; exit 1");
    after_disk_error(&script, "").assert_raised(11, " (disk-error)");

    let in_handler = "signal-4-in-server-fixture-linux-exit-from-fault-handler";
    for (reaction, summary) in [
        (format!("{named}; exec FIXTURE handled-fault"), in_handler),
        (format!("{named}; exec FIXTURE handled-fault unblocked"), in_handler),
        (format!("{NIL_DEREFERENCE}; {named}; exit 2"), "runtime-nil-dereference"),
        (format!("echo ERROR no space left; {NIL_DEREFERENCE}; exit 2"), "runtime-nil-dereference"),
    ] {
        after_disk_error(&reaction, "").assert_fails(&format!("sut/halt#{summary} (disk-error)"));
    }
}

#[test]
fn fault_that_the_process_has_survived_is_no_crash() {
    let script = first_start("sleep 0.11; exec FIXTURE survived-fault");
    let server = scripted(&script, "expected-exits = [75]");
    run(&server, 1, "", &[]).assert_exempt(Exemption::DeclaredExit);
}

#[test]
fn declared_message_allows_only_its_own_exit() {
    let exiting = |text| {
        let reaction =
            format!("echo kv.StorageException: {text}; echo '  at kv.A.b(A.java:7)'; exit 1");
        after_disk_error(&reaction, "expected-exits = ['cannot write entry * out']")
    };
    exiting("cannot write entry 12 out").assert_exempt(Exemption::DeclaredExit);
    exiting("entry 7 is missing").assert_fails("sut/halt#entry-is-missing (disk-error)");
}

#[test]
fn failed_child_is_not_blamed_for_a_traceback_from_before_its_start() {
    let log = "echo 'Traceback (most recent call last):'";
    let with = |steps: String| {
        let steps = format!("sleep 0.11; {steps}; wait");
        run(&scripted(&first_start(&steps), ""), 1, "", &[]).signature()
    };

    assert!(with(format!("({log}; exit 2)")).starts_with("sut/halt"));
    assert_eq!(with(format!("{log}; (exit 2)")), "Pass");
}

#[test]
fn script_that_outlives_its_child_hides_no_crash() {
    let with = |child: &str| {
        let steps = format!("sleep 0.11; ({child}); wait");
        run(&scripted(&first_start(&steps), ""), 1, "", &[])
    };
    with("sh -c 'kill -SEGV $$'").assert_raised(11, "");
    with("echo 'panic: bad index'; exit 2").assert_fails("sut/halt#bad-index");

    let exception = "echo 'kv.NoTermException: bad term'; echo '  at kv.Log.get(Log.java:7)'";
    with(&format!("{exception}; exit 1")).assert_fails("sut/halt#bad-term");

    assert_eq!(with(&format!("{exception}; sleep 0.001; /bin/false; :")).signature(), "Pass");
    assert_eq!(with("echo not found; exit 1").signature(), "Pass");
    assert_eq!(with("sh -c 'kill -KILL $$'").signature(), "Pass");
}

#[test]
fn wrapper_in_the_book_tests_a_shutdown_on_another_signal() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../book/src/reference/servers/starting.md");
    let page = std::fs::read_to_string(path).unwrap();
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("toml,ignore\n"));
    let wrapper = blocks.find(|block| block.contains("kill -INT")).unwrap();

    let stop = "[[fault]]\ncrash = { at = '100ms', for = '10ms', node = 'n1', how = 'stop' }";
    let with = |shutdown: &str| {
        let script = format!("trap \"echo leaving; {shutdown}\" INT; FIXTURE rename & wait");
        run(&scripted(&script, wrapper), 1, stop, &[])
    };

    let clean = with("exit 0");
    clean.assert_logged("leaving");
    assert_eq!(clean.signature(), "Pass");
    assert!(with("exit 3").signature().starts_with("sut/halt"));
}

#[test]
fn restart_script_hides_no_exit_of_the_server() {
    // The fixture exits with status 0 after SIGTERM.
    let with = |signal: &str, keys: &str| {
        let script =
            format!("FIXTURE rename & sleep 0.11; kill -{signal} $!; wait; exec FIXTURE rename");
        run(&scripted(&script, keys), 1, "", &[])
    };
    for signal in ["TERM", "KILL"] {
        let signature = with(signal, "").signature();
        assert!(signature.starts_with("sut/halt"), "{signal}: {signature}");
    }
    with("TERM", "expected-exits = [0]").assert_exempt(Exemption::DeclaredExit);
}

#[test]
fn restart_script_hides_no_failure_of_a_recovery() {
    // In each restart, the script first runs a command that fails: the server, or a helper.
    let with = |failing: &str, status: u8| {
        let script = format!(
            "if [ -e once ]; then REFUSE_TO_START={status} FIXTURE {failing}; fi; : > once; sync
             FIXTURE rename; exit 9"
        );
        run(&scripted(&script, ""), 1, "", &[])
    };
    with("rename", 1).assert_fails("sut/halt#the-lock-file-exists");
    assert!(with("rename", 0).signature().starts_with("sut/halt"));
    assert_eq!(with("print file", 1).signature(), "Pass");
}

#[test]
fn server_under_a_script_may_stop_on_request() {
    let script = "trap 'kill $!; wait; sleep 0.01; exit 0' TERM; FIXTURE rename & wait";
    let stop = "fault = [{ crash = { at = '100ms', for = '1ms', node = 'n1', how = 'stop' } }]";
    let run = run(&scripted(script, ""), 1, stop, &[]);
    run.assert_logged("stopping gracefully");
    assert_eq!(run.signature(), "Pass");
    assert!(run.report.exemptions().is_empty());
}

#[test]
fn process_may_exit_once_it_has_passed_its_port_on() {
    let with = |successor: &str| {
        let script = format!(
            "FIXTURE hand-over {successor}; sleep 0.01; [ {successor} != child ] && exec FIXTURE rename; sleep 999"
        );
        run(&scripted(&script, ""), 1, "", &[]).signature()
    };
    assert_eq!(with("child"), "Pass");
    assert!(with("none").starts_with("sut/halt"));
    assert!(with("quitter").starts_with("sut/halt"));
}

#[test]
fn child_may_only_crash_in_a_restart_as_it_did_in_the_first_start() {
    let restarting_with = |signal: &str| {
        let probe = format!("s=ILL; [ -e once ] && s={signal}; sh -c 'kill -$0 $$' $s; sleep 0.01");
        let script = format!("{probe}; {}", first_start("sleep 0.1; /bin/false; wait"));
        run(&scripted(&script, ""), 1, "", &[])
    };
    restarting_with("ILL").assert_exempt(Exemption::EarlyChildCrash);
    restarting_with("SEGV").assert_raised(11, "");
}

#[test]
fn child_may_not_crash_once_its_server_listens_even_if_that_is_not_ready() {
    let script = first_start("sleep 0.05; sh -c 'kill -SEGV $$'; wait");
    let run = run(&scripted(&script, &shell("on-start", "sleep 0.2")), 1, "", &[]);
    assert!(run.signature().starts_with("sut/halt#signal-11"), "{}", run.signature());
}

#[test]
fn crash_can_be_declared_only_for_a_child() {
    let with = |steps: &str| {
        let script = first_start(&format!("sleep 0.11; {steps}; wait"));
        run(&scripted(&script, "expected-exits = [139, 'nil dereference', 'retiring']"), 1, "", &[])
    };
    for child in ["sh -c 'kill -SEGV $$'", &format!("({NIL_DEREFERENCE}; exit 2)")] {
        let run = with(child);
        run.assert_exempt(Exemption::DeclaredExit);
        assert!(!run.events.iter().any(|event| matches!(event, EventKind::Halt { .. })));
    }

    with("sh -c 'echo FATAL retiring; kill -ILL $$'").assert_raised(4, "");
    for [first, second] in [["SEGV", "ABRT"], ["ABRT", "SEGV"]] {
        let both = with(&format!("sh -c 'kill -{first} $$' & sh -c 'kill -{second} $$'"));
        assert!(both.signature().starts_with("sut/halt"), "{first} first: {}", both.signature());
    }
    with("kill -SEGV $$").assert_raised(11, "");

    // This child is the server. Rust's handler for stack overflows ignores the first signal.
    with("kill -SEGV $!; sleep 0.001; kill -SEGV $!; wait; FIXTURE mmap")
        .assert_fails("sut/halt#signal-11");
}

/// Runs a server whose first start runs `steps`, and whose `log` table also has the key `pattern`.
fn with_log_pattern(pattern: &str, steps: &str, faults: &str) -> Run {
    let text = format!("command = ['sh', '-c', '''{}''']{INTERFACE}", first_start(steps));
    let text = text
        .replace("FIXTURE", &fixture_path())
        .replace("log = {", &format!("log = {{ {pattern},"));
    run(&load(&text).unwrap(), 1, faults, &[("limits.recovery-deadline", "8s")])
}

#[test]
fn declared_fatal_line_only_explains_the_exit_that_it_announces() {
    // The server goes back to work after the error, so only a message can exempt its exit.
    let with = |ending: &str| {
        let error = "sleep 0.11; { echo x > file; } 2> /dev/null; sleep 0.05";
        let steps = format!("{error}; echo 'halting: No space left on device'; {ending}");
        with_log_pattern("fatal = 'halting'", &steps, FULL_DISK)
    };
    with("kill -STOP $!; sleep 0.15; echo cleanup failed; exit 1")
        .assert_exempt(Exemption::DiskErrorExit);
    with("kill -ABRT $$").assert_exempt(Exemption::DiskErrorExit);

    for (ending, summary) in [
        ("sleep 0.11; echo bad index; exit 1", "bad-index"),
        ("kill -STOP $!; sleep 5.1; echo bad index; exit 1", "bad-index"),
        ("kill -STOP $!; sleep 0.15; echo bad index; exec FIXTURE crash abort", "bad-index"),
        ("echo 'put: Assertion `ok` failed.'; kill -ABRT $$", "put-assertion-ok-failed"),
    ] {
        with(ending).assert_fails(&format!("sut/halt#{summary} (disk-error)"));
    }
}

#[test]
fn server_may_wait_for_a_restart_only_after_a_disk_error_and_only_if_declared() {
    let declared = "restart-after-disk-error = true";
    let stuck = "kill -STOP $!; exec sleep 999";
    after_disk_error(stuck, declared).assert_exempt(Exemption::DiskErrorRestart);

    let undeclared = after_disk_error(stuck, "").signature();
    assert!(
        undeclared.starts_with("liveness/") && undeclared.ends_with("(disk-error)"),
        "{undeclared}"
    );

    let unprovoked = scripted(&first_start(&format!("sleep 0.11; {stuck}")), declared);
    let signature = run(&unprovoked, 1, "", &[("limits.recovery-deadline", "2s")]).signature();
    assert!(signature.starts_with("liveness/"), "{signature}");
}

#[test]
fn declared_restart_does_not_wait_for_the_deadline() {
    let stuck = "kill -STOP $!; exec sleep 999";
    let script = first_start(&format!("sleep 0.11; {{ echo x > file; }} 2> /dev/null; {stuck}"));
    let run = run(&scripted(&script, "restart-after-disk-error = true"), 1, FULL_DISK, &[]);
    run.assert_exempt(Exemption::DiskErrorRestart);
    assert!(run.report.end_time < 10_000_000_000, "{}", run.report.end_time);

    // Without the declaration, the node fails the run, and no advice hides that.
    let undeclared = after_disk_error(stuck, "");
    assert!(undeclared.signature().starts_with("liveness/"), "{}", undeclared.signature());
    assert!(!undeclared.message().contains("restart-after-disk-error"));
}

#[test]
fn restart_in_a_dismissed_probe_is_reported() {
    let steps = "sleep 0.11; { echo x > file; } 2> /dev/null; kill -STOP $!; exec sleep 999";
    let server = scripted(&first_start(steps), "restart-after-disk-error = true");

    // A later crash ends the outage in the real run.
    let faults =
        format!("{FULL_DISK}\n[[fault]]\ncrash = {{ at = '2s', for = '1ms', node = 'n1' }}");
    let settings = [
        ("limits.duration", "2200ms"),
        ("limits.recovery-deadline", "2s"),
        ("limits.available-within", "1s"),
    ];
    let run = run(&server, 1, &faults, &settings);
    run.assert_exempt(Exemption::DiskErrorRestart);
    assert!(run.report.applied_exemptions[0].detail.starts_with("in a separate experiment"));
}

/// Returns a command that fails an Antithesis assertion of some kind.
fn failed_assertion(kind: &str) -> String {
    let fields = serde_json::json!({
        "assert_type": kind, "hit": true, "must_hit": false, "condition": false, "message": "Bad",
    });
    let line = serde_json::json!({ "antithesis_assert": fields });
    format!("echo '{line}' > $ANTITHESIS_SDK_LOCAL_OUTPUT")
}

#[test]
fn unreachable_assertion_must_report_the_disk_error() {
    let assertion = |kind: &str| format!("{}; wait", failed_assertion(kind));
    let named = "echo No space left on device";

    let reported = format!("{named}; {}", assertion("reachability"));
    after_disk_error(&reported, "").assert_exempt(Exemption::DiskErrorAssertion);
    for reaction in [
        assertion("reachability"),
        format!("{named}; sleep 0.15; {}", assertion("reachability")),
        format!("{named}; {}", assertion("always")),
        format!(
            "{named}; {}; sleep 0.15; {}",
            failed_assertion("reachability"),
            assertion("reachability")
        ),
    ] {
        after_disk_error(&reaction, "").assert_fails("sut/assertion#bad (disk-error)");
    }
}

#[test]
fn damage_exempts_no_exit_of_a_process_that_still_has_the_file_cached() {
    let steps = "echo intact > data; sync; sleep 0.1; read x < data; exit 1";
    let fault = "[[fault]]\ndisk = { at = '80ms', for = '1ms', node = 'n1', what = 'bit-rot', files = 'data' }";
    let data_loss = [("allow.data-loss", "1"), ("allow.silent-loss", "1")];
    run(&scripted(&first_start(steps), ""), 1, fault, &data_loss).assert_fails("sut/halt#exit");
}

#[test]
fn damage_exempts_an_exit_only_until_the_server_has_recovered() {
    let with = |reaction: &str| {
        let script = format!(
            "[ -e data ] || {{ echo intact > data; sync; exec FIXTURE rename; }}\n\
             [ -e seen ] && exec FIXTURE rename; : > seen; sync; {reaction}"
        );
        let faults = "fault = [\
            { disk = { at = '80ms', for = '1ms', node = 'n1', what = 'bit-rot', files = 'data' } },\
            { crash = { at = '81ms', for = '1ms', node = 'n1', how = 'kill' } }]";
        let data_loss = [("allow.data-loss", "1"), ("allow.silent-loss", "1")];
        run(&scripted(&script, ""), 1, faults, &data_loss)
    };

    let refused = with("read x < data; kill -SEGV $$");
    refused.assert_exempt(Exemption::DamagedExit);
    refused.assert_exempt(Exemption::DamagedNode);
    assert_eq!(refused.report.health[0].result, HealthResult::NoQuorum);
    with("FIXTURE map data & FIXTURE rename & sleep 0.15; exit 1")
        .assert_exempt(Exemption::DamagedExit);
    with("FIXTURE map data & sleep 0.02; kill $!; FIXTURE rename & sleep 0.15; exit 1")
        .assert_fails("sut/halt#exit (damage)");

    let wrong = with("read x < data; echo k0=x > store; exec FIXTURE rename").signature();
    assert!(wrong.starts_with("linearizable/"), "{wrong}");
    with("exit 1").assert_fails("sut/halt#exit");
    assert_eq!(
        with("exec FIXTURE rename").report.applied_exemptions,
        [],
        "the damage is never read"
    );
    with("exec sleep 999").assert_fails("liveness/not-ready");
    with("read x < data; FIXTURE rename & sleep 0.15; kill -SEGV $$")
        .assert_raised(11, " (damage)");
    with("read x < data; exec FIXTURE loop").assert_fails("sut/hung#endless-loop (damage)");
}

#[test]
fn only_declared_exits_are_restarted() {
    let with = |ending: &str| {
        let script = first_start(&format!("sleep 0.11; {ending}"));
        run(&scripted(&script, "expected-exits = [75, 'clock * back']"), 1, "", &[])
    };
    with("exit 75").assert_exempt(Exemption::DeclaredExit);
    with("echo the clock went back; exit 1").assert_exempt(Exemption::DeclaredExit);

    with("echo 'panic: bad index'; exit 75").assert_fails("sut/halt#bad-index");
    with("echo the clock went back; echo 'panic: bad index'; exit 2")
        .assert_fails("sut/halt#bad-index");
    with("echo the clock went back; echo FATAL bad index; kill -ABRT $$")
        .assert_fails("sut/halt#bad-index");
    with("echo FATAL the clock went back; kill -ABRT $$").assert_exempt(Exemption::DeclaredExit);
    with("echo the clock went back; echo bad index; exec FIXTURE crash abort")
        .assert_fails("sut/halt#bad-index");
    with("exit 76").assert_fails("sut/halt#exit");
    with("echo the clock went back; sleep 0.15; exit 1").assert_fails("sut/halt#exit");
    with(&format!("{NIL_DEREFERENCE}; exit 75")).assert_fails("sut/halt#runtime-nil-dereference");
}

#[test]
fn graceful_stop_may_only_end_with_the_declared_status() {
    let with = |ending: &str, keys| {
        let steps = format!("stop() {{ {ending}; }}; trap stop TERM; wait");
        run(&scripted(&first_start(&steps), keys), 1, STOP, &[])
    };
    let declared = "stop-status = 1";

    assert!(with("echo INFO bye; exit 1", "").signature().starts_with("sut/halt"));
    with("echo INFO bye; exit 1", declared).assert_exempt(Exemption::DeclaredExit);

    with("echo giving up; exit 2", declared).assert_fails("sut/halt#giving-up");
    with("echo ERROR no leader; exit 1", declared).assert_exempt(Exemption::DeclaredExit);
    with("echo FATAL bad index; exit 1", declared).assert_fails("sut/halt#bad-index");
    with("echo 'panic: closed'; exit 1", declared).assert_fails("sut/halt#closed");
    after_disk_error("exit 1", declared).assert_fails("sut/halt#exit (disk-error)");
}

#[test]
fn graceful_stop_may_end_with_its_own_signal_but_no_other() {
    let with = |ending: &str| {
        let steps = format!("stop() {{ trap - TERM; {ending}; }}; trap stop TERM; wait");
        run(&scripted(&first_start(&steps), ""), 1, STOP, &[])
    };
    for ending in ["exit 0", "exit 143", "kill -TERM $$"] {
        assert_eq!(with(ending).signature(), "Pass", "{ending}");
    }

    with("kill -PIPE $$").assert_fails("sut/halt#signal-13");
    with("echo giving up; exit 141").assert_fails("sut/halt#giving-up");
}

#[test]
fn words_of_an_exemption_count_for_nothing_without_its_cause() {
    let with = |ending: &str| {
        let script = first_start(&format!("sleep 0.11; {ending}"));
        run(&scripted(&script, "stop-status = 1"), 1, "", &[])
    };

    // The disk has not failed, and nobody has asked the server to stop.
    with("echo fatal: no space left; exit 2").assert_fails("sut/halt#no-space-left");
    with(&format!("{}; wait", thread_panic("no space left")))
        .assert_fails("sut/panic#no-space-left-in-node");
    for ending in ["exit 0", "exit 1", "exit 143"] {
        with(ending).assert_fails("sut/halt#exit");
    }
}

#[test]
fn server_that_ignores_a_stop_during_a_fault_is_killed_but_must_recover() {
    let with = |restart: &str| {
        let script = format!(
            "[ -e once ] && {restart}; : > once; sync; trap '' TERM; FIXTURE rename & wait"
        );
        let stall =
            "optional = true\ndisk = { at = '5s', for = '200ms', node = 'n1', what = 'stall' }";
        run(
            &scripted(&script, ""),
            1,
            &format!("{STOP}\n[[fault]]\n{stall}"),
            &[("limits.duration", "5200ms"), ("workload.pace", "{ closed = { think = '200ms' } }")],
        )
    };
    with("exec FIXTURE rename").assert_exempt(Exemption::SlowStop);
    with("exit 3").assert_fails("sut/halt#exit");
}

#[test]
fn server_must_finish_its_stop_once_the_faults_are_over() {
    let with = |on_stop: &str| {
        let script = first_start(&format!("trap '{on_stop}' TERM; wait; wait"));
        run(&scripted(&script, ""), 1, STOP, &[("limits.recovery-deadline", "10s")])
    };

    let slow = with("sleep 7; kill $!; exit 0");
    assert_eq!(slow.signature(), "Pass", "{:#?}", slow.log);
    assert!(slow.report.exemptions().is_empty(), "{:?}", slow.report.applied_exemptions);

    with("").assert_fails("liveness/no-exit");
}

#[test]
fn joining_server_is_started_again_unless_it_has_panicked_or_crashed() {
    let with = |failure: &str| {
        let script = format!(
            "[ {{id}} = 1 -o -e once ] || {{ : > once; sync; {failure}; }}; exec FIXTURE proxy {{id}}"
        );
        run(
            &scripted(&script, "first = []\nexpected-exits = ['no seed']"),
            1,
            "",
            &[("cluster.nodes", "2"), ("limits.recovery-deadline", "2s")],
        )
    };
    with("echo no peer; exit 1").assert_exempt(Exemption::JoinRetry);
    with("echo 'panic: no seed'; exit 2").assert_exempt(Exemption::JoinRetry);
    with("echo 'panic: no peer'; exit 2").assert_fails("sut/halt#no-peer");
    with(&format!("{NIL_DEREFERENCE}; exit 2")).assert_fails("sut/halt#runtime-nil-dereference");
}

#[test]
fn only_a_joining_server_may_give_up_when_it_is_asked_to_stop() {
    let with = |keys: &str| {
        let script = "[ {id} = 1 -o -e once ] || { : > once; sync
            trap 'echo interrupted; exit 1' TERM; sleep 9 & wait; }; exec FIXTURE proxy {id}";
        let stop = "fault = [{ crash = { at = '50ms', for = '10ms', node = 'n2', how = 'stop' } }]";
        let settings = [("cluster.nodes", "2"), ("limits.recovery-deadline", "2s")];
        run(&scripted(script, keys), 1, stop, &settings)
    };
    with("first = []").assert_exempt(Exemption::JoinRetry);
    with("").assert_fails("sut/halt#interrupted");
}

#[test]
fn nodes_that_wait_for_a_failed_founder_are_not_reported_as_stuck() {
    let script = "[ {id} = 1 ] && { echo bad identity; exit 1; }; exec sleep 999";
    let settings = [("cluster.nodes", "3"), ("limits.recovery-deadline", "2s")];
    let run = run(&scripted(script, "first = []"), 1, "", &settings);

    let labels: Vec<_> =
        run.report.verdict.violations().iter().map(|found| found.label()).collect();
    assert_eq!(labels, ["sut/halt#bad-identity"]);
}

#[test]
fn line_of_a_leader_proves_a_join_but_that_of_a_follower_does_not() {
    let exiting_after = |lines: &str| {
        let script = format!(
            "[ {{id}} = 1 -o -e once ] || {{ : > once; sync; {lines}; echo no peer; exit 1; }}
             exec {} proxy {{id}}",
            fixture_path()
        );
        let text = format!("command = ['sh', '-c', '''{script}''']{INTERFACE}first = []");
        let server = load(&text.replace("log = {", "log = { follower = 'following',")).unwrap();
        run(&server, 1, "", &[("cluster.nodes", "2"), ("limits.recovery-deadline", "2s")])
    };
    exiting_after("echo following").assert_exempt(Exemption::JoinRetry);
    exiting_after("echo leading in term 9; echo following").assert_fails("sut/halt#no-peer");
}

#[test]
fn member_that_has_joined_may_not_give_up_after_a_restart() {
    let script =
        "[ {id} = 2 -a -e joined -a ! -e once ] && { : > once; sync; echo no peer; exit 1; }
        : > joined; sync; exec FIXTURE proxy {id}";
    let crash = "[[fault]]\ncrash = { at = '200ms', for = '1ms', node = 'n2', how = 'kill' }";

    // The client roams, so that n2 has served it before the crash.
    let settings = [THREE_NODES, ("workload.roam", "1"), ("limits.recovery-deadline", "2s")];
    run(&scripted(script, "first = []"), 1, crash, &settings).assert_fails("sut/halt#no-peer");
}

#[test]
fn only_a_success_that_matches_no_pattern_is_unusual() {
    let with = |body: &str| {
        let script = format!("exec FIXTURE rename \"{body}\"");
        let text = format!("command = ['sh', '-c', '{script}']\nsingle-node = true{INTERFACE}");
        let text = text.replace("FIXTURE", &fixture_path()).replace("200 {value}", "200 {value}!");
        let server = load(&text).unwrap().try_out(None).unwrap();
        let steps = "op = [{ client = 1, at = '50ms', get = { key = 'odd' } }]";
        run(&server, 1, steps, &[("limits.recovery-deadline", "1s")])
    };

    let unusual = with("no terminator");
    assert!(unusual.report.exemptions().contains_key(&Exemption::UnusualResponse));
    assert!(!unusual.signature().starts_with("linearizable/"));

    // The description is believed, whatever words the response has.
    let believed = with("1! timeout");
    believed.assert_fails("linearizable/value-never-written");
    assert!(!believed.report.exemptions().contains_key(&Exemption::UnusualResponse));
    assert!(
        believed.message().contains("answered with `200 1! timeout`"),
        "{}",
        believed.message()
    );
}

#[test]
fn write_that_a_broad_pattern_acknowledges_is_quoted_when_it_is_missing() {
    // The fixture answers this request with a mismatch.
    let interface =
        INTERFACE.replace("PUT /{key}", "SWAP /{key}/x").replace("\"204\"", "['204', '4']");
    let server = load(&format!("command = [{:?}, 'rename']{interface}", fixture_path())).unwrap();
    let steps = "op = [{ client = 1, at = '50ms', put = { key = 'a', value = 'b' } },
                       { client = 1, at = '60ms', get = { key = 'a' } }]";
    let run = run(&server, 1, steps, &[]);
    for expected in ["was answered with `409`", "was answered with `404`"] {
        assert!(run.message().contains(expected), "{}", run.message());
    }
}

#[test]
fn failed_task_is_reported_but_does_not_exempt_a_crash() {
    let task = "[[fault]]\ntask = { at = '100ms', name = 'compact', node = 'n1' }";
    for script in ["false", "sleep 999"] {
        let server = store(&shell("tasks.compact", script));
        run(&server, 1, &format!("{task}\noptional = true"), &[])
            .assert_exempt(Exemption::FailedTask);

        let required = run(&server, 1, task, &[]).report.verdict;
        assert_eq!(required.inconclusive_cause(), Some(InconclusiveCause::MissedStep));
    }

    let request = "tasks.compact.request = 'PUT /mark/1'";
    let faults = format!("{task}\n[[fault]]\ncrash = {{ at = '90ms', for = '50ms', node = 'n1' }}");
    let unreachable = run(&store(request), 1, &faults, &[]);
    assert_eq!(
        unreachable.report.verdict.inconclusive_cause(),
        Some(InconclusiveCause::MissedStep)
    );

    let crashing = scripted(
        &first_start("sleep 0.1; echo fatal: bad index; exit 3"),
        &shell("tasks.compact", "false"),
    );
    run(&crashing, 1, &task.replace("100ms", "90ms"), &[]).assert_fails("sut/halt#bad-index");
}

#[test]
fn failover_is_aimed_at_the_busiest_server_and_its_stall_is_a_failure() {
    // Only n1 has the data, and no pattern reveals that.
    let text = format!(
        "command = ['{}', 'proxy', '{{id}}']\nstale-reads = false{}",
        fixture_path(),
        INTERFACE.replace("log = {", "# {")
    );
    let server = load(&text).unwrap();

    let fault = "[[fault]]\ndestroy = { at = '200ms', target = 'leader' }";
    let settings = [
        THREE_NODES,
        ("cluster.clients", "6"),
        ("workload.roam", "1"),
        ("limits.recovery-deadline", "2s"),
    ];
    for seed in 1..=4 {
        let signature = run(&server, seed, fault, &settings).signature();
        assert!(signature.starts_with("liveness/"), "{signature}");
    }
}

#[test]
#[ignore = "slow"]
fn nightly_endless_loop_after_a_fault_is_a_failure_unless_something_could_end_it() {
    let crash = "[[fault]]\ncrash = { at = '50ms', for = '1ms', node = 'n1' }";
    let after_restart = |mode: &str| {
        let script =
            format!("[ -e once ] && exec FIXTURE {mode}; echo x > once; sync; exec FIXTURE rename");
        run(&scripted(&script, ""), 1, crash, &[])
    };

    let looping = after_restart("loop");
    looping.assert_fails("sut/hung#endless-loop");
    assert_eq!(looping.report.hash, after_restart("loop").report.hash);
    after_restart("reread once").assert_fails("sut/hung#endless-loop");
    after_restart("hoard").assert_fails("sut/halt#out-of-memory");

    // Another thread could have set the flag.
    assert_eq!(
        after_restart("spin").report.verdict.inconclusive_cause(),
        Some(InconclusiveCause::Unsupported)
    );

    // No fault is needed.
    run(&scripted("exec FIXTURE loop", ""), 1, "", &[]).assert_fails("sut/hung#endless-loop");
}

#[test]
fn node_must_join_even_if_its_addition_was_not_confirmed() {
    let with = |ok: &str| {
        let keys = format!(
            "add = {{ request = 'PUT /added/{{id}}', ok = '{ok}' }}\n\
             remove = {{ request = 'PUT /removed/{{id}}', ok = '{ok}' }}"
        );
        let server = scripted("[ {id} = 2 ] && exec sleep 999; exec FIXTURE rename", &keys);
        let fault = "[[fault]]\noptional = true\nreconfigure = { at = '100ms', add = ['n2'] }";
        run(&server, 1, fault, &[("cluster.spares", "1"), ("limits.recovery-deadline", "2s")])
    };
    with("200").assert_fails("liveness/no-member-change");
    with("204").assert_fails("liveness/not-ready");
}

/// Returns a command that prints what Rust does when a thread panics.
fn thread_panic(message: &str) -> String {
    format!("echo \"thread 'raft' panicked at src/node.rs:42:9:\"; echo {message}")
}

#[test]
fn thread_that_dies_is_a_violation_unless_its_process_fails_too() {
    let panic = thread_panic("bad term");
    let with =
        |steps: String, faults: &str| run(&scripted(&first_start(&steps), ""), 1, faults, &[]);

    let survived = with(format!("sleep 0.11; {panic}; wait"), "");
    survived.assert_fails("sut/panic#bad-term-in-node");
    assert!(survived.message().ends_with("src/node.rs:42:9: bad term"), "{}", survived.message());
    with(format!("stop() {{ {panic}; exit 0; }}; trap stop TERM; wait"), STOP)
        .assert_fails("sut/panic#bad-term-in-node");

    let crash = STOP.replace("'stop'", "'kill'");
    with(format!("sleep 0.08; {panic}; wait"), &crash).assert_fails("sut/panic#bad-term-in-node");

    let exited = with(format!("sleep 0.11; {panic}; sleep 0.01; exit 101"), "");
    exited.assert_fails("sut/halt#bad-term-in-node");
    assert_eq!(exited.report.verdict.violations().len(), 1);
    assert!(exited.message().contains("src/node.rs:42:9: bad term"), "{}", exited.message());

    let workload = store(&shell("workload", &format!("{panic}; sleep 0.2")));
    assert_eq!(run(&workload, 1, "", &[]).signature(), "Pass");
}

#[test]
fn panic_that_go_recovers_from_in_a_handler_is_a_violation() {
    let panic = |message: &str| {
        format!(
            "echo 'http: panic serving 10.0.0.1:7: {message}'; echo 'goroutine 7 [running]:'; \
             echo 'net/http.(*conn).serve.func1()'; echo 'panic(0x1)'; echo 'main.put(0x2)'; wait"
        )
    };

    let steps = format!("sleep 0.11; {}", panic("bad term"));
    let survived = run(&scripted(&first_start(&steps), ""), 1, "", &[]);
    survived.assert_fails("sut/panic#bad-term");
    assert!(survived.message().ends_with("(top frame: `main.put`)"), "{}", survived.message());

    after_disk_error(&panic("no space left on device"), "").assert_exempt(Exemption::DiskErrorExit);
    after_disk_error(&panic("bad term"), "expected-exits = ['bad term']")
        .assert_exempt(Exemption::DeclaredExit);
}

#[test]
fn thread_that_dies_has_the_exemptions_of_an_exit() {
    let named = thread_panic("No space left on device");
    after_disk_error(&format!("{named}; wait"), "").assert_exempt(Exemption::DiskErrorExit);

    let unrelated = format!("{}; echo WARN no space left; wait", thread_panic("bad term"));
    assert!(after_disk_error(&unrelated, "").signature().starts_with("sut/panic#bad-term"));
    after_disk_error(&unrelated, "expected-exits = ['bad term']")
        .assert_exempt(Exemption::DeclaredExit);

    // Neither an unfinished line nor a fatal one hides the death of another thread.
    let steps = "printf busy; echo 'Exception in thread \"a\" kv.GapException: bad term'; \
                 echo FATAL no space left; exit 1";
    assert!(after_disk_error(steps, "").signature().starts_with("sut/halt#bad-term"));

    let later_exit = format!("{named}; sleep 0.15; echo fatal: bad index; exit 1");
    assert!(after_disk_error(&later_exit, "").signature().starts_with("sut/halt#bad-index"));
}

#[test]
fn stall_after_a_thread_has_died_is_cut_short_but_durability_is_checked() {
    let with = |damage: &str, duration| {
        let script = format!(
            "[ -e once ] && exec FIXTURE rename; : > once; sync; FIXTURE rename & sleep 0.2; {}; \
             kill -STOP $!; {damage}; exec sleep 999",
            thread_panic("bad term")
        );
        let settings = [("limits.duration", duration), ("limits.available-within", "1s")];
        run(&scripted(&script, ""), 1, "", &settings)
    };

    // The longer run meets the stall in a probe.
    for duration in ["300ms", "2s"] {
        let Run { report, events, .. } = with(":", duration);
        assert_eq!(report.verdict.violations().len(), 1, "{:?}", report.verdict);
        assert_eq!(report.health[0].result, HealthResult::ThreadDied);
        assert!(report.end_time < 10_000_000_000, "{}", report.end_time);

        // The stall only counts once the conditions have been ideal.
        let position = |name| events.iter().position(|event| event.name() == name).unwrap();
        assert!(position("probe.start") < position("check.health"));
    }

    let lost = with("rm store; sync", "300ms").report.verdict;
    assert!(lost.violations().iter().any(|found| found.key.is_some()), "{lost:?}");
}

#[test]
fn stall_after_the_exempt_death_of_a_thread_is_a_failure() {
    let steps = format!("{}; sleep 0.2; kill -STOP $!; exec sleep 999", thread_panic("bad term"));
    let signature = after_disk_error(&steps, "expected-exits = ['bad term']").signature();
    assert!(signature.starts_with("liveness/"), "{signature}");
}

#[test]
fn broken_pipe_is_not_named_after_the_last_line() {
    let script = first_start("sleep 0.11; echo 'vote denied'; kill -PIPE $$");
    run(&scripted(&script, ""), 1, "", &[]).assert_fails("sut/halt#signal-13");
}
