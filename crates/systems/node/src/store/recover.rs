//! Reading all files again after a crash. What a crash explains is repaired; other damage is
//! refused.
//!
//! * A bad place in the newest segment, without evidence that it was durable, and shaped like
//!   lost sectors: an unsynced tail. It is cut.
//! * A newest segment with such a place instead of a header, which the one before does not name:
//!   its creation did not finish. It is removed.
//! * A bad place where a segment would name the next one, and that one holds no record yet: the
//!   name is written again.
//! * A snapshot file without a record in the log: it is removed, even if it is whole. The node has
//!   promised nothing about it, and the older snapshot and the log after that are still there. The
//!   newer one could end where the log does not reach.
//! * A damaged snapshot: an older one is used if the log still holds the entries after that.
//! * Anything else is damage to what was durable, and is refused: a voter that forgets can let a
//!   second leader win its term, or lose what it acknowledged (*Raft §5.4; FAST '18, §2.3*).
//!
//! Bytes that may be readable but not durable are written again before anything relies on them:
//! after a failed sync the operating system may show data that no later sync will save (*Rebello et
//! al., ATC '20, "Can applications recover from fsync failures?"*). These are all bytes after the
//! last watermark, and the record that names a segment without records.
//!
//! **Not detectable:** damage that looks exactly like an unsynced tail, with nothing after it. The
//! loss of sectors below 512 bytes is taken for damage.

use std::cell::Cell;

use raft::eraftpb::HardState;
use squall_system::{Effect, Halt};

use super::log::Place;
use super::segments::{Replay, at, corrupt, read_file, unreadable};
use super::snapshot::{self, SnapshotFile};
use super::wal::{self, Wal};
use super::{Effects, Recovered, SNAPSHOTS_KEPT, Store};
use crate::config::Config;

/// Answers [`Store::open`].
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
    // Nothing is refused after this, so a refusal changes no file.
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

/// Chooses the snapshot to start from, removes the files that are not needed any more, and returns
/// those that are left, oldest first.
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
