//! Opening of compressed and uncompressed traces.

use std::io::{BufRead, BufReader, Cursor, Read};

use super::first::unreadable;
use super::{Reader, TraceProblem};

/// Opens a trace, detecting zstd compression from its magic number.
///
/// # Errors
///
/// Returns an error if the input is not a trace, has an unsupported version, or has an invalid
/// header.
pub fn reader<'a, R: Read + 'a>(
    mut input: R,
) -> Result<Reader<Box<dyn BufRead + 'a>>, TraceProblem> {
    const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    let mut first = Vec::with_capacity(4);
    input.by_ref().take(4).read_to_end(&mut first).map_err(|error| unreadable(1, &error))?;
    let compressed = first == ZSTD;
    open_reader(Cursor::new(first).chain(input), compressed)
}

/// Opens a trace, decompressing it with zstd if `compressed` is true.
///
/// # Errors
///
/// Returns an error if the input is not a trace, has an unsupported version, or has an invalid
/// header.
pub fn open_reader<'a, R: Read + 'a>(
    input: R,
    compressed: bool,
) -> Result<Reader<Box<dyn BufRead + 'a>>, TraceProblem> {
    let input: Box<dyn BufRead + 'a> = if compressed {
        let decoder = zstd::Decoder::new(input).map_err(|error| unreadable(1, &error))?;
        Box::new(BufReader::new(decoder))
    } else {
        Box::new(BufReader::new(input))
    };
    Reader::new(input)
}
