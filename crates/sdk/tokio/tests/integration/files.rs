//! Tests of the simulated file system.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::path::Path;
use std::sync::{Mutex, OnceLock, mpsc};
use std::time::Instant;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use squall_tokio::Storage;
use tokio::time::sleep;

use crate::script::{Script, millis, script};

const POWER_FAILURE: &str = "crash = { at = '500ms', for = '100ms', target = 'n1', how = 'power' }";

/// Performs a random operation on a path, and describes its result.
fn path_operation(dir: &Path, files: &mut Vec<File>, rng: &mut StdRng) -> io::Result<String> {
    let parent = dir.join(["", "", "d", "d/e%2F", "d/../d"].choose(rng).unwrap());
    let [path, other] = [(); 2].map(|()| parent.join(["a", "b", "c"].choose(rng).unwrap()));
    let any = dir.join(["a", "d", "d/a", "d/e%2F", "a/b", "b/"].choose(rng).unwrap());
    match rng.random_range(0..18) {
        0..=2 => {
            let mut options = File::options();
            options
                .read(rng.random_bool(0.8))
                .write(rng.random_bool(0.8))
                .append(rng.random_bool(0.2));
            options.create(rng.random_bool(0.7)).truncate(rng.random_bool(0.2));
            let file = options.create_new(rng.random_bool(0.1)).open(path)?;
            // The offsets of a directory depend on the kind of file system.
            files.extend(file.metadata()?.is_file().then_some(file));
        }
        3 => fs::rename(path, other)?,
        4 => fs::remove_file(any)?,
        5 => fs::create_dir_all(parent)?,
        6 if rng.random_bool(0.2) => fs::remove_dir_all(any)?,
        6 => fs::remove_dir(any)?,
        7 if path != other => return Ok(fs::copy(path, other)?.to_string()),
        8 => return Ok(format!("{:?}", fs::read(any)?)),
        9 => return Ok(format!("{:?}", any.canonicalize()?.is_dir())),
        10 => fs::rename(any, other)?,
        11 => fs::hard_link(any, other)?,
        12 => symlink(["a", "b", "d", "c/a"].choose(rng).unwrap(), path)?,
        13 => return Ok(format!("{:?}", fs::read_link(path)?)),
        14 => {
            let metadata = fs::symlink_metadata(path)?;
            return Ok(format!("{:?}", metadata.is_file().then_some(metadata.nlink())));
        }
        _ => {
            let mut names = Vec::new();
            for entry in fs::read_dir(parent)? {
                let entry = entry?;
                let len = entry.file_type()?.is_file().then_some(entry.metadata()?.len());
                names.push((entry.file_name(), len));
            }
            names.sort();
            return Ok(format!("{names:?}"));
        }
    }
    Ok(String::new())
}

/// Performs a random operation on an open file, and describes its result.
fn file_operation(files: &mut Vec<File>, rng: &mut StdRng) -> io::Result<String> {
    let index = rng.random_range(0..files.len());
    let mut file = &files[index];
    let at = rng.random_range(0..40);
    let mut data: Vec<u8> = (0..rng.random_range(1..12)).map(|_| rng.random()).collect();
    let number = match rng.random_range(0..12) {
        0 | 1 => file.write(&data)? as u64,
        2 => file.write_at(&data, at)? as u64,
        3 => file.write_vectored(&[io::IoSlice::new(&data), io::IoSlice::new(b"!")])? as u64,
        4 => file.read(&mut data)? as u64,
        5 => file.read_at(&mut data, at)? as u64,
        6 => file.seek(SeekFrom::End(10 - at.cast_signed()))?,
        7 => file.set_len(at).map(|()| 0)?,
        8 => file.sync_data().map(|()| 0)?,
        9 => file.metadata()?.len(),
        10 => file.try_clone().map(|clone| files.push(clone)).map(|()| 0)?,
        _ => files.swap_remove(index).stream_position()?,
    };
    Ok(format!("{number} {data:?}"))
}

