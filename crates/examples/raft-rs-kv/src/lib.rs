//! A replicated key-value store on raft-rs and tokio, with its own storage and `Ready` loop.
//!
//! This is ordinary application code. The simulation tests are in `tests/simulation`.

pub mod disk;
pub mod lease;
mod server;
mod storage;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use server::{Call, Config, Environment, Error, Event, Outcome, Server, submit};
pub use storage::{Backend, FileBackend, Log};

/// A boxed error of any type that can be sent between threads.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The contents of the state machine. A snapshot includes every field.
#[derive(Default, Hash, Serialize, Deserialize)]
pub struct Data {
    pub values: BTreeMap<String, String>,
    lease: lease::State,
}

/// A replicated command that modifies the key-value store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: String },
    Append { key: String, value: String },
    Delete { key: String },
    Lease(lease::Request),
}

impl Command {
    /// Applies the command, and returns its result, if it has one.
    fn execute(self, data: &mut Data) -> Option<String> {
        match self {
            Command::Put { key, value } => drop(data.values.insert(key, value)),
            Command::Append { key, value } => data.values.entry(key).or_default().push_str(&value),
            Command::Delete { key } => drop(data.values.remove(&key)),
            Command::Lease(request) => return request.execute(&mut data.lease),
        }
        None
    }
}
