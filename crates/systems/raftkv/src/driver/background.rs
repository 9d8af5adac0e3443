//! What takes long and what the node does not rely on ([`squall_node::BACKGROUND`]), performed by a thread of its
//! own: writing the files of snapshots, and removing old ones and those of the log.
//!
//! Clients wait for the log, which is on the same disk. So while the log is written, the thread rests as long
//! as it has worked. A node that receives a snapshot writes no log, but the leader does. So that node keeps to
//! a rate, and the leader waits for it.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use squall_system::{DiskFailure, Effect, FileEffect};

use crate::disk::Disk;
use crate::shared::{Event, Shared};

/// File effects, and the name under which the node hears of their end.
type Submission = (u64, Vec<FileEffect>);

/// The way to the thread. It ends with this.
pub(super) struct Background(Sender<Submission>);

impl Background {
    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// If the system has none.
    pub(super) fn start(shared: &Arc<Shared>) -> Result<Self, String> {
        let (sender, submissions) = channel();
        let shared = Arc::clone(shared);
        std::thread::Builder::new()
            .name("background".into())
            .spawn(move || write(&shared, &submissions))
            .map_err(|error| format!("no thread for the background: {error}"))?;
        Ok(Background(sender))
    }

    /// Hands file effects over. The node never has more than a few under way.
    pub(super) fn submit(&self, token: u64, effects: Vec<FileEffect>) {
        self.0.send((token, effects)).expect("the thread ends after the loop");
    }
}

fn write(shared: &Shared, submissions: &Receiver<Submission>) {
    while let Ok((token, effects)) = submissions.recv() {
        // A new one each time, so that no file stays open: a removed one would still take its space.
        let root = &shared.settings.data_dir;
        let disk = Disk::new(root, Arc::clone(&shared.metrics), shared.log.clone());
        let (start, log_syncs) = (Instant::now(), shared.metrics.file_syncs.count());
        let mut left = effects.iter();
        let failure = left.find_map(|effect| disk.perform(effect).err());
        let failure = failure.map(|failure| DiskFailure { dropped: left.len(), ..failure });
        let took = start.elapsed();
        if !shared.post_surely(Event::Saved { token, failure }) {
            return;
        }
        if shared.metrics.file_syncs.count() > log_syncs {
            std::thread::sleep(took);
        }
        let micros = received_bytes(&effects) * 1_000_000 / shared.settings.snapshot_receive_rate;
        std::thread::sleep(Duration::from_micros(micros).saturating_sub(start.elapsed()));
    }
}

/// Bytes of a leader's snapshot that these effects write. Its file ends in `.part` until it is complete.
fn received_bytes(effects: &[FileEffect]) -> u64 {
    let bytes = effects.iter().map(|effect| match effect {
        Effect::Append { path, data } if path.ends_with(".part") => data.len() as u64,
        _ => 0,
    });
    bytes.sum()
}
