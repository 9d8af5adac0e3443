//! The state that the operator and the nodes of one simulation share.

pub(super) mod lifecycle;
mod membership;
pub(super) mod readiness;
mod stall;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use squall_linux::{Exit, Kernel, Machine, Meter, Observer, Program, Spin, StoppedProcess};
use squall_posix::fs::FileSystem;
use squall_posix::net::Network;
use squall_simulator::observer::SharedRecords;
use squall_simulator::operator::Reporter;
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::EventKind;

use self::lifecycle::{Lifecycle, Release};
use self::membership::Membership;
use self::readiness::{Milestone, Readiness};
use self::stall::StallControl;
use super::programs::files;
use crate::calibration::Usage;
use crate::config::Config;
use crate::monitor::Activity;
use crate::template::Variables;

/// The length up to which a file of the operator can be used in a request.
const MAX_VARIABLE_BYTES: u64 = 64 << 10;

/// The configuration of one simulation, and the records that its machines keep together.
pub(crate) struct Deployment {
    pub(super) config: Config,
    pub(super) reporter: Reporter,
    pub(super) meter: Meter,
    /// The files of the operator's machine.
    pub(super) operator_files: RefCell<FileSystem>,
    nodes: RefCell<BTreeMap<NodeId, NodeRecord>>,
    membership: RefCell<Membership>,
    pub(super) event_records: Rc<SharedRecords>,
    /// The coverage points that have been reported, each with whether it was reached.
    pub(super) coverage_points: RefCell<BTreeSet<(String, bool)>>,
    /// The number of times that each node has reached each point whose name ends in "snapshot".
    pub(super) snapshot_steps: RefCell<BTreeMap<NodeId, BTreeMap<String, u32>>>,
    /// The number of bytes of output that have been reported as events.
    pub(super) logged_bytes: Cell<usize>,
    /// The number of operations that the clients have sent to any node.
    pub(super) requests: Cell<u64>,
    /// The number of HTTP requests that any machine has sent.
    pub(super) http_requests: Cell<u64>,
}

/// The facts about a node that the operator can see, or that outlast a crash.
#[derive(Default)]
pub(super) struct NodeRecord {
    pub(super) lifecycle: Lifecycle,
    pub(super) readiness: Readiness,
    pub(super) stall: StallControl,
    /// The ways in which child processes have crashed before the server first listened.
    pub(super) early_child_crashes: BTreeSet<Exit>,
    /// The command lines with which the server has listened as the child of a script.
    pub(super) server_command_lines: BTreeSet<Vec<u8>>,
    /// The user's command, if it starts at the node's next turn.
    pub(super) guest: Option<Program>,
    /// The server's current spins, apart from those that its trial has accepted.
    pub(super) unusual_spins: Vec<Spin>,
    /// The release of the node's latest boot, or `None` before its first.
    release: Option<Release>,
    /// The latest contents of each configuration file.
    pub(super) config_files: BTreeMap<String, String>,
    /// The server's processes at the end of its latest turn, and those that failed in it, if the run
    /// writes core files.
    pub(super) processes: Vec<StoppedProcess>,
}

impl NodeRecord {
    /// Marks the node as up, and discards the state of its previous boot.
    pub(super) fn record_boot(&mut self) {
        self.lifecycle = Lifecycle::Running;
        self.readiness.record_boot();
        self.stall = StallControl::default();
        self.processes.clear();
    }

    /// Marks the node as down. Its failed processes remain available for core files.
    pub(super) fn record_shutdown(&mut self) {
        self.lifecycle = Lifecycle::Down;
        self.unusual_spins.clear();
        self.processes.retain(StoppedProcess::has_exited);
    }
}

impl Deployment {
    pub(super) fn new(config: Config, reporter: Reporter, meter: Meter, seed: u64) -> Self {
        Deployment {
            operator_files: RefCell::new(files::create(seed, config.calibration.epoch)),
            membership: RefCell::new(Membership::new(config.initial_members)),
            config,
            reporter,
            meter,
            nodes: RefCell::default(),
            event_records: Rc::default(),
            coverage_points: RefCell::default(),
            snapshot_steps: RefCell::default(),
            logged_bytes: Cell::new(0),
            requests: Cell::new(0),
            http_requests: Cell::new(0),
        }
    }

    /// Returns the time of day at which the run has begun, according to a node's wall clock now.
    pub(super) fn epoch_of(&self, node: NodeId) -> Nanos {
        self.config.calibration.epoch.saturating_add_signed(self.reporter.clock_jumps(node))
    }

