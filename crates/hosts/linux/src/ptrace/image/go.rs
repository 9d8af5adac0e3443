//! The functions of a Go program, from the table that its runtime keeps for stack traces.
//!
//! The table is known as `pclntab`. Its layouts are defined by `debug/gosym/pclntab.go` and
//! `runtime/symtab.go` in Go's sources. The file is untrusted, so every offset is checked.

use std::collections::BTreeSet;

use object::{Object, ObjectSection};

use super::function::{Function, Origin, package};
use crate::abi::Address;
use crate::ptrace::elf::Elf;
use crate::ptrace::sys::find_bytes;

/// The minor version of the newest release whose goroutines are known to survive being parked.
const NEWEST_RELEASE: u32 = 27;

/// The top-level directories of the standard library. A module's name need not have a dot.
const STANDARD_LIBRARY: &str = "archive bufio bytes cmp compress container context crypto database \
    debug embed encoding errors expvar flag fmt go hash html image index internal io iter log maps \
    math mime net os path plugin reflect regexp runtime simd slices sort strconv strings sync syscall \
    testing text time unicode unique uuid vendor weak";

/// The bytes of the table's header that follow the first on x86-64.
const HEADER_TAIL: &[u8] = &[0xff, 0xff, 0xff, 0, 0, 1, 8];

// The positions of the 32-bit fields that follow the entry in `runtime._func`.
const NAME_FIELD: u64 = 0;
const FILE_FIELD: u64 = 4;
const VALUE_TABLES_FIELD: u64 = 6;
const UNIT_FIELD: u64 = 7;

/// The position of the start of the code among the words of `runtime.moduledata`.
const TEXT_WORD: u64 = 22;

/// The places in Go's runtime through which a goroutine is [parked](crate::ptrace::goroutine).
#[derive(Clone, Copy)]
pub(crate) struct GoRuntime {
    pub(crate) more_stack: Address,
    pub(crate) enter_call: Address,
    pub(crate) exit_call: Address,
    /// The instruction `inc dword [register + offset]` with which `entersyscallblock` begins. Its
    /// operand is `m.locks`.
    pub(crate) lock_increment: Address,
}

impl GoRuntime {
    /// Returns `None` unless both the release and its code are as expected.
    pub(super) fn find(elf: &Elf<'_>, functions: &[Function]) -> Option<GoRuntime> {
        const MAX_PROLOGUE_BYTES: usize = 96;

        known_release(elf)?;

        let enter_call = named(functions, "runtime.entersyscallblock")?.entry;
        let mut prologue = bytes_at(elf, enter_call)?.windows(6).take(MAX_PROLOGUE_BYTES);
        let increment =
            prologue.position(|code| matches!(code, [0xff, 0x80..=0x83, _, _, 0, 0]))?;
        Some(GoRuntime {
            more_stack: named(functions, "runtime.morestack_noctxt")?.entry,
            enter_call,
            exit_call: named(functions, "runtime.exitsyscall")?.entry,
            lock_increment: enter_call + increment as u64,
        })
    }
}

/// Returns the minor version of the program's Go release, unless Squall doesn't know that release.
fn known_release(elf: &Elf<'_>) -> Option<u32> {
    parse_known_release(elf.section_by_name(".go.buildinfo")?.data().ok()?)
}

/// Parses the section `.go.buildinfo`. It exists since Go 1.13, but only contains the version since
/// 1.18, so the earlier releases all count as 1.13.
fn parse_known_release(info: &[u8]) -> Option<u32> {
    const FLAGS: usize = 15;
    const HAS_VERSION: u8 = 2;
    const VERSION: usize = 32;

    if info.get(FLAGS).is_some_and(|flags| flags & HAS_VERSION == 0) {
        return Some(13);
    }
    let (len, text) = info.get(VERSION..)?.split_first()?;
    let version = String::from_utf8_lossy(text.get(..usize::from(*len)).unwrap_or_default());
    let rest = version.strip_prefix("go1.")?;
    let minor = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or(rest);
    minor.parse().ok().filter(|minor| *minor <= NEWEST_RELEASE)
}

pub(super) fn is_go(elf: &Elf<'_>) -> bool {
    [".go.buildinfo", ".noptrdata"].iter().any(|name| elf.section_by_name(name).is_some())
}

/// Returns the functions of a Go program, or `None` if it has no table in a known layout.
pub(super) fn functions(elf: &Elf<'_>) -> Option<Vec<Function>> {
    let table = Table::find(elf)?;
    let standard: BTreeSet<&str> = STANDARD_LIBRARY.split(' ').collect();

    let mut functions = Vec::new();
    for index in 0..table.count {
        let name = table.name(table.field(index, NAME_FIELD)?)?;
        let root = package(name).and_then(|path| path.split('/').next());
        let is_application = root.is_some_and(|root| !standard.contains(root))
            && table.file(index).is_some_and(|file| file.ends_with(".go"))
            && !is_wrapper(name);

        let origin = if is_application { Origin::Application } else { Origin::Runtime };
        let entry = table.entry(index)?;
        let len = table.entry(index + 1)?.checked_sub(entry)?;
        functions.push(Function::new(entry, len, name.to_owned(), origin));
    }

    // A breakpoint at a wrong address would crash the program, so compare the table with the code.
    let main = named(&functions, "runtime.main")?;
    let more_stack = named(&functions, "runtime.morestack_noctxt")?.entry;
    main.callees(bytes_at(elf, main.entry)?).contains(&more_stack).then_some(functions)
}

