//! Tests that open HTML reports in headless Chromium. They are ignored by default; run them with
//! `cargo test -p squall-report -- --ignored`.
//!
//! The tests inspect the DOM and the script's state instead of comparing screenshots, because fonts
//! differ between machines.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod driver;
mod servers;

use std::fs::File;
use std::path::{Path, PathBuf};

use driver::Browser;
use serde_json::json;
use squall_history::formats::{self, FormatHints};
use squall_history::linearizability::{SearchLimits, explain, linearizations};
use squall_report::why::ExplainTarget;
use squall_report::{ReportInput, StateTable, SuggestedCommands, write_report};
use squall_system::Op;
use squall_trace::{Event, EventKind, LoadedTrace, Query};

/// Loads one of the repository's golden traces.
pub(crate) fn golden(name: &str) -> LoadedTrace {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../traces/golden").join(name);
    let file = File::open(path).expect("the golden trace exists");
    squall_trace::open_trace(file)
        .and_then(|mut reader| reader.read_all())
        .expect("the golden trace is valid")
}

/// Writes the report for `input` to a temporary file and returns its path.
fn write(input: &ReportInput, name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.html"));
    let mut file = File::create(&path).expect("failed to create the report file");
    write_report(input, &mut file).expect("failed to write the report");
    path
}

/// Returns a run that fails with a stale read.
fn failing() -> ReportInput {
    ReportInput::from_trace(
        golden("raftexample-stale-read.jsonl.zst"),
        SuggestedCommands::default(),
    )
}

#[test]
#[ignore = "needs Chromium"]
fn script_agrees_with_rust_implementation() {
    let mut browser = Browser::start("agreement");
    for name in ["raftexample-stale-read.jsonl.zst", "chaos.jsonl.zst"] {
        let input = complete(ReportInput::from_trace(golden(name), SuggestedCommands::default()));
        let events = &input.events;
        browser.open(&write(&input, "agreement"), "");
        let times = (1..=50).map(|moment| events[events.len() * moment / 50 - 1].at);
        states_agree(&mut browser, events, times);
        searches_agree(&mut browser, events);
    }
    assert_eq!(browser.errors, [""; 0]);
    assert_eq!(browser.requests.len(), 1, "{:?}", browser.requests);
}

#[test]
#[ignore = "needs Chromium"]
fn states_are_exact_at_the_events_that_remain_after_the_violation() {
    let mut browser = Browser::start("omitted");
    let input = failing();
    browser.open(&write(&input, "omitted"), "");
    let shown = browser.evaluate("squall.events.length").as_u64().expect("a number");
    assert!(shown < input.events.len() as u64, "the report omits nothing");
    let invocations = input.events.iter().filter(|event| event.kind.name() == "op.invoke");
    let times = invocations.map(|event| event.at).step_by(10);
    states_agree(&mut browser, &input.events, times);
}

#[test]
#[ignore = "needs Chromium"]
fn search_box_matches_the_shared_table() {
    let mut browser = Browser::start("filters");
    let input = ReportInput { events: crate::filters::events(), ..complete(failing()) };
    browser.open(&write(&input, "filters"), "");
    for (filter, expected) in crate::filters::cases() {
        let isolated = |seq| format!("squall.filter({}) > 0", json!(format!("seq:{seq} {filter}")));
        let tests: Vec<String> = input.events.iter().map(|event| isolated(event.seq)).collect();
        let matches = format!("[{}].flatMap((hit, seq) => (hit ? [seq] : []))", tests.join(", "));
        let found = browser.evaluate(&format!(
            "(() => {{ try {{ return {matches}; }} catch {{ return null; }} }})()"
        ));
        assert_eq!(found, json!(expected), "{filter}");
    }
}

/// Removes the violations, after which a report would omit routine events.
fn complete(input: ReportInput) -> ReportInput {
    ReportInput { violations: Vec::new(), ..input }
}

/// Checks that the report's node states match [`StateTable`] at the given times, in ascending order.
fn states_agree(browser: &mut Browser, events: &[Event], times: impl Iterator<Item = u64>) {
    let mut table = StateTable::default();
    let mut rest = events.iter().peekable();
    for at in times {
        while let Some(event) = rest.next_if(|event| event.at <= at) {
            table.observe(event);
        }
        let shown = browser.evaluate(&format!("squall.stateAt({at})"));
        for (id, state) in (1..).map_while(|id| Some((id, table.node(id)?))) {
            let shown = &shown[format!("n{id}")];
            let expected = json!([
                state.up,
                state.role,
                state.term,
                state.commit,
                state.applied,
                state.synced,
                state.last,
            ]);
            let keys = ["up", "role", "term", "commit", "applied", "synced", "last"];
            let mut found = json!(keys.map(|key| &shown[key]));
            // The report has no state for a node that hasn't started yet.
            found[0] = json!(found[0] == true);
            assert_eq!(found, expected, "n{id} at {at}");
        }
    }
}

