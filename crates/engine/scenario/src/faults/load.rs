//! Fields of a fault of clients: which ones, at which pace they go on, and whom they ask.

use serde_json::{Value as Json, json};
use squall_sim::Stream;
use squall_system::{ClientId, NodeId};

use super::part::{Part, never_drawn};
use crate::parse::form::Form;
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, one_of, one_or_more, reference, text};
use crate::workload::{Pace, PaceForm, client};

/// When clients begin operations while a fault lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewPace {
    /// As before.
    Same,
    /// Never: a lull. What is open goes on.
    Lull,
    /// At this pace.
    Other(Pace),
}

/// What a lull is called.
const LULL: &str = "none";

/// What clients do otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Orders {
    /// Which clients; all if empty.
    pub clients: Vec<ClientId>,
    /// When they begin operations.
    pub pace: NewPace,
    /// Whom they ask first, if not the node that answered last.
    pub to: Option<NodeId>,
}

impl Part for Orders {
    type One = Orders;
    never_drawn!();

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        let clients = "Which clients, such as \"c1\". Default: all.";
        let pace = "When they begin operations: as in [workload], or \"none\" for a lull.";
        vec![
            ("clients", described(one_or_more(text()), clients)),
            ("pace", described(json!({ "anyOf": [one_of(&[LULL]), PaceForm.schema()] }), pace)),
            ("to", described(reference("node"), "The node that they ask first.")),
        ]
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Orders> {
        let clients = reader.optional(table, "clients", |r, n| r.some(n, client));
        let pace = reader.optional(table, "pace", new_pace);
        let to = reader.optional(table, "to", Reader::node_id);
        if table.get("pace").is_none() && table.get("to").is_none() {
            let message = "the clients go on as before".to_owned();
            reader.problem("S014", message, table.span(), "needs `pace` or `to`");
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
