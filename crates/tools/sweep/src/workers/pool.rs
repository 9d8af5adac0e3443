//! Worker processes and the threads that feed them. Which worker runs a chunk changes nothing.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::{ChunkRecord, SweepPlan};

use crate::workers::WorkerProgram;
use crate::workers::isolate::{self, Supervision};
use crate::workers::journal::Journal;
use crate::workers::usage::Usage;
use crate::workers::worker::{SharedChild, WorkerHandle, WorkerReply};

/// What happens in the pool.
#[derive(Debug)]
pub enum PoolEvent {
    /// A chunk is done.
    Done(Box<ChunkRecord>),
    /// A worker died; the seeds of its chunk are run one by one.
    Died {
        /// The chunk.
        chunk: u64,
    },
    /// Nothing can be done here.
    Broken(io::Error),
}

/// What a worker does at present.
#[derive(Clone, Debug, Default)]
pub struct Busy {
    /// The scenario, the seed, and since when.
    pub at: Option<(String, u64, Instant)>,
    /// Seeds of its chunk that it has begun.
    pub begun: u64,
    /// Its chunk.
    pub chunk: Option<u64>,
    child: Option<SharedChild>,
}

/// What the threads and their parent share.
#[derive(Debug)]
struct Shared {
    program: WorkerProgram,
    plan: SweepPlan,
    journal: Journal,
    chunks: Mutex<VecDeque<u64>>,
    /// No further chunk is begun.
    closing: AtomicBool,
    /// Chunks that are begun are given up.
    killed: AtomicBool,
    busy: Mutex<Vec<Busy>>,
    /// Chunks and seeds that took too long.
    hung: Mutex<BTreeSet<(u64, u64)>>,
}

/// The workers of a sweep.
#[derive(Debug)]
pub struct WorkerPool {
    shared: Arc<Shared>,
    /// What happens; closed when all workers have ended.
    pub events: Receiver<PoolEvent>,
    threads: Vec<thread::JoinHandle<Option<Usage>>>,
}

impl WorkerPool {
    /// Runs the chunks in their order, with so many workers.
    pub fn start(
        program: WorkerProgram,
        plan: &SweepPlan,
        journal: Journal,
        chunks: VecDeque<u64>,
        jobs: usize,
    ) -> Self {
        let jobs = jobs.min(chunks.len());
        let (sender, events) = mpsc::channel();
        let shared = Arc::new(Shared {
            program,
            plan: plan.clone(),
            journal,
            chunks: Mutex::new(chunks),
            closing: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            busy: Mutex::new(vec![Busy::default(); jobs]),
            hung: Mutex::default(),
        });
        let threads = (0..jobs)
            .map(|number| {
                let (shared, sender) = (shared.clone(), sender.clone());
                thread::spawn(move || shared.work(number, &sender))
            })
            .collect();
        WorkerPool { shared, events, threads }
    }

    /// What each worker does at present.
    pub fn busy(&self) -> Vec<Busy> {
        self.shared.busy().clone()
    }

    /// Begins no further chunk.
    pub fn close(&self) {
        self.shared.closing.store(true, Ordering::Relaxed);
    }

    /// Gives up what is begun, too.
    pub fn kill(&self) {
        self.close();
        self.shared.killed.store(true, Ordering::SeqCst);
        for busy in self.shared.busy().iter() {
            if let Some(child) = &busy.child {
                let _ = child.lock().expect("no panic while it is held").kill();
            }
        }
    }

    /// Ends workers whose seed takes longer than this.
    pub fn end_hung(&self, limit: Duration) {
        for busy in self.shared.busy().iter_mut() {
            let late = |at: &&(String, u64, Instant)| at.2.elapsed() > limit;
            let Some((_, seed, _)) = busy.at.as_ref().filter(late) else { continue };
            self.shared.hung().extend(busy.chunk.map(|chunk| (chunk, *seed)));
            busy.at = None;
            if let Some(child) = &busy.child {
                let _ = child.lock().expect("no panic while it is held").kill();
            }
        }
    }