/// Checks that the HTML report's search box finds the same number of events as [`Query`].
fn searches_agree(browser: &mut Browser, events: &[Event]) {
    let queries = [
        "",
        "node:n1",
        "client:c2 k:op",
        "op:c1.2",
        "k:raft.role -node:n2",
        "type:append term:>=1",
        "type:Append -type:AppendResp index:3..9",
        "t:10ms..0.2s k:msg",
        "seq:<100 \"vote\"",
        "k:disk sync",
        "fault:f1",
        "msg:n1>n2#3",
        "t:>300ms index:>12",
    ];
    let shared = crate::filters::cases().filter_map(|(text, matches)| matches.map(|_| text));
    for text in queries.into_iter().chain(shared) {
        let query = Query::parse(text).expect("the filter is valid");
        let expected = events.iter().filter(|event| query.matches(event)).count();
        let found = browser.evaluate(&format!("squall.filter({})", json!(text)));
        assert_eq!(found, expected, "{text}");
    }
}

#[test]
#[ignore = "needs Chromium"]
fn network_access_is_blocked() {
    let mut browser = Browser::start("network");
    browser.open(&write(&failing(), "network"), "");
    let fetched = "fetch('https://example.org/').then(() => 'fetched', () => 'refused')";
    assert_eq!(browser.evaluate(fetched), "refused");
    assert!(browser.errors.iter().any(|text| text.contains("Content Security Policy")));
}

#[test]
#[ignore = "needs Chromium"]
fn long_headline_is_not_split_inside_parentheses() {
    let mut browser = Browser::start("headline");
    let heading = "n1 committed index 7 in the current configuration (voters: n1, n2) too early:";
    let mut input = failing();
    input.violations[0].message = format!("{heading}{}", " and so on".repeat(10));
    browser.open(&write(&input, "headline"), "");
    let shown = browser.evaluate("document.querySelector('#sentence').firstChild.textContent");
    assert_eq!(shown, heading);
}

#[test]
#[ignore = "needs Chromium"]
fn keyboard_shortcuts_navigate_the_run() {
    let mut browser = Browser::start("keys");
    let input = failing();
    let page = write(&input, "keys");
    browser.open(&page, "");
    browser.press("f");
    let whole = browser.evaluate("squall.viewport.to - squall.viewport.from");
    browser.press("v");
    let view = browser.evaluate("squall.viewport");
    let narrow = view["to"].as_f64().zip(view["from"].as_f64()).map(|(to, from)| to - from);
    assert!(narrow < whole.as_f64(), "{view} in {whole}");
    browser.evaluate("squall.select(100)");
    browser.press("}");
    assert_eq!(browser.evaluate("squall.selected"), 101);
    browser.press("{");
    assert_eq!(browser.evaluate("squall.selected"), 100);
    browser.press("v");
    browser.open(&page, "#sel=100");
    assert_eq!(browser.evaluate("squall.selected"), 100);
    browser.press("/");
    assert_eq!(browser.evaluate("document.activeElement.id"), "query");
}

#[test]
#[ignore = "needs Chromium"]
fn run_data_is_never_parsed_as_html() {
    let mut browser = Browser::start("hostile");
    let values = [
        "</script><script>window.broken = 1</script>",
        "<img src=x onerror='window.broken = 1'>",
        "\u{202e}\u{0}\u{7}\u{fffd}\u{2028}",
        &"long ".repeat(2000),
    ];
    let mut input = failing();
    input.name = values[0].to_owned();
    for event in &mut input.events {
        if let EventKind::Invoke { op, id } = &mut event.kind {
            let value = values[id.number as usize % values.len()];
            **op = Op::Put { key: value.to_owned().into(), value: value.to_owned().into() };
        }
    }
    browser.open(&write(&input, "hostile"), "");
    browser.evaluate("squall.filter('k:op.invoke')");
    browser.evaluate("squall.select(squall.events.find((event) => event.k === 'op.invoke').seq)");
    assert_eq!(browser.evaluate("window.broken ?? 0"), 0);
    assert_eq!(browser.evaluate("document.images.length"), 0);
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "needs Chromium"]
fn every_control_has_an_accessible_name() {
    let mut browser = Browser::start("names");
    browser.open(&write(&failing(), "names"), "");
    let tree = browser.call("Accessibility.getFullAXTree", json!({}));
    let nodes = tree["nodes"].as_array().expect("the response has a node list");
    let has_role = |role: &str| nodes.iter().filter(|node| node["role"]["value"] == role).count();
    for node in nodes {
        let role = node["role"]["value"].as_str().unwrap_or_default();
        let name = node["name"]["value"].as_str().unwrap_or_default();
        let is_control = ["button", "link", "searchbox", "textbox"].contains(&role);
        assert!(!is_control || !name.is_empty(), "{node}");
    }
    assert!(has_role("button") > 5 && has_role("row") > 20, "rows and buttons are missing");
}

