//! Detection of filters that cannot match any event of a run.
//!
//! The absence of a match only means something if a match was possible. `k:raft.role "is leadr"`
//! never matches because of a typo, and `type:Vote` never matches if the system doesn't classify
//! its messages. [`Query::check_satisfiable`] rejects the filters that can't match in any run, and a
//! [`FilterAudit`] finds those that can't match in a particular one. Both are conservative: a
//! condition that merely happens not to be met is accepted.

use std::collections::BTreeSet;
use std::mem::discriminant;

use squall_history::client::workload_number;
use squall_history::{ClientName, OpId};
use squall_system::{
    ClientId, EffectKind, EntryKind, MessageKind, Nanos, NodeSet, RaftEvent, RaftEventKinds,
    ReadPath, Role,
};

use super::{Candidate, KIND_NAMES, Number, Predicate, Query, QueryError};
use crate::event::{CrashKind, Event, EventKind, Phase};
use crate::subject::FaultId;
use crate::text::{describe_event, format_time};

/// The nodes, clients and planned faults of a run.
#[derive(Clone, Debug, Default)]
pub struct RunSize {
    /// The number of nodes, including learners and spares.
    pub nodes: u64,
    /// The number of built-in clients.
    pub clients: u64,
    /// The number of the workload's clients.
    pub workload_clients: u64,
    /// The IDs of the planned faults.
    pub faults: Vec<FaultId>,
}

impl RunSize {
    fn has_client(&self, client: ClientId) -> bool {
        match workload_number(client) {
            Some(number) => number <= self.workload_clients,
            None => client <= self.clients,
        }
    }
}

impl Query {
    /// Checks that some event of some run could match this filter.
    ///
    /// # Errors
    ///
    /// Returns an error that points to the first condition that can't hold together with the
    /// earlier ones.
    pub fn check_satisfiable(&self) -> Result<(), QueryError> {
        let error = |offset, why: &str| {
            Err(QueryError { offset, message: format!("the filter can never match: {why}") })
        };

        let mut kinds = KIND_NAMES.clone();
        for (index, term) in self.terms.iter().enumerate() {
            kinds.retain(|kind| term.allows_kind(kind));
            if kinds.is_empty() {
                return error(term.offset, "no kind of event satisfies all of its conditions");
            }
            if self.terms[..=index].iter().any(|earlier| term.contradicts(earlier)) {
                let why = "its conditions must all hold for one event, but they can't";
                return error(term.offset, why);
            }
        }

        // The words that an event can contain depend on its kind, so text is checked only after all
        // conditions have narrowed the kinds.
        for term in self.terms.iter().filter(|term| term.expected) {
            let Predicate::Text(pattern) = &term.test else { continue };
            let text = &pattern.text;
            if text.contains('.') && KIND_NAMES.contains(&text.as_str()) {
                return error(term.offset, &format!("to select a kind of event, write `k:{text}`"));
            }
            if let Some(known) = vocabulary(&kinds)
                && let Some(word) = words(text).find(|word| !known.contains(word))
            {
                let why = format!("events of this kind never contain \"{word}\"");
                return error(term.offset, &why);
            }
        }
        Ok(())
    }
}

impl super::Term {
    /// Returns `false` if no event of the given kind can satisfy this condition.
    fn allows_kind(&self, kind: &str) -> bool {
        use Predicate::{Entry, From, Kind, Message, Name, To, Type};
        match &self.test {
            Kind(family) => super::is_in_family(kind, family) == self.expected,
            _ if !self.expected => true,
            From(_) | To(_) => kind.starts_with("msg.") || kind == "raft.snap-sent",
            Message(_) | Type(_) => kind.starts_with("msg."),
            Name(_) => {
                ["msg.", "program.", "app.sometimes"].iter().any(|start| kind.starts_with(start))
            }
            Predicate::Role(_) => kind.ends_with(".role"),
            Entry(_) => kind == "raft.append",
            _ => true,
        }
    }

    /// Returns `true` if no event can satisfy both conditions.
    fn contradicts(&self, other: &Self) -> bool {
        use Predicate::{Kind, Node, Op, Text};
        match (&self.test, &other.test) {
            (a, b) if self.expected != other.expected => a == b,
            _ if !self.expected => false,
            (Predicate::Number(x, a), Predicate::Number(y, b)) => {
                x == y && a.from.max(b.from) > a.to.min(b.to)
            }
            // One event can match several of these.
            (Kind(_) | Node(_) | Op(_) | Text(_), _) => false,
            (a, b) => discriminant(a) == discriminant(b) && a != b,
        }
    }
}

