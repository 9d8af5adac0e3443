//! Tests the observable effect of each network, process, clock and client fault.

mod clients;
mod nodes;
mod probe;
mod sizes;
mod stops;
mod times;
