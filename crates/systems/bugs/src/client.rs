//! Bugs in client replies and in the deduplication of retries (*thesis §6.3*).

use squall_system::{Request, Role, System};

use crate::Plant;
use crate::planted::Input;
use squall::InjectedBug;
use squall_node::RaftNode;
use squall_node::semantics::Acknowledge;

pub(crate) static FLAWS: &[InjectedBug<Plant>] = &[
    InjectedBug {
        id: "ack-on-propose",
        about: "a write is acknowledged when it is proposed, and may never be committed",
        origin: "etcd raftexample httpapi.go; raft-java's asyncWrite",
        trigger: "a leader loses power or its followers, or a proposal is dropped",
        expected: &["durability", "linearizable"],
        scenario: "crashes",
        max_seeds: 5,
        injection: Plant::Options(|options| options.semantics.acknowledge = Acknowledge::Proposed),
    },
    InjectedBug {
        id: "retry-without-session",
        about: "the session of a request is ignored, so a write that is retried happens twice",
        origin: "Jepsen on jetcd, 2024; thesis 6.3",
        trigger: "a reply is late or lost, and the client retries",
        expected: &["linearizable", "exactly-once"],
        scenario: "chaos",
        max_seeds: 20,
        injection: Plant::Input(forget_session),
    },
    InjectedBug {
        id: "forwarded-without-session",
        about: "a follower forwards requests without their sessions, so one that arrives twice is done twice",
        origin: "thesis 6.3, for the leader's own clients alone",
        trigger: "a forwarded request is copied on its way, or its client asks again",
        expected: &["linearizable", "exactly-once"],
        scenario: "chaos",
        max_seeds: 20,
        injection: Plant::Input(|node, input| {
            if node.view().role != Role::Leader {
                forget_session(node, input);
            }
        }),
    },
    InjectedBug {
        id: "unbounded-uncommitted",
        about: "a leader accepts proposals without limit while nothing can be committed",
        origin: "etcd before f89b06dc6",
        trigger: "there is no quorum for long, and clients keep writing",
        expected: &["liveness"],
        scenario: "overload",
        max_seeds: 5,
        injection: Plant::Options(|options| options.semantics.unbounded_proposals = true),
    },
];

/// Removes the session from a client request.
fn forget_session(_: &RaftNode, input: &mut Input) {
    if let Input::Request { request: Request::Op { session, .. }, .. } = input {
        *session = None;
    }
}
