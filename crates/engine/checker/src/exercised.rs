//! Which checks had something to judge?
//!
//! A check that is never fed finds nothing, and that proves nothing: a system without a log passes
//! every check of logs. So each check names what it must have seen, and a run counts what it saw.
//!
//! This is about what a check looks at, not about how hard it was tried: for that there are
//! [`crate::Situations`].

use squall_history::{History, Outcome};
use squall_system::{EntryKind, NodeSet, Note, ReadPath, Role};
use squall_trace::{Event, Kind, Phase};

use crate::invariants::CHECKS;

/// Something that checks look at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum Seen {
    /// A node starts.
    Start = 1,
    /// A node starts again.
    Restart = 1 << 1,
    /// A node becomes leader.
    Leader = 1 << 2,
    /// A node reports its term: with a role, a vote, or what it made durable.
    Term = 1 << 3,
    /// A node grants a vote.
    Vote = 1 << 4,
    /// An entry is appended.
    Append = 1 << 5,
    /// An entry is called committed.
    Commit = 1 << 6,
    /// An entry is applied.
    Apply = 1 << 7,
    /// A snapshot is taken or installed.
    Snapshot = 1 << 8,
    /// A change of members comes into force.
    Change = 1 << 9,
    /// A node answers a read.
    Read = 1 << 10,
    /// A leader answers a read by its lease.
    LeaseRead = 1 << 11,
    /// A client tries an operation again.
    Retry = 1 << 12,
    /// A node reports what is durable.
    Durable = 1 << 13,
    /// An operation of a client that is no read succeeds.
    Write = 1 << 14,
    /// A change or transfer is called done.
    AdminDone = 1 << 15,
    /// All is healed, and clients read every key.
    End = 1 << 16,
    /// A node reports anything of itself.
    Note = 1 << 17,
    /// A node reports the configuration that it is in.
    Members = 1 << 18,
    /// A leader answers a read by a read index.
    IndexRead = 1 << 19,
}

use Seen::{
    AdminDone, Append, Apply, Change, Commit, Durable, End, IndexRead, Leader, LeaseRead, Members,
    Read, Restart, Retry, Snapshot, Start, Term, Vote, Write,
};

impl Seen {
    /// What must happen in a run, as a part of a sentence.
    const fn about(self) -> &'static str {
        match self {
            Start => "a node that starts",
            Restart => "a node that starts again",
            Leader => "a node that becomes leader",
            Term => "a node that reports its term",
            Vote => "a vote that a node grants",
            Append => "an entry that a node appends",
            Commit => "an entry that a node reports as committed",
            Apply => "an entry that a node applies",
            Snapshot => "a snapshot that a node takes or installs",
            Change => "a change of members that takes effect",
            Read => "a read that a node answers",
            IndexRead => "a read that a leader answers by a read index",
            LeaseRead => "a read that a leader answers by its lease",
            Retry => "a request that a client sends again",
            Durable => "a node that reports what is durable",
            Seen::Note => "a node that reports anything of itself",
            Members => "a node that reports the members that it knows",
            Write => "a write that succeeds",
            AdminDone => "a change of members or a transfer of leadership that succeeds",
            End => "the final reads, after all faults are healed",
        }
    }
}

/// What a run must contain so that a check is exercised, such as `an entry that a node appends and a
/// node that starts again`; `None` if it is none of [`crate::checks`].
#[must_use]
pub fn needs(check: &str) -> Option<String> {
    let (_, needs) = CHECKS.iter().find(|(known, _)| known.name == check)?;
    Some(needs.iter().map(|need| need.about()).collect::<Vec<_>>().join(" and "))
}

/// What a note shows, as bits.
#[inline]
fn shown_by(note: &Note) -> u32 {
    let shown: &[Seen] = match note {
        Note::Role { role: Role::Leader, .. } => &[Term, Leader],
        Note::Role { .. } => &[Term],
        Note::Vote { .. } => &[Term, Vote],
        Note::Persisted { .. } => &[Term, Durable],
        Note::Append { .. } => &[Append],
        Note::Commit { .. } => &[Commit],
        Note::Apply { .. } => &[Apply],
        Note::SnapshotTaken { .. } | Note::SnapshotInstalled { .. } => &[Snapshot],
        Note::Conf { index: 0, .. } => &[Members],
        Note::Conf { .. } => &[Members, Change],
        Note::Read { path: ReadPath::Lease, .. } => &[Read, LeaseRead],
        Note::Read { path: ReadPath::ReadIndex, .. } => &[Read, IndexRead],
        Note::Read { .. } => &[Read],
        _ => &[],
    };
    shown.iter().fold(Seen::Note as u32, |sum, seen| sum | *seen as u32)
}

