//! The ways in which a server may differ by design, which the table of bugs and contexts needs.
//!
//! Each [`Habit`] has an environment variable, whose value is the number of the node that has the
//! habit, or `all`. Some habits are *incidents*, which happen once, 1.5 s into a run.

use std::fs::{self, File};
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, SystemTime};
use std::{env, panic, process, thread};

use crate::bugs::BIRTH;
use crate::{Node, Request, Role, fatal, forward, own_number};

const INCIDENT_TIME: Duration = Duration::from_millis(1500);

/// The number of nodes to which a new one announces itself.
const SEED_NODES: usize = 2;

/// A follower refuses the requests of clients, instead of forwarding them.
pub(crate) const LEADER_ONLY: Habit = Habit("LEADER_ONLY");
/// A node answers reads from its own state, which may be stale.
pub(crate) const LOCAL_READS: Habit = Habit("LOCAL_READS");
/// A new leader appends no empty entry, so it commits nothing until a client writes.
pub(crate) const NO_EMPTY_ENTRY: Habit = Habit("NO_EMPTY_ENTRY");
/// This node has the shortest election timeout, so that the leader doesn't depend on the seed.
pub(crate) const FAVORITE: Habit = Habit("FAVORITE");
/// A leader refuses to remove a member, until the time of the incidents.
const POSTPONES_REMOVALS: Habit = Habit("POSTPONES_REMOVALS");
/// A leader continues in its term after a restart.
const RESUMES: Habit = Habit("RESUMES");
/// A node with an empty log asks the others to add it.
const ANNOUNCES_ITSELF: Habit = Habit("ANNOUNCES_ITSELF");
/// A node with an empty log exits if it hears from no leader.
const GIVES_UP_JOINING: Habit = Habit("GIVES_UP_JOINING");
/// A node keeps the file `cache`, which it rebuilds if it is damaged.
const KEEPS_CACHE: Habit = Habit("KEEPS_CACHE");
/// A node exits instead if that file is damaged.
const EXITS_IF_DAMAGED: Habit = Habit("EXITS_IF_DAMAGED");
/// A node stays out of service after a disk error, instead of exiting.
const HANGS_AFTER_DISK_ERROR: Habit = Habit("HANGS_AFTER_DISK_ERROR");
/// A node exits after a disk error without naming it.
const HIDES_DISK_ERROR: Habit = Habit("HIDES_DISK_ERROR");
/// A node creates its Raft node again after a panic, and logs nothing.
pub(crate) const CATCHES_PANICS: Habit = Habit("CATCHES_PANICS");
/// A graceful stop ends with status 1.
const STOPS_WITH_1: Habit = Habit("STOPS_WITH_1");
/// A graceful stop only ends once every connection is closed.
const DRAINS: Habit = Habit("DRAINS");
/// A follower only applies its entries every two seconds.
const APPLIES_LAZILY: Habit = Habit("APPLIES_LAZILY");
/// A node rejects requests while its clock is behind a time that it has seen, as tokens do.
const CHECKS_CLOCK: Habit = Habit("CHECKS_CLOCK");
/// Fatal errors are logged as JSON, and differ only in their field `error`.
pub(crate) const LOGS_JSON: Habit = Habit("LOGS_JSON");
/// The events name nodes by the server's own IDs, and a node gets a new one if it starts afresh.
pub(crate) const OWN_IDS: Habit = Habit("OWN_IDS");

/// Incident: the node tries to write the file `stats`, and carries on if that fails.
const WRITES_STATS: Habit = Habit("WRITES_STATS");
/// Incident: the node exits, in order to be restarted.
const RELOADS: Habit = Habit("RELOADS");
/// Incident: the node's Raft loop panics.
const LOOP_PANICS: Habit = Habit("LOOP_PANICS");
/// Incident: the node discards its data, and waits to be added to a cluster.
pub(crate) const STARTS_AFRESH: Habit = Habit("STARTS_AFRESH");
/// Incident: the node has n4 removed from the cluster.
const EXPELS_N4: Habit = Habit("EXPELS_N4");
/// Incident: the node confirms a request with an unusual status.
pub(crate) const ANSWERS_202: Habit = Habit("ANSWERS_202");
/// Incident: a thread of the node dies. This is a bug, for the table to list as a known failure.
const LOSES_THREAD: Habit = Habit("LOSES_THREAD");
/// Incident: the node exits. This is a bug, for the table to list as a known failure.
const LOSES_PORT: Habit = Habit("LOSES_PORT");
/// A node marks a failure to write the file `stats` with an `unreachable` assertion.
const ASSERTS_STATS: Habit = Habit("ASSERTS_STATS");

/// The number of connections that the node is serving.
pub(crate) static CONNECTIONS: AtomicU64 = AtomicU64::new(0);

/// Whether the node has been asked to stop, and is waiting for those connections to close.
static IS_DRAINING: AtomicBool = AtomicBool::new(false);

