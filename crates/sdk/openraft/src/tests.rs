//! Tests of the observer's tracker. They are in a file of their own, because applications copy that one.

use crate::observer::{
    Ballot, Config, Entry, Event, EventFile, MachineState, Members, Position, Recovered, Reporter,
    Role, Sink, Term, Tracker, sort_key,
};

fn position(term: u64, index: u64) -> Position<u64> {
    Position { term: Term::new(term, None), index }
}

fn voters(ids: &[u64]) -> Members<u64> {
    Members { voters: ids.to_vec(), outgoing: Vec::new(), learners: Vec::new() }
}

/// Returns a log that was purged up to entry 2 (term 2) and continues with entries of the given terms.
/// The voters are 1 and 2, until entry 4 removes the latter.
fn recovered(terms: &[u64], applied: Position<u64>, config: u64) -> Recovered<u64> {
    let entries = (3..).zip(terms).map(|(index, &term)| Entry {
        position: position(term, index),
        digest: 0,
        members: (index == 4).then(|| voters(&[1])),
    });
    let config = Config { index: config, members: voters(&[1, 2]) };
    let machine = MachineState { applied, config, contents: None.into() };
    let entries = entries.collect();
    Recovered { ballot: Ballot::NONE, commit: 0, purged: position(2, 2), entries, machine }
}

fn validate(terms: &[u64], applied: u64, config: u64) -> Result<(), String> {
    validate_at(terms, position(2, applied), config)
}

fn validate_at(terms: &[u64], applied: Position<u64>, config: u64) -> Result<(), String> {
    recovered(terms, applied, config).validate()
}

#[test]
fn consistent_state_is_accepted() {
    for (applied, config) in [(0, 0), (3, 1), (4, 4), (9, 7)] {
        assert_eq!(validate(&[2, 2, 3], applied, config), Ok(()));
    }
}

#[test]
fn membership_that_may_conflict_with_an_installed_snapshot_is_ignored() {
    let snapshot = position(3, 6);
    assert_eq!(validate_at(&[2, 2], snapshot, 1), Ok(()));
    assert!(validate_at(&[2, 2, 3], snapshot, 1).unwrap_err().contains("entry 4 replaced"));
}

#[test]
fn entry_from_an_earlier_term_names_truncate() {
    let error = validate(&[2, 3, 2], 2, 1).unwrap_err();
    assert!(error.contains("entry 5 (term 2) after entry 4 (term 3)"), "{error}");
    assert!(validate(&[1], 2, 1).unwrap_err().contains("`truncate`"));
}

#[test]
fn missing_or_stale_membership_names_applied_state() {
    let error = validate(&[], 2, 0).unwrap_err();
    assert!(error.contains("`applied_state`") && error.contains("no membership"), "{error}");
    let error = validate(&[2, 2], 4, 1).unwrap_err();
    assert!(error.contains("of entry 1, which entry 4 replaced"), "{error}");
}

/// Records the events that these tests examine.
impl Sink<u64> for &mut Vec<String> {
    fn report(&mut self, event: Event<'_, u64>) {
        self.push(match event {
            Event::Recovered { state, .. } => format!("recovered after {}", state.purged.index),
            Event::Conf(config) => format!("conf {} {:?}", config.index, config.members.voters),
            Event::Persisted { last_index, .. } => format!("persisted {last_index}"),
            Event::Apply { position, contents } => {
                format!("apply {} {:?}", position.index, contents.digest)
            }
            Event::SnapshotTaken(last) => format!("snapshot {}", last.index),
            Event::Compact { first_index } => format!("compact {first_index}"),
            _ => return,
        });
    }
}

/// Returns the events of node 2, if it recovers `state` and then takes the `steps`.
fn events(state: Recovered<u64>, steps: fn(&mut Tracker<u64, &mut Vec<String>>)) -> Vec<String> {
    let mut events = Vec::new();
    steps(&mut Tracker::new(2, state, true, &mut events));
    events
}

#[test]
fn state_machine_ahead_of_the_log_replaces_it() {
    let first_event = |applied| events(recovered(&[2, 2], applied, 1), |_| {}).remove(0);
    assert_eq!(first_event(position(2, 4)), "recovered after 2");
    assert_eq!(first_event(position(2, 5)), "recovered after 5");
    assert_eq!(first_event(position(3, 3)), "recovered after 3");
}

#[test]
fn truncation_restores_the_earlier_configuration() {
    let events = events(recovered(&[2, 2], position(2, 2), 1), |node| node.truncate_after(3));
    assert_eq!(events[1..], ["conf 1 [1, 2]", "conf 4 [1]", "conf 1 [1, 2]"]);
}

