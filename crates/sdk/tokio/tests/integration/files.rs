//! Tests of the simulated file system and of access to real directories.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use squall_tokio::Storage;
use tokio::time::sleep;

use crate::script::{Script, millis, script};

const POWER_FAILURE: &str = "crash = { at = '500ms', for = '100ms', target = 'n1', how = 'power' }";

/// Performs a random operation on a path, and describes its result.
fn path_operation(dir: &Path, files: &mut Vec<File>, rng: &mut StdRng) -> io::Result<String> {
    let parent = dir.join(["", "", "d", "d/e%2F", "d/../d"].choose(rng).unwrap());
    let [path, other] = [(); 2].map(|()| parent.join(["a", "b", "c"].choose(rng).unwrap()));
    let any = dir.join(["a", "d", "d/a", "d/e%2F", "a/b"].choose(rng).unwrap());
    match rng.gen_range(0..12) {
        0..=2 => {
            let mut options = File::options();
            options.read(rng.gen_bool(0.8)).write(rng.gen_bool(0.8)).append(rng.gen_bool(0.2));
            options.create(rng.gen_bool(0.7)).truncate(rng.gen_bool(0.2));
            files.push(options.create_new(rng.gen_bool(0.1)).open(path)?);
        }
        3 => fs::rename(path, other)?,
        4 => fs::remove_file(any)?,
        5 => fs::create_dir_all(parent)?,
        6 if rng.gen_bool(0.2) => fs::remove_dir_all(any)?,
        6 => fs::remove_dir(any)?,
        7 if path != other => return Ok(fs::copy(path, other)?.to_string()),
        8 => return Ok(format!("{:?}", fs::read(any)?)),
        9 => return Ok(format!("{:?}", any.canonicalize()?.strip_prefix(dir))),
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
    let index = rng.gen_range(0..files.len());
    let (mut file, at) = (&files[index], rng.gen_range(0..40));
    let mut data: Vec<u8> = (0..rng.gen_range(1..12)).map(|_| rng.r#gen()).collect();
    let number = match rng.gen_range(0..12) {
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

#[test]
fn simulated_file_system_behaves_like_a_real_one() {
    let scale = std::env::var("SQUALL_TEST_SCALE").map_or(1, |scale| scale.parse().unwrap());
    for seed in 0..10 * scale {
        let operations = script(move |node, log| async move {
            let (mut rng, mut files) = (StdRng::seed_from_u64(seed), Vec::new());
            sleep(millis(1)).await;
            for _ in 0..400 {
                files.truncate(6);
                let result = match files.is_empty() || rng.gen_bool(0.5) {
                    true => path_operation(node.data_dir(), &mut files, &mut rng),
                    false => file_operation(&mut files, &mut rng),
                };
                log.push(result.map_err(|error| error.kind()));
            }
            Ok(())
        });
        let (simulated, real) =
            (operations.log(), operations.storage(Storage::RealDirectory).log());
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
    assert_eq!(appends.clone().storage(Storage::SimulatedPosix).log(), ["(true, None)"]);
    assert_eq!(appends.storage(Storage::RealDirectory).log(), ["(true, Some(oldnew))"]);
}

#[test]
fn rename_is_durable_only_after_the_directory_is_synced() {
    fn replace(dir: &Path) -> io::Result<()> {
        write_and_sync(&dir.join("a"), "old")?;
        let file = write_and_sync(&dir.join("b"), "new")?;
        fs::rename(dir.join("b"), dir.join("a"))?;
        file.sync_all()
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
        let (start, timer_log) = (Instant::now(), log.clone());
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
    let run = writer.clone().fault(fault).run();
    assert_eq!(run.exits, ["disk-failed: Input/output error (os error 5)"]);
    assert_eq!(run.log, ["0", "1"]);

    let real = writer.storage(Storage::RealDirectory).fault(fault).run();
    assert_eq!(real.exits, [""; 0]);
    let mut skipped = real.report.unsupported.keys();
    assert!(skipped.any(|skipped| skipped.reason.contains("does not use the simulated disk")));
}

#[test]
#[expect(unsafe_code)]
fn file_calls_that_are_not_simulated_are_reported_by_name() {
    use std::os::fd::AsRawFd;
    use std::ptr::null;

    let run = |call: fn(i32) -> i64| {
        script(move |node, log| async move {
            let file = File::create(node.data_dir().join("file"))?;
            log.push(call(file.as_raw_fd()));
            Ok(())
        })
    };
    // SAFETY: The paths are null-terminated, and the lists of buffers are empty.
    unsafe {
        run(|fd| libc::syncfs(fd).into()).assert_fails_with("`syncfs`");
        run(|fd| libc::pwritev2(fd, null(), 0, 0, 0) as i64).assert_fails_with("`pwritev2`");
        run(|fd| libc::preadv2(fd, null(), 0, 0, 0) as i64).assert_fails_with("`preadv2`");
        run(|_| libc::truncate(c"".as_ptr(), 0).into()).assert_fails_with("`truncate`");
        run(|_| libc::creat(c"".as_ptr(), 0).into()).assert_fails_with("`creat`");
        assert_eq!(run(|fd| libc::syscall(libc::SYS_fdatasync, fd)).log(), ["0"]);
    }
}

#[test]
fn real_directory_is_removed_and_kept_out_of_the_trace() {
    let names_path = script(|node, log| async move {
        log.push(node.data_dir());
        Err(format!("cannot open {}", node.data_dir().display()).into())
    });
    let run = names_path.storage(Storage::RealDirectory).run();
    assert_eq!(run.exits[0], "library: cannot open $DATA_DIR");
    assert!(!Path::new(&run.log[0]).exists());
}

#[test]
fn work_on_a_background_thread_takes_no_virtual_time() {
    let offloads = script(|_, log| async move {
        let (jobs, queue) = std::sync::mpsc::channel::<tokio::sync::oneshot::Sender<bool>>();
        std::thread::spawn(move || {
            queue
                .iter()
                .for_each(|job| job.send(squall_tokio::Node::try_current().is_some()).unwrap());
        });
        let start = Instant::now();
        for _ in 0..20 {
            let (job, is_simulated) = tokio::sync::oneshot::channel();
            jobs.send(job)?;
            assert!(!is_simulated.await?);
        }
        log.push(start.elapsed().as_millis());
        Ok(())
    });
    assert_eq!(offloads.storage(Storage::RealDirectory).log(), ["0"]);
}

#[test]
fn work_on_a_background_runtime_with_an_io_driver_takes_no_virtual_time() {
    let offloads = script(|_, log| async move {
        let (jobs, mut queue) =
            tokio::sync::mpsc::unbounded_channel::<tokio::sync::oneshot::Sender<()>>();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                while let Some(job) = queue.recv().await {
                    let start = Instant::now();
                    while start.elapsed() < millis(2) {}
                    job.send(()).unwrap();
                }
            });
        });
        let start = Instant::now();
        for _ in 0..20 {
            let (job, done) = tokio::sync::oneshot::channel();
            jobs.send(job)?;
            done.await?;
        }
        log.push(start.elapsed().as_millis());
        Ok(())
    });
    assert_eq!(offloads.storage(Storage::RealDirectory).log(), ["0"]);
}

#[test]
fn background_timeouts_expire_only_while_the_node_is_waiting() {
    let watches = |wait: fn(Duration)| {
        script(move |node, log| async move {
            let (tick, ticks) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                while tick.send(()).is_ok() {
                    wait(millis(1));
                }
            });
            // A blocking wait for periodic work succeeds.
            assert_eq!(ticks.iter().take(5).count(), 5);
            sleep(millis(1)).await;
            ticks.try_iter().for_each(drop);
            // This takes several milliseconds of real time.
            (0..1000).try_for_each(|_| fs::write(node.data_dir().join("a"), ""))?;
            log.push(ticks.try_iter().count());
            Ok(())
        })
    };
    for wait in [std::thread::park_timeout, std::thread::sleep] {
        assert_eq!(watches(wait).storage(Storage::RealDirectory).log(), ["0"]);
    }
}