    /// A chunk has been stored, or will not be.
    pub fn settle(&self, chunk: u64) {
        self.shared.journal.end(chunk);
    }

    /// Waits for all workers to end. Chunks that they had begun are given up in good order. Returns
    /// what each worker has used.
    pub fn join(self) -> Vec<Usage> {
        drop(self.events);
        let left = self.threads.into_iter().map(|thread| thread.join().ok().flatten());
        let used = left.flatten().collect();
        let chunks: Vec<u64> = self.shared.busy().iter().filter_map(|busy| busy.chunk).collect();
        for chunk in chunks {
            self.shared.journal.end(chunk);
        }
        used
    }
}

impl Shared {
    fn busy(&self) -> std::sync::MutexGuard<'_, Vec<Busy>> {
        self.busy.lock().expect("no panic while it is held")
    }

    fn hung(&self) -> std::sync::MutexGuard<'_, BTreeSet<(u64, u64)>> {
        self.hung.lock().expect("no panic while it is held")
    }

    fn next(&self) -> Option<u64> {
        if self.closing.load(Ordering::Relaxed) {
            return None;
        }
        self.chunks.lock().expect("no panic while it is held").pop_front()
    }

    fn killed(&self) -> bool {
        self.killed.load(Ordering::SeqCst)
    }

    /// One thread: takes chunks and has them run until there are none.
    fn work(&self, number: usize, events: &Sender<PoolEvent>) -> Option<Usage> {
        let (mut worker, mut used) = (None, None);
        while let Some(chunk) = self.next() {
            let begin = |busy: &mut Vec<Busy>| {
                busy[number] = Busy { chunk: Some(chunk), ..Busy::default() };
            };
            begin(&mut self.busy());
            let done = match self.run(number, chunk, &mut worker, events) {
                Ok(Some(record)) => events.send(PoolEvent::Done(Box::new(record))),
                Ok(None) => break,
                Err(stop) => events.send(PoolEvent::Broken(stop)),
            };
            if done.is_err() {
                break;
            }
            self.busy()[number] = Busy::default();
            used = worker
                .as_ref()
                .and_then(|worker: &WorkerHandle| Usage::of(worker.id(), used))
                .or(used);
        }
        used
    }

    /// Runs a chunk; `None` if it was given up.
    fn run(
        &self,
        number: usize,
        chunk: u64,
        slot: &mut Option<WorkerHandle>,
        events: &Sender<PoolEvent>,
    ) -> Result<Option<ChunkRecord>, io::Error> {
        let work = self.plan.work(chunk).expect("the chunk is in the plan");
        let (planned, _) = self.plan.scenario_of(work);
        let mut begun = |seed, child| {
            let mut busy = self.busy();
            busy[number].at = Some((planned.name.clone(), seed, Instant::now()));
            busy[number].begun += 1;
            busy[number].child = Some(child);
        };
        if !self.journal.begin(chunk) {
            let worker = match slot.take() {
                Some(worker) => slot.insert(worker),
                None => slot.insert(WorkerHandle::spawn(self.program, &self.plan)?),
            };
            let child = worker.child();
            self.busy()[number].child = Some(child.clone());
            let places = self.plan.places(work);
            let answer = worker.ask(chunk, places, &mut |seed| begun(seed, child.clone()))?;
            if let WorkerReply::Record(record) = answer {
                return Ok(Some(*record));
            }
            *slot = None;
        }
        if self.killed() {
            return Ok(None);
        }
        let _ = events.send(PoolEvent::Died { chunk });
        self.busy()[number].begun = 0;
        let supervision = Supervision {
            journal: &self.journal,
            stopped: &|| self.killed(),
            hung: &|seed| self.hung().contains(&(chunk, seed)),
        };
        self.hung().retain(|(of, _)| *of != chunk);
        isolate::run(self.program, &self.plan, chunk, &supervision, &mut begun)
    }
}
