//! The checker, which dispatches each event to the invariants and produces the verdict.
//!
//! The checker maintains one model of each node, built from the node's Raft events and shared by
//! all invariants. Each Raft event is handled in three steps: run the checks that need the node's
//! previous state, update the model, and run the checks that need the new state.
//!
//! # Forced memberships
//!
//! When an operator forces a new set of voters, its quorums don't overlap the earlier ones, so the
//! old cluster's terms and its most recent commits are void. The checker then treats the forced
//! voters as a new cluster that inherits the log prefix that all of them held. Writes that were
//! acknowledged beyond that prefix may be lost.
//!
//! # Exemptions
//!
//! No check skips a node by itself. The [`Roster`] decides whether it still owes its term,
//! vote and log, and `Checker::release` is the only way to free it from them.
//!
//! # Servers
//!
//! A server's events are checked like a library's, but less is known about their circumstances:
//!
//! * It recovers through the page cache, so a recovered term or vote need not be durable yet.
//! * Its process may start again while its machine stays up, as after a failed attempt to join. A
//!   process may also create its Raft node again.
//! * It may be restarted on a wiped or damaged disk, where a library must refuse to start.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::linearizability::{SearchLimits, explain_each_key};
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{
    DiskFault, EntryFingerprint, Key, MessageKind, MessageSummary, Nanos, NodeId, NodeSet, Op,
    Output, RaftEvent, RaftEventKind, RaftEventKinds, RaftStatus, RaftVariation, Role,
};
use squall_trace::text::format_time;
use squall_trace::{
    AppliedExemption, CheckId, CrashKind, Event, EventKind, Exemption, Inconclusive,
    InconclusiveCause, Phase, SystemContract, Verdict, Violation,
};

use crate::committed::Committed;
use crate::configuration::{Configuration, InitialMembers};
use crate::exit::ExitContext;
use crate::formation::Formation;
use crate::invariants::admin_responses::AdminAnswers;
use crate::invariants::commit_monotonic::CommitMonotonic;
use crate::invariants::commit_quorum::CommitQuorum;
use crate::invariants::config_safety::ConfigSafety;
use crate::invariants::durability::Durability;
use crate::invariants::election_quorum::ElectionQuorum;
use crate::invariants::election_safety::ElectionSafety;
use crate::invariants::event_order::EventOrder;
use crate::invariants::leader_completeness::LeaderCompleteness;
use crate::invariants::log_durability::LogKept;
use crate::invariants::log_matching::LogMatching;
use crate::invariants::member_agreement::{self, MemberComparison, Statement};
use crate::invariants::spec::Specification;
use crate::invariants::stale_reads::StaleReads;
use crate::invariants::sut::HaltCheck;
use crate::invariants::term_monotonic::TermMonotonic;
use crate::invariants::vote_durability::VoteKept;
use crate::invariants::{
    CHECKS, apply_order, convergence, durability, exactly_once, inputs, leader_append_only, lease,
    lost_writes, read_freshness, snapshot_prefix, state_machine_safety, sut,
};
use crate::membership::Membership;
use crate::pending_configs::PendingConfigs;
use crate::per_node::PerNode;
use crate::prerequisite::Prerequisite;
use crate::refusals::Refusals;
use crate::replica::{LogEntry, Replica};
use crate::replicated::Replicated;
use crate::requests::Requests;
use crate::resources::ResourceUsage;
use crate::roster::{Duty, EvidenceContext, Owed, Roster};
use crate::state_digests::{ReportedState, Source, StateDigests};
use crate::state_tables::StateTables;
use crate::tested::TestedChecks;
use crate::violation_log::{Inputs, NodeEvent, ViolationLog};

/// Checks one run against all invariants.
///
/// Call [`observe`](Self::observe) for every event in order, and then [`finish`](Self::finish) to
/// get the verdict. See the [crate documentation](crate) for an example.
#[derive(Debug, Default)]
pub struct Checker {
    violation_log: ViolationLog,
    pub(crate) replicas: PerNode<Replica>,
    roster: Roster,
    /// The exemptions that have applied, until the simulator records them.
    exemptions: Vec<AppliedExemption>,
    /// The latest response to a server's request `members`.
    listed_members: Option<Statement>,
    has_operator: bool,
    /// See [`SystemContract::is_black_box`].
    is_black_box: bool,
    /// Each time that an operator forced a new set of voters.
    forced: Vec<ForcedMembership>,
    /// The sequence number from which the clients' reads are final, because the faults are over.
    final_reads: Option<u64>,
    /// The sequence number of the power failure at the end of the run, after which clients read
    /// every key again. `None` if there was no such power failure.
    final_power_failure: Option<u64>,
    /// Whether a run can pass even if no client operation succeeded.
    allows_no_success: bool,
    has_late_events: bool,
    /// Whether healthy followers answer reads with an error, instead of a redirect or a value.
    followers_reject: bool,
    /// Whether the nodes keep no state across restarts.
    is_volatile: bool,
    has_compared_replicas: bool,
    /// Whether any read that a node has reported could be matched with its request.
    has_matched_read: bool,
    /// The nodes that have declared that their next role continues a leadership from before a restart.
    resuming: NodeSet,
    /// The servers that have been forced to be the only member, and have not worked since.
    forcing: NodeSet,
    /// The forced voters, until they have a leader.
    rebuilding: NodeSet,
    pending_configs: PendingConfigs,
    config_safety: ConfigSafety,
    admin_responses: AdminAnswers,
    committed: Committed,
    commit_quorum: CommitQuorum,
    states: StateDigests,
    tables: StateTables,
    requests: Requests,
    spec: Specification,
    election_safety: ElectionSafety,
    election_quorum: ElectionQuorum,
    leader_completeness: LeaderCompleteness,
    log_matching: LogMatching,
    log_durability: LogKept,
    term_monotonic: TermMonotonic,
    commit_monotonic: CommitMonotonic,
    vote_durability: VoteKept,
    durability: Durability,
    event_order: EventOrder,
    sut: HaltCheck,
    resources: ResourceUsage,
    stale_reads: StaleReads,
    formation: Formation,
    replicated: Replicated,
    refusals: Refusals,
    /// Each ID that a server has stated as its own, with the time and its node.
    own_ids: Vec<(Nanos, NodeId, String)>,
    /// The members of every configuration that has been reported.
    named_members: NodeSet,
    /// The nodes that have reported `recovered` since their server's latest launch.
    recovered: NodeSet,
    /// The first time that a server has reported `recovered` again without a launch, and its node.
    raft_restart: Option<(Nanos, NodeId)>,
    /// The servers that have stated an ID since they got their disk.
    identified: NodeSet,
    /// Whether the run was stopped early, in which case the end-of-run checks are skipped.
    stopped: bool,
}

