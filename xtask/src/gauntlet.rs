//! How good is the testbed? The long form of `squall gauntlet`, the table that is kept, and what
//! each way of hunting is worth.

use std::path::PathBuf;
use std::process::Command;

use squall_sweep::gauntlet::table::seconds;
use squall_sweep::gauntlet::{FlawHunts, Strategy, Table};

use crate::{fast, kept_table, process};

/// The table that is kept: what later ones are compared with.
const KEPT: &str = "crates/systems/bugs/gauntlet.json";

/// Seeds after which a hunt that compares strategies is given up.
const STRATEGY_SEEDS: &str = "100";

/// What is measured.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// How often each flaw is searched for.
    #[arg(long)]
    pub(crate) bases: Option<u64>,
    /// Keep the table, and show it beside the flaws.
    #[arg(long)]
    pub(crate) record: bool,
    /// Compare the ways to change a scenario instead.
    #[arg(long)]
    strategies: bool,
    /// Only these flaws.
    pub(crate) flaws: Vec<String>,
}

/// Runs it.
/// Fails if a flaw is not found, or one is harder to find than it was.
pub(crate) fn gauntlet(options: &Options) -> Result<String, String> {
    if options.strategies {
        return strategies(options);
    }
    let bases = options.bases.unwrap_or(20).to_string();
    let file = process::target().join("gauntlet.json");
    let markdown = process::target().join("gauntlet.md");
    let kept = process::root().join(KEPT);
    let mut hunt = squall(options)?;
    hunt.args(["--both", "--bases", &bases]);
    hunt.arg("--json").arg(&file).arg("--summary-md").arg(&markdown);
    if kept.is_file() && !options.record {
        hunt.arg("--against").arg(&kept);
    }
    process::run(&mut hunt)?;
    if options.record {
        if !options.flaws.is_empty() {
            return Err("gauntlet: a table of some flaws is not kept".into());
        }
        std::fs::copy(&file, &kept).map_err(|error| format!("{KEPT}: {error}"))?;
        let table = std::fs::read_to_string(&markdown)
            .map_err(|error| format!("{}: {error}", markdown.display()))?;
        kept_table::keep("gauntlet", &table)?;
    }
    Ok(format!("gauntlet: {bases} hunts of each flaw, table in {}", file.display()))
}

fn squall(options: &Options) -> Result<Command, String> {
    let mut command = Command::new(fast::build(fast::Program::Squall)?);
    command.arg("gauntlet").args(&options.flaws).current_dir(process::root());
    Ok(command)
}

/// Hunts every flaw in `swarm` by every strategy.
fn strategies(options: &Options) -> Result<String, String> {
    let bases = options.bases.unwrap_or(3).to_string();
    let mut tables = Vec::new();
    for strategy in Strategy::ALL {
        let name = strategy.name();
        let file: PathBuf = process::target().join(format!("gauntlet-{name}.json"));
        let mut hunt = squall(options)?;
        hunt.args(["--scenario", "swarm", "--strategy", name, "--bases", &bases]);
        hunt.args(["--seeds", STRATEGY_SEEDS, "--format", "json", "--quiet"]);
        // A flaw that a strategy does not find is a result.
        let (code, stdout, stderr) = process::output(&mut hunt)?;
        let table = Table::read(&stdout)
            .map_err(|error| format!("{name} ended with {code}: {error}\n{stderr}"))?;
        std::fs::write(&file, table.write()).map_err(|error| format!("{error}"))?;
        eprintln!("gauntlet: {name} done");
        tables.push(table);
    }
    Ok(compared(&tables))
}

/// A row for each flaw: CPU time of the first strategy, and how many times as much the others take.
/// A hunt in vain counts with what it has used.
fn compared(tables: &[Table]) -> String {
    let mut text = String::from("| flaw |");
    for table in tables {
        text.push_str(&format!(" {} |", table.strategy));
    }
    text.push_str("\n|---|");
    text.push_str(&"---|".repeat(tables.len()));
    text.push('\n');
    let flaws = tables[0].rows.iter().map(|row| Some(row.flaw.as_str()));
    for flaw in flaws.chain([None]) {
        text.push_str(&format!("| {} |", flaw.unwrap_or("**geometric mean**")));
        let mean = |table: &Table| {
            let rows = table.rows.iter().filter(|row| flaw.is_none_or(|flaw| row.flaw == flaw));
            Table::geometric_mean_us(rows)
        };
        let stock = mean(&tables[0]);
        for (place, table) in tables.iter().enumerate() {
            let found = |row: &FlawHunts| row.found() * 2 > row.hunts.len();
            let vain = table.rows.iter().any(|row| Some(row.flaw.as_str()) == flaw && !found(row));
            let mark = if vain { "*" } else { "" };
            let words = match place {
                0 => seconds(stock),
                _ => format!("{:.2}", mean(table) as f64 / stock.max(1) as f64),
            };
            text.push_str(&format!(" {words}{mark} |"));
        }
        text.push('\n');
    }
    text.push_str("\n* not found in most hunts: counts with what they used\n");
    for table in tables {
        let found: usize = table.rows.iter().map(FlawHunts::found).sum();
        let hunts: usize = table.rows.iter().map(|row| row.hunts.len()).sum();
        text.push_str(&format!("{:<20} {found} of {hunts} hunts\n", table.strategy));
    }
    text
}
