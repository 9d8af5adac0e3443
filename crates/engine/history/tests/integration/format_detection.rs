//! Tests for format detection, and for the errors that describe unsupported input.

use squall_history::formats::{
    FormatHints, HistoryFormat, HistoryModel, detect_format, parse_history,
};
use squall_history::linearizability::{BriefVerdict, SearchLimits};

#[track_caller]
fn rejection(bytes: &[u8]) -> String {
    parse_history(bytes, &FormatHints::default())
        .expect_err("the input should be rejected")
        .to_string()
}

#[test]
fn unsupported_text_is_rejected_with_advice() {
    let op = |f: &str, value: &str| {
        let read = "{:process 0 :type :invoke :f :read :value nil}\n";
        format!("{read}{{:process 1 :type :invoke :f :{f} :value {value}}}\n")
    };
    let cases: [(&str, &str, &str); 21] = [
        (
            &op("txn", "[[:r 1 nil] [:append 1 2]]"),
            "line 2: `:txn` is an operation on transactions",
            "elle-cli",
        ),
        (
            &op("write", "[[:w 1 2]]"),
            "line 2: `:write` is an operation on transactions",
            "elle-cli",
        ),
        (
            &op("read", "[[:r 1 nil] [:r 2 nil]]"),
            "line 2: `:read` is an operation on transactions",
            "elle-cli",
        ),
        (
            &op("transfer", "{:from 1 :to 2 :amount 3}"),
            "line 2: `:transfer` is an operation on bank accounts",
            "elle-cli",
        ),
        (&op("push", "7"), "line 2: `:push` is an operation on stacks", "Porcupine"),
        (&op("drain", "nil"), "line 2: `:drain` is an operation on queues", "total-queue checker"),
        (
            &op("swap", "7"),
            "line 2: unknown operation `:swap`",
            "add, remove or contains for a set",
        ),
        (
            "0\t:invoke\t:txn\t[[:r 1 nil]]\n",
            "line 1: `:txn` is an operation on transactions",
            "elle-cli",
        ),
        ("{:valid? false, :perf {:valid? true}}\n", "results.edn", "history.edn"),
        ("\n{:perf {:a 1}\n :valid? :unknown}", "line 2: this is Jepsen's results.edn", "history"),
        ("<?xml version=\"1.0\"?>\n<testsuites name=\"squall\">", "a JUnit report", "trace"),
        ("<!DOCTYPE html>\n<html lang=\"en\">", "this is HTML", "trace"),
        ("<svg>", "this is XML", "trace"),
        ("#:schema ./scenario.schema.json\nabout = \"x\"\n", "this is TOML", "squall run FILE"),
        ("\n[cluster]\nnodes = 3\n", "this is TOML", "squall run FILE"),
        ("[[fault]]\nat = \"1s\"\n", "this is TOML", "squall run FILE"),
        ("#:schema x\nsquall-case = \"1.1\"\nseed = 7\n", "this is a case file", "squall run FILE"),
        (
            "{\"type\":\"summary\",\"squall\":\"0.1.0\"}\n",
            "line 1: this is a `summary`",
            "check a trace",
        ),
        ("{\"counters\":{},\"type\":\"run\"}\n", "line 1: this is a `run`", "check a trace"),
        ("[{\"type\":\"invoke\",\"process\":0,\"f\":\"txn\"}]", "in JSON", "elle-cli"),
        ("{\"type\":\"invoke\",\"process\":0,\"f\":\"txn\"}\n", "in JSON", "elle-cli"),
    ];
    for (text, what, advice) in cases {
        let error = rejection(text.as_bytes());
        assert!(error.contains(what) && error.contains(advice), "{text}: {error}");
        assert!(!error.contains('\n'), "the message should be a single line: {error}");
    }
}

