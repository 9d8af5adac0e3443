//! Finds the caller of a function through the call frame information in `.eh_frame` (DWARF 5, §6.4).

use gimli::{
    BaseAddresses, CfaRule, EhFrame, LittleEndian, RegisterRule, UnwindContext, UnwindSection,
    X86_64,
};
use object::{Object, ObjectSection};

use crate::abi::Address;
use crate::ptrace::elf::Elf;
use crate::ptrace::memory::Memory;

/// The registers that locate a stack frame.
#[derive(Clone, Copy)]
pub(crate) struct Frame {
    pub(crate) instruction: Address,
    pub(crate) stack: Address,
    pub(crate) base: Address,
}

/// Returns the caller of a `frame` whose instruction is at `address` in `elf`.
pub(super) fn caller(
    elf: &Elf<'_>,
    address: Address,
    frame: Frame,
    memory: Memory,
) -> Option<Frame> {
    let section = elf.section_by_name(".eh_frame")?;
    let table = EhFrame::new(section.data().ok()?, LittleEndian);
    let bases = BaseAddresses::default().set_eh_frame(section.address());
    let mut context = UnwindContext::new();
    let rules = table
        .unwind_info_for_address(&bases, &mut context, address, EhFrame::cie_from_offset)
        .ok()?;

    let CfaRule::RegisterAndOffset { register, offset } = *rules.cfa() else { return None };
    let stack = match register {
        X86_64::RSP => frame.stack.wrapping_add_signed(offset),
        X86_64::RBP => frame.base.wrapping_add_signed(offset),
        _ => return None,
    };
    let base = match rules.register(X86_64::RBP) {
        Some(RegisterRule::Offset(offset)) => {
            memory.read_word(stack.wrapping_add_signed(offset))?
        }
        _ => frame.base,
    };

    // After a call that never returns, the return address may be in the next function.
    let instruction = memory.read_word(stack.wrapping_sub(8))?.wrapping_sub(1);
    Some(Frame { instruction, stack, base })
}
