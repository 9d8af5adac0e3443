//! Tests for synchronous file calls. The node must see their results and errors immediately, while
//! a crash keeps only the operations that have been performed.

use std::rc::Rc;

use proptest::collection::vec;
use proptest::prelude::*;
use squall_environment::{
    Delay, Disk, DiskFaultRates, DiskFaultSpec, DiskOptions, KeyedRng, RngStream, SharedDisk,
    StreamKey,
};
use squall_system::{CrashModel, DiskError, DiskFault, DiskHandle, Effect, Effects};

/// Creates a disk with 4-byte sectors, on which unsynced writes are torn with probability `tear`
/// and lost otherwise.
fn disk(tear: u32, seed: u64) -> SharedDisk {
    let [write, sync] = [Delay::Fixed(1), Delay::Fixed(2)];
    let options = DiskOptions::fault_free(write, sync, 4, 0, tear);
    SharedDisk::new(Disk::new(options, 1, &KeyedRng::new(seed)))
}

fn effects(disk: &SharedDisk) -> Effects<()> {
    Effects::new(Rc::new(disk.clone()))
}

fn perform_all(disk: &SharedDisk, effects: &Effects<()>) {
    while let Some(effect) = effects.pop() {
        let result = disk.borrow_mut().perform(&effect);
        if let Effect::Resolved(called) = &effect {
            assert_eq!(result.err(), called.error);
        }
    }
}

fn random() -> RngStream {
    KeyedRng::new(3).stream(StreamKey::Other(1))
}

/// Activates a fault that fires on every operation to which it applies.
fn always(disk: &SharedDisk, kind: DiskFault) {
    let all = 1_000_000;
    let rates = match kind {
        DiskFault::IoError => DiskFaultRates { io_error: all, ..DiskFaultRates::default() },
        DiskFault::SyncDrops => DiskFaultRates { sync_drops: all, ..DiskFaultRates::default() },
        DiskFault::SyncKeeps => DiskFaultRates { sync_keeps: all, ..DiskFaultRates::default() },
        DiskFault::LyingSync => DiskFaultRates { lying_sync: all, ..DiskFaultRates::default() },
        DiskFault::Misdirect => DiskFaultRates { misdirect: all, ..DiskFaultRates::default() },
        _ => DiskFaultRates::default(),
    };
    let room = (kind == DiskFault::Full).then_some(2);
    disk.borrow_mut()
        .set_fault(7, DiskFaultSpec { rates, free_bytes: room, ..DiskFaultSpec::default() });
}

/// Cuts the power, and returns the remaining content of `path`.
fn after_power_loss(disk: &SharedDisk, path: &str) -> Option<Vec<u8>> {
    disk.borrow_mut().simulate_power_loss();
    disk.borrow_mut().clear_fault(7);
    disk.borrow_mut().read(path).expect("the file is readable")
}

/// Creates the durable file `d/f`, and returns a handle to the disk.
fn with_file(disk: &SharedDisk, effects: &Effects<()>) -> DiskHandle {
    let handle = effects.disk();
    handle.append("d/f", b"old.").expect("no fault is active");
    handle.sync("d/f").expect("no fault is active");
    handle.sync_dir("d").expect("no fault is active");
    perform_all(disk, effects);
    handle
}

#[test]
fn calls_return_injected_errors_immediately() {
    for (kind, of_write, of_sync) in [
        (DiskFault::IoError, Err(DiskError::Io), Err(DiskError::Io)),
        (DiskFault::Full, Err(DiskError::Full), Ok(())),
        (DiskFault::SyncDrops, Ok(()), Err(DiskError::Io)),
        (DiskFault::SyncKeeps, Ok(()), Err(DiskError::Io)),
        (DiskFault::LyingSync, Ok(()), Ok(())),
    ] {
        let disk = disk(0, 1);
        let effects = effects(&disk);
        let handle = with_file(&disk, &effects);
        always(&disk, kind);
        let answers = (handle.append("d/f", b"new."), handle.sync("d/f"));
        assert_eq!(answers, (of_write, of_sync), "{}", kind.name());
        // The recorded outcomes must apply even if the fault ends before the calls are performed.
        disk.borrow_mut().clear_fault(7);
        assert!(!disk.borrow().has_injected_faults());
        perform_all(&disk, &effects);
        let fired = disk.borrow_mut().take_injected_faults();
        assert!(
            fired.iter().all(|fault| (fault.kind, fault.fault) == (kind, Some(7))),
            "{fired:?}"
        );
        assert!(!fired.is_empty(), "{}", kind.name());
        let bytes = after_power_loss(&disk, "d/f").unwrap();
        assert_eq!(bytes, b"old.", "{}", kind.name());
    }
}

