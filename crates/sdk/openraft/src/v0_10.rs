//! Support for openraft 0.10. To get started, implement [`Application`].

#[path = "shared/application.rs"]
mod application;
#[path = "shared/convert.rs"]
mod convert;
mod network;
#[path = "shared/node.rs"]
mod node;
#[path = "shared/observed.rs"]
mod observed;
#[path = "shared/server.rs"]
mod server;
mod storage;
#[path = "shared/summary.rs"]
mod summary;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::type_config::alias::{
    CommittedLeaderIdOf, DefaultEntryOf, EntryPayloadOf, LogIdOf, StoredMembershipOf, VoteOf,
};
use openraft::vote::{RaftLeaderId, RaftVote};
use openraft::{ChangeMembers, Config, Membership, RaftTypeConfig, TokioRuntime};
use openraft_0_10 as openraft;
use squall_system::options::MILLISECOND;
use squall_system::{Halt, HaltReason, NodeId};

use crate::Settings;
use crate::tracker::{Ballot, Tracker};
use convert::{has_unique_terms, position};

pub use application::Application;
pub use node::OpenraftSystem;
pub use observed::ObservedStateMachine;

/// The `openraft::Raft` handle for the application `A`.
///
/// Squall wraps the application's state machine in its own type, so code that accepts this handle
/// must be generic over the state machine.
pub type Raft<A> = openraft::Raft<<A as Application>::Types, ObservedStateMachine<A>>;

/// The ID of a log entry under the openraft type configuration `C`.
pub type LogId<C> = LogIdOf<C>;

type Vote<C> = VoteOf<C>;
type StoredMembership<C> = StoredMembershipOf<C>;
type NodeOf<C> = <C as RaftTypeConfig>::Node;

/// An openraft type configuration that Squall can simulate. This trait is implemented
/// automatically.
///
/// Node IDs and terms must be `u64`. The membership, entry and payload types and the async runtime
/// must be openraft's defaults, and its `single-threaded` feature must be disabled.
pub trait SupportedTypes:
    RaftTypeConfig<
        NodeId = NodeId,
        Term = u64,
        Node: Default,
        Membership = Membership<NodeId, NodeOf<Self>>,
        MembershipEdit = ChangeMembers<NodeId, NodeOf<Self>>,
        Payload = EntryPayloadOf<Self>,
        Entry = DefaultEntryOf<Self>,
        AsyncRuntime = TokioRuntime,
    >
{
}

impl<C> SupportedTypes for C where
    C: RaftTypeConfig<
            NodeId = NodeId,
            Term = u64,
            Node: Default,
            Membership = Membership<NodeId, NodeOf<C>>,
            MembershipEdit = ChangeMembers<NodeId, NodeOf<C>>,
            Payload = EntryPayloadOf<C>,
            Entry = DefaultEntryOf<C>,
            AsyncRuntime = TokioRuntime,
        >
{
}

const IS_V0_9: bool = false;

async fn start_transfer<A: Application>(raft: &Raft<A>, to: NodeId) {
    // If the library has shut down, the transfer times out.
    let _ = raft.trigger().transfer_leader(to).await;
}

/// Applies the settings that only this version has.
fn apply_settings(config: &mut Config, Settings { portable, options, .. }: &Settings) {
    config.enable_pre_vote = Some(portable.pre_vote);
    config.max_append_entries = Some(options.write_entries_max);
    config.api_batch_linger_ms = Some(options.batch_linger.div_ceil(MILLISECOND));

    config.api_channel_size = options.small_channels.then_some(1);
    config.notification_channel_size = config.api_channel_size;
    config.state_machine_channel_size = config.api_channel_size;

    config.enable_unbounded_state_machine_buffer = Some(options.unbounded_apply_buffer);
    config.broadcast_submitted_on_append = Some(options.replicate_on_append);

    // The two intervals together must be shorter than the election timeout.
    let slack = config.election_timeout_min - config.heartbeat_interval;
    config.heartbeat_min_interval = options.suppress_heartbeats.then_some(slack / 2);

    // The library rejects a shorter interval.
    let probe_interval = 2 * config.election_timeout_max;
    config.quorum_loss_probe_interval = options.probe_lost_quorum.then_some(probe_interval);

    config.enable_leader_restore = Some(options.restore_leader);
    config.enable_relaxed_read = Some(options.relaxed_reads);
}

/// Returns whether pre-vote is enabled, or `None` if the application has left it unset.
fn pre_vote(config: &Config) -> Option<bool> {
    config.enable_pre_vote
}

fn committed_leader<C: SupportedTypes>(term: u64, node: NodeId) -> CommittedLeaderIdOf<C> {
    C::LeaderId::new(term, node).to_committed()
}

/// Returns the vote of a node that has not voted yet.
fn initial_vote<C: SupportedTypes>(node: NodeId) -> Vote<C> {
    Vote::<C>::from_leader_id(C::LeaderId::new(0, node), false)
}

fn ballot<C: SupportedTypes>(vote: &Vote<C>) -> Ballot {
    let leader = vote.leader_id();
    let term = convert::term::<C>(leader.term(), *leader.node_id());
    Ballot::new(term, Some(*leader.node_id()), vote.is_committed())
}

/// Monitors openraft's metrics for two changes that cause no storage calls: a removed leader
/// stepping down, and a fatal error. Returns the halt reason once a fatal error occurs.
async fn watch<A: Application>(raft: &Raft<A>, tracker: &Tracker) -> Halt {
    let mut metrics = raft.server_metrics();
    while metrics.changed().await.is_ok() {
        let metrics = metrics.borrow_watched();
        if metrics.state.is_learner() {
            tracker.step_down(ballot::<A::Types>(&metrics.vote));
        }
    }

    match raft.metrics().borrow_watched().running_state.clone().err().unwrap_or(Fatal::Stopped) {
        Fatal::StorageError(error) => {
            Halt { reason: HaltReason::Inconsistent, detail: error.to_string() }
        }
        fatal => Halt::library_error(&fatal),
    }
}
