//! File names.

use squall_system::FilePath;

/// Formats `DIRECTORY/NUMBER-NUMBER.ENDING`, with 16 hex digits per number so that names sort
/// numerically.
///
/// This avoids `format!`, whose padding costs 3 % of a run with small segments.
pub(super) fn numbered(directory: &str, numbers: &[u64], ending: &str) -> FilePath {
    assert!(!numbers.is_empty(), "a file of {directory} has no number");
    let mut name = String::with_capacity(directory.len() + 17 * numbers.len() + ending.len());
    name.push_str(directory);
    for (place, number) in numbers.iter().enumerate() {
        name.push(if place == 0 { '/' } else { '-' });
        let digit = |at: usize| b"0123456789abcdef"[(number >> (60 - 4 * at)) as usize % 16];
        name.push_str(str::from_utf8(&std::array::from_fn::<_, 16, _>(digit)).expect("digits"));
    }
    name.push_str(ending);
    name.into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_are_padded() {
        let name = super::numbered("snap", &[10, 0xfedc_ba98_7654_3210], ".tmp");
        assert_eq!(&*name, "snap/000000000000000a-fedcba9876543210.tmp");
    }
}