#[test]
fn sync_may_fail_after_its_file_has_been_replaced() {
    // Only some of the failures evict the file's data.
    for seed in 0..20 {
        let options = DiskOptions::fault_free(Delay::Fixed(1), Delay::Fixed(2), 512, 0, 0);
        let disk = Disk::new(options, 1, &KeyedRng::new(seed)).with_crash_model(CrashModel::Ext4);
        let disk = SharedDisk::new(disk);
        let perform = |effect: Effect<()>| disk.borrow_mut().perform(&effect).unwrap();
        perform(Effect::Append { path: "wal".into(), data: b"old".into() });
        perform(Effect::Append { path: "tmp".into(), data: b"new".into() });

        let sync = Effect::<()>::Sync { path: "wal".into() };
        let scope = disk.borrow_mut().begin_sync(&sync);
        perform(Effect::Rename { from: "tmp".into(), to: "wal".into() });
        always(&disk, DiskFault::SyncDrops);

        assert_eq!(disk.borrow_mut().finish_sync(&sync, &scope), Err(DiskError::Io));
        assert_eq!(disk.borrow_mut().read("wal"), Ok(Some(b"new".to_vec())));
    }
}

#[test]
fn read_counts_as_damaged_exactly_if_it_returns_a_flipped_bit() {
    let options = DiskOptions::fault_free(Delay::Fixed(1), Delay::Fixed(2), 512, 0, 0);
    let disk = Disk::new(options, 1, &KeyedRng::new(1)).with_crash_model(CrashModel::Ext4);
    let disk = SharedDisk::new(disk);
    let effects = effects(&disk);
    let handle = effects.disk();
    handle.append("f", b"old.").unwrap();
    handle.sync("f").unwrap();
    let is_damaged = || {
        perform_all(&disk, &effects);
        disk.borrow_mut().check_read("f", 0..4).unwrap();
        !disk.borrow_mut().take_damage_reads().is_empty()
    };
    assert!(!is_damaged());

    // A write to another part of the sector leaves the bit flipped.
    disk.borrow_mut().flip_bits(&mut random(), 1, None);
    handle.append("f", b"more").unwrap();
    handle.sync("f").unwrap();
    assert!(is_damaged());

    // A power failure undoes a repair that wasn't synced.
    handle.write_at("f", 0, b"old.").unwrap();
    assert!(!is_damaged());
    let rotten = after_power_loss(&disk, "f").unwrap();
    assert!(is_damaged());

    // The same bytes are intact if the node has written them.
    handle.write_at("f", 0, &rotten).unwrap();
    assert!(!is_damaged());
}

#[test]
fn reads_see_misdirected_writes_and_corruption() {
    let disk = disk(0, 1);
    let effects = effects(&disk);
    let handle = with_file(&disk, &effects);
    always(&disk, DiskFault::Misdirect);
    assert_eq!(handle.append("d/f", b"new."), Ok(()));
    perform_all(&disk, &effects);
    let read = |handle: &DiskHandle| handle.read("d/f");
    assert_ne!(read(&handle), Ok(Some(b"old.new.".to_vec())));
    disk.borrow_mut().clear_fault(7);

    let before = read(&handle).unwrap().unwrap();
    disk.borrow_mut().flip_bits(&mut random(), 1, None);
    let after = read(&handle).unwrap().unwrap();
    let flipped = before.iter().zip(&after).map(|(a, b)| (a ^ b).count_ones()).sum::<u32>();
    assert_eq!(flipped, 1);

    disk.borrow_mut().lose_sectors(&mut random(), 1, None);
    let sectors: Vec<_> = [0, 4].map(|at| handle.read_at("d/f", at, &mut [0; 4])).into();
    assert!(sectors.contains(&Err(DiskError::Io)) && sectors.contains(&Ok(Some(4))), "{sectors:?}");
    assert_eq!((read(&handle), handle.len("d/f")), (Err(DiskError::Io), Ok(Some(8))));
}

