//! Overlays queued effects on the contents of a file.

use std::collections::VecDeque;

use crate::effect::Effect;
use crate::files::FilePath;

/// Traces `path` backwards through the queued renames and removals.
///
/// Returns the path that the file currently has on disk (`None` if the queue removes it or renames
/// it away) and the queued effects that modify its contents, oldest first.
pub(super) fn pending_changes<'a, M>(
    pending: &'a VecDeque<Effect<M>>,
    path: &str,
) -> (Option<FilePath>, Vec<&'a Effect<M>>) {
    let mut name: FilePath = path.into();
    let mut changes = Vec::new();
    let mut exists_on_disk = true;
    for effect in pending.iter().rev() {
        match effect {
            Effect::Append { path, .. }
            | Effect::Write { path, .. }
            | Effect::Truncate { path, .. }
                if *path == name =>
            {
                changes.push(effect);
            }
            Effect::Rename { from, to } if *to == name => name = from.clone(),
            Effect::Rename { from, .. } if *from == name => {
                exists_on_disk = false;
                break;
            }
            Effect::Remove { path } if *path == name => {
                exists_on_disk = false;
                break;
            }
            _ => {}
        }
    }
    changes.reverse();
    (exists_on_disk.then_some(name), changes)
}

/// Applies a write, append or truncation to an in-memory copy of a file.
pub(super) fn apply<M>(effect: &Effect<M>, content: &mut Option<Vec<u8>>) {
    match effect {
        Effect::Append { data, .. } => content.get_or_insert_default().extend_from_slice(data),
        Effect::Write { offset, data, .. } => {
            let bytes = content.get_or_insert_default();
            let start = usize::try_from(*offset).expect("offset fits in usize");
            let end = start + data.len();
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[start..end].copy_from_slice(data);
        }
        Effect::Truncate { len, .. } => {
            if let Some(bytes) = content {
                bytes.truncate(usize::try_from(*len).unwrap_or(usize::MAX));
            }
        }
        _ => unreachable!("`{}` does not modify file contents", effect.name()),
    }
}
