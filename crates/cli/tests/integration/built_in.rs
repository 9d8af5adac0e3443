//! Tests of the data embedded in the binary: the built-in scenarios and the source revision.

use std::fs;
use std::path::Path;

use crate::test_dir::TestDir;

#[test]
fn builtin_scenarios_run_in_any_directory() {
    let tmp = TestDir::empty("built-in");
    let result = tmp.run(&["run", "steady", "--seed", "1"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stderr.contains("steady (built in)  seed 1"), "{result:?}");
    let result = tmp.run(&["run", "scenarios/steady.toml"]);
    assert_eq!(result.code, 2, "a path must not fall back to a built-in scenario: {result:?}");
    assert!(tmp.run(&["run", "staedy"]).stderr.contains("did you mean `steady`?"));
    let list = tmp.run(&["list", "scenarios"]);
    assert_eq!(list.code, 0, "{list:?}");
    assert!(list.stdout.starts_with("Start here:\n  steady "), "{list:?}");
    assert!(!list.stdout.contains("not supported by this binary"), "{list:?}");
}

#[test]
fn local_scenario_shadows_builtin() {
    let tmp = TestDir::empty("built-in-here");
    fs::create_dir(tmp.path("scenarios")).expect("cannot create directory");
    let scenario = "about = 'mine'\n[cluster]\nnodes = 1\n[limits]\nduration = '1s'\n";
    tmp.write("scenarios/steady.toml", scenario);
    let result = tmp.run(&["run", "steady", "--seed", "1", "-v"]);
    assert!(
        result.stderr.contains("steady  seed 1") && result.stderr.contains("1 node"),
        "{result:?}"
    );
    let list = tmp.run(&["list", "scenarios"]).stdout;
    assert!(list.contains("steady                mine\n"), "{list}");
    let hidden = "(shadowed by scenarios/steady.toml)";
    assert!(list.contains(hidden) && list.contains("\n  chaos "), "{list}");
    let unchanged =
        TestDir::with_full_scenarios("built-in-unchanged").run(&["list", "scenarios"]).stdout;
    assert!(
        !unchanged.contains("shadowed") && !unchanged.contains("In this directory"),
        "{unchanged}"
    );
}

#[test]
fn version_trace_and_manifest_include_the_revision() {
    let tmp = TestDir::empty("revision");
    let stdout = tmp.run(&["-V"]).stdout;
    let version =
        stdout.trim().strip_prefix("squall ").expect("the version starts with the program name");
    let revision = version.strip_prefix(concat!(env!("CARGO_PKG_VERSION"), "+"));
    let revision = revision.unwrap_or_else(|| panic!("no revision in {stdout}"));
    if Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.git").exists() {
        let hash = revision.trim_end_matches("-dirty");
        assert!(hash.len() == 12 && u64::from_str_radix(hash, 16).is_ok(), "{revision}");
    }
    tmp.run(&["run", "steady", "--seed", "1", "--trace", "t.jsonl"]);
    let trace = fs::read_to_string(tmp.path("t.jsonl")).expect("cannot read the trace");
    let header = trace.lines().next().expect("the trace has a header");
    let header: serde_json::Value = serde_json::from_str(header).expect("JSON");
    assert!(header.to_string().contains(&format!("\"squall\":\"{version}\"")), "{header}");
    assert_eq!(tmp.run(&["sweep", "manifest", "steady", "--seeds", "1"]).json()["squall"], version);
    // Both `--version` and the trace header include the toolchain details.
    let whole = tmp.run(&["--version"]).stdout;
    for (key, before) in [("rustc", "rustc "), ("target", ", "), ("lock", "Cargo.lock ")] {
        let value = header["build"][key].as_str().filter(|value| value.len() > 4);
        let value = value.unwrap_or_else(|| panic!("no {key} in {header}"));
        assert!(whole.contains(&format!("{before}{value}")), "{whole}");
    }
    // The header isn't hashed, so a different build can replay the trace.
    tmp.write("other.jsonl", trace.replacen(version, "0.1.0+somebody-else", 1));
    assert_eq!(tmp.run(&["replay", "other.jsonl"]).code, 0);
}

/// The changelog's headings are dates, so users need theirs to find the steps that apply.
#[test]
fn long_version_has_the_date_of_its_commit() {
    let tmp = TestDir::empty("commit-date");
    let stdout = tmp.run(&["--version"]).stdout;
    let (_, revision) = stdout.split_once('+').expect("the version has a revision");
    let hash: String = revision.chars().take_while(char::is_ascii_hexdigit).collect();

    let repository = env!("CARGO_MANIFEST_DIR");
    let log = format!("git -C '{repository}' log -1 --format=%cs '{hash}' -- || echo unknown");
    let date = tmp.shell(&log).output().expect("cannot start a shell").stdout;
    let date = String::from_utf8_lossy(&date);
    assert!(stdout.contains(&format!(" ({})\n", date.trim())), "{date}: {stdout}");
}

#[test]
fn every_header_labels_the_built_in_node() {
    let tmp = TestDir::empty("built-in-label");
    tmp.write("s.toml", "about = 'Short.'\ncluster.nodes = 1\nlimits.duration = '400ms'");
    for command in [
        "run s.toml --seed 1 --trace t.jsonl",
        "run s.toml --seed 1 --dry-run",
        "replay t.jsonl",
        "sweep s.toml --seeds 0..1",
    ] {
        let result = crate::sweep::run(&tmp, command);
        assert!(format!("{result:?}").contains("(built-in"), "{command}: {result:?}");
    }
}