/// Performs random operations in `dir`, and returns their results.
fn random_operations(dir: &Path, seed: u64) -> Vec<String> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut files = Vec::new();
    let operation = |_| {
        files.truncate(6);
        let result = match files.is_empty() || rng.random_bool(0.5) {
            true => path_operation(dir, &mut files, &mut rng),
            false => file_operation(&mut files, &mut rng),
        };
        format!("{:?}", result.map_err(|error| error.kind())).replace(['"', '\\'], "")
    };
    (0..400).map(operation).collect()
}

#[test]
fn simulated_file_system_behaves_like_a_real_one() {
    let scale = std::env::var("SQUALL_TEST_SCALE").map_or(1, |scale| scale.parse().unwrap());
    let temp = Path::new(env!("CARGO_TARGET_TMPDIR")).canonicalize().unwrap();
    let dir = temp.join(format!("real-files-{}", std::process::id()));
    for seed in 0..10 * scale {
        let operations = script(move |node, log| async move {
            sleep(millis(1)).await;
            random_operations(node.data_dir(), seed).iter().for_each(|result| log.push(result));
            Ok(())
        });
        fs::create_dir(&dir).unwrap();
        let simulated = operations.log();
        let real = random_operations(&dir, seed);
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!((simulated.len(), real.len()), (400, 400));
        for (step, (simulated, real)) in simulated.iter().zip(&real).enumerate() {
            assert_eq!(simulated, real, "seed {seed}, step {step}");
        }
    }
}

/// Calls `write` when the node first starts, then simulates a power failure that loses all unsynced
/// data. Logs the contents of `dir/a` after the restart.
fn after_power_failure(write: fn(&Path) -> io::Result<()>) -> Script {
    let script = script(move |node, log| async move {
        let dir = node.data_dir().join("dir");
        if node.incarnation() > 0 {
            log.push((dir.is_dir(), fs::read_to_string(dir.join("a")).ok()));
            return Ok(());
        }
        sleep(millis(1)).await;
        fs::create_dir(&dir)?;
        Ok(write(&dir)?)
    });
    script.set("disk = { survive = 0, tear = 0 }").fault(POWER_FAILURE)
}

fn write_and_sync(path: &Path, text: &str) -> io::Result<File> {
    let mut file = File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all().map(|()| file)
}

#[test]
fn power_failure_keeps_only_synced_data() {
    let appends =
        after_power_failure(|dir| write_and_sync(&dir.join("a"), "old")?.write_all(b"new"));
    assert_eq!(appends.log(), ["(true, Some(old))"]);
    assert_eq!(appends.storage(Storage::SimulatedPosix).log(), ["(false, None)"]);
}

#[test]
fn rename_is_not_durable_after_a_sync_of_an_overwrite() {
    fn replace(dir: &Path) -> io::Result<()> {
        write_and_sync(&dir.join("a"), "old")?;
        let file = write_and_sync(&dir.join("b"), "new")?;
        fs::rename(dir.join("b"), dir.join("a"))?;
        file.write_all_at(b"new", 0)?;
        file.sync_data()
    }
    assert_eq!(after_power_failure(replace).log(), ["(true, Some(old))"]);
    let synced = after_power_failure(|dir| replace(dir).and_then(|()| File::open(dir)?.sync_all()));
    assert_eq!(synced.log(), ["(true, Some(new))"]);
}

#[test]
fn fsync_blocks_only_its_own_thread() {
    let syncs = script(|node, log| async move {
        sleep(millis(1)).await;
        let file = tokio::fs::File::create(node.data_dir().join("a")).await?;
        file.sync_all().await?;
        let start = Instant::now();
        let timer_log = log.clone();
        tokio::spawn(async move {
            sleep(millis(10)).await;
            timer_log.push("timer");
        });
        file.sync_all().await?;
        log.push(start.elapsed().as_millis() / 10);
        Ok(())
    });
    assert_eq!(syncs.set("disk.sync = '105ms'").log(), ["timer", "10"]);
}

