//! Tests of the report on a server's run, in the window of a small laptop.

use serde_json::{Value, json};
use squall_report::{ReportInput, SuggestedCommands};
use squall_system::{EffectKind, HaltReason, MessageKind, NodeId, NodeSet};
use squall_trace::{CrashKind, EventKind, FaultDetail, FaultKind};

use super::driver::Browser;
use super::{failing, write};
use crate::why::builder::TraceBuilder;
use crate::why::servers::servers;

const REPRODUCE: &str = "squall run swarm --seed 17 --set sut=server:deploy/squall/server.toml \
                         --set theme=procedures --set limits.recovery-deadline=90s";

/// A line that precedes the exit of n1, in the format of a structured logger.
const CAUSE: &str = r#"{"level":"warn","ts":"2020-01-01T00:00:01.234Z","caller":"wal/wal.go:12","msg":"ignored a short read"}"#;

/// A script that returns the text of the table's rows that are in view.
const VISIBLE_ROWS: &str = "(() => {
    const { top, bottom } = document.querySelector('#scroll').getBoundingClientRect();
    const isVisible = ({ y, height }) => y >= top + height && y + height <= Math.min(bottom, innerHeight);
    const rows = [...document.querySelectorAll('#table tr[data-pos]')];
    return rows.filter((row) => isVisible(row.getBoundingClientRect())).map((row) => row.lastChild.textContent).join('|');
})()";

fn log(trace: &mut TraceBuilder, node: NodeId, text: &str) -> u64 {
    trace.add(EventKind::Log { node, program: "".into(), text: text.into(), unusual: false })
}

fn send_packets(trace: &mut TraceBuilder) {
    (0..20).for_each(|_| _ = trace.deliver((1, 2), MessageKind::Other, 0, 0));
}

fn begin_crash(trace: &mut TraceBuilder, fault: u32, detail: FaultDetail) {
    let fault = squall_trace::FaultId::numbered(fault);
    trace.add(EventKind::FaultStart { fault, kind: FaultKind::Crash, detail: Box::new(detail) });
}

/// Returns a run in which n1 is stopped gracefully, and later panics soon after a warning.
fn panicking_server() -> ReportInput {
    let mut trace = servers(3);
    trace.add(EventKind::ConfigFile { node: 1, path: "kv.ini".into(), text: "sync=never".into() });
    trace.add(EventKind::Launch {
        node: 1,
        tier: "".into(),
        release: "previous".into(),
        command: vec!["kv".into()],
        environment: vec!["A=1".into()],
        dumps_stacks: false,
    });
    log(&mut trace, 1, "kv version 2.7");
    trace.add(EventKind::ProgramStart { program: "init".into(), about: 0 });
    log(&mut trace, 0, "initializing");

    // The first fault takes effect, but the second waits for a sync that never comes.
    let first_node = NodeSet::first_n(1);
    begin_crash(&mut trace, 1, FaultDetail::for_nodes(FaultDetail::GRACEFUL_STOP, first_node));
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Stopped, detail: "exit 0".into() });
    trace.start(1, 1);
    trace.add(EventKind::Ready { node: 1 });
    let armed = FaultDetail::for_nodes("kill", first_node).with_number("sync", 1);
    begin_crash(&mut trace, 2, armed.with_text("crash", "before"));

    // This file is synced under its new name.
    trace.disk(2, EffectKind::Write, "snap.tmp/db");
    trace.disk(2, EffectKind::Rename, "snap.tmp>snap");
    trace.disk(2, EffectKind::Sync, "snap/db");
    trace.disk(2, EffectKind::Write, "wal");
    trace.crash(2, CrashKind::Power);

    (0..50).for_each(|_| _ = log(&mut trace, 3, "routine"));
    log(&mut trace, 1, CAUSE);
    send_packets(&mut trace);
    log(&mut trace, 1, "panic: index out of range");
    log(&mut trace, 1, "goroutine 140 [running]:");
    (0..30).for_each(|_| _ = log(&mut trace, 1, "\t/src/raft/log.go:86 +0x12"));
    let detail = "index out of range".into();
    let exit = trace.add(EventKind::Halt { node: 1, reason: HaltReason::Aborted, detail });
    trace.violation("sut", "halt", &[exit], &[]);
    send_packets(&mut trace);
    (0..50).for_each(|_| _ = log(&mut trace, 3, "afterwards"));

    // The many settings of a server fill the line that also has the command.
    ReportInput {
        name: "with-many-settings ".repeat(15),
        violations: trace
            .events
            .iter()
            .filter_map(|event| event.kind.violation())
            .cloned()
            .collect(),
        events: trace.events,
        commands: SuggestedCommands { reproduce: REPRODUCE.to_owned(), inspect: String::new() },
        ..failing()
    }
}

