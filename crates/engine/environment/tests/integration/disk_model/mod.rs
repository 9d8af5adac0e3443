//! Property tests that compare the disk with a simple reference model, and statistical tests of
//! power failures.

#[cfg(target_os = "linux")]
mod ext4;
mod model;
mod tree;

use model::{Model, Op, View};
use proptest::prelude::*;
use squall_environment::{
    Delay, Disk, DiskFault, DiskFaultRates, DiskFaultSpec, DiskOptions, KeyedRng,
};
use squall_system::{DiskError, Effect};

const SECTOR: u32 = 4;

/// One step of a random test.
#[derive(Clone, Debug)]
enum Step {
    Perform(Op),
    /// The node crashes during the operation. If the `bool` is true, the power also fails.
    Inside(Op, bool),
    PowerLoss,
    /// Activates a disk fault with the given rates and amount of free space.
    Fault(DiskFaultRates, Option<u64>),
    Clear,
}

fn disk(seed: u64, survive: u32, tear: u32) -> Disk {
    let [write, sync] = [Delay::Fixed(1), Delay::Fixed(2)];
    Disk::new(DiskOptions::fault_free(write, sync, SECTOR, survive, tear), 1, &KeyedRng::new(seed))
}

fn effect(op: &Op) -> Effect<()> {
    match op.clone() {
        Op::Append(path, data) => Effect::Append { path: path.into(), data },
        Op::Write(path, offset, data) => Effect::Write { path: path.into(), offset, data },
        Op::Truncate(path, len) => Effect::Truncate { path: path.into(), len },
        Op::Sync(path) => Effect::Sync { path: path.into() },
        Op::Rename(from, to) => Effect::Rename { from: from.into(), to: to.into() },
        Op::Remove(path) => Effect::Remove { path: path.into() },
        Op::SyncDir(dir) => Effect::SyncDir { dir: dir.into() },
    }
}

fn view(disk: &mut Disk) -> View {
    let mut view = View::new();
    for dir in ["", "d", "e"] {
        for path in disk.list(dir) {
            // Reads can fail at random, so retry.
            let content = (0..100).find_map(|_| disk.read(&path).ok());
            let content =
                content.expect("a read eventually succeeds").expect("a listed file exists");
            view.insert(path.to_string(), content);
        }
    }
    disk.take_injected_faults();
    view
}

/// Returns the possible disk states after a crash during `op`. An interrupted sync needs no extra
/// states, because any changes it made durable could have survived a power failure anyway.
fn interrupted(model: &Model, op: &Op, written: u64) -> Vec<Model> {
    let mut outcomes = vec![model.clone()];
    let part = match op.clone() {
        Op::Append(path, data) => Op::Append(path, data[..written as usize].to_vec()),
        Op::Write(path, offset, data) => Op::Write(path, offset, data[..written as usize].to_vec()),
        Op::Sync(_) | Op::SyncDir(_) => return outcomes,
        whole => whole,
    };
    let mut done = model.clone();
    let _ = done.perform(&part);
    outcomes.push(done);
    outcomes
}

fn power_loss(disk: &mut Disk, model: &Model) -> Result<Model, TestCaseError> {
    let before = model.view();
    let loss = disk.simulate_power_loss();
    let after = view(disk);
    prop_assert!(model.may_leave(&after, SECTOR as usize), "{before:?} became {after:?}");
    prop_assert_eq!(disk.unsynced_byte_count(), 0);
    if loss == squall_environment::PowerLossReport::default() && before != after {
        // An empty report allows only undone truncations, which don't affect names.
        prop_assert!(before.keys().eq(after.keys()), "{before:?} became {after:?}");
    }
    Ok(Model::after(&after))
}

/// Shortens a write to its first `bytes` bytes. Returns `None` if `bytes` is 0.
fn part(op: &Op, bytes: u64) -> Option<Op> {
    let bytes = bytes as usize;
    match op.clone() {
        _ if bytes == 0 => None,
        Op::Append(path, data) => Some(Op::Append(path, data[..bytes].to_vec())),
        Op::Write(path, offset, data) => Some(Op::Write(path, offset, data[..bytes].to_vec())),
        other => panic!("{other:?} is not a write"),
    }
}

