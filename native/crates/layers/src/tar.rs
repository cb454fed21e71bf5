//! A streaming tar reader that supports ustar, PAX, GNU long names and sparse files.

use crate::compression::read_full;
use crate::limits::{EXTENDED_HEADER_BYTES_MAX, PATH_BYTES_MAX};
pub use crate::pax::Time;
use crate::pax::{self, Records};
use crate::sparse::{self, Map, Sparse};
use crate::{Escaped, LayerError};
use std::io::{self, BufRead, Read};

pub const BLOCK_BYTES: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Kind {
    #[default]
    File,
    HardLink,
    SymbolicLink,
    Directory,
    Fifo,
    CharacterDevice {
        major: u32,
        minor: u32,
    },
    BlockDevice {
        major: u32,
        minor: u32,
    },
}

/// An archive entry. Its `size` bytes of content follow it in the stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Entry {
    pub path: Vec<u8>,
    pub link: Vec<u8>,
    pub kind: Kind,
    pub size: u64,
    /// The lowest twelve bits: permissions, set-id and sticky.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub modified: Time,
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    /// The sparse map, if this is a sparse file.
    pub sparse: Option<Sparse>,
}

/// Reads the entries of a tar archive. Unread content is skipped.
pub struct TarReader<R> {
    source: R,
    /// The number of unread content bytes in the current entry. `padding` bytes follow them.
    content: u64,
    padding: u64,
    /// Whether the archive may end without its two zero blocks. Truncation is then detected by the
    /// digest.
    allow_missing_trailer: bool,
}

impl<R: BufRead> TarReader<R> {
    pub fn new(source: R, allow_missing_trailer: bool) -> Self {
        Self {
            source,
            content: 0,
            padding: 0,
            allow_missing_trailer,
        }
    }

    /// Returns the next entry, or `None` at the end of the archive.
    pub fn next(&mut self) -> Result<Option<Entry>, LayerError> {
        let mut records = Records::default();
        let mut long_path = None;
        let mut long_link = None;
        loop {
            let rest = self.content + self.padding;
            self.skip(rest)?;
            (self.content, self.padding) = (0, 0);
            let Some(block) = self.block()? else {
                return Ok(None);
            };
            let header = Header(&block);
            header.check()?;
            let size = header.number(124, 12, "size")?;
            // A PAX size applies only to the entry itself, not to the extended headers before it.
            let mut set_content_size = |size: u64| {
                self.content = size;
                self.padding = size.next_multiple_of(BLOCK_BYTES as u64) - size;
            };
            match header.0[156] {
                b'x' => {
                    set_content_size(size);
                    pax::read(&self.read_extended_header(size)?, &mut records)?;
                }
                // A global PAX header. Writers use it for comments, and layer readers skip it.
                b'g' => set_content_size(size),
                b'L' => {
                    set_content_size(size);
                    long_path = Some(until_nul(&self.read_extended_header(size)?).to_vec());
                }
                b'K' => {
                    set_content_size(size);
                    long_link = Some(until_nul(&self.read_extended_header(size)?).to_vec());
                }
                flag => {
                    let pax_sparse = records.sparse.take();
                    let path = pax_sparse
                        .as_ref()
                        .and_then(|sparse| sparse.name.clone())
                        .or(records.path.take())
                        .or(long_path)
                        .unwrap_or_else(|| header.path());
                    let kind = header.kind(flag, &path)?;
                    // Only regular files have content, regardless of the size field.
                    let size = if kind == Kind::File {
                        records.size.unwrap_or(size)
                    } else {
                        0
                    };
                    set_content_size(size);
                    let sparse = match (flag, pax_sparse) {
                        (b'S', _) => Some(self.read_gnu_sparse_map(&block, &path)?),
                        (_, Some(sparse_records)) if kind == Kind::File => {
                            Some(self.pax_sparse(sparse_records, &path)?)
                        }
                        _ => None,
                    };
                    let entry = Entry {
                        link: records
                            .link
                            .take()
                            .or(long_link)
                            .unwrap_or_else(|| until_nul(&block[157..257]).to_vec()),
                        kind,
                        size,
                        mode: header.number_u32(100, 8, "mode")? & 0o7777,
                        uid: records
                            .uid
                            .map_or_else(|| header.number_u32(108, 8, "uid"), Ok)?,
                        gid: records
                            .gid
                            .map_or_else(|| header.number_u32(116, 8, "gid"), Ok)?,
                        modified: match records.modified {
                            Some(time) => time,
                            None => Time {
                                seconds: header.signed(136, 12, "mtime")?,
                                nanoseconds: 0,
                            },
                        },
                        xattrs: records.xattrs,
                        sparse,
                        path,
                    };
                    if entry.path.len() > PATH_BYTES_MAX || entry.link.len() > PATH_BYTES_MAX {
                        return Err(LayerError::Invalid(format!(
                            "entry {}…: a path is longer than {PATH_BYTES_MAX} bytes",
                            Escaped(&entry.path[..entry.path.len().min(64)])
                        )));
                    }
                    return Ok(Some(entry));
                }
            }
        }
    }

