//! The zone test, which decides linearizability in O(n log n) time if every observed value has a
//! single writer.
//!
//! In that case each read identifies its write, and no search is needed (Gibbons and Korach,
//! "Testing Shared Memories", 1997). The terminology follows Golab, Li and Shah, "Analyzing
//! Consistency Properties for Fun and Profit", 2011, except that their clusters are called groups
//! here.
//!
//! A *group* is a write together with the reads of its value. In a linearization, a group is
//! contiguous and starts with the write. A successful compare-and-swap must directly follow the
//! group of the value that it replaced, so it chains two groups. A maximal chain is a *block*.
//!
//! The *zone* of a block is the interval between its earliest return and its latest invocation. If
//! the return comes first, the zone is *forward*, and the block occupies all of it. Otherwise the
//! zone is *backward*: all operations of the block are open throughout, so the block can be
//! linearized at any single point in it.
//!
//! A linearization exists if and only if
//!
//! 1. every observed value was written, and no read returned before its write was invoked;
//! 2. swaps form simple chains, in which no operation returned before one in an earlier group was
//!    invoked; and
//! 3. no two forward zones overlap, and no backward zone lies inside a forward zone.
//!
//! # Example
//!
//! ```text
//! time    1     2     3     4     5     6
//!         |put a|     |put b|     |get a|
//! zone a        [-----------------]         forward
//! zone b              [-----]               backward
//! ```
//!
//! The key must hold `a` from time 2 to time 5, but `put b` must take effect between 3 and 4.
//! Condition 3 fails, so the read is stale.
//!
//! # Extensions
//!
//! An optional write counts only if its value was observed. A compare-and-swap that returned false
//! is satisfied if it was invoked before the write of its expected value, or if it returned after a
//! later forward zone had begun. It is a violation if it lies inside the forward zone of its
//! expected value. In other cases, and for keys with appends or with several writers of an observed
//! value, the result is [`KeyDecision::Undecided`].

use squall_system::{Op, Output, ValueChange};

use super::effects::{expected_by, seen_by};
use super::intern::Interner;
use super::model::{Action, KeyModel, UNOBSERVED};
use crate::{History, Operation, Outcome};

/// A sentinel index that means "no value group" or "no block".
const NONE: u32 = u32::MAX;

/// The time of an event that never happens. Real events have times from 1, and the initial value is
/// written at time 0.
const NEVER: u64 = u64::MAX;

/// The interner namespace for keys. The values of key `n` use namespace `n + 1`.
const KEYS: u32 = 0;

/// The zone test's result for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyDecision {
    /// The key is linearizable.
    Yes,
    /// The key is not linearizable, because the two value groups with these indexes conflict. A
    /// group can conflict with itself.
    No(u32, u32),
    /// The zone test doesn't apply.
    Undecided,
}

/// A group in the zone test: a write and the operations that observed its value.
#[derive(Clone, Copy, Debug)]
struct ValueGroup {
    /// The write's invocation time, or [`NEVER`] if the value has no writer.
    call: u64,
    /// The write's return time, or [`NEVER`] if its outcome is unknown.
    returned: u64,
    /// The earliest return among the group's reads. Once groups have been chained into blocks, this
    /// also covers the group's write.
    first_return: u64,
    /// The latest invocation among the group's reads. Once groups have been chained into blocks,
    /// this also covers the group's write.
    last_call: u64,
    key: u32,
    /// If the write is a swap, the group whose value it replaced. Otherwise [`NONE`].
    from: u32,
    /// The index of the chain of swaps that the group belongs to, or [`NONE`] if there is none.
    block: u32,
    /// Whether any operation observed the group's value.
    seen: bool,
    /// Whether the value has further writers, which are listed in [`ValueGroups::extra_writes`].
    shared: bool,
}

/// An operation that concerns a group's value, but is not one of the group's members.
#[derive(Clone, Copy, Debug)]
struct RelatedOperation {
    group: u32,
    call: u64,
    returned: u64,
}

