//! A node's disk operations: those that it waits for, and those that it submits to run in the
//! background.

use std::ops::ControlFlow;

use squall_system::{DiskFailure, Effect, FileEffect, Input, Nanos};

use super::{SimNode, iteration_stream};
use crate::cluster::crashes::ArmedCrash;
use crate::cluster::storage::Latency;
use crate::cluster::submissions::{ConcurrentSync, SubmissionStep};
use crate::erased::Message;
use crate::plan::FaultNumber;
use crate::world::{ScheduledNodeEvent, World};

impl SimNode {
    /// Starts a disk operation from the node's own queue. Returns `Break` if the node must wait.
    pub(super) fn perform_disk(
        &mut self,
        world: &mut World<'_>,
        effect: Effect<Message>,
    ) -> ControlFlow<()> {
        // The operation may depend on a submitted one that has failed.
        if !is_resolved(&effect)
            && let Some(failure) = self.submissions.unreported_failure().cloned()
        {
            self.drop_effects(failure);
            return ControlFlow::Continue(());
        }

        if let Effect::Append { data, .. } | Effect::Write { data, .. } = &effect {
            self.charge_cpu(world, data.len() as u64);
        }

        // A blocking operation, such as a sync, only takes effect once its latency has elapsed.
        let delay = self.foreground.pending_latency();
        let latency = self.storage.begin(world, &effect, delay, self.cause);
        if latency.blocks && latency.duration + delay > 0 {
            self.foreground.set_current(effect);
            return self.wait(world, latency.duration);
        }

        // Any other takes effect now, and the node waits out the latency later.
        self.foreground.add_latency(latency.duration);
        self.complete_disk(world, &effect);
        ControlFlow::Continue(())
    }

    /// Applies an operation to the disk. If it fails, the remaining effects are dropped, unless a
    /// synchronous call has already returned the error.
    pub(super) fn complete_disk(&mut self, world: &mut World<'_>, effect: &Effect<Message>) {
        if let Err(error) = self.storage.apply(world, effect, None, self.cause)
            && !is_resolved(effect)
        {
            self.drop_effects(DiskFailure::new(effect, error));
        }
    }

    /// Records a trace event for each fault that the disk has injected since the last call. Events
    /// that have no fault ID of their own are given the ID `number`.
    pub(crate) fn record_disk_faults(&mut self, world: &mut World<'_>, number: FaultNumber) {
        self.storage.record_faults(world, number, self.cause);
    }

    /// Discards the effects queued behind a failed disk operation, and delivers the failure as the
    /// node's next input.
    fn drop_effects(&mut self, failure: DiskFailure) {
        let dropped = self.effects.len();
        self.effects.clear();
        let input = Input::DiskFailed(DiskFailure { dropped, ..failure });
        self.mailbox.post_first(input, self.cause);
    }

    /// Queues a batch of asynchronous disk operations. The batch fails immediately if an earlier
    /// disk failure has not yet been reported to the node.
    pub(super) fn submit(&mut self, world: &mut World<'_>, token: u64, effects: Vec<FileEffect>) {
        let was_idle = !self.submissions.is_busy();
        if let [effect] = &effects[..]
            && effect.is_sync()
            && was_idle
            && world.contract().server.has_kernel
        {
            return self.begin_concurrent_sync(world, token, effect.clone());
        }

        self.submissions.push(token, effects, self.cause, &mut self.mailbox);
        if was_idle && self.submissions.is_busy() {
            self.effects.set_batch_in_flight(true);
            self.drive_submissions(world);
        }
    }

    /// Starts a sync that later operations don't wait for, and that doesn't cover them.
    fn begin_concurrent_sync(&mut self, world: &mut World<'_>, token: u64, effect: FileEffect) {
        let crash = self.crashes.count_down(&effect, &self.storage.disk());
        if let Some(armed) = crash
            && !armed.is_timed_within(&effect)
        {
            return self.crash_at(world, armed, &effect);
        }

        let Latency { duration, start, .. } = self.storage.begin(world, &effect, 0, self.cause);
        let start = start.unwrap_or(self.cause);
        if let Some(armed) = crash {
            self.schedule_crash_within(world, armed, duration);
        }

        let scope = self.disk_mut().begin_sync(&effect);
        self.submissions.syncs.push(ConcurrentSync { token, effect, scope, start });
        self.busy_until = self.busy_until.max(world.now() + duration);
        self.schedule(world, duration, ScheduledNodeEvent::Synced { token });
    }

