//! The configuration of a server for one run.

use std::path::PathBuf;
use std::sync::Arc;

use squall_system::{Contract, Nanos, NodeId, NodeSet};

use crate::description::Description;
use crate::findings::{Findings, Survey};
use crate::options::KernelOptions;

/// The configuration of a [`Server`](crate::Server) in one run.
#[derive(Clone)]
pub(crate) struct Config {
    pub(crate) description: Arc<Description>,
    pub(crate) findings: Arc<Findings>,
    pub(crate) contract: Contract,
    /// The number of nodes, including spares.
    pub(crate) nodes: NodeId,
    pub(crate) initial_members: NodeSet,
    /// How long a client waits for a response.
    pub(crate) request_timeout: Nanos,
    /// The end of the fault phase.
    pub(crate) faults_until: Nanos,
    pub(crate) options: KernelOptions,
    /// The chosen alternative of each setting.
    pub(crate) settings: Vec<String>,
    pub(crate) kept_data: Option<PathBuf>,
    /// Whether the nodes keep a record of their processes, from which core files can be written.
    pub(crate) writes_cores: bool,
    /// The record of what the programs do, if this is a trial.
    pub(crate) survey: Option<Survey>,
}
