//! Programs that meet a fault, and what each of them would observe on Linux.
//!
//! `squall-tokio` runs each program in process, and `squall-server` runs it as a binary.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::fmt::Debug;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// A run of one program on two nodes, for 2 s.
pub struct Case {
    /// The argument of [`run`].
    pub program: &'static str,
    /// The scenario's keys, as TOML.
    pub scenario: &'static str,
    /// The first lines that the nodes log.
    pub expected: &'static [&'static str],
}

/// The cases, each with the rule that it tests.
pub const CASES: &[Case] = &[
    // A sync doesn't hold up a write, a rename or another sync, and doesn't cover them.
    Case {
        program: "overtake-a-sync",
        scenario: "disk = { sync = '50ms', survive = 0, tear = 0 }
            fault = [{ crash = { at = '500ms', for = '1ms', node = 'n1', how = 'power' } }]",
        expected: &["changed in 0 syncs", "synced in 1 syncs", "log = Ok(old)"],
    },
    // A process that dies ends its streams, and its machine refuses connections.
    Case {
        program: "lose-a-sender",
        scenario: "fault = [{ crash = { at = '100ms', for = '600ms', node = 'n1', how = 'kill' } }]",
        expected: &[
            "read Ok(Ok(4))",
            "connect Ok(Err(ConnectionRefused))",
            "write Ok(()), then Err(BrokenPipe), then Ok(0)",
        ],
    },
    // A machine without power is silent, and resets the stream once it is back.
    Case {
        program: "lose-a-sender",
        scenario: "fault = [{ crash = { at = '100ms', for = '600ms', node = 'n1', how = 'power' } }]",
        expected: &[
            "read Err(Elapsed(()))",
            "connect Err(Elapsed(()))",
            "write Ok(()), then Err(ConnectionReset), then Ok(0)",
        ],
    },
    // Keepalive tells a reader that its peer has lost power.
    Case {
        program: "probe-a-sender",
        scenario: "fault = [{ crash = { at = '100ms', for = '600ms', node = 'n1', how = 'power' } }]",
        expected: &["read Err(ConnectionReset)"],
    },
    // A wait for a time of day follows a jump of the clock, in either direction.
    Case {
        program: "wait-for-a-time-of-day",
        scenario: "fault = [{ jump = { at = '300ms', node = 'n1', by = '1h', direction = 'ahead' } }]",
        expected: &["woke after 3 tenths"],
    },
    Case {
        program: "wait-for-a-time-of-day",
        scenario: "fault = [{ jump = { at = '300ms', node = 'n1', by = '500ms', direction = 'behind' } }]",
        expected: &["woke after 15 tenths"],
    },
    // Each description that was open reports a failed sync once.
    Case {
        program: "fail-a-sync",
        scenario: FAILING_SYNCS,
        expected: &["[false, true]", "[false, true]", "[true, true]", "[true, true]"],
    },
    // The data that a failed sync has dropped is gone once a read bypasses or drops the cache.
    Case {
        program: "read-lost-pages",
        scenario: FAILING_SYNCS,
        expected: &["cached: true, direct: o", "cached: true, dropped: o", "unsynced: u"],
    },
];

const FAILING_SYNCS: &str = "disk = { survive = 0, tear = 0 }
    fault = [{ disk = { at = '100ms', for = '100ms', node = 'n1', what = 'sync-drops', chance = 1 } }]";

const SENDER: &str = "127.0.0.11:7000";

/// The node on which a program runs.
pub struct Machine {
    /// The node's ID.
    pub id: u64,
    /// The data directory.
    pub directory: PathBuf,
    /// The receiver of the program's lines.
    pub log: Box<dyn Fn(String)>,
}

impl Machine {
    fn log(&self, value: impl Debug) {
        (self.log)(format!("{value:?}").replace(['"', '\\'], ""));
    }

    fn open(&self, name: &str) -> io::Result<File> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).open(self.directory.join(name))
    }
}

/// Runs one of the programs of the [`CASES`].
///
/// # Errors
///
/// Returns the first error that the program doesn't expect.
pub async fn run(program: &str, machine: Machine) -> io::Result<()> {
    match (program, machine.id) {
        ("overtake-a-sync", 1) => overtake_a_sync(&machine).await,
        ("lose-a-sender" | "probe-a-sender", 1) => send_a_prefix().await,
        ("lose-a-sender", 2) => lose_a_sender(&machine).await,
        ("probe-a-sender", 2) => probe_a_sender(&machine).await,
        ("wait-for-a-time-of-day", 1) => wait_for_a_time_of_day(&machine).await,
        ("fail-a-sync", 1) => fail_a_sync(&machine).await,
        ("read-lost-pages", 1) => read_lost_pages(&machine).await,
        _ => Ok(()),
    }
}

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn kind<T>(result: io::Result<T>) -> Result<T, io::ErrorKind> {
    result.map_err(|error| error.kind())
}

async fn overtake_a_sync(machine: &Machine) -> io::Result<()> {
    let path = |name| machine.directory.join(name);
    if path("other").exists() {
        let text = fs::read_to_string(path("log")).or_else(|_| fs::read_to_string(path("renamed")));
        machine.log(format!("log = {:?}", kind(text)));
        return Ok(());
    }

    let other = tokio::fs::File::create(path("other")).await?;
    let log = Arc::new(machine.open("log")?);
    log.write_all_at(b"old", 0)?;
    let start = Instant::now();
    let flusher = spawn_blocking({
        let log = Arc::clone(&log);
        move || log.sync_all()
    });

    sleep(millis(5)).await;
    log.write_all_at(b"new", 3)?;
    tokio::fs::rename(path("log"), path("renamed")).await?;
    machine.log(format!("changed in {} syncs", start.elapsed().as_millis() / 50));

    other.sync_all().await?;
    flusher.await??;
    machine.log(format!("synced in {} syncs", start.elapsed().as_millis() / 50));
    Ok(())
}

