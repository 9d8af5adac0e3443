//! Tests of key listing, backup and restore.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::{Cluster, Node, curl, raftkv};

fn run(node: &Node, arguments: &[&str]) -> (Option<i32>, String) {
    let server = node.url("");
    let output = raftkv(&[arguments, &["--servers", &server]].concat());
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// Returns a node's key listing without the log index at the end.
fn pairs(node: &Node) -> String {
    let text = node.get("/v1/kv").text();
    text[..text.rfind(" at entry").unwrap()].to_owned()
}

#[test]
fn backup_restores_into_another_cluster() {
    let cluster = Cluster::started(3, &[]);
    let node = cluster.node(2);
    node.wait_for_leader();
    for (key, value) in [("/user/1", "one %"), ("/user/2", ""), ("/v1/kv/%ff%0A", "x"), ("/z", "z")]
    {
        assert_eq!(node.put(key, value).status, 204, "{key}");
    }
    let long = cluster.dir.file("long", vec![b'l'; 700_000]);
    for _ in 0..2 {
        let body = format!("@{long}");
        let appended = curl(&[&node.url("/v1/kv/long"), "-XPOST", "--data-binary", &body]);
        assert_eq!(appended.status, 204);
    }
    let listed = node.get("/v1/kv?prefix=user%2F").text();
    assert!(listed.starts_with("user%2F1 one%20%25\nuser%2F2 \n# 2 keys at entry "), "{listed}");
    // Members are still recording their disk ids, so the index may have advanced.
    let (code, printed) = run(node, &["list", "user/"]);
    assert_eq!((code, printed.split(" at ").next()), (Some(0), listed.split(" at ").next()));

    let file = cluster.dir.file("backup", "");
    assert_eq!(run(node, &["backup", &file]), (Some(0), "5 keys\n".to_owned()));
    let other = Cluster::started(1, &[]);
    let text = fs::read_to_string(&file).unwrap();
    let cut = cluster.dir.file("cut", &text[..text.len() - 20]);
    let (code, reason) = run(other.node(1), &["restore", &cut]);
    assert_eq!(code, Some(2), "{reason}");
    assert_eq!(pairs(other.node(1)), "# 0 keys", "keys were restored from a truncated backup");
    assert_eq!(run(other.node(1), &["restore", &file]), (Some(0), "5 keys\n".to_owned()));
    assert!(pairs(other.node(1)) == pairs(node), "the restored keys differ");
}

#[test]
fn dashboard_uses_only_existing_metrics() {
    let board = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/grafana.json");
    let board = fs::read_to_string(board).unwrap();
    let metrics = Cluster::started(1, &[]).node(1).get("/metrics").text();
    let is_name = |c: char| c.is_ascii_lowercase() || c == '_';
    let words = board.split(|c| !is_name(c)).filter(|word| word.starts_with("raftkv_"));
    let words: Vec<&str> = words.collect();
    assert!(words.len() > 15, "{words:?}");
    let unknown: Vec<_> = words.iter().filter(|word| !metrics.contains(**word)).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn corrupt_backup_is_rejected_before_any_write() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    let put_all = |value| ["/alice", "/bob"].map(|key| node.put(key, value).status);
    assert_eq!(put_all("100"), [204, 204]);
    let file = cluster.dir.file("backup", "");
    assert_eq!(run(node, &["backup", &file]).0, Some(0));
    assert_eq!(put_all("5"), [204, 204]);

    let text = fs::read_to_string(&file).unwrap();
    let corrupt = cluster.dir.file("corrupt", text.replace("bob 100", "bob 900"));
    let (code, message) = run(node, &["restore", &corrupt]);
    assert!(code == Some(2) && message.contains("checksum"), "{code:?}: {message}");
    assert_eq!(pairs(node), "alice 5\nbob 5\n# 2 keys");
}

#[test]
fn backup_is_private_even_over_a_leftover_temporary_file() {
    let cluster = Cluster::started(1, &[]);
    let leftover = cluster.dir.file("backup.part", "");
    fs::set_permissions(&leftover, fs::Permissions::from_mode(0o666)).unwrap();
    let file = leftover.strip_suffix(".part").unwrap();
    assert_eq!(run(cluster.node(1), &["backup", file]).0, Some(0));
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn backup_does_not_replace_a_link_to_a_device() {
    let cluster = Cluster::started(1, &[]);
    let link = cluster.dir.path().join("stdout");
    std::os::unix::fs::symlink("/dev/null", &link).unwrap();
    let (code, message) = run(cluster.node(1), &["backup", link.to_str().unwrap()]);
    assert!(code == Some(2) && message.contains("regular file"), "{code:?}: {message}");
    assert!(link.is_symlink());
}
