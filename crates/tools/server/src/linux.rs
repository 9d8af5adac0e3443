//! The runner: a small kernel that stands between traced processes and the simulator.

mod abi;
mod affinity;
mod assertions;
mod calls;
mod client;
mod clock;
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

use squall_scenario::Plan;
use squall_simulator::operator::Operator;
use squall_simulator::{RunReport, run_with_operator};
use squall_trace::Event;

use crate::server::Config;
use node::ServerNode;
use operator::OperatorMachine;

/// Runs a plan on the server in `config`.
pub(crate) fn run(plan: &Plan, config: &Config, observer: &mut dyn FnMut(&Event)) -> RunReport {
    let deploy = |context| {
        let operator = OperatorMachine::new(config.clone(), context);
        (operator.site(), Box::new(operator) as Box<dyn Operator<_>>)
    };
    run_with_operator::<ServerNode>(plan, config.contract, deploy, observer)
}
