//! The state that the operator and the nodes of one simulation share.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};

use squall_linux::{Meter, Program, Spin, StoppedProcess};
use squall_posix::fs::FileSystem;
use squall_posix::net::Network;
use squall_simulator::operator::{PlannedStall, Reporter};
use squall_system::{ConfChange, Key, NodeId, NodeSet, Value};
use squall_trace::{EventKind, Excuse};

use super::client_program::ClientProgram;
use super::files;
use crate::calibration::Usage;
use crate::config::Config;
use crate::monitor::Activity;
use crate::operations::{ChangeKind, MemberChange};
use crate::template::Variables;

/// The length up to which a file of the operator can be used in a request.
const MAX_VARIABLE_BYTES: u64 = 64 << 10;

/// The configuration of one simulation, and the records that its machines keep together.
pub(super) struct Deployment {
    pub(super) config: Config,
    pub(super) reporter: Reporter,
    pub(super) meter: Meter,
    /// The files of the operator's machine.
    pub(super) operator_files: RefCell<FileSystem>,
    nodes: RefCell<BTreeMap<NodeId, NodeRecord>>,
    /// The members, if every requested change has been made.
    pub(super) members: Cell<NodeSet>,
    pub(super) writes: RefCell<BTreeMap<(Key, Value), WriteRecord>>,
    /// The assertions that have been reported, each with its result.
    pub(super) assertions: RefCell<BTreeSet<(String, bool)>>,
    /// The excuses that [`excuse_once`](Self::excuse_once) has reported.
    excuses: RefCell<Vec<Excuse>>,
    /// The number of bytes of output that have been reported as events.
    pub(super) logged_bytes: Cell<usize>,
    /// The number of operations that the clients have sent to any node.
    pub(super) requests: Cell<u64>,
}

/// The facts about a node that the operator can see, or that outlast a crash.
#[derive(Default)]
pub(super) struct NodeRecord {
    /// The number of times that the node has booted.
    pub(super) boots: u64,
    pub(super) is_up: bool,
    /// Whether the node must stay off, because it has been removed and would join again by itself.
    pub(super) is_retired: bool,
    /// Whether the server is not running, because it has yet to be admitted or has failed to join.
    pub(super) is_waiting_to_join: bool,
    /// Whether the server has accepted connections since the latest boot.
    pub(super) is_listening: bool,
    /// Whether the server has logged its `ready` line since the latest boot.
    pub(super) has_logged_ready: bool,
    /// The `thread-stall` fault that is active in the latest boot.
    pub(super) stall: Option<PlannedStall>,
    /// The user's command, if it starts at the node's next turn.
    pub(super) guest: Option<Program>,
    /// The server's current spins, apart from those that its trial has accepted.
    pub(super) unusual_spins: Vec<Spin>,
    /// Whether the server has ever performed an operation.
    pub(super) has_served: bool,
    pub(super) has_been_ready: bool,
    /// Whether the node has lost a disk with which it had been ready.
    pub(super) is_replacement: bool,
    /// Whether the node has been forced to be the only member, and has not worked since.
    pub(super) is_recovering: bool,
    /// Whether the running program is `recover-setup`, and not the server.
    pub(super) is_in_recovery_tool: bool,
    /// The latest request to add the node as a learner or to promote it.
    learner_change: Option<ChangeKind>,
    /// Whether the node has last started with the previous release, or `None` before its first start.
    is_on_previous: Option<bool>,
    /// The latest contents of each configuration file.
    pub(super) config_files: BTreeMap<String, String>,
    /// The server's processes at the end of its latest turn, and those that failed in it, if the run writes core files.
    pub(super) processes: Vec<StoppedProcess>,
    /// While the node is down, its client program, with the network in which that has sockets.
    pub(super) parked: Option<(Box<ClientProgram>, Network)>,
}

/// The attempts to write one value to one key.
#[derive(Default)]
pub(super) struct WriteRecord {
    /// The number of attempts that may have taken effect.
    pub(super) unrefused: u64,
    /// The latest response that counted as a refusal.
    pub(super) refusal: String,
}

impl Deployment {
    pub(super) fn new(config: Config, reporter: Reporter, meter: Meter, seed: u64) -> Self {
        Deployment {
            operator_files: RefCell::new(files::create(seed, config.calibration.epoch)),
            members: Cell::new(config.initial_members),
            config,
            reporter,
            meter,
            nodes: RefCell::default(),
            writes: RefCell::default(),
            assertions: RefCell::default(),
            excuses: RefCell::default(),
            logged_bytes: Cell::new(0),
            requests: Cell::new(0),
        }
    }

