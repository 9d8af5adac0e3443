//! A test storage for both libraries: an in-memory log backed by an engine, with an optional
//! injected bug.

use std::cell::RefCell;
use std::io::Cursor;
use std::ops::RangeBounds;
use std::rc::Rc;

use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{AnyError, EntryPayload, LeaderId, LogId, RaftLogReader, StorageIOError, Vote};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use squall_kit::Recovered;
use squall_storage::Error;
use squall_storage::raft::Subject;

use crate::Flaw;
use crate::engines::{Engine, entry};

openraft::declare_raft_types!(pub(crate) Types: D = Vec<u8>);

type Failure = openraft::StorageError<u64>;

#[derive(Clone)]
pub(crate) struct Store {
    engine: Rc<RefCell<Engine>>,
    held: Rc<RefCell<Recovered>>,
    flaw: Flaw,
}

impl Store {
    pub(crate) fn new((engine, held): (Engine, Recovered), flaw: Flaw) -> Store {
        Store { engine: Rc::new(engine.into()), held: Rc::new(held.into()), flaw }
    }

    fn write(&self, syncs: bool, change: impl FnOnce(&mut Recovered)) -> Result<(), Error> {
        let new = &mut *self.held.borrow_mut();
        let old = new.clone();
        change(new);
        let forgets =
            self.flaw == if old.log == new.log { Flaw::VoteNotSynced } else { Flaw::LogNotSynced };
        let written = self.engine.borrow_mut().write(&old, new, syncs && !forgets);
        if self.flaw == Flaw::ErrorIgnored { Ok(()) } else { written }
    }

    fn drop_through(&self, index: u64, term: u64) -> Result<(), Error> {
        let gone = (index - self.held.borrow().snapshot.index) as usize;
        let drain = |held: &mut Recovered| drop(held.log.drain(..gone.min(held.log.len())));
        if self.flaw == Flaw::PurgeInTwoSteps {
            self.write(true, drain)?;
        }
        self.write(false, |held| {
            if self.flaw != Flaw::PurgeInTwoSteps {
                drain(held);
            }
            held.snapshot.index = index;
            held.snapshot.term = if self.flaw == Flaw::BaseTermLost { 0 } else { term };
        })
    }

    fn place(&self, index: u64) -> raft::Result<usize> {
        let place = index.checked_sub(self.first_index()?);
        place.map(|place| place as usize).ok_or(StorageError::Compacted.into())
    }

    fn log_id(&self, index: u64) -> Option<LogId<u64>> {
        Some(LogId::new(unpack(self.term(index).ok()?), index.checked_sub(1)?))
    }
}

impl Subject for Store {
    fn save(&mut self, entries: &[Entry], state: &HardState) -> Result<(), Error> {
        let kept = entries.first().map_or(Ok(usize::MAX), |first| self.place(first.index))?;
        self.write(true, |held| {
            held.log.truncate(kept);
            held.log.extend(entries.iter().map(|new| entry(new.term, &new.data)));
            (held.term, held.vote, held.commit) = (state.term, state.vote, state.commit);
        })
    }

    fn install(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        let meta = snapshot.get_metadata();
        self.write(true, |held| {
            (held.snapshot.index, held.snapshot.term) = (meta.index, meta.term);
            (held.commit, held.log) = (meta.index, Vec::new());
        })
    }

    fn compact(&mut self, first: u64) -> Result<(), Error> {
        self.drop_through(first - 1, self.term(first - 1)?)
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let Recovered { term, vote, commit, .. } = *self.held.borrow();
        let state = HardState { term, vote, commit, ..HardState::default() };
        Ok(RaftState::new(state, ConfState::default()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let high = if self.flaw == Flaw::ReadsToTheEnd { self.last_index()? + 1 } else { high };
        let log = &self.held.borrow().log[self.place(low)?..self.place(high)?];
        let entries = (low..).zip(log).map(|(index, held)| Entry {
            index,
            term: held.term,
            data: held.data.clone(),
            ..Entry::default()
        });
        let mut entries = entries.collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let held = self.held.borrow();
        if index == held.snapshot.index {
            return Ok(held.snapshot.term);
        }
        Ok(held.log.get(self.place(index)?).ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.held.borrow().snapshot.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.first_index()? - 1 + self.held.borrow().log.len() as u64)
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> Result<Vec<openraft::Entry<Types>>, Failure> {
        let held = self.held.borrow();
        let log = (held.snapshot.index..).zip(&held.log).skip_while(|(at, _)| !range.contains(at));
        let log = log.filter(|(at, _)| range.contains(at) || self.flaw == Flaw::ReadsToTheEnd);
        let entries = log.map(|(index, held)| openraft::Entry {
            log_id: LogId::new(unpack(held.term), index),
            payload: EntryPayload::Normal(held.data.to_vec()),
        });
        Ok(entries.collect())
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Store;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, Failure> {
        let last_purged_log_id = self.log_id(self.held.borrow().snapshot.index);
        Ok(LogState { last_purged_log_id, last_log_id: self.log_id(self.last_index().unwrap()) })
    }

    async fn get_log_reader(&mut self) -> Store {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<(), Failure> {
        let vote = (pack(vote.leader_id), vote.committed.into());
        self.write(true, |held| (held.term, held.vote) = vote).map_err(failure)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>, Failure> {
        let Recovered { term, vote, .. } = *self.held.borrow();
        Ok((term > 0).then(|| Vote { leader_id: unpack(term), committed: vote == 1 }))
    }

    async fn save_committed(&mut self, id: Option<LogId<u64>>) -> Result<(), Failure> {
        self.write(false, |held| held.commit = id.map_or(0, |id| id.index + 1)).map_err(failure)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<u64>>, Failure> {
        Ok(self.log_id(self.held.borrow().commit))
    }

    async fn append<I: IntoIterator<Item = openraft::Entry<Types>>>(
        &mut self,
        entries: I,
        callback: LogFlushed<Types>,
    ) -> Result<(), Failure> {
        let entries = entries.into_iter().map(|new| {
            let EntryPayload::Normal(data) = new.payload else {
                panic!("the tests only append normal entries")
            };
            entry(pack(new.log_id.leader_id), &data)
        });
        self.write(true, |held| held.log.extend(entries)).map_err(failure)?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Result<(), Failure> {
        let kept = self.place(from.index + 1).unwrap();
        self.write(false, |held| held.log.truncate(kept)).map_err(failure)
    }

    async fn purge(&mut self, last: LogId<u64>) -> Result<(), Failure> {
        self.drop_through(last.index + 1, pack(last.leader_id)).map_err(failure)
    }
}

/// Packs a term and a node ID into one number.
fn pack(leader: LeaderId<u64>) -> u64 {
    leader.term * 100 + leader.node_id
}

fn unpack(term: u64) -> LeaderId<u64> {
    LeaderId::new(term / 100, term % 100)
}

fn failure(error: Error) -> Failure {
    StorageIOError::write(AnyError::error(error)).into()
}