#[test]
fn crash_waits_for_a_lock_that_a_background_thread_holds() {
    /// Takes the lock when it is dropped, after asking the background thread to take it first.
    struct Contender(Arc<Mutex<bool>>, mpsc::Sender<mpsc::Sender<()>>);
    impl Drop for Contender {
        fn drop(&mut self) {
            let (locked, is_locked) = mpsc::channel();
            self.1.send(locked).unwrap();
            is_locked.recv().unwrap();
            *self.0.lock().unwrap() = true;
        }
    }
    let has_locked = Arc::new(Mutex::new(false));
    let shared = Arc::clone(&has_locked);
    let contends = script(move |_, _| {
        let (lock, (requests, queue)) = (Arc::clone(&shared), mpsc::channel());
        async move {
            let contender = Contender(Arc::clone(&lock), requests);
            std::thread::spawn(move || {
                let locked = queue.recv().unwrap();
                let _guard = lock.lock().unwrap();
                locked.send(()).unwrap();
                let _ = queue.recv_timeout(millis(200));
            });
            tokio::spawn(async move { (std::future::pending::<()>().await, contender) });
            Ok(())
        }
    });
    contends.storage(Storage::RealDirectory).run();
    assert!(*has_locked.lock().unwrap());
}

#[test]
fn batching_delay_on_a_background_thread_takes_no_virtual_time() {
    let commits = script(|_, log| async move {
        let (jobs, queue) = mpsc::channel::<tokio::sync::oneshot::Sender<()>>();
        std::thread::spawn(move || {
            while let Ok(job) = queue.recv() {
                assert!(queue.recv_timeout(millis(2)).is_err());
                job.send(()).unwrap();
            }
        });
        let start = Instant::now();
        for _ in 0..10 {
            let (job, done) = tokio::sync::oneshot::channel();
            jobs.send(job)?;
            done.await?;
        }
        log.push(start.elapsed().as_millis());
        Ok(())
    });
    assert_eq!(commits.storage(Storage::RealDirectory).log(), ["0"]);
}

