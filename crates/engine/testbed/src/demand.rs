use std::collections::VecDeque;

use squall_history::{CowStr, OpId, Outcome};
use squall_system::{ClientId, Nanos, Refusal};
use squall_trace::{Event, EventKind};

use crate::checks::Liveness;
use crate::finding::LivenessFailure;
use crate::liveness::MAX_REQUEST_GAP;
use crate::progress::ProgressTracker;

/// The minimum number of attempts per node, within the liveness bound, before a response is
/// required.
const MIN_ATTEMPTS_PER_NODE: usize = 4;

/// A class of operations whose progress is tracked separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

impl Access {
    const ALL: [Access; 2] = [Access::Read, Access::Write];
}

/// The recent attempts and responses for one class of operations.
#[derive(Debug, Default)]
struct Requests {
    /// The times of the most recent attempts. Holds at most the number needed to require a
    /// response.
    attempts: VecDeque<Nanos>,
    /// The start of the current run of attempts without a long gap.
    active_since: Nanos,
    answered: ProgressTracker,
    /// The last operation that failed or timed out since the last response, and the reason.
    last_failure: Option<(OpId, CowStr)>,
}

/// Tracks the progress of reads and writes separately, because a cluster that serves reads may
/// still be unable to commit.
///
/// To avoid false alarms, a response is required only if clients sent requests of that class
/// continuously, and often enough to try each node several times within the bound. A permanent
/// rejection, such as "too large", counts as a response.
#[derive(Debug)]
pub(crate) struct RequestMonitor {
    /// The number of attempts within the bound that are needed to require a response.
    attempts_min: usize,
    /// The class of each client's latest operation, indexed by client id minus one.
    last_access: Vec<Access>,
    kinds: [Requests; Access::ALL.len()],
}

impl RequestMonitor {
    pub(crate) fn new(nodes: u64, clients: u64) -> Self {
        RequestMonitor {
            attempts_min: MIN_ATTEMPTS_PER_NODE * nodes as usize,
            last_access: vec![Access::Read; clients as usize],
            kinds: <[Requests; Access::ALL.len()]>::default(),
        }
    }

    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Invoke { id, op } => {
                let access = if op.is_read() { Access::Read } else { Access::Write };
                self.last_access[client_index(id.client)] = access;
            }
            EventKind::Attempt { id, .. } if id.client > 0 => {
                let attempts_min = self.attempts_min;
                let requests = self.requests(id.client);
                let last = requests.attempts.back();
                if last.is_none_or(|last| event.at > last.saturating_add(MAX_REQUEST_GAP)) {
                    requests.active_since = event.at;
                }
                requests.attempts.push_back(event.at);
                if requests.attempts.len() > attempts_min {
                    requests.attempts.pop_front();
                }
            }
            EventKind::Return { id, outcome, .. } => {
                let requests = self.requests(id.client);
                match &**outcome {
                    Outcome::Failed(reason) | Outcome::Unknown(reason)
                        if !is_permanent_refusal(reason) =>
                    {
                        requests.last_failure = Some((*id, reason.clone()));
                    }
                    _ => {
                        requests.answered.advance(event.at);
                        requests.last_failure = None;
                    }
                }
            }
            _ => {}
        }
    }

    /// Returns a failure if clients kept requesting reads or writes for the last `bound`
    /// nanoseconds without a response.
    pub(crate) fn find_stall(&self, now: Nanos, bound: Nanos) -> Option<LivenessFailure> {
        let has_lasted = |since: Nanos| since.saturating_add(bound) <= now;
        let is_unmet = |access: Access| {
            let Requests { attempts, active_since: asking_since, answered, .. } =
                &self.kinds[access as usize];
            let (Some(&first), Some(&last)) = (attempts.front(), attempts.back()) else {
                return false;
            };
            let is_asked = attempts.len() == self.attempts_min
                && !has_lasted(first)
                && now <= last.saturating_add(MAX_REQUEST_GAP)
                && has_lasted(*asking_since);
            is_asked && has_lasted(answered.at)
        };
        let access = Access::ALL.into_iter().find(|&access| is_unmet(access))?;
        let kind = match access {
            Access::Read => Liveness::NoRead,
            Access::Write => Liveness::NoWrite,
        };
        let still = self.kinds[access as usize].answered.stalled_since;
        Some(LivenessFailure::new(kind, self.message(access)).since(still))
    }

    /// Describes how long a class of operations has gone without a response.
    fn message(&self, access: Access) -> String {
        let Requests { answered, last_failure: refused, .. } = &self.kinds[access as usize];
        let name = if access == Access::Read { "read" } else { "write" };
        let since = match answered.at {
            0 => "since the start of the run".to_owned(),
            at => format!("since {}", squall_trace::text::time(at)),
        };
        let last = refused.as_ref().map_or(String::new(), |(id, reason)| {
            format!(" (last failure: operation c{}.{}, {reason})", id.client, id.number)
        });
        format!("no {name} has completed {since}{last}")
    }

    /// Updates the stall markers. `events` is the number of events recorded so far.
    pub(crate) fn check(&mut self, now: Nanos, events: u64) {
        for requests in &mut self.kinds {
            requests.answered.check(now, events);
        }
    }

    fn requests(&mut self, client: ClientId) -> &mut Requests {
        &mut self.kinds[self.last_access[client_index(client)] as usize]
    }
}

