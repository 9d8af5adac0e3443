//! The queue model.

use super::{CallKind, Model, items};
use crate::Random;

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