#[test]
fn disk_error_reaches_the_application_and_restarts_the_node() {
    let writer = script(|node, log| async move {
        log.push(node.incarnation());
        loop {
            tokio::fs::write(node.data_dir().join("a"), "data").await?;
            sleep(millis(100)).await;
        }
    });
    let fault =
        "disk = { at = '250ms', for = '200ms', target = 'n1', what = 'io-error', chance = 1 }";
    let run = writer.fault(fault).run();
    assert_eq!(run.exits, ["disk-failed: Input/output error (os error 5)"]);
    assert_eq!(run.log, ["0", "1"]);
}

#[test]
#[expect(unsafe_code)]
fn file_calls_that_are_not_simulated_are_reported_by_name() {
    use std::ptr::null;

    let run = |call: fn(i32) -> i64| {
        script(move |node, log| async move {
            let file = File::create(node.data_dir().join("file"))?;
            log.push(call(file.as_raw_fd()));
            Ok(())
        })
    };
    // SAFETY: The lists of buffers are empty.
    unsafe {
        run(|fd| libc::pwritev2(fd, null(), 0, 0, 0) as i64).assert_fails_with("`pwritev2`");
        run(|fd| libc::preadv2(fd, null(), 0, 0, 0) as i64).assert_fails_with("`preadv2`");
        assert_eq!(run(|fd| libc::syncfs(fd).into()).log(), ["0"]);
        assert_eq!(run(|fd| libc::syscall(libc::SYS_fdatasync, fd)).log(), ["0"]);
    }
}

/// A shared, writable memory map of the first page of a file.
struct Map(*mut u8);

#[expect(unsafe_code)]
impl Map {
    fn new(file: &File) -> Map {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let fd = file.as_raw_fd();
        // SAFETY: The kernel chooses the address.
        let at =
            unsafe { libc::mmap(std::ptr::null_mut(), 4096, protection, libc::MAP_SHARED, fd, 0) };
        assert_ne!(at, libc::MAP_FAILED);
        Map(at.cast())
    }

    fn load(&self, offset: usize) -> char {
        // SAFETY: The tests stay within the page.
        unsafe { self.0.add(offset).read_volatile() }.into()
    }

    fn store(&self, offset: usize, byte: u8) {
        // SAFETY: As above.
        unsafe { self.0.add(offset).write_volatile(byte) }
    }

    fn sync(&self) {
        // SAFETY: The page is mapped.
        assert_eq!(unsafe { libc::msync(self.0.cast(), 4096, libc::MS_SYNC) }, 0);
    }
}

fn create_synced(path: &Path, text: &str) -> io::Result<File> {
    write_and_sync(path, text)?;
    File::options().read(true).write(true).open(path)
}

#[test]
fn memory_maps_and_descriptors_see_the_same_contents() {
    let maps = script(|node, log| async move {
        let [old, new] = ["old", "new"].map(|name| node.data_dir().join(name));
        let file = create_synced(&old, "abc")?;
        let map = Map::new(&file);
        let other = Map::new(&file);
        map.store(0, b'A');
        log.push((other.load(0), fs::read_to_string(&old)?));
        map.store(1, b'B');
        file.write_all_at(b"CD", 2)?;
        log.push((map.load(1), map.load(3)));
        fs::rename(old, &new)?;
        file.set_len(3)?;
        drop(file);
        map.store(0, b'x');
        log.push(fs::read_to_string(new)?);
        Ok(())
    });
    assert_eq!(maps.log(), ["('A', Abc)", "('B', 'D')", "xBC"]);
}

#[test]
fn store_to_a_memory_map_survives_a_power_failure_only_after_msync() {
    let stores = after_power_failure(|dir| {
        let map = Map::new(&create_synced(&dir.join("a"), "ab")?);
        map.store(0, b'A');
        map.sync();
        map.store(1, b'B');
        Ok(())
    });
    assert_eq!(stores.log(), ["(true, Some(Ab))"]);
}

