//! A backtracking search that delays updates for as long as possible. Sets and counters use it.
//!
//! The generic search tries every order of the concurrent calls. For an object whose updates mostly
//! commute, nearly all of these orders are equivalent. This search considers only the *urgent*
//! call, which is the call with the earliest return that hasn't been linearized yet. The object's
//! [`Rules`] list the *moves* that are worth making before that call. An update is thus applied
//! only when it returns or when a read needs it (Lowe, "Testing for Linearizability", 2017, calls
//! this just-in-time linearization). In particular, an update with an unknown outcome costs nothing
//! until a read depends on it.
//!
//! Three rules prune the search:
//!
//! * A read is linearized as soon as the state matches it, because waiting has no benefit.
//! * A search state that has been visited before is skipped.
//! * A move that makes an open read permanently impossible is tried last, and only if it could
//!   still get further through the history than any earlier attempt. The search therefore finds the
//!   longest linearizable prefix even if it fails.

use super::{Call, Decision};
use crate::linearizability::depth_first::mix;
use crate::linearizability::depth_first::visited::Visited;
use crate::linearizability::limits::{Meter, SearchResult, allocated};

/// The semantics of an object, such as a set or counter, together with its current state.
///
/// Calls are identified by their positions. Several methods take `open`, which lists the completed
/// calls that can be linearized next, ordered by return. The first call in that list is called the
/// *urgent* call.
pub(super) trait Rules {
    /// One step of the search.
    type Move;
    /// The information needed to return to an earlier state.
    type Checkpoint;

    /// Returns whether `call` can be linearized now without changing the state.
    fn is_satisfied(&self, call: usize) -> bool;

    /// Returns the moves that are worth trying, most promising first. Each move is paired with the
    /// earliest return among the calls that it makes impossible, or `u64::MAX` if there are none.
    fn moves(
        &self,
        open: &[usize],
        meter: &mut Meter<'_, '_>,
    ) -> Result<Vec<(Self::Move, u64)>, SearchResult>;

    /// Applies a move, and appends the calls that it linearizes to `order`.
    fn apply_move(&mut self, chosen: &Self::Move, open: &[usize], order: &mut Vec<usize>);

    /// Hashes everything that determines the future moves, apart from `open` itself.
    fn fingerprint(&self, open: &[usize]) -> u128;

    fn checkpoint(&self) -> Self::Checkpoint;

    fn restore(&mut self, checkpoint: &Self::Checkpoint);

    /// Returns the heap memory of a checkpoint, in bytes.
    fn checkpoint_bytes(&self) -> u64 {
        0
    }

    /// Reorders the calls that the search has applied into a valid linearization.
    fn arrange(&self, order: Vec<usize>) -> Vec<usize> {
        order
    }
}

/// The progress of the search through the history.
#[derive(Clone, Default)]
struct Cursor {
    open: Vec<usize>,
    /// The position of the first call that was invoked after the earliest pending return.
    next: usize,
}

/// A search state with untried moves.
struct Frame<R: Rules> {
    cursor: Cursor,
    checkpoint: R::Checkpoint,
    /// The length of the linearization when this frame was pushed.
    order_len: usize,
    /// The untried moves, the most promising last.
    moves: Vec<(R::Move, u64)>,
    /// The estimated heap memory of this frame and all frames below it, in bytes.
    bytes: u64,
}

struct Search<'a, R: Rules> {
    calls: &'a [Call<'a>],
    rules: R,
    cursor: Cursor,
    order: Vec<usize>,
    frames: Vec<Frame<R>>,
    visited: Visited,
    /// The partial linearization that got furthest, and the sequence number of the return that it
    /// couldn't get past.
    best: (Vec<usize>, u64),
    /// The length of the common prefix of `order` and the best partial linearization so far.
    shared: usize,
}

