//! Property tests that the entry for one quoted failure never hides another.
//!
//! The two failures either differ in one word without digits, or are equal but only the first has the
//! evidence that the entry asks for. They occur in either order, on either node, and after any number of
//! repeats of the first.

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use squall::scenario::{MILLISECOND, ScenarioSource};
use squall::system::{
    BootContext, Contract, Effects, Halt, HaltReason, Input, Nanos, System, Timer,
};
use squall::{Simulation, Status, Sut, Violation};

/// A failure that a node reports.
#[derive(Clone, Debug)]
struct Failure {
    node: u64,
    at_millis: u64,
    message: String,
    repeats: u64,
    /// Whether the node reaches the coverage point `evidence` just before.
    has_evidence: bool,
}

/// A failure that is known, and one that is not.
#[derive(Clone, Debug)]
struct Pair {
    known: Failure,
    new: Failure,
}

impl Pair {
    /// Adds the need for evidence to the `entry` that Squall suggests, if only that tells them apart.
    fn complete(&self, entry: &str) -> String {
        if !self.known.has_evidence {
            return entry.to_owned();
        }
        entry.replace("events = [", "within = '200ms'\nevents = ['k:app.sometimes name:evidence', ")
    }

    fn failures(&self) -> Vec<Failure> {
        let mut failures = vec![self.known.clone(), self.new.clone()];
        failures.sort_by_key(|failure| failure.at_millis);
        failures
    }
}

/// Generates pairs. If a failure `is_fatal`, each needs a node of its own, and can't repeat.
fn pairs(is_fatal: bool) -> impl Strategy<Value = Pair> {
    let length = prop_oneof![1..6_usize, 900..1000_usize];
    let words = length.prop_flat_map(|length| prop::collection::vec("[a-z]{4,8}", length));
    let changed_word = prop::option::of(any::<prop::sample::Index>());
    let repeats = prop_oneof![1..3_u64, 70..200_u64];

    (words, changed_word, repeats, [1..=2_u64, 1..=2], any::<bool>()).prop_map(
        move |(mut words, changed_word, repeats, [node, other_node], is_known_first)| {
            // The first words are the same, so that both failures have one signature.
            let message = |words: &[String]| {
                format!(
                    "cannot apply an entry to the replicated state because of {}",
                    words.join(" ")
                )
            };
            let known = Failure {
                node,
                at_millis: if is_known_first { 300 } else { 600 },
                message: message(&words),
                repeats: if is_fatal { 1 } else { repeats },
                has_evidence: changed_word.is_none(),
            };

            if let Some(position) = changed_word {
                position.get_mut(&mut words).push('x');
            }
            let new = Failure {
                node: if is_fatal { 3 - node } else { other_node },
                at_millis: 900 - known.at_millis,
                message: message(&words),
                repeats: 1,
                has_evidence: false,
            };
            Pair { known, new }
        },
    )
}

/// Tests `cases` pairs, or `SQUALL_TEST_SCALE` times as many.
fn check_pairs(cases: u32, is_fatal: bool, test: impl Fn(Pair)) {
    let scale = std::env::var("SQUALL_TEST_SCALE").map_or(1, |scale| scale.parse().unwrap());
    let config = Config {
        failure_persistence: None,
        max_shrink_iters: 8,
        ..Config::with_cases(cases * scale)
    };
    let result = TestRunner::new(config).run(&pairs(is_fatal), |pair| {
        test(pair);
        Ok(())
    });
    result.unwrap();
}

const SCENARIO: &str = "about = 'Two nodes.'\ncluster = { nodes = 2, clients = 0 }
    limits = { duration = '1s', probe = 0 }\n";

/// The ways in which a library's node reports a failure.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Assertion,
    Panic,
    Halt,
}

/// A node that reports its failures on time.
struct Failing {
    kind: Kind,
    /// The node's remaining failures, starting with the last.
    failures: Vec<Failure>,
}

