//! A benchmark of the default sweep: the CPU time that it takes to find public bugs in old releases.
//!
//! The sweep's themes were designed for these bugs, so this shows regressions, and not how soon a
//! sweep finds an unknown bug.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use xshell::{Shell, cmd};

use crate::repo;

/// The number of bugs that must be found.
const REQUIRED: usize = 12;

/// A release of a server, with the bugs that it has.
struct Release {
    server: &'static str,
    version: &'static str,
    source: Source,
    /// The version of the release from which the sweep upgrades, if any.
    previous: Option<&'static str>,
    /// The names of the bugs in the server's lists of known failures.
    bugs: &'static [&'static str],
}

#[derive(Clone, Copy)]
enum Source {
    CondaForge,
    /// A package of Debian 12. It is only unpacked, so its libraries must be installed.
    Debian(&'static str),
    /// A Go module that is built with the server's main package in `go/`.
    GoLibrary(&'static str),
    /// A Go module that is a program. Its client is in `go/`.
    GoProgram(&'static str),
}

const ETCD: Release = Release {
    server: "etcd",
    version: "",
    source: Source::GoLibrary("go.etcd.io/etcd/server/v3"),
    previous: None,
    bugs: &[],
};

const RELEASES: &[Release] = &[
    Release {
        version: "3.4.23",
        source: Source::Debian("etcd-server"),
        bugs: &["etcd-2877", "etcd-16596", "etcd-20418", "etcd-18055", "etcd-20271"],
        ..ETCD
    },
    Release { version: "3.4.16", source: Source::CondaForge, bugs: &["etcd-14370"], ..ETCD },
    Release {
        version: "3.4.3",
        source: Source::CondaForge,
        bugs: &["etcd-10219", "etcd-12285"],
        ..ETCD
    },
    Release {
        version: "3.5.0",
        bugs: &["etcd-13466", "etcd-18810", "etcd-15247", "etcd-13675", "etcd-13766", "etcd-14110"],
        ..ETCD
    },
    Release { version: "3.5.2", bugs: &["etcd-14685"], ..ETCD },
    Release { version: "3.6.0", previous: Some("3.5.2"), bugs: &["etcd-19557"], ..ETCD },
    Release {
        server: "nats",
        version: "2.12.1",
        source: Source::GoProgram("github.com/nats-io/nats-server/v2"),
        previous: None,
        bugs: &["nats-7549"],
    },
    Release {
        server: "ovsdb",
        version: "3.1.0",
        source: Source::Debian("openvswitch-common"),
        previous: None,
        bugs: &["ovn-235"],
    },
    Release {
        server: "consul",
        version: "1.7.3",
        source: Source::CondaForge,
        previous: None,
        bugs: &["consul-15940"],
    },
];

#[derive(Debug, clap::Args)]
pub(crate) struct ServerBugs {
    /// Test only the releases whose names contain this string, such as etcd-3.4.23
    #[arg(default_value = "")]
    filter: String,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The CPU time for each release, in minutes
    #[arg(long, default_value_t = 15)]
    minutes: u64,
}

impl ServerBugs {
    pub(crate) fn run(&self, sh: &Shell) -> Result<()> {
        let squall = repo::squall(sh)?;
        let mut found = 0;
        for release in RELEASES.iter().filter(|release| release.name().contains(&self.filter)) {
            let bin = release.install(sh)?;
            if let Some(version) = release.previous {
                let previous = Release { version, ..ETCD }.install(sh)?;
                sh.copy_file(previous.join("etcd"), bin.join("etcd-previous"))?;
            }
            let _path =
                sh.push_env("PATH", format!("{0}:{0}/../sbin:{1}", bin.display(), sh.var("PATH")?));
            let _directory = sh.push_dir(repo::scratch(sh, &release.name())?);
            found += self.sweep(sh, &squall, release)?;
        }

        ensure!(found >= REQUIRED || !self.filter.is_empty(), "only {found} bugs were found");
        Ok(())
    }

    /// Runs one seed after another until all bugs of a release are found, and returns their number.
    fn sweep(&self, sh: &Shell, squall: &Path, release: &Release) -> Result<usize> {
        let name = release.name();
        let mut description = descriptions().join(format!("{}.toml", release.server));
        if release.previous.is_some() {
            let text =
                sh.read_file(&description)?.replace("# previous-command", "previous-command");
            description = format!("{}.toml", release.server).into();
            sh.write_file(&description, text.replace("{here}", &descriptions().to_string_lossy()))?;
        }
        sh.write_file("known-failures.toml", release.known_failures(sh)?)?;

        let mut missing = release.bugs.to_vec();
        let start = repo::child_cpu_ticks()?;
        for seed in self.seed.. {
            // A worker saves no traces, which would take further runs.
            let seeds = format!("{seed}..{}", seed + 1);
            let sweep = cmd!(sh, "{squall} sweep swarm --sut server:{description} --seeds {seeds}");
            let flags = ["--known-failures=known-failures.toml", "--verify=none", "--worker"];
            let summary = repo::summary(sweep.args(flags).quiet())?;
            let seconds = (repo::child_cpu_ticks()? - start) / repo::TICKS_PER_SECOND;

            let found = repo::matched_failures(&summary);
            missing.retain(|bug| !found.contains(bug));
            if let Some(signature) = summary["signatures"][0]["sig"].as_str() {
                println!("{name}: seed {seed} after {seconds} CPU-s: {signature} {found:?}");
            }

            if missing.is_empty() || seconds >= 60 * self.minutes {
                let seeds = seed - self.seed + 1;
                for bug in &missing {
                    println!("{name}: {bug} not found in {seeds} seeds, {seconds} CPU-s");
                }
                break;
            }
        }
        Ok(release.bugs.len() - missing.len())
    }
}

/// Returns the shipped list of a server's known failures, followed by the entries that are too broad
/// to ship. Either may be missing.
pub(crate) fn known_failures(sh: &Shell, server: &str) -> Result<String> {
    let mut text = String::new();
    for directory in [descriptions(), repo::root().join("xtask")] {
        let list = directory.join(format!("known-failures/{server}.toml"));
        if sh.path_exists(&list) {
            text += &sh.read_file(list)?;
        }
    }
    Ok(text)
}

/// Installs the release that has the bug `name`, and returns the directory of its programs.
pub(crate) fn install_release_with(sh: &Shell, name: &str) -> Result<PathBuf> {
    let release = RELEASES.iter().find(|release| release.bugs.contains(&name));
    release.with_context(|| format!("no release has the bug {name}"))?.install(sh)
}

fn descriptions() -> PathBuf {
    repo::root().join("crates/third-party/servers")
}

impl Release {
    fn name(&self) -> String {
        format!("{}-{}", self.server, self.version)
    }

    /// Returns the server's list of open bugs, followed by that of its fixed ones, if it has one.
    fn known_failures(&self, sh: &Shell) -> Result<String> {
        let fixed = format!("{}-fixed", self.server);
        Ok(known_failures(sh, self.server)? + &known_failures(sh, &fixed)?)
    }

    /// Installs the release unless that has been done, and returns the directory of its programs.
    fn install(&self, sh: &Shell) -> Result<PathBuf> {
        let Release { server, version, .. } = *self;
        let prefix = repo::target_dir().join("servers").join(self.name());
        let is_debian = matches!(self.source, Source::Debian(_));
        let bin = prefix.join(if is_debian { "usr/bin" } else { "bin" });
        if sh.path_exists(&bin) {
            return Ok(bin);
        }

        let _directory = sh.push_dir(repo::scratch(sh, "release")?);
        let sources = descriptions().join("go");
        match self.source {
            Source::CondaForge => {
                repo::require(sh, "micromamba")?;
                cmd!(sh, "micromamba create -qy -p {prefix} -c conda-forge {server}={version}")
                    .run()?;
            }
            Source::Debian(package) => {
                repo::require(sh, "apt-get")?;
                cmd!(sh, "apt-get download -q {package}={version}*").run()?;
                sh.create_dir(&prefix)?;
                let archives = sh.read_dir(".")?;
                cmd!(sh, "dpkg-deb --extract {archives...} {prefix}").run()?;
            }
            Source::GoLibrary(module) => {
                repo::require(sh, "go")?;
                sh.copy_file(sources.join(server).join("main.go"), ".")?;
                cmd!(sh, "go mod init {server}").run()?;
                cmd!(sh, "go get {module}@v{version}").run()?;
                cmd!(sh, "go build -mod=mod -o {bin}/ .").run()?;
            }
            Source::GoProgram(module) => {
                repo::require(sh, "go")?;
                cmd!(sh, "go install {module}@v{version}").env("GOBIN", &bin).run()?;
                cmd!(sh, "go -C {sources} build -o {bin}/ ./{server}-client").run()?;
            }
        }
        Ok(bin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_is_in_a_list_of_known_failures() {
        for release in RELEASES {
            let list = release.known_failures(&Shell::new().unwrap()).unwrap();
            for bug in release.bugs {
                assert!(list.contains(&format!("name = \"{bug}\"")), "{bug}");
            }
        }
    }
}
