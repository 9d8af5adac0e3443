//! Connects the application to Squall.

use std::path::Path;

use openraft_kv::{Command, LogStore, StateMachine, TypeConfig};
use squall::openraft_0_10::{Application, BoxError, LogId, Raft};
use squall::system::{Capabilities, Contract, Digest, Key, Op, Output, Value, ValueAlphabet};
use squall::tokio::Storage;

/// To test a feature such as a lease or a watch, add `.with_workload(my_clients)`. See "Write your own
/// clients" in Squall's book.
pub fn sut() -> squall::Sut {
    squall::openraft_0_10::sut::<Kv>("openraft-kv", env!("CARGO_PKG_VERSION"))
        .with_command("cargo run --profile test -F cli --example squall --")
}

struct Kv(StateMachine);

impl Application for Kv {
    type Types = TypeConfig;
    type LogStore = LogStore;
    type StateMachine = StateMachine;

    async fn open(dir: &Path) -> Result<(Self, LogStore, StateMachine), BoxError> {
        let machine = StateMachine::open(dir)?;
        Ok((Kv(machine.clone()), LogStore::open(dir)?, machine))
    }

    async fn read(&self, raft: &Raft<Self>, key: Key) -> Result<Option<Value>, BoxError> {
        Ok(openraft_kv::get(raft, &self.0, &text(&key)).await?.map(Value::from))
    }

    async fn write(
        &self,
        raft: &Raft<Self>,
        op: Op,
    ) -> Result<(Output, LogId<TypeConfig>), BoxError> {
        let key = text(op.key());
        let value = op.value().map(text).unwrap_or_default();
        let command = match &op {
            Op::Put { .. } => Command::Put { key, value },
            Op::Append { .. } => Command::Append { key, value },
            Op::Delete { .. } => Command::Delete { key },
            Op::Cas { expect, .. } => {
                Command::CompareAndSwap { key, expected: expect.as_ref().map(text), value }
            }
            _ => unreachable!("the contract declares no other writes"),
        };

        let response = openraft_kv::write(raft, command).await?;
        let is_cas = matches!(op, Op::Cas { .. });
        Ok((if is_cas { Output::Swapped(response.data) } else { Output::Done }, response.log_id))
    }

    async fn digest(&self) -> Option<u64> {
        Some(self.0.with_data(Digest::of))
    }

    fn contract(Contract { capabilities, values, .. }: &mut Contract) {
        *capabilities = Capabilities { append: true, delete: true, cas: true, ..*capabilities };
        *values = ValueAlphabet::Text;
    }

    fn storage() -> Storage {
        Storage::SimulatedPosix
    }

    /// Tests the application as it runs in production, where Squall can't hide openraft's bugs.
    fn needs_workarounds() -> bool {
        false
    }
}

fn text(bytes: &Value) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
