//! What is the state of every node at one moment? A fold over the events up to it, as a table.
//!
//! Traces repeat the state every [`crate::MARK_EVERY`] events ([`crate::checkpoint`]), so that a
//! reader can start there.

use std::collections::BTreeMap;

use squall_history::Word;
use squall_system::{DiskError, Nanos, NodeId, NodeSet, Note, Role};

use crate::event::{Event, Kind};
use crate::fault::{self, FaultDetail};
use crate::form::{
    Flag, IfTrue, LogTerms, MaybeName, MaybePeer, Name, NonZero, Number, SomeNodes, SomeText, Term,
    fields,
};
use crate::id::FaultId;
use crate::text;

fields! {
    /// The state of one node, as its events give it.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    NodeState {
        /// Whether it runs.
        up: bool = Flag,
        /// Counts its starts, from 0.
        incarnation: u64 = Number("inc"),
        /// Why it does not run: `crashed (f2)`, `halted: corrupt`, `panicked`.
        down: String = SomeText,
        /// Its role.
        role: Role = Name,
        /// Its term.
        term: u64 = Term,
        /// The leader that it knows; 0 for none.
        leader: NodeId = MaybePeer("lead"),
        /// The candidate that it voted for last; 0 for none.
        vote: NodeId = MaybePeer,
        /// The term of that vote.
        vote_term: u64 = NonZero,
        /// Its commit index.
        commit: u64 = Number,
        /// The index up to which its state machine has applied the log.
        applied: u64 = Number,
        /// The first index of its log.
        first_index: u64 = Number("first"),
        /// The last index of its log.
        last_index: u64 = Number("last"),
        /// The index at which each term begins in its log. The first pair may be the entry before the
        /// log.
        terms: Vec<(u64, u64)> = LogTerms,
        /// The index up to which its log is durable.
        synced: u64 = Number,
        /// The last index of its snapshot; 0 without one.
        snapshot_index: u64 = NonZero("snap"),
        /// The voters of its configuration.
        voters: NodeSet = SomeNodes,
        /// The voters of the configuration being left; empty unless joint.
        outgoing: NodeSet = SomeNodes,
        /// The learners of its configuration.
        learners: NodeSet = SomeNodes,
        /// The last answer of its disk, if that was an error.
        disk_error: Option<DiskError> = MaybeName("err"),
        /// Whether it is reading its log from the disk.
        recovering: bool = IfTrue,
    }
}

/// The state of all nodes, and the faults that are on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateTable {
    nodes: BTreeMap<NodeId, NodeState>,
    faults: BTreeMap<FaultId, (Word, FaultDetail)>,
}

impl StateTable {
    /// The table before the first event.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the next event.
    pub fn observe(&mut self, event: &Event) {
        match &event.kind {
            Kind::Start { node, incarnation } => {
                // Only what is on the disk survives a restart, and recovery reports it again.
                let state =
                    NodeState { up: true, incarnation: *incarnation, ..NodeState::default() };
                self.nodes.insert(*node, state);
            }
            Kind::Crash { node, fault, .. } => {
                let by = if *fault == 0 { String::new() } else { format!(" (f{fault})") };
                self.down(*node, format!("crashed{by}"));
            }
            Kind::Halt { node, reason, .. } => {
                self.down(*node, format!("halted: {}", reason.name()));
            }
            Kind::Panic { node, .. } => self.down(*node, "panicked".into()),
            Kind::Note { node, note } => self.nodes.entry(*node).or_default().note(note),
            Kind::Disk { node, error, .. } => {
                self.nodes.entry(*node).or_default().disk_error = *error;
            }
            Kind::FaultStart { fault, name, detail } => {
                self.faults.insert(*fault, (name.clone(), (**detail).clone()));
            }
            Kind::FaultEnd { fault, .. } => {
                self.faults.remove(fault);
            }
            _ => {}
        }
    }

    fn down(&mut self, node: NodeId, why: String) {
        let state = self.nodes.entry(node).or_default();
        state.up = false;
        state.down = why;
        state.role = Role::Follower;
        state.leader = 0;
    }

