//! Committed entries, on their way into the state machine and the configuration.

use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType};
use squall_system::{Note, Output, ReadPath, Refusal, Reply, RequestId, Response};

use crate::conf::{ChangeContext, Conf};
use crate::format;
use crate::raft_node::{Lifecycle, RaftNode};
use crate::request::ok;
use crate::semantics::{Acknowledge, Apply};
use crate::store::{Effects, entry_bytes};
use squall_kit::command::Command;

/// The answer to a request if another entry is committed at the index of its own.
const OVERWRITTEN: Reply = Reply::Failed(Refusal::Dropped);

impl RaftNode {
    /// Takes committed entries to be applied, now or later.
    pub(crate) fn deliver(&mut self, entries: Vec<Entry>, effects: &Effects) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let next = self.applied + self.waiting.len() as u64 + 1;
        assert!(first.index == next, "entry {} is delivered instead of {next}", first.index);
        let committed = self.raw.raft.raft_log.committed;
        assert!(
            last.index <= committed,
            "{} is delivered, but {committed} is the commit",
            last.index
        );
        let saved = self.raw.store().last_index();
        assert!(last.index <= saved, "{} is delivered, but {saved} is saved", last.index);
        if self.config.semantics.acknowledge == Acknowledge::Committed {
            self.acknowledge(&entries, effects);
        }
        match self.config.semantics.apply {
            Apply::AtOnce => self.apply(entries, effects),
            Apply::WithTick => self.waiting.extend(entries),
        }
    }

    /// Applies the entries that wait.
    pub(crate) fn apply_waiting(&mut self, effects: &Effects) {
        if !self.waiting.is_empty() {
            let entries = std::mem::take(&mut self.waiting);
            self.apply(entries, effects);
            self.raw.advance_apply_to(self.applied);
            self.answer_reads(effects);
        }
    }

    /// Answers the committed writes whose answer needs no state.
    fn acknowledge(&mut self, entries: &[Entry], effects: &Effects) {
        for entry in entries {
            let Some(command) = format::command(&entry.data) else { continue };
            if command.action.needs_no_state()
                && let Some(request) = self.proposals.take(command.id)
            {
                effects.reply(request, ok(Response::Output(Output::Done), entry.index));
            }
        }
    }

    /// Applies committed entries. Never one twice, never with a gap.
    pub(crate) fn apply(&mut self, entries: Vec<Entry>, effects: &Effects) {
        for entry in entries {
            let index = entry.index;
            assert!(index == self.applied + 1, "{index} is applied after {}", self.applied);
            self.applied = index;
            self.applied_bytes += entry_bytes(&entry);
            let (now, term) = (self.raw.raft.term, entry.term);
            assert!(term <= now, "entry {index} of term {term} is applied in term {now}");
            let passes = self.config.semantics.pass_empty && entry.data.is_empty();
            let is_command = passes || entry.get_entry_type() == EntryType::EntryNormal;
            let command = if is_command { self.command(&entry) } else { None };
            let reply = command.as_ref().map(|command| self.machine.apply(index, command));
            let digest = self.machine.digest();
            effects.note(Note::Apply { index, term: entry.term, digest });
            let context = if is_command { None } else { ChangeContext::decode(&entry.context) };
            let id = command.as_ref().map(|command| command.id).or(context.map(|c| c.id));
            let request = id.and_then(|id| self.proposals.take(id));
            // What this node appended here in another term never will be committed.
            self.proposals.take_overwritten(index, |request| effects.reply(request, OVERWRITTEN));
            if !is_command {
                self.apply_change(&entry, context, request, effects);
            } else if let (Some(request), Some(command), Some(reply)) = (request, &command, reply) {
                answer(request, command, reply, effects);
            }
        }
    }

    /// The command in an entry, unless it is one that this node passes over.
    fn command(&self, entry: &Entry) -> Option<Command> {
        let is_unknown =
            self.config.semantics.skip_newer && self.config.format < format::of(&entry.data);
        if is_unknown { None } else { format::command(&entry.data) }
    }

    /// Applies a change of the configuration, for which `request` waits. One that the library
    /// refuses changes nothing, on every node alike.
    fn apply_change(
        &mut self,
        entry: &Entry,
        context: Option<ChangeContext>,
        request: Option<RequestId>,
        effects: &Effects,
    ) {
        if let Some(context) = context.filter(|_| self.conf.is_empty()) {
            for step in context.steps() {
                self.raw.apply_conf_change(&step).expect("single steps from nothing are valid");
            }
        }
        let change = decode_change(entry);
        let state = change.and_then(|change| match self.is_forcing() {
            true => self.logged_members_after(context, &change),
            false => self.raw.apply_conf_change(&change).ok(),
        });
        let old = self.conf.clone();
        let Some(state) = state else {
            self.force_members();
            if let Some(request) = request {
                effects.reply(request, Reply::Failed(Refusal::InvalidChange));
            }
            return;
        };
        self.enter_conf(Conf::new(entry.index, state), effects);
        self.conf.assert_follows(&old);
        self.raw.mut_store().set_applied_conf(self.conf.state.clone());
        self.force_members();
        if self.conf.is_joint() {
            (self.joint, self.joint_deadline) = (request, self.proposal_deadline());
        } else if let Some(request) = request.or_else(|| self.joint.take()) {
            effects.reply(request, ok(Response::Changed, entry.index));
        }
    }

    /// A configuration is in force.
    pub(crate) fn enter_conf(&mut self, conf: Conf, effects: &Effects) {
        self.conf = conf;
        self.was_member |= self.conf.contains(self.id);
        self.lease.forget(self.reads.last_number());
        if matches!(self.lifecycle, Lifecycle::Leaving { .. }) && self.conf.contains(self.id) {
            self.lifecycle = Lifecycle::Member;
        }
        effects.note(self.conf.note());
    }

    /// A snapshot replaced these proposals: it may hold what they did.
    pub(crate) fn give_up_covered(&mut self, index: u64, effects: &Effects) {
        let unknown = |request| {
            effects.reply(request, Reply::Unknown("a snapshot replaced the entry"));
        };
        let applied = self.applied;
        assert!(index == applied, "a snapshot up to {index} is installed, {applied} is applied");
        self.proposals.take_overwritten(index, unknown);
        if !self.conf.is_joint() {
            self.joint.take().into_iter().for_each(unknown);
        }
    }
}

fn answer(request: RequestId, command: &Command, reply: Reply, effects: &Effects) {
    let is_read = matches!(&command.action, squall_kit::command::Action::Op(op) if op.is_read());
    if let (true, Reply::Ok { index, path, .. }) = (is_read, &reply) {
        let (index, path): (u64, ReadPath) = (*index, *path);
        effects.note(Note::Read { request, path, index });
    }
    effects.reply(request, reply);
}

/// The change in an entry. One without data leaves the joint configuration; those of the library's
/// first form are never proposed.
fn decode_change(entry: &Entry) -> Option<ConfChangeV2> {
    match entry.get_entry_type() {
        EntryType::EntryConfChangeV2 => ConfChangeV2::parse_from_bytes(&entry.data).ok(),
        _ => None,
    }
}
