//! Tests that input just beyond each limit in the book's page on limits is refused.

use std::fs::{self, File};

use crate::test_dir::TestDir;

const MIB: u64 = 1 << 20;

#[track_caller]
fn assert_refused(tmp: &TestDir, line: &str, reason: &str) {
    let result = tmp.run(&Vec::from_iter(line.split(' ')));
    let words =
        Vec::from_iter(result.stdout.split_whitespace().chain(result.stderr.split_whitespace()));
    assert!(result.code == 2 && words.join(" ").contains(reason), "{line}: {result:?}");
}

#[test]
fn file_that_is_one_byte_too_large_is_refused() {
    let tmp = TestDir::empty("file-limits");
    for (line, mebibytes) in [
        ("run big.toml", 1),
        ("replay big.case.toml", 64),
        ("sweep steady --known-failures big.toml", 1),
        ("sweep steady --seeds @big.txt", 16),
        ("sweep merge . --manifest big.json", 128),
        #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
        ("run steady --sut server:big.toml", 1),
    ] {
        let file = &line[line.find("big").unwrap()..];
        File::create(tmp.path(file)).unwrap().set_len(mebibytes * MIB + 1).unwrap();
        assert_refused(&tmp, line, &format!("too large: the limit is {mebibytes} MiB"));
    }
}

#[test]
fn overlong_line_in_a_log_does_not_hide_the_results_after_it() {
    let tmp = TestDir::empty("log-limit");
    tmp.run(&["sweep", "steady", "--seeds=0..1", "--out=swept", "--no-require-coverage"]);
    let results = fs::read_to_string(tmp.path("swept/chunk-000000.jsonl")).unwrap();
    tmp.write("job.log", format!("{{{}\n{results}", "x".repeat(64 * MIB as usize)));

    let merged = tmp.run(&["sweep", "merge", "job.log", "--manifest=swept/manifest.json"]);
    assert!(merged.code == 0 && merged.stdout.contains("1 passed"), "{merged:?}");
}

#[test]
#[ignore = "slow"]
fn nightly_plan_with_one_fault_too_many_is_refused() {
    let tmp = TestDir::empty("fault-limit");
    for limit in [", limit = 100_001", ""] {
        let crashes = format!("crash = {{ on = 1, every = '1s', for = '100ms'{limit} }}");
        tmp.write(
            "s.toml",
            format!("about = 'Long.'\nlimits.duration = '8760h'\n[[swarm]]\n{crashes}"),
        );
        assert_refused(&tmp, "sweep s.toml --seeds 1..2 -j1", "limit of 100000 planned faults");
    }
}

#[test]
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn description_with_too_many_or_too_large_files_is_refused() {
    let tmp = TestDir::empty("files-limit");
    let assert_files_refused = |files: String, reason| {
        tmp.write("d.toml", format!("command = ['sh']\nelection-timeout = '1s'\n[files]\n{files}"));
        assert_refused(&tmp, "run steady --sut server:d.toml", reason);
    };

    let many = (0..257).map(|number| format!("f{number} = 'x'\n"));
    assert_files_refused(many.collect(), "too many `files`");

    // The second file brings the total to 4 MiB, and its last character exceeds that.
    let large = format!("a = '{}'\nb = '{}x'", "x".repeat(4096), "{a}".repeat(1023));
    assert_files_refused(large, "the limit for all files is 4 MiB");

    let doubling = (10..70).map(|number| format!("f{number} = '{{f{0}}}{{f{0}}}'\n", number + 1));
    assert_files_refused(doubling.collect(), "the limit for all files is 4 MiB");
}
