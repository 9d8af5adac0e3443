//! An end-to-end test of sharded sweeps on a real Slurm cluster.
//!
//! A job array runs the shipped batch script while one worker is killed and one node is taken
//! down. The merged result must be byte-identical to that of a single process. A second job checks
//! that the script, which requeues killed workers, does not requeue a canceled task.
//!
//! The cluster is private: its daemons listen on loopback, keep their state in a temporary
//! directory, and need neither root nor systemd.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use xshell::{Shell, cmd};

use crate::repo;

const NODES: u16 = 3;
/// The number of tasks in the job array. It exceeds the number of nodes so that some tasks have to
/// queue.
const TASKS: usize = 6;
/// The prefix of a cluster's directory name, followed by the id of the process that owns it.
const DIR_PREFIX: &str = "squall-slurm-";

pub(crate) fn run(sh: &Shell) -> Result<()> {
    // Debian installs the daemons outside an ordinary user's PATH.
    sh.set_var("PATH", format!("{}:/usr/sbin:/sbin", sh.var("PATH")?));
    for program in ["slurmctld", "slurmd", "sbatch", "munged"] {
        repo::require(sh, program)?;
    }

    let squall = repo::squall(sh)?;
    let cluster = Cluster::new(sh)?;
    cluster.start().and_then(|()| test(&cluster, &squall)).with_context(|| cluster.log_tails())
}

fn test(cluster: &Cluster<'_>, squall: &Path) -> Result<()> {
    let sh = cluster.sh;
    // Many seeds of `raftexample` fail, so there are violations to merge.
    cmd!(
        sh,
        "{squall} sweep manifest chaos raftexample --seeds 0..200 --chunk 5 --out manifest.json"
    )
    .run()?;
    let job = Job::submit(cluster, squall, TASKS, "sharded")?;

    let killed = 1;
    let evicted = 2;
    let worker = job.worker(killed)?;
    let task = job.task(evicted);
    let node = wait_for("the task to start", || {
        cmd!(sh, "squeue -h -j {task} -t R -o %N").read().ok().filter(|node| !node.is_empty())
    })?;
    signal(sh, worker, "KILL");
    cmd!(sh, "scontrol update NodeName={node} State=DOWN Reason=test").run()?;
    for task in [killed, evicted] {
        wait_for("a requeue", || job.status(task).ok().filter(|(_, restarts)| *restarts > 0))?;
    }

    // Slurm mistakes a task that restarts within the same second for the killed one.
    sleep(Duration::from_secs(4));
    // This fails if the node has already rejoined by itself.
    let _ = cmd!(sh, "scontrol update NodeName={node} State=RESUME").output();
    for task in [killed, evicted].map(|task| job.task(task)) {
        // By default a requeued task waits for two minutes.
        cmd!(sh, "scontrol update JobId={task} StartTime=now").run()?;
    }

    job.wait()?;
    for task in 0..TASKS {
        let (state, _) = job.status(task)?;
        ensure!(state == "COMPLETED", "task {task} is {state}");
    }

    cmd!(sh, "{squall} sweep --manifest manifest.json --out single --worker").output()?;
    let expected = chunks(sh, "single")?;
    ensure!(
        !expected.is_empty() && chunks(sh, "sharded")? == expected,
        "the sharded and single-process sweeps wrote different result files"
    );

    let merge = |dir| {
        repo::verdict(cmd!(sh, "{squall} sweep merge --format json --manifest manifest.json {dir}"))
    };
    ensure!(
        merge("sharded")? == merge("single")?,
        "the sharded and single-process sweeps have different merged results"
    );

    let job = Job::submit(cluster, squall, 1, "canceled")?;
    job.worker(0)?;
    sh.cmd("scancel").arg(&job.id).run()?;
    job.wait()?;
    let status = job.status(0)?;
    ensure!(
        status == ("CANCELLED".to_owned(), 0),
        "the canceled task should not have been requeued; its state and restart count are \
             {status:?}"
    );
    Ok(())
}

