//! Integration tests of `squall-scenario`, linked as one binary to keep builds short.

mod case_problems;
mod cases;
mod draws;
mod files;
mod hostile;
mod judge;
mod preconditions;
mod problems;
mod round_trip;
mod schema;
mod settings;
mod steps;
