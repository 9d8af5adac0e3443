//! Bugs in elections and membership changes (*Raft §5.2 and §6; thesis §4*).

use squall::InjectedBug;
use squall_node::RaftNode;
use squall_system::{BootContext, Halt, HaltReason, NodeSet, StartMode};

use crate::InjectionPoint;
use crate::filter::NodeEffect;

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "join-with-peers",
        description: "a joining node bootstraps itself as if it were an initial member",
        origin: "etcd raftexample before 1b1be43d6",
        trigger: "a node is added",
        expected: &[
            "config-safety",
            "election-safety",
            "log-matching",
            "state-machine-safety",
            "sut",
        ],
        scenario: "membership-storm",
        max_seeds: 20,
        injection: InjectionPoint::Boot(bootstrap_instead_of_join),
    },
    InjectedBug {
        id: "removed-node-stops-early",
        description: "a removed node shuts down before sending its last messages",
        origin: "tikv PR #2184; Squall's built-in node before 8918ac0 and 3f69fa5",
        trigger: "the leader is removed, or the last message to a member is lost",
        expected: &["liveness"],
        scenario: "membership-storm",
        max_seeds: 20,
        injection: InjectionPoint::Effects(halt_on_removal),
    },
    InjectedBug {
        id: "no-prevote-no-checkquorum",
        description: "pre-vote and check-quorum are disabled",
        origin: "the etcd outage at Cloudflare, 2020-11-02",
        trigger: "a one-way or partial partition persists",
        expected: &["spec/pre-vote-skipped", "liveness"],
        scenario: "partial-partitions",
        max_seeds: 20,
        injection: InjectionPoint::Options(|options| {
            options.pre_vote = false;
            options.check_quorum = false;
        }),
    },
    InjectedBug {
        id: "overlapping-conf-changes",
        description: "a membership change is proposed before the previous one has been applied",
        origin: "Ongaro 2015, raft-dev: bug in single-server membership changes; etcd #4203",
        trigger: "the leader changes between two membership changes",
        expected: &["config-safety", "election-safety", "leader-completeness"],
        scenario: "membership-storm",
        max_seeds: 50,
        injection: InjectionPoint::Options(|options| options.semantics.overlapping_changes = true),
    },
    InjectedBug {
        id: "joiner-knows-nobody",
        description: "a membership change entry omits the previous configuration, so a new node that \
             replays the log believes it is the only member",
        origin: "Squall's built-in node before c8c9c58; raft-rs doesn't log the initial members",
        trigger: "a node joins before the log has been compacted",
        expected: &["election-safety", "config-safety", "sut", "log-matching", "liveness"],
        scenario: "grow-and-shrink",
        max_seeds: 10,
        injection: InjectionPoint::Options(|options| options.semantics.bare_changes = true),
    },
];

/// Makes a joining node bootstrap a configuration that consists of itself and all nodes with lower
/// IDs.
fn bootstrap_instead_of_join(boot: BootContext) -> BootContext {
    let start = match boot.start {
        StartMode::Join => {
            StartMode::Bootstrap { voters: NodeSet::first_n(boot.id), learners: NodeSet::EMPTY }
        }
        bootstrap => bootstrap,
    };
    BootContext { start, ..boot }
}

/// Halts the node as soon as it learns of its removal, and drops the messages that it was about to
/// send.
fn halt_on_removal(node: &RaftNode, effects: &mut Vec<NodeEffect>) {
    let members = node.raft_status().members();
    if !members.is_empty() && !members.contains(node.id()) {
        effects.retain(|effect| !matches!(effect, NodeEffect::Send { .. } | NodeEffect::Halt(_)));
        let detail = "removed from the cluster".to_owned();
        effects.push(NodeEffect::Halt(Halt { reason: HaltReason::Removed, detail }));
    }
}