/// Returns the contents of a sweep's result files (`chunk-*`) in `dir`, ordered by name.
fn chunks(sh: &Shell, dir: &str) -> Result<Vec<Vec<u8>>> {
    let mut files = sh.read_dir(dir)?;
    files.retain(|path| file_name(path).starts_with("chunk-"));
    files.iter().map(|path| Ok(fs::read(path)?)).collect()
}

/// A local Slurm cluster, which is shut down on drop.
struct Cluster<'a> {
    sh: &'a Shell,
    dir: PathBuf,
}

impl<'a> Cluster<'a> {
    /// Creates a directory for a private Slurm cluster, and configures `sh` to use it so that no
    /// command can reach another cluster. Also cleans up after earlier runs that were interrupted.
    fn new(sh: &'a Shell) -> Result<Self> {
        for dir in sh.read_dir(std::env::temp_dir())? {
            let owner = file_name(&dir).strip_prefix(DIR_PREFIX).map(|pid| format!("/proc/{pid}"));
            if owner.is_some_and(|process| !sh.path_exists(process)) {
                destroy(sh, &dir);
            }
        }

        // These variables would change the behavior of the Slurm commands that the test runs.
        let inherited = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
        for name in inherited {
            let prefixes = ["SLURM", "SBATCH", "SQUEUE", "SCANCEL", "SINFO"];
            ensure!(
                !prefixes.iter().any(|p| name.starts_with(p)),
                "unset the environment variable {name} to run this test"
            );
        }

        let dir = std::env::temp_dir().join(format!("{DIR_PREFIX}{}", std::process::id()));
        for subdir in ["state", "spool", "log", "run"] {
            sh.create_dir(dir.join(subdir))?;
        }
        sh.change_dir(&dir);
        sh.set_var("SLURM_CONF", dir.join("slurm.conf"));
        Ok(Cluster { sh, dir })
    }

    /// Starts the daemons and waits until all nodes are idle.
    fn start(&self) -> Result<()> {
        let Cluster { sh, dir } = self;
        // The search starts at a place that depends on the process, so that concurrent runs are
        // unlikely to pick the same ports.
        let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
        let mut ports = (20_000..30_000).step_by(10).skip(std::process::id() as usize % 900);
        let port =
            ports.find(|&port| (port..=port + NODES).all(is_free)).context("no free ports")?;

        let config = format!(
            include_str!("slurm.conf"),
            dir = dir.display(),
            host = cmd!(sh, "hostname -s").read()?,
            user = cmd!(sh, "id -un").read()?,
            nodes = NODES,
            port = port,
            node_ports = format_args!("{}-{}", port + 1, port + NODES),
        );
        sh.write_file("slurm.conf", config)?;

        cmd!(sh, "sh -c 'umask 077 && head -c 128 /dev/urandom > munge.key'").run()?;
        cmd!(
            sh,
            "munged --force --key-file={dir}/munge.key --socket={dir}/run/munge.sock
             --pid-file={dir}/run/munged.pid --log-file={dir}/log/munged.log
             --seed-file={dir}/run/munge.seed"
        )
        .run()?;

        cmd!(sh, "slurmctld -c").run()?;
        let stepd = repo::require(sh, "slurmstepd")?;
        for node in (1..=NODES).map(|node| format!("n{node}")) {
            sh.create_dir(format!("spool/{node}"))?;
            cmd!(sh, "slurmd -N {node} -d {stepd}").run()?;
        }

        let idle = cmd!(sh, "sinfo -h -t idle -o %D");
        wait_for("the nodes to be idle", || idle.read().ok().filter(|n| *n == NODES.to_string()))?;
        Ok(())
    }

