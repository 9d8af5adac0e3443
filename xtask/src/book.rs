//! The published book, which has the pages in `crates/book` and the example reports.
//!
//! The reports are generated from saved cases, so they always show the current version of the report.

use anyhow::{Context, Result, ensure};
use xshell::{Shell, cmd};

use crate::{repo, server_bugs};

/// A report that the book's page of examples links to.
struct Example {
    /// The name of the report, without its extension.
    name: &'static str,
    /// The binary that runs the case.
    program: &'static str,
    case: &'static str,
    /// The program that the case starts, if any.
    system: Option<&'static str>,
}

const EXAMPLES: [Example; 3] = [
    Example {
        name: "etcd-lost-write",
        program: "squall",
        case: "crates/third-party/servers/etcd-lost-write.case.toml",
        system: Some("server:crates/third-party/servers/etcd.toml"),
    },
    Example {
        name: "hashicorp-unconfirmed-read",
        program: "squall",
        case: "traces/known-bugs/go/hashicorp-1.8-verify-leader-counts-old-heartbeats.case.toml",
        system: Some("exec:target/go/kv"),
    },
    Example {
        name: "raft-rs-batched-entries",
        program: "squall-adapters",
        case: "traces/known-bugs/adapters/raft-0.7-batched-entries-are-misplaced.case.toml",
        system: None,
    },
];

/// Builds the book in `target/book`.
pub(crate) fn build(sh: &Shell) -> Result<()> {
    repo::require(sh, "mdbook")?;

    // The cases are short, so a release build would take longer than it saves.
    cmd!(sh, "cargo build --profile test --package squall-cli --package squall-adapters").run()?;
    repo::build_go_adapters(sh)?;
    let etcd = server_bugs::install_release_with(sh, "etcd-14370")?;
    let _path = sh.push_env("PATH", format!("{}:{}", etcd.display(), sh.var("PATH")?));

    // mdBook empties its output directory, so the reports come second.
    cmd!(sh, "mdbook build crates/book").run()?;
    sh.create_dir("target/book/examples")?;
    EXAMPLES.iter().try_for_each(|example| example.write_report(sh))
}

impl Example {
    /// Runs the case and adds its report to the book. Fails if the run doesn't show the case's bug.
    fn write_report(&self, sh: &Shell) -> Result<()> {
        let Example { name, program, case, system } = *self;
        let program = repo::target_dir().join("debug").join(program);
        let trust = system.map(|system| format!("--trust={system}"));
        let result = repo::summary(cmd!(sh, "{program} run {case} {trust...}"))?;

        // A report explains the first violation.
        let shows_bug = result["violations"][0]["status"] == "expected";
        ensure!(shows_bug, "the seed of {case} no longer shows its bug; save one that does");

        let report = result["report"].as_str().with_context(|| format!("{case} has no report"))?;
        Ok(sh.copy_file(report, format!("target/book/examples/{name}.html"))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_links_to_exactly_the_generated_reports() {
        let page = include_str!("../../crates/book/src/examples.md");
        let links = page.split("](examples/").skip(1);
        let names = Vec::from_iter(links.filter_map(|link| link.split(".html)").next()));
        assert_eq!(names, EXAMPLES.map(|example| example.name));

        for Example { case, .. } in EXAMPLES {
            assert!(repo::root().join(case).is_file(), "{case}");
        }
    }
}
