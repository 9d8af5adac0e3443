//! Measures availability from the clients' point of view.
//!
//! An *outage* is an interval in which a quorum of the committed configuration is running and
//! connected, clients are waiting for reads (or for writes), and none succeeds. The measurement
//! needs no Raft events, and doesn't depend on what the system promises.
//!
//! A *recovery* is an interval without any response that needs a quorum. It counts if it follows
//! the return of a quorum or includes an election, or if it lasts at least one election timeout.
//! The last rule catches the failovers of a system that doesn't report its leaders. A recovery is
//! only timed while the quorum is also *healthy*: its disks and timers work, and no fault degrades
//! the network. If the scenario requires progress regardless of faults, a connected quorum is
//! enough.
//!
//! For example, take three nodes. If the leader crashes at 1.0 s and clients are served again at
//! 1.3 s, that is an outage and a recovery of 0.3 s. If a second node is down from 1.1 s to 4.0 s
//! and clients are served at 4.2 s, there are two outages, of 0.1 s and 0.2 s.
//!
//! Time in which no client is waiting normally doesn't count, because nothing shows whether the
//! cluster would have responded. It does count if it lies between two failed operations, so that a
//! cluster can't shorten its outage by failing quickly. Long pauses need more evidence, because the
//! failures before and after one may have separate causes; see `Wait::fail`.
//!
//! Clients that are all stuck on writes can't send reads, and vice versa. An interval in which no
//! operation at all succeeds is therefore an outage of both classes.

use std::collections::BTreeMap;

use squall_history::Outcome;
use squall_system::{DiskFault, Nanos, NodeId, NodeSet, RaftEvent, ReadPath, Role};
use squall_trace::text::format_time;
use squall_trace::{Event, EventKind, Histogram, Violation, check};

use crate::liveness::{
    Liveness, LivenessFailure, MAX_REQUEST_GAP, find_connected_set, is_permanent_refusal,
};
use crate::membership::Membership;

check! {
    /// the cluster recovers within the bounds in `[expect] recovery`
    pub enum Recovery: "recovery" {
        /// a recovery took longer than `[expect] recovery` allows
        Slow = "slow",
    }
}

/// An interval during which clients waited for a successful response even though a quorum was
/// running and connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The virtual time at which the outage began, in nanoseconds.
    pub start: Nanos,
    /// The length of the outage in nanoseconds, without the time in which clients were idle.
    pub duration: Nanos,
    /// The sequence number of the event at which the outage began.
    first_event: u64,
}

/// A reason why the cluster was not required to make progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProgressWaiver {
    /// The scenario disables the progress requirement.
    Disabled,
    /// The system doesn't guarantee progress while nodes outside the quorum can disrupt it.
    Contract,
    /// A node was restarted with pre-vote or check-quorum disabled, so it could disrupt the quorum.
    Settings,
    /// An active fault could have blocked even a connected quorum.
    Fault,
    /// An outage exceeded the liveness bound, but there is not enough evidence that the cluster was
    /// stuck.
    Unproven,
    /// Too many nodes were lost permanently.
    QuorumLost,
}

impl ProgressWaiver {
    /// Returns the identifier that is used in JSON output, such as `contract`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            ProgressWaiver::Disabled => "disabled",
            ProgressWaiver::Contract => "contract",
            ProgressWaiver::Settings => "settings",
            ProgressWaiver::Fault => "fault",
            ProgressWaiver::Unproven => "unproven",
            ProgressWaiver::QuorumLost => "quorum-lost",
        }
    }

    /// Returns the reason as a clause that can follow "because".
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            ProgressWaiver::Disabled => "`limits.available-within` is 0",
            ProgressWaiver::Contract => "the system's contract does not cover the active faults",
            ProgressWaiver::Settings => "a node ran without pre-vote or check-quorum",
            ProgressWaiver::Fault => "a fault could block a quorum",
            ProgressWaiver::Unproven => {
                "the outage does not prove that the cluster was stuck, because faults were \
                     too frequent or client requests too rare"
            }
            ProgressWaiver::QuorumLost => {
                "too many nodes were permanently lost, so no quorum could form"
            }
        }
    }
}