/// Opens the report for `input`, runs `script` in it, and returns the result.
fn evaluate(name: &str, input: &ReportInput, script: &str) -> serde_json::Value {
    let mut browser = Browser::start(name);
    browser.open(&write(input, name), "");
    let result = browser.evaluate(script);
    assert_eq!(browser.errors, [""; 0]);
    result
}

#[test]
#[ignore = "needs Chromium"]
fn ticks_match_events_on_both_sides_of_an_idle_period() {
    let mut input = failing();
    input.events[200..].iter_mut().for_each(|event| event.at += 30_000_000_000);
    let misplaced = "squall.show(0, 1e11); const { ticks, labels } = squall.draw();
        const isWrong = ([x, text]) => squall.events.some(({ seq, t }) =>
            (t - parseFloat(text) * 1e9) * (squall.xOf(seq) - x) < -1);
        const isAfter = ([, text]) => parseFloat(text) > 30;
        [ticks.filter(isWrong), ticks.some(isAfter), labels.includes('30s idle')]";
    assert_eq!(evaluate("axis", &input, misplaced), json!([[], true, true]));
}

#[test]
#[ignore = "needs Chromium"]
fn adjacent_terms_have_different_colors() {
    let mut input = failing();
    let first = input.events.last().expect("the run has events").clone();
    // With a fixed palette, some of these steps would repeat a color.
    let terms: Vec<u64> =
        (1..=12).scan(1, |term, step| Some(*term + step).inspect(|t| *term = *t)).collect();
    for (seq, &term) in (first.seq + 1..).zip(&terms) {
        let line = json!({ "seq": seq, "t": first.at, "k": "raft.role", "node": "n1", "role": "follower", "term": term });
        let event = squall_trace::parse_line(&line.to_string());
        input.events.push(event.expect("the line is valid").expect("the kind is known"));
    }
    let colors =
        evaluate("terms", &input, &format!("{terms:?}.map((term) => squall.termColor(term))"));
    let colors = colors.as_array().expect("the result is an array");
    assert!(colors.windows(2).all(|pair| pair[0] != pair[1]), "{colors:?}");
}

#[test]
#[ignore = "needs Chromium"]
fn numbers_of_the_evidence_cover_no_label() {
    // This violation cites two operations of the same client.
    let mut input = failing();
    input.focus_on(&ExplainTarget::NthViolation(3)).expect("the run has three violations");

    let script = "const drawn = new Map();
        const { prototype } = CanvasRenderingContext2D;
        prototype.fillText = function (text, x, y) {
            drawn.set(text, { x, y, right: x + this.measureText(text).width });
        };
        const covered = [];
        let count = 0;
        for (const end of [3e8, 6e8, 2e9]) {
            squall.show(0, end);
            drawn.clear();
            const { labels } = squall.draw();
            const numbers = [1, 2, 3].map((number) => drawn.get(number)).filter(Boolean);
            const isCovered = ({ x, y, right }) => numbers.some((number) =>
                x < number.x + 9 && number.x - 9 < right && Math.abs(y - number.y) < 14);
            covered.push(...labels.filter((text) => isCovered(drawn.get(text))));
            count += numbers.length;
        }
        [covered, count > 0]";
    assert_eq!(evaluate("numbers", &input, script), json!([[], true]));
}

#[test]
#[ignore = "needs Chromium"]
fn arrows_are_labeled_when_there_is_room() {
    let script = "document.querySelector('[data-view=all]').click();
        const { t } = squall.events.find(({ k, type }) => k === 'msg.send' && type === 'Append');
        squall.show(t - 1e6, t + 6e6);
        squall.draw().labels.some((text) => text.includes('Append'))";
    assert_eq!(evaluate("arrows", &failing(), script), true);
}

