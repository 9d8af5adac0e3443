//! Checks the linearizability of a counter, using the [lazy search](super::lazy).
//!
//! Additions commute, so the search only has to decide which of them come before each read. That is
//! an instance of subset sum, which makes the problem NP-hard in general. It is easy if there are
//! few distinct amounts, because additions of the same amount are interchangeable: the one that
//! returns first is used first, and the search only chooses how many to use.
//!
//! # Unknown outcomes
//!
//! An addition with an unknown outcome may take effect at any time after its invocation, or never.
//! Choosing which of them explain a read resembles the change-making problem, so this module calls
//! such an addition a *coin*, and says that the search *spends* it by applying it. In a long
//! history, many combinations of coins explain the same reads. Three rules limit the search:
//!
//! * The search never spends two coins if a single unspent coin has the same total, such as 2 and 3
//!   instead of 5. Keeping the smaller coins leaves more options for later reads.
//! * If no amount is negative, a first pass solves a relaxed problem in which a coin of value `n`
//!   is replaced by `n` coins of value 1, so that only the total spent matters. This pass is fast,
//!   and accepts every linearizable history. If it fails at some response, the exact search can
//!   stop as soon as it reaches that response, instead of trying every other combination.
//! * If no amount is negative, each read gives an upper bound on the total spent before it. For
//!   example, if a read returns 52 and additions totaling 50 had returned before it was invoked,
//!   the coins spent before it can total at most 2. The search thus detects overspending long
//!   before it reaches the read.

use std::collections::BTreeMap;

use super::lazy::{self, Rules};
use super::{Call, Decision};
use crate::Operation;
use crate::linearizability::depth_first::mix;
use crate::linearizability::explanation::{AnomalyKind, ViolationExplanation};
use crate::linearizability::limits::{Meter, SearchResult};

/// The effect of a call on a counter: the value that it observes and the amount that it adds. A
/// `next` call does both.
#[derive(Clone, Copy)]
struct Action {
    /// The value that the counter must have before the call.
    observes: Option<i128>,
    adds: i128,
}

/// The additions of one particular amount that have unknown outcomes. Each is a "coin" that the
/// search can spend at any time after its invocation.
struct Coins {
    amount: i128,
    /// The position of each addition, paired with the cumulative number of coins (spendable units
    /// of `amount`) up to and including it.
    calls: Vec<(usize, i128)>,
}

/// The upper bound that an observation puts on the total of the coins spent before it.
struct SpendingLimit {
    invoked: u64,
    returned: u64,
    total_max: i128,
    /// The index of the next limit, in invocation order, that is lower than this one.
    next_lower: usize,
}

/// Returns the [`SpendingLimit`] of every call that observes the counter, in invocation order. No
/// amount may be negative.
fn spending_limits(initial: i128, calls: &[Call<'_>], actions: &[Action]) -> Vec<SpendingLimit> {
    let mut returns: Vec<_> =
        calls.iter().zip(actions).map(|(c, a)| (c.returned, a.adds)).collect();
    returns.sort_unstable();
    let mut returns = returns.into_iter().peekable();

    let mut completed = initial;
    let mut limits = Vec::<SpendingLimit>::new();
    let mut unmatched = Vec::<usize>::new();
    for (&Call { invoked, returned, .. }, action) in calls.iter().zip(actions) {
        while let Some((_, amount)) = returns.next_if(|(at, _)| *at < invoked) {
            completed += amount;
        }
        let Some(total_max) = action.observes.map(|seen| seen - completed) else { continue };

        // `unmatched` holds the limits that no lower one has followed yet, in ascending order.
        while let Some(higher) = unmatched.pop_if(|index| limits[*index].total_max > total_max) {
            limits[higher].next_lower = limits.len();
        }
        unmatched.push(limits.len());
        limits.push(SpendingLimit { invoked, returned, total_max, next_lower: usize::MAX });
    }
    limits
}

/// The state of the search for a linearization of a counter's calls.
struct Counter<'a> {
    calls: &'a [Call<'a>],
    actions: &'a [Action],
    is_monotonic: bool,
    coins: Vec<Coins>,
    limits: Vec<SpendingLimit>,
    value: i128,
    /// For each amount, the number of coins (additions with unknown outcomes) that the search has
    /// applied.
    spent: Vec<i128>,
}