#[test]
fn binary_input_is_rejected_with_advice() {
    let utf_16: Vec<u8> = "{:process 0}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let cases: [(&[u8], &str); 8] = [
        (&[0x1f, 0x8b, 8, 0], "gunzip -c FILE | squall check -"),
        (b"PK\x03\x04\x14\0", "unzip -p FILE NAME | squall check -"),
        (b"BZh91AY", "bunzip2 -c FILE | squall check -"),
        (b"\xfd7zXZ\0\0", "xz -dc FILE | squall check -"),
        (&[&[0xff, 0xfe], &utf_16[..]].concat(), "iconv -f UTF-16 -t UTF-8 FILE"),
        (&utf_16, "this is binary"),
        (b"JEPSEN\0\0\0\x01", "Jepsen's test.jepsen"),
        (b"\xc0\xe6\xca\xf7\xcdname", "test.fressian"),
    ];
    for (bytes, what) in cases {
        let error = rejection(bytes);
        assert!(error.contains(what), "{bytes:?}: {error}");
        // An explicit format must not make binary input acceptable.
        let hints =
            FormatHints { format: Some(HistoryFormat::JepsenEdn), ..FormatHints::default() };
        assert!(parse_history(bytes, &hints).is_err(), "{bytes:?}");
    }
}

#[test]
fn empty_input_is_rejected() {
    for text in ["", "\n", " \r\n\t\n", "\u{feff}", "\u{feff}\n"] {
        assert!(rejection(text.as_bytes()).contains("the file is empty"), "{text:?}");
    }
    for text in ["[]", "[ ]\n", "()", "; a comment\n", "#_ {:process 0}"] {
        assert!(rejection(text.as_bytes()).contains("the history contains no "), "{text:?}");
    }
}

#[test]
fn byte_order_mark_is_ignored() {
    let maps = "{:process 0 :type :invoke :f :write :value 1}\n";
    let lines = "{\"k\":\"op.invoke\",\"op\":\"c1.1\",\"f\":\"get\",\"key\":\"x\"}\n";
    let txt = "0\t:invoke\t:write\t1\n";
    for text in [maps, lines, txt] {
        let marked = format!("\u{feff}{text}");
        assert_eq!(detect_format(marked.as_bytes()), detect_format(text.as_bytes()));
        let found = parse_history(marked.as_bytes(), &FormatHints::default()).expect(text);
        assert_eq!(Ok(found), parse_history(text.as_bytes(), &FormatHints::default()));
    }
}

#[test]
fn operations_outside_the_model_are_rejected() {
    let lines =
        "{\"k\":\"op.invoke\",\"op\":\"c1.1\",\"f\":\"append\",\"key\":\"x\",\"in\":\"a\"}\n";
    let log = "INFO  jepsen.util - 1\t:invoke\t:cas\t[1 2]\n";
    let json = "[{\"ClientId\":1,\"Input\":{\"Op\":\"delete\",\"Key\":\"x\"},\"Call\":1}]";
    let txt = "0\t:invoke\t:cas\t[1 2]\n";
    for text in [lines, log, json, txt] {
        let hints = FormatHints { model: Some(HistoryModel::Register), ..FormatHints::default() };
        let error = parse_history(text.as_bytes(), &hints).expect_err(text);
        assert!(error.message.contains("model `register` does not support"), "{text}: {error}");
    }
    assert!(
        HistoryModel::all().all(|model| HistoryModel::unsupported_message(model.name()).is_none())
    );
}

#[test]
fn unsupported_model_and_its_operations_recommend_same_tool() {
    for (model, operation, advice) in [
        ("bank", "transfer", "elle-cli"),
        ("list-append", "txn", "elle-cli"),
        ("total-queue", "drain", "Jepsen's total-queue checker"),
        ("stack", "push", "Porcupine with a custom model"),
    ] {
        let error =
            HistoryModel::unsupported_message(model).expect("the model should be recognized");
        assert!(error.ends_with(&format!("; use {advice}")), "{error}");
        let error = rejection(format!("{{:process 0 :type :invoke :f :{operation}}}").as_bytes());
        assert!(error.ends_with(&format!("; use {advice}")), "{error}");
    }
    for operation in ["increment", "decrement"] {
        let error = rejection(format!("{{:process 0 :type :invoke :f :{operation}}}").as_bytes());
        assert!(error.contains("Porcupine"), "{error}");
    }
}

