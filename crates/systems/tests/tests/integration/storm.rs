//! What each fault of network, process and clock does, seen on messages and nodes.

mod clients;
mod nodes;
mod sizes;
mod stops;
mod times;
mod watch;
