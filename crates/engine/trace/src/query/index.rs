//! An index that finds the few filters, among thousands, that an event could match.
//!
//! A generated script may have a filter for every commit index, such as `k:raft.commit index:>=500`.
//! Testing each event against all of them would make a run quadratic. But a filter that has rejected one
//! event for its index will reject the next too, unless that has an index of at least 500. So the index
//! files the filter under this *requirement*, and only returns it for the events that meet that. If such
//! an event fails another of the filter's requirements, the filter moves there. SAT solvers watch
//! their clauses in the same way (Moskewicz et al., "Chaff", 2001).
//!
//! A requirement is a range of numbers. Ranges of similar widths are kept together, sorted by their
//! starts. Those that contain a number then start at most one width below it, so a lookup takes
//! logarithmic time for each width in use, plus the time for its results.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::hash_name;

use super::{Number, Predicate, Query, Range};
use crate::event::{Event, EventKind};

/// A number that an event may have. An ID is reduced to one number, which other IDs may share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Field {
    Number(Number),
    Op,
    Message,
    Fault,
}

impl Field {
    /// Returns this field's values in `event`. Only a violation has several, since it lists operations.
    fn values(self, event: &Event) -> impl Iterator<Item = u64> {
        let value = match self {
            Field::Number(number) => number.of(event),
            Field::Op => event.kind.subject().op.map(|op| op.number),
            Field::Message => event.kind.subject().message.map(|message| message.number),
            Field::Fault => event.kind.subject().fault.map(|fault| hash_name(fault.as_str())),
        };
        let listed = match (self, &event.kind) {
            (Field::Op, EventKind::Violation { found }) => &found.ops[..],
            _ => &[],
        };
        value.into_iter().chain(listed.iter().map(|op| op.number))
    }
}

/// A range in which an event must have a value to match a filter.
#[derive(Clone, Copy, Debug)]
struct Requirement {
    field: Field,
    range: Range,
}

impl Requirement {
    fn of(test: &Predicate) -> Option<Requirement> {
        let (field, value) = match *test {
            Predicate::Number(number, range) => {
                return Some(Requirement { field: Field::Number(number), range });
            }
            Predicate::Op(op) => (Field::Op, op.number),
            Predicate::Message(message) => (Field::Message, message.number),
            Predicate::Fault(fault) => (Field::Fault, hash_name(fault.as_str())),
            _ => return None,
        };
        Some(Requirement { field, range: Range { from: value, to: value } })
    }

    fn is_met_by(self, event: &Event) -> bool {
        self.field.values(event).any(|value| self.range.contains(Some(value)))
    }

    fn group(self) -> Group {
        let width = self.range.to.saturating_sub(self.range.from);
        let max_width = width.checked_next_power_of_two().unwrap_or(u64::MAX);
        Group { field: self.field, max_width }
    }
}

/// The key of the requirements that are kept together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    field: Field,
    /// An upper bound on the difference between the ends of each range.
    max_width: u64,
}

/// A set of filters, which finds those that an event could match. The caller owns the filters, and
/// gives each a number.
#[derive(Debug, Default)]
pub struct QueryIndex {
    /// The filters that are returned for every event.
    unfiled: BTreeSet<usize>,
    /// The requirement under which each of the other filters is filed.
    filed: BTreeMap<usize, Requirement>,
    /// The filed filters, by the start of their range.
    groups: BTreeMap<Group, BTreeSet<(u64, usize)>>,
}

impl QueryIndex {
    /// Adds a new `filter`, which is returned for every event until it has rejected one.
    pub fn insert(&mut self, filter: usize) {
        self.unfiled.insert(filter);
    }

    /// Removes a `filter`, if the index has it.
    pub fn remove(&mut self, filter: usize) {
        self.unfiled.remove(&filter);

        let Some(requirement) = self.filed.remove(&filter) else { return };
        let group = requirement.group();
        let starts = self.groups.get_mut(&group).expect("a filed filter is in its group");
        starts.remove(&(requirement.range.from, filter));
        if starts.is_empty() {
            self.groups.remove(&group);
        }
    }

    /// Files a `filter` under a requirement of its `query` that `event` doesn't meet, if there is one.
    pub fn learn_from(&mut self, filter: usize, query: &Query, event: &Event) {
        let positive = query.terms.iter().filter(|term| term.expected);
        let mut requirements = positive.filter_map(|term| Requirement::of(&term.test));
        let Some(unmet) = requirements.find(|requirement| !requirement.is_met_by(event)) else {
            return;
        };

        self.remove(filter);
        self.filed.insert(filter, unmet);
        self.groups.entry(unmet.group()).or_default().insert((unmet.range.from, filter));
    }

