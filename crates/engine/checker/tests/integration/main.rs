//! Integration tests of `squall-checker`, linked as one binary to keep builds short.

mod config_safety;
mod invariants;
mod situations;
