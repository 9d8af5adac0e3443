//! The runner, which puts each node and the operator on a simulated Linux machine, and connects
//! those to the simulator.
//!
//! * [`node`] is a node's life, from its boot to its halt.
//! * [`operator`] runs the description's actions, such as `init`, the tasks and the final check.
//! * [`digests`] compares the replicas' digests for the operator.
//! * [`deployment`] holds the records that the nodes and the operator share.
//! * [`programs`] prepares the commands that either of them starts, and [`output`] reads what those
//!   write.
//! * [`clients`] sends requests to a server.
//! * [`stopwatch`] measures what all of this costs.

mod clients;
mod deployment;
mod digests;
mod node;
mod operator;
mod output;
mod programs;
mod stopwatch;
mod tasks;

use std::cell::RefCell;
use std::path::Path;
use std::rc::{Rc, Weak};

use squall_linux::StoppedProcess;
pub(crate) use squall_linux::can_fix_addresses;
use squall_scenario::Plan;
use squall_simulator::operator::Operator;
use squall_simulator::{RunReport, simulate_with_operator};
use squall_system::NodeId;
use squall_trace::text::format_event_line;
use squall_trace::{Event, RunHash};

use crate::config::Config;
use crate::core_file::{CoreError, CoreFile, CoreRequest};
use crate::cost::Cost;
use deployment::Deployment;
pub(crate) use digests::unchanged_tables;
use node::{NodeConfig, ServerNode};
use operator::OperatorMachine;
pub(crate) use programs::binaries::Binaries;
pub(crate) use programs::host::describe_inputs;
use stopwatch::Stopwatch;

/// Runs a plan on the server in `config`.
pub(crate) fn run(
    plan: &Plan,
    config: &Config,
    observer: &mut dyn FnMut(&Event),
) -> (RunReport, Cost) {
    run_at(plan, config, &RefCell::default(), observer)
}

/// Runs a plan, and writes a core file for each process of a node, unless the run diverges.
pub(crate) fn write_cores(
    plan: &Plan,
    config: &Config,
    request: &CoreRequest<'_>,
) -> Result<Vec<CoreFile>, CoreError> {
    let deployment = RefCell::<Weak<Deployment>>::default();
    let mut hash = RunHash::new();
    let mut result = Err(CoreError::Diverged);
    run_at(plan, config, &deployment, &mut |event| {
        hash.update(event);
        if event.seq == request.seq && hash == request.hash {
            let deployment = deployment.borrow().upgrade();
            result = write_cores_at(deployment.as_deref(), event, request.node, request.directory);
        }
    });
    result
}

fn write_cores_at(
    deployment: Option<&Deployment>,
    event: &Event,
    node: NodeId,
    directory: &Path,
) -> Result<Vec<CoreFile>, CoreError> {
    let seq = event.seq;
    let not_running = || CoreError::NotRunning { seq, event: format_event_line(event) };
    let deployment = deployment.ok_or_else(not_running)?;

    let processes = std::mem::take(&mut deployment.node(node).processes);
    if processes.is_empty() {
        return Err(not_running());
    }

    let write = |process: StoppedProcess| {
        let path = directory.join(format!("n{node}-{seq}-{}.core", process.id()));
        let written = std::fs::create_dir_all(directory).and_then(|()| process.write_core(&path));
        written.map_err(|error| CoreError::Write { path: path.clone(), error })?;
        Ok(CoreFile {
            path,
            program: process.program().into(),
            library_directories: process.library_directories(),
        })
    };
    processes.into_iter().map(write).collect()
}

/// Runs a plan, and makes `deployment` point to its machines.
fn run_at(
    plan: &Plan,
    config: &Config,
    deployment: &RefCell<Weak<Deployment>>,
    observer: &mut dyn FnMut(&Event),
) -> (RunReport, Cost) {
    let mut stopwatch = Stopwatch::start();
    let meter = stopwatch.meter();
    let deploy = |context| {
        let operator = OperatorMachine::new(config.clone(), context, meter.clone());
        deployment.replace(Rc::downgrade(&operator.deployment()));

        let node_config = NodeConfig::new(operator.deployment());
        (node_config, Box::new(operator) as Box<dyn Operator<_>>)
    };

    let report =
        simulate_with_operator::<ServerNode>(plan, config.contract, deploy, &mut |event| {
            stopwatch.observe(event);
            observer(event);
        });
    (report, stopwatch.finish())
}
