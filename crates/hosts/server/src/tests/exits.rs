//! Tests of the reason for an exit, with the last lines of many logging libraries and runtimes.

use squall_trace::Exemption;
use squall_trace::violation::LAST_LINE_REMARK;

use super::Run;
use super::exemptions::{after_disk_error, after_disk_error_within};

/// Returns the heading of each exit of this `kind` in `exits.txt`, and a script that performs it.
fn exits(kind: &str) -> Vec<(&'static str, String)> {
    let mut exits = Vec::new();
    for block in include_str!("exits.txt").split("\n== ").skip(1) {
        let (heading, lines) = block.split_once('\n').unwrap_or((block, ""));
        let Some(rest) = heading.strip_prefix(kind) else { continue };

        // Octal escapes keep the text from the shell and from the description's placeholders.
        let mut script = String::new();
        for write in lines.replace("\n+", "\r").lines() {
            if write == "..." {
                script += "kill -STOP $!; sleep 0.3; ";
                continue;
            }
            let text = write.replace('\r', "\n");
            let escaped = String::from_iter(text.bytes().map(|byte| format!("\\{byte:03o}")));
            script += &format!("printf '{escaped}\\n'; ");
        }
        script += &match rest.split_whitespace().next().unwrap() {
            "abort" => "kill -ABRT $$".to_owned(),
            status => format!("exit {status}"),
        };
        exits.push((heading, script));
    }
    exits
}

impl Run {
    fn remarks(&self) -> &[String] {
        self.report.verdict.violations().first().map_or(&[], |found| &found.remarks)
    }

    /// Returns the line for the description that the failure has printed.
    fn printed_declaration(&self) -> Option<&str> {
        self.remarks().iter().find_map(|remark| Some(remark.split_once('\n')?.1))
    }
}

#[test]
fn exit_whose_reason_names_the_disk_error_is_exempt() {
    for (heading, script) in exits("named") {
        assert_eq!(after_disk_error(&script, "").signature(), "Pass", "{heading}");
    }
}

#[test]
fn printed_declarations_exempt_every_correct_exit_and_no_bug() {
    let mut key = String::new();
    for (heading, script) in exits("declared") {
        let run = after_disk_error(&script, &key);
        key = run.printed_declaration().unwrap_or_else(|| panic!("{heading}")).to_owned();
    }

    for (heading, script) in exits("declared") {
        assert_eq!(after_disk_error(&script, &key).signature(), "Pass", "{heading}: {key}");
    }
    for (heading, script) in exits("bug") {
        for key in ["", &key] {
            let signature = after_disk_error(&script, key).signature();
            assert!(signature.starts_with("sut/halt#"), "{heading}: {signature}");
        }
    }
}

#[test]
fn listed_reason_is_only_exempt_soon_after_a_disk_error() {
    let key = "disk-error-exits = ['FATAL no store']";
    let after = |seconds: f64| {
        let script = format!("kill -STOP $!; sleep {seconds}; echo FATAL no store; exit 1");
        after_disk_error_within("8s", &script, key)
    };
    after(4.9).assert_exempt(Exemption::DiskErrorExit);

    let late = after(5.1);
    late.assert_fails("sut/halt#no-store (disk-error)");
    assert_eq!(late.printed_declaration(), None);
}

#[test]
fn thread_before_the_level_is_no_part_of_the_identity() {
    let wording = |thread: &str| {
        let run =
            after_disk_error(&format!("echo '10:00:01 [{thread}] FATAL no vote'; exit 1"), "");
        run.report.verdict.violations()[0].wording().unwrap()
    };
    assert_eq!(wording("main"), wording("raft-apply"));
}

#[test]
fn fault_or_mistake_can_not_be_listed() {
    let python =
        "echo Traceback '(most recent call last):'; echo '  File \"kv.py\", line 7, in put'";
    for script in [
        "echo FATAL no store; kill -SEGV $$",
        "echo 'panic: runtime error: no store'; exit 2",
        &format!("{python}; echo KeyError: no store; exit 1"),
    ] {
        let run = after_disk_error(script, "disk-error-exits = ['*no store*']");
        assert!(run.signature().starts_with("sut/halt#"), "{script}: {}", run.signature());
        assert_eq!(run.printed_declaration(), None, "{script}");
    }
}

#[test]
fn failure_says_if_it_is_only_named_after_the_last_line() {
    let is_last_line = |lines: &str| {
        let run = after_disk_error(&format!("{lines}; exit 1"), "");
        run.remarks().iter().any(|remark| remark == LAST_LINE_REMARK)
    };
    assert!(is_last_line("echo ERROR no vote; echo ERROR stopped"));
    assert!(!is_last_line("echo FATAL no vote; echo ERROR stopped"));
}
