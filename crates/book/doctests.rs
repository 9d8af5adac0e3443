//! Runs the book's Rust examples as doctests.

#[cfg(doctest)]
#[doc = include_str!("src/guide/test-your-system.md")]
mod test_your_system {}

#[cfg(doctest)]
#[doc = include_str!("src/guide/tokio.md")]
mod tokio {}

#[cfg(doctest)]
#[doc = include_str!("src/reference/node-settings.md")]
mod node_settings {}

#[cfg(doctest)]
#[doc = include_str!("src/reference/system-interface.md")]
mod system_interface {}

#[cfg(doctest)]
#[doc = include_str!("src/guide/workloads.md")]
mod workloads {}

#[cfg(doctest)]
#[doc = include_str!("src/guide/assertions.md")]
mod assertions {}

#[cfg(doctest)]
#[doc = include_str!("src/design/specification.md")]
mod specification {}