#[test]
fn work_after_joining_another_background_thread_takes_no_virtual_time() {
    /// Delays the exit of a thread after its code has returned.
    struct SlowExit;
    impl Drop for SlowExit {
        fn drop(&mut self) {
            let start = Instant::now();
            while start.elapsed() < millis(5) {}
        }
    }
    thread_local!(static SLOW_EXIT: SlowExit = const { SlowExit });

    let flushes = script(|_, log| async move {
        let start = Instant::now();
        for _ in 0..10 {
            let (job, done) = tokio::sync::oneshot::channel();
            std::thread::spawn(|| job.send(std::thread::spawn(|| SLOW_EXIT.with(|_| ())).join()));
            done.await?.unwrap();
        }
        log.push(start.elapsed().as_millis());
        Ok(())
    });
    assert_eq!(flushes.storage(Storage::RealDirectory).log(), ["0"]);
}

/// Calls a function when it is dropped.
struct OnDrop(Option<Box<dyn FnOnce() + Send>>);

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.take().unwrap()();
    }
}

#[test]
fn crash_lets_destructors_wait_for_a_sleeping_background_thread() {
    let has_closed = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&has_closed);
    let closes = script(move |_, _| {
        let has_closed = Arc::clone(&shared);
        let engine = OnDrop(Some(Box::new(move || {
            let worker = std::thread::spawn(|| std::thread::sleep(millis(100)));
            while !worker.is_finished() {
                std::thread::sleep(millis(1));
            }
            has_closed.store(true, Ordering::SeqCst);
        })));
        async move {
            tokio::spawn(async move { (std::future::pending::<()>().await, engine) });
            Ok(())
        }
    });
    closes.storage(Storage::RealDirectory).run();
    assert!(has_closed.load(Ordering::SeqCst));
}

#[test]
fn crash_gives_up_on_joining_a_background_thread() {
    let joins = script(|_, _| async move {
        let (jobs, queue) = mpsc::channel::<()>();
        let worker = std::thread::spawn(move || queue.recv());
        let engine = OnDrop(Some(Box::new(move || drop((worker.join(), jobs)))));
        tokio::spawn(async move { (std::future::pending::<()>().await, engine) });
        Ok(())
    });
    assert_eq!(joins.storage(Storage::RealDirectory).run().exits, [""; 0]);
}

#[test]
fn panic_on_a_background_thread_fails_the_run() {
    let panics = script(|_, _| async move {
        std::thread::spawn(|| std::thread::spawn(|| panic!("compaction failed")));
        Ok(())
    });
    panics.storage(Storage::RealDirectory).assert_fails_with("compaction failed");
}

#[test]
fn new_background_thread_runs_before_the_node_continues() {
    let spawns = script(|_, log| async move {
        let is_finished = |_: &u32| {
            let (job, done) = mpsc::channel();
            std::thread::spawn(move || job.send(()));
            done.try_recv().is_ok()
        };
        log.push((0..50).filter(is_finished).count());
        Ok(())
    });
    assert_eq!(spawns.storage(Storage::RealDirectory).log(), ["50"]);
}

/// Returns a script whose engine allows only one open instance at a time. A background thread keeps
/// the engine open, and calls `wait` until the engine is dropped.
fn exclusive_engine(wait: fn(), joins: bool) -> Script {
    let lock = Arc::new(());
    let opens = script(move |node, log| {
        let is_open = Arc::strong_count(&lock) > 1;
        let lock = Arc::clone(&lock);
        async move {
            if is_open {
                return Err("the engine is already open".into());
            }
            log.push(node.incarnation());
            let stop = Arc::new(AtomicBool::new(false));
            let is_stopped = Arc::clone(&stop);
            let worker = std::thread::spawn(move || {
                while !is_stopped.load(Ordering::SeqCst) {
                    wait();
                }
                drop(lock);
            });
            let engine = OnDrop(Some(Box::new(move || {
                stop.store(true, Ordering::SeqCst);
                if joins {
                    worker.join().unwrap();
                }
            })));
            tokio::spawn(async move { (std::future::pending::<()>().await, engine) });
            Ok(())
        }
    });
    opens.storage(Storage::RealDirectory).fault(POWER_FAILURE)
}