#[test]
fn store_to_a_memory_map_survives_a_kill_once_a_peer_has_heard_of_it() {
    #[derive(Clone, Debug)]
    struct Stored(u8);
    impl squall_tokio::Message for Stored {}

    let stores = script(|node, log| async move {
        let path = node.data_dir().join("a");
        if node.id() == 2 {
            let mut messages = node.messages::<Stored>();
            loop {
                let (_, Stored(count)) = messages.recv().await;
                log.push(count);
            }
        } else if node.incarnation() > 0 {
            log.push(fs::read(path)?[0]);
            return Ok(());
        }
        let map = Map::new(&create_synced(&path, "\0")?);
        for count in 1..=u8::MAX {
            sleep(millis(20)).await;
            map.store(0, count);
            node.send(2, Stored(count));
        }
        Ok(())
    });
    // The write takes longer than the message, so a kill in between would show the wrong order.
    let stores = stores.nodes(2).set("disk.write = '15ms'\nnet.delay = '1ms'");
    for at in (500..540).step_by(5) {
        let kill =
            format!("crash = {{ at = '{at}ms', for = '100ms', target = 'n1', how = 'kill' }}");
        let log = stores.clone().fault(&kill).log();
        let counts: Vec<u8> = log.iter().map(|count| count.parse().unwrap()).collect();
        assert!(counts.len() > 5 && counts.is_sorted(), "{counts:?}");
    }
}

#[test]
fn file_lock_excludes_other_descriptions_until_it_is_closed_or_the_node_crashes() {
    let locks = script(|node, log| async move {
        let open = || File::create(node.data_dir().join("lock"));
        let (first, second) = (open()?, open()?);
        first.try_lock()?;
        log.push(second.try_lock_shared().is_ok());
        first.lock_shared()?;
        log.push((second.try_lock().is_ok(), second.try_lock_shared().is_ok()));
        let start = Instant::now();
        std::thread::spawn(move || (std::thread::sleep(millis(50)), drop(first)));
        second.lock()?;
        log.push(start.elapsed().as_millis() / 10);
        std::mem::forget(second);
        Ok(())
    });
    assert_eq!(locks.fault(POWER_FAILURE).log(), ["false", "(false, true)", "5"].repeat(2));
}

#[test]
fn files_of_other_nodes_incarnations_and_runs_have_other_identities() {
    static SEEN: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());
    for _ in 0..2 {
        let identifies = script(|node, _| async move {
            let path = node.data_dir().join("file");
            let file = File::create(&path)?.metadata()?;
            assert_eq!(fs::metadata(&path)?.dev(), file.dev());
            SEEN.lock().unwrap().push((file.dev(), file.ino()));
            Ok(())
        });
        identifies.nodes(2).fault(POWER_FAILURE).log();
    }
    let seen = SEEN.lock().unwrap();
    assert!(seen.len() >= 6 && BTreeSet::from_iter(&*seen).len() == seen.len(), "{seen:?}");
}

#[test]
fn global_thread_pool_points_to_the_server_runner() {
    static POOL: OnceLock<mpsc::Sender<()>> = OnceLock::new();
    let submits = script(|node, _| async move {
        sleep(millis(node.id())).await;
        let start = || {
            let (jobs, queue) = mpsc::channel();
            std::thread::spawn(move || queue.iter().count());
            jobs
        };
        Ok(POOL.get_or_init(start).send(())?)
    });
    submits.nodes(2).assert_fails_with("global thread pool; an application that needs this");
}

