//! The worker pool, which decides what each worker process of a sweep does next.
//!
//! # Turns
//!
//! A sweep may be stopped at any moment, and a chunk can take many minutes. So a worker doesn't run a
//! whole chunk at once, but takes a *turn* at it. The turn ends after about a second, or at a new kind of
//! failure. The worker then reports its results, and the chunk goes back into the queue, behind one
//! chunk of every other scenario. A scenario's first turn is a single seed.
//!
//! For example, one worker runs the scenarios `a` and `b` like this: the first seed of `a`, the
//! first seed of `b`, a second of `a`, a second of `b`, and so on. The clock only decides where a
//! turn ends. The record of a chunk is the same however its turns were cut.
//!
//! # Workers that die
//!
//! If a worker dies, each remaining seed of its chunk runs in a process of its own, to find the
//! culprit. A seed that crashes its process twice, with an abort for example, is reported as
//! `sut/aborted`. One that succeeds on either attempt gets its normal result. A process that is
//! killed from outside proves nothing, so that seed is inconclusive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use squall_scenario::Judge;
use squall_trace::{InconclusiveCause, Signature, Verdict, Violation};

use crate::workers::protocol::{Reply, Request, SeedsRequest, TraceAnswer, TraceRequest};
use crate::workers::worker::WorkerHandle;
use crate::workers::{CrashRecord, Death, WorkerLauncher, WorkerUsage};
use crate::{ChunkRecord, ChunkSpec, RecordSet, RunId, RunRecord, RunTotals, SweepManifest};

/// The time after which a worker starts no further seed in its turn.
const TURN: Duration = Duration::from_secs(1);

/// The number of times that a seed's own process may die before the seed is no longer retried.
const MAX_ATTEMPTS: u32 = 2;

/// An event that a worker pool reports to its owner.
#[derive(Debug)]
pub enum PoolEvent {
    /// A worker has further results for a chunk. They [continue](ChunkRecord::continue_with) the
    /// chunk's earlier ones.
    Results(Box<ChunkRecord>),
    /// A worker died while running a chunk, in this or an earlier attempt at the sweep. Each of the
    /// chunk's remaining seeds will run in its own process.
    Died {
        /// The number of the affected chunk.
        chunk: u64,
        /// How the worker died.
        cause: String,
    },
    /// A run has been repeated to save its trace.
    Traced {
        /// The request for the trace.
        request: TraceRequest,
        /// The result, or the reason why the run could not be repeated.
        answer: Result<TraceAnswer, String>,
    },
}

/// A chunk that has seeds left to run.
#[derive(Debug)]
struct OpenChunk {
    number: u64,
    spec: ChunkSpec,
    /// The index of the next seed to run.
    next: u64,
    has_begun: bool,
    /// Whether each seed runs in a process of its own.
    is_isolated: bool,
    /// The number of such processes that the next seed has taken down.
    deaths: u32,
    /// The seed that was running when a worker died, with that failure, until it has run again.
    suspect: Option<(u64, Verdict)>,
}

#[derive(Debug)]
enum Task {
    Turn(OpenChunk),
    Trace(TraceRequest),
}

/// A worker process. An idle one is always one that takes turn after turn.
#[derive(Debug)]
struct Worker {
    handle: WorkerHandle,
    task: Option<Task>,
    /// The seed that the worker is running in its turn, and the time at which that began.
    current_run: Option<(RunId, Instant)>,
}

/// The output of a worker, with its process ID. `None` stands for the end of the output.
type Message = (u32, Option<Reply>);

