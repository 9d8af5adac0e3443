//! Runs a system under test as a subprocess, so that it can be written in any language.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! [`SubprocessNode`] starts one process per node and talks to it in newline-delimited JSON over
//! stdin and stdout. For each turn, it writes one line with the node's inputs and reads one line
//! with its effects. The process must not use its own clock, network or disk, which keeps runs
//! deterministic. When the node crashes, its process is killed, and the next incarnation receives
//! the files that survived.
//!
//! The process is not trusted. If it crashes, the run fails with `sut/panic`. If it stops
//! responding, it fails with `sut/hung`, and if it writes anything invalid, with `sut/protocol-error`.
//!
//! [`SystemDescription::query`] asks a [`SubprocessCommand`] for its name and contract, and
//! [`protocol_schema`] describes every message. So does the book's reference chapter.

// This crate needs real processes and timeouts. The data exchanged is still deterministic.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod child;
mod crash;
mod description;
mod model;
mod node;
mod request;
mod response;
mod wire;

use serde_json::Value;

pub use child::{PROTOCOL_LOG_TARGET, SubprocessCommand};
pub use description::{DeclaredBug, DescribeError, SystemDescription};
pub use model::{ModelError, SubprocessModel};
pub use node::{SubprocessConfig, SubprocessMessage, SubprocessNode};
pub use response::raft_event_name;

/// The version of the subprocess protocol. It changes whenever a protocol change could break a
/// conforming program.
pub const PROTOCOL_VERSION: u64 = 1;

/// Returns the JSON Schema of one line of the protocol, in either direction.
#[must_use]
pub fn protocol_schema() -> Value {
    serde_json::from_str(SCHEMA).expect("the schema is valid JSON")
}

/// The schema, which a test generates from the types that read and write the lines.
const SCHEMA: &str = include_str!("../protocol.schema.json");

#[cfg(test)]
mod tests {
    use schemars::generate::SchemaSettings;
    use serde_json::json;

    use super::*;

    fn generate_schema() -> Value {
        let mut written = SchemaSettings::draft2020_12().for_serialize().into_generator();
        let mut read = SchemaSettings::draft2020_12().for_deserialize().into_generator();
        let lines = [
            written.subschema_for::<request::HostRequest<'_>>(),
            read.subschema_for::<description::JsonDescription>(),
            read.subschema_for::<response::TurnResponse>(),
            read.subschema_for::<model::StepResponse>(),
            read.subschema_for::<model::GenerateResponse>(),
        ];
        let mut definitions = written.take_definitions(true);
        definitions.extend(read.take_definitions(true));
        json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "title": format!("Squall subprocess protocol, version {PROTOCOL_VERSION}"),
            "anyOf": lines,
            "$defs": definitions,
        })
    }

    #[test]
    fn checked_in_schema_is_current() {
        let current = format!("{:#}\n", generate_schema());
        if std::env::var_os("SQUALL_RECORD").is_some() {
            let path = concat!(env!("CARGO_MANIFEST_DIR"), "/protocol.schema.json");
            return std::fs::write(path, current).expect("cannot write the schema");
        }
        assert!(SCHEMA == current, "protocol.schema.json is outdated; rerun with SQUALL_RECORD=1");
    }
}
