//! Checksummed framing for write-ahead log records, which can tell a torn write from corruption.
//!
//! A log consists of numbered segment files, and each segment is a sequence of frames. All integers
//! are little-endian.
//!
//! ```text
//! offset  size  field
//! 0       4     magic number
//! 4       4     payload length in bytes
//! 8       8     watermark: the synced length of the segment when this frame was written
//! 16      4     chain: the CRC of the previous frame, which may be in the previous segment
//! 20      4     header CRC: covers the segment number, the frame offset and bytes 0..20
//! 24      4     CRC: covers all of the above and the payload
//! 28            payload, zero-padded so that the frame ends on a multiple of 8
//! ```
//!
//! Both checksums include the segment number and offset, so a frame is only valid where it was
//! written. A misdirected write, or a frame embedded in an entry's payload, is never mistaken for a
//! record.
//!
//! # Torn writes and corruption
//!
//! A bad checksum has two possible causes. If a crash interrupted the write, the data was never
//! acknowledged and can be discarded. If synced data was corrupted later, discarding it may lose
//! committed entries (Alagappan et al., *Protocol-Aware Recovery for Consensus-Based Storage*, FAST
//! '18, §3.3).
//!
//! The watermark distinguishes the two. Suppose that the frame at offset 64 is invalid. If a later
//! frame has watermark 128, the bytes at 64 had been synced, so they are corrupt
//! ([`find_later_synced_frame`]). If there is no such frame and the damage looks like unwritten sectors
//! ([`is_torn_write`]), it is a torn write.

use std::ops::Range;

/// The size of a frame header in bytes.
pub const HEADER_BYTES: usize = 28;

/// The size of a disk sector, which a power failure either preserves or loses as a whole. Assuming
/// 512 bytes is also correct for disks with larger sectors.
const SECTOR_BYTES: usize = 512;

const MAGIC: u32 = u32::from_le_bytes(*b"SqWr");
/// The alignment of frames within a segment, in bytes.
pub const ALIGNMENT: usize = 8;

/// The position of a frame in the write-ahead log, along with the other log state that is stored in
/// the frame's header.
#[derive(Clone, Copy, Debug)]
pub struct FramePosition {
    /// The segment's sequence number.
    pub sequence: u64,
    /// The frame's byte offset within the segment.
    pub offset: u64,
    /// The number of bytes of the segment that have been synced.
    pub watermark: u64,
    /// The CRC of the previous frame.
    pub chain: u32,
}

/// A frame whose checksums are valid.
#[derive(Debug)]
pub struct Frame {
    /// The byte range of the payload within the segment.
    pub payload: Range<usize>,
    /// The offset just past the frame's padding, where the next frame starts.
    pub end: usize,
    /// The number of bytes of the segment that had been synced when the frame was written.
    pub watermark: u64,
    /// The CRC of the previous frame.
    pub chain: u32,
    /// The CRC of this frame.
    pub crc: u32,
}

/// A frame header whose CRC has been verified, along with the hasher state needed to verify the
/// payload.
struct FrameHeader {
    length: usize,
    watermark: u64,
    chain: u32,
    crc: u32,
    hasher: crc32fast::Hasher,
}

/// Allocates a frame with a blank header and capacity for the payload. Append the payload, then
/// call [`finish_frame`].
pub fn begin_frame(payload_bytes: usize) -> Vec<u8> {
    let mut frame = Vec::with_capacity(HEADER_BYTES + payload_bytes + ALIGNMENT);
    frame.resize(HEADER_BYTES, 0);
    frame
}

