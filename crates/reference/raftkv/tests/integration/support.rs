//! Helpers for running `raftkv` processes and sending requests with `curl`.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

pub(crate) const RAFTKV_BIN: &str = env!("CARGO_BIN_EXE_raftkv");

/// The longest wait for an event. It only keeps a broken test from hanging.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);

/// A temporary directory that is deleted on drop.
pub(crate) struct TempDir(tempfile::TempDir);

impl TempDir {
    pub(crate) fn new() -> Self {
        TempDir(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.path().join(name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

/// Returns an unused port below the ephemeral range.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let first = u64::from(std::process::id()) * 61;
    loop {
        let number = first + NEXT.fetch_add(1, Ordering::Relaxed);
        let port = u16::try_from(20_000 + number % 12_000).unwrap();
        // Leave the demo's fixed ports alone.
        if !(22_379..=22_380).contains(&port) && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}

/// A node that can be started and stopped. Its process is killed on drop.
pub(crate) struct Node {
    pub(crate) port: u16,
    pub(crate) directory: PathBuf,
    pub(crate) program: PathBuf,
    log: PathBuf,
    arguments: Vec<String>,
    process: Option<Child>,
}

impl Node {
    /// Configures a node without starting it. `arguments` are added to the default flags.
    pub(crate) fn new(dir: &TempDir, id: u64, cluster: &str, arguments: &[&str]) -> Node {
        let port = free_port();
        let directory = dir.path().join(format!("node-{id}"));
        let mut all: Vec<String> = Vec::new();
        let mut add = |args: &[&str]| all.extend(args.iter().map(|&arg| arg.to_owned()));
        add(&["--id", &id.to_string(), "--cluster", cluster, "--port", &port.to_string()]);
        add(&["--data-dir", directory.to_str().unwrap(), "--stop-with-stdin"]);
        add(&["--heartbeat-millis", "40"]);
        if !arguments.contains(&"--election-millis") {
            add(&["--election-millis", "400"]);
        }
        // A write that is forwarded to a dead leader waits for this timeout before it can be
        // retried.
        if !arguments.contains(&"--request-millis") {
            add(&["--request-millis", "2000"]);
        }
        add(arguments);
        let log = dir.path().join(format!("log-{id}"));
        Node { port, directory, program: RAFTKV_BIN.into(), log, arguments: all, process: None }
    }

    /// Runs `--bootstrap` if the data directory doesn't exist, even if that is because it was wiped.
    fn bootstrap_if_missing(&self) {
        if !self.directory.exists() && !self.arguments.iter().any(|flag| flag == "--bootstrap") {
            let mut command = Command::new(&self.program);
            let output = command.args(&self.arguments).arg("--bootstrap").output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
    }

    /// Starts the node, after bootstrapping it if it has no data directory.
    pub(crate) fn start(&mut self) {
        self.bootstrap_if_missing();
        let log = fs::File::options().create(true).append(true).open(&self.log).unwrap();
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).stdin(Stdio::piped()).stderr(log);
        self.process = Some(command.spawn().unwrap());
    }

    /// Starts the node with additional arguments, which apply to this start only.
    pub(crate) fn start_with(&mut self, arguments: &[&str]) {
        let original_len = self.arguments.len();
        self.arguments.extend(arguments.iter().map(|&arg| arg.to_owned()));
        self.start();
        self.arguments.truncate(original_len);
    }

    /// Starts the node with the given arguments to `ulimit`. A file size limit, such as `-f 64`,
    /// imitates a full disk.
    pub(crate) fn start_limited(&mut self, limit: &str) {
        self.bootstrap_if_missing();
        let log = fs::File::options().create(true).append(true).open(&self.log).unwrap();
        let script = format!("trap '' XFSZ; ulimit {limit}; exec \"$@\"");
        let mut command = Command::new("sh");
        command.args(["-c", &script, "sh", RAFTKV_BIN]).args(&self.arguments);
        self.process = Some(command.stdin(Stdio::piped()).stderr(log).spawn().unwrap());
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Kills the process, and deletes its data directory.
    pub(crate) fn wipe(&mut self) {
        self.kill();
        fs::remove_dir_all(&self.directory).unwrap();
    }

    /// Closes the node's standard input and waits for it to exit.
    pub(crate) fn stop(&mut self) -> ExitStatus {
        drop(self.process.as_mut().unwrap().stdin.take());
        self.wait()
    }

    /// Sends a signal, such as `-HUP`.
    pub(crate) fn signal(&self, signal: &str) {
        let id = self.process.as_ref().unwrap().id().to_string();
        assert!(kill_command().args([signal, &id]).status().unwrap().success());
    }

    /// Sends SIGTERM and waits for the node to exit.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        self.signal("-TERM");
        self.wait()
    }

    /// Waits for the node to exit on its own.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        let process = self.process.as_mut().unwrap();
        let mut status = None;
        eventually("the node exits", || {
            status = process.try_wait().unwrap();
            status.is_some()
        });
        self.process = None;
        status.unwrap()
    }

    /// Returns the node's standard error from all of its starts.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", self.port)
    }

    pub(crate) fn get(&self, path: &str) -> HttpResponse {
        curl(&[&self.url(path)])
    }

    pub(crate) fn put(&self, path: &str, value: &str) -> HttpResponse {
        curl(&[&self.url(path), "-XPUT", "-d", value])
    }

    pub(crate) fn post(&self, path: &str, body: &str) -> HttpResponse {
        curl(&[&self.url(path), "-XPOST", "-d", body])
    }

    pub(crate) fn delete(&self, path: &str) -> HttpResponse {
        curl(&[&self.url(path), "-XDELETE"])
    }

    /// Returns a numeric field of `/v1/status`.
    pub(crate) fn status(&self, field: &str) -> Option<u64> {
        number(&self.get("/v1/status").text(), &format!("\"{field}\": "))
    }

    /// Returns how often `text` occurs in the node's log.
    pub(crate) fn count_in_log(&self, text: &str) -> u64 {
        self.log().matches(text).count() as u64
    }

    /// Returns the process's peak resident memory.
    pub(crate) fn memory_peak_bytes(&self) -> u64 {
        let id = self.process.as_ref().unwrap().id();
        let status = fs::read_to_string(format!("/proc/{id}/status")).unwrap();
        number(&status.replace(['\t', ' '], ""), "VmHWM:").unwrap() << 10
    }

    /// Waits until the node knows a leader, and returns the leader's id.
    pub(crate) fn wait_for_leader(&self) -> u64 {
        let mut leader = 0;
        eventually("a leader is known", || {
            leader = self.status("leader").unwrap_or(0);
            leader != 0
        });
        leader
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), self.log());
        }
    }
}

