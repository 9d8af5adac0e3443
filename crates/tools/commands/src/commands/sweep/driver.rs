//! The main loop of a sweep, which saves and shows the results of its workers as they arrive.
//!
//! A failure is saved before it is shown. Whatever the user has seen is therefore in the reports,
//! even if the sweep is killed and then resumed.
//!
//! A system error, such as a full disk, only stops the seeds. The driver keeps the
//! error for the summary instead of returning it, so that the user still gets the earlier results.

use std::collections::BTreeMap;
use std::time::Duration;

use squall_sweep::workers::protocol::TraceAnswer;
use squall_sweep::workers::{PoolEvent, WorkerPool};
use squall_sweep::{ChunkRecord, EarlyEnd, FailureLimit, RecordSet, RunId, SweepSummary};

use super::args::SweepArgs;
use super::progress::SweepProgress;
use super::stop::{Stop, TICK};
use super::traces::Traces;
use super::{RecordSink, result};
use crate::printing::output::CommandError;

/// A running sweep.
pub(super) struct Driver<'a> {
    pub(super) args: &'a SweepArgs,
    pub(super) stop: &'a Stop,
    pub(super) sink: &'a RecordSink,
    pub(super) pool: WorkerPool<'a>,
    pub(super) progress: SweepProgress,
    pub(super) traces: Traces<'a>,
    /// The records of earlier attempts, and those of the chunks that this one is done with.
    pub(super) set: RecordSet<'a>,
    /// The records so far of the chunks that are in progress.
    pub(super) open_records: BTreeMap<u64, ChunkRecord>,
    /// The error that has stopped the seeds, if there is one.
    pub(super) error: Option<CommandError>,
}

