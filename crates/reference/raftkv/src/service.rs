//! The state machine that a server replicates: the key-value store or a custom one.

use squall_node::store::Effects;
use squall_node::{Config, RaftNode, StateMachine, StateMachineNode};
use squall_system::{BootContext, Halt, ModelSupport, OpKind, System};

/// A type-erased description of a state machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Service {
    /// The name of a custom state machine, or `None` for the key-value store.
    pub(crate) custom: Option<&'static str>,
    pub(crate) calls: ModelSupport,
    pub(crate) boot: fn(&Config, BootContext, &Effects) -> Result<RaftNode, Halt>,
}

impl Service {
    /// The built-in key-value store.
    pub(crate) const STORE: Service =
        Service { custom: None, calls: ModelSupport::None, boot: RaftNode::boot };

    pub(crate) fn custom<M: StateMachine + Default>(name: &'static str) -> Service {
        Service {
            custom: Some(name),
            calls: M::calls(),
            boot: |config, boot, effects| {
                StateMachineNode::<M>::boot(config, boot, effects).map(Into::into)
            },
        }
    }

    /// Returns whether the state machine supports operations of this kind.
    pub(crate) fn supports(&self, kind: OpKind) -> bool {
        match self.calls {
            ModelSupport::None => kind != OpKind::Call,
            ModelSupport::All => true,
            ModelSupport::Only(_) => matches!(kind, OpKind::Call | OpKind::Get),
        }
    }

    /// Checks that `call` is an operation of the state machine's model (its sequential
    /// specification), so that invalid calls never enter the log. Accepts every call if no model is
    /// declared.
    ///
    /// # Errors
    ///
    /// Returns a message that lists the valid calls.
    pub(crate) fn check_call(&self, call: &[u8]) -> Result<(), String> {
        let ModelSupport::Only(name) = self.calls else { return Ok(()) };
        let Some(model) = squall_system::model::find_built_in_model(name) else { return Ok(()) };
        if squall_system::model::ModelCall::parse(call).is_some_and(|call| call.model == model) {
            return Ok(());
        }

        let calls = model.calls().iter().map(|call| format!("{name}.{}", call.name));
        Err(format!(
            "unknown operation; expected {} or {name}.read",
            calls.collect::<Vec<_>>().join(", ")
        ))
    }
}
