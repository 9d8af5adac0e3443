//! Access to ELF files, which may be malformed.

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