/// The availability that clients observed in one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Availability {
    /// The longest interval without a successful read, or `None` if no client waited for a read
    /// while a quorum was running and connected.
    pub longest_read_outage: Option<Outage>,
    /// The longest interval without a successful write, or `None` if no client waited for a write
    /// while a quorum was running and connected.
    pub longest_write_outage: Option<Outage>,
    /// A histogram of how long the cluster took to serve clients again after regaining a quorum or
    /// electing a leader.
    pub recoveries: Histogram,
    /// The total virtual time during which progress was not required, in nanoseconds, grouped by
    /// reason.
    pub waivers: BTreeMap<ProgressWaiver, Nanos>,
    /// Whether an outage exceeded the liveness bound while progress was not required.
    pub has_excused_outage: bool,
    /// Whether an outage exceeded `expect.recovery.max` but was not timed as a recovery, because a
    /// fault impaired the quorum.
    pub has_untimed_recovery: bool,
}

/// The effects of the active faults on nodes and links. These can't be derived from the trace
/// events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// For each node, starting with n1, the peers with which it can exchange messages.
    pub peers: Vec<NodeSet>,
    /// The nodes whose process is suspended.
    pub paused: NodeSet,
    /// The nodes that run with a faulty disk or stalled timers.
    pub impaired: NodeSet,
    /// Whether a fault delays or drops messages on links that are otherwise connected.
    pub is_network_degraded: bool,
}

/// Tracks how long clients have been waiting for one class of response: reads, writes, or any
/// operation.
#[derive(Clone, Copy, Debug, Default)]
struct Wait {
    /// Whether a quorum is available. Waiting time counts toward an outage only while this is true.
    is_timed: bool,
    /// The number of operations of this class in flight.
    pending: u64,
    current: Option<Outage>,
    /// The time since the last operation of this class failed, in which none was in flight.
    pause: Nanos,
    /// The number of long pauses between the failures of the current outage.
    long_pauses: u32,
    /// The total length of the long pauses that are not part of the outage yet.
    unconfirmed: Nanos,
}

/// The number of long pauses between consecutive failures from which they count as an outage.
const MIN_LONG_PAUSES: u32 = 3;

impl Wait {
    /// Starts an outage if clients are waiting and no outage is in progress.
    fn begin(&mut self, start: Nanos, first_event: u64) {
        if self.is_timed && self.pending > 0 {
            self.current.get_or_insert(Outage { start, duration: 0, first_event });
        }
    }

    /// Records that an operation has failed, which adds the pause before it to the outage. Pauses
    /// longer than [`MAX_REQUEST_GAP`] are only added once there are [`MIN_LONG_PAUSES`] of them.
    fn fail(&mut self) {
        let Some(outage) = &mut self.current else { return };
        let pause = std::mem::take(&mut self.pause);
        if pause <= MAX_REQUEST_GAP {
            outage.duration += pause;
            return;
        }
        self.long_pauses += 1;
        self.unconfirmed += pause;
        if self.long_pauses >= MIN_LONG_PAUSES {
            outage.duration += std::mem::take(&mut self.unconfirmed);
        }
    }
}

/// The indexes into [`AvailabilityMeter::waits`].
const READ: usize = 0;
const WRITE: usize = 1;
/// The wait for any successful operation.
const ANY: usize = 2;
const RECOVERY: usize = 3;

/// Measures the outages and recoveries of a run.
///
/// Call [`observe`](Self::observe) for every event, [`set_health`](Self::set_health) whenever a
/// fault may have started or ended, and [`finish`](Self::finish) at the end.
#[derive(Debug, Default)]
pub struct AvailabilityMeter {
    membership: Membership,
    up: NodeSet,
    health: ClusterHealth,
    /// The virtual time at which the outage durations were last updated.
    now: Nanos,
    last_event: u64,
    waits: [Wait; 4],
    /// The longest outage so far of the classes [`READ`], [`WRITE`] and [`ANY`].
    longest: [Option<Outage>; 3],
    /// Whether each client's latest operation is a `READ` or a `WRITE`, indexed by client ID.
    classes: Vec<usize>,
    /// Whether the cluster has regained a quorum or elected a leader since the last client
    /// response.
    is_recovering: bool,
    election_timeout: Nanos,
    recovery_max: Option<Nanos>,
    /// Whether recoveries are timed even while faults impair the quorum.
    requires_progress: bool,
    /// The violation for the first recovery that exceeded `recovery_max`. It is held here until the
    /// simulator collects it.
    slow_recovery: Option<Violation>,
    measured: Availability,
}

