//! Implements `openraft`'s state machine and snapshot traits.

use std::io::Cursor;

use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, LogId, RaftSnapshotBuilder, SnapshotMeta};
use squall_kit::command::Command;
use squall_system::{NodeId, RaftEvent, ReadPath, Reply, Response};

use super::Types;
use super::entry::{index, log_term, term};
use super::store::{Failure, Members, Snapshot, Store, write_snapshot};

/// A copy of the state, from which a snapshot is built.
pub(crate) struct Builder {
    store: Store,
    snapshot: Snapshot,
    digest: u64,
}

impl Snapshot {
    fn to_library(&self) -> openraft::Snapshot<Types> {
        let snapshot = Box::new(Cursor::new(self.data.to_vec()));
        openraft::Snapshot { meta: self.meta.clone(), snapshot }
    }
}

impl Store {
    /// Saves a snapshot durably. Returns `false` without saving if a newer one already exists.
    async fn save_snapshot(&self, snapshot: Snapshot) -> Result<bool, Failure> {
        let last = |of: &Snapshot| of.meta.last_log_id;
        if self.state().snapshot.as_ref().is_some_and(|held| last(held) > last(&snapshot)) {
            return Ok(false);
        }
        self.state().snapshot = Some(snapshot.clone());
        self.save(|effects| write_snapshot(&snapshot, effects)).await?;
        Ok(true)
    }

    fn apply_one(&self, entry: openraft::Entry<Types>) -> Reply {
        let mut state = self.state();
        let (at, id) = (index(Some(entry.log_id)), entry.log_id);
        let mut reply = Reply::Ok { response: Response::Changed, index: at, path: ReadPath::Log };
        match entry.payload {
            EntryPayload::Normal(data) => {
                let command =
                    Command::decode(&data).expect("the command was encoded by this adapter");
                reply = state.machine.apply(at, &command);
            }
            EntryPayload::Membership(members) => state.members = Members::new(Some(id), members),
            EntryPayload::Blank => {}
        }
        state.applied = Some(id);
        let (term, digest) = (term(&id.leader_id), state.machine.digest());
        self.host.emit(RaftEvent::Apply { index: at, term, digest });
        reply
    }

    /// Wakes the tasks that are waiting for an index to be applied, and publishes the new status.
    fn notify_applied(&self) {
        self.progress.notify_waiters();
        self.publish_status();
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId<NodeId>>, Members), Failure> {
        let state = self.state();
        Ok((state.applied, state.members.clone()))
    }

    async fn apply<I: IntoIterator<Item = openraft::Entry<Types>>>(
        &mut self,
        entries: I,
    ) -> Result<Vec<Reply>, Failure> {
        let replies = entries.into_iter().map(|entry| self.apply_one(entry)).collect();
        self.notify_applied();
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let state = self.state();
        let meta = SnapshotMeta {
            last_log_id: state.applied,
            last_membership: state.members.clone(),
            snapshot_id: index(state.applied).to_string(),
        };
        let snapshot = Snapshot { meta, data: state.machine.encode(0).into() };
        Builder { store: self.clone(), snapshot, digest: state.machine.digest() }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, Failure> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, ()>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), Failure> {
        let snapshot = Snapshot { meta: meta.clone(), data: snapshot.into_inner().into() };
        self.state().restore(&snapshot);
        let (index, term) = (index(meta.last_log_id), log_term(meta.last_log_id));
        let digest = self.state().machine.digest();
        self.host.emit(RaftEvent::SnapshotInstalled { index, term, digest });
        self.report_entries(index);
        self.report_membership(0);
        self.notify_applied();
        self.save_snapshot(snapshot).await?;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<openraft::Snapshot<Types>>, Failure> {
        Ok(self.state().snapshot.as_ref().map(Snapshot::to_library))
    }
}

impl RaftSnapshotBuilder<Types> for Builder {
    async fn build_snapshot(&mut self) -> Result<openraft::Snapshot<Types>, Failure> {
        let Builder { store, snapshot, digest } = self;
        if store.save_snapshot(snapshot.clone()).await? {
            let last = snapshot.meta.last_log_id;
            let (index, term) = (index(last), log_term(last));
            store.host.emit(RaftEvent::SnapshotTaken { index, term, digest: *digest });
        }
        Ok(snapshot.to_library())
    }
}
