//! Support for openraft 0.9. To get started, implement [`Application`].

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

use std::fmt::Debug;

use ::openraft;
use openraft::error::Fatal;
use openraft::impls::OneshotResponder;
use openraft::{CommittedLeaderId, Config, Entry, RaftTypeConfig, TokioRuntime};
use squall_system::{Halt, HaltReason, NodeId};
use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite};

use crate::Settings;
use crate::tracker::{Ballot, Tracker};
use convert::{has_unique_terms, position};

pub use application::Application;
pub use node::OpenraftSystem;

/// The `openraft::Raft` handle for the application `A`.
pub type Raft<A> = openraft::Raft<<A as Application>::Types>;

/// The ID of a log entry under the openraft type configuration `C`.
pub type LogId<C> = openraft::LogId<<C as RaftTypeConfig>::NodeId>;

type Vote<C> = openraft::Vote<<C as RaftTypeConfig>::NodeId>;
type StoredMembership<C> = openraft::StoredMembership<NodeId, <C as RaftTypeConfig>::Node>;

/// An openraft type configuration that Squall can simulate. This trait is implemented
/// automatically.
///
/// Node IDs must be `u64`, and commands must implement `Clone` and `Debug`. The entry type,
/// responder and async runtime must be openraft's defaults.
pub trait SupportedTypes:
    RaftTypeConfig<
        NodeId = NodeId,
        Node: Send,
        D: Clone + Debug + Send,
        Entry = Entry<Self>,
        SnapshotData: AsyncRead + AsyncWrite + AsyncSeek + Unpin,
        Responder = OneshotResponder<Self>,
        AsyncRuntime = TokioRuntime,
    >
{
}

impl<C> SupportedTypes for C where
    C: RaftTypeConfig<
            NodeId = NodeId,
            Node: Send,
            D: Clone + Debug + Send,
            Entry = Entry<C>,
            SnapshotData: AsyncRead + AsyncWrite + AsyncSeek + Unpin,
            Responder = OneshotResponder<C>,
            AsyncRuntime = TokioRuntime,
        >
{
}

/// Whether this is openraft 0.9. Unlike 0.10, it can't transfer leadership, a leader resumes its
/// term after a restart, and it has all of the bugs that [`crate::Workarounds`] avoids.
const IS_V0_9: bool = true;

async fn start_transfer<A: Application>(_: &Raft<A>, _: NodeId) {}

/// Applies the settings that only this version has.
fn apply_settings(config: &mut Config, settings: &Settings) {
    config.snapshot_max_chunk_size = settings.options.snapshot_chunk_bytes;
}

/// Returns whether pre-vote is enabled. This is always `None`, because openraft 0.9 doesn't support
/// pre-vote.
fn pre_vote(_: &Config) -> Option<bool> {
    None
}

fn committed_leader<C: SupportedTypes>(term: u64, node: NodeId) -> CommittedLeaderId<C::NodeId> {
    CommittedLeaderId::new(term, node)
}

/// Returns the vote of a node that has not voted yet.
fn initial_vote<C: SupportedTypes>(_: NodeId) -> Vote<C> {
    openraft::Vote::default()
}

fn ballot<C: SupportedTypes>(vote: &Vote<C>) -> Ballot {
    let candidate = vote.leader_id.voted_for();
    let term = convert::term::<C>(vote.leader_id.get_term(), candidate.unwrap_or(0));
    Ballot::new(term, candidate, vote.committed)
}

/// Monitors openraft's metrics for two changes that cause no storage calls: a removed leader
/// stepping down, and a fatal error. Returns the halt reason once a fatal error occurs.
async fn watch<A: Application>(raft: &Raft<A>, tracker: &Tracker) -> Halt {
    let mut metrics = raft.server_metrics();
    while metrics.changed().await.is_ok() {
        let metrics = metrics.borrow();
        if metrics.state.is_learner() {
            tracker.step_down(ballot::<A::Types>(&metrics.vote));
        }
    }

    let fatal = raft.metrics().borrow().running_state.clone().err().unwrap_or(Fatal::Stopped);
    let detail = fatal.to_string();
    match fatal {
        // openraft reports this race between two of its tasks as a storage error.
        _ if detail.contains("replication channel closed") => Halt::library_error(&format!(
            "{detail} (a known bug in openraft 0.9, not in the storage)"
        )),
        Fatal::StorageError(_) => Halt { reason: HaltReason::Inconsistent, detail },
        Fatal::Panicked | Fatal::Stopped => Halt::library_error(&detail),
    }
}
