//! Tests that each explanation rule identifies its cause in a minimal trace.

mod builder;
mod corrupt;
mod operations;
mod rules;
mod text;
