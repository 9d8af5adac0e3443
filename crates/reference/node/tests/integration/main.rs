//! Integration tests for `squall-node`, linked into one binary to keep builds fast.

mod cluster;
mod cluster_support;
mod contradiction;
mod forced;
mod nested_groups;
mod random_faults;
mod store_corruption;
mod store_crash;
mod store_faults;
mod store_scripts;
mod store_support;

/// Multiplies the size of a randomized test by `SQUALL_TEST_SCALE`, which defaults to 1.
#[expect(clippy::disallowed_methods, reason = "only selects how many seeds to run")]
fn scaled(count: u64) -> u64 {
    let scale = std::env::var("SQUALL_TEST_SCALE")
        .map_or(1, |scale| scale.parse().expect("SQUALL_TEST_SCALE is a positive integer"));
    count * scale
}