/// Performs `op` on the disk, and mirrors it in the model, including any fault that the disk
/// reports.
fn perform(disk: &mut Disk, model: &mut Model, op: &Op) -> Result<(), TestCaseError> {
    let answer = disk.perform(&effect(op)).map(|_| ());
    let injected = disk.take_injected_faults();
    let Some(fault) = injected.first() else {
        prop_assert_eq!(answer, model.perform(op));
        return Ok(());
    };
    prop_assert_eq!(injected.len(), 1);
    prop_assert_eq!(fault.fault, Some(1));
    let expected = match (fault.kind, op) {
        (DiskFault::IoError | DiskFault::Full, Op::Append(..) | Op::Write(..)) => {
            if let Some(part) = part(op, fault.bytes) {
                prop_assert!(model.perform(&part).is_ok());
            }
            Err(if fault.kind == DiskFault::Full { DiskError::Full } else { DiskError::Io })
        }
        (DiskFault::Full, Op::Truncate(..)) => Err(DiskError::Full),
        (DiskFault::IoError, _) => Err(DiskError::Io),
        (DiskFault::SyncKeeps, Op::Sync(_) | Op::SyncDir(_)) => Err(DiskError::Io),
        (DiskFault::LyingSync, Op::Sync(_) | Op::SyncDir(_)) => Ok(()),
        (DiskFault::SyncDrops, Op::Sync(path)) => {
            let shown = view(disk);
            if shown == model.view() {
                model.drop_dirty(path);
            } else {
                let fits = model.evict(path, &shown[path], SECTOR as usize);
                prop_assert!(fits, "{path} has impossible content {:?}", shown[path]);
            }
            Err(DiskError::Io)
        }
        other => panic!("unexpected fault and operation: {other:?}"),
    };
    prop_assert_eq!(answer, expected);
    Ok(())
}

fn run_steps(mut disk: Disk, steps: &[Step]) -> Result<(), TestCaseError> {
    let mut model = Model::default();
    for step in steps {
        match step {
            Step::Perform(op) => perform(&mut disk, &mut model, op)?,
            Step::Fault(rates, room) => {
                let spec =
                    DiskFaultSpec { rates: *rates, free_bytes: *room, ..DiskFaultSpec::default() };
                disk.set_fault(1, spec);
            }
            Step::Clear => disk.clear_fault(1),
            Step::Inside(op, power) => {
                let written = disk.perform_interrupted(&effect(op));
                let outcomes = interrupted(&model, op, written);
                let shown = view(&mut disk);
                let outcome = outcomes.into_iter().find(|outcome| outcome.view() == shown);
                prop_assert!(outcome.is_some(), "{step:?} left {shown:?}");
                model = outcome.expect("checked by the assertion above");
                if *power {
                    model = power_loss(&mut disk, &model)?;
                }
            }
            Step::PowerLoss => model = power_loss(&mut disk, &model)?,
        }
        prop_assert_eq!(view(&mut disk), model.view());
    }
    disk.clear_fault(1);
    let before = view(&mut disk);
    // Rewrite every file, because syncing alone doesn't recover data that a failed sync dropped.
    for (path, content) in &before {
        for op in [Op::Write(path.clone(), 0, content.clone()), Op::Sync(path.clone())] {
            prop_assert!(disk.perform(&effect(&op)).is_ok());
        }
    }
    for dir in ["", "d", "e"] {
        prop_assert!(disk.perform(&effect(&Op::SyncDir(dir.to_owned()))).is_ok());
    }
    prop_assert_eq!(disk.unsynced_byte_count(), 0);
    disk.simulate_power_loss();
    prop_assert_eq!(view(&mut disk), before);
    Ok(())
}

fn path() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["a", "b", "d/a", "d/b", "e/a"]).prop_map(str::to_owned)
}

fn op() -> impl Strategy<Value = Op> {
    let data = || prop::collection::vec(1_u8.., 0..8);
    let renames = vec![("a", "b"), ("b", "a"), ("d/a", "d/b"), ("d/b", "d/a"), ("a", "a")];
    prop_oneof![
        6 => (path(), data()).prop_map(|(path, data)| Op::Append(path, data)),
        3 => (path(), 0_u64..12, data()).prop_map(|(path, at, data)| Op::Write(path, at, data)),
        2 => (path(), 0_u64..12).prop_map(|(path, len)| Op::Truncate(path, len)),
        3 => path().prop_map(Op::Sync),
        2 => prop::sample::select(renames).prop_map(|(a, b)| Op::Rename(a.into(), b.into())),
        2 => path().prop_map(Op::Remove),
        2 => prop::sample::select(vec!["", "d", "e"]).prop_map(|dir| Op::SyncDir(dir.to_owned())),
    ]
}

