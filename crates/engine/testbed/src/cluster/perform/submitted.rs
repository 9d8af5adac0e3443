use squall_system::{DiskFailure, FileEffect, Input, System};

use crate::cluster::node::SimNode;
use crate::cluster::submissions::Submission;
use crate::world::{ScheduledNodeEvent, World};

impl<S: System> SimNode<S> {
    /// Queues the input that reports a submission's completion.
    fn post_completion(&mut self, submission: &Submission, failure: Option<DiskFailure>) {
        self.post(Input::Completed { token: submission.token, failure }, submission.cause);
    }

    /// Blocks the node until all of its submissions have completed.
    pub(super) fn await_submissions(&mut self) {
        assert!(
            self.submissions.is_busy() && !self.busy,
            "n{} cannot wait for submissions in this state",
            self.id
        );
        self.busy = true;
        self.submissions.is_awaited = true;
    }

    /// Queues a batch of asynchronous disk operations. If an earlier failure has not been delivered
    /// yet, the batch fails immediately.
    pub(super) fn submit(
        &mut self,
        world: &mut World<'_, S::Message>,
        token: u64,
        effects: Vec<FileEffect>,
    ) {
        let submission = Submission { token, effects: effects.into(), cause: self.cause };
        if let Some(failure) = self.submissions.failure.clone() {
            let dropped = submission.effects.len();
            return self.post_completion(&submission, Some(DiskFailure { dropped, ..failure }));
        }
        let is_idle = !self.submissions.is_busy();
        self.submissions.waiting.push_back(submission);
        self.effects.set_submitting(true);
        if is_idle {
            self.drive_submissions(world);
        }
    }

    /// Continues the submissions after the latency of one of their operations has elapsed.
    pub(super) fn submitted_done(&mut self, world: &mut World<'_, S::Message>) {
        if let Some(effect) = self.submissions.current.take() {
            self.complete_submitted(world, &effect);
        }
        self.drive_submissions(world);
        self.run_until_blocked(world);
    }

    /// Performs submitted operations in order until one has to wait.
    fn drive_submissions(&mut self, world: &mut World<'_, S::Message>) {
        while let Some(first) = self.submissions.waiting.front_mut() {
            let next = first.effects.pop_front();
            let pending_latency = self.submissions.pending_latency;
            if let Some(effect) = next {
                if self.crash.is_some() && self.crashes_at(world, &effect) {
                    return;
                }
                let (latency, takes_time) = self.disk_latency(world, &effect, pending_latency);
                let submissions = &mut self.submissions;
                submissions.pending_latency += latency;
                if takes_time && submissions.pending_latency > 0 {
                    submissions.current = Some(effect);
                    return self.wait_for_submission(world);
                }
                self.complete_submitted(world, &effect);
            } else if pending_latency > 0 {
                return self.wait_for_submission(world);
            } else {
                let ended =
                    self.submissions.waiting.pop_front().expect("a submission is in flight");
                self.post_completion(&ended, None);
            }
        }
        self.effects.set_submitting(false);
        if std::mem::take(&mut self.submissions.is_awaited) {
            self.busy = false;
        }
    }

    fn wait_for_submission(&mut self, world: &mut World<'_, S::Message>) {
        let after = std::mem::take(&mut self.submissions.pending_latency);
        self.schedule(world, after, ScheduledNodeEvent::Submitted);
    }

    /// Applies a submitted operation to the disk. If it fails, all pending submissions fail with
    /// it.
    fn complete_submitted(&mut self, world: &mut World<'_, S::Message>, effect: &FileEffect) {
        let cause = self.submissions.waiting.front().expect("a submission is in flight").cause;
        let Err(error) = self.apply_to_disk(world, effect, cause) else { return };
        let failure = DiskFailure::new(effect, error);
        for submission in std::mem::take(&mut self.submissions.waiting) {
            let dropped = submission.effects.len();
            self.post_completion(&submission, Some(DiskFailure { dropped, ..failure.clone() }));
        }
        self.submissions.failure = Some(failure);
    }
}
