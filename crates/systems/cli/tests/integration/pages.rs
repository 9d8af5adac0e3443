//! Checks that the shell examples in the documentation match the real output.
//!
//! Each code block that starts with a `$` command is run, in one directory per page, and compared
//! with its output. Wall-clock times and revisions are ignored, `[...]` matches any lines, and
//! blocks marked `no_run` are skipped. Set `SQUALL_RECORD=1` to update the pages.

use std::fs;
use std::path::{Path, PathBuf};

use crate::test_dir::{CompletedProcess, TestDir};

/// The start of a code block that is run.
const BLOCK: &str = "```text\n$ ";

/// A command prefix that is treated as `squall`.
const BY_CARGO: &str = "cargo run --bin squall -- ";

/// A line that matches any number of output lines.
const ANY: &str = "[...]";

/// Returns the paths of the Markdown pages to check.
fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let mut pages = vec![root.join("README.md")];
    for directory in fs::read_dir(root.join("crates")).expect("crates").flatten() {
        let files = fs::read_dir(directory.path()).into_iter().flatten().flatten();
        pages.extend(
            files.map(|file| file.path()).filter(|path| path.extension() == Some("md".as_ref())),
        );
    }
    pages.sort();
    pages
}

/// Runs the commands in a block and returns the block with their actual output.
fn run(tmp: &TestDir, block: &str) -> String {
    let mut text = String::new();
    for line in block.lines() {
        let Some(command) = line.strip_prefix("$ ") else { continue };
        let command = command.replacen(BY_CARGO, "squall ", 1);
        let shell = tmp.shell(&format!("{{ {command}\n}} 2>&1")).output();
        let result = CompletedProcess::from_output(shell.expect("cannot start a shell"));
        text.push_str(&format!("{line}\n{}", result.stdout));
    }
    text
}

/// Masks the wall-clock times and revisions in a line.
fn normalize(line: &str) -> String {
    let mut words: Vec<&str> = line.split_whitespace().collect();
    for tmp in 0..words.len() {
        if tmp > 0 && words[tmp - 1] == "wall" {
            words[tmp] = "*";
        }
        if words[tmp].starts_with(concat!(env!("CARGO_PKG_VERSION"), "+")) {
            words[tmp] = "*";
        }
    }
    words.join(" ")
}

/// Returns whether the expected lines, which may contain `[...]`, match the printed ones.
fn matches_output(block: &[&str], printed: &[&str]) -> bool {
    match block.split_first() {
        None => printed.is_empty(),
        Some((line, rest)) if line.trim() == ANY => {
            (0..=printed.len()).any(|skipped| matches_output(rest, &printed[skipped..]))
        }
        Some((line, rest)) => printed.split_first().is_some_and(|(first, others)| {
            normalize(line) == normalize(first) && matches_output(rest, others)
        }),
    }
}

#[test]
fn documented_output_matches_real_output() {
    let is_recording = std::env::var_os("SQUALL_RECORD").is_some();
    let (mut blocks, mut wrong) = (0, String::new());
    for page in pages() {
        let text = fs::read_to_string(&page).expect("cannot read the page");
        let tmp = TestDir::with_scenarios("page");
        let mut made = String::new();
        for (number, part) in text.split("```text\n").enumerate() {
            let command = format!("```text\n{part}");
            let (block, rest) = part.split_once("```").unwrap_or((part, ""));
            if number == 0 || !command.starts_with(BLOCK) {
                made.push_str(if number == 0 { part } else { &command });
                continue;
            }
            blocks += 1;
            let printed = run(&tmp, block);
            let lines = |text: &'_ str| text.lines().map(str::to_owned).collect::<Vec<_>>();
            let (old, new) = (lines(block), lines(&printed));
            let [old, new] =
                [&old, &new].map(|lines| lines.iter().map(String::as_str).collect::<Vec<_>>());
            let is_right = matches_output(&old, &new);
            if !is_right {
                wrong.push_str(&format!("{}:\n{printed}\n", page.display()));
            }
            let keeps = is_right || block.contains(ANY);
            made.push_str(&format!("```text\n{}```{rest}", if keeps { block } else { &printed }));
        }
        if is_recording && made != text {
            fs::write(&page, made).expect("cannot write the page");
        }
    }
    assert!(blocks > 10, "only {blocks} blocks were found");
    assert!(
        is_recording || wrong.is_empty(),
        "outdated examples; set SQUALL_RECORD=1 to update them. Actual output:\n{wrong}"
    );
}

/// Returns the code blocks of a page that are in the given language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fence = format!("```{language}\n");
    page.split(&*fence).skip(1).filter_map(|part| Some(part.split_once("```")?.0)).collect()
}

/// Each TOML block must be a valid scenario fragment, or a list of faults with one per line.
#[test]
fn documented_scenarios_are_valid() {
    let tmp = TestDir::empty("page-scenarios");
    let mut faults = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).expect("cannot read the page");
        for block in blocks(&text, "toml") {
            let entries: Vec<String> = match block.starts_with('[') {
                true => vec![block.to_owned()],
                false => block.lines().map(|line| format!("[[fault]]\n{line}")).collect(),
            };
            for entry in entries {
                tmp.write("page.toml", format!("about = 'x'\nbudget.data-loss = 1\n{entry}"));
                let result = tmp.run(&["run", "page.toml", "--dry-run", "--seed", "1"]);
                assert_eq!(result.code, 0, "{}: {entry}\n{result:?}", page.display());
                faults += 1;
            }
        }
    }
    assert!(faults > 7, "only {faults} examples were found");
}

/// The README's Rust example must match the template of `squall init --system`.
#[test]
fn readme_example_matches_init_template() {
    let readme = fs::read_to_string(&pages()[0]).expect("cannot read the README");
    let template = concat!(
        include_str!("../../../../tools/squall/src/cli/init/system/main.rs"),
        include_str!("../../../../tools/squall/src/cli/init/system/test.rs")
    );
    let functions: Vec<&str> =
        blocks(&readme, "rust").iter().flat_map(|b| b.split("\n\n")).collect();
    assert!(functions.len() == 2, "{functions:?}");
    for function in functions {
        assert!(template.contains(function.trim()), "{function}");
    }
}
