//! The uses of [breakpoints](crate::ptrace::code): coverage, stalls at functions, and spin loops.
//!
//! A breakpoint that neither stalls a thread nor counts a pass through a loop leaves no mark on the
//! run. It takes no virtual time and no random draw, and no signal is delivered at it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::Kernel;
use super::objects::process::{ProcessId, ThreadId};
use super::spin::Sign;
use crate::program::Exit;
use crate::ptrace::code::Code;

/// The IDs of the [functions](crate::Image::measurable_functions) that any of several machines has
/// entered.
pub type ReachedFunctions = Rc<RefCell<BTreeSet<u64>>>;

/// The breakpoints that every program of a machine gets.
#[derive(Clone, Default)]
pub struct Breakpoints {
    /// The record of function coverage, if that is measured.
    pub reached: Option<ReachedFunctions>,
    /// The [names of the loops](crate::Observer::loop_found) whose passes are counted.
    pub loops: BTreeSet<String>,
}

impl Kernel {
    /// Plants the breakpoints that a process lacks because of new code or a new stall.
    pub(super) fn update_breakpoints(&mut self, id: ProcessId) -> Result<(), Exit> {
        let Breakpoints { reached, loops } = &self.breakpoints;
        if reached.is_none() && loops.is_empty() && self.stall.is_none() {
            return Ok(());
        }
        let host = &mut self.processes.get_mut(&id).expect("the process exists").host;
        if host.code.is_current {
            return Ok(());
        }

        let memory = host.memory();
        let old = std::mem::replace(&mut host.code, Code::of(memory));
        host.code.loops = old.loops;
        for module in &host.code.modules {
            let image = &module.image;
            let mut sites = Vec::new();
            if !old.modules.contains(module) {
                sites.extend(loops.iter().flat_map(|name| image.find_loop(name)));
                host.code.loops.extend(sites.iter().map(|site| module.to_process(*site)));

                if let Some(reached) = reached {
                    let reached = reached.borrow();
                    let functions = image.application().map(|(_, function)| function);
                    let unreached = functions.filter(|function| !reached.contains(&function.id));
                    sites.extend(unreached.map(|function| function.entry));
                }
            }

            if let Some(stall) = &mut self.stall {
                sites.extend(stall.sites_in(image).iter());
            }
            module.plant(memory, &sites)?;
        }

        // Some programs move their code to huge pages or make it writable. It keeps its breakpoints.
        for module in old.modules {
            if !host.code.modules.contains(&module) {
                host.code.modules.push(module);
            }
        }
        Ok(())
    }

    /// Handles a thread that has hit a breakpoint, which has already been removed.
    pub(super) fn handle_breakpoint(&mut self, id: ThreadId) -> Result<(), Exit> {
        let thread = &self.threads[&id];
        let address = thread.tracee.instruction();
        if thread.parking.is_some_and(|parking| parking.return_address == address) {
            return self.finish_parking(id);
        }

        let code = &self.processes[&thread.process].host.code;
        let module = code.module_at(address).expect("a breakpoint is in a module").clone();
        if let Some(reached) = &self.breakpoints.reached
            && let Some(function) = module.image.function_at(module.to_image(address))
        {
            reached.borrow_mut().insert(function.id);
        }

        if code.loops.contains(&address) {
            self.meter.count_stop("loop", false);
            self.keep_breakpoint(id)?;
            return self.count_sign(id, Sign::Pass);
        }
        self.stall_at_entry_if_due(id, &module)
    }

    /// Moves a thread past the instruction at which it has stopped, and plants that breakpoint again.
    pub(super) fn keep_breakpoint(&mut self, id: ThreadId) -> Result<(), Exit> {
        let thread = self.threads.get_mut(&id).expect("the thread is stopped");
        let address = thread.tracee.instruction();
        if thread.tracee.step()? {
            self.processes[&thread.process].host.set_breakpoint(&thread.tracee, address, true)?;
        }
        Ok(())
    }
}
