//! Once the replicas have converged, they agree on the members of the cluster, and those are the ones
//! that were requested.
//!
//! The `config-safety` check compares the configurations at each index, but many systems can't report
//! that index. This check needs none. The members are a function of the log, so nodes that have
//! applied the same log must end up with the same ones. For example, a follower that restarts without
//! the latest change keeps counting its quorums among the old voters.
//!
//! Agreement alone is not enough, because all replicas may make the same mistake. For example, a leader
//! that adds back every removed node has the support of its followers. The members are therefore also
//! compared with the operator's requests.
//!
//! Correct nodes disagree for a moment during every change, so a disagreement is only a violation if
//! it lasts. The simulator decides that, by waiting for the nodes to agree.

use std::cmp::Reverse;

use squall_system::{NodeId, NodeSet};
use squall_trace::{AppliedExemption, Exemption, Violation};

use crate::configuration::Configuration;
use crate::per_node::PerNode;
use crate::replica::Replica;
use crate::roster::{Part, Roster};

invariant! {
    /// replicas that have applied the whole log have the members that were requested
    MemberAgreement needs Apply, Members, End {
        /// two replicas kept different voters or learners after healing
        Diverged = "diverged" from [APPLY, CONF],
        /// the cluster kept other voters or learners than the requests call for
        NotAsRequested = "not-as-requested" from [],
    }
}

/// The result of comparing the replicas' configurations at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberComparison {
    /// Too few replicas can be compared.
    Impossible,
    /// All replicas that can be compared have the same members.
    Equal,
    /// A confirmed change has been undone, but an earlier attempt that got no reply may have done that.
    Undecided,
    /// The members only differ from the requests in a way that this exemption allows.
    Exempt(AppliedExemption),
    /// The members differ. This is the violation to report if they keep doing so.
    Different(Box<Violation>),
}

/// Compares the configurations of those `nodes` that have applied the log up to `index`.
pub(crate) fn compare(nodes: NodeSet, index: u64, replicas: &PerNode<Replica>) -> MemberComparison {
    let mut settled: Vec<(NodeId, Configuration)> = nodes
        .iter()
        .filter_map(|node| Some((node, applied_configuration(&replicas[node], index)?)))
        .collect();
    settled.sort_by_key(|(node, _)| Reverse(replicas[*node].applied));

    // Compare the most advanced replica with each of the others.
    let Some((&(first, expected), others)) = settled.split_first() else {
        return MemberComparison::Impossible;
    };
    let mut members = nodes.intersection(expected.members()).iter();
    if let Some(node) = members.find(|node| has_forgotten_members(&replicas[*node], index)) {
        let message = format!(
            "n{node} has restarted and applied up to index {}, but has reported no members, \
             although n{first} has ({expected}); if it knows them, report `conf` after each recovery",
            replicas[node].applied
        );
        return difference(message, [first, node], replicas);
    }

    let mut result = MemberComparison::Impossible;
    for &(node, actual) in others {
        // A node that has been removed may never learn of that.
        if !expected.members().contains(node) && replicas[node].applied < replicas[first].applied {
            continue;
        }
        if have_same_members(expected, actual) {
            result = MemberComparison::Equal;
            continue;
        }

        let message = format!(
            "n{first} and n{node} disagree about the members, although both have applied up to \
             index {}: n{first} has ({expected}), and n{node} has ({actual})",
            replicas[node].applied
        );
        return difference(message, [first, node], replicas);
    }
    result
}

/// Returns whether a replica has applied the log up to `index` without the configuration that it had
/// before its restart. It is not behind, so waiting would not help it.
fn has_forgotten_members(replica: &Replica, index: u64) -> bool {
    replica.live
        && replica.applied >= index.max(1)
        && replica.previous_configuration.is_some()
        && replica.configuration.is_none()
}

/// Returns the disagreement of two `nodes`, with the events that show their members and their progress.
fn difference(
    message: String,
    nodes: [NodeId; 2],
    replicas: &PerNode<Replica>,
) -> MemberComparison {
    let mut evidence = Vec::new();
    for id in nodes {
        evidence.push((id, replicas[id].since.configuration));
        evidence.push((id, replicas[id].since.applied));
    }
    let violation = Violation::new(Kind::Diverged, message).with_events(&evidence);
    MemberComparison::Different(Box::new(violation))
}

/// The members of the cluster, according to one of its nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Statement {
    pub(crate) node: NodeId,
    /// The sequence number of the event in which the node has named the members.
    pub(crate) seq: u64,
    pub(crate) configuration: Configuration,
    /// Whether the configuration tells voters from learners. A server's list of members doesn't.
    pub(crate) has_roles: bool,
}