/// The value groups of one or more keys. Each group consists of a write and the operations that
/// observed its value.
#[derive(Debug, Default)]
pub(super) struct ValueGroups {
    list: Vec<ValueGroup>,
    /// The second and later writes of each value.
    extra_writes: Vec<RelatedOperation>,
    /// The compare-and-swaps that returned false, each with the group of the value that it expected.
    mismatches: Vec<RelatedOperation>,
    /// For each key, whether it has operations to which the zone test doesn't apply.
    undecided: Vec<bool>,
}

impl ValueGroups {
    fn with_capacity(operations: usize) -> ValueGroups {
        ValueGroups { list: Vec::with_capacity(operations), ..ValueGroups::default() }
    }

    /// Allocates the per-key state for `key`, if necessary.
    fn ensure_key(&mut self, key: u32) {
        if self.undecided.len() <= key as usize {
            self.undecided.resize(key as usize + 1, false);
        }
    }

    /// Allocates groups up to index `group`, if necessary.
    #[inline]
    fn ensure_group(&mut self, group: u32, key: u32) {
        while self.list.len() <= group as usize {
            let empty = ValueGroup {
                call: NEVER,
                returned: NEVER,
                first_return: NEVER,
                last_call: 0,
                key,
                from: NONE,
                block: NONE,
                seen: false,
                shared: false,
            };
            self.list.push(empty);
        }
    }

    /// Records a read of the group's value.
    fn read(&mut self, group: u32, call: u64, returned: u64) {
        let group = &mut self.list[group as usize];
        group.seen = true;
        group.first_return = group.first_return.min(returned);
        group.last_call = group.last_call.max(call);
    }

    /// Records a write of the group's value. For a swap, `from` is the group that it replaced.
    fn write(&mut self, group: u32, from: u32, call: u64, returned: u64) {
        // A swap that succeeded has observed the value that it replaced.
        if from != NONE && returned != NEVER {
            self.list[from as usize].seen = true;
        }

        let pos = group;
        let group = &mut self.list[group as usize];
        if group.call == NEVER {
            group.call = call;
            group.returned = returned;
            group.from = from;
            return;
        }

        group.shared = true;
        if from != NONE || group.from != NONE {
            self.undecided[group.key as usize] = true;
        }
        self.extra_writes.push(RelatedOperation { group: pos, call, returned });
    }

    /// Records a compare-and-swap that didn't find the group's value.
    fn mismatch(&mut self, group: u32, call: u64, returned: u64) {
        self.mismatches.push(RelatedOperation { group, call, returned });
    }

    /// Runs the zone test and returns one decision per key. As a side effect, assigns each value
    /// group to a block (a chain of groups linked by swaps).
    fn decide(&mut self) -> Vec<KeyDecision> {
        let mut decisions = vec![KeyDecision::Yes; self.undecided.len()];
        self.drop_unseen();
        let (blocks, mut zones) = self.build_blocks(&mut decisions);

        // Several writers of a value are harmless if nothing observed it: each gets its own zone.
        for other in &self.extra_writes {
            if self.list[other.group as usize].seen {
                let key = self.list[other.group as usize].key;
                self.undecided[key as usize] = true;
            } else if other.returned != NEVER {
                zones.add(other.returned, other.call, other.group, self);
            }
        }

        zones.sort();
        zones.check_overlaps(&mut decisions);
        self.check_mismatches(&blocks, &zones.forward, &mut decisions);

        for (key, decision) in decisions.iter_mut().enumerate() {
            if self.undecided[key] {
                *decision = KeyDecision::Undecided;
            }
        }
        decisions
    }

    /// Drops writes with unknown outcomes whose values were never observed. If a swap's value was
    /// observed, the swap took effect, so the value that it replaced also counts as observed.
    fn drop_unseen(&mut self) {
        for group in 0..self.list.len() {
            let mut at = group;
            while self.list[at].seen && self.list[at].from != NONE {
                let from = self.list[at].from as usize;
                if std::mem::replace(&mut self.list[from].seen, true) {
                    break;
                }
                at = from;
            }
        }

        for group in &mut self.list {
            if !group.seen && group.call != NEVER && group.returned == NEVER {
                group.call = NEVER;
                group.from = NONE;
            }
        }
    }

