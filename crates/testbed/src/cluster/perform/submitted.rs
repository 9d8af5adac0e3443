//! File effects that a node has submitted: performed one after the other while it goes on.
//!
//! They take the time that they would take in the node's own list, and faults and crashes strike them
//! alike. An effect of that list that touches a file waits for them.

use system::{DiskFailure, FileEffect, Input, NodeId, System};

use crate::cluster::slot::Slot;
use crate::cluster::submissions::Submission;
use crate::world::{Due, World};

impl<S: System> Slot<S> {
    /// The node learns how a submission ended.
    fn post_end(&mut self, submission: &Submission, failure: Option<DiskFailure>) {
        self.post(Input::Completed { token: submission.token, failure }, submission.cause);
    }
}

impl<S: System> World<'_, S> {
    /// An effect of the node's own list waits until all that was submitted has ended.
    pub(super) fn await_submissions(&mut self, id: NodeId) {
        let slot = self.slot(id);
        assert!(slot.submissions.is_busy() && !slot.busy, "n{id} waits for nothing");
        slot.busy = true;
        slot.submissions.is_awaited = true;
    }

    /// The node hands file effects over.
    pub(super) fn submit(&mut self, id: NodeId, token: u64, effects: Vec<FileEffect>) {
        let slot = self.slot(id);
        let submission = Submission { token, effects: effects.into(), cause: slot.cause };
        if let Some(failure) = slot.submissions.failure.clone() {
            let dropped = submission.effects.len();
            return slot.post_end(&submission, Some(DiskFailure { dropped, ..failure }));
        }
        let is_idle = !slot.submissions.is_busy();
        slot.submissions.waiting.push_back(submission);
        slot.effects.set_submitting(true);
        if is_idle {
            self.work_off(id);
        }
    }

    /// The time has passed that a submitted effect takes.
    pub(crate) fn submitted_done(&mut self, id: NodeId, incarnation: u64) {
        let Some(slot) = self.slot(id).running(incarnation) else { return };
        if let Some(effect) = slot.submissions.current.take() {
            self.complete_submitted(id, &effect);
        }
        self.work_off(id);
        self.serve(id);
    }

    /// Performs what was submitted until something takes time.
    fn work_off(&mut self, id: NodeId) {
        while let Some(first) = self.slot(id).submissions.waiting.front_mut() {
            let next = first.effects.pop_front();
            let debt = self.slots[id].submissions.debt;
            if let Some(effect) = next {
                if self.slots[id].crash.is_some() && self.crashes_at(id, &effect) {
                    return;
                }
                let (latency, takes_time) = self.time_of(id, &effect, debt);
                let submissions = &mut self.slot(id).submissions;
                submissions.debt += latency;
                if takes_time && submissions.debt > 0 {
                    submissions.current = Some(effect);
                    return self.pass_time(id);
                }
                self.complete_submitted(id, &effect);
            } else if debt > 0 {
                return self.pass_time(id);
            } else {
                let slot = self.slot(id);
                let ended = slot.submissions.waiting.pop_front().expect("one is under way");
                slot.post_end(&ended, None);
            }
        }
        let slot = self.slot(id);
        slot.effects.set_submitting(false);
        if std::mem::take(&mut slot.submissions.is_awaited) {
            slot.busy = false;
        }
    }

    fn pass_time(&mut self, id: NodeId) {
        let now = self.now();
        let slot = self.slot(id);
        let at = now + std::mem::take(&mut slot.submissions.debt);
        let incarnation = slot.incarnation;
        self.queue.push(at, Due::Submitted { node: id, incarnation });
    }

    /// A submitted effect changes the disk. If it fails, nothing that was submitted after it is
    /// performed.
    fn complete_submitted(&mut self, id: NodeId, effect: &FileEffect) {
        let cause = self.slots[id].submissions.waiting.front().expect("it was submitted").cause;
        let Err(error) = self.change_disk(id, effect, cause) else { return };
        let failure = DiskFailure::of(effect, error);
        let slot = self.slot(id);
        for submission in std::mem::take(&mut slot.submissions.waiting) {
            let dropped = submission.effects.len();
            slot.post_end(&submission, Some(DiskFailure { dropped, ..failure.clone() }));
        }
        slot.submissions.failure = Some(failure);
    }
}
