//! Structured descriptions of injected faults: their kinds, targets and parameters.

use std::fmt;
use std::hash::{Hash, Hasher};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_history::CowStr;
use squall_system::options::OptionValue;
use squall_system::{AdminRequest, ConfigOverrides, NodeId, NodeSet};

use crate::codec::{
    Codec, Flatten, Groups, Links, NonDefault, NonEmptyNodes, NonEmptyText, action_name, codecs,
    fields,
};
use crate::json::Line;

squall_system::named! {
    /// A kind of fault. Scenarios and traces use the same names.
    pub enum FaultKind {
        /// Cuts network links.
        Partition = "partition",
        /// Terminates a node and restarts it later.
        Crash = "crash",
        /// Changes the conditions on network links.
        Links = "links",
        /// Makes a disk fail, slow down or lose data.
        Disk = "disk",
        /// Changes the membership as specified.
        Reconfigure = "reconfigure",
        /// Transfers leadership.
        Transfer = "transfer",
        /// Changes the membership at random.
        Membership = "membership",
        /// Holds back the messages on some links.
        Clog = "clog",
        /// Holds back one message.
        Hold = "hold",
        /// Repeatedly cuts and restores network links.
        Flap = "flap",
        /// Suspends a process and resumes it later.
        Pause = "pause",
        /// Crashes a node repeatedly.
        CrashLoop = "crash-loop",
        /// Kills a node permanently.
        Destroy = "destroy",
        /// Restarts a node with different settings.
        Restart = "restart",
        /// Changes the rate of a clock.
        Drift = "drift",
        /// Moves a clock forward or backward.
        Jump = "jump",
        /// Changes the behavior of clients.
        Load = "load",
        /// Keeps timers from firing.
        TickStall = "tick-stall",
        /// Runs a background task of a server.
        Task = "task",
        /// Keeps one thread of a server from returning from a file operation.
        ThreadStall = "thread-stall",
        /// A `reconfigure`, `transfer` or `membership` fault, as events record it: a sequence of
        /// admin requests.
        Admin = "admin",
        /// Keeps the nodes outside the healed quorum down or isolated.
        Unhealed = "unhealed",
        /// A fault in an imported history that matches none of the other kinds.
        External = "external",
    }
}

impl FaultKind {
    /// The kinds that disturb a node's clock or timers.
    pub const CLOCK: [FaultKind; 3] = [FaultKind::Drift, FaultKind::Jump, FaultKind::TickStall];

    /// The kinds that cut network links.
    pub const CUTS: [FaultKind; 2] = [FaultKind::Partition, FaultKind::Flap];
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum FaultParameter {
    /// A numeric value. The parameter's name ends in the unit, as in `every_ns`.
    Number(i64),
    /// A text value, such as a keyword or a node name.
    Text(CowStr),
    /// A setting that is on or off.
    Flag(bool),
    /// A set of nodes.
    Nodes(
        #[serde(with = "crate::json::node_list")]
        #[schemars(with = "crate::json::NodeList")]
        NodeSet,
    ),
}

impl Hash for FaultParameter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            FaultParameter::Number(number) => ("number", number).hash(state),
            FaultParameter::Text(text) => ("text", text).hash(state),
            FaultParameter::Flag(flag) => ("flag", flag).hash(state),
            FaultParameter::Nodes(nodes) => ("nodes", nodes).hash(state),
        }
    }
}

pub(crate) struct SettingList;

codecs! {
    for SettingList: Vec<(CowStr, FaultParameter)> => Vec<(CowStr, FaultParameter)> { |list| list, |wire| wire }
}

/// Encodes fault parameters, omitting them if there are none.
type Settings = NonDefault<SettingList>;

impl FaultDetail {
    /// The value of [`how`](Self::how) for a fault that stops its nodes gracefully.
    pub const GRACEFUL_STOP: &'static str = "stop";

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

    /// Returns `true` if the fault asks its nodes to stop, instead of crashing them.
    #[must_use]
    pub fn is_graceful_stop(&self) -> bool {
        self.how == FaultDetail::GRACEFUL_STOP
    }

    /// Returns the voter set that a `restart` fault forces its target nodes to adopt, or `None` if
    /// the fault doesn't override the membership.
    #[must_use]
    pub fn forced_members(&self) -> Option<NodeSet> {
        let setting = self.settings.iter().find(|(name, _)| name == ConfigOverrides::MEMBERS_KEY);
        if let (_, FaultParameter::Nodes(nodes)) = setting? { Some(*nodes) } else { None }
    }

    /// Returns the integer and boolean settings that a `restart` fault overrides on its target
    /// nodes.
    #[must_use]
    pub fn config_overrides(&self) -> ConfigOverrides {
        let overrides = self.settings.iter().filter_map(|(name, value)| {
            let value = match value {
                FaultParameter::Number(number) => OptionValue::Int((*number).try_into().ok()?),
                FaultParameter::Flag(flag) => OptionValue::Flag(*flag),
                FaultParameter::Text(_) | FaultParameter::Nodes(_) => return None,
            };
            Some((name.clone(), value))
        });
        ConfigOverrides(overrides.collect())
    }

    /// Adds the settings that a `restart` fault overrides.
    #[must_use]
    pub fn with_overrides(mut self, overrides: &ConfigOverrides) -> Self {
        self.settings.extend(overrides.0.iter().filter_map(|(name, value)| {
            let value = match *value {
                OptionValue::Int(bits) if *name == ConfigOverrides::MEMBERS_KEY => {
                    FaultParameter::Nodes(NodeSet::from_bits(bits))
                }
                OptionValue::Int(number) | OptionValue::Duration(number) => {
                    FaultParameter::Number(number.try_into().unwrap_or(i64::MAX))
                }
                OptionValue::Flag(flag) => FaultParameter::Flag(flag),
                _ => return None,
            };
            Some((name.clone(), value))
        }));
        self
    }

    /// Appends a JSON line that describes this fault as active at the time `at`.
    pub fn write_state(&self, at: u64, fault: crate::FaultId, kind: FaultKind, out: &mut String) {
        Line::write(out, |line| {
            line.field("k", &"fault.state");
            line.field("t", &at);
            line.field("fault", &crate::json::FaultText(fault));
            line.field("kind", &kind.name());
            Flatten::write(&Box::new(self.clone()), "", line);
        });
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
