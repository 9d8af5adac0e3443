//! Generates man pages from the output of `squall --help`.

use std::path::Path;

use anyhow::Result;
use xshell::{Shell, cmd};

/// Writes the pages for `command`, such as `["sweep", "manifest"]`, and for all of its subcommands.
pub(crate) fn write_pages(sh: &Shell, binary: &Path, command: &[&str], out: &Path) -> Result<()> {
    let help = cmd!(sh, "{binary} {command...} --help").read()?;
    let name = [&["squall"], command].concat().join("-");
    sh.write_file(out.join(format!("{name}.1")), page(&name, &help))?;
    subcommands(&help)
        .try_for_each(|next| write_pages(sh, binary, &[command, &[next]].concat(), out))
}

/// Returns the names that a help text lists before its arguments and options.
fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let lines = help.lines().take_while(|line| !["Arguments:", "Options:"].contains(line));
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty() && *name != "help")
}

/// Formats a help text as roff. Its headings become sections, and its line breaks are kept.
fn page(name: &str, help: &str) -> String {
    let help = help.replace('\\', r"\e").replace('-', r"\-");
    let (about, rest) = help.split_once("\n\n").unwrap_or((&help, ""));
    let mut page = format!(".TH {name} 1\n.SH NAME\n{name} \\- {about}\n.SH SYNOPSIS\n.nf\n");
    for line in rest.lines() {
        page += &match line.strip_suffix(':') {
            Some(heading) if !line.starts_with(' ') => {
                format!(".SH {}\n.nf\n", heading.to_uppercase())
            }
            _ => format!("\\&{line}\n"),
        };
    }
    page
}

#[test]
fn help_text_becomes_sections_and_subcommands() {
    let help = "Runs seeds\n\nUsage: squall sweep\n\nCommands:\n  manifest  Manifests\n        seeds\n  \
                help  Helps\n\nOptions:\n  -j  Jobs\n.dot";
    assert_eq!(subcommands(help).collect::<Vec<_>>(), ["manifest"]);
    let page = page("squall-sweep", help);
    assert!(page.contains(".SH NAME\nsquall-sweep \\- Runs seeds\n"), "{page}");
    assert!(page.ends_with(".SH OPTIONS\n.nf\n\\&  \\-j  Jobs\n\\&.dot\n"), "{page}");
}
