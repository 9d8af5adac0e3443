//! Checks the examples in the README and the book, and the links in every Markdown file.
//!
//! The language of a code block determines how it is checked:
//!
//! * `console`: each `$ ` line is run in a shell, and its stdout must match the lines that follow.
//!   The blocks of a page share a directory. Values that depend on the build or the machine are
//!   ignored. Set `SQUALL_RECORD=1` to update the pages.
//! * `console,slow`: a worked example, which `cargo xtask guides` runs. It quotes only parts of the
//!   output, with `[...]` for the rest, and its numbers may differ. On the same page, a block whose
//!   language ends in `,file=NAME` is saved as that file, or applied to it if it is a `diff`.
//! * `toml`: the block must be a valid scenario, case, scenario fragment or list of faults.
//! * `rust`: the block is a doctest of the `squall-book` crate.
//!
//! If a command's seed no longer has the quoted result, `SQUALL_RECORD=1` finds another one that does.
//!
//! Blocks marked `console,no_run` or `toml,ignore` are skipped.

mod seeds;

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};
use serde_json::Value;

use crate::test_dir::{CompletedProcess, TestDir};

/// The command prefix with which the README runs `squall` from a checkout.
const CARGO_RUN: &str = "cargo run -p squall-cli -- ";

/// The pages whose Rust code is quoted from the example applications.
const QUOTING_PAGES: [&str; 7] = [
    "crates/book/src/guide/observe-openraft.md",
    "crates/book/src/guide/observe-raft-rs.md",
    "crates/book/src/guide/openraft.md",
    "crates/book/src/guide/raft-rs.md",
    "crates/book/src/guide/several-groups.md",
    "crates/book/src/guide/tokio.md",
    "crates/book/src/guide/workloads.md",
];

/// The names of directories that tools fill, and that contain no documentation of ours.
const GENERATED_DIRECTORIES: [&str; 4] = [".git", ".squall", "node_modules", "target"];

/// Exit codes that indicate a broken example: an environment error, invalid input, a panic, or a
/// missing program.
const ERROR_CODES: [i32; 4] = [1, 2, 101, 127];

/// A parsed Markdown file.
#[derive(Default)]
struct Page {
    /// The path relative to the repository root.
    path: PathBuf,
    text: String,
    /// The language and the byte range of the contents of each fenced code block.
    blocks: Vec<(String, Range<usize>)>,
    /// The destinations of all links and images.
    links: Vec<String>,
    /// The anchors of all headings.
    anchors: BTreeSet<String>,
}

