//! Serializes chunk records as JSON Lines and parses them again. The footer's checksum covers the
//! whole record.

use std::collections::BTreeMap;

use serde_json::Value;
use squall_system::Digest;

use super::{ChunkRecord, Finding, Footer, digits};

impl ChunkRecord {
    /// Serializes the record as JSON Lines: one line per finding, followed by the checksummed
    /// footer.
    #[must_use]
    pub fn write(&self) -> String {
        let mut text = String::new();
        for finding in &self.findings {
            text.push_str(&json(finding));
        }
        let check = checksum(&text, &self.footer);
        text.push_str(&json(&Footer { check, ..self.footer.clone() }));
        text
    }
}

fn json(line: &impl serde::Serialize) -> String {
    let mut text = serde_json::to_string(line).expect("a record is serializable");
    text.push('\n');
    text
}

fn checksum(lines: &str, footer: &Footer) -> String {
    let bare = Footer { check: String::new(), ..footer.clone() };
    digits(Digest::new().bytes(lines.as_bytes()).bytes(json(&bare).as_bytes()).finish())
}

/// The result of parsing one line of a record stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordLine {
    /// A finding, whose record is still incomplete.
    Part,
    /// A footer that completes a valid record.
    Whole(Box<ChunkRecord>),
    /// A footer that completes a corrupt record, with the chunk number and the reason.
    Damaged(u64, String),
    /// A line that isn't part of any record, such as log output.
    Foreign,
}

/// Reassembles chunk records from a stream of lines. Lines from different chunks may be interleaved
/// with each other and with unrelated output.
#[derive(Debug, Default)]
pub struct Assembler {
    /// The findings of each chunk whose footer hasn't arrived yet, with their original text for the
    /// checksum.
    open: BTreeMap<u64, Vec<(Finding, String)>>,
}

impl Assembler {
    /// Processes the next line, which must not include its newline.
    pub fn line(&mut self, line: &str) -> RecordLine {
        if !line.starts_with('{') {
            return RecordLine::Foreign;
        }
        let Ok(value) = serde_json::from_str::<Value>(line) else { return RecordLine::Foreign };
        match value.get("type").and_then(Value::as_str) {
            Some("finding") => match serde_json::from_value::<Finding>(value) {
                Ok(finding) => {
                    let text = format!("{line}\n");
                    self.open.entry(finding.chunk).or_default().push((finding, text));
                    RecordLine::Part
                }
                Err(_) => RecordLine::Foreign,
            },
            Some("chunk") => match serde_json::from_value::<Footer>(value) {
                Ok(footer) => self.finish(footer, line),
                Err(_) => RecordLine::Foreign,
            },
            _ => RecordLine::Foreign,
        }
    }

    /// Returns the chunks that have findings but no footer so far.
    #[must_use]
    pub fn torn(&self) -> Vec<u64> {
        self.open.keys().copied().collect()
    }

    fn finish(&mut self, footer: Footer, line: &str) -> RecordLine {
        let chunk = footer.chunk;
        let lines = self.open.remove(&chunk).unwrap_or_default();
        let text: String = lines.iter().map(|(_, text)| text.as_str()).collect();
        let unlike = format!("{line}\n") != json(&footer);
        if unlike || checksum(&text, &footer) != footer.check {
            return RecordLine::Damaged(chunk, "checksum mismatch".to_owned());
        }
        let findings = lines.into_iter().map(|(finding, _)| finding).collect();
        let footer = Footer { check: String::new(), ..footer };
        RecordLine::Whole(Box::new(ChunkRecord { findings, footer }))
    }
}
