//! Which kinds of operation do clients ask for, and when was each last answered?
//!
//! An answer of one kind proves nothing for another: a cluster that serves reads may be unable to
//! commit a write. So each kind is followed by itself.
//!
//! It errs on the side of silence. A kind is demanded only if clients asked for it all the time,
//! and often enough that each node was asked several times within the bound. What a node refuses
//! for good, because it is too large or unsupported, counts as an answer.

use std::collections::VecDeque;

use squall_history::{OpId, Outcome, Word};
use squall_system::{ClientId, Nanos, Refusal};
use squall_trace::{Event, Kind};

use crate::finding::Finding;
use crate::progress::Progress;
use crate::signatures::Liveness;
use crate::watch::PAUSE;

/// How often each node is asked within the bound, on average, at least.
const ROUNDS: usize = 4;

/// A kind of operation that makes progress by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    /// Operations that change nothing.
    Read,
    /// All others.
    Write,
}

impl Access {
    const ALL: [Access; 2] = [Access::Read, Access::Write];
}

/// What clients asked for of one kind, and got.
#[derive(Debug, Default)]
struct Requests {
    /// The times of the newest attempts, as many as are needed for a demand.
    attempts: VecDeque<Nanos>,
    /// Since when no pause between two attempts was long.
    asking_since: Nanos,
    /// Answers.
    answered: Progress,
    /// The newest operation that ended without an answer, since the last answer, and why.
    refused: Option<(OpId, Word)>,
}

/// Follows what clients ask for, kind by kind.
#[derive(Debug)]
pub(crate) struct Demand {
    /// Attempts within the bound from which a demand is made.
    attempts_min: usize,
    /// What each client has asked for last; client `c` has place `c - 1`.
    open: Vec<Access>,
    kinds: [Requests; Access::ALL.len()],
}

impl Demand {
    /// For so many nodes and clients.
    pub(crate) fn new(nodes: u64, clients: u64) -> Self {
        Demand {
            attempts_min: ROUNDS * nodes as usize,
            open: vec![Access::Read; clients as usize],
            kinds: <[Requests; Access::ALL.len()]>::default(),
        }
    }

    /// Takes in one event.
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event) {
        match &event.kind {
            Kind::Invoke { id, op } => {
                let access = if op.is_read() { Access::Read } else { Access::Write };
                self.open[place(id.client)] = access;
            }
            Kind::Attempt { id, .. } if id.client > 0 => {
                let attempts_min = self.attempts_min;
                let requests = self.requests(id.client);
                let last = requests.attempts.back();
                if last.is_none_or(|last| event.at > last.saturating_add(PAUSE)) {
                    requests.asking_since = event.at;
                }
                requests.attempts.push_back(event.at);
                if requests.attempts.len() > attempts_min {
                    requests.attempts.pop_front();
                }
            }
            Kind::Return { id, outcome, .. } => {
                let requests = self.requests(id.client);
                match &**outcome {
                    Outcome::Failed(why) | Outcome::Unknown(why) if !is_final(why) => {
                        requests.refused = Some((*id, why.clone()));
                    }
                    _ => {
                        requests.answered.made(event.at);
                        requests.refused = None;
                    }
                }
            }
            _ => {}
        }
    }

    /// A kind that clients asked for all the time in the bound before `now`, without an answer.
    pub(crate) fn unmet(&self, now: Nanos, bound: Nanos) -> Option<Finding> {
        let has_lasted = |since: Nanos| since.saturating_add(bound) <= now;
        let is_unmet = |access: Access| {
            let Requests { attempts, asking_since, answered, .. } = &self.kinds[access as usize];
            let (Some(&first), Some(&last)) = (attempts.front(), attempts.back()) else {
                return false;
            };
            let is_asked = attempts.len() == self.attempts_min
                && !has_lasted(first)
                && now <= last.saturating_add(PAUSE)
                && has_lasted(*asking_since);
            is_asked && has_lasted(answered.at)
        };
        let access = Access::ALL.into_iter().find(|&access| is_unmet(access))?;
        let kind = match access {
            Access::Read => Liveness::NoRead,
            Access::Write => Liveness::NoWrite,
        };
        let still = self.kinds[access as usize].answered.still;
        Some(Finding::new(kind, self.message(access)).since(still))
    }

    /// Since when a kind has had no answer, and what ended last without one.
    fn message(&self, access: Access) -> String {
        let Requests { answered, refused, .. } = &self.kinds[access as usize];
        let name = if access == Access::Read { "read" } else { "write" };
        let since = match answered.at {
            0 => "from the beginning".to_owned(),
            at => format!("since {}", squall_trace::text::time(at)),
        };
        let last = refused.as_ref().map_or(String::new(), |(id, why)| {
            format!("; c{}.{} was the last to end without an answer ({why})", id.client, id.number)
        });
        format!("no client completed a {name} {since}{last}")
    }

    /// Checks which kinds are still answered. `events` is how many were recorded.
    pub(crate) fn check(&mut self, now: Nanos, events: u64) {
        for requests in &mut self.kinds {
            requests.answered.check(now, events);
        }
    }

    fn requests(&mut self, client: ClientId) -> &mut Requests {
        &mut self.kinds[self.open[place(client)] as usize]
    }
}