impl Page {
    fn read(path: &Path) -> Page {
        let text = fs::read_to_string(root().join(path)).expect("cannot read the page");
        let mut page = Page { path: path.to_owned(), ..Page::default() };
        let mut heading = String::new();
        for (event, range) in Parser::new_ext(&text, Options::ENABLE_TABLES).into_offset_iter() {
            match event {
                Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(language))) => {
                    let block = text[range.clone()].trim_end();
                    let (first, last) = (block.find('\n').unwrap(), block.rfind('\n').unwrap());
                    let contents = range.start + first + 1..range.start + last + 1;
                    page.blocks.push((language.to_string(), contents));
                }
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push(dest_url.to_string());
                }
                Event::Start(Tag::Heading { .. }) => heading.clear(),
                Event::Text(part) | Event::Code(part) => heading.push_str(&part),
                Event::End(TagEnd::Heading(_)) => page.add_anchor(&heading),
                _ => {}
            }
        }
        Page { text, ..page }
    }

    /// Adds the anchor that mdBook and GitHub generate for a heading.
    fn add_anchor(&mut self, heading: &str) {
        let mut base = heading.to_lowercase().replace(' ', "-");
        base.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        let mut anchor = base.clone();
        let mut duplicates = 0;
        while !self.anchors.insert(anchor) {
            duplicates += 1;
            anchor = format!("{base}-{duplicates}");
        }
    }

    fn blocks(&self, language: &str) -> impl Iterator<Item = (Range<usize>, &str)> {
        let blocks = self.blocks.iter().filter(move |(found, _)| found == language);
        blocks.map(|(_, range)| (range.clone(), &self.text[range.clone()]))
    }

    /// Formats a byte offset as `path:line`.
    fn location(&self, offset: usize) -> String {
        format!("{}:{}", self.path.display(), self.text[..offset].lines().count() + 1)
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns whether the tests should update the pages instead of failing.
fn is_recording() -> bool {
    std::env::var_os("SQUALL_RECORD").is_some()
}

/// Returns the README and every chapter of the book.
fn pages() -> Vec<Page> {
    let mut paths = markdown_files();
    paths.retain(|path| path == Path::new("README.md") || path.starts_with("crates/book/src"));
    paths.iter().map(|path| Page::read(path)).collect()
}

/// Returns the sorted paths of the repository's Markdown files, without following symbolic links.
fn markdown_files() -> Vec<PathBuf> {
    let mut paths = Vec::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(root().join(&directory)).expect("cannot list a directory") {
            let entry = entry.expect("cannot list a directory");
            let kind = entry.file_type().expect("cannot read a file's type");
            let path = directory.join(entry.file_name());
            if kind.is_dir() && !GENERATED_DIRECTORIES.iter().any(|name| path.ends_with(name)) {
                directories.push(path);
            } else if kind.is_file() && path.extension().is_some_and(|end| end == "md") {
                paths.push(path);
            }
        }
    }
    paths.sort();
    paths
}

/// Splits a line into words, and masks the ones that depend on the build or the machine.
fn normalize(line: &str) -> Vec<&str> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let mask = |(index, &word): (usize, &&'_ str)| {
        let previous = index.checked_sub(1).map_or("", |index| words[index]);
        let is_elapsed_time = ["wall", "in"].contains(&previous)
            && word.starts_with(|c: char| c.is_ascii_digit())
            && word.trim_end_matches([',', ';', '.']).ends_with('s');
        let is_version = word.starts_with(concat!(env!("CARGO_PKG_VERSION"), "+"));
        let is_manifest_id =
            previous == "manifest" && word.len() >= 16 || word.contains(".squall/sweeps/");
        if is_elapsed_time || is_version || is_manifest_id { "*" } else { words[index] }
    };
    words.iter().enumerate().map(mask).collect()
}

fn output_matches(expected: &[&str], actual: &[&str]) -> bool {
    expected.iter().map(|line| normalize(line)).eq(actual.iter().map(|line| normalize(line)))
}

/// Runs the commands of a `console` block, and returns the block updated with their actual output.
/// Failures that updating the output cannot fix are added to `errors`.
fn run_block(directory: &TestDir, block: &str, errors: &mut Vec<String>) -> String {
    let lines: Vec<&str> = block.lines().collect();
    let mut updated = String::new();
    for example in lines.chunk_by(|_, next| !next.starts_with("$ ")) {
        let prompt = example[0];
        let expected = &example[1..];
        let Some(command) = prompt.strip_prefix("$ ") else {
            errors.push("a console block must start with `$ `, without indentation".to_owned());
            return block.to_owned();
        };
        let run = |command: &str| {
            let output = directory.shell(&command.replacen(CARGO_RUN, "squall ", 1)).output();
            CompletedProcess::from_output(output.expect("cannot start a shell"))
        };
        let mut command = command.to_owned();
        let mut result = run(&command);

        // The text around the block describes its verdict, so recording must not change that.
        let quoted = expected.first().and_then(|line| seeds::verdict(line));
        if is_recording() && quoted.is_some() && seeds::verdict(&result.stdout) != quoted {
            let successor = seeds::find_successor(&command, |candidate| {
                result = run(candidate);
                seeds::verdict(&result.stdout) == quoted
            });
            match successor {
                Some(successor) => command = successor,
                None => errors.push(format!("`{command}` no longer has the quoted verdict")),
            }
        }

        let actual: Vec<&str> = result.stdout.lines().collect();
        let mut output = expected;
        if ERROR_CODES.contains(&result.code) {
            errors.push(format!("`{command}` exited with {}:\n{}", result.code, result.stderr));
        } else if !output_matches(expected, &actual) {
            output = &actual;
        }
        updated.push_str(&format!("$ {command}\n"));
        updated.extend(output.iter().map(|line| format!("{line}\n")));
    }
    updated
}

