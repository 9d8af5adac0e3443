//! A thread for slow file operations that must not block the driver: writing snapshots and deleting
//! obsolete files (see [`squall_node::BACKGROUND_TOKEN_BIT`]).
//!
//! These operations compete for the disk with log fsyncs, which clients wait for. While the log is
//! being written, the thread therefore sleeps for as long as each operation took. A follower that
//! is receiving a snapshot writes no log, but still puts load on the leader, so it limits its
//! receive rate instead.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use squall_system::{DiskFailure, Effect, FileEffect};

use crate::disk::RealDisk;
use crate::shared::{DriverEvent, SharedState};

/// A completion token and the file effects to execute.
type Submission = (u64, Vec<FileEffect>);

/// A handle to the background thread, which exits when the handle is dropped.
pub(super) struct BackgroundWorker(Sender<Submission>);

impl BackgroundWorker {
    /// Spawns the thread.
    ///
    /// # Errors
    ///
    /// Fails if the operating system cannot create a thread.
    pub(super) fn start(shared: &Arc<SharedState>) -> Result<Self, String> {
        let (sender, submissions) = channel();
        let shared = Arc::clone(shared);
        std::thread::Builder::new()
            .name("background".into())
            .spawn(move || run(&shared, &submissions))
            .map_err(|error| format!("cannot spawn the background thread: {error}"))?;
        Ok(BackgroundWorker(sender))
    }

    /// Queues file effects. The queue is unbounded, but the node keeps only a few submissions in
    /// flight.
    pub(super) fn submit(&self, token: u64, effects: Vec<FileEffect>) {
        self.0.send((token, effects)).expect("the background thread outlives the driver");
    }
}

fn run(shared: &SharedState, submissions: &Receiver<Submission>) {
    while let Ok((token, effects)) = submissions.recv() {
        // Use a fresh handle each time, because a deleted file keeps its disk space while it is
        // open.
        let root = &shared.settings.data_dir;
        let disk = RealDisk::new(root, Arc::clone(&shared.log_syncs), shared.log.clone());
        let start = Instant::now();
        let log_syncs = shared.log_syncs.load(Relaxed);

        let mut remaining = effects.iter();
        let failure = remaining.find_map(|effect| disk.perform(effect).err());
        let failure = failure.map(|failure| DiskFailure { dropped: remaining.len(), ..failure });
        let elapsed = start.elapsed();

        if !shared.post_blocking(DriverEvent::Saved { token, failure }) {
            return;
        }

        if shared.log_syncs.load(Relaxed) > log_syncs {
            std::thread::sleep(elapsed);
        }
        let micros = received_bytes(&effects) * 1_000_000 / shared.settings.snapshot_receive_rate;
        std::thread::sleep(Duration::from_micros(micros).saturating_sub(start.elapsed()));
    }
}

/// Returns how many bytes `effects` append to a snapshot that is being received (a `.part` file).
fn received_bytes(effects: &[FileEffect]) -> u64 {
    let bytes = effects.iter().map(|effect| match effect {
        Effect::Append { path, data } if path.ends_with(".part") => data.len() as u64,
        _ => 0,
    });
    bytes.sum()
}
