//! Replaces the sources of nondeterminism that a program can reach without a system call.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::clock::{CODE_ADDRESS, SECONDS_ADDRESS, TIME_OF_DAY_ADDRESS};
use super::elf::find_symbol;
use super::memory::Memory;
use super::startup::AuxiliaryVector;
use super::sys;
use crate::abi::{Address, Wire};

/// The function behind C++'s `std::random_device`, which uses `RDSEED` or `RDRAND` in libstdc++.
const RANDOM_DEVICE: &str = "_ZNSt13random_device9_M_getvalEv";

/// The machine code of a function that returns four bytes from `getrandom`.
const RANDOM_DEVICE_CODE: &[&[u8]] = &[
    &[0x6a, 0x00],                   // push 0
    &[0x48, 0x89, 0xe7],             // mov rdi, rsp
    &[0x6a, 0x04, 0x5e],             // push 4; pop rsi
    &[0x31, 0xd2],                   // xor edx, edx
    &[0xb8, 0x3e, 0x01, 0x00, 0x00], // mov eax, SYS_getrandom
    &[0x0f, 0x05],                   // syscall
    &[0x58, 0xc3],                   // pop rax; ret
];

const MOVE_TO_EAX: u8 = 0xb8;
const JUMP_TO_RAX: &[u8] = &[0xff, 0xe0];
const SYSCALL_AND_RETURN: &[u8] = &[0x0f, 0x05, 0xc3];
const RETURN: &[u8] = &[0xc3];

/// The vDSO's functions. Each is replaced by `mov eax, VALUE` and the given instructions.
const VDSO: [(&str, i64, &[u8]); 6] = [
    ("__vdso_clock_gettime", CODE_ADDRESS as i64, JUMP_TO_RAX),
    ("__vdso_clock_getres", libc::SYS_clock_getres, SYSCALL_AND_RETURN),
    ("__vdso_gettimeofday", TIME_OF_DAY_ADDRESS as i64, JUMP_TO_RAX),
    ("__vdso_time", SECONDS_ADDRESS as i64, JUMP_TO_RAX),
    ("__vdso_getcpu", libc::SYS_getcpu, SYSCALL_AND_RETURN),
    ("__vdso_getrandom", -libc::ENOSYS as i64, RETURN),
];

/// Opens a process's memory as a file, through which even its code can be changed.
pub(super) fn open_memory(memory: Memory) -> io::Result<File> {
    File::options().read(true).write(true).open(format!("/proc/{}/mem", memory.0))
}

/// Patches the vDSO and the code of a program that has not run yet. Returns the address of a
/// `syscall` instruction.
pub(super) fn patch_program(memory: Memory, vector: &AuxiliaryVector) -> io::Result<Address> {
    if let Some(entry) = vector.get(&libc::AT_ENTRY) {
        patch_library(memory, &File::open(format!("/proc/{}/exe", memory.0))?, *entry)?;
    }

    let vdso = vector.get(&libc::AT_SYSINFO_EHDR).copied().unwrap_or(0);
    let syscall_instruction = patch_vdso(memory, &open_memory(memory)?, vdso)?;
    syscall_instruction.ok_or_else(|| io::Error::other("the host's kernel provides no vDSO"))
}

/// Returns the address of one of the `syscall` instructions that it has written.
fn patch_vdso(memory: Memory, image: &File, start: Address) -> io::Result<Option<Address>> {
    let Some(region) = memory.region_at(start) else { return Ok(None) };
    let mut vdso = vec![0; (region.end - start) as usize];
    image.read_exact_at(&mut vdso, start)?;

    let mut syscall_instruction = None;
    for (name, value, ending) in VDSO {
        let Some(function) = find_symbol(&vdso, name) else { continue };

        let address = start + function.offset;
        let mut code = vec![MOVE_TO_EAX];
        (value as u32).put(&mut code);
        if ending == SYSCALL_AND_RETURN {
            syscall_instruction = Some(address + code.len() as u64);
        }
        code.extend_from_slice(ending);
        image.write_all_at(&code, address)?;
    }
    Ok(syscall_instruction)
}

/// Patches the private, executable mapping of `file` that contains `address`.
pub(crate) fn patch_library(memory: Memory, file: &File, address: Address) -> io::Result<()> {
    let code = RANDOM_DEVICE_CODE.concat();
    let Ok(bytes) = sys::map_file(file) else { return Ok(()) };
    let Some(function) = find_symbol(&bytes, RANDOM_DEVICE) else {
        return Ok(());
    };
    if function.len < code.len() as u64 {
        return Ok(());
    }

    // The function may be in a part of the file that this mapping doesn't cover.
    if let Some(region) = memory.region_at(address)
        && let Some(distance) = function.offset.checked_sub(region.offset)
        && distance.saturating_add(function.len) <= region.end - region.start
    {
        open_memory(memory)?.write_all_at(&code, region.start + distance)?;
    }
    Ok(())
}
