//! The worker pool: one thread per worker process, all taking chunks from a shared queue.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::{WorkerLauncher, isolate};
use crate::workers::crash_record::CrashRecord;
use crate::workers::isolate::IsolationContext;
use crate::workers::protocol::SeedsRequest;
use crate::workers::worker::{SharedChild, WorkerHandle};
use crate::{ChunkRecord, ChunkSpec, SweepPlan};

/// The unit of CPU time in `/proc` (`USER_HZ` is 100 on Linux).
const TICK_MILLIS: u64 = 10;

/// The assumed page size, which is the unit of `/proc/PID/statm`.
const PAGE_KIB: u64 = 4;

/// An event that a worker pool reports to its owner.
#[derive(Debug)]
pub enum PoolEvent {
    /// A worker has results for a chunk, and has finished with it unless they are provisional. The
    /// record excludes the seeds of an earlier attempt and those that the budget left no time for.
    Results(Box<ChunkRecord>),
    /// A worker died while running a chunk, in this or an earlier attempt at the sweep. Each of the
    /// chunk's seeds will be rerun in its own process.
    Died {
        /// The number of the affected chunk.
        chunk: u64,
        /// How the worker died.
        cause: String,
    },
    /// A worker couldn't be started or reported a fatal error. If the sweep's setup is invalid, the
    /// kind is [`io::ErrorKind::InvalidInput`].
    Error(io::Error),
}

/// The current activity of one worker.
#[derive(Clone, Debug, Default)]
pub struct WorkerActivity {
    /// The scenario, seed and start time of the current run.
    pub current_run: Option<(String, u64, Instant)>,
    /// The number of seeds started in the current chunk.
    pub seeds_started: u64,
    /// The current chunk, if any.
    pub chunk: Option<u64>,
    child: Option<SharedChild>,
}

/// The state shared between the pool and its threads.
#[derive(Debug)]
struct Shared {
    program: WorkerLauncher,
    plan: SweepPlan,
    journal: CrashRecord,
    chunks: Mutex<VecDeque<u64>>,
    /// The number of seeds that earlier attempts have completed, by chunk.
    partial_runs: BTreeMap<u64, u64>,
    /// The time after which no further seed starts, counted from `first_start`.
    budget: Option<Duration>,
    /// The time at which the first chunk other than the self-test started.
    first_start: OnceLock<Instant>,
    /// Set to stop starting new chunks.
    closing: AtomicBool,
    /// Set to abandon the chunks in flight.
    killed: AtomicBool,
    activity: Mutex<Vec<WorkerActivity>>,
}

/// A pool of worker processes that run the chunks of a sweep.
#[derive(Debug)]
pub struct WorkerPool {
    shared: Arc<Shared>,
    /// The pool's events. The channel disconnects once every worker has exited.
    pub events: Receiver<PoolEvent>,
    threads: Vec<thread::JoinHandle<Option<WorkerUsage>>>,
}

impl WorkerPool {
    /// Starts up to `jobs` workers, which take chunks from the front of `chunks`. A chunk in
    /// `partial_runs` resumes after the given number of seeds.
    ///
    /// The `budget` counts from the first seed that is not part of the self-test. Once it has run
    /// out, each worker only finishes its current seed.
    pub fn start(
        program: WorkerLauncher,
        plan: &SweepPlan,
        crash_record: CrashRecord,
        chunks: VecDeque<u64>,
        partial_runs: BTreeMap<u64, u64>,
        jobs: usize,
        budget: Option<Duration>,
    ) -> Self {
        let jobs = jobs.min(chunks.len());
        let (sender, events) = mpsc::channel();
        let shared = Arc::new(Shared {
            program,
            plan: plan.clone(),
            journal: crash_record,
            chunks: Mutex::new(chunks),
            partial_runs,
            budget,
            first_start: OnceLock::new(),
            closing: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            activity: Mutex::new(vec![WorkerActivity::default(); jobs]),
        });

        let threads = (0..jobs)
            .map(|number| {
                let shared = shared.clone();
                let sender = sender.clone();
                thread::spawn(move || shared.work(number, &sender))
            })
            .collect();
        WorkerPool { shared, events, threads }
    }

