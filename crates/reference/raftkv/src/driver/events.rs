//! Reports the node's Raft events to Squall, if raftkv runs there as a server.

use std::fs::File;
use std::io::Write as _;

use serde::Serialize;
use serde_json::{Value, json};
use squall_system::{EntryKind, NodeSet, RaftEvent, ReadPath, Role};

/// The file that `$SQUALL_RAFT_EVENTS` names. Outside Squall, there is none.
pub(super) struct EventFile(Option<File>);

impl EventFile {
    pub(super) fn open() -> Result<Self, String> {
        let Some(path) = std::env::var_os("SQUALL_RAFT_EVENTS") else { return Ok(EventFile(None)) };
        match File::options().append(true).open(path) {
            Ok(file) => Ok(EventFile(Some(file))),
            Err(error) => Err(format!("cannot open $SQUALL_RAFT_EVENTS: {error}")),
        }
    }

    /// Reports an event with a single unbuffered write, so that a crash can't lose or tear it.
    pub(super) fn report(&mut self, event: RaftEvent) {
        let Some(file) = &mut self.0 else { return };

        // These events refer to raftkv's own request IDs, which mean nothing to Squall.
        if let RaftEvent::Read { .. }
        | RaftEvent::Proposed { .. }
        | RaftEvent::LeaseRefused { .. } = event
        {
            return;
        }

        let line = format!("{}\n", json!({ "raft": JsonEvent::from(event) }));
        file.write_all(line.as_bytes()).expect("Squall accepts every write of an event");
    }
}

/// A type that occurs in a Raft event.
trait Field {
    fn to_json(self) -> Value;
}

macro_rules! fields {
    ($($($Type:ty),+ => |$value:ident| $json:expr;)*) => {$($(
        impl Field for $Type {
            fn to_json(self) -> Value {
                let $value = self;
                $json
            }
        }
    )+)*};
}

fields! {
    u64, Option<u64>, bool => |plain| plain.into();
    Role, EntryKind, ReadPath => |named| named.name().into();
    NodeSet => |nodes| nodes.iter().collect();
}

/// Generates the JSON form of the events from their declarations in `squall-system`.
macro_rules! json_events {
    ($(#[$about:meta])* $Type:ident { $(
        $(#[$doc:meta])* $Kind:ident $name:tt {
            $($(#[$part:meta])* $field:ident: $Value:ty = $Form:ident $(($key:literal))?,)*
        },
    )* }) => {
        #[derive(Serialize)]
        #[serde(rename_all = "snake_case")]
        enum JsonEvent {
            $($Kind { $($field: Value,)* },)*
        }

        impl From<RaftEvent> for JsonEvent {
            fn from(event: RaftEvent) -> Self {
                match event {$(
                    RaftEvent::$Kind { $($field,)* } => {
                        JsonEvent::$Kind { $($field: $field.to_json(),)* }
                    }
                )*}
            }
        }
    };
}

squall_system::raft_events!(json_events);
