//! The models of histories: what their operations are about.

use squall_system::{Op, OpKind};

use super::{lock, other};
use crate::operation::History;

/// What the operations of a history are about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Model {
    /// One value that is read and written.
    Register,
    /// One value that is read, written, and compared.
    CasRegister,
    /// Many keys, each with a value that is read, written, appended to, compared or deleted.
    Kv,
    /// A lock that is acquired and released.
    Mutex,
    /// Objects that are called.
    Object(&'static dyn squall_system::Model),
}

impl Model {
    /// All models that this program knows.
    pub fn all() -> impl Iterator<Item = Model> {
        let store = [Model::Register, Model::CasRegister, Model::Kv, Model::Mutex];
        store.into_iter().chain(squall_system::model::all().map(Model::Object))
    }

    /// Its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Model::Register => "register",
            Model::CasRegister => "cas-register",
            Model::Kv => "kv",
            Model::Mutex => "mutex",
            Model::Object(model) => model.name(),
        }
    }

    /// The model of the operations of a store, or of the objects that they call.
    #[must_use]
    pub fn of(history: &History) -> Model {
        let call = history.operations.iter().find_map(|operation| operation.op.call());
        call.map_or(Model::Kv, |call| Model::Object(call.model))
    }

    /// Whether the model has an operation.
    #[must_use]
    pub fn has(self, op: &Op) -> bool {
        match self {
            Model::Mutex => lock::is_acquire(op) || lock::is_release(op),
            Model::Object(model) => op.call().is_some_and(|call| call.model == model),
            _ => self.has_kind(op.kind()),
        }
    }

    /// Whether the model has some operation of a kind.
    pub(crate) fn has_kind(self, kind: OpKind) -> bool {
        match self {
            Model::Kv => kind != OpKind::Call,
            Model::Register => matches!(kind, OpKind::Get | OpKind::Put),
            Model::CasRegister => matches!(kind, OpKind::Get | OpKind::Put | OpKind::Cas),
            Model::Mutex => kind == OpKind::Cas,
            Model::Object(_) => kind == OpKind::Call,
        }
    }

    /// One sentence on a model that other checkers have and squall has not, and which one takes it.
    #[must_use]
    pub fn of_others(name: &str) -> Option<String> {
        other::model(name)
    }
}
