//! Access to the memory of a traced process.

use super::sys::{self, PAGE_BYTES, Pid};
use crate::abi::{Address, IoVector, Pointer, Wire};

/// The amount of memory that the machine claims to have, and that its processes may use.
pub(crate) const MEMORY_BYTES: u64 = 4 << 30;

/// The largest buffer that is copied into or out of a process at once.
pub(crate) const MAX_COPY_BYTES: u64 = 64 << 20;

/// An error indicating that the process passed an invalid address.
pub(crate) struct BadAddress;

type Result<T> = std::result::Result<T, BadAddress>;

/// The address space of a process.
#[derive(Clone, Copy)]
pub(crate) struct Memory(pub(crate) Pid);

impl Memory {
    /// Reads `len` bytes, or [`MAX_COPY_BYTES`] if that is less.
    pub(crate) fn read_bytes(self, address: Address, len: u64) -> Result<Vec<u8>> {
        let mut bytes = vec![0; len.min(MAX_COPY_BYTES) as usize];
        if len > 0 && sys::read_memory(self.0, address, &mut bytes).ok() != Some(bytes.len()) {
            return Err(BadAddress);
        }
        Ok(bytes)
    }

    pub(crate) fn read_word(self, address: Address) -> Option<u64> {
        u64::decode(&self.read_bytes(address, u64::BYTES as u64).ok()?)
    }

    pub(crate) fn write_bytes(self, address: Address, bytes: &[u8]) -> Result<()> {
        if !bytes.is_empty() && sys::write_memory(self.0, address, bytes).ok() != Some(bytes.len())
        {
            return Err(BadAddress);
        }
        Ok(())
    }

    /// Reads a C string. Returns only the first page of a longer one.
    pub(crate) fn read_string(self, address: Address) -> Result<Vec<u8>> {
        let mut bytes = vec![0; PAGE_BYTES];
        let len = sys::read_memory(self.0, address, &mut bytes).map_err(|_| BadAddress)?;

        match bytes[..len].iter().position(|byte| *byte == 0) {
            Some(end) => bytes.truncate(end),
            None if len < PAGE_BYTES => return Err(BadAddress),
            None => {}
        }
        Ok(bytes)
    }

    pub(crate) fn read<T: Wire>(self, pointer: Pointer<T>) -> Result<T> {
        let bytes = self.read_bytes(pointer.address, T::BYTES as u64)?;
        T::decode(&bytes).ok_or(BadAddress)
    }

    /// Like [`read`](Self::read), but returns `None` for a null pointer.
    pub(crate) fn read_optional<T: Wire>(self, pointer: Pointer<T>) -> Result<Option<T>> {
        if pointer.is_null() { Ok(None) } else { self.read(pointer).map(Some) }
    }

    pub(crate) fn read_array<T: Wire>(self, start: Pointer<T>, count: u64) -> Result<Vec<T>> {
        let bytes = self.read_bytes(start.address, count.saturating_mul(T::BYTES as u64))?;
        Ok(bytes.chunks_exact(T::BYTES).filter_map(T::decode).collect())
    }

    pub(crate) fn write<T: Wire>(self, pointer: Pointer<T>, value: &T) -> Result<()> {
        self.write_bytes(pointer.address, &value.encode())
    }

    /// Like [`write`](Self::write), but does nothing for a null pointer.
    pub(crate) fn write_optional<T: Wire>(self, pointer: Pointer<T>, value: &T) -> Result<()> {
        if pointer.is_null() { Ok(()) } else { self.write(pointer, value) }
    }

    pub(crate) fn write_array<T: Wire>(self, start: Pointer<T>, values: &[T]) -> Result<()> {
        let mut bytes = Vec::with_capacity(values.len() * T::BYTES);
        values.iter().for_each(|value| value.put(&mut bytes));
        self.write_bytes(start.address, &bytes)
    }
}

