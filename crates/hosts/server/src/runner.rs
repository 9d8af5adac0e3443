//! The runner: a small kernel that stands between traced processes and the simulator.

mod abi;
mod affinity;
mod assertions;
mod calls;
mod client;
mod clock;
mod core_file;
mod descriptor;
mod disk;
mod elf;
mod fs;
mod futex;
mod http;
mod inet;
mod interfaces;
mod kernel;
mod locks;
mod log;
mod memory;
mod node;
mod operator;
mod outside;
mod patch;
mod pipe;
mod process;
mod requests;
mod scheduler;
mod signal;
mod site;
mod socket;
mod special;
mod sys;
mod timer;
mod tracee;
mod unix;
mod watchdog;

use std::cell::RefCell;
use std::path::Path;
use std::rc::{Rc, Weak};

use squall_scenario::Plan;
use squall_simulator::operator::Operator;
use squall_simulator::{RunReport, run_with_operator};
use squall_trace::Event;
use squall_trace::text::format_event_line;

use crate::server::{Config, CoreFile};
use node::ServerNode;
use operator::OperatorMachine;
use site::Site;

/// Runs a plan on the server in `config`.
pub(crate) fn run(plan: &Plan, config: &Config, observer: &mut dyn FnMut(&Event)) -> RunReport {
    run_at(plan, config, &RefCell::default(), observer)
}

/// Runs a plan, and writes a core file for each process of the node at which the event `seq` occurs.
pub(crate) fn write_cores(
    plan: &Plan,
    config: &Config,
    seq: u64,
    directory: &Path,
) -> Result<Vec<CoreFile>, String> {
    let site = RefCell::<Weak<Site>>::default();
    let mut result = None;
    let report = run_at(plan, config, &site, &mut |event| {
        if event.seq == seq {
            result = Some(write_cores_at(site.borrow().upgrade().as_deref(), event, directory));
        }
    });
    let last = report.events.saturating_sub(1);
    result.unwrap_or(Err(format!("there is no event {seq}; the last event in this run is {last}")))
}

fn write_cores_at(
    site: Option<&Site>,
    event: &Event,
    directory: &Path,
) -> Result<Vec<CoreFile>, String> {
    let seq = event.seq;
    let node = event.kind.subject().node.unwrap_or(0);
    let processes = site.map(|site| std::mem::take(&mut site.node(node).processes));
    let Some(processes) = processes.filter(|processes| !processes.is_empty()) else {
        return Err(format!(
            "no server is running at event {seq} ({}); choose a request, response, log line or \
             disk operation that precedes the server's end",
            format_event_line(event)
        ));
    };
    let write = |process: core_file::StoppedProcess| {
        let path = directory.join(format!("n{node}-{seq}-{}.core", process.id));
        let written = std::fs::create_dir_all(directory).and_then(|()| process.write_core(&path));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        Ok(CoreFile { path, program: process.program.into() })
    };
    processes.into_iter().map(write).collect()
}

/// Runs a plan, and keeps `site` pointing to the current simulation.
fn run_at(
    plan: &Plan,
    config: &Config,
    site: &RefCell<Weak<Site>>,
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    let deploy = |context| {
        let operator = OperatorMachine::new(config.clone(), context);
        site.replace(Rc::downgrade(&operator.site()));
        (operator.site(), Box::new(operator) as Box<dyn Operator<_>>)
    };
    run_with_operator::<ServerNode>(plan, config.contract, deploy, observer)
}
