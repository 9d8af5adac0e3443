//! The initial memory of a program, which must be the same on every host.
//!
//! Linux puts the program's path at the top of the stack, and an auxiliary vector whose length
//! depends on its version further down. It maps libraries below the vDSO, whose size varies too. Each
//! would shift addresses, and many programs hash or compare those.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use libc::*;
use squall_system::Random;

use super::clock::{Clock, SHARED_BYTES};
use super::memory::{BadAddress, Memory, Region};
use crate::abi::{Address, Wire};
use crate::random::random_bytes;

/// The address space that the vDSO, its data and its padding take together.
const VDSO_BYTES: u64 = 256 << 10;

/// The padding is an inaccessible mapping of the clock's file from this offset, so that it never
/// merges with a neighbor.
pub(super) const PADDING_OFFSET: u64 = SHARED_BYTES;

/// The entries of the auxiliary vector that describe the program, and not the host.
const KEPT_ENTRIES: [u64; 13] = [
    AT_SYSINFO_EHDR,
    AT_PAGESZ,
    AT_CLKTCK,
    AT_PHDR,
    AT_PHENT,
    AT_PHNUM,
    AT_BASE,
    AT_FLAGS,
    AT_ENTRY,
    AT_SECURE,
    AT_RANDOM,
    AT_EXECFN,
    AT_PLATFORM,
];

/// The features of every x86-64 processor, and a signal stack that suffices for the largest registers.
const PROCESSOR_ENTRIES: [[u64; 2]; 3] =
    [[AT_HWCAP, 0x078b_fbff], [AT_HWCAP2, 0], [AT_MINSIGSTKSZ, 12 << 10]];

/// The values of a program's auxiliary vector, by their `AT_*` type.
pub(super) type AuxiliaryVector = BTreeMap<u64, u64>;

/// The parts of a machine that a new program receives.
pub(crate) struct Startup<'a> {
    /// The path with which the program was executed.
    pub(crate) path: &'a [u8],
    pub(crate) user: u32,
    pub(crate) clock: &'a Clock,
    pub(crate) random: &'a mut dyn Random,
}

/// Returns an equivalent of an absolute path that always has the same length.
pub(crate) fn padded_path(path: &str) -> String {
    "/".repeat((PATH_MAX as usize - 1).saturating_sub(path.len())) + path
}

pub(super) fn auxiliary_vector(memory: Memory) -> io::Result<AuxiliaryVector> {
    let bytes = std::fs::read(format!("/proc/{}/auxv", memory.0))?;
    let entries = bytes.chunks(2 * u64::BYTES).filter_map(<[u64; 2]>::decode);
    Ok(entries.map(|[kind, value]| (kind, value)).collect())
}

impl Startup<'_> {
    /// Rewrites the `stack` of a program that has not run yet, and returns the new stack pointer.
    pub(super) fn rewrite_stack(
        &mut self,
        memory: Memory,
        vector: &AuxiliaryVector,
        stack: Address,
    ) -> Result<Address, BadAddress> {
        // Replace the host's path and its random bytes.
        let path_address = *vector.get(&AT_EXECFN).ok_or(BadAddress)?;
        let room = memory.read_string(path_address)?.len();
        if self.path.len() <= room {
            let mut path = self.path.to_vec();
            path.resize(room, 0);
            memory.write_bytes(path_address, &path)?;
        }
        let end = *vector.get(&AT_RANDOM).ok_or(BadAddress)?;
        memory.write_bytes(end, &random_bytes(self.random, 16))?;

        // Keep `argc`, `argv` and `envp`. Each array ends with a null pointer.
        let old = memory.read_bytes(stack, end - stack)?;
        let mut words: Vec<u64> =
            old.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        let mut nulls = (1..words.len()).filter(|index| words[*index] == 0);
        let last = nulls.nth(1).ok_or(BadAddress)?;
        words.truncate(last + 1);

        // Append an auxiliary vector that has the same entries everywhere.
        for kind in KEPT_ENTRIES {
            words.extend([kind, vector.get(&kind).copied().unwrap_or(0)]);
        }
        for kind in [AT_UID, AT_EUID, AT_GID, AT_EGID] {
            words.extend([kind, self.user.into()]);
        }
        words.extend(PROCESSOR_ENTRIES.as_flattened());
        words.extend([AT_NULL, 0]);

        let new: Vec<u8> = words.into_iter().flat_map(u64::to_le_bytes).collect();
        let start = (end - new.len() as u64) & !15;
        memory.write_bytes(stack, &vec![0; old.len()])?;
        memory.write_bytes(start, &new)?;
        Ok(start)
    }
}

/// Returns the addresses to reserve below the vDSO, so that its size doesn't move later mappings.
pub(super) fn vdso_padding(memory: Memory) -> Option<Range<Address>> {
    let mut regions = memory.regions();
    regions.retain(|region| region.path == "[vdso]" || region.path.starts_with("[vvar"));
    let padding = regions.last()?.end.checked_sub(VDSO_BYTES)?..regions.first()?.start;
    (!padding.is_empty()).then_some(padding)
}

pub(crate) fn is_vdso_padding(region: &Region) -> bool {
    region.offset == PADDING_OFFSET
        && region.permissions == "---p"
        && region.path.starts_with("/memfd:")
}
