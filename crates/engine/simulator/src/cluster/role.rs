//! A node's role and term, as far as the node has revealed them.

use squall_system::{NodeStatus, Role};

/// The role and term that a node most recently reported, through an event or its status.
#[derive(Default)]
pub(super) struct ReportedRole {
    role: Role,
    term: u64,
    /// Whether the node has emitted a role event since its last start.
    has_events: bool,
    was_ever_reported: bool,
}

impl ReportedRole {
    pub(super) fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// Returns `true` if the node has revealed its role in any incarnation.
    pub(super) fn was_ever_reported(&self) -> bool {
        self.was_ever_reported
    }

    /// Returns `true` if the role has to be read from the node's status. That is the case until its
    /// first role event, because a node may restart as leader.
    #[inline]
    pub(super) fn needs_status(&self) -> bool {
        !self.has_events
    }

    /// Takes the role and term from a role event.
    pub(super) fn observe_event(&mut self, role: Role, term: u64) {
        *self = ReportedRole { role, term, has_events: true, was_ever_reported: true };
    }

    /// Takes the role and term from a status. Returns `true` if either has changed.
    pub(super) fn observe_status(&mut self, status: &NodeStatus) -> bool {
        let previous = (self.role, self.term);

        self.role = status.role.unwrap_or_default();
        self.term = status.term.unwrap_or(0);
        self.was_ever_reported |= status.role.is_some();

        (self.role, self.term) != previous
    }

    /// Forgets the role of a process that has ended.
    pub(super) fn process_ended(&mut self) {
        self.role = Role::Follower;
        self.has_events = false;
    }
}