/// A behavior that is switched on by the environment variable with this name.
pub(crate) struct Habit(&'static str);

impl Habit {
    /// Returns whether this node has the habit.
    pub(crate) fn is_on(&self) -> bool {
        env::var(self.0).is_ok_and(|nodes| nodes == "all" || nodes == own_number().to_string())
    }

    /// Returns whether only another node has the habit.
    pub(crate) fn is_on_elsewhere(&self) -> bool {
        env::var(self.0).is_ok() && !self.is_on()
    }

    /// Returns whether this node's incident happens now. None does in the trial.
    pub(crate) fn happens(&self) -> bool {
        static HAS_HAPPENED: AtomicBool = AtomicBool::new(false);
        self.is_on()
            && env::var("BUG").is_ok_and(|bug| bug != "trial")
            && BIRTH.has_lived_through(INCIDENT_TIME)
            && !HAS_HAPPENED.swap(true, SeqCst)
    }
}

/// Returns whether this node refuses to remove a member for now.
pub(crate) fn postpones_removals() -> bool {
    POSTPONES_REMOVALS.is_on() && BIRTH.time_of_run() < INCIDENT_TIME
}

/// Runs the habits that belong to the start of a process.
pub(crate) fn on_start() -> io::Result<()> {
    if CATCHES_PANICS.is_on() {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if thread::current().name() != Some("main") {
                print(panic);
            }
        }));
    }
    if STOPS_WITH_1.is_on() {
        extern "C" fn stop(_signal: i32) {
            process::exit(1);
        }
        crate::set_stop_handler(stop as extern "C" fn(i32) as usize);
    }
    if DRAINS.is_on() {
        extern "C" fn stop(_signal: i32) {
            IS_DRAINING.store(true, SeqCst);
        }
        crate::set_stop_handler(stop as extern "C" fn(i32) as usize);
    }
    if KEEPS_CACHE.is_on() {
        repair_cache()?;
    }
    Ok(())
}

fn repair_cache() -> io::Result<()> {
    const CONTENTS: [u8; 64] = [b'c'; 64];
    let found = fs::read("cache").unwrap_or_default();
    if found == CONTENTS {
        return Ok(());
    }
    if EXITS_IF_DAMAGED.is_on() && found.len() == CONTENTS.len() {
        fatal("the cache is corrupt");
    }

    println!("INFO rebuilding the cache");
    write_durably("cache", &CONTENTS)
}

fn write_durably(path: &str, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    File::open(".")?.sync_all()
}

/// Runs the incidents that need no request, at the start of a turn.
pub(crate) fn on_turn() {
    if IS_DRAINING.load(SeqCst) && CONNECTIONS.load(SeqCst) == 0 {
        println!("INFO the last client has left");
        process::exit(0);
    }
    if WRITES_STATS.happens()
        && let Err(error) = write_durably("stats", b"1")
    {
        println!("WARN the statistics were not saved: {error}");
        if ASSERTS_STATS.is_on() {
            crate::reach_unreachable("the statistics were not saved");
        }
    }
    if RELOADS.happens() {
        fatal("reloading the certificates");
    }
    assert!(!LOOP_PANICS.happens(), "the ticker is closed");
    if EXPELS_N4.happens() {
        thread::spawn(|| forward(own_number(), &Request::post("remove", 4)));
    }
    if LOSES_THREAD.happens() {
        let _ = thread::spawn(|| panic!("the metrics exporter failed")).join();
    }
    if LOSES_PORT.happens() {
        fatal("the metrics port is taken");
    }
}

/// Runs the habits of a node that has an empty log, when its election timeout expires.
pub(crate) fn on_waiting_to_join() {
    if GIVES_UP_JOINING.is_on() {
        fatal("cannot reach the leader");
    }
    if ANNOUNCES_ITSELF.is_on() {
        for seed in 1..=SEED_NODES {
            thread::spawn(move || forward(seed, &Request::post("add", own_number())));
        }
    }
}

/// Runs the habits of a node whose disk has failed, before it exits.
pub(crate) fn on_disk_error(error: &io::Error) {
    if HIDES_DISK_ERROR.is_on() {
        fatal("the storage has failed");
    }
    if HANGS_AFTER_DISK_ERROR.is_on() {
        println!("ERROR out of service: {error}");
        loop {
            thread::park();
        }
    }
}

/// Saves that the node has won the election of a term, if it resumes its terms.
pub(crate) fn remember_victory(term: usize) -> io::Result<()> {
    if RESUMES.is_on() { write_durably("won", term.to_string().as_bytes()) } else { Ok(()) }
}

/// Makes a node that has just started the leader again, if it resumes its terms.
pub(crate) fn resume_term(node: &mut Node) {
    let term = node.storage.term;
    if RESUMES.is_on() && fs::read_to_string("won").is_ok_and(|won| won == term.to_string()) {
        node.events.resumed(term);
        node.set_role(Role::Leader);
    }
}

/// Returns whether a follower leaves its committed entries for later.
pub(crate) fn puts_off_applying(role: Role) -> bool {
    const PERIOD_MILLISECONDS: u128 = 2000;
    const WINDOW_MILLISECONDS: u128 = 200;

    role != Role::Leader
        && APPLIES_LAZILY.is_on()
        && SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() % PERIOD_MILLISECONDS
            > WINDOW_MILLISECONDS
}

/// Returns whether the node rejects requests because its clock has gone back.
pub(crate) fn distrusts_clock() -> bool {
    static LATEST: AtomicU64 = AtomicU64::new(0);
    if !CHECKS_CLOCK.is_on() {
        return false;
    }

    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    now < LATEST.fetch_max(now, SeqCst)
}

/// Discards the node's data for good.
pub(crate) fn start_afresh() -> io::Result<()> {
    fs::remove_file("log")?;
    write_durably("afresh", b"")
}

/// Returns whether the node has discarded its data, and so must not found a cluster.
pub(crate) fn has_started_afresh() -> bool {
    STARTS_AFRESH.is_on() && fs::exists("afresh").unwrap_or(false)
}
