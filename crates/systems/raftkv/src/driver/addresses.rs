//! The members' addresses and disks, which the store holds (see [`crate::address_book`]).

use squall_system::{
    Halt, HaltReason, Input, NodeId, NodeSet, Op, Output, ReadMode, Reply, Request, Response,
    System,
};

use super::Driver;
use super::requesters::Requester;
use crate::address_book::{self, MemberRecord};

impl Driver {
    /// Asks the store where the members are, and which disks they have.
    pub(super) fn look_up_addresses(&mut self) {
        for id in self.members().union(self.shared.book(|book| book.ids())).iter() {
            self.ask(Op::Get { key: address_book::key(id) }, Requester::Address(id));
            self.ask(Op::Get { key: address_book::disk_key(id) }, Requester::Disk(id));
        }
    }

    /// The end of `--force-new-cluster`. When the log names this node alone, the others are recorded as
    /// removed, so that they are refused if they return. Then the process ends: a flag that stayed in a unit
    /// file would split the cluster at the next restart.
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

    /// What the store holds about the disk of a member. The own one is written down once, when the
    /// cluster has other members who could notice that it changes.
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