/// Returns whether the compiler or cgo has generated a function that claims a source file.
fn is_wrapper(name: &str) -> bool {
    let last = name.rsplit('.').next().unwrap_or(name);
    let prefixes = ["deferwrap", "gowrap", "_C", "_cgo"];
    last.ends_with("-fm") || prefixes.iter().any(|prefix| last.starts_with(prefix))
}

/// Returns the entries of the functions that are also inlined somewhere. Needs a known release
/// of Go, 1.18 or later.
pub(super) fn inlined(elf: &Elf<'_>) -> Option<BTreeSet<Address>> {
    const INLINE_INDEX_TABLE: u64 = 2;
    const INLINE_TREE: u64 = 3;

    // These are the word `gofunc` in the module data, the number of fixed fields of a function, and
    // the size of `runtime.inlinedCall` with the offset of its name.
    let table = Table::find(elf)?;
    let (data_word, fields, call_bytes, name_offset) = match table.layout {
        Layout::Go2 | Layout::Go16 => return None,
        Layout::Go18 => (38, 9, 20, 12),
        Layout::Go20 if known_release(elf)? < 27 => (40, 10, 16, 4),
        Layout::Go20 => (43, 10, 16, 4),
    };
    let data = bytes_at(elf, module_word(elf, table.address, data_word)?)?;

    // Collect the names in each function's tree of inlined calls. Only the highest index that its
    // instructions refer to gives the size of that tree.
    let mut names = BTreeSet::new();
    for index in 0..table.count {
        let value_tables = table.field(index, VALUE_TABLES_FIELD)?;
        let data_items = table.field(index, fields - 1)? >> 24;
        if value_tables <= INLINE_INDEX_TABLE || data_items <= INLINE_TREE {
            continue;
        }

        let tree = table.field(index, fields + value_tables + INLINE_TREE)?;
        let calls = table.values(table.field(index, fields + INLINE_INDEX_TABLE)?);
        for call in 0..=calls.max().unwrap_or(-1) {
            let Some(name) = number(data, tree + call as u64 * call_bytes + name_offset, 4) else {
                break;
            };
            names.extend(table.name(name));
        }
    }

    let mut entries = BTreeSet::new();
    for index in 0..table.count {
        if names.contains(table.name(table.field(index, NAME_FIELD)?)?) {
            entries.insert(table.entry(index)?);
        }
    }
    Some(entries)
}

/// Returns the function called `name`, and not its shorter wrapper for the other calling convention.
fn named<'a>(functions: &'a [Function], name: &str) -> Option<&'a Function> {
    functions.iter().filter(|function| function.symbol == name).max_by_key(|function| function.len)
}

/// A layout of the table, named after the minor release that introduced it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Layout {
    Go2,
    Go16,
    Go18,
    Go20,
}

/// A part of the table, in the order of their offsets in its header.
#[derive(Clone, Copy)]
enum Part {
    Names,
    Units,
    Files,
    Values,
    Functions,
}

struct Table<'a> {
    bytes: &'a [u8],
    address: Address,
    layout: Layout,
    /// The number of functions.
    count: u64,
    /// The address to which the entries are relative.
    text: Address,
}

impl<'a> Table<'a> {
    fn find(elf: &Elf<'a>) -> Option<Self> {
        if !is_go(elf) {
            return None;
        }

        // The system's linker merges the table into a larger section.
        let names = [".gopclntab", ".data.rel.ro.gopclntab", ".data.rel.ro"];
        let section = names.iter().find_map(|name| elf.section_by_name(name))?;
        let data = section.data().ok()?;
        let offset = find_bytes(data.get(1..)?, HEADER_TAIL)?;
        Table::parse(elf, &data[offset..], section.address().wrapping_add(offset as u64))
    }

    fn parse(elf: &Elf<'a>, bytes: &'a [u8], address: Address) -> Option<Self> {
        let layout = match bytes.first()? {
            0xfb => Layout::Go2,
            0xfa => Layout::Go16,
            0xf0 => Layout::Go18,
            0xf1 => Layout::Go20,
            _ => return None,
        };
        let text = if layout >= Layout::Go18 { module_word(elf, address, TEXT_WORD)? } else { 0 };
        Some(Table { bytes, address, layout, count: number(bytes, 8, 4)?, text })
    }

