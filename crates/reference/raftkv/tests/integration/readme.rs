//! Runs the commands of each procedure in the README.
//!
//! They run as written, in one shell for each test, except that they get free ports and more time.
//! CI runs the command under "Test it", and [`crate::demo`] those that need the demo's fixed ports.

use std::fs;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::peers::Authority;
use crate::support::{RAFTKV_BIN, TIMEOUT, TempDir, eventually, free_port, kill_command};

const README: &str = include_str!("../../README.md");

/// Returns the commands under a heading of the README, each with the output that it quotes.
pub(crate) fn commands(heading: &str) -> Vec<(&'static str, String)> {
    let (_, rest) = README.split_once(&format!("# {heading}\n")).expect(heading);
    let section = rest.split("\n#").next().unwrap();

    let mut commands: Vec<(&str, String)> = Vec::new();
    for block in section.split("```").skip(1).step_by(2) {
        for line in block.lines().skip(1) {
            match line.strip_prefix("$ ") {
                Some(command) => commands.push((command, String::new())),
                None => commands.last_mut().unwrap().1.push_str(line),
            }
        }
    }
    assert!(!commands.is_empty(), "{heading}");
    commands
}

/// An operator's shell in an empty directory. It is killed on drop, with all of its processes.
pub(crate) struct Shell {
    process: Child,
    /// Each port in the README, and its replacement.
    ports: Vec<(String, String)>,
    commands_run: usize,
    dir: TempDir,
}

impl Shell {
    /// Starts a shell whose commands keep their ports.
    pub(crate) fn with_fixed_ports() -> Shell {
        let dir = TempDir::new();
        let programs = Path::new(RAFTKV_BIN).parent().unwrap().display();
        let path = format!("{programs}:{programs}/examples:{}", std::env::var("PATH").unwrap());
        let mut bash = Command::new("bash");
        bash.current_dir(dir.path()).env("PATH", path).stdin(Stdio::piped()).process_group(0);

        let process = bash.spawn().unwrap();
        let mut shell = Shell { process, ports: Vec::new(), commands_run: 0, dir };
        shell.run("trap 'kill -9 0' EXIT");
        shell
    }

    fn new() -> Shell {
        let mut shell = Shell::with_fixed_ports();
        for id in 1..=4 {
            for port in [format!("{id}2379"), format!("{id}2380")] {
                shell.ports.push((port, free_port().to_string()));
            }
        }
        let servers = "http://127.0.0.1:12380,http://127.0.0.1:22380,http://127.0.0.1:32380";
        shell.run(&format!("export RAFTKV_SERVERS={servers}"));
        shell
    }

    /// Returns a shell with three running nodes, all of which have `my-key`.
    fn with_cluster() -> Shell {
        let mut shell = Shell::new();
        shell.follow("Start a cluster");
        shell.wait_for_key(&[1, 2, 3]);
        shell
    }

    /// Runs the commands under `heading`, and checks their output.
    fn follow(&mut self, heading: &str) {
        for (command, expected) in commands(heading) {
            self.check(command, &expected);
        }
    }

    /// Runs a command that must succeed, and print `expected` unless that is empty.
    pub(crate) fn check(&mut self, command: &str, expected: &str) {
        // A person types slowly enough for a cluster to elect its leader.
        if command.starts_with("curl") && !command.contains('|') {
            return eventually(command, || self.try_run(command) == (0, expected.to_owned()));
        }

        let output = self.run(command);
        assert!(expected.is_empty() || output == expected, "{command}: {output}");
    }

    fn run(&mut self, command: &str) -> String {
        let (code, output) = self.try_run(command);
        assert_eq!(code, 0, "{command}");
        output
    }

    /// Runs a command, and returns its exit status and its standard output.
    fn try_run(&mut self, command: &str) -> (u8, String) {
        let mut command = command.to_owned();
        for (written, free) in &self.ports {
            command = command.replace(written, free);
        }
        let client_commands = ["raftkv get", "raftkv put", "raftkv list", "raftkv conf"];
        if client_commands.iter().any(|start| command.starts_with(start)) {
            command += &format!(" --within-millis {}", TIMEOUT.as_millis());
        }

        self.commands_run += 1;
        let name = self.commands_run;
        let script =
            format!("{{ {command}\n}} </dev/null >{name}.out 2>>log; echo $? >{name}.code");
        writeln!(self.process.stdin.as_ref().unwrap(), "{script}").unwrap();

        let code = format!("{name}.code");
        eventually(&command, || self.read(&code).ends_with('\n'));
        let output = self.read(&format!("{name}.out"));
        (self.read(&code).trim().parse().unwrap(), output.trim().to_owned())
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }

    /// Waits until the node on each of the `machines` serves `my-key`.
    fn wait_for_key(&mut self, machines: &[u64]) {
        for machine in machines {
            self.check(&format!("curl -s http://127.0.0.1:{machine}2380/my-key"), "hello");
        }
    }