impl AvailabilityMeter {
    /// Creates a meter. A recovery that takes longer than `recovery_max` is a violation.
    #[must_use]
    pub fn new(
        membership: Membership,
        clients: u64,
        election_timeout: Nanos,
        recovery_max: Option<Nanos>,
    ) -> Self {
        let classes = vec![READ; clients as usize + 1];
        AvailabilityMeter { membership, classes, election_timeout, recovery_max, ..Self::default() }
    }

    /// Sets whether recoveries are timed whenever a quorum is connected, even if it is not healthy.
    #[must_use]
    pub fn with_progress_required(self, requires_progress: bool) -> Self {
        AvailabilityMeter { requires_progress, ..self }
    }

    /// Updates the meter with the next event of the run.
    #[inline(always)]
    pub fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Raft { raft_event: RaftEvent::Role { role: Role::Leader, .. }, .. } => {
                self.is_recovering = true;
            }
            EventKind::Start { node, .. } => self.set_running(event, *node, true),
            EventKind::Crash { node, .. }
            | EventKind::Halt { node, .. }
            | EventKind::Panic { node, .. }
            | EventKind::DiskFault { node, what: DiskFault::Quarantined, .. } => {
                self.set_running(event, *node, false);
            }
            EventKind::FaultStart { .. } | EventKind::FaultEnd { .. } => {
                self.last_event = event.seq;
            }
            EventKind::Invoke { id, op } => {
                let class = if op.is_read() { READ } else { WRITE };
                self.classes[id.client as usize] = class;
                self.invoke(event, class);
            }
            EventKind::Return { id, outcome, .. } => {
                self.complete(event, self.classes[id.client as usize], outcome);
            }
            _ => {}
        }
    }

    /// Records a change of the committed membership.
    pub fn set_membership(&mut self, now: Nanos, membership: Membership) {
        self.membership = membership;
        self.update_quorums(now);
    }

    /// Records the current effects of the active faults.
    pub fn set_health(&mut self, now: Nanos, health: ClusterHealth) {
        if health != self.health {
            self.health = health;
            self.update_quorums(now);
        }
    }

    /// Returns `true` if a quorum is running and connected.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        self.waits[READ].is_timed
    }

    /// Records that progress was not required for `duration` nanoseconds.
    pub fn waive_progress(&mut self, waiver: ProgressWaiver, duration: Nanos) {
        *self.measured.waivers.entry(waiver).or_default() += duration;
    }

    /// Records that an outage exceeded the liveness bound while progress was not required.
    pub fn excuse_outage(&mut self) {
        self.measured.has_excused_outage = true;
    }

    /// Returns a failure if clients are in a read or write outage that has lasted at least `bound`.
    pub fn find_outage(&mut self, now: Nanos, bound: Nanos) -> Option<LivenessFailure> {
        self.advance(now);
        let exceeds = |class: usize, bound| {
            self.waits[class].current.filter(|outage| outage.duration >= bound)
        };
        let is_waiting = |class: &usize| self.waits[*class].pending > 0;
        let mut classes = [READ, WRITE, ANY].into_iter().filter(is_waiting);
        let (class, outage) = classes.find_map(|class| Some((class, exceeds(class, bound)?)))?;
        // The two outages rarely begin at the same instant.
        let is_total = exceeds(ANY, bound / 2).is_some()
            && [READ, WRITE].iter().all(|class| self.waits[*class].current.is_some());
        let (kind, name) = match class {
            READ if !is_total => (Liveness::NoRead, "read"),
            WRITE if !is_total => (Liveness::NoWrite, "write"),
            _ => (Liveness::NoProgress, "operation"),
        };
        let message = format!(
            "no {name} has succeeded since {}, although a quorum has been running and connected \
             for {} and the scenario sets `limits.require-progress`",
            format_time(outage.start),
            format_time(outage.duration)
        );
        Some(LivenessFailure::new(kind, message).with_stall_event(Some(outage.first_event)))
    }

    /// Takes the violation for the first recovery that was too slow. Returns `None` if there is no
    /// such violation or it has already been taken.
    pub fn take_slow_recovery(&mut self) -> Option<Violation> {
        self.slow_recovery.take()
    }

    /// Ends the outages that are still in progress, and returns the measurements.
    pub fn finish(&mut self, now: Nanos) -> Availability {
        self.advance(now);
        (0..self.waits.len()).for_each(|class| self.end(class, false));
        let longest = |class: usize| Some(longer(self.longest[class]?, self.longest[ANY]));
        // `recovery_max` is cleared by the first violation, so it is `Some` only if none occurred.
        let untimed = self.longest[ANY].zip(self.recovery_max);
        Availability {
            has_untimed_recovery: untimed.is_some_and(|(outage, max)| outage.duration > max),
            longest_read_outage: longest(READ),
            longest_write_outage: longest(WRITE),
            ..std::mem::take(&mut self.measured)
        }
    }

    /// Adds the time since the previous call to the outages in progress.
    fn advance(&mut self, now: Nanos) {
        let elapsed = now - std::mem::replace(&mut self.now, now);
        for wait in &mut self.waits {
            match &mut wait.current {
                Some(outage) if wait.pending > 0 => outage.duration += elapsed,
                Some(_) => wait.pause += elapsed,
                None => {}
            }
        }
    }

    fn invoke(&mut self, event: &Event, class: usize) {
        self.advance(event.at);
        self.last_event = event.seq;
        for class in [class, ANY, RECOVERY] {
            self.waits[class].pending += 1;
            self.waits[class].begin(event.at, event.seq);
        }
    }

    fn complete(&mut self, event: &Event, class: usize, outcome: &Outcome) {
        self.advance(event.at);
        self.last_event = event.seq;
        let classes = [class, ANY, RECOVERY];
        classes.into_iter().for_each(|class| self.waits[class].pending -= 1);
        // If the cluster responded at all, whether that needed a quorum.
        let needed_quorum = match outcome {
            Outcome::Ok { path, .. } => Some(!matches!(path, ReadPath::Local | ReadPath::Lease)),
            Outcome::Failed(reason) if is_permanent_refusal(reason) => Some(false),
            Outcome::Failed(_) | Outcome::Unknown(_) => None,
        };
        for class in [class, ANY] {
            match outcome {
                Outcome::Ok { .. } => self.end(class, true),
                Outcome::Failed(_) | Outcome::Unknown(_) => self.waits[class].fail(),
            }
        }
        match needed_quorum {
            None => self.waits[RECOVERY].fail(),
            // A node can serve local reads on its own, so they must not hide a stalled write.
            Some(false) if self.waits[WRITE].pending > 0 => {}
            Some(is_served) => self.end(RECOVERY, is_served),
        }
        classes.into_iter().for_each(|class| self.waits[class].begin(event.at, event.seq));
    }

    /// Ends and records the current outage, if any, for one class of operation, such as reads.
    fn end(&mut self, class: usize, is_served: bool) {
        let Wait { is_timed, pending, current: Some(outage), .. } = self.waits[class] else {
            return;
        };
        self.waits[class] = Wait { is_timed, pending, ..Wait::default() };
        match class {
            RECOVERY => self.record_recovery(outage, is_served),
            _ => self.longest[class] = Some(longer(outage, self.longest[class])),
        }
    }

    fn record_recovery(&mut self, outage: Outage, is_served: bool) {
        let has_recovered = is_served && std::mem::take(&mut self.is_recovering);
        let exceeded = self.recovery_max.take_if(|max| outage.duration > *max);
        if has_recovered || exceeded.is_some() || outage.duration >= self.election_timeout {
            self.measured.recoveries.add(outage.duration);
        }
        if let Some(max) = exceeded {
            let message = format!(
                "clients waited {} for a response, starting at {}, although a quorum was healthy; \
                 `expect.recovery.max` is {}",
                format_time(outage.duration),
                format_time(outage.start),
                format_time(max)
            );
            let evidence = [(0, outage.first_event), (0, self.last_event)];
            let violation = Violation::new(Recovery::Slow, message).with_events(&evidence);
            self.slow_recovery = Some(Violation { at: self.now, ..violation });
        }
    }

    fn set_running(&mut self, event: &Event, node: NodeId, is_running: bool) {
        match is_running {
            true => self.up.insert(node),
            false => self.up.remove(node),
        }
        self.last_event = event.seq;
        self.update_quorums(event.at);
    }

    /// Starts timing client waits when a quorum becomes available, and stops when the quorum is
    /// lost.
    fn update_quorums(&mut self, now: Nanos) {
        self.advance(now);
        let running = self.up.difference(self.health.paused);
        let is_connected = self.has_connected_quorum(running);
        let is_unimpaired = || {
            !self.health.is_network_degraded
                && self.has_connected_quorum(running.difference(self.health.impaired))
        };
        let is_healthy = is_connected && (self.requires_progress || is_unimpaired());
        self.is_recovering |= is_healthy && !self.waits[RECOVERY].is_timed;
        for class in 0..self.waits.len() {
            let is_timed = if class == RECOVERY { is_healthy } else { is_connected };
            if !is_timed {
                self.end(class, false);
            }
            self.waits[class].is_timed = is_timed;
            self.waits[class].begin(now, self.last_event);
        }
    }

    fn has_connected_quorum(&self, nodes: NodeSet) -> bool {
        let voters = nodes.intersection(self.membership.possible_voters());
        let peers = |node: NodeId| self.health.peers.get(node as usize - 1);
        let is_open = |from, to| peers(from).is_none_or(|peers| peers.contains(to));
        let mut sets = voters.iter().map(|center| find_connected_set(center, voters, is_open));
        self.membership.is_quorum(voters) && sets.any(|set| self.membership.is_quorum(set))
    }
}