#[test]
fn flush_of_truncated_entries_does_not_cover_their_replacements() {
    let events = events(recovered(&[], position(2, 2), 1), |node| {
        let entry = |term| Entry { position: position(term, 3), digest: 0, members: None };
        let replaced = node.append([entry(2)].into_iter());
        node.truncate_after(2);
        let replacement = node.append([entry(3)].into_iter());
        node.flushed(replaced);
        node.flushed(replacement);
    });
    assert_eq!(events[3..], ["persisted 2", "persisted 3"]);
}

#[test]
fn snapshot_of_an_unfinished_batch_is_reported_after_it() {
    let events = events(recovered(&[2, 2], position(2, 2), 1), |node| {
        node.begin_apply(4);
        node.snapshot_taken(position(2, 3));
        // No batch explains this one, so Squall must see that it is ahead.
        node.snapshot_taken(position(2, 5));
        node.applied(&[position(2, 3), position(2, 4)], Some(7).into());
    });
    assert_eq!(events[3..], ["snapshot 5", "apply 3 None", "apply 4 Some(7)", "snapshot 3"]);
}

#[test]
fn purge_is_reported_after_the_unfinished_batch_only_if_a_snapshot_covers_it() {
    let covered = events(recovered(&[2, 2], position(2, 2), 1), |node| {
        node.begin_apply(3);
        node.snapshot_taken(position(2, 3));
        node.purge(position(2, 3));
        node.applied(&[position(2, 3)], None.into());
    });
    assert_eq!(covered[3..], ["apply 3 None", "snapshot 3", "compact 4"]);

    let beyond = events(recovered(&[2, 2], position(2, 2), 1), |node| {
        node.begin_apply(3);
        node.snapshot_taken(position(2, 3));
        node.purge(position(2, 4));
    });
    assert_eq!(beyond[3..], ["compact 5"]);
}

#[test]
fn restarted_leader_resumes_unless_its_removal_is_committed() {
    let role = |commit, resumes_term| {
        let ballot = Ballot::new(Term::new(2, None), Some(2), true);
        let state = Recovered { ballot, commit, ..recovered(&[2, 2], position(2, 2), 1) };
        Tracker::new(2, state, resumes_term, &mut Vec::new()).role()
    };
    assert_eq!(role(3, true), Role::Leader);
    assert_eq!(role(4, true), Role::Follower);
    assert_eq!(role(3, false), Role::Follower);
}

#[test]
fn sort_keys_have_the_order_of_their_ids() {
    fn check<N: Ord + std::hash::Hash>(ids: &[N]) {
        assert!(ids.is_sorted());
        let keys: Vec<_> = ids.iter().map(sort_key).collect();
        assert!(keys.is_sorted_by(|one, next| one < next), "{keys:?}");
    }

    check(&[9, 10, 255, 256, 1 << 63, u64::MAX]);
    check(&[1, 256, 1 << 64, u128::MAX]);
    check(&["", "n1", "n10", "n9", "é"]);
    check(&[[0_u8, 255], [1, 0]]);
    check(&[("a", 300_u16), ("ab", 2), ("ab", 256)]);
    check(&[None, Some(1_u32), Some(256)]);
}

#[test]
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it needs a real file")]
fn late_commit_of_an_inherited_entry_waits_for_the_leaders_own_or_its_step_down() {
    let kinds = |next: fn(&Reporter<u64>)| {
        let file = tempfile::NamedTempFile::new().unwrap();
        let ballot = Ballot::new(Term::new(3, None), Some(1), true);
        let state = Recovered { ballot, ..recovered(&[2, 3], position(2, 2), 1) };
        let reporter = Reporter::start(1, state, true, EventFile::new(file.reopen().unwrap()));
        let start = std::fs::read_to_string(file.path()).unwrap().len();

        reporter.commit_late(3);
        reporter.track(|tracker| tracker.applied(&[position(2, 3)], None.into()));
        reporter.track(|tracker| tracker.vote_saved());
        next(&reporter);

        let lines = std::fs::read_to_string(file.path()).unwrap();
        let kinds = lines[start..].lines().filter_map(|line| line.split('"').nth(3));
        kinds.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(kinds(|_| {}), "persisted");
    assert_eq!(kinds(|node| node.commit_late(4)), "persisted commit apply commit");
    assert_eq!(kinds(|node| _ = node.track(Tracker::step_down)), "persisted role commit apply");
}
