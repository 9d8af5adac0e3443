//! Tests of the simulated disk against real storage engines and a real file system.

use anyhow::{Result, ensure};
use xshell::{Shell, cmd};

use crate::repo::{self, Unavailable};

/// The name and library of each engine.
const ENGINES: [(&str, &str); 2] = [("sqlite", "sqlite3"), ("lmdb", "lmdb")];

const INTERFACE: &str = r#"
election-timeout = "100ms"
port = 80
get = { request = "GET /{key}", ok = "200 {value}", absent = "404" }
max-value-bytes = 1023
put = { request = "PUT /{key}/{value}", ok = "200" }
"#;

/// Checks that SQLite and LMDB pass with power failures and disk faults, but only if they sync.
pub(crate) fn engines(sh: &Shell, seeds: u64) -> Result<()> {
    let is_supported = cfg!(all(target_os = "linux", target_arch = "x86_64"));
    ensure!(is_supported, Unavailable("x86-64 Linux".to_owned()));
    for (_, library) in ENGINES {
        let has_header = sh.path_exists(format!("/usr/include/{library}.h"));
        ensure!(has_header, Unavailable(format!("Debian's lib{library}-dev")));
    }

    let squall = repo::squall(sh)?;
    let directory = repo::scratch(sh, "engines")?;
    let seeds = format!("0..{seeds}");
    sh.change_dir("crates/third-party/servers/engines");

    for (engine, library) in ENGINES {
        let server = directory.join(engine);
        cmd!(sh, "cc -std=gnu23 -O2 -Wall -o {server} server.c {engine}.c -l{library}").run()?;
        for (mode, expected) in [("durable", 0), ("unsynced", repo::VIOLATION)] {
            let description = directory.join(format!("{engine}-{mode}.toml"));
            let commands = format!(
                "single-node = true\nsetup = [{server:?}, 'create']\ncommand = [{server:?}, '{mode}']"
            );
            sh.write_file(&description, commands + INTERFACE)?;

            let out = directory.join(format!("{engine}-{mode}"));
            let sweep = cmd!(sh, "{squall} sweep faults.toml --sut server:{description}");
            let sweep = sweep.args(["--seeds", &seeds, "--max-fail=1", "--out"]).arg(out);
            let (code, output) = repo::verdict(sweep)?;
            ensure!(code == expected, "{engine}, {mode}: expected exit code {expected}\n{output}");
        }
    }
    Ok(())
}

/// Compares the crash model with ext4 on a loop device.
pub(crate) fn ext4(sh: &Shell) -> Result<()> {
    repo::require(sh, "mkfs.ext4")?;
    let can_mount = std::fs::File::options().write(true).open("/dev/loop-control").is_ok();
    ensure!(can_mount, Unavailable("permission to create loop devices".to_owned()));
    Ok(cmd!(sh, "cargo test -p squall-environment real_ext4 -- --ignored").run()?)
}