/// Returns the longer of two outages, or `other` if they are equally long.
fn longer(outage: Outage, other: Option<Outage>) -> Outage {
    other.filter(|other| other.duration >= outage.duration).unwrap_or(outage)
}

#[cfg(test)]
mod tests {
    use squall_history::OpId;
    use squall_system::options::MILLISECOND;
    use squall_system::{Op, Output};

    use super::*;

    /// A meter for three running voters. Client 1 reads, and client 2 writes. Times are in
    /// milliseconds.
    struct Run(AvailabilityMeter);

    fn event(millis: u64, kind: EventKind) -> Event {
        Event { seq: millis, at: millis * MILLISECOND, cause: Event::NO_CAUSE, kind }
    }

    impl Run {
        fn new() -> Self {
            let membership = Membership { voters: NodeSet::first_n(3), ..Membership::default() };
            let mut run = Run(AvailabilityMeter::new(
                membership,
                2,
                150 * MILLISECOND,
                Some(500 * MILLISECOND),
            ));
            (1..=3).for_each(|node| run.set_running(0, node, true));
            run
        }

        fn set_running(&mut self, millis: u64, node: NodeId, is_running: bool) {
            let event = event(millis, EventKind::Phase { name: squall_trace::Phase::Faults });
            self.0.set_running(&event, node, is_running);
        }

