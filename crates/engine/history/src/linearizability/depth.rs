//! The search in the depth: one order after another, until one explains every answer or none is
//! left (*Wing and Gong 1993; Lowe 2017, with the memory of configurations*).
//!
//! It complements the frontier of [`super::search`]: it needs no slot for an open operation, and it
//! finds an order of a correct history where the frontier has too many beginnings to carry along.
//! What keeps it short, each without loss of an order:
//!
//! * An operation that changes nothing takes effect as soon as the key holds what it needs.
//! * Of operations that do the same, the one that returns first goes first; unknown ones are
//!   counted ([`optional`]).
//! * An operation of unknown outcome takes effect only if the next one sees what it left.
//! * A configuration is left if one was tried that could do as much ([`visited`]).
//!
//! "No" is said only when every order was tried.

mod choices;
mod optional;
mod pending;
mod visited;

use optional::Optional;
use pending::Pending;
use visited::Visited;

use super::effort::{SearchResult, Watch};
use super::model::{Action, Model, State, Step};
use super::search::Bounds;

/// What a configuration costs beside the operations that are looked at in it.
const CONFIGURATION_COST: u64 = 16;

/// How much is tried between two calls of the watch.
const REPORT_EVERY: u64 = 1 << 20;

/// The operation that is to take effect next.
#[derive(Clone, Copy, Debug)]
enum Choice {
    /// A completed one: its place among the steps.
    Required(u32),
    /// One of unknown outcome: its group.
    Optional(u32),
}

/// What was before a choice.
#[derive(Clone, Copy, Debug)]
struct Undo {
    /// How many completed operations had taken effect.
    taken: usize,
    state: State,
    is_owed: bool,
    now: u32,
    key: u128,
    /// The group of the operation that was chosen.
    group: Option<u32>,
}

/// A configuration on the way from the beginning to the present one.
#[derive(Debug)]
struct Frame {
    before: Undo,
    /// Where its choices begin.
    choices: usize,
    /// The choice that is tried next.
    next: usize,
}

/// The search through the orders of one key's operations.
#[derive(Debug)]
pub(super) struct Depth<'a> {
    model: &'a Model,
    pending: Pending,
    optional: Optional,
    /// What the key holds.
    state: State,
    /// Whether an operation of unknown outcome left that state, and nothing has seen it yet.
    is_owed: bool,
    /// The first return that is left.
    now: u32,
    /// The completed operations that took effect, in order.
    taken: Vec<u32>,
    /// The sum of their keys.
    key: u128,
    frames: Vec<Frame>,
    choices: Vec<Choice>,
    visited: Visited,
    counts: Vec<u16>,
    /// What was spent on the present slice.
    cost: u64,
    has_begun: bool,
}