/// Observes a run to find out whether a filter could have matched one of its events.
#[derive(Debug)]
pub struct FilterAudit {
    /// The names of the event kinds that the filter allows.
    kinds: Vec<&'static str>,
    /// Whether the filter has a positive `k:` condition.
    has_kind: bool,
    /// The positive conditions that no event of an allowed kind has shown to be satisfiable.
    doubts: Vec<Predicate>,
    /// Whether an event of an allowed kind has occurred.
    has_candidate: bool,
    /// Whether the system has sent a message whose type is not `Other`.
    classifies_messages: bool,
    /// The names of the messages that the system has sent.
    message_names: BTreeSet<String>,
    end: Nanos,
}

impl FilterAudit {
    /// Creates an audit of `filter`.
    #[must_use]
    pub fn new(filter: &Query) -> Self {
        let positive = filter.terms.iter().filter(|term| term.expected).map(|term| &term.test);
        let (kinds, doubts): (Vec<_>, _) =
            positive.cloned().partition(|test| matches!(test, Predicate::Kind(_)));
        FilterAudit {
            kinds: filter.allowed_kinds().collect(),
            has_kind: !kinds.is_empty(),
            doubts,
            has_candidate: false,
            classifies_messages: false,
            message_names: BTreeSet::new(),
            end: 0,
        }
    }

    /// Updates the audit with the next event of the run.
    pub fn observe(&mut self, event: &Event) {
        if self.doubts.is_empty() {
            return;
        }

        self.end = event.at;
        if let EventKind::Send { summary, .. } = &event.kind {
            self.classifies_messages |= summary.kind != MessageKind::Other;
            if !self.message_names.contains(summary.label()) {
                self.message_names.insert(summary.label().to_owned());
            }
        }

        if self.kinds.contains(&event.kind.name()) {
            self.has_candidate = true;
            self.doubts.retain(|test| !is_satisfiable(test, event));
        }
    }

    /// Returns the reason why the filter could not have matched, if there is one.
    #[must_use]
    pub fn why_unmatchable(&self, size: &RunSize) -> Option<String> {
        self.doubts.iter().find_map(|test| self.objection(test, size))
    }

    fn objection(&self, test: &Predicate, size: &RunSize) -> Option<String> {
        let lacks = |field: &str| {
            self.has_candidate.then(|| format!("none of the selected events has {field}"))
        };
        match *test {
            Predicate::Node(id) | Predicate::From(id) | Predicate::To(id) if id > size.nodes => {
                Some(format!("n{id} does not exist"))
            }
            Predicate::Client(client) | Predicate::Op(OpId { client, .. })
                if !size.has_client(client) =>
            {
                Some(format!("{} does not exist", ClientName(client)))
            }
            Predicate::Fault(id) if !size.faults.contains(&id) => {
                Some(format!("fault {id} does not exist"))
            }
            Predicate::Type(kind) if kind != MessageKind::Other && !self.classifies_messages => {
                Some("the system reported no message types; try `name:`".to_owned())
            }
            Predicate::Name(ref name) if !self.message_names.contains(name) => {
                let near = self.message_names.iter().filter(|known| resembles(name, known));
                let near = near.min_by_key(|known| known.len())?;
                Some(format!("no message is named `{name}`; did you mean `{near}`?"))
            }
            Predicate::Number(Number::Term, _) => lacks("a term"),
            Predicate::Number(Number::Index, _) => lacks("an index"),
            Predicate::Number(Number::Time, range) if range.from > self.end => {
                Some(format!("the run ended at {}, before its `t:` range", format_time(self.end)))
            }
            Predicate::Text(ref pattern) if !self.has_kind => Some(format!(
                "no event contains \"{}\"; check the spelling, and add a `k:` condition",
                pattern.text
            )),
            _ => None,
        }
    }
}

/// Returns `true` if `event` shows that an event like it can satisfy `test`.
fn is_satisfiable(test: &Predicate, event: &Event) -> bool {
    match test {
        Predicate::Number(Number::Term, _) => event.kind.subject().term.is_some(),
        Predicate::Number(Number::Index, _) => event.kind.subject().index.is_some(),
        _ => test.matches(&Candidate::new(event)),
    }
}

/// Returns `true` if `name` looks like a misspelling or an abbreviation of the message name
/// `known`. For example, `MsgVote` resembles `MsgRequestVote`.
fn resembles(name: &str, known: &str) -> bool {
    let mut spaced = String::new();
    for character in name.chars() {
        if character.is_uppercase() {
            spaced.push(' ');
        }
        spaced.extend(character.to_lowercase());
    }

    let known_lowercase = known.to_lowercase();
    strsim::damerau_levenshtein(name, known) == 1
        || spaced.split([' ', '_', '-']).all(|word| known_lowercase.contains(word))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphabetic())
}

/// Returns lowercase text that contains every word that an event of these kinds can contain, or
/// `None` if one of them can contain arbitrary text.
fn vocabulary(kinds: &[&str]) -> Option<String> {
    let examples = fixed_vocabulary_examples();

    // The time and the node precede each description, as in `1.5s n1`.
    let mut text = "s n".to_owned();
    for kind in kinds {
        let mut events = examples.iter().filter(|event| event.name() == *kind).peekable();
        events.peek()?;
        events.for_each(|event| text.extend([" ", &describe_event(event).to_lowercase()]));
    }
    Some(text)
}

