//! Routes the node's replies to their requesters.

use squall_system::{Admin, NodeId, Refusal, Reply};

use super::Driver;
use super::requesters::Requester;
use crate::peers::Frame;

impl Driver {
    pub(super) fn reply(&mut self, request: u64, reply: Reply) {
        match self.waiting.take(request) {
            Some(Requester::Client { answer, admin }) => {
                let leader = match reply {
                    Reply::Failed(Refusal::NotLeader { hint }) => hint,
                    _ => 0,
                };
                match admin.filter(|_| leader != 0 && leader != self.shared.settings.id) {
                    Some(admin) => self.forward(leader, admin, answer, reply),
                    // The client may have disconnected.
                    None => drop(answer.send(reply)),
                }
            }
            Some(Requester::Peer { from, id }) => {
                self.shared.send(from, Frame::AdminAnswer { id, reply });
            }
            Some(Requester::Address(id)) => self.take_address(id, reply),
            Some(Requester::Disk(id)) => self.take_disk(id, reply),
            // The next lookup shows whether the write succeeded.
            Some(Requester::Record) => {}
            None => slog::error!(self.shared.log, "no request waits for this answer: {reply:?}"),
        }
    }

    /// Forwards an administrative request to the leader. If the leader is unreachable, responds
    /// with `refused`.
    fn forward(
        &mut self,
        leader: NodeId,
        admin: Admin,
        answer: tokio::sync::oneshot::Sender<Reply>,
        refused: Reply,
    ) {
        let id = self.waiting.forward(answer);
        if !self.shared.send(leader, Frame::Admin { id, admin }) {
            self.waiting.answer_forwarded(id, refused);
        }
    }
}
