//! Limits the number of events in an HTML report.
//!
//! Rare events, such as elections, faults and client operations, are kept for the whole run.
//! Frequent ones, such as messages and disk writes, are kept only for a period around the
//! violation. That period ends soon after it, because a run can continue for long after it has
//! failed, and rendering those events would take most of the time.

use squall_system::RaftEvent;
use squall_trace::text::format_time;
use squall_trace::{Event, EventKind};

/// The maximum number of events that an HTML report contains.
pub(crate) const MAX_REPORT_EVENTS: usize = 200_000;

/// The maximum number of frequent events after the violation that a report contains.
const MAX_LATER_EVENTS: usize = 2_000;

/// The result of choosing which events to include in a report.
pub(crate) struct Elided {
    /// For each event of the run, whether the report includes it.
    pub(crate) keep: Vec<bool>,
    /// A notice that describes the omitted events, or an empty string if there are none.
    pub(crate) banner: String,
}

/// Chooses at most `limit` events to include in a report. `focus` is the index of the event at
/// which the run failed. `inspect` is a shell command that prints all events, which is quoted in
/// the notice about omitted events.
pub(crate) fn elide_events(events: &[Event], focus: usize, limit: usize, inspect: &str) -> Elided {
    let mut keep: Vec<bool> = events.iter().map(|event| !is_frequent(&event.kind)).collect();
    let rare = keep.iter().filter(|keep| **keep).count();
    if rare > limit {
        // Even the rare events exceed the limit, so drop the earliest ones.
        keep.iter_mut().filter(|keep| **keep).take(rare - limit).for_each(|keep| *keep = false);
    }

    let window = choose_frequent_events(events, focus, limit.saturating_sub(rare));
    window.iter().for_each(|at| keep[*at] = true);

    let shown = keep.iter().filter(|keep| **keep).count();
    if shown == events.len() {
        return Elided { keep, banner: String::new() };
    }

    let kept = match (window.first(), window.last()) {
        (Some(from), Some(to)) => {
            format!(
                "are shown only between {} and {}",
                format_time(events[*from].at),
                format_time(events[*to].at)
            )
        }
        _ => "are not shown".to_owned(),
    };
    let earliest = match keep.iter().position(|keep| *keep) {
        Some(first) if rare > limit => {
            format!("it starts at {}, and ", format_time(events[first].at))
        }
        _ => String::new(),
    };
    let banner = format!(
        "This report has {shown} of the run's {} events: {earliest}routine ones, such as messages, \
         requests, timers, disk writes, log entries and log lines, {kept}. To see all events, run: \
         {inspect}",
        events.len()
    );
    Elided { keep, banner }
}

/// Returns the indexes of at most `room` consecutive frequent events around the index `focus`.
fn choose_frequent_events(events: &[Event], focus: usize, room: usize) -> Vec<usize> {
    let mut frequent: Vec<usize> =
        (0..events.len()).filter(|at| is_frequent(&events[*at].kind)).collect();
    let before = frequent.partition_point(|at| *at <= focus);
    frequent.truncate(before + MAX_LATER_EVENTS);

    // Take at least four fifths of the frequent events from before the violation.
    let room = room.min(frequent.len());
    let first = before.saturating_sub(room / 5 * 4).min(frequent.len() - room);
    frequent.truncate(first + room);
    frequent.drain(..first);
    frequent
}

/// Returns `true` for routine events, which make up most of a long run.
fn is_frequent(kind: &EventKind) -> bool {
    match kind {
        EventKind::Raft { raft_event, .. } => !matches!(
            raft_event,
            RaftEvent::Role { .. }
                | RaftEvent::Vote { .. }
                | RaftEvent::Conf { .. }
                | RaftEvent::SnapshotInstalled { .. }
        ),
        EventKind::Disk { error, .. } => error.is_none(),
        EventKind::SyncStart { .. }
        | EventKind::StorageCall { .. }
        | EventKind::StorageReturn { succeeded: true, .. }
        | EventKind::Log { .. }
        | EventKind::WriteBack { .. }
        | EventKind::Send { .. }
        | EventKind::Receive { .. }
        | EventKind::Drop { .. }
        | EventKind::Duplicate { .. }
        | EventKind::Corrupt { .. }
        | EventKind::Timer { .. }
        | EventKind::Attempt { .. }
        | EventKind::Request { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_trace::Phase;

    /// Returns `count` test events, in which every tenth is of a rare kind that reports always
    /// include.
    fn events(count: u64) -> Vec<Event> {
        let kind = |seq: u64| match seq % 10 {
            0 => EventKind::Phase { name: Phase::Faults },
            _ => EventKind::Timer { node: 1, timer: "tick".into() },
        };
        (0..count)
            .map(|seq| Event { seq, at: seq, cause: Event::NO_CAUSE, kind: kind(seq) })
            .collect()
    }

    #[test]
    fn keeps_rare_events_and_window_around_violation() {
        let events = events(1000);
        let elided = elide_events(&events, 700, 300, "look");
        let kept: Vec<usize> = (0..1000).filter(|at| elided.keep[*at]).collect();
        assert_eq!(kept.len(), 300);
        assert!((0..1000).step_by(10).all(|at| elided.keep[at]));
        assert!((600..720).all(|at| elided.keep[at]));
        assert!(elided.banner.contains("has 300 of") && elided.banner.ends_with("look"));
    }

    #[test]
    fn keeps_latest_events_when_rare_ones_exceed_limit() {
        let elided = elide_events(&events(1000), 999, 50, "look");
        assert_eq!(elided.keep.iter().filter(|keep| **keep).count(), 50);
        assert!(elided.keep[990]);
        assert!(elided.banner.contains("it starts at "), "{}", elided.banner);
    }

    #[test]
    fn frequent_events_long_after_the_violation_are_omitted() {
        let elided = elide_events(&events(10_000), 1_000, MAX_REPORT_EVENTS, "look");
        assert!(elided.keep[..3_000].iter().all(|keep| *keep));
        assert!((4_000..10_000).all(|at| elided.keep[at] == (at % 10 == 0)));
        assert!(elided.banner.contains("has 3900 of"), "{}", elided.banner);
    }

    #[test]
    fn short_run_is_not_elided() {
        let elided = elide_events(&events(30), 3, 30, "look");
        assert!(elided.keep.iter().all(|keep| *keep) && elided.banner.is_empty());
    }
}
