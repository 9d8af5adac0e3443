//! The test suite for the `Storage` trait in `raft` 0.7.
//!
//! That trait is read-only, so the suite also needs an implementation of [`WritableStorage`].

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::storage::MemStorage;
use raft::{GetEntriesContext, Storage, StorageError};
use squall_environment::RngStream;

use crate::model::{ModelLog, StorageContents, StorageModel};
use crate::run::{StorageDriver, run};
use crate::{Effects, Error, FaultCounts, StorageTestOptions, StorageViolation};

/// The write operations of a `raft::Storage` under test. Each method should return an error if the
/// disk fails.
pub trait WritableStorage: Storage {
    /// Durably saves the entries and hard state of a `Ready`. The entries replace any existing ones
    /// from their first index onward.
    fn save(&mut self, entries: &[Entry], state: &HardState) -> Result<(), Error>;
    /// Durably replaces the log with a snapshot, and sets the commit index to the snapshot's index.
    fn install(&mut self, snapshot: &Snapshot) -> Result<(), Error>;
    /// Discards the entries before index `first`, which is committed. The change does not have to
    /// be durable until the next `save` or `install` returns.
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
pub fn check<S: WritableStorage>(
    open: impl Fn(&Effects<()>) -> Result<S, Error>,
    options: StorageTestOptions,
    seed: u64,
) -> Result<FaultCounts, StorageViolation> {
    run(|effects| open(effects).map(OpenStorage), options, seed)
}

impl WritableStorage for MemStorage {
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

struct OpenStorage<S>(S);

#[derive(Debug)]
enum Call {
    Save { first: u64, count: u64, term: u64, vote: u64, commit: u64 },
    Install { index: u64, term: u64 },
    Compact { first: u64 },
}

impl<S: WritableStorage> StorageDriver for OpenStorage<S> {
    type Call = Call;

    fn generate(model: &mut StorageModel, rng: &mut RngStream) -> Call {
        let (commit, term, log) =
            (model.current.committed(), model.current.vote.0, &model.current.log);
        match rng.uniform_below(10) {
            0 if commit > log.base => {
                let last = log.base + rng.uniform_below(commit - log.base);
                model.purge(last, log.term(last));
                Call::Compact { first: last + 1 }
            }
            // The snapshot's index may fall inside a log that conflicts with it.
            1 if term > log.term(log.last()) => {
                let index = commit + 1 + rng.uniform_below(8);
                model.truncate(commit + 1);
                model.purge(index, term);
                model.change(|now| now.commit = Some(index));
                Call::Install { index, term }
            }
            _ => generate_save(model, rng),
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

    fn read(&mut self, rng: &mut RngStream) -> Result<StorageContents, Error> {
        let (first, last) = (self.0.first_index()?, self.0.last_index()?);
        let term = |index| {
            let term = self.0.term(index);
            term.map_err(|error| {
                format!(
                    "term({index}) failed although the log holds entries {first}..={last}: \
                     {error}"
                )
            })
        };
        let base = first.checked_sub(1).ok_or("first_index() returned 0")?;
        let terms = (first..=last).map(term).collect::<Result<_, _>>()?;
        let log = ModelLog { base, base_term: term(base)?, terms };
        let HardState { term, vote, commit, .. } = self.0.initial_state()?.hard_state;
        if !(base..=last).contains(&commit) {
            // The library would panic at startup, in `load_state`.
            return Err(format!(
                "the commit index {commit} is outside the log's range, {base}..={last}"
            )
            .into());
        }
        if last >= first {
            check_entry_reads(&self.0, &log, rng)?;
        }
        Ok(StorageContents { log, vote: (term, vote), commit: Some(commit) })
    }
}

fn generate_save(model: &mut StorageModel, rng: &mut RngStream) -> Call {
    let now = &model.current;
    let (commit, last) = (now.committed(), now.log.last());
    let term = now.vote.0.max(now.log.term(last)).max(1) + rng.uniform_below(2);
    let vote = if term == now.vote.0 && now.vote.1 > 0 { now.vote.1 } else { rng.uniform_below(4) };
    let count = rng.uniform_below(4);
    let replaces = count > 0 && term > now.log.term(last);
    let first = last + 1 - if replaces { rng.uniform_below(last + 1 - commit) } else { 0 };
    let commit = commit + rng.uniform_below(first + count - commit);
    model.truncate(first);
    model.append(count, term);
    model.change(|now| (now.vote, now.commit) = ((term, vote), Some(commit)));
    Call::Save { first, count, term, vote, commit }
}

/// Checks the results of `Storage::entries` for the whole log, a random range, a size-limited range
/// and a compacted index.
fn check_entry_reads(
    storage: &impl Storage,
    log: &ModelLog,
    rng: &mut RngStream,
) -> Result<(), Error> {
    let read = |low, high, max| storage.entries(low, high, max, GetEntriesContext::empty(false));
    let (first, end) = (log.base + 1, log.last() + 1);
    let low = first + rng.uniform_below(end - first);
    let high = low + 1 + rng.uniform_below(end - low);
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
