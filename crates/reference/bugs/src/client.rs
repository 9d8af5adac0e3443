//! Bugs in client replies and in the deduplication of retries (*thesis §6.3*).

use squall::InjectedBug;
use squall_node::RaftNode;
use squall_node::semantics::AckMode;
use squall_system::{Request, Role};

use crate::InjectionPoint;
use crate::filter::NodeInput;

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "ack-on-propose",
        description: "a write is acknowledged as soon as it is proposed, although it may never commit",
        origin: "etcd raftexample httpapi.go; raft-java's asyncWrite",
        trigger: "the leader crashes or loses its quorum, or a proposal is dropped",
        expected: &["durability", "linearizable"],
        scenario: "crashes",
        max_seeds: 5,
        injection: InjectionPoint::Options(|options| {
            options.semantics.acknowledge = AckMode::Proposed
        }),
    },
    InjectedBug {
        id: "retry-without-session",
        description: "client sessions are ignored, so a retried write is applied twice",
        origin: "Jepsen's 2024 analysis of jetcd; Raft thesis §6.3",
        trigger: "a reply is late or lost, and the client retries",
        expected: &["linearizable", "exactly-once"],
        scenario: "chaos",
        max_seeds: 20,
        injection: InjectionPoint::Input(strip_session),
    },
    InjectedBug {
        id: "forwarded-without-session",
        description: "followers strip the client session from forwarded requests, so a duplicate request \
             is applied twice",
        origin: "an incomplete implementation of client sessions (Raft thesis §6.3)",
        trigger: "a forwarded request is duplicated by the network or retried by the client",
        expected: &["linearizable", "exactly-once"],
        scenario: "chaos",
        max_seeds: 20,
        injection: InjectionPoint::Input(|node, input| {
            if node.raft_status().role != Role::Leader {
                strip_session(node, input);
            }
        }),
    },
    InjectedBug {
        id: "unbounded-uncommitted",
        description: "a leader accepts unlimited proposals while it is unable to commit",
        origin: "etcd before f89b06dc6",
        trigger: "clients keep writing while the cluster has no quorum for a long time",
        expected: &["liveness"],
        scenario: "overload",
        max_seeds: 5,
        injection: InjectionPoint::Options(|options| options.semantics.unbounded_proposals = true),
    },
];

/// Removes the session from a client request.
fn strip_session(_: &RaftNode, input: &mut NodeInput) {
    if let NodeInput::Request { request: Request::Op { session, .. }, .. } = input {
        *session = None;
    }
}
