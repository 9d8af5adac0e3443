//! Writes a stopped process to an ELF core file, which gdb, LLDB and Delve can read.
//!
//! A debugger can't attach to a program, because Squall already traces it. A core file has the
//! same information, and can be sent to someone else. The layout is that of Linux's
//! `fs/binfmt_elf.c`: a segment of notes with the registers of each thread, and one segment for each
//! region of memory.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::memory::{Memory, Region};
use super::sys::{self, Pid, Registers};
use super::tracee::HostProcess;
use crate::abi::{Wire, structs};

const PAGE_BYTES: u64 = sys::PAGE_BYTES as u64;

/// The types of notes.
const THREAD_STATUS: u32 = 1;
const PROCESS_INFO: u32 = 3;
const AUXILIARY_VECTOR: u32 = 6;
const MAPPED_FILES: u32 = 0x4649_4c45;

/// The amount of memory that is copied at a time. A chunk of zeros becomes a hole in the file.
const CHUNK_BYTES: usize = 64 << 10;

/// A process whose threads are all stopped.
pub struct StoppedProcess {
    pub(crate) memory: Memory,
    /// The process's ID, as the program sees it.
    pub(crate) id: Pid,
    /// The host's path of the program.
    pub(crate) program: String,
    /// The ID and the registers of each thread. A debugger opens on the first.
    pub(crate) threads: Vec<(Pid, Registers)>,
    /// If the process has exited in the simulation, the host's process, which still has its memory.
    pub(crate) remains: Option<HostProcess>,
}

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

    /// `Elf64_Phdr`.
    struct SegmentHeader {
        kind: u32,
        flags: u32,
        offset: u64,
        address: u64,
        physical_address: u64,
        file_bytes: u64,
        memory_bytes: u64,
        alignment: u64,
    }
}

/// The start of a little-endian, 64-bit ELF file.
const IDENTIFICATION: [u8; 16] = *b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0";

impl StoppedProcess {
    /// Returns the process's ID, as the program sees it.
    #[must_use]
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Returns the host's path of the program.
    #[must_use]
    pub fn program(&self) -> &Path {
        Path::new(&self.program)
    }

    /// Returns the host's directories with the process's libraries, which it may know under other paths.
    #[must_use]
    pub fn library_directories(&self) -> BTreeSet<PathBuf> {
        let regions = self.memory.regions();
        let libraries = regions.iter().filter(|region| region.path.contains(".so"));
        libraries.filter_map(|region| Some(Path::new(&region.path).parent()?.to_owned())).collect()
    }

    /// Returns whether the process has exited. Its memory then lasts as long as this value.
    #[must_use]
    pub fn has_exited(&self) -> bool {
        self.remains.is_some()
    }

    /// Writes a core file to the host's `path`.
    ///
    /// # Errors
    ///
    /// Returns an error if the process cannot be read, or the file cannot be written.
    pub fn write_core(&self, path: &Path) -> io::Result<()> {
        let mut regions = self.memory.regions();
        regions.retain(|region| region.permissions.starts_with('r'));
        // The notes take one more segment.
        let count = u16::try_from(regions.len() + 1)
            .map_err(|_| io::Error::other("the process has too many regions of memory"))?;

        let notes = self.notes(&regions)?;
        let notes_offset = (Header::BYTES + usize::from(count) * SegmentHeader::BYTES) as u64;
        let mut segments = vec![SegmentHeader {
            kind: libc::PT_NOTE,
            offset: notes_offset,
            file_bytes: notes.len() as u64,
            ..SegmentHeader::default()
        }];

        // The headers come first in the file but are written last, because a segment's length is
        // only known once it has been copied.
        let _ = std::fs::remove_file(path);
        let file = File::create_new(path)?;
        let mut end = notes_offset + notes.len() as u64;
        for region in &regions {
            let offset = end.next_multiple_of(PAGE_BYTES);
            let segment = self.copy_region(region, &file, offset)?;
            end = offset + segment.file_bytes;
            segments.push(segment);
        }

        let header = Header {
            identity: IDENTIFICATION,
            kind: libc::ET_CORE,
            machine: libc::EM_X86_64,
            version: libc::EV_CURRENT,
            segments_offset: Header::BYTES as u64,
            header_bytes: Header::BYTES as u16,
            segment_bytes: SegmentHeader::BYTES as u16,
            segments: count,
            ..Header::default()
        };

        let mut start = Vec::new();
        header.put(&mut start);
        segments.iter().for_each(|segment| segment.put(&mut start));
        start.extend(notes);
        file.write_all_at(&start, 0)?;

        // The file may end with a hole, which no write has covered.
        file.set_len(end)
    }