    /// Returns a snapshot of each worker's activity.
    pub fn activity(&self) -> Vec<WorkerActivity> {
        self.shared.activity().clone()
    }

    /// Returns whether the time budget has run out.
    #[must_use]
    pub fn is_out_of_time(&self) -> bool {
        is_past(self.shared.deadline())
    }

    /// Stops starting new chunks of seeds, and lets those already running finish.
    pub fn stop_starting_chunks(&self) {
        self.shared.closing.store(true, Ordering::Relaxed);
    }

    /// Stops starting new chunks, and kills the workers to abandon those in flight.
    pub fn kill(&self) {
        self.stop_starting_chunks();
        self.shared.killed.store(true, Ordering::SeqCst);
        for busy in self.shared.activity().iter() {
            if let Some(child) = &busy.child {
                let _ = child.lock().expect("lock poisoned").kill();
            }
        }
    }

    /// Marks a chunk as no longer in flight, so that a later crash isn't blamed on it. Call this
    /// after saving the chunk's results.
    pub fn mark_saved(&self, chunk: u64) {
        self.shared.journal.end_chunk(chunk);
    }

    /// Waits for all workers to exit and returns their resource usage. Abandoned chunks are marked
    /// as no longer in flight, so that they don't count as crashes.
    pub fn join(self) -> Vec<WorkerUsage> {
        drop(self.events);
        let left = self.threads.into_iter().map(|thread| thread.join().ok().flatten());
        let used = left.flatten().collect();

        let chunks: Vec<u64> =
            self.shared.activity().iter().filter_map(|busy| busy.chunk).collect();
        for chunk in chunks {
            self.shared.journal.end_chunk(chunk);
        }
        used
    }
}

impl Shared {
    fn activity(&self) -> std::sync::MutexGuard<'_, Vec<WorkerActivity>> {
        self.activity.lock().expect("lock poisoned")
    }

    fn deadline(&self) -> Option<Instant> {
        self.first_start.get()?.checked_add(self.budget?)
    }

    fn next(&self) -> Option<u64> {
        if self.closing.load(Ordering::Relaxed) || is_past(self.deadline()) {
            return None;
        }
        self.chunks.lock().expect("lock poisoned").pop_front()
    }

    fn killed(&self) -> bool {
        self.killed.load(Ordering::SeqCst)
    }

    /// Runs one pool thread, which processes chunks until the queue is empty or the pool is closed.
    fn work(&self, number: usize, events: &Sender<PoolEvent>) -> Option<WorkerUsage> {
        let mut worker: Option<WorkerHandle> = None;
        let mut used = None;
        while let Some(chunk) = self.next() {
            self.activity()[number] =
                WorkerActivity { chunk: Some(chunk), ..WorkerActivity::default() };
            let done = match self.run(number, chunk, &mut worker, events) {
                Ok(Some(record)) => events.send(PoolEvent::Results(Box::new(record))),
                Ok(None) => break,
                Err(error) => events.send(PoolEvent::Error(error)),
            };
            if done.is_err() {
                break;
            }

            self.activity()[number] = WorkerActivity::default();
            if let Some(worker) = &worker
                && let Some(usage) = WorkerUsage::measure(worker.process_id(), used)
            {
                used = Some(usage);
            }
        }
        used
    }

    /// Runs a chunk on the worker in `slot`. If the worker dies, reruns each seed in its own
    /// process. Returns `None` if the chunk was abandoned.
    fn run(
        &self,
        number: usize,
        chunk: u64,
        slot: &mut Option<WorkerHandle>,
        events: &Sender<PoolEvent>,
    ) -> Result<Option<ChunkRecord>, io::Error> {
        let work = self.plan.chunk_spec(chunk).expect("the chunk is in the plan");
        let (planned, _) = self.plan.scenario_of_chunk(work);
        let deadline = match work {
            // A self-test that is cut short would look like one that failed.
            ChunkSpec::Canary => None,
            ChunkSpec::Seeds { .. } => {
                self.first_start.get_or_init(Instant::now);
                self.deadline()
            }
        };

        let completed_seeds = self.partial_runs.get(&chunk).copied().unwrap_or(0);
        let mut on_seed_started = |seed, child| {
            let mut busy = self.activity();
            busy[number].current_run = Some((planned.name.clone(), seed, Instant::now()));
            busy[number].seeds_started += 1;
            busy[number].child = Some(child);
        };

        let needs_isolation = self.journal.begin_chunk(chunk);
        let cause = if needs_isolation {
            "an earlier attempt at the sweep was killed".to_owned()
        } else {
            let worker = match slot.take() {
                Some(worker) => slot.insert(worker),
                None => slot.insert(WorkerHandle::for_sweep(self.program, &self.plan)?),
            };
            let child = worker.child();
            self.activity()[number].child = Some(child.clone());

            let (from, to) = self.plan.seed_index_range(work);
            let time_left = deadline.map(|at| at.saturating_duration_since(Instant::now()));
            let seeds = SeedsRequest { chunk, from: from + completed_seeds, to, time_left };
            let answer = worker.run_seeds(
                seeds,
                &mut |seed| on_seed_started(seed, child.clone()),
                &|record| drop(events.send(PoolEvent::Results(record))),
            )?;
            let death = match answer {
                Ok(record) => return Ok(Some(record)),
                Err(death) => death,
            };
            *slot = None;
            death.describe(self.program.hang_limit)
        };

        // `kill` ends the workers too, and no seed is to blame for that.
        if self.killed() {
            return Ok(None);
        }
        let _ = events.send(PoolEvent::Died { chunk, cause });

        // The seed that killed the worker must be reached again, however late it is.
        let started = std::mem::take(&mut self.activity()[number].seeds_started);
        let context = IsolationContext {
            journal: &self.journal,
            completed_seeds,
            stopped: &|| self.killed(),
            is_out_of_time: &|done| done >= started && is_past(deadline),
        };
        isolate::run_seeds_in_isolation(
            self.program,
            &self.plan,
            chunk,
            &context,
            &mut on_seed_started,
        )
    }
}

