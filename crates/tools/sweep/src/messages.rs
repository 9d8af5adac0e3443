//! The comparison of the messages in a group of failures, which hints at whether it has one cause.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use squall_trace::{Status, Wording};

use crate::format::{format_count, format_thousands};
use crate::summary::{FailureGroup, MessageGroup};

/// Collects the `messages` that differ only in their numbers, starting with those of the most runs.
///
/// Most messages have a time, a node or an index, so they are rarely equal even if one bug causes all.
pub(crate) fn similar_messages<'a>(
    messages: impl IntoIterator<Item = &'a MessageGroup>,
) -> Vec<Vec<&'a MessageGroup>> {
    let mut by_words: BTreeMap<Wording, Vec<&MessageGroup>> = BTreeMap::new();
    for group in messages {
        by_words.entry(Wording::of(&group.message)).or_default().push(group);
    }

    let mut similar = Vec::from_iter(by_words.into_values());
    similar.sort_by_cached_key(|groups| Reverse(count_runs(groups)));
    similar
}

/// Returns the number of runs that have one of the `messages`.
pub(crate) fn count_runs(messages: &[&MessageGroup]) -> u64 {
    messages.iter().map(|group| group.runs.len() as u64).sum()
}

/// Says how many different messages the `groups` have, as in `9 different messages, or 2 apart from
/// numbers`.
pub(crate) fn count_messages(groups: &[&FailureGroup]) -> String {
    let messages = groups.iter().flat_map(|group| &group.messages);
    let different = BTreeSet::from_iter(messages.clone().map(|group| &group.message)).len();
    let wordings = similar_messages(messages).len();

    // The messages of a tolerated failure are only kept apart from their numbers.
    if groups.iter().any(|group| group.status != Status::New) {
        let count = format_count(wordings as u64, "message", "different messages");
        return format!("{count} apart from numbers");
    }
    if different == 1 {
        return "the same message".to_owned();
    }
    let count = format!("{} different messages", format_thousands(different as u64));
    if wordings < different { format!("{count}, or {wordings} apart from numbers") } else { count }
}
