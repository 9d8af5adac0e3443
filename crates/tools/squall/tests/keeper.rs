//! Squall under `cargo test`, as a crate with a system of its own has it.

// The kept trace is looked for, and the environment of the test is its own.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[path = "../../examples/keeper/keeper.rs"]
mod keeper;

use keeper::{Keeper, Options};
use squall::Program;

const SCENARIO: &str = "about = 'a stranger'
[cluster]
nodes = 3
clients = 3
[workload]
sessions = false
[limits]
storm = '1s'
";

fn keeper(forget: bool) -> Program {
    Program::new::<Keeper>("keeper", "1", move |_| Options { leak: false, forget })
        .started_by("cargo run --example keeper --")
}

/// One test, since a process has one current directory.
#[test]
fn a_sound_system_passes_and_another_one_fails_with_all_there_is_to_know() {
    let place = std::env::temp_dir().join(format!("squall-keeper-{}", std::process::id()));
    std::fs::create_dir_all(place.join("scenarios")).expect("a directory");
    std::fs::write(place.join("scenarios/calm.toml"), SCENARIO).expect("written");
    std::env::set_current_dir(&place).expect("it is there");

    squall::test(keeper(false), "calm", 5);
    let failure = std::panic::catch_unwind(|| squall::test(keeper(true), "calm", 5));
    let message = *failure.expect_err("it forgets").downcast::<String>().expect("a text");

    assert!(message.starts_with("calm seed 0\n    FAIL  linearizable/"), "{message}");
    assert!(message.contains("\n  verified   run again, same hash "), "{message}");
    let name = "a_sound_system_passes_and_another_one_fails_with_all_there_is_to_know";
    let reproduce = format!("\n  reproduce  SQUALL_SEED=0 cargo test {name}");
    assert!(message.ends_with(&reproduce), "{message}");
    let trace = message.lines().find_map(|line| line.strip_prefix("  trace      "));
    let trace = std::path::Path::new(trace.expect("it is kept"));
    assert!(trace.is_absolute() && trace.is_file(), "{message}");
    let inspect = format!("  inspect    cargo run --example keeper -- inspect {}", trace.display());
    assert!(message.contains(&inspect), "{message}");
    std::fs::remove_dir_all(place).expect("removed");
}