    /// Creates a kernel for a node or the operator, which can't reach any other machine yet.
    pub(super) fn new_kernel(
        &self,
        id: NodeId,
        now: Nanos,
        fs: FileSystem,
        seed: u64,
        observer: Rc<RefCell<dyn Observer>>,
    ) -> io::Result<Kernel> {
        let mut kernel = Kernel::new(Machine {
            id,
            user: self.config.description.user,
            epoch: self.epoch_of(id),
            now,
            fs,
            net: Network::new(id, 0, 0),
            seed,
            observer,
            meter: self.meter.clone(),
            mounts: self.config.description.clone(),
        })?;
        kernel.breakpoints.loops = self.config.calibration.spin_loops.clone();
        Ok(kernel)
    }

    pub(super) fn report(&self, event: EventKind) {
        if let EventKind::Sometimes { node, name, reached: true } = &event
            && name.ends_with("snapshot")
        {
            let mut steps = self.snapshot_steps.borrow_mut();
            *steps.entry(*node).or_default().entry(name.to_string()).or_default() += 1;
        }
        self.reporter.report(event);
    }

    /// Counts an event that quotes `text` toward the limits on a run's output.
    pub(super) fn count_output(&self, text: &str) {
        /// The approximate size of an event without its text.
        const EVENT_BYTES: usize = 128;

        self.logged_bytes.update(|bytes| bytes + EVENT_BYTES + text.len());
    }

    pub(super) fn node(&self, id: NodeId) -> RefMut<'_, NodeRecord> {
        RefMut::map(self.nodes.borrow_mut(), |nodes| nodes.entry(id).or_default())
    }

    pub(super) fn membership(&self) -> RefMut<'_, Membership> {
        self.membership.borrow_mut()
    }

    /// Chooses and records the release with which a node boots. A `target` of 1 is the previous one.
    pub(super) fn choose_release(&self, id: NodeId, target: Option<u64>) -> Release {
        // A new node only gets the previous release while no other node has been upgraded.
        let is_before_upgrade =
            self.config.starts_on_previous() && self.nodes_on(Release::Current).is_empty();
        let initial = if is_before_upgrade { Release::Previous } else { Release::Current };

        // A node keeps its release across restarts, unless this one requests another.
        let mut record = self.node(id);
        let release = match (target, record.release) {
            (Some(1), _) => Release::Previous,
            (Some(_), _) => Release::Current,
            (None, Some(installed)) => installed,
            (None, None) => initial,
        };
        record.release = Some(release);
        release
    }

    /// Lets a node that is not a member get its release as a new one does. A cluster that has been
    /// upgraded without it may refuse the previous release.
    pub(super) fn uninstall_previous_release(&self, id: NodeId) {
        self.node(id).release.take_if(|release| *release == Release::Previous);
    }

    /// Returns the nodes that have last booted with `release`.
    pub(super) fn nodes_on(&self, release: Release) -> NodeSet {
        let records = self.nodes.borrow();
        let matching = records.iter().filter(|(_, record)| record.release == Some(release));
        matching.map(|(id, _)| *id).collect()
    }

    /// Forgets the progress of a node that starts on an empty disk.
    pub(super) fn record_new_disk(&self, id: NodeId) {
        self.uninstall_previous_release(id);

        let readiness = &mut self.node(id).readiness;
        self.membership().record_new_disk(id, readiness.has(Milestone::BeenReady));
        readiness.forget(Milestone::Served);
        readiness.forget(Milestone::BeenReady);
    }

    /// Records that a node must become the only member, and must then show again that it works.
    pub(super) fn begin_recovery(&self, id: NodeId) {
        self.membership().begin_recovery(id);
        self.node(id).readiness.forget(Milestone::Served);
    }

    /// Calls `fill` with the chosen settings and the operator's current files.
    pub(super) fn with_variables<T>(&self, fill: impl FnOnce(Variables<'_>) -> T) -> T {
        let read_file = |name: &str| {
            let bytes =
                files::read_data_file(&self.operator_files.borrow(), name, MAX_VARIABLE_BYTES + 1)?;
            if bytes.len() as u64 > MAX_VARIABLE_BYTES {
                return None;
            }

            let text = String::from_utf8_lossy(&bytes).trim().to_owned();
            (!text.is_empty()).then_some(text)
        };
        let cluster = Some(&self.config.cluster);
        let request = self.http_requests.get() + 1;
        fill(Variables { settings: &self.config.settings, cluster, request, read_file: &read_file })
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