/// A buffer in a process, which may consist of several parts.
pub(crate) struct Buffers {
    memory: Memory,
    parts: Vec<IoVector>,
}

impl Buffers {
    pub(crate) fn new(memory: Memory, parts: Vec<IoVector>) -> Self {
        Buffers { memory, parts }
    }

    pub(crate) fn single(memory: Memory, address: Address, len: u64) -> Self {
        Buffers::new(memory, vec![IoVector { address, len }])
    }

    /// Returns the number of bytes that one call transfers at most.
    pub(crate) fn len(&self) -> u64 {
        let total = self.parts.iter().map(|part| part.len).fold(0, u64::saturating_add);
        total.min(MAX_COPY_BYTES)
    }

    /// Returns whether the address and the length of every buffer are multiples of `alignment`.
    pub(crate) fn is_aligned_to(&self, alignment: u64) -> bool {
        let mut parts = self.parts.iter().filter(|part| part.len > 0);
        parts.all(|part| (part.address | part.len).is_multiple_of(alignment))
    }

    /// Returns the pieces that hold at most `len` bytes from `offset` on.
    fn pieces(&self, mut offset: u64, mut len: u64) -> impl Iterator<Item = IoVector> {
        self.parts.iter().map(move |part| {
            let skipped = offset.min(part.len);
            let taken = len.min(part.len - skipped);
            offset -= skipped;
            len -= taken;
            IoVector { address: part.address.wrapping_add(skipped), len: taken }
        })
    }

    /// Returns at most `len` bytes from `offset` on.
    pub(crate) fn gather(&self, offset: u64, len: u64) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for piece in self.pieces(offset, len.min(self.len().saturating_sub(offset))) {
            bytes.append(&mut self.memory.read_bytes(piece.address, piece.len)?);
        }
        Ok(bytes)
    }

    /// Copies as much of `bytes` as fits to `offset`, and returns that length.
    pub(crate) fn scatter(&self, offset: u64, bytes: &[u8]) -> Result<u64> {
        let mut copied = 0;
        for piece in self.pieces(offset, bytes.len() as u64) {
            let end = copied + piece.len as usize;
            self.memory.write_bytes(piece.address, &bytes[copied..end])?;
            copied = end;
        }
        Ok(copied as u64)
    }
}

/// One line of a process's memory map.
pub(crate) struct Region {
    pub(crate) start: Address,
    pub(crate) end: Address,
    /// Four letters, such as `rw-p`.
    pub(crate) permissions: String,
    pub(crate) offset: u64,
    /// The host's inode number for the mapped file, which can differ between runs.
    pub(crate) inode: u64,
    pub(crate) path: String,
}

impl Region {
    fn parse(line: &str) -> Option<Region> {
        let hexadecimal = |digits| u64::from_str_radix(digits, 16).ok();
        let mut fields = line.splitn(6, ' ');
        let (start, end) = fields.next()?.split_once('-')?;

        Some(Region {
            start: hexadecimal(start)?,
            end: hexadecimal(end)?,
            permissions: fields.next()?.to_owned(),
            offset: hexadecimal(fields.next()?)?,
            inode: fields.nth(1)?.parse().ok()?,
            path: fields.next().unwrap_or_default().trim_start().to_owned(),
        })
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.permissions.ends_with('s')
    }

    /// Returns the offset of `address` in the mapped file.
    pub(crate) fn file_offset(&self, address: Address) -> u64 {
        self.offset.wrapping_add(address - self.start)
    }
}

impl Memory {
    pub(crate) fn regions(self) -> Vec<Region> {
        let map = std::fs::read(format!("/proc/{}/maps", self.0)).unwrap_or_default();
        String::from_utf8_lossy(&map).lines().filter_map(Region::parse).collect()
    }

    pub(crate) fn region_at(self, address: Address) -> Option<Region> {
        self.regions().into_iter().find(|region| (region.start..region.end).contains(&address))
    }
}
