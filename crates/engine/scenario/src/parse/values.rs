use std::ops::RangeInclusive;

use squall_system::options::Ppm;
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::closest_match;

use super::quantity::{PPM_ONE, parse_duration, parse_ppm, write_duration};
use super::reader::{Reader, quoted, with_article};
use super::source::{Node, Span, Value};

impl Reader {
    pub(crate) fn text(&mut self, node: &Node) -> Option<String> {
        match &node.value {
            Value::String(text) => Some(text.clone()),
            _ => {
                self.wrong_type(node, "a string");
                None
            }
        }
    }

    /// Parses a string, and reports an error if it is blank.
    pub(crate) fn nonempty(&mut self, node: &Node) -> Option<String> {
        let text = self.text(node)?;
        if text.trim().is_empty() {
            self.error(
                "S020",
                "this string must not be empty".to_owned(),
                node.span,
                "expected a non-empty string",
            );
        }
        Some(text)
    }

    pub(crate) fn flag(&mut self, node: &Node) -> Option<bool> {
        match &node.value {
            Value::Bool(value) => Some(*value),
            _ => {
                self.wrong_type(node, "true or false");
                None
            }
        }
    }

    pub(crate) fn int(&mut self, node: &Node, range: RangeInclusive<u64>) -> Option<u64> {
        let Value::Int(number) = node.value else {
            self.wrong_type(node, "an integer");
            return None;
        };
        let value = u64::try_from(number).ok().filter(|number| range.contains(number));
        if value.is_none() {
            let message = format!("{number} is out of range");
            let label = format!("expected {} to {}", range.start(), range.end());
            self.error("S018", message, node.span, label);
        }
        value
    }

    pub(crate) fn int32(&mut self, node: &Node, range: RangeInclusive<u32>) -> Option<u32> {
        let range = u64::from(*range.start())..=u64::from(*range.end());
        self.int(node, range).and_then(|number| u32::try_from(number).ok())
    }

    pub(crate) fn duration(&mut self, node: &Node) -> Option<Nanos> {
        let written = match &node.value {
            Value::String(text) => text.clone(),
            Value::Int(number) => number.to_string(),
            Value::Decimal(digits) => digits.clone(),
            _ => {
                self.wrong_type(node, "a duration");
                return None;
            }
        };
        let nanos = match &node.value {
            Value::String(text) => parse_duration(text),
            _ => None,
        };
        if nanos.is_none() {
            let label = "expected a number with a unit, such as \"100ns\", \"5us\", \"10ms\", \
                     \"1.5s\", \"2m\"";
            self.error("S015", format!("invalid duration `{written}`"), node.span, label);
        }
        nanos
    }

    /// Parses a duration of at least `min`.
    pub(crate) fn duration_at_least(&mut self, node: &Node, min: Nanos) -> Option<Nanos> {
        let nanos = self.duration(node)?;
        if nanos < min {
            let message = format!("duration {} is too short", write_duration(nanos));
            self.error(
                "S018",
                message,
                node.span,
                format!("expected at least {}", write_duration(min)),
            );
            return None;
        }
        Some(nanos)
    }

    /// Parses a range, written as `[min, max]` or as a single value.
    pub(crate) fn range<T: Copy + PartialOrd>(
        &mut self,
        node: &Node,
        mut read: impl FnMut(&mut Reader, &Node) -> Option<T>,
    ) -> Option<(T, T)> {
        let Value::List(items) = &node.value else {
            return read(self, node).map(|value| (value, value));
        };
        let [first, second] = &items[..] else {
            self.wrong_type(node, "a single value or a range [min, max]");
            return None;
        };
        let (first, second) = (read(self, first), read(self, second));
        let (first, second) = (first?, second?);
        if first > second {
            let message = "the minimum of this range exceeds its maximum".to_owned();
            self.error("S019", message, node.span, "expected the smaller value first");
            return None;
        }
        Some((first, second))
    }

    pub(crate) fn ppm(&mut self, node: &Node) -> Option<Ppm> {
        let (written, parts) = match &node.value {
            Value::String(text) => (text.clone(), parse_ppm(text)),
            Value::Decimal(digits) => (digits.clone(), parse_ppm(digits)),
            Value::Int(number) => {
                let parts = u32::try_from(*number).ok().filter(|number| *number <= 1);
                (number.to_string(), parts.map(|number| number * PPM_ONE))
            }
            _ => {
                self.wrong_type(node, "a probability");
                return None;
            }
        };
        if parts.is_none() {
            let label = "expected a value from 0 to 1 with at most six decimals, such as 0.02, \"2%\" \
                 or \"20000ppm\"";
            self.error("S016", format!("invalid probability `{written}`"), node.span, label);
        }
        parts
    }