    /// Chains value groups into blocks and computes their zones. Marks a key as non-linearizable if
    /// a read has no preceding write or its swaps don't form valid chains (conditions 1 and 2 in
    /// the module documentation).
    fn build_blocks(&mut self, decisions: &mut [KeyDecision]) -> (Vec<Block>, Zones) {
        let (next, mut chained) = self.link_swaps(decisions);

        let mut blocks = Vec::new();
        let mut zones = Zones::default();
        for pos in 0..self.list.len() {
            let group = &self.list[pos];
            if group.call == NEVER || group.from != NONE {
                continue;
            }
            if next.is_empty() || next[pos] == NONE {
                zones.add(group.first_return, group.last_call, pos as u32, self);
            } else {
                chained -= self.chain_block(pos, &next, &mut blocks, decisions);
                let block = blocks.last().expect("chain_block added a block");
                zones.add(block.first_return, block.last_call, pos as u32, self);
            }
        }

        if chained > 0 {
            self.reject_unchained(decisions);
        }
        (blocks, zones)
    }

    /// Extends each group's bounds to cover its write, and links it to the swap that replaced its
    /// value. Marks a key as non-linearizable if a read has no preceding write, or if two swaps
    /// replaced the same value.
    ///
    /// Returns the successor of each group, or an empty list if there are no swaps, and the number
    /// of swaps.
    fn link_swaps(&mut self, decisions: &mut [KeyDecision]) -> (Vec<u32>, usize) {
        let mut next: Vec<u32> = Vec::new();
        let mut swaps = 0;
        for pos in 0..self.list.len() {
            let group = &mut self.list[pos];
            if group.call == NEVER {
                if group.seen {
                    reject(decisions, group.key, pos as u32, pos as u32);
                }
                continue;
            }
            if group.first_return < group.call {
                reject(decisions, group.key, pos as u32, pos as u32);
            }

            group.first_return = group.first_return.min(group.returned);
            group.last_call = group.last_call.max(group.call);

            let from = group.from;
            if from != NONE {
                next.resize(self.list.len(), NONE);
                let other = std::mem::replace(&mut next[from as usize], pos as u32);
                if other != NONE {
                    reject(decisions, self.list[pos].key, other, pos as u32);
                }
                swaps += 1;
            }
        }

        (next, swaps)
    }

    /// Builds the block that starts at group `head`, and returns the number of groups after the
    /// head.
    ///
    /// Afterward, each group's `last_call` includes its predecessors and its `first_return`
    /// includes its successors. The two then bound the interval in which the key must hold that
    /// group's value.
    fn chain_block(
        &mut self,
        head: usize,
        next: &[u32],
        blocks: &mut Vec<Block>,
        decisions: &mut [KeyDecision],
    ) -> usize {
        let number = blocks.len() as u32;
        let mut chain = vec![head];
        let mut latest = (0, head);
        let mut at = head;
        loop {
            let group = &mut self.list[at];
            // No operation may return before one in an earlier group was invoked.
            if at != head && group.first_return < latest.0 {
                reject(decisions, group.key, latest.1 as u32, at as u32);
            }
            latest = latest.max((group.last_call, at));
            group.last_call = latest.0;
            group.block = number;
            if next[at] == NONE {
                break;
            }
            at = next[at] as usize;
            chain.push(at);
        }

        let mut first_return = NEVER;
        for &at in chain.iter().rev() {
            first_return = first_return.min(self.list[at].first_return);
            self.list[at].first_return = first_return;
        }

        blocks.push(Block { first_return, last_call: latest.0, group: head as u32 });
        chain.len() - 1
    }

    /// Marks a key as non-linearizable if one of its swaps is not part of any chain. Such swaps
    /// either form a cycle or depend on a value that was never written.
    fn reject_unchained(&self, decisions: &mut [KeyDecision]) {
        for (pos, group) in self.list.iter().enumerate() {
            if group.call != NEVER && group.from != NONE && group.block == NONE {
                reject(decisions, group.key, group.from, pos as u32);
            }
        }
    }

