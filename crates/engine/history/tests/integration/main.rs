//! Integration tests for `squall-history`, linked into one binary to keep builds short.

mod agreement;
mod anomalies;
mod brute_force;
mod claims;
mod definition;
mod exhaustive;
mod fold;
mod foreign;
mod hard;
mod injected;
mod minimal;
mod objects;
mod reference;
