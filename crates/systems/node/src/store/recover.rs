//! Crash recovery: rebuilds the store from its files.
//!
//! # The problem
//!
//! A crash can leave the WAL with an incomplete tail, which must be discarded. A faulty disk can
//! damage data that was synced and acknowledged, which must *not* be discarded: a voter that
//! forgets a vote can elect two leaders in one term, and one that forgets entries can lose a
//! committed write (*Raft §5.4*). Both look like a bad checksum. See Alagappan et al.,
//! *Protocol-Aware Recovery for Consensus-Based Storage*, FAST '18.
//!
//! Recovery therefore follows one rule: repair a state only if a crash can explain it, and
//! otherwise refuse to start without modifying any file.
//!
//! # Evidence
//!
//! The writer leaves three kinds of evidence of what was durable:
//!
//! * Each frame has a *watermark*: the synced length of its segment when it was written.
//! * Each frame has the CRC of its predecessor, which exposes stale or misplaced records.
//! * Each closed segment ends with a *link* to the next one, written once that one is durable.
//!
//! # Example
//!
//! ```text
//! offset     0        40    80    120
//! record     header   A     B     C
//! watermark  0        40    80    80      B and C were appended with no sync in between
//! ```
//!
//! If A is invalid, B's watermark of 80 proves that A was synced, so the node refuses to start. If
//! B is invalid, nothing proves that it was synced. If its bytes are also missing or zeroed, as
//! unwritten sectors are, recovery truncates the segment at 80, discarding B and C. If B has a
//! flipped bit instead, no crash explains that, and the node refuses to start.
//!
//! # Repairs
//!
//! Recovery replays all segments in order, in time linear in their size, and handles these cases:
//!
//! * **Torn tail** in the newest segment: truncate it.
//! * **Torn header** in the newest segment, with no link to it: its creation was interrupted, so
//!   remove it.
//! * **Missing or torn link** to a newest segment that has only a header: rewrite the link.
//! * **Snapshot file newer than the last one in the WAL**: remove it, even if it is intact. Nothing
//!   was acknowledged based on it, and the log may not reach its index.
//! * **Damaged snapshot**: fall back to an older one, or to none, if the log still has all entries
//!   after it.
//!
//! Finally, recovery rewrites and syncs everything after the last watermark. After a failed fsync,
//! the page cache can hold data that is readable but that no later fsync will write (Rebello et
//! al., *Can Applications Recover from fsync Failures?*, ATC '20).
//!
//! # Limitations
//!
//! If synced records at the very end of the log are lost or zeroed, that is indistinguishable from
//! a torn tail. Conversely, a torn write with a granularity below 512 bytes may be reported as
//! corruption.

use std::cell::Cell;

use raft::eraftpb::HardState;
use squall_system::{Effect, Halt};

use super::log::Place;
use super::segments::{Replay, at, corrupt, read_file, unreadable};
use super::snapshot::{self, SnapshotFile};
use super::wal::{self, Wal};
use super::{Effects, Recovered, SNAPSHOTS_KEPT, Store};
use crate::config::Config;