    /// Checks each compare-and-swap that returned false, and marks its key as undecided if no
    /// simple rule applies.
    fn check_mismatches(
        &mut self,
        blocks: &[Block],
        forward: &[Zone],
        decisions: &mut [KeyDecision],
    ) {
        for mismatch in &self.mismatches {
            let group = self.list[mismatch.group as usize];
            // With several writers, `group.call` describes only one of them, which may have been
            // dropped.
            if group.shared {
                self.undecided[group.key as usize] = true;
                continue;
            }

            // The comparison can have failed before the value was written.
            if group.call == NEVER || mismatch.call < group.call {
                continue;
            }

            // The key held the expected value during the whole comparison.
            if group.first_return < mismatch.call && mismatch.returned < group.last_call {
                reject(decisions, group.key, mismatch.group, mismatch.group);
                continue;
            }

            // The comparison is explained if a later forward zone had begun when it returned.
            let (first_return, head) = match blocks.get(group.block as usize) {
                Some(block) => (block.first_return, block.group),
                None => (group.first_return, mismatch.group),
            };
            let key = group.key;
            let mut pos =
                forward.partition_point(|zone| (zone.key, zone.right) < (key, first_return));
            if forward.get(pos).is_some_and(|zone| zone.group == head) {
                pos += 1;
            }
            let follows = forward.get(pos).filter(|zone| zone.key == key);
            if follows.is_none_or(|zone| mismatch.returned < zone.left) {
                self.undecided[key as usize] = true;
            }
        }
    }

    /// Records the group's value as the initial one, by giving it a write at time 0.
    fn set_initial(&mut self, group: u32) {
        let previous = self.list[group as usize];
        self.list[group as usize] = ValueGroup { call: 0, returned: 0, from: NONE, ..previous };

        // If the value already had a writer, that now becomes an extra write.
        if previous.call != NEVER {
            self.write(group, previous.from, previous.call, previous.returned);
        }
    }
}

/// Runs the zone test on a key's model, in which appends may have been rewritten as swaps. The
/// group indexes in the result are the model's state IDs.
pub(super) fn of_model(model: &KeyModel) -> KeyDecision {
    let moment = |pos: u32| match pos {
        u32::MAX => NEVER,
        pos => u64::from(pos) + 1,
    };

    let mut groups = ValueGroups::default();
    groups.ensure_key(0);
    groups.ensure_group(model.relevant_until.len().max(1) as u32 - 1, 0);
    if model.initial != UNOBSERVED {
        groups.write(model.initial, NONE, 0, 0);
    }

    for step in &model.steps {
        let call = moment(step.call);
        let returned = moment(step.deadline);
        match step.action {
            Action::Read(state) => groups.read(state, call, returned),
            Action::Mismatch(state) => groups.mismatch(state, call, returned),
            Action::Write(state) => groups.write(state, NONE, call, returned),
            Action::Swap(from, to) if from != UNOBSERVED => groups.write(to, from, call, returned),
            Action::Swap(..) | Action::Append(_) => return KeyDecision::Undecided,
        }
    }

    groups.decide().pop().expect("a model has exactly one key")
}

/// A chain of value groups in which each group's write is a swap that replaced the previous group's
/// value.
#[derive(Clone, Copy, Debug)]
struct Block {
    /// The earliest return in the block.
    first_return: u64,
    /// The latest invocation in the block.
    last_call: u64,
    /// The first group of the chain.
    group: u32,
}

/// The interval between the earliest return and the latest invocation of a block, a single group or
/// an unobserved write.
#[derive(Clone, Copy, Debug)]
struct Zone {
    left: u64,
    right: u64,
    group: u32,
    key: u32,
}

/// The zones of all keys. After sorting, they are ordered by key and then by left end.
#[derive(Debug, Default)]
struct Zones {
    forward: Vec<Zone>,
    backward: Vec<Zone>,
}