#[test]
fn crash_wakes_a_sleeping_background_thread_so_that_it_can_exit() {
    for joins in [true, false] {
        let sleeps = exclusive_engine(|| std::thread::sleep(millis(60_000)), joins);
        assert_eq!(sleeps.log(), ["0", "1"]);
    }
}

#[test]
fn joining_after_a_crash_wakes_a_thread_that_sleeps_repeatedly() {
    let sleeps = exclusive_engine(|| (0..9).for_each(|_| std::thread::sleep(millis(60_000))), true);
    assert_eq!(sleeps.log(), ["0", "1"]);
}

#[test]
fn failed_restart_is_attributed_to_a_destructor_that_timed_out() {
    exclusive_engine(std::thread::park, true).assert_fails_with("may still be open, because");
}

#[test]
fn crash_does_not_shorten_the_sleeps_of_other_nodes() {
    let has_woken = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&has_woken);
    let sleeps = script(move |node, log| {
        let has_woken = Arc::clone(&shared);
        async move {
            if node.id() == 2 {
                let flag = Arc::clone(&has_woken);
                std::thread::spawn(move || {
                    std::thread::sleep(millis(600_000));
                    flag.store(true, Ordering::SeqCst);
                });
                sleep(millis(1000)).await;
                log.push(has_woken.load(Ordering::SeqCst));
            }
            Ok(())
        }
    });
    let log = sleeps.nodes(2).storage(Storage::RealDirectory).fault(POWER_FAILURE).log();
    assert_eq!(log, ["false"]);
    assert!(has_woken.load(Ordering::SeqCst));
}

#[test]
fn deadline_from_the_node_is_never_reached_by_a_background_thread() {
    let schedules = script(|_, log| async move {
        let (due, (job, done)) = (Instant::now(), mpsc::channel());
        let wait = std::thread::spawn(move || due.duration_since(Instant::now())).join().unwrap();
        log.push(wait > Duration::from_secs(10 * 365 * 86_400));
        let _job: mpsc::Sender<()> = job;
        Ok(done.recv_timeout(millis(30_000))?)
    });
    let run = schedules.storage(Storage::RealDirectory).run();
    assert_eq!(run.log[0], "true");
    assert!(run.exits[0].contains("never reach a deadline"), "{:?}", run.exits);
}

#[test]
fn crash_preserves_a_huge_sparse_file() {
    const TERABYTE: u64 = 1 << 40;
    let writes = script(|node, log| async move {
        let path = node.data_dir().join("map");
        if node.incarnation() == 0 {
            let file = File::create(path)?;
            file.set_len(TERABYTE)?;
            return Ok(file.write_all_at(b"ab", TERABYTE / 2 - 1)?);
        }
        let (file, mut bytes) = (File::open(path)?, [1; 4]);
        file.read_exact_at(&mut bytes, TERABYTE / 2 - 2)?;
        log.push((bytes, file.metadata()?.len() == TERABYTE));
        Ok(())
    });
    let log = writes.storage(Storage::RealDirectory).fault(POWER_FAILURE).log();
    assert_eq!(log, ["([0, 97, 98, 0], true)"]);
}

#[test]
#[expect(unsafe_code)]
fn c_thread_local_destructors_finish_before_the_node_restarts() {
    static HAS_FINISHED: AtomicBool = AtomicBool::new(false);
    extern "C" fn destroy(_: *mut libc::c_void) {
        std::thread::sleep(millis(100));
        HAS_FINISHED.store(true, Ordering::SeqCst);
    }
    let registers = script(|node, log| async move {
        log.push(HAS_FINISHED.load(Ordering::SeqCst));
        if node.incarnation() == 0 {
            let mut key = 0;
            // SAFETY: `key` is a local variable, and the destructor ignores the value.
            unsafe {
                assert_eq!(libc::pthread_key_create(&raw mut key, Some(destroy)), 0);
                assert_eq!(libc::pthread_setspecific(key, std::ptr::dangling()), 0);
            }
        }
        Ok(())
    });
    let log = registers.storage(Storage::RealDirectory).fault(POWER_FAILURE).log();
    assert_eq!(log, ["false", "true"]);
}
