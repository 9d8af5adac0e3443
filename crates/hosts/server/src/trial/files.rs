//! Learns from a trial run which files a server uses, so that `swarm` can aim faults at them.
//!
//! File names often contain a counter, a term or a random number, and then differ between runs. The
//! filters and patterns here only use the parts of a path that are likely to stay the same.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use squall_system::{EffectKind, NodeId};
use squall_trace::{Event, EventKind};

/// The number of different file operations of a first start at which crashes are aimed.
const MAX_STEPS: usize = 64;

const MAX_DATA_FILES: usize = 3;

/// Returns an event filter for each kind of operation on each file, in order of first occurrence.
pub(super) fn steps<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<String> {
    let steps = events.filter_map(|event| match &event.kind {
        EventKind::Disk { act, path, .. } if !path.is_empty() => Some(filter(*act, path)),
        _ => None,
    });
    let mut seen = BTreeSet::new();
    steps.filter(|step| seen.insert(step.clone())).take(MAX_STEPS).collect()
}

/// Returns patterns for the files that are written most often. A temporary file counts under the name
/// to which it is renamed, because only that one exists while the server is down.
pub(super) fn most_written<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<String> {
    let mut by_file = BTreeMap::<(NodeId, &str), usize>::new();
    for event in events {
        let EventKind::Disk { node, act, path, source, .. } = &event.kind else { continue };
        let count = match (act, source) {
            (EffectKind::Write | EffectKind::Append, _) => Some(1),
            (EffectKind::Rename, Some(source)) => by_file.remove(&(*node, &**source)),
            _ => None,
        };
        if let Some(count) = count {
            *by_file.entry((*node, &**path)).or_default() += count;
        }
    }

    let mut writes = BTreeMap::<String, usize>::new();
    for ((_, path), count) in by_file {
        *writes.entry(pattern(path)).or_default() += count;
    }

    let mut patterns: Vec<String> = writes.keys().cloned().collect();
    patterns.sort_by_key(|pattern| Reverse(writes[pattern]));
    patterns.truncate(MAX_DATA_FILES);
    patterns
}

/// Replaces the variable part of each component of a path with `*`. That part begins at the first
/// digit or special character, and ends before the extension. The letters in between may be random
/// too, so files that differ only in them share a pattern, and a trigger hits whichever comes first.
fn pattern(path: &str) -> String {
    let is_stable = |c: char| c.is_ascii_alphabetic() || "._-$".contains(c);
    let generalize = |name: &str| match name.split_once(|c| !is_stable(c)) {
        None => name.to_owned(),
        Some((start, rest)) => {
            let extension = rest.rfind('.').map(|dot| &rest[dot..]);
            let extension = extension.filter(|extension| extension.chars().all(is_stable));
            format!("{start}*{}", extension.unwrap_or_default())
        }
    };
    path.split('/').map(generalize).collect::<Vec<_>>().join("/")
}

fn filter(act: EffectKind, path: &str) -> String {
    let pattern = pattern(path);
    let parts = pattern.split('*').filter(|part| !part.is_empty());
    let terms: String = parts.map(|part| format!(" \"{part}\"")).collect();
    format!("k:disk.{}{terms}", act.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renamed_file_counts_under_its_final_name() {
        let disk = |act, path: &str, source: Option<&str>| {
            let kind = EventKind::Disk {
                node: 1,
                act,
                path: path.into(),
                source: source.map(Into::into),
                bytes: 0,
                values: Vec::new(),
                error: None,
            };
            Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind }
        };
        let events = [
            disk(EffectKind::Append, "log", None),
            disk(EffectKind::Append, "state.tmp", None),
            disk(EffectKind::Append, "state.tmp", None),
            disk(EffectKind::Rename, "state", Some("state.tmp")),
        ];
        assert_eq!(most_written(events.iter()), ["state", "log"]);
    }

    #[test]
    fn variable_parts_of_a_path_are_left_out() {
        assert_eq!(pattern("member/snap/db"), "member/snap/db");
        assert_eq!(pattern("S-R3F-MLZ/msgs/12.blk"), "S-R*/msgs/*.blk");
        assert_eq!(pattern("snap.1.32"), "snap.*");
        assert_eq!(
            filter(EffectKind::Write, "10.0.0.1:9001/info.yaml"),
            r#"k:disk.write "/info.yaml""#
        );
    }
}
