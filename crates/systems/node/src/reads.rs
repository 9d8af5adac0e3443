//! Linearizable reads without a log entry (*thesis §6.4*).
//!
//! A round of heartbeats confirms an index for a read, and the read is answered when that index is
//! applied. All reads that arrive before one flush share one round. The library silently drops a
//! round that it cannot serve, so the round is tried again, each time under a new name. Names are
//! unique over nodes, restarts and retries, so that a late answer to an old attempt is not taken
//! for an answer to a new one.

use std::collections::VecDeque;

use squall_system::{Key, Nanos, NodeId, ReadPath, RequestId};

/// Bytes of a name that belong to a start of a node.
const START_BYTES: usize = 16;

/// The start of a node that a name of an attempt belongs to, and the attempt's number; `None` if it is
/// no such name.
pub(crate) fn name_parts(name: &[u8]) -> Option<(&[u8], u64)> {
    let (start, number) = name.split_at_checked(START_BYTES)?;
    Some((start, u64::from_le_bytes(number.try_into().ok()?)))
}

/// A read that waits.
pub(crate) struct PendingRead {
    /// The request to be answered.
    pub(crate) request: RequestId,
    /// What is read.
    pub(crate) key: Key,
    /// The tick at which it is given up.
    pub(crate) deadline: u64,
}

/// One attempt to get a round confirmed.
#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    /// Counts the attempts since the node started; the attempt is named by it.
    pub(crate) number: u64,
    /// When it began, by the node's clock.
    pub(crate) at: Nanos,
    /// In which term.
    pub(crate) term: u64,
    /// Whether the node led then.
    pub(crate) leads: bool,
}

struct Round {
    reads: Vec<PendingRead>,
    attempts: Vec<Attempt>,
    /// The tick of the next attempt.
    retry: u64,
}

struct ConfirmedReads {
    index: u64,
    path: ReadPath,
    reads: Vec<PendingRead>,
}

/// The waiting reads of one node.
pub(crate) struct Reads {
    prefix: [u8; START_BYTES],
    last_number: u64,
    fresh: Vec<PendingRead>,
    rounds: VecDeque<Round>,
    confirmed: VecDeque<ConfirmedReads>,
}

impl Reads {
    pub(crate) fn new(id: NodeId, nonce: u64) -> Self {
        let mut prefix = [0; START_BYTES];
        prefix[..8].copy_from_slice(&id.to_le_bytes());
        prefix[8..].copy_from_slice(&nonce.to_le_bytes());
        Reads {
            prefix,
            last_number: 0,
            fresh: Vec::new(),
            rounds: VecDeque::new(),
            confirmed: VecDeque::new(),
        }
    }

    /// Lets a read wait for the next round.
    pub(crate) fn push(&mut self, read: PendingRead) {
        let last = self.fresh.last().map_or(0, |last| last.deadline);
        assert!(last <= read.deadline, "a deadline of {} after one of {last}", read.deadline);
        self.fresh.push(read);
    }

    /// Whether a read waits for a round to begin.
    pub(crate) fn has_new(&self) -> bool {
        !self.fresh.is_empty()
    }

    /// How many reads wait.
    pub(crate) fn len(&self) -> usize {
        let asked = self.rounds.iter().map(|round| round.reads.len());
        let confirmed = self.confirmed.iter().map(|confirmed| confirmed.reads.len());
        self.fresh.len() + asked.chain(confirmed).sum::<usize>()
    }

    /// The number of the last attempt.
    pub(crate) fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Begins a round for all reads that wait for one, and returns its name.
    pub(crate) fn begin(&mut self, retry: u64, at: Nanos, term: u64, leads: bool) -> Vec<u8> {
        let reads = std::mem::take(&mut self.fresh);
        assert!(!reads.is_empty(), "a round begins for no read");
        let attempt = self.attempt(at, term, leads);
        self.rounds.push_back(Round { reads, attempts: vec![attempt], retry });
        self.assert_rounds();
        self.name(attempt.number)
    }

    /// Gives a round that was not answered by `tick` a further name, and returns it.
    pub(crate) fn retry(
        &mut self,
        tick: u64,
        next: u64,
        (at, term, leads): (Nanos, u64, bool),
    ) -> Option<Vec<u8>> {
        assert!(next > tick, "a round would be tried again at tick {next}, for ever");
        let position = self.rounds.iter().position(|round| round.retry <= tick)?;
        let attempt = self.attempt(at, term, leads);
        let round = &mut self.rounds[position];
        round.retry = next;
        round.attempts.push(attempt);
        Some(self.name(attempt.number))
    }

