//! Integration tests of the simulated kernel.

#![cfg(all(target_os = "linux", target_arch = "x86_64"))]
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod conformance;