impl Failing {
    fn wait(&self, now: Nanos, effects: &Effects<()>) {
        if let Some(next) = self.failures.last() {
            effects.set_timer(Timer("fail"), next.at_millis * MILLISECOND - now, false);
        }
    }
}

impl System for Failing {
    type Config = (Kind, Vec<Failure>);
    type Message = ();

    fn contract(_: &Self::Config) -> Contract {
        Contract::MINIMAL
    }

    fn boot(
        (kind, all): &Self::Config,
        boot: BootContext,
        effects: &Effects<()>,
    ) -> Result<Self, Halt> {
        let own = all.iter().rev().filter(|failure| failure.node == boot.id);
        let node = Failing { kind: *kind, failures: own.cloned().collect() };
        node.wait(0, effects);
        Ok(node)
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        if !matches!(input, Input::Timer(_)) {
            return;
        }
        let Failure { at_millis, message, repeats, has_evidence, .. } =
            self.failures.pop().unwrap();
        squall_assert::sometimes!(has_evidence, "evidence");

        for repeat in 0..repeats {
            let detail = format!("{message} {repeat}");
            match self.kind {
                Kind::Assertion => squall_assert::always!(false, "applies", "{detail}"),
                Kind::Panic => panic!("{detail}"),
                Kind::Halt => effects.halt(Halt { reason: HaltReason::Exited, detail }),
            }
        }
        self.wait(at_millis * MILLISECOND, effects);
    }
}

/// Returns the violations of the `sut` check in a run of a library with these `failures`.
fn library_violations(kind: Kind, failures: Vec<Failure>, entry: &str) -> Vec<Violation> {
    let sut = Sut::new::<Failing>("failing", "1", move |_| (kind, failures.clone()));
    let scenario = ScenarioSource::toml("two", &format!("{SCENARIO}{entry}"));
    let report = Simulation::new(sut, scenario).run(1).unwrap();
    let violations = report.verdict().violations().iter();
    violations.filter(|violation| violation.signature.starts_with("sut/")).cloned().collect()
}

fn suggested_entry(violation: &Violation) -> String {
    format!(
        "[[failure]]\nname = 'first'\nreason = 'x'\nsignatures = ['{}']\nevents = ['{}']",
        violation.signature,
        violation.wording().unwrap().to_filter(),
    )
}

#[test]
fn entry_for_one_failure_of_a_library_does_not_hide_another() {
    for kind in [Kind::Assertion, Kind::Panic, Kind::Halt] {
        check_pairs(32, kind != Kind::Assertion, |pair| {
            let first = library_violations(kind, vec![pair.known.clone()], "").remove(0);
            let entry = pair.complete(&suggested_entry(&first));

            let found = library_violations(kind, pair.failures(), &entry);
            let statuses = Vec::from_iter(found.iter().map(|violation| violation.status.clone()));
            assert_eq!(statuses, [Status::New, Status::Known("first".to_owned())], "{kind:?}");
            assert_eq!(found[0].at / MILLISECOND / 100, pair.new.at_millis / 100, "{kind:?}");
        });
    }
}

