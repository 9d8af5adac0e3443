//! The symbols of programs and libraries, for patching functions and for naming code in errors.

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::sys;
use crate::abi::{Wire, structs};

/// The first bytes of a 64-bit ELF file.
pub(crate) const MAGIC: &[u8] = b"\x7fELF\x02";

const SYMBOL_TABLE: u32 = 2;
const DYNAMIC_SYMBOL_TABLE: u32 = 11;

/// The size of the largest section that is read.
const MAX_SECTION_BYTES: u64 = 256 << 20;

structs! {
    /// `Elf64_Ehdr`.
    struct Header {
        identity: [u8; 16],
        kind: u16,
        machine: u16,
        version: u32,
        entry: u64,
        segments_offset: u64,
        sections_offset: u64,
        flags: u32,
        header_bytes: u16,
        segment_bytes: u16,
        segments: u16,
        section_bytes: u16,
        sections: u16,
        section_names: u16,
    }

    /// `Elf64_Shdr`.
    struct Section {
        name: u32,
        kind: u32,
        flags: u64,
        address: u64,
        offset: u64,
        len: u64,
        link: u32,
        info: u32,
        alignment: u64,
        entry_bytes: u64,
    }

    /// `Elf64_Sym`.
    struct Symbol {
        name: u32,
        info: u8,
        visibility: u8,
        section: u16,
        address: u64,
        len: u64,
    }
}

/// The location of a symbol's definition in its file.
pub(crate) struct Definition {
    pub(crate) offset: u64,
    pub(crate) len: u64,
}

/// An ELF file, which may be malformed.
pub(crate) struct Elf<'a> {
    file: &'a File,
    /// The position of the ELF header in `file`.
    start: u64,
    sections: Vec<Section>,
}

impl<'a> Elf<'a> {
    /// Reads the section headers of the image at `start`. Returns `None` if there is no image.
    pub(crate) fn open(file: &'a File, start: u64) -> Option<Self> {
        let mut elf = Elf { file, start, sections: Vec::new() };
        let header = Header::decode(&elf.read(0, Header::BYTES as u64)?)?;
        if !header.identity.starts_with(MAGIC) {
            return None;
        }

        let len = u64::from(header.sections) * Section::BYTES as u64;
        let table = elf.read(header.sections_offset, len)?;
        elf.sections = table.chunks_exact(Section::BYTES).filter_map(Section::decode).collect();
        Some(elf)
    }

    fn read(&self, offset: u64, len: u64) -> Option<Vec<u8>> {
        let mut bytes = vec![0; len.min(MAX_SECTION_BYTES) as usize];
        self.file.read_exact_at(&mut bytes, self.start.checked_add(offset)?).ok()?;
        Some(bytes)
    }

    /// Returns each symbol table, with the contents of its string table.
    fn tables(&self) -> impl Iterator<Item = (&Section, Vec<u8>)> {
        [DYNAMIC_SYMBOL_TABLE, SYMBOL_TABLE].into_iter().filter_map(|kind| {
            let table = self.sections.iter().find(|section| section.kind == kind)?;
            let names = self.sections.get(table.link as usize)?;
            Some((table, self.read(names.offset, names.len)?))
        })
    }

    /// Returns the first symbol in `table` that is defined and satisfies `predicate`.
    fn search(
        &self,
        table: &Section,
        predicate: impl Fn(&Symbol, &Definition) -> bool,
    ) -> Option<(Symbol, Definition)> {
        let entries = self.read(table.offset, table.len)?;
        entries.chunks_exact(Symbol::BYTES).filter_map(Symbol::decode).find_map(|symbol| {
            let section = self.sections.get(symbol.section as usize).filter(|own| own.len > 0)?;
            let offset =
                section.offset.checked_add(symbol.address.checked_sub(section.address)?)?;
            let definition = Definition { offset, len: symbol.len };
            predicate(&symbol, &definition).then_some((symbol, definition))
        })
    }

    /// Returns the definition of the symbol `name`.
    pub(crate) fn find(&self, name: &str) -> Option<Definition> {
        let name = [name.as_bytes(), b"\0"].concat();
        self.tables().find_map(|(table, names)| {
            // Most files lack the name, and searching the strings is much faster than the symbols.
            sys::find_bytes(&names, &name)?;
            let has_name = |symbol: &Symbol, _: &Definition| {
                names.get(symbol.name as usize..).is_some_and(|own| own.starts_with(&name))
            };
            self.search(table, has_name).map(|(_, definition)| definition)
        })
    }

    /// Returns the name of the symbol whose definition contains `offset`.
    pub(crate) fn name_at(&self, offset: u64) -> Option<String> {
        self.tables().find_map(|(table, names)| {
            let (symbol, _) =
                self.search(table, |_, own| offset.wrapping_sub(own.offset) < own.len)?;
            let name = names.get(symbol.name as usize..)?.split(|byte| *byte == 0).next()?;
            Some(String::from_utf8_lossy(name).into_owned())
        })
    }
}
