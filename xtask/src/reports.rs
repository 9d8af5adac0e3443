//! Opens the HTML reports of the `squall` binary in browsers. The tests are written in JavaScript.

use std::path::PathBuf;

use anyhow::Result;
use xshell::{Shell, cmd};

use crate::repo;

const TESTS: &str = "crates/tools/report/tests/pages";

#[derive(Debug, clap::Args)]
pub(crate) struct Reports {
    /// Only open the reports of a few injected bugs, and only in Chromium, as CI does
    #[arg(long)]
    sample: bool,
    /// Test this binary instead of building one
    #[arg(long, value_name = "PATH")]
    squall: Option<PathBuf>,
}

impl Reports {
    pub(crate) fn run(&self, sh: &Shell) -> Result<()> {
        repo::require(sh, "npm")?;
        let squall = repo::squall_or_build(sh, self.squall.as_deref())?;
        cmd!(sh, "npm ci --silent --prefix {TESTS}").run()?;

        let test = || cmd!(sh, "node {TESTS}/main.js").env("SQUALL", &squall);
        if self.sample {
            return Ok(test().env("SQUALL_SAMPLE", "1").run()?);
        }
        test().run()?;

        repo::require(sh, "firefox-esr").or_else(|_| repo::require(sh, "firefox"))?;
        Ok(test().env("SQUALL_BROWSER", "firefox").run()?)
    }
}
