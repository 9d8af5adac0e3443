//! A leader serves lease reads only as long as no leader has been elected in a later term (thesis
//! §6.4.1).
//!
//! Leases rely on bounded clock drift. A scenario that exceeds the bound should expect this
//! violation.

use squall_system::{RaftEvent, RaftTerm, ReadPath};

use crate::replica::Replica;
use crate::requests::ReceivedRequest;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// a leader serves lease reads only while no newer leader exists (thesis §6.4.1)
    Lease needs LeaseRead {
        /// a node served a lease read after a leader was elected in a later term
        Deposed = "deposed" from [READ, ROLE],
    }
}

/// Checks a lease read. The lease must have been valid when the node received `request`, not
/// necessarily when it responded.
pub(crate) fn observe(
    event: NodeEvent<'_>,
    request: ReceivedRequest,
    replica: &Replica,
    violations: &mut ViolationLog,
) {
    let RaftEvent::Read { path: ReadPath::Lease, .. } = *event.raft_event else { return };
    let led = request.leader_term;
    if led.value > replica.term {
        violations.report_for_op(
            request.id,
            Kind::Deposed,
            &[(led.node, led.seq), (event.node, request.seq), (event.node, event.seq)],
            format!(
                "n{} served a lease read in term {}, but n{} had become leader in term {} before \
                 the request arrived",
                event.node,
                RaftTerm(replica.term),
                led.node,
                RaftTerm(led.value)
            ),
        );
    }
}
