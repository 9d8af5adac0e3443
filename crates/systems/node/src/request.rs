//! Client requests.

use raft::{Error, StateRole};
use squall_system::{
    Admin, Nanos, Note, Op, Output, ReadMode, ReadPath, Refusal, Reply, Request, RequestId,
    Response,
};

use crate::format;
use crate::raft_node::RaftNode;
use crate::reads::PendingRead;
use crate::semantics::Acknowledge;
use crate::store::Effects;
use squall_kit::command::{Action, Command};
use squall_kit::machine::check_size;

impl RaftNode {
    /// Handles a client request. Replies now if it is refused or can be served immediately.
    pub(crate) fn request(
        &mut self,
        now: Nanos,
        id: RequestId,
        request: Request,
        effects: &Effects,
    ) {
        let result = match request {
            Request::Op { op: Op::Get { key }, read, .. } if read != ReadMode::Log => {
                let pending = PendingRead { request: id, key, deadline: self.read_deadline() };
                self.read(now, pending, read, effects);
                Ok(())
            }
            Request::Op { op, session, .. } => check_size(&op).and_then(|()| {
                let proposal = self.proposals.next_id();
                let command = Command { id: proposal, session, action: Action::Op(op) };
                self.propose(id, &command, effects)
            }),
            Request::OpenSession => {
                let proposal = self.proposals.next_id();
                let action = Action::OpenSession;
                self.propose(id, &Command { id: proposal, session: None, action }, effects)
            }
            Request::Admin(Admin::Reconfigure { changes, transition }) => {
                self.reconfigure(id, &changes, transition, effects)
            }
            Request::Admin(Admin::Transfer { to }) => self.transfer(id, to, effects),
        };
        if let Err(refusal) = result {
            effects.reply(id, Reply::Failed(refusal));
        }
        self.observe(effects);
        self.answer_reads(effects);
    }

    /// Proposes a command, either directly or by forwarding it to the leader.
    fn propose(
        &mut self,
        request: RequestId,
        command: &Command,
        effects: &Effects,
    ) -> Result<(), Refusal> {
        let leads = self.leads();
        if !leads && (!self.config.forward || self.raw.raft.leader_id == 0) {
            return Err(self.not_leader());
        }
        if self.proposals.is_full() {
            return Err(Refusal::Overloaded);
        }
        let data = format::write(self.config.format, command.encode());
        let len = data.len() as u64;
        debug_assert!(
            format::command(&data.clone().into()).as_ref() == Some(command),
            "{command:?} is another command when it is read"
        );
        match self.raw.propose(Vec::new(), data) {
            Ok(()) => {}
            Err(Error::ProposalDropped) => return Err(self.dropped(len)),
            Err(_) => return Err(Refusal::Dropped),
        }
        effects.note(Note::Proposed { request, forwarded: !leads });
        if self.acknowledges_now(&command.action) {
            effects.reply(request, ok(Response::Output(Output::Done), 0));
        } else {
            let index = if leads { self.raw.raft.raft_log.last_index() } else { 0 };
            let commit = self.raw.raft.raft_log.committed;
            assert!(!leads || index > commit, "proposed at {index}, but {commit} is committed");
            self.proposals.wait(command.id, request, index, self.proposal_deadline());
        }
        Ok(())
    }

    /// Returns whether the configured semantics acknowledge this action as soon as it is proposed.
    fn acknowledges_now(&self, action: &Action) -> bool {
        self.config.semantics.acknowledge == Acknowledge::Proposed && action.needs_no_state()
    }

    /// Works out why the library dropped a proposal of `len` bytes.
    fn dropped(&self, len: u64) -> Refusal {
        let raft = &self.raw.raft;
        let has_room = raft.uncommitted_size() as u64 + len <= self.config.uncommitted_bytes_max;
        if raft.state == StateRole::Leader && raft.lead_transferee.is_none() && !has_room {
            Refusal::Overloaded
        } else {
            Refusal::Dropped
        }
    }

    pub(crate) fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub(crate) fn not_leader(&self) -> Refusal {
        Refusal::NotLeader { hint: self.raw.raft.leader_id }
    }

    fn read_deadline(&self) -> u64 {
        self.ticks + 4 * u64::from(self.config.election_ticks)
    }

    pub(crate) fn proposal_deadline(&self) -> u64 {
        self.ticks + 20 * u64::from(self.config.election_ticks)
    }
}

/// Builds a successful reply. `index` is 0 if the request has no log entry.
pub(crate) fn ok(response: Response, index: u64) -> Reply {
    Reply::Ok { response, index, path: ReadPath::Log }
}
