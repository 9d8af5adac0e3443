//! The track record: the bugs that Squall has found in third-party libraries and servers.
//!
//! `traces/known-bugs/track-record.toml` is the only list of them. A test generates the tables
//! of the book and of that directory's README from it, and the nightly suite reruns its commands.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use xshell::{Shell, cmd};

use crate::repo::{self, Unavailable};

const DATA: &str = "traces/known-bugs/track-record.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    #[serde(rename = "library")]
    libraries: Vec<Library>,
    serious: Vec<SeriousBug>,
}

/// One of the most serious bugs. Its fields are described at the top of the data file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(test), allow(dead_code, reason = "a test generates the tables"))]
struct SeriousBug {
    report: String,
    effect: String,
    version: String,
    private: bool,
    needs: Vec<String>,
    prints: String,
}

impl SeriousBug {
    /// Returns the command that reproduces the bug without Squall, in `traces/known-bugs`.
    fn command(&self) -> String {
        format!("./reproduce {}", self.report)
    }

    /// Runs the bug's command, and fails unless its output shows the bug.
    fn reproduce(&self, sh: &Shell) -> Result<()> {
        for program in &self.needs {
            repo::require(sh, program)?;
        }

        // The exit code can't tell a test that shows its bug from one that doesn't start.
        let command = self.command();
        let _directory = sh.push_dir("traces/known-bugs");
        let output = cmd!(sh, "timeout 10m sh -c {command}").ignore_status().output()?;
        let bytes = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&bytes);
        ensure!(text.contains(&self.prints), "expected {:?} in the output:\n{text}", self.prints);
        Ok(())
    }
}

