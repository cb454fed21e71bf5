//! The messages between the two nodes of a copy. Each frame is a 32-bit length, a tag and its fields.
//! Nodes of different releases exchange them, so a change needs a new operation in `CopyRequest`.

use crate::blocks::Hash;
use crate::error::invalid_data;
use crate::limits::{BLOCK_SHIFT_MAX, BLOCK_SHIFT_MIN, XATTR_BYTES_MAX};
use crate::metadata::Metadata;
use crate::progress::Counts;
use crate::tree::{Kind, Stamp};
use rustix::fs::Timespec;
use std::io::{self, BufReader, Read};

const FRAME_BYTES_MAX: usize = 2 * XATTR_BYTES_MAX;
const READ_BUFFER_BYTES: usize = 256 << 10;
const HASH_ENTRY_BYTES: usize = 24;

#[derive(Debug, PartialEq)]
pub enum Frame<'a> {
    /// Sent by both sides.
    Heartbeat(Counts),

    /// The target begins the description of its copy.
    Seed(u64),
    /// One name of the copy. `stamp` is that of the source's file when it was copied.
    Name {
        path: &'a [u8],
        node: u64,
        kind: Kind,
        stamp: Stamp,
    },
    /// Hashes of the file that was named last.
    Hashes {
        shift: u8,
        hashes: Vec<(u64, Hash)>,
    },
    /// The target has finished its description, a pass or the whole copy.
    Ready,

    /// The source has failed.
    Failure(&'a [u8]),
    Remove {
        path: &'a [u8],
        is_directory: bool,
    },
    /// Moves a file out of the tree until `Unstash` gives it its new name.
    Stash {
        path: &'a [u8],
        slot: u64,
    },
    Unstash {
        path: &'a [u8],
        slot: u64,
    },
    Create {
        path: &'a [u8],
        kind: Kind,
    },
    Link {
        path: &'a [u8],
        existing: &'a [u8],
    },
    /// Sets the size of a file, to which `Write` and `Clear` then apply until `Finish`.
    Open {
        path: &'a [u8],
        size: u64,
        shift: u8,
    },
    Write {
        offset: u64,
        data: &'a [u8],
    },
    Clear {
        offset: u64,
        length: u64,
    },
    /// There is no metadata if the source's file has vanished.
    Finish {
        path: &'a [u8],
        stamp: Stamp,
        metadata: Option<Metadata>,
    },
    EndPass {
        must_flush: bool,
    },
    /// The target writes the copy to its disk, and its index if another copy may follow.
    End {
        keeps_index: bool,
    },
}

impl<'a> Frame<'a> {
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let start = bytes.len();
        bytes.extend([0; 4]);
        let mut out = Encoder(bytes);
        match self {
            Self::Heartbeat(Counts { pass, bytes, steps }) => {
                out.tag(0).number(*pass).number(*bytes).number(*steps)
            }
            Self::Seed(seed) => out.tag(1).number(*seed),
            Self::Name {
                path,
                node,
                kind,
                stamp,
            } => out.tag(2).bytes(path).number(*node).kind(kind).stamp(stamp),
            Self::Hashes { shift, hashes } => out.tag(3).tag(*shift).hashes(hashes),
            Self::Ready => out.tag(4),
            Self::Failure(message) => out.tag(5).bytes(message),
            Self::Remove { path, is_directory } => {
                out.tag(6).bytes(path).tag((*is_directory).into())
            }
            Self::Stash { path, slot } => out.tag(7).bytes(path).number(*slot),
            Self::Unstash { path, slot } => out.tag(8).bytes(path).number(*slot),
            Self::Create { path, kind } => out.tag(9).bytes(path).kind(kind),
            Self::Link { path, existing } => out.tag(10).bytes(path).bytes(existing),
            Self::Open { path, size, shift } => out.tag(11).bytes(path).number(*size).tag(*shift),
            Self::Write { offset, data } => out.tag(12).number(*offset).bytes(data),
            Self::Clear { offset, length } => out.tag(13).number(*offset).number(*length),
            Self::Finish {
                path,
                stamp,
                metadata,
            } => out
                .tag(14)
                .bytes(path)
                .stamp(stamp)
                .metadata(metadata.as_ref()),
            Self::EndPass { must_flush } => out.tag(15).tag((*must_flush).into()),
            Self::End { keeps_index } => out.tag(16).tag((*keeps_index).into()),
        };
        let length = (bytes.len() - start - 4) as u32;
        bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
    }

    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Decoder(bytes);
        let frame = match input.tag()? {
            0 => Self::Heartbeat(Counts {
                pass: input.number()?,
                bytes: input.number()?,
                steps: input.number()?,
            }),
            1 => Self::Seed(input.number()?),
            2 => Self::Name {
                path: input.bytes()?,
                node: input.number()?,
                kind: input.kind()?,
                stamp: input.stamp()?,
            },
            3 => Self::Hashes {
                shift: input.shift()?,
                hashes: input.hashes()?,
            },
            4 => Self::Ready,
            5 => Self::Failure(input.bytes()?),
            6 => Self::Remove {
                path: input.bytes()?,
                is_directory: input.tag()? != 0,
            },
            7 => Self::Stash {
                path: input.bytes()?,
                slot: input.number()?,
            },
            8 => Self::Unstash {
                path: input.bytes()?,
                slot: input.number()?,
            },
            9 => Self::Create {
                path: input.bytes()?,
                kind: input.kind()?,
            },
            10 => Self::Link {
                path: input.bytes()?,
                existing: input.bytes()?,
            },
            11 => Self::Open {
                path: input.bytes()?,
                size: input.offset()?,
                shift: input.shift()?,
            },
            12 => Self::Write {
                offset: input.offset()?,
                data: input.bytes()?,
            },
            13 => Self::Clear {
                offset: input.offset()?,
                length: input.offset()?,
            },
            14 => Self::Finish {
                path: input.bytes()?,
                stamp: input.stamp()?,
                metadata: input.metadata()?,
            },
            15 => Self::EndPass {
                must_flush: input.tag()? != 0,
            },
            16 => Self::End {
                keeps_index: input.tag()? != 0,
            },
            _ => return None,
        };
        input.0.is_empty().then_some(frame)
    }
}

