//! Tests of subprocess adapters, where each node is a child process driven through pipes.

use crate::test_dir::TestDir;

const SCENARIO: &str = "about = 'a process'
[cluster]
nodes = 3
clients = 2
[workload]
keys = 2
mix = { put = 50, get = 50 }
pace = { closed = { think = '20ms' } }
[limits]
storm = '1s'
";

/// Returns the `--sut` value for the `primary` example adapter, with an optional bug enabled.
fn primary(mistake: &str) -> String {
    let path = crate::test_dir::example("primary-fixture");
    format!("exec:{} {mistake}", path.display())
}

#[test]
fn a_process_is_run_and_judged_like_any_system() {
    let place = TestDir::empty("exec");
    place.write("s.toml", SCENARIO);
    let run =
        |mistake: &str| place.run(&["run", "s.toml", "--seed", "1", "--sut", &primary(mistake)]);
    let ran = run("");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stderr.contains("  primary 1  "), "{ran:?}");
    let ran = run("stale");
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stdout.contains("  linearizable/") && ran.stdout.contains("same hash"), "{ran:?}");
    // The trace records the adapter's command line, so it can be replayed.
    assert_eq!(place.run(&["replay", "latest"]).code, 100);
}

#[test]
fn a_process_that_dies_or_babbles_is_a_finding_with_its_last_words() {
    let place = TestDir::empty("exec-dies");
    place.write("s.toml", SCENARIO);
    for (mistake, said) in [("die", "it dies of"), ("babble", "`shout`, expected one of")] {
        let ran = place.run(&["run", "s.toml", "--seed", "1", "--sut", &primary(mistake)]);
        assert_eq!(ran.code, 100, "{ran:?}");
        let unwrapped = ran.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(unwrapped.contains("sut/panic ") && unwrapped.contains(said), "{ran:?}");
    }
}

#[test]
fn what_is_no_such_program_is_refused() {
    let place = TestDir::empty("exec-bad");
    place.write("s.toml", SCENARIO);
    for (sut, why) in [
        ("exec:", "missing path after `exec:`"),
        ("exec:./nowhere", "cannot start `./nowhere`"),
        ("exec:/bin/true", "`/bin/true` ended instead of answering"),
        ("exec:/bin/echo hello", "`/bin/echo` answers no JSON"),
    ] {
        let ran = place.run(&["run", "s.toml", "--sut", sut]);
        assert_eq!(ran.code, 2, "{ran:?}");
        assert!(ran.stderr.contains(why), "{ran:?}");
    }
}
