//! Codecs for messages.

use squall_history::json::{Fields, Sink, wrong};
use squall_system::{MessageKind, Summary};

use super::{Form, Name, ParseError};
use crate::about::About;
use crate::id::MessageId;

/// Declares codecs for a message ID. They differ in whether the event's `node` is the sender or the
/// receiver.
macro_rules! ends {
    ($($(#[$doc:meta])* $Form:ident: $node:ident $(, $to:ident)?;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $Form;

        impl Form<MessageId> for $Form {
            const TYPE: &'static str = "message";
            const OTHER_KEYS: &[[&'static str; 3]] = &[
                ["node", "node", "The end of the link at which it happens."],
                $([stringify!($to), "node", "The receiver."],)?
            ];

            #[inline]
            fn write(value: &MessageId, key: &str, line: &mut impl Sink) {
                line.name("node", format_args!("n{}", value.$node), []);
                line.name(key, value, [value.from << 32 ^ value.to, value.number]);
                $(line.name("to", format_args!("n{}", value.$to), []);)?
            }

            fn parse(key: &str, line: Fields<'_>) -> Result<MessageId, ParseError> {
                Ok(line.parsed(key, "a message like \"n1>n3#88\"", MessageId::parse)?)
            }

            fn add_about(value: &MessageId, about: &mut About) {
                (about.node, about.message) = (Some(value.$node), Some(*value));
            }
        }
    )*};
}

ends! {
    /// Encodes a message ID and attributes the event to the sender.
    Sent: from;
    /// Encodes a message ID, attributes the event to the sender, and adds the receiver as `to`.
    SentTo: from, to;
    /// Encodes a message ID and attributes the event to the receiver.
    Received: to;
}

/// Encodes the message type that `type:` filters match against.
pub(crate) struct MessageType;

impl Form<MessageKind> for MessageType {
    const TYPE: &'static str = "type";

    #[inline]
    fn write(value: &MessageKind, key: &str, line: &mut impl Sink) {
        Name::write(value, key, line);
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<MessageKind, ParseError> {
        Name::parse(key, line)
    }

    fn add_about(value: &MessageKind, about: &mut About) {
        about.message_kind = Some(*value);
    }
}

/// Encodes a message summary. The type, term and size are top-level keys; the other fields go into
/// a nested object, and are omitted if they are zero.
pub(crate) struct MessageSummary;

impl Form<Summary> for MessageSummary {
    const TYPE: &'static str = "summary";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["type", "type", "What it is."],
        ["term", "number", "The sender's term, or the term asked for."],
        ["bytes", "number", "Its size on the wire."],
    ];

    #[inline(always)]
    fn write(value: &Summary, key: &str, line: &mut impl Sink) {
        // Pack the type and the reject flag into one hash word, because this is the most frequent
        // event.
        let kind = (value.kind as u64) << 1 | u64::from(value.reject);
        line.name("type", value.kind.name(), [kind]);
        line.number("term", value.term);
        line.number("bytes", value.bytes.into());
        line.object(key, |d| {
            d.nonzero("entries", value.entries.into());
            d.nonzero("index", value.index);
            d.nonzero("log_term", value.log_term);
            d.nonzero("commit", value.commit);
            if value.reject {
                d.value("reject", true, []);
            }
        });
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<Summary, ParseError> {
        let d = line.need(key)?;
        let d = Fields(d.as_object().ok_or_else(|| wrong(key, "an object", d))?);
        Ok(Summary {
            kind: Name::parse("type", line)?,
            reject: d.get("reject").is_some() && d.flag("reject")?,
            entries: if d.get("entries").is_some() { d.small("entries")? } else { 0 },
            bytes: line.small("bytes")?,
            term: line.number("term")?,
            index: d.number_or_zero("index")?,
            log_term: d.number_or_zero("log_term")?,
            commit: d.number_or_zero("commit")?,
        })
    }

    fn add_about(value: &Summary, about: &mut About) {
        about.message_kind = Some(value.kind);
        (about.term, about.index) = (Some(value.term), Some(value.index));
    }
}