/// Checks whether the calls on a counter are linearizable. Returns `None` if a number is malformed
/// or the counter could wrap around.
pub(super) fn decide(
    initial: &[u8],
    calls: &[Call<'_>],
    operations: &[&Operation],
    meter: &mut Meter<'_, '_>,
) -> Option<Decision> {
    let initial = number(initial)?;
    let action = |call: &Call<'_>| {
        Some(match call.name {
            "add" => Action { observes: None, adds: number(call.argument.as_bytes())? },
            "next" if call.returned == u64::MAX => Action { observes: None, adds: 1 },
            "next" => Action { observes: Some(number(call.result)? - 1), adds: 1 },
            _ => Action { observes: Some(number(call.result)?), adds: 0 },
        })
    };
    let actions: Vec<Action> = calls.iter().map(action).collect::<Option<_>>()?;

    // The search computes with wider numbers, so it would miss a counter that wraps around.
    let magnitude = initial.abs() + actions.iter().map(|a| a.adds.abs()).sum::<i128>();
    if magnitude > i128::from(i64::MAX) {
        return None;
    }

    let counter = |in_units| Counter::new(initial, calls, &actions, in_units);
    let exact = counter(false);
    let is_monotonic = exact.is_monotonic;

    // The exact search can't get further than the relaxed one, so it may stop there.
    let mut bound = u64::MAX;
    if is_monotonic && exact.coins.iter().any(|coins| coins.amount > 1) {
        let relaxed = lazy::search(calls, counter(true), u64::MAX, meter);
        match relaxed.result {
            SearchResult::Yes | SearchResult::No => bound = relaxed.blocked_at,
            _ => return Some(relaxed),
        }
    }

    let mut decision = lazy::search(calls, exact, bound, meter);
    if let Some(failing) = decision.failing(calls) {
        let mut claim = out_of_range(initial, calls, &actions, failing);
        if claim.is_none() && is_monotonic {
            claim = went_backward(calls, &actions, failing, operations);
        }
        decision.claim = Some(claim.unwrap_or(ViolationExplanation::NoOrder(Vec::new())));
    }
    Some(decision)
}

