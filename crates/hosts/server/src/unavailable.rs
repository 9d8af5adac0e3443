//! The stand-in for the runner on platforms other than x86-64 Linux.

use squall_scenario::Plan;
use squall_simulator::{RunReport, simulate};
use squall_system::{BootContext, Contract, Effects, Halt, HaltReason, Input, Nanos, System};
use squall_trace::Event;

use crate::config::Config;
use crate::core_file::{CoreError, CoreFile, CoreRequest};
use crate::cost::Cost;
use crate::description::Description;
use crate::inputs::Inputs;

/// Runs a plan on nodes that refuse to start.
pub(crate) fn run(
    plan: &Plan,
    config: &Config,
    observer: &mut dyn FnMut(&Event),
) -> (RunReport, Cost) {
    (simulate::<Unavailable>(plan, &config.contract, observer), Cost::default())
}

pub(crate) fn write_cores(
    _: &Plan,
    _: &Config,
    _: &CoreRequest<'_>,
) -> Result<Vec<CoreFile>, CoreError> {
    Err(CoreError::UnsupportedPlatform)
}

pub(crate) fn describe_inputs(
    _: &Description,
    _: &std::collections::BTreeMap<String, bool>,
) -> Inputs {
    Inputs::new()
}

pub(crate) fn can_fix_addresses() -> bool {
    true
}

pub(crate) fn unchanged_tables(_: &str, _: &[String]) -> Vec<String> {
    Vec::new()
}

/// The files of a server, whose functions are only read where it can run.
pub(crate) struct Binaries;

impl Binaries {
    pub(crate) fn open(_: &std::collections::BTreeSet<std::path::PathBuf>) -> Self {
        Binaries
    }

    pub(crate) fn missing_functions(&self) -> Option<crate::calibration::MissingFunctions> {
        None
    }

    pub(crate) fn find_function(&self, _: &str) -> Result<(), Vec<String>> {
        Ok(())
    }

    pub(crate) fn has_loop(&self, _: &str) -> bool {
        false
    }

    pub(crate) fn measurable_functions(&self) -> Vec<(String, String, u64)> {
        Vec::new()
    }
}

struct Unavailable;

impl System for Unavailable {
    type Config = Contract;
    type Message = ();

    fn contract(contract: &Contract) -> Contract {
        *contract
    }

    fn boot(_: &Contract, _: BootContext, _: &Effects<()>) -> Result<Self, Halt> {
        let detail = "Squall can run servers only on x86-64 Linux; use a virtual machine or a CI \
                      runner of that kind";
        Err(Halt { reason: HaltReason::Unsupported, detail: detail.to_owned() })
    }

    fn handle(&mut self, _: Nanos, _: Input<()>, _: &Effects<()>) {}
}
