//! What a process replicates: the key-value store, or a custom state machine.

use squall_node::store::Effects;
use squall_node::{Config, RaftNode, Replicated, StateMachine};
use squall_system::{Boot, Calls, Halt, OpKind, System};

/// A state machine, as far as the server must know it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Service {
    /// The name of a custom state machine; `None` for the store.
    pub(crate) custom: Option<&'static str>,
    pub(crate) calls: Calls,
    pub(crate) boot: fn(&Config, Boot, &Effects) -> Result<RaftNode, Halt>,
}

impl Service {
    /// The key-value store.
    pub(crate) const STORE: Service =
        Service { custom: None, calls: Calls::None, boot: RaftNode::boot };

    pub(crate) fn custom<M: StateMachine + Default>(name: &'static str) -> Service {
        Service {
            custom: Some(name),
            calls: M::calls(),
            boot: |config, boot, effects| {
                Replicated::<M>::boot(config, boot, effects).map(Into::into)
            },
        }
    }

    /// Whether clients may ask for operations of a kind.
    pub(crate) fn offers(&self, kind: OpKind) -> bool {
        match self.calls {
            Calls::None => kind != OpKind::Call,
            Calls::All => true,
            Calls::Only(_) => matches!(kind, OpKind::Call | OpKind::Get),
        }
    }

    /// Keeps a call out of the log that the model does not have. Without a declared model, all bytes pass.
    ///
    /// # Errors
    ///
    /// The calls that there are.
    pub(crate) fn check_call(&self, call: &[u8]) -> Result<(), String> {
        let Calls::Only(name) = self.calls else { return Ok(()) };
        let Some(model) = squall_system::model::named(name) else { return Ok(()) };
        if squall_system::model::Call::parse(call).is_some_and(|call| call.model == model) {
            return Ok(());
        }
        let calls = model.calls().iter().map(|call| format!("{name}.{}", call.name));
        Err(format!("expected {} or {name}.read", calls.collect::<Vec<_>>().join(", ")))
    }
}
