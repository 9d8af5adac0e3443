//! The simulator's knowledge of the state that a node is bound to remember, and may have lost.

/// Tracks whether a node has state that its peers rely on, and how faults have affected that state.
#[derive(Default)]
pub(crate) struct Durability {
    has_prior_state: bool,
    /// Whether the node has persisted or recovered a nonzero term on its current disk.
    has_durable_term: bool,
    allows_data_loss: bool,
    allows_silent_loss: bool,
}

impl Durability {
    /// Returns `true` if the node must refuse to start from an empty disk, because it has sent a
    /// message or reply, or because a wipe has erased its durable term.
    pub(super) fn has_prior_state(&self) -> bool {
        self.has_prior_state
    }

    /// Records that the node has sent a message or a reply.
    #[inline]
    pub(super) fn record_output(&mut self) {
        self.has_prior_state = true;
    }

    /// Records that the node has persisted or recovered a nonzero term.
    #[inline]
    pub(super) fn record_durable_term(&mut self) {
        self.has_durable_term = true;
    }

    /// Records that the node's disk was erased. If `unnoticed` is true, the node is not told that
    /// it has lost state.
    pub(super) fn record_wipe(&mut self, unnoticed: bool) {
        // The checks treat a durable term as binding even if the node has never sent anything.
        self.has_prior_state |= std::mem::take(&mut self.has_durable_term);

        if unnoticed {
            self.has_prior_state = false;
            self.allow_silent_loss();
        }
    }

    /// Returns `true` if faults may destroy the node's durable data. This only limits the faults. The
    /// [roster](squall_checker::Roster) says whether damage excuses it from anything.
    pub(crate) fn allows_data_loss(&self) -> bool {
        self.allows_data_loss
    }

    /// Lets faults destroy the node's durable data. The node counts toward `allow.data-loss` from
    /// now on.
    pub(crate) fn allow_data_loss(&mut self) {
        self.allows_data_loss = true;
    }

    /// Returns `true` if the node may rejoin the cluster after silently losing durable data.
    pub(super) fn allows_silent_loss(&self) -> bool {
        self.allows_silent_loss
    }

    /// Lets the node rejoin the cluster after silently losing durable data. The node counts toward
    /// `allow.silent-loss` from now on.
    pub(super) fn allow_silent_loss(&mut self) {
        self.allows_silent_loss = true;
    }
}
