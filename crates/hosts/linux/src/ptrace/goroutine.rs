//! Parks one goroutine of an unmodified Go program.
//!
//! The machine has one processor, so holding a thread at a breakpoint would hold every goroutine.
//! The goroutine must instead seem to be blocked in a system call. But its arguments are in registers,
//! where the garbage collector would not find them. Every function already has the remedy:
//!
//! ```text
//! entry:  cmp rsp, [g.stackguard]
//!         jbe grow                   1. Force this jump.
//!         ...
//! grow:   (save the arguments)
//!         call morestack_noctxt      2. Call `entersyscallblock` instead, and hold the thread
//!         (load the arguments)          when that returns.
//!         jmp entry                  3. On release, call `exitsyscall` first.
//! ```
//!
//! A closure can't be parked, because only the real `morestack` saves its context.

use super::code::Module;
use super::image::GoRuntime;
use super::memory::Memory;
use super::tracee::Tracee;
use crate::abi::{Address, Wire};
use crate::program::Exit;

/// The most instructions from a function's entry to the first statement of `entersyscallblock`.
const MAX_STEPS: usize = 96;

const CARRY_FLAG: u64 = 1;

/// A goroutine whose thread is handing over its processor.
#[derive(Clone, Copy)]
pub(crate) struct Parking {
    /// The address to which `entersyscallblock` returns.
    pub(crate) return_address: Address,
    exit_call: Address,
}

impl Parking {
    /// Leads a thread from the entry of a function into `entersyscallblock`. Returns `None`, and
    /// leaves the thread at the entry, if it can't safely be parked.
    pub(crate) fn begin(
        thread: &mut Tracee,
        memory: Memory,
        module: &Module,
        runtime: GoRuntime,
    ) -> Result<Option<Parking>, Exit> {
        let at_entry = thread.registers();
        let mut return_address = None;
        for _ in 0..MAX_STEPS {
            let registers = thread.edit_registers();
            let address = module.to_image(registers.rip);
            let code = module.code(registers.rip);

            if address == runtime.more_stack {
                return_address = memory.read_word(registers.rsp);
                registers.rip = module.to_process(runtime.enter_call);
            } else if address == runtime.lock_increment {
                // A goroutine that is pinned to its processor must not give it away.
                let bases = [registers.rax, registers.rcx, registers.rdx, registers.rbx];
                let offset = u16::from_le_bytes([code[2], code[3]]);
                let locks = bases[usize::from(code[1] & 3)].wrapping_add(offset.into());
                let is_free = memory.read_word(locks).is_some_and(|word| word as u32 == 0);
                let Some(return_address) = return_address.filter(|_| is_free) else { break };

                let exit_call = module.to_process(runtime.exit_call);
                return Ok(Some(Parking { return_address, exit_call }));
            } else if return_address.is_none() && registers.rsp != at_entry.rsp {
                // The prologue is unknown, and the body must not begin.
                break;
            } else if matches!(code, [0x76, ..] | [0x0f, 0x86, ..]) {
                registers.eflags |= CARRY_FLAG; // The instruction is `jbe`.
            }

            if !thread.step()? {
                break;
            }
        }

        // The steps have only written to scratch space on the stack.
        *thread.edit_registers() = at_entry;
        Ok(None)
    }

    /// Makes a thread that has reached the return address call `exitsyscall` when it resumes.
    pub(crate) fn finish(self, thread: &mut Tracee, memory: Memory) -> Result<(), Exit> {
        let registers = thread.edit_registers();
        registers.rsp -= Address::BYTES as u64;
        registers.rip = self.exit_call;
        super::sys::write_memory(memory.0, registers.rsp, &self.return_address.encode())?;
        Ok(())
    }
}
