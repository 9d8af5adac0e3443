//! A run as the files of other tools.
//!
//! * [`shiviz`]: a space-time diagram with vector clocks.
//! * [`perfetto`]: a timeline of roles, messages, operations and faults.
//! * [`mermaid`]: a sequence diagram of the last moments, for an issue or a pull request.

pub mod mermaid;
pub mod perfetto;
pub mod shiviz;

use squall_system::MessageKind;
use squall_trace::{Event, Kind};

/// What happens all the time: ticks, heartbeats and the work of disks.
fn is_routine(event: &Event) -> bool {
    let beat = [MessageKind::Heartbeat, MessageKind::HeartbeatResponse];
    matches!(event.kind, Kind::Timer { .. } | Kind::Disk { .. })
        || event.kind.about().message_kind.is_some_and(|kind| beat.contains(&kind))
}

/// Where an event happens: at a node, at a client, or in the world (`nemesis`).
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
