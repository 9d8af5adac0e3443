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

    fn about(&self) -> &'static str {
        "a set with add, remove and membership test"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::does("add"), CallKind::does("remove"), CallKind::asks("contains")] }
    }

    fn step(&self, held: &str, call: &str, argument: &str) -> (String, String) {
        let mut items = items(held);
        let place = items.binary_search(&argument);
        match (call, place) {
            ("add", Err(place)) => items.insert(place, argument),
            ("remove", Ok(place)) => drop(items.remove(place)),
            _ => {}
        }
        (items.join(" "), place.is_ok().to_string())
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

    fn draw(&self, random: &mut dyn Random, _client: u64, _number: u64) -> String {
        let call = ["add", "add", "remove", "contains"][random.below(4) as usize];
        format!("{call} {}", random.below(ELEMENTS))
    }
}
