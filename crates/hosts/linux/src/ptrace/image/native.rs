//! The functions of a program in C, C++ or Rust, from its symbols.

use std::collections::BTreeSet;

use gimli::{BaseAddresses, Dwarf, EhFrame, EhFrameHdr, EndianSlice, LittleEndian, UnwindSection};
use object::{Object, ObjectSection, ObjectSymbol, SymbolKind};

use super::function::{Function, Origin};
use crate::abi::Address;
use crate::ptrace::elf::Elf;

/// The prefixes of the names in the standard libraries of Rust and C++, and of reserved names in C.
const RUNTIME_PREFIXES: [&str; 13] = [
    "std::",
    "core::",
    "alloc::",
    "_ZSt",
    "_ZNS",
    "_ZNKS",
    "_ZZNS",
    "_ZN9__gnu_cxx",
    "_ZNK9__gnu_cxx",
    "_ZT",
    "__",
    "_start",
    "_GLOBAL_",
];

pub(super) fn functions(elf: &Elf<'_>) -> Vec<Function> {
    let is_stripped = elf.symbol_table().is_none();
    let symbols = if is_stripped { elf.dynamic_symbols() } else { elf.symbols() };

    let mut functions = Vec::new();
    for symbol in symbols.filter(|symbol| symbol.kind() == SymbolKind::Text) {
        let Ok(mangled) = symbol.name() else { continue };

        // A compiler marks the parts and the specialized copies of a function with suffixes.
        let name = match rustc_demangle::try_demangle(mangled) {
            Ok(name) => format!("{name:#}"),
            Err(_) => mangled.split('.').next().unwrap_or(mangled).to_owned(),
        };
        let path = name.trim_start_matches('<');
        let is_runtime = RUNTIME_PREFIXES.iter().any(|prefix| path.starts_with(prefix));

        let origin = if is_runtime {
            Origin::Runtime
        } else if is_stripped || mangled.ends_with(".cold") {
            Origin::Unknown
        } else {
            Origin::Application
        };
        functions.push(Function::new(symbol.address(), symbol.size(), name, origin));
    }
    functions
}

/// Returns the entry of the function that contains `address`, from the tables for unwinding the stack.
/// They survive stripping.
pub(super) fn unwinding_entry(elf: &Elf<'_>, address: Address) -> Option<Address> {
    let index = elf.section_by_name(".eh_frame_hdr")?;
    let frames = elf.section_by_name(".eh_frame")?;
    let bases =
        BaseAddresses::default().set_eh_frame_hdr(index.address()).set_eh_frame(frames.address());

    let index = EhFrameHdr::new(index.data().ok()?, LittleEndian).parse(&bases, 8).ok()?;
    let frames = EhFrame::new(frames.data().ok()?, LittleEndian);
    let frame = index.table()?.fde_for_address(&frames, &bases, address, EhFrame::cie_from_offset);
    Some(frame.ok()?.initial_address())
}

/// Returns the entries of the functions that are also inlined somewhere, if the file has uncompressed
/// debugging information. Each refers to an abstract instance (DWARF 5, §3.3.8.3).
pub(super) fn inlined(elf: &Elf<'_>) -> gimli::Result<BTreeSet<Address>> {
    let dwarf = Dwarf::load(|id| {
        let data = elf.section_by_name(id.name()).and_then(|section| section.data().ok());
        gimli::Result::Ok(EndianSlice::new(data.unwrap_or_default(), LittleEndian))
    })?;

    let mut inlined = BTreeSet::new();
    let mut headers = dwarf.units();
    while let Some(header) = headers.next()? {
        let unit = dwarf.unit(header)?;
        let mut entries = unit.entries();
        while let Some(entry) = entries.next_dfs()? {
            if entry.tag() == gimli::DW_TAG_subprogram
                && entry.attr(gimli::DW_AT_abstract_origin).is_some()
                && let Some(range) = dwarf.die_ranges(&unit, entry)?.next()?
            {
                inlined.insert(range.begin);
            }
        }
    }
    Ok(inlined)
}
