//! Test helpers shared by several crates. This crate also runs the book's Rust examples as
//! doctests.
//!
//! The integration tests are in `tests/`.

pub mod explanations;

#[cfg(doctest)]
#[doc = include_str!("../../../book/src/guide/test-storage.md")]
mod test_storage {}

#[cfg(doctest)]
#[doc = include_str!("../../../book/src/guide/test-your-system.md")]
mod test_your_system {}

#[cfg(doctest)]
#[doc = include_str!("../../../book/src/guide/tokio.md")]
mod tokio {}

#[cfg(doctest)]
#[doc = include_str!("../../../book/src/reference/node-settings.md")]
mod node_settings {}

#[cfg(doctest)]
#[doc = include_str!("../../../book/src/reference/system-interface.md")]
mod system_interface {}

#[cfg(doctest)]
#[doc = include_str!("../../../book/src/guide/assertions.md")]
mod assertions {}

#[cfg(doctest)]
#[doc = include_str!("../../../book/src/design/specification.md")]
mod specification {}
