//! Differential tests that run the same random operations on `squall_kit::fs` and `std::fs`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fmt::Debug;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::rc::Rc;

use squall_environment::{DiskOptions, KeyedRng, RngStream, SharedDisk, StreamKey};
use squall_kit::fs::{self, MountedDisk};
use squall_system::Effects;

const NAMES: [&str; 3] = ["data/a", "data/b", "data/c"];

/// Formats a result for comparison, keeping only the kind of an error.
fn outcome<T: Debug>(result: io::Result<T>) -> String {
    format!("{:?}", result.map_err(|error| error.kind()))
}

/// A file that is open in both the simulated and the real file system, with its index in `NAMES`.
struct Pair {
    ours: fs::File,
    theirs: std::fs::File,
    name: usize,
}

struct Both {
    root: PathBuf,
    open: Vec<Pair>,
    rng: RngStream,
}

impl Both {
    fn path(&self, name: usize) -> PathBuf {
        self.root.join(NAMES[name])
    }

    /// Runs a random operation on both file systems and returns the two results.
    fn step(&mut self) -> [String; 2] {
        let name = self.rng.uniform_below(3) as usize;
        match self.rng.uniform_below(12) {
            0 | 1 => self.open(name),
            2 => {
                let theirs = std::fs::remove_file(self.path(name));
                // Unlike on Unix, our handles to a removed file become invalid.
                self.open.retain(|pair| pair.name != name);
                [outcome(fs::remove_file(NAMES[name])), outcome(theirs)]
            }
            3 => {
                let to = (name + 1) % 3;
                let theirs = std::fs::rename(self.path(name), self.path(to));
                if theirs.is_ok() {
                    self.open.retain(|pair| pair.name != to);
                    self.open.iter_mut().filter(|p| p.name == name).for_each(|p| p.name = to);
                }
                [outcome(fs::rename(NAMES[name], NAMES[to])), outcome(theirs)]
            }
            4 => [outcome(fs::read(NAMES[name])), outcome(std::fs::read(self.path(name)))],
            5 => {
                let mut theirs: Vec<String> = std::fs::read_dir(self.root.join("data"))
                    .expect("directory exists")
                    .map(|entry| entry.expect("entry is readable"))
                    .map(|e| {
                        format!("{:?} {}", e.file_name(), e.metadata().expect("file exists").len())
                    })
                    .collect();
                theirs.sort();
                let ours: Vec<String> = fs::read_dir("data")
                    .expect("directory exists")
                    .map(|entry| entry.expect("entry is readable"))
                    .map(|e| {
                        format!("{:?} {}", e.file_name(), e.metadata().expect("file exists").len())
                    })
                    .collect();
                [format!("{ours:?}"), format!("{theirs:?}")]
            }
            _ => self.use_open_file(),
        }
    }

    fn open(&mut self, name: usize) -> [String; 2] {
        let choices: [bool; 5] = std::array::from_fn(|_| self.rng.uniform_below(3) == 0);
        let [append, truncate, create, create_new, write] = choices;
        if append && truncate || !(write || append) && (truncate || create || create_new) {
            // The standard library rejects these combinations.
            return Default::default();
        }
        let path = self.path(name);
        let mut options = fs::File::options();
        options.read(true).write(write).append(append).truncate(truncate);
        let ours = options.create(create).create_new(create_new).open(NAMES[name]);
        let mut options = std::fs::File::options();
        options.read(true).write(write).append(append).truncate(truncate);
        let theirs = options.create(create).create_new(create_new).open(path);
        match (ours, theirs) {
            (Ok(ours), Ok(theirs)) => {
                if write || append {
                    self.open.push(Pair { ours, theirs, name });
                }
                Default::default()
            }
            (ours, theirs) => [outcome(ours.map(drop)), outcome(theirs.map(drop))],
        }
    }