#[test]
#[ignore = "needs Chromium"]
fn logs_are_centered_on_the_failing_index() {
    let mut input =
        ReportInput::from_trace(golden("chaos.jsonl.zst"), SuggestedCommands::default());
    let at = input.events.last().map_or(0, |event| event.at);
    let violation = &failing().violations[0];
    input.violations = vec![squall_trace::Violation {
        signature: "log-matching/diverged".parse().unwrap(),
        indexes: vec![8],
        core: Vec::new(),
        at,
        ..violation.clone()
    }];
    let script =
        "[...document.querySelectorAll('#logs th[scope=col]')].map((th) => +th.textContent)";
    assert_eq!(evaluate("logs", &input, script), json!((3..=13).collect::<Vec<_>>()));
    input.violations[0].indexes.clear();
    input.violations[0].message = "n1 became leader in term 5 without entry 9 (term 4)".into();
    assert_eq!(evaluate("logs", &input, script), json!((4..=14).collect::<Vec<_>>()));
}

#[test]
#[ignore = "needs Chromium"]
fn role_is_omitted_if_it_changed_during_an_operation() {
    let script =
        "document.querySelector('#steps').textContent.match(/answered by n\\d \\(/g)?.length ?? 0";
    let mut input = failing();
    let with_role = evaluate("role", &input, script).as_u64().expect("the result is a count");
    // Replace the event before the response to the stale read with a change of role.
    let read = *input.violations[0].ops.last().expect("the violation cites the read");
    let returned = input.events.iter().enumerate().find_map(|(at, event)| match event.kind {
        EventKind::Return { id, node, .. } if id == read => Some((at, node)),
        _ => None,
    });
    let (at, node) = returned.expect("the read returned");
    let Event { seq, at: time, .. } = input.events[at - 1];
    let line = json!({ "seq": seq, "t": time, "k": "raft.role", "node": format!("n{node}"), "role": "candidate", "term": 99 });
    let event = squall_trace::parse_line(&line.to_string());
    input.events[at - 1] = event.expect("the line is valid").expect("the kind is known");
    assert_eq!(evaluate("role", &input, script), with_role - 1);
}

#[test]
#[ignore = "needs Chromium"]
fn crash_is_shaded_until_the_restart() {
    let input = failing();
    let script = "const crash = squall.events.findIndex(({ k }) => k === 'node.crash');
        const [, last] = squall.draw().shaded.find(([begin]) => begin === crash);
        squall.events[last].k";
    assert_eq!(evaluate("crash", &input, script), "node.start");
}

