//! A benchmark of the default sweep: the CPU time that it takes to find public bugs in old releases.
//!
//! The sweep's themes were designed for these bugs, so this shows regressions, and not how soon a
//! sweep finds an unknown bug.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use xshell::{Shell, cmd};

use crate::repo;

/// The number of bugs that must be found.
const REQUIRED: usize = 6;

/// A release of a server, with the bugs that it has.
struct Release {
    server: &'static str,
    version: &'static str,
    source: Source,
    bugs: &'static [Bug],
}

enum Source {
    CondaForge,
    /// A package of Debian 12.
    Debian(&'static str),
    /// A Go module that is built with the server's main package in `go/`.
    GoLibrary(&'static str),
    /// A Go module that is a program. Its client is in `go/`.
    GoProgram(&'static str),
}

struct Bug {
    issue: u32,
    /// The possible starts of the failure's signature.
    signatures: &'static [&'static str],
    /// The circumstance at the end of the signature, if the bug needs one.
    circumstance: Option<&'static str>,
    /// Event filters that show the bug's cause. Each must match an event, or none if it starts with
    /// `!`.
    evidence: &'static [&'static str],
}

const LOST_DATA: &[&str] = &["durability/", "linearizable/"];

const CIRCUMSTANCES: [&str; 2] = ["first-start", "damage"];

const RELEASES: &[Release] = &[
    Release {
        server: "etcd",
        version: "3.4.23",
        source: Source::Debian("etcd-server"),
        bugs: &[
            Bug {
                issue: 2877,
                signatures: &["liveness/"],
                circumstance: Some("first-start"),
                evidence: &["k:log \"restarting member\" \"at commit index 0\""],
            },
            Bug {
                issue: 16596,
                // The message depends on which pages of the database's first write are missing.
                signatures: &[
                    "sut/halt#invalid-page-type",
                    "sut/halt#invalid-freelist-page",
                    "sut/halt#cannot-open-database",
                ],
                circumstance: Some("first-start"),
                evidence: &["k:node.crash torn"],
            },
            Bug {
                issue: 20418,
                signatures: &["linearizable/"],
                circumstance: None,
                evidence: &["k:fault.start pause", "k:log \"ReadIndex response took too long\""],
            },
        ],
    },
    Release {
        server: "etcd",
        version: "3.4.16",
        source: Source::CondaForge,
        bugs: &[Bug {
            issue: 14370,
            signatures: LOST_DATA,
            circumstance: None,
            evidence: &["k:node.crash power", "!k:node.start node:n2"],
        }],
    },
    Release {
        server: "etcd",
        version: "3.4.3",
        source: Source::CondaForge,
        bugs: &[Bug {
            issue: 10219,
            signatures: &["sut/halt#state-commit-is-out-of-range"],
            circumstance: None,
            evidence: &["k:log \"receiving database snapshot\""],
        }],
    },
    Release {
        server: "etcd",
        version: "3.5.2",
        source: Source::GoLibrary("go.etcd.io/etcd/server/v3"),
        bugs: &[Bug {
            issue: 14685,
            signatures: &["convergence/"],
            circumstance: None,
            evidence: &["k:disk.rename db.tmp"],
        }],
    },
    Release {
        server: "nats",
        version: "2.12.1",
        source: Source::GoProgram("github.com/nats-io/nats-server/v2"),
        bugs: &[Bug {
            issue: 7549,
            signatures: LOST_DATA,
            circumstance: Some("damage"),
            evidence: &["k:disk.damage-read .blk"],
        }],
    },
    Release {
        server: "consul",
        version: "1.7.3",
        source: Source::CondaForge,
        bugs: &[Bug {
            issue: 15940,
            signatures: &["liveness/no-leader"],
            circumstance: None,
            evidence: &["k:log \"removal of failed server\""],
        }],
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
    #[arg(long, default_value_t = 10)]
    minutes: u64,
}

impl ServerBugs {
    pub(crate) fn run(&self, sh: &Shell) -> Result<()> {
        let squall = repo::squall(sh)?;
        let mut found = 0;
        for release in RELEASES.iter().filter(|release| release.name().contains(&self.filter)) {
            let bin = release.install(sh)?;
            let _path = sh.push_env("PATH", format!("{}:{}", bin.display(), sh.var("PATH")?));
            let _directory = sh.push_dir(repo::scratch(sh, &release.name())?);
            found += self.sweep(sh, &squall, release)?;
        }

        ensure!(found >= REQUIRED || !self.filter.is_empty(), "only {found} bugs were found");
        Ok(())
    }

    /// Runs one seed after another until all bugs of a release are found, and returns their number.
    fn sweep(&self, sh: &Shell, squall: &Path, release: &Release) -> Result<usize> {
        let name = release.name();
        let description = descriptions().join(format!("{}.toml", release.server));
        let mut missing: Vec<&Bug> = release.bugs.iter().collect();
        let start = repo::child_cpu_ticks()?;
        for seed in self.seed.. {
            let number = seed.to_string();
            let run = cmd!(sh, "{squall} run swarm --sut server:{description} --seed {number}");
            let result = repo::summary(run.arg("--no-verify").quiet())?;
            let seconds = (repo::child_cpu_ticks()? - start) / repo::TICKS_PER_SECOND;

            if let Some(signature) = result["sig"].as_str() {
                let bug = missing.iter().position(|bug| bug.explains(sh, squall, signature));
                let issue = match bug {
                    Some(position) => format!(", issue {}", missing.remove(position).issue),
                    None => String::new(),
                };
                println!("{name}: seed {seed} after {seconds} CPU-s: {signature}{issue}");
            }

            if missing.is_empty() || seconds >= 60 * self.minutes {
                let seeds = seed - self.seed + 1;
                for bug in &missing {
                    println!(
                        "{name}: issue {} not found in {seeds} seeds, {seconds} CPU-s",
                        bug.issue
                    );
                }
                break;
            }
        }
        Ok(release.bugs.len() - missing.len())
    }
}

impl Bug {
    /// Returns whether this bug is the cause of the latest saved failure.
    fn explains(&self, sh: &Shell, squall: &Path, signature: &str) -> bool {
        let holds = |filter: &&str| {
            let positive = filter.trim_start_matches('!');
            let inspect = cmd!(sh, "{squall} inspect latest {positive}").quiet().ignore_stderr();
            let has_match = inspect.read().is_ok_and(|events| !events.is_empty());
            has_match != filter.starts_with('!')
        };
        self.signatures.iter().any(|start| signature.starts_with(start))
            && CIRCUMSTANCES.into_iter().find(|own| signature.contains(own)) == self.circumstance
            && self.evidence.iter().all(holds)
    }
}

fn descriptions() -> PathBuf {
    repo::root().join("crates/third-party/servers")
}

impl Release {
    fn name(&self) -> String {
        format!("{}-{}", self.server, self.version)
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
