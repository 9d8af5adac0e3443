use super::super::model::{Action, Model};

/// The largest number of groups for which [`Visited`] compares usage counts. With more groups, the
/// counts are hashed into the fingerprint, so only identical configurations are skipped.
const GROUPS_MAX: usize = 64;

/// Optional operations that have the same action.
///
/// Members are interchangeable once they have been invoked, so they are always used in invocation
/// order, and a count is enough to record which ones have been linearized.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) action: Action,
    /// Endpoint positions of the members' invocations, ascending.
    calls: Vec<u32>,
    /// The number of members that have been linearized.
    used: u32,
}

impl Group {
    /// Returns whether an unused member was invoked before endpoint `now`.
    pub(super) fn is_available(&self, now: u32) -> bool {
        self.calls.get(self.used as usize).is_some_and(|&call| call < now)
    }
}

/// The optional operations of a key, grouped by action.
#[derive(Debug)]
pub(super) struct Optional {
    pub(super) groups: Vec<Group>,
    /// Whether the groups are few and small enough for [`Visited`] to compare their usage counts.
    pub(super) is_compared: bool,
}

impl Optional {
    /// Groups the optional operations of `model` that can change an observable state.
    pub(super) fn new(model: &Model) -> Optional {
        let mut calls: Vec<(Action, u32)> = model
            .steps
            .iter()
            .filter(|step| step.deadline == u32::MAX && !step.unnoticed && !step.action.is_pure())
            .map(|step| (step.action, step.call))
            .collect();
        calls.sort_unstable();
        let mut groups: Vec<Group> = Vec::new();
        for (action, call) in calls {
            match groups.last_mut().filter(|group| group.action == action) {
                Some(group) => group.calls.push(call),
                None => groups.push(Group { action, calls: vec![call], used: 0 }),
            }
        }
        let is_counted = |group: &Group| group.calls.len() <= usize::from(u16::MAX);
        let is_compared = groups.len() <= GROUPS_MAX && groups.iter().all(is_counted);
        Optional { groups, is_compared }
    }

    /// Marks the next member of `group` as linearized.
    pub(super) fn take(&mut self, group: u32) {
        self.groups[group as usize].used += 1;
    }

    /// Undoes [`OptionalOps::take`].
    pub(super) fn put_back(&mut self, group: u32) {
        self.groups[group as usize].used -= 1;
    }

    /// Returns the number of members of `group` that have been linearized.
    pub(super) fn used(&self, group: u32) -> u32 {
        self.groups[group as usize].used
    }
}
