//! Observes how the kernel behaves. A test runs this program on Linux and in the simulator, and
//! compares the two outputs.
//!
//! A case makes calls and reports their results with `show!`. It has no expected values, because
//! Linux supplies them. To add a case, add a function to one of the `cases!` blocks. It runs in a
//! process and an empty directory of its own, so it needs no cleanup. Its observations must not
//! depend on timing, on the user or on the host's configuration.
//!
//! The cases of `squall-portable` also run under `squall-tokio`, in that crate's tests.
//!
//! If there are arguments, only the cases whose names contain one of them are run.

#![allow(unsafe_code, clippy::disallowed_types, clippy::disallowed_methods)]

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod linux;

fn main() {
    #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
    linux::main();
}