/// Explains a counter result that is lower than one that an earlier call returned. No amount may be
/// negative.
fn went_backward(
    calls: &[Call<'_>],
    actions: &[Action],
    failing: usize,
    operations: &[&Operation],
) -> Option<ViolationExplanation> {
    let seen = actions[failing].observes?;
    let (by, _) = calls.iter().zip(actions).rfind(|(call, action)| {
        call.returned < calls[failing].invoked
            && action.observes.is_some_and(|value| value + action.adds > seen)
    })?;

    let by = operations[by.index].clone();
    Some(ViolationExplanation::Overwritten { by, since: None, kind: AnomalyKind::StaleRead })
}

/// Parses a counter value in its canonical form. An empty value is zero.
fn number(text: &[u8]) -> Option<i128> {
    let text = if text.is_empty() { "0" } else { std::str::from_utf8(text).ok()? };
    text.parse::<i64>().ok().filter(|number| number.to_string() == text).map(i128::from)
}

/// Explains a counter result that is outside the range that the additions allow.
fn out_of_range(
    initial: i128,
    calls: &[Call<'_>],
    actions: &[Action],
    failing: usize,
) -> Option<ViolationExplanation> {
    let delta = actions[failing].adds;
    let mut low = initial + delta;
    let mut high = low;
    for (pos, (call, action)) in calls.iter().zip(actions).enumerate() {
        if pos == failing {
            continue;
        }
        if call.returned < calls[failing].invoked {
            low += action.adds;
            high += action.adds;
        } else if call.invoked <= calls[failing].returned {
            // A concurrent addition may or may not have taken effect.
            low += action.adds.min(0);
            high += action.adds.max(0);
        }
    }

    if (low..=high).contains(&(actions[failing].observes? + delta)) {
        return None;
    }
    Some(ViolationExplanation::OutOfRange(low as i64..=high as i64))
}

/// The additions of one particular amount that can be linearized next.
#[derive(Default)]
struct Supply {
    amount: i128,
    /// The completed additions, ordered by return. They are used before any addition with an
    /// unknown outcome.
    completed: Vec<usize>,
    /// The index of this amount in [`Counter::coins`], and the number of unused additions with
    /// unknown outcomes.
    coins: (usize, i128),
}

impl Supply {
    fn count(&self) -> i128 {
        self.completed.len() as i128 + self.coins.1
    }

    /// Returns how many of the first `count` additions have unknown outcomes.
    fn coins_among(&self, count: i128) -> i128 {
        (count - self.completed.len() as i128).max(0)
    }
}

/// A step of the counter search: applies some additions with unknown outcomes, and then linearizes
/// completed calls.
#[derive(Default)]
struct CounterMove {
    /// The additions with unknown outcomes to apply, as pairs of an index into [`Counter::coins`]
    /// and a count.
    coins: Vec<(usize, i128)>,
    calls: Vec<usize>,
}

impl<'a> Counter<'a> {
    /// Creates the initial search state. If `in_units` is set, each addition with an unknown
    /// outcome is split into additions of 1, which gives the relaxed problem.
    fn new(initial: i128, calls: &'a [Call<'a>], actions: &'a [Action], in_units: bool) -> Self {
        let mut by_amount: BTreeMap<i128, Vec<(usize, i128)>> = BTreeMap::new();
        for (pos, action) in actions.iter().enumerate() {
            if calls[pos].returned == u64::MAX && action.adds != 0 {
                let (amount, count) = if in_units { (1, action.adds) } else { (action.adds, 1) };
                let earlier = by_amount.entry(amount).or_default();
                earlier.push((pos, earlier.last().map_or(0, |last| last.1) + count));
            }
        }
        let coins: Vec<Coins> =
            by_amount.into_iter().map(|(amount, calls)| Coins { amount, calls }).collect();

        let is_monotonic = actions.iter().all(|action| action.adds >= 0);
        let limits =
            if is_monotonic { spending_limits(initial, calls, actions) } else { Vec::new() };
        Counter {
            calls,
            actions,
            is_monotonic,
            limits,
            value: initial,
            spent: vec![0; coins.len()],
            coins,
        }
    }

    /// Returns the number of unused additions in `coins[index]` that were invoked by `now`.
    fn unspent(&self, index: usize, now: u64) -> i128 {
        let coins = &self.coins[index].calls;
        let invoked = coins.partition_point(|(pos, _)| self.calls[*pos].invoked <= now);
        coins[..invoked].last().map_or(0, |last| last.1) - self.spent[index]
    }

    /// Returns the additions that may be linearized before the pending call that returns first,
    /// largest amount first.
    fn supplies(&self, open: &[usize]) -> Vec<Supply> {
        let now = self.calls[open[0]].returned;
        let mut supplies: BTreeMap<i128, Supply> = BTreeMap::new();
        for &call in open.iter().filter(|call| self.actions[**call].observes.is_none()) {
            supplies.entry(self.actions[call].adds).or_default().completed.push(call);
        }
        for (index, coins) in self.coins.iter().enumerate() {
            let unspent = self.unspent(index, now);
            if unspent > 0 {
                supplies.entry(coins.amount).or_default().coins = (index, unspent);
            }
        }

        // If the urgent call is an addition, it would be the first one used for its amount. A
        // separate move covers that case, so omit the amount here.
        supplies.retain(|_, supply| supply.completed.first() != Some(&open[0]));
        supplies.into_iter().rev().map(|(amount, supply)| Supply { amount, ..supply }).collect()
    }

    /// Returns the earliest return of a pending read that becomes impossible once the counter
    /// reaches `value`. The call `except` is ignored.
    fn dead_end_at(&self, value: i128, except: usize, open: &[usize]) -> u64 {
        if !self.is_monotonic {
            return u64::MAX;
        }

        let is_passed = |call: &&usize| {
            **call != except && self.actions[**call].observes.is_some_and(|seen| seen < value)
        };
        open.iter().find(is_passed).map_or(u64::MAX, |call| self.calls[*call].returned)
    }

    /// Finds the first observation invoked after `now` that becomes impossible if `coins` are spent
    /// in addition to those already spent. Returns the sequence number of its return, or `u64::MAX`
    /// if there is none.
    fn overspent_at(&self, coins: &[(usize, i128)], now: u64) -> u64 {
        let spent = self.spent.iter().copied().enumerate().chain(coins.iter().copied());
        let total: i128 = spent.map(|(index, count)| self.coins[index].amount * count).sum();

        let mut index = self.limits.partition_point(|limit| limit.invoked <= now);
        while let Some(limit) = self.limits.get(index) {
            if limit.total_max < total {
                return limit.returned;
            }
            index = limit.next_lower;
        }
        u64::MAX
    }
}

/// Returns every combination of additions whose total is `sum`. Each combination gives the number
/// of additions to take from each supply.
fn combinations(
    supplies: &[Supply],
    sum: i128,
    meter: &mut Meter<'_, '_>,
) -> Result<Vec<Vec<i128>>, SearchResult> {
    // The smallest and the largest sum of the supplies from each index onward.
    let mut reach = vec![(0, 0); supplies.len() + 1];
    for (index, supply) in supplies.iter().enumerate().rev() {
        let total = supply.amount * supply.count();
        let rest = reach[index + 1];
        reach[index] = (rest.0 + total.min(0), rest.1 + total.max(0));
    }

    let mut found = Vec::new();
    let mut counts = Vec::new();
    // Each entry has the number of supplies decided, the count for the last one, and the sum left.
    let mut stack = vec![(0usize, 0, sum)];
    while let Some((depth, count, left)) = stack.pop() {
        meter.tick()?;
        counts.truncate(depth.saturating_sub(1));
        if depth > 0 {
            counts.push(count);
        }

        let Some(supply) = supplies.get(depth) else {
            if left == 0 && !is_wasteful(supplies, &counts) {
                meter.bytes += 128 + 32 * counts.len() as u64;
                found.push(counts.clone());
            }
            continue;
        };

        // Try only the counts that leave a sum within reach of the remaining supplies.
        let rest = reach[depth + 1];
        let size = supply.amount.abs();
        let (low, high) = if supply.amount > 0 {
            (left - rest.1, left - rest.0)
        } else {
            (rest.0 - left, rest.1 - left)
        };
        let range = (-(-low).div_euclid(size)).max(0)..=high.div_euclid(size).min(supply.count());
        stack.extend(range.map(|count| (depth + 1, count, left - count * supply.amount)));
    }

    Ok(found)
}

/// Returns `true` if two of the chosen additions with unknown outcomes could be replaced by a
/// single unused one with the same total.
fn is_wasteful(supplies: &[Supply], counts: &[i128]) -> bool {
    let spent = supplies.iter().zip(counts).map(|(s, count)| (s.amount, s.coins_among(*count)));
    let spent: Vec<(i128, i128)> = spent.filter(|(_, coins)| *coins > 0).collect();

    let is_unspent = |amount: i128| {
        let found = supplies.binary_search_by(|supply| amount.cmp(&supply.amount));
        found.is_ok_and(|at| supplies[at].coins_among(counts[at]) < supplies[at].coins.1)
    };
    spent.iter().any(|&(first, coins)| {
        spent
            .iter()
            .any(|&(second, _)| (first != second || coins > 1) && is_unspent(first + second))
    })
}

impl Rules for Counter<'_> {
    type Move = CounterMove;
    type Checkpoint = (i128, Vec<i128>);

    fn is_satisfied(&self, call: usize) -> bool {
        let Action { observes, adds } = self.actions[call];
        adds == 0 && observes.is_none_or(|seen| seen == self.value)
    }

    fn moves(
        &self,
        open: &[usize],
        meter: &mut Meter<'_, '_>,
    ) -> Result<Vec<(CounterMove, u64)>, SearchResult> {
        let mut moves = Vec::new();
        if let Action { observes: None, adds } = self.actions[open[0]] {
            let apply = CounterMove { calls: vec![open[0]], ..CounterMove::default() };
            moves.push((apply, self.dead_end_at(self.value + adds, open[0], open)));
        }

        // Each pending observation gets a move for every combination of additions that leads to it.
        let mut supplies = None;
        for &call in open {
            let Action { observes: Some(seen), adds } = self.actions[call] else { continue };
            let supplies = supplies.get_or_insert_with(|| self.supplies(open));
            let dead_end_at = self.dead_end_at(seen + adds, call, open);
            for counts in combinations(supplies, seen - self.value, meter)? {
                let mut next = CounterMove::default();
                for (supply, count) in supplies.iter().zip(counts) {
                    let coins = supply.coins_among(count);
                    if coins > 0 {
                        next.coins.push((supply.coins.0, coins));
                    }
                    next.calls.extend(&supply.completed[..(count - coins) as usize]);
                }
                next.calls.push(call);
                moves.push((next, dead_end_at));
            }
        }

        let now = self.calls[open[0]].returned;
        for (next, dead_end_at) in &mut moves {
            *dead_end_at = self.overspent_at(&next.coins, now).min(*dead_end_at);
        }

        // Running out of coins of one amount causes deep backtracking, so prefer moves that keep
        // scarce and small coins.
        let cost = |&(index, count): &(usize, i128)| {
            count * 6_000 / self.unspent(index, now) / self.coins[index].amount.abs().min(3)
        };
        moves.sort_by_cached_key(|(next, _)| next.coins.iter().map(cost).sum::<i128>());
        Ok(moves)
    }

    fn apply_move(&mut self, chosen: &CounterMove, _open: &[usize], order: &mut Vec<usize>) {
        for &(index, count) in &chosen.coins {
            let Coins { amount, calls } = &self.coins[index];
            let paid_for = |spent: i128| calls.partition_point(|(_, total)| *total <= spent);
            let spent = &calls[paid_for(self.spent[index])..paid_for(self.spent[index] + count)];
            order.extend(spent.iter().map(|(pos, _)| pos));
            self.spent[index] += count;
            self.value += amount * count;
        }

        self.value += chosen.calls.iter().map(|call| self.actions[*call].adds).sum::<i128>();
        order.extend(&chosen.calls);
    }

    fn fingerprint(&self, _open: &[usize]) -> u128 {
        let words = self.spent.iter().map(|spent| *spent as u64);
        words.fold(1, |hash, word| hash.rotate_left(64) ^ mix(hash as u64 ^ word))
    }

    fn checkpoint(&self) -> (i128, Vec<i128>) {
        (self.value, self.spent.clone())
    }

    fn restore(&mut self, (value, spent): &(i128, Vec<i128>)) {
        self.value = *value;
        self.spent.clone_from(spent);
    }

    fn checkpoint_bytes(&self) -> u64 {
        16 * self.spent.len() as u64
    }
}
