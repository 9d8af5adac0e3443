//! The choice of the commands with which a node prepares its disk and starts its server.

use std::rc::Rc;

use squall_linux::Exit;
use squall_system::{BootContext, NodeSet, StartMode};

use super::joining;
use super::machine::{NodeMachine, Phase};
use super::service::Service;
use crate::monitor::Awaited;
use crate::runner::deployment::Deployment;
use crate::runner::deployment::lifecycle::{Lifecycle, Release};
use crate::runner::deployment::readiness::Milestone;

/// The way in which a voter enters the cluster. It doesn't matter for the nodes of tiers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    /// The node creates the cluster, alone or with the other initial members.
    Founding,
    /// The node is an initial member of a cluster that forms by joining n1.
    Joining,
    /// The node is added to a running cluster.
    Added,
}

impl Entry {
    pub(super) fn of(deployment: &Deployment, boot: &BootContext) -> Self {
        let forms_by_joining = deployment.config.description.start.forms_by_joining;
        let is_first = boot.id == 1 && !deployment.membership().is_replacement(boot.id);
        match boot.start {
            StartMode::Join => Entry::Added,
            StartMode::Bootstrap { .. } if forms_by_joining && !is_first => Entry::Joining,
            StartMode::Bootstrap { .. } => Entry::Founding,
        }
    }
}

/// Runs the command that prepares a new node's files, if the description has one.
pub(super) fn set_up(machine: &mut NodeMachine, entry: Entry) -> Result<(), Exit> {
    // Find the command for the node's tier and its way into the cluster.
    let deployment = Rc::clone(&machine.deployment);
    let commands = machine.commands(&deployment.config.description);
    let setup = match (deployment.config.tier_of(machine.id), entry) {
        (Some(tier), _) => &tier.setup,
        (None, Entry::Founding) => &commands.setup,
        (None, Entry::Joining | Entry::Added) => &commands.join_setup,
    };
    let Some(setup) = setup else { return Ok(()) };

    // Show the monitor why the run is waiting, since the operator gets no turn meanwhile.
    let text = format!("`setup` to exit on n{}", machine.id);
    deployment
        .show(|activity| activity.clues.awaited = vec![Awaited { machine: machine.id, text }]);

    // Run the command to its end. No time passes in the simulation, so reset the clock afterwards.
    machine.start_command(setup)?;
    if let Err(exit) = machine.kernel.run_to_completion() {
        return Err(Exit::Unsupported(format!("`setup` failed: {}", machine.kernel.explain(exit))));
    }
    machine.kernel.clock.reset()?;
    Ok(())
}

/// Starts the program of a node that has just booted, unless the node must first be admitted.
pub(super) fn start(
    machine: &mut NodeMachine,
    service: &Service,
    entry: Entry,
) -> Result<(), Exit> {
    let deployment = Rc::clone(&machine.deployment);
    let config = &deployment.config;

    // A node of a tier has just one command for each release.
    if let Some(tier) = config.tier_of(machine.id) {
        return match (machine.release, &tier.previous_command) {
            (Release::Previous, Some(previous)) => machine.start_command(previous),
            _ => machine.start_command(&tier.command),
        };
    }

    // The survivor of a lost quorum starts as the only member, after `recover-setup` if there is one.
    let commands = machine.commands(&config.description);
    let is_recovering = deployment.membership().is_recovering(machine.id);
    if is_recovering && let Some(recover) = &commands.recover {
        machine.listed_members = NodeSet::from_iter([machine.id]);
        let Some(setup) = &commands.recover_setup else { return machine.start_command(recover) };
        machine.record().lifecycle = Lifecycle::RecoverySetup;
        return machine.start_command(setup);
    }

    // A node that has been ready and still has its data uses the command for restarts, if any.
    if let Some(restart) = &commands.restart
        && machine.has(Milestone::BeenReady)
        && machine.has_data()
    {
        return machine.start_command(restart);
    }

    // Any other node starts as for the first time. If it has yet to join, it may need several tries.
    if entry == Entry::Founding {
        machine.start_command(&commands.first)
    } else if joining::has_joined(machine) || has_been_ready(machine) {
        machine.start_command(&commands.join)
    } else {
        let needs_admission =
            entry == Entry::Added && service.can_list_members() && !config.description.auto_join;
        joining::begin(machine, needs_admission)
    }
}

/// Returns whether the node has been ready in an earlier boot, and that shows that it had joined.
fn has_been_ready(machine: &NodeMachine) -> bool {
    // A voter behind a tier never gets an operation to serve, so its readiness has to suffice.
    let config = &machine.deployment.config;
    let trusts_readiness =
        config.defines_readiness(machine.id) || !config.serves_clients(machine.id);
    trusts_readiness && machine.has(Milestone::BeenReady)
}

/// Starts the server once `recover-setup` has succeeded. A failure counts as the server's own.
pub(super) fn continue_recovery(machine: &mut NodeMachine) -> Result<(), Exit> {
    let has_succeeded = machine.lifecycle() == Lifecycle::RecoverySetup
        && matches!(machine.kernel.exit(), Some(Exit::Status(0)));
    if !has_succeeded || machine.phase != Phase::Running {
        return Ok(());
    }

    machine.record().lifecycle = Lifecycle::Running;
    let deployment = Rc::clone(&machine.deployment);
    let recover = machine.commands(&deployment.config.description).recover.as_ref();
    machine.start_command(recover.expect("`recover-setup` implies `recover`"))
}