/// sled's pool is started by the first incarnation, and its threads don't survive a crash.
#[test]
fn thread_pool_of_an_earlier_incarnation_points_to_the_server_runner() {
    static POOL: OnceLock<mpsc::Sender<()>> = OnceLock::new();
    let submits = script(|_, _| async move {
        let start = || {
            let (jobs, queue) = mpsc::channel();
            std::thread::spawn(move || queue.iter().count());
            jobs
        };
        Ok(POOL.get_or_init(start).send(())?)
    });
    submits.fault(POWER_FAILURE).assert_fails_with("global thread pool; an application");
}

#[test]
#[expect(unsafe_code)]
fn record_lock_does_not_cover_another_file() {
    let locks = script(async |node, log| {
        let mut files = Vec::new();
        // On one file, these two kinds of lock would conflict even within a process.
        for command in [libc::F_SETLK, libc::F_OFD_SETLK] {
            let file = File::create(node.data_dir().join(command.to_string()))?;
            // SAFETY: All zeros are a valid `flock`, which covers the whole file.
            let lock = libc::flock { l_type: libc::F_WRLCK as _, ..unsafe { std::mem::zeroed() } };
            // Like redb, bypass libc's `fcntl`.
            // SAFETY: The pointer refers to a local variable.
            let result = unsafe {
                libc::syscall(libc::SYS_fcntl, file.as_raw_fd(), command, &raw const lock)
            };
            log.push(result);
            files.push(file);
        }
        Ok(())
    });
    assert_eq!(locks.log()[..2], ["0", "0"]);
}

/// Returns whether this is a process that runs only the current test. Otherwise, runs it in one.
fn is_alone() -> bool {
    const CHILD: &str = "SQUALL_TEST_CHILD";
    if std::env::var_os(CHILD).is_some() {
        return true;
    }

    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", std::thread::current().name().unwrap()]).env(CHILD, "1");
    let output = child.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    false
}

#[test]
#[expect(unsafe_code)]
fn raw_lock_does_not_outlive_close() {
    // Other tests would compete for the real descriptor.
    if !is_alone() {
        return;
    }

    let locks = script(async |node, log| {
        // Like redb, bypass libc's functions.
        let record_lock = |file: &File, command: i32| {
            // SAFETY: All zeros are a valid `flock`, which covers the whole file.
            let lock = libc::flock { l_type: libc::F_WRLCK as _, ..unsafe { std::mem::zeroed() } };
            // SAFETY: The pointer refers to a local variable.
            unsafe { libc::syscall(libc::SYS_fcntl, file.as_raw_fd(), command, &raw const lock) }
        };
        let mut numbers = BTreeSet::new();

        // On one descriptor, each of these kinds of lock conflicts with the previous one.
        for command in [libc::F_SETLK, libc::F_OFD_SETLK, libc::F_SETLK] {
            let file = File::create(node.data_dir().join("file"))?;
            let fd = file.as_raw_fd();
            let locks_before = fs::read_to_string(format!("/proc/self/fdinfo/{fd}"))?;
            // SAFETY: The call has no pointers.
            let result = unsafe { libc::syscall(libc::SYS_flock, fd, libc::LOCK_EX) };
            log.push((locks_before.contains("lock:"), result, record_lock(&file, command)));
            numbers.insert(fd);
        }
        log.push(numbers.len());
        Ok(())
    });
    assert_eq!(locks.log(), ["(false, 0, 0)", "(false, 0, 0)", "(false, 0, 0)", "1"]);
}

#[test]
#[expect(unsafe_code)]
fn raw_flock_conflicts_with_another_description() {
    let locks = script(async |node, log| {
        let path = node.data_dir().join("file");
        for file in &[File::create(&path)?, File::open(&path)?] {
            let operation = libc::LOCK_EX | libc::LOCK_NB;
            // SAFETY: The call has no pointers.
            log.push(unsafe { libc::syscall(libc::SYS_flock, file.as_raw_fd(), operation) });
        }
        Ok(())
    });
    assert_eq!(locks.log()[..2], ["0", "-1"]);
}

