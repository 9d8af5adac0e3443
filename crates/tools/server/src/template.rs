//! Text with placeholders such as `{ip}`: templates that are filled in, and patterns that are
//! matched.
//!
//! Braces that don't enclose a lowercase word are ordinary text, so JSON needs no escaping.

squall_system::named! {
    /// A name that can appear in braces.
    pub enum Placeholder {
        /// The node's ID, from 1.
        Id = "id",
        /// The node's IPv4 address.
        Ip = "ip",
        /// The number of initial members.
        Nodes = "nodes",
        /// The `member` template for each initial member, separated by commas.
        Cluster = "cluster",
        /// The directory that contains the description.
        Here = "here",
        /// An operation's key.
        Key = "key",
        /// An operation's key, in base64.
        KeyBase64 = "key:base64",
        /// The value that is written or read.
        Value = "value",
        /// The value that is written or read, in base64.
        ValueBase64 = "value:base64",
        /// The value that a compare-and-swap expects.
        Expect = "expect",
        /// The value that a compare-and-swap expects, in base64.
        ExpectBase64 = "expect:base64",
        /// The server's own name for a member.
        Member = "member",
        /// A Raft term.
        Term = "term",
    }
}

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Placeholder(Placeholder),
}

/// Text in which placeholders are replaced by values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Template(Vec<Part>);

impl Template {
    /// Parses a template. Returns the name of the first placeholder that is not `allowed`, if any.
    pub(crate) fn parse<'a>(text: &'a str, allowed: &[Placeholder]) -> Result<Self, &'a str> {
        let is_name = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_lowercase())
                && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | ':' | '-'))
        };
        let (mut parts, mut start) = (Vec::new(), 0);
        for (at, _) in text.match_indices('{') {
            let Some((name, _)) = text[at + 1..].split_once('}').filter(|(name, _)| is_name(name))
            else {
                continue;
            };
            let placeholder =
                Placeholder::named(name).filter(|known| allowed.contains(known)).ok_or(name)?;
            parts.extend([Part::Text(text[start..at].to_owned()), Part::Placeholder(placeholder)]);
            start = at + name.len() + 2;
        }
        parts.push(Part::Text(text[start..].to_owned()));
        Ok(Template(parts))
    }

    pub(crate) fn contains(&self, placeholders: &[Placeholder]) -> bool {
        self.0
            .iter()
            .any(|part| matches!(part, Part::Placeholder(own) if placeholders.contains(own)))
    }

    pub(crate) fn fill(&self, value: &dyn Fn(Placeholder) -> String) -> String {
        let fill = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Placeholder(placeholder) => value(*placeholder),
        };
        self.0.iter().map(fill).collect()
    }

    /// Returns a pattern in which the placeholders for which `value` has a result are literal text.
    pub(crate) fn bind(&self, value: &dyn Fn(Placeholder) -> Option<String>) -> Pattern {
        let text = self.fill(&|name| value(name).unwrap_or_else(|| format!("{{{}}}", name.name())));
        Template::parse(&text, &Placeholder::ALL).expect("the template is valid").into()
    }
}

/// Text to look for, in which `*` and placeholders match anything up to the next literal text.
///
/// Matching never backtracks, so a match at one position takes linear time.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    /// The text that a match starts with.
    prefix: String,
    /// Each gap, with the placeholder that captures it and the text that ends it.
    gaps: Vec<(Option<Placeholder>, String)>,
}

/// The text that each placeholder of a [`Pattern`] has matched.
pub(crate) struct Captures<'a>(Vec<(Placeholder, &'a str)>);

impl<'a> Captures<'a> {
    pub(crate) fn get(&self, placeholder: Placeholder) -> Option<&'a str> {
        self.0.iter().find(|(own, _)| *own == placeholder).map(|(_, text)| *text)
    }
}

impl From<Template> for Pattern {
    fn from(template: Template) -> Self {
        let (mut gaps, mut capture) = (Vec::new(), None);
        for part in template.0 {
            match part {
                Part::Placeholder(placeholder) => capture = Some(placeholder),
                Part::Text(text) => {
                    gaps.extend(text.split('*').map(|text| (capture.take(), text.to_owned())))
                }
            }
        }
        let prefix = if gaps.is_empty() { String::new() } else { gaps.remove(0).1 };
        Pattern { prefix, gaps }
    }
}

impl Pattern {
    /// Matches the pattern against the start of `text`. A final placeholder captures the rest.
    pub(crate) fn match_start<'a>(&self, text: &'a str) -> Option<Captures<'a>> {
        let (mut rest, mut captures) = (text.strip_prefix(&self.prefix)?, Vec::new());
        for (placeholder, end) in &self.gaps {
            let gap;
            (gap, rest) = if end.is_empty() { (rest, rest) } else { rest.split_once(end)? };
            captures.extend(placeholder.map(|placeholder| (placeholder, gap)));
        }
        Some(Captures(captures))
    }

    /// Returns the match in `text` that starts last.
    pub(crate) fn find<'a>(&self, text: &'a str) -> Option<Captures<'a>> {
        match self.prefix.is_empty() {
            true => self.match_start(text),
            false => {
                text.rmatch_indices(&self.prefix).find_map(|(at, _)| self.match_start(&text[at..]))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Placeholder::{Key, Value};
    use super::*;

    #[test]
    fn only_lowercase_words_in_braces_are_placeholders() {
        let template = Template::parse(r#"{"a":{"key":"{key}"}} {} {x=1}"#, &[Key]).unwrap();
        assert_eq!(template.fill(&|_| "k".into()), r#"{"a":{"key":"k"}} {} {x=1}"#);
        assert_eq!(Template::parse("/{value}", &[Key]).unwrap_err(), "value");
    }

    #[test]
    fn placeholder_captures_up_to_the_next_literal_text() {
        let pattern = |text| Pattern::from(Template::parse(text, &[Value]).unwrap());
        let value =
            |text, response| pattern(text).match_start(response).map(|found| found.get(Value));
        assert_eq!(
            value(r#"200 *"v":"{value}""#, r#"200 {"k":"a","v":"b","w":"c"}"#),
            Some(Some("b"))
        );
        assert_eq!(value("200 {value}", "200 a b"), Some(Some("a b")));
        assert_eq!(value("200", "200 x"), Some(None));
        assert_eq!(value("200", "500 200"), None);
        assert_eq!(value("200 *x*y", "200 yx"), None);
        assert!(pattern("is * leader").find("n1 is the leader now").is_some());
    }
}