/// The reason why a node no longer owes its term, its vote and its log.
enum Release {
    /// A fault may have destroyed them.
    Damage,
    /// The node has been removed, and has started afresh in this way.
    Removal(String),
    /// The operator has erased or rewritten the disk. If that excuses the node from anything else, the
    /// operator records the exemption.
    Operator,
}

/// A membership change that an operator forced.
#[derive(Clone, Copy, Debug)]
struct ForcedMembership {
    /// The sequence number at which the change took effect.
    seq: u64,
    /// The last log index that was certain to survive the change.
    kept: u64,
    /// For servers, the time before which completed operations were certain to survive.
    kept_until: Nanos,
}

impl Checker {
    /// Creates a checker for a cluster with the given initial members.
    #[must_use]
    pub fn new(members: InitialMembers) -> Checker {
        Checker { roster: Roster::new(members), ..Checker::default() }
    }

    /// Lets the run pass even if no client operation succeeds.
    pub fn allow_zero_successful_ops(&mut self) {
        self.allows_no_success = true;
    }

    /// Adapts the checks to a system's contract. Without one, the `spec` check applies only the rules
    /// that hold for every Raft implementation.
    fn adopt(&mut self, contract: &SystemContract) {
        self.has_late_events = contract.variations.contains(&RaftVariation::LateEvents);
        self.is_volatile = contract.is_volatile;
        self.followers_reject = contract.followers_reject;
        self.spec = Specification::new(contract);
        self.is_black_box = contract.is_black_box;
        self.roster.adopt(contract);

        self.has_operator = contract.has_operator;
        if self.has_operator {
            self.formation = Formation::pending();
        }
    }

    /// Returns whether an operator forms the cluster, upgrades and replaces its nodes, and runs the
    /// user's programs.
    #[must_use]
    pub fn has_operator(&self) -> bool {
        self.has_operator
    }

    /// Returns the readiness of the nodes.
    #[must_use]
    pub fn formation(&self) -> &Formation {
        &self.formation
    }

    /// Adds the facts about servers that a reader needs to the message of a violation.
    pub fn add_server_context(&self, violation: &mut Violation) {
        // The events of a second group that starts late look like those of a restarted node.
        if let Some((at, node)) = self.raft_restart.filter(|(at, _)| *at <= violation.at) {
            violation.message += &format!(
                "; n{node} reported `recovered` again at {}, which counts as a restart of its Raft \
                 node (if that was a second group, see guide/several-groups.md in the book)",
                format_time(at)
            );
        }

        // The servers' logs use their own IDs.
        let mut names = Vec::new();
        for node in &violation.nodes {
            let stated = self.own_ids.iter().rev();
            let mut stated = stated.filter(|(at, by, _)| by == node && *at <= violation.at);
            let Some((.., id)) = stated.next() else { continue };
            names.push(match stated.next() {
                Some((.., earlier)) => format!("n{node} has the ID {id} (formerly {earlier})"),
                None => format!("n{node} has the ID {id}"),
            });
        }
        for node in self.unstarted_nodes().iter() {
            let name = format!("n{node}");
            if violation.message.split(|c: char| !c.is_alphanumeric()).any(|word| word == name)
                && self.named_members.contains(node)
            {
                names.push(format!("{name} stands for a member that had not started"));
            }
        }
        if !names.is_empty() {
            violation.message += &format!(" [{}]", names.join(", "));
        }
    }

    /// Returns the IDs under which no node has ever started.
    fn unstarted_nodes(&self) -> NodeSet {
        let all = NodeSet::first_n(NodeSet::MAX).iter();
        all.filter(|node| self.replicas[*node].since.durable.is_none()).collect()
    }

    /// Returns the violation to report if the server on `node` never becomes ready.
    #[must_use]
    pub fn not_ready(&self, node: NodeId) -> Violation {
        self.sut.not_ready(node)
    }

    /// Returns the roster, which says what each node owes.
    #[inline]
    #[must_use]
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Takes the oldest exemption that the checker has applied. The caller must record it as an event.
    #[inline]
    pub fn take_exemption(&mut self) -> Option<AppliedExemption> {
        if self.exemptions.is_empty() { None } else { Some(self.exemptions.remove(0)) }
    }

    /// Returns the requests and the damage that may justify an exit of `node`.
    #[must_use]
    pub fn exit_context(&self, node: NodeId) -> ExitContext {
        let roster = &self.roster;
        let may_leave = match roster.owes(node, Duty::KeepRunning) {
            Owed::NotItsJob | Owed::Excused(Exemption::ChangeInDoubt) => true,
            Owed::Yes | Owed::Excused(_) => false,
        };

        ExitContext {
            may_stop: self.sut.is_asked_to_stop(node),
            may_leave,
            may_be_joining: roster.is_newcomer(node),
            is_returning: roster.is_returning(node),
            has_untracked_damage: roster.has_unseen_damage(node),
            is_exposed_to_damage: roster.damaged().contains(node),
            ..ExitContext::default()
        }
    }