    /// Copies a region to `offset` in `file`, up to its first unreadable page. Databases often map
    /// far more than the length of a file.
    fn copy_region(&self, region: &Region, file: &File, offset: u64) -> io::Result<SegmentHeader> {
        let memory_bytes = region.end - region.start;
        let mut buffer = vec![0; CHUNK_BYTES];
        let zeros = vec![0; CHUNK_BYTES];

        let mut copied = 0;
        while copied < memory_bytes {
            let wanted = (memory_bytes - copied).min(CHUNK_BYTES as u64) as usize;
            let read =
                sys::read_memory(self.memory.0, region.start + copied, &mut buffer[..wanted]);
            let Ok(len @ 1..) = read else { break };
            if buffer[..len] != zeros[..len] {
                file.write_all_at(&buffer[..len], offset + copied)?;
            }
            copied += len as u64;
        }

        let permissions = [('r', libc::PF_R), ('w', libc::PF_W), ('x', libc::PF_X)];
        let granted = permissions.iter().filter(|(letter, _)| region.permissions.contains(*letter));
        Ok(SegmentHeader {
            kind: libc::PT_LOAD,
            flags: granted.map(|(_, flag)| flag).sum(),
            offset,
            address: region.start,
            physical_address: 0,
            file_bytes: copied,
            memory_bytes,
            alignment: PAGE_BYTES,
        })
    }

    fn notes(&self, regions: &[Region]) -> io::Result<Vec<u8>> {
        let mut notes = Vec::new();
        put_note(&mut notes, PROCESS_INFO, &self.process_info());
        put_note(
            &mut notes,
            AUXILIARY_VECTOR,
            &std::fs::read(format!("/proc/{}/auxv", self.memory.0))?,
        );
        put_note(&mut notes, MAPPED_FILES, &mapped_files(regions));
        for (id, registers) in &self.threads {
            put_note(&mut notes, THREAD_STATUS, &thread_status(*id, registers));
        }
        Ok(notes)
    }

    /// Returns a `struct elf_prpsinfo`.
    fn process_info(&self) -> Vec<u8> {
        const BYTES: usize = 136;
        const ID_OFFSET: usize = 24;
        const NAME_BYTES: usize = 16;
        const NAME_OFFSET: usize = 40;

        let name = self.program.rsplit('/').next().unwrap_or_default();

        let mut info = vec![0; ID_OFFSET];
        info.extend(self.id.to_le_bytes());
        info.resize(NAME_OFFSET, 0);
        info.extend(name.bytes().take(NAME_BYTES - 1));
        info.resize(NAME_OFFSET + NAME_BYTES, 0);
        info.extend(self.program.bytes().take(BYTES - info.len() - 1));
        info.resize(BYTES, 0);
        info
    }
}

fn put_note(notes: &mut Vec<u8>, kind: u32, contents: &[u8]) {
    const OWNER: &[u8] = b"CORE\0";
    for field in [OWNER.len() as u32, contents.len() as u32, kind] {
        notes.extend(field.to_le_bytes());
    }
    for part in [OWNER, contents] {
        notes.extend(part);
        notes.resize(notes.len().next_multiple_of(4), 0);
    }
}

/// Returns a `struct elf_prstatus`.
fn thread_status(id: Pid, r: &Registers) -> Vec<u8> {
    const BYTES: usize = 336;
    const ID_OFFSET: usize = 32;
    const REGISTERS_OFFSET: usize = 112;
    let registers = [
        r.r15, r.r14, r.r13, r.r12, r.rbp, r.rbx, r.r11, r.r10, r.r9, r.r8, r.rax, r.rcx, r.rdx,
        r.rsi, r.rdi, r.orig_rax, r.rip, r.cs, r.eflags, r.rsp, r.ss, r.fs_base, r.gs_base, r.ds,
        r.es, r.fs, r.gs,
    ];

    let mut status = vec![0; ID_OFFSET];
    status.extend(id.to_le_bytes());
    status.resize(REGISTERS_OFFSET, 0);
    status.extend(registers.into_iter().flat_map(u64::to_le_bytes));
    status.resize(BYTES, 0);
    status
}

/// Returns the list of mapped files, in which a debugger finds the program and its libraries.
fn mapped_files(regions: &[Region]) -> Vec<u8> {
    let is_on_host = |region: &&Region| Path::new(&region.path).is_file();
    let files: Vec<&Region> = regions.iter().filter(is_on_host).collect();

    let ranges = files.iter().flat_map(|file| [file.start, file.end, file.offset / PAGE_BYTES]);
    let numbers = [files.len() as u64, PAGE_BYTES].into_iter().chain(ranges);
    let paths = files.iter().flat_map(|file| file.path.bytes().chain([0]));
    numbers.flat_map(u64::to_le_bytes).chain(paths).collect()
}