pub struct FrameReader<R> {
    input: BufReader<R>,
    body: Vec<u8>,
}

impl<R: Read> FrameReader<R> {
    pub fn new(input: R) -> Self {
        let input = BufReader::with_capacity(READ_BUFFER_BYTES, input);
        Self {
            input,
            body: Vec::new(),
        }
    }

    /// Fails with `ConnectionAborted` if the input ends.
    pub fn read(&mut self) -> io::Result<Frame<'_>> {
        let mut header = [0; 4];
        self.input
            .read_exact(&mut header)
            .map_err(|_| connection_closed())?;
        let length = u32::from_le_bytes(header) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(invalid_data("a frame is too long"));
        }
        if self.body.len() < length {
            self.body.resize(length, 0);
        }
        let body = &mut self.body[..length];
        self.input
            .read_exact(body)
            .map_err(|_| connection_closed())?;
        Frame::decode(body).ok_or_else(|| invalid_data("a frame is malformed"))
    }
}

pub fn connection_closed() -> io::Error {
    let message = "the connection between the nodes was closed";
    io::Error::new(io::ErrorKind::ConnectionAborted, message)
}

struct Encoder<'a>(&'a mut Vec<u8>);

impl Encoder<'_> {
    fn tag(&mut self, tag: u8) -> &mut Self {
        self.0.push(tag);
        self
    }

    fn number(&mut self, number: u64) -> &mut Self {
        self.0.extend(number.to_le_bytes());
        self
    }

    fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend((bytes.len() as u32).to_le_bytes());
        self.0.extend_from_slice(bytes);
        self
    }

    fn stamp(&mut self, Stamp { id, changed }: &Stamp) -> &mut Self {
        self.number(id.0).number(id.1).number(*changed)
    }

    fn kind(&mut self, kind: &Kind) -> &mut Self {
        match kind {
            Kind::Directory => self.tag(0),
            Kind::File => self.tag(1),
            Kind::Symlink(target) => self.tag(2).bytes(target),
            Kind::Special { file_type, device } => {
                self.tag(3).number((*file_type).into()).number(*device)
            }
        }
    }

    fn hashes(&mut self, hashes: &[(u64, Hash)]) -> &mut Self {
        for (number, hash) in hashes {
            self.number(*number).0.extend(hash);
        }
        self
    }

    fn metadata(&mut self, metadata: Option<&Metadata>) -> &mut Self {
        let Some(metadata) = metadata else {
            return self;
        };
        for number in [metadata.mode, metadata.uid, metadata.gid] {
            self.number(number.into());
        }
        for time in [metadata.accessed, metadata.modified] {
            self.number(time.tv_sec.cast_unsigned())
                .number(time.tv_nsec.cast_unsigned());
        }
        for (name, value) in &metadata.xattrs {
            self.bytes(name).bytes(value);
        }
        self
    }
}

/// Each method returns `None` if the input is too short or the value is out of range.
struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    fn tag(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn small(&mut self) -> Option<u32> {
        self.number()?.try_into().ok()
    }

    /// The sum of two offsets cannot overflow.
    fn offset(&mut self) -> Option<u64> {
        self.number()
            .filter(|number| i64::try_from(*number).is_ok())
    }

    fn shift(&mut self) -> Option<u8> {
        self.tag()
            .filter(|shift| (BLOCK_SHIFT_MIN..=BLOCK_SHIFT_MAX).contains(shift))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = u32::from_le_bytes(self.array()?);
        let (bytes, rest) = self.0.split_at_checked(length as usize)?;
        self.0 = rest;
        Some(bytes)
    }

    fn stamp(&mut self) -> Option<Stamp> {
        Some(Stamp {
            id: (self.number()?, self.number()?),
            changed: self.number()?,
        })
    }

    fn kind(&mut self) -> Option<Kind> {
        Some(match self.tag()? {
            0 => Kind::Directory,
            1 => Kind::File,
            2 => Kind::Symlink(self.bytes()?.into()),
            3 => Kind::Special {
                file_type: self.small()?,
                device: self.number()?,
            },
            _ => return None,
        })
    }

    fn hashes(&mut self) -> Option<Vec<(u64, Hash)>> {
        let mut hashes = Vec::with_capacity(self.0.len() / HASH_ENTRY_BYTES);
        while !self.0.is_empty() {
            hashes.push((self.number()?, self.array()?));
        }
        Some(hashes)
    }

    fn time(&mut self) -> Option<Timespec> {
        Some(Timespec {
            tv_sec: self.number()?.cast_signed(),
            tv_nsec: self.small()?.into(),
        })
    }

    fn metadata(&mut self) -> Option<Option<Metadata>> {
        if self.0.is_empty() {
            return Some(None);
        }
        let mut metadata = Metadata {
            mode: self.small()?,
            uid: self.small()?,
            gid: self.small()?,
            accessed: self.time()?,
            modified: self.time()?,
            xattrs: Vec::new(),
        };
        while !self.0.is_empty() {
            metadata
                .xattrs
                .push((self.bytes()?.to_vec(), self.bytes()?.to_vec()));
        }
        Some(Some(metadata))
    }
}
