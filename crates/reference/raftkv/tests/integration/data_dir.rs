//! Tests of the data directory: locking, ownership, corruption and compatibility with the
//! simulator.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use squall_environment::{Delay, Disk, DiskOptions, KeyedRng, SharedDisk};
use squall_node::{Config, RaftNode};
use squall_system::{
    BootContext, Effect, Effects, Input, NodeSet, Op, Output, Random, ReadMode, Reply, Request,
    Response, Role, StartMode, System,
};

use crate::support::{Cluster, curl, raftkv};

fn segments(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory.join("wal")).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

#[test]
fn directory_is_locked_and_bound_to_its_node() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node_mut(1);
    let directory = node.directory.to_str().unwrap().to_owned();
    let open = |arguments: &[&str]| {
        let output = raftkv(&[&["--data-dir", &directory], arguments].concat());
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        stderr
    };
    assert!(open(&[]).contains("another process is using this data directory"));
    assert_eq!(node.put("/k", "v").status, 204);
    assert_eq!(node.stop().code(), Some(0));
    assert!(open(&["--cluster-name", "other"]).contains("belongs to cluster \"raftkv\""));
    let two = "http://127.0.0.1:1,http://127.0.0.1:2";
    assert!(open(&["--id", "2", "--cluster", two]).contains("belongs to node 1, not node 2"));
}

#[test]
fn missing_log_is_not_mistaken_for_a_new_node() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node_mut(1);
    assert_eq!(node.put("/k", "v").status, 204);
    assert_eq!(node.terminate().code(), Some(0));
    fs::remove_dir_all(node.directory.join("wal")).unwrap();
    node.start();
    assert_eq!(node.wait().code(), Some(1));
    assert!(node.log().contains(
        "the data directory is empty, but this node has run before and may have lost its vote \
         or log"
    ));
}

#[test]
fn corruption_is_reported_and_prevents_startup() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node_mut(1);
    for value in ["one", "two", "three"] {
        assert_eq!(node.put("/k", value).status, 204);
    }
    node.kill();
    let segment = segments(&node.directory).remove(0);
    let bytes = fs::read(&segment).unwrap();
    let offset = bytes.windows(3).position(|window| window == b"two").unwrap();
    let file = fs::File::options().write(true).open(&segment).unwrap();
    file.write_all_at(b"TWO", offset as u64).unwrap();
    node.start();
    assert_eq!(node.wait().code(), Some(1));
    assert!(node.log().contains("shows that it was synced"));
}

#[test]
fn full_disk_halts_node_without_losing_writes() {
    let mut cluster = Cluster::new(1, "http", &[]);
    let node = cluster.node_mut(1);
    // The file size limit also applies to the node's captured standard error.
    node.start_limited("-f 64");
    node.wait_for_leader();
    let value = "v".repeat(3_000);
    let mut done = 0;
    let refused = loop {
        let response = node.put(&format!("/key-{done}"), &value);
        if response.status != 204 {
            break response;
        }
        done += 1;
        assert!(done < 100, "the file size limit was never reached");
    };
    assert!(done > 5, "{done} writes");
    assert_eq!(refused.header("raftkv-outcome").unwrap_or("unknown"), "unknown");
    assert_eq!(node.wait().code(), Some(1));
    assert!(node.log().contains("(disk-failed): append of wal/"), "{}", node.log());
    node.start();
    node.wait_for_leader();
    for number in 0..done {
        assert_eq!(node.get(&format!("/key-{number}")).text(), value, "{number}");
    }
}

/// A constant RNG, which is enough for a single node.
struct ConstantRng;

impl Random for ConstantRng {
    fn next_u64(&mut self) -> u64 {
        1 << 60
    }
}

/// A single node on a simulated disk, driven by hand.
struct Simulated {
    disk: SharedDisk,
    effects: Effects<<RaftNode as System>::Message>,
    node: RaftNode,
    replies: Vec<Reply>,
    now: u64,
}

impl Simulated {
    fn disk() -> SharedDisk {
        let options = DiskOptions::fault_free(Delay::Fixed(0), Delay::Fixed(0), 512, 0, 0);
        SharedDisk::new(Disk::new(options, 1, &KeyedRng::new(1)))
    }

    fn boot(disk: SharedDisk) -> Simulated {
        let effects = Effects::new(Rc::new(disk.clone()));
        let voters = NodeSet::first_n(1);
        let boot = BootContext {
            id: 1,
            incarnation: 0,
            now: 0,
            start: StartMode::Bootstrap { voters, learners: NodeSet::EMPTY },
            has_prior_state: false,
            random: Box::new(ConstantRng),
        };
        let node = RaftNode::boot(&Config::default(), boot, &effects).unwrap();
        let mut simulated = Simulated { disk, effects, node, replies: Vec::new(), now: 0 };
        simulated.perform();
        while simulated.node.raft_status().role != Role::Leader {
            simulated.deliver(Input::Timer(squall_system::Timer("tick")));
            assert!(simulated.now < 10_000, "the node never elected itself");
        }
        simulated
    }

