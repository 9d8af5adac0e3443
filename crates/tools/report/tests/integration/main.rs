//! Integration tests of `squall-report`, linked as one binary to keep builds short.

mod browser;
mod why;
