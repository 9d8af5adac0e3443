//! `raftkv demo`: runs three local nodes on the same ports as raftexample's Procfile.
//!
//! Each node is a separate process, so that users can kill and restart it by hand. The nodes stop
//! when their standard input closes, so they never outlive the demo.

use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};

use crate::args::{CompatMode, DemoArgs};

/// The peer URLs that raftexample uses. Each client port is the peer port plus one.
const CLUSTER: &str = "http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379";

const GREETING: &str = "\
Started three nodes. Try:
  curl -L http://127.0.0.1:12380/my-key -XPUT -d hello
  curl -L http://127.0.0.1:22380/my-key
  curl http://127.0.0.1:32380/v1/status
Press Ctrl-C to stop them.";

/// Starts the nodes and waits for them to exit.
pub(crate) fn demo(args: &DemoArgs) -> Result<ExitCode, String> {
    let nodes = start(args)?;
    println!("{GREETING}");
    Ok(if wait(nodes) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Waits for all nodes to exit, and returns false if any of them failed. Being killed or removed
/// from the cluster is not a failure.
fn wait(nodes: Vec<Child>) -> bool {
    let mut fine = true;
    for mut node in nodes {
        // `wait` closes the child's standard input, which would stop the node.
        let input = node.stdin.take();
        let ended = node.wait();
        drop(input);
        fine &= ended.is_ok_and(|status| status.code().unwrap_or(0) == 0);
    }
    fine
}

fn start(args: &DemoArgs) -> Result<Vec<Child>, String> {
    let program = std::env::current_exe()
        .map_err(|error| format!("failed to locate the raftkv executable: {error}"))?;

    let start_node = |id| {
        // This fails for a node of an earlier demo, and the real start reports any other problem.
        node_command(&program, args, id).arg("--bootstrap").output()?;
        node_command(&program, args, id).stdin(Stdio::piped()).spawn()
    };
    let nodes: std::io::Result<_> = (1..=3).map(start_node).collect();
    nodes.map_err(|error| format!("{}: {error}", program.display()))
}

fn node_command(program: &Path, args: &DemoArgs, id: u64) -> Command {
    let parent = args.data_dir.as_deref().unwrap_or(Path::new("."));
    let mut node = Command::new(program);
    node.args(["--id", &id.to_string(), "--cluster", CLUSTER]);
    node.args(["--port", &format!("{id}2380"), "--stop-with-stdin"]);
    node.arg("--data-dir").arg(parent.join(format!("raftexample-{id}")));
    if args.compat == Some(CompatMode::Raftexample) {
        node.args(["--compat", "raftexample"]);
    }
    node
}