/// Notes of every kind, as telling as they can be; a kind that can show several things is there for each.
pub(crate) fn samples() -> Vec<Note> {
    let voters = NodeSet::first(3);
    let (outgoing, learners, kind) = (NodeSet::EMPTY, NodeSet::EMPTY, EntryKind::Command);
    vec![
        Note::Recovered {
            term: 1,
            vote: 1,
            commit: 1,
            first_index: 1,
            base_term: 0,
            snapshot_index: 0,
            snapshot_digest: 0,
        },
        Note::TailCut { bytes: 1 },
        Note::Role { role: Role::Leader, term: 2, leader: 1 },
        Note::Vote { term: 2, candidate: 1 },
        Note::Append { index: 2, term: 1, kind, digest: 1 },
        Note::Truncate { from: 2 },
        Note::Persisted { term: 2, vote: 1, commit: 1, last_index: 2 },
        Note::Commit { index: 2 },
        Note::Apply { index: 2, term: 1, digest: 1 },
        Note::Conf { index: 2, voters, outgoing, learners },
        Note::SnapshotTaken { index: 2, term: 1, digest: 1 },
        Note::SnapshotSent { to: 2, index: 2 },
        Note::SnapshotInstalled { index: 1, term: 1, digest: 1 },
        Note::Compact { first_index: 3 },
        Note::Read { request: 1, path: ReadPath::Lease, index: 2 },
        Note::Read { request: 1, path: ReadPath::ReadIndex, index: 2 },
        Note::Proposed { request: 1, forwarded: false },
        Note::Transfer { to: 2 },
        Note::TransferEnded { to: 2, moved: true },
        Note::LeaseRefused { request: 1 },
    ]
}

/// The checks that each kind of note feeds, by the name of its event. A check may need several kinds.
pub fn fed_by_notes() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let mut kinds: Vec<(&'static str, u32)> = Vec::new();
    for note in samples() {
        // What every note shows tells no kind from another.
        let shown = shown_by(&note) & !(Seen::Note as u32);
        let name = Kind::Note { node: 1, note }.name();
        match kinds.last_mut().filter(|(last, _)| *last == name) {
            Some((_, of_kind)) => *of_kind |= shown,
            None => kinds.push((name, shown)),
        }
    }
    kinds.into_iter().map(|(name, shown)| {
        let is_fed = |needs: &&[Seen]| needs.iter().any(|need| shown & *need as u32 != 0);
        let fed = CHECKS.iter().filter(|(_, needs)| is_fed(needs)).map(|(check, _)| check.name);
        (name, fed.collect())
    })
}

/// What was seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exercised {
    seen: u32,
    /// Nodes that have started.
    started: u64,
}

impl Exercised {
    /// Takes in one event.
    #[inline(always)]
    pub fn observe(&mut self, event: &Event) {
        match &event.kind {
            Kind::Note { note, .. } => self.note(note),
            Kind::Start { node, .. } => {
                let bit = 1 << (node % 64);
                let again = self.started & bit != 0;
                self.started |= bit;
                self.saw(if again { Restart } else { Start });
            }
            Kind::Attempt { id, attempt, .. } if id.client > 0 && *attempt > 1 => self.saw(Retry),
            Kind::AdminDone { .. } => self.saw(AdminDone),
            Kind::Phase { name: Phase::FinalReads } => self.saw(End),
            _ => {}
        }
    }

    /// Takes in what the clients saw, at the end.
    pub fn close(&mut self, history: &History) {
        let mut done = history
            .operations
            .iter()
            .filter(|operation| matches!(operation.outcome, Outcome::Ok { .. }));
        if done.any(|operation| !operation.op.is_read()) {
            self.saw(Write);
        }
    }

    #[inline]
    fn note(&mut self, note: &Note) {
        self.seen |= shown_by(note);
    }

    fn saw(&mut self, what: Seen) {
        self.seen |= what as u32;
    }

    /// Whether a check had something to judge.
    ///
    /// # Panics
    ///
    /// If it is none of [`crate::checks`].
    #[must_use]
    pub fn has_fed(&self, check: &str) -> bool {
        let (_, is_fed) = self.each().find(|(name, _)| *name == check).expect("a check");
        is_fed
    }

    /// Every check, and whether it had something to judge.
    pub fn each(self) -> impl Iterator<Item = (&'static str, bool)> {
        let has_seen = move |need: &Seen| self.seen & *need as u32 != 0;
        CHECKS.iter().map(move |(check, needs)| (check.name, needs.iter().all(has_seen)))
    }

    /// Whether nothing was seen that could have broken a promise: nodes started, one was perhaps
    /// called leader, and reads of an empty store were answered.
    #[must_use]
    pub fn is_vacuous(&self) -> bool {
        let idle = [
            Start,
            Restart,
            End,
            Retry,
            Read,
            LeaseRead,
            IndexRead,
            Leader,
            Term,
            Durable,
            Seen::Note,
            Members,
        ];
        self.seen & !idle.iter().fold(0, |sum, seen| sum | *seen as u32) == 0
    }
}

#[cfg(test)]
mod tests;