#[test]
fn power_failure_can_tear_unsynced_call() {
    let torn = (0..50).any(|seed| {
        let disk = disk(1_000_000, seed);
        let effects = effects(&disk);
        let handle = with_file(&disk, &effects);
        handle.write_at("d/f", 4, b"AAAABBBBCCCC").unwrap();
        perform_all(&disk, &effects);
        let left = after_power_loss(&disk, "d/f").unwrap();
        left.starts_with(b"old.\0\0\0\0") || left == b"old.AAAA\0\0\0\0CCCC"
    });
    assert!(torn, "no write was ever torn");
}

#[test]
fn crash_keeps_only_performed_calls() {
    let run = |performed: usize, inside: bool| {
        let disk = disk(0, 1);
        let effects = effects(&disk);
        let handle = with_file(&disk, &effects);
        handle.append("d/f", b"one.").unwrap();
        handle.sync("d/f").unwrap();
        handle.append("d/f", b"two.").unwrap();
        handle.sync("d/f").unwrap();
        assert_eq!(handle.len("d/f"), Ok(Some(12)));
        for _ in 0..performed {
            disk.borrow_mut().perform(&effects.pop().unwrap()).unwrap();
        }
        if inside {
            disk.borrow_mut().perform_interrupted(&effects.pop().unwrap());
        }
        effects.clear();
        String::from_utf8(after_power_loss(&disk, "d/f").unwrap()).unwrap()
    };
    let left = [0, 1, 2, 3, 4].map(|performed| run(performed, false));
    assert_eq!(left, ["old.", "old.", "old.one.", "old.one.", "old.one.two."]);
    let torn = run(3, true);
    assert!(torn == "old.one." || torn == "old.one.two.", "{torn}");
}

#[test]
fn kill_discards_pending_calls() {
    let disk = disk(0, 1);
    let first = effects(&disk);
    let handle = with_file(&disk, &first);
    handle.append("d/f", b"one.").unwrap();
    handle.append("d/f", b"two.").unwrap();
    disk.borrow_mut().perform(&first.pop().unwrap()).unwrap();
    first.clear();
    let next = effects(&disk).disk();
    assert_eq!(next.read("d/f"), Ok(Some(b"old.one.".to_vec())));
    next.append("d/f", b"new.").unwrap();
    assert_eq!(next.read("d/f"), Ok(Some(b"old.one.new.".to_vec())));
}

#[test]
fn call_follows_queued_effects_and_inherits_their_errors() {
    let disk = disk(0, 1);
    let effects = effects(&disk);
    let handle = with_file(&disk, &effects);
    effects.push(Effect::Append { path: "d/f".into(), data: b"one.".to_vec() });
    effects.send(2, ());
    handle.append("d/f", b"two.").unwrap();
    effects.push(Effect::Append { path: "d/f".into(), data: b"six.".to_vec() });
    assert_eq!(effects.read("d/f"), Ok(Some(b"old.one.two.six.".to_vec())));
    assert_eq!(effects.list("d"), Ok(vec!["d/f".into()]));
    let answered: Vec<Option<bool>> = std::iter::from_fn(|| effects.pop())
        .map(|effect| match &effect {
            Effect::Resolved(called) => {
                disk.borrow_mut().perform(&effect).unwrap();
                Some(called.is_result_returned)
            }
            _ => None,
        })
        .collect();
    assert_eq!(answered, [Some(false), None, Some(true), Some(false)]);

    effects.push(Effect::Sync { path: "d/absent".into() });
    assert_eq!(handle.append("d/f", b"ten."), Err(DiskError::NotFound));
    assert_eq!(handle.sync("d/f"), Err(DiskError::NotFound));
    assert_eq!(
        effects.len(),
        1,
        "a call that failed because of an earlier effect must not be queued"
    );
}

