//! Access to ELF files, which may be malformed.

use object::elf::{DT_RPATH, DT_RUNPATH};
use object::read::elf::{Dyn, ProgramHeader};
use object::{LittleEndian, Object, ObjectSection, ObjectSymbol};

/// The first bytes of a 64-bit ELF file.
pub(crate) const MAGIC: &[u8] = b"\x7fELF\x02";

pub(crate) type Elf<'a> = object::read::elf::ElfFile64<'a, LittleEndian>;

/// The location of a symbol's definition in its file.
pub(crate) struct Definition {
    pub(crate) offset: u64,
    pub(crate) len: u64,
}

/// Returns the definition of the symbol `name` in the file with these `bytes`.
pub(crate) fn find_symbol(bytes: &[u8], name: &str) -> Option<Definition> {
    let elf = Elf::parse(bytes).ok()?;
    let tables = [(".dynstr", elf.dynamic_symbols()), (".strtab", elf.symbols())];
    tables.into_iter().find_map(|(strings, mut symbols)| {
        // Most files lack the name, and searching the strings is much faster than the symbols.
        super::sys::find_bytes(elf.section_by_name(strings)?.data().ok()?, name.as_bytes())?;
        let symbol = symbols.find(|symbol| symbol.is_definition() && symbol.name() == Ok(name))?;

        let section = elf.section_by_index(symbol.section_index()?).ok()?;
        let (start, _) = section.file_range()?;
        let offset = start.checked_add(symbol.address().checked_sub(section.address())?)?;
        Some(Definition { offset, len: symbol.size() })
    })
}

/// Returns the path of the dynamic loader of the program with these `bytes`, if it has one.
pub(crate) fn loader(bytes: &[u8]) -> Option<&[u8]> {
    let headers = Elf::parse(bytes).ok()?.elf_program_headers();
    headers.iter().find_map(|header| header.interpreter(LittleEndian, bytes).ok()?)
}

/// Returns the `RPATH` and the `RUNPATH` of the program with these `bytes`.
pub(crate) fn library_paths(bytes: &[u8]) -> Vec<String> {
    let Ok(elf) = Elf::parse(bytes) else { return Vec::new() };
    let sections = elf.elf_section_table();
    let Ok(Some((entries, link))) = sections.dynamic(LittleEndian, bytes) else {
        return Vec::new();
    };
    let strings = sections.strings(LittleEndian, bytes, link).unwrap_or_default();

    let paths =
        entries.iter().filter(|entry| matches!(entry.tag(LittleEndian), DT_RPATH | DT_RUNPATH));
    let paths = paths.filter_map(|entry| entry.string(LittleEndian, strings).ok());
    paths.map(|path| String::from_utf8_lossy(path).into_owned()).collect()
}
