//! Tests of files and arguments as people save and type them.

use std::fs;

use crate::test_dir::{CompletedProcess, TestDir};

const SHORT: &str = "about = 'Short.'\nlimits.duration = '100ms'\n";

fn run(tmp: &TestDir, line: &str) -> CompletedProcess {
    tmp.run(&Vec::from_iter(line.split(' ')))
}

fn from_windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

#[test]
fn scenario_from_windows_gives_the_same_run() {
    let tmp = TestDir::empty("windows-scenario");
    let json = "{\n\"about\": \"Short.\",\n\"limits\": {\"duration\": \"100ms\"}\n}\n";
    for (file, text) in [("s.toml", SHORT), ("s.json", json)] {
        let hash = |text: &str| {
            tmp.write(file, text);
            run(&tmp, &format!("run {file} --seed 1 --format json")).json()["hash"].clone()
        };
        assert!(hash(text).is_string());
        assert_eq!(hash(&from_windows(text)), hash(text), "{file}");
    }
}

#[test]
fn seeds_manifest_and_log_from_windows_are_read() {
    let tmp = TestDir::empty("windows-sweep");
    tmp.write("s.toml", SHORT);
    tmp.write("seeds.txt", from_windows("3\n0x11\n"));
    let sweep = run(&tmp, "sweep s.toml --seeds @seeds.txt -j1 --out out");
    assert_eq!(sweep.code, 0, "{sweep:?}");

    let read = |file: &str| fs::read_to_string(tmp.path(file)).unwrap();
    let manifest: String = read("out/manifest.json").split_whitespace().collect();
    assert!(manifest.contains("[3,17]"), "{manifest}");

    tmp.write("manifest.json", from_windows(&read("out/manifest.json")));
    tmp.write("job.log", from_windows(&read("out/chunk-000000.jsonl")));
    let merged = run(&tmp, "sweep merge job.log --manifest manifest.json");
    assert_eq!(merged.code, 0, "{merged:?}");

    let range = run(&tmp, "sweep s.toml --seeds 0x10..0x12 -j1");
    assert!(range.stderr.contains("2 seeds starting at 16"), "{range:?}");
}

#[test]
fn other_encoding_is_named_as_the_cause() {
    let tmp = TestDir::empty("utf-16");
    let units = from_windows(SHORT).encode_utf16().collect::<Vec<_>>();
    tmp.write("wide.toml", Vec::from_iter(units.into_iter().flat_map(u16::to_le_bytes)));
    for line in ["run wide.toml", "sweep --seeds @wide.toml", "sweep --known-failures wide.toml"] {
        let result = run(&tmp, line);
        assert!(result.code == 2 && result.stderr.contains("UTF-8"), "{result:?}");
    }
}

#[test]
fn history_is_read_from_a_named_pipe() {
    let tmp = TestDir::empty("pipe");
    tmp.write("h.txt", "0 :invoke :write 1\n0 :ok :write 1\n0 :invoke :read nil\n0 :ok :read 2\n");
    let output = tmp.shell("cat h.txt | squall check /dev/fd/0").output().unwrap();
    let result = CompletedProcess::from_output(output);
    assert!(result.code == 100 && result.stdout.contains("value-never-written"), "{result:?}");
}

#[test]
fn command_of_an_adapter_is_split_as_in_a_shell() {
    let tmp = TestDir::empty("quoted-command");
    tmp.write("my script", "echo \"$1\" > argument");
    tmp.run(&["run", "steady", "--sut", "exec:sh 'my script' \"a b\""]);
    assert_eq!(fs::read_to_string(tmp.path("argument")).unwrap(), "a b\n");

    let result = tmp.run(&["run", "steady", "--sut", "exec:sh 'my script"]);
    assert!(result.code == 2 && result.stderr.contains("quote is not closed"), "{result:?}");
}

#[test]
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn description_from_windows_runs_and_its_junit_report_is_valid_xml() {
    let tmp = TestDir::empty("windows-description");
    tmp.write("s.toml", "about = 'Calm.'\ncluster.nodes = 1\nlimits.duration = '3s'");
    let description = r#"command = ["sh", "-c", """
echo ready
sleep 2
printf 'fatal: bad range end \\357\\277\\277\\n'
exit 3
"""]
single-node = true
volatile = true
election-timeout = "100ms"
log.ready = "ready"
"#;
    tmp.write("sh.toml", from_windows(description));

    let result = run(&tmp, "sweep s.toml --seeds 1..2 -j1 --sut server:sh.toml --junit out.xml");
    assert!(result.code == 100 && result.stdout.contains("status 3"), "{result:?}");
    let xml = fs::read_to_string(tmp.path("out.xml")).unwrap();
    assert!(xml.contains(r"bad range end \u{ffff}") && !xml.contains('\u{ffff}'), "{xml}");
}
