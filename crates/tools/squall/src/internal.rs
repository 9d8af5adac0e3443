//! The code that this library shares with `squall-commands`.
//!
//! This module is not part of the public API, and may change in any release. The same goes for the
//! hidden methods of [`Sut`](crate::Sut).

pub mod built_in;
pub mod guard;
pub mod logging;
pub mod lookup;
pub(crate) mod needs;
pub mod planned_run;
pub mod recording;
pub mod seed;
pub(crate) mod swarm_entries;
pub mod verification;

pub use crate::error::check_setup;
pub use crate::sut::Runner;

/// The version and source revision of this crate, such as `0.1.0+2f0c5e1a9d77`.
pub const VERSION: &str = env!("SQUALL_VERSION");

/// The output of `--version`: the Squall version, the date of its commit, the compiler, the target and
/// the `Cargo.lock` hash. A seed is only guaranteed to produce the same run if all of these match.
pub const BUILD: &str = concat!(
    env!("SQUALL_VERSION"),
    " (",
    env!("SQUALL_VERSION_DATE"),
    ")\nrustc ",
    env!("SQUALL_RUSTC"),
    ", ",
    env!("SQUALL_TARGET"),
    ", Cargo.lock ",
    env!("SQUALL_LOCK"),
);