        fn invoke(&mut self, millis: u64, client: u64) {
            let key = "k".into();
            let op = Box::new(if client == 1 { Op::Get { key } } else { Op::Delete { key } });
            self.0
                .observe(&event(millis, EventKind::Invoke { id: OpId { client, number: 1 }, op }));
        }

        fn complete(&mut self, millis: u64, client: u64, path: Option<ReadPath>) {
            let outcome = Box::new(match path {
                Some(path) => Outcome::Ok { output: Output::Done, path, index: 1 },
                None => Outcome::Failed("timeout".into()),
            });
            let id = OpId { client, number: 1 };
            self.0.observe(&event(millis, EventKind::Return { id, outcome, node: 1 }));
        }

        fn operation(&mut self, (from, to): (u64, u64), client: u64, path: Option<ReadPath>) {
            self.invoke(from, client);
            self.complete(to, client, path);
        }

        /// Returns the longest read and write outages, and whether a recovery was too slow.
        fn finish(mut self) -> (Option<u64>, Option<u64>, bool) {
            let measured = self.0.finish(self.0.now);
            let millis =
                |outage: Option<Outage>| outage.map(|outage| outage.duration / MILLISECOND);
            let is_slow = self.0.take_slow_recovery().is_some();
            (millis(measured.longest_read_outage), millis(measured.longest_write_outage), is_slow)
        }
    }

