//! Text with placeholders such as `{ip}`: templates that are filled in, and patterns that are
//! matched.
//!
//! Braces that don't enclose a lowercase word are ordinary text, so JSON needs no escaping. So is
//! a shell's `${name}`.

use squall_posix::net::address_of;
use squall_scenario::{ClusterOptions, TierName};
use squall_system::{NodeId, NodeSet};

squall_system::named! {
    /// A name that can appear in braces.
    pub enum Placeholder {
        /// The node's ID, from 1.
        Id = "id",
        /// The node's position, from 0.
        Index = "index",
        /// The node's IPv4 address.
        Ip = "ip",
        /// The number of initial members.
        Nodes = "nodes",
        /// The `member` template for each initial member, joined with `separator`.
        Cluster = "cluster",
        /// The entries of `{cluster}` for all members but the node itself.
        Peers = "peers",
        /// The addresses of the voters that owe an answer to the final check, separated by commas.
        Healthy = "healthy",
        /// The directory that contains the description.
        Here = "here",
        /// The number of seconds for which faults will go on.
        Seconds = "seconds",
        /// A number that no other HTTP request of the run has.
        Request = "request",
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
        /// The version of a key, which a compare-and-swap sends instead of the expected value.
        Version = "version",
        /// A part of a replica's digest.
        Digest = "digest",
        /// The server's own name for a member.
        Member = "member",
        /// A Raft term.
        Term = "term",
    }
}

impl Placeholder {
    /// The placeholders that a node's commands and files can contain.
    pub(crate) const OF_COMMANDS: [Self; 7] =
        [Self::Id, Self::Index, Self::Ip, Self::Nodes, Self::Cluster, Self::Peers, Self::Here];

    fn is_value(self) -> bool {
        matches!(self, Placeholder::Value | Placeholder::ValueBase64)
    }
}

/// The name that stands for the initial voters where that of a tier could be.
pub(crate) const VOTERS: &str = "voters";

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Placeholder(Placeholder),
    /// The chosen alternative of the setting at this position.
    Setting(usize),
    /// The contents of a file in the operator's directory.
    File(String),
    /// The addresses of a tier's nodes or of the initial voters.
    Addresses(Option<TierName>, AddressList),
}

/// The form in which a template lists the addresses of a tier.
#[derive(Clone, Copy, Debug)]
enum AddressList {
    /// All addresses, separated by commas.
    All,
    /// All addresses with this port, separated by commas.
    WithPort(u16),
    /// The address of the first node.
    First,
}

/// The names that a template may contain.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scope<'a> {
    pub(crate) placeholders: &'a [Placeholder],
    pub(crate) settings: &'a [String],
    /// The tiers whose addresses are allowed besides those of the [`VOTERS`], or `None` if no
    /// addresses are.
    pub(crate) tiers: Option<&'a [TierName]>,
    /// Whether `{file:NAME}` is allowed.
    pub(crate) has_files: bool,
}

impl Scope<'_> {
    /// Returns the part that `{name}` stands for, or `None` if the name is not in this scope.
    fn resolve(&self, name: &str) -> Option<Part> {
        if let Some(placeholder) = Placeholder::named(name)
            && self.placeholders.contains(&placeholder)
        {
            return Some(Part::Placeholder(placeholder));
        }
        if let Some(position) = self.settings.iter().position(|setting| setting == name) {
            return Some(Part::Setting(position));
        }
        match file_name(name) {
            Some(file) if self.has_files => Some(Part::File(file.to_owned())),
            _ => self.resolve_addresses(name),
        }
    }

    /// Resolves `TIER`, `TIER:PORT` or `TIER:first`.
    fn resolve_addresses(&self, name: &str) -> Option<Part> {
        let (name, list) = match name.split_once(':') {
            Some((name, "first")) => (name, AddressList::First),
            Some((name, port)) => (name, AddressList::WithPort(port.parse().ok()?)),
            None => (name, AddressList::All),
        };

        let tier = self.tiers?.iter().copied().find(|tier| tier.as_str() == name);
        let is_known = tier.is_some() || name == VOTERS;
        is_known.then_some(Part::Addresses(tier, list))
    }
}

impl<'a> From<&'a [Placeholder]> for Scope<'a> {
    fn from(placeholders: &'a [Placeholder]) -> Self {
        Scope { placeholders, ..Scope::default() }
    }
}

