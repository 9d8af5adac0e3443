//! Estimates the memory that a history file needs, without parsing it.
//!
//! The parsers hold one event at a time as a tree, which can be a hundred times larger than its
//! text. The peak therefore depends on the number of operations and on the largest event, and a
//! scan of the brackets and separators finds both.

use super::HistoryFormat;

/// The memory used per operation, in bytes. This includes the checker's bookkeeping, but not the
/// operation's values.
pub const OPERATION_BYTES: u64 = 600;

/// The memory for a scalar or a vector in the tree of an event, in bytes.
const ITEM_BYTES: u64 = 160;
/// The memory for a map or a set in the tree of an event, in bytes.
const MAP_BYTES: u64 = 800;
/// The number of temporary copies that are made of a string while it is encoded.
const STRING_COPIES: u64 = 5;
/// The number of bytes by which an element of a queue or set grows for each space that it contains.
const ESCAPE_BYTES: u64 = 5;

/// Estimates the peak memory for parsing and storing a history, in bytes, including the file
/// itself.
///
/// The estimate errs on the high side, except that the operations in a [`HistoryFormat::Trace`] are
/// not counted.
#[must_use]
pub fn estimate_memory(bytes: &[u8], format: HistoryFormat) -> u64 {
    let copies = 2 * bytes.len() as u64;
    let (is_line_based, events_per_operation) = match format {
        HistoryFormat::Trace => return copies,
        HistoryFormat::PorcupineJson => (false, 1),
        HistoryFormat::History | HistoryFormat::JepsenEdn | HistoryFormat::PorcupineKv => {
            (false, 2)
        }
        HistoryFormat::JepsenText | HistoryFormat::JepsenLog => (true, 2),
    };

    // The totals so far.
    let mut events = 0;
    let mut largest = 0;
    let mut spaces = 0;

    // The state of the event that is being scanned.
    let mut current = 0;
    let mut depth = 0u64;
    let mut is_in_word = false;

    let mut rest = bytes.iter();
    while let Some(&byte) = rest.next() {
        let was_in_word = std::mem::replace(&mut is_in_word, false);
        let mut ends_event = false;
        match byte {
            b'\n' => ends_event = is_line_based,
            b' ' | b',' | b'\t' | b'\r' | b']' | b')' => {}
            b'[' | b'(' => current += ITEM_BYTES,
            b'{' => {
                current += MAP_BYTES;
                depth += 1;
            }
            b'}' => {
                depth = depth.saturating_sub(1);
                ends_event = depth == 0 && !is_line_based;
            }
            b';' if !is_line_based => drop(rest.find(|byte| **byte == b'\n')),
            b'\\' => drop(rest.next()),
            b'"' => {
                let text = take_string(&mut rest, is_line_based);
                let count = text.iter().filter(|byte| **byte == b' ').count() as u64;
                spaces += count;
                current += ITEM_BYTES + STRING_COPIES * (text.len() as u64 + ESCAPE_BYTES * count);
            }
            _ => {
                current += if was_in_word { STRING_COPIES } else { ITEM_BYTES };
                is_in_word = true;
            }
        }

        if ends_event {
            events += 1;
            largest = largest.max(current);
            current = 0;
        }
    }

    let operations = events / events_per_operation;
    copies + ESCAPE_BYTES * spaces + operations * OPERATION_BYTES + largest.max(current)
}

/// Consumes the rest of a string literal, and returns its content. In a line-based format, an
/// unterminated string ends with its line.
fn take_string<'a>(rest: &mut std::slice::Iter<'a, u8>, is_line_based: bool) -> &'a [u8] {
    let text = rest.as_slice();
    let mut end = 0;
    while text.get(end).is_some_and(|&byte| byte != b'"' && !(is_line_based && byte == b'\n')) {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }

    let (content, after) = text.split_at(end.min(text.len()));
    *rest = after.strip_prefix(b"\"").unwrap_or(after).iter();
    content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_does_not_depend_on_line_breaks() {
        let event = "{:process 0 :type :ok :f :read :value [\\} \"}\\\"\" #{1}]}";
        let estimate = |separator| {
            let text = vec![event; 1000].join(separator);
            estimate_memory(text.as_bytes(), HistoryFormat::JepsenEdn)
        };
        assert_eq!(estimate(" "), estimate("\n"));
        assert!((500 * OPERATION_BYTES..1000 * OPERATION_BYTES).contains(&estimate(" ")));
    }

    #[test]
    fn largest_event_counts_once() {
        let event = format!("0 :ok :read [{}]\n", "1 ".repeat(10_000));
        let estimate =
            |count| estimate_memory(event.repeat(count).as_bytes(), HistoryFormat::JepsenText);
        assert!(estimate(1) > 10_000 * ITEM_BYTES);
        assert!(estimate(10) < 2 * estimate(1));
    }
}
