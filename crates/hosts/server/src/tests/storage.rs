//! Tests of what survives a crash, with the `storage-fixture` example.

use std::collections::BTreeSet;

use squall_system::EffectKind;
use squall_trace::EventKind;

use super::{INTERFACE, Run, example_path, load, short_plan, simulate};

/// The commands that create a durable file of two pages.
const OLD_FILE: &str = "write a 0 o*8192, fsync a";

pub(super) fn fixture_path() -> String {
    example_path("storage-fixture")
}

/// Performs `commands`, and ends the run with a power failure.
fn perform(commands: &str, seed: u64, faults: &str, settings: &[(&str, &str)]) -> Run {
    let program = fixture_path();
    let server = load(&format!("command = [{program:?}, '{commands}']{INTERFACE}")).unwrap();
    let crash = "[[fault]]\ncrash = { at = '200ms', for = '1ms', node = 'n1', how = 'power' }";
    let faults = if faults.contains("crash") { faults } else { &format!("{faults}\n{crash}") };
    let settings = [&[("cluster.clients", "0")], settings].concat();

    // The fixture never becomes ready, so a probe of that outage would end the run before its crash.
    simulate(&server, &short_plan(seed, faults, &settings))
}

/// Returns the files that the program found at its first restart.
fn found(run: &Run) -> &str {
    let files = run.log.iter().find_map(|line| line.strip_prefix("found"));
    files.unwrap_or_else(|| panic!("{:?}", run.log)).trim()
}

const LOSES_EVERYTHING: [(&str, &str); 2] = [("disk.survive", "0"), ("disk.tear", "0")];

/// Returns the files after a power failure that loses everything that it may lose.
fn durable(commands: &str) -> String {
    found(&perform(commands, 1, "", &LOSES_EVERYTHING)).to_owned()
}

#[test]
fn directories_links_and_holes_survive() {
    let commands = "mkdir d, mkdir d/e, write a 0 o*6, resize a 4, resize a 5000, link a d/b, \
                    symlink e/c d/link, rename a d/e/c, rename d new, write new/link 0 n*1, \
                    fsync new/b, fsync .";
    assert_eq!(durable(commands), "new=(b=n*1,o*3,0*4996 e=(c=n*1,o*3,0*4996) link=@e/c)");
}

#[test]
fn unsynced_files_survive_without_making_any_other_durable() {
    let commands = "write log 0 l*1, write uploads-index 0 i*1, mkdir d, mkdir d/uploads, \
                    write d/uploads/a 0 a*2, write tmp 0 b*3, rename tmp b.part";
    let found_with = |patterns: &str, strict_names| {
        let program = fixture_path();
        let keys = format!("command = [{program:?}, '{commands}']\nunsynced-files = {patterns}");
        let server = load(&format!("{keys}{INTERFACE}")).unwrap();
        let crash =
            "fault = [{ crash = { at = '200ms', for = '1ms', node = 'n1', how = 'power' } }]";
        let settings = [("cluster.clients", "0"), ("node.strict-names", strict_names)];
        let plan = short_plan(1, crash, &[LOSES_EVERYTHING, settings].concat());
        found(&simulate(&server, &plan)).to_owned()
    };

    for strict_names in ["false", "true"] {
        let kept = found_with("['uploads', 'd/uploads/', '*.part']", strict_names);
        assert_eq!(kept, "b.part=b*3 d=(uploads=(a=a*2))");
    }
    assert_eq!(found_with("[]", "false"), "");

    let absolute = format!("command = ['true']\nunsynced-files = ['/uploads']{INTERFACE}");
    assert!(load(&absolute).is_err());
}

#[test]
fn rename_is_not_committed_by_the_sync_of_an_overwrite() {
    let rename = format!("{OLD_FILE}, write new 0 n*1, fsync new, rename new b");
    assert_eq!(durable(&format!("{rename}, write a 0 o*1, fdatasync a")), "a=o*8192 new=n*1");
    assert_eq!(durable(&format!("{rename}, write a 8192 o*1, fdatasync a")), "a=o*8193 b=n*1");
}

/// Performs `commands` on a disk whose syncs take 20 ms, and that loses all unsynced changes.
fn perform_slowly(commands: &str, faults: &str) -> Run {
    perform(commands, 1, faults, &[LOSES_EVERYTHING[0], LOSES_EVERYTHING[1], ("disk.sync", "20ms")])
}

#[test]
fn sync_does_not_cover_the_changes_that_overtake_it() {
    for sync in ["fsync a", "fdatasync a", "write-dsync a 0 o*1"] {
        let commands = format!(
            "write a 0 o*1, background {sync}, sleep 5, write a 1 n*1, rename a b, resize missing/a 0"
        );
        let run = perform_slowly(&commands, "");

        // The failure shows that the main thread has finished before the sync.
        assert!(run.log[0].starts_with("resize missing/a"), "{:?}", run.log);
        assert_eq!(run.log[1], format!("{sync}: Ok(())"));
        assert_eq!(found(&run), "a=o*1");

        let names_new_path = |event: &EventKind| matches!(event, EventKind::Disk { act: EffectKind::Sync, path, .. } if &**path == "b");
        assert!(run.events.iter().any(names_new_path), "{sync}");
    }
}