    /// Completes a concurrent sync once its latency has elapsed.
    pub(super) fn finish_concurrent_sync(&mut self, world: &mut World<'_>, token: u64) {
        let syncs = &mut self.submissions.syncs;
        let position = syncs.iter().position(|sync| sync.token == token);
        let ConcurrentSync { effect, scope, start, .. } =
            syncs.remove(position.expect("the sync is under way"));

        let result = self.storage.apply(world, &effect, Some(&scope), start);
        let failure = result.err().map(|error| DiskFailure::new(&effect, error));
        self.handle_input(world, Input::Completed { token, failure }, start);
    }

    /// Chooses the moment of a crash during a sync. It matters, because the node keeps running.
    fn schedule_crash_within(&self, world: &mut World<'_>, armed: ArmedCrash, duration: Nanos) {
        let mut stream = iteration_stream(world, armed.fault, self.id, self.incarnation);
        let after = stream.uniform_below(duration.max(1));
        self.schedule(world, after, ScheduledNodeEvent::CrashDue);
    }

    /// Resumes the queue of asynchronous disk operations once the current operation's latency has
    /// elapsed.
    pub(super) fn submitted_done(&mut self, world: &mut World<'_>) {
        if let Some(effect) = self.submissions.take_current() {
            self.complete_submitted(world, &effect);
        }
        self.drive_submissions(world);
        self.run_until_blocked(world);
    }

    /// Performs the queued asynchronous disk operations in order, until one of them has to wait for
    /// its latency.
    fn drive_submissions(&mut self, world: &mut World<'_>) {
        loop {
            let effect = match self.submissions.next_step(&mut self.mailbox) {
                SubmissionStep::Perform(effect) => effect,
                SubmissionStep::Wait => return self.wait_for_submission(world),
                SubmissionStep::Idle => break,
            };

            // If an armed crash is due at this operation, it strikes now, unless it is timed to
            // fall within the operation.
            let crash = self.crashes.count_down(&effect, &self.storage.disk());
            if let Some(armed) = crash
                && !armed.is_timed_within(&effect)
            {
                return self.crash_at(world, armed, &effect);
            }

            // Start the operation.
            let delay = self.submissions.pending_latency();
            let latency = self.storage.begin(world, &effect, delay, self.submissions.cause());
            if let Some(armed) = crash {
                self.schedule_crash_within(world, armed, delay + latency.duration);
            }

            // Wait for a blocking operation that takes time, and complete any other at once.
            self.submissions.add_latency(latency.duration);
            if latency.blocks && self.submissions.pending_latency() > 0 {
                self.submissions.block_on(effect);
                return self.wait_for_submission(world);
            }
            self.complete_submitted(world, &effect);
        }

        // The queue is empty, so a disk operation that was waiting behind it may proceed.
        self.effects.set_batch_in_flight(false);
        if self.submissions.take_awaited() {
            self.foreground.unblock();
        }
    }

    fn wait_for_submission(&mut self, world: &mut World<'_>) {
        let after = self.submissions.take_latency();
        self.busy_until = self.busy_until.max(world.now() + after);
        self.schedule(world, after, ScheduledNodeEvent::Submitted);
    }

    /// Applies an asynchronous operation to the disk. If the operation fails, all pending batches
    /// of asynchronous operations fail too.
    fn complete_submitted(&mut self, world: &mut World<'_>, effect: &FileEffect) {
        if let Err(error) = self.storage.apply(world, effect, None, self.submissions.cause()) {
            self.submissions.fail(DiskFailure::new(effect, error), &mut self.mailbox);
        } else if let Effect::Rename { from, to } = effect {
            self.submissions.syncs.iter_mut().for_each(|sync| sync.follow_rename(from, to));
        }
    }
}

/// Returns `true` if the effect represents a synchronous disk call that has already returned its
/// result to the node.
fn is_resolved<M>(effect: &Effect<M>) -> bool {
    matches!(effect, Effect::Resolved(called) if called.is_result_returned)
}
