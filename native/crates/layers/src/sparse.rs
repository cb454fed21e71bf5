//! Parses the maps of sparse files, which list the data segments stored in the archive (GNU tar
//! manual, "Storing Sparse Files").

use crate::limits::{SPARSE_PARTS_MAX, TAR_BYTES_MAX};
use crate::{Escaped, LayerError};

/// A data segment of a sparse file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Segment {
    pub offset: u64,
    pub length: u64,
}

/// A sparse file: its logical size and its data segments, which the archive stores consecutively.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sparse {
    pub size: u64,
    pub parts: Vec<Segment>,
}

impl Sparse {
    /// Validates a map. The segments must be ascending, lie within the file, and add up to the
    /// `stored` size.
    pub fn new(
        path: &[u8],
        size: u64,
        parts: Vec<Segment>,
        stored: u64,
    ) -> Result<Self, LayerError> {
        let invalid = |reason: String| {
            LayerError::Invalid(format!("sparse entry {}: {reason}", Escaped(path)))
        };
        if size > TAR_BYTES_MAX {
            return Err(invalid(format!(
                "its size of {size} bytes exceeds the limit of {TAR_BYTES_MAX}"
            )));
        }
        let (mut end, mut total) = (0, 0);
        for segment in &parts {
            let next = segment.offset.checked_add(segment.length);
            match next {
                Some(next) if segment.offset >= end && next <= size => end = next,
                _ => {
                    return Err(invalid(format!(
                        "its part of {} bytes at {} overlaps another part or lies outside the file",
                        segment.length, segment.offset
                    )));
                }
            }
            total += segment.length;
        }
        if total != stored {
            return Err(invalid(format!(
                "its parts have {total} bytes, but the archive holds {stored}"
            )));
        }
        Ok(Self { size, parts })
    }
}

/// Builds a sparse map of limited size from a sequence of numbers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Map {
    parts: Vec<Segment>,
    offset: Option<u64>,
}

impl Map {
    /// Adds the next number. Offsets and lengths alternate.
    pub fn push(&mut self, number: u64) -> Result<(), LayerError> {
        match self.offset.take() {
            None => self.offset = Some(number),
            Some(offset) => {
                if self.parts.len() >= SPARSE_PARTS_MAX {
                    return Err(LayerError::Invalid(format!(
                        "a sparse file has more than {SPARSE_PARTS_MAX} parts"
                    )));
                }
                self.parts.push(Segment {
                    offset,
                    length: number,
                });
            }
        }
        Ok(())
    }

    /// Returns the segments, or `None` if the last offset has no length.
    pub fn finish(self) -> Option<Vec<Segment>> {
        self.offset.is_none().then_some(self.parts)
    }
}

/// The PAX records of a sparse file, in any version of the format.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// The major version. In version 1, the map precedes the file's content.
    pub major: Option<u64>,
    pub name: Option<Vec<u8>>,
    pub size: Option<u64>,
    pub map: Map,
}

impl Records {
    /// Applies the record `GNU.sparse.KEY`. Returns false if its value is invalid.
    pub fn set(&mut self, key: &str, value: &[u8]) -> Result<bool, LayerError> {
        let number = |text| std::str::from_utf8(text).ok()?.parse::<u64>().ok();
        match key {
            "name" => self.name = Some(value.to_vec()),
            "map" => {
                for field in value.split(|byte| *byte == b',') {
                    let Some(number) = number(field) else {
                        return Ok(false);
                    };
                    self.map.push(number)?;
                }
            }
            "major" | "minor" | "size" | "realsize" | "offset" | "numbytes" | "numblocks" => {
                let Some(number) = number(value) else {
                    return Ok(false);
                };
                match key {
                    "major" => self.major = Some(number),
                    "size" | "realsize" => self.size = Some(number),
                    "offset" | "numbytes" => self.map.push(number)?,
                    // The minor version makes no difference here, and the segment count follows
                    // from the map.
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(offset: u64, length: u64) -> Segment {
        Segment { offset, length }
    }

    #[test]
    fn invalid_maps_are_rejected() {
        assert!(Sparse::new(b"a", 10, vec![segment(0, 3), segment(5, 5)], 8).is_ok());
        assert!(Sparse::new(b"a", 10, vec![segment(10, 0)], 0).is_ok());
        for (size, parts, stored) in [
            (10, vec![segment(0, 3), segment(2, 1)], 4),
            (10, vec![segment(8, 3)], 3),
            (10, vec![segment(u64::MAX, 2)], 2),
            (10, vec![segment(0, 3)], 4),
            (TAR_BYTES_MAX + 1, vec![], 0),
        ] {
            assert!(Sparse::new(b"a", size, parts, stored).is_err());
        }
    }
}