impl Driver<'_> {
    /// Takes note of results that were saved before the sweep was resumed.
    pub(super) fn resume(&mut self, record: &ChunkRecord) {
        self.progress.count_resumed(record);
        self.request_first_traces(record);
    }

    /// Runs the seeds of `chunks` until they are complete or the sweep has to stop. Returns the reason
    /// for an early end that still allows a verdict.
    pub(super) fn run_seeds(&mut self, chunks: &[u64]) -> Option<EarlyEnd> {
        let mut limit = FailureLimit::new(self.args.max_fail, chunks);
        while self.error.is_none() {
            if let Some(end) = limit.check(&self.set) {
                self.pool.kill_seeds();
                return Some(end);
            }

            if self.stop.signals.received() {
                self.progress.on_signal(&self.pool.running_seeds());
                self.pool.abandon_seeds();
                return None;
            }

            let needs_shrinking = self.args.shrink && self.progress.has_failure();
            if self.stop.is_requested() || needs_shrinking && self.stop.is_time_to_shrink() {
                self.pool.abandon_seeds();
                let reason = self.stop.describe_budget();
                return Some(EarlyEnd { reason, counted_chunks: chunks.len() });
            }

            if self.pool.is_finished() {
                return None;
            }
            self.step();
        }
        None
    }

    /// Waits for the abandoned seeds and the requested traces, and saves the partial records.
    pub(super) fn wind_down(&mut self) {
        while !self.pool.is_finished() && !self.stop.is_overdue() {
            self.step();
        }

        // A worker that hasn't responded by now is stuck in its seed.
        self.pool.kill_seeds();
        while let Some(event) = self.next_event(Duration::ZERO) {
            self.handle(event);
        }

        for record in std::mem::take(&mut self.open_records).into_values() {
            self.save(&record);
            self.set.insert(record);
        }
    }

    /// Saves the traces of the examples in `summary`, for as long as the sweep may go on.
    pub(super) fn save_examples(&mut self, summary: &SweepSummary) {
        for request in self.traces.of_examples(summary) {
            self.pool.request_trace(request);
        }
        while !self.pool.is_finished() && !self.stop.is_requested() {
            self.step();
        }
    }

    /// Gives work to the free workers, and handles their next event if there soon is one.
    fn step(&mut self) {
        self.dispatch();
        if let Some(event) = self.next_event(TICK) {
            self.handle(event);
        }
        self.progress.tick(&self.pool.running_seeds());
    }

    fn dispatch(&mut self) {
        if let Err(error) = self.pool.dispatch() {
            self.stop_seeds(CommandError::environment(error));
        }
    }

    fn next_event(&mut self, timeout: Duration) -> Option<PoolEvent> {
        self.pool.next_event(timeout).unwrap_or_else(|error| {
            self.stop_seeds(CommandError::environment(error));
            None
        })
    }

    fn save(&mut self, record: &ChunkRecord) {
        if let Err(error) = self.sink.put(record, self.set.manifest()) {
            self.stop_seeds(error);
        }
    }

    /// Stops the seeds because of `error`. Only the first error is shown, since a full disk, for
    /// example, also fails every later write.
    fn stop_seeds(&mut self, error: CommandError) {
        if self.error.is_none() {
            self.pool.kill_seeds();
            self.progress.println(&error.message);
            self.error = Some(error);
        }
    }

    fn handle(&mut self, event: PoolEvent) {
        match event {
            PoolEvent::Results(results) => {
                // Don't keep the worker waiting for the disk.
                self.request_first_traces(&results);
                if !self.stop.is_requested() {
                    self.dispatch();
                }
                self.add_results(&results);
            }
            PoolEvent::Died { chunk, cause } => self.progress.println(&format!(
                "warning: a worker died in chunk {chunk}; rerunning its seeds one at a time\n  \
                 cause: {cause}"
            )),
            PoolEvent::Traced { request, answer } => {
                if let Ok(TraceAnswer { explanation: Some(lines), .. }) = &answer {
                    self.add_explanation(&request.run, lines);
                }

                let is_same = answer.map(|answer| answer.is_same);
                if let Some(line) = self.traces.on_rerun(&request, is_same) {
                    self.progress.println(&line);
                }
            }
        }
    }

    /// Adds the `lines` that explain a `run` to its record, and saves that again. A sweep without a
    /// results directory has no other place for them.
    fn add_explanation(&mut self, run: &RunId, lines: &[String]) {
        let manifest = self.set.manifest();
        let Some(chunk) = manifest.chunk_containing(&run.scenario, run.seed) else { return };
        let open = self.open_records.get(&chunk).cloned();
        let is_open = open.is_some();
        let Some(mut record) = open.or_else(|| self.set.get(chunk)) else { return };

        let own = record.runs.iter_mut().find(|own| own.seed == Some(run.seed));
        let Some(violation) = own.and_then(|own| own.violations.first_mut()) else { return };
        if !violation.explanation.is_empty() {
            return;
        }
        violation.explanation = lines.to_vec();

        self.save(&record);
        if is_open {
            self.open_records.insert(chunk, record);
        } else {
            self.set.insert(record);
        }
    }

    fn request_first_traces(&mut self, results: &ChunkRecord) {
        for request in self.traces.of_first_failures(results) {
            self.pool.request_trace(request);
        }
    }

    /// Saves the `record` of a run that has failed in a server's trial, which stands in for its basic
    /// test until that has a result.
    ///
    /// The trial has shown the failure already. It isn't counted either, because the test has the
    /// sweep's overrides, and so may have other violations.
    pub(super) fn add_trial_failure(&mut self, record: ChunkRecord) {
        self.save(&record);
        self.open_records.insert(record.footer.chunk, record);
    }

    /// Adds the next `results` of a chunk to its record, saves that, and then shows them.
    fn add_results(&mut self, results: &ChunkRecord) {
        let manifest = self.set.manifest();
        let chunk = results.footer.chunk;
        let record = match self.open_records.remove(&chunk).or_else(|| self.set.get(chunk)) {
            Some(mut record) => {
                record.continue_with(results.clone());
                record
            }
            None => results.clone(),
        };

        // A partial record is rewritten after each turn, but a log can't take that many copies.
        let is_complete = !manifest.is_partial(&record);
        let ends_turn = results.footer.run > 0 && results.unfinished_run().is_none();
        let is_checkpoint = self.sink.directory().is_some() && ends_turn;
        if is_complete || is_checkpoint || self.progress.has_news(results) {
            self.save(&record);
        }
        if is_complete {
            self.set.insert(record);
        } else {
            self.open_records.insert(chunk, record);
        }

        self.progress.on_results(results, chunk < manifest.basic_tests());
        if let Err(error) = result::print_runs_as_json(self.args, results) {
            self.stop_seeds(error);
        }
    }
}