    /// The state of a node; `None` if it has never started.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&NodeState> {
        self.nodes.get(&node)
    }

    /// The states of all nodes.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &NodeState)> {
        self.nodes.iter().map(|(id, state)| (*id, state))
    }

    /// The faults that are on, each with its kind.
    pub fn faults(&self) -> impl Iterator<Item = (FaultId, &Word, &FaultDetail)> {
        self.faults.iter().map(|(id, (name, detail))| (*id, name, detail))
    }

    /// Sets the state of a node, as a checkpoint has it.
    pub fn set_node(&mut self, node: NodeId, state: NodeState) {
        self.nodes.insert(node, state);
    }

    /// Adds a fault that is on, as a checkpoint has it.
    pub fn set_fault(&mut self, fault: FaultId, name: Word, detail: FaultDetail) {
        self.faults.insert(fault, (name, detail));
    }

    /// The groups of the last partition, if it separates groups.
    fn groups(&self) -> &[NodeSet] {
        let partition = self.faults.values().rev().find(|(name, _)| name == fault::PARTITION);
        partition.map_or(&[], |(_, detail)| &detail.groups)
    }

    /// The table under a line with the time, and the faults that are in force below it.
    #[must_use]
    pub fn render(&self, at: Nanos) -> String {
        let groups = self.groups();
        let mut rows = vec![
            ["node", "role", "term", "commit/applied", "last", "disk", "start", "group"]
                .map(String::from),
        ];
        for (id, state) in &self.nodes {
            let group = groups.iter().position(|group| group.contains(*id)).unwrap_or(26);
            let letter = u8::try_from(group).ok().filter(|group| *group < 26);
            let letter = letter.map_or("-".into(), |group| char::from(b'A' + group).to_string());
            rows.push(state.row(*id, letter));
        }
        let faults = self.faults.iter().map(|(id, (name, detail))| {
            format!("{}\n", format!("f{id} {name} {detail}").trim_end())
        });
        let head = format!("at {}\n", text::exact_time(at));
        head + &columns(&rows) + &faults.collect::<String>()
    }
}

impl NodeState {
    /// The last index of its log, and the term of that entry.
    #[must_use]
    pub fn last(&self) -> (u64, u64) {
        (self.last_index, self.terms.last().map_or(0, |(_, term)| *term))
    }

    fn note(&mut self, note: &Note) {
        self.recovering &= matches!(note, Note::Append { .. } | Note::Conf { .. });
        match *note {
            Note::Recovered {
                term, vote, commit, first_index, base_term, snapshot_index, ..
            } => {
                (self.term, self.vote, self.vote_term) = (term, vote, term);
                (self.commit, self.applied) = (commit, snapshot_index);
                self.snapshot_index = snapshot_index;
                self.begin_log(first_index, base_term);
                self.synced = self.last_index;
                self.recovering = true;
            }
            Note::Role { role, term, leader } => {
                (self.role, self.term, self.leader) = (role, term, leader);
            }
            Note::Vote { term, candidate } => (self.vote, self.vote_term) = (candidate, term),
            Note::Append { index, term, .. } => {
                self.cut_log(index);
                self.last_index = index;
                if self.terms.last().is_none_or(|(_, last)| *last != term) {
                    self.terms.push((index, term));
                }
                if self.recovering {
                    self.synced = index;
                }
            }
            Note::Truncate { from } => {
                self.cut_log(from);
                self.synced = self.synced.min(self.last_index);
            }
            Note::Persisted { last_index, .. } => self.synced = last_index,
            Note::Commit { index } => self.commit = index,
            Note::Apply { index, .. } => self.applied = index,
            Note::SnapshotTaken { index, .. } => self.snapshot_index = index,
            Note::SnapshotInstalled { index, term, .. } => {
                (self.snapshot_index, self.applied) = (index, index);
                self.commit = self.commit.max(index);
                self.begin_log(index.saturating_add(1), term);
                self.synced = self.synced.min(index);
            }
            Note::Compact { first_index } => {
                let before = first_index.saturating_sub(1);
                let held = self.terms.iter().rev().find(|(index, _)| *index <= before);
                let term = held.map_or(0, |(_, term)| *term);
                self.terms.retain(|(index, _)| *index > before);
                self.terms.insert(0, (before, term));
                self.first_index = first_index;
            }
            Note::Conf { voters, outgoing, learners, .. } => {
                (self.voters, self.outgoing, self.learners) = (voters, outgoing, learners);
            }
            _ => {}
        }
    }

    /// Makes the log empty; `term` is that of the entry before it.
    fn begin_log(&mut self, first_index: u64, term: u64) {
        let before = first_index.saturating_sub(1);
        (self.first_index, self.last_index) = (first_index, before);
        self.terms = vec![(before, term)];
    }

    /// Removes the entries from an index on.
    fn cut_log(&mut self, from: u64) {
        self.terms.retain(|(index, _)| *index < from);
        self.last_index = from.saturating_sub(1);
    }

    fn row(&self, id: NodeId, group: String) -> [String; 8] {
        let role = if self.up { self.role.name().to_string() } else { self.down.clone() };
        let disk = match self.disk_error {
            Some(error) => format!("failed {}", error.name()),
            None => format!("synced {}", self.synced),
        };
        [
            format!("n{id}"),
            role,
            self.term.to_string(),
            format!("{}/{}", self.commit, self.applied),
            format!("{}@{}", self.last().0, self.last().1),
            disk,
            format!("#{}", self.incarnation),
            group,
        ]
    }
}

/// Rows as text, each column as wide as its widest cell, without spaces at the ends of lines.
fn columns<const N: usize>(rows: &[[String; N]]) -> String {
    let mut widths = [0; N];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut out = String::new();
    for row in rows {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row) {
            line += &format!("{cell:<width$}  ");
        }
        out += line.trim_end();
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests;
