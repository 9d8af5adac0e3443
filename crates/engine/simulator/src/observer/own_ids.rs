//! The IDs by which servers know each other, and their translation to Squall's.
//!
//! A server may state its own ID in `recovered`, and its events then name nodes by such IDs. The checks
//! only know Squall's, so each event is translated before it is parsed.
//!
//! An ID is unknown until its node has started. For example, a leader may add the member 81 to the
//! voters 17 and 52, and only then is n3 started as 81. Meanwhile, 81 is translated to a
//! *placeholder*, which is a node ID that the cluster doesn't have. The checks thus count it as a
//! member that has stored nothing and has never voted, which is true. An ID has the same placeholder
//! in every node's events, so that their configurations can be compared.
//!
//! # Terms with several leaders
//!
//! A term may be a pair of a number and an ID, which is translated to one [`RaftTerm`]. That needs a *rank*
//! for the ID among the candidates with the same number. The candidates appear one by one, in any order,
//! and a rank can't change once the checks have seen it. Each therefore gets the middle of the gap
//! between its neighbors, by the sort keys that the nodes have stated. With ranks up to 100, the
//! candidates "m", "z" and "p" would get 50, 75 and 62. The real range fits any 24 candidates.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use squall_system::{NodeId, NodeSet, RaftTerm};

use super::InvalidLine;

/// The IDs that the nodes of a run have stated.
///
/// A node that replaces a member may state a new ID. The old one still refers to that node, because
/// it remains in the other members' logs.
#[derive(Default)]
pub(super) struct OwnIds {
    nodes: BTreeMap<String, NodeId>,
    current: BTreeMap<NodeId, String>,
    /// The placeholder of each ID that a configuration has named before any node stated it.
    placeholders: BTreeMap<String, NodeId>,
    /// The sort key of each ID that was stated with one.
    sort_keys: BTreeMap<String, String>,
    /// The candidates for each term's number, by their sort keys.
    candidates: BTreeMap<u64, BTreeMap<String, Candidate>>,
}

#[derive(Clone, Copy)]
struct Candidate {
    rank: u64,
    term: RaftTerm,
}

/// The result of translating an event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Translation {
    Complete,
    /// The event is a configuration, and some of its members have no node of their own.
    Partial,
    /// The event concerns a node that has never run.
    Irrelevant,
}

impl OwnIds {
    /// Returns the ID that `node` has stated last.
    pub(super) fn current(&self, node: NodeId) -> Option<&str> {
        self.current.get(&node).map(String::as_str)
    }

    /// Records that `node` has stated `id`. Returns the other node that had this ID until now, if any.
    pub(super) fn state(&mut self, node: NodeId, id: &str) -> Option<NodeId> {
        self.current.insert(node, id.to_owned());
        let previous = self.nodes.insert(id.to_owned(), node)?;
        (previous != node && self.current(previous) == Some(id)).then_some(previous)
    }

    /// Records the text by which `id` is ordered in terms.
    pub(super) fn state_sort_key(&mut self, id: &str, key: &str) {
        self.sort_keys.insert(id.to_owned(), key.to_owned());
    }