    const OK: Option<ReadPath> = Some(ReadPath::Log);

    #[test]
    fn idle_time_is_not_an_outage() {
        let mut run = Run::new();
        run.operation((0, 100), 2, None);
        run.operation((9_000, 9_010), 2, OK);
        assert_eq!(run.finish(), (None, Some(110), false));
    }

    #[test]
    fn outage_continues_while_clients_are_blocked_on_the_other_class() {
        let mut run = Run::new();
        run.operation((0, 100), 1, None);
        run.operation((100, 900), 2, None);
        run.operation((900, 1_000), 1, OK);
        assert_eq!(run.finish(), (Some(1_000), Some(1_000), true));
    }

    #[test]
    fn failing_quickly_does_not_shorten_an_outage() {
        let mut run = Run::new();
        for start in (0..20).map(|n| n * 100) {
            run.operation((start, start + 10), 2, None);
            run.operation((start + 20, start + 30), 1, OK);
        }
        assert_eq!(run.finish().1, Some(1_910));
    }

    #[test]
    fn long_pauses_count_once_failures_persist() {
        let outage = |failures: u64| {
            let mut run = Run::new();
            (0..failures).for_each(|n| run.operation((n * 2_000, n * 2_000 + 100), 2, None));
            run.finish().1
        };
        assert_eq!([outage(3), outage(4)], [Some(300), Some(6_100)]);
    }

    #[test]
    fn permanent_refusal_is_not_a_success() {
        let mut run = Run::new();
        for start in (0..20).map(|n| n * 100) {
            run.invoke(start, 2);
            let outcome = Box::new(Outcome::Failed("too-large".into()));
            let id = OpId { client: 2, number: 1 };
            run.0.observe(&event(start + 10, EventKind::Return { id, outcome, node: 1 }));
        }
        assert_eq!(run.finish(), (None, Some(1_910), false));
    }

    #[test]
    fn successful_reads_do_not_extend_a_write_outage() {
        let mut run = Run::new();
        run.operation((0, 100), 2, None);
        (1..50).for_each(|n| run.operation((n * 100, n * 100 + 100), 1, OK));
        run.operation((5_000, 5_010), 2, OK);
        assert_eq!(run.finish(), (Some(200), Some(200), false));
    }

    #[test]
    fn local_reads_do_not_end_a_recovery() {
        let mut run = Run::new();
        run.invoke(0, 2);
        (0..9).for_each(|n| run.operation((n * 100, n * 100 + 1), 1, Some(ReadPath::Local)));
        run.complete(900, 2, OK);
        assert_eq!(run.finish(), (Some(100), Some(900), true));
    }

    #[test]
    fn time_without_a_quorum_is_not_an_outage() {
        let mut run = Run::new();
        run.invoke(1_000, 2);
        run.set_running(1_000, 1, false);
        run.set_running(1_100, 2, false);
        run.set_running(4_000, 2, true);
        run.complete(4_200, 2, OK);
        assert_eq!(run.finish(), (None, Some(200), false));
    }

    #[test]
    fn impaired_quorum_has_outages_but_no_recoveries() {
        let two = NodeSet::first_n(2);
        let healthy = ClusterHealth::default;
        for (health, outage) in [
            (ClusterHealth { impaired: two, ..healthy() }, Some(900)),
            (ClusterHealth { is_network_degraded: true, ..healthy() }, Some(900)),
            (ClusterHealth { paused: two, ..healthy() }, None),
            (ClusterHealth { peers: vec![NodeSet::EMPTY; 3], ..healthy() }, None),
        ] {
            let mut run = Run::new();
            run.0.set_health(0, health);
            run.operation((0, 900), 2, OK);
            assert_eq!(run.finish(), (None, outage, false));
        }
    }
}
