//! Splits an output stream into pieces, each of which becomes a log record. A piece is one line, or
//! up to 16 KiB of a longer line.

use memchr::memchr;

/// The maximum number of output bytes in one record, as in Docker.
pub const PIECE_BYTES_MAX: usize = 16 * 1024;

/// Splits a stream into pieces, buffering an incomplete line between reads.
#[derive(Default)]
pub struct Framer {
    partial_line: Vec<u8>,
}

impl Framer {
    /// Adds output, and calls `write` once with all completed pieces, in order.
    pub fn push(&mut self, mut bytes: &[u8], write: &mut dyn FnMut(&[&[u8]])) {
        let mut first = Vec::new();
        if !self.partial_line.is_empty() {
            // Copy only the bytes that complete the buffered line.
            let newline = memchr(b'\n', bytes);
            let end = newline.map_or(bytes.len(), |index| index + 1);
            self.partial_line.extend_from_slice(&bytes[..end]);
            if newline.is_none() && self.partial_line.len() < PIECE_BYTES_MAX {
                // The line is still incomplete. Returning early avoids rescanning it when a process
                // writes byte by byte.
                return;
            }
            bytes = &bytes[end..];
            first = std::mem::take(&mut self.partial_line);
        }
        let mut pieces: Vec<&[u8]> = Vec::new();
        let rest = split_pieces(&first, &mut pieces);
        // If part of the buffered line remains, that line is still incomplete and `bytes` is empty.
        let rest = if rest.is_empty() {
            split_pieces(bytes, &mut pieces)
        } else {
            rest
        };
        if !pieces.is_empty() {
            write(&pieces);
        }
        self.partial_line.extend_from_slice(rest);
    }

    /// Ends the stream, and writes any buffered bytes as a last piece without a newline.
    pub fn finish(&mut self, write: &mut dyn FnMut(&[&[u8]])) {
        if !self.partial_line.is_empty() {
            write(&[&self.partial_line]);
            self.partial_line = Vec::new();
        }
    }
}

/// Appends the complete pieces of `rest` to `pieces`, and returns the remainder.
fn split_pieces<'a>(mut rest: &'a [u8], pieces: &mut Vec<&'a [u8]>) -> &'a [u8] {
    loop {
        let window = &rest[..rest.len().min(PIECE_BYTES_MAX)];
        let end = match memchr(b'\n', window) {
            Some(index) => index + 1,
            None if rest.len() >= PIECE_BYTES_MAX => char_boundary(window),
            None => return rest,
        };
        pieces.push(&rest[..end]);
        rest = &rest[end..];
    }
}

/// Returns where to cut a full piece so that no UTF-8 character is split.
fn char_boundary(piece: &[u8]) -> usize {
    let tail = piece.len().saturating_sub(3);
    for index in (tail..piece.len()).rev() {
        let width = match piece[index] {
            0xc2..=0xdf => 2,
            0xe0..=0xef => 3,
            0xf0..=0xf4 => 4,
            0x80..=0xbf => continue,
            _ => 1,
        };
        return if index + width > piece.len() {
            index
        } else {
            piece.len()
        };
    }
    piece.len()
}

#[cfg(test)]
mod tests;