    /// Parses one of the given keywords and returns its associated value.
    pub(crate) fn keyword<T: Clone>(
        &mut self,
        node: &Node,
        noun: &str,
        words: &[(&str, T)],
    ) -> Option<T> {
        let names: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        let index = self.keyword_index(node, noun, &names)?;
        Some(words[index].1.clone())
    }

    fn keyword_index(&mut self, node: &Node, noun: &str, names: &[&str]) -> Option<usize> {
        let text = self.text(node)?;
        let index = names.iter().position(|name| *name == text);
        if index.is_none() {
            let help = match closest_match(&text, names) {
                Some(near) => format!("there is {} named `{near}`", with_article(noun)),
                None => format!("expected one of {}", quoted(names)),
            };
            let message = format!("unknown {noun} `{text}`");
            self.error("S017", message, node.span, "").help = Some(help);
        }
        index
    }

    /// Parses a list. A single value is treated as a list with one item.
    pub(crate) fn list<T>(
        &mut self,
        node: &Node,
        mut read: impl FnMut(&mut Reader, &Node) -> Option<T>,
    ) -> Option<Vec<T>> {
        let items = match &node.value {
            Value::List(items) => &items[..],
            _ => std::slice::from_ref(node),
        };
        let values: Vec<Option<T>> = items.iter().map(|item| read(self, item)).collect();
        values.into_iter().collect()
    }

    /// Parses a list, and reports an error if it is empty.
    pub(crate) fn nonempty_list<T>(
        &mut self,
        node: &Node,
        read: impl FnMut(&mut Reader, &Node) -> Option<T>,
    ) -> Option<Vec<T>> {
        let items = self.list(node, read)?;
        if items.is_empty() {
            self.error(
                "S024",
                "this list must not be empty".to_owned(),
                node.span,
                "expected at least one item",
            );
        }
        Some(items)
    }

    /// Parses a node name such as `n2`, and checks that the node exists.
    pub(crate) fn node_id(&mut self, node: &Node) -> Option<NodeId> {
        let text = self.text(node)?;
        let Some(id) = parse_node(&text) else {
            let message = format!("invalid node name `{text}`");
            let diagnostic = self.error("S021", message, node.span, "expected \"n1\", \"n2\", ...");
            if ["leader", "follower", "any", "all"].contains(&&*text) {
                diagnostic.help = Some(format!(
                    "to select a node by role, use `target = \"{text}\"` or, for a \
                         partition, a `shape` such as \"isolate-leader\""
                ));
            }
            return None;
        };
        self.known_node(id, node.span)
    }

    /// Checks that the cluster has a node with this id.
    pub(crate) fn known_node(&mut self, id: NodeId, span: Span) -> Option<NodeId> {
        if (1..=self.nodes.min(NodeSet::MAX)).contains(&id) {
            return Some(id);
        }
        let cluster = format!("the cluster has n1..n{}", self.nodes);
        let joins = match id {
            0 => "node names start at n1",
            _ => "to add a node during the run, increase `cluster.spares`",
        };
        let known = self.nodes_span;
        let diagnostic =
            self.error("S021", format!("node `n{id}` does not exist"), span, "unknown node");
        match known {
            Some(at) if at.source == span.source => {
                diagnostic.related = Some((at.start..at.end, cluster));
                diagnostic.help = Some(joins.to_owned());
            }
            _ => diagnostic.help = Some(format!("{cluster}; {joins}")),
        }
        None
    }
}

/// Parses a node name such as `n2` into its id, without checking that the node exists.
pub(crate) fn parse_node(text: &str) -> Option<NodeId> {
    let digits = text.strip_prefix('n')?;
    let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| plain && !digits.starts_with('0') || digits == "0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_node_names_parse() {
        assert_eq!(parse_node("n12"), Some(12));
        for text in ["n", "n+1", "n01", "1", "N1", "n1 "] {
            assert_eq!(parse_node(text), None, "{text}");
        }
    }
}
