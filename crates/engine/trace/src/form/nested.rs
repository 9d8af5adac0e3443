//! The codec for fields that determine the event kind.

use squall_history::json::{Fields, Sink};
use squall_history::{Outcome, line as ops};
use squall_system::EffectKind;

use super::{FieldSchema, Form, ParseError, field};
use crate::about::About;
use crate::line::{KindName, KindSchema, KindTable};

/// Encodes a field whose value determines the event kind: a Raft event, a disk operation or an
/// operation's outcome.
///
/// The field's own [`KindTable`] supplies the kind name and any further keys.
pub(crate) struct Nested;

impl<T: KindTable> Form<T> for Nested {
    const TYPE: &'static str = "";

    #[inline]
    fn write(value: &T, _key: &str, line: &mut impl Sink) {
        value.write(line);
    }

    fn parse(_key: &str, line: Fields<'_>) -> Result<T, ParseError> {
        T::parse(line.text("k")?, line)
    }

    fn add_about(value: &T, about: &mut About) {
        value.add_about(about);
    }

    fn add_schema(kind: &str, _: &'static str, _: &'static str, out: &mut Vec<FieldSchema>) {
        let kinds = T::kinds().into_iter().filter(|each| each.name == kind);
        out.extend(kinds.flat_map(|each| each.fields));
    }
}

/// The event kind for each disk operation, indexed by its [`EffectKind`] discriminant.
pub(crate) const DISK: [(KindName, EffectKind); 7] = [
    (KindName::new("disk.append"), EffectKind::Append),
    (KindName::new("disk.write"), EffectKind::Write),
    (KindName::new("disk.truncate"), EffectKind::Truncate),
    (KindName::new("disk.sync"), EffectKind::Sync),
    (KindName::new("disk.rename"), EffectKind::Rename),
    (KindName::new("disk.remove"), EffectKind::Remove),
    (KindName::new("disk.sync-dir"), EffectKind::SyncDir),
];

impl KindTable for EffectKind {
    #[inline]
    fn name(&self) -> KindName {
        let (name, act) = DISK[*self as usize];
        debug_assert_eq!(act, *self, "the order is that of the effects");
        name
    }

    fn knows(kind: &str) -> bool {
        DISK.iter().any(|(name, _)| name.text == kind)
    }

    fn parse(kind: &str, _line: Fields<'_>) -> Result<Self, ParseError> {
        let found = DISK.iter().find(|(name, _)| name.text == kind);
        found.map(|(_, act)| *act).ok_or(ParseError::UnknownKind)
    }

    fn kinds() -> Vec<KindSchema> {
        const ABOUT: [&str; DISK.len()] = [
            "A disk has written at the end of a file, or failed to.",
            "A disk has written in a file, or failed to.",
            "A disk has cut a file, or failed to.",
            "A disk has made the content of a file durable, or failed to.",
            "A disk has renamed a file, or failed to.",
            "A disk has removed a file, or failed to.",
            "A disk has made the names in a directory durable, or failed to.",
        ];
        let kinds = DISK.iter().zip(ABOUT);
        kinds.map(|((name, _), about)| KindSchema::new(name.text, about, [])).collect()
    }
}

impl KindTable for Box<Outcome> {
    #[inline]
    fn name(&self) -> KindName {
        match **self {
            Outcome::Ok { .. } => const { KindName::new("op.ok") },
            Outcome::Failed(_) => const { KindName::new("op.fail") },
            Outcome::Unknown(_) => const { KindName::new("op.info") },
        }
    }

    #[inline]
    fn write(&self, line: &mut impl Sink) {
        ops::write_outcome(line, self);
    }

    fn knows(kind: &str) -> bool {
        matches!(kind, "op.ok" | "op.fail" | "op.info")
    }

    fn parse(kind: &str, line: Fields<'_>) -> Result<Self, ParseError> {
        Ok(Box::new(ops::parse_outcome(kind.trim_start_matches("op."), line)?))
    }

    fn kinds() -> Vec<KindSchema> {
        let answer = [
            field("out", "answer?", "The answer, if there is one."),
            field("serve", "serve", "How it was served."),
            field("index", "number?", "The index of the log at which it took effect."),
        ];
        let why = || [field("err", "text", "Why.")];
        vec![
            KindSchema::new("op.ok", "An operation of a client has happened.", answer),
            KindSchema::new("op.fail", "An operation has not happened and never will.", why()),
            KindSchema::new("op.info", "An operation may have happened, or may yet happen.", why()),
        ]
    }
}
