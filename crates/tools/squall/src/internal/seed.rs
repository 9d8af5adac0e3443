//! Parsing and generation of seeds.

use std::fmt;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::process::Command;

/// A seed, together with a note on where it came from, which is printed after the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seed {
    pub value: u64,
    /// A suffix that says where the seed came from, such as ` (random)`. Empty if the user
    /// specified the seed as a number.
    origin: &'static str,
}

impl fmt::Display for Seed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", self.value, self.origin)
    }
}

impl Seed {
    /// Creates a seed that was read from a case file.
    pub fn from_case(value: u64) -> Self {
        Seed { value, origin: " (from the case)" }
    }

    /// Generates a random seed. It has only 32 bits, to keep it easy to copy.
    pub fn random() -> Self {
        let value = RandomState::new().build_hasher().finish() >> 32;
        Seed { value, origin: " (random)" }
    }
}

/// Parses a decimal number, a `0x` hex number, a 40-digit git hash (using its low 64 bits), or
/// `git` for the hash of `HEAD`.
pub fn parse(text: &str) -> Result<Seed, String> {
    let given = |value| Seed { value, origin: "" };
    if text == "git" {
        let hash = head()?;
        return Ok(Seed { value: from_hash(&hash)?, origin: " (git HEAD)" });
    }
    if text.len() == 40 && !text.starts_with("0x") {
        return from_hash(text).map(|value| Seed { value, origin: " (git hash)" });
    }
    parse_number(text).map(given).ok_or_else(|| invalid_seed(text))
}

/// Parses a decimal number or a `0x` hex number.
pub fn parse_number(text: &str) -> Option<u64> {
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

fn invalid_seed(text: &str) -> String {
    format!(
        "invalid seed `{text}`: expected a number below 2^64 (decimal or 0x hex), a \
             40-digit git hash, or `git`"
    )
}

fn from_hash(hash: &str) -> Result<u64, String> {
    let hex = hash.len() == 40 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !hex {
        return Err(invalid_seed(hash));
    }
    u64::from_str_radix(&hash[24..], 16).map_err(|_| invalid_seed(hash))
}

fn head() -> Result<String, String> {
    let output = Command::new("git")
        .args(["rev-parse", "HEAD"])
        .output()
        .map_err(|error| format!("cannot run git to resolve the seed `git`: {error}"))?;
    if !output.status.success() {
        return Err("the seed `git` requires a git repository with at least one commit".to_owned());
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_seed_format() {
        assert_eq!(parse("8841").map(|seed| seed.value), Ok(8841));
        assert_eq!(parse("0x2289").map(|seed| seed.value), Ok(8841));
        assert_eq!(parse("18446744073709551615").map(|seed| seed.value), Ok(u64::MAX));
        let hash = "271f0fa0000000000000000000000000000000ff";
        assert_eq!(parse(hash).map(|seed| seed.value), Ok(0xff));
    }

    #[test]
    fn invalid_seeds_are_rejected() {
        for text in ["", "-1", "1.5", "0x", "0x1ffffffffffffffff", "seed", "18446744073709551616"] {
            assert!(parse(text).is_err_and(|message| message.contains("invalid seed")), "{text}");
        }
    }
}