async fn send_a_prefix() -> io::Result<()> {
    let (mut stream, _) = TcpListener::bind(SENDER).await?.accept().await?;
    stream.write_all(b"half").await?;
    std::future::pending().await
}

#[expect(unsafe_code)]
async fn probe_a_sender(machine: &Machine) -> io::Result<()> {
    sleep(millis(30)).await;
    let mut stream = TcpStream::connect(SENDER).await?;
    for (level, name) in
        [(libc::IPPROTO_TCP, libc::TCP_KEEPIDLE), (libc::SOL_SOCKET, libc::SO_KEEPALIVE)]
    {
        let value: libc::c_int = 1;
        // SAFETY: The pointer refers to an integer of four bytes.
        unsafe { libc::setsockopt(stream.as_raw_fd(), level, name, (&raw const value).cast(), 4) };
    }

    machine.log(format!("read {:?}", kind(stream.read_to_end(&mut Vec::new()).await)));
    Ok(())
}

async fn lose_a_sender(machine: &Machine) -> io::Result<()> {
    sleep(millis(30)).await;
    let mut stream = TcpStream::connect(SENDER).await?;
    let read = timeout(millis(300), stream.read_to_end(&mut Vec::new())).await;
    machine.log(format!("read {:?}", read.map(kind)));

    let connect = timeout(millis(200), TcpStream::connect(SENDER)).await;
    machine.log(format!("connect {:?}", connect.map(|stream| kind(stream).map(drop))));

    // By now, the sender has restarted. A stream reports its error once, and then ends.
    sleep(millis(800)).await;
    let first = kind(stream.write_all(b"x").await);
    sleep(millis(100)).await;
    let second = kind(stream.write_all(b"x").await);
    let read = kind(stream.read(&mut [0]).await);
    machine.log(format!("write {first:?}, then {second:?}, then {read:?}"));
    Ok(())
}

#[expect(unsafe_code)]
async fn wait_for_a_time_of_day(machine: &Machine) -> io::Result<()> {
    let start = Instant::now();
    let at = (SystemTime::now() + millis(1000)).duration_since(SystemTime::UNIX_EPOCH).unwrap();
    spawn_blocking(move || {
        let time = libc::timespec { tv_sec: at.as_secs() as _, tv_nsec: at.subsec_nanos() as _ };
        let rest = std::ptr::null_mut();
        // SAFETY: The pointer refers to a local variable.
        unsafe { libc::clock_nanosleep(libc::CLOCK_REALTIME, libc::TIMER_ABSTIME, &time, rest) }
    })
    .await?;

    machine.log(format!("woke after {} tenths", (start.elapsed().as_millis() + 50) / 100));
    Ok(())
}

async fn fail_a_sync(machine: &Machine) -> io::Result<()> {
    let writer = machine.open("log")?;
    let reader = File::open(machine.directory.join("log"))?;
    let flusher = machine.open("log")?;
    let duplicate = flusher.try_clone()?;

    sleep(millis(150)).await;
    writer.write_all_at(b"lost", 0)?;
    flusher.sync_data().expect_err("the fault is active");

    sleep(millis(100)).await;
    for file in [writer, reader, duplicate, machine.open("log")?] {
        machine.log([file.sync_data().is_ok(), file.sync_all().is_ok()]);
    }
    Ok(())
}

/// A buffer that `O_DIRECT` accepts.
#[repr(align(4096))]
struct Page([u8; 4096]);

#[expect(unsafe_code)]
async fn read_lost_pages(machine: &Machine) -> io::Result<()> {
    let first_byte = |file: &File, offset| {
        let mut page = Page([0; 4096]);
        file.read_at(&mut page.0, offset).map(|_| char::from(page.0[0]))
    };

    // A failed sync evicts its pages at once in some cases, so try a few files.
    let mut files = Vec::new();
    for name in (0..10).map(|number| number.to_string()) {
        let file = machine.open(&name)?;
        file.write_all_at(&[b'o'; 8192], 0)?;
        file.sync_all()?;
        files.push((name, file));
    }
    sleep(millis(100)).await;
    for (_, file) in &files {
        file.write_all_at(b"n", 0)?;
        file.sync_all().expect_err("the fault is active");
    }
    files.retain(|(_, file)| first_byte(file, 0).is_ok_and(|byte| byte == 'n'));

    let (name, file) = &files[0];
    let path = machine.directory.join(name);
    let direct = File::options().read(true).custom_flags(libc::O_DIRECT).open(path)?;
    let is_cached = first_byte(file, 0)? == 'n';
    machine.log(format!("cached: {is_cached}, direct: {}", first_byte(&direct, 0)?));

    let (_, file) = &files[1];
    file.write_all_at(b"u", 4096)?;
    let is_cached = first_byte(file, 0)? == 'n';
    // SAFETY: The call has no pointers.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
    machine.log(format!("cached: {is_cached}, dropped: {}", first_byte(file, 0)?));
    machine.log(format!("unsynced: {}", first_byte(file, 4096)?));
    Ok(())
}