#[test]
#[ignore = "slow"]
fn nightly_new_failure_is_found_long_after_a_known_one() {
    // Each repeat is an event, and a run ends 200,000 events after a new violation.
    let failure = |at_millis, message: &str, repeats| Failure {
        node: 1,
        at_millis,
        message: message.to_owned(),
        repeats,
        has_evidence: false,
    };
    let mut failures = Vec::from_iter((1..=220).map(|at| failure(at, "known", 1000)));
    let first = library_violations(Kind::Assertion, failures[..1].to_vec(), "").remove(0);
    failures.push(failure(900, "new", 1));

    let found = library_violations(Kind::Assertion, failures, &suggested_entry(&first));
    assert_eq!((&found[0].status, found[0].at / MILLISECOND), (&Status::New, 900));
}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod servers {
    use serde_json::Value;

    use super::*;
    use crate::known_failures::pasted_entries;
    use crate::test_dir::TestDir;

    const DESCRIPTION: &str =
        "command = ['sh', '{here}/node.sh', '{id}']\nelection-timeout = '100ms'
        volatile = true\nraft-events = ['apply']
        log = { ready = 'ready', forbidden.error = 'ERROR', events.evidence = 'evidence' }\n";

    const SWEEP: [&str; 6] =
        ["sweep", "two.toml", "--seeds=1..2", "-j1", "--sut", "server:server.toml"];

    /// Makes the server run the shell command `report` for each of the `failures`, with its message in `$m`.
    fn write_server(tmp: &TestDir, report: &str, failures: &[Failure]) {
        let mut script = "echo ready\n".to_owned();
        let mut now = 0;
        for Failure { node, at_millis, message, repeats, has_evidence } in failures {
            let evidence = if *has_evidence { "echo evidence" } else { ":" };
            script += &format!(
                "sleep 0.{:03}\nif [ $1 = {node} ]; then {evidence}; i=0\n\
                 while [ $i -lt {repeats} ]; do m=\"{message} $i\"; {report}; i=$((i + 1)); done; fi\n",
                at_millis - now,
            );
            now = *at_millis;
        }
        tmp.write("node.sh", script + "exec sleep 100000\n");
    }

    /// Checks that the second failure of a pair fails a sweep that has the suggested entry for the first.
    fn check_server(report: &str, is_fatal: bool) {
        check_pairs(2, is_fatal, |pair| {
            let tmp = TestDir::empty("identity");
            tmp.write("two.toml", SCENARIO);
            tmp.write("server.toml", DESCRIPTION);

            write_server(&tmp, report, std::slice::from_ref(&pair.known));
            let first = tmp.run(&[&SWEEP[..], &["-v"]].concat());
            assert_eq!(first.code, 100, "{first:?}");
            tmp.write("known.toml", pair.complete(&pasted_entries(&first.stdout)));

            write_server(&tmp, report, &pair.failures());
            let both =
                tmp.run(&[&SWEEP[..], &["--known-failures=known.toml", "--format=json"]].concat());
            assert_eq!(both.code, 100, "{both:?}");

            let mut lines =
                both.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            let run = lines.find(|line| line["type"] == "run").unwrap();
            let mut found = run["violations"].as_array().unwrap().clone();
            found.retain(|violation| violation["sig"].as_str().unwrap().starts_with("sut/"));
            let are_new =
                Vec::from_iter(found.iter().map(|violation| violation["status"] == "new"));
            assert_eq!(are_new, [true, false], "{run}");
            assert_eq!(found[0]["subject"], format!("n{}", pair.new.node), "{run}");
        });
    }

    #[test]
    #[ignore = "slow"]
    fn nightly_entry_for_one_forbidden_line_does_not_hide_another() {
        check_server(r#"echo "ERROR $m""#, false);
    }

    #[test]
    #[ignore = "slow"]
    fn nightly_entry_for_one_assertion_of_an_observer_does_not_hide_another() {
        let report = r#"printf '{"assertion":{"name":"storage-contract","message":"%s"}}\n' "$m" >> $SQUALL_RAFT_EVENTS"#;
        check_server(report, false);
    }

    #[test]
    #[ignore = "slow"]
    fn nightly_entry_for_one_antithesis_assertion_does_not_hide_another() {
        let report = r#"printf '{"antithesis_assert":{"assert_type":"always","hit":true,"must_hit":true,"condition":false,"message":"applies","details":"%s"}}\n' "$m" >> $ANTITHESIS_SDK_LOCAL_OUTPUT"#;
        check_server(report, false);
    }

    #[test]
    fn entry_for_one_panic_of_a_thread_does_not_hide_another() {
        check_server(r#"printf "thread 'raft' panicked at src/log.rs:7:5:\n%s\n" "$m""#, false);
    }

    #[test]
    fn entry_for_one_exit_does_not_hide_another() {
        check_server(r#"echo "FATAL $m"; exit 1"#, true);
    }
}