/// Implements [`Store::open`].
pub(super) fn open(config: &Config, effects: &Effects) -> Result<(Store, Recovered), Halt> {
    let replay = Replay::read(config.record_bytes_max, effects)?;
    let noted = replay.mark.map_or(0, |mark| mark.index);
    let commit = config.semantics.commit.recovered(replay.hard_state.commit, noted);
    let last = replay.log.last_index();
    if commit > last {
        let sequence = replay.segments.back().map_or(1, |segment| segment.sequence);
        let end = at(sequence, replay.position as usize);
        return Err(corrupt(&end, format!("commit {commit} is beyond the last index {last}")));
    }
    // This is the last step that can fail, and it pushes no effects if it does.
    let (chosen, files) = choose_snapshot(effects, &replay)?;
    let Replay { log, mut hard_state, founding, mark, segments, chain, position, .. } = replay;
    hard_state.commit = commit;
    if let Some(unfinished) = replay.unfinished {
        effects.push(Effect::Remove { path: wal::path(unfinished) });
    }
    if let Some(segment) = segments.back() {
        let path = wal::path(segment.sequence);
        if replay.cut_bytes > 0 {
            effects.push(Effect::Truncate { path: path.clone(), len: position });
        }
        let data = replay.unsynced;
        let unsynced = data.len() as u64;
        assert!(unsynced <= position, "{unsynced} bytes before {position} are written again");
        let offset = position - data.len() as u64;
        effects.push(Effect::Write { path: path.clone(), offset, data });
        effects.push(Effect::Sync { path });
    }
    if replay.unfinished.is_some() || !segments.is_empty() {
        effects.push(Effect::SyncDir { dir: wal::DIRECTORY.into() });
    }
    if let Some(closed) = replay.closed {
        let path = wal::path(closed.sequence);
        effects.push(Effect::Truncate { path, len: closed.position });
        closed.write_next(effects);
    }

    let is_blank = segments.is_empty();
    let is_new = log.last() == Place::default()
        && hard_state == HardState::default()
        && founding.is_none()
        && mark.is_none();
    let conf_state = match &chosen {
        Some(snapshot) => snapshot.conf_state.clone(),
        None => founding.clone().unwrap_or_default(),
    };
    let mut store = Store {
        config: *config,
        effects: effects.clone(),
        wal: Wal::new(segments, position, chain),
        log,
        hard_state,
        conf_state,
        founding,
        mark: chosen.as_ref().map(SnapshotFile::place),
        files,
        outgoing: None,
        snapshot_requested: Cell::new(false),
    };
    if store.wal.segments.is_empty() {
        store.cut_segment();
    }
    store.assert_whole();
    Ok((store, Recovered { snapshot: chosen, cut_bytes: replay.cut_bytes, is_new, is_blank }))
}

/// Picks the newest valid snapshot that matches the log, and removes unneeded files. Returns it
/// together with the retained snapshots, oldest first.
fn choose_snapshot(
    effects: &Effects,
    replay: &Replay,
) -> Result<(Option<SnapshotFile>, Vec<Place>), Halt> {
    let dir = snapshot::DIRECTORY;
    let names = effects.list(dir).map_err(|error| unreadable(dir, error))?;
    if replay.segments.is_empty() && names.iter().any(|name| snapshot::place_of(name).is_some()) {
        return Err(corrupt(&at(1, 0), "there are snapshots, but no log"));
    }
    let noted = replay.mark.unwrap_or_default();
    let mut places: Vec<Place> = names.iter().filter_map(|name| snapshot::place_of(name)).collect();
    places.retain(|place| place.index <= noted.index);
    places.sort_by_key(|place| (place.index, place.term));

    let mut chosen = None;
    while let Some(&place) = places.last() {
        if replay.log.term(place.index) == Some(place.term) {
            let bytes = read_file(effects, &snapshot::path(place))?;
            chosen = bytes.and_then(|bytes| snapshot::decode(bytes, place));
            if chosen.is_some() {
                break;
            }
        }
        places.pop();
    }
    let base = replay.log.base().index;
    if chosen.is_none() && base > 0 {
        let place = snapshot::path(noted);
        return Err(corrupt(
            &place,
            format!("the log begins behind {base} and no snapshot reaches it"),
        ));
    }
    let (newest, used) = (places.last().copied(), chosen.as_ref().map(SnapshotFile::place));
    assert!(newest == used, "{newest:?} is the newest snapshot that is kept, {used:?} is used");
    places.drain(..places.len().saturating_sub(SNAPSHOTS_KEPT));
    let kept: Vec<_> = places.iter().map(|&place| snapshot::path(place)).collect();
    for path in names.iter().filter(|name| !kept.contains(name)) {
        effects.push(Effect::Remove { path: path.clone() });
    }
    if !names.is_empty() {
        effects.push(Effect::SyncDir { dir: dir.into() });
    }
    Ok((chosen, places))
}
