//! Tests that members can move to other addresses, by changing `--cluster`.

use crate::support::{Node, TempDir, eventually, free_port};

fn address() -> String {
    format!("http://127.0.0.1:{}", free_port())
}

/// Grows a cluster from one node to three, so that its log has the addresses of nodes 2 and 3.
fn grown_cluster(dir: &TempDir, addresses: &[String; 3]) -> Vec<Node> {
    let mut nodes = vec![Node::new(dir, 1, &addresses[0], &[])];
    nodes[0].start();
    for id in [2, 3] {
        let path = format!("/v1/members/{id}");
        eventually("the node is added", || nodes[0].post(&path, &addresses[id - 1]).status == 204);
        let mut node = Node::new(dir, id as u64, &addresses[..id].join(","), &["--join"]);
        node.start();
        eventually("the node serves", || node.put("/k", "v").status == 204);
        nodes.push(node);
    }
    nodes
}

#[test]
fn grown_cluster_serves_after_all_nodes_have_moved() {
    let dir = TempDir::new();
    drop(grown_cluster(&dir, &[address(), address(), address()]));

    let moved = [address(), address(), address()];
    let mut nodes = [1, 2, 3].map(|id| Node::new(&dir, id, &moved.join(","), &[]));
    nodes.iter_mut().for_each(Node::start);
    for node in &nodes {
        eventually("the node serves", || node.get("/k").text() == "v");
        eventually("the new addresses are listed", || {
            let members = node.get("/v1/members").text();
            moved.iter().all(|address| members.contains(address))
        });
    }
}

#[test]
fn one_node_moves_without_a_change_to_the_others() {
    let dir = TempDir::new();
    let mut addresses = [address(), address(), address()];
    let mut nodes = grown_cluster(&dir, &addresses);

    for id in [1, 3] {
        nodes[id - 1].kill();
        addresses[id - 1] = address();
        nodes[id - 1] = Node::new(&dir, id as u64, &addresses.join(","), &[]);
        nodes[id - 1].start();
        eventually("the moved node serves", || nodes[id - 1].get("/k").text() == "v");
    }
}

#[test]
fn nodes_move_in_turn_knowing_only_their_own_new_address() {
    let dir = TempDir::new();
    let original = [address(), address(), address()];
    let mut nodes = grown_cluster(&dir, &original);

    for id in [2, 3, 1] {
        let mut addresses = original.clone();
        addresses[id - 1] = address();
        nodes[id - 1].kill();
        nodes[id - 1] = Node::new(&dir, id as u64, &addresses.join(","), &[]);
        nodes[id - 1].start();
        for node in &nodes {
            let members = || node.get("/v1/members").text();
            eventually("the node has heard of the move", || members().contains(&addresses[id - 1]));
        }
        eventually("the moved node serves", || nodes[id - 1].get("/k").text() == "v");
    }
}
