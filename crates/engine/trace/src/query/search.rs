//! The search for text in an event filter.
//!
//! A search that silently matches nothing lets a `never` pass. Users paste text from their logs, but
//! also write regular expressions, and the same characters occur in both. A search therefore matches
//! in each of its readings. For example, `"^a (b|c)"` finds that very text, and also a message that
//! starts with `a b` or `a c`.

use std::collections::BTreeSet;

use super::ESCAPED_QUOTE;

/// The marks for the start and the end of a message. [`normalize`] removes them from any other text.
const START: char = '\u{2}';
const END: char = '\u{3}';

/// The most text that the groups of a search may add to it. Each group multiplies the alternatives.
const MAX_EXPANDED_BYTES: usize = 1 << 20;

/// The lowercase text that a line must contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TextPattern {
    pub(super) text: String,
    /// For each alternative, the pieces that must occur in this order.
    alternatives: BTreeSet<Vec<String>>,
    /// The alternatives with a [`START`] or an [`END`].
    anchored: BTreeSet<Vec<String>>,
}

impl TextPattern {
    /// Parses a search, which may have quotes. The `.*` of a regular expression means the same as `*`.
    pub(super) fn new(word: &str) -> Result<TextPattern, String> {
        let word = normalize(word).replace(".*", "*");
        let unquoted = Vec::from_iter(word.split(ESCAPED_QUOTE).map(|part| part.replace('"', "")));
        let text = unquoted.join("\"");

        // The quotes in `"level":"error"` may be part of the text.
        let mut readings = vec![text.clone()];
        if word.replace(ESCAPED_QUOTE, "_").trim_matches('"').contains('"') {
            readings.push(word.replace(ESCAPED_QUOTE, "\"").replace("\"\"", "\""));
        }
        readings.extend(text.strip_prefix("(?i)").map(str::to_owned));

        let mut alternatives = BTreeSet::new();
        let mut anchored = BTreeSet::new();
        for alternative in expand(readings)? {
            let unescaped = unescape(&alternative);
            anchored.extend(with_anchors(&unescaped).as_deref().map(pieces));
            alternatives.extend([pieces(&alternative), pieces(&unescaped)]);
        }
        Ok(TextPattern { text, alternatives, anchored })
    }

    /// Drops every reading but the plain one, in which only `*` is special.
    pub(super) fn keep_only_plain_text(&mut self) {
        self.alternatives = BTreeSet::from([pieces(&self.text)]);
        self.anchored.clear();
    }

    pub(super) fn is_in(&self, line: &str) -> bool {
        self.is_in_normalized(&normalize(line))
    }

    pub(super) fn is_in_normalized(&self, line: &str) -> bool {
        contains_any(line, &self.alternatives)
    }

    pub(super) fn has_anchor(&self) -> bool {
        !self.anchored.is_empty()
    }

    /// Returns `true` if an alternative with a `^` or a `$` matches `message`, which has no time or node.
    pub(super) fn fits_message(&self, message: &str) -> bool {
        self.has_anchor()
            && contains_any(&format!("{START}{}{END}", normalize(message)), &self.anchored)
    }
}

/// Converts text to lowercase, and its control characters to the spaces that summaries show.
pub(super) fn normalize(text: &str) -> String {
    text.to_lowercase().replace(char::is_control, " ")
}

fn pieces(text: &str) -> Vec<String> {
    text.split('*').map(str::to_owned).collect()
}

fn contains_any(line: &str, alternatives: &BTreeSet<Vec<String>>) -> bool {
    alternatives.iter().any(|pieces| {
        pieces.iter().try_fold(line, |rest, piece| Some(rest.split_once(piece)?.1)).is_some()
    })
}

/// Returns the `pending` texts, and all those that result from choosing among their alternatives.
fn expand(mut pending: Vec<String>) -> Result<Vec<String>, String> {
    let mut room = MAX_EXPANDED_BYTES + pending.iter().map(String::len).sum::<usize>();
    let mut texts = Vec::new();
    while let Some(text) = pending.pop() {
        let (before, options, after) = first_choice(&text);
        for option in options {
            let chosen = [before, option, after].concat();
            room = room.checked_sub(chosen.len()).ok_or(
                "the search has too many combinations of alternatives; split it into several",
            )?;
            pending.push(chosen);
        }
        texts.push(text);
    }
    Ok(texts)
}

/// Returns the options of the first group in `text` that has several, between the text before and after
/// that group. Without such a group, the options are those of the whole text, if it has several.
fn first_choice(text: &str) -> (&str, Vec<&str>, &str) {
    // Many logs have bars between their columns, so a bar next to a space is plain text.
    let is_text = |c: Option<char>| c.is_some_and(|c| c != ' ' && c != '|');

    // Each open group has its position, and the number of bars before it.
    let mut groups = Vec::new();
    let mut bars = Vec::new();
    for (at, mark) in text.match_indices(['(', '|', ')']) {
        let previous = text[..at].chars().next_back();
        if mark == "|" {
            if is_text(previous) && is_text(text[at + 1..].chars().next()) {
                bars.push(at);
            }
        } else if mark == "(" {
            groups.push((at, bars.len()));
        } else if let Some((open, earlier_bars)) = groups.pop()
            && bars.len() > earlier_bars
        {
            let start = open + if text[open..].starts_with("(?:") { 3 } else { 1 };
            let options = split_at_bars(&text[..at], start, &bars[earlier_bars..]);
            return (&text[..open], options, &text[at + 1..]);
        }
    }

    let options = if bars.is_empty() { Vec::new() } else { split_at_bars(text, 0, &bars) };
    ("", options, "")
}

/// Splits the part of `text` from `start` on at the positions of the `bars`.
fn split_at_bars<'a>(text: &'a str, mut start: usize, bars: &[usize]) -> Vec<&'a str> {
    let mut options = Vec::new();
    for &bar in bars {
        options.push(&text[start..bar]);
        start = bar + 1;
    }
    options.push(&text[start..]);
    options
}

/// Removes each backslash that escapes a punctuation mark.
fn unescape(text: &str) -> String {
    let mut unescaped = String::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let escaped = characters.next_if(|next| character == '\\' && next.is_ascii_punctuation());
        unescaped.push(escaped.unwrap_or(character));
    }
    unescaped
}

/// Replaces a leading `^` and a trailing `$` by their marks. Returns `None` if `text` has neither.
fn with_anchors(text: &str) -> Option<String> {
    let mut marked = text.to_owned();
    if text.starts_with('^') {
        marked.replace_range(..1, &START.to_string());
    }
    if text.ends_with('$') {
        marked.pop();
        marked.push(END);
    }
    (marked != text && text.len() > 1).then_some(marked)
}
