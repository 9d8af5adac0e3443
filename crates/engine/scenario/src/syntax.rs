//! The building blocks from which each part of a scenario defines its parser, serializer and schema.
//!
//! These modules know how values are written, but nothing about the structure of a scenario.

pub(crate) mod codec;
pub mod quantity;
pub(crate) mod reader;
pub(crate) mod schema;
pub(crate) mod settings;
pub(crate) mod source;
