//! Integration tests of `squall-sweep`, linked as one binary to keep builds fast.

mod isolation;
mod records;
mod reports;