/// Converts a client id to an index.
fn client_index(client: ClientId) -> usize {
    assert!(client > 0, "client id 0 is reserved for the nemesis");
    client as usize - 1
}

/// Returns `true` if `why` names a rejection that no retry can overcome: the request is too large
/// or unsupported.
#[must_use]
pub fn is_permanent_refusal(reason: &str) -> bool {
    [Refusal::TooLarge, Refusal::Unsupported].iter().any(|refusal| refusal.name() == reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_system::{Op, Output, ReadPath};

    const SECOND: Nanos = 1_000_000_000;

    fn record(demand: &mut RequestMonitor, at: Nanos, kind: EventKind) {
        demand.observe(&Event { seq: 0, at, cause: Event::NO_CAUSE, kind });
    }

    fn invoke(demand: &mut RequestMonitor, id: OpId, op: Op) {
        record(demand, 0, EventKind::Invoke { id, op: Box::new(op) });
    }

    fn end(demand: &mut RequestMonitor, at: Nanos, id: OpId, outcome: Outcome) {
        record(demand, at, EventKind::Return { id, outcome: Box::new(outcome), node: 1 });
    }

    /// Simulates one reader and one writer that each send an attempt every `pause` nanoseconds.
    /// Only the reader gets responses.
    fn only_reads(seconds: u64, pause: Nanos) -> RequestMonitor {
        let mut demand = RequestMonitor::new(3, 2);
        let (reader, writer) = (OpId { client: 1, number: 1 }, OpId { client: 2, number: 1 });
        invoke(&mut demand, reader, Op::Get { key: "k".into() });
        invoke(&mut demand, writer, Op::Delete { key: "k".into() });
        let mut at = 0;
        while at < seconds * SECOND {
            for id in [reader, writer] {
                record(&mut demand, at, EventKind::Attempt { id, to: 1, attempt: 1 });
            }
            let output = Output::Value(None);
            end(&mut demand, at, reader, Outcome::Ok { output, path: ReadPath::Local, index: 1 });
            at += pause;
        }
        demand
    }

    #[test]
    fn successful_reads_do_not_mask_stalled_writes() {
        let demand = only_reads(4, SECOND / 10);
        assert_eq!(
            demand.find_stall(4 * SECOND, 3 * SECOND).expect("writes should be stalled").kind,
            Liveness::NoWrite
        );
        assert_eq!(
            demand.message(Access::Write),
            "no write has completed since the start of the run"
        );
    }

    #[test]
    fn infrequent_requests_require_no_response() {
        // Eight attempts in three seconds is below the threshold of four per node.
        let demand = only_reads(9, 2 * SECOND / 5);
        assert!(demand.find_stall(9 * SECOND, 3 * SECOND).is_none());
        // The clients have stopped sending requests.
        let demand = only_reads(4, SECOND / 10);
        assert!(demand.find_stall(5 * SECOND, 3 * SECOND).is_none());
        // The clients have been sending requests for less than the bound.
        assert!(demand.find_stall(4 * SECOND, 5 * SECOND).is_none());
        // The requests resumed after a gap, less than one bound ago.
        let mut demand = only_reads(1, SECOND / 10);
        for at in (6 * SECOND..8 * SECOND).step_by(100_000_000) {
            let id = OpId { client: 2, number: 1 };
            record(&mut demand, at, EventKind::Attempt { id, to: 1, attempt: 2 });
        }
        assert!(demand.find_stall(8 * SECOND, 3 * SECOND).is_none());
    }

    #[test]
    fn permanent_refusal_counts_as_response() {
        let writer = OpId { client: 2, number: 1 };
        let mut demand = only_reads(4, SECOND / 10);
        end(&mut demand, 3 * SECOND, writer, Outcome::Unknown("timeout".into()));
        assert_eq!(
            demand.find_stall(4 * SECOND, 3 * SECOND).expect("writes should be stalled").kind,
            Liveness::NoWrite
        );
        let message = demand.message(Access::Write);
        assert!(message.ends_with("(last failure: operation c2.1, timeout)"), "{message}");
        end(&mut demand, 3 * SECOND, writer, Outcome::Failed(Refusal::TooLarge.name().into()));
        assert!(demand.find_stall(4 * SECOND, 3 * SECOND).is_none());
        assert_eq!(demand.message(Access::Write), "no write has completed since 3.000s");
    }
}
