//! Integration tests of `squall-sweep`, linked as one binary to keep builds short.

mod isolation;
mod records;
mod reports;