    /// Takes the library's answer to the attempt called `name`.
    pub(crate) fn confirm(&mut self, name: &[u8], index: u64) -> Option<Attempt> {
        let (_, number) = name_parts(name).filter(|(start, _)| *start == self.prefix)?;
        let is_it = |attempt: &Attempt| attempt.number == number;
        let position = self.rounds.iter().position(|round| round.attempts.iter().any(is_it))?;
        let round = self.rounds.remove(position)?;
        let attempt = round.attempts.into_iter().find(is_it)?;
        let path = if attempt.leads { ReadPath::ReadIndex } else { ReadPath::FollowerReadIndex };
        self.confirmed.push_back(ConfirmedReads { index, path, reads: round.reads });
        Some(attempt)
    }

    /// Lets a read be answered as soon as `index` is applied.
    pub(crate) fn confirm_at_once(&mut self, read: PendingRead, index: u64, path: ReadPath) {
        self.confirmed.push_back(ConfirmedReads { index, path, reads: vec![read] });
    }

    /// Takes reads that can be answered now that `applied` is applied.
    pub(crate) fn take_ready(&mut self, applied: u64) -> Option<(ReadPath, Vec<PendingRead>)> {
        if self.confirmed.front()?.index > applied {
            return None;
        }
        let ConfirmedReads { index, path, reads } = self.confirmed.pop_front()?;
        assert!(!reads.is_empty(), "index {index} is confirmed for no read");
        Some((path, reads))
    }

    /// Takes the reads whose deadline is `tick` or earlier; `u64::MAX` takes all.
    pub(crate) fn take_expired(&mut self, tick: u64, mut taken: impl FnMut(RequestId)) {
        let mut keep = |read: &PendingRead| {
            let waits = read.deadline > tick;
            if !waits {
                taken(read.request);
            }
            waits
        };
        self.confirmed.iter_mut().for_each(|confirmed| confirmed.reads.retain(&mut keep));
        self.rounds.iter_mut().for_each(|round| round.reads.retain(&mut keep));
        self.fresh.retain(&mut keep);
        self.confirmed.retain(|confirmed| !confirmed.reads.is_empty());
        self.rounds.retain(|round| !round.reads.is_empty());
    }

    /// Each round has reads, and attempts that no other round has.
    fn assert_rounds(&self) {
        let count = self.rounds.iter().filter(|round| round.reads.is_empty()).count();
        assert!(count == 0, "{count} rounds have no read");
        let first = |round: &Round| round.attempts.first().map(|attempt| attempt.number);
        assert!(self.rounds.iter().is_sorted_by_key(first), "a round is older than one before it");
    }

    fn attempt(&mut self, at: Nanos, term: u64, leads: bool) -> Attempt {
        self.last_number += 1;
        Attempt { number: self.last_number, at, term, leads }
    }

    fn name(&self, number: u64) -> Vec<u8> {
        let mut name = Vec::with_capacity(24);
        name.extend_from_slice(&self.prefix);
        name.extend_from_slice(&number.to_le_bytes());
        assert!(number <= self.last_number, "attempt {number} is named before it begins");
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(request: RequestId) -> PendingRead {
        PendingRead { request, key: "k".into(), deadline: 30 }
    }

    #[test]
    fn any_name_of_a_round_answers_all_its_reads_once() {
        let mut reads = Reads::new(1, 42);
        reads.push(read(1));
        reads.push(read(2));
        let first = reads.begin(3, 0, 1, true);
        assert!(reads.retry(2, 6, (0, 1, true)).is_none());
        let second = reads.retry(3, 6, (5, 1, false)).unwrap();
        assert_ne!(first, second);
        assert!(reads.confirm(&first[..20], 7).is_none());
        assert!(!reads.confirm(&second, 7).unwrap().leads);
        assert!(reads.confirm(&first, 9).is_none());
        assert!(reads.take_ready(6).is_none());
        let (path, ready) = reads.take_ready(7).unwrap();
        assert_eq!((path, ready.len()), (ReadPath::FollowerReadIndex, 2));
    }

    #[test]
    fn names_of_another_start_are_not_taken() {
        let mut reads = Reads::new(1, 42);
        reads.push(read(1));
        reads.begin(3, 0, 1, true);
        let mut other = Reads::new(1, 43);
        other.push(read(1));
        assert!(reads.confirm(&other.begin(3, 0, 1, true), 7).is_none());
        let mut expired = Vec::new();
        reads.take_expired(30, |request| expired.push(request));
        assert_eq!(expired, [1]);
    }
}