    /// Returns the committed membership of the cluster, which decides when it must make progress.
    #[inline]
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.roster.quorums()
    }

    /// Returns `true` if an operator has forced a new set of voters to recover from quorum loss.
    /// Doing so may discard acknowledged writes.
    #[must_use]
    pub fn has_forced_membership(&self) -> bool {
        !self.forced.is_empty()
    }

    /// Returns `true` if the digests in the nodes' events have changed at least once. Otherwise, equal
    /// digests don't show that two replicas agree.
    #[must_use]
    pub fn has_changing_digests(&self) -> bool {
        self.states.has_changed()
    }

    /// Returns `true` if the replicas have been seen to diverge. The violations about a state's tables
    /// only follow at the end of the run.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        self.tables.has_diverged()
            || self.violations().iter().any(|violation| violation.is_from(CheckId::Convergence))
    }

    /// Returns `true` if two idle replicas have reported meaningful digests for the same index.
    #[must_use]
    pub fn has_compared_replicas(&self) -> bool {
        self.has_compared_replicas && self.has_changing_digests()
    }

    /// Compares the current configurations of those `nodes` that have applied the log up to `index`.
    #[must_use]
    pub fn compare_members(&self, nodes: NodeSet, index: u64) -> MemberComparison {
        if !self.violation_log.is_enabled(member_agreement::Kind::Diverged) {
            return MemberComparison::Impossible;
        }
        member_agreement::compare(nodes, index, &self.replicas)
    }

    /// Compares the requests with the configuration of the most advanced of those `nodes` that have applied
    /// the log up to `index`. The `working` nodes are healed and intact.
    #[must_use]
    pub fn compare_with_requests(
        &self,
        nodes: NodeSet,
        index: u64,
        working: NodeSet,
    ) -> MemberComparison {
        let is_enabled = self.violation_log.is_enabled(member_agreement::Kind::Diverged);
        let statement = Statement::of_replicas(nodes, index, &self.replicas);
        self.compare_statement(statement.filter(|_| is_enabled), working)
    }

    /// Compares the members that a server has last listed with the requests, if it has done so since the
    /// event `since`. The `working` nodes are healed and intact.
    #[must_use]
    pub fn compare_listed_members(&self, since: u64, working: NodeSet) -> MemberComparison {
        self.compare_statement(
            self.listed_members.filter(|statement| statement.seq >= since),
            working,
        )
    }

    fn compare_statement(
        &self,
        statement: Option<Statement>,
        working: NodeSet,
    ) -> MemberComparison {
        match statement {
            Some(statement) => member_agreement::compare_with_requests(
                statement,
                working,
                &self.roster,
                &self.replicas,
            ),
            None => MemberComparison::Impossible,
        }
    }

    /// Returns those of `nodes` that [`Self::compare_members`] can compare at `index`. The others are
    /// down, are behind, or have a configuration that may not be committed.
    #[must_use]
    pub fn comparable_members(&self, nodes: NodeSet, index: u64) -> NodeSet {
        let configuration =
            |node| member_agreement::applied_configuration(&self.replicas[node], index);
        nodes.iter().filter(|node| configuration(*node).is_some()).collect()
    }

    /// Returns `true` if the nodes' recovered logs are enough to verify that every acknowledged
    /// write is durable. Otherwise, clients have to read the data back after a power failure.
    #[must_use]
    pub fn can_verify_durability_from_logs(&self) -> bool {
        self.can_check_disks()
            && self.committed.last_index() > 0
            && !self.durability.has_unindexed_write
            && self.membership().uncertain.is_empty()
    }

    /// Processes the next event of the run, in amortized constant time.
    ///
    /// # Panics
    ///
    /// Panics if the event has a node ID greater than 63.
    #[inline(always)]
    pub fn observe(&mut self, event: &Event) {
        let seq = event.seq;
        let reported = &mut self.violation_log.reported;
        *reported = reported.union(event.kind.reported_raft_events());

        self.sut.observe(&event.kind);
        self.refusals.observe(event);

        // A request is judged by the members from before it.
        if let EventKind::AdminInvoke { id, admin } = &event.kind {
            let configuration = self.roster.configuration();
            self.admin_responses.on_invoke((seq, *id), admin, configuration, &self.replicas);
        }
        self.update_roster(event);
        self.observe_server(event);

        // The specification judges a step by the state before it, so it must see the event before
        // the replicas are updated.
        self.spec.observe(event, &self.replicas, &self.requests, &mut self.violation_log);

        match &event.kind {
            EventKind::Raft { node, raft_event } => {
                self.observe_raft_event(NodeEvent { seq, at: event.at, node: *node, raft_event })
            }
            EventKind::Send { message, summary, .. } => {
                self.observe_send(seq, message.from, summary)
            }
            EventKind::Request { node, id } => {
                let led = self.election_safety.highest_leader_term();
                self.requests.record((seq, event.at), *node, *id, led);
            }
            EventKind::AdminDone { id } => {
                self.admin_responses.on_complete(seq, *id, true, &mut self.violation_log);
            }
            EventKind::Invoke { id, op } => self.durability.invoke(*id, op),
            EventKind::Return { id, outcome, .. } => {
                self.durability.complete(*id, outcome);
                self.stale_reads.complete(*id, outcome);
            }
            EventKind::AdminFailed { id, .. } => {
                self.admin_responses.on_complete(seq, *id, false, &mut self.violation_log);
            }
            EventKind::Start { node, .. } => self.start(seq, *node),
            EventKind::Crash { node, fault, how, .. } => {
                self.replicas[*node].stop();
                if fault.is_none() && *how == CrashKind::Power {
                    self.final_power_failure = Some(seq);
                }
            }
            EventKind::Halt { node, reason, detail } => {
                self.replicas[*node].stop();
                let context = self.exit_context(*node);
                self.sut.check_halt(seq, *node, *reason, detail, context, &mut self.violation_log);
            }
            EventKind::DiskFault { node, what: DiskFault::Quarantined, .. } => {
                self.replicas[*node].stop()
            }
            EventKind::Panic { node, panic } => {
                self.replicas[*node].stop();
                sut::report_panic(seq, *node, panic, &mut self.violation_log);
            }
            EventKind::ThreadPanic { node, summary, detail, exempt: false } => {
                sut::report_thread_panic(seq, *node, summary, detail, &mut self.violation_log);
            }
            EventKind::AssertionFailed { node, name, message } => {
                sut::report_assertion(seq, *node, name, message, &mut self.violation_log);
            }
            EventKind::Phase { name } => self.observe_phase(seq, *name),
            EventKind::OwnId { node, id } => self.observe_own_id(event.at, *node, id),
            EventKind::StateRows { digest, changes, .. } => self.tables.define(*digest, changes),
            EventKind::Contract { contract } => self.adopt(contract),
            EventKind::DiskContents { node, found } => {
                let is_damaged = self.roster.has_unseen_damage(*node);
                let damaged_log = is_damaged.then_some(self.replicas[*node].durable);
                self.durability.observe(seq, *node, found, damaged_log);
            }
            _ => {}
        }

        self.resources.observe(event, &mut self.violation_log);
        self.violation_log.annotate(event);
    }

    fn observe_phase(&mut self, seq: u64, phase: Phase) {
        match phase {
            Phase::FinalReads => {
                self.final_reads = Some(seq);
                self.durability.cluster_recovered(seq);
                let members = self.roster.configuration().members();
                self.has_compared_replicas = convergence::can_compare(members, &self.replicas);
                if !self.tables.is_used() {
                    convergence::compare(seq, members, &self.replicas, &mut self.violation_log);
                }
            }
            Phase::DurabilityCheck => _ = self.final_reads.get_or_insert(seq),
            Phase::Finished => self.stopped = true,
            _ => {}
        }
    }

    /// Updates the roster, and releases a node that no longer owes its promises.
    #[inline(always)]
    fn update_roster(&mut self, event: &Event) {
        let context = EvidenceContext {
            requests: &self.requests,
            ready: self.formation.ready(),
            reports_apply: self.violation_log.reported.contains(RaftEventKind::Apply),
            followers_reject: self.followers_reject,
        };
        if let Some(node) = self.roster.observe(event, context, &mut self.exemptions) {
            self.observe_damage(event, node);
        }

        // A node that starts afresh has no term, no snapshot and no compacted entries.
        if let EventKind::Raft { node, raft_event } = event.kind
            && let RaftEvent::Recovered {
                term: Some(0), snapshot_index: 0, first_index: ..=1, ..
            } = raft_event
            && self.term_monotonic.durable(node) > 0
            && self.roster.owes(node, Duty::KeepPromises) == Owed::Excused(Exemption::NewId)
        {
            let detail = format!("n{node} had been removed, and started afresh");
            self.release(node, Release::Removal(detail));
        }
    }

    /// Handles an `event` in which `node` has met with damage.
    #[cold]
    fn observe_damage(&mut self, event: &Event, node: NodeId) {
        match event.kind {
            EventKind::DiskFault { what: DiskFault::Wipe, .. } if self.has_operator => {
                self.release(node, Release::Operator);
            }
            // Wiping a removed node is how an operator prepares its ID for reuse. The node may have been
            // down, and never have learned of its removal.
            EventKind::DiskFault { what: DiskFault::Wipe, .. } if self.roster.is_outside(node) => {
                self.release(node, Release::Operator);
            }
            _ => self.release(node, Release::Damage),
        }
    }

    /// Frees `node` from the term, vote and log that it has persisted so far, and records the exemption.
    /// The node is held to whatever it persists from now on.
    fn release(&mut self, node: NodeId, reason: Release) {
        self.log_durability.replace(node);

        // A library's node must refuse to start if damage has cost it its term or its vote.
        if self.is_black_box || !matches!(reason, Release::Damage) {
            self.term_monotonic.replace(node);
            self.vote_durability.replace(node);
        }

        self.exemptions.extend(match reason {
            Release::Damage => self.roster.take_damage_exemption(node),
            Release::Removal(detail) => {
                Some(AppliedExemption::new(Exemption::NewId, [node], detail))
            }
            Release::Operator => None,
        });
    }

    /// Follows the formation of the cluster, and the processes that the operator starts.
    #[inline(always)]
    fn observe_server(&mut self, event: &Event) {
        if !self.has_operator {
            return;
        }

        self.formation.observe(event);
        self.replicated.observe(event);

        match event.kind {
            EventKind::Formed {} if self.membership().voters.len() > 1 => {
                self.election_safety.reveal_leaders();
            }
            EventKind::Launch { node, .. } => self.recovered.remove(node),
            EventKind::Ready { node } => self.forcing.remove(node),
            EventKind::Replace { node } => self.identified.remove(node),
            EventKind::Members { node, members } => {
                let configuration = Configuration { voters: members, ..Configuration::default() };
                self.listed_members =
                    Some(Statement { node, seq: event.seq, configuration, has_roles: false });
            }
            EventKind::Return { node, ref outcome, .. }
                if matches!(**outcome, Outcome::Ok { .. }) =>
            {
                self.forcing.remove(node);
            }
            EventKind::Exempt { ref applied } if applied.exemption == Exemption::ResumedLeader => {
                self.resuming = self.resuming.union(applied.nodes);
            }
            EventKind::Raft {
                raft_event: RaftEvent::Conf { voters, outgoing, learners, .. },
                ..
            } => {
                self.named_members =
                    self.named_members.union(voters).union(outgoing).union(learners);
            }
            EventKind::Raft { node, raft_event: RaftEvent::Recovered { .. } } => {
                self.observe_server_recovery(event, node);
            }
            _ => {}
        }
    }

    /// Records the ID that a server has stated, which differs from its previous one.
    ///
    /// A server that is not a member may discard its state and come back under a new ID. It is then
    /// another member, which has promised nothing. A current member has no right to do that.
    fn observe_own_id(&mut self, at: Nanos, node: NodeId, id: &str) {
        if self.roster.is_outside(node) && self.identified.contains(node) {
            let detail = format!("n{node} was not a member, and took the new ID {id}");
            self.release(node, Release::Removal(detail));
        }

        self.identified.insert(node);
        self.own_ids.push((at, node, id.to_owned()));
    }

    /// Treats a second recovery as a restart, whether or not the server has a new process.
    fn observe_server_recovery(&mut self, event: &Event, node: NodeId) {
        if self.replicas[node].recovered {
            self.spec.restart(node, event);
            self.start_process(event.seq, node);
        }

        if self.recovered.contains(node) {
            self.raft_restart.get_or_insert((event.at, node));
        }
        self.recovered.insert(node);
    }

    #[inline]
    fn observe_send(&mut self, seq: u64, from: NodeId, summary: &MessageSummary) {
        self.vote_durability.send(from, seq, summary);
        self.election_safety.send(from, summary);
        if self.has_late_events
            && matches!(summary.kind, MessageKind::Append | MessageKind::Heartbeat)
            && let Some(index) = summary.commit
        {
            self.commit_quorum.announce(from, index);
        }
    }

    /// Returns the violations found so far, in order of discovery.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        self.violation_log.found()
    }

    /// Returns the kinds of Raft event that the system has declared or emitted so far.
    pub fn reported_raft_events(&self) -> RaftEventKinds {
        self.violation_log.reported
    }

    /// Returns the signatures that cannot be detected because the system doesn't report all of the
    /// Raft events that they depend on.
    pub fn undetectable_signatures(&self) -> impl Iterator<Item = String> {
        CHECKS.iter().flat_map(move |(check, _, inputs)| {
            let kinds = check.kinds.iter().zip(*inputs);
            let disabled =
                kinds.filter(move |(_, inputs)| !self.violation_log.can_rely_on(**inputs));
            disabled.map(|((kind, _), _)| format!("{}/{kind}", check.name()))
        })
    }

    /// Returns the name of every check and whether it was tested. A check counts as tested if
    /// its prerequisites are in `seen` and it was able to detect at least one kind of violation.
    #[must_use]
    pub fn test_status_by_check(&self, mut seen: TestedChecks) -> Vec<(&'static str, bool)> {
        for (comparison, has_happened) in [
            (Prerequisite::StatesCompared, self.states.has_compared_entries()),
            (Prerequisite::SnapshotCompared, self.states.has_compared_snapshot()),
            (Prerequisite::ReplicasCompared, self.has_compared_replicas()),
        ] {
            if has_happened {
                seen.mark(comparison);
            }
        }

        let can_detect = |check| self.is_enabled(check) && !self.has_skipped_every_event(check);
        seen.iter().map(|(check, was_fed)| (check, was_fed && can_detect(check))).collect()
    }

    /// Returns whether a check has never had the context that it needs to judge an event.
    ///
    /// Prerequisites don't show this, because they may occur on any node and in any order. For example,
    /// a run may have a leader and a configuration, but no leader that had reported its configuration.
    fn has_skipped_every_event(&self, name: &str) -> bool {
        match CheckId::named(name) {
            Some(CheckId::ElectionQuorum) => !self.election_quorum.has_checked(),
            Some(CheckId::CommitQuorum) => !self.commit_quorum.has_checked(),
            Some(CheckId::ReadFreshness | CheckId::Lease) => !self.has_matched_read,
            _ => false,
        }
    }

    fn is_enabled(&self, name: &str) -> bool {
        if name == CheckId::Spec.name() && self.spec.is_disabled_by_contract() {
            return false;
        }
        if name == CheckId::ElectionQuorum.name() && self.is_volatile {
            return false;
        }

        let is_available = |inputs: &Inputs| self.violation_log.can_rely_on(*inputs);

        // Lost writes are also detected from the client history alone.
        name == CheckId::Durability.name()
            || CHECKS.iter().any(|(check, _, inputs)| {
                check.name() == name && (inputs.is_empty() || inputs.iter().any(is_available))
            })
    }

    /// Returns whether the checker knows enough about the committed log to compare it with the
    /// [`DiskContents`](squall_trace::DiskContents) at the end of the run.
    #[must_use]
    pub fn can_check_disks(&self) -> bool {
        !self.is_black_box && self.violation_log.is_enabled(durability::Kind::AckedWriteLost)
    }

    /// Returns the status of `node` as reconstructed from its Raft events.
    ///
    /// This should equal the status that the node itself returns whenever it has no effects
    /// pending. The state digest is 0 if the node has never reported one.
    ///
    /// # Panics
    ///
    /// Panics if `node` is greater than 63.
    #[must_use]
    pub fn node_status(&self, node: NodeId) -> RaftStatus {
        self.replicas[node].status()
    }

    /// Returns the term and digest of the entry at `index` in the node's log, as reconstructed from
    /// its Raft events.
    ///
    /// # Panics
    ///
    /// Panics if `node` is greater than 63.
    #[must_use]
    pub fn log_entry(&self, node: NodeId, index: u64) -> Option<EntryFingerprint> {
        let LogEntry { term, digest, .. } = self.replicas[node].log.entry(index)?;
        Some(EntryFingerprint { term, digest })
    }

    /// Runs the end-of-run checks on `history` and returns the verdict. `limits` bounds the
    /// linearizability search.
    ///
    /// The verdict is:
    ///
    /// * `Fail` if there are any violations, ordered by when their evidence was complete.
    /// * `Unknown` if the search exceeded `limits`, or if no client operation succeeded, because
    ///   such a run proves nothing.
    /// * `Pass` otherwise.
    #[must_use]
    pub fn finish(self, history: &History, limits: SearchLimits) -> Verdict {
        match self.into_violations(history, limits) {
            (found, _) if !found.is_empty() => Verdict::Fail(found),
            (_, Some(doubt)) => Verdict::Inconclusive(doubt),
            (_, None) => Verdict::Pass,
        }
    }

    /// Runs the same checks as [`finish`](Self::finish), but leaves the verdict to a judge. Returns
    /// the violations, and a reason if the checks were incomplete.
    #[must_use]
    pub fn into_violations(
        mut self,
        history: &History,
        limits: SearchLimits,
    ) -> (Vec<Violation>, Option<Inconclusive>) {
        let surviving = self.has_forced_membership().then(|| self.surviving_history(history));
        let history = surviving.as_ref().unwrap_or(history);

        if !self.stopped {
            self.check_writes(history);
        }
        self.stale_reads.check(history, &mut self.violation_log);
        let (counterexamples, undecided) = explain_each_key(history, limits, &mut |_, _| true);
        for counterexample in &counterexamples {
            self.violation_log.add(Violation::from(counterexample));
        }
        self.refusals.check(history, &mut self.violation_log);
        self.violation_log.add_with_repetitions(self.tables.finish());

        let mut found = std::mem::take(&mut self.violation_log).into_sorted();
        for violation in &mut found {
            self.formation.qualify(violation);
            self.refusals.quote(violation, history);
            self.add_server_context(violation);
        }

        if let Some(reason) = undecided {
            let reason = format!(
                "{reason}; spread the clients over more `workload.keys`, or allow more states with \
                 `limits.check-max`"
            );
            return (found, Some(Inconclusive::new(InconclusiveCause::SearchLimit, reason)));
        }
        if !history.has_success() && !self.allows_no_success {
            let reason = "no client operation succeeded, so there was nothing to check";
            return (found, Some(Inconclusive::new(InconclusiveCause::NothingTested, reason)));
        }
        (found, None)
    }

    /// Returns the keys whose latest final read in `history` has missed an acknowledged write. Unless
    /// a later read returns it, that write is reported as lost.
    #[must_use]
    pub fn keys_with_missing_writes(&self, history: &History) -> Vec<Key> {
        let Some(start) = self.final_reads else { return Vec::new() };
        let surviving = self.has_forced_membership().then(|| self.surviving_history(history));
        lost_writes::missing_keys(surviving.as_ref().unwrap_or(history), &(start..u64::MAX))
    }

    /// Checks that no acknowledged write was lost, and that no write took effect twice.
    fn check_writes(&mut self, history: &History) {
        let violations = &mut self.violation_log;
        self.durability.finish(history, &self.roster, &self.committed, &self.states, violations);

        // Prefer the final reads as evidence to the reads after the power failure.
        if let Some(start) = self.final_reads {
            if let Some(power_failure) = self.final_power_failure {
                lost_writes::find(history, &(start..power_failure), violations);
            }
            lost_writes::find(history, &(start..u64::MAX), violations);
        }

        exactly_once::find(history, violations);
    }

    /// Returns a copy of `history` in which operations that a forced membership change may have
    /// invalidated have an unknown outcome. An affected write may or may not have survived, and an
    /// affected read may have observed a lost write.
    ///
    /// An operation with an unknown outcome may take effect at any later time, but these did so before the
    /// change or never. A put that a later read has seen therefore keeps its outcome, so that it can't
    /// account for a stale read.
    fn surviving_history(&self, history: &History) -> History {
        let may_be_lost = |operation: &Operation| {
            let Outcome::Ok { index, .. } = operation.outcome else { return false };
            self.forced.iter().any(|forced| {
                operation.invoked_seq < forced.seq
                    && (index == 0 || index > forced.kept)
                    && operation.returned_at >= forced.kept_until
            })
        };

        // Find the values that have survived, and that only one operation can have written.
        let mut seen = BTreeSet::new();
        let mut writers: BTreeMap<_, u32> = BTreeMap::new();
        for operation in &history.operations {
            match (&operation.op, &operation.outcome) {
                (
                    Op::Put { key, value } | Op::Cas { key, value, .. } | Op::Append { key, value },
                    _,
                ) => {
                    *writers.entry((key, value)).or_default() += 1;
                }
                (Op::Get { key }, Outcome::Ok { output: Output::Value(Some(value)), .. })
                    if !may_be_lost(operation) =>
                {
                    seen.insert((key, value));
                }
                _ => {}
            }
        }
        seen.retain(|written| writers.get(written) == Some(&1));

        let mut surviving = history.clone();
        for operation in &mut surviving.operations {
            let is_seen =
                matches!(&operation.op, Op::Put { key, value } if seen.contains(&(key, value)));
            if may_be_lost(operation) && !is_seen {
                operation.outcome = Outcome::Unknown("forced membership".into());
                operation.returned_seq = u64::MAX;
            }
        }
        surviving
    }

    /// Resets the cluster-wide checks after a forced membership change, treating `voters` as a new
    /// cluster. Per-node records are kept.
    fn force_membership(&mut self, seq: u64, voters: NodeSet) {
        let replicas = voters.iter().map(|node| &self.replicas[node]);
        let started = replicas.filter(|replica| replica.since.durable.is_some());
        let kept = started.map(|replica| replica.commit.min(replica.durable)).min().unwrap_or(0);
        self.forced.push(ForcedMembership { seq, kept, kept_until: self.replicated.until(voters) });
        self.roster.force(seq, voters, kept);

        // A server's recovery tool may rewrite the log and the term, and reports no events.
        if self.is_black_box {
            voters.iter().for_each(|node| self.release(node, Release::Operator));
        }

        self.spec.suspend();
        self.rebuilding = voters;
        self.committed = Committed::default();
        self.commit_quorum = CommitQuorum::default();
        self.states = StateDigests::default();
        self.tables.compare();
        self.requests = Requests::default();
        self.election_safety = ElectionSafety::default();
        self.leader_completeness = LeaderCompleteness::default();
        self.log_matching = LogMatching::default();
    }

    fn start(&mut self, seq: u64, node: NodeId) {
        if let Some(voters) = self.roster.take_forced(node) {
            self.force_membership(seq, voters);
            if self.has_operator {
                self.forcing.insert(node);
            }
        } else if self.forcing.contains(node) {
            // The operator repeats the procedure in every start, until it has worked.
            self.force_membership(seq, NodeSet::from_iter([node]));
        }

        self.violation_log.start(node);
        self.start_process(seq, node);
    }

    /// Discards the volatile state of a node.
    fn start_process(&mut self, seq: u64, node: NodeId) {
        self.replicas[node].start(seq);
        if self.roster.damaged().contains(node) {
            self.release(node, Release::Damage);
        }

        for term in self.election_safety.start(node, self.term_monotonic.durable(node)) {
            self.leader_completeness.forget(term, node);
        }

        self.election_quorum.start(node, seq);
        self.term_monotonic.start(node);
        self.commit_monotonic.start(node);
        self.vote_durability.start(node);
        self.admin_responses.start(node);
        self.pending_configs.start(node);
    }

    fn observe_raft_event(&mut self, event: NodeEvent<'_>) {
        let known = self.violation_log.found().len();
        self.event_order.before(event, &self.replicas[event.node], &mut self.violation_log);

        self.resume_leadership(event);
        self.check_before_update(event);
        self.replicas[event.node].observe(event);
        self.check_after_update(event);

        // This must follow the checks, because the event may have ended a forced membership.
        if self.has_forced_membership() {
            let configuration = &mut self.replicas[event.node].configuration;
            configuration.take_if(|reported| self.roster.is_overridden(reported.index));
            self.resume_spec_if_rebuilt(event);
        }

        self.event_order.after(event, known, &mut self.violation_log);
    }

    /// Resumes the `spec` check once the forced voters have a leader, and their recovery is over.
    fn resume_spec_if_rebuilt(&mut self, event: NodeEvent<'_>) {
        if self.rebuilding.contains(event.node)
            && self.replicas[event.node].role == Role::Leader
            && self.forcing.is_empty()
        {
            self.rebuilding = NodeSet::EMPTY;
            self.spec.resume();
        }
    }

    /// Restores a restarted leader's role if it has declared that it resumes its term, so that the
    /// checks don't take `event` for an election. The node must have won and recovered that term.
    fn resume_leadership(&mut self, event: NodeEvent<'_>) {
        let RaftEvent::Role { role, term, .. } = *event.raft_event else { return };
        if !self.resuming.contains(event.node) {
            return;
        }

        self.resuming.remove(event.node);
        let replica = &mut self.replicas[event.node];
        if role == Role::Leader
            && term == replica.term
            && self.election_safety.resume(event.node, term)
        {
            replica.role = Role::Leader;
        }
    }

    /// Runs the checks that examine the node's state as it was before `event`.
    fn check_before_update(&mut self, event: NodeEvent<'_>) {
        let violations = &mut self.violation_log;
        let replica = &self.replicas[event.node];

        if replica.ends_recovery(event.raft_event) {
            self.log_durability.check_recovered_log(event, replica, violations);
            self.commit_monotonic.recovered(event, replica, violations);
        }
        self.log_durability.observe(event, replica, violations);
        if !self.is_volatile {
            self.election_quorum.observe(event, replica, violations);
        }

        match event.raft_event {
            &RaftEvent::Append { index, term, digest, .. } if index > 0 => {
                self.log_matching.append(event, replica, (index, term, digest), violations)
            }
            RaftEvent::Recovered { term, .. } => {
                let durable = self.log_durability.durable_index(event.node);
                self.log_matching.recovered(event, term.unwrap_or(0), durable);
                if !self.roster.damaged().union(self.forcing).contains(event.node) {
                    snapshot_prefix::check_recovery(event, replica, violations);
                }
            }
            RaftEvent::Truncate { .. } => {
                leader_append_only::observe(event, replica, violations);
                self.commit_monotonic.observe(event, replica, violations);
            }
            RaftEvent::Apply { .. } => apply_order::observe(event, replica, violations),
            RaftEvent::SnapshotTaken { .. } | RaftEvent::Compact { .. } => {
                snapshot_prefix::observe(event, replica, violations);
            }
            // Without the log and the commit index, there is no telling whether a configuration
            // that is not applied yet will be committed or overwritten.
            &RaftEvent::Conf { index: Some(index), .. }
                if index > replica.commit.max(replica.applied)
                    && !violations
                        .reported
                        .contains_all(inputs::LOG.union(inputs::COMMIT).kinds) =>
            {
                violations.ambiguous = inputs::CONF.kinds;
            }
            RaftEvent::Conf { index: None, .. } => violations.lacks_conf_index = true,
            RaftEvent::Read { request, .. } => {
                if let Some(request) =
                    self.requests.find(event.node, OpId::from_request_id(*request))
                {
                    self.has_matched_read = true;
                    lease::observe(event, request, replica, violations);
                    read_freshness::observe(event, request, violations);
                }
            }
            _ => {}
        }
    }

    /// Runs the checks that examine the node's state after it has been updated with `event`.
    fn check_after_update(&mut self, event: NodeEvent<'_>) {
        let violations = &mut self.violation_log;
        let replica = &self.replicas[event.node];
        match event.raft_event {
            RaftEvent::Role { .. } => {
                let may_be_alone = self.may_be_sole_voter(event.node);
                let violations = &mut self.violation_log;
                self.term_monotonic.observe(event, violations);
                self.election_safety.observe(event, may_be_alone, violations);
                self.leader_completeness.observe(event, replica, &self.committed, violations);
                self.admin_responses.observe(event, replica, violations);
            }
            RaftEvent::Vote { .. } | RaftEvent::Persisted { .. } => {
                self.vote_durability.observe(event, violations);
                self.term_monotonic.observe(event, violations);
            }
            RaftEvent::Commit { .. } => {
                self.requests.observe(event);
                self.commit_monotonic.observe(event, replica, violations);
                self.commit_quorum.observe(event, &self.replicas, violations);
                if let Some(entry) = self.committed.observe(event, replica) {
                    let logs = &self.log_matching;
                    self.leader_completeness.check_commit(replica.term, entry, logs, violations);
                }
            }
            RaftEvent::Append { .. } if replica.is_recovering => {
                self.commit_quorum.observe(event, &self.replicas, violations);
            }
            RaftEvent::Apply { .. } | RaftEvent::SnapshotTaken { .. } => self.check_state(event),
            RaftEvent::Recovered { .. } | RaftEvent::SnapshotInstalled { .. } => {
                self.vote_durability.observe(event, violations);
                self.term_monotonic.observe(event, violations);
                self.commit_monotonic.observe(event, replica, violations);
                self.commit_quorum.observe(event, &self.replicas, violations);
                self.admin_responses.observe(event, replica, violations);
                self.check_state(event);
            }
            RaftEvent::Transfer { .. } | RaftEvent::TransferEnded { .. } => {
                self.admin_responses.observe(event, replica, violations);
            }
            _ => {}
        }

        // A black box may have recovered its state from the page cache, where it isn't durable yet.
        if let RaftEvent::Recovered { term: Some(term), vote, .. } = *event.raft_event
            && !self.is_black_box
        {
            self.term_monotonic.trust_recovery(event, term);
            self.vote_durability.trust_recovery(event, term, vote);
        }

        // A configuration is checked only once it is committed, which may be in this event.
        if !matches!(event.raft_event, RaftEvent::Conf { .. }) {
            self.config_safety.observe(event, &self.replicas[event.node], &mut self.violation_log);
        }
        self.check_committed_configurations(event);
    }

    /// Returns whether `node` may be able to win an election with its own vote alone.
    fn may_be_sole_voter(&self, node: NodeId) -> bool {
        let alone = NodeSet::from_iter([node]);
        let replica = &self.replicas[node];
        if replica.configuration.is_some() {
            return replica.may_be_elected_by(alone);
        }

        // Without the node's own report, rely on the operator's requests. Those only apply once the
        // cluster has formed, because a server may found it alone.
        !self.formation.is_formed() || self.membership().voters.difference(alone).is_empty()
    }

    /// Checks the configurations that `event` shows to be committed, and updates the membership.
    #[inline]
    fn check_committed_configurations(&mut self, event: NodeEvent<'_>) {
        let replica = &self.replicas[event.node];
        let reported = self.violation_log.reported;
        let knows_commits = reported.contains_all(inputs::COMMIT.kinds)
            || reported.contains_all(inputs::APPLY.kinds);

        for (seq, raft_event) in self.pending_configs.observe(event, replica, knows_commits) {
            let event = NodeEvent { seq, raft_event: &raft_event, ..event };
            let ends_forced_membership = self.roster.observe_committed(&raft_event);
            if ends_forced_membership {
                self.config_safety.restart_from(*self.roster.configuration());
            }

            self.admin_responses.observe(event, replica, &mut self.violation_log);
            if let RaftEvent::Conf { index, .. } = raft_event
                && !self.roster.is_overridden(index)
            {
                self.config_safety.observe(event, replica, &mut self.violation_log);
            }
        }
    }

    /// Compares a reported state digest with the first one reported for the same index.
    fn check_state(&mut self, event: NodeEvent<'_>) {
        // If a node omits the term of an applied entry, its log may still show that.
        let mut raft_event = *event.raft_event;
        if let RaftEvent::Apply { index, term: term @ None, .. } = &mut raft_event
            && self.violation_log.reported.contains_all(inputs::LOG.union(inputs::COMMIT).kinds)
        {
            *term = self.replicas[event.node].log.entry(*index).map(|entry| entry.term);
        }

        let event = NodeEvent { raft_event: &raft_event, ..event };
        let Some((index, state)) = ReportedState::of(event) else { return };
        self.tables.record(index, event.at, state);
        let Some(mismatch) = self.states.observe(index, state) else { return };

        // Tables are compared at the end of the run, but different entries are a violation right away.
        if self.tables.is_used() && mismatch.different_terms().is_none() {
            return;
        }
        if mismatch.old.source != Source::Applied || mismatch.new.source != Source::Applied {
            snapshot_prefix::report(&mismatch, &mut self.violation_log);
        } else {
            state_machine_safety::report(&mismatch, &mut self.violation_log);
        }
    }
}