fn open(name: &str) -> Browser {
    let mut browser = Browser::start(name);
    let size = json!({ "width": 1280, "height": 720, "deviceScaleFactor": 1, "mobile": false });
    browser.call("Emulation.setDeviceMetricsOverride", size);
    browser.open(&write(&panicking_server(), name), "");
    assert_eq!(browser.errors, [""; 0]);
    browser
}

fn text_of(browser: &mut Browser, selector: &str) -> String {
    browser.evaluate(&format!("document.querySelector('{selector}').innerText")).to_string()
}

#[test]
#[ignore = "needs Chromium"]
fn table_opens_on_the_log_before_the_violation_and_follows_the_cursor() {
    let mut browser = open("server-log");
    let rows = browser.evaluate(VISIBLE_ROWS).to_string();
    let expected = "|warn ignored a short read|panic: index out of range|stops (aborted)";
    assert!(rows.contains(expected), "{rows}");

    browser.evaluate("squall.select(squall.events.find(({ k }) => k === 'fault.start').seq)");
    let rows = browser.evaluate(VISIBLE_ROWS).to_string();
    assert!(rows.contains("initializing|fault f1"), "{rows}");

    browser.press("v");
    assert!(browser.evaluate(VISIBLE_ROWS).to_string().contains(expected));

    // A search and the full view reach the packets too.
    assert_eq!(browser.evaluate("squall.filter('k:msg')"), 80);
    browser.evaluate("squall.filter(''); document.querySelector('[data-view=all]').click()");
    assert_eq!(browser.evaluate("squall.hits === squall.events.length"), true);
}

#[test]
#[ignore = "needs Chromium"]
fn whole_command_that_reproduces_the_run_is_visible() {
    let script = "const command = document.querySelector('#reproduce');
        const { width, right } = command.getBoundingClientRect();
        [width > 400, right <= innerWidth, command.scrollWidth <= command.clientWidth]";
    assert_eq!(open("server-command").evaluate(script), json!([true, true, true]));
}

#[test]
#[ignore = "needs Chromium"]
fn faults_are_described_as_they_happened() {
    let mut browser = open("server-faults");
    let script = "[...document.querySelectorAll('#faults tbody tr')].map((row) => /never triggered/.test(row.textContent))";
    assert_eq!(browser.evaluate(script), json!([false, true]));

    let steps = browser.evaluate("document.querySelector('#recipe pre').textContent").to_string();
    assert!(steps.contains("Ask {n1} to stop"), "{steps}");

    browser.evaluate("squall.select(squall.events.find(({ k }) => k === 'node.crash').seq)");
    let crash = text_of(&mut browser, "#selected");
    assert!(crash.contains("wal: 40 bytes") && !crash.contains("snap"), "{crash}");
}

#[test]
#[ignore = "needs Chromium"]
fn report_has_the_setup_but_nothing_that_the_server_does_not_reveal() {
    let mut browser = open("server-setup");
    let panel = browser.evaluate("document.querySelector('#server').textContent").to_string();
    for expected in ["kv version 2.7", "A=1 kv", "n1: previous", "sync=never"] {
        assert!(panel.contains(expected), "{expected} is not in {panel}");
    }
    assert_eq!(browser.evaluate("squall.draw().programs"), 1);

    let columns = "[...document.querySelectorAll('#state thead th:not([hidden])')].map((cell) => cell.innerText)";
    assert_eq!(browser.evaluate(columns), Value::from(["node", "role", "disk"]));
    let legend = text_of(&mut browser, "#legend");
    assert!(legend.contains("role unknown") && !legend.contains("follower"), "{legend}");
}
