//! Which files of a disk a fault is about.

use std::sync::Arc;

/// Files whose paths begin with this text, in which `*` stands for any characters: `wal`, `snap*.tmp`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathPrefix(Arc<str>);

impl PathPrefix {
    /// The prefix as people write it.
    #[must_use]
    pub fn new(text: &str) -> Self {
        PathPrefix(text.into())
    }

    /// What it was made of.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Whether a file is meant.
    #[must_use]
    pub fn matches(&self, path: &str) -> bool {
        let mut parts = self.0.split('*');
        let start = parts.next().unwrap_or_default();
        let Some(mut rest) = path.strip_prefix(start) else { return false };
        parts.all(|part| match rest.split_once(part) {
            Some((_, after)) => {
                rest = after;
                true
            }
            None => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_anything() {
        let is_meant = |prefix: &str, path| PathPrefix::new(prefix).matches(path);
        assert!(is_meant("wal", "wal-000001"));
        assert!(!is_meant("wal", "snapshot-3"));
        assert!(!is_meant("wal", "old/wal-000001"));
        assert!(is_meant("*wal", "old/wal-000001"));
        assert!(is_meant("snap*.tmp", "snapshot-3.tmp"));
        assert!(!is_meant("snap*.tmp", "snapshot-3"));
        assert!(!is_meant("a*b*b", "ab"));
        assert!(is_meant("", "wal"));
    }
}
