//! A replicated key-value store on openraft, with its own log storage and state machine.
//!
//! This is ordinary application code. The simulation tests are in `tests/simulation`.

pub mod disk;
mod log_store;
mod state_machine;

use std::fmt;
use std::time::Duration;

use openraft::raft::ClientWriteResponse;
use openraft::storage::RaftStateMachine;
use openraft::{Config, Raft, ReadPolicy};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

pub use log_store::LogStore;
pub use state_machine::StateMachine;

openraft::declare_raft_types!(
    /// The application's openraft types. The response to a command says whether it changed the key.
    pub TypeConfig: D = Command, R = bool
);

/// A boxed error of any type that can be sent between threads.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A replicated command that modifies the key-value store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: String },
    Append { key: String, value: String },
    Delete { key: String },
    CompareAndSwap { key: String, expected: Option<String>, value: String },
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Returns the value of a key. Fails if this node is not the leader.
pub async fn get(
    raft: &Raft<TypeConfig, impl RaftStateMachine<TypeConfig>>,
    machine: &StateMachine,
    key: &str,
) -> Result<Option<String>, BoxError> {
    let limit = request_timeout(raft.config());
    timeout(limit, raft.ensure_linearizable(ReadPolicy::ReadIndex)).await??;
    Ok(machine.with_data(|data| data.get(key).cloned()))
}

/// Replicates and applies a command. After any error, the command may still take effect.
pub async fn write(
    raft: &Raft<TypeConfig, impl RaftStateMachine<TypeConfig>>,
    command: Command,
) -> Result<ClientWriteResponse<TypeConfig>, BoxError> {
    let limit = request_timeout(raft.config());
    Ok(timeout(limit, raft.client_write(command)).await??)
}

/// Returns the time after which a request is given up, which allows for several elections.
///
/// A leader that is deposed and then removed never learns the outcome of its pending requests, and
/// openraft would wait for it forever.
fn request_timeout(config: &Config) -> Duration {
    7 * Duration::from_millis(config.election_timeout_max)
}
