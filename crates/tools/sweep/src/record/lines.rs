//! Serializes chunk records as JSON Lines and parses them again. The footer's checksum covers the
//! whole record.

use std::collections::BTreeMap;

use serde_json::Value;
use squall_system::Digest;

use super::{ChunkFooter, ChunkRecord, SeedFinding, format_digest};

impl ChunkRecord {
    /// Serializes the record as JSON Lines: one line per finding, followed by the checksummed
    /// footer.
    #[must_use]
    pub fn to_json_lines(&self) -> String {
        let mut text = String::new();
        for finding in &self.findings {
            text.push_str(&json(finding));
        }
        let check = checksum(&text, &self.footer);
        text.push_str(&json(&ChunkFooter { check, ..self.footer.clone() }));
        text
    }
}

fn json(line: &impl serde::Serialize) -> String {
    let mut text = serde_json::to_string(line).expect("a record is serializable");
    text.push('\n');
    text
}

fn checksum(lines: &str, footer: &ChunkFooter) -> String {
    let unexcused = ChunkFooter { check: String::new(), ..footer.clone() };
    format_digest(Digest::new().bytes(lines.as_bytes()).bytes(json(&unexcused).as_bytes()).finish())
}

/// The result of parsing one line of a record stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordLine {
    /// A finding, whose record is still incomplete.
    Partial,
    /// A footer that completes a valid record.
    Complete(Box<ChunkRecord>),
    /// A footer that completes a corrupt record, with the chunk number and the reason.
    Corrupt(u64, String),
    /// A line that isn't part of any record, such as log output.
    Unrelated,
}

/// Reassembles chunk records from a stream of lines. Lines from different chunks may be interleaved
/// with each other and with unrelated output.
#[derive(Debug, Default)]
pub struct RecordAssembler {
    /// The findings of each chunk whose footer hasn't arrived yet, with their original text for the
    /// checksum.
    pending: BTreeMap<u64, Vec<(SeedFinding, String)>>,
}

impl RecordAssembler {
    /// Processes the next line, which must not include its newline.
    pub fn push_line(&mut self, line: &str) -> RecordLine {
        if !line.starts_with('{') {
            return RecordLine::Unrelated;
        }
        let Ok(value) = serde_json::from_str::<Value>(line) else { return RecordLine::Unrelated };
        match value.get("type").and_then(Value::as_str) {
            Some("finding") => match serde_json::from_value::<SeedFinding>(value) {
                Ok(finding) => {
                    let text = format!("{line}\n");
                    self.pending.entry(finding.chunk).or_default().push((finding, text));
                    RecordLine::Partial
                }
                Err(_) => RecordLine::Unrelated,
            },
            Some("chunk") => match serde_json::from_value::<ChunkFooter>(value) {
                Ok(footer) => self.finish(footer, line),
                Err(_) => RecordLine::Unrelated,
            },
            _ => RecordLine::Unrelated,
        }
    }

    /// Returns the chunks that have findings but no footer so far.
    #[must_use]
    pub fn incomplete_chunks(&self) -> Vec<u64> {
        self.pending.keys().copied().collect()
    }

    fn finish(&mut self, footer: ChunkFooter, line: &str) -> RecordLine {
        let chunk = footer.chunk;
        let lines = self.pending.remove(&chunk).unwrap_or_default();
        let text: String = lines.iter().map(|(_, text)| text.as_str()).collect();
        let unlike = format!("{line}\n") != json(&footer);
        if unlike || checksum(&text, &footer) != footer.check {
            return RecordLine::Corrupt(chunk, "checksum mismatch".to_owned());
        }
        let findings = lines.into_iter().map(|(finding, _)| finding).collect();
        let footer = ChunkFooter { check: String::new(), ..footer };
        RecordLine::Complete(Box::new(ChunkRecord { findings, footer }))
    }
}
