//! The built-in models: a counter, a lock, a queue, a group of registers and a set.

use std::collections::BTreeMap;

use super::{CallKind, Model, items};
use crate::Random;

/// The number of distinct registers that generated transactions access.
const REGISTERS: u64 = 3;

/// The number of distinct elements that generated set operations use.
const ELEMENTS: u64 = 8;

/// A signed 64-bit counter. `add N` adds to it, and `next` increments it and returns the new value.
pub(super) struct Counter;

impl Model for Counter {
    fn name(&self) -> &'static str {
        "counter"
    }

    fn description(&self) -> &'static str {
        "a counter that supports adding a value and atomic increment-and-read"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::without_result("add"), CallKind::with_result("next")] }
    }

    fn step(&self, state: &str, call: &str, argument: &str) -> (String, String) {
        let number = |text: &str| text.parse::<i64>().unwrap_or(0);
        let delta = if call == "next" { 1 } else { number(argument) };
        let sum = number(state).wrapping_add(delta).to_string();
        (sum.clone(), sum)
    }

    /// Compares two counter values, treating the empty initial state as zero.
    fn accepts(&self, expected: &str, answer: &str) -> bool {
        let value = |text: &str| if text.is_empty() { "0".to_owned() } else { text.to_owned() };
        value(expected) == value(answer)
    }

    fn generate(&self, random: &mut dyn Random, _client: u64, _number: u64) -> String {
        match random.below(2) {
            0 => "next".to_owned(),
            _ => format!("add {}", 1 + random.below(9)),
        }
    }
}

/// A mutex whose state is the ID of its holder. `acquire ID` and `release ID` return whether they
/// succeeded.
pub(super) struct Lock;

impl Model for Lock {
    fn name(&self) -> &'static str {
        "lock"
    }

    fn description(&self) -> &'static str {
        "a mutual exclusion lock that only its holder can release"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::with_result("acquire"), CallKind::with_result("release")] }
    }

    fn step(&self, state: &str, call: &str, argument: &str) -> (String, String) {
        let (required_holder, after) =
            if call == "acquire" { ("", argument) } else { (argument, "") };
        let succeeded = state == required_holder && !argument.is_empty();
        let after = if succeeded { after } else { state };
        (after.to_owned(), succeeded.to_string())
    }

    fn generate(&self, random: &mut dyn Random, client: u64, _number: u64) -> String {
        let call = ["acquire", "release"][random.below(2) as usize];
        format!("{call} {client}")
    }
}

/// A FIFO queue. `dequeue` returns an empty result if the queue is empty.
pub(super) struct Queue;

impl Model for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn description(&self) -> &'static str {
        "a FIFO queue in which each item is dequeued at most once"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::without_result("enqueue"), CallKind::with_result("dequeue")] }
    }

    fn step(&self, state: &str, call: &str, argument: &str) -> (String, String) {
        let mut items = items(state);
        let first = match call {
            "enqueue" => {
                items.push(argument);
                ""
            }
            _ if items.is_empty() => "",
            _ => items.remove(0),
        };
        (items.join(" "), first.to_owned())
    }

    fn generate(&self, random: &mut dyn Random, client: u64, number: u64) -> String {
        match random.below(2) {
            0 => "dequeue".to_owned(),
            _ => format!("enqueue {client}.{number}"),
        }
    }
}

/// A group of registers that are read and written in atomic transactions.
pub(super) struct Registers;

/// Splits `x=1` into a name and a value. The value is empty if there is no `=`.
fn pair(item: &str) -> (&str, &str) {
    item.split_once('=').unwrap_or((item, ""))
}

impl Model for Registers {
    fn name(&self) -> &'static str {
        "multi-register"
    }

    fn description(&self) -> &'static str {
        "several registers that are read and written in atomic transactions"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::with_result("txn")] }
    }

    /// Executes a transaction from left to right. For example, `txn x y=2` reads `x`, writes `y`,
    /// and returns `x=1` if `x` was 1.
    fn step(&self, state: &str, _call: &str, argument: &str) -> (String, String) {
        let mut all: BTreeMap<&str, &str> = items(state).into_iter().map(pair).collect();
        let mut answer = Vec::new();
        for item in items(argument) {
            match item.split_once('=') {
                Some((name, value)) => drop(all.insert(name, value)),
                None => answer.push(format!("{item}={}", all.get(item).unwrap_or(&""))),
            }
        }

        let all: Vec<String> = all.iter().map(|(name, value)| format!("{name}={value}")).collect();
        (all.join(" "), answer.join(" "))
    }

    fn generate(&self, random: &mut dyn Random, client: u64, number: u64) -> String {
        let first = random.below(REGISTERS);
        let second = (first + 1 + random.below(REGISTERS - 1)) % REGISTERS;
        match random.below(3) {
            0 => format!("txn r{first} r{second}"),
            1 => format!("txn r{first}={client}.{number} r{second}={client}.{number}"),
            _ => format!("txn r{first} r{second}={client}.{number}"),
        }
    }
}

/// A set of strings, stored in sorted order.
pub(super) struct Set;

impl Model for Set {
    fn name(&self) -> &'static str {
        "set"
    }

    fn description(&self) -> &'static str {
        "a set that supports adding, removing and testing for elements"
    }

    fn calls(&self) -> &'static [CallKind] {
        const {
            &[
                CallKind::without_result("add"),
                CallKind::without_result("remove"),
                CallKind::with_result("contains"),
            ]
        }
    }

    fn step(&self, state: &str, call: &str, argument: &str) -> (String, String) {
        let mut items = items(state);
        let index = items.binary_search(&argument);
        match (call, index) {
            ("add", Err(index)) => items.insert(index, argument),
            ("remove", Ok(index)) => drop(items.remove(index)),
            _ => {}
        }
        (items.join(" "), index.is_ok().to_string())
    }

    /// Compares two sets, ignoring the order of their elements.
    fn accepts(&self, expected: &str, answer: &str) -> bool {
        let sorted = |text| {
            let mut items = items(text);
            items.sort_unstable();
            items
        };
        sorted(expected) == sorted(answer)
    }

    fn generate(&self, random: &mut dyn Random, _client: u64, _number: u64) -> String {
        let call = ["add", "add", "remove", "contains"][random.below(4) as usize];
        format!("{call} {}", random.below(ELEMENTS))
    }
}
