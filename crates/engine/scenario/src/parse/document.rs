use serde_json::{Value, json};

use super::codec::Section as _;
use super::draw;
use super::settings::write_option;
use crate::expect::expect_document;
use crate::faults::{LinkOptions, fault_document, swarm_document};
use crate::scenario::Scenario;
use crate::workload::op_document;

impl Scenario {
    /// Serializes the whole scenario, including default values, as a JSON document that
    /// [`crate::parse_scenario`] reads back unchanged.
    #[must_use]
    pub fn to_document(&self) -> Value {
        let situations: Vec<&str> =
            self.required_coverage.iter().map(|known| known.name()).collect();
        let mut fields = json!({
            "name": self.name,
            "about": self.description,
            "profile": self.profile.name(),
            "cluster": self.cluster.document(),
            "node": self.node.document(),
            "workload": self.workload.document(),
            "op": self.workload.script.iter().map(op_document).collect::<Vec<_>>(),
            "net": self.net.document(),
            "disk": self.disk.document(),
            "budget": self.budget.document(),
            "swarm": self.swarm.iter().map(swarm_document).collect::<Vec<_>>(),
            "fault": self.faults.iter().map(fault_document).collect::<Vec<_>>(),
            "require": { "situations": situations },
            "limits": self.limits.document(),
            "expect": expect_document(&self.expect, self.recovery),
        });
        for (key, value) in self.system_options.iter() {
            fields["node"][key] = write_option(value).into();
        }
        if !self.links.is_empty() {
            fields["net"]["link"] = self.links.iter().map(LinkOptions::document).collect();
        }
        if !self.draws.is_empty() {
            fields["draw"] = draw::document(&self.draws);
        }
        if !self.excuse.is_empty() {
            fields["excuse"] = json!(self.excuse);
        }
        if let Some(flaw) = &self.flaw {
            fields["flaw"] = flaw.as_str().into();
        }
        if let Some(sut) = &self.sut {
            fields["sut"] = sut.as_str().into();
        }
        fields
    }
}