#[test]
#[expect(unsafe_code)]
fn closing_a_file_twice_does_not_affect_later_files() {
    // As on Linux, the second call could close a file of another test.
    if !is_alone() {
        return;
    }

    let closes = script(async |node, log| {
        let create = |name| File::create(node.data_dir().join(name));
        let fd = create("closed")?.as_raw_fd();
        // SAFETY: No other thread opens files.
        unsafe { libc::close(fd) };

        // A real file takes the number, which no simulated file may then have.
        let mut real = File::open("/dev/zero")?;
        let [first, second] = [create("first")?, create("second")?];
        let numbers = BTreeSet::from([&real, &first, &second].map(File::as_raw_fd));
        log.push((real.as_raw_fd() == fd, numbers.len(), real.read(&mut [1])?));
        Ok(())
    });
    assert_eq!(closes.log(), ["(true, 3, 1)"]);
}

#[test]
fn descriptor_of_a_leaked_file_is_reused_after_a_crash() {
    if !is_alone() {
        return;
    }

    let leaks = script(async |node, log| {
        let file = File::create(node.data_dir().join("file"))?;
        log.push(file.as_raw_fd());
        std::mem::forget(file);
        std::future::pending().await
    });
    let numbers = leaks.fault(POWER_FAILURE).run().log;
    assert_eq!(numbers[0], numbers[1]);
}

#[test]
fn leaked_file_that_is_closed_outside_the_node_is_not_reused() {
    static KEPT: Mutex<Vec<File>> = Mutex::new(Vec::new());
    if !is_alone() {
        return;
    }

    let keeps = script(async |node, log| {
        let file = File::create(node.data_dir().join("file"))?;
        log.push(file.as_raw_fd());
        KEPT.lock().unwrap().push(file);
        Ok(())
    });
    let first = keeps.log().remove(0);

    // Real files take the numbers that have become free.
    KEPT.lock().unwrap().clear();
    let real = Vec::from_iter((0..16).map(|_| File::open("/dev/zero").unwrap()));
    assert!(real.iter().any(|file| file.as_raw_fd().to_string() == first));
    assert_ne!(keeps.log()[0], first);
}

/// A C++ engine such as RocksDB joins its threads in a static destructor.
#[test]
#[expect(unsafe_code)]
fn engine_that_blocks_in_c_does_not_keep_the_executable_from_exiting() {
    extern "C" fn join_threads() {
        std::process::abort();
    }
    if !is_alone() {
        return;
    }
    let waits = script(|_, _| async move {
        // SAFETY: Neither call has preconditions.
        unsafe { libc::atexit(join_threads) };
        std::thread::spawn(|| unsafe { libc::pause() });
        Ok(())
    });
    waits.assert_fails_with("`--sut server:FILE`");
}

#[test]
fn birth_time_is_independent_of_the_access_time() {
    let script = script(async |node, log| {
        let file = fs::File::create(node.data_dir().join("file"))?;
        let created = file.metadata()?.created()?;
        file.set_times(fs::FileTimes::new().set_accessed(std::time::UNIX_EPOCH))?;
        log.push(file.metadata()?.created()? == created);
        Ok(())
    });
    assert_eq!(script.log()[0], "true");
}

#[test]
fn temporary_files_can_be_persisted_and_have_names_that_repeat() {
    fn replace(dir: &Path) -> io::Result<String> {
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        let name = file.path().display().to_string();
        file.write_all(b"new")?;
        file.persist(dir.join("manifest"))?;
        assert_eq!(fs::read(dir.join("manifest"))?, b"new");
        Ok(name)
    }

    let store = script(|node, log| async move {
        log.push(replace(node.data_dir())?);
        log.push(std::thread::spawn(move || replace(node.data_dir())).join().unwrap()?);
        Ok(())
    });
    let names = store.log();
    assert_ne!(names[0], names[1]);
    assert_eq!(store.log(), names);
    assert_ne!(store.seed(1).log(), names);
}