#[test]
fn syncs_overlap_and_each_has_its_own_result() {
    let failure = "[[fault]]\ndisk = { at = '1ms', for = '1s', node = 'n1', what = 'sync-keeps', \
                   chance = 1, files = 'a' }";
    let commands = "write a 0 o*1, write b 0 o*1, background fsync a, sleep 5, background fsync b";
    let run = perform_slowly(commands, failure);
    assert_eq!(run.log[1], "fsync b: Ok(())");
    assert!(run.log[0].starts_with("fsync a: Err"), "{:?}", run.log);
    assert_eq!(found(&run), "a= b=o*1");

    let steps = run.events.iter().filter_map(|event| match event {
        EventKind::SyncStart { path, .. } if !path.is_empty() => Some("start"),
        EventKind::Disk { act: EffectKind::Sync, .. } => Some("end"),
        _ => None,
    });
    assert_eq!(Vec::from_iter(steps), ["start", "start", "end", "end"]);
}

#[test]
fn o_dsync_syncs_only_its_own_pages() {
    let commands = format!("{OLD_FILE}, write a 0 n*8192, write-dsync a 5000 n*1");
    assert_eq!(durable(&commands), "a=o*4096,n*4096");
}

#[test]
fn msync_syncs_only_its_own_pages_of_a_mapping_that_mprotect_made_writable() {
    assert_eq!(durable(&format!("{OLD_FILE}, store a n*8192 msync 4096 1")), "a=o*4096,n*4096");
    assert_eq!(durable(&format!("{OLD_FILE}, store a n*8192 msync 0 0, fsync a")), "a=n*8192");
}

#[test]
fn store_to_an_idle_mapping_survives_a_kill_even_if_its_page_has_been_unmapped() {
    let kill = "[[fault]]\ncrash = { at = '200ms', for = '1ms', node = 'n1', how = 'kill' }";
    for ending in ["none", "exit", "madvise", "mmap", "munmap"] {
        let run = perform(&format!("{OLD_FILE}, store-late a {ending}"), 1, kill, &[]);
        assert_eq!(found(&run), "a=m*1,o*8190,n*1", "{ending}");
    }
}

#[test]
fn store_after_a_large_hole_in_a_mapping_survives_a_kill() {
    let kill = "[[fault]]\ncrash = { at = '200ms', for = '1ms', node = 'n1', how = 'kill' }";
    let run = perform(&format!("{OLD_FILE}, resize a 9000000, store-late a none"), 1, kill, &[]);
    assert_eq!(found(&run), "a=m*1,o*8191,0*8991807,n*1");
}

#[test]
fn length_and_contents_change_in_order() {
    let commands = format!("{OLD_FILE}, replace a n*100");
    let outcome =
        |seed| found(&perform(&commands, seed, "", &[("disk.survive", "0.6")])).to_owned();
    let outcomes: BTreeSet<String> = (0..12).map(outcome).collect();
    assert_eq!(Vec::from_iter(outcomes), ["a=", "a=n*100", "a=o*8192"]);
    let committed = format!("{OLD_FILE}, resize a 4096, write b 0 n*1, fsync b");
    assert_eq!(durable(&committed), "a=o*4096 b=n*1");
}

#[test]
fn full_disk_cuts_a_write_short_and_allows_undoing_it() {
    let full =
        "[[fault]]\ndisk = { at = '50ms', for = '1s', node = 'n1', what = 'full', room = 5000 }";
    let commands = "write a 0 o*100, write b 0 o*1, fsync b, sleep 50, write a 100 n*9000, \
                    write a 8192 n*1, resize a 100, fsync a, remove b, fsync .";
    let run = perform(commands, 1, full, &[("disk.survive", "1")]);
    run.assert_logged("write a 100 n*9000: wrote 4508 bytes");
    run.assert_logged("write a 8192 n*1: No space left on device (os error 28)");
    assert_eq!(found(&run), "a=o*100");
}

#[test]
fn names_and_then_data_are_written_back_in_the_background() {
    let settings = [LOSES_EVERYTHING[0], LOSES_EVERYTHING[1], ("limits.duration", "32s")];
    for (at, expected) in [("4s", ""), ("6s", "a="), ("31s", "a=n*1")] {
        let crash = format!("[[fault]]\ncrash = {{ at = '{at}', for = '1ms', node = 'n1' }}");
        assert_eq!(found(&perform("write a 0 n*1", 1, &crash, &settings)), expected);
    }
}

#[test]
fn trace_shows_current_names_and_the_start_of_a_sync() {
    let run = perform("mkdir d, write d/a 0 n*1, rename d e, fsync e/a", 1, "", &[]);
    let describe = |event: &EventKind| match event {
        EventKind::Disk { act: EffectKind::SetMode | EffectKind::SyncDir, .. } => None,
        EventKind::Disk { act, path, .. } => Some(format!("{} {path}", act.name())),
        EventKind::SyncStart { path, .. } if !path.is_empty() => Some(format!("start {path}")),
        _ => None,
    };
    let events: Vec<String> = run.events.iter().filter_map(describe).collect();
    assert_eq!(
        events.join(", "),
        "create started, create d, create d/a, append d/a, rename e, start e/a, sync e/a"
    );
}
