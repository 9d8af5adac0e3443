//! Tests of explanations on short handwritten traces.

pub(crate) mod builder;
mod corrupt;
mod rules;
pub(crate) mod servers;
mod views;
