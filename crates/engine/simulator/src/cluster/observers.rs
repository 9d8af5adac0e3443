//! The host of the events of an application that runs in process, and contains an observer.

use std::rc::Rc;
use std::sync::Arc;

use squall_system::server_contract::ObserverLink;
use squall_system::{Halt, NodeId, NodeSet, RaftEvent, Support};
use squall_trace::{EventKind, abridge};

use super::{Cluster, SimNode};
use crate::observer::{EventStream, Host, SharedRecords, Source};
use crate::plan::initial_voters;
use crate::recorder::instrumentation::Instrumentation;
use crate::world::World;

const MAX_MESSAGE_LETTERS: usize = 600;

/// Returns whether the nodes run in process, and report through an observer.
pub(super) fn is_observed(world: &World<'_>) -> bool {
    world.contract().server.is_black_box && !world.checker().has_operator()
}

/// Creates the link to the observer of a `node` that is starting.
pub(super) fn link(
    world: &World<'_>,
    node: &SimNode,
    shared: &Rc<SharedRecords>,
) -> Box<dyn ObserverLink> {
    let contract = world.contract();
    let kinds = contract.raft_events;
    let source = Source { node: node.id, nodes: world.nodes(), kinds, supplied_voters: None };
    let host = Application {
        node: node.id,
        instrumentation: Arc::clone(&world.instrumentation),
        is_founder: initial_voters(world.plan).contains(node.id) && node.replaced_by.is_none(),
        members: world.roster().members(),
        shared: Rc::clone(shared),
    };
    shared.running.borrow_mut().insert(node.id);

    let mut settings = world.scenario().node;
    node.setup.apply(&mut settings);
    let is_chosen =
        contract.settings.snapshot_every == Support::Honored && settings.snapshot_every > 0;

    Box::new(Link {
        stream: EventStream::new(source, Box::new(host), shared),
        snapshot_entries: is_chosen.then_some(settings.snapshot_every),
    })
}

impl Cluster {
    /// Makes the run a setup error if its nodes have worked, but no observer has reported. The
    /// checks would take that silence for a bug, or would pass without data.
    pub(crate) fn check_observers(&self, world: &mut World<'_>) {
        let has_worked = world.counters_mut().ok > 0 || world.conclusions.has_reached_end;
        if is_observed(world) && has_worked && !self.event_records.has_events.get() {
            let problem = "the contract declares an observer, but no node has reported an event. Check \
                       that the test's build includes the observer, and that any \
                       $SQUALL_RAFT_GROUP names a group that exists";
            world.conclusions.setup_error.get_or_insert_with(|| problem.to_owned());
        }
    }
}

struct Link {
    stream: EventStream,
    snapshot_entries: Option<u64>,
}

impl ObserverLink for Link {
    fn snapshot_entries(&self) -> Option<u64> {
        self.snapshot_entries
    }

    fn end_turn(&mut self, written: &[u8], sent_data: bool) -> (Vec<RaftEvent>, Option<Halt>) {
        const ONLY_PROCESS: i32 = 0;

        self.stream.write(ONLY_PROCESS, written);
        self.stream.end_turn(sent_data)
    }
}

/// One process of a node, with the facts about the cluster at its start.
struct Application {
    node: NodeId,
    instrumentation: Arc<Instrumentation>,
    is_founder: bool,
    members: NodeSet,
    shared: Rc<SharedRecords>,
}

impl Drop for Application {
    fn drop(&mut self) {
        self.shared.running.borrow_mut().remove(self.node);
    }
}

impl Host for Application {
    fn report(&self, event: EventKind) {
        self.instrumentation.push(event);
    }

    fn report_failure(&self, name: &str, message: &str) {
        let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-").into();
        let message = abridge(message, MAX_MESSAGE_LETTERS).into();
        self.report(EventKind::AssertionFailed { node: self.node, name, message });
    }

    /// Returns `true`, because a node in process takes requests from its start.
    fn is_ready(&self) -> bool {
        true
    }

    fn is_founder(&self) -> bool {
        self.is_founder
    }

    fn is_running_member(&self, other: NodeId) -> bool {
        self.members.contains(other) && self.shared.running.borrow().contains(other)
    }
}
