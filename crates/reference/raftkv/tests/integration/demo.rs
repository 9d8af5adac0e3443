//! Tests of `raftkv demo`, which runs three nodes on raftexample's fixed ports.

use std::fs;
use std::process::{Child, Command, Stdio};

use crate::readme::{self, Shell};
use crate::support::{RAFTKV_BIN, TempDir, curl, eventually, kill_command};

const CLUSTER: &str = "http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379";

/// A child process that is killed on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn url(id: u64, path: &str) -> String {
    format!("http://127.0.0.1:{id}2380{path}")
}

fn put(id: u64, value: &str) -> u16 {
    curl(&[&url(id, "/my-key"), "-XPUT", "-d", value, "--max-time", "1"]).status
}

fn get(id: u64) -> String {
    curl(&[&url(id, "/my-key")]).text()
}

/// Finds a demo node by its command line and kills it with SIGKILL.
#[cfg(target_os = "linux")]
fn kill_node(dir: &TempDir, id: u64) {
    let directory = dir.path().join(format!("raftexample-{id}"));
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let node = processes.map(|entry| entry.path()).find(|path| {
        let arguments = fs::read(path.join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&arguments).contains(directory.to_str().unwrap())
    });
    let process = node.expect("the node is running");
    let process = process.file_name().unwrap().to_str().unwrap().to_owned();
    assert!(kill_command().args(["-9", &process]).status().unwrap().success());
}

/// All demo checks are in one test, because the demo uses fixed ports and can't run concurrently
/// with itself.
#[test]
fn three_nodes_run_until_the_demo_ends() {
    let dir = TempDir::new();
    let demo = || {
        let mut command = Command::new(RAFTKV_BIN);
        command.args(["demo", "--data-dir", dir.path().to_str().unwrap()]);
        command.stdin(Stdio::null()).stderr(Stdio::null());
        command
    };
    let running = Running(demo().stdout(Stdio::null()).spawn().unwrap());
    eventually("node 1 accepts a write", || put(1, "hello") == 204);
    eventually("node 2 returns the value", || get(2) == "hello");
    eventually("node 3 returns the value", || get(3) == "hello");

    // A second demo fails, because the ports and directories are in use.
    assert_eq!(demo().output().unwrap().status.code(), Some(1));
    assert_eq!(get(3), "hello");

    #[cfg(target_os = "linux")]
    {
        kill_node(&dir, 2);
        eventually("the remaining nodes accept a write", || put(1, "foo") == 204);
        assert_eq!(curl(&[&url(2, "/my-key")]).status, 0);
        let mut command = Command::new(RAFTKV_BIN);
        command.args(["--id", "2", "--cluster", CLUSTER, "--port", "22380", "--data-dir"]);
        command.arg(dir.path().join("raftexample-2"));
        let _second = Running(command.stderr(Stdio::null()).spawn().unwrap());
        eventually("node 2 catches up", || get(2) == "foo");
    }

    // The nodes exit even if the demo is killed.
    drop(running);
    wait_for_exits();

    // The README's two demos work as written, each with its first command in another terminal.
    for heading in ["Try it", "Replicate your own state machine"] {
        let commands = readme::commands(heading);
        let demo = commands[0].0.replace("cargo run --example counters --", "counters");
        let mut shell = Shell::with_fixed_ports();
        shell.check(&format!("{demo} &"), "");
        shell.check("curl -s http://127.0.0.1:12380/health", "ok");
        for (command, expected) in &commands[1..] {
            shell.check(command, expected);
        }
        drop(shell);
        wait_for_exits();
    }
}

fn wait_for_exits() {
    for id in 1..=3 {
        eventually("the node exits", || curl(&[&url(id, "/my-key")]).status == 0);
    }
}
