//! The set model.

use super::{CallKind, Model, items};
use crate::Random;

/// A set of strings, stored in sorted order.
pub(super) struct Set;

/// The number of distinct elements that generated operations use.
const ELEMENTS: u64 = 8;

impl Model for Set {
    fn name(&self) -> &'static str {
        "set"
    }

    fn description(&self) -> &'static str {
        "a set with add, remove and membership test"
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

    /// Ignores the order of elements.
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