fn is_past(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|at| Instant::now() >= at)
}

/// The resource usage of one worker process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkerUsage {
    /// The CPU time of the worker and its completed child processes.
    pub cpu: Duration,
    /// The resident memory after the worker's first chunk, in KiB.
    pub first_kib: u64,
    /// The resident memory at the latest measurement, in KiB.
    pub last_kib: u64,
}

impl WorkerUsage {
    /// Measures a running process, or returns `None` if `/proc` can't be read. `before` is its
    /// previous measurement, if any.
    pub fn measure(pid: u32, before: Option<WorkerUsage>) -> Option<Self> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let statm = fs::read_to_string(format!("/proc/{pid}/statm")).ok()?;
        let kib = statm.split(' ').nth(1)?.parse::<u64>().ok()? * PAGE_KIB;
        let first_kib = before.map_or(kib, |before| before.first_kib);
        Some(WorkerUsage { cpu: cpu(&stat)?, first_kib, last_kib: kib })
    }
}

/// Sums the user and system time of a process and its children: fields 14 to 17 of
/// `/proc/PID/stat`. Field 2 is a parenthesized name that may contain spaces and parentheses.
fn cpu(stat: &str) -> Option<Duration> {
    let (_, fields) = stat.rsplit_once(')')?;
    let times = fields.split_whitespace().skip(11).take(4).map(|field| field.parse::<u64>().ok());
    let ticks = times.sum::<Option<u64>>()?;
    Some(Duration::from_millis(ticks * TICK_MILLIS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_cpu_time_after_arbitrary_process_name() {
        let stat = "17 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 100 20 3 7 20 0 1";
        assert_eq!(cpu(stat), Some(Duration::from_millis(1300)));
        assert_eq!(cpu("17 (a) S 1 2 3 x"), Some(Duration::ZERO));
        assert_eq!(cpu(""), None);
    }
}
