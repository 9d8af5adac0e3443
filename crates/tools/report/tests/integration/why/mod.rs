//! Tests of explanations on short traces.

pub(crate) mod builder;
mod corrupt;
mod rules;
pub(crate) mod servers;
mod views;