    /// Returns the bytes from the start of a part on. In the first layout, all offsets are absolute.
    fn part(&self, part: Part) -> Option<&'a [u8]> {
        let first_word = match self.layout {
            Layout::Go2 => return Some(self.bytes),
            Layout::Go16 => 3,
            Layout::Go18 | Layout::Go20 => 4,
        };
        self.bytes.get(number(self.bytes, 8 * (first_word + part as u64), 8)? as usize..)
    }

    fn entry_bytes(&self) -> u64 {
        if self.layout >= Layout::Go18 { 4 } else { 8 }
    }

    /// Returns an element of the list in which each function's entry precedes the offset of its record.
    fn listed(&self, position: u64) -> Option<u64> {
        let start = if self.layout == Layout::Go2 { 16 } else { 0 };
        number(self.part(Part::Functions)?, start + position * self.entry_bytes(), 4)
    }

    fn entry(&self, index: u64) -> Option<Address> {
        self.text.checked_add(self.listed(2 * index)?)
    }

    fn field(&self, index: u64, field: u64) -> Option<u64> {
        let record = self.listed(2 * index + 1)?;
        number(self.part(Part::Functions)?, record + self.entry_bytes() + 4 * field, 4)
    }

    fn name(&self, offset: u64) -> Option<&'a str> {
        string(self.part(Part::Names)?, offset)
    }

    /// Returns the source file of a function's first instruction.
    fn file(&self, index: u64) -> Option<&'a str> {
        let file = u64::try_from(self.values(self.field(index, FILE_FIELD)?).next()?).ok()?;
        let list = match self.layout {
            Layout::Go2 => self.listed(2 * self.count + 1)?,
            _ => 4 * self.field(index, UNIT_FIELD)?,
        };
        string(self.part(Part::Files)?, number(self.part(Part::Units)?, list + 4 * file, 4)?)
    }

    /// Returns the successive values that the table at `offset` gives to a function's instructions.
    /// Each is a zigzag-encoded difference, followed by the length of its code.
    fn values(&self, offset: u64) -> impl Iterator<Item = i32> {
        let part = self.part(Part::Values).filter(|_| offset > 0).unwrap_or_default();
        let mut rest = part.get(offset as usize..).unwrap_or_default();
        let mut previous = None;
        std::iter::from_fn(move || {
            let encoded = take_varint(&mut rest)?;
            if encoded == 0 && previous.is_some() {
                return None;
            }
            take_varint(&mut rest)?;

            let difference = (encoded >> 1) as i32 ^ -((encoded & 1) as i32);
            previous = Some(difference.wrapping_add(previous.unwrap_or(-1)));
            previous
        })
    }
}

/// Returns a word of `runtime.moduledata`, which starts with the address of the `table`.
fn module_word(elf: &Elf<'_>, table: Address, word: u64) -> Option<Address> {
    let section = elf.section_by_name(".go.module").or(elf.section_by_name(".noptrdata"))?;
    let data = section.data().ok()?;
    if let Some(start) = find_bytes(data, &table.to_le_bytes()) {
        return number(data, start as u64 + 8 * word, 8);
    }

    // Some linkers leave the pointers of a position-independent program to its relocations.
    let (start, _) = elf
        .dynamic_relocations()?
        .find(|(at, relocation)| *at >= section.address() && relocation.addend() as u64 == table)?;
    let wanted = start.checked_add(8 * word)?;
    let (_, relocation) = elf.dynamic_relocations()?.find(|(at, _)| *at == wanted)?;
    Some(relocation.addend() as u64)
}

/// Returns the rest of the section that contains `address`.
fn bytes_at<'a>(elf: &Elf<'a>, address: Address) -> Option<&'a [u8]> {
    elf.sections().filter(|section| section.address() > 0).find_map(|section| {
        let rest = section.data().ok()?.get(address.checked_sub(section.address())? as usize..)?;
        (!rest.is_empty()).then_some(rest)
    })
}

fn number(bytes: &[u8], offset: u64, len: usize) -> Option<u64> {
    let mut word = [0; 8];
    word[..len].copy_from_slice(bytes.get(offset as usize..)?.get(..len)?);
    Some(u64::from_le_bytes(word))
}

fn string(bytes: &[u8], offset: u64) -> Option<&str> {
    std::ffi::CStr::from_bytes_until_nul(bytes.get(offset as usize..)?).ok()?.to_str().ok()
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut reader = gimli::EndianSlice::new(bytes, gimli::LittleEndian);
    let value = gimli::leb128::read::unsigned(&mut reader).ok()?;
    *bytes = reader.slice();
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn future_and_unnamed_releases_are_unknown() {
        for (version, minor) in
            [("go1.19.8", Some(19)), ("go1.27rc1", Some(27)), ("go1.99.0", None), ("devel", None)]
        {
            let mut info = vec![2; 32];
            info.push(version.len() as u8);
            info.extend(version.bytes());
            assert_eq!(parse_known_release(&info), minor, "{version}");
        }
    }
}