    /// Fills `found` with every filter that could match `event`, in ascending order. It may also get
    /// some that don't.
    pub fn find(&self, event: &Event, found: &mut Vec<usize>) {
        found.clear();
        found.extend(&self.unfiled);

        for (group, starts) in &self.groups {
            for value in group.field.values(event) {
                let lowest = value.saturating_sub(group.max_width);
                let near = starts.range((lowest, 0)..=(value, usize::MAX));
                found.extend(near.map(|(_, filter)| filter));
            }
        }

        found.sort_unstable();
        found.dedup();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use squall_system::RaftEvent;

    use super::*;
    use crate::line::arbitrary::event;

    fn commit(index: u64) -> Event {
        let kind = EventKind::Raft { node: 1, raft_event: RaftEvent::Commit { index } };
        Event { seq: index, at: index, cause: Event::NO_CAUSE, kind }
    }

    /// Returns an index of `queries`, each of which has been shown `event`.
    fn index_after(queries: &[Query], event: &Event) -> QueryIndex {
        let mut index = QueryIndex::default();
        for (filter, query) in queries.iter().enumerate() {
            index.insert(filter);
            index.learn_from(filter, query, event);
        }
        index
    }

    fn find(index: &QueryIndex, event: &Event) -> Vec<usize> {
        let mut found = Vec::new();
        index.find(event, &mut found);
        found
    }

    /// Returns filters that `event` matches, with a condition on each of its numbers and IDs.
    fn filters_for(event: &Event, slack: u64) -> Vec<Query> {
        let about = event.kind.subject();
        let mut texts = vec![format!("t:{}ns", event.at)];
        texts.extend(about.op.map(|op| format!("op:{op}")));
        texts.extend(about.message.map(|message| format!("msg:{message}")));
        texts.extend(about.fault.map(|fault| format!("fault:\"{fault}\"")));
        if let EventKind::Violation { found } = &event.kind {
            texts.extend(found.ops.iter().map(|op| format!("op:{op}")));
        }

        for (key, number) in
            [("seq", Number::Seq), ("term", Number::Term), ("index", Number::Index)]
        {
            let Some(value) = number.of(event) else { continue };
            let low = value.saturating_sub(slack);
            let ranges = [format!("{value}"), format!("{low}..{value}"), format!(">={low}")];
            texts.extend(ranges.map(|range| format!("{key}:{range}")));
        }
        texts.iter().filter_map(|text| Query::parse(text).ok()).collect()
    }

    #[test]
    fn event_only_meets_the_filters_whose_range_it_has_reached() {
        for (condition, expected) in
            [("index:N", vec![2]), ("index:>=N", vec![0, 1, 2]), ("seq:N..N9", vec![0, 1, 2])]
        {
            let text = |n: u64| condition.replace('N', &(n * 10).to_string());
            let queries = Vec::from_iter((1..=1000).map(|n| Query::parse(&text(n)).unwrap()));
            let index = index_after(&queries, &commit(1));
            assert_eq!(find(&index, &commit(30)), expected, "{condition}");
        }
    }

    #[test]
    fn filter_moves_on_to_the_requirement_that_still_holds_it_back() {
        let queries = [Query::parse("t:>=10ns index:>=500").unwrap()];
        let mut index = index_after(&queries, &commit(1));
        assert!(find(&index, &commit(9)).is_empty());
        assert_eq!(find(&index, &commit(10)), [0]);

        index.learn_from(0, &queries[0], &commit(10));
        assert!(find(&index, &commit(499)).is_empty());
        assert_eq!(find(&index, &commit(500)), [0]);

        index.remove(0);
        assert!(find(&index, &commit(500)).is_empty());
    }

    #[test]
    fn negated_condition_is_no_requirement() {
        let index = index_after(&[Query::parse("-index:5").unwrap()], &commit(1));
        assert_eq!(find(&index, &commit(6)), [0]);
    }

    proptest! {
        #[test]
        fn every_matching_filter_is_found(earlier in event(), event in event(), slack in 0..70_u64) {
            let queries = filters_for(&event, slack);
            let found = find(&index_after(&queries, &earlier), &event);
            for (filter, query) in queries.iter().enumerate() {
                prop_assert!(found.contains(&filter) || !query.matches(&event), "{}", query.as_str());
            }
        }
    }
}