#[test]
#[ignore = "slow"]
fn documented_output_matches_real_output() {
    let mut blocks = 0;
    let mut failures = Vec::new();
    for page in pages() {
        let directory = TestDir::empty("page");
        let mut text = String::new();
        let mut copied = 0;
        for (range, block) in page.blocks("console") {
            blocks += 1;
            let mut errors = Vec::new();
            let updated = run_block(&directory, block, &mut errors);
            if updated != block && !is_recording() {
                errors
                    .push(format!("outdated; set SQUALL_RECORD=1 to replace it with:\n{updated}"));
            }
            let location = page.location(range.start);
            failures.extend(errors.iter().map(|error| format!("{location}: {error}")));
            text.extend([&page.text[copied..range.start], &updated]);
            copied = range.end;
        }
        text.push_str(&page.text[copied..]);
        if is_recording() && text != page.text {
            fs::write(root().join(&page.path), text).expect("cannot write the page");
        }
    }
    assert!(blocks > 10, "found only {blocks} console blocks");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn only_volatile_values_are_ignored() {
    let actual = ["PASS  wall 0.25s", "done in 3.60s;"];
    assert!(output_matches(&["PASS wall 1.00s", "done in 0.10s;"], &actual));
    assert!(!output_matches(&["FAIL wall 0.25s", actual[1]], &actual));
    assert!(!output_matches(&actual[..1], &actual));
}

/// Returns the words of `text`, with `*` for each one that has a digit, such as a time, node or hash.
fn words_without_numbers(text: &str) -> Vec<&str> {
    let has_digit = |word: &str| word.contains(|c: char| c.is_ascii_digit());
    text.split_whitespace().map(|word| if has_digit(word) { "*" } else { word }).collect()
}

/// Returns the first of the parts between each `[...]` in `quoted` that `output` lacks. The parts must
/// occur in order, but their numbers and line breaks may differ.
fn missing_quote<'a>(quoted: &'a str, output: &str) -> Option<&'a str> {
    let output = words_without_numbers(output);
    let mut rest = &output[..];
    for part in quoted.split("[...]").filter(|part| !part.trim().is_empty()) {
        let words = words_without_numbers(part);
        match rest.windows(words.len()).position(|window| window == words) {
            Some(start) => rest = &rest[start + words.len()..],
            None => return Some(part),
        }
    }
    None
}

/// A reader who follows the worked example of a page.
struct Reader {
    directory: TestDir,
    /// The `cd` and `export` commands so far, which each later command needs.
    setup: String,
}

impl Reader {
    /// Runs a shell command, and returns both of its output streams.
    fn run(&mut self, command: &str) -> Result<String, String> {
        // Fill in the placeholders, and find a sweep's trace whatever the ID of that sweep is.
        let mut command = command.replace("PATH/TO/squall", &root().to_string_lossy());
        if let Some((before, after)) = command.split_once(".squall/sweeps/")
            && let Some((_, file)) = after.split_once('/')
        {
            command = format!("{before}.squall/sweeps/*/{file}");
        }

        let script = format!("exec 2>&1\n{}{command}", self.setup);
        let output = self.directory.shell(&script).output().expect("cannot start a shell");
        let result = CompletedProcess::from_output(output);
        if ERROR_CODES.contains(&result.code) {
            return Err(format!("`{command}` exited with {}:\n{}", result.code, result.stdout));
        }

        if command.starts_with("cd ") || command.starts_with("export ") {
            self.setup += &format!("{command}\n");
        }
        Ok(result.stdout)
    }

