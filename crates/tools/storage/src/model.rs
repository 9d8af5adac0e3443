//! What a storage must hold now, and what a restart may find.
//!
//! Index and term name an entry (*Raft §5.3*), and a suite makes its content from them. So a log is a list of
//! terms here. The first index is 1.

use std::fmt::Debug;

/// What a library reads from a storage.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Contents {
    pub(crate) log: Log,
    /// The term, and the vote in it.
    pub(crate) vote: (u64, u64),
    /// `None` from a storage that need not keep it, and does not.
    pub(crate) commit: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Log {
    /// The index of the entry before the first one.
    pub(crate) base: u64,
    pub(crate) base_term: u64,
    pub(crate) terms: Vec<u64>,
}

/// The contents now, and all that a storage may have passed through since it was last durable.
#[derive(Default)]
pub(crate) struct Model {
    pub(crate) now: Contents,
    earlier: Vec<Contents>,
}

impl Log {
    pub(crate) fn last(&self) -> u64 {
        self.base + self.terms.len() as u64
    }

    pub(crate) fn term(&self, index: u64) -> u64 {
        let place = index.checked_sub(self.base + 1);
        place.map_or(self.base_term, |place| self.terms[place as usize])
    }
}

impl Contents {
    /// The last index that no leader can replace.
    pub(crate) fn committed(&self) -> u64 {
        self.commit.unwrap_or(0).max(self.log.base)
    }
}

impl Model {
    /// A change that a crash cannot divide.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Contents)) {
        self.earlier.push(self.now.clone());
        change(&mut self.now);
    }

    pub(crate) fn append(&mut self, count: u64, term: u64) {
        (0..count).for_each(|_| self.change(|now| now.log.terms.push(term)));
    }

    /// Entries go from the end, so that there is no hole at any time.
    pub(crate) fn truncate(&mut self, from: u64) {
        while self.now.log.last() >= from {
            self.change(|now| _ = now.log.terms.pop());
        }
    }

    /// Entries go from the beginning. `last` may be after the end of the log.
    pub(crate) fn purge(&mut self, last: u64, term: u64) {
        for index in self.now.log.base + 1..=last.min(self.now.log.last()) {
            self.change(|now| (now.log.base, now.log.base_term) = (index, now.log.terms.remove(0)));
        }
        self.change(|now| (now.log.base, now.log.base_term) = (last, term));
    }

    /// All changes so far are durable.
    pub(crate) fn settle(&mut self) {
        self.earlier.clear();
    }

    /// Judges what a running storage holds.
    pub(crate) fn compare(&self, found: &Contents) -> Result<(), String> {
        self.allows(found, &[])
    }

    /// Judges what a restart finds. A node acts on it, so it must be durable from now on.
    pub(crate) fn recover(&mut self, found: Contents) -> Result<(), String> {
        self.allows(&found, &self.earlier)?;
        if found.committed() > found.log.last() {
            return Err(format!("the commit index is after the end of the log: {found:?}"));
        }
        *self = Model { now: found, earlier: Vec::new() };
        Ok(())
    }

    /// Log, vote and commit index may be in different files, so each is judged by itself.
    fn allows(&self, found: &Contents, earlier: &[Contents]) -> Result<(), String> {
        let all = || earlier.iter().chain([&self.now]);
        one_of("log", &found.log, all().map(|contents| &contents.log))?;
        one_of("vote", found.vote, all().map(|contents| contents.vote))?;
        let commits = all().map(|contents| contents.commit.unwrap_or(0));
        found.commit.map_or(Ok(()), |commit| one_of("commit index", commit, commits))
    }
}

fn one_of<T: Debug + PartialEq>(
    name: &str,
    found: T,
    allowed: impl Iterator<Item = T>,
) -> Result<(), String> {
    let mut allowed: Vec<T> = allowed.collect();
    allowed.dedup();
    match allowed.contains(&found) {
        true => Ok(()),
        false => Err(format!("the {name} is {found:?}; expected one of {allowed:?}")),
    }
}