    fn log_tails(&self) -> String {
        let logs = self.sh.read_dir("log").unwrap_or_default();
        cmd!(self.sh, "tail -n 8 {logs...}").read().unwrap_or_default()
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        destroy(self.sh, &self.dir);
    }
}

/// Kills every process of the cluster in `dir`, including job steps, and removes the directory.
fn destroy(sh: &Shell, dir: &Path) {
    let marker = [format!("SLURM_CONF={}", dir.join("slurm.conf").display())];
    let _ = wait_for("the daemons to exit", || {
        let remaining = processes_with_env(&marker);
        for &pid in &remaining {
            signal(sh, pid, "KILL");
        }
        if remaining.is_empty() { Some(()) } else { None }
    });
    let _ = fs::remove_dir_all(dir);
}

/// A Slurm job array that runs the batch script shipped with Squall.
struct Job<'a> {
    sh: &'a Shell,
    id: String,
}

impl<'a> Job<'a> {
    fn submit(cluster: &Cluster<'a>, squall: &Path, tasks: usize, out: &str) -> Result<Self> {
        let Cluster { sh, dir } = cluster;
        let script = repo::root().join("crates/tools/commands/engines/slurm.sbatch");
        let last = (tasks - 1).to_string();
        let sbatch =
            cmd!(sh, "sbatch --parsable --array=0-{last} --output={dir}/log/job-%A-%a.log");
        let sbatch = sbatch.args([script, dir.join("manifest.json"), dir.join(out)]);
        Ok(Job { sh, id: sbatch.env("SQUALL", squall).read()? })
    }

    fn task(&self, index: usize) -> String {
        format!("{}_{index}", self.id)
    }

    /// Waits for a task's `squall` process to start and returns its PID. The process must still be
    /// running 100 ms later, which filters out short-lived invocations.
    fn worker(&self, task: usize) -> Result<u32> {
        let env =
            [format!("SLURM_ARRAY_JOB_ID={}", self.id), format!("SLURM_ARRAY_TASK_ID={task}")];
        let is_squall = |pid: &u32| {
            fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe.ends_with("squall"))
        };
        let find = || processes_with_env(&env).into_iter().find(is_squall);
        wait_for("a worker", || {
            let pid = find()?;
            sleep(Duration::from_millis(100));
            find().filter(|&again| again == pid)
        })
    }

    /// Waits until no task is left in the queue.
    fn wait(&self) -> Result<()> {
        let queue = self.sh.cmd("squeue").args(["-h", "-j", &self.id]);
        wait_for("the job to finish", || queue.read().ok()?.is_empty().then_some(()))
    }

    /// Returns a task's state and restart count.
    fn status(&self, task: usize) -> Result<(String, u32)> {
        let task = self.task(task);
        let text = cmd!(self.sh, "scontrol -o show job {task}").read()?;
        let field = |key: &'static str| {
            text.split_whitespace().find_map(|word| word.strip_prefix(key)).context(key)
        };
        Ok((field("JobState=")?.to_owned(), field("Restarts=")?.parse()?))
    }
}

fn wait_for<T>(condition: &str, mut poll: impl FnMut() -> Option<T>) -> Result<T> {
    let deadline = Instant::now() + Duration::from_secs(180);
    while Instant::now() < deadline {
        if let Some(value) = poll() {
            return Ok(value);
        }
        sleep(Duration::from_millis(50));
    }
    bail!("timed out waiting for {condition}")
}

/// Returns the processes whose environment has all of the given `NAME=VALUE` entries.
fn processes_with_env(entries: &[String]) -> Vec<u32> {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| {
        let env = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        entries.iter().all(|entry| env.split(|&byte| byte == 0).any(|e| e == entry.as_bytes()))
    })
    .collect()
}

/// Sends a signal, ignoring a process that has already exited.
fn signal(sh: &Shell, pid: u32, name: &str) {
    let _ = sh.cmd("sh").arg("-c").arg(format!("kill -{name} {pid}")).output();
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
