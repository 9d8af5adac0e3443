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

    fn description(&self) -> &'static str {
        "a lock that one client holds at a time and that only its holder can release"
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
