//! While a leader answers reads by its lease, no node leads a later term (*thesis §6.4.1*).
//!
//! That rests on clocks that differ by less than the lease allows for; a scenario that goes
//! beyond has to expect this.

use squall_system::{Note, ReadPath};

use crate::findings::{Findings, NodeNote};
use crate::replica::Replica;
use crate::requests::RequestAtNode;

invariant! {
    /// no node leads a later term while a leader reads by its lease (thesis, 6.4.1)
    "lease" needs LeaseRead {
        /// a node of a later term led while a leader answered reads by its lease
        Deposed = "deposed",
    }
}

/// Checks an answer of the node `replica`; `request` is when it took the request, which is
/// when the lease counted.
pub(crate) fn observe(
    event: NodeNote<'_>,
    request: RequestAtNode,
    replica: &Replica,
    findings: &mut Findings,
) {
    let Note::Read { path: ReadPath::Lease, .. } = *event.note else { return };
    let led = request.led;
    if led.value > replica.term {
        findings.report_of(
            request.id,
            Kind::Deposed,
            &[(led.node, led.seq), (event.node, request.seq), (event.node, event.seq)],
            format!(
                "n{} answered a read by its lease of term {}, and n{} had led term {} before it \
                 was asked",
                event.node, replica.term, led.node, led.value
            ),
        );
    }
}