    fn use_open_file(&mut self) -> [String; 2] {
        if self.open.is_empty() {
            return Default::default();
        }
        let index = self.rng.uniform_below(self.open.len() as u64) as usize;
        let Pair { ours, theirs, .. } = &mut self.open[index];
        let number = self.rng.uniform_below(40);
        match self.rng.uniform_below(8) {
            0 | 1 => {
                let data = vec![number as u8; number as usize];
                [outcome(ours.write_all(&data)), outcome(theirs.write_all(&data))]
            }
            2 => {
                let mut read = [vec![0; number as usize], vec![0; number as usize]];
                let ends = [outcome(ours.read(&mut read[0])), outcome(theirs.read(&mut read[1]))];
                assert_eq!(read[0], read[1]);
                ends
            }
            3 => {
                let to = match number % 3 {
                    0 => SeekFrom::Start(number),
                    1 => SeekFrom::End(-(number as i64)),
                    _ => SeekFrom::Current(number as i64 - 20),
                };
                [outcome(ours.seek(to)), outcome(theirs.seek(to))]
            }
            4 => [outcome(ours.set_len(number)), outcome(theirs.set_len(number))],
            5 => {
                let locked = [ours.try_lock(), theirs.try_lock()];
                locked.map(|result| outcome(result.map_err(io::Error::from)))
            }
            6 => [outcome(ours.unlock()), outcome(theirs.unlock())],
            _ => {
                let len = theirs.metadata().map(|metadata| metadata.len());
                [outcome(ours.metadata().map(|metadata| metadata.len())), outcome(len)]
            }
        }
    }
}

#[test]
fn random_operations_match_std_fs() {
    let root = std::env::temp_dir().join(format!("squall-kit-fs-{}", std::process::id()));
    for seed in 0..300 {
        std::fs::create_dir_all(root.join("data")).expect("directory can be created");
        let disk = squall_environment::Disk::new(DiskOptions::default(), 1, &KeyedRng::new(seed));
        let effects: Effects<()> = Effects::new(Rc::new(SharedDisk::new(disk)));
        let rng = KeyedRng::new(seed).stream(StreamKey::Other(1));
        let mut both = Both { root: root.clone(), open: Vec::new(), rng };
        MountedDisk::new(effects.disk()).enter(|| {
            fs::create_dir_all("data").expect("directory can be created");
            for step in 0..60 {
                let [ours, theirs] = both.step();
                assert_eq!(ours, theirs, "seed {seed}, step {step}");
            }
        });
        std::fs::remove_dir_all(&root).expect("directory can be removed");
    }
}

#[test]
fn directory_exists_only_after_creation() {
    let root = std::env::temp_dir().join(format!("squall-kit-dir-{}", std::process::id()));
    std::fs::create_dir_all(&root).expect("directory can be created");
    let disk = squall_environment::Disk::new(DiskOptions::default(), 1, &KeyedRng::new(1));
    let effects: Effects<()> = Effects::new(Rc::new(SharedDisk::new(disk)));
    MountedDisk::new(effects.disk()).enter(|| {
        for is_created in [false, true] {
            if is_created {
                fs::create_dir_all("a/b").expect("directories");
                std::fs::create_dir_all(root.join("a/b")).expect("directories");
            }
            for path in ["a", "a/b", "b"] {
                let ours = fs::read_dir(path).map(drop);
                let theirs = std::fs::read_dir(root.join(path)).map(drop);
                assert_eq!(outcome(ours), outcome(theirs), "{path}, {is_created}");
                let theirs = std::fs::exists(root.join(path));
                assert_eq!(outcome(fs::exists(path)), outcome(theirs), "{path}, {is_created}");
            }
        }
    });
    std::fs::remove_dir_all(&root).expect("directory can be removed");
}

#[test]
fn operations_fail_outside_disk_enter() {
    let disk = squall_environment::Disk::new(DiskOptions::default(), 1, &KeyedRng::new(1));
    let effects: Effects<()> = Effects::new(Rc::new(SharedDisk::new(disk)));
    let node = MountedDisk::new(effects.disk());
    let mut file = node.enter(|| fs::File::create("data/a")).expect("file can be created");
    let error = file.write_all(b"late").expect_err("writes outside `MountedDisk::enter` fail");
    assert!(error.to_string().contains("MountedDisk::enter"), "{error}");
    assert_eq!(node.enter(|| fs::read("data/a")).expect("directory exists"), b"");
    assert_eq!(outcome(node.enter(|| fs::read("../other"))), "Err(InvalidInput)");
}
