//! Structured descriptions of injected faults: their targets and parameters.

use std::fmt;

use squall_history::CowStr;
use squall_history::line::parse_prefixed_number;
use squall_system::options::OptionValue;
use squall_system::{AdminRequest, ConfigOverrides, NodeId, NodeSet};

use crate::codec::{Groups, Links, NonEmptyNodes, NonEmptyText, Settings, action_name, fields};
use crate::text::format_duration;

/// The name of the fault kind that crashes nodes.
pub const CRASH_KIND: &str = "crash";
/// The name of the fault kind that restarts nodes, possibly with different settings.
pub const RESTART_KIND: &str = "restart";
/// The name of the fault kind that blocks network links.
pub const PARTITION_KIND: &str = "partition";
/// The name of the fault kind that repeatedly blocks and restores network links.
pub const FLAP_KIND: &str = "flap";
/// The name of the fault kind that suspends and later resumes processes.
pub const PAUSE_KIND: &str = "pause";
/// The name of the fault kind that changes the rate of clocks.
pub const DRIFT_KIND: &str = "drift";
/// The name of the fault kind that moves clocks forward or backward.
pub const JUMP_KIND: &str = "jump";
/// The name of the fault kind that keeps timers from firing.
pub const TICK_STALL_KIND: &str = "tick-stall";

fields! {
    /// The targets and parameters of a fault, with selectors such as "the leader" resolved to
    /// concrete nodes.
    ///
    /// Fields that don't apply to the fault are empty.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    FaultDetail {
        /// The variant of the fault, such as the type of crash, the disk failure mode or the shape
        /// of a partition.
        how: CowStr = NonEmptyText,
        /// The nodes that the fault targets.
        nodes: NodeSet = NonEmptyNodes,
        /// The groups of nodes that the fault separates from each other.
        groups: Vec<NodeSet> = Groups,
        /// The directed links that the fault affects. `n1>n3` carries messages from n1 to n3.
        links: Vec<(NodeId, NodeId)> = Links,
        /// The parameters of the fault, as name-value pairs. The name of a numeric parameter ends
        /// in its unit, as in `every_ns` or `n1_ppm`.
        settings: Vec<(CowStr, FaultParameter)> = Settings,
    }
}

/// The value of a fault parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultParameter {
    /// A numeric value. The parameter's name ends in the unit, as in `every_ns`.
    Number(i64),
    /// A text value, such as a keyword or a node name.
    Text(CowStr),
}

impl FaultDetail {
    /// Creates a description of a fault that targets no particular node. `how` names the variant of
    /// the fault.
    #[must_use]
    pub fn new(how: impl Into<CowStr>) -> Self {
        FaultDetail { how: how.into(), ..FaultDetail::default() }
    }

    /// Creates a description of a fault that targets `nodes`.
    #[must_use]
    pub fn for_nodes(how: impl Into<CowStr>, nodes: NodeSet) -> Self {
        FaultDetail { nodes, ..FaultDetail::new(how) }
    }

    /// Creates a description of a sequence of admin operations, with one parameter per step, such
    /// as `add-voter n4`.
    #[must_use]
    pub fn for_admin_ops(how: impl Into<CowStr>, steps: &[AdminRequest]) -> Self {
        steps.iter().fold(FaultDetail::new(how), |detail, step| match step {
            AdminRequest::Transfer { to } => detail.with_text("transfer", format!("n{to}")),
            AdminRequest::Reconfigure { changes, .. } => {
                changes.iter().fold(detail, |detail, change| {
                    detail.with_text(action_name(*change), format!("n{}", change.node()))
                })
            }
        })
    }

    /// Returns the voter set that a `restart` fault forces its target nodes to adopt, or `None` if
    /// the fault doesn't override the membership.
    #[must_use]
    pub fn forced_members(&self) -> Option<NodeSet> {
        let setting = self.settings.iter().find(|(name, _)| name == ConfigOverrides::MEMBERS_KEY);
        let (_, FaultParameter::Text(nodes)) = setting? else { return None };
        let node =
            |name| parse_prefixed_number(name, 'n').filter(|id| (1..=NodeSet::MAX).contains(id));
        nodes.trim_matches(['{', '}']).split(' ').map(node).collect()
    }

    /// Returns the integer and boolean settings that a `restart` fault overrides on its target
    /// nodes.
    #[must_use]
    pub fn config_overrides(&self) -> ConfigOverrides {
        let overrides = self.settings.iter().filter_map(|(name, value)| {
            let value = match value {
                FaultParameter::Number(number) => OptionValue::Int((*number).try_into().ok()?),
                FaultParameter::Text(text) => OptionValue::Flag(text.parse().ok()?),
            };
            Some((name.clone(), value))
        });
        ConfigOverrides(overrides.collect())
    }

    /// Adds a numeric parameter. If the value has a unit, `name` must end in it, as in `every_ns`.
    #[must_use]
    pub fn with_number(mut self, name: impl Into<CowStr>, value: impl TryInto<i64>) -> Self {
        let value = value.try_into().unwrap_or(i64::MAX);
        self.settings.push((name.into(), FaultParameter::Number(value)));
        self
    }

    /// Adds a text parameter.
    #[must_use]
    pub fn with_text(mut self, name: impl Into<CowStr>, value: impl Into<CowStr>) -> Self {
        self.settings.push((name.into(), FaultParameter::Text(value.into())));
        self
    }
}

/// Formats the non-empty fields, for example as `{n1 n2}|{n3}, every 50ms`.
impl fmt::Display for FaultDetail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups: Vec<String> = self.groups.iter().map(ToString::to_string).collect();
        let links: Vec<String> = self.links.iter().map(|(a, b)| format!("n{a}>n{b}")).collect();
        let is_named = |node| self.settings.iter().any(|(name, _)| applies_to_node(name, node));
        let affected = match (self.nodes.is_empty(), self.how.is_empty()) {
            (false, true) if self.nodes.iter().all(is_named) => String::new(),
            (false, true) => self.nodes.to_string(),
            (false, false) => format!("{} on {}", self.how, self.nodes),
            (true, false) if links.len() == 1 => format!("{} {}", self.how, links[0]),
            (true, false) if self.settings.iter().any(|(name, _)| *name == self.how) => {
                String::new()
            }
            (true, false) => self.how.to_string(),
            (true, true) if groups.is_empty() => links.join(" "),
            (true, true) => String::new(),
        };
        let settings = self.settings.iter().map(|(name, value)| format_parameter(name, value));
        let parts = [affected, groups.join("|")].into_iter().chain(settings);
        let parts: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
        f.write_str(&parts.join(", "))
    }
}

/// Returns `true` if the parameter named `setting` is specific to `node`. For example, `n1_ppm` is
/// specific to n1.
fn applies_to_node(setting: &str, node: NodeId) -> bool {
    setting.split_once('_').is_some_and(|(name, _)| name == format!("n{node}"))
}

/// Formats a parameter with its unit, for example as `every 50ms`, `n1 -20ppm` or
/// `snapshot-every 60`.
fn format_parameter(name: &str, value: &FaultParameter) -> String {
    match (name.rsplit_once('_'), value) {
        (Some((name, "ns")), FaultParameter::Number(nanos)) => {
            let sign = if *nanos < 0 { "-" } else { "" };
            format!("{name} {sign}{}", format_duration(nanos.unsigned_abs()))
        }
        (Some((name, "ppm")), FaultParameter::Number(rate)) => format!("{name} {rate:+}ppm"),
        (_, FaultParameter::Number(number)) => format!("{name} {number}"),
        (_, FaultParameter::Text(word)) => format!("{name} {word}"),
    }
}