/// Fills in the header of a frame created by [`begin_frame`], pads the frame, and returns its CRC.
///
/// # Panics
///
/// Panics if the offset is misaligned, the watermark is past the offset, or the payload is 4 GiB or
/// larger.
pub fn finish_frame(frame: &mut Vec<u8>, at: FramePosition) -> u32 {
    let FramePosition { offset, watermark, .. } = at;
    assert!(
        frame.len() >= HEADER_BYTES,
        "frame of {} bytes is too short for a header",
        frame.len()
    );
    assert!(offset % ALIGNMENT as u64 == 0, "frame offset {offset} is misaligned");
    assert!(watermark <= offset, "watermark {watermark} is past the frame offset {offset}");

    let length = u32::try_from(frame.len() - HEADER_BYTES).expect("records are smaller than 4 GiB");
    frame[0..4].copy_from_slice(&MAGIC.to_le_bytes());
    frame[4..8].copy_from_slice(&length.to_le_bytes());
    frame[8..16].copy_from_slice(&at.watermark.to_le_bytes());
    frame[16..20].copy_from_slice(&at.chain.to_le_bytes());

    let mut hasher = hasher(at.sequence, at.offset);
    hasher.update(&frame[..20]);
    frame[20..24].copy_from_slice(&hasher.clone().finalize().to_le_bytes());

    hasher.update(&frame[HEADER_BYTES..]);
    let crc = hasher.finalize();
    frame[24..28].copy_from_slice(&crc.to_le_bytes());

    frame.resize(frame.len().next_multiple_of(ALIGNMENT), 0);
    crc
}

/// Reads the frame at `offset` in the segment numbered `sequence`. Returns `None` if it is
/// truncated or fails a checksum.
pub fn read_frame(segment: &[u8], sequence: u64, offset: usize) -> Option<Frame> {
    let mut head = read_header(segment, sequence, offset)?;
    let start = offset + HEADER_BYTES;
    let payload = start..start.checked_add(head.length)?;
    let end = payload.end.checked_next_multiple_of(ALIGNMENT)?;
    if end > segment.len() {
        return None;
    }

    head.hasher.update(&segment[payload.clone()]);
    if head.hasher.finalize() != head.crc {
        return None;
    }

    let FrameHeader { watermark, chain, crc, .. } = head;
    Some(Frame { payload, end, watermark, chain, crc })
}

/// Searches for evidence that the invalid frame at offset `bad` had already been synced, which
/// means that it is corrupt rather than torn.
///
/// The evidence is a later frame whose header records a synced length (watermark) greater than
/// `bad`. Returns that frame's offset, or `None` if there is no such frame. Its payload need not be
/// intact.
///
/// # Panics
///
/// Panics if `bad` is misaligned.
pub fn find_later_synced_frame(segment: &[u8], sequence: u64, bad: usize) -> Option<usize> {
    assert!(bad.is_multiple_of(ALIGNMENT), "frame offset {bad} is misaligned");
    let later = (bad + ALIGNMENT..segment.len()).step_by(ALIGNMENT);
    later.into_iter().find(|&offset| {
        read_header(segment, sequence, offset).is_some_and(|head| head.watermark > bad as u64)
    })
}

/// Returns whether the invalid frame at offset `bad` is consistent with a torn write.
///
/// That is the case if the file ends before the frame does, or if all of the frame's bytes within
/// some sector are zero, as happens when a file grows but the sector is never written. Any other
/// damage must have happened to bytes that had reached the disk.
///
/// # Panics
///
/// Panics if `bad` is misaligned.
pub fn is_torn_write(segment: &[u8], sequence: u64, bad: usize) -> bool {
    assert!(bad.is_multiple_of(ALIGNMENT), "frame offset {bad} is misaligned");

    // If the header itself is invalid, the payload's length is unknown, so examine only the header.
    let length = read_header(segment, sequence, bad).map_or(0, |head| head.length);
    let Some(end) = bad.checked_add(HEADER_BYTES).and_then(|start| start.checked_add(length))
    else {
        return true;
    };
    if end.next_multiple_of(ALIGNMENT) > segment.len() {
        return true;
    }

    let mut start = bad;
    while start < end {
        let sector_end = (start / SECTOR_BYTES + 1) * SECTOR_BYTES;
        let part = &segment[start..sector_end.min(end)];
        if part.iter().all(|&byte| byte == 0) {
            return true;
        }
        start = sector_end;
    }
    false
}

