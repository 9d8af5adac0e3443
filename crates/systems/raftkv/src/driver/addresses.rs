//! Keeps the address book in sync with the store.

use squall_system::{
    Halt, HaltReason, Input, NodeId, NodeSet, Op, Output, ReadMode, Reply, Request, Response,
    System,
};

use super::Driver;
use super::requesters::Requester;
use crate::address_book::{self, MemberRecord};

impl Driver {
    /// Reads the address and disk id of every known node from the local store.
    pub(super) fn look_up_addresses(&mut self) {
        for id in self.members().union(self.shared.book(|book| book.ids())).iter() {
            self.ask(Op::Get { key: address_book::key(id) }, Requester::Address(id));
            self.ask(Op::Get { key: address_book::disk_key(id) }, Requester::Disk(id));
        }
    }

    /// Completes `--force-new-cluster` once the configuration contains only this node.
    ///
    /// Marks all other nodes as removed, so that they are rejected if they return, and then halts.
    /// The process must not keep serving: a flag left in a unit file would split the cluster on the
    /// next restart.
    pub(super) fn finish_forcing(&mut self) {
        let forced = self.shared.settings.config.forced_members;
        if forced.is_empty() || self.members() != forced {
            return;
        }
        let others: Vec<_> = self.shared.book(|book| {
            let others = book.ids().difference(forced).iter().filter(|&id| !book.is_removed(id));
            others.filter_map(|id| Some((id, book.url(id)?.clone()))).collect()
        });
        if others.is_empty() {
            let detail = "this node is the only member; start it without --force-new-cluster";
            self.end = Some(Halt { reason: HaltReason::Stopped, detail: detail.into() });
        }
        for (id, url) in others {
            let value = MemberRecord { url, leaving: true }.encode();
            self.ask(Op::Put { key: address_book::key(id), value }, Requester::Record);
        }
    }

    fn ask(&mut self, op: Op, asker: Requester) {
        let request = Request::Op { op, read: ReadMode::Local, session: None };
        let waiter = self.waiting.wait(asker);
        self.hand_over(Input::Request { id: waiter, request });
    }

    /// Handles the result of a disk id lookup. If this node's own id is missing, records it,
    /// provided that there are other members that could detect a change.
    pub(super) fn take_disk(&mut self, id: NodeId, reply: Reply) {
        let Reply::Ok { response: Response::Output(Output::Value(value)), .. } = reply else {
            return;
        };
        let own = self.shared.settings.id;
        let members = self.members();
        let known =
            value.and_then(|value| u64::from_str_radix(std::str::from_utf8(&value).ok()?, 16).ok());
        if let Some(disk) = known {
            self.shared.update_book(|book| book.take_disk(id, disk));
        } else if id == own && members.len() > 1 && members.contains(own) {
            let value = format!("{:016x}", self.shared.disk).into();
            let op = Op::Cas { key: address_book::disk_key(own), expect: None, value };
            self.ask(op, Requester::Record);
        }
    }

    pub(super) fn take_address(&self, id: NodeId, reply: Reply) {
        let Reply::Ok { response: Response::Output(Output::Value(Some(value))), .. } = reply else {
            return;
        };
        let Some(record) = MemberRecord::decode(&value) else { return };
        let is_member = self.members().contains(id);
        self.shared.update_book(|book| book.take_record(id, &record, is_member));
    }

    pub(super) fn members(&self) -> NodeSet {
        let view = self.node.view();
        view.voters.union(view.outgoing).union(view.learners)
    }
}
