//! An empty crate whose dependencies enable the same features as plain `cargo test`.
//!
//! Cargo derives the features of every dependency from the packages that a command selects. So
//! `cargo test -p squall-sweep` gets fewer features of serde than `cargo test` does, and compiles
//! the whole engine again. `cargo xtask test` avoids that by also selecting this package. It has no
//! tests, so it adds nothing to the build.