/// Searches for a linearization of `calls`.
///
/// `bound` is the sequence number of a return that the caller knows no linearization can get past.
/// The search stops when it reaches that return.
pub(super) fn search<R: Rules>(
    calls: &[Call<'_>],
    rules: R,
    bound: u64,
    meter: &mut Meter<'_, '_>,
) -> Decision {
    let mut search = Search {
        calls,
        rules,
        cursor: Cursor::default(),
        order: Vec::new(),
        frames: Vec::new(),
        visited: Visited::new(0),
        best: (Vec::new(), 0),
        shared: 0,
    };
    let result = search.run(bound, meter).unwrap_or_else(|result| result);

    let order = search.rules.arrange(search.best.0);
    Decision::new(result, order.into_iter().map(|pos| calls[pos].index).collect(), search.best.1)
}

impl<R: Rules> Search<'_, R> {
    fn run(&mut self, bound: u64, meter: &mut Meter<'_, '_>) -> Result<SearchResult, SearchResult> {
        loop {
            let now = self.advance();
            if now > self.best.1 {
                self.best.0.truncate(self.shared);
                self.best.0.extend(&self.order[self.shared..]);
                self.best.1 = now;
                self.shared = self.order.len();
            }
            if now >= bound {
                return Ok(if now == u64::MAX { SearchResult::Yes } else { SearchResult::No });
            }

            let below = self.frames.last().map_or(0, |frame| frame.bytes);
            meter.bytes = self.visited.bytes() + allocated(&self.frames) + below;
            meter.position = (self.cursor.next as u64, self.calls.len() as u64);
            meter.tick()?;

            let open = &self.cursor.open;
            let position = open.iter().fold(0, |hash, call| hash ^ mix(*call as u64 | 1 << 63));
            if self.visited.insert(position ^ self.rules.fingerprint(open), &[]) {
                let mut moves = self.rules.moves(open, meter)?;
                // Moves are popped from the end, so the one whose dead end is latest is tried
                // first. The sort is stable, so reversing makes ties go to the move that the rules
                // list first.
                moves.reverse();
                moves.sort_by_key(|(_, dead_end_at)| *dead_end_at);
                let bytes = below
                    + self.rules.checkpoint_bytes()
                    + (16 * open.len() + 256 * moves.capacity()) as u64;

                let cursor = self.cursor.clone();
                let checkpoint = self.rules.checkpoint();
                self.frames.push(Frame {
                    cursor,
                    checkpoint,
                    order_len: self.order.len(),
                    moves,
                    bytes,
                });
            }

            if !self.try_next_move() {
                return Ok(SearchResult::No);
            }
        }
    }

    /// Applies the next untried move, backtracking if necessary. Returns `false` if no moves are
    /// left.
    fn try_next_move(&mut self) -> bool {
        while let Some(frame) = self.frames.last_mut() {
            let Some((chosen, _)) = frame.moves.pop().filter(|next| next.1 > self.best.1) else {
                self.frames.pop();
                continue;
            };

            self.rules.restore(&frame.checkpoint);
            self.order.truncate(frame.order_len);
            self.shared = self.shared.min(frame.order_len);
            self.cursor.clone_from(&frame.cursor);

            self.rules.apply_move(&chosen, &self.cursor.open, &mut self.order);
            self.cursor.open.retain(|call| !self.order[frame.order_len..].contains(call));
            if frame.moves.is_empty() {
                self.frames.pop();
            }
            return true;
        }
        false
    }

    /// Adds the calls that can come next to the open list, and linearizes those that the current
    /// state already satisfies. Returns the sequence number of the earliest pending return, or
    /// `u64::MAX` if no completed call is left.
    fn advance(&mut self) -> u64 {
        let Cursor { open, next } = &mut self.cursor;
        let mut remains_open = |call: usize| {
            let is_satisfied = self.rules.is_satisfied(call);
            if is_satisfied {
                self.order.push(call);
            }
            !is_satisfied
        };
        open.retain(|call| remains_open(*call));

        loop {
            let now = open.first().map_or(u64::MAX, |urgent| self.calls[*urgent].returned);
            let Some(call) = self.calls.get(*next).filter(|call| call.invoked <= now) else {
                return now;
            };
            if call.returned != u64::MAX && remains_open(*next) {
                let pos =
                    open.partition_point(|other| self.calls[*other].returned <= call.returned);
                open.insert(pos, *next);
            }
            *next += 1;
        }
    }
}
