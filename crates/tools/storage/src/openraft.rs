//! The test suite for `RaftLogStorage` in `openraft` 0.9.
//!
//! The trait requires a vote to be durable when `save_vote` returns, and entries to be durable when
//! their callback is invoked. Writes must not be reordered, so any other write must be durable by
//! the time the next vote or append is. The log must never have a gap.
//!
//! openraft numbers entries from 0, but violation messages use the model's indexes, which start at
//! 1.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{
    CommittedLeaderId, LogId, LogIdOptionExt, RaftLogId, RaftLogReader, RaftTypeConfig, Vote,
};
use squall_environment::RngStream;

use crate::model::{ModelLog, StorageContents, StorageModel};
use crate::run::{StorageDriver, run};
use crate::{Effects, Error, FaultCounts, StorageTestOptions, StorageViolation};

/// The number of times a call may return `Pending` before it is considered stuck.
const MAX_POLLS: u32 = 10_000;

/// Runs the suite with one seed.
///
/// `open` opens the storage on the simulated disk, which is initially empty, and is called again
/// after every crash. `entry` builds the entry with a given log ID; its payload should depend on
/// the ID, so that mixed-up entries are detected.
///
/// # Errors
///
/// Returns the first violation found.
pub fn check<C, S>(
    open: impl Fn(&Effects<()>) -> Result<S, Error>,
    entry: fn(LogId<C::NodeId>) -> C::Entry,
    options: StorageTestOptions,
    seed: u64,
) -> Result<FaultCounts, StorageViolation>
where
    C: RaftTypeConfig<NodeId: From<u64>, Entry: PartialEq>,
    S: RaftLogStorage<C>,
{
    let open = |effects: &Effects<()>| {
        let mut storage = open(effects)?;
        Ok(OpenStorage { reader: block_on(storage.get_log_reader())?, storage, entry })
    };
    run::<OpenStorage<C, S>>(open, options, seed)
}

struct OpenStorage<C: RaftTypeConfig, S: RaftLogStorage<C>> {
    storage: S,
    /// A long-lived log reader, like the one a replication task holds. Reusing it checks that a
    /// reader sees writes made after its creation.
    reader: S::LogReader,
    entry: fn(LogId<C::NodeId>) -> C::Entry,
}

#[derive(Debug)]
enum Call {
    SaveVote { term: u64, committed: bool },
    SaveCommitted { index: u64, term: u64 },
    Append { first: u64, count: u64, term: u64 },
    Truncate { index: u64, term: u64 },
    Purge { index: u64, term: u64 },
}