/// Returns events that together produce every wording of the kinds with a fixed vocabulary.
fn fixed_vocabulary_examples() -> Vec<EventKind> {
    let node = 1;
    let mut all: Vec<_> =
        examples().into_iter().map(|raft_event| EventKind::Raft { node, raft_event }).collect();

    all.extend(Phase::ALL.map(|name| EventKind::Phase { name }));
    let reports = RaftEventKinds::NONE;
    all.extend([0, 1].map(|incarnation| EventKind::Start { node, incarnation, reports }));

    for how in CrashKind::ALL {
        all.extend(EffectKind::ALL.map(Some).map(|during| EventKind::Crash {
            node,
            how,
            fault: Some(FaultId::numbered(1)),
            during,
            lost_bytes: 2,
            torn_writes: 2,
        }));
    }
    all
}

/// Returns Raft events that together produce every wording.
fn examples() -> Vec<RaftEvent> {
    let index = 1;
    let term = Some(1);
    let digest = None;
    let nodes = NodeSet::first_n(1);

    let mut all = vec![
        RaftEvent::TornTail { bytes: 2 },
        RaftEvent::Vote { term: 1, candidate: 1 },
        RaftEvent::Truncate { from: 1 },
        RaftEvent::Commit { index },
        RaftEvent::Apply { index, term, digest },
        RaftEvent::Conf { index: Some(index), voters: nodes, outgoing: nodes, learners: nodes },
        RaftEvent::SnapshotTaken { index, term, digest },
        RaftEvent::SnapshotSent { to: 1, index },
        RaftEvent::SnapshotInstalled { index, term, digest },
        RaftEvent::Compact { first_index: 1 },
        RaftEvent::Transfer { to: 1 },
        RaftEvent::LeaseRefused { request: 0 },
    ];

    all.extend(Role::ALL.map(|role| RaftEvent::Role { role, term: 1, leader: 1 }));
    all.extend(EntryKind::ALL.map(|kind| RaftEvent::Append { index, term: 1, kind, digest: 0 }));
    all.extend(ReadPath::ALL.map(|path| RaftEvent::Read { request: 0, path, index }));

    // These events are worded differently if a flag is unset or a number is 0.
    for (flag, number) in [(false, 0), (true, 1)] {
        all.extend([
            RaftEvent::Proposed { request: 0, forwarded: flag },
            RaftEvent::TransferEnded { to: 1, moved: flag },
            RaftEvent::Persisted { term: 1, vote: number, commit: 1, last_index: 1 },
            RaftEvent::Recovered {
                term,
                vote: number,
                commit: 1,
                first_index: 1,
                base_term: 1,
                snapshot_index: number,
                snapshot_digest: None,
            },
        ]);
    }
    all
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use squall_system::RaftEventKind;

    use super::*;
    use crate::line::arbitrary::event;
    use crate::text::format_event_line;

    #[test]
    fn every_kind_of_raft_event_has_an_example() {
        let kinds: Vec<_> = examples().iter().map(RaftEvent::kind).collect();
        assert!(RaftEventKind::ALL.iter().all(|kind| kinds.contains(kind)));
    }

    #[test]
    fn filter_that_can_never_match_is_rejected_at_the_offending_condition() {
        for (valid, offending, reason) in [
            ("k:msg.send type:Vote", "type:PreVote", "must all hold"),
            ("node:n1 node:n2", "-node:n1", "must all hold"),
            ("t:>2s term:3", "t:<1s", "must all hold"),
            ("k:raft", "index:5..3", "must all hold"),
            ("k:raft k:raft.role", "k:raft.vote", "no kind of event"),
            ("k:raft.role -type:Vote", "from:n1", "no kind of event"),
            ("role:leader", "entry:conf", "no kind of event"),
            ("from:n1", "k:log", "no kind of event"),
            ("leader", "raft.role", "write `k:raft.role`"),
            ("k:raft.role", "\"is leadr\"", "never contain \"leadr\""),
            ("k:raft.commit", "leader", "never contain \"leader\""),
            ("k:node.crash", "powr", "never contain \"powr\""),
        ] {
            let check = |text: &str| Query::parse(text).unwrap().check_satisfiable();
            assert_eq!(check(valid), Ok(()));
            let error = check(&format!("{valid} {offending}")).expect_err(offending);
            assert!(error.offset == valid.len() + 1 && error.message.contains(reason), "{error}");
        }
    }

    proptest! {
        #[test]
        fn text_of_an_actual_event_is_never_rejected(event in event()) {
            if vocabulary(&[event.kind.name()]).is_some() {
                let text = format!("k:{} \"{}\"", event.kind.name(), format_event_line(&event));
                prop_assert_eq!(Query::parse(&text).unwrap().check_satisfiable(), Ok(()));
            }
        }
    }
}