/// Marks `key` as non-linearizable because of a conflict between two groups, unless it already has
/// a conflict.
fn reject(decisions: &mut [KeyDecision], key: u32, one: u32, other: u32) {
    let decision = &mut decisions[key as usize];
    if *decision == KeyDecision::Yes {
        *decision = KeyDecision::No(one, other);
    }
}

impl Zones {
    fn add(&mut self, first_return: u64, last_call: u64, group: u32, groups: &ValueGroups) {
        let key = groups.list[group as usize].key;
        if first_return < last_call {
            self.forward.push(Zone { left: first_return, right: last_call, group, key });
        } else {
            self.backward.push(Zone { left: last_call, right: first_return, group, key });
        }
    }

    /// Sorts by key and left end. Zones arrive almost in order, which the stable sort exploits.
    fn sort(&mut self) {
        for zones in [&mut self.forward, &mut self.backward] {
            zones.sort_by_key(|zone| (zone.key, zone.left));
        }
    }

    /// Marks a key as non-linearizable if two of its forward zones overlap, or if a backward zone
    /// lies inside a forward zone. The zones must be sorted.
    fn check_overlaps(&self, decisions: &mut [KeyDecision]) {
        for pair in self.forward.windows(2) {
            let [one, other] = pair else { continue };
            if one.key == other.key && other.left < one.right {
                reject(decisions, one.key, one.group, other.group);
            }
        }

        let mut pos = 0;
        for inner in &self.backward {
            let begins_before = |zone: &Zone| (zone.key, zone.left) < (inner.key, inner.left);
            while self.forward.get(pos).is_some_and(begins_before) {
                pos += 1;
            }
            let Some(outer) = pos.checked_sub(1).map(|pos| &self.forward[pos]) else {
                continue;
            };
            if outer.key == inner.key && inner.right < outer.right {
                reject(decisions, inner.key, outer.group, inner.group);
            }
        }
    }
}

/// Runs the zone test on all keys in one pass, without building models. Decisions are in order of
/// the keys' first appearance. Returns `None` if the history contains calls on objects.
pub(super) fn by_key(history: &History) -> Option<Vec<KeyDecision>> {
    let operations = history.operations.iter();
    let mut builder = GroupBuilder::new(operations.len(), u64::MAX);
    let mut last: Option<(&[u8], u32)> = None;
    for operation in operations {
        if matches!(operation.op, Op::Call { .. }) {
            return None;
        }

        let name: &[u8] = operation.op.key();
        let key = match last {
            Some((same, key)) if std::ptr::eq(same, name) => key,
            _ => builder.keys.add(KEYS, Some(name)),
        };
        last = Some((name, key));
        builder.add(key, operation);
    }

    Some(builder.decide(history.initial.as_deref()))
}

/// Runs the zone test on one key. Operations that returned after `horizon` are treated as having
/// unknown outcomes.
pub(super) fn of_key(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    horizon: u64,
) -> KeyDecision {
    GroupBuilder::of_key(operations, horizon).decide(initial).pop().unwrap_or(KeyDecision::Yes)
}

/// Returns the operations involved in the conflict if the zone test finds a violation, and `None`
/// otherwise.
pub(super) fn conflict<'a>(
    initial: Option<&[u8]>,
    operations: &[&'a Operation],
    horizon: u64,
) -> Option<Vec<&'a Operation>> {
    let mut builder = GroupBuilder::of_key(operations, horizon);
    builder.set_initial(initial);
    let GroupBuilder { values, mut groups, .. } = builder;
    let mut decisions = groups.decide();
    let KeyDecision::No(one, other) = decisions.pop()? else { return None };

    let block = |group: u32| groups.list[group as usize].block;
    let chosen = |value: Option<&[u8]>| {
        values.find(KEYS + 1, value).is_some_and(|group| {
            let is_chained = block(group) != NONE
                && (block(group) == block(one) || block(group) == block(other));
            group == one || group == other || is_chained
        })
    };
    let belongs = |operation: &&&Operation| {
        let made = match operation.op.value_change() {
            ValueChange::Keep => seen_by(operation),
            ValueChange::Set(value) => Some(value.map(|value| &value[..])),
            ValueChange::Append(end) => Some(Some(&end[..])),
        };
        [made, expected_by(&operation.op)].into_iter().flatten().any(chosen)
    };
    Some(operations.iter().filter(belongs).copied().collect())
}

