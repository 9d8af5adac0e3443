//! Tests of the cases and known failures of small servers, whose failures quote their own messages.

use std::fs;

use crate::corpus::{add, expect, words};
use crate::known_failures::pasted_entries;
use crate::test_dir::TestDir;

const TRUST: &str = "--trust server:server.toml";

/// Creates a project whose server runs `script` once it is ready, with its node's number in `$1`.
fn project(name: &str, nodes: u64, keys: &str, script: &str) -> TestDir {
    let tmp = TestDir::empty(name);
    tmp.write("s.toml", format!("about = 'x'\ncluster.nodes = {nodes}\nlimits.duration = '1s'"));
    describe(&tmp, keys);
    write_script(&tmp, script);
    tmp
}

fn describe(tmp: &TestDir, keys: &str) {
    let common = "command = ['sh', '{here}/node.sh', '{id}']\nelection-timeout = '100ms'\nlog.ready = 'ready'";
    tmp.write("server.toml", format!("{common}\n{keys}"));
}

fn write_script(tmp: &TestDir, script: &str) {
    tmp.write("node.sh", format!("echo ready\n{script}\nexec sleep 100000\n"));
}

const SINGLE: &str = "single-node = true\nvolatile = true\n";
const RUN: &str = "run s.toml --seed 1 --sut server:server.toml --no-verify";

#[test]
fn case_is_about_one_wording_and_needs_its_forbidden_line() {
    let keys = format!("{SINGLE}log.forbidden.error = 'ERROR'");
    let tmp = project("wording", 1, &keys, "sleep 0.5; echo ERROR entry 7 is lost");
    expect(&tmp, 100, RUN);
    let path = add(&tmp, "latest --expect pass");
    assert!(fs::read_to_string(tmp.path(&path)).unwrap().contains("ERROR entry*is lost"));

    // The list tolerates every other line, but not that of the case.
    tmp.write(
        "k.toml",
        "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['sut/assertion#error']",
    );
    let verify = format!("corpus verify {TRUST} --max-events 60k");
    expect(&tmp, 100, &format!("{verify} --known-failures k.toml"));
    write_script(&tmp, "sleep 0.5; echo ERROR entry 7 is late");
    expect(&tmp, 0, &format!("{verify} --known-failures k.toml"));
    assert!(words(&tmp, 100, &verify).contains("has a different failure"));

    describe(&tmp, SINGLE);
    assert!(words(&tmp, 6, &verify).contains("`error` (assertions)"));
}

#[test]
fn remarks_reach_junit_and_the_verification_of_a_case() {
    let start =
        "sleep 0.5; echo FATAL cannot apply an entry to the state because the table is corrupt";
    let tmp = project("remarks", 1, SINGLE, &format!("{start}; exit 1"));
    expect(&tmp, 100, RUN);
    add(&tmp, "latest --expect pass --max-events 10k");

    write_script(&tmp, &format!("{start} again; exit 1"));
    let output = words(&tmp, 100, &format!("corpus verify {TRUST} --max-events 10k"));
    assert!(output.contains("`expect` nearly matches"), "{output}");

    write_script(&tmp, "sleep 0.5; echo goodbye; exit 1");
    expect(&tmp, 100, "sweep s.toml --sut server:server.toml --seeds 0..1 --junit j.xml");
    assert!(fs::read_to_string(tmp.path("j.xml")).unwrap().contains("Set `log.fatal`"));
}

#[test]
fn declared_exit_does_not_fix_its_bug() {
    let tmp = project("declared", 1, SINGLE, "sleep 0.5; echo FATAL the table is corrupt; exit 1");
    expect(&tmp, 100, RUN);
    add(&tmp, "latest --expect pass");

    describe(&tmp, &format!("{SINGLE}expected-exits = [1]"));
    let output = words(&tmp, 6, &format!("corpus verify {TRUST} --max-events 30k"));
    assert!(
        output.contains("still occurs, but is exempt under the rule `declared-exit`"),
        "{output}"
    );
}

/// Returns a script whose nodes report the row `ann`. It has the fields `first` on n1, and else `others`.
fn rows(first: &str, others: &str) -> String {
    format!(
        r#"report() {{ printf '{{"raft":{{"%s":{{%s}}}}}}\n' "$1" "$2" >> "$SQUALL_RAFT_EVENTS"; }}
        row='{others}'; [ $1 = 1 ] && row='{first}'
        report recovered '"term":0,"vote":0,"commit":0,"first_index":1,"base_term":0,"snapshot_index":0'
        report apply '"index":1,"term":1,"state":{{"next-id":1}}'
        sleep 0.5
        report apply '"index":2,"term":1,"state":{{"users":{{"ann":{{'"$row"'}}}}}}'"#
    )
}