/// One step of a random test program.
#[derive(Clone, Debug)]
enum Action {
    Append(usize, Vec<u8>),
    Write(usize, u64, Vec<u8>),
    Truncate(usize, u64),
    Sync(usize),
    Rename(usize, usize),
    Remove(usize),
    SyncDir,
    /// Performs all pending calls.
    Wait,
    /// Replaces the active disk fault. Holds the new fault rates and the amount of free space.
    Faults([u32; 5], Option<u64>),
}

const PATHS: [&str; 3] = ["d/a", "d/b", "d/c"];

fn action() -> impl Strategy<Value = Action> {
    let data = || vec(any::<u8>(), 0..12);
    let rate = prop_oneof![3 => Just(0), 1 => 1..400_000_u32];
    let rates = [rate.clone(), rate.clone(), rate.clone(), rate.clone(), rate];
    prop_oneof![
        4 => (0..3_usize, data()).prop_map(|(path, data)| Action::Append(path, data)),
        3 => (0..3_usize, 0..40_u64, data()).prop_map(|(path, at, data)| Action::Write(path, at, data)),
        1 => (0..3_usize, 0..40_u64).prop_map(|(path, len)| Action::Truncate(path, len)),
        3 => (0..3_usize).prop_map(Action::Sync),
        1 => (0..3_usize, 0..3_usize).prop_map(|(from, to)| Action::Rename(from, to)),
        1 => (0..3_usize).prop_map(Action::Remove),
        1 => Just(Action::SyncDir),
        2 => Just(Action::Wait),
        1 => (rates, proptest::option::of(0..60_u64)).prop_map(|(rates, room)| Action::Faults(rates, room)),
    ]
}

fn call(handle: &DiskHandle, action: &Action) -> Result<(), DiskError> {
    match action {
        Action::Append(path, data) => handle.append(PATHS[*path], data),
        Action::Write(path, at, data) => handle.write_at(PATHS[*path], *at, data),
        Action::Truncate(path, len) => handle.truncate(PATHS[*path], *len),
        Action::Sync(path) => handle.sync(PATHS[*path]),
        Action::Rename(from, to) => handle.rename(PATHS[*from], PATHS[*to]),
        Action::Remove(path) => handle.remove(PATHS[*path]),
        Action::SyncDir => handle.sync_dir("d"),
        Action::Wait | Action::Faults(..) => Ok(()),
    }
}

fn files(handle: &DiskHandle) -> Vec<Option<Vec<u8>>> {
    PATHS.map(|path| handle.read(path).expect("no read errors are injected")).into()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256 * crate::scale()))]

    /// Executing the pending file calls must not change what the node reads, for any sequence of
    /// operations and faults.
    #[test]
    fn performed_calls_match_lookahead(actions in vec(action(), 1..60), seed in 0..1000_u64) {
        let disk = disk(300_000, seed);
        let effects = effects(&disk);
        let handle = effects.disk();
        for action in &actions {
            if let Action::Faults([_, sync_drops, sync_keeps, lying_sync, misdirect], room) = *action {
                disk.borrow_mut().clear_fault(7);
                let io_error = 0;
                let rates = DiskFaultRates { io_error, sync_drops, sync_keeps, lying_sync, misdirect };
                disk.borrow_mut().set_fault(7, DiskFaultSpec { rates, free_bytes: room, ..DiskFaultSpec::default() });
            }
            if matches!(action, Action::Wait) {
                let seen = files(&handle);
                perform_all(&disk, &effects);
                prop_assert_eq!(files(&handle), seen);
            }
            let _ = call(&handle, action);
        }
        let seen = files(&handle);
        perform_all(&disk, &effects);
        prop_assert_eq!(files(&handle), seen);
    }
}
