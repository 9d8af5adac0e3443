//! A node's attempts to join the cluster.
//!
//! Many servers exit if they can't reach their peers at that stage, so the server is started again, as
//! a service manager would do. Some also exit unless they have already been added, so the node can
//! first look for itself in a peer's list of members.

use std::sync::Arc;

use squall_linux::Exit;
use squall_system::{NodeId, NodeSet};

use super::halt;
use super::machine::{NodeMachine, Phase};
use super::service::Service;
use crate::runner::deployment::lifecycle::{JoinAttempts, Lifecycle};
use crate::runner::deployment::readiness::Milestone;

/// The number of unanswered questions after which a joining node starts anyway. The cluster may need
/// that node before it can answer.
const MAX_QUESTIONS: u32 = 4;

/// The number of times that the pause before another attempt to join can double.
const MAX_DOUBLINGS: u32 = 4;

/// Begins the attempts of a node that has just booted.
pub(super) fn begin(machine: &mut NodeMachine, needs_admission: bool) -> Result<(), Exit> {
    let mut attempts = JoinAttempts { needs_admission, questions: 0, exits: 0, retry_at: None };

    if !needs_admission || machine.has_data() {
        start_server(machine)?;
    } else if machine.deployment.membership().is_replacement(machine.id) {
        // Delay the first question, because a peer may still list the member that this one replaces.
        let timeout = machine.deployment.config.description.election_timeout;
        attempts.retry_at = Some(machine.kernel.now() + timeout);
    } else {
        // Query a peer at the first turn.
        attempts.retry_at = Some(0);
    }

    machine.record().lifecycle = Lifecycle::Joining(attempts);
    Ok(())
}

/// Returns whether the node has shown that it is part of the cluster.
///
/// The simulator decides that. But it doesn't see the reads with which the node tests its own readiness, and
/// only learns of an election at the end of the turn.
pub(super) fn has_joined(machine: &NodeMachine) -> bool {
    !machine.deployment.reporter.is_joining()
        || machine.has(Milestone::Served)
        || machine.log.borrow().has_led
}

/// Takes the next step, if the node is joining.
pub(super) fn advance(machine: &mut NodeMachine, service: &mut Service) -> Result<(), Exit> {
    let Lifecycle::Joining(mut attempts) = machine.lifecycle() else { return Ok(()) };

    // Deal with a new exit once the server's last writes have completed.
    if let Some(exit) = machine.kernel.exit().cloned()
        && attempts.retry_at.is_none()
        && machine.kernel.is_disk_idle()
    {
        // Let the node halt, unless the server has merely failed to join.
        let has_joined = has_joined(machine);
        if !has_joined && machine.phase == Phase::Stopping {
            // It halts as requested, and its exit is judged like that of a failed attempt.
            return Ok(());
        }
        if has_joined
            || machine.phase != Phase::Running
            || !halt::exempt_failed_join(machine, &exit)
        {
            machine.record().lifecycle.stop_joining();
            return Ok(());
        }

        // Schedule another attempt, with exponential backoff.
        let timeout = machine.deployment.config.description.election_timeout;
        let pause = timeout << attempts.exits.min(MAX_DOUBLINGS);
        attempts.retry_at = Some(machine.kernel.now() + pause);
        attempts.exits += 1;
    }

    // Start a waiting server once it has been admitted or, if it needn't be, after its pause.
    let now = machine.kernel.now();
    let may_start = match attempts.retry_at {
        None => false,
        Some(at) if attempts.needs_admission => {
            seek_admission(machine, service, &mut attempts, at <= now)
        }
        Some(at) => at <= now,
    };
    if may_start {
        // The other nodes may have been upgraded during the wait.
        machine.deployment.uninstall_previous_release(machine.id);
        machine.release = machine.deployment.choose_release(machine.id, None);

        machine.listed_members.insert(machine.id);
        attempts.questions = 0;
        attempts.retry_at = None;
        start_server(machine)?;
    }

    // Save the progress, and send any question to a peer.
    machine.record().lifecycle = Lifecycle::Joining(attempts);
    machine.outbox.collect_packets(&mut machine.kernel.net);
    Ok(())
}

fn start_server(machine: &mut NodeMachine) -> Result<(), Exit> {
    let description = Arc::clone(&machine.deployment.config.description);
    machine.start_command(&machine.commands(&description).join)
}

/// Finds out whether the peers list the node as a member. Returns whether its server may start.
fn seek_admission(
    machine: &mut NodeMachine,
    service: &mut Service,
    attempts: &mut JoinAttempts,
    is_question_due: bool,
) -> bool {
    // Adopt the members from the latest answer.
    let client = service.http_client().expect("only a node with a list needs admission");
    if let Some(members) = client.take_listed_members() {
        machine.listed_members = members;
        attempts.questions = 0;
        if members.contains(machine.id) {
            return true;
        }
    }

    // Query a peer, once per election timeout.
    if is_question_due {
        let peer = choose_peer(machine);
        let config = &machine.deployment.config;
        let timeout = config.description.election_timeout;
        let now = machine.kernel.now();
        let deadline = now + config.request_timeout.max(timeout);
        client.ask_for_members(&mut machine.kernel.net, peer, deadline);
        attempts.retry_at = Some(now + timeout);
        attempts.questions += 1;
    }

    attempts.questions > MAX_QUESTIONS
}

/// Chooses the peer to query for the members.
fn choose_peer(machine: &mut NodeMachine) -> NodeId {
    // After a recovery, only the survivor could answer.
    let others = machine.listed_members.difference(NodeSet::from_iter([machine.id]));
    if others.len() == 1 && machine.deployment.membership().is_replacement(machine.id) {
        return others.iter().next().expect("there is one other member");
    }

    // Otherwise, draw any possible member but this one.
    let nodes = machine.deployment.config.cluster.raft_nodes();
    (machine.id + machine.random.below(nodes - 1)) % nodes + 1
}