    /// Runs the commands of a `console,slow` block, and checks that they print what it quotes.
    fn run_block(&mut self, page: &Page, block: &str) -> Result<(), String> {
        let lines: Vec<&str> = block.lines().collect();
        for example in lines.chunk_by(|_, next| !next.starts_with("$ ")) {
            let command = example[0].strip_prefix("$ ").ok_or("the block must start with `$ `")?;
            let output = self.run(command)?;
            let quoted = example[1..].join("\n");
            let Some(quote) = missing_quote(&quoted, &output) else { continue };

            let prints_quote = |candidate: &str| {
                self.run(candidate).is_ok_and(|output| missing_quote(&quoted, &output).is_none())
            };
            if is_recording()
                && let Some(successor) = seeds::find_successor(command, prints_quote)
            {
                let path = root().join(&page.path);
                let text = fs::read_to_string(&path).expect("cannot read the page");
                fs::write(path, text.replace(command, &successor)).expect("cannot write the page");
                continue;
            }
            return Err(format!("`{command}` did not print:\n{quote}\nIt printed:\n{output}"));
        }
        Ok(())
    }

    /// Saves `block` as the file `name`, or applies it to that file if its `language` is `diff`.
    fn edit(&mut self, name: &str, language: &str, block: &str) -> Result<(), String> {
        let path = Path::new(self.run("pwd")?.trim_end()).join(name);
        let mut text = block.to_owned();
        if language == "diff" {
            let without = |sign: char| -> String {
                let lines = block.split_inclusive('\n').filter(|line| !line.starts_with(sign));
                lines.map(|line| &line[1..]).collect()
            };
            let old = fs::read_to_string(&path).map_err(|error| format!("{name}: {error}"))?;
            if old.matches(&without('+')).count() != 1 {
                return Err(format!("the diff must apply to exactly one place in {name}"));
            }
            text = old.replace(&without('+'), &without('-'));
        }
        fs::write(path, text).map_err(|error| format!("{name}: {error}"))
    }
}

