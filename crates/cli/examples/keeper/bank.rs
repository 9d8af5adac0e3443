//! A custom model: bank accounts with transfers between them.

use std::collections::BTreeMap;

use squall::system::{CallKind, Model, Random};

/// The opening balance of every account.
const OPENING_BALANCE: i64 = 100;

/// A bank with three accounts. Its state is a string such as `a=70 b=130`, which omits accounts
/// that haven't been used.
pub(crate) struct Bank;

impl Model for Bank {
    fn name(&self) -> &'static str {
        "bank"
    }

    fn description(&self) -> &'static str {
        "bank accounts, where a transfer succeeds if the balance is sufficient"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::with_result("transfer")] }
    }

    fn step(&self, state: &str, _call: &str, argument: &str) -> (String, String) {
        let pairs = state.split(' ').filter_map(|pair| pair.split_once('='));
        let mut accounts: BTreeMap<&str, i64> = pairs
            .map(|(name, sum)| (name, sum.parse().expect("the balance is an integer")))
            .collect();

        let mut words = argument.split(' ');
        let mut next =
            || words.next().expect("a transfer has a source, a destination and an amount");
        let from = next();
        let to = next();
        let amount = next().parse::<i64>().expect("the amount is an integer");

        let is_enough = *accounts.entry(from).or_insert(OPENING_BALANCE) >= amount;
        if is_enough {
            *accounts.entry(from).or_insert(OPENING_BALANCE) -= amount;
            *accounts.entry(to).or_insert(OPENING_BALANCE) += amount;
        }

        let state: Vec<String> =
            accounts.iter().map(|(name, sum)| format!("{name}={sum}")).collect();
        (state.join(" "), is_enough.to_string())
    }

    fn generate(&self, random: &mut dyn Random, _client: u64, _number: u64) -> String {
        let from = random.below(3) as usize;
        let to = (from + 1 + random.below(2) as usize) % 3;
        let name = |index: usize| ["a", "b", "c"][index];
        format!("transfer {} {} {}", name(from), name(to), 1 + random.below(90))
    }
}
