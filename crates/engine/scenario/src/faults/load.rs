//! Parameters of the `load` fault, which temporarily changes the behavior of clients.

use serde_json::{Value as Json, json};
use squall_sim::Stream;
use squall_system::{ClientId, NodeId};

use super::part::{Part, never_drawn};
use crate::parse::form::Form;
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, one_of, one_or_more, reference, text};
use crate::workload::{Pace, PaceForm, client};

/// The pace of clients while a `load` fault is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewPace {
    /// Clients keep the workload's pace.
    Same,
    /// Clients start no new operations. Operations in flight continue.
    Lull,
    /// Clients use this pace instead of the workload's.
    Other(Pace),
}

/// The value of `pace` that pauses clients.
const LULL: &str = "none";

/// A temporary change to the behavior of clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Orders {
    /// The affected clients. An empty list selects all of them.
    pub clients: Vec<ClientId>,
    /// The pace at which the clients start operations.
    pub pace: NewPace,
    /// The node that receives the first attempt of each operation. By default, clients use the node
    /// that responded last.
    pub to: Option<NodeId>,
}

impl Part for Orders {
    type One = Orders;
    never_drawn!();

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        let clients = "The affected clients, such as \"c1\". Default: all.";
        let pace = "The clients' pace during the fault: a value as in [workload], or \"none\" to pause \
             them.";
        vec![
            ("clients", described(one_or_more(text()), clients)),
            ("pace", described(json!({ "anyOf": [one_of(&[LULL]), PaceForm.schema()] }), pace)),
            (
                "to",
                described(
                    reference("node"),
                    "The node that receives the first attempt of each operation.",
                ),
            ),
        ]
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Orders> {
        let clients = reader.optional(table, "clients", |r, n| r.some(n, client));
        let pace = reader.optional(table, "pace", new_pace);
        let to = reader.optional(table, "to", Reader::node_id);
        if table.get("pace").is_none() && table.get("to").is_none() {
            let message = "this `load` fault changes nothing".to_owned();
            reader.problem("S014", message, table.span(), "expected `pace` or `to`");
        }
        Some(Orders {
            clients: clients.unwrap_or_default(),
            pace: pace.unwrap_or(NewPace::Same),
            to,
        })
    }

    fn write(orders: &Orders, table: &mut Json) {
        if !orders.clients.is_empty() {
            table["clients"] = orders.clients.iter().map(|id| format!("c{id}")).collect();
        }
        match &orders.pace {
            NewPace::Same => {}
            NewPace::Lull => table["pace"] = LULL.into(),
            NewPace::Other(pace) => table["pace"] = PaceForm.write(pace).unwrap_or_default(),
        }
        if let Some(to) = orders.to {
            table["to"] = format!("n{to}").into();
        }
    }
}

fn new_pace(reader: &mut Reader, node: &Node) -> Option<NewPace> {
    match &node.value {
        Value::Text(word) if word == LULL => Some(NewPace::Lull),
        _ => PaceForm.read(reader, node).map(NewPace::Other),
    }
}
