//! Tests for reading and writing history files, and for the line numbers and messages of parse
//! errors.

use squall_history::formats::{
    self, FormatHints, HistoryFormat, HistoryModel, ImportedHistory, write_history_lines,
    write_jepsen_edn, write_porcupine_json,
};
use squall_history::{Operation, Outcome};
use squall_system::{Op, Output};

const LINES: &str = r#"{"squall":"history","v":"1.0","initial":"0"}
{"t":1000,"k":"op.invoke","op":"c1.1","f":"put","key":"x","in":"7"}
{"t":1500,"k":"op.invoke","op":"c2.1","f":"get","key":"x"}
{"t":2000,"k":"op.ok","op":"c1.1"}
{"t":2500,"k":"op.ok","op":"c2.1","out":"7"}
{"t":3000,"k":"op.invoke","op":"c1.2","f":"cas","key":"x","expect":"7","in":"8"}
{"t":3500,"k":"op.info","op":"c1.2","err":"timeout"}
{"t":4000,"k":"op.invoke","op":"c2.2","f":"append","key":"y","in":"a"}
{"t":4500,"k":"op.fail","op":"c2.2","err":"refused"}
"#;

const EDN: &str = r#"; a register with a nemesis
[{:process 0, :type :invoke, :f :write, :value 3}
 {:process :nemesis, :type :info, :f :start, :value "cut off"}
 {:process 1, :type :invoke, :f :read, :value nil}
 #_ {:process 9 :type :nonsense}
 {:process 0, :type :ok, :f :write, :value 3}
 {:process 1, :type :ok, :f :read, :value 3}
 {:process 2, :type :invoke, :f :cas, :value [3 4]}
 {:process 2, :type :fail, :f :cas, :value [3 4]}]
"#;

const INDEPENDENT: &str = r#"{:process 0 :type :invoke :f :write :value ["a" 1] :time 10}
{:process 1 :type :invoke :f :read :value ["b" nil] :time 20}
{:process 0 :type :ok :f :write :value ["a" 1] :time 30}
{:process 1 :type :ok :f :read :value ["b" 2] :time 40}
"#;

const MUTEX: &str = "{:process 3 :type :invoke :f :acquire}\n{:process 3 :type :ok :f :acquire}\n";

const LOG: &str = "INFO  jepsen.util - 4\t:invoke\t:read\tnil
INFO  jepsen.util - 4\t:ok\t:read\tnil
INFO  jepsen.util - 1   :invoke :cas    [2 4]
INFO  jepsen.util - 1   :fail   :cas    [2 4]
INFO  jepsen.util - 2\t:invoke\t:write\t1
INFO  jepsen.util - 2\t:info\t:write\t:timed-out
";

const KV: &str = r#"{:process 0, :type :invoke, :f :append, :key "0", :value "x 0 0 y"}
{:process 0, :type :ok, :f :append, :key "0", :value "x 0 0 y"}
{:process 0, :type :invoke, :f :get, :key "7", :value nil}
{:process 0, :type :ok, :f :get, :key "7", :value ""}
"#;

const JSON: &str = r#"[
 {"ClientId":1,"Input":{"Op":"put","Key":"x","Value":"7"},"Call":10,"Output":{},"Return":20},
 {"ClientId":2,"Input":{"Op":"get","Key":"x"},"Call":5,"Output":{"Value":null},"Return":10},
 {"ClientId":3,"Input":{"Op":"delete","Key":"x"},"Call":12,"Output":null,"Return":99}
]"#;

#[track_caller]
fn parse_history(text: &str) -> ImportedHistory {
    formats::parse_history(text.as_bytes(), &FormatHints::default())
        .unwrap_or_else(|error| panic!("{error}"))
}

