//! Integration tests for `squall-report`, linked into one binary to keep build times short.

mod browser;
mod filters;
mod input;
mod why;