/// Builds an EDN history from `operations`. Returns the name of its model, and whether it is
/// linearizable.
fn check_edn(operations: &[(u64, &str, &str, &str)], model: Option<&str>) -> (&'static str, bool) {
    let lines = operations.iter().map(|(process, kind, f, value)| {
        format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n")
    });
    let model = model.and_then(|name| HistoryModel::all().find(|model| model.name() == name));
    let hints = FormatHints { model, ..FormatHints::default() };
    let found = parse_history(lines.collect::<String>().as_bytes(), &hints)
        .expect("the history should parse");
    let decision = squall_history::linearizability::check_linearizable(
        &found.history,
        SearchLimits::new(100_000),
    );
    (found.model.name(), decision == BriefVerdict::Yes)
}

#[test]
fn object_operations_are_checked_against_their_model() {
    let queue = |last| {
        [
            (0, "invoke", "enqueue", "1"),
            (0, "ok", "enqueue", "1"),
            (0, "invoke", "enqueue", "2"),
            (0, "ok", "enqueue", "2"),
            (1, "invoke", "dequeue", "nil"),
            (1, "ok", "dequeue", last),
        ]
    };
    assert_eq!(check_edn(&queue("1"), None), ("queue", true));
    assert_eq!(check_edn(&queue("2"), None), ("queue", false));
    let added = |seen| {
        [
            (0, "invoke", "add", "3"),
            (1, "invoke", "add", "4"),
            (1, "ok", "add", "4"),
            (0, "ok", "add", "3"),
            (0, "invoke", "read", "nil"),
            (0, "ok", "read", seen),
        ]
    };
    assert_eq!(check_edn(&added("[4 3]"), None), ("set", true));
    assert_eq!(check_edn(&added("#{3}"), None), ("set", false));
    assert_eq!(check_edn(&added("7"), None), ("counter", true));
    assert_eq!(check_edn(&added("3"), None), ("counter", false));
    let txn = |seen| {
        [
            (0, "invoke", "txn", "[[:w x 1] [:w y 1]]"),
            (0, "ok", "txn", "[[:w x 1] [:w y 1]]"),
            (1, "invoke", "txn", "[[:r x nil] [:r y nil]]"),
            (1, "ok", "txn", seen),
        ]
    };
    let registers = Some("multi-register");
    assert!(check_edn(&txn("[[:r x 1] [:r y 1]]"), registers).1);
    assert!(!check_edn(&txn("[[:r x 1] [:r y nil]]"), registers).1);
}

#[test]
fn spelling_does_not_change_the_format() {
    let parse = |text: &str| parse_history(text.as_bytes(), &FormatHints::default()).expect(text);

    let edn = "{:process 0, :type :invoke, :f :get, :key \"a\", :value nil}\n\
               {:process 0, :type :ok, :f :get, :key \"a\", :value \"\"}\n";
    assert_eq!(parse(edn).format, HistoryFormat::PorcupineKv);
    for text in [
        edn.replace(',', ""),
        edn.replace(", ", "\n  "),
        edn.replace(":process 0, ", " ").replace('}', " :process 0 }"),
        format!("; a comment\n[{edn}]"),
    ] {
        assert_eq!(parse(&text), parse(edn), "{text}");
    }

    let json = "{\"squall\":\"history\",\"v\":\"1.0\"}\n\
                {\"k\":\"op.invoke\",\"op\":\"c1.1\",\"f\":\"put\",\"key\":\"x\",\"in\":\"7\"}\n\
                {\"k\":\"op.ok\",\"op\":\"c1.1\"}\n";
    for text in [
        json.replace('{', "{ ").replace(':', ": "),
        json.replace('{', "{\r\n  ").replace(',', ",\r\n  "),
        format!("\n{json}"),
    ] {
        assert_eq!(parse(&text), parse(json), "{text}");
    }
}
