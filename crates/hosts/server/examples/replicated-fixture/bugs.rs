//! The bugs that the table of bugs and contexts plants in one node, at a fixed time.
//!
//! Unlike a defect, such a bug needs no fault, so it can follow any history that a context gives its
//! node. Three variables select it: `BUG` is its name, `VICTIM` the node and `ONSET` the time in
//! milliseconds. The table's `bugs.toml` says what each bug does.
//!
//! A bug lives in a single process, so a restart cures it. Squall must notice it before then.

use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant, SystemTime};
use std::{env, process, thread};

use crate::{Node, OK, Response, Role, Storage, fatal, number, own_number};

/// The time after the onset within which the table restarts the victim, for a bug in the recovery.
const RESTART_WINDOW: Duration = Duration::from_millis(500);

/// The time for which the bugs in responses last, so that the final reads can't expose them.
const GLITCH: Duration = Duration::from_secs(1);

/// The times at which this process has started.
pub(crate) static BIRTH: LazyLock<Birth> = LazyLock::new(Birth::now);

static HAS_FIRED: AtomicBool = AtomicBool::new(false);

/// The start of a process, from which it can tell the time of the run even if its clock jumps.
pub(crate) struct Birth {
    /// The time since the start of the run, which is on the hour.
    time: Duration,
    instant: Instant,
}

impl Birth {
    fn now() -> Self {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        let last_hour = Duration::from_secs(since_epoch.as_secs() / 3600 * 3600);
        Birth { time: since_epoch - last_hour, instant: Instant::now() }
    }

    /// Returns whether the process has started at or after a time of the run.
    pub(crate) fn is_after(&self, time: Duration) -> bool {
        self.time >= time
    }

    /// Returns whether the process has started before a time of the run, and has reached it.
    pub(crate) fn has_lived_through(&self, time: Duration) -> bool {
        self.time < time && time <= self.time_of_run()
    }

    /// Returns the time that has passed since the run began.
    pub(crate) fn time_of_run(&self) -> Duration {
        self.time + self.instant.elapsed()
    }
}

/// Returns the onset of `bug`, if it is planted in this node.
fn onset(bug: &str) -> Option<Duration> {
    static PLANTED: LazyLock<Option<(String, Duration)>> = LazyLock::new(|| {
        let is_victim = number(&env::var("VICTIM").ok()?) == own_number();
        let onset = Duration::from_millis(number(&env::var("ONSET").ok()?) as u64);
        is_victim.then_some((env::var("BUG").ok()?, onset))
    });
    PLANTED.as_ref().filter(|(name, _)| name == bug).map(|(_, onset)| *onset)
}

/// Logs the line by which the table knows that the bug has fired, if `is_due`. Returns `is_due`.
fn fire_if(is_due: bool) -> bool {
    if is_due && !HAS_FIRED.swap(true, SeqCst) {
        println!("INFO the planted bug fires");
    }
    is_due
}

/// Returns whether `bug` takes effect now. It lasts from its onset until the process ends.
pub(crate) fn strikes(bug: &str) -> bool {
    fire_if(onset(bug).is_some_and(|onset| BIRTH.has_lived_through(onset)))
}

/// Returns whether `bug` takes effect now, for the first and only time.
pub(crate) fn strikes_once(bug: &str) -> bool {
    !HAS_FIRED.load(SeqCst) && strikes(bug)
}

/// Returns whether `bug` takes effect now. It ends before the faults do.
fn strikes_briefly(bug: &str) -> bool {
    onset(bug).is_some_and(|onset| !BIRTH.has_lived_through(onset + GLITCH)) && strikes(bug)
}

/// Returns whether `bug` takes effect in this start, which is the first after its onset.
fn strikes_at_start(bug: &str) -> bool {
    let is_due = |onset| BIRTH.is_after(onset) && !BIRTH.is_after(onset + RESTART_WINDOW);
    fire_if(onset(bug).is_some_and(is_due))
}

/// Runs the bugs in the recovery, after the node has loaded its file.
pub(crate) fn on_recovery(storage: &mut Storage) {
    if strikes_at_start("wont-start") {
        fatal("the lock file exists");
    }
    if strikes_at_start("forget-term") {
        storage.set_vote(0, 0);
    }
    if strikes_at_start("lose-log") {
        storage.log.truncate(storage.log.len().saturating_sub(3).max(2));
    }
}

/// Runs the bugs that need no request, at the start of a turn.
pub(crate) fn on_turn(node: &mut Node) -> io::Result<()> {
    if strikes("exit-1") {
        fatal("the entry cache is full");
    }
    if strikes("exit-0") {
        println!("ERROR the entry cache is full");
        process::exit(0);
    }
    if strikes("blame-disk") {
        fatal("cannot open the socket: Input/output error");
    }
    if strikes("claim-removal") {
        fatal("removed from the cluster");
    }
    assert!(!strikes_once("panic"), "no such entry");

    if strikes_once("thread") {
        let _ = thread::spawn(|| panic!("the compactor lost its place")).join();
    }
    if strikes_once("child") {
        process::Command::new("/bin/sh").args(["-c", "kill -ILL $$"]).status()?;
    }
    if strikes_once("forbidden") {
        println!("WARN the state is inconsistent");
    }
    if strikes_once("unreachable") {
        crate::reach_unreachable("the queue is out of order");
    }

    if strikes_once("usurp") {
        node.start_election()?;
        node.set_role(Role::Leader);
        node.append("NOOP");
    }
    Ok(())
}

/// Returns a wrong response to a client's command, if a bug calls for one.
pub(crate) fn wrong_response(storage: &Storage, command: &str) -> Option<Response> {
    match command.split(' ').collect::<Vec<_>>()[..] {
        ["GET", key, ..] => {
            // Once the key has been overwritten, its first value is stale.
            let write = format!("PUT {key} ");
            let mut values =
                storage.log.iter().filter_map(|entry| entry.command.strip_prefix(&write));
            if let (Some(first), Some(_)) = (values.next(), values.next())
                && strikes_briefly("stale-read")
            {
                return Some(Response::new(OK, first));
            }
            strikes_once("garbage").then(|| Response::new(OK, "garbage"))
        }
        ["PUT", ..] if strikes_briefly("drop-write") => Some(Response::new(OK, "")),
        _ => None,
    }
}