/// Generates fault rates that are high enough for several faults to interact.
fn faults() -> impl Strategy<Value = Step> {
    let rate = || prop_oneof![3 => Just(0_u32), 1 => Just(200_000), 1 => Just(1_000_000)];
    let rates =
        (rate(), rate(), rate(), rate()).prop_map(|(io, drops, keeps, lies)| DiskFaultRates {
            io_error: io / 2,
            sync_drops: drops,
            sync_keeps: keeps,
            lying_sync: lies,
            misdirect: 0,
        });
    (rates, prop::option::of(0_u64..20)).prop_map(|(rates, room)| Step::Fault(rates, room))
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => op().prop_map(Step::Perform),
        1 => (op(), any::<bool>()).prop_map(|(op, power)| Step::Inside(op, power)),
        1 => Just(Step::PowerLoss),
        1 => faults(),
        1 => Just(Step::Clear),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000 * crate::scale()))]

    #[test]
    fn disk_matches_reference_model(
        seed: u64,
        survive in prop::sample::select(vec![0_u32, 300_000, 700_000, 1_000_000]),
        tear in prop::sample::select(vec![0_u32, 500_000, 1_000_000]),
        steps in prop::collection::vec(step(), 0..40),
    ) {
        run_steps(disk(seed, survive, tear), &steps)?;
    }
}

/// Whether an operation survives a power failure must not depend on the kind or result of the
/// previous operation.
#[test]
fn survival_is_independent_of_previous_operation() {
    let append = |path: &str| Op::Append(path.to_owned(), b"12345678".to_vec());
    for seed in 0..200 {
        let mut outcomes = Vec::new();
        let others = [
            append("b"),
            Op::Remove("a".to_owned()),
            Op::SyncDir("e".to_owned()),
            Op::Sync("absent".to_owned()),
        ];
        for other in others {
            let mut disk = disk(seed, 300_000, 500_000);
            for op in [append("a"), Op::Sync("a".into()), Op::SyncDir(String::new())] {
                disk.perform(&effect(&op)).expect("the file exists");
            }
            let _ = disk.perform(&effect(&other));
            disk.perform(&effect(&append("d/a"))).expect("no fault is active");
            disk.simulate_power_loss();
            outcomes.push(disk.read("d/a").expect("the file is readable"));
        }
        assert!(outcomes.iter().all(|outcome| *outcome == outcomes[0]), "{seed}: {outcomes:?}");
    }
}

/// In a power failure, a new file's directory entry and each of its sectors survive or are lost
/// independently.
#[test]
fn new_file_reaches_every_crash_state() {
    let mut found = std::collections::BTreeSet::new();
    for seed in 0..500 {
        let mut disk = disk(seed, 300_000, 500_000);
        let op = Op::Append("a".to_owned(), b"1234567".to_vec());
        disk.perform(&effect(&op)).expect("no fault is active");
        disk.simulate_power_loss();
        found.insert(disk.read("a").expect("the file is readable"));
    }
    let remainders: [&[u8]; 4] = [b"", b"\0\0\0\x00567", b"1234", b"1234567"];
    let expected = remainders.map(|content| Some(content.to_vec()));
    assert!(found.into_iter().eq([None].into_iter().chain(expected)));
}

/// The observed frequencies of intact and torn writes must match the options.
#[test]
fn survival_and_tear_rates_match_options() {
    let mut disk = disk(1, 300_000, 500_000);
    let [mut whole, mut torn] = [0, 0];
    for _ in 0..20_000 {
        for op in [Op::Append("a".to_owned(), b"12345678".to_vec()), Op::SyncDir(String::new())] {
            disk.perform(&effect(&op)).expect("no fault is active");
        }
        let loss = disk.simulate_power_loss();
        whole += u32::from(loss.lost_bytes == 0);
        torn += loss.torn_writes;
        for op in [Op::Remove("a".to_owned()), Op::SyncDir(String::new())] {
            disk.perform(&effect(&op)).expect("no fault is active");
        }
    }
    // 30% survive intact and 35% are torn. Of the torn two-sector writes, a quarter keep both
    // sectors and half keep one, which gives 38.75% intact and 17.5% partial.
    assert!(whole.abs_diff(20_000 * 3875 / 10_000) < 400, "{whole} writes survived intact");
    assert!(torn.abs_diff(20_000 * 1750 / 10_000) < 330, "{torn} writes were torn");
}

#[test]
fn interrupted_overwrite_leaves_each_sector_old_or_new() {
    let mut found = std::collections::BTreeSet::new();
    for seed in 0..100 {
        let mut disk = disk(seed, 0, 0);
        let old = Op::Append("a".to_owned(), b"oooooooo".to_vec());
        disk.perform(&effect(&old)).expect("no fault is active");
        disk.perform_interrupted(&effect(&Op::Write("a".to_owned(), 1, b"NNNNNNN".to_vec())));
        found.insert(disk.read("a").expect("the file is readable").expect("the file exists"));
    }

    let expected: [&[u8]; 3] = [b"oNNNNNNN", b"oNNNoooo", b"oooooooo"];
    assert_eq!(Vec::from_iter(found), expected);
}
