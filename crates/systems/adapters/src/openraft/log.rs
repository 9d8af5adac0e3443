//! Implements `openraft`'s log storage traits.

use std::fmt::Debug;
use std::ops::RangeBounds;

use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{Entry, LogId, RaftLogReader, Vote};
use squall_kit::{Snapshot, Wal};
use squall_system::{Effects, Halt, HaltReason, NodeId, RaftEvent};

use super::entry::{from_disk, index, log_id, term, to_disk};
use super::store::{COMMITTED, Failure, GRANTED, Store};
use super::{Message, Types, Workarounds};

impl Store {
    /// Appends records to the WAL, fsyncs it, and reports the new durable state.
    async fn write(&self, push: impl FnOnce(&mut Wal, &Effects<Message>)) -> Result<(), Failure> {
        self.publish_status();
        self.save(|effects| {
            let journal = &mut self.state().journal;
            push(journal, effects);
            journal.sync(effects);
        })
        .await?;
        let state = self.state();
        let (term, commit) = (state.log.term, state.log.commit);
        let (vote, last_index) = (state.vote().leader_id.node_id, state.last_index());
        self.host.emit(RaftEvent::Persisted { term, vote, commit, last_index });
        Ok(())
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<Types>>, Failure> {
        let state = self.state();
        // The library's indexes start at 0.
        let entries = state.entries_after(0).filter(|(index, _)| range.contains(&(index - 1)));
        Ok(entries.map(|(index, entry)| from_disk(index, entry)).collect())
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Store;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, Failure> {
        let state = self.state();
        let base = &state.log.snapshot;
        Ok(LogState {
            last_purged_log_id: log_id(base.index, base.term),
            last_log_id: state.last_log_id(),
        })
    }

    async fn get_log_reader(&mut self) -> Store {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<NodeId>) -> Result<(), Failure> {
        let (term, node) = (term(&vote.leader_id), vote.leader_id.node_id);
        let kind = if vote.committed { COMMITTED } else { GRANTED };
        self.state().log.term = term;
        self.state().log.vote = kind;
        if !vote.committed {
            self.host.emit(RaftEvent::Vote { term, candidate: node });
        }
        self.report_role();
        self.write(|journal, effects| journal.write_vote(term, kind, effects)).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<NodeId>>, Failure> {
        let state = self.state();
        Ok((state.log.vote != 0).then(|| state.vote()))
    }

    /// The library treats this method as optional. But unless the commit index is durable, a
    /// restarted leader serves reads that miss acknowledged writes.
    async fn save_committed(&mut self, committed: Option<LogId<NodeId>>) -> Result<(), Failure> {
        let index = index(committed);
        self.write(|journal, effects| journal.write_commit(index, effects)).await?;
        // Report the commit only now, because no client can observe it earlier.
        self.state().log.commit = index;
        self.host.emit(RaftEvent::Commit { index });
        self.publish_status();
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<NodeId>>, Failure> {
        let state = self.state();
        let index = state.log.commit;
        Ok(state.entry(index).and_then(|entry| log_id(index, entry.term)))
    }

    async fn append<I: IntoIterator<Item = Entry<Types>>>(
        &mut self,
        entries: I,
        callback: LogFlushed<Types>,
    ) -> Result<(), Failure> {
        let first = self.state().last_index() + 1;
        let entries = (first..).zip(entries).map(|(next, entry)| {
            let given = index(Some(entry.log_id));
            if given != next {
                let detail =
                    format!("the library appended entry {given}, but the next index is {next}");
                self.host.effects().halt(Halt { reason: HaltReason::Inconsistent, detail });
            }
            to_disk(&entry)
        });
        let entries: Vec<_> = entries.collect();
        self.state().log.log.extend(entries.iter().cloned());
        self.report_entries(first - 1);
        self.write(|journal, effects| journal.write_entries(first, &entries, effects)).await?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<NodeId>) -> Result<(), Failure> {
        let from = index(Some(from));
        self.host.emit(RaftEvent::Truncate { from });
        let kept = from - self.state().log.snapshot.index - 1;
        self.state().log.log.truncate(kept as usize);
        self.report_membership(0);
        self.write(|journal, effects| journal.write_entries(from, &[], effects)).await
    }

    async fn purge(&mut self, upto: LogId<NodeId>) -> Result<(), Failure> {
        let (last, term) = (index(Some(upto)), term(&upto.leader_id));
        if self.workarounds >= Workarounds::Purge {
            self.applied(last).await;
        }
        {
            let state = &mut *self.state();
            let gone = (last - state.log.snapshot.index).min(state.log.log.len() as u64);
            state.log.log.drain(..gone as usize);
            state.log.snapshot = Snapshot { index: last, term, ..Snapshot::default() };
        }
        self.host.emit(RaftEvent::Compact { first_index: last + 1 });
        self.publish_status();
        self.save(|effects| {
            let state = &mut *self.state();
            state.journal = Wal::rewrite(&state.log, effects);
        })
        .await
    }
}