impl Statement {
    /// Returns the configuration of the most advanced of those `nodes` that have applied the log up to
    /// `index`.
    pub(crate) fn of_replicas(
        nodes: NodeSet,
        index: u64,
        replicas: &PerNode<Replica>,
    ) -> Option<Self> {
        let statements = nodes.iter().filter_map(|node| {
            let configuration = applied_configuration(&replicas[node], index)?;
            let seq = replicas[node].since.configuration;
            Some(Statement { node, seq, configuration, has_roles: true })
        });
        statements.max_by_key(|statement| replicas[statement.node].applied)
    }
}

/// Compares the members in a `statement`, if there is one, with the requests. The `working` nodes are
/// healed and intact.
pub(crate) fn compare_with_requests(
    statement: Option<Statement>,
    working: NodeSet,
    roster: &Roster,
    replicas: &PerNode<Replica>,
) -> MemberComparison {
    let Some(statement) = statement else { return MemberComparison::Impossible };

    let mut exempt = NodeSet::EMPTY;
    for node in unexpected_nodes(statement, roster, replicas).iter() {
        let part = Part::of(node, &statement.configuration);
        let is_exempt = match part {
            // Any cluster may drop a member that it has lost, but not one that works.
            Part::Absent => !working.contains(node),
            // One that adds nodes by itself also decides which of them vote.
            Part::Voter | Part::Learner => roster.has_auto_join(),
        };
        if !is_exempt {
            return MemberComparison::Different(Box::new(violation(statement, node, roster)));
        }
        exempt.insert(node);
    }

    let members = statement.configuration.members();
    if exempt.is_empty() {
        let is_undone = |node| {
            let matches = |part: Part| (part != Part::Absent) == members.contains(node);
            roster.confirmed_part(node).is_some_and(|part| !matches(part))
                && roster.possible_parts(node).into_iter().any(matches)
        };
        return match NodeSet::ALL.iter().any(is_undone) {
            true => MemberComparison::Undecided,
            false => MemberComparison::Equal,
        };
    }
    let detail =
        format!("the cluster has changed {exempt} by itself, and has the members {members}");
    MemberComparison::Exempt(AppliedExemption::new(
        Exemption::SelfManagedMembers,
        exempt.iter(),
        detail,
    ))
}

/// Returns the nodes whose part in a `statement` can't be the result of the requests.
fn unexpected_nodes(statement: Statement, roster: &Roster, replicas: &PerNode<Replica>) -> NodeSet {
    let mut unexpected = NodeSet::EMPTY;
    // The members that stand for a server whose own ID is unknown, and the nodes that may be those servers.
    let mut placeholders = NodeSet::EMPTY;
    let mut nameless = NodeSet::EMPTY;

    for node in NodeSet::ALL.iter() {
        let possible = roster.possible_parts(node);
        let may_be_member = possible.iter().any(|part| *part != Part::Absent);
        let part = Part::of(node, &statement.configuration);

        let is_in_list = !statement.has_roles && part != Part::Absent && may_be_member;
        if !possible.contains(&part) && !is_in_list {
            unexpected.insert(node);
        }

        let replica = &replicas[node];
        if part != Part::Absent && !may_be_member && replica.since.durable.is_none() {
            placeholders.insert(node);
        }
        if part == Part::Absent && may_be_member && !(replica.live && replica.recovered) {
            nameless.insert(node);
        }
    }

    if !placeholders.is_empty() && placeholders.len() <= nameless.len() {
        return unexpected.difference(placeholders.union(nameless));
    }
    unexpected
}

/// Returns the violation for the unexpected part of `node` in a `statement`.
fn violation(statement: Statement, node: NodeId, roster: &Roster) -> Violation {
    let configuration = statement.configuration;
    let part = match Part::of(node, &configuration) {
        Part::Absent => "is not a member",
        _ if !statement.has_roles => "is a member",
        Part::Voter => "is a voter",
        Part::Learner => "is a learner",
    };
    let source = if statement.has_roles {
        format!("n{} has ({configuration})", statement.node)
    } else {
        format!("n{} lists {}", statement.node, configuration.members())
    };

    let (cause, settled_at) = roster.explain(node);
    let mut evidence = Vec::from_iter(settled_at.map(|seq| (0, seq)));
    evidence.push((statement.node, statement.seq));

    let message = format!("n{node} {part}, although {cause}: {source}");
    Violation::new(Kind::NotAsRequested, message).with_events(&evidence)
}

/// Returns the configuration of a running replica that has applied the log up to `index`, unless it may
/// come from an entry that the replica has not applied. Some libraries use such an entry at once
/// (Raft §6), and it may never be committed.
pub(crate) fn applied_configuration(replica: &Replica, index: u64) -> Option<Configuration> {
    let configuration = replica.configuration?;
    let may_be_pending = configuration.index > Some(replica.applied)
        || replica.log.first_change_after(replica.applied).is_some();
    (replica.live && replica.applied >= index.max(1) && !may_be_pending).then_some(configuration)
}

/// Returns whether two configurations have the same members in the same roles.
fn have_same_members(a: Configuration, b: Configuration) -> bool {
    a.voters == b.voters && a.outgoing == b.outgoing && a.learners == b.learners
}