/// The values of settings, addresses and files in one run.
#[derive(Clone, Copy)]
pub(crate) struct Variables<'a> {
    pub(crate) settings: &'a [String],
    pub(crate) cluster: Option<&'a ClusterOptions>,
    /// The number of the next HTTP request.
    pub(crate) request: u64,
    pub(crate) read_file: &'a dyn Fn(&str) -> Option<String>,
}

impl Variables<'_> {
    pub(crate) const NONE: Variables<'static> =
        Variables { settings: &[], cluster: None, request: 0, read_file: &|_| None };

    fn addresses(&self, tier: Option<TierName>, list: AddressList) -> String {
        let cluster = self.cluster.expect("a template with addresses is filled in for a run");
        let nodes = tier.map_or(NodeSet::first_n(cluster.nodes), |tier| cluster.nodes_of(tier));

        let (count, port) = match list {
            AddressList::All => (nodes.len(), String::new()),
            AddressList::WithPort(port) => (nodes.len(), format!(":{port}")),
            AddressList::First => (1, String::new()),
        };
        let addresses = nodes.iter().take(count).map(|node| format!("{}{port}", address_of(node)));
        addresses.collect::<Vec<_>>().join(",")
    }
}

/// The name of a file that a template needs, and that the operator's directory doesn't have yet.
#[derive(Clone, Debug, thiserror::Error)]
#[error("no program of the operator has written the file `{0}`, or it exceeds 64 KiB")]
pub(crate) struct MissingFile(pub(crate) String);

/// Text in which placeholders are replaced by values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Template(Vec<Part>);

/// Returns whether `text` has the form of a placeholder's or a setting's name.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase())
        && text.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | ':' | '-'))
}

fn file_name(text: &str) -> Option<&str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    text.strip_prefix("file:").filter(|name| !name.is_empty() && name.chars().all(is_allowed))
}

impl Template {
    /// Creates a template without placeholders.
    pub(crate) fn literal(text: String) -> Self {
        Template(vec![Part::Text(text)])
    }

    /// Parses a template. Returns the first name that is not in `scope`, if any.
    pub(crate) fn parse<'a>(text: &'a str, scope: Scope<'_>) -> Result<Self, &'a str> {
        let mut parts = Vec::new();
        let mut start = 0;
        for (at, _) in text.match_indices('{') {
            let Some((name, _)) = text[at + 1..].split_once('}') else { break };
            if text[..at].ends_with('$') || !is_name(name) && file_name(name).is_none() {
                continue;
            }

            let part = scope.resolve(name).ok_or(name)?;
            parts.extend([Part::Text(text[start..at].to_owned()), part]);
            start = at + name.len() + "{}".len();
        }

        parts.push(Part::Text(text[start..].to_owned()));
        Ok(Template(parts))
    }

    pub(crate) fn contains(&self, placeholders: &[Placeholder]) -> bool {
        self.0
            .iter()
            .any(|part| matches!(part, Part::Placeholder(used) if placeholders.contains(used)))
    }

    /// Returns the positions of the settings that the template contains.
    pub(crate) fn settings(&self) -> impl Iterator<Item = usize> {
        self.0.iter().filter_map(|part| match part {
            Part::Setting(position) => Some(*position),
            _ => None,
        })
    }

    pub(crate) fn fill(
        &self,
        variables: Variables<'_>,
        value: &dyn Fn(Placeholder) -> String,
    ) -> Result<String, MissingFile> {
        let fill = |part: &Part| match part {
            Part::Text(text) => Ok(text.clone()),
            Part::Placeholder(Placeholder::Request) => Ok(variables.request.to_string()),
            Part::Placeholder(placeholder) => Ok(value(*placeholder)),
            Part::Setting(position) => Ok(variables.settings[*position].clone()),
            Part::Addresses(tier, list) => Ok(variables.addresses(*tier, *list)),
            Part::File(name) => {
                (variables.read_file)(name).ok_or_else(|| MissingFile(name.clone()))
            }
        };
        self.0.iter().map(fill).collect()
    }

    /// Fills a template that can contain nothing but placeholders.
    pub(crate) fn fill_placeholders(&self, value: &dyn Fn(Placeholder) -> String) -> String {
        self.fill(Variables::NONE, value).expect("the template contains no file")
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
        self.all(placeholder).next()
    }

    pub(crate) fn all(&self, placeholder: Placeholder) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(captured, _)| *captured == placeholder).map(|(_, text)| *text)
    }
}