    /// Returns up to `limit` buffered content bytes of the current entry, or an empty slice at its
    /// end. Call `consume` to advance.
    pub fn content(&mut self, limit: u64) -> Result<&[u8], LayerError> {
        let length_max = usize::try_from(self.content.min(limit)).unwrap_or(usize::MAX);
        if length_max == 0 {
            return Ok(&[]);
        }
        let buffered = self.source.fill_buf().map_err(LayerError::Read)?;
        if buffered.is_empty() {
            return Err(LayerError::Read(io::ErrorKind::UnexpectedEof.into()));
        }
        Ok(&buffered[..buffered.len().min(length_max)])
    }

    /// Consumes bytes returned by `content`.
    pub fn consume(&mut self, count: usize) {
        self.source.consume(count);
        self.content -= count as u64;
    }

    /// Reads a sparse map in the old GNU format: 4 segments in the header, and 21 in each extension
    /// block.
    fn read_gnu_sparse_map(
        &mut self,
        block: &[u8; BLOCK_BYTES],
        path: &[u8],
    ) -> Result<Sparse, LayerError> {
        let mut map = Map::default();
        let header = Header(block);
        let size = header.number(483, 12, "real size")?;
        header.sparse_parts(386, 4, &mut map)?;
        let mut is_extended = block[482] != 0;
        while is_extended {
            let mut next = [0; BLOCK_BYTES];
            self.source
                .read_exact(&mut next)
                .map_err(LayerError::Read)?;
            Header(&next).sparse_parts(0, 21, &mut map)?;
            is_extended = next[504] != 0;
        }
        Sparse::new(path, size, map.finish().unwrap_or_default(), self.content)
    }

    /// Reads a PAX sparse map. It is stored in the records, or in version 1 before the content, as
    /// decimal lines padded to whole blocks.
    fn pax_sparse(
        &mut self,
        sparse_records: sparse::Records,
        path: &[u8],
    ) -> Result<Sparse, LayerError> {
        let malformed = || {
            LayerError::Invalid(format!(
                "sparse entry {}: its map is malformed",
                Escaped(path)
            ))
        };
        let mut map = sparse_records.map;
        if sparse_records.major.is_some_and(|major| major > 0) {
            let (mut block, mut offset) = ([0; BLOCK_BYTES], BLOCK_BYTES);
            let mut number = || -> Result<u64, LayerError> {
                let mut value: Option<u64> = None;
                loop {
                    if offset == BLOCK_BYTES {
                        self.content = self
                            .content
                            .checked_sub(BLOCK_BYTES as u64)
                            .ok_or_else(malformed)?;
                        self.source
                            .read_exact(&mut block)
                            .map_err(LayerError::Read)?;
                        offset = 0;
                    }
                    let byte = block[offset];
                    offset += 1;
                    match (byte, value) {
                        (b'\n', Some(value)) => return Ok(value),
                        (b'0'..=b'9', _) => {
                            value = value
                                .unwrap_or(0)
                                .checked_mul(10)
                                .and_then(|value| value.checked_add(u64::from(byte - b'0')))
                                .map(Some)
                                .ok_or_else(malformed)?;
                        }
                        _ => return Err(malformed()),
                    }
                }
            };
            let count = number()?;
            for _ in 0..count {
                map.push(number()?)?;
                map.push(number()?)?;
            }
        }
        let size = sparse_records.size.ok_or_else(malformed)?;
        Sparse::new(
            path,
            size,
            map.finish().ok_or_else(malformed)?,
            self.content,
        )
    }

    /// Reads the next header block. Returns `None` for a zero block, or at the end of the input if
    /// `allow_missing_trailer` is set.
    fn block(&mut self) -> Result<Option<[u8; BLOCK_BYTES]>, LayerError> {
        let mut block = [0; BLOCK_BYTES];
        match read_full(&mut self.source, &mut block).map_err(LayerError::Read)? {
            BLOCK_BYTES => Ok(block.iter().any(|byte| *byte != 0).then_some(block)),
            0 if self.allow_missing_trailer => Ok(None),
            _ => Err(LayerError::Read(io::ErrorKind::UnexpectedEof.into())),
        }
    }

    fn read_extended_header(&mut self, size: u64) -> Result<Vec<u8>, LayerError> {
        if size > EXTENDED_HEADER_BYTES_MAX {
            return Err(LayerError::Invalid(format!(
                "an extended header of {size} bytes exceeds the limit of {EXTENDED_HEADER_BYTES_MAX}"
            )));
        }
        let mut bytes = vec![0; usize::try_from(size).expect("under the limit")];
        self.source
            .read_exact(&mut bytes)
            .map_err(LayerError::Read)?;
        self.content -= size;
        Ok(bytes)
    }

    fn skip(&mut self, count: u64) -> Result<(), LayerError> {
        let skipped = io::copy(&mut self.source.by_ref().take(count), &mut io::sink())
            .map_err(LayerError::Read)?;
        if skipped == count {
            Ok(())
        } else {
            Err(LayerError::Read(io::ErrorKind::UnexpectedEof.into()))
        }
    }
}