/// A pool of worker processes that run the chunks of a sweep. Dropping it kills those that are busy.
#[derive(Debug)]
pub struct WorkerPool<'a> {
    launcher: WorkerLauncher,
    manifest: &'a SweepManifest,
    journal: CrashRecord,
    jobs: usize,
    chunks: VecDeque<OpenChunk>,
    /// The traces to save, which take precedence over the chunks.
    traces: VecDeque<TraceRequest>,
    /// The scenarios that have had a turn, by their position in the manifest.
    started_scenarios: BTreeSet<usize>,
    is_abandoning: bool,
    /// The workers, by process ID.
    workers: BTreeMap<u32, Worker>,
    usage: BTreeMap<u32, WorkerUsage>,
    sender: Sender<Message>,
    messages: Receiver<Message>,
    /// The events that the owner has not yet received.
    events: VecDeque<PoolEvent>,
}

impl<'a> WorkerPool<'a> {
    /// Creates a pool of up to `jobs` workers, for the seeds of `chunks` that `set` has no results
    /// for. Nothing runs until [`dispatch`](Self::dispatch) is called.
    ///
    /// # Panics
    ///
    /// Panics if one of the chunks isn't in the manifest.
    #[must_use]
    pub fn new(
        launcher: WorkerLauncher,
        set: &RecordSet<'a>,
        chunks: &[u64],
        journal: CrashRecord,
        jobs: usize,
    ) -> Self {
        let manifest = set.manifest();
        let mut queue = VecDeque::new();
        for &number in chunks.iter().filter(|chunk| !set.is_complete(**chunk)) {
            let spec = manifest.chunk_spec(number).expect("the chunk is in the manifest");
            let completed = set.get(number).map_or(0, |record| record.footer.run);
            let next = spec.from + completed;
            let chunk = OpenChunk {
                number,
                spec,
                next,
                has_begun: false,
                is_isolated: false,
                deaths: 0,
                suspect: None,
            };
            queue.push_back(chunk);
        }

        let (sender, messages) = mpsc::channel();
        WorkerPool {
            launcher,
            manifest,
            journal,
            jobs,
            chunks: queue,
            traces: VecDeque::new(),
            started_scenarios: BTreeSet::new(),
            is_abandoning: false,
            workers: BTreeMap::new(),
            usage: BTreeMap::new(),
            sender,
            messages,
            events: VecDeque::new(),
        }
    }

    /// Has the next free worker repeat a run in a fresh process, and save its trace.
    pub fn request_trace(&mut self, request: TraceRequest) {
        self.traces.push_back(request);
    }

