//! Notes have the order in which things became true ([`squall_system::note`]). An adapter that makes them
//! by comparing states can get that wrong within one turn, and then the checks see a log that never
//! was.
//!
//! * Between two notes of one instant, the order of which would explain what another check found, the
//!   adapter is reported, and not the Raft.
//! * From then on, what the notes of that node seem to prove is not counted.

use squall_history::violation::ViolationKind;
use squall_system::{Nanos, NodeId, NodeSet, Note, Role};

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// notes stand in their order (squall_system::note); this is about an adapter, not about its Raft
    "adapter" needs Note {
        /// a node reported facts in the wrong order, so its notes prove nothing
        NoteOrder = "note-order",
    }
}

/// Pairs of notes: the first must come before the second if both become true at once. Also,
/// `Recovered` comes before all other notes of a life.
pub const NOTE_ORDER: &[(&str, &str)] = &[
    ("Truncate", "Append"),
    ("Truncate", "Role"),
    ("Append", "Role"),
    ("Append", "Commit"),
    ("SnapshotInstalled", "Append"),
    ("SnapshotInstalled", "Commit"),
    ("SnapshotInstalled", "Apply"),
    ("Persisted", "Commit"),
    ("Commit", "Apply"),
    ("Apply", "SnapshotTaken"),
    ("SnapshotTaken", "Compact"),
];

/// The pair of [`NOTE_ORDER`] that is reversed if `late` comes after `early`.
fn reversed(late: &Note, early: &Note) -> Option<(&'static str, &'static str)> {
    use Note::{
        Append, Apply, Commit, Compact, Persisted, SnapshotInstalled, SnapshotTaken, Truncate,
    };
    let pair = match (*late, *early) {
        (Truncate { .. }, Note::Role { role: Role::Leader, .. }) => ("Truncate", "Role"),
        (Truncate { from }, Append { index, .. }) if from <= index => ("Truncate", "Append"),
        // A new leader's own entry comes after its role.
        (Append { term, .. }, Note::Role { role: Role::Leader, term: led, .. }) if term < led => {
            ("Append", "Role")
        }
        (Append { index, .. }, Commit { index: known }) if index <= known => ("Append", "Commit"),
        (SnapshotInstalled { index, .. }, Append { index: next, .. }) if index < next => {
            ("SnapshotInstalled", "Append")
        }
        (SnapshotInstalled { index, .. }, Commit { index: known }) if index <= known => {
            ("SnapshotInstalled", "Commit")
        }
        (SnapshotInstalled { index, .. }, Apply { index: next, .. }) if index < next => {
            ("SnapshotInstalled", "Apply")
        }
        (Persisted { last_index, .. }, Commit { index }) if last_index >= index => {
            ("Persisted", "Commit")
        }
        (Commit { index }, Apply { index: applied, .. }) if index >= applied => ("Commit", "Apply"),
        (Apply { index, .. }, SnapshotTaken { index: held, .. }) if index <= held => {
            ("Apply", "SnapshotTaken")
        }
        (SnapshotTaken { index, .. }, Compact { first_index }) if index + 1 >= first_index => {
            ("SnapshotTaken", "Compact")
        }
        _ => return None,
    };
    assert!(NOTE_ORDER.contains(&pair), "{pair:?} is not declared");
    Some(pair)
}

/// A note at which another check found something. A later note of the same instant may explain it.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    at: Nanos,
    node: NodeId,
    seq: u64,
    note: Note,
}

/// Remembers which nodes had notes in the wrong order.
#[derive(Debug, Default)]
pub(crate) struct NoteOrder {
    suspect: Option<Suspect>,
    /// The last note of all, with its time.
    last: (Nanos, u64),
    /// When each node last reported that it leads, with the event.
    led: PerNode<Option<(Nanos, u64)>>,
    disordered: NodeSet,
}

impl NoteOrder {
    /// Checks a note against `replica` as it was before.
    #[inline]
    pub(crate) fn before(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        if let Some(suspect) = self.suspect {
            self.explain(suspect, event, findings);
        }
        match event.note {
            Note::Recovered { .. } if replica.recovered || replica.has_progress() => {
                self.report(
                    event,
                    replica.log.seq_at(u64::MAX),
                    ("Recovered", "the others"),
                    findings,
                );
            }
            Note::Truncate { from } => {
                let last = replica.log.last_index();
                let newest = replica.log.seq_at(last);
                // Nothing happened between them: the entries that are cut off are the new ones.
                let is_next = self.last == (event.at, newest) && newest + 1 == event.seq;
                if *from <= last && is_next {
                    self.report(event, newest, ("Truncate", "Append"), findings);
                }
            }
            note if !replica.recovered && replica.has_past && is_of_log(note) => {
                self.report(event, event.seq, ("Recovered", "the others"), findings);
            }
            _ => {}
        }
    }

    /// All checks have seen the note; before, there were `known` findings.
    #[inline]
    pub(crate) fn after(&mut self, event: NodeNote<'_>, known: usize, findings: &mut Findings) {
        let NodeNote { at, node, seq, note } = event;
        self.last = (at, seq);
        if let Note::Role { role: Role::Leader, .. } = note {
            self.led[node] = Some((at, seq));
        }
        if findings.found().len() == known {
            return;
        }
        if self.disordered.contains(node) {
            return findings
                .withdraw(|found| found.check != Kind::CHECK.name && found.core.contains(&seq));
        }
        match (note, self.led[node]) {
            (Note::Truncate { .. }, Some((led_at, led))) if led_at == at => {
                findings.withdraw(|found| found.core.contains(&seq));
                self.report(event, led, ("Truncate", "Role"), findings);
            }
            _ => self.suspect = Some(Suspect { at, node, seq, note: *note }),
        }
    }

    /// Whether this note should have come before the suspicious one.
    fn explain(&mut self, suspect: Suspect, event: NodeNote<'_>, findings: &mut Findings) {
        if event.at != suspect.at {
            self.suspect = None;
        } else if event.node == suspect.node
            && let Some(pair) = reversed(event.note, &suspect.note)
        {
            self.suspect = None;
            findings.withdraw(|found| found.core.contains(&suspect.seq));
            self.report(event, suspect.seq, pair, findings);
        }
    }

    fn report(
        &mut self,
        event: NodeNote<'_>,
        early: u64,
        (first, then): (&str, &str),
        findings: &mut Findings,
    ) {
        let node = event.node;
        if self.disordered.contains(node) {
            return;
        }
        self.disordered.insert(node);
        let message = format!(
            "`{first}` must stand before `{then}` in the notes of a turn, and n{node} reported it after \
             that or not at all; its adapter is wrong, and nothing is known of its Raft"
        );
        findings.report(Kind::NoteOrder, &[(node, early), (node, event.seq)], message);
    }
}

/// Whether a note is about the log, so that a restarted node must have reported what it recovered
/// before.
fn is_of_log(note: &Note) -> bool {
    matches!(note, Note::Append { .. } | Note::Truncate { .. } | Note::Compact { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_declared_order_is_the_checked_one() {
        let samples = crate::exercised::samples();
        let mut found: Vec<(&str, &str)> = Vec::new();
        for late in &samples {
            found.extend(samples.iter().filter_map(|early| reversed(late, early)));
        }
        found.sort_unstable();
        found.dedup();
        let mut declared = NOTE_ORDER.to_vec();
        declared.sort_unstable();
        assert_eq!(found, declared);
    }
}