    /// Replaces the servers' IDs in the fields of an event with Squall's, in a cluster of `size` nodes.
    pub(super) fn translate(
        &mut self,
        fields: &mut Map<String, Value>,
        size: NodeId,
    ) -> Result<Translation, InvalidLine> {
        let mut translation = Translation::Complete;
        for (name, value) in fields {
            match (name.as_str(), &mut *value) {
                ("voters" | "outgoing" | "learners", Value::Array(members)) => {
                    let mut nodes = BTreeSet::new();
                    for member in &*members {
                        let id = text_of(member)?;
                        if let Some(&node) = self.nodes.get(&id) {
                            nodes.insert(node);
                            continue;
                        }

                        // If the placeholders run out, the quorums are counted among the others.
                        translation = Translation::Partial;
                        let next = NodeSet::MAX.saturating_sub(self.placeholders.len() as u64);
                        let placeholder = *self.placeholders.entry(id).or_insert(next);
                        if placeholder > size {
                            nodes.insert(placeholder);
                        }
                    }

                    // A replaced member may be listed under both its old and its new ID.
                    if nodes.len() < members.len() {
                        translation = Translation::Partial;
                    }
                    *value = nodes.into_iter().collect();
                }
                ("term" | "base_term", Value::Array(pair)) => {
                    *value = self.translate_term(pair)?.0.into();
                }
                ("vote" | "candidate", id) => {
                    let Some(node) = self.node_or_nobody(id)? else {
                        let problem = format!("it has voted for {id}, but no node has that `id`");
                        return Err(InvalidLine::Impossible(problem));
                    };
                    *value = node.into();
                }
                // A node that joins may have been told of a leader that it has never heard from.
                ("leader", id) => *value = self.node_or_nobody(id)?.unwrap_or(0).into(),
                ("to", id) => match self.nodes.get(&text_of(id)?) {
                    Some(&node) => *value = node.into(),
                    None => return Ok(Translation::Irrelevant),
                },
                _ => {}
            }
        }
        Ok(translation)
    }

    /// Returns the term that stands for a `pair` of a number and an ID.
    fn translate_term(&mut self, pair: &[Value]) -> Result<RaftTerm, InvalidLine> {
        let (Some(number), [_, id]) = (pair.first().and_then(Value::as_u64), pair) else {
            let problem = "a term must be a number, or a pair of a number and an ID";
            return Err(InvalidLine::Malformed(problem.to_owned()));
        };
        let id = text_of(id)?;
        let Some(&node) = self.nodes.get(&id) else {
            let problem = format!("it has a term of {id}, but no node has that `id`");
            return Err(InvalidLine::Impossible(problem));
        };
        let Some(key) = self.sort_keys.get(&id) else {
            let problem = format!("a term names {id}, whose `recovered` had no `sort_key`");
            return Err(InvalidLine::Malformed(problem));
        };

        let candidates = self.candidates.entry(number).or_default();
        if let Some(known) = candidates.get(key) {
            return Ok(known.term);
        }

        // Rank the new candidate between its neighbors.
        let below = candidates.range(..key.clone()).next_back();
        let above = candidates.range(key.clone()..).next();
        let low = below.map_or(0, |(_, neighbor)| neighbor.rank);
        let high = above.map_or(RaftTerm::RANKS, |(_, neighbor)| neighbor.rank);
        let rank = low.midpoint(high);
        if rank == low {
            return Err(InvalidLine::Malformed(format!("term {number} has too many candidates")));
        }

        let Some(term) = RaftTerm::pair(number, rank, node) else {
            return Err(InvalidLine::Impossible(format!("its term {number} is out of range")));
        };
        candidates.insert(key.clone(), Candidate { rank, term });
        Ok(term)
    }

    /// Returns the node with this ID, 0 if it stands for nobody, or `None` if it is unknown.
    fn node_or_nobody(&self, id: &Value) -> Result<Option<NodeId>, InvalidLine> {
        if id.is_null() {
            return Ok(Some(0));
        }

        let text = text_of(id)?;
        let nobody = matches!(text.as_str(), "0" | "").then_some(0);
        Ok(self.nodes.get(&text).copied().or(nobody))
    }
}

/// Returns an ID as text, so that `7` and `"7"` are the same.
pub(super) fn text_of(id: &Value) -> Result<String, InvalidLine> {
    match id {
        Value::String(text) if !text.contains(char::is_control) => Ok(text.clone()),
        Value::Number(number) if !number.is_f64() => Ok(number.to_string()),
        _ => {
            let problem = format!("the ID {id} is neither a 64-bit integer nor a printable string");
            Err(InvalidLine::Malformed(problem))
        }
    }
}
