//! The configuration of a server for one run.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use squall_scenario::ClusterOptions;
use squall_system::{Contract, Nanos, NodeId, NodeSet, OpKind};
use squall_trace::{Event, Query};

use crate::calibration::{Calibration, Survey};
use crate::description::{Description, NodeTier};
use crate::exec::PlannedExec;
use crate::monitor::SharedActivity;
use crate::options::KernelOptions;
use crate::stacks::Stacks;
use crate::template::Pattern;

/// The configuration of a [`Server`](crate::Server) in one run.
#[derive(Clone)]
pub(crate) struct Config {
    pub(crate) description: Arc<Description>,
    pub(crate) calibration: Arc<Calibration>,
    pub(crate) seed: u64,
    pub(crate) contract: Contract,
    pub(crate) activity: SharedActivity,
    pub(crate) cluster: ClusterOptions,
    /// The number of nodes, including spares and the nodes of tiers.
    pub(crate) nodes: NodeId,
    pub(crate) initial_members: NodeSet,
    /// How long a client waits for a response in the fault phase.
    pub(crate) request_timeout: Nanos,
    /// Whether the description has a `workload` that this run leaves out.
    pub(crate) skips_workload: bool,
    /// The end of the fault phase.
    pub(crate) faults_until: Nanos,
    /// The events for which the plan's thread stalls wait.
    pub(crate) stall_triggers: Vec<Query>,
    /// The plan's filters that can select log lines.
    pub(crate) log_filters: Vec<Query>,
    pub(crate) options: KernelOptions,
    /// The chosen alternative of each setting.
    pub(crate) settings: Vec<String>,
    pub(crate) kept_data: Option<PathBuf>,
    /// Whether the nodes keep a record of their processes, from which core files can be written.
    pub(crate) writes_cores: bool,
    pub(crate) exec: Option<Rc<PlannedExec>>,
    /// The stacks of the servers after a stall, if the run is recorded.
    pub(crate) stacks: Option<Rc<RefCell<Stacks>>>,
    /// The read-only paths that the programs have used, each with whether it was read, if the run is
    /// being recorded.
    pub(crate) used_paths: Option<Rc<RefCell<BTreeMap<String, bool>>>>,
    /// The IDs of the functions that the nodes have entered, if the run measures that.
    pub(crate) reached_functions: Option<Rc<RefCell<BTreeSet<u64>>>>,
    /// The locations of signatures that the description and the states so far have declared.
    pub(crate) declared_locations: Rc<RefCell<BTreeSet<String>>>,
    /// The record of what the programs do, if this is a trial.
    pub(crate) survey: Option<Survey>,
}

impl Config {
    pub(crate) fn starts_on_previous(&self) -> bool {
        self.options.release == 1
    }

    /// Returns whether one of the plan's thread stalls waits for an event like this.
    pub(crate) fn triggers_stall(&self, event: &Event) -> bool {
        self.stall_triggers.iter().any(|trigger| trigger.matches(event))
    }

    /// Returns whether an assertion, a trigger or a known failure may depend on this log event.
    pub(crate) fn selects_line(&self, event: &Event) -> bool {
        self.log_filters.iter().any(|filter| filter.may_match_pending(event))
    }

    /// Returns a node's tier, or `None` if it is or may become a voter.
    pub(crate) fn tier_of(&self, node: NodeId) -> Option<&NodeTier> {
        self.description.tiers.get(&self.cluster.tier_of(node)?)
    }

    /// Returns whether the clients send their operations to a node.
    pub(crate) fn serves_clients(&self, node: NodeId) -> bool {
        self.cluster.tier_of(node) == self.description.serving_tier()
    }

    /// Returns the port of a node's HTTP interface, if it has one.
    pub(crate) fn port_of(&self, node: NodeId) -> Option<u16> {
        self.tier_of(node).map_or(self.description.port, |tier| tier.port)
    }

    /// Returns the patterns for the line with which a node becomes ready.
    pub(crate) fn ready_lines(&self, node: NodeId) -> &[Pattern] {
        self.tier_of(node).map_or(&self.description.log.ready, |tier| &tier.ready)
    }

    /// Returns whether the description says when a node is ready.
    pub(crate) fn defines_readiness(&self, node: NodeId) -> bool {
        match self.tier_of(node) {
            Some(tier) => !tier.ready.is_empty(),
            None => self.description.defines_readiness(),
        }
    }

    /// Returns whether a node is only ready once it has served a read.
    pub(crate) fn needs_first_read(&self, node: NodeId) -> bool {
        self.calibration.serves_everywhere(OpKind::Get)
            && self.serves_clients(node)
            && !self.defines_readiness(node)
    }
}
