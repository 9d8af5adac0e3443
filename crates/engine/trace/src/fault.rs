//! What does a fault strike? Data for programs, and one rendering of it for people.

use std::fmt;

use squall_history::Word;
use squall_system::{Admin, NodeId, NodeSet};

use crate::form::{Groups, Links, Settings, SomeNodes, SomeText, fields, verb};
use crate::time::exact_time;

/// Nodes end from outside.
pub const CRASH: &str = "crash";
/// Nodes come back with another setup.
pub const RESTART: &str = "restart";
/// Links are cut.
pub const PARTITION: &str = "partition";
/// Links are cut again and again.
pub const FLAP: &str = "flap";
/// Processes are stopped and go on.
pub const PAUSE: &str = "pause";

fields! {
    /// What a fault strikes, after "the leader" and the like were resolved. What does not apply is
    /// empty.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    FaultDetail {
        /// In which way: how processes end, what disks do, the shape of a partition.
        how: Word = SomeText,
        /// The nodes that it strikes.
        nodes: NodeSet = SomeNodes,
        /// The groups of nodes that it separates.
        groups: Vec<NodeSet> = Groups,
        /// The directed links that it strikes: `n1>n3` is how n3 hears n1.
        links: Vec<(NodeId, NodeId)> = Links,
        /// How strong it is: pairs of a name and a number or a word. The unit is at the end of the
        /// name: `every_ns`, `n1_ppm`.
        settings: Vec<(Word, Setting)> = Settings,
    }
}

/// One setting of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    /// A number, in the unit that the setting's name gives.
    Number(i64),
    /// A word.
    Word(Word),
}

impl FaultDetail {
    /// The detail of a fault that strikes no node in particular.
    #[must_use]
    pub fn new(how: impl Into<Word>) -> Self {
        FaultDetail { how: how.into(), ..FaultDetail::default() }
    }

    /// The detail of a fault that strikes nodes.
    #[must_use]
    pub fn of_nodes(how: impl Into<Word>, nodes: NodeSet) -> Self {
        FaultDetail { nodes, ..FaultDetail::new(how) }
    }

    /// The detail of changes of the cluster: each verb with its node.
    #[must_use]
    pub fn of_changes(how: impl Into<Word>, steps: &[Admin]) -> Self {
        steps.iter().fold(FaultDetail::new(how), |detail, step| match step {
            Admin::Transfer { to } => detail.with_word("transfer", format!("n{to}")),
            Admin::Reconfigure { changes, .. } => changes.iter().fold(detail, |detail, change| {
                detail.with_word(verb(*change), format!("n{}", change.node()))
            }),
        })
    }

    /// Adds a number. The name ends in its unit, if it has one.
    #[must_use]
    pub fn with(mut self, name: impl Into<Word>, value: impl TryInto<i64>) -> Self {
        let value = value.try_into().unwrap_or(i64::MAX);
        self.settings.push((name.into(), Setting::Number(value)));
        self
    }

    /// Adds a word.
    #[must_use]
    pub fn with_word(mut self, name: impl Into<Word>, value: impl Into<Word>) -> Self {
        self.settings.push((name.into(), Setting::Word(value.into())));
        self
    }
}

/// `loss of power of {n2}`, `{n1 n2}|{n3}, every 0.05s`; empty if all fields are.
impl fmt::Display for FaultDetail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups: Vec<String> = self.groups.iter().map(ToString::to_string).collect();
        let links: Vec<String> = self.links.iter().map(|(a, b)| format!("n{a}>n{b}")).collect();
        let is_named = |node| self.settings.iter().any(|(name, _)| is_of(name, node));
        let struck = match (self.nodes.is_empty(), self.how.is_empty()) {
            (false, true) if self.nodes.iter().all(is_named) => String::new(),
            (false, true) => self.nodes.to_string(),
            (false, false) => format!("{} of {}", self.how, self.nodes),
            (true, false) if links.len() == 1 => format!("{} {}", self.how, links[0]),
            (true, false) => self.how.to_string(),
            (true, true) if groups.is_empty() => links.join(" "),
            (true, true) => String::new(),
        };
        let settings = self.settings.iter().map(|(name, value)| setting(name, value));
        let parts = [struck, groups.join("|")].into_iter().chain(settings);
        let parts: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
        f.write_str(&parts.join(", "))
    }
}

/// Whether a setting is that of one node: `n1_ppm`.
fn is_of(setting: &str, node: NodeId) -> bool {
    setting.split_once('_').is_some_and(|(name, _)| name == format!("n{node}"))
}

/// `every 0.05s`, `n1 -20ppm`, `snapshot-every 60`.
fn setting(name: &str, value: &Setting) -> String {
    match (name.rsplit_once('_'), value) {
        (Some((name, "ns")), Setting::Number(nanos)) => {
            let sign = if *nanos < 0 { "-" } else { "" };
            format!("{name} {sign}{}", exact_time(nanos.unsigned_abs()))
        }
        (Some((name, "ppm")), Setting::Number(rate)) => format!("{name} {rate:+}ppm"),
        (_, Setting::Number(number)) => format!("{name} {number}"),
        (_, Setting::Word(word)) => format!("{name} {word}"),
    }
}
