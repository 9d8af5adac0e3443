//! Default sweeps of the replicated fixture, with each of its defects and without any.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use serde::Deserialize;
use xshell::{Shell, cmd};

use crate::repo;

const FIXTURE: &str = "crates/hosts/server/examples/replicated-fixture";

/// The seeds within which a defect must be found, and which must all pass without one.
const SEEDS: &str = "0..150";

const BUGS: &str = "crates/cli/tests/integration/bug_table/bugs.toml";

/// An entry of `bugs.toml`, which explains its keys.
#[derive(Default, Deserialize)]
struct Defect {
    finds: Option<Vec<String>>,
    situation: Option<String>,
}

/// Checks that a default sweep finds each bug that needs some situation, and passes without one.
pub(crate) fn sweep_defects(sh: &Shell, squall: &Path) -> Result<()> {
    let mut defects: BTreeMap<String, Defect> = toml::from_str(&sh.read_file(BUGS)?)?;

    // A sweep with a broken task ends in its trial.
    defects.retain(|name, defect| defect.situation.is_some() && name != "broken-task");
    defects.extend(["correct", "proxy-correct"].map(|name| (name.to_owned(), Defect::default())));

    let description = sh.read_file(format!("{FIXTURE}/fixture.toml"))?;
    let proxy = sh.read_file(format!("{FIXTURE}/proxy.toml"))?;

    let out = repo::scratch(sh, "fixture")?;
    cmd!(sh, "rustc --edition 2024 -O {FIXTURE}/main.rs -o {out}/replicated-fixture").run()?;
    let _directory = sh.push_dir(out);

    let mut wrong = Vec::new();
    for (name, defect) in &defects {
        let proxy = if name.starts_with("proxy-") { proxy.as_str() } else { "" };
        let text = format!("env.DEFECTS = '{name}'\n{description}{proxy}");
        sh.write_file(format!("{name}.toml"), text)?;

        if let Err(error) = sweep(sh, squall, name, defect) {
            wrong.push(format!("{name}: {error}"));
        }
    }
    ensure!(wrong.is_empty(), "unexpected results:\n{}", wrong.join("\n"));
    Ok(())
}

fn sweep(sh: &Shell, squall: &Path, name: &str, defect: &Defect) -> Result<()> {
    let sweep = cmd!(sh, "{squall} sweep --sut server:{name}.toml --seeds {SEEDS} --out {name}");
    let summary = repo::summary(sweep.arg("--max-fail=1"))?;
    let groups = summary["signatures"].as_array().into_iter().flatten();
    let found: Vec<&str> = groups.filter_map(|group| group["sig"].as_str()).collect();
    println!("{name}: {} after {} runs {found:?}", summary["verdict"], summary["run"]);

    let is_expected = match &defect.finds {
        Some(prefixes) => prefixes
            .iter()
            .any(|prefix| found.iter().any(|signature| signature.starts_with(prefix))),
        None => summary["verdict"] == "pass",
    };
    ensure!(is_expected, "the sweep ended with {} and found {found:?}", summary["verdict"]);
    Ok(())
}
