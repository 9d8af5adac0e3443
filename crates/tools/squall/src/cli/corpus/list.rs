//! The `squall corpus list` command.

use std::path::Path;

use clap::Args as ClapArgs;
use serde_json::json;
use squall_scenario::Case;

use super::{CorpusEntry, entries};
use crate::cli::args::FormatArgs;
use crate::cli::output::{self, Color, CommandError, Format};
use crate::cli::{case, exit};

/// Arguments of `squall corpus list`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusListArgs {
    #[command(flatten)]
    pub(crate) result: FormatArgs,
}

/// Prints one line for each case and golden trace.
pub(crate) fn list(
    args: &CorpusListArgs,
    directory: &Path,
    color: Color,
) -> Result<u8, CommandError> {
    let mut text = String::new();
    for entry in entries(directory)? {
        let path = entry.path().display();
        let line = match (&entry, args.result.format) {
            (CorpusEntry::Trace(_), Format::Human) => format!("{path:<60} golden trace"),
            (CorpusEntry::Trace(_), Format::Json) => {
                json!({ "type": "golden", "path": path.to_string() }).to_string()
            }
            (CorpusEntry::Case(file), format) => {
                let case = case::load(file, &[], color)?;
                match format {
                    Format::Human => format_case(&path.to_string(), &case),
                    Format::Json => json_line(&path.to_string(), &case),
                }
            }
        };
        text.push_str(&line);
        text.push('\n');
    }
    output::print_result(&text)?;
    Ok(exit::PASS)
}

fn format_case(path: &str, case: &Case) -> String {
    let (expect, name) = (case::format_expectation(&case.expect), &case.scenario.name);
    format!("{path:<60} {expect}  {name} seed {}  {}", case.seed, case.title)
}

fn json_line(path: &str, case: &Case) -> String {
    json!({
        "type": "case",
        "path": path,
        "title": case.title,
        "expect": case.expect.name(),
        "sig": case.expect.signature(),
        "scenario": case.scenario.name,
        "seed": case.seed,
        "faults": case.scenario.faults.len(),
        "events": case.recorded.as_ref().map(|recorded| recorded.events),
        "hash": case.recorded.as_ref().map(|recorded| &recorded.hash),
    })
    .to_string()
}
