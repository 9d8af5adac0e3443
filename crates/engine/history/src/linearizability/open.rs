use super::frontier::Slots;
use super::model::{Action, Model, State, Step};

/// An operation that has been invoked and hasn't returned yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenOperation {
    /// The operation's bit position in [`Slots`].
    pub(super) slot: u32,
    /// The operation's index in [`KeyModel::steps`].
    pub(super) step: u32,
    pub(super) action: Action,
    /// The position of the return, or `u32::MAX` if the operation is optional.
    pub(super) deadline: u32,
}

impl OpenOperation {
    /// Returns the set that contains only this operation's slot.
    pub(super) fn bit(self) -> Slots {
        1 << self.slot
    }

    pub(super) fn is_optional(self) -> bool {
        self.deadline == u32::MAX
    }
}

/// Counts of the operations that haven't been given a slot yet, by what they read and write.
#[derive(Debug)]
pub(super) struct Future {
    /// For each state, the number of completed operations that require it.
    pub(super) observers: Vec<u32>,
    /// For each state, the number of writes and swaps that produce it.
    pub(super) producers: Vec<u32>,
    /// For each suffix, the number of operations that append it.
    pub(super) appends: Vec<u32>,
}

impl Future {
    /// Counts all observable operations of `model`.
    pub(super) fn new(model: &Model) -> Future {
        let states = model.needed.len();
        let mut future = Future {
            observers: vec![0; states],
            producers: vec![0; states],
            appends: vec![0; model.suffix_needed.len()],
        };
        for step in model.steps.iter().filter(|step| !step.unnoticed) {
            future.count(*step, 1);
        }
        future
    }

    fn count(&mut self, step: Step, change: u32) {
        let add = |count: &mut u32| *count = count.wrapping_add(change);
        match step.action {
            Action::Read(state) => add(&mut self.observers[state as usize]),
            Action::Differ(_) => {}
            Action::Write(state) => add(&mut self.producers[state as usize]),
            Action::Swap(from, to) => {
                if step.deadline != u32::MAX {
                    add(&mut self.observers[from as usize]);
                }
                add(&mut self.producers[to as usize]);
            }
            Action::Append(suffix) => add(&mut self.appends[suffix as usize]),
        }
    }

    /// Removes `step` from the counts. Adding `u32::MAX` with wraparound subtracts one.
    pub(super) fn invoked(&mut self, step: Step) {
        self.count(step, u32::MAX);
    }

    /// Returns whether an upcoming operation can produce `state`, either directly or by appending
    /// one of the suffixes in `made_by`.
    pub(super) fn will_be_made(&self, state: State, made_by: &[u32]) -> bool {
        self.producers[state as usize] > 0
            || made_by.iter().any(|&suffix| self.appends[suffix as usize] > 0)
    }
}
