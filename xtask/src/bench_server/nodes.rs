//! Nodes on this machine, and the figures that the system and the nodes report.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use super::load;
use super::store::Store;
use crate::process;

/// Nodes that end with the value.
pub(super) struct Nodes {
    pub(super) store: Store,
    children: Vec<Child>,
    servers: Vec<SocketAddr>,
}

impl Nodes {
    /// Starts nodes that found a cluster.
    pub(super) fn start(store: &Store, directory: &Path, count: u64) -> Result<Nodes, String> {
        let fail = |error: std::io::Error| format!("{store:?}: {error}");
        let held = (0..2 * count).map(|_| TcpListener::bind("127.0.0.1:0"));
        let held = held.collect::<Result<Vec<_>, _>>().map_err(fail)?;
        let addresses = held.iter().map(TcpListener::local_addr);
        let mut peers = addresses.collect::<Result<Vec<_>, _>>().map_err(fail)?;
        let servers = peers.split_off(count as usize);
        drop(held);
        let cluster: Vec<String> = peers.iter().map(|peer| format!("http://{peer}")).collect();
        let mut nodes = Nodes { store: store.clone(), children: Vec::new(), servers };
        for (id, server) in (1..).zip(&nodes.servers) {
            let mut command = store.command(id, &cluster, *server);
            command.arg("--data-dir").arg(directory.join(format!("n{id}")));
            let child = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn();
            nodes.children.push(child.map_err(fail)?);
        }
        Ok(nodes)
    }

    /// Where the leader answers.
    /// Fails if no node becomes leader.
    pub(super) fn leader(&self) -> Result<SocketAddr, String> {
        let until = Instant::now() + Duration::from_secs(20);
        while Instant::now() < until {
            for server in &self.servers {
                if load::metric(*server, self.store.leader_metric()).is_ok_and(|leads| leads > 0.0)
                {
                    return Ok(*server);
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Err("there is no leader".to_owned())
    }

    /// CPU time of all nodes.
    pub(super) fn cpu(&self) -> Duration {
        self.children.iter().map(|child| process::cpu(child.id())).sum()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
