//! Turns the output of a machine's processes into events.
//!
//! [`log`] receives every stream. It passes Raft events to [`event_stream`], and the results of
//! assertions to [`assertions`]. All other lines are text, in which [`log_lines`], [`repeats`] and
//! [`thread_panics`] look for trouble, and [`flood`] limits their amount. When a process ends,
//! [`message`] finds the reason among its last lines, and [`exit`] weighs it.

mod assertions;
mod event_stream;
pub(super) mod exit;
mod flood;
pub(super) mod log;
pub(super) mod log_lines;
pub(super) mod message;
mod repeats;
mod thread_panics;