    /// Returns `true` if there is nothing left to do or to report.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.chunks.is_empty()
            && self.traces.is_empty()
            && self.events.is_empty()
            && self.busy_workers() == 0
    }

    /// Returns the seeds that are running, each with the time that it has taken so far.
    #[must_use]
    pub fn running_seeds(&self) -> Vec<(RunId, Duration)> {
        let runs = self.workers.values().filter_map(|worker| worker.current_run.as_ref());
        runs.map(|(run, since)| (run.clone(), since.elapsed())).collect()
    }

    /// Returns the resource usage of each worker that has taken turns.
    #[must_use]
    pub fn usage(&self) -> Vec<WorkerUsage> {
        self.usage.values().copied().collect()
    }

    /// Gives work to every free worker.
    ///
    /// # Errors
    ///
    /// Fails if a worker can't be started.
    pub fn dispatch(&mut self) -> io::Result<()> {
        while self.busy_workers() < self.jobs {
            if let Some(request) = self.traces.pop_front() {
                let id = self.start_worker()?;
                self.assign(id, &Request::Trace(request.clone()), Task::Trace(request));
            } else if let Some(chunk) = self.chunks.pop_front() {
                self.start_turn(chunk)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Waits up to `timeout` for the next event. Returns sooner if a worker has to be replaced.
    ///
    /// # Errors
    ///
    /// Fails if a worker reports an error in its turn, after which the sweep can't continue.
    pub fn next_event(&mut self, timeout: Duration) -> io::Result<Option<PoolEvent>> {
        let started = Instant::now();
        while self.events.is_empty()
            && let Some(time_left) = timeout.checked_sub(started.elapsed())
            && let Ok((id, reply)) = self.messages.recv_timeout(time_left)
        {
            let has_ended = reply.is_none();
            self.handle_reply(id, reply)?;
            if has_ended {
                break;
            }
        }
        Ok(self.events.pop_front())
    }

    /// Starts no further seed, and asks the workers to give up their current ones. Each of them
    /// reports its seed as unfinished, with any violations so far. Traces are still saved.
    pub fn abandon_seeds(&mut self) {
        self.is_abandoning = true;
        self.close_queue();

        for worker in self.workers.values_mut() {
            if let Some(Task::Turn(_)) = worker.task {
                worker.handle.close_requests();
            }
        }
    }

    /// Starts no further seed, and kills the workers that are running one. Their seeds are reported as
    /// unfinished.
    pub fn kill_seeds(&mut self) {
        self.close_queue();

        for (id, worker) in std::mem::take(&mut self.workers) {
            if let Some(Task::Turn(_)) = worker.task {
                self.report_unfinished(worker);
            } else {
                self.workers.insert(id, worker);
            }
        }
    }

    fn busy_workers(&self) -> usize {
        self.workers.values().filter(|worker| worker.task.is_some()).count()
    }

    /// Empties the queue of chunks.
    fn close_queue(&mut self) {
        for chunk in std::mem::take(&mut self.chunks).into_iter().filter(|chunk| chunk.has_begun) {
            self.give_up(chunk, None);
        }
    }

    /// Starts an idle worker, and returns its process ID.
    fn start_worker(&mut self) -> io::Result<u32> {
        let mut handle = WorkerHandle::for_sweep(self.launcher, self.manifest)?;
        let id = handle.process_id();
        let sender = self.sender.clone();
        handle.forward_replies(move |reply| drop(sender.send((id, reply))));

        self.workers.insert(id, Worker { handle, task: None, current_run: None });
        Ok(id)
    }

    fn assign(&mut self, id: u32, request: &Request, task: Task) {
        let worker = self.workers.get_mut(&id).expect("the worker is running");
        worker.handle.send(request);
        worker.task = Some(task);
    }

    fn start_turn(&mut self, mut chunk: OpenChunk) -> io::Result<()> {
        // If the chunk has taken down earlier attempts at the whole sweep, look for the culprit.
        if !chunk.has_begun && self.journal.begin_chunk(chunk.number) {
            self.isolate(&mut chunk, "an earlier attempt at the sweep was killed".to_owned());
        }
        chunk.has_begun = true;

        // Skip a seed that has done so again and again.
        let is_first_attempt = chunk.is_isolated && chunk.deaths == 0;
        if is_first_attempt && self.journal.begin_isolated(chunk.number, chunk.next) {
            let cause =
                "the sweep was killed by an external signal on every attempt to run this seed";
            self.blame_seed(chunk, None, cause);
            return Ok(());
        }

        let is_first_turn = self.started_scenarios.insert(chunk.spec.scenario);
        let to = match is_first_turn || chunk.is_isolated {
            true => chunk.next + 1,
            false => chunk.spec.to,
        };
        let seeds = SeedsRequest { chunk: chunk.number, from: chunk.next, to, time_limit: TURN };

        let id = match self.workers.iter().find(|(_, worker)| worker.task.is_none()) {
            Some((idle, _)) if !chunk.is_isolated => *idle,
            _ => self.start_worker()?,
        };
        self.assign(id, &Request::Seeds(seeds), Task::Turn(chunk));
        Ok(())
    }

    /// Handles a reply of the worker `id`, or the end of its output.
    fn handle_reply(&mut self, id: u32, reply: Option<Reply>) -> io::Result<()> {
        // A worker that has been dismissed may have left some output behind.
        let Some(mut worker) = self.workers.remove(&id) else { return Ok(()) };

        match (worker.task.take(), reply) {
            (None, _) => {}
            (Some(Task::Trace(request)), reply) => {
                let answer = match reply {
                    Some(Reply::Answer(answer)) => {
                        serde_json::from_value(answer).map_err(|error| error.to_string())
                    }
                    Some(Reply::Error { message, .. }) => Err(message),
                    _ => Err("the worker has died".to_owned()),
                };
                self.events.push_back(PoolEvent::Traced { request, answer });
            }
            (Some(turn @ Task::Turn(_)), None) if self.is_abandoning => {
                self.report_unfinished(Worker { task: Some(turn), ..worker });
            }
            (Some(Task::Turn(chunk)), None) => {
                let seed = worker.current_run.map(|(run, _)| run.seed);
                self.handle_death(chunk, seed, worker.handle.death()?);
            }
            // The worker can't load the manifest, so no seed can run. The error is also recorded
            // for its seed, because a merge of the shards only sees records.
            (Some(Task::Turn(chunk)), Some(Reply::Error { is_invalid_input: true, message })) => {
                self.record_verdict(
                    chunk,
                    &Verdict::inconclusive(InconclusiveCause::Unsupported, message),
                );
                self.kill_seeds();
            }
            (Some(Task::Turn(chunk)), Some(reply)) => {
                let number = chunk.number;
                let result = self.continue_turn(worker, chunk, reply);
                return result.inspect_err(|_| self.journal.end_chunk(number));
            }
        }
        Ok(())
    }

    /// Handles a reply in a turn at `chunk`, and returns the `worker` to the pool if it is still needed.
    fn continue_turn(
        &mut self,
        mut worker: Worker,
        mut chunk: OpenChunk,
        reply: Reply,
    ) -> io::Result<()> {
        let id = worker.handle.process_id();
        let invalid = || io::Error::other("a worker sent an invalid reply");

        match reply.into_result()? {
            Reply::Started(run) => worker.current_run = Some((run, Instant::now())),
            Reply::Record(text) => {
                let record = ChunkRecord::from_json_lines(&text).ok_or_else(invalid)?;
                if record.unfinished_run().is_none() {
                    // The turn is over. The process of an isolated seed isn't used again.
                    if !chunk.is_isolated && !self.is_abandoning {
                        self.usage.extend(
                            WorkerUsage::measure(id, self.usage.get(&id)).map(|used| (id, used)),
                        );
                        self.workers.insert(id, Worker { current_run: None, ..worker });
                    }
                    self.end_turn(chunk, record);
                    return Ok(());
                }

                chunk.next += record.footer.run;
                self.events.push_back(PoolEvent::Results(Box::new(record)));
            }
            _ => return Err(invalid()),
        }

        worker.task = Some(Task::Turn(chunk));
        self.workers.insert(id, worker);
        Ok(())
    }

    /// Reports the last results of a turn, and queues the rest of its chunk.
    fn end_turn(&mut self, mut chunk: OpenChunk, record: ChunkRecord) {
        if chunk.is_isolated {
            let seed = self.manifest.seed_at(chunk.spec, chunk.next);
            chunk.suspect.take_if(|(suspect, _)| *suspect == seed);
            self.journal.end_isolated(chunk.number, chunk.next);
        }
        chunk.next += record.footer.run;
        chunk.deaths = 0;

        self.events.push_back(PoolEvent::Results(Box::new(record)));

        if chunk.next >= chunk.spec.to {
            return self.journal.end_chunk(chunk.number);
        }
        if self.is_abandoning {
            return self.give_up(chunk, None);
        }

        // The queue alternates between the scenarios, so each other one now has a turn first.
        let position = self.manifest.seeded_scenarios().saturating_sub(1) as usize;
        self.chunks.insert(position.min(self.chunks.len()), chunk);
    }

    /// Handles the death of a worker in its turn at `chunk`, while it was running `seed`.
    fn handle_death(&mut self, mut chunk: OpenChunk, seed: Option<u64>, death: Death) {
        let cause = death.describe(self.launcher.hang_limit);
        if let Some(seed) = seed
            && death.signature().is_some()
        {
            chunk.suspect = Some((seed, self.verdict_on_death(&chunk, death.signature(), &cause)));
        }

        if !chunk.is_isolated {
            self.isolate(&mut chunk, cause);
            return self.chunks.push_front(chunk);
        }

        chunk.deaths += 1;
        if chunk.deaths == MAX_ATTEMPTS || matches!(death, Death::Hung | Death::TimedOut) {
            self.blame_seed(chunk, death.signature(), &cause);
        } else {
            self.chunks.push_front(chunk);
        }
    }

    fn isolate(&mut self, chunk: &mut OpenChunk, cause: String) {
        chunk.is_isolated = true;
        self.events.push_back(PoolEvent::Died { chunk: chunk.number, cause });
    }

    /// Returns the verdict on a seed of `chunk` whose process died. That is a failure if there is a
    /// `signature`, and inconclusive otherwise.
    fn verdict_on_death(
        &self,
        chunk: &OpenChunk,
        signature: Option<Signature>,
        cause: &str,
    ) -> Verdict {
        let Some(signature) = signature else {
            return Verdict::inconclusive(InconclusiveCause::RunLimit, cause);
        };
        let planned = &self.manifest.scenarios[chunk.spec.scenario];
        let scenario = planned.parse().expect("the manifest was validated");
        Verdict::Fail(Judge::new(&scenario).judge(vec![Violation::new(signature, cause)]))
    }

    /// Gives the next seed of `chunk` the [verdict](Self::verdict_on_death) of a run whose process died.
    fn blame_seed(&mut self, chunk: OpenChunk, signature: Option<Signature>, cause: &str) {
        let verdict = self.verdict_on_death(&chunk, signature, cause);
        self.record_verdict(chunk, &verdict);
    }

    /// Ends a turn with the `verdict` of the next seed of `chunk`, for which no worker has a result.
    fn record_verdict(&mut self, chunk: OpenChunk, verdict: &Verdict) {
        let seed = self.manifest.seed_at(chunk.spec, chunk.next);
        let mut record = self.manifest.empty_record(chunk.number, chunk.next);
        let run = Some(RunRecord::new(verdict));
        record.push_run(RunTotals { seed, record: run, ..RunTotals::default() });
        self.end_turn(chunk, record);
    }

    /// Ends a `worker` in the middle of its turn, and reports its current seed as unfinished.
    fn report_unfinished(&mut self, mut worker: Worker) {
        worker.handle.kill();
        if let Some(Task::Turn(chunk)) = worker.task {
            self.give_up(chunk, worker.current_run.map(|(run, _)| run.seed));
        }
    }

    /// Leaves the rest of a chunk that has begun, and reports the `running` seed as unfinished.
    ///
    /// If a seed has killed its worker and there was no time to confirm that, it is reported instead,
    /// with that violation. Otherwise, a hang near the end of the budget would pass.
    fn give_up(&mut self, chunk: OpenChunk, running: Option<u64>) {
        self.journal.end_chunk(chunk.number);

        let unfinished = chunk.suspect.or(running.map(|seed| (seed, Verdict::Pass)));
        if let Some((seed, verdict)) = unfinished {
            let mut record = self.manifest.empty_record(chunk.number, chunk.next);
            record.push_unfinished(seed, RunRecord::new(&verdict));
            self.events.push_back(PoolEvent::Results(Box::new(record)));
        }
    }
}

impl Drop for WorkerPool<'_> {
    fn drop(&mut self) {
        self.kill_seeds();
        for worker in self.workers.values_mut() {
            match worker.task {
                Some(_) => worker.handle.kill(),
                // Let the idle workers exit at the same time, instead of one by one.
                None => worker.handle.close_requests(),
            }
        }
    }
}
