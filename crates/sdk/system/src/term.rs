//! Terms that may have several leaders.

use std::fmt;

use crate::id::{NodeId, NodeSet};

/// A term as it appears in [Raft events](crate::RaftEvent), which displays as its library knows it.
///
/// In standard Raft, a term is a number. By default, openraft instead orders its leaders by the pair
/// of a number and a node, so the nodes 1 and 2 may both win term 3, one after the other. Each pair
/// has at most one leader, and so plays the part of a standard term. [`RaftTerm::pair`] packs it into a
/// number with the same order, for which all of Raft's invariants hold unchanged.
///
/// ```
/// use squall_system::RaftTerm;
///
/// let first = RaftTerm::pair(3, 10, 2).unwrap();
/// let second = RaftTerm::pair(3, 20, 1).unwrap();
/// assert!(RaftTerm(0) < first && first < second && second < RaftTerm::pair(4, 0, 1).unwrap());
/// assert_eq!(format!("{first} {second} {}", RaftTerm(3)), "3/n2 3/n1 3");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftTerm(pub u64);

// From the highest bit down, a pair consists of a marker, the number, the rank and the node. It has
// 53 bits, so that JavaScript reads it exactly.
const NODE_BITS: u32 = 6;
const NUMBER_SHIFT: u32 = NODE_BITS + RaftTerm::RANKS.ilog2();
const MARKER: u64 = 1 << 52;

impl RaftTerm {
    /// The number of ranks that the candidates of one term can have.
    pub const RANKS: u64 = 1 << 24;

    /// Packs a term's `number` and its candidate `node`. Among the candidates with the same number,
    /// one with a higher `rank` supersedes one with a lower.
    ///
    /// Returns `None` if the number needs more than 22 bits, or the rank or the node is out of range.
    #[must_use]
    pub fn pair(number: u64, rank: u64, node: NodeId) -> Option<RaftTerm> {
        if number >= MARKER >> NUMBER_SHIFT || rank >= Self::RANKS || node > NodeSet::MAX {
            return None;
        }
        Some(RaftTerm(MARKER | number << NUMBER_SHIFT | rank << NODE_BITS | node))
    }

    /// Returns the number by which the library knows this term.
    #[must_use]
    pub fn number(self) -> u64 {
        if self.is_pair() { (self.0 - MARKER) >> NUMBER_SHIFT } else { self.0 }
    }

    fn is_pair(self) -> bool {
        (MARKER..2 * MARKER).contains(&self.0)
    }
}

impl fmt::Display for RaftTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number())?;
        if self.is_pair() {
            write!(f, "/n{}", self.0 % (1 << NODE_BITS))?;
        }
        Ok(())
    }
}
