//! The clients through which Squall talks to a server.
//!
//! A description either gives [`requests`] for the built-in [`http`] client, or names a
//! [`client_program`].

pub(super) mod client_program;
pub(super) mod http;
pub(super) mod requests;
mod tls;