#[test]
#[ignore = "needs Chromium"]
fn details_and_legend_are_visible_without_scrolling() {
    let mut browser = Browser::start("layout");
    let size = json!({ "width": 1366, "height": 768, "deviceScaleFactor": 1, "mobile": false });
    browser.call("Emulation.setDeviceMetricsOverride", size);
    browser.open(&write(&failing(), "layout"), "");
    let hidden = "squall.select(100); ['#selected strong', '#state', '#logs table', '#legend'].filter((name) => {
            const { top, bottom, height } = document.querySelector(name).getBoundingClientRect();
            return !height || top < 0 || bottom > innerHeight;
        })";
    assert_eq!(browser.evaluate(hidden), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn plots_cover_every_completed_operation() {
    let input = failing();
    let outcomes = input.events.iter().filter_map(|event| match &event.kind {
        EventKind::Return { outcome, .. } => {
            Some(matches!(**outcome, squall_history::Outcome::Ok { .. }))
        }
        _ => None,
    });
    let expected = json!([outcomes.clone().count(), outcomes.filter(|is_ok| *is_ok).count()]);
    let script = "const { latency, throughput } = squall.draw(); [latency, throughput]";
    assert_eq!(evaluate("plots", &input, script), expected);
}

#[test]
#[ignore = "needs Chromium"]
fn imported_history_shows_nemesis_labels_and_linearization_points() {
    let text = "{:process :nemesis :type :info :f :start-partition :value :majority :time 0}
        {:process 0 :type :invoke :f :write :value 1 :time 1000}
        {:process 0 :type :info :f :write :value 1 :time 2000}
        {:process 1 :type :invoke :f :write :value 2 :time 2000000}
        {:process 1 :type :ok :f :write :value 2 :time 3000000}
        {:process 1 :type :invoke :f :read :time 5000000}
        {:process 1 :type :ok :f :read :value 1 :time 5001000}
        {:process :nemesis :type :info :f :stop-partition :time 9000000}";
    let found = formats::parse_history(text.as_bytes(), &FormatHints::default())
        .expect("the history is valid");
    let limits = SearchLimits::new(10_000);
    let verdict = explain(&found.history, limits, &mut |_, _| true);
    let orders = linearizations(&found.history, limits, &mut |_, _| true);
    let input = ReportInput::from_history("history.edn", &found, verdict, orders);
    let script = "const { labels, points } = squall.draw();
        const cells = [...document.querySelectorAll('#faults td')].map((cell) => cell.textContent);
        [points, labels.filter((text) => /read|write/.test(text)).sort(), cells]";
    // The write is labeled at its box, and again at the later point where it took effect.
    let faults = ["f1", "• start-partition :majority", "0.000s", "0.009s"];
    assert_eq!(
        evaluate("history", &input, script),
        json!([3, ["read → 1", "write 1 ?", "write 1 ?", "write 2"], faults])
    );
}

/// Prints the load time instead of asserting on it, so that a busy machine can't fail the test.
#[test]
#[ignore = "needs Chromium"]
fn nightly_long_runs_load() {
    let mut browser = Browser::start("long");
    for count in [10_000, 200_000] {
        let mut input = complete(failing());
        input.events = long_run(&input.events, count);
        let page = write(&input, "long");
        let ready = browser.open(&page, "");
        let bytes = page.metadata().map_or(0, |found| found.len());
        eprintln!("{count} events: {} kB, ready after {ready} ms", bytes / 1000);
        assert_eq!(browser.evaluate("squall.events.length"), count);
    }
    assert_eq!(browser.errors, [""; 0]);
}

/// Repeats `events` back to back until there are `count` of them.
fn long_run(events: &[Event], count: usize) -> Vec<Event> {
    let end = events.last().map_or(0, |event| event.at);
    let repeated = (0..).flat_map(|round: u64| events.iter().map(move |event| (round, event)));
    let mut long: Vec<Event> = Vec::with_capacity(count);
    for (round, event) in repeated.take(count) {
        let shift = round * events.len() as u64;
        let cause =
            event.cause.saturating_add(if event.cause == Event::NO_CAUSE { 0 } else { shift });
        let seq = event.seq + shift;
        let at = event.at + round * end;
        long.push(Event { seq, at, cause, kind: event.kind.clone() });
    }
    long
}

#[test]
#[ignore = "needs Chromium"]
fn disk_lane_shows_operations_even_without_raft_events() {
    let mut input =
        ReportInput::from_trace(golden("chaos.jsonl.zst"), SuggestedCommands::default());
    for event in &mut input.events {
        if let EventKind::Raft { node, .. } = event.kind {
            event.kind = EventKind::Timer { node, timer: "hidden".into() };
        }
    }
    let script = "const { t, node } = squall.events.findLast(({ k }) => k === 'disk.sync');
        squall.show(t - 5e6, t + 5e6);
        squall.draw().disk[+node.slice(1) - 1] > 0";
    assert_eq!(evaluate("disk", &input, script), true);
}

#[test]
#[ignore = "needs Chromium"]
fn power_failure_lists_the_unsynced_writes() {
    let mut input = complete(failing());
    let script = "squall.select(squall.events.find(({ k, how }) => k === 'node.crash' && how === 'power').seq);
        /unsynced.*wal: .*bytes at/.test(document.querySelector('#selected').textContent)";
    for event in &mut input.events {
        if let EventKind::Disk { node, act: squall_system::EffectKind::Sync, .. } = event.kind {
            event.kind = EventKind::Timer { node, timer: "hidden".into() };
        }
    }
    assert_eq!(evaluate("unsynced", &input, script), true);
}

#[test]
#[ignore = "needs Chromium"]
fn report_opens_on_the_span_from_cause_to_symptom() {
    let input = failing();
    let why = squall_report::why::explain_failure(
        &input.events,
        &squall_report::why::ExplainTarget::Violation(None),
    );
    let cause = why.unwrap().clues[0].step;
    let symptom = input.violations[0].core.last().unwrap();
    let script = format!(
        "[{cause}, {symptom}].map((seq) => squall.xOf(seq)).every((x) => x > 0 && x < innerWidth)"
    );
    assert_eq!(evaluate("span", &input, &script), true);
}

#[test]
#[ignore = "needs Chromium"]
fn large_counterexample_lists_its_other_operations() {
    let mut input = failing();
    let invoked = input.events.iter().filter_map(|event| match event.kind {
        EventKind::Invoke { id, .. } => Some(id),
        _ => None,
    });
    input.violations[0].ops = invoked.take(9).collect();
    input.violations[0].message = "the history is not linearizable".into();
    let script = "document.querySelector('#reasons details').querySelectorAll('li').length";
    assert_eq!(evaluate("large", &input, script), 9);
}
