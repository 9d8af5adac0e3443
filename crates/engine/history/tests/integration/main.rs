//! Integration tests for `squall-history`, linked into one binary to keep builds short.

#![expect(clippy::disallowed_methods, reason = "tests read files and environment variables")]

mod agreement;
mod anomalies;
mod brute_force;
mod cancellation;
mod claims;
mod conformance;
mod definition;
mod exhaustive;
mod format_detection;
mod formats;
mod fuzz;
mod hard;
mod injected;
mod minimal;
mod objects;
mod reference;
mod synthetic;
mod values;

/// Returns the multiplier for long randomized tests, from `SQUALL_TEST_SCALE` (default 1).
fn scale() -> u64 {
    let Ok(text) = std::env::var("SQUALL_TEST_SCALE") else { return 1 };
    let scale = text.parse().ok().filter(|scale| *scale > 0);
    scale.expect("SQUALL_TEST_SCALE must be a positive integer")
}