    fn deliver(&mut self, input: Input<<RaftNode as System>::Message>) {
        self.now += 1;
        self.node.handle(self.now, input, &self.effects);
        self.node.flush(self.now, &self.effects);
        self.perform();
    }

    fn perform(&mut self) {
        while let Some(effect) = self.effects.pop() {
            if effect.is_disk_effect() {
                self.disk.borrow_mut().perform(&effect).unwrap();
            } else if let Effect::Reply { reply, .. } = effect {
                self.replies.push(reply);
            }
        }
    }

    fn request(&mut self, op: Op, read: ReadMode) -> Reply {
        self.deliver(Input::Request { id: 1, request: Request::Op { op, read, session: None } });
        self.replies.pop().expect("a single node replies immediately")
    }

    fn get(&mut self, key: &'static str) -> Option<String> {
        match self.request(Op::Get { key: key.into() }, ReadMode::Local) {
            Reply::Ok { response: Response::Output(Output::Value(value)), .. } => {
                value.map(|value| String::from_utf8(value.to_vec()).unwrap())
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Returns the paths of all log segments and snapshots, relative to the data directory.
fn names(directory: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for part in ["wal", "snap"] {
        for entry in fs::read_dir(directory.join(part)).into_iter().flatten() {
            names.push(format!("{part}/{}", entry.unwrap().file_name().to_str().unwrap()));
        }
    }
    names
}

#[test]
fn files_are_interchangeable_with_the_simulator() {
    let options = ["--segment-bytes", "2048", "--snapshot-every", "25", "--catch-up-entries", "3"];
    let mut cluster = Cluster::started(1, &options);
    let node = cluster.node_mut(1);
    let url = format!("{}[1-40]", node.url("/key-"));
    assert_eq!(curl(&[&url, "-XPUT", "-dfrom the machine"]).status, 204);
    node.kill();
    assert!(names(&node.directory).iter().any(|name| name.ends_with(".snap")));
    assert!(segments(&node.directory).len() > 1);

    let disk = Simulated::disk();
    for name in names(&node.directory) {
        let data = fs::read(node.directory.join(&name)).unwrap();
        let path = name.into();
        disk.borrow_mut().perform::<()>(&Effect::Append { path, data }).unwrap();
    }
    let mut simulated = Simulated::boot(disk.clone());
    for key in ["key-1", "key-40"] {
        assert_eq!(simulated.get(key).as_deref(), Some("from the machine"));
    }
    let put = Op::Put { key: "key-1".into(), value: "from the simulator".into() };
    assert!(matches!(simulated.request(put, ReadMode::Log), Reply::Ok { .. }));
    let term = simulated.node.raft_status().term;

    for part in ["wal", "snap"] {
        let _ = fs::remove_dir_all(node.directory.join(part));
        fs::create_dir(node.directory.join(part)).unwrap();
        let paths = disk.borrow().list(part);
        for path in paths {
            let data = disk.borrow_mut().read(&path).unwrap().unwrap();
            fs::write(node.directory.join(&*path), data).unwrap();
        }
    }
    node.start();
    node.wait_for_leader();
    assert_eq!(node.get("/key-1").text(), "from the simulator");
    assert_eq!(node.get("/key-40").text(), "from the machine");
    assert_eq!(node.status("term"), Some(term + 1));
}

#[test]
fn temporary_files_are_deleted_before_anything_is_written() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node_mut(1);
    assert_eq!(node.put("/k", "v").status, 204);
    node.kill();
    fs::create_dir_all(node.directory.join("snap")).unwrap();
    let stale = ["tmp", "part"].map(|suffix| format!("snap/{:016x}-{:016x}.{suffix}", 1, 9));
    let stale = stale.map(|name| node.directory.join(name));
    stale.iter().for_each(|path| fs::write(path, "unfinished").unwrap());

    // Every write fails, as on a full disk, but the space must still be reclaimed.
    node.start_limited("-f 0");
    let status = node.wait();
    assert!(stale.iter().all(|path| !path.exists()), "temporary files were left behind");
    assert_eq!(status.code(), Some(1), "a service manager must be allowed to retry");
    node.start();
    node.wait_for_leader();
    assert_eq!(node.get("/k").text(), "v");
}
