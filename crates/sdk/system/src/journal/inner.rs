//! A program inside of a program, with messages of its own: its effects become those of the outer one.

use std::rc::Rc;

use super::Effects;
use crate::effect::Effect;

impl<M> Effects<M> {
    /// An empty list over the same files, for the inner program. While it has its turn, nothing waits here.
    #[must_use]
    pub fn inner<N>(&self) -> Effects<N> {
        let inner = Effects::new(Rc::clone(&self.shared.files));
        self.lend_to(&inner);
        inner
    }

    /// Before a turn of the inner program: tells it whether a submission is under way.
    pub fn lend_to<N>(&self, inner: &Effects<N>) {
        inner.set_submitting(self.shared.is_submitting.get());
    }

    /// After a turn of the inner program: takes all that it asks for.
    pub fn take_from<N>(&self, inner: &Effects<N>, message: impl Fn(N) -> M) {
        if inner.shared.has_calls.take() {
            self.shared.has_calls.set(true);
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
                Effect::Note(note) => Effect::Note(note),
                Effect::Halt(halt) => Effect::Halt(halt),
                file => file.into_file().of_any(),
            });
        }
    }
}