/// Builds the zone test's value groups directly from a history's operations.
struct GroupBuilder<'a> {
    keys: Interner<'a>,
    values: Interner<'a>,
    groups: ValueGroups,
    /// The group of the most recent put or delete on each key. Most reads return that value, which
    /// saves a hash lookup.
    latest: Vec<u32>,
    horizon: u64,
}

impl<'a> GroupBuilder<'a> {
    fn new(operations: usize, horizon: u64) -> Self {
        GroupBuilder {
            keys: Interner::default(),
            values: Interner::with_capacity(operations),
            groups: ValueGroups::with_capacity(operations),
            latest: Vec::new(),
            horizon,
        }
    }

    /// Builds the value groups for a single key, which is assigned index 0.
    fn of_key(operations: &[&'a Operation], horizon: u64) -> Self {
        let mut builder = GroupBuilder::new(operations.len(), horizon);
        let key = builder.keys.add(KEYS, Some(b""));
        for operation in operations {
            builder.add(key, operation);
        }
        builder
    }

    /// Adds an operation on `key` to the group of the value that it reads or writes.
    fn add(&mut self, key: u32, operation: &'a Operation) {
        self.groups.ensure_key(key);
        if self.latest.len() <= key as usize {
            self.latest.resize(key as usize + 1, NONE);
        }
        if operation.invoked_seq > self.horizon {
            return;
        }

        let output = match &operation.outcome {
            Outcome::Failed(_) => return,
            Outcome::Ok { output, .. } if operation.returned_seq <= self.horizon => Some(output),
            _ => None,
        };

        // Time 0 is reserved for the write of the initial value.
        let call = operation.invoked_seq + 1;
        let returned = match output {
            None => NEVER,
            Some(_) => operation.returned_seq.saturating_add(1),
        };

        match (operation.op.value_change(), expected_by(&operation.op)) {
            (ValueChange::Keep, _) => {
                if let Some(Output::Value(value)) = output {
                    let value = value.as_deref();
                    let latest = self.latest[key as usize];
                    // With a single key, the lookup hits the CPU cache anyway.
                    let is_latest =
                        latest != NONE && self.latest.len() > 1 && self.values.get(latest) == value;
                    let group = if is_latest { latest } else { self.group(key, value) };
                    self.groups.read(group, call, returned);
                }
            }
            (ValueChange::Set(value), None) => {
                let group = self.group(key, value.map(|value| &value[..]));
                self.latest[key as usize] = group;
                self.groups.write(group, NONE, call, returned);
            }
            (ValueChange::Set(value), Some(expected)) => {
                let value = value.map(|value| &value[..]);
                let from = self.group(key, expected);
                let is_same = expected == value;
                match output {
                    Some(Output::Swapped(false)) => self.groups.mismatch(from, call, returned),
                    Some(_) if is_same => self.groups.read(from, call, returned),
                    None if is_same => {}
                    _ => {
                        let group = self.group(key, value);
                        self.groups.write(group, from, call, returned);
                    }
                }
            }
            (ValueChange::Append(_), _) => self.groups.undecided[key as usize] = true,
        }
    }

    /// Returns the index of the group for `value` on `key`, creating the group if necessary.
    #[inline]
    fn group(&mut self, key: u32, value: Option<&'a [u8]>) -> u32 {
        let group = self.values.add(key + 1, value);
        self.groups.ensure_group(group, key);
        group
    }

    /// Records `initial` as the initial value of every key.
    fn set_initial(&mut self, initial: Option<&[u8]>) {
        for key in 0..self.keys.len() as u32 {
            if let Some(group) = self.values.find(key + 1, initial) {
                self.groups.set_initial(group);
            }
        }
    }

    fn decide(mut self, initial: Option<&[u8]>) -> Vec<KeyDecision> {
        self.set_initial(initial);
        self.groups.decide()
    }
}
