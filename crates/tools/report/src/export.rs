//! Exports a run for other visualization tools.
//!
//! * [`shiviz`] writes a log with vector clocks, for a space-time diagram.
//! * [`perfetto`] writes a timeline of roles, messages, operations and faults.
//! * [`mermaid`] writes a sequence diagram of the events before a violation, for an issue or a pull
//!   request.

pub mod mermaid;
pub mod perfetto;
pub mod shiviz;

use squall_system::MessageKind;
use squall_trace::{Event, Kind};

/// Returns `true` for timers, heartbeats and disk operations, which would clutter a diagram.
fn is_routine(event: &Event) -> bool {
    let beat = [MessageKind::Heartbeat, MessageKind::HeartbeatResponse];
    matches!(event.kind, Kind::Timer { .. } | Kind::Disk { .. })
        || event.kind.about().message_kind.is_some_and(|kind| beat.contains(&kind))
}

/// Returns the participant at which an event occurs: a node, a client, or `nemesis` for
/// cluster-wide events.
fn host(kind: &Kind) -> String {
    let about = kind.about();
    match (kind, about.message, about.node, about.op) {
        (Kind::Violation { .. }, ..) => "nemesis".to_owned(),
        (Kind::Receive { .. }, Some(message), ..) => format!("n{}", message.to),
        (_, Some(message), ..) => format!("n{}", message.from),
        (Kind::Invoke { id, .. } | Kind::Attempt { id, .. } | Kind::Return { id, .. }, ..) => {
            format!("c{}", id.client)
        }
        (_, _, Some(node), _) => format!("n{node}"),
        (_, _, _, Some(op)) if op.client > 0 => format!("c{}", op.client),
        _ => "nemesis".to_owned(),
    }
}

#[cfg(test)]
mod tests;