/// The fields of this type and of [`Bug`] are described at the top of the data file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[cfg_attr(not(test), allow(dead_code, reason = "a test generates the tables"))]
struct Library {
    name: String,
    page: String,
    tested: String,
    latest: String,
    widely_used: bool,
    #[serde(default)]
    server: bool,
    note: Option<String>,
    #[serde(rename = "bug")]
    bugs: Vec<Bug>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[cfg_attr(not(test), allow(dead_code, reason = "a test generates the tables"))]
struct Bug {
    title: String,
    report: String,
    same_as: Option<String>,
    #[serde(default)]
    by_argument: bool,
    severity: Severity,
    kind: Kind,
    affects: String,
    in_latest: bool,
    upstream: Upstream,
    found_by: Method,
    rerun: Option<Rerun>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Severity {
    DataLoss,
    StaleRead,
    Invariant,
    Crash,
    Stall,
    Minor,
}

#[derive(Clone, Copy, Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Code,
    Documentation,
}

/// What the library's maintainers know about a bug, with the URL of the evidence.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(not(test), allow(dead_code, reason = "a test generates the tables"))]
enum Upstream {
    NoReportFound,
    Related(String),
    /// A user has reported the symptom, but not its cause.
    Symptom(String),
    /// The source has a TODO at the defect.
    Todo,
    Known(String),
    Fixed(String),
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Method {
    Sweep,
    Scenario,
    Model,
    Log,
}

/// A command that finds a bug, and the signature that it must report.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rerun {
    command: String,
    signature: String,
}

fn load(sh: &Shell) -> Result<Record> {
    toml::from_str(&sh.read_file(repo::root().join(DATA))?).context(DATA)
}

/// Reproduces each of the most serious bugs whose report's name contains `filter`, without Squall.
///
/// # Errors
///
/// Fails if a bug doesn't show. Otherwise, returns [`Unavailable`] if a test could not run.
pub(crate) fn reproduce(sh: &Shell, filter: &str) -> Result<()> {
    let mut bugs = load(sh)?.serious;
    bugs.retain(|bug| bug.report.contains(filter));
    ensure!(!bugs.is_empty(), "none of the most serious bugs has `{filter}` in its report's name");

    let mut failures = 0;
    let mut skipped = Ok(());
    for bug in bugs {
        match bug.reproduce(sh) {
            Ok(()) => println!("found   {}", bug.report),
            Err(error) if error.is::<Unavailable>() => {
                println!("skipped {}: {error}", bug.report);
                skipped = Err(error);
            }
            Err(error) => {
                println!("MISSING {}: {error:#}", bug.report);
                failures += 1;
            }
        }
    }

    ensure!(failures == 0, "{failures} of the bugs did not reproduce");
    skipped
}

/// Runs the command of every bug whose report's name contains `filter`, and fails unless each one
/// still reports its signature.
pub(crate) fn rerun(sh: &Shell, filter: &str) -> Result<()> {
    let record = load(sh)?;
    let bugs = record.libraries.iter().flat_map(|library| &library.bugs);
    let reruns: Vec<_> = bugs
        .filter(|bug| bug.report.contains(filter))
        .filter_map(|bug| Some((&bug.report, bug.rerun.as_ref()?)))
        .collect();
    ensure!(!reruns.is_empty(), "no bug with a command has `{filter}` in the name of its report");

    if reruns.iter().any(|(report, _)| report.starts_with("go/")) {
        repo::build_go_adapters(sh)?;
    }
    cmd!(sh, "cargo build --release --package squall-adapters").run()?;
    let programs = BTreeMap::from([
        ("squall", repo::squall(sh)?),
        ("squall-adapters", repo::target_dir().join("release/squall-adapters")),
    ]);

    let mut stale = Vec::new();
    for (report, Rerun { command, signature }) in reruns {
        let words: Vec<&str> = command.split(' ').collect();
        let program = programs.get(words[0]).with_context(|| format!("cannot run `{command}`"))?;
        let mut run = sh.cmd(program).args(&words[1..]);
        if words.contains(&"sweep") {
            let out = repo::scratch(sh, "track-record")?;
            run = run.args(["--no-require-coverage", "--out"]).arg(out);
        }

        let summary = repo::summary(run)?;
        let found = summary["signatures"].as_array().or(summary["violations"].as_array());
        let is_found = found.into_iter().flatten().any(|found| found["sig"] == **signature);
        println!("{:<7} {report}", if is_found { "found" } else { "MISSING" });
        if !is_found {
            stale.push(format!("`{command}` no longer reports {signature}"));
        }
    }

    ensure!(stale.is_empty(), "update the commands in {DATA}:\n{}", stale.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAPTER: &str = "crates/book/src/track-record.md";
    const INDEX: &str = "traces/known-bugs/README.md";
    const BEGIN: &str =
        "<!-- Generated from track-record.toml by `SQUALL_RECORD=1 cargo test -p xtask`. -->\n";
    const END: &str = "<!-- End of the generated part. -->\n";

    impl Bug {
        /// Returns true for a defect in the code of the latest release.
        fn is_current(&self) -> bool {
            self.in_latest && self.kind == Kind::Code
        }

        fn row(&self) -> String {
            let Bug { title, report, affects, .. } = self;
            let severity = match self.severity {
                Severity::DataLoss => "Data loss",
                Severity::StaleRead => "Stale read",
                Severity::Invariant => "Invariant",
                Severity::Crash => "Crash",
                Severity::Stall => "Stall",
                Severity::Minor => "Minor",
            };
            let kind = if self.kind == Kind::Code { "" } else { " (documentation)" };
            let latest = if self.in_latest { "" } else { " (not the latest)" };
            let upstream = match &self.upstream {
                Upstream::NoReportFound => "No report found".to_owned(),
                Upstream::Related(url) => format!("No report found ([related]({url}))"),
                Upstream::Symptom(url) => format!("[Probably reported]({url}) by a user"),
                Upstream::Todo => "A TODO in the source".to_owned(),
                Upstream::Known(url) => format!("[Known]({url})"),
                Upstream::Fixed(url) => format!("[Fixed]({url})"),
            };
            let method = match self.found_by {
                Method::Sweep => "Sweep",
                Method::Scenario => "Directed scenario",
                Method::Model => "Comparison with a model",
                Method::Log => "Noticed in a run's log; no check reported it",
            };
            let port = self.same_as.as_ref().map(|other| format!(" ([inherited]({other}))"));
            let bug = format!("[{title}]({report}){}", port.unwrap_or_default());
            let proof = if self.by_argument { " (by argument or test)" } else { "" };
            format!(
                "| {bug} | {severity}{proof}{kind} | {affects}{latest} | {upstream} | {method} |\n"
            )
        }
    }

    /// Counts all bugs, and the current ones. A defect that a port shares with another of the
    /// libraries counts once.
    fn counts<'a>(libraries: impl IntoIterator<Item = &'a Library>) -> [usize; 2] {
        let all: Vec<&Bug> = libraries.into_iter().flat_map(|library| &library.bugs).collect();
        let is_copy =
            |bug: &Bug| all.iter().any(|other| bug.same_as.as_ref() == Some(&other.report));
        let bugs: Vec<&Bug> = all.iter().copied().filter(|bug| !is_copy(bug)).collect();
        [bugs.len(), bugs.iter().filter(|bug| bug.is_current()).count()]
    }

    fn widely_used(record: &Record) -> impl Iterator<Item = &Library> {
        libraries(record).filter(|library| library.widely_used)
    }

    fn libraries(record: &Record) -> impl Iterator<Item = &Library> {
        record.libraries.iter().filter(|library| !library.server)
    }

    fn servers(record: &Record) -> impl Iterator<Item = &Library> {
        record.libraries.iter().filter(|library| library.server)
    }

    fn count_row(name: &str, tested: &str, latest: &str, counts: [usize; 2]) -> String {
        let [all, current] = counts;
        format!("| {name} | {tested} | {latest} | {all} | {current} |\n")
    }

    fn library_row(library: &Library) -> String {
        let Library { name, tested, latest, .. } = library;
        let mark = if library.widely_used { "**" } else { "" };
        count_row(&format!("{mark}{name}{mark}"), tested, latest, counts([library]))
    }

    fn ranking(record: &Record) -> String {
        let mut text = "\n| | Newest version run | Effect | Command | Report |\n\
            |---|---|---|---|---|\n"
            .to_owned();
        for (rank, bug) in (1..).zip(&record.serious) {
            let SeriousBug { report, effect, version, .. } = bug;
            let has_bug = |library: &&Library| library.bugs.iter().any(|bug| bug.report == *report);
            let name = &record.libraries.iter().find(has_bug).expect(report).name;
            let command = bug.command();
            let channel = if bug.private { "Privately" } else { "Publicly" };
            text +=
                &format!("| {rank} | {name} {version} | {effect} | `{command}` | {channel} |\n");
        }
        text
    }

    fn summary(record: &Record) -> String {
        let mut text = ranking(record);
        text += "\n## Bugs by project\n\n| Library or server | Tested | Latest release | Bugs | \
            Code defects in the latest release |\n|---|---|---|---|---|\n";
        text.extend(libraries(record).map(library_row));
        text += &count_row("**Widely used libraries**", "", "", counts(widely_used(record)));
        text += &count_row("All libraries", "", "", counts(libraries(record)));
        text.extend(servers(record).map(library_row));
        text += &count_row("All servers", "", "", counts(servers(record)));
        text + "\n"
    }

    fn all_bugs(record: &Record) -> String {
        let mut text = String::new();
        for Library { name, page, note, bugs, .. } in &record.libraries {
            let note = note.as_ref().map(|note| format!("{note} ")).unwrap_or_default();
            text += &format!("\n### {name}\n\n{note}See [how it was tested]({page}).\n\n");
            text += "| Bug | Severity | Affects | Upstream | Found by |\n|---|---|---|---|---|\n";
            text.extend(bugs.iter().map(Bug::row));
        }
        text + "\n"
    }

    fn open() -> (Shell, Record) {
        let sh = Shell::new().unwrap();
        sh.change_dir(repo::root());
        let record = load(&sh).unwrap();
        (sh, record)
    }

    #[test]
    fn pages_have_the_current_tables() {
        let (sh, record) = open();
        for (path, tables) in [(CHAPTER, summary(&record)), (INDEX, all_bugs(&record))] {
            let page = sh.read_file(path).unwrap();
            let (before, rest) = page.split_once(BEGIN).expect(BEGIN);
            let (_, after) = rest.split_once(END).expect(END);
            let expected = [before, BEGIN, &tables, END, after].concat();
            if sh.var_os("SQUALL_RECORD").is_some() {
                sh.write_file(path, expected).unwrap();
            } else {
                assert!(page == expected, "{path} is out of date; rerun with SQUALL_RECORD=1");
            }
        }
    }

    #[test]
    fn a_workflow_reproduces_all_ten_serious_bugs() {
        let (sh, record) = open();
        let workflow = sh.read_file(".github/workflows/manual.yml").unwrap();
        let jobs = workflow.split("task: serious-bugs ").skip(1);
        let filters: Vec<&str> = jobs.filter_map(|job| job.split([',', ' ']).next()).collect();

        assert_eq!(record.serious.len(), 10);
        for SeriousBug { report, .. } in &record.serious {
            assert!(filters.iter().any(|filter| report.contains(filter)), "no job runs {report}");
        }
    }

    #[test]
    fn readme_has_the_current_counts() {
        let (sh, record) = open();
        let readme = sh.read_file("README.md").unwrap().replace('\n', " ");
        let [in_libraries, _] = counts(libraries(&record));
        let [in_servers, _] = counts(servers(&record));
        let claim = format!(
            "{} bugs in {} consensus libraries and {} servers",
            in_libraries + in_servers,
            libraries(&record).count(),
            servers(&record).count()
        );
        assert!(readme.contains(&claim), "README.md should say \"{claim}\"");
    }

    #[test]
    fn record_lists_every_report_once() {
        let (sh, record) = open();
        let bugs = record.libraries.iter().flat_map(|library| &library.bugs);
        let mut listed: Vec<String> = bugs.map(|bug| bug.report.clone()).collect();
        listed.sort();
        let mut reports = Vec::new();
        for dir in ["adapters", "go", "java", "servers"] {
            for path in sh.read_dir(format!("traces/known-bugs/{dir}")).unwrap() {
                if path.extension().is_some_and(|extension| extension == "md") {
                    reports.push(format!("{dir}/{}", path.file_name().unwrap().display()));
                }
            }
        }
        reports.retain(|file| record.libraries.iter().all(|library| library.page != *file));
        assert_eq!(listed, reports);
    }
}