/// Where a client is kept.
fn place(client: ClientId) -> usize {
    assert!(client > 0, "c0 is the nemesis, which is no client");
    client as usize - 1
}

/// Whether an operation ended like this because no cluster would take it.
#[must_use]
pub fn is_final(why: &str) -> bool {
    [Refusal::TooLarge, Refusal::Unsupported].iter().any(|refusal| refusal.name() == why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_system::{Op, Output, ReadPath};

    const SECOND: Nanos = 1_000_000_000;

    fn record(demand: &mut Demand, at: Nanos, kind: Kind) {
        demand.observe(&Event { seq: 0, at, cause: Event::NO_CAUSE, kind });
    }

    fn invoke(demand: &mut Demand, id: OpId, op: Op) {
        record(demand, 0, Kind::Invoke { id, op: Box::new(op) });
    }

    fn end(demand: &mut Demand, at: Nanos, id: OpId, outcome: Outcome) {
        record(demand, at, Kind::Return { id, outcome: Box::new(outcome), node: 1 });
    }

    /// One reader and one writer of three nodes, who ask every 100 ms; reads are answered.
    fn only_reads(seconds: u64, pause: Nanos) -> Demand {
        let mut demand = Demand::new(3, 2);
        let (reader, writer) = (OpId { client: 1, number: 1 }, OpId { client: 2, number: 1 });
        invoke(&mut demand, reader, Op::Get { key: "k".into() });
        invoke(&mut demand, writer, Op::Delete { key: "k".into() });
        let mut at = 0;
        while at < seconds * SECOND {
            for id in [reader, writer] {
                record(&mut demand, at, Kind::Attempt { id, to: 1, attempt: 1 });
            }
            let output = Output::Value(None);
            end(&mut demand, at, reader, Outcome::Ok { output, path: ReadPath::Local, index: 1 });
            at += pause;
        }
        demand
    }

    #[test]
    fn a_read_is_no_answer_to_a_writer() {
        let demand = only_reads(4, SECOND / 10);
        assert_eq!(demand.unmet(4 * SECOND, 3 * SECOND).expect("no write").kind, Liveness::NoWrite);
        assert_eq!(demand.message(Access::Write), "no client completed a write from the beginning");
    }

    #[test]
    fn what_is_asked_seldom_is_not_demanded() {
        // Eight attempts in three seconds are fewer than four for each of three nodes.
        let demand = only_reads(9, 2 * SECOND / 5);
        assert!(demand.unmet(9 * SECOND, 3 * SECOND).is_none());
        // Nobody asks any more.
        let demand = only_reads(4, SECOND / 10);
        assert!(demand.unmet(5 * SECOND, 3 * SECOND).is_none());
        // Nobody has asked for so long.
        assert!(demand.unmet(4 * SECOND, 5 * SECOND).is_none());
        // Nobody asked for a while, and the time since then is too short.
        let mut demand = only_reads(1, SECOND / 10);
        for at in (6 * SECOND..8 * SECOND).step_by(100_000_000) {
            let id = OpId { client: 2, number: 1 };
            record(&mut demand, at, Kind::Attempt { id, to: 1, attempt: 2 });
        }
        assert!(demand.unmet(8 * SECOND, 3 * SECOND).is_none());
    }

    #[test]
    fn what_no_cluster_takes_is_answered_by_a_refusal() {
        let writer = OpId { client: 2, number: 1 };
        let mut demand = only_reads(4, SECOND / 10);
        end(&mut demand, 3 * SECOND, writer, Outcome::Unknown("timeout".into()));
        assert_eq!(demand.unmet(4 * SECOND, 3 * SECOND).expect("no write").kind, Liveness::NoWrite);
        let words = demand.message(Access::Write);
        assert!(words.ends_with("c2.1 was the last to end without an answer (timeout)"), "{words}");
        end(&mut demand, 3 * SECOND, writer, Outcome::Failed(Refusal::TooLarge.name().into()));
        assert!(demand.unmet(4 * SECOND, 3 * SECOND).is_none());
        assert_eq!(demand.message(Access::Write), "no client completed a write since 3.000s");
    }
}