/// Follows the worked example of a page, up to its first step that goes wrong.
fn follow_example(page: &Page) -> Result<(), String> {
    let mut reader = Reader { directory: TestDir::empty("worked-example"), setup: String::new() };

    // A reader works in a checkout, from which `--seed git` takes its seed.
    reader.run(
        "git init -q && git -c user.name=reader -c user.email=reader@example.org \
         commit -q --allow-empty -m start",
    )?;

    for (language, range) in &page.blocks {
        let block = &page.text[range.clone()];
        let result = match language.split_once(",file=") {
            Some((language, name)) => reader.edit(name, language, block),
            None if language == "console,slow" => reader.run_block(page, block),
            None => Ok(()),
        };
        result.map_err(|error| format!("{}: {error}", page.location(range.start)))?;
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes, and needs Go and Python"]
fn manual_worked_examples_print_what_the_guides_quote() {
    let mut guides = pages();
    guides.retain(|page| page.path != Path::new("README.md"));
    guides.retain(|page| page.blocks("console,slow").next().is_some());
    assert!(!guides.is_empty(), "found no worked example");

    let failures = Vec::from_iter(guides.iter().filter_map(|page| follow_example(page).err()));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "needs Debian 12's etcd, so `.ci/run` selects it"]
fn manual_readme_finds_its_bug_in_etcd() {
    follow_example(&Page::read(Path::new("README.md"))).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn readme_only_skips_the_tests_and_the_installation() {
    const SKIPPED: [&str; 2] =
        ["$ cargo test\n", "$ cargo install --locked --path crates/cli --bin squall\n"];

    let page = Page::read(Path::new("README.md"));
    for (language, range) in &page.blocks {
        let is_checked = ["console", "console,slow"].contains(&&**language);
        let is_saved = language.contains(",file=");
        let may_be_skipped = SKIPPED.contains(&&page.text[range.clone()]);
        assert!(is_checked || is_saved || may_be_skipped, "{}", page.location(range.start));
    }
}

#[test]
fn quoted_rows_must_be_printed_in_order_but_may_have_other_numbers() {
    let output = "seq 7 1.2s n2  disk sync\n  log failed: EIO\n> seq 8 1.2s n2  persists term 2\n";
    let failed = "seq 40 3.5s n1  disk sync log failed: EIO";
    let persists = "> seq 41 3.5s n1  persists";
    assert_eq!(missing_quote(&format!("{failed}[...]{persists}[...]"), output), None);
    assert_eq!(missing_quote(&format!("{persists}[...]{failed}"), output), Some(failed));
    assert_eq!(missing_quote(failed, &output.replace("failed: EIO", "")), Some(failed));
}

/// Expands a `toml` code block, which may be only a fragment, into complete scenario or case files.
fn scenario_files(block: &str) -> Vec<String> {
    let has_key = |key: &str| block.lines().any(|line| line.starts_with(&format!("{key} = ")));
    if has_key("about") || has_key("squall-case") {
        vec![block.to_owned()]
    } else if block.lines().any(|line| line.starts_with('[')) {
        vec![format!("about = 'A fragment.'\n{block}")]
    } else {
        let header = "about = 'One fault.'\ncluster = { nodes = 3, spares = 1 }\n\
                      allow = { data-loss = 1, silent-loss = 1 }\n[[fault]]";
        block.lines().map(|fault| format!("{header}\n{fault}")).collect()
    }
}

#[test]
fn documented_scenarios_are_valid() {
    let directory = TestDir::empty("page-scenarios");
    let mut files = 0;
    let mut failures = Vec::new();
    for page in pages() {
        for (range, block) in page.blocks("toml") {
            for file in scenario_files(block) {
                files += 1;
                directory.write("page.toml", file);
                let result = directory.run(&["run", "page.toml", "--dry-run", "--seed", "1"]);
                if result.code != 0 {
                    failures.push(format!("{}: {}", page.location(range.start), result.stderr));
                }
            }
        }
    }
    assert!(files > 10, "found only {files} scenarios");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn relative_links_resolve() {
    let book = root().join("crates/book/src").canonicalize().expect("the book exists");
    let mut failures = Vec::new();
    for page in markdown_files().iter().map(|path| Page::read(path)) {
        let source = root().join(&page.path).canonicalize().expect("the page exists");
        for link in page.links.iter().filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let directory = source.parent().expect("a file is in a directory");
            let target = if file.is_empty() { source.clone() } else { directory.join(file) };
            let problem = match target.canonicalize() {
                // `cargo xtask book` generates these reports, and its test checks the links to them.
                Err(_) if source == book.join("examples.md") && file.starts_with("examples/") => {
                    continue;
                }
                Err(_) => "no such file",
                Ok(target) if source.starts_with(&book) && !target.starts_with(&book) => {
                    "the target is not part of the published book"
                }
                Ok(target) if anchor.is_empty() || Page::read(&target).anchors.contains(anchor) => {
                    continue;
                }
                Ok(_) => "no such heading",
            };
            failures.push(format!("{}: {link}: {problem}", page.path.display()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn every_chapter_is_in_the_summary_and_its_rust_code_is_tested() {
    let summary = Page::read(Path::new("crates/book/src/SUMMARY.md"));
    let doctests = include_str!("../../../book/doctests.rs");
    for page in pages() {
        let Ok(chapter) = page.path.strip_prefix("crates/book/src") else { continue };
        let chapter = chapter.to_string_lossy().into_owned();
        let is_listed = page.path == summary.path || summary.links.contains(&chapter);
        assert!(is_listed, "add {chapter} to SUMMARY.md");
        let is_quoting = QUOTING_PAGES.iter().any(|path| page.path == Path::new(path));
        if !is_quoting && page.blocks.iter().any(|(language, _)| language.starts_with("rust")) {
            assert!(doctests.contains(&chapter), "add {chapter} to crates/book/doctests.rs");
        }
    }
}

/// Some book pages quote the example applications, because their code needs too much context to be
/// a doctest. The quotes must match the source, with `// ...` standing for omitted lines.
#[test]
fn quoted_code_matches_the_example_applications() {
    let examples = concat!(
        include_str!("../../../examples/openraft-kv/tests/simulation/sut.rs"),
        include_str!("../../../examples/openraft-kv/tests/simulation/main.rs"),
        include_str!("../../../examples/openraft-kv/src/state_machine.rs"),
        include_str!("../../../examples/raft-rs-kv/src/server.rs"),
        include_str!("../../../examples/raft-rs-kv/tests/simulation/lease_workload.rs"),
        include_str!("../../../examples/raft-rs-kv/tests/simulation/sut.rs"),
        include_str!("../../../hosts/server/examples/openraft-fixture/main.rs"),
        include_str!("../../../hosts/server/examples/raft-rs-fixture.rs"),
        include_str!("../../../third-party/ecosystem/examples/store/examples/squall.rs"),
        include_str!("../../../third-party/ecosystem/examples/store/src/lib.rs"),
        include_str!("../../../third-party/ecosystem/examples/store/tests/simulation/main.rs"),
        include_str!("../../../third-party/ecosystem/examples/store/tests/simulation/sut.rs"),
        include_str!("../../../third-party/ecosystem/examples/store/tests/simulation/workload.rs"),
    );
    let lines = |text: &str| text.lines().map(|line| line.trim().to_owned()).collect::<Vec<_>>();
    let examples = lines(examples);
    for path in QUOTING_PAGES {
        let page = Page::read(Path::new(path));
        for line in page.blocks("rust,ignore").flat_map(|(_, block)| lines(block)) {
            assert!(line == "// ..." || examples.contains(&line), "{path} misquotes `{line}`");
        }
    }
}

/// The ecosystem's tests compile the guide's example, and so prove that these lines are enough.
#[test]
fn guide_to_tokio_has_the_manifest_of_its_example() {
    let package = include_str!("../../../third-party/ecosystem/examples/store/Cargo.toml");
    let workspace = include_str!("../../../third-party/ecosystem/Cargo.toml");
    let manifests = format!("{package}\n{workspace}").replace("../../../..", "PATH/crates");

    let page = Page::read(Path::new("crates/book/src/guide/tokio.md"));
    let tables = Vec::from_iter(page.blocks("toml,ignore").map(|(_, block)| block.trim()));
    assert!(tables.iter().any(|table| table.starts_with("[dev-dependencies]")));
    for table in tables {
        assert!(manifests.contains(&format!("\n{table}\n\n")), "the example differs from\n{table}");
    }
}

#[test]
fn each_stop_of_the_tour_exists() {
    let page = Page::read(Path::new("crates/book/src/design/tour.md"));
    let stops: Vec<_> = page.text.lines().filter_map(|line| line.strip_prefix("Open `")).collect();
    assert!((1..=10).contains(&stops.len()), "the tour has {} stops", stops.len());

    for stop in stops {
        let (path, name) = stop.trim_end_matches("`.").split_once("` at `").expect(stop);
        let source = fs::read_to_string(root().join("crates").join(path)).expect(path);
        let definitions = [format!("fn {name}("), format!("fn {name}<"), format!("trait {name}:")];
        assert!(definitions.iter().any(|text| source.contains(text)), "{path} lacks `{name}`");
    }
}

#[test]
fn tutorial_skips_no_command_and_no_output() {
    let page = Page::read(Path::new("crates/book/src/tutorial.md"));
    for (language, range) in &page.blocks {
        let block = &page.text[range.clone()];
        let is_checked = language == "console";
        let builds_the_binary = block.starts_with("cargo build -p squall-cli\n");
        assert!(is_checked || builds_the_binary, "{}", page.location(range.start));
    }
}

/// Appends a table row for each key of an object's schema. The keys of a table that several keys
/// share, such as an action, get a table of their own.
fn describe_keys(schema: &Value, definitions: &Value, prefix: &str, text: &mut String) {
    for (key, property) in schema["properties"].as_object().into_iter().flatten() {
        let is_required =
            schema["required"].as_array().is_some_and(|keys| keys.contains(&key.as_str().into()));
        let required = if is_required { " (required)" } else { "" };
        let meaning = markdown(&property["description"]);
        let kind = type_name(property);
        text.push_str(&format!("| `{prefix}{key}`{required} | {kind} | {meaning} |\n"));
        let name = definition_name(property).filter(|_| kind == "table");
        if let Some(name) = name {
            describe_keys(&definitions[name], definitions, &format!("{key}."), text);
        }
    }
}

/// Returns the schema of a value without the alternative `null`, which stands for an absent key.
fn without_null(schema: &Value) -> &Value {
    match schema["anyOf"].as_array().map(Vec::as_slice) {
        Some([present, absent]) if absent["type"] == "null" => present,
        _ => schema,
    }
}

fn definition_name(schema: &Value) -> Option<&str> {
    without_null(schema)["$ref"].as_str()?.strip_prefix("#/$defs/")
}

fn type_name(schema: &Value) -> String {
    let schema = without_null(schema);
    match definition_name(schema) {
        Some("ActionTable") => return "[action](#keys-of-an-action)".to_owned(),
        Some("OperationTable") => return "[operation](#keys-of-an-operation)".to_owned(),
        Some("TierTable") => return "[tier](#keys-of-a-tier)".to_owned(),
        Some("OptionalOperation") => return "name".to_owned(),
        Some(_) => return "table".to_owned(),
        None => {}
    }
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        Some("array") => "list".to_owned(),
        Some("object") => format!("name = {}", type_name(&schema["additionalProperties"])),
        Some(simple) => simple.to_owned(),
        None if definition_name(&schema["anyOf"][0]).is_some() => {
            format!("{} or list", type_name(&schema["anyOf"][0]))
        }
        None => "one or more patterns".to_owned(),
    }
}

/// Joins the lines of a description, and formats its placeholders as code.
fn markdown(description: &Value) -> String {
    let text = description.as_str().expect("every key has a description");
    let format = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('{', "`{").replace('}', "}`"),
        _ => part.to_owned(),
    };
    let text = text.split('`').enumerate().map(format).collect::<Vec<_>>().join("`");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn server_reference_lists_the_keys_of_the_schema() {
    const MARKER: &str = "<!-- The rest of this page is generated from the schema. -->\n";
    const HEADER: &str = "\n| Key | Type | Meaning |\n|---|---|---|\n";
    let schema = include_str!("../../../hosts/server/server.schema.json");
    let schema: Value = serde_json::from_str(schema).expect("the schema is JSON");
    let definitions = &schema["$defs"];
    let path = root().join("crates/book/src/reference/servers/keys.md");
    let page = fs::read_to_string(&path).expect("cannot read the page");
    let (written, _) = page.split_once(MARKER).expect("the page has the marker");
    let mut expected = format!("{written}{MARKER}{HEADER}");
    describe_keys(&schema, definitions, "", &mut expected);
    let tables =
        [("a tier", "TierTable"), ("an operation", "OperationTable"), ("an action", "ActionTable")];
    for (title, name) in tables {
        expected.push_str(&format!("\n### Keys of {title}\n{HEADER}"));
        describe_keys(&definitions[name], definitions, "", &mut expected);
    }
    if is_recording() {
        fs::write(path, expected).expect("cannot write the page");
    } else {
        assert!(page == expected, "the list of keys is outdated; run with SQUALL_RECORD=1");
    }
}