fn outcomes(found: &ImportedHistory) -> Vec<String> {
    let describe = |operation: &Operation| match &operation.outcome {
        Outcome::Ok { output: Output::Value(Some(value)), .. } => {
            format!("{} {}", operation.op.name(), String::from_utf8_lossy(value))
        }
        Outcome::Ok { output: Output::Value(None), .. } => format!("{} -", operation.op.name()),
        Outcome::Ok { output: Output::Swapped(swapped), .. } => format!("cas {swapped}"),
        Outcome::Ok { output: Output::Done, .. } => format!("{} done", operation.op.name()),
        Outcome::Failed(_) => format!("{} failed", operation.op.name()),
        Outcome::Unknown(_) => format!("{} unknown", operation.op.name()),
    };
    found.history.operations.iter().map(describe).collect()
}

#[test]
fn every_format_is_detected_and_parsed() {
    type Case =
        (&'static str, HistoryFormat, HistoryModel, Option<&'static str>, &'static [&'static str]);
    let cases: [Case; 7] = [
        (
            LINES,
            HistoryFormat::History,
            HistoryModel::Kv,
            Some("0"),
            &["put done", "get 7", "cas unknown", "append failed"],
        ),
        (
            EDN,
            HistoryFormat::JepsenEdn,
            HistoryModel::CasRegister,
            None,
            &["put done", "get 3", "cas failed"],
        ),
        (INDEPENDENT, HistoryFormat::JepsenEdn, HistoryModel::Kv, None, &["put done", "get 2"]),
        (MUTEX, HistoryFormat::JepsenEdn, HistoryModel::Mutex, Some("free"), &["cas true"]),
        (
            LOG,
            HistoryFormat::JepsenLog,
            HistoryModel::CasRegister,
            None,
            &["get -", "cas false", "put unknown"],
        ),
        (KV, HistoryFormat::PorcupineKv, HistoryModel::Kv, Some(""), &["append done", "get "]),
        (
            JSON,
            HistoryFormat::PorcupineJson,
            HistoryModel::Kv,
            None,
            &["get -", "put done", "delete unknown"],
        ),
    ];
    for (text, format, model, initial, expected) in cases {
        let found = parse_history(text);
        assert_eq!((found.format, found.model), (format, model), "{text}");
        assert_eq!(found.history.initial.as_deref(), initial.map(str::as_bytes), "{text}");
        assert_eq!(outcomes(&found), expected, "{text}");
    }
}

#[test]
fn independent_values_are_split_into_key_and_value() {
    let found = parse_history(INDEPENDENT);
    let keys: Vec<&[u8]> = found.history.operations.iter().map(|o| o.op.key().as_ref()).collect();
    assert_eq!(keys, [b"a", b"b"]);
    assert!(matches!(&found.history.operations[0].op, Op::Put { value, .. } if value == "1"));
    assert!(found.timed && !parse_history(EDN).timed);
}

/// A history with two keys, in which a read times out and completes with `:value nil`.
const TIMED_OUT: &str = "{:process 0, :type :invoke, :f :write, :value [0 1]}
{:process 0, :type :ok, :f :write, :value [0 1]}
{:process 1, :type :invoke, :f :write, :value [1 5]}
{:process 1, :type :ok, :f :write, :value [1 5]}
{:process 0, :type :invoke, :f :read, :value [0 nil]}
{:process 0, :type :ok, :f :read, :value [0 1]}
{:process 1, :type :invoke, :f :read, :value [1 nil]}
{:process 1, :type :info, :f :read, :value nil, :error :timeout}\n";

