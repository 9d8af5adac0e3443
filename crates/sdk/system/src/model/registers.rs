//! Registers that are read and written together.

use std::collections::BTreeMap;

use super::{CallKind, Model, items};
use crate::Random;

/// Some registers.
pub(super) struct Registers;

/// How many registers clients use.
const REGISTERS: u64 = 3;

/// `x=1` as a name and a value; `x` has none.
fn pair(item: &str) -> (&str, &str) {
    item.split_once('=').unwrap_or((item, ""))
}

impl Model for Registers {
    fn name(&self) -> &'static str {
        "multi-register"
    }

    fn about(&self) -> &'static str {
        "several registers: a transaction reads some and writes some at one moment"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::asks("txn")] }
    }

    /// `txn x y=2` reads x, then writes y, and answers `x=1`.
    fn step(&self, held: &str, _call: &str, argument: &str) -> (String, String) {
        let mut all: BTreeMap<&str, &str> = items(held).into_iter().map(pair).collect();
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

    fn draw(&self, random: &mut dyn Random, client: u64, number: u64) -> String {
        let first = random.below(REGISTERS);
        let second = (first + 1 + random.below(REGISTERS - 1)) % REGISTERS;
        match random.below(3) {
            0 => format!("txn r{first} r{second}"),
            1 => format!("txn r{first}={client}.{number} r{second}={client}.{number}"),
            _ => format!("txn r{first} r{second}={client}.{number}"),
        }
    }
}