impl<'a> Depth<'a> {
    /// A search that has tried nothing.
    pub(super) fn new(model: &'a Model) -> Depth<'a> {
        let optional = Optional::new(model);
        let width = if optional.is_compared { optional.groups.len() } else { 0 };
        Depth {
            model,
            pending: Pending::new(model),
            optional,
            state: model.initial,
            is_owed: false,
            now: u32::MAX,
            taken: Vec::new(),
            key: 0,
            frames: Vec::new(),
            choices: Vec::new(),
            visited: Visited::new(width),
            counts: vec![0; width],
            cost: 0,
            has_begun: false,
        }
    }

    /// Bytes that it takes, or will take when the next configuration is kept.
    pub(super) fn bytes(&self) -> u64 {
        let frames = self.frames.capacity() * size_of::<Frame>();
        let rest = self.choices.capacity() * size_of::<Choice>() + self.taken.capacity() * 4;
        let list = self.model.endpoints.len() * 8;
        self.visited.bytes() + (frames + rest + list) as u64
    }

    /// Goes on until the bounds are reached. `None` if it can go on from there.
    pub(super) fn run(&mut self, bounds: Bounds, watch: &mut Watch<'_>) -> Option<SearchResult> {
        self.cost = 0;
        let mut reported = 0;
        if !self.has_begun {
            self.has_begun = true;
            let before = self.before(None);
            if let Some(answer) = self.arrive(before) {
                return Some(answer);
            }
        }
        let all = self.model.endpoints.len() as u64;
        while let Some(frame) = self.frames.last_mut() {
            if frame.next == self.choices.len() {
                let frame = self.frames.pop().expect("it is the last one");
                self.choices.truncate(frame.choices);
                self.back_to(frame.before);
                continue;
            }
            let choice = self.choices[frame.next];
            frame.next += 1;
            let before = self.choose(choice);
            if let Some(answer) = self.arrive(before) {
                return Some(answer);
            }
            if self.cost - reported > REPORT_EVERY {
                reported = self.cost;
                if !watch(u64::from(self.now.min(all as u32)), all) {
                    return Some(SearchResult::Stopped);
                }
            }
            if self.cost >= bounds.cost {
                return None;
            }
            if self.bytes() > bounds.bytes {
                return Some(SearchResult::Full);
            }
        }
        Some(SearchResult::No)
    }

    /// What was spent since [`Depth::run`] began.
    pub(super) fn cost(&self) -> u64 {
        self.cost
    }

    fn before(&self, group: Option<u32>) -> Undo {
        let Depth { state, is_owed, now, key, .. } = *self;
        Undo { taken: self.taken.len(), state, is_owed, now, key, group }
    }

    /// Lets an operation take effect.
    fn choose(&mut self, choice: Choice) -> Undo {
        match choice {
            Choice::Required(step) => {
                let before = self.before(None);
                let action = self.model.steps[step as usize].action;
                self.take(step);
                self.state = self.apply(action).expect("only what can take effect is a choice");
                self.is_owed = false;
                before
            }
            Choice::Optional(group) => {
                let before = self.before(Some(group));
                let action = self.optional.groups[group as usize].action;
                self.optional.take(group);
                self.state = self.apply(action).expect("only what can take effect is a choice");
                self.is_owed = true;
                before
            }
        }
    }

    /// Undoes a choice and what followed from it.
    fn back_to(&mut self, before: Undo) {
        while self.taken.len() > before.taken {
            let step = self.taken.pop().expect("there are more than before");
            let Step { call, deadline, .. } = self.model.steps[step as usize];
            self.pending.put_back(call, deadline);
        }
        if let Some(group) = before.group {
            self.optional.put_back(group);
        }
        Undo { state: self.state, is_owed: self.is_owed, now: self.now, key: self.key, .. } =
            before;
    }

    fn take(&mut self, step: u32) {
        let Step { call, deadline, .. } = self.model.steps[step as usize];
        self.pending.take(call, deadline);
        self.taken.push(step);
        self.key ^= mix(u64::from(step));
    }

    /// A configuration was reached. It becomes a frame, or is left at once if it is needless.
    fn arrive(&mut self, before: Undo) -> Option<SearchResult> {
        self.settle();
        if self.pending.is_empty() {
            return Some(SearchResult::Yes);
        }
        self.state = self.canonical(self.state);
        self.cost += CONFIGURATION_COST;
        if self.is_new() {
            let choices = self.choices.len();
            self.offer();
            self.frames.push(Frame { before, choices, next: choices });
        } else {
            self.back_to(before);
        }
        None
    }

    /// Lets everything take effect that changes nothing, and finds the first return that is left.
    fn settle(&mut self) {
        let mut last = None;
        while let Some(place) = self.pending.after(last) {
            let endpoint = self.model.endpoints[place as usize];
            if endpoint.returns {
                self.now = place;
                return;
            }
            self.cost += 1;
            let is_right = match self.model.steps[endpoint.step as usize].action {
                Action::Read(seen) => seen == self.state,
                Action::Differ(other) => other != self.state,
                _ => false,
            };
            if is_right {
                self.take(endpoint.step);
                self.is_owed = false;
            } else {
                last = Some(place);
            }
        }
    }

    /// Whether nothing was tried that could do as much as the present configuration.
    fn is_new(&mut self) -> bool {
        let mut key =
            self.key ^ mix(u64::from(self.state) << 1 | u64::from(self.is_owed) | 1 << 62);
        for group in 0..self.optional.groups.len() as u32 {
            let used = self.optional.used(group);
            if self.optional.is_compared {
                let action = self.optional.groups[group as usize].action;
                // What is of no use any more need not be saved.
                self.counts[group as usize] = if self.is_dead(action) { 0 } else { used as u16 };
            } else {
                key ^= mix(u64::from(group) << 32 | u64::from(used) | 1 << 63);
            }
        }
        self.visited.insert(key, &self.counts)
    }
}

/// A 128-bit key of a number: two rounds of a bijection of 64 bits (*Steele et al. 2014*).
fn mix(number: u64) -> u128 {
    let round = |number: u64| {
        let mut bits = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    };
    let low = round(number);
    u128::from(round(low ^ 0x5851_f42d_4c95_7f2d)) << 64 | u128::from(low)
}