fn read_header(segment: &[u8], sequence: u64, offset: usize) -> Option<FrameHeader> {
    let head = segment.get(offset..)?.get(..HEADER_BYTES)?;
    let word =
        |at: usize| u32::from_le_bytes(head[at..at + 4].try_into().expect("slice is 4 bytes long"));
    if word(0) != MAGIC {
        return None;
    }

    let mut hasher = hasher(sequence, offset as u64);
    hasher.update(&head[..20]);
    if hasher.clone().finalize() != word(20) {
        return None;
    }

    Some(FrameHeader {
        length: word(4) as usize,
        watermark: u64::from_le_bytes(head[8..16].try_into().expect("slice is 8 bytes long")),
        chain: word(16),
        crc: word(24),
        hasher,
    })
}

fn hasher(sequence: u64, offset: u64) -> crc32fast::Hasher {
    let mut index = [0; 16];
    index[..8].copy_from_slice(&sequence.to_le_bytes());
    index[8..].copy_from_slice(&offset.to_le_bytes());

    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&index);
    hasher
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(payloads: &[&[u8]]) -> (Vec<u8>, Vec<usize>) {
        let mut bytes = Vec::new();
        let mut offsets = Vec::new();
        let mut chain = 0;
        for payload in payloads {
            let offset = bytes.len() as u64;
            offsets.push(bytes.len());
            let mut frame = begin_frame(payload.len());
            frame.extend_from_slice(payload);
            chain = finish_frame(
                &mut frame,
                FramePosition { sequence: 1, offset, watermark: offset, chain },
            );
            bytes.extend(frame);
        }
        (bytes, offsets)
    }

    #[test]
    fn frame_is_only_valid_at_its_original_position() {
        let (bytes, offsets) = segment(&[b"first", b"second"]);
        let frame = read_frame(&bytes, 1, offsets[1]).unwrap();
        assert_eq!(&bytes[frame.payload], b"second");
        assert_eq!(frame.end, bytes.len());
        assert!(read_frame(&bytes, 2, offsets[1]).is_none());
        let moved = [&bytes[offsets[1]..], &bytes[..offsets[1]]].concat();
        assert!(read_frame(&moved, 1, 0).is_none());
    }

    #[test]
    fn bit_flips_are_detected_and_do_not_look_torn() {
        let (bytes, _) = segment(&[b"payload!"]);
        let length = HEADER_BYTES + 8;
        for bit in 0..length * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(read_frame(&damaged, 1, 0).is_none(), "bit {bit}");
            assert!(!is_torn_write(&damaged, 1, 0), "bit {bit}");
        }
    }

    #[test]
    fn truncation_and_zeroed_sectors_look_torn() {
        let (bytes, offsets) = segment(&[&[1; 600], &[2; 2000]]);
        let bad = offsets[1];
        for len in bad..bytes.len() {
            assert!(read_frame(&bytes[..len], 1, bad).is_none());
            assert!(is_torn_write(&bytes[..len], 1, bad));
        }
        for sector in bad / SECTOR_BYTES..=(bytes.len() - 1) / SECTOR_BYTES {
            let mut damaged = bytes.clone();
            let end = ((sector + 1) * SECTOR_BYTES).min(bytes.len());
            damaged[bad.max(sector * SECTOR_BYTES)..end].fill(0);
            assert!(read_frame(&damaged, 1, bad).is_none());
            assert!(is_torn_write(&damaged, 1, bad));
        }
    }

    #[test]
    fn later_watermark_proves_earlier_frame_was_synced() {
        let (mut bytes, offsets) = segment(&[b"first", b"second", b"third"]);
        bytes[offsets[1]] ^= 1;
        assert_eq!(find_later_synced_frame(&bytes, 1, offsets[1]), Some(offsets[2]));
        assert_eq!(find_later_synced_frame(&bytes, 1, offsets[2]), None);
    }
}