/// A header block.
struct Header<'a>(&'a [u8; BLOCK_BYTES]);

impl Header<'_> {
    /// Verifies the checksum, which is the sum of all bytes with the checksum field read as spaces.
    /// Some old writers summed signed bytes.
    fn check(&self) -> Result<(), LayerError> {
        let expected = parse_octal(&self.0[148..156]);
        let mut block = *self.0;
        block[148..156].fill(b' ');
        let bytes = || block.into_iter();
        let unsigned: u64 = bytes().map(u64::from).sum();
        let signed: i64 = bytes().map(|byte| i64::from(byte.cast_signed())).sum();
        if expected == Some(unsigned)
            || expected.and_then(|sum| i64::try_from(sum).ok()) == Some(signed)
        {
            return Ok(());
        }
        Err(LayerError::Invalid(
            "it is not a tar archive, or it is damaged: a header's checksum is wrong".into(),
        ))
    }

    fn kind(&self, flag: u8, path: &[u8]) -> Result<Kind, LayerError> {
        let device = |this: &Self| {
            Ok::<_, LayerError>((
                this.number_u32(329, 8, "device major")?,
                this.number_u32(337, 8, "device minor")?,
            ))
        };
        Ok(match flag {
            // Before ustar, a trailing slash marked a directory.
            0 | b'0' | b'7' if path.ends_with(b"/") => Kind::Directory,
            0 | b'0' | b'7' | b'S' => Kind::File,
            b'1' => Kind::HardLink,
            b'2' => Kind::SymbolicLink,
            b'3' => device(self).map(|(major, minor)| Kind::CharacterDevice { major, minor })?,
            b'4' => device(self).map(|(major, minor)| Kind::BlockDevice { major, minor })?,
            b'5' => Kind::Directory,
            b'6' => Kind::Fifo,
            other => {
                return Err(LayerError::Invalid(format!(
                    "entry {} is of an unknown type {:?}",
                    Escaped(path),
                    char::from(other)
                )));
            }
        })
    }

    /// Reads up to `limit` sparse segments, each a 12-byte offset and a 12-byte length.
    fn sparse_parts(&self, offset: usize, limit: usize, map: &mut Map) -> Result<(), LayerError> {
        for offset in (0..limit).map(|index| offset + 24 * index) {
            if self.0[offset] == 0 {
                break;
            }
            map.push(self.number(offset, 12, "sparse offset")?)?;
            map.push(self.number(offset + 12, 12, "sparse length")?)?;
        }
        Ok(())
    }

    /// Returns the entry's path. Only ustar headers have a prefix field.
    fn path(&self) -> Vec<u8> {
        let name = until_nul(&self.0[..100]);
        let prefix = until_nul(&self.0[345..500]);
        if &self.0[257..263] != b"ustar\0" || prefix.is_empty() {
            return name.to_vec();
        }
        [prefix, b"/", name].concat()
    }

    fn number(&self, offset: usize, length: usize, field_name: &str) -> Result<u64, LayerError> {
        u64::try_from(self.signed(offset, length, field_name)?)
            .map_err(|_| self.invalid_field(field_name))
    }

    fn number_u32(
        &self,
        offset: usize,
        length: usize,
        field_name: &str,
    ) -> Result<u32, LayerError> {
        u32::try_from(self.signed(offset, length, field_name)?)
            .map_err(|_| self.invalid_field(field_name))
    }

    /// Parses a number in octal, or in base 256 if the first bit is set.
    fn signed(&self, offset: usize, length: usize, field_name: &str) -> Result<i64, LayerError> {
        let field = &self.0[offset..offset + length];
        let value = if field[0] & 0x80 != 0 {
            // The bit after the base-256 marker is the sign.
            let first = i128::from((field[0] << 1).cast_signed() >> 1);
            let append = |value, byte: &u8| (value << 8) | i128::from(*byte);
            i64::try_from(field[1..].iter().fold(first, append)).ok()
        } else {
            parse_octal(field).and_then(|value| i64::try_from(value).ok())
        };
        value.ok_or_else(|| self.invalid_field(field_name))
    }

    fn invalid_field(&self, field_name: &str) -> LayerError {
        LayerError::Invalid(format!(
            "the header of entry {} has an invalid {field_name}",
            Escaped(&self.path())
        ))
    }
}

/// Parses octal digits padded with spaces or NULs. An empty field is 0.
fn parse_octal(field: &[u8]) -> Option<u64> {
    let rest = field.iter().skip_while(|byte| **byte == b' ');
    let mut digits = rest.take_while(|byte| !matches!(byte, b' ' | 0));
    digits.try_fold(0u64, |value, digit| {
        let digit = digit.checked_sub(b'0').filter(|digit| *digit < 8)?;
        value.checked_mul(8)?.checked_add(u64::from(digit))
    })
}

fn until_nul(bytes: &[u8]) -> &[u8] {
    bytes.split(|byte| *byte == 0).next().unwrap_or_default()
}