    fn start(&mut self, id: u64) {
        self.run(&format!("raftkv --id {id} --cluster $PEERS --port {id}2380 & N{id}=$!"));
    }

    fn lose_disk(&mut self, id: u64) {
        self.run(&format!("kill -9 $N{id}; wait $N{id}; rm -r raftexample-{id}"));
    }

    /// Writes a certificate for the peers, and its key, to `directory`.
    fn issue(&self, authority: &Authority, directory: &str, expiry_year: i32) {
        fs::create_dir(self.dir.path().join(directory)).unwrap();
        let (certificate, key) = authority.issue("127.0.0.1", expiry_year);
        self.dir.file(&format!("{directory}/peer.pem"), certificate);
        self.dir.file(&format!("{directory}/peer.key"), key);
        self.dir.file(&format!("{directory}/ca.pem"), authority.pem());
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let group = format!("-{}", self.process.id());
        let _ = kill_command().args(["-s", "KILL", "--", &group]).status();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("{}", self.read("log"));
        }
    }
}

#[test]
fn member_is_added_and_finds_the_others_after_a_restart() {
    let mut shell = Shell::with_cluster();
    shell.follow("Add a member");

    shell.run("kill $N4; wait $N4");
    shell.run("raftkv --id 4 --cluster 4=http://127.0.0.1:42379 --port 42380 --join &");
    shell.wait_for_key(&[4]);
}

#[test]
fn node_restarts_and_moves() {
    let mut shell = Shell::with_cluster();
    shell.follow("Restart or upgrade");
    shell.follow("Move a node");
}

#[test]
fn cluster_starts_over() {
    let mut shell = Shell::with_cluster();
    shell.run("raftkv put old value");
    shell.follow("Start over");
    shell.follow("Start a cluster");
    assert_eq!(shell.try_run("raftkv get old").0, 1);
}

#[test]
fn certificates_are_renewed() {
    let mut shell = Shell::new();
    let authority = Authority::new("ours");
    shell.issue(&authority, "tls", 2090);
    shell.issue(&authority, "renewed", 2095);
    shell.follow("Secure it");
    shell.follow("Renew certificates");
    assert_eq!(shell.read("tls/peer.pem"), shell.read("renewed/peer.pem"));
    assert!(!shell.read("log").contains("expire"));
}

#[test]
fn machine_returns_with_a_new_disk() {
    let mut shell = Shell::with_cluster();
    shell.lose_disk(3);
    shell.follow("A lost disk");

    // The new member counts toward the quorum, and the old list still works for the others.
    shell.run("kill $N1 $N2; wait $N1 $N2");
    shell.start(2);
    shell.wait_for_key(&[2, 3]);
}

#[test]
fn survivor_of_a_lost_majority_serves_and_gains_a_member() {
    let mut shell = Shell::with_cluster();
    shell.lose_disk(2);
    shell.lose_disk(3);
    let status = shell.run("curl -s http://127.0.0.1:12380/v1/status");
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert!(status["last_term"].as_u64() > Some(0), "{status}");

    shell.follow("A lost majority");
    shell.follow("Add a member");
}

#[test]
fn writes_that_a_restored_member_has_forgotten_are_salvaged() {
    let mut shell = Shell::with_cluster();
    shell.run("kill $N2 $N3; wait $N2 $N3; cp -a raftexample-2 copy");
    shell.start(2);

    // The second write makes the commit index of the first durable.
    shell.run("raftkv put forgotten value");
    shell.run("raftkv put forgotten value");
    shell.check("curl -s http://127.0.0.1:12380/forgotten", "value");
    shell.run("kill -9 $N1 $N2; wait; rm -r raftexample-2; mv copy raftexample-2");

    // Node 1 must meet a leader of a later term than its own, or it would depose that leader.
    let term = |shell: &mut Shell, id| {
        let status = shell.try_run(&format!("curl -s http://127.0.0.1:{id}2380/v1/status")).1;
        serde_json::from_str::<serde_json::Value>(&status).ok()?["last_term"].as_u64()
    };
    shell.start(1);
    eventually("node 1 has recovered", || term(&mut shell, 1) > Some(0));
    let old_term = term(&mut shell, 1);
    shell.run("kill $N1; wait $N1");
    eventually("the others have a later term", || {
        shell.start(2);
        shell.start(3);
        shell.wait_for_key(&[2, 3]);
        let is_later = term(&mut shell, 2) > old_term;
        if !is_later {
            shell.run("kill $N2 $N3; wait");
        }
        is_later
    });

    shell.start(1);
    assert_eq!(shell.try_run("wait $N1").0, 2);
    assert!(shell.read("log").contains("may hold the only copy of some writes"));
    assert!(shell.read("raftexample-1/raftkv").contains(r#""state":"Usable""#));

    shell.follow("A member restored from a copy");
    shell.check("curl -s http://127.0.0.1:42380/forgotten", "value");
}
