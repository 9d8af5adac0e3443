use std::sync::Arc;

/// A pattern that matches the start of a file path, in which `*` matches any sequence of
/// characters.
///
/// For example, `wal` matches `wal-000001`, and `snap*.tmp` matches `snapshot-3.tmp`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathPrefix(Arc<str>);

impl PathPrefix {
    /// Creates a pattern from its text.
    #[must_use]
    pub fn new(text: &str) -> Self {
        PathPrefix(text.into())
    }

    /// Returns the pattern's text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Returns whether `path` starts with a match of the pattern.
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
