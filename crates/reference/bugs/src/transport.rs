//! Bugs in the transport between nodes.

use squall::InjectedBug;
use squall_node::{Config, RaftNode};
use squall_system::{Nanos, System};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeInput};

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "wrong-crc-accepted",
        description: "corrupt messages are accepted despite a checksum mismatch",
        origin: "Stone and Partridge, When the CRC and TCP Checksum Disagree, 2000",
        trigger: "bits in a message are flipped in transit",
        expected: &["log-matching", "state-machine-safety", "sut", "commit-quorum", "linearizable"],
        scenario: "network-storm",
        max_seeds: 5,
        injection: InjectionPoint::Scenario(|scenario| scenario.net.checksum = false),
    },
    InjectedBug {
        id: "snapshot-loss-unreported",
        description: "the leader isn't told that a snapshot was lost, and waits forever for the follower \
             to install it",
        origin: "etcd raftexample before 2d25f7f3d; etcd #10225",
        trigger: "a snapshot is lost in transit",
        expected: &["liveness"],
        scenario: "snapshot-storm",
        max_seeds: 100,
        injection: InjectionPoint::Filter(|| Box::new(DropsDeliveryReports)),
    },
];

/// A filter that never tells the leader whether a snapshot was delivered, and disables the snapshot
/// timeout.
struct DropsDeliveryReports;

impl EffectFilter for DropsDeliveryReports {
    fn misconfigure(&self, config: &mut Config) {
        config.snapshot_patience = 0;
    }

    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        if !matches!(input, NodeInput::Delivery { .. }) {
            node.handle(now, input, effects);
        }
    }
}
