//! Tests of threads that spin, and of retry loops.

use std::process::Command;
use std::sync::Arc;

use squall_trace::EventKind;

use super::operator::scripted;
use super::{Directory, description, fixture, fixture_path, load, run};

#[test]
fn long_spin_that_ends_is_noted_and_repeats_exactly() {
    for how in ["yield", "clock"] {
        let server = fixture(&["handshake", how]);
        let [first, second] =
            [1, 1].map(|seed| run(&server, seed, "", &[("cluster.clients", "0")]));

        assert_eq!(first.signature(), "Pass");
        assert!(
            first.report.spins.contains("server_fixture::linux::shake_hands"),
            "{:?}",
            first.report.spins
        );
        assert!(first.log[0].ends_with(" passes"));
        assert_eq!(first.log, second.log);
    }
}

#[test]
fn trial_finds_a_loop_without_calls_that_a_description_can_name() {
    let text = description(&["handshake", "flag"]);
    let tried = load(&format!("single-node = true\n{text}")).unwrap().try_out(None).unwrap();
    let name = tried.calibration.spin_loops.first().unwrap();
    assert!(name.starts_with("server_fixture::linux::spin+0x"), "{name}");

    let named = load(&format!("spin-loops = ['{name}']\n{text}")).unwrap();
    assert_eq!(run(&named, 1, "", &[]).signature(), "Pass");

    // The same offset in other code gets no breakpoint.
    let binaries = crate::runner::Binaries::open(&tried.calibration.binaries);
    let (place, _) = name.rsplit_once('/').unwrap();
    assert!(binaries.has_loop(name) && !binaries.has_loop(&format!("{place}/00000000")));
}

#[test]
fn loop_in_generated_code_is_interrupted_at_its_start() {
    let run = run(&fixture(&["generated", "2"]), 1, "", &[]);
    assert_eq!(run.signature(), "Pass");
    run.assert_logged("left the loop at place 0");
}

#[test]
#[ignore = "slow"]
fn nightly_loop_in_generated_code_that_outlasts_its_naps_is_inconclusive() {
    let run = run(&fixture(&["generated", "100"]), 1, "", &[]);
    assert!(run.report.verdict.violations().is_empty());
    assert!(run.events.iter().any(|event| {
        matches!(event, EventKind::Halt { detail, .. } if detail.contains("if this is a spin loop"))
    }));
}

#[test]
#[ignore = "needs a JDK"]
fn nightly_spin_on_the_jvm_ends_with_the_settings_in_the_book() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../book/src/guide/slow-servers.md");
    let guide = std::fs::read_to_string(path).unwrap();
    let mut blocks = guide.split("```").filter_map(|block| block.strip_prefix("toml,ignore\n"));
    let settings = blocks.find(|block| block.contains("\"java\"")).unwrap();

    let directory = Directory::new();
    directory.write("Server.java", include_str!("Server.java"));
    std::fs::create_dir(directory.path().join("lib")).unwrap();
    let build = "javac Server.java && jar cf lib/server.jar Server.class";
    let status = Command::new("sh").args(["-c", build]).current_dir(directory.path()).status();
    assert!(status.unwrap().success());

    let text =
        format!("{settings}election-timeout = '300ms'\nvolatile = true\nlog.ready = 'ready'");
    let server = crate::Server::load(&directory.write("server.toml", &text)).unwrap();
    let run = run(&server, 1, "", &[("cluster.clients", "0")]);
    assert_eq!(run.signature(), "Pass");
    run.assert_logged("ready");
}

#[test]
fn spin_that_outlasts_the_final_checks_fails_unless_it_is_usual() {
    let mut server = fixture(&["livelock"]);
    for (usual, expected) in
        [("other", "sut/hung#endless-loop"), ("server_fixture::linux::yield_until_set", "Pass")]
    {
        Arc::make_mut(&mut server.calibration).usual_spins = [usual.to_owned()].into();
        assert_eq!(
            run(&server, 1, "", &[("limits.recovery-deadline", "1s")]).signature(),
            expected
        );
    }
}

#[test]
fn thread_that_sleeps_between_spins_is_only_noted() {
    let settings =
        [("cluster.clients", "0"), ("limits.duration", "2s"), ("limits.recovery-deadline", "1s")];
    let run = run(&fixture(&["poll"]), 1, "", &settings);
    assert_eq!(run.signature(), "Pass");
    assert!(!run.report.spins.is_empty());
}

#[test]
fn spins_in_a_stripped_program_are_told_apart() {
    let directory = Directory::new();
    let program = directory.path().join("bare");
    let status = Command::new("strip").arg("-o").arg(&program).arg(fixture_path()).status();
    assert!(status.unwrap().success());

    let [yielding, polling] = ["yield", "clock"].map(|how| {
        let text =
            description(&["handshake", how]).replace(&fixture_path(), program.to_str().unwrap());
        run(&load(&text).unwrap(), 1, "", &[("cluster.clients", "0")]).report.spins
    });
    assert!(yielding.first().unwrap().starts_with("bare+0x"), "{yielding:?}");
    assert_ne!(yielding, polling);
}

#[test]
fn retry_loop_is_named_by_its_line() {
    let script = "while [ -e once ]; do echo no leader; done; : > once; sync; exec FIXTURE rename";
    let mut server = scripted(script, "");
    Arc::make_mut(&mut server.calibration).usual_lines = Some([].into());

    let run =
        run(&server, 1, "fault = [{ crash = { at = '50ms', for = '1ms', node = 'n1' } }]", &[]);
    assert_eq!(run.signature(), "sut/hung#endless-loop");
    assert!(run.events.iter().any(|event| {
        matches!(event, EventKind::Halt { detail, .. } if detail.ends_with("a pause: no leader"))
    }));
}

#[test]
fn burst_of_similar_lines_is_no_retry_loop() {
    let script = "printf 'loaded key %s\\n' $(seq 20000); exec FIXTURE rename";
    let mut server = scripted(script, "volatile = true");
    Arc::make_mut(&mut server.calibration).usual_lines = Some([].into());
    assert_eq!(run(&server, 1, "", &[]).signature(), "Pass");
}

#[test]
fn timer_slack_delays_only_idle_threads_and_only_if_declared() {
    let declared = "timer-slack = '20ms'\n";
    for (key, period, expected) in
        [("", "60", 60..65), (declared, "30", 60..65), (declared, "60", 230..255)]
    {
        let server = load(&format!("{key}{}", description(&["ticks", period]))).unwrap();
        let run = run(&server, 1, "", &[("cluster.clients", "0")]);
        let elapsed = run.log.iter().find_map(|line| line.strip_prefix("tick 60 after ")).unwrap();
        assert!(expected.contains(&elapsed.parse::<u32>().unwrap()), "{key} {period}: {elapsed}");
    }
}
