//! Parameters of the `load` fault, which temporarily changes the behavior of clients.

use serde_json::Value as Json;
use squall_environment::RngStream;
use squall_system::{ClientId, NodeId};

use super::field::{FaultField, never_drawn};
use crate::syntax::codec::ValueCodec;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{any_of, one_of, one_or_more, properties, reference, text};
use crate::syntax::source::{Node, Value};
use crate::workload::{PaceCodec, Pacing};

/// The rate at which clients start operations while a `load` fault is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacingOverride {
    /// Clients keep the request rate that the workload specifies.
    Unchanged,
    /// Clients start no new operations. Operations in flight continue.
    Paused,
    /// Clients use this request rate instead of the workload's rate.
    Custom(Pacing),
}

/// The value of `pace` that pauses clients.
const PAUSED: &str = "none";

/// A temporary change to the behavior of clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadChange {
    /// The affected clients. An empty list selects all of them.
    pub clients: Vec<ClientId>,
    /// The rate at which the affected clients start operations.
    pub pace: PacingOverride,
    /// The node that clients try first for each operation. If `None`, each client uses the node
    /// that last responded to it.
    pub to: Option<NodeId>,
}

impl FaultField for LoadChange {
    type One = LoadChange;
    never_drawn!();

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        properties! {
            /// The affected clients, such as "c1". Default: all.
            "clients": one_or_more(text()),
            /// The rate at which the clients start operations during the fault, in the same format
            /// as `workload.pace`, or "none" to pause them.
            "pace": any_of([one_of(&[PAUSED]), PaceCodec.schema()]),
            /// The node that clients try first for each operation.
            "to": reference("node"),
        }
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<LoadChange> {
        let clients = reader.optional(table, "clients", |r, n| r.nonempty_list(n, Reader::client));
        let pace = reader.optional(table, "pace", pace_override);
        let to = reader.optional(table, "to", Reader::node_id);

        if table.get("pace").is_none() && table.get("to").is_none() {
            let message = "this `load` fault changes nothing";
            reader.error("S014", message, table.span(), "expected `pace` or `to`");
        }

        Some(LoadChange {
            clients: clients.unwrap_or_default(),
            pace: pace.unwrap_or(PacingOverride::Unchanged),
            to,
        })
    }

    fn write(change: &LoadChange, table: &mut Json) {
        if !change.clients.is_empty() {
            table["clients"] = change.clients.iter().map(|id| format!("c{id}")).collect();
        }
        match &change.pace {
            PacingOverride::Unchanged => {}
            PacingOverride::Paused => table["pace"] = PAUSED.into(),
            PacingOverride::Custom(pace) => {
                table["pace"] = PaceCodec.write(pace).unwrap_or_default()
            }
        }
        if let Some(to) = change.to {
            table["to"] = format!("n{to}").into();
        }
    }
}

fn pace_override(reader: &mut Reader, node: &Node) -> Option<PacingOverride> {
    match &node.value {
        Value::String(word) if word == PAUSED => Some(PacingOverride::Paused),
        _ => PaceCodec.read(reader, node).map(PacingOverride::Custom),
    }
}
