//! The shared table of tests for event filters. The browser tests apply it to the report's script.

use squall_trace::{Event, Query};

const TABLE: &str = include_str!("filters.txt");

/// Returns the events that the filters are applied to.
pub(crate) fn events() -> Vec<Event> {
    let parse = |line| squall_trace::parse_line(line).expect(line).expect("the kind is known");
    TABLE.lines().filter(|line| line.starts_with('{')).map(parse).collect()
}

/// Returns each filter with the numbers of the events that it matches, or `None` if it is invalid.
pub(crate) fn cases() -> impl Iterator<Item = (&'static str, Option<Vec<u64>>)> {
    let is_case = |line: &&str| !line.is_empty() && !line.starts_with(['#', '{']);
    TABLE.lines().filter(is_case).map(|line| {
        let (filter, result) = line.split_once(" =>").expect("a case has a result");
        let numbers = result.split_whitespace().map(|number| number.parse().expect(line));
        (filter, (result != " invalid").then(|| numbers.collect()))
    })
}

#[test]
fn filters_match_the_shared_table() {
    let events = events();
    for (filter, expected) in cases() {
        let found = Query::parse(filter).ok().map(|query| {
            let matches = events.iter().filter(|event| query.matches(event));
            matches.map(|event| event.seq).collect()
        });
        assert_eq!(found, expected, "{filter}");
    }
}
