//! The multi-register model.

use std::collections::BTreeMap;

use super::{CallKind, Model, items};
use crate::Random;

/// A group of registers that are read and written in atomic transactions.
pub(super) struct Registers;

/// The number of registers that generated transactions use.
const REGISTERS: u64 = 3;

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
