//! Shutdowns that the driver initiates.

use squall_system::{Admin, Halt, HaltReason, NodeSet, Reply, Request};
use tokio::sync::oneshot;

use super::Driver;
use crate::shared::{Event, Expulsion};

impl Driver {
    /// Transfers leadership to a connected voter before stopping, so that the cluster does not have
    /// to wait for an election timeout (*Raft thesis §3.10*).
    pub(super) fn resign(&mut self, answer: oneshot::Sender<Reply>) {
        let connected = self.members().iter().filter(|&id| self.shared.is_up(id)).collect();
        if let Some(to) = self.node.successor(connected) {
            slog::info!(self.shared.log, "handing the leadership to node {to}");
            self.take(Event::Request { request: Request::Admin(Admin::Transfer { to }), answer });
        }
    }

    /// Halts if the peers' rejections are conclusive.
    ///
    /// A removal must be reported by a majority of the other members, because a single peer may not
    /// know yet that this node was added again. One report of a lost disk is enough, because a disk
    /// id is committed and never changes.
    pub(super) fn leave_if_expelled(&mut self, why: Expulsion) {
        let mut others = self.members();
        if others.is_empty() {
            others = self.shared.book(|book| book.ids());
        }
        others.remove(self.shared.settings.id);
        let is_majority = !others.is_empty() && others.has_majority_in(self.expelled_by);
        if is_majority || why == Expulsion::LostDisk {
            let by = self.expelled_by;
            let (reason, detail) = match why {
                Expulsion::Removed => (HaltReason::Removed, format!("reported by {by}")),
                Expulsion::LostDisk => (
                    HaltReason::Inconsistent,
                    format!(
                        "{by} know this node with another disk, so what it had promised is lost; \
                         remove it from the cluster, and add it under a new id"
                    ),
                ),
            };
            self.end = Some(Halt { reason, detail });
        }
    }

    /// Halts because this node's state differs from that of a majority of the voters.
    pub(super) fn end_as_inconsistent(&mut self, differing: NodeSet) {
        let id = self.shared.settings.id;
        if let Err(error) = self.directory.condemn() {
            slog::error!(self.shared.log, "{error}");
        }
        let detail = format!(
            "the state differs from that of {differing}; remove node {id} from the cluster, and add \
             it under a new id"
        );
        self.end = Some(Halt { reason: HaltReason::Inconsistent, detail });
    }
}