fn number(text: &str, name: &str) -> Option<u64> {
    let (_, rest) = text.split_once(name)?;
    let digits = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    rest[..digits].parse().ok()
}

/// The initial members of a cluster.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    /// The value of `--cluster`.
    pub(crate) addresses: String,
    pub(crate) dir: TempDir,
}

impl Cluster {
    /// Configures a cluster without starting it.
    pub(crate) fn new(count: u64, scheme: &str, arguments: &[&str]) -> Cluster {
        let dir = TempDir::new();
        let address = |_| format!("{scheme}://127.0.0.1:{}", free_port());
        let addresses = (0..count).map(address).collect::<Vec<_>>().join(",");
        let node = |id| Node::new(&dir, id, &addresses, arguments);
        let nodes = (1..=count).map(node).collect();
        Cluster { nodes, addresses, dir }
    }

    /// Starts a cluster and waits until every node knows a leader.
    pub(crate) fn started(count: u64, arguments: &[&str]) -> Cluster {
        let mut cluster = Cluster::new(count, "http", arguments);
        cluster.nodes.iter_mut().for_each(Node::start);
        for node in &cluster.nodes {
            node.wait_for_leader();
        }
        cluster
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        &self.nodes[id as usize - 1]
    }

    pub(crate) fn node_mut(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }
}

/// An HTTP response.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: Vec<u8>,
}

impl HttpResponse {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the value of a header. `name` must be in lowercase.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.into_iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }
}

/// Runs `curl` and parses the first response that isn't informational (1xx). The status is 0 if
/// there was no such response.
pub(crate) fn curl(arguments: &[&str]) -> HttpResponse {
    let mut command = Command::new("curl");
    command.args(["-sSLi", "--max-time", "15"]).args(arguments);
    let output = command.output().expect("curl is installed");
    let mut rest = &output.stdout[..];
    loop {
        let Some(end) = rest.windows(4).position(|window| window == b"\r\n\r\n") else {
            return HttpResponse { status: 0, head: String::new(), body: output.stderr };
        };
        let head = String::from_utf8_lossy(&rest[..end]).into_owned();
        rest = &rest[end + 4..];
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap();
        if status >= 200 {
            return HttpResponse { status, head, body: rest.to_vec() };
        }
    }
}

/// Runs `raftkv` to completion.
pub(crate) fn raftkv(arguments: &[&str]) -> Output {
    let mut command = Command::new(RAFTKV_BIN);
    command.args(arguments).stdin(Stdio::null()).output().unwrap()
}

/// Polls `condition` until it holds, and panics after [`TIMEOUT`].
pub(crate) fn eventually(what: &str, condition: impl FnMut() -> bool) {
    eventually_within(TIMEOUT, what, condition);
}

/// Polls `condition` until it holds, and panics after `limit`.
pub(crate) fn eventually_within(limit: Duration, what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < limit, "timed out waiting until {what}");
        sleep(Duration::from_millis(30));
    }
}

/// Returns a command that runs the shell's built-in `kill`, since minimal systems have no `kill`
/// binary.
pub(crate) fn kill_command() -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "kill \"$@\"", "kill"]);
    command
}

/// Returns the total size of the files under `directory`.
pub(crate) fn bytes_below(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap());
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        Ok(metadata) => metadata.len(),
        // The node deleted the file after it was listed.
        Err(_) => 0,
    });
    bytes.sum()
}
