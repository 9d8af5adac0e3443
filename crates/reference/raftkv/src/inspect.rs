//! `raftkv inspect-wal`: prints the contents of a data directory, including any corruption, without
//! modifying it.

use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;

use squall_node::Config;
use squall_node::store::inspect::{
    DATA_DIRECTORIES, SegmentPartContent, WalInspector, format_conf_state, read_snapshot,
};
use squall_node::store::{Effects, Store};
use squall_system::Files;

use crate::args::InspectArgs;
use crate::disk::{DirMetadata, DirState, RealDisk};
use crate::metrics::Metrics;

/// Exit code: a node would refuse to start on this directory.
const REFUSED: u8 = 1;
/// Exit code: the directory has no readable log.
const BAD_INPUT: u8 = 2;

/// Prints the contents of a data directory, and whether a node could start on it.
pub(crate) fn inspect(args: &InspectArgs) -> ExitCode {
    match write(&args.dir, &mut io::stdout().lock()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(REFUSED),
        Err(reason) => {
            eprintln!("raftkv: {reason}");
            ExitCode::from(BAD_INPUT)
        }
    }
}

/// Writes the report. Returns true if a node could start.
fn write(dir: &Path, out: &mut impl Write) -> Result<bool, String> {
    let log = crate::log::logger(0, true, crate::args::LogFormat::Text);
    let disk = Rc::new(RealDisk::new(dir, Arc::new(Metrics::default()), log));
    let [segments, snapshots] = DATA_DIRECTORIES;
    if disk.list(segments).is_ok_and(|names| names.is_empty()) {
        let path = dir.join(segments);
        return Err(format!("{}: no log segments found", path.display()));
    }
    match write_all(dir, &disk, [segments, snapshots], out) {
        // The output was piped into a program that exited early, such as `head`.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(true),
        printed => printed.map_err(|error| format!("{}: {error}", dir.display())),
    }
}

fn write_all(
    dir: &Path,
    disk: &Rc<RealDisk>,
    [segments, snapshots]: [&str; 2],
    out: &mut impl Write,
) -> io::Result<bool> {
    let mut is_usable = true;
    match DirMetadata::read(dir) {
        Ok(Some(meta)) => {
            let has_been_active =
                if meta.has_been_active { "has been active" } else { "never active" };
            let DirMetadata { id, cluster, cluster_id, starts, .. } = meta;
            let cluster_id = cluster_id.map_or("no id yet".to_owned(), |id| format!("id {id}"));
            writeln!(
                out,
                "node {id} of cluster \"{cluster}\" ({cluster_id}), started {starts} times, {has_been_active}"
            )?;
            if meta.state != DirState::Usable {
                writeln!(
                    out,
                    "a node would not start: the directory is marked as {:?}",
                    meta.state
                )?;
                is_usable = false;
            }
        }
        Ok(None) => {
            writeln!(out, "a node would not start: the metadata file `raftkv` is missing")?;
            is_usable = false;
        }
        Err(reason) => {
            writeln!(out, "a node would not start: {reason}")?;
            is_usable = false;
        }
    }
    let mut inspector = WalInspector::default();
    for path in list(disk, segments)? {
        let bytes = content(disk, &path)?;
        writeln!(out, "{path}, {} bytes", bytes.len())?;
        for found in inspector.parse_segment(&path, &bytes).unwrap_or_default() {
            write!(out, "{:>10} {:>8}  ", found.offset, found.bytes)?;
            match found.content {
                SegmentPartContent::Record { items, follows } => {
                    let warning = if follows { "" } else { "OUT OF SEQUENCE: " };
                    let gap = format!("\n{:21}", "");
                    writeln!(out, "{warning}{}", items.join(&gap))?;
                }
                SegmentPartContent::Damage { reason } => writeln!(out, "DAMAGED: {reason}")?,
            }
        }
    }
    for path in list(disk, snapshots)? {
        let bytes = content(disk, &path)?;
        write!(out, "{path}, {} bytes: ", bytes.len())?;
        match read_snapshot(&path, bytes) {
            Ok(file) => {
                let conf = format_conf_state(&file.conf_state);
                writeln!(out, "index {}, term {}, {conf}", file.index, file.term)?;
            }
            Err(reason) => writeln!(out, "{reason}")?,
        }
    }
    Ok(is_usable && verdict(disk, out)?)
}

/// Performs a dry run of recovery, without modifying any file, and prints whether a node could
/// start.
fn verdict(disk: &Rc<RealDisk>, out: &mut impl Write) -> io::Result<bool> {
    let effects = Effects::new(disk.clone());
    match Store::open(&Config::default(), &effects) {
        Ok((store, recovered)) => {
            let state = store.hard_state();
            writeln!(
                out,
                "a node would start: term {}, vote {}, commit {}, log {}..={}, snapshot {}, \
                     {} bytes truncated",
                state.term,
                state.vote,
                state.commit,
                store.first_index(),
                store.last_index(),
                store.snapshot_index(),
                recovered.truncated_bytes
            )?;
            Ok(true)
        }
        Err(halt) => {
            writeln!(out, "a node would not start ({}): {}", halt.reason.name(), halt.detail)?;
            Ok(false)
        }
    }
}

fn list(disk: &RealDisk, dir: &str) -> io::Result<Vec<squall_system::FilePath>> {
    disk.list(dir).map_err(|error| io::Error::other(format!("{dir}: {}", error.name())))
}

fn content(disk: &RealDisk, path: &str) -> io::Result<Vec<u8>> {
    let bytes = disk.read(path);
    let bytes = bytes.map_err(|error| io::Error::other(format!("{path}: {}", error.name())))?;
    Ok(bytes.unwrap_or_default())
}
