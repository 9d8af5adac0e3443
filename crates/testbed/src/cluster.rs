//! The nodes of a run.

mod clock;
mod lifecycle;
mod perform;
pub(crate) mod slot;
mod stop;
mod submissions;
mod timers;
