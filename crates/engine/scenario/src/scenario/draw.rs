use serde_json::Value;

/// A `[[draw]]` entry: scenario options whose values each seed samples before the run is planned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draw {
    /// The key paths, in the syntax of `--set`, such as `cluster.nodes`.
    pub keys: Vec<String>,
    /// The choices, each with one value per key. The list is never empty and is sampled uniformly,
    /// so repeating a choice increases its weight.
    pub choices: Vec<Vec<Value>>,
}

impl Draw {
    /// Returns `true` if `key` is one of the entry's key paths, or a parent or child of one.
    #[must_use]
    pub fn overlaps(&self, key: &str) -> bool {
        let within = |inner: &str, outer: &str| {
            inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.keys.iter().any(|own| within(own, key) || within(key, own))
    }

    /// Formats a choice as one `key=value` string per key, such as `cluster.nodes=3`.
    #[must_use]
    pub fn describe(&self, choice: usize) -> Vec<String> {
        let values = self.keys.iter().zip(&self.choices[choice]);
        values
            .map(|(key, value)| match value {
                Value::String(text) => format!("{key}={text}"),
                other => format!("{key}={other}"),
            })
            .collect()
    }
}
