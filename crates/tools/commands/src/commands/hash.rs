//! `squall __hash`, a hidden command that prints run hashes, for comparing builds and platforms.

use clap::Args as ClapArgs;

use crate::context::Context;
use crate::input::find;
use crate::printing::output::{self, CommandError};

#[derive(Debug, ClapArgs)]
pub(crate) struct HashArgs {
    /// The scenario to run.
    scenario: String,
    /// The seeds to run, as `A..B`.
    #[arg(long, value_parser = parse_seeds, default_value = "0..1")]
    seeds: (u64, u64),
}

fn parse_seeds(text: &str) -> Result<(u64, u64), String> {
    let (first, end) = text.split_once("..").ok_or("expected A..B")?;
    let number = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a number"));
    Ok((number(first)?, number(end)?))
}

/// Prints each seed and the hash of its run.
pub(crate) fn print_hashes(args: &HashArgs, context: &Context) -> Result<(), CommandError> {
    let loaded = find::load_scenario(&args.scenario, &[], context)?;
    for seed in args.seeds.0..args.seeds.1 {
        let report = loaded.plan(seed, &[]).run_to_verdict();
        output::print_result(&format!("{seed} {:016x}\n", report.hash))?;
    }
    Ok(())
}
