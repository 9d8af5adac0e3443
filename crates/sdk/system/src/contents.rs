//! The contents of a file that may have holes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The size of a page of [`FileContents`], in bytes.
pub const PAGE_BYTES: u64 = 4096;

type Page = [u8; PAGE_BYTES as usize];

/// The contents of a file. A page that has never been written is a *hole*, which reads as zeros and
/// takes no memory. Clones share their pages until one of them is modified.
///
/// ```
/// use squall_system::FileContents;
///
/// let mut contents = FileContents::default();
/// contents.write(1 << 40, b"end");
/// assert_eq!(contents.read((1 << 40) - 1..u64::MAX), b"\0end");
/// assert_eq!(contents.pages(0..u64::MAX).count(), 1);
/// ```
#[derive(Clone, Debug, Default)]
pub struct FileContents {
    /// The pages by offset. Every page starts before `len`, and is zero from `len` on.
    pages: BTreeMap<u64, Arc<Page>>,
    len: u64,
}

impl FileContents {
    /// Returns the length in bytes, including holes.
    #[inline]
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the length is 0.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of bytes of memory that the pages take.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.pages.len() as u64 * PAGE_BYTES
    }

    /// Iterates over the offset and bytes of each page that overlaps `range` and is not a hole. The
    /// file's last page may be short.
    pub fn pages(&self, range: Range<u64>) -> impl DoubleEndedIterator<Item = (u64, &[u8])> {
        let start = if range.is_empty() { range.end } else { page_start(range.start) };
        self.pages.range(start..range.end).map(|(&offset, page)| {
            let len = (self.len - offset).min(PAGE_BYTES);
            (offset, &page[..len as usize])
        })
    }

    /// Returns whether any byte in `range` is in a hole or beyond the end.
    #[must_use]
    pub fn has_hole_in(&self, range: Range<u64>) -> bool {
        let needed = range.end.saturating_sub(page_start(range.start)).div_ceil(PAGE_BYTES);
        !range.is_empty() && (range.end > self.len || (self.pages(range).count() as u64) < needed)
    }

    /// Returns the bytes in `range`, which is cut off at the end of the file.
    #[must_use]
    pub fn read(&self, range: Range<u64>) -> Vec<u8> {
        let len = range.end.min(self.len).saturating_sub(range.start);
        let mut bytes = vec![0; len as usize];
        self.read_into(range.start, &mut bytes);
        bytes
    }

    /// Fills `buffer` with the bytes from `offset` on, and returns their number. The read is short
    /// only at the end of the file.
    pub fn read_into(&self, offset: u64, buffer: &mut [u8]) -> usize {
        let len = self.len.saturating_sub(offset).min(buffer.len() as u64);
        let buffer = &mut buffer[..len as usize];
        buffer.fill(0);

        for (start, page) in self.pages(offset..offset + len) {
            let source = &page[offset.saturating_sub(start) as usize..];
            let target = &mut buffer[start.saturating_sub(offset) as usize..];
            let count = source.len().min(target.len());
            target[..count].copy_from_slice(&source[..count]);
        }
        buffer.len()
    }

    /// Writes `data` at `offset`, and extends the file if necessary. An empty write does nothing.
    #[inline]
    pub fn write(&mut self, mut offset: u64, mut data: &[u8]) {
        while !data.is_empty() {
            let within = (offset % PAGE_BYTES) as usize;
            let (part, rest) = data.split_at(data.len().min(PAGE_BYTES as usize - within));
            let page = self.pages.entry(page_start(offset)).or_insert_with(|| Arc::new([0; _]));
            Arc::make_mut(page)[within..within + part.len()].copy_from_slice(part);

            offset += part.len() as u64;
            self.len = self.len.max(offset);
            data = rest;
        }
    }

    /// Truncates the file to `len` bytes, or extends it with a hole. Returns the contents that
    /// [`restore`](Self::restore) needs to undo this.
    pub fn resize(&mut self, len: u64) -> FileContents {
        let mut removed = FileContents { pages: BTreeMap::new(), len: self.len };
        if len < self.len {
            removed.pages = self.pages.split_off(&len);

            // The page that is cut in two stays, but must be zero from the new length on.
            if let Some(last) = self.pages.get_mut(&page_start(len)) {
                removed.pages.insert(page_start(len), Arc::clone(last));
                Arc::make_mut(last)[(len % PAGE_BYTES) as usize..].fill(0);
            }
        }

        self.len = len;
        removed
    }

    /// Undoes the call to [`resize`](Self::resize) that returned `removed`.
    pub fn restore(&mut self, removed: FileContents) {
        let kept = self.len;
        self.resize(removed.len);
        for (offset, page) in removed.pages(kept..removed.len) {
            let skipped = kept.saturating_sub(offset);
            self.write(offset + skipped, &page[skipped as usize..]);
        }
    }
}

fn page_start(offset: u64) -> u64 {
    offset - offset % PAGE_BYTES
}

impl From<&[u8]> for FileContents {
    fn from(bytes: &[u8]) -> Self {
        let mut contents = FileContents::default();
        contents.write(0, bytes);
        contents
    }
}

/// Compares the bytes, so a hole equals a page of zeros.
impl PartialEq for FileContents {
    fn eq(&self, other: &Self) -> bool {
        let is_subset = |a: &Self, b: &Self| {
            a.pages(0..a.len).all(|(offset, page)| b.read(offset..offset + PAGE_BYTES) == page)
        };
        self.len == other.len && is_subset(self, other) && is_subset(other, self)
    }
}

impl Eq for FileContents {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Digest;

    #[test]
    fn random_changes_match_a_byte_vector_and_resizing_can_be_undone() {
        let mut contents = FileContents::default();
        let mut expected = Vec::new();
        for step in 0..500_u64 {
            // Offsets near page boundaries are the interesting ones.
            let offset = |salt: u64| {
                let bits = Digest::of(&(step, salt));
                (bits % 5 * PAGE_BYTES + (bits >> 32) % 5).saturating_sub(2)
            };
            if step % 3 == 0 {
                let before = contents.clone();
                let removed = contents.resize(offset(0));
                expected.resize(offset(0) as usize, 0);
                let mut restored = contents.clone();
                restored.restore(removed);
                assert!(restored == before, "step {step}");
            } else {
                let data = vec![step as u8; offset(1) as usize / 2 + 1];
                let range = offset(0) as usize..offset(0) as usize + data.len();
                contents.write(offset(0), &data);
                expected.resize(expected.len().max(range.end), 0);
                expected[range].copy_from_slice(&data);
            }
            let tail = expected.get(offset(2) as usize..).unwrap_or_default();
            assert!(contents.read(offset(2)..u64::MAX) == tail, "step {step}");
            assert_eq!(contents.len(), expected.len() as u64);
        }
    }
}