/// A history with two keys and no reads.
const UNREAD: &str = "{:process 0, :type :invoke, :f :cas, :value [\"a\" [nil 1]]}
{:process 0, :type :ok, :f :cas, :value [\"a\" [nil 1]]}
{:process 0, :type :invoke, :f :cas, :value [\"b\" [1 2]]}
{:process 0, :type :ok, :f :cas, :value [\"b\" [1 2]]}\n";

#[test]
fn keys_are_detected_despite_nil_values_or_missing_reads() {
    let keys = |found: &ImportedHistory| -> Vec<String> {
        let operations = found.history.operations.iter();
        operations.map(|o| String::from_utf8_lossy(o.op.key()).into_owned()).collect()
    };
    for end in ["info", "fail", "ok"] {
        let found = parse_history(&TIMED_OUT.replace("info", end));
        assert_eq!((found.model, found.keyed, keys(&found)), {
            (HistoryModel::Kv, true, ["0", "1", "0", "1"].map(str::to_owned).to_vec())
        });
        assert_eq!(outcomes(&found)[..3], ["put done", "put done", "get 1"]);
    }
    let found = parse_history(UNREAD);
    assert_eq!((found.keyed, keys(&found)), (true, vec!["a".to_owned(), "b".to_owned()]));
    assert_eq!(outcomes(&found), ["cas true", "cas true"]);
}

#[test]
fn keyed_hint_overrides_inference() {
    let known = |keyed| FormatHints { keyed: Some(keyed), ..FormatHints::default() };
    let found = formats::parse_history(TIMED_OUT.as_bytes(), &known(false))
        .expect("pairs are valid values of a single register");
    assert!(!found.keyed && found.history.operations.iter().all(|o| *o.op.key() == "x"));
    let error =
        formats::parse_history(EDN.as_bytes(), &known(true)).expect_err("the values are not pairs");
    assert_eq!(
        (error.line, error.message.contains("should be a [key value] pair")),
        (Some(2), true)
    );
    for (text, keyed) in [(LINES, false), (JSON, false), (KV, false), (LOG, true)] {
        let error = formats::parse_history(text.as_bytes(), &known(keyed)).expect_err(text);
        let flag = if keyed { "remove --keyed" } else { "remove --plain" };
        assert!(error.message.contains(flag), "{text}: {error}");
    }
}

#[test]
fn nil_read_is_unknown_unless_declared_absent() {
    let text = "{:process 1 :type :invoke :f :read :value nil}
{:process 1 :type :ok :f :read :value nil}\n";
    assert_eq!(outcomes(&parse_history(text)), ["get unknown"]);
    assert_eq!(outcomes(&parse_history(&format!("; squall: nil is absence\n{text}"))), ["get -"]);
}

/// Events in `history.txt` layout, including a nemesis event and a two-line error.
const FIELDS: [&str; 9] = [
    "0\t:invoke\t:write\t[1 3]",
    "1\t:invoke\t:read\t[1 nil]",
    ":nemesis\t:info\t:start-partition\t:majority",
    "0\t:ok\t:write\t[1 3]",
    "1\t:ok\t:read\t[1 3]",
    "2\t:invoke\t:cas\t[1 [3 4]]",
    "2\t:info\t:cas\t[1 [3 4]]\tindeterminate: timeout (\nat x.y.z)",
    "3\t:invoke\t:read\t[1 nil]",
    "3\t:fail\t:read\t[1 nil]\t[11 \"not a leader\"]",
];

/// Formats [`FIELDS`] as a log in which each line has the prefix `front`. The log starts with an
/// unrelated entry.
fn log(front: &str) -> String {
    let lines = FIELDS.map(|fields| format!("{front}{fields}\n"));
    format!("{front}: something else\n{{:more 1}}\n{}", lines.concat())
}

#[test]
fn text_and_log_formats_parse_identically() {
    let txt = parse_history(&FIELDS.map(|fields| format!("{fields}\n")).concat());
    assert_eq!(
        (txt.format, txt.model, txt.keyed),
        (HistoryFormat::JepsenText, HistoryModel::Kv, true)
    );
    assert_eq!(outcomes(&txt), ["put done", "get 3", "cas unknown", "get failed"]);
    for front in [
        "2024-05-01 12:00:00,000{GMT}\tINFO\t[jepsen worker 3] jepsen.util: ",
        "2024-05-01 12:00:00,000{GMT} INFO [jepsen worker 3] jepsen.util: ",
        "2026-09-27 12:00:00,000{GMT}\tINFO\t[jepsen worker 3] jepsen.print: ",
        "INFO [2017-07-14 07:00:58,463] jepsen worker 3 - jepsen.util ",
        "07:00:57.636 [jepsen worker 3] INFO  jepsen.util - ",
    ] {
        let found = parse_history(&log(front));
        assert_eq!(
            (found.format, found.model),
            (HistoryFormat::JepsenLog, HistoryModel::Kv),
            "{front}"
        );
        assert_eq!(found.history, txt.history, "{front}");
    }
    // The model is inferred as for EDN, depending on whether there is a compare-and-swap.
    for (values, model) in [
        (["3", "nil", "[3 4]"], HistoryModel::CasRegister),
        (["3", "nil", "3"], { HistoryModel::Register }),
    ] {
        let text = format!(
            "0\t:invoke\t:write\t{}\r\n1\t:invoke\t:read\t{}\r\n2\t:invoke\t:{}\t{}\r\n",
            values[0],
            values[1],
            if model == HistoryModel::Register { "write" } else { "cas" },
            values[2],
        );
        let found = parse_history(&text);
        assert_eq!((found.model, found.keyed), (model, false), "{text}");
    }
}

#[test]
fn malformed_text_line_is_reported_with_line_number() {
    let entry = "2024-05-01 12:00:00,000{GMT}\tINFO\t[jepsen worker 3] jepsen.util: ";
    let begin = "0\t:invoke\t:write\t3\n";
    let cases = [
        ("hello\n", "expected `PROCESS"),
        ("0\t:inv\n", "expected `PROCESS"),
        ("0\t:ok\n", "the `f` field is missing"),
        ("0\t:ok\t:write\n", "the `value` field is missing"),
        ("0\t:ok\t:write\t[3\n", "missing `]`"),
        ("0\t:ok\t:write\t3 4\n", "expected the end of the line"),
        ("0\t:ok\t:write\t4\n", "differs from the invocation"),
        ("0\t:invoke\t:write\t4\n", "while the one from line 1 is still open"),
        ("4\t:ok\t:write\t3\n", "did not invoke"),
        ("0\t:ok\twrite\t3\n", "`:f` is missing or is not a keyword"),
    ];
    for (line, reason) in cases {
        for front in ["", entry] {
            let is_plain_word = !front.is_empty() && line == "hello\n";
            let text = format!("{front}{begin}{front}{line}");
            let found = formats::parse_history(text.as_bytes(), &FormatHints::default());
            match found {
                // Logs may contain unrelated entries.
                Ok(found) => assert!(is_plain_word && outcomes(&found) == ["put unknown"]),
                Err(error) => {
                    assert!(error.message.contains(reason), "{text}: {error}");
                    assert_eq!(error.line, Some(2), "{text}: {error}");
                }
            }
        }
    }
    // A continuation line is allowed only after an error text, and must not look like an operation.
    let failed = format!("{begin}0\t:info\t:write\t3");
    for (end, line) in [("\n", "hello"), ("\ttimeout\n", "1\t:inv"), ("\ttimeout\n", "1")] {
        let error = formats::parse_history(
            format!("{failed}{end}{line}").as_bytes(),
            &FormatHints::default(),
        );
        assert_eq!(error.expect_err(line).line, Some(3), "{line}");
    }
    let nothing = "2024-05-01 12:00:00,000{GMT}\tINFO\t[main] jepsen.cli: Test options:\n{:a 1}\n";
    let error =
        formats::parse_history(nothing.as_bytes(), &FormatHints::default()).expect_err(nothing);
    assert!(error.message.contains("the log contains no operations"), "{error}");
}

#[test]
fn operation_after_stray_output_is_read_or_rejected() {
    let entry = "2024-05-01 12:00:00,000{GMT}\tINFO\t[jepsen worker 3] jepsen.util: ";
    for stray in [".", "\u{1b}[0m", "waiting for n1... ", "50%\r"] {
        let log = format!("{entry}0\t:invoke\t:read\tnil\n{stray}{entry}0\t:ok\t:read\t1\n");
        assert_eq!(outcomes(&parse_history(&log)), ["get 1"], "{log}");

        // In `history.txt`, the line could pass for the rest of the error before it.
        let text = format!(
            "0\t:invoke\t:read\tnil\n1\t:invoke\t:write\t1\n1\t:info\t:write\t1\ttimeout\n\
             {stray}0\t:ok\t:read\t1\n"
        );
        let error = formats::parse_history(text.as_bytes(), &FormatHints::default()).unwrap_err();
        assert_eq!(error.line, Some(4), "{error}");
    }
}

#[test]
fn any_space_may_follow_the_name_of_the_logger() {
    for separator in [":\t", ":\u{a0}", ":", "\t", " -\t"] {
        let entry = "2024-05-01 12:00:00,000{GMT}\tINFO\t[jepsen worker 3] jepsen.util";
        let log = format!("{entry}: 0\t:invoke\t:read\tnil\n{entry}{separator}0\t:ok\t:read\t1\n");
        assert_eq!(outcomes(&parse_history(&log)), ["get 1"], "{log}");
    }
}

#[test]
fn jepsen_log_may_contain_bytes_of_another_encoding() {
    let entry = b"INFO [2026-03-14 10:50:14,100] jepsen worker 0 - jepsen.util 0\t";
    let write = |value: &[u8]| {
        let [invoke, ok] = [b":invoke".as_slice(), b":ok"]
            .map(|kind| [entry, kind, b"\t:write\t\"", value, b"\"\n"].concat());
        [invoke, ok].concat()
    };
    let log = [write(b"\xe8"), b"le fichier demand\xe9 manque\n".to_vec(), write(b"\xe9")].concat();

    let found = formats::parse_history(&log, &FormatHints::default()).unwrap();
    assert_eq!(outcomes(&found), ["put done", "put done"]);
    let [first, second] = &found.history.operations[..] else { panic!("two operations") };
    assert_ne!(first.op.value(), second.op.value(), "different bytes must stay different");
}

#[test]
fn truncated_input_never_panics() {
    let entry = "2024-05-01 12:00:00,000{GMT}\tINFO\t[jepsen worker 3] jepsen.util: ";
    for text in [log(entry), FIELDS.join("\n"), EDN.to_owned(), LOG.to_owned(), JSON.to_owned()] {
        for end in (0..text.len()).filter(|end| text.is_char_boundary(*end)) {
            let _ = formats::parse_history(&text.as_bytes()[..end], &FormatHints::default());
        }
    }
}

#[test]
fn return_time_is_ignored_for_unknown_outcome() {
    for end in [
        r#""Output":null,"Return":99"#,
        r#""Output":null,"Return":3"#,
        r#""Output":null,"Return":-1"#,
        r#""Output":null,"Return":null"#,
        r#""Output":null"#,
        r#""Return":null"#,
    ] {
        let text = JSON.replace(r#""Output":null,"Return":99"#, end);
        let found = parse_history(&text);
        assert_eq!(outcomes(&found), ["get -", "put done", "delete unknown"], "{text}");
        assert_eq!(found.history, parse_history(JSON).history, "{text}");
    }
    for (end, reason) in [
        (r#""Output":{}"#, "`Return` is missing"),
        (r#""Output":{},"Return":3"#, "is earlier than `Call`"),
        (r#""Return":99"#, "but no `Output`"),
    ] {
        let text = JSON.replace(r#""Output":null,"Return":99"#, end);
        let error =
            formats::parse_history(text.as_bytes(), &FormatHints::default()).expect_err(end);
        assert!(error.line == Some(4) && error.message.contains(reason), "{error}");
    }
}

#[test]
fn touching_intervals_are_concurrent() {
    // Client 2's get returns at time 10, exactly when client 1's put is invoked.
    let operations = parse_history(JSON).history.operations;
    assert!(operations[1].invoked_seq < operations[0].returned_seq);
}

#[test]
fn parse_errors_have_line_number_and_reason() {
    let twice = format!("{MUTEX}{MUTEX}").replace(":ok", ":invoke");
    let cases: [(&str, u64, &str); 19] = [
        (
            &EDN.replace(":ok, :f :write, :value 3", ":ok, :f :write, :value 4"),
            6,
            "differs from the invocation: 4",
        ),
        (&UNREAD.replacen("[nil 1]", "[nil 2]", 1), 2, "differs from the invocation: [nil 1]"),
        (&UNREAD.replacen("[1 2]", "2", 1), 3, "--keyed or --plain"),
        (&INDEPENDENT.replacen(":value", ":key 0 :value", 1), 2, "`:key` is missing"),
        ("[{:process :nemesis :type :info :f :start}]", 0, "no client operations"),
        ("hello", 1, "unrecognized history format"),
        ("{\"k\":\"op.ok\",\"op\":\"c1.1\"}", 1, "was not invoked"),
        ("{\"k\":\"op.invoke\",\"op\":\"c1.1\",\"f\":\"get\"}", 1, "`key` is missing"),
        ("{\"k\":\"msg.send\"}", 1, "expected `op.invoke`"),
        ("{\"k\":\"op.invoke\"", 1, "expected a JSON object"),
        (&twice, 2, "while the one from line 1 is still open"),
        ("[{:process 1 :type :invoke :f :read}", 1, "missing `]`"),
        ("[\n{:process 1 :type :ok :f :read :value 1}]", 2, "did not invoke"),
        ("[\n{:process 1 :type :invoke :f :write}]", 2, "needs a value"),
        ("[\n\n{:process 1 :type :sure :f :read}]", 3, ":invoke, :ok, :fail or :info"),
        ("[{:process 1 :f :read}]", 1, "`:type` is missing"),
        (&LOG.replace("[2 4]", "[2 four]"), 3, "`four` is not an integer"),
        (&LOG.replace(":read\tnil", ":look\tnil"), 1, "unknown operation `:look`"),
        (&JSON.replace("\"Call\":12", "\"Call\":\"x\""), 4, "`Call` should be an unsigned integer"),
    ];
    for (text, line, reason) in cases {
        let error =
            formats::parse_history(text.as_bytes(), &FormatHints::default()).expect_err(text);
        assert!(error.message.contains(reason), "{text}: {error}");
        assert_eq!(error.line.unwrap_or(0), line, "{text}: {error}");
    }
    let deep = format!("[{}", "[".repeat(10_000));
    let error =
        formats::parse_history(deep.as_bytes(), &FormatHints::default()).expect_err("too deep");
    assert!(error.message.contains("deep"), "{error}");
    let known = FormatHints { model: Some(HistoryModel::Register), ..FormatHints::default() };
    let error = formats::parse_history(EDN.as_bytes(), &known).expect_err("a register has no cas");
    assert_eq!((error.line, error.message.contains("does not support")), (Some(8), true));
}

#[test]
fn exported_histories_round_trip() {
    let history = parse_history(LINES).history;
    let mut text = Vec::new();
    write_history_lines(&history, &mut text).expect("memory");
    let again = formats::parse_history(&text, &FormatHints::default())
        .expect("the exported history should parse");
    assert_eq!(outcomes(&again), outcomes(&parse_history(LINES)));
    assert_eq!(again.history.initial, history.initial);
    let times = |found: &ImportedHistory| -> Vec<(u64, u64, u64)> {
        let operations = found.history.operations.iter();
        operations.map(|o| (o.invoked_at, o.returned_at, o.invoked_seq)).collect()
    };
    assert_eq!(times(&again), times(&parse_history(LINES)));

    text.clear();
    write_jepsen_edn(&history, &mut text).expect("memory");
    let again = formats::parse_history(&text, &FormatHints::default())
        .expect("the exported EDN should parse");
    assert_eq!(outcomes(&again), ["put done", "get 7", "cas unknown", "append failed"]);

    text.clear();
    write_porcupine_json(&history, &mut text).expect("memory");
    let again = formats::parse_history(&text, &FormatHints::default())
        .expect("the exported JSON should parse");
    assert_eq!(outcomes(&again), ["put done", "get 7", "cas unknown"]);
}