    pub(super) fn report(&self, event: EventKind) {
        self.reporter.report(event);
    }

    /// Reports an excuse that a server can earn without limit, unless it has already been reported.
    pub(super) fn excuse_once(&self, excuse: Excuse) {
        const MAX_EXCUSES: usize = 1024;

        let mut known = self.excuses.borrow_mut();
        let is_same_rule = |other: &Excuse| other.exemption == excuse.exemption;
        if known.contains(&excuse) || known.len() >= MAX_EXCUSES && known.iter().any(is_same_rule) {
            return;
        }

        known.push(excuse.clone());
        self.report(excuse.into());
    }

    pub(super) fn node(&self, id: NodeId) -> RefMut<'_, NodeRecord> {
        RefMut::map(self.nodes.borrow_mut(), |nodes| nodes.entry(id).or_default())
    }

    /// Returns `true` if a node starts with the previous release. It keeps its release unless a
    /// restart names a `target`, and a new node gets the newest one that another node has.
    pub(super) fn choose_previous_release(&self, id: NodeId, target: Option<u64>) -> bool {
        let is_upgrading =
            self.nodes.borrow().values().any(|record| record.is_on_previous == Some(false));
        let initial = self.config.starts_on_previous() && !is_upgrading;

        let mut record = self.node(id);
        let chosen = target.map(|release| release == 1).or(record.is_on_previous);
        *record.is_on_previous.insert(chosen.unwrap_or(initial))
    }

    /// Forgets the progress of a node that starts on an empty disk.
    pub(super) fn record_new_disk(&self, id: NodeId) {
        let mut record = self.node(id);
        record.has_served = false;
        if std::mem::take(&mut record.has_been_ready) {
            record.is_replacement = true;
            record.learner_change = None;
        }
    }

    /// Records that a node must become the only member, and must then show again that it works.
    pub(super) fn begin_recovery(&self, id: NodeId) {
        self.members.set(NodeSet::from_iter([id]));
        self.nodes.borrow_mut().values_mut().for_each(|record| record.learner_change = None);

        let mut record = self.node(id);
        record.is_recovering = true;
        record.has_served = false;
    }

    /// Records a request, and returns the change that it means for the server. Returns `None` for
    /// the demotion of a voter.
    pub(super) fn request_change(&self, change: ConfChange) -> Option<MemberChange> {
        let node = change.node();
        let mut members = self.members.get();
        let latest = &mut self.node(node).learner_change;
        let is_voter = members.contains(node) && *latest != Some(ChangeKind::AddLearner);

        let kind = match change {
            ConfChange::Remove(_) => ChangeKind::Remove,
            ConfChange::AddVoter(_) if latest.is_none() => ChangeKind::Add,
            ConfChange::AddVoter(_) => *latest.insert(ChangeKind::Promote),
            ConfChange::AddLearner(_) if is_voter => return None,
            ConfChange::AddLearner(_) => *latest.insert(ChangeKind::AddLearner),
        };

        if kind == ChangeKind::Remove {
            members.remove(node);
        } else {
            members.insert(node);
        }
        self.members.set(members);
        Some(MemberChange { node, kind })
    }

    /// Returns the nodes that have last started with the previous release.
    pub(super) fn nodes_on_previous_release(&self) -> NodeSet {
        let nodes = self.nodes.borrow();
        nodes
            .iter()
            .filter(|(_, record)| record.is_on_previous == Some(true))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Ends the parked client programs, which refer to this deployment.
    pub(super) fn close(&self) {
        drop(self.nodes.take());
    }

    /// Calls `fill` with the chosen settings and the operator's current files.
    pub(super) fn with_variables<T>(&self, fill: impl FnOnce(Variables<'_>) -> T) -> T {
        let read_file = |name: &str| {
            let bytes =
                files::read_data_file(&self.operator_files.borrow(), name, MAX_VARIABLE_BYTES)?;
            let text = String::from_utf8_lossy(&bytes).trim().to_owned();
            (!text.is_empty()).then_some(text)
        };
        let cluster = Some(&self.config.cluster);
        fill(Variables { settings: &self.config.settings, cluster, read_file: &read_file })
    }

    /// Updates the record that a monitor shows. Does nothing if there is no monitor.
    pub(super) fn show(&self, update: impl FnOnce(&mut Activity)) {
        self.config.activity.update(update);
    }

    /// Updates the record of a trial. Does nothing in any other run.
    pub(super) fn survey(&self, update: impl FnOnce(&mut Usage)) {
        if let Some(survey) = &self.config.survey {
            update(&mut survey.borrow_mut());
        }
    }
}
