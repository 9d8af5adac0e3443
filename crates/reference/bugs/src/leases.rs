//! Bugs in leader leases (*thesis §6.4.1*).

use raft::eraftpb::MessageType;
use squall::InjectedBug;
use squall_node::{Config, RaftNode};
use squall_system::{Nanos, ReadMode, Role, System};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeInput};
use crate::reads::force_read_mode;

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "lease-read-drift",
        description: "the leader serves lease reads although clock drift is unbounded",
        origin: "a warning in raft-rs's read_only.rs; etcd-io/raft #166",
        trigger: "the leader's clock runs slower than the lease assumes",
        expected: &["spec/lease-expired", "linearizable", "read-freshness", "lease"],
        scenario: "clock-storm",
        max_seeds: 200,
        injection: InjectionPoint::Filter(|| Box::new(LeaseReads)),
    },
    InjectedBug {
        id: "vote-within-lease",
        description: "a node grants a vote while the leader's lease is still valid, because the node has \
             restarted or no longer knows the leader",
        origin: "Squall's built-in node before c8c9c58; the check_quorum lease in raft-rs",
        trigger: "a node restarts or sees a higher term, and an election follows before the lease \
             expires",
        expected: &[
            "spec/vote-despite-leader",
            "spec/vote-after-restart",
            "lease",
            "read-freshness",
            "linearizable",
        ],
        scenario: "lease-reads",
        max_seeds: 600,
        injection: InjectionPoint::Input(bypass_lease),
    },
    InjectedBug {
        id: "lease-over-transfer",
        description: "the leader keeps its lease during a leadership transfer or a membership change",
        origin: "Squall's built-in node before c8c9c58; etcd-io/raft #166",
        trigger: "the old leader serves reads after transferring leadership, before its lease expires",
        expected: &["spec/lease-expired", "lease", "read-freshness", "linearizable"],
        scenario: "lease-reads",
        max_seeds: 100,
        injection: InjectionPoint::Options(|options| {
            options.semantics.lease_outlives_changes = true
        }),
    },
];

/// Makes the leader serve every read from its lease, even in scenarios with unbounded clock drift.
struct LeaseReads;

impl EffectFilter for LeaseReads {
    fn configure(&self, config: &mut Config) {
        // Leases depend on check-quorum.
        config.leases |= config.check_quorum;
    }

    fn handle(&mut self, node: &mut RaftNode, now: Nanos, mut input: NodeInput, effects: &Effects) {
        if node.raft_status().role == Role::Leader {
            force_read_mode(ReadMode::Lease, &mut input);
        }
        node.handle(now, input, effects);
    }
}

/// Lets a vote request bypass the leader lease check if the receiving node has no known leader.
fn bypass_lease(node: &RaftNode, input: &mut NodeInput) {
    if let NodeInput::Message { message, .. } = input {
        let kind = message.get_msg_type();
        let is_vote_request =
            matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        if is_vote_request && node.raft_status().leader == raft::INVALID_ID {
            // Disguise the request as part of a leadership transfer, which is exempt from the
            // lease.
            message.context = raft::CAMPAIGN_TRANSFER.into();
        }
    }
}
