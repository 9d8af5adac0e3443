//! Limits the number of events in an HTML report.
//!
//! Rare events, such as elections, faults and client operations, are kept for the whole run.
//! Frequent ones, such as messages and disk writes, are kept only in a window around the violation.

use squall_system::Note;
use squall_trace::text::time;
use squall_trace::{Event, Kind};

/// The maximum number of events that an HTML report contains.
pub const EVENTS_MAX: usize = 200_000;

/// The selection of events for a report.
pub(crate) struct Elided {
    /// Whether each event is kept.
    pub(crate) stays: Vec<bool>,
    /// A notice that describes the omitted events, or an empty string if there are none.
    pub(crate) banner: String,
}

/// Selects at most `limit` events. `focus` is the index of the event at which the run failed, and
/// `inspect` is a command that prints all events.
pub(crate) fn elide(events: &[Event], moment: usize, most: usize, inspect: &str) -> Elided {
    if events.len() <= most {
        return Elided { stays: vec![true; events.len()], banner: String::new() };
    }
    let mut stays: Vec<bool> = events.iter().map(|event| !is_frequent(&event.kind)).collect();
    let rare = stays.iter().filter(|stays| **stays).count();
    if rare > most {
        // Even the rare events exceed the limit, so drop the earliest ones.
        stays.iter_mut().filter(|stays| **stays).take(rare - most).for_each(|stays| *stays = false);
    }
    let frequent: Vec<usize> =
        (0..events.len()).filter(|at| is_frequent(&events[*at].kind)).collect();
    let room = most.saturating_sub(rare).min(frequent.len());
    // Put four fifths of the window before the violation.
    let before = frequent.partition_point(|at| *at <= moment);
    let first = before.saturating_sub(room / 5 * 4).min(frequent.len() - room);
    let window = &frequent[first..first + room];
    window.iter().for_each(|at| stays[*at] = true);
    let missing = events.len() - stays.iter().filter(|stays| **stays).count();
    let kept = match (window.first(), window.last()) {
        (Some(from), Some(to)) => {
            format!("are here from {} to {} only", time(events[*from].at), time(events[*to].at))
        }
        _ => "are not here".to_owned(),
    };
    let banner = format!(
        "Of {} events, {missing} are left out: messages, disk writes and entries of the log {kept}. \
         All of them: {inspect}",
        events.len()
    );
    Elided { stays, banner }
}

/// Returns `true` for routine events, which make up most of a long run.
fn is_frequent(kind: &Kind) -> bool {
    match kind {
        Kind::Note { note, .. } => !matches!(
            note,
            Note::Role { .. }
                | Note::Vote { .. }
                | Note::Conf { .. }
                | Note::SnapshotInstalled { .. }
        ),
        Kind::Disk { error, .. } => error.is_none(),
        Kind::Send { .. }
        | Kind::Receive { .. }
        | Kind::Drop { .. }
        | Kind::Duplicate { .. }
        | Kind::Corrupt { .. }
        | Kind::Timer { .. }
        | Kind::Attempt { .. }
        | Kind::Request { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_trace::Phase;

    /// Returns a run in which every tenth event is rare.
    fn events(count: u64) -> Vec<Event> {
        let kind = |seq: u64| match seq % 10 {
            0 => Kind::Phase { name: Phase::Storm },
            _ => Kind::Timer { node: 1, timer: "tick".into() },
        };
        (0..count)
            .map(|seq| Event { seq, at: seq, cause: Event::NO_CAUSE, kind: kind(seq) })
            .collect()
    }

    #[test]
    fn what_is_rare_stays_and_the_rest_around_the_moment() {
        let events = events(1000);
        let elided = elide(&events, 700, 300, "look");
        let kept: Vec<usize> = (0..1000).filter(|at| elided.stays[*at]).collect();
        assert_eq!(kept.len(), 300);
        assert!((0..1000).step_by(10).all(|at| elided.stays[at]));
        assert!((600..720).all(|at| elided.stays[at]));
        assert!(elided.banner.contains("700 are left out") && elided.banner.ends_with("look"));
    }

    #[test]
    fn the_end_is_never_cut() {
        let elided = elide(&events(1000), 999, 50, "look");
        assert_eq!(elided.stays.iter().filter(|stays| **stays).count(), 50);
        assert!(elided.stays[990]);
    }

    #[test]
    fn a_short_run_is_whole() {
        let elided = elide(&events(30), 3, 30, "look");
        assert!(elided.stays.iter().all(|stays| *stays) && elided.banner.is_empty());
    }
}