impl<C, S> StorageDriver for OpenStorage<C, S>
where
    C: RaftTypeConfig<NodeId: From<u64>, Entry: PartialEq>,
    S: RaftLogStorage<C>,
{
    type Call = Call;

    fn generate(model: &mut StorageModel, rng: &mut RngStream) -> Call {
        let StorageContents { log, vote: (term, committed), .. } = model.current.clone();
        let (commit, last) = (model.current.committed(), log.last());
        let kind = if committed == 1 { rng.uniform_below(12) } else { 0 };
        let mut after = |low: u64, high: u64| low + 1 + rng.uniform_below(high - low);
        match kind {
            0..3 => {
                let committed = committed == 0 && term > 0;
                let term = term + u64::from(!committed);
                model.change(|now| now.vote = (term, committed.into()));
                Call::SaveVote { term, committed }
            }
            3 if commit < last => {
                let index = after(commit, last);
                model.change(|now| now.commit = Some(index));
                Call::SaveCommitted { index, term: log.term(index) }
            }
            4..8 if commit < last && log.term(last) < term => {
                let index = after(commit, last);
                model.truncate(index);
                Call::Truncate { index, term: log.term(index) }
            }
            // Installing a leader's snapshot may purge past the end of the log.
            8 => {
                let index = after(log.base, last + 3);
                let term = if index > last { term } else { log.term(index) };
                model.purge(index, term);
                Call::Purge { index, term }
            }
            _ => {
                let count = after(0, 4);
                model.append(count, term);
                Call::Append { first: last + 1, count, term }
            }
        }
    }

    fn is_durable(call: &Call) -> bool {
        matches!(call, Call::SaveVote { .. } | Call::Append { .. })
    }

    fn call(&mut self, call: &Call) -> Result<(), Error> {
        let OpenStorage { storage, entry, .. } = self;
        let result = match *call {
            Call::SaveVote { term, committed } => {
                block_on(storage.save_vote(&vote(term, committed)))
            }
            Call::SaveCommitted { index, term } => {
                block_on(storage.save_committed(Some(id(index, term))))
            }
            Call::Append { first, count, term } => {
                let entries = (first..first + count).map(|index| entry(id(index, term)));
                block_on(storage.blocking_append(entries.collect::<Vec<_>>()))
            }
            Call::Truncate { index, term } => block_on(storage.truncate(id(index, term))),
            Call::Purge { index, term } => block_on(storage.purge(id(index, term))),
        };
        Ok(result??)
    }

    fn read(&mut self, rng: &mut RngStream) -> Result<StorageContents, Error> {
        let state = block_on(self.storage.get_log_state())??;
        let base = state.last_purged_log_id.next_index();
        let base_term = state.last_purged_log_id.as_ref().map_or(0, |id| id.leader_id.term);
        let entries = block_on(self.storage.try_get_log_entries(base..))??;
        let terms = entries.iter().map(|entry| entry.get_log_id().leader_id.term).collect();
        let log = ModelLog { base, base_term, terms };
        for (index, found) in (base + 1..).zip(&entries) {
            if *found != (self.entry)(id(index, log.term(index))) {
                return Err(format!(
                    "entry {index} is missing or differs from what was appended: found {found}"
                )
                .into());
            }
        }
        if state.last_log_id != (log.last() > 0).then(|| id(log.last(), log.term(log.last()))) {
            return Err(format!(
                "last_log_id {:?} does not match the end of {log:?}",
                state.last_log_id
            )
            .into());
        }
        let high = rng.uniform_below(entries.len() as u64 + 1);
        let low = rng.uniform_below(high + 1);
        let part = block_on(self.reader.try_get_log_entries(base + low..base + high))??;
        if part[..] != entries[low as usize..high as usize] {
            return Err(format!(
                "the log reader returned the wrong entries for positions {low}..{high} of \
                     {log:?}"
            )
            .into());
        }
        let found = block_on(self.storage.read_vote())??.unwrap_or(vote(0, false));
        let (term, committed) = (found.leader_id.term, found.committed);
        if found != vote(term, committed) {
            return Err(
                format!("`read_vote` returned {found}, but that vote was never saved").into()
            );
        }
        let commit = block_on(self.storage.read_committed())??.map(|id| id.index + 1);
        Ok(StorageContents { log, vote: (term, committed.into()), commit })
    }
}

/// Returns the ID of the leader for `term`. Leadership rotates among three nodes.
fn leader<N: From<u64>>(term: u64) -> N {
    N::from(term % 3)
}

fn vote<N: openraft::NodeId + From<u64>>(term: u64, committed: bool) -> Vote<N> {
    Vote { committed, ..Vote::new(term, leader(term)) }
}

fn id<N: openraft::NodeId + From<u64>>(index: u64, term: u64) -> LogId<N> {
    LogId::new(CommittedLeaderId::new(term, leader(term)), index - 1)
}

/// Polls a future to completion. The simulated disk never blocks, so no executor is needed.
fn block_on<T>(call: impl Future<Output = T>) -> Result<T, Error> {
    let mut call = pin!(call);
    for _ in 0..MAX_POLLS {
        if let Poll::Ready(result) = call.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return Ok(result);
        }
    }
    Err("the storage call never completed, or its callback was never invoked".into())
}