impl From<Template> for Pattern {
    fn from(template: Template) -> Self {
        let mut gaps = Vec::new();
        let mut capture = None;
        for part in template.0 {
            match part {
                Part::Placeholder(placeholder) => capture = Some(placeholder),
                Part::Text(text) => {
                    gaps.extend(text.split('*').map(|text| (capture.take(), text.to_owned())))
                }
                Part::Setting(_) | Part::File(_) | Part::Addresses(..) => {
                    unreachable!("a pattern has no variables")
                }
            }
        }

        let prefix = if gaps.is_empty() { String::new() } else { gaps.remove(0).1 };
        Pattern { prefix, gaps }
    }
}

impl Pattern {
    /// Returns a pattern in which the placeholders for which `value` has a result are literal text.
    pub(crate) fn bind(&self, value: &dyn Fn(Placeholder) -> Option<String>) -> Pattern {
        let mut bound = Pattern { prefix: self.prefix.clone(), gaps: Vec::new() };
        for (placeholder, end) in &self.gaps {
            match placeholder.and_then(value) {
                Some(text) => {
                    let literal = bound.gaps.last_mut().map_or(&mut bound.prefix, |(_, end)| end);
                    literal.extend([text.as_str(), end]);
                }
                None => bound.gaps.push((*placeholder, end.clone())),
            }
        }
        bound
    }

    /// Returns the pieces of text that the pattern requires, in their order.
    pub(crate) fn literal_pieces(&self) -> Vec<String> {
        let ends = self.gaps.iter().map(|(_, end)| end);
        std::iter::once(&self.prefix).chain(ends).cloned().collect()
    }

    /// Returns the length of the text that the pattern requires.
    pub(crate) fn literal_len(&self) -> usize {
        self.prefix.len() + self.gaps.iter().map(|(_, end)| end.len()).sum::<usize>()
    }

    /// Matches the pattern against the start of `text`. A final placeholder captures the rest.
    pub(crate) fn match_start<'a>(&self, text: &'a str) -> Option<Captures<'a>> {
        let mut rest = text.strip_prefix(&self.prefix)?;
        let mut captures = Vec::new();
        for (placeholder, end) in &self.gaps {
            let gap;
            (gap, rest) = if end.is_empty() { (rest, rest) } else { rest.split_once(end)? };
            // Values are never empty, so an empty text must have another meaning.
            if gap.is_empty() && placeholder.is_some_and(Placeholder::is_value) {
                return None;
            }
            captures.extend(placeholder.map(|placeholder| (placeholder, gap)));
        }
        Some(Captures(captures))
    }

    /// Returns the match in `text` that starts last.
    pub(crate) fn find<'a>(&self, text: &'a str) -> Option<Captures<'a>> {
        if self.prefix.is_empty() {
            return self.match_start(text);
        }

        // If the earliest start leaves no room for the rest, no later one does. Trying each of them
        // would take quadratic time in a long line.
        self.match_start(&text[text.find(&self.prefix)?..])?;
        text.rmatch_indices(&self.prefix).find_map(|(at, _)| self.match_start(&text[at..]))
    }
}

/// Returns the value of `{id}`, `{index}` or `{ip}` for a node, or `None` for any other placeholder.
pub(crate) fn describe_node(node: NodeId, placeholder: Placeholder) -> Option<String> {
    match placeholder {
        Placeholder::Id => Some(node.to_string()),
        Placeholder::Index => Some(node.checked_sub(1)?.to_string()),
        Placeholder::Ip => Some(address_of(node).to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Placeholder::{Key, Value};
    use super::*;

    #[test]
    fn only_lowercase_words_in_braces_are_placeholders() {
        let parse = |text| Template::parse(text, [Key][..].into());
        let template = parse(r#"{"a":{"key":"{key}"}} {} {x=1} ${x}"#).unwrap();
        let filled = template.fill_placeholders(&|_| "k".into());
        assert_eq!(filled, r#"{"a":{"key":"k"}} {} {x=1} ${x}"#);
        assert_eq!(parse("/{value}").unwrap_err(), "value");
        assert_eq!(parse("{file:token}").unwrap_err(), "file:token");
    }

    #[test]
    fn placeholder_captures_up_to_the_next_literal_text() {
        let pattern = |text| Pattern::from(Template::parse(text, [Value][..].into()).unwrap());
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
        let bound = pattern("*<{value}>*!").bind(&|_| Some("a*".to_owned()));
        assert!(bound.match_start("<b> <a*> !").is_some() && bound.match_start("<ab>!").is_none());
        assert!(pattern("is * leader").find("n1 is the leader now").is_some());
    }
}
