//! A read that claims to be linearizable is answered from a state that holds all that any node
//! had called committed when the request reached the node that answers (*thesis §6.4*).
//!
//! Clients see a stale read only if the right one of them asks for the right key; this sees every
//! one.
//!
//! Not done here: reads from a node's own state, which promise nothing, and answers that the
//! session table remembered, which are as old as the first attempt.

use squall_system::{Note, ReadPath};

use crate::findings::{Findings, NodeNote};
use crate::requests::RequestAtNode;

invariant! {
    /// a read holds all that was committed when it was asked (thesis, 6.4)
    "read-freshness" needs Read, Commit {
        /// a read was served from a state older than its request
        Stale = "stale",
    }
}

/// Checks an answer; `request` is when the node took the request.
pub(crate) fn observe(event: NodeNote<'_>, request: RequestAtNode, findings: &mut Findings) {
    let Note::Read { path, index, .. } = *event.note else { return };
    let promises = match path {
        ReadPath::Log | ReadPath::ReadIndex | ReadPath::FollowerReadIndex | ReadPath::Lease => true,
        ReadPath::Session | ReadPath::Local => false,
    };
    let committed = request.committed;
    if promises && index < committed.value {
        findings.report_of(
            request.id,
            Kind::Stale,
            &[(committed.node, committed.seq), (event.node, request.seq), (event.node, event.seq)],
            format!(
                "n{} answered a read ({}) from the state at {index}, and n{} had called {} \
                 committed before it was asked",
                event.node,
                path.name(),
                committed.node,
                committed.value
            ),
        );
    }
}
