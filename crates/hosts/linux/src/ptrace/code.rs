//! The code that a process has mapped, and the breakpoints in it.
//!
//! A breakpoint replaces the first byte of an instruction with `int3`. There is no list of them: a
//! trap is a breakpoint if the file has another byte at that address. Breakpoints therefore survive
//! `fork` without any bookkeeping, and one that is no longer needed is removed when it is next hit.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::image::{Frame, Image, Language};
use super::memory::Memory;
use super::patch::open_memory;
use super::sys::{PAGE_BYTES, Registers};
use crate::abi::Address;

pub(crate) const INT3: u8 = 0xcc;

/// The most frames, and the most bytes of a stack, that are searched for a caller.
const MAX_FRAMES: usize = 64;
const MAX_STACK_BYTES: u64 = 8 << 10;

/// A program or a library in the memory of a process.
#[derive(Clone)]
pub(crate) struct Module {
    pub(crate) image: Arc<Image>,
    mapping: Range<Address>,
    /// The difference between an address in the process and the same one in the image.
    bias: Address,
}

impl PartialEq for Module {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.image, &other.image) && self.mapping == other.mapping
    }
}

impl Module {
    pub(crate) fn to_image(&self, address: Address) -> Address {
        address.wrapping_sub(self.bias)
    }

    pub(crate) fn to_process(&self, address: Address) -> Address {
        address.wrapping_add(self.bias)
    }

    /// Returns the original code from an address in the process on.
    pub(crate) fn code(&self, address: Address) -> &[u8] {
        self.image.code(self.to_image(address))
    }

    /// Plants breakpoints at these addresses in the image, with one write for each page.
    pub(crate) fn plant(&self, memory: Memory, sites: &[Address]) -> io::Result<()> {
        let mut addresses: Vec<Address> = sites.iter().map(|site| self.to_process(*site)).collect();
        addresses.retain(|address| self.mapping.contains(address));
        addresses.sort_unstable();

        let file = open_memory(memory)?;
        for page in addresses.chunk_by(|a, b| a / PAGE_BYTES as u64 == b / PAGE_BYTES as u64) {
            let start = page[0];
            let mut code = vec![0; (page[page.len() - 1] - start) as usize + 1];
            file.read_exact_at(&mut code, start)?;

            // Code that has been patched could not be restored from the file.
            for address in page {
                let byte = &mut code[(address - start) as usize];
                if self.code(*address).first() == Some(byte) {
                    *byte = INT3;
                }
            }
            file.write_all_at(&code, start)?;
        }
        Ok(())
    }

    /// Returns the name of the function at `address` or, if the file is stripped, that of the file.
    pub(crate) fn name_at(&self, address: Address) -> String {
        self.image.name_at(self.to_image(address))
    }
}

/// The modules of one process.
#[derive(Clone, Default)]
pub(crate) struct Code {
    pub(crate) modules: Vec<Module>,
    /// Whether the process has mapped no code since the modules were listed.
    pub(crate) is_current: bool,
    /// The addresses of the breakpoints in spin loops, which stay after a hit.
    pub(crate) loops: BTreeSet<Address>,
}

impl Code {
    /// Lists the host's files that a process has mapped as code.
    pub(crate) fn of(memory: Memory) -> Code {
        let mut modules = Vec::new();
        for region in memory.regions() {
            if region.permissions == "r-xp"
                && region.path.starts_with('/')
                && let Some(image) = Image::open(Path::new(&region.path))
            {
                let bias = region.start.wrapping_sub(image.address_of(region.offset));
                modules.push(Module { image, mapping: region.start..region.end, bias });
            }
        }
        Code { modules, is_current: true, loops: BTreeSet::new() }
    }

    pub(crate) fn module_at(&self, address: Address) -> Option<&Module> {
        self.modules.iter().find(|module| module.mapping.contains(&address))
    }

    /// Returns the byte that the file has at `address`.
    pub(crate) fn original(&self, address: Address) -> Option<u8> {
        self.module_at(address)?.code(address).first().copied()
    }

    pub(crate) fn is_application(&self, address: Address) -> bool {
        let module = self.module_at(address);
        module.is_some_and(|module| module.image.is_application_code(module.to_image(address)))
    }

    /// Names the innermost function of the application that a stopped thread is in. That says more
    /// than the function of the standard library that it has called.
    pub(crate) fn name_caller(&self, memory: Memory, registers: &Registers) -> Option<String> {
        let mut addresses = vec![registers.rip];
        addresses.extend(self.go_callers(memory, registers.rbp));

        // Other compilers omit frame pointers, so look for words on the stack that follow a call.
        let stack_end = memory.region_at(registers.rsp)?.end;
        let len = (stack_end - registers.rsp).min(MAX_STACK_BYTES);
        let stack = memory.read_bytes(registers.rsp, len).ok()?;
        let words = stack.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        addresses.extend(words.filter(|word| self.follows_call(*word)));

        let address = addresses.into_iter().find(|address| self.is_application(*address))?;
        Some(self.module_at(address)?.name_at(address))
    }

    /// Names the application's innermost function from `frame` on, such as the caller of `memcpy` or
    /// `abort`. If that can't be found, names the innermost function of any kind. Unlike
    /// [`name_caller`](Self::name_caller), this is slow, and never guesses.
    pub(crate) fn top_frame(&self, memory: Memory, mut frame: Frame) -> Option<String> {
        // A call through an invalid pointer leaves only its return address behind.
        let region = memory.region_at(frame.instruction);
        if region.is_none_or(|region| !region.permissions.contains('x')) {
            frame.instruction = memory.read_word(frame.stack)?.wrapping_sub(1);
            frame.stack = frame.stack.wrapping_add(8);
        }

        let address = self.application_frame(memory, frame).unwrap_or(frame.instruction);
        let module = self.module_at(address)?;
        Some(module.image.describe(module.to_image(address)))
    }

    /// Returns the instruction of the application's innermost frame, from `frame` on.
    fn application_frame(&self, memory: Memory, mut frame: Frame) -> Option<Address> {
        for _ in 0..MAX_FRAMES {
            let module = self.module_at(frame.instruction)?;
            let address = module.to_image(frame.instruction);
            if module.image.is_application_code(address) {
                return Some(frame.instruction);
            }
            frame = module.image.caller(address, frame, memory)?;
        }
        None
    }

    /// Follows the frame pointers from `frame`, for as long as they lead to Go code.
    fn go_callers(&self, memory: Memory, mut frame: Address) -> Vec<Address> {
        let mut callers = Vec::new();
        while callers.len() < MAX_FRAMES
            && let Some(caller) = memory.read_word(frame.wrapping_add(8))
            && let Some(module) = self.module_at(caller)
            && !matches!(module.image.language(), Language::Native)
        {
            callers.push(caller);
            frame = memory.read_word(frame).unwrap_or(0);
        }
        callers
    }

    /// Returns whether the instruction before `address` is a direct call, or one through a pointer
    /// at a fixed place or in a register.
    fn follows_call(&self, address: Address) -> bool {
        let Some(module) = self.module_at(address) else { return false };
        matches!(
            module.code(address.wrapping_sub(6)),
            [_, 0xe8, ..] | [0xff, 0x15, ..] | [_, _, _, _, 0xff, 0xd0..=0xd7, ..]
        )
    }
}
