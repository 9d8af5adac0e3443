//! Support for systems that wrap another system with a different message type.

use std::rc::Rc;

use super::Effects;
use crate::effect::Effect;

impl<M> Effects<M> {
    /// Creates an empty queue over the same files, for a wrapped system with its own message type.
    /// This queue must be empty whenever the wrapped system runs.
    #[must_use]
    pub fn nested<N>(&self) -> Effects<N> {
        let inner = Effects::new(Rc::clone(&self.shared.files));
        self.prepare_nested(&inner);
        inner
    }

    /// Copies the submission state to a nested queue. Call this before each turn of the wrapped
    /// system.
    pub fn prepare_nested<N>(&self, inner: &Effects<N>) {
        inner.set_submitting(self.shared.is_submitting.get());
    }

    /// Moves all effects from a nested queue to this one, converting messages with `message`. Call
    /// this after each turn of the wrapped system.
    pub fn drain_nested<N>(&self, inner: &Effects<N>, message: impl Fn(N) -> M) {
        if inner.shared.has_resolved.take() {
            self.shared.has_resolved.set(true);
        }
        for effect in inner.shared.pending.take() {
            self.push(match effect {
                Effect::Send { to, message: sent, report } => {
                    Effect::Send { to, message: message(sent), report }
                }
                Effect::Submit { token, effects } => Effect::Submit { token, effects },
                Effect::Reply { request, reply } => Effect::Reply { request, reply },
                Effect::SetTimer { timer, after, periodic } => {
                    Effect::SetTimer { timer, after, periodic }
                }
                Effect::CancelTimer { timer } => Effect::CancelTimer { timer },
                Effect::RaftEvent(note) => Effect::RaftEvent(note),
                Effect::Halt(halt) => Effect::Halt(halt),
                file => file.into_file_effect().into_effect(),
            });
        }
    }
}
