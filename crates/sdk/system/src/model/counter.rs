//! The counter model.

use super::{CallKind, Model};
use crate::Random;

/// A signed 64-bit counter. `add N` adds to it, and `next` increments it and returns the new value.
pub(super) struct Counter;

impl Model for Counter {
    fn name(&self) -> &'static str {
        "counter"
    }

    fn description(&self) -> &'static str {
        "a counter that can be added to, or incremented and read atomically"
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

    /// Treats the empty initial state as zero.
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