const STATES: &str = "raft-events = ['recovered', 'apply', 'snapshot_installed']";

#[test]
#[ignore = "slow"]
fn nightly_each_field_has_a_case_that_needs_it_to_be_compared() {
    let tmp = project("fields", 3, STATES, &rows(r#""role":1,"age":1"#, r#""role":2,"age":2"#));
    expect(&tmp, 100, RUN);
    let [role, age] = ["role", "age"].map(|field| {
        let violation = format!("--violation convergence/diverged#users.{field}");
        add(&tmp, &format!("latest --expect pass --max-events 70k {violation}"))
    });
    assert_ne!(role, age);

    write_script(&tmp, &rows(r#""role":2"#, r#""role":2"#));
    expect(&tmp, 0, &format!("replay {role} {TRUST} --max-events 30k"));
    let output = words(&tmp, 6, &format!("replay {age} {TRUST} --max-events 30k"));
    assert!(output.contains("lacks `users.age` (tables)"), "{output}");

    // The step that the result names cures it.
    let text = fs::read_to_string(tmp.path(&age)).unwrap();
    tmp.write(&age, text.replace("except = [", "except = ['users.age', "));
    expect(&tmp, 0, &format!("replay {age} {TRUST} --max-events 30k"));
}

#[test]
fn entry_with_a_part_of_an_identity_gets_its_replacement() {
    let long = "the request has failed because ".repeat(40);
    let cut = format!(
        "failed the assertion `error`: it logged a forbidden line: ERROR {}",
        long[..124].trim()
    );
    let forbidden = format!("{SINGLE}log.forbidden.error = 'ERROR'");
    for (tmp, key, entry) in [
        (
            project("cut", 1, &forbidden, &format!("sleep 0.5; echo ERROR {long}")),
            "events",
            format!("signatures = ['sut/assertion#error']\nevents = ['wording:\"{cut}\"']"),
        ),
        (
            project("letters", 3, STATES, &rows(r#""角色":1"#, r#""角色":2"#)),
            "signatures",
            "signatures = ['convergence/diverged#users.--']".to_owned(),
        ),
    ] {
        let entry = format!("[[failure]]\nname = 'a'\nreason = 'b'\n{entry}");
        tmp.write("k.toml", &entry);
        let sweep =
            "sweep s.toml --seeds 1..2 -j1 --sut server:server.toml --known-failures k.toml";
        let output = expect(&tmp, 100, sweep).stdout;
        assert!(output.contains("the known failure `a` nearly matches"), "{output}");

        let line_of =
            |text: &str| text.lines().find(|line| line.trim().starts_with(key)).unwrap().to_owned();
        tmp.write("k.toml", entry.replace(&line_of(&entry), &line_of(&output)));
        expect(&tmp, 0, sweep);
    }
}

#[test]
fn never_finds_quoted_text_and_alternatives_anywhere_in_a_line() {
    let line = r#"printf '{"level":"error","pad":"%020000d","cause":"checksum"}\n' 0"#;
    let tmp = project("never", 1, SINGLE, &format!("sleep 0.5; {line}"));
    let scenario = fs::read_to_string(tmp.path("s.toml")).unwrap();
    for (text, code) in
        [(r#""\"level\":\"error\"""#, 100), ("fatal|error*checksum", 100), ("fatal|panic", 0)]
    {
        tmp.write("s.toml", format!("{scenario}\n[[assert]]\nnever = 'k:log {text}'"));
        expect(&tmp, code, RUN);
    }
}

#[test]
fn case_of_an_observer_needs_raft_events() {
    let assertion = r#"{"assertion":{"name":"storage-contract","message":"lost 7"}}"#;
    let role = r#"{"raft":{"role":{"role":"leader","term":1,"leader":1}}}"#;
    let report = |line| format!("echo '{line}' >> ${{SQUALL_RAFT_EVENTS:-/dev/null}}\n");
    let script = format!("{}sleep 0.5\n{}", report(role), report(assertion));
    let tmp = project("observer", 1, &format!("{SINGLE}raft-events = ['role']"), &script);
    expect(&tmp, 100, RUN);
    add(&tmp, "latest --expect pass --max-events 70k");

    let verify = format!("corpus verify {TRUST} --max-events 30k");
    write_script(&tmp, &report(role));
    expect(&tmp, 0, &verify);

    write_script(&tmp, &script);
    describe(&tmp, SINGLE);
    assert!(words(&tmp, 6, &verify).contains("`raft.role` (events)"));
}

#[test]
fn case_of_a_forbidden_line_needs_a_pattern_that_matches_it() {
    let forbid = |pattern| format!("{SINGLE}log.forbidden.error = '{pattern}'");
    let tmp = project("pattern", 1, &forbid("ERROR"), "sleep 0.5; echo ERROR entry 7 is lost");
    expect(&tmp, 100, RUN);
    add(&tmp, "latest --expect pass --max-events 70k");

    let verify = format!("corpus verify {TRUST} --max-events 30k");
    describe(&tmp, &forbid("ERROR*is late"));
    assert!(words(&tmp, 6, &verify).contains("lacks `ERROR entry 7 is lost` (lines)"));

    describe(&tmp, &forbid("ERROR*is lost"));
    write_script(&tmp, "");
    expect(&tmp, 0, &verify);
}

#[test]
fn known_failure_that_takes_the_place_of_a_bug_leaves_its_case_untested() {
    let start = "FATAL cannot apply an entry to the state because the table is";
    let script = |word| format!("sleep 0.5; echo {start} {word}; exit 1");
    let tmp = project("replaced", 1, SINGLE, &script("corrupt"));
    expect(&tmp, 100, RUN);
    add(&tmp, "latest --expect pass --max-events 70k");

    write_script(&tmp, &script("broken"));
    tmp.write("k.toml", "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['sut/halt*']");
    let verify = format!("corpus verify {TRUST} --max-events 30k --known-failures k.toml");
    assert!(words(&tmp, 6, &verify).contains("`a` may have taken its place"));
}

#[test]
#[ignore = "slow"]
fn nightly_further_lines_of_a_message_belong_to_its_identity() {
    let panic =
        r"thread 'a' panicked at src/a.rs:7:5:\nassertion failed\n  left: WORD\n right: x\n";
    let error = r"Error: cannot open the store\n\nCaused by:\n    WORD\n";
    let java = r#"Exception in thread \"a\" kv.Gap\n\tat kv.A.b(Native Method)\nCaused by: kv.Eof: WORD\n"#;
    let plain = r"FATAL cannot open the store\nit has WORD\n";
    for (message, end) in
        [(panic, ""), (panic, "exit 101"), (error, "exit 1"), (java, ""), (plain, "exit 1")]
    {
        let script =
            |word| format!("sleep 0.5; printf \"{}\"; {end}", message.replace("WORD", word));
        let tmp = project("lines", 1, SINGLE, &script("apples"));
        let sweep = "sweep s.toml --seeds 1..2 -j1 --sut server:server.toml -v";
        let entry = pasted_entries(&expect(&tmp, 100, sweep).stdout);
        tmp.write("k.toml", &entry);
        let sweep = format!("{sweep} --known-failures k.toml");
        expect(&tmp, 0, &sweep);

        write_script(&tmp, &script("pears"));
        expect(&tmp, 100, &sweep);

        // An entry with only the first line gets its replacement.
        let (first_line, _) = entry.split_once(" | ").expect("the entry has several lines");
        let quotes = if entry.contains("['wording") { r#""'"# } else { r#"\"""# };
        tmp.write("k.toml", format!("{first_line}{quotes}]"));
        assert!(words(&tmp, 100, &sweep).contains("nearly matches"), "{entry}");
    }
}

#[test]
fn line_without_a_newline_is_checked() {
    let keys = format!("{SINGLE}log.forbidden.error = 'ERROR crc'");
    let tmp = project("unfinished", 1, &keys, "sleep 0.5; printf 'ERROR crc'");
    assert!(words(&tmp, 100, RUN).contains("sut/assertion#error"));

    // A pause in the middle of a line doesn't split it.
    write_script(&tmp, "printf ERROR; sleep 0.5; echo ' crc'");
    assert!(words(&tmp, 100, RUN).contains("sut/assertion#error"));

    // A late newline doesn't repeat the line.
    let scenario = fs::read_to_string(tmp.path("s.toml")).unwrap();
    let once = "[[assert]]\ncount = 'k:log mismatch'\nat-least = 1\nat-most = 1";
    tmp.write("s.toml", format!("{scenario}\n{once}"));
    for end in ["", "sleep 0.5; echo"] {
        write_script(&tmp, &format!("printf mismatch; {end}"));
        expect(&tmp, 0, RUN);
    }
}
