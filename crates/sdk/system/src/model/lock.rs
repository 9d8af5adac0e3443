//! The lock model.

use super::{CallKind, Model};
use crate::Random;

/// A mutex whose state is the ID of its holder. `acquire ID` and `release ID` return whether they
/// succeeded.
pub(super) struct Lock;

impl Model for Lock {
    fn name(&self) -> &'static str {
        "lock"
    }

    fn about(&self) -> &'static str {
        "a lock that one client holds at a time and that only its holder can release"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::asks("acquire"), CallKind::asks("release")] }
    }

    fn step(&self, held: &str, call: &str, argument: &str) -> (String, String) {
        let (needs, after) = if call == "acquire" { ("", argument) } else { (argument, "") };
        let is_done = held == needs && !argument.is_empty();
        let after = if is_done { after } else { held };
        (after.to_owned(), is_done.to_string())
    }

    fn draw(&self, random: &mut dyn Random, client: u64, _number: u64) -> String {
        let call = ["acquire", "release"][random.below(2) as usize];
        format!("{call} {client}")
    }
}
