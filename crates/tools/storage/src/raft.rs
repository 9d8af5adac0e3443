//! The test suite for the `Storage` trait in `raft` 0.7.
//!
//! That trait is read-only, so the suite also needs an implementation of [`WritableStorage`].

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::storage::MemStorage;
use raft::{GetEntriesContext, Storage, StorageError};
use squall_sim::Stream;

use crate::model::{Contents, Log, Model};
use crate::run::{Driver, run};
use crate::{Counts, Effects, Error, Options, Violation};

/// The write operations of a `raft::Storage` under test. Each method should return an error if the
/// disk fails.
pub trait Subject: Storage {
    /// Durably saves the entries and hard state of a `Ready`. The entries replace any existing ones
    /// from their first index onward.
    fn save(&mut self, entries: &[Entry], state: &HardState) -> Result<(), Error>;
    /// Durably replaces the log with a snapshot, and sets the commit index to the snapshot's index.
    fn install(&mut self, snapshot: &Snapshot) -> Result<(), Error>;
    /// Discards the entries before the committed index `first`. This only has to be durable after
    /// the next `save` or `install`.
    fn compact(&mut self, first: u64) -> Result<(), Error>;
}

/// Runs the suite with one seed.
///
/// `open` opens the storage on the simulated disk, which is initially empty, and is called again
/// after every crash.
///
/// # Errors
///
/// Returns the first violation found.
///
/// # Example
///
/// The suite finds that `MemStorage` forgets the term of the last compacted entry:
///
/// ```
/// use raft::storage::MemStorage;
/// use squall_storage::StorageTestOptions;
///
/// let options = StorageTestOptions::fault_free();
/// let result = squall_storage::raft::check(|_| Ok(MemStorage::new()), options, 0);
/// assert!(result.unwrap_err().message.ends_with("log compacted"));
/// ```
pub fn check<S: Subject>(
    open: impl Fn(&Effects<()>) -> Result<S, Error>,
    options: Options,
    seed: u64,
) -> Result<Counts, Violation> {
    run(|effects| open(effects).map(Opened), options, seed)
}

impl Subject for MemStorage {
    fn save(&mut self, entries: &[Entry], state: &HardState) -> Result<(), Error> {
        self.wl().set_hardstate(state.clone());
        Ok(self.wl().append(entries)?)
    }

    fn install(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        Ok(self.wl().apply_snapshot(snapshot.clone())?)
    }

    fn compact(&mut self, first: u64) -> Result<(), Error> {
        Ok(self.wl().compact(first)?)
    }
}

struct Opened<S>(S);

#[derive(Debug)]
enum Call {
    Save { first: u64, count: u64, term: u64, vote: u64, commit: u64 },
    Install { index: u64, term: u64 },
    Compact { first: u64 },
}

impl<S: Subject> Driver for Opened<S> {
    type Call = Call;

    fn draw(model: &mut Model, stream: &mut Stream) -> Call {
        let (commit, term, log) = (model.now.committed(), model.now.vote.0, &model.now.log);
        match stream.below(10) {
            0 if commit > log.base => {
                let last = log.base + stream.below(commit - log.base);
                model.purge(last, log.term(last));
                Call::Compact { first: last + 1 }
            }
            // The snapshot's index may fall inside a log that conflicts with it.
            1 if term > log.term(log.last()) => {
                let index = commit + 1 + stream.below(8);
                model.truncate(commit + 1);
                model.purge(index, term);
                model.change(|now| now.commit = Some(index));
                Call::Install { index, term }
            }
            _ => draw_save(model, stream),
        }
    }

    fn is_durable(call: &Call) -> bool {
        !matches!(call, Call::Compact { .. })
    }

    fn call(&mut self, call: &Call) -> Result<(), Error> {
        match *call {
            Call::Save { first, count, term, vote, commit } => {
                let entries: Vec<_> = (first..first + count).map(|at| entry(at, term)).collect();
                self.0.save(&entries, &HardState { term, vote, commit, ..HardState::default() })
            }
            Call::Install { index, term } => {
                let mut snapshot = Snapshot::default();
                let meta = snapshot.mut_metadata();
                (meta.index, meta.term) = (index, term);
                meta.set_conf_state(ConfState::from((vec![1], vec![])));
                self.0.install(&snapshot)
            }
            Call::Compact { first } => self.0.compact(first),
        }
    }

    fn read(&mut self, stream: &mut Stream) -> Result<Contents, Error> {
        let (first, last) = (self.0.first_index()?, self.0.last_index()?);
        let term = |index| {
            let term = self.0.term(index);
            term.map_err(|error| {
                format!("term({index}) failed for the log {first}..={last}: {error}")
            })
        };
        let base = first.checked_sub(1).ok_or("first_index() returned 0")?;
        let terms = (first..=last).map(term).collect::<Result<_, _>>()?;
        let log = Log { base, base_term: term(base)?, terms };
        let HardState { term, vote, commit, .. } = self.0.initial_state()?.hard_state;
        if !(base..=last).contains(&commit) {
            // The library would panic at startup, in `load_state`.
            return Err(format!("the commit index {commit} is outside {base}..={last}").into());
        }
        if last >= first {
            read_entries(&self.0, &log, stream)?;
        }
        Ok(Contents { log, vote: (term, vote), commit: Some(commit) })
    }
}

fn draw_save(model: &mut Model, stream: &mut Stream) -> Call {
    let now = &model.now;
    let (commit, last) = (now.committed(), now.log.last());
    let term = now.vote.0.max(now.log.term(last)).max(1) + stream.below(2);
    let vote = if term == now.vote.0 && now.vote.1 > 0 { now.vote.1 } else { stream.below(4) };
    let count = stream.below(4);
    let replaces = count > 0 && term > now.log.term(last);
    let first = last + 1 - if replaces { stream.below(last + 1 - commit) } else { 0 };
    let commit = commit + stream.below(first + count - commit);
    model.truncate(first);
    model.append(count, term);
    model.change(|now| (now.vote, now.commit) = ((term, vote), Some(commit)));
    Call::Save { first, count, term, vote, commit }
}

/// Checks `entries` for the whole log, a random range, a size-limited range and a compacted index.
fn read_entries(storage: &impl Storage, log: &Log, stream: &mut Stream) -> Result<(), Error> {
    let read = |low, high, max| storage.entries(low, high, max, GetEntriesContext::empty(false));
    let (first, end) = (log.base + 1, log.last() + 1);
    let low = first + stream.below(end - first);
    let high = low + 1 + stream.below(end - low);
    for (low, high, max) in [(first, end, None), (low, high, None), (low, high, Some(0))] {
        let expected = low..max.map_or(high, |_| low + 1);
        let entries = expected.clone().map(|index| entry(index, log.term(index)));
        if !entries.eq(read(low, high, max)?) {
            return Err(format!(
                "entries({low}, {high}, {max:?}) did not return the saved entries \
                     {expected:?}"
            )
            .into());
        }
    }
    if log.base > 0 && read(log.base, end, None) != Err(StorageError::Compacted.into()) {
        return Err(format!(
            "entries({}, {end}) must fail with `StorageError::Compacted`",
            log.base
        )
        .into());
    }
    Ok(())
}

/// Builds the entry for an index and term. Payloads range from empty to larger than a sector.
fn entry(index: u64, term: u64) -> Entry {
    let data = format!("{index} of {term};").repeat((index + term) as usize % 5 * 20);
    Entry { index, term, data: data.into_bytes().into(), ..Entry::default() }
}
