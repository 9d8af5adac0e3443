//! Connects a server's [stream of Raft events](squall_simulator::observer) to its deployment.

use std::rc::Rc;

use serde_json::{Map, Value};
use squall_simulator::observer::{EventStream, Host, Source};
use squall_system::NodeId;
use squall_trace::{EventKind, state};

use super::assertions;
use crate::runner::deployment::Deployment;
use crate::runner::deployment::lifecycle::Lifecycle;
use crate::runner::deployment::readiness::ReadinessStage;

/// Creates the stream for a program of `node`.
pub(super) fn open(deployment: &Rc<Deployment>, node: NodeId) -> EventStream {
    let config = &deployment.config;
    let declared = config.description.raft_events;
    let supplied_voters = declared.supplies_conf().then_some(config.initial_members);
    let source = Source { node, nodes: config.nodes, kinds: declared.listed, supplied_voters };

    let host = Server { deployment: Rc::clone(deployment), node };
    EventStream::new(source, Box::new(host), &deployment.event_records)
}

struct Server {
    deployment: Rc<Deployment>,
    node: NodeId,
}

impl Host for Server {
    fn report(&self, event: EventKind) {
        self.deployment.report(event);
    }

    fn report_failure(&self, name: &str, message: &str) {
        assertions::report_failure(&self.deployment, self.node, name, message);
    }

    fn record_tables(&self, tables: &Map<String, Value>) {
        self.deployment.config.declared_locations.borrow_mut().extend(state::names(tables));
    }

    fn is_ready(&self) -> bool {
        self.deployment.node(self.node).readiness.stage() == ReadinessStage::Ready
    }

    fn is_founder(&self) -> bool {
        let config = &self.deployment.config;
        config.initial_members.contains(self.node)
            && (self.node == 1 || !config.description.start.forms_by_joining)
            && !self.deployment.membership().is_replacement(self.node)
    }

    fn is_running_member(&self, other: NodeId) -> bool {
        self.deployment.membership().members().contains(other)
            && self.deployment.node(other).lifecycle == Lifecycle::Running
    }
}
