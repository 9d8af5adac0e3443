//! Tests of a server with several bugs at once, each of which must reach the user.

use std::fs;

use crate::known_failures::pasted_entries;
use crate::sweep::{run, summary};
use crate::test_dir::{TestDir, example};

/// Three independent defects of the replicated fixture, and the signature of each.
const DEFECTS: &str = "truncates-values,repairs-itself,aborts-after-disk-error";
const SIGNATURES: [&str; 3] =
    ["linearizable/value-never-written", "sut/assertion#inconsistent", "sut/halt#assertion-failed"];

const SWEEP: &str = "sweep three.toml --sut server:fixture.toml --seeds 0..1 --verify none";

/// Returns a directory with a scenario that triggers all the defects in a single run.
fn three_defects() -> TestDir {
    let tmp = TestDir::empty("three-defects");
    let description =
        include_str!("../../../hosts/server/examples/replicated-fixture/fixture.toml");

    // Without membership changes, upgrades and large values, the trial is much shorter.
    let needed = ["command", "member", "election-timeout", "port", "get", "put", "log.forbidden"];
    let lines = description.split_inclusive('\n');
    let description: String =
        lines.filter(|line| needed.iter().any(|key| line.starts_with(key))).collect();
    let description = description
        .replace("./replicated-fixture", &example("replicated-server").to_string_lossy());
    tmp.write(
        "fixture.toml",
        format!(
            "env.DEFECTS = '{DEFECTS}'\nsingle-node = true\nmax-value-bytes = 6000\n\
             log.fatal = 'assertion failed'\n{description}"
        ),
    );

    tmp.write(
        "three.toml",
        "about = 'Large values, a pause and a full disk.'
         cluster = { nodes = 1, clients = 1 }
         limits.duration = '1s'
         fault = [
           { pause = { at = '300ms', for = '400ms', target = 'n1' } },
           { disk = { at = '800ms', for = '150ms', node = 'n1', what = 'full', room = 0 } },
         ]
         [workload]
         keys = 1
         value-bytes = 5000
         mix = { put = 1, get = 1 }
         pace.closed.think = '20ms'",
    );
    tmp
}

#[test]
fn run_with_several_signatures_is_only_shrunk_once() {
    let result = run(&three_defects(), &format!("{SWEEP} --shrink --out out"));
    assert_eq!(result.stderr.matches("    case  ").count(), 1, "{result:?}");
    assert_eq!(result.stderr.matches("whose run is already shrunk").count(), 2, "{result:?}");
}

#[test]
fn each_of_three_defects_is_reported_and_tolerated_by_itself() {
    let tmp = three_defects();
    let read = |name: &str| fs::read_to_string(tmp.path(name)).unwrap();

    // Every format lists each signature with its trace.
    let terminal = run(&tmp, &format!("{SWEEP} --out all --junit j.xml --summary-md s.md"));
    assert_eq!(terminal.code, 100, "{terminal:?}");
    let json = run(&tmp, "sweep merge all --format json").stdout;
    for report in [&terminal.stdout, &json, &read("j.xml"), &read("s.md"), &read("all/report.html")]
    {
        assert!(SIGNATURES.iter().all(|signature| report.contains(signature)), "{report}");
        assert!(report.matches("all/traces/three-0.jsonl.zst").count() >= 3, "{report}");
    }

    // The command and the page of each signature are about that signature.
    let merged: serde_json::Value = serde_json::from_str(&json).unwrap();
    let commands = terminal.stdout.lines().filter_map(|line| line.split_once("squall inspect"));
    let groups = merged["signatures"].as_array().unwrap();
    assert_eq!((groups.len(), commands.clone().count()), (3, 3), "{terminal:?}");
    for (group, (_, arguments)) in groups.iter().zip(commands) {
        let signature = group["sig"].as_str().unwrap();
        let why = run(&tmp, &format!("inspect {}", arguments.replace('\'', ""))).stdout;
        assert!(why.lines().next().unwrap().contains(signature), "{signature}: {why}");
        assert!(SIGNATURES.iter().all(|other| why.contains(other)), "{why}");

        let saved = read(&format!("all/{}", group["report"].as_str().unwrap()));
        let requested = run(&tmp, &format!("report latest -o - --violation {signature}")).stdout;
        for page in [saved, requested] {
            let title = page.lines().find(|line| line.contains("<title>")).unwrap();
            let start = &group["message"].as_str().unwrap()[..12];
            assert!(title.contains(start), "{signature}: {title}");
        }
    }

    // A later violation can be shrunk, and the case is then about that one.
    let case = run(&tmp, "shrink latest --violation sut/halt --max-events 1 -o -");
    let expectation = case.stdout.lines().find(|line| line.contains("signatures")).unwrap();
    assert!(case.code == 0 && expectation.contains(SIGNATURES[2]), "{case:?}");

    // The wrong value is only a symptom, and so has no ready-made entry.
    let entries = pasted_entries(&run(&tmp, "sweep merge all -v").stdout);
    let has_entry = |signature| entries.contains(&format!("signatures = [\"{signature}"));
    assert_eq!(SIGNATURES.map(has_entry), [false, true, true]);

    // The entry for one defect leaves the other two red.
    for tolerated in SIGNATURES {
        let entry = format!("name = 'old'\nreason = 'Reported.'\nsignatures = ['{tolerated}*']");
        tmp.write("known.toml", format!("[[failure]]\n{entry}"));
        let result = run(&tmp, &format!("{SWEEP} --known-failures known.toml --format json"));

        let summary = summary(&result);
        let groups = summary["signatures"].as_array().unwrap().iter();
        let new: Vec<_> = groups.filter(|group| group["status"] == "new").collect();
        assert_eq!((result.code, new.len()), (100, 2), "{summary}");
        assert!(new.iter().all(|group| !group["sig"].to_string().contains(tolerated)), "{summary}");
    }
}
